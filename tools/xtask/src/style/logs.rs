//! The libraries that run threads log through `node_io::log!`, which survives a subscriber that
//! panics. The default subscriber does that when its log cannot be written.

use super::{File, numbered};
use crate::source;

pub(super) const CHECKED: [&str; 2] = ["io/node-io/src/", "drivers/raft-driver/src/"];
/// The macro itself, and code that runs on its caller's thread.
pub(super) const EXEMPT: [&str; 4] = [
    "io/node-io/src/log.rs",
    "drivers/raft-driver/src/node/",
    "drivers/raft-driver/src/runner",
    "drivers/raft-driver/src/testing",
];
const LEVELS: [&str; 5] = ["trace", "debug", "info", "warn", "error"];

pub(super) fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for File { path, text, .. } in files {
        let is_in = |places: &[&str]| places.iter().any(|place| path.starts_with(place));
        if path.ends_with(".rs") && is_in(&CHECKED) && !is_in(&EXEMPT) {
            let code = source::without_tests(&source::without_text(text));
            for (number, _) in numbered(&code).filter(|(_, line)| logs_directly(line)) {
                findings.push(format!(
                    "{path}:{number}: log with `node_io::log!(level, ..)`"
                ));
            }
        }
    }
    findings
}

fn logs_directly(line: &str) -> bool {
    line.split(|letter: char| !letter.is_alphanumeric() && !"_!".contains(letter))
        .filter_map(|word| word.strip_suffix('!'))
        .any(|name| LEVELS.contains(&name))
}

#[test]
fn only_the_macros_of_tracing_are_found() {
    assert!(logs_directly("tracing::warn!(text)") && logs_directly("info!(text)"));
    assert!(!logs_directly("node_io::log!(warn, text)") && !logs_directly("compile_error!(text)"));
}
