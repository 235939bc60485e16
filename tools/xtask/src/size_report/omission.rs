//! Finds the public functions of the core crates that no piece calls.
//!
//! The pieces are listed by hand and could miss new functions, so the sources are scanned. Looking
//! for `pub fn` is enough, because the core crates warn of unreachable `pub` items. Functions of
//! the same name are matched by count: three clocks with a `tick` need three different call paths.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Result, bail, ensure};

use super::function;
use super::page::Table;
use super::pieces::pieces;
use crate::source;
use crate::steps::CORE_CRATES;
use crate::tools::Context;
use crate::workspace::crate_name;

const MEANING: &str = "\
All other public functions of the core crates and of a driver's node, but for those that format a value for people, are in the rows above. These are not.";

/// What no piece calls: the crate, the functions, and why.
const EXCEPTIONS: &[(&str, &[&str], &str)] = &[
    (
        "clocks",
        &[
            "History::new",
            "History::concurrent",
            "History::text",
            "History::svg",
            "History::shiviz",
            "shiviz_entry",
            "arrange",
        ],
        "Drawings of what boards recorded, made on the computer that puts them together.",
    ),
    (
        "clocks",
        &["Recorder::events"],
        "`heapless` moves the events into one piece, and the compiler does not see that they stay within the memory.",
    ),
    (
        "clocks",
        &["serialize", "deserialize"],
        "They pass the text of a hybrid timestamp to and from a serde format of your choice.",
    ),
    (
        "paxos-core",
        &["Multi::canonical", "Recovered::canonical"],
        CANONICAL,
    ),
    (
        "raft-core",
        &["Raft::canonical", "Message::canonical", "Entry::canonical"],
        CANONICAL,
    ),
    (
        "paxos-core",
        &[
            "Multi::handle_backlog",
            "Multi::handle_contact",
            "may_overtake",
        ],
        SLOW_LINKS,
    ),
    (
        "raft-core",
        &[
            "Raft::poll_overtaking_heartbeat",
            "Raft::handle_partial_frame",
            "Raft::handle_contacts",
            "may_overtake",
        ],
        SLOW_LINKS,
    ),
    (
        "raft-core",
        &["Raft::resume_alone"],
        "Only servers call it, when they restart.",
    ),
];
/// The rest of this crate is for servers, or is called by its node.
const DRIVER: (&str, &str) = ("raft-driver", "drivers/raft-driver/src/node");
const SLOW_LINKS: &str = "Only servers call them, while long frames cross a TCP connection.";
const CANONICAL: &str = "Tells a search through all states which of them are equal.";

/// The table of exceptions for the page.
///
/// # Errors
///
/// A public function is neither called by a piece nor an exception, or an exception is stale.
pub(super) fn exceptions(context: &Context) -> Result<Table> {
    let mut missing = BTreeSet::new();
    let crates = CORE_CRATES.map(|folder| (crate_name(folder), format!("{folder}/src/")));
    for (package, sources) in crates.into_iter().chain([(DRIVER.0, DRIVER.1.to_owned())]) {
        let pieces = pieces().filter(|piece| piece.package == package);
        let called = pieces.flat_map(|piece| {
            let functions = piece.functions.iter();
            functions.flat_map(|function| function::calls(piece, function))
        });
        let called: BTreeSet<_> = called.collect();
        for (function, count) in defined(context, &sources)? {
            if ways(&called, &function) < count {
                missing.insert((package, function));
            }
        }
    }
    let mut rows = vec![["crate", "functions", "why"].map(str::to_owned).to_vec()];
    for (package, functions, why) in EXCEPTIONS {
        for function in *functions {
            if !missing.remove(&(package, function.to_string())) {
                bail!(
                    "{package}: `{function}` is no exception: a piece calls it, or it is not there"
                );
            }
        }
        let functions = functions.iter().map(|function| format!("`{function}`"));
        let functions: Vec<_> = functions.collect();
        rows.push(vec![
            package.to_string(),
            functions.join(", "),
            why.to_string(),
        ]);
    }
    for (package, function) in &missing {
        println!("   {package}: no piece calls `{function}`");
    }
    if !missing.is_empty() {
        bail!(
            "{} public functions are missing in tools/xtask/src/size_report/pieces",
            missing.len()
        );
    }
    Ok(Table {
        heading: "Exceptions",
        meaning: MEANING,
        rows,
    })
}

/// The number of paths by which this function is called. A free function's path is its module.
fn ways(called: &BTreeSet<(String, String)>, function: &str) -> usize {
    let (of, name) = function.rsplit_once("::").unwrap_or(("", function));
    let is_meant = |path: &str| match of {
        "" => !function::is_type(path),
        of => path.rsplit("::").next() == Some(of),
    };
    let ways = called
        .iter()
        .filter(|(path, called)| called == name && is_meant(path));
    ways.count()
}

/// The names of the public functions under this path prefix, each with its number of definitions.
fn defined(context: &Context, sources: &str) -> Result<BTreeMap<String, usize>> {
    let mut defined = BTreeMap::new();
    for path in context.files()? {
        if path.starts_with(sources) && path.ends_with(".rs") {
            for function in functions(&fs::read_to_string(context.root.join(path))?) {
                *defined.entry(function).or_default() += 1;
            }
        }
    }
    ensure!(!defined.is_empty(), "{sources} has no public function");
    Ok(defined)
}

/// The public functions in a source, each with the name of the type that has it.
fn functions(source: &str) -> BTreeSet<String> {
    let code = source::without_tests(&source::without_text(source));
    let mut functions = BTreeSet::new();
    let mut of = String::new();
    for (at, line) in lines(&code) {
        if line.starts_with("impl") {
            let header = code[at..].split('{').next().unwrap_or(line);
            let header = function::without_generics(header.trim_start_matches("impl"));
            let path = header.split_whitespace().next().unwrap_or_default();
            of = path.rsplit("::").next().unwrap_or(path).to_owned();
        }
        let item = line.trim_start().strip_prefix("pub ").unwrap_or_default();
        if let Some(item) = item.trim_start_matches("const ").strip_prefix("fn ") {
            let name = item.split(['(', '<']).next().unwrap_or(item);
            functions.insert(if line.starts_with("pub") {
                name.to_owned()
            } else {
                format!("{of}::{name}")
            });
        }
    }
    functions
}

/// Lines, and where they begin.
fn lines(code: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut at = 0;
    code.split_inclusive('\n').map(move |line| {
        at += line.len();
        (at - line.len(), line)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_functions_are_found_in_a_source() {
        let source = "\
pub const fn free() {}
impl<const N: usize>
    crate::set::Set<N>
{
    /// pub fn comment() {}
    pub fn add<T>(&mut self) {}
    fn private() {}
    pub(crate) fn internal() {}
}
#[cfg(test)]
mod tests {
    pub fn test() {}
}
";
        let found = functions(source);
        assert_eq!(found, ["Set::add", "free"].map(str::to_owned).into());
    }

    #[test]
    fn types_of_one_name_take_as_many_paths() {
        let called = [
            ("lamport::Clock", "tick"),
            ("hybrid::Clock", "tick"),
            ("ring", "slots"),
        ];
        let called = called
            .map(|(path, name)| (path.to_owned(), name.to_owned()))
            .into();
        for (function, count) in [
            ("Clock::tick", 2),
            ("Clock::new", 0),
            ("slots", 1),
            ("tick", 0),
        ] {
            assert_eq!(ways(&called, function), count, "{function}");
        }
    }
}
