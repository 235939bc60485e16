//! The packages of the workspace, as cargo describes them.
//!
//! Checks that must cover every library or program ask here, so a new crate is covered as soon as
//! it is a member.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::tools::Context;

/// The members that need a build of their own: the benchmarks bring the libraries that they compare
/// with, and `conformance` turns on `defmt`, which does not link on a host.
const BUILT_APART: [&str; 6] = [
    "bench",
    "bench-floor",
    "bench-nodes",
    "conformance",
    "driver-bench",
    "kv-bench",
];

/// The folders that hold only libraries.
pub(crate) const LAYERS: [&str; 3] = ["algorithms", "io", "drivers"];

/// How the name of each library's package begins.
const PREFIX: &str = "quorate-";

/// The only package that is published and is no library.
pub(crate) const PUBLISHED_PROGRAM: &str = "quorate";

/// A member of the workspace.
#[derive(Clone)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// Relative to the root of the repository.
    pub(crate) folder: String,
    /// Each feature, with what it turns on.
    pub(crate) features: BTreeMap<String, Vec<String>>,
    /// The names of its binaries.
    pub(crate) programs: Vec<String>,
    /// The names of its integration test programs.
    pub(crate) test_programs: Vec<String>,
    /// Whether cargo runs unit or documentation tests of its library target.
    pub(crate) has_library_tests: bool,
    /// Whether a cargo command without `-p` selects it.
    pub(crate) is_default: bool,
    /// Whether its library target declares `no_std`.
    pub(crate) is_no_std: bool,
    /// Its entry in the output of `cargo metadata`.
    pub(crate) metadata: Value,
    has_library_target: bool,
}

impl Package {
    fn from_metadata(workspace: &Value, metadata: &Value) -> Option<Self> {
        let root = workspace["workspace_root"].as_str()?;
        let default_members = workspace["workspace_default_members"].as_array()?;
        let manifest = Path::new(metadata["manifest_path"].as_str()?);
        let folder = manifest.parent()?.strip_prefix(root).ok()?;
        let targets = metadata["targets"].as_array()?;
        let names_of = |kind: &'static str| {
            let targets = targets.iter().filter(move |it| it["kind"][0] == kind);
            targets.filter_map(|target| Some(target["name"].as_str()?.to_owned()))
        };
        let root_module = std::fs::read_to_string(manifest.with_file_name("src/lib.rs"));
        let is_no_std = |line: &str| line.starts_with("#![") && line.contains("no_std");
        let is_tested_library = |target: &Value| {
            let kind = target["kind"][0].as_str().unwrap_or_default();
            kind.ends_with("lib") && (target["test"] == true || target["doctest"] == true)
        };
        Some(Self {
            is_no_std: root_module.is_ok_and(|text| text.lines().any(is_no_std)),
            name: metadata["name"].as_str()?.to_owned(),
            folder: folder.to_str()?.to_owned(),
            features: serde_json::from_value(metadata["features"].clone()).ok()?,
            programs: names_of("bin").collect(),
            test_programs: names_of("test").collect(),
            has_library_tests: targets.iter().any(is_tested_library),
            is_default: default_members.contains(&metadata["id"]),
            has_library_target: names_of("lib").next().is_some(),
            metadata: metadata.clone(),
        })
    }

    /// The name by which programs use its library.
    pub(crate) fn library_name(&self) -> String {
        let mut targets = self.metadata["targets"].as_array().into_iter().flatten();
        let library = targets.find(|target| target["kind"][0] == "lib");
        let name = library.and_then(|library| library["name"].as_str());
        name.unwrap_or(&self.name).replace('-', "_")
    }

    /// Whether its library or programs depend on this package.
    pub(crate) fn depends_on(&self, name: &str) -> bool {
        let mut dependencies = self.metadata["dependencies"]
            .as_array()
            .into_iter()
            .flatten();
        dependencies.any(|it| it["name"] == name && it["kind"].is_null())
    }

    /// Whether users are meant to depend on it. Libraries are top-level folders, the folders of the
    /// [`LAYERS`], and those tools that name the repository, as a published package must.
    fn is_library(&self) -> bool {
        self.has_library_target
            && match self.folder.split_once('/') {
                None => true,
                Some(("tools", _)) => self.metadata["repository"].is_string(),
                Some((parent, _)) => LAYERS.contains(&parent),
            }
    }
}

/// The name by which the manual calls the crate in this folder.
pub(crate) fn crate_name(folder: &str) -> &str {
    folder.rsplit('/').next().unwrap_or(folder)
}

/// The name by which the manual calls this package. That is also the name of its program.
pub(crate) fn without_prefix(package: &str) -> &str {
    package.trim_prefix(PREFIX)
}

/// The name of the package of the library in this folder.
pub(crate) fn package_name(folder: &str) -> String {
    format!("{PREFIX}{}", crate_name(folder))
}

/// The flag with which cargo selects the library in this folder.
pub(crate) fn package_flag(folder: &str) -> String {
    format!("--package={}", package_name(folder))
}

fn metadata(context: &Context) -> Result<Value> {
    let mut cargo = context.cargo(&["metadata", "--no-deps", "--format-version=1"]);
    let output = cargo.output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cargo metadata failed:\n{errors}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Every member.
pub(crate) fn packages(context: &Context) -> Result<Vec<Package>> {
    let metadata = metadata(context)?;
    let read = || {
        let packages = metadata["packages"].as_array()?.iter();
        packages
            .map(|it| Package::from_metadata(&metadata, it))
            .collect::<Option<_>>()
    };
    read().context("cargo metadata printed an unknown format")
}

/// The member with this name, in which a library's prefix may be left out. It is an error if there
/// is none.
pub(crate) fn find(context: &Context, name: &str) -> Result<Package> {
    find_among(&packages(context)?, name).cloned()
}

/// As [`find`], among members that the caller has read already. It does not run cargo.
pub(crate) fn find_among<'p>(members: &'p [Package], name: &str) -> Result<&'p Package> {
    let package = members
        .iter()
        .find(|it| without_prefix(&it.name) == without_prefix(name));
    package.with_context(|| format!("the workspace has no crate {name}"))
}

/// The members that CI tests together.
pub(crate) fn tested(context: &Context) -> Result<Vec<Package>> {
    let mut packages = packages(context)?;
    packages.retain(|package| !BUILT_APART.contains(&package.name.as_str()));
    Ok(packages)
}

/// The members that users depend on.
pub(crate) fn libraries(context: &Context) -> Result<Vec<Package>> {
    let mut packages = packages(context)?;
    packages.retain(Package::is_library);
    ensure!(!packages.is_empty(), "the workspace has no library");
    Ok(packages)
}

/// The members that `cargo publish` uploads: the libraries, and the program that operates them.
pub(crate) fn published(context: &Context) -> Result<Vec<Package>> {
    let mut packages = packages(context)?;
    packages.retain(|package| package.is_library() || package.name == PUBLISHED_PROGRAM);
    Ok(packages)
}

/// `-p quorate-quorum -p quorate-clocks ...`
pub(crate) fn selection(packages: &[Package]) -> impl Iterator<Item = &str> {
    packages.iter().flat_map(|package| ["-p", &package.name])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cargo_test_covers_every_library_and_ci_covers_every_member_but_those_built_apart() {
        let context = Context::for_tests();
        for library in libraries(&context).unwrap() {
            assert!(library.is_default, "{}", library.name);
        }
        let count = packages(&context).unwrap().len() - BUILT_APART.len();
        assert_eq!(tested(&context).unwrap().len(), count);
    }

    /// A lock file covers every `cfg`, so only a feature keeps a dependency out of it.
    #[test]
    fn loom_stays_out_of_the_lock_files_of_users() {
        let context = Context::for_tests();
        let mut cargo = context.cargo(&["tree", "--target=all", "--edges=no-dev", "--depth=1"]);
        for library in libraries(&context).unwrap() {
            cargo.args(["-p", &library.name]);
            for feature in library.features.keys().filter(|name| *name != "_loom") {
                cargo.arg(format!("--features={}/{feature}", library.name));
            }
        }
        let output = cargo.arg("--no-dedupe").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let tree = String::from_utf8(output.stdout).unwrap();
        assert!(!tree.contains(" loom v"), "put it behind `_loom`:\n{tree}");
    }

    #[test]
    fn libraries_are_found_and_programs_and_test_crates_are_not() {
        let context = Context::for_tests();
        let libraries = libraries(&context).unwrap();
        let has = |name: &str| libraries.iter().any(|it| without_prefix(&it.name) == name);
        for name in ["quorum", "paxos-driver", "pbft-driver", "simulator", "resp"] {
            assert!(has(name), "{name}");
        }
        for name in [
            "kv",
            "bank",
            "minimal",
            "playground",
            "command-lines",
            "xtask",
        ] {
            assert!(!has(name), "{name}");
        }
    }
}
