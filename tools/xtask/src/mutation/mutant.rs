//! The file format of a mutant: a header, then its changes.
//!
//! ```text
//! Entries of earlier terms are committed by counting
//! Rule: only entries of the leader's own term count, [Ongaro14 §3.6.2]
//! Kind: safety
//! Expected: worlds, tests
//! Missed: hostile, because ... (a checker that need not notice)
//! Equivalent: ... (the argument why nobody can notice)
//!
//! raft-core/src/node/leader.rs, fn advance_commit
//! - if agreed <= self.commit || agreed < first {
//! + if agreed <= self.commit {
//! ```
//!
//! An empty line begins the next change. [`fit`](super::fit) locates the old text.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::fit::fit;

/// Separates the checkers that miss a mutant from the reason.
const BECAUSE: &str = ", because ";

/// What a mutant breaks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    /// Agreement, or what was acknowledged.
    Safety,
    /// The group's progress.
    Liveness,
    /// Robustness against hostile messages.
    Hostile,
    /// The test harness itself.
    Harness,
}

impl Kind {
    const ALL: [(&'static str, Kind); 4] = [
        ("safety", Kind::Safety),
        ("liveness", Kind::Liveness),
        ("hostile", Kind::Hostile),
        ("harness", Kind::Harness),
    ];

    pub(crate) fn name(self) -> &'static str {
        let found = Kind::ALL.iter().find(|(_, kind)| *kind == self);
        found.map_or("", |(name, _)| name)
    }

    fn by_name(name: &str) -> Option<Self> {
        let found = Kind::ALL.iter().find(|(known, _)| *known == name);
        found.map(|(_, kind)| *kind)
    }
}

/// One mutant.
#[derive(Clone, Debug)]
pub(crate) struct Mutant {
    /// The number that selects it, from the name of its file.
    pub(crate) number: u32,
    /// The name of its file.
    pub(crate) name: String,
    pub(crate) title: String,
    pub(crate) kind: Kind,
    /// The checkers that are to notice.
    pub(crate) expected: Vec<String>,
    /// The checkers that need not notice, and why.
    pub(crate) missed: Option<String>,
    /// Why no checker can detect it.
    pub(crate) equivalent: Option<String>,
    pub(crate) edits: Vec<Edit>,
    /// The text of its changes, which identifies this version of the mutant.
    pub(crate) changes: String,
}

impl Mutant {
    /// Whether a checker need not notice it.
    pub(super) fn may_escape(&self, checker: &str) -> bool {
        let missed = self
            .missed
            .as_ref()
            .and_then(|missed| missed.split_once(BECAUSE));
        missed.is_some_and(|(names, _)| names.split(", ").any(|name| name == checker))
    }

    /// Whether it mutates paxos-core, which has its own checkers.
    pub(super) fn is_of_paxos(&self) -> bool {
        self.edits
            .iter()
            .any(|edit| edit.file.starts_with("paxos-core/"))
    }
}

/// A replacement of lines in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Edit {
    /// From the root of the repository.
    pub(crate) file: String,
    /// Counted from 0.
    pub(crate) old: Range<usize>,
    pub(crate) new: String,
}

/// A change as written in the mutant's file: a file, a function, the old text and the new text.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Change {
    pub(super) file: String,
    pub(super) function: String,
    pub(super) old: String,
    pub(super) new: String,
}

/// The mutants of a directory, by number, all of which must fit the code below `root`.
pub(crate) fn read_all(root: &Path, directory: &str) -> Result<Vec<Mutant>> {
    let (mutants, misfits) = read(root, directory)?;
    ensure!(misfits.is_empty(), "{}", misfits.join("\n"));
    Ok(mutants)
}

/// The mutants of a directory, and what is wrong with those that do not fit.
pub(super) fn read(root: &Path, directory: &str) -> Result<(Vec<Mutant>, Vec<String>)> {
    let mut sources: BTreeMap<String, String> = BTreeMap::new();
    let (mut mutants, mut misfits) = (Vec::new(), Vec::new());
    let home = root.join(directory);
    for entry in fs::read_dir(&home).with_context(|| home.display().to_string())? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name == "README.md" || path.is_dir() {
            continue;
        }
        let text = fs::read_to_string(&path).with_context(|| name.to_string())?;
        let (mut mutant, changes) = match parse(&name, &text) {
            Ok(parsed) => parsed,
            Err(error) => {
                misfits.push(format!("{name}: {error:#}"));
                continue;
            }
        };
        for change in changes {
            let source = sources
                .entry(change.file.clone())
                .or_insert_with_key(|file| fs::read_to_string(root.join(file)).unwrap_or_default());
            match fit(source, &change) {
                Ok(edit) => mutant.edits.push(edit),
                Err(error) => misfits.push(format!(
                    "{name}: {}, fn {}: {error:#}",
                    change.file, change.function
                )),
            }
        }
        mutants.push(mutant);
    }
    ensure!(!mutants.is_empty(), "{directory} has no mutant");
    mutants.sort_by(|one, other| (one.number, &one.name).cmp(&(other.number, &other.name)));
    for pair in mutants.windows(2) {
        if pair[0].number == pair[1].number {
            let (one, other) = (&pair[0].name, &pair[1].name);
            misfits.push(format!("{one} and {other} have the same number"));
        }
    }
    misfits.sort_unstable();
    Ok((mutants, misfits))
}

/// Parses a mutant and its changes, which are not yet located in the sources.
pub(super) fn parse(name: &str, text: &str) -> Result<(Mutant, Vec<Change>)> {
    let number = name
        .split('-')
        .next()
        .and_then(|digits| digits.parse().ok())
        .filter(|_| name.ends_with(".mutant"));
    let number: u32 = number.context("its name is not NUMBER-WORDS.mutant")?;
    ensure!(number > 0, "number 0 is the code as it is");
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    let mut parts = lines
        .split(|line| line.is_empty())
        .filter(|part| !part.is_empty());
    let header = parts.next().context("it is empty")?;
    let changes: Vec<Change> = parts.map(change).collect::<Result<_>>()?;
    ensure!(!changes.is_empty(), "it changes nothing");
    // A long line goes on in lines that begin with two blanks.
    let header = header.join("\n").replace("\n  ", " ");
    let field = |wanted: &str| {
        let value = header.lines().find_map(|line| line.strip_prefix(wanted));
        value.map(|value| value.trim().to_owned())
    };
    let kind = field("Kind:").context("no Kind")?;
    let has_reason = |missed: String| missed.contains(BECAUSE);
    ensure!(
        field("Missed:").is_none_or(has_reason),
        "Missed without `{BECAUSE}`"
    );
    field("Rule:").context("no Rule")?;
    let mutant = Mutant {
        number,
        name: name.to_owned(),
        title: header.lines().next().unwrap_or_default().to_owned(),
        kind: Kind::by_name(&kind).with_context(|| format!("there is no kind {kind}"))?,
        expected: field("Expected:")
            .context("no Expected")?
            .split(',')
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
            .collect(),
        missed: field("Missed:"),
        equivalent: field("Equivalent:"),
        edits: Vec::new(),
        changes: format!("{changes:?}"),
    };
    Ok((mutant, changes))
}

/// Reads one change: where, then the lines as in a diff.
fn change(lines: &[&str]) -> Result<Change> {
    let place = lines[0].split_once(", fn ");
    let (file, function) =
        place.with_context(|| format!("`{}` is no place such as `a/src/b.rs, fn c`", lines[0]))?;
    let (mut old, mut new) = (String::new(), String::new());
    for line in &lines[1..] {
        let (side, text) = line.split_at_checked(1).unwrap_or_default();
        ensure!(
            [" ", "-", "+"].contains(&side),
            "a line of a change begins with none of ` `, `-`, `+`: {line}"
        );
        if side != "+" {
            old += &format!("{text}\n");
        }
        if side != "-" {
            new += &format!("{text}\n");
        }
    }
    Ok(Change {
        file: file.to_owned(),
        function: function.to_owned(),
        old,
        new,
    })
}

/// A mutant that changes nothing yet.
#[cfg(test)]
pub(super) fn sample(number: u32) -> Mutant {
    let text = "T\nRule: r\nKind: safety\nExpected: worlds\n\nf.rs, fn f\n- a\n";
    parse(&format!("{number}-x.mutant"), text).unwrap().0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::Scratch;

    const MUTANT: &str = "\
Votes of anybody count
Rule: only votes of members count,
  [X §1]
Kind: safety
Expected: worlds, tests

c/src/lib.rs, fn f
  a();
- b();
+ c();
+ d();

c/src/lib.rs, fn g
- e();
";

    /// Reads mutants of a source.
    fn read_in(test: &str, source: &str, mutants: &[(&str, &str)]) -> Result<Vec<Mutant>> {
        let scratch = Scratch::new(test)?;
        scratch.write("c/src/lib.rs", source)?;
        for (name, text) in mutants {
            scratch.write(&format!("museum/{name}"), text)?;
        }
        read_all(scratch.path(), "museum")
    }

    const SOURCE: &str = "fn f() {\n    a();\n    b();\n}\n\nfn g() {\n    e();\n}\n";

    #[test]
    fn a_mutant_is_read() {
        let (mutant, changes) = parse("07-votes.mutant", MUTANT).unwrap();
        assert_eq!((mutant.number, mutant.kind), (7, Kind::Safety));
        assert_eq!(mutant.title, "Votes of anybody count");
        assert_eq!(mutant.expected, ["worlds", "tests"]);
        assert_eq!(mutant.equivalent, None);
        let first = Change {
            file: "c/src/lib.rs".into(),
            function: "f".into(),
            old: " a();\n b();\n".into(),
            new: " a();\n c();\n d();\n".into(),
        };
        assert_eq!((changes.len(), &changes[0]), (2, &first));
    }

    #[test]
    fn line_ends_and_empty_lines_do_not_matter() {
        let dirty = format!("{}\r\n  \r\n", MUTANT.replace('\n', "  \r\n"));
        let clean = read_in("clean", SOURCE, &[("7-votes.mutant", MUTANT)]).unwrap();
        let same = read_in(
            "dirty",
            &SOURCE.replace('\n', "\r\n"),
            &[("7-votes.mutant", &dirty)],
        )
        .unwrap();
        assert_eq!(clean[0].edits, same[0].edits);
        assert_eq!(clean[0].changes, same[0].changes);
    }

    #[test]
    fn all_misfits_are_named() {
        let mutants = [
            ("1-gone.mutant", &MUTANT.replace("b();", "x();")[..]),
            ("2-moved.mutant", &MUTANT.replace("fn g", "fn h")),
            (
                "3-file.mutant",
                &MUTANT.replace("lib.rs, fn g", "bil.rs, fn g"),
            ),
            ("4-old.patch", "--- a/c/src/lib.rs"),
            ("5-place.mutant", &MUTANT.replace(", fn g", "")),
            ("1-votes.mutant", MUTANT),
        ];
        let error = read_in("misfits", SOURCE, &mutants)
            .unwrap_err()
            .to_string();
        let expected = "\
1-gone.mutant and 1-votes.mutant have the same number
1-gone.mutant: c/src/lib.rs, fn f: it has no text a(); x();
       line 2, fn f: a();
2-moved.mutant: c/src/lib.rs, fn h: there is no such function, with e();
       line 7, fn g: e();
3-file.mutant: c/src/bil.rs, fn g: there is no such file
4-old.patch: its name is not NUMBER-WORDS.mutant
5-place.mutant: `c/src/lib.rs` is no place such as `a/src/b.rs, fn c`";
        assert_eq!(error, expected);
    }

    #[test]
    fn a_header_that_lacks_something_is_refused() {
        for missing in [
            "Kind: safety\n",
            "Rule: only votes of members count,\n",
            "Expected: worlds, tests\n",
        ] {
            assert!(
                parse("7-votes.mutant", &MUTANT.replace(missing, "")).is_err(),
                "{missing}"
            );
        }
        let (header, _) = MUTANT.split_once("\n\n").unwrap();
        assert!(parse("7-votes.mutant", header).is_err());
        assert!(parse("votes.mutant", MUTANT).is_err());
        assert!(parse("0-votes.mutant", MUTANT).is_err());
    }
}
