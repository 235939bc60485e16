//! A test that drives proptest's runner itself gives it a seed.
//!
//! Such a test usually asserts afterwards which kinds of case it has met. With a new seed in every
//! run, that assertion fails now and then although the code is right.

use super::{File, numbered};
use crate::source;

const UNSEEDED: [&str; 2] = ["TestRunner::new(", "TestRunner::default("];

pub(super) fn check(files: &[File]) -> Vec<String> {
    let is_candidate =
        |file: &&File| file.path.ends_with(".rs") && file.text.contains("TestRunner");

    let mut findings = Vec::new();
    for file in files.iter().filter(is_candidate) {
        for (number, line) in numbered(&source::without_text(&file.text)) {
            if UNSEEDED.iter().any(|call| line.contains(call)) {
                let path = &file.path;
                findings.push(format!(
                    "{path}:{number}: this runner has no fixed seed; use `TestRunner::new_with_rng`"
                ));
            }
        }
    }
    findings
}

#[test]
fn a_runner_of_property_tests_needs_a_seed() {
    let count = |text: &str| {
        let (path, text) = ("new/tests/model.rs".to_owned(), text.to_owned());
        check(&[File { path, text }]).len()
    };
    assert_eq!(count("fn f() { TestRunner::new(config); }"), 1);
    assert_eq!(count("fn f() { TestRunner::default(); }"), 1);
    assert_eq!(count("fn f() { TestRunner::new_with_rng(c, r); }"), 0);
}
