//! Checks that each layer of the crate imports only from itself and from earlier layers.
//!
//! This is a test module. A *layer* is a top-level module; the crate's documentation lists them.
//! The check is textual: it looks at the name after each `crate::` in the source files.

use std::fs;
use std::path::Path;

/// From the lowest layer to the highest.
const LAYERS: [&str; 7] = ["base", "state", "io", "replicate", "run", "admin", "chaos"];

/// The lines of a file that name something outside the `allowed` layers. The file is `depth`
/// modules below the root. Comments may link to any layer.
fn violations<'a>(source: &'a str, depth: usize, allowed: &[&str]) -> Vec<&'a str> {
    let root = "super::".repeat(depth);
    let is_allowed = |path: &str| {
        let mut names = path.split(|c: char| !c.is_alphanumeric() && c != '_');
        names.next().is_some_and(|name| allowed.contains(&name))
    };

    // A path through the root's re-exports, a `{...}` group, or a chain of `super` up to the root
    // would hide its layer, so those count as violations too.
    let is_violation = |line: &&str| {
        let code = line.split("//").next().unwrap_or_default();
        !code.split("crate::").skip(1).all(is_allowed) || code.contains(&root)
    };
    source.lines().filter(is_violation).collect()
}

/// Checks a module's file and its folder, and returns the number of files.
fn check(module: &Path, depth: usize, allowed: &[&str]) -> usize {
    let file = module.with_extension("rs");
    let source = fs::read_to_string(&file).unwrap();
    let found = violations(&source, depth, allowed);
    assert!(
        found.is_empty(),
        "{file:?} may only use `crate::LAYER` with one of {allowed:?}: {found:#?}"
    );
    let children = fs::read_dir(module).into_iter().flatten();
    let below: usize = children
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .map(|path| check(&path.with_extension(""), depth + 1, allowed))
        .sum();
    1 + below
}

#[test]
fn no_layer_imports_a_later_one() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for (index, layer) in LAYERS.iter().enumerate() {
        let files = check(&src.join(layer), 1, &LAYERS[..=index]);
        assert!(files > 1, "{layer} has no modules");
    }
    for entry in fs::read_dir(src).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let is_known =
            LAYERS.contains(&name) || ["lib", "main", "arguments", "layers"].contains(&name);
        assert!(is_known || name.starts_with('.'), "{path:?} is in no layer");
    }
}

#[test]
fn later_layers_and_paths_that_hide_their_layer_are_found() {
    let found = |line| violations(line, 2, &["base", "state"]).len();
    assert_eq!(found("use crate::base::tls; // See crate::chaos."), 0);
    assert_eq!(found("use super::store::Store;"), 0);
    assert_eq!(found("use crate::chaos::demo;"), 1);
    assert_eq!(found("crate::base::f(crate::demo::g());"), 1);
    assert_eq!(found("use crate::{base, chaos};"), 1);
    assert_eq!(found("use super::super::chaos;"), 1);
}
