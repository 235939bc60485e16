//! The mutants that cargo-mutants lists, and their random order.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};

use crate::mutation::{Edit, Kind, Mutant, hash};
use crate::tools::{self, Context};
use crate::workspace::{self, Package};

/// Another version lists other mutants, and so gives other samples.
const VERSION: &str = "27.1.0";

/// What no test on a host can run: a file for builds without a feature, and `defmt`'s formatting.
const LEFT_OUT: [&str; 2] = [
    "--exclude=no_admission.rs",
    r"--exclude-re=Format for .*::format\b",
];

/// Orders the mutants by a hash of the seed and their names. A mutant keeps its rank when lines move.
pub(super) fn shuffled(mutants: Vec<Mutant>, seed: u64) -> Vec<Mutant> {
    let mut namesakes: BTreeMap<String, u32> = BTreeMap::new();
    let mut ranked = Vec::new();
    for mutant in mutants {
        let name = without_place(&mutant.title);
        let ordinal = namesakes.entry(name.clone()).or_default();
        *ordinal += 1;
        // One round of FNV leaves the high bits alike for names that differ only at their end.
        let first_round = hash([format!("{seed} {ordinal} {name}")]);
        ranked.push((hash([first_round.to_le_bytes()]), mutant));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, mutant)| mutant).collect()
}

/// Whether the page accepts the survivor with this title.
pub(super) fn is_explained(page: &str, title: &str) -> bool {
    page.contains(&format!("`{}`", without_place(title)))
}

/// `file:line:column: what` without line and column, which move.
pub(super) fn without_place(title: &str) -> String {
    let mut parts = title.splitn(4, ':');
    match (parts.next(), parts.next(), parts.next(), parts.next()) {
        (Some(file), Some(_), Some(_), Some(what)) => format!("{file}:{what}"),
        _ => title.to_owned(),
    }
}

fn install(context: &Context) -> Result<()> {
    let (_, version) = tools::capture(&mut context.cargo(&["mutants", "--version"]))?;
    if !version.contains(VERSION) {
        println!("   installing cargo-mutants {VERSION}");
        let mut cargo = context.cargo(&["install", "cargo-mutants", "--locked"]);
        context.run(cargo.args(["--version", VERSION]))?;
    }
    Ok(())
}

/// The mutants of these packages, in the order of their sources. With `files`, only of those files.
pub(super) fn list(
    context: &Context,
    members: &[Package],
    packages: &[String],
    files: &[&str],
) -> Result<Vec<Mutant>> {
    install(context)?;
    let mut cargo = context.cargo(&["mutants", "--list", "--diff", "--colors=never"]);
    cargo.arg("--level=error").args(LEFT_OUT);
    for name in packages {
        cargo
            .arg("--package")
            .arg(&workspace::find_among(members, name)?.name);
    }
    cargo.args(files.iter().map(|file| format!("--file={file}")));
    parse(&tools::output(&mut cargo, "cargo-mutants makes no list")?)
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
    fn order_depends_on_the_seed_and_not_on_line_numbers() {
        let order = |list: &str, seed| {
            let mutants = shuffled(parse(&list.repeat(20)).unwrap(), seed);
            Vec::from_iter(mutants.iter().map(|mutant| mutant.number))
        };
        assert!(!order(LIST, 1).is_sorted());
        assert_ne!(order(LIST, 1), order(LIST, 2));
        assert_eq!(order(LIST, 1), order(&LIST.replace(":9:", ":11:"), 1));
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
    fn only_a_survivor_that_the_page_names_is_explained() {
        let page = "- `a.rs: replace < with <= in fit`: the two are never equal.";
        assert!(is_explained(page, "a.rs:3:1: replace < with <= in fit"));
        assert!(!is_explained(page, "a.rs:9:1: replace < with <= in f"));
    }
}
