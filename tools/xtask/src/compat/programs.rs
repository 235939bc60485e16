//! Type-checks the previous release's programs against the checkout: the pages of its manual, the
//! examples of its libraries, and the programs in its `examples/`.
//!
//! They keep their own dependencies and test helpers, and only the libraries are today's.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use toml::{Table, Value};

use super::previous::{self, Member, NUMBER, Previous};
use crate::tools::Context;

/// The name of the package whose test joins the Rust blocks of the manual's pages.
const MANUAL: &str = "manual";
/// These import modules of the servers, which are no API.
const LEFT_OUT: [&str; 2] = ["bank", "discovery"];

pub(super) fn check(context: &Context) -> Result<()> {
    let previous = Previous::extract(context)?;
    let select = |what: &str, is_meant: &dyn Fn(&Member) -> bool| {
        let members = Vec::from_iter(previous.members.iter().filter(|it| is_meant(it)));
        ensure!(!members.is_empty(), "release {NUMBER} has no {what}");
        Ok(members)
    };
    let has_examples = |it: &Member| previous.root.join(&it.folder).join("examples").exists();
    let libraries = select("examples", &|it| it.is_library() && has_examples(it))?;
    let programs = select("programs", &is_program)?;
    let manual = select("manual", &|it| it.library_name() == MANUAL)?;

    for library in &libraries {
        let folder = previous.root.join(&library.folder);
        let source = previous::rust_source(&folder.join("examples"))?;
        write_manifest(&folder, &examples_alone(library, &source))?;
    }
    for program in &programs {
        let mut manifest = program.manifest.clone();
        manifest.remove("dev-dependencies");
        write_manifest(&previous.root.join(&program.folder), &manifest)?;
    }
    let (examples, others) = (libraries.len(), programs.len());
    keep_members(&previous.root, &[libraries, programs, manual].concat())?;
    previous.depend_on_checkout()?;

    let mut cargo = context.cargo(&["check", "--keep-going", "--lib", "--bins", "--examples"]);
    cargo.arg("--test=pages").current_dir(&previous.root);
    context.run(cargo.env("CARGO_TARGET_DIR", context.target.join("compat")))?;
    println!(
        "   release {NUMBER}'s manual, the examples of {examples} libraries and {others} more \
         packages compile"
    );
    Ok(())
}

fn is_program(member: &Member) -> bool {
    let is_left_out = LEFT_OUT.contains(&member.library_name().as_str());
    member.folder.starts_with("examples/") && !member.is_library() && !is_left_out
}

/// The manifest of a package that has only the examples of this library, and depends on it.
///
/// Of the library's dependencies it keeps those that `source` names, since most are for tests.
fn examples_alone(library: &Member, source: &str) -> Table {
    let name = library.library_name();
    let mut manifest = toml::toml! {
        [package]
        name = (format!("{name}_examples"))
        edition.workspace = true
        autolib = false
        autobins = false
        autotests = false
        autobenches = false
    };
    let mut examples = library
        .manifest
        .get("example")
        .and_then(Value::as_array)
        .cloned();
    // Tests declare programs of their own as examples, outside the folder `examples`.
    if let Some(examples) = &mut examples {
        let path = |example: &Value| example.get("path")?.as_str().map(PathBuf::from);
        examples.retain(|it| path(it).is_none_or(|path| path.starts_with("examples")));
    }
    let required = examples
        .iter_mut()
        .flatten()
        .filter_map(Value::as_table_mut);
    let required = required.filter_map(|example| example.remove("required-features"));
    let features = required.filter_map(|features| features.as_array().cloned());
    let features = Vec::from_iter(features.flatten());
    manifest.extend(examples.map(|examples| ("example".into(), examples.into())));

    for kind in ["dependencies", "dev-dependencies"] {
        let targets = library.manifest.get("target").and_then(Value::as_table);
        let conditional = targets.into_iter().flat_map(Table::values);
        let tables = conditional.map(|target| target.get(kind));
        let tables = tables.chain([library.manifest.get(kind)]).flatten();
        let mut used = Table::from_iter(tables.filter_map(Value::as_table).flat_map(Table::clone));
        used.retain(|key, _| {
            let key = key.replace('-', "_");
            key != name && source.contains(&format!("{key}::"))
        });
        for dependency in used.iter_mut().filter_map(|(_, it)| it.as_table_mut()) {
            dependency.remove("optional");
        }
        if kind == "dependencies" {
            let itself = toml::toml! { path = "." features = (features.clone()) };
            used.insert(name.replace('_', "-"), itself.into());
        }
        manifest.insert(kind.into(), used.into());
    }
    manifest
}

/// Leaves only these members in the workspace, and the test helpers that they depend on.
fn keep_members(root: &Path, members: &[&Member]) -> Result<()> {
    let mut manifest = previous::read_manifest(&root.join("Cargo.toml"))?;
    let workspace = manifest["workspace"].as_table_mut().context("workspace")?;
    let folders = Vec::from_iter(members.iter().map(|it| it.folder.as_str()));
    workspace.insert("members".into(), folders.clone().into());
    workspace.insert("default-members".into(), folders.into());
    write_manifest(root, &manifest)
}

fn write_manifest(folder: &Path, manifest: &Table) -> Result<()> {
    Ok(fs::write(folder.join("Cargo.toml"), manifest.to_string())?)
}

#[test]
fn a_program_of_the_tests_is_no_example() {
    let manifest = toml::toml! {
        package = { name = "a" }
        example = [
            { name = "found" },
            { name = "moved", path = "examples/folder/moved.rs" },
            { name = "tested", path = "tests/tested.rs" },
        ]
    };
    let folder = String::new();
    let alone = examples_alone(&Member { folder, manifest }, "");
    let examples = alone["example"].as_array().unwrap().iter();
    let names = Vec::from_iter(examples.filter_map(|it| it["name"].as_str()));
    assert_eq!(names, ["found", "moved"]);
}
