//! The fuzz targets: their names, what they test, and the features that they require.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::MANIFEST;
use crate::tools::Context;

/// Its module doc has a table row for each target.
const LIBRARY: &str = "fuzz/src/lib.rs";

/// Each target has a file of its name.
pub(crate) fn names(root: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for file in fs::read_dir(root.join("fuzz/fuzz_targets"))? {
        let name = file?.file_name();
        names.extend(name.to_string_lossy().strip_suffix(".rs").map(Into::into));
    }
    names.sort();
    Ok(names)
}

pub(crate) fn ensure_exists(root: &Path, target: &str) -> Result<()> {
    ensure!(
        names(root)?.iter().any(|name| name == target),
        "no fuzz target is named {target}; `cargo xtask fuzz --list` shows the targets"
    );
    Ok(())
}

/// One line for each target: its name, the crate that it tests, and its input.
pub(super) fn list(context: &Context) -> Result<Vec<String>> {
    let library = context.read(LIBRARY)?;
    let line = |target: &String| {
        let (package, input) = description(&library, target)
            .with_context(|| format!("add {target} to the table in {LIBRARY}"))?;
        Ok(format!("{target:<19} {package:<19} {input}"))
    };
    names(&context.root)?.iter().map(line).collect()
}

/// The columns "crate" and "input" of a target's row.
fn description<'a>(library: &'a str, target: &str) -> Option<(&'a str, &'a str)> {
    library.lines().find_map(|line| {
        let mut cells = line.strip_prefix("//! | ")?.split(" | ");
        let name = cells.next()?.trim_matches(['[', '`', ']']);
        (name == target).then_some((cells.next()?, cells.next()?))
    })
}

/// The `required-features` of a target.
pub(super) fn features(context: &Context, target: &str) -> Result<Vec<String>> {
    let manifest: toml::Table = context.read(MANIFEST)?.parse()?;
    let programs = manifest.get("bin").and_then(toml::Value::as_array);
    let program = programs
        .into_iter()
        .flatten()
        .find(|program| program.get("name").and_then(toml::Value::as_str) == Some(target))
        .with_context(|| format!("add a [[bin]] for {target} to {MANIFEST}"))?;
    match program.get("required-features") {
        Some(features) => Ok(features.clone().try_into()?),
        None => Ok(Vec::new()),
    }
}

/// The cargo flags that leave out every feature that a target does not require.
pub(super) fn minimal_flags(context: &Context, target: &str) -> Result<Vec<String>> {
    let mut flags = vec!["--no-default-features".to_owned()];
    for feature in features(context, target)? {
        flags.push(format!("--features={feature}"));
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::steps::CORE_CRATES;
    use crate::tools;
    use crate::workspace::{crate_name, package_name};

    #[test]
    fn list_describes_every_target() {
        let context = Context::for_tests();
        let lines = list(&context).unwrap();
        assert_eq!(lines.len(), names(&context.root).unwrap().len());
        let quorum = "quorum_sets         quorum              voters, votes, indexes";
        assert!(lines.iter().any(|line| line == quorum), "{lines:#?}");
    }

    /// The packages of this repository that the flags build, without cores and test code.
    fn packages_beyond_cores(context: &Context, flags: &[String]) -> BTreeSet<String> {
        let mut tree = context.cargo(&["tree", "--quiet", "--manifest-path", MANIFEST]);
        // A run of the fuzzer would rewrite a stale lock file.
        tree.args(["--locked", "--edges=no-dev", "--prefix=none"]);
        let tree = tools::output(tree.args(flags), "cargo tree failed").unwrap();
        tree.lines()
            .filter(|line| line.contains(" (/"))
            .filter_map(|line| line.split(' ').next())
            .filter(|name| {
                !CORE_CRATES
                    .map(package_name)
                    .iter()
                    .any(|core| core == name)
            })
            .filter(|name| !["chains", "harness", "raft-fuzz"].contains(name))
            .map(String::from)
            .collect()
    }

    #[test]
    fn core_targets_build_no_driver_or_server() {
        let context = Context::for_tests();
        let library = context.read(LIBRARY).unwrap();
        let names_of_cores = CORE_CRATES.map(crate_name);
        let mut cores = BTreeSet::new();
        let mut builds = BTreeSet::new();
        for target in names(&context.root).unwrap() {
            let (package, _) = description(&library, &target).unwrap();
            if names_of_cores.contains(&package) {
                cores.insert(package);
                builds.insert(minimal_flags(&context, &target).unwrap());
            }
        }
        assert_eq!(cores, names_of_cores.into(), "each core has a target");

        for flags in builds {
            let others = packages_beyond_cores(&context, &flags);
            assert!(others.is_empty(), "{flags:?} builds {others:?}");
        }

        let control = minimal_flags(&context, "driver_messages").unwrap();
        assert!(packages_beyond_cores(&context, &control).contains("quorate-raft-driver"));
    }

    /// `cargo fuzz run TARGET` relies on this.
    #[test]
    fn every_required_feature_but_kv_is_a_default() {
        let context = Context::for_tests();
        let manifest: toml::Table = context.read(MANIFEST).unwrap().parse().unwrap();
        let defaults: Vec<String> = manifest["features"]["default"].clone().try_into().unwrap();
        for target in names(&context.root).unwrap() {
            for feature in features(&context, &target).unwrap() {
                assert_eq!(defaults.contains(&feature), feature != "kv", "{target}");
            }
        }
    }
}
