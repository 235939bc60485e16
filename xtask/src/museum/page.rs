//! docs/museum.md: who notices which mutant, and whether somebody has ceased to.
//!
//! The page is what later runs are measured by, so it is read as well as written. A run replaces the cells of what it
//! examined. No checker may lose a mutant that it noticed, unless the mutant's file says why it may.
//!
//! How many seeds it takes until a mutant is noticed is chance: with other seeds, two of three mutants of `paxos-histories` take
//! less than half or more than twice as many. So no single row is judged by them. But when most mutants of a checker take more
//! than twice the seeds, the checker has become worse.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::mutant::{Kind, Mutant};
use super::table::{Row, cell};
use super::trial::world;

/// The columns behind those of the checkers.
const ABLATION: &str = "without the oracle that noticed";
const STORY: &str = "story";

/// So many seeds are few: one more or less says nothing.
const FEW_SEEDS: u64 = 10;

/// Of fewer mutants chance decides whether most take longer.
const ENOUGH_MUTANTS: usize = 10;

/// What takes no longer is quick, in milliseconds.
const QUICK_MILLIS: u64 = 200;

/// What the page says of each mutant, by the heading of the column.
pub(super) struct Page(BTreeMap<(u32, String), String>);

impl Page {
    pub(super) fn read(text: &str) -> Self {
        let mut cells = BTreeMap::new();
        let mut headings: Vec<&str> = Vec::new();
        for line in text.lines() {
            let row: Vec<&str> = line.split('|').map(str::trim).collect();
            let number = row.get(1).and_then(|first| first.parse().ok());
            match number {
                Some(number) => {
                    // Behind the number, the title and the rule.
                    let row = headings
                        .iter()
                        .zip(&row)
                        .skip(4)
                        .filter(|(_, cell)| !cell.is_empty());
                    cells.extend(
                        row.map(|(name, cell)| ((number, (*name).to_owned()), (*cell).to_owned())),
                    );
                }
                None if line.starts_with("| | ") => headings = row,
                None => {}
            }
        }
        Page(cells)
    }

    /// What the page says of a checker that noticed a mutant.
    pub(super) fn noticed(&self, mutant: &Mutant, checker: &str) -> Option<&str> {
        let cell = self.0.get(&(mutant.number, checker.to_owned()))?;
        (!cell.starts_with('–') && !mutant.may_escape(checker)).then_some(cell)
    }

    /// Whether the page says that some checker noticed a mutant.
    pub(super) fn is_noticed(&self, mutant: &Mutant) -> bool {
        let mut headings = self.0.keys().filter(|(number, _)| *number == mutant.number);
        headings.any(|(_, name)| {
            ![ABLATION, STORY].contains(&name.as_str()) && self.noticed(mutant, name).is_some()
        })
    }

    /// The mutants that a checker notices quickly, or the one that it notices soonest, with what the page says.
    pub(super) fn quick<'a>(
        &'a self,
        mutants: &'a [Mutant],
        checker: &str,
    ) -> Vec<(&'a Mutant, &'a str)> {
        let noticed = |mutant: &'a Mutant| Some((mutant, self.noticed(mutant, checker)?));
        let mut quick: Vec<_> = mutants.iter().filter_map(noticed).collect();
        let time = |cell| match world(checker, cell) {
            Some(_) => 0,
            None => millis(cell).unwrap_or(u64::MAX),
        };
        quick.sort_by_key(|(_, cell)| time(cell));
        let count = quick
            .iter()
            .filter(|(_, cell)| time(cell) <= QUICK_MILLIS)
            .count();
        quick.truncate(count.max(1));
        quick
    }

    /// What the page says and these rows do not any more.
    pub(super) fn losses(&self, rows: &[Row<'_>]) -> Vec<String> {
        let mut losses = Vec::new();
        let mut slower: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for row in rows {
            for result in &row.results {
                let checker = &result.checker;
                let Some(before) = self.noticed(row.mutant, checker) else {
                    continue;
                };
                if !result.ever() {
                    losses.push(format!(
                        "{}: {checker} does not notice it any more, before: {before}",
                        row.mutant.name
                    ));
                } else if let (Some(before), Some(now)) =
                    (seeds(before), seeds(&cell(&result.findings)))
                {
                    let (all, late) = slower.entry(checker).or_default();
                    *all += 1;
                    *late += usize::from(now > 2 * before.max(FEW_SEEDS));
                }
            }
        }
        for (checker, (all, late)) in slower {
            if all >= ENOUGH_MUTANTS && 2 * late > all {
                losses.push(format!(
                    "{checker} takes more than twice the seeds for {late} of {all} mutants; to accept that, empty its column"
                ));
            }
        }
        losses
    }

    /// Takes over what came of a run.
    pub(super) fn enter(&mut self, row: &Row<'_>) {
        let mut put = |heading: &str, cell: String| {
            self.0.insert((row.mutant.number, heading.to_owned()), cell)
        };
        for result in &row.results {
            put(&result.checker, cell(&result.findings));
        }
        if let Some(ablation) = &row.ablation {
            let dropped = ablation.dropped.join(", ");
            put(
                ABLATION,
                format!("without {dropped}: {}", cell(&ablation.findings)),
            );
        }
        let story = row.story.as_ref().filter(|story| story.by.is_some());
        if let Some(story) = story.filter(|story| story.unit == "decisions") {
            put(STORY, story.tries.to_string());
        }
    }

    pub(super) fn print(&self, mutants: &[Mutant], checkers: &[String]) -> String {
        let noticed_by = |mutant: &&Mutant| {
            let noticed = checkers
                .iter()
                .filter(|checker| self.noticed(mutant, checker).is_some());
            noticed.count()
        };
        let safety = mutants.iter().filter(|mutant| mutant.kind == Kind::Safety);
        let mut page = format!(
            "# Mutation testing with hand-written mutants\n\n\
             Each mutant removes one rule of the protocol or of the test harness (`simulator/museum`, a file each). For each \
             checker: what it looked at until it noticed, how long that took, and which oracle, invariant, counter or test \
             noticed; medians of the trials. `–` means not within some seconds, an empty cell that it was not tried. The last \
             column is the length of the shrunk counterexample from `worlds`, which is the simulation.\n\n\
             `cargo xtask mutation --write` examines all mutants, or those that are chosen, and replaces their cells. It \
             refuses when a checker misses what it noticed here; so does the plain step, for what is noticed quickly.\n\n\
             {} of {} mutants are noticed; of {} against safety {} by two checkers or more.\n",
            mutants
                .iter()
                .filter(|mutant| noticed_by(mutant) > 0)
                .count(),
            mutants.len(),
            safety.clone().count(),
            safety.filter(|mutant| noticed_by(mutant) > 1).count(),
        );
        let mut sections: BTreeMap<_, Vec<&Mutant>> = BTreeMap::new();
        for mutant in mutants {
            let section = (
                mutant.kind == Kind::Harness,
                mutant.is_of_paxos(),
                mutant.kind,
            );
            sections.entry(section).or_default().push(mutant);
        }
        for ((_, is_of_paxos, kind), mutants) in sections {
            let _ = match (kind, is_of_paxos) {
                (Kind::Harness, _) => writeln!(page, "\n## The test harness\n"),
                (_, true) => writeln!(page, "\n## Paxos: {}\n", kind.name()),
                (_, false) => writeln!(page, "\n## Raft: {}\n", kind.name()),
            };
            self.print_table(&mut page, &mutants, checkers);
        }
        let reasons = |reason: fn(&Mutant) -> Option<&String>| {
            let given = mutants
                .iter()
                .filter_map(move |mutant| Some((mutant, reason(mutant)?)));
            given.map(|(mutant, why)| format!("- {}, {}: {why}\n", mutant.number, mutant.title))
        };
        page.push_str("\n## What a checker misses, and why\n\n");
        page.extend(reasons(|mutant| mutant.missed.as_ref()));
        page.push_str(
            "\n## Survivors\n\nEquivalent mutants, which no checker can notice, and why.\n\n",
        );
        page.extend(reasons(|mutant| mutant.equivalent.as_ref()));
        page
    }

    /// One table, with the columns in which something stands.
    fn print_table(&self, page: &mut String, mutants: &[&Mutant], checkers: &[String]) {
        let cell =
            |mutant: &Mutant, heading: &str| self.0.get(&(mutant.number, heading.to_owned()));
        let mut headings: Vec<&str> = checkers.iter().map(String::as_str).collect();
        headings.extend([ABLATION, STORY]);
        headings.retain(|heading| mutants.iter().any(|mutant| cell(mutant, heading).is_some()));
        let _ = writeln!(
            page,
            "| | mutant | rule that it breaks | {} |",
            headings.join(" | ")
        );
        let _ = writeln!(page, "|---|---|---|{}", "---|".repeat(headings.len()));
        for mutant in mutants {
            let _ = write!(
                page,
                "| {} | {} | {} |",
                mutant.number, mutant.title, mutant.rule
            );
            for heading in &headings {
                let _ = write!(
                    page,
                    " {} |",
                    cell(mutant, heading).map_or("", String::as_str)
                );
            }
            page.push('\n');
        }
    }
}

/// Of `31 seeds, 35 ms: one-vote` the seeds.
fn seeds(cell: &str) -> Option<u64> {
    cell.split_once(" seeds, ")?.0.parse().ok()
}

/// Of `31 seeds, 3.5 ms: one-vote` the whole milliseconds.
fn millis(cell: &str) -> Option<u64> {
    let (before, _) = cell.split_once(" ms: ")?;
    before.rsplit(' ').next()?.split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::super::mutant::sample;
    use super::super::table::Result;
    use super::super::trial::Finding;
    use super::*;

    /// A page with `count` mutants that the worlds noticed after so many seeds.
    fn page(count: u32, seeds: u64) -> (Page, Vec<Mutant>) {
        let mutants: Vec<Mutant> = (1..=count).map(sample).collect();
        let mut page = Page(BTreeMap::new());
        for mutant in &mutants {
            page.enter(&row(mutant, Some(seeds)));
        }
        (page, mutants)
    }

    fn row(mutant: &Mutant, seeds: Option<u64>) -> Row<'_> {
        let finding = Finding {
            by: seeds.map(|_| "one-vote".into()),
            tries: seeds.unwrap_or(9),
            unit: "seeds".into(),
            micros: 150_000 + 1000 * u64::from(mutant.number) * seeds.unwrap_or(0),
        };
        Row {
            mutant,
            results: vec![Result {
                checker: "worlds".into(),
                findings: vec![finding],
            }],
            ablation: None,
            story: None,
        }
    }

    #[test]
    fn what_is_written_is_read() {
        let (page, mutants) = page(3, 20);
        let text = page.print(&mutants, &["worlds".into(), "tests".into()]);
        assert!(
            text.contains("\n| 3 | T | r | 20 seeds, 210 ms: one-vote |\n"),
            "{text}"
        );
        assert_eq!(Page::read(&text).0, page.0);
    }

    #[test]
    fn a_lost_checker_is_named_unless_the_mutant_says_why() {
        let (page, mut mutants) = page(2, 20);
        let lost =
            ["2-x.mutant: worlds does not notice it any more, before: 20 seeds, 190 ms: one-vote"];
        assert_eq!(
            page.losses(&[row(&mutants[0], Some(1)), row(&mutants[1], None)]),
            lost
        );
        assert!(page.is_noticed(&mutants[1]) && !page.is_noticed(&sample(3)));
        mutants[1].missed = Some("reference, worlds, because it is so".into());
        assert_eq!(page.losses(&[row(&mutants[1], None)]), [""; 0]);
    }

    #[test]
    fn a_checker_that_takes_longer_for_most_mutants_has_become_worse() {
        let slower = |before, now: fn(u32) -> u64| {
            let (page, mutants) = page(12, before);
            let rows: Vec<Row<'_>> = mutants
                .iter()
                .map(|mutant| row(mutant, Some(now(mutant.number))))
                .collect();
            page.losses(&rows)
        };
        let worse = [
            "worlds takes more than twice the seeds for 7 of 12 mutants; to accept that, empty its column",
        ];
        assert_eq!(slower(20, |number| if number <= 7 { 41 } else { 1 }), worse);
        assert_eq!(
            slower(20, |number| if number <= 6 { 999 } else { 40 }),
            [""; 0]
        );
        assert_eq!(slower(1, |_| 20), [""; 0], "few seeds say nothing");
    }

    #[test]
    fn the_quick_ones_are_chosen_and_at_least_one() {
        let numbers = |seeds| {
            let (page, mutants) = page(4, seeds);
            let quick = page.quick(&mutants, "worlds");
            quick
                .iter()
                .map(|(mutant, _)| mutant.number)
                .collect::<Vec<_>>()
        };
        assert_eq!(numbers(20), [1, 2]);
        assert_eq!(numbers(100), [1]);
    }
}
