//! Checks that each part of the server imports only from itself and from earlier parts.
//!
//! The check is textual. It looks at the names that a file takes from the module `server`, through
//! `crate::server::` or a chain of `super::`. Comments and tests may name any part.

use std::fs;
use std::path::Path;

use super::prelude::*;

/// The files and folders of `server`, from the lowest to the highest.
const LAYERS: [&str; 21] = [
    "sync",
    "legacy",
    "report",
    "settings",
    "format",
    "state",
    "calls",
    "socket",
    "storage",
    "apply",
    "jobs",
    "channels",
    "replica",
    "runtime",
    "events",
    "handle",
    "operator",
    "offline",
    "maintenance",
    "builder",
    "host",
];

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
        .filter(|word| !word.is_empty())
}

/// The layer that has this name, or from which `server.rs` re-exports it.
fn layer_of(name: &str) -> Option<usize> {
    let exports = include_str!("../server.rs").split("\npub use ").skip(1);
    let mut paths = exports.filter_map(|export| export.split(';').next());
    let position = |name| LAYERS.iter().position(|layer| *layer == name);
    position(name).or_else(|| {
        let path = paths.find(|path| words(path).any(|word| word == name))?;
        position(words(path).next()?)
    })
}

/// The names that a file takes from `server`. The file is `depth` modules below `server`.
fn imports(source: &str, depth: usize) -> Vec<String> {
    let shipped = source.split("\nmod tests {").next().unwrap();
    let code: String = shipped
        .lines()
        .flat_map(|line| [line.split("//").next().unwrap(), " "])
        .collect();
    let code = code.replace(&"super::".repeat(depth), "crate::server::");

    let mut names = Vec::new();
    for path in code.split("crate::server::").skip(1) {
        match path.strip_prefix('{') {
            Some(group) => names.extend(words(group.split('}').next().unwrap())),
            None => names.extend(words(path).next()),
        }
    }
    names.into_iter().map(String::from).collect()
}

/// Checks a module's file and its folder.
fn check(module: &Path, depth: usize, layer: usize) {
    let file = module.with_extension("rs");
    for name in imports(&fs::read_to_string(&file).unwrap(), depth) {
        assert!(
            layer_of(&name).is_none_or(|imported| imported <= layer),
            "{file:?} imports `{name}` from a later part of the server; move it to an earlier one"
        );
    }
    for child in modules(module) {
        check(&module.join(child), depth + 1, layer);
    }
}

/// The modules in a folder, without those of tests.
fn modules(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let files = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    files
        .filter_map(|file| Some(file.strip_suffix(".rs")?.to_owned()))
        .filter(|name| !name.starts_with('.') && !["layers", "models", "tests"].contains(&&**name))
        .collect()
}

#[test]
fn no_part_imports_a_later_one() {
    let server = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/server");
    let parts = modules(&server);
    assert_eq!(
        parts.len(),
        LAYERS.len(),
        "list each of {parts:?} in LAYERS"
    );
    for part in parts {
        check(&server.join(&part), 1, layer_of(&part).unwrap());
    }
}

#[test]
fn imports_are_found_in_groups_and_behind_re_exports() {
    let source = "use super::call::Slot; // See crate::server::host.
        use super::super::jobs::Job;
        use crate::server::{Error, Handle};";
    assert_eq!(imports(source, 2), ["jobs", "Error", "Handle"]);
    assert_eq!(layer_of("Handle"), layer_of("handle"));
    assert!(layer_of("Handle") > layer_of("Error"));
    assert_eq!(layer_of("ClusterId"), None);
}
