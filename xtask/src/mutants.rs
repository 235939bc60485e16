//! Generated mutants of the protocol: `cargo xtask mutants [--shard I/N]`.
//!
//! cargo-mutants replaces function bodies and operators; a mutant that survives shows what the
//! tests do not check. Rebuilding the tests for each of a thousand mutants would take a day, so
//! only its list is used. The mutants are built once behind a run-time selector, like the
//! [hand-written ones](crate::mutation), and each then costs one test run. Mutants that do not
//! compile are identified from the compiler's errors and dropped, as cargo-mutants does.
//!
//! Results are cached between runs, and a shard is every N-th mutant. A survivor fails the run
//! unless docs/data/mutants.txt explains it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context as _, Result, bail, ensure};

use crate::mutation::{Arms, Copy, Edit, Findings, Kind, Mutant, TESTS, Trial, hash};
use crate::tools::{self, Context};

const USAGE: &str = "cargo xtask mutants [--shard I/N] [--only TEXT]... [--list]";
pub(crate) const PAGE: &str = "docs/data/mutants.txt";

/// The modules with the protocol's logic.
const FILES: [&str; 18] = [
    "quorum/src/joint.rs",
    "quorum/src/majority.rs",
    "quorum/src/outcome.rs",
    "clocks/src/timer.rs",
    "raft-core/src/durable.rs",
    "raft-core/src/slot.rs",
    "raft-core/src/window.rs",
    "raft-core/src/window/search.rs",
    "raft-core/src/node/command.rs",
    "raft-core/src/node/election.rs",
    "raft-core/src/node/follower.rs",
    "raft-core/src/node/handle.rs",
    "raft-core/src/node/leader.rs",
    "raft-core/src/node/membership.rs",
    "raft-core/src/node/poll.rs",
    "raft-core/src/node/restore.rs",
    "raft-core/src/node/snapshot.rs",
    "raft-core/src/node/timeout.rs",
];

/// The limit on rounds of dropping mutants that do not compile. More indicate another problem.
const ROUNDS: u32 = 20;

/// What the command line asks for.
struct Arguments {
    shard: (u64, u64),
    lists: bool,
    /// Parts of titles; all if there is none.
    only: Vec<String>,
}

impl Arguments {
    fn parse(words: &[String]) -> Result<Self> {
        let mut arguments = Arguments {
            shard: (0, 1),
            lists: false,
            only: Vec::new(),
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || {
                words
                    .next()
                    .with_context(|| format!("{word} wants a value; {USAGE}"))
            };
            match word.as_str() {
                "--shard" => arguments.shard = tools::shard(value()?)?,
                "--only" => arguments.only.push(value()?.clone()),
                "--list" => arguments.lists = true,
                _ => bail!("{word}? {USAGE}"),
            }
        }
        Ok(arguments)
    }
}

/// The command.
pub(crate) fn main(context: &Context, words: &[String]) -> Result<()> {
    let Arguments { shard, lists, only } = Arguments::parse(words)?;
    let mut mutants = list(context)?;
    // Keep only the mutants with a matching title, since a few build quickly.
    if !only.is_empty() {
        let is_meant = |title: &str| only.iter().any(|text| title.contains(text.as_str()));
        mutants.retain(|mutant| is_meant(&without_place(&mutant.title)));
        ensure!(!mutants.is_empty(), "no mutant is called {only:?}");
    }
    if lists {
        for mutant in &mutants {
            println!("{:>5}  {}", mutant.number, mutant.title);
        }
        return Ok(());
    }
    let all = mutants.len();
    let copy = viable(context, &mut mutants)?;
    println!("   {all} mutants, of which {} compile", mutants.len());
    let arms = Arms {
        simulator: "no-simulator".into(),
        tests: copy.tests()?,
    };
    let findings = Findings::read(copy.home().join("findings.txt"), copy.subject());
    let mine = mutants
        .iter()
        .filter(|mutant| u64::from(mutant.number) % shard.1 == shard.0);
    judge(context, &arms, findings, mine)
}

fn judge<'p>(
    context: &Context,
    arms: &Arms,
    mut findings: Findings,
    mutants: impl Iterator<Item = &'p Mutant>,
) -> Result<()> {
    let explained = context.read(PAGE).unwrap_or_default();
    let mut counts: BTreeMap<&str, (u32, u32)> = BTreeMap::new();
    let mut unexplained = 0;
    for mutant in mutants {
        let trial = Trial::first(mutant.number, TESTS, 0);
        let identity = hash([&mutant.title, &mutant.changes]);
        let finding = match findings.find(identity, &trial) {
            Some(finding) => finding,
            None => {
                let finding = arms.hunt(&trial)?;
                findings.add(identity, &trial, &finding)?;
                finding
            }
        };
        let file = mutant.edits.first().map_or("", |edit| &edit.file);
        let count = counts.entry(file).or_default();
        count.0 += 1;
        if finding.by.is_none() {
            count.1 += 1;
            let is_explained = is_explained(&explained, &mutant.title);
            unexplained += u32::from(!is_explained);
            let remark = if is_explained {
                "explained"
            } else {
                "UNEXPLAINED"
            };
            println!("   survives ({remark}): {}", mutant.title);
        }
    }
    println!("\n   noticed  survived  file");
    for (file, (ran, survived)) in &counts {
        println!("   {:>7}  {survived:>8}  {file}", ran - survived);
    }
    let ran: u32 = counts.values().map(|(ran, _)| ran).sum();
    let survived: u32 = counts.values().map(|(_, survived)| survived).sum();
    println!("   {:>7}  {survived:>8}  together", ran - survived);
    ensure!(
        unexplained == 0,
        "{unexplained} survivors that {PAGE} does not explain"
    );
    Ok(())
}

/// Whether the page accepts the survivor with this title.
pub(crate) fn is_explained(page: &str, title: &str) -> bool {
    page.contains(&format!("`{}`", without_place(title)))
}

/// `file:line:column: what` without line and column, which move.
fn without_place(title: &str) -> String {
    let mut parts = title.splitn(4, ':');
    match (parts.next(), parts.next(), parts.next(), parts.next()) {
        (Some(file), Some(_), Some(_), Some(what)) => format!("{file}:{what}"),
        _ => title.to_owned(),
    }
}

/// Installs cargo-mutants if it is missing.
pub(crate) fn install(context: &Context) -> Result<()> {
    if !tools::succeeds(&mut context.cargo(&["mutants", "--version"])) {
        println!("   installing cargo-mutants");
        context.run(&mut context.cargo(&["install", "cargo-mutants", "--locked"]))?;
    }
    Ok(())
}

/// The mutants that cargo-mutants would make.
fn list(context: &Context) -> Result<Vec<Mutant>> {
    install(context)?;
    let mut cargo = context.cargo(&[
        "mutants",
        "--workspace",
        "--list",
        "--diff",
        "--colors=never",
    ]);
    for file in FILES {
        cargo.args(["--file", file]);
    }
    let output = tools::output(&mut cargo, "cargo-mutants makes no list")?;
    parse(&output)
}

/// Parses the list of mutants: each is a title, then a diff whose second line repeats the title.
fn parse(output: &str) -> Result<Vec<Mutant>> {
    let lines: Vec<&str> = output.lines().collect();
    let begins = |at: usize| {
        lines[at].starts_with("--- ")
            && lines
                .get(at + 1)
                .is_some_and(|next| next.starts_with("+++ "))
    };
    let starts: Vec<usize> = (1..lines.len()).filter(|at| begins(*at)).collect();
    let mut mutants = Vec::new();
    for (place, start) in starts.iter().enumerate() {
        // The last line before the next diff is the next title.
        let end = starts.get(place + 1).map_or(lines.len(), |next| next - 1);
        let file = lines[*start].trim_start_matches("--- ");
        let title = lines[start - 1].to_owned();
        let diff = &lines[start + 2..end];
        mutants.push(Mutant {
            number: u32::try_from(place)? + 1,
            name: title.clone(),
            kind: Kind::Safety,
            expected: Vec::new(),
            missed: None,
            equivalent: None,
            edits: edits(file, diff).with_context(|| title.clone())?,
            changes: diff.join("\n"),
            title,
        });
    }
    ensure!(!mutants.is_empty(), "no mutants in:\n{output}");
    Ok(mutants)
}

/// What a unified diff changes. It was made of the code as it is, so its line numbers are right.
fn edits(file: &str, diff: &[&str]) -> Result<Vec<Edit>> {
    let mut edits: Vec<Edit> = Vec::new();
    let mut at = 0;
    for line in diff {
        if let Some(place) = line.strip_prefix("@@ -") {
            let digits = place.split([',', ' ']).next().unwrap_or_default();
            at = digits.parse::<usize>()?.saturating_sub(1);
            continue;
        }
        // An empty context line begins with a space; a truly empty line separates two diffs.
        let Some((side @ ("-" | "+"), text)) = line.split_at_checked(1) else {
            at += 1;
            continue;
        };
        if edits.last().is_none_or(|edit| edit.old.end != at) {
            edits.push(Edit {
                file: file.to_owned(),
                old: at..at,
                new: String::new(),
            });
        }
        if let Some(edit) = edits.last_mut() {
            match side {
                "+" => edit.new += &format!("{text}\n"),
                _ => {
                    at += 1;
                    edit.old.end = at;
                }
            }
        }
    }
    ensure!(!edits.is_empty(), "a diff without a change");
    Ok(edits)
}

/// A copy with the mutants that compile; the others are taken out.
fn viable(context: &Context, mutants: &mut Vec<Mutant>) -> Result<Copy> {
    // A change outside a function cannot be selected at run time.
    mutants.retain(|mutant| Copy::can_hold(context, mutant));
    for _ in 0..ROUNDS {
        let copy = Copy::make(context, "mutants", mutants)?;
        let (success, output) = tools::capture(&mut copy.check())?;
        if success {
            return Ok(copy);
        }
        let wrong = wrong_mutants(&copy, &output)?;
        ensure!(!wrong.is_empty(), "the copy does not compile:\n{output}");
        mutants.retain(|mutant| !wrong.contains(&mutant.number));
    }
    bail!("mutants that do not compile after {ROUNDS} rounds")
}

/// The mutants in whose arms the compiler found errors: `file:line:column: error...`.
fn wrong_mutants(copy: &Copy, output: &str) -> Result<BTreeSet<u32>> {
    let mut wrong = BTreeSet::new();
    for line in output.lines() {
        let mut parts = line.splitn(4, ':');
        let (Some(path), Some(number), Some(_), Some(what)) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            continue;
        };
        let (Ok(number), true) = (
            number.parse::<usize>(),
            what.trim_start().starts_with("error"),
        ) else {
            continue;
        };
        let text = fs::read_to_string(copy.source().join(path)).with_context(|| path.to_owned())?;
        wrong.extend(arm_at(&text, number));
    }
    Ok(wrong)
}

/// The number of the arm that holds a line, counted from 1.
fn arm_at(text: &str, line: usize) -> Option<u32> {
    let before: Vec<&str> = text.lines().take(line).collect();
    before.iter().rev().find_map(|line| {
        let pattern = line.strip_suffix(" => {")?;
        // The default arm holds the original code, so the error is not a mutant's.
        (pattern == "_")
            .then_some(None)
            .or_else(|| pattern.parse().ok().map(Some))
    })?
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "\
q/src/a.rs:2:5: replace size -> usize with 0
--- q/src/a.rs
+++ replace size -> usize with 0
@@ -1,3 +1,3 @@
 fn size() -> usize {
-    7
+    0 /* changed */
 }

q/src/a.rs:9:7: replace + with -
--- q/src/a.rs
+++ replace + with -
@@ -9,1 +9,1 @@
-    a + b
+    a - b

";

    #[test]
    fn released_flags_are_taken() {
        let line = "--shard 1/4 --only commit --only vote --list";
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let arguments = Arguments::parse(&words).unwrap();
        assert_eq!((arguments.shard, arguments.lists), ((1, 4), true));
        assert_eq!(arguments.only, ["commit", "vote"]);
    }

    #[test]
    fn the_list_is_read() {
        let mutants = parse(LIST).unwrap();
        assert_eq!(mutants.len(), 2);
        assert_eq!(
            mutants[0].title,
            "q/src/a.rs:2:5: replace size -> usize with 0"
        );
        assert_eq!(mutants[1].number, 2);
        let edit = |at: usize, new: &str| Edit {
            file: "q/src/a.rs".into(),
            old: at..at + 1,
            new: new.into(),
        };
        assert_eq!(mutants[0].edits, [edit(1, "    0 /* changed */\n")]);
        assert_eq!(mutants[1].edits, [edit(8, "    a - b\n")]);
        assert!(parse("nothing\n").is_err());
    }

    #[test]
    fn an_error_belongs_to_the_arm_around_it() {
        let text = "fn f() {\nmatch s() {\n7 => {\n x\n}\n12 => {\n y\n}\n_ => {\n z\n}\n}\n}\n";
        assert_eq!(arm_at(text, 4), Some(7));
        assert_eq!(arm_at(text, 7), Some(12));
        assert_eq!(arm_at(text, 10), None);
        assert_eq!(arm_at(text, 1), None);
    }

    #[test]
    fn a_title_without_its_place_stays_the_same_when_lines_move() {
        assert_eq!(without_place("a.rs:2:5: replace x"), "a.rs: replace x");
    }
}
