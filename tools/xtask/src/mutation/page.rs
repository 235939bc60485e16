//! The recorded results: which checker catches which mutant.
//!
//! Later runs are compared with them, and replace the results that they examine. No checker may
//! lose a mutant, unless the mutant's file says why.
//!
//! The number of seeds until a mutant is caught is random: with other seeds, two in three mutants of
//! `paxos-histories` take less than half or more than twice as many. So a single count proves
//! nothing, but a checker has become worse if most of its mutants take more than twice the seeds.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::mutant::{Kind, Mutant};
use super::table::{Row, cell};
use super::trial::world;

const INTRODUCTION: &str = "\
# Mutation testing with hand-written mutants

Each mutant in [tools/simulator/museum](../museum/README.md) removes one rule of a protocol or of the test harness.
`cargo xtask mutation --write` runs the checkers against them, and writes this summary and
[the full results](../mutation-results.tsv). That file says how much work each checker needed
(the median of the trials), and which invariant or test failed; `–` is a miss. A mutant's own file
explains an expected miss.

| Rules of | Mutants | Caught | By two checkers or more |
|---|--:|--:|--:|
";

/// Results that stand in the place of a checker's name.
const ABLATION: &str = "without the oracle that noticed";
const SHRUNK: &str = "shrunk trace";

/// Seed counts up to this are too small to compare.
const FEW_SEEDS: u64 = 10;

/// With fewer mutants, a majority could take longer by chance.
const ENOUGH_MUTANTS: usize = 10;

/// A mutant caught within this time counts as caught quickly.
const QUICK_MILLIS: u64 = 200;

/// What the page says of each mutant, by the heading of the column.
pub(super) struct Page(BTreeMap<(u32, String), String>);

impl Page {
    pub(super) fn read(text: &str) -> Self {
        let cell = |line: &str| {
            let (number, rest) = line.split_once('\t')?;
            let (checker, cell) = rest.split_once('\t')?;
            Some(((number.parse().ok()?, checker.to_owned()), cell.to_owned()))
        };
        Self(text.lines().filter_map(cell).collect())
    }

    /// The text that [`read`](Self::read) takes, for the mutants that still exist.
    pub(super) fn write(&self, mutants: &[Mutant]) -> String {
        let mut text = "mutant\tchecker\tresult\n".to_owned();
        for ((number, checker), cell) in &self.0 {
            if mutants.iter().any(|mutant| mutant.number == *number) {
                let _ = writeln!(text, "{number}\t{checker}\t{cell}");
            }
        }
        text
    }

    /// The recorded result of a checker, if it caught the mutant.
    pub(super) fn noticed(&self, mutant: &Mutant, checker: &str) -> Option<&str> {
        let cell = self.0.get(&(mutant.number, checker.to_owned()))?;
        (!cell.starts_with('–') && !mutant.may_escape(checker)).then_some(cell)
    }

    /// Whether some checker has caught the mutant.
    pub(super) fn is_noticed(&self, mutant: &Mutant) -> bool {
        self.catchers(mutant).next().is_some()
    }

    fn catchers(&self, mutant: &Mutant) -> impl Iterator<Item = &str> {
        let keys = self.0.keys().filter(|(number, _)| *number == mutant.number);
        keys.map(|(_, name)| name.as_str()).filter(|name| {
            ![ABLATION, SHRUNK].contains(name) && self.noticed(mutant, name).is_some()
        })
    }

    /// The mutants that a checker catches quickly, or else its fastest one, with their results.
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

    /// The regressions of these rows against the recorded results.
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
                    "{checker} takes more than twice the seeds for {late} of {all} mutants; to accept that, delete its results"
                ));
            }
        }
        losses
    }

    /// Records the results of a run.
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
            put(SHRUNK, story.tries.to_string());
        }
    }

    /// The manual's page.
    pub(super) fn summary(&self, mutants: &[Mutant]) -> String {
        let mut page = INTRODUCTION.to_owned();
        let mut groups: BTreeMap<_, Vec<&Mutant>> = BTreeMap::new();
        for mutant in mutants {
            let is_of_harness = mutant.kind == Kind::Harness;
            let group = (is_of_harness, mutant.is_of_paxos(), mutant.kind);
            groups.entry(group).or_default().push(mutant);
        }
        let groups = groups.into_iter().map(|(group, mutants)| match group {
            (true, ..) => ("the test harness".to_owned(), mutants),
            (_, true, kind) => (format!("Paxos: {}", kind.name()), mutants),
            (_, false, kind) => (format!("Raft: {}", kind.name()), mutants),
        });
        for (name, mutants) in groups.chain([("all".to_owned(), mutants.iter().collect())]) {
            let caught_by = |count: usize| {
                let is_caught = |mutant: &&&Mutant| self.catchers(mutant).count() >= count;
                mutants.iter().filter(is_caught).count()
            };
            let (all, once, twice) = (mutants.len(), caught_by(1), caught_by(2));
            let _ = writeln!(page, "| {name} | {all} | {once} | {twice} |");
        }
        page.push_str(
            "\n## Survivors\n\nNo checker can catch these, as they change no behaviour.\n\n",
        );
        for mutant in mutants {
            if let Some(why) = &mutant.equivalent {
                let _ = writeln!(page, "- {}, {}: {why}", mutant.number, mutant.title);
            }
        }
        page
    }
}

/// The seeds in a cell such as `31 seeds, 35 ms: one-vote`.
fn seeds(cell: &str) -> Option<u64> {
    cell.split_once(" seeds, ")?.0.parse().ok()
}

/// The whole milliseconds in a cell such as `31 seeds, 3.5 ms: one-vote`.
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

    /// Results for `count` mutants that the simulation caught after `seeds` seeds.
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
        let text = page.write(&mutants);
        assert!(text.ends_with("\n3\tworlds\t20 seeds, 210 ms: one-vote\n"));
        assert_eq!(Page::read(&text).0, page.0);
        assert!(page.summary(&mutants).contains("| all | 3 | 3 | 0 |"));
    }

    #[test]
    fn the_manual_summarises_the_recorded_results() {
        let root = crate::tools::Context::for_tests().root;
        let read = |path| std::fs::read_to_string(root.join(path)).unwrap();
        let mutants = super::super::mutant::read_all(&root, super::super::MUTANTS).unwrap();
        let summary = Page::read(&read(super::super::RESULTS)).summary(&mutants);
        assert_eq!(read(super::super::PAGE), summary);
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
            "worlds takes more than twice the seeds for 7 of 12 mutants; to accept that, delete its results",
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
