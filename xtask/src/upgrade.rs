//! Groups of kv servers that are upgraded from the first release while they are written to.
//!
//! The release is built from the repository's history, once. The tests that run it beside today's program are those of
//! `servers/kv/tests/upgrade.rs`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::tools::{self, Context, skip};

/// The first release: what it stored and sent is read for ever.
pub(crate) const RELEASES: [&str; 2] = [
    "8e32618ed5f25337aef5d506e95139556def59f9",
    "a278bbd834889ee61be642079a4a2274688bf5b7",
];
/// In which order three nodes are replaced.
const QUICK: &str = "231";
const ALL: &str = "123 132 213 231 312 321";

/// One order for each protocol.
pub(crate) fn gate(context: &Context) -> Result<()> {
    run(context, QUICK)
}

/// Every order, or those that are named.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let is_order = |word: &String| ALL.split(' ').any(|order| order == word);
    ensure!(
        arguments.iter().all(is_order),
        "orders are those of three nodes: {ALL}"
    );
    match arguments {
        [] => run(context, ALL),
        orders => run(context, &orders.join(" ")),
    }
}

fn run(context: &Context, orders: &str) -> Result<()> {
    let released = released(context)?;
    let mut cargo = context.cargo(&["test", "--test", "all"]);
    cargo.args(["upgrade::", "--", "--ignored", "--nocapture"]);
    context.stream(cargo.env("KV_RELEASED", released).env("KV_ORDERS", orders))
}

/// The server of the first release.
fn released(context: &Context) -> Result<PathBuf> {
    let home = context.target.join("released");
    let program = home.join("debug/kv");
    if program.exists() {
        return Ok(program);
    }
    let source = home.join("source");
    extract(context, RELEASES[0], &source)?;
    let mut cargo = context.cargo(&["build", "--bin", "kv"]);
    cargo.current_dir(&source).env("CARGO_TARGET_DIR", &home);
    // So much of what others wrote is built already.
    context.run(cargo.env("CARGO_BUILD_BUILD_DIR", &context.target))?;
    Ok(program)
}

/// Lays out the sources of the release, to be built beside today's.
pub(crate) fn extract(context: &Context, release: &str, source: &Path) -> Result<()> {
    let git = |words: &[&str]| {
        let mut git = Command::new("git");
        tools::succeeds(git.args(words).current_dir(&context.root))
    };
    let is_known = || git(&["cat-file", "-e", release]);
    // A shallow clone has to ask for it.
    let is_fetched = || git(&["fetch", "--depth", "1", "origin", release]) && is_known();
    if !(is_known() || is_fetched()) {
        return skip(format!(
            "the history does not go back to {release}; git fetch --unshallow"
        ));
    }
    fs::create_dir_all(source)?;
    let archive = source.with_extension("tar");
    let mut git = Command::new("git");
    git.args(["archive", "--output"]).arg(&archive).arg(release);
    context.run(git.current_dir(&context.root))?;
    let mut tar = Command::new("tar");
    context.run(tar.arg("-xf").arg(&archive).arg("-C").arg(source))?;
    let today = fs::read_to_string(context.root.join("Cargo.toml"))?;
    let manifest = source.join("Cargo.toml");
    let released = fs::read_to_string(&manifest)?;
    fs::write(manifest, manifest_beside(&released, &today)?)?;
    fs::copy(context.root.join("Cargo.lock"), source.join("Cargo.lock"))?;
    Ok(())
}

/// The manifest of a released workspace with the profiles of today's, so that they share what others wrote, and with a version
/// that no other has: cargo would take packages of one name and version for the same, wherever they are.
fn manifest_beside(released: &str, today: &str) -> Result<String> {
    const PROFILES: &str = "[profile.";
    const VERSION: &str = "version = \"0.1.0\"";
    let split = |text: &str| text.find(PROFILES).context("the workspace has profiles");
    let packages = &released[..split(released)?];
    ensure!(packages.contains(VERSION), "it has another version");
    let packages = packages.replacen(VERSION, "version = \"0.0.0-released\"", 1);
    Ok(packages + &today[split(today)?..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_workspace_has_its_packages_and_the_profiles_of_today() {
        let released = "members = [\"a\"]\nversion = \"0.1.0\"\n[profile.dev]\ndebug = 1\n";
        let today = "version = \"0.1.0\"\n[profile.dev]\ndebug = 2\n";
        assert_eq!(
            manifest_beside(released, today).unwrap(),
            "members = [\"a\"]\nversion = \"0.0.0-released\"\n[profile.dev]\ndebug = 2\n"
        );
        assert!(manifest_beside(today, "no profiles").is_err());
    }
}
