//! One short history, with its outcome under each versioning scheme.

use anyhow::Result;
use clocks::Duration;

use super::WAYS;
use super::document::Document;
use super::group::{Group, Step, is_replaced};
use super::replica::{Dotted, LastWriter, OneVector, Replica};
use crate::report::{broken, raw, say};
use crate::summary::ms;

const PEOPLE: [&str; 3] = ["Ada", "Bob", "Cleo"];
const LINES: [&str; 8] = ["tea", "jam", "egg", "fig", "rye", "ham", "oil", "pie"];

/// Ada uses the first replica, the others the second.
const HOMES: [usize; 3] = [0, 1, 1];
const AHEAD: [Duration; 2] = [Duration::from_millis(2_000), Duration::ZERO];

/// Between two steps.
const PAUSE: Duration = Duration::from_millis(500);

struct Scene {
    title: &'static str,
    steps: &'static [Step],
    remark: &'static str,
}

const fn read(person: usize) -> Step {
    Step::Read { person }
}

const fn edit(person: usize, line: u32) -> Step {
    Step::Edit { person, line }
}

const MEET: Step = Step::Meet(0, 1);

const SCENES: [Scene; 4] = [
    Scene {
        title: "The replicas reach each other",
        steps: &[edit(0, 0), MEET, read(1), edit(1, 1), MEET],
        remark: "\n  Bob had read the list with tea on it, and his jam is gone all the same: by the clocks it is older.",
    },
    Scene {
        title: "The network is cut between them",
        steps: &[
            read(0),
            read(2),
            edit(1, 2),
            edit(2, 3),
            edit(1, 4),
            edit(0, 5),
            edit(2, 6),
        ],
        remark: "\n  Bob and Cleo write in turn, and neither has seen the other's last line. The vector says that there is a \
                 conflict, but not which versions have been replaced (*), so they pile up. The dots say it.",
    },
    Scene {
        title: "The cut is healed",
        steps: &[MEET],
        remark: "\n  Ada's ham is older than Cleo's oil, and wins by a clock that is ahead. Three versions are in conflict; the \
                 vector shows five.",
    },
    Scene {
        title: "A user resolves the conflict",
        steps: &[read(0), edit(0, 7), MEET],
        remark: "\n  A client that has read all versions can replace them with one. A lost version cannot be read.",
    },
];

/// What one way to keep the list has after a scene.
#[derive(Debug)]
struct End {
    /// On each replica.
    versions: [Vec<Document>; 2],
    lost: Document,
}

/// Plays the first `count` scenes.
fn play<R: Replica>(count: usize) -> Result<End> {
    let mut group = Group::<R>::new(&AHEAD, &HOMES);
    for (number, step) in (0..).zip(SCENES[..count].iter().flat_map(|scene| scene.steps)) {
        group.step(PAUSE.saturating_mul(number), *step)?;
    }
    Ok(End {
        versions: [0, 1].map(|replica| group.versions(replica)),
        lost: group.lost(),
    })
}

/// The same in all three ways.
fn ends(count: usize) -> Result<[End; 3]> {
    Ok([
        play::<LastWriter>(count)?,
        play::<OneVector>(count)?,
        play::<Dotted>(count)?,
    ])
}

/// Tells it.
pub(super) fn tell() -> Result<()> {
    say!(
        "A shopping list on two replicas. Ada uses replica 1, whose clock is 2 s ahead; Bob and \
         Cleo use replica 2. Each user adds to what they saw last, and then sees what is there \
         now."
    );
    let mut now = Duration::ZERO;
    for (number, scene) in (1..).zip(&SCENES) {
        say!("\n{number}. {}\n", scene.title);
        for step in scene.steps {
            say!("  {:>4} s  {}", ms(now.as_millis()), describe(*step));
            now = now.saturating_add(PAUSE);
        }
        say!("");
        show(ends(number)?.each_ref());
        say!("{}", scene.remark);
    }
    Ok(())
}

fn describe(step: Step) -> String {
    match step {
        Step::Read { person } => format!("{} reads the list", PEOPLE[person]),
        Step::Edit { person, line } => format!("{} adds {}", PEOPLE[person], LINES[line as usize]),
        Step::Meet(..) => "the replicas tell each other what they have".into(),
    }
}

/// What each replica holds, and what none does.
fn show(ends: [&End; 3]) {
    row("", WAYS.map(|way| vec![way.into()]));
    let [first, second] = [0, 1].map(|replica| ends.map(|end| cell(&end.versions[replica])));
    if first == second {
        row("both", first);
    } else {
        row("replica 1", first);
        row("replica 2", second);
    }
    row("lost", ends.map(|end| vec![text(end.lost)]));
}

/// One line for each version.
fn cell(versions: &[Document]) -> Vec<String> {
    let line = |version: &Document| {
        let is_replaced = is_replaced(*version, versions);
        text(*version) + if is_replaced { " *" } else { "" }
    };
    versions.iter().map(line).collect()
}

fn text(document: Document) -> String {
    let lines: Vec<_> = document.lines().map(|line| LINES[line as usize]).collect();
    if lines.is_empty() {
        "nothing".into()
    } else {
        lines.join(" ")
    }
}

/// What fits into 80 columns with the names of the rows.
const WIDTHS: [usize; 3] = [16, 23, 23];

fn row(name: &str, cells: [Vec<String>; 3]) {
    let mut widths = WIDTHS.iter();
    let cells = cells.map(|cell| {
        let width = widths.next().map_or(0, |width| *width);
        let lines = cell.iter().flat_map(|line| broken(line, width));
        lines.collect::<Vec<_>>()
    });
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);
    for line in 0..height {
        let name = if line == 0 { name } else { "" };
        let [a, b, c] = cells
            .each_ref()
            .map(|cell| cell.get(line).map_or("", String::as_str));
        let [first, second, _] = WIDTHS;
        raw(format!("  {name:<9}  {a:<first$}  {b:<second$}  {c}").trim_end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the remarks say.
    #[test]
    fn the_walkthrough_describes_what_happens() {
        let ends = [1, 2, 3, 4].map(|scenes| {
            let ends = ends(scenes).unwrap();
            let count = ends.each_ref().map(|end| end.versions[1].len());
            (ends.map(|end| text(end.lost)), count)
        });
        let lost = |by_last_writer: &str| [by_last_writer, "nothing", "nothing"].map(String::from);
        let expected = [
            (lost("jam"), [1, 1, 1]),
            (lost("jam egg rye"), [1, 4, 2]),
            (lost("jam egg fig rye oil"), [1, 5, 3]),
            (lost("jam egg fig rye oil"), [1, 1, 1]),
        ];
        assert_eq!(ends, expected);
    }
}
