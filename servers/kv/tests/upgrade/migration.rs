//! What is special to the releases whose directories are migrated.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::Program;
use crate::support::Node;

/// Whether the release is from before `node-io`.
pub(super) fn is_migrated() -> bool {
    std::env::var_os("UPGRADE_MIGRATES").is_some()
}

/// Checks that the earlier release refuses the directory of a stopped node, and changes nothing.
pub(super) fn check_refusal(node: &Node) {
    let files = || -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(&node.directory).unwrap();
        let paths = paths.map(|entry| entry.unwrap().path());
        paths
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    };
    let before = files();
    let directory = node.directory.to_str().unwrap();
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    for words in [
        words(&["serve", "--exit-with-stdin", "--dir", directory]),
        words(&["recover", "--accept-data-loss", "--dir", directory]),
        node.words("init", &[]),
    ] {
        let output = Command::new(Program::Released.path()).args(&words).output();
        let output = output.unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{words:?}: {said}");
        let is_explained = said.contains("no journal of this program")
            || said.contains("has the data of a node already");
        assert!(is_explained, "{words:?}: {said}");
        assert!(files() == before, "{words:?} has changed the directory");
    }
}
