//! No message or page tells an operator to delete a node's data, which may be the only copy.

use super::{File, numbered};

/// Only developers read their messages.
pub(super) const TOOLS: [&str; 2] = ["tools/xtask/", "tools/test-support/"];
const VERBS: [&str; 4] = ["empty", "wipe", "delete", "erase"];
const OBJECTS: [&str; 7] = [
    "its directory",
    "the directory",
    "this directory",
    "their directories",
    "the node's directory",
    "the data directory",
    "{directory}",
];
const OTHER_PHRASES: [&str; 2] = ["remove the state", "remove both"];

pub(super) fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| is_for_operators(&file.path)) {
        // A phrase may begin on the line before.
        let mut before = String::new();
        for (number, line) in numbered(&file.text) {
            let is_comment = line.trim_start().starts_with("//");
            let words = line.trim().trim_end_matches([' ', '\\']).to_lowercase();
            if !is_comment && advises(&format!("{before} {words}")) && !advises(&before) {
                let cure = "say to move it aside, and to start with an empty directory";
                findings.push(format!(
                    "{}:{number}: this advises deleting data; {cure}",
                    file.path
                ));
            }
            before = if is_comment { String::new() } else { words };
        }
    }
    findings
}

fn is_for_operators(path: &str) -> bool {
    let is_source = path.ends_with(".rs") && path.contains("/src/");
    let is_tool = TOOLS.iter().any(|folder| path.starts_with(folder));
    (is_source || path.ends_with(".md")) && !is_tool
}

fn advises(text: &str) -> bool {
    let has = |verb: &&str| {
        OBJECTS
            .iter()
            .any(|object| text.contains(&format!("{verb} {object}")))
    };
    VERBS.iter().any(has) || OTHER_PHRASES.iter().any(|phrase| text.contains(phrase))
}

#[test]
fn advice_to_delete_is_found_also_across_lines() {
    let count = |text: &str| {
        let (path, text) = ("kv/src/lib.rs".to_owned(), text.to_owned());
        check(&[File { path, text }]).len()
    };
    assert_eq!(count("\"it is damaged; empty its directory\"\nnext"), 1);
    assert_eq!(count("\"it is damaged; Empty \\\n    the directory\""), 1);
    assert_eq!(
        count("\"start it with an empty directory\"\n// We empty the directory."),
        0
    );
}
