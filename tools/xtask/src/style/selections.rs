//! Every path and package by which a check or a setting selects something exists.
//!
//! A selection that matches nothing checks nothing, and its check passes. So a folder that moves,
//! or a package that is renamed, would silently lose its rules.

use anyhow::{Context as _, Result};

use super::{File, advice, secrets, sockets, text_of};
use crate::ignored;
use crate::soak::stations::NOT_SOAKED;

const PROFILES: &str = ".cargo/optimised.toml";
const WRAPPER: &str = ".cargo/ci-rustc";
const ATTRIBUTES: &str = ".gitattributes";

pub(super) fn check(files: &[File]) -> Result<Vec<String>> {
    let mut paths = Vec::from_iter(ignored::selections().iter().map(|it| it.folder));
    paths.extend(advice::TOOLS);
    paths.extend(sockets::EXEMPT);
    paths.extend(NOT_SOAKED);
    paths.extend([secrets::PEM_READER, PROFILES, WRAPPER, ATTRIBUTES]);
    let mut findings = missing_paths(files, "xtask", paths);
    findings.extend(stale_settings(files)?);
    Ok(findings)
}

fn missing_paths<'a>(
    files: &[File],
    owner: &str,
    paths: impl IntoIterator<Item = &'a str>,
) -> Vec<String> {
    let is_missing = |path: &&str| !files.iter().any(|file| file.path.starts_with(path));
    let missing = paths.into_iter().filter(is_missing);
    Vec::from_iter(missing.map(|path| format!("{owner}: {path} selects no file")))
}

/// Git, cargo and the shell accept a pattern that matches nothing.
fn stale_settings(files: &[File]) -> Result<Vec<String>> {
    let anchored = text_of(files, ATTRIBUTES).lines();
    let anchored = anchored.filter_map(|line| line.strip_prefix('/')?.split([' ', '*']).next());
    let mut findings = missing_paths(files, ATTRIBUTES, anchored);

    let profiles: toml::Table = text_of(files, PROFILES).parse()?;
    let optimised = profiles["profile"]["dev"]["package"].as_table();
    let optimised = optimised.context(PROFILES)?.keys();
    let optimised = optimised.map(|name| (PROFILES, name.as_str()));
    let wrapped = wrapped_packages(text_of(files, WRAPPER)).map(|name| (WRAPPER, name));
    for (owner, name) in optimised.chain(wrapped) {
        if !text_of(files, "Cargo.lock").contains(&format!("\nname = \"{name}\"\n")) {
            findings.push(format!("{owner}: there is no package {name}"));
        }
    }
    Ok(findings)
}

/// The packages in the wrapper's patterns, which have the form `PACKAGE/CRATE | ...)`.
fn wrapped_packages(script: &str) -> impl Iterator<Item = &str> {
    let arms = script.lines().filter(|line| line.ends_with(";;"));
    let patterns = arms.filter_map(|line| line.split(')').next());
    let patterns = patterns.flat_map(|patterns| patterns.split('|'));
    let packages = patterns.filter_map(|pattern| Some(pattern.trim().split_once('/')?.0));
    packages.filter(|name| *name != "*")
}

#[test]
fn a_setting_for_a_path_or_package_that_is_gone_is_found() {
    use super::tests::file;

    let files = [
        file("Cargo.lock", "\nname = \"kept\"\n"),
        file("kept/a.txt", ""),
        file(ATTRIBUTES, "*.svg x\n/kept/*.txt x\n/moved/*.txt x\n"),
        file(PROFILES, "[profile.dev.package]\nkept = {}\nrenamed = {}\n"),
        file(WRAPPER, "kept/* | old/old) a ;;\n*/all) b ;;\n*) c ;;\n"),
    ];
    assert_eq!(
        stale_settings(&files).unwrap(),
        [
            ".gitattributes: moved/ selects no file",
            ".cargo/optimised.toml: there is no package renamed",
            ".cargo/ci-rustc: there is no package old",
        ]
    );
}
