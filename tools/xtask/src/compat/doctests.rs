//! Runs the doctests of the previous release's libraries, with their READMEs, on today's libraries.
//!
//! The release's own code would not compile with today's private parts, so each library is reduced
//! to its documentation. Its examples are linked with what `cargo test` has already built.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::previous::{self, NUMBER, Previous};
use crate::tools::{self, Context, Scratch};

/// Stands in for rustdoc, and only records its arguments.
const RECORDER: &str = "#!/bin/sh\nprintf '%s\\n' \"$@\" >>\"$0.arguments\"\n";
/// How the lines of documentation begin.
const DOCUMENTATION: [&str; 4] = [
    "///",
    "//!",
    "#[doc = include_str!",
    "#![doc = include_str!",
];

pub(super) fn run(context: &Context) -> Result<()> {
    let previous = Previous::extract(context)?;
    let crates = todays_crates(context)?;
    let workspace = previous::read_manifest(&previous.root.join("Cargo.toml"))?;
    let edition = workspace["workspace"]["package"]["edition"].as_str();
    let edition = edition.context("the release has no edition")?;
    let (mut passed, mut failed) = (0, Vec::new());
    for library in previous.libraries() {
        let folder = previous.root.join(&library.folder);
        let mut rustdoc = Command::new("rustdoc");
        rustdoc.args(["--test", "--crate-type=lib", "--edition", edition]);
        rustdoc.arg(reduce_to_documentation(&folder)?).args(&crates);
        // `cargo test` turns on all features but this one, which links only into firmware.
        let features = library.features().filter(|name| *name != "defmt");
        rustdoc.args(features.map(|name| format!("--cfg=feature={name:?}")));
        // Some examples find their fixtures through this variable.
        rustdoc.env("CARGO_MANIFEST_DIR", &folder);
        match tools::passed_tests(rustdoc.current_dir(&folder)) {
            Ok(names) if names.is_empty() => failed.push(library.library_name() + " has none"),
            Ok(names) => passed += names.len(),
            Err(error) => {
                // The last line is the command, which names every crate.
                let error = error.to_string();
                println!("{}", error.rsplit_once('\n').map_or(&*error, |it| it.0));
                failed.push(library.library_name());
            }
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    println!("   {passed} doctests of release {NUMBER} pass");
    Ok(())
}

/// The arguments that let rustdoc find each crate that some doctest of the checkout can use.
fn todays_crates(context: &Context) -> Result<Vec<String>> {
    let scratch = Scratch::new("compat-rustdoc")?;
    let recorder = scratch.script("rustdoc", RECORDER)?;
    context.run(context.cargo(&["test", "--doc"]).env("RUSTDOC", &recorder))?;
    let recorded = fs::read_to_string(recorder.with_extension("arguments"))?;
    let (mut crates, mut folders) = (BTreeMap::new(), BTreeSet::new());
    for &[option, value] in Vec::from_iter(recorded.lines()).array_windows() {
        match (option, value.split_once('=')) {
            ("--extern", Some((name, _))) => _ = crates.insert(name, format!("--extern={value}")),
            ("-L", _) => _ = folders.insert(format!("-L{value}")),
            _ => {}
        }
    }
    Ok(crates.into_values().chain(folders).collect())
}

/// Rewrites the sources of a library, and returns the root of a crate that has them as modules.
fn reduce_to_documentation(library: &Path) -> Result<PathBuf> {
    let mut modules = String::new();
    for (number, file) in previous::rust_files(&library.join("src"))?
        .iter()
        .enumerate()
    {
        fs::write(file, documentation(&fs::read_to_string(file)?))?;
        modules += &format!("#[path = {file:?}] mod file_{number};\n");
    }
    let root = library.join("documentation.rs");
    fs::write(&root, modules)?;
    Ok(root)
}

/// Keeps the documentation of a file on its lines, and puts an empty item after each piece of it.
fn documentation(source: &str) -> String {
    let mut reduced = String::new();
    let mut is_open = false;
    for line in source.lines().map(str::trim_start).chain([""]) {
        let is_documentation = DOCUMENTATION.iter().any(|start| line.starts_with(start));
        match line.split_at_checked(3) {
            Some(("//!", rest)) => reduced += &format!("///{rest}"),
            Some(("#![", rest)) if is_documentation => reduced += &format!("#[{rest}"),
            _ if is_documentation => reduced += line,
            _ if is_open => reduced += "const _: () = ();",
            _ => {}
        }
        reduced.push('\n');
        is_open = is_documentation;
    }
    reduced
}

#[test]
fn only_documentation_stays_and_keeps_its_lines() {
    let source = "//! A\n#![no_std]\nuse gone::Item;\n    /// B\n    fn f() {}\n\
                  #![doc = include_str!(\"c\")]";
    let item = "const _: () = ();";
    let expected =
        format!("/// A\n{item}\n\n/// B\n{item}\n#[doc = include_str!(\"c\")]\n{item}\n");
    assert_eq!(documentation(source), expected);
}
