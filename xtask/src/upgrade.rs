//! Rolling upgrades from each release to today's programs, under writes.
//!
//! Each release is built once from the repository's history. The tests that run it beside today's
//! programs are the ignored ones in the `upgrade` modules of kv, raft-driver, services, mesh and
//! files.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::ignored::{self, Selection};
use crate::tools::{self, Context, skip};
use crate::unit::{self, Tiers};

/// The released commits, oldest first. What they stored and sent stays readable.
pub(crate) const RELEASES: [&str; 8] = [
    "8e32618ed5f25337aef5d506e95139556def59f9",
    "a278bbd834889ee61be642079a4a2274688bf5b7",
    "14c6d6c0dc4a0050b42ebaa0145f41033435c5b4",
    "639d299dc7902e990405b8394c8acc8ee2385bea",
    "c936ef8229889b6a5f64659f9149a477f43bdbbf",
    "e981e4a6f37f234f9e214030c13ca27da2419dc9",
    "5d6e4bcf04699e4c41d727eb2ed7ee8002fc0a19",
    "136c812d08d7354b046149e892d183f1b3e1f236",
];
/// The index of the first release on `node-io`. The directories of earlier ones are migrated, and
/// they speak another handshake, so some tests are only for them.
const NODE_IO: usize = 2;
/// The index of the first release with `Host`, with tags in `files`, and that reads its
/// certificates again while it runs.
const HOSTS: usize = 3;
/// The index of the first release whose members stop beside a successor.
const LINEAGES: usize = 4;
/// CI builds and runs the last three releases. The soak test takes all.
const CI_SINCE: usize = RELEASES.len() - 3;

/// Tests in which the nodes of a program are replaced.
struct Program {
    /// The tests find its released build in the variable `<NAME>_RELEASED`, with `_` for `-`.
    name: &'static str,
    /// The indices in [`RELEASES`] that it is upgraded from.
    releases: Range<usize>,
    /// Prefixes of the names of its tests. Each has to match at least one.
    tests: &'static [&'static str],
}

const fn program(
    name: &'static str,
    releases: Range<usize>,
    tests: &'static [&'static str],
) -> Program {
    Program {
        name,
        releases,
        tests,
    }
}

const LATEST: usize = RELEASES.len();
#[rustfmt::skip]
const PROGRAMS: &[Program] = &[
    program("kv", 0..NODE_IO, &["upgrade::raft::", "upgrade::paxos::"]),
    program("kv", NODE_IO..LATEST, &[
        "upgrade::raft::nodes_are_replaced", "upgrade::paxos::nodes_are_replaced",
        "upgrade::raft::an_older_copy", "upgrade::raft::a_wiped_founder",
        "cluster::room::slots_move_to_and_from", "upgrade::succession::any_",
        "tls::upgrade::any_",
    ]),
    program("kv", LINEAGES..LATEST, &["upgrade::succession::a_"]),
    program("typed_map", NODE_IO..LATEST, &["upgrade::raft_servers"]),
    program("paxos_map", NODE_IO..LATEST, &["upgrade::paxos_"]),
    program("payloads", NODE_IO..LATEST, &["upgrade::byte_strings::"]),
    program("service-counters", HOSTS..LATEST, &["upgrade::hosts_"]),
    program("mesh", 1..LATEST, &["processes::upgrade::"]),
];

const FILES: Selection = ignored::files(&["upgrade::"]);

/// The tests that run for at least one release.
pub(crate) fn selections() -> impl Iterator<Item = Selection> {
    let selection = |program: &Program| Selection::new("", "--test=all", program.tests);
    PROGRAMS.iter().map(selection).chain([FILES])
}

/// Examples, with their crate and the package that builds them as programs. As examples they would
/// also build the simulator, and give kv the features of its tests.
const EXAMPLES: [(&str, &str, &str); 2] = [
    ("typed_map", "raft-driver", "examples/services"),
    ("paxos_map", "paxos-driver", "examples/services"),
];

/// A program of today's tests, which is built with each release of the server.
const PAYLOADS: &str = "raft-driver/tests/upgrade/payloads.rs";

/// In which order three nodes are replaced.
const QUICK: &str = "231";
pub(crate) const ALL: &str = "123 132 213 231 312 321";

/// One order for each program, from the releases since [`CI_SINCE`].
pub(crate) fn step(context: &Context) -> Result<()> {
    run(context, QUICK, CI_SINCE)
}

/// From every release, in every order or in those that are named.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let is_order = |word: &String| ALL.split(' ').any(|order| order == word);
    ensure!(
        arguments.iter().all(is_order),
        "orders are those of three nodes: {ALL}"
    );
    match arguments {
        [] => run(context, ALL, 0)?,
        orders => run(context, &orders.join(" "), 0)?,
    }
    files(context)
}

/// The tests of `files` have orders of their own.
fn files(context: &Context) -> Result<()> {
    let files = program("files", NODE_IO..LATEST, FILES.filters);
    for index in files.releases.clone() {
        let release = RELEASES[index];
        println!("   files from {}:", short(release));
        let released = build(context, release, &[&files])?.join(files.name);
        let mut cargo = unit::slow_tests(context, unit::FILES)?;
        if index < HOSTS {
            cargo.env("UPGRADE_ADDS_TAGS", "1");
        }
        run_ignored(context, cargo.env("FILES_RELEASED", released), files.tests)?;
    }
    Ok(())
}

fn run(context: &Context, orders: &str, since: usize) -> Result<()> {
    // The examples make cargo take the features of the tests.
    let mut today = unit::optimised(context, Tiers::Slow, &["build"])?;
    context.run(today.args(EXAMPLES.iter().flat_map(|(name, ..)| ["--example", name])))?;
    for (index, release) in RELEASES.into_iter().enumerate().skip(since) {
        println!("   from {}, in the orders {orders}:", short(release));
        let programs = PROGRAMS.iter().filter(|it| it.releases.contains(&index));
        let programs: Vec<_> = programs.collect();
        let released = build(context, release, &programs)?;
        let mut cargo = unit::slow_tests(context, "all")?;
        for Program { name, .. } in &programs {
            let variable = format!("{}_RELEASED", name.to_uppercase().replace('-', "_"));
            cargo.env(variable, released.join(name));
        }
        for (name, ..) in EXAMPLES {
            let today = context.target.join("debug/examples").join(name);
            cargo.env(format!("{}_TODAY", name.to_uppercase()), today);
        }
        if index < NODE_IO {
            cargo.env("UPGRADE_MIGRATES", "1");
        }
        if index < HOSTS {
            cargo.env("UPGRADE_RESTARTS_TO_RENEW", "1");
        }
        cargo.env("UPGRADE_ORDERS", orders);
        let tests: Vec<_> = programs.iter().flat_map(|it| it.tests).copied().collect();
        run_ignored(context, &mut cargo, &tests)?;
    }
    Ok(())
}

/// Runs the ignored tests whose names begin with these prefixes.
fn run_ignored(context: &Context, cargo: &mut Command, prefixes: &[&str]) -> Result<()> {
    cargo.args(["--", "--ignored", "--show-output"]);
    let (success, output) = tools::capture(cargo.args(prefixes))?;
    ensure!(success, "{output}\n`{}` failed", tools::line(cargo));
    if context.verbose {
        println!("{output}");
    }
    for name in passed(&output, prefixes)? {
        println!("     {name}");
    }
    Ok(())
}

/// The tests that passed. Cargo succeeds when a filter matches nothing; here that is an error.
fn passed<'a>(output: &'a str, prefixes: &[&str]) -> Result<Vec<&'a str>> {
    // `--show-output` lists them at the end, where no output of a node can come between.
    let lists = output.split("successes:\n").skip(1);
    let names = lists.flat_map(|list| list.lines().map_while(|line| line.strip_prefix("    ")));
    let names: Vec<_> = names.collect();
    for prefix in prefixes {
        let has_run = names.iter().any(|name| name.starts_with(prefix));
        ensure!(has_run, "{output}\nno test `{prefix}*` ran");
    }
    Ok(names)
}

fn short(release: &str) -> &str {
    release.get(..8).unwrap_or(release)
}

/// Builds programs of a release, unless they exist, and returns the directory that has them.
fn build(context: &Context, release: &str, programs: &[&Program]) -> Result<PathBuf> {
    let home = context.target.join("released").join(short(release));
    let (source, built) = (home.join("source"), home.join("debug"));
    // The source is kept beside the program, so that a change of it is noticed.
    let (payloads, built_from) = (
        fs::read(context.root.join(PAYLOADS))?,
        built.join("payloads.rs"),
    );
    let has_payloads = programs.iter().any(|it| it.name == "payloads");
    let is_stale = has_payloads && fs::read(&built_from).ok().as_ref() != Some(&payloads);
    if !is_stale && programs.iter().all(|it| built.join(it.name).exists()) {
        return Ok(built);
    }
    extract(context, release, &source)?;
    if has_payloads {
        fs::write(
            source.join("examples/services/src/bin/payloads.rs"),
            &payloads,
        )?;
    }
    for (name, library, host) in EXAMPLES {
        let example = source.join(format!("{library}/examples/{name}.rs"));
        if example.exists() {
            fs::copy(example, source.join(format!("{host}/src/bin/{name}.rs")))?;
        }
    }
    let mut cargo = context.cargo(&["build"]);
    cargo.args(programs.iter().flat_map(|it| ["--bin", it.name]));
    // It is not a default member of the workspace.
    if programs.iter().any(|it| it.name == "files") {
        cargo.args(["-p", "files"]);
    }
    // Optimising the released crates takes longer than the tests run.
    for package in packages(&fs::read_to_string(source.join("Cargo.toml"))?)? {
        cargo.arg(format!(
            "--config=profile.dev.package.{package}.opt-level=0"
        ));
    }
    cargo.current_dir(&source).env("CARGO_TARGET_DIR", &home);
    // Today's build has compiled most third-party dependencies already.
    context.run(cargo.env("CARGO_BUILD_BUILD_DIR", &context.target))?;
    if has_payloads {
        fs::write(built_from, payloads)?;
    }
    Ok(built)
}

/// The packages of a released workspace, which are named like their folders.
fn packages(manifest: &str) -> Result<impl Iterator<Item = &str>> {
    let list = manifest.split_once("\nmembers = [");
    let list = list.and_then(|(_, rest)| rest.split_once(']'));
    let (members, _) = list.context("the workspace lists no members")?;
    let folders = members.split('"').skip(1).step_by(2);
    Ok(folders.filter_map(|folder| folder.rsplit('/').next()))
}

/// Writes the sources of a release to `source`, ready to be built beside today's.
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
    fs::write(manifest, manifest_beside(release, &released, &today)?)?;
    // Cargo drops the entries that the release does not need, and keeps the versions of the rest.
    fs::copy(context.root.join("Cargo.lock"), source.join("Cargo.lock"))?;
    Ok(())
}

/// The manifest of a released workspace, changed so that it can share today's build directory.
///
/// It gets today's profiles, so that third-party dependencies are compiled once; cargo only warns
/// of a profile for a package that the release lacks. It also gets a version of its own, because
/// cargo takes packages with the same name, version and relative path for the same package.
fn manifest_beside(release: &str, released: &str, today: &str) -> Result<String> {
    const PROFILES: &str = "\n[profile.";
    const VERSION: &str = "version = \"0.1.0\"";
    const REQUIREMENT: &str = "version = \"=0.1.0\"";
    let split = |text: &str| text.find(PROFILES).context("the workspace has no profiles");
    let packages = &released[..split(released)?];
    ensure!(packages.contains(VERSION), "it has another version");
    let version = format!("0.0.0-released-{}", short(release));
    let packages = packages
        .replacen(VERSION, &format!("version = \"{version}\""), 1)
        .replace(REQUIREMENT, &format!("version = \"={version}\""));
    Ok(packages + &today[split(today)?..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_workspace_has_its_own_version_and_the_profiles_of_today() {
        let released =
            "version = \"0.1.0\"\na = { version = \"=0.1.0\" }\n[profile.dev]\ndebug = 1\n";
        let today = "version = \"0.1.0\"\n[profile.dev]\ndebug = 2\n";
        assert_eq!(
            manifest_beside("0123456789", released, today).unwrap(),
            "version = \"0.0.0-released-01234567\"\n\
             a = { version = \"=0.0.0-released-01234567\" }\n\
             [profile.dev]\ndebug = 2\n"
        );
        assert!(manifest_beside("0123456789", today, "no profiles").is_err());
    }

    #[test]
    fn packages_are_named_like_their_folders() {
        let manifest = "[workspace]\nmembers = [\"a\", \"examples/b\"]\nexclude = [\"c\"]\n";
        assert!(packages(manifest).unwrap().eq(["a", "b"]));
        let one_a_line = manifest.replace(", ", ",\n    # Examples.\n    ");
        assert!(packages(&one_a_line).unwrap().eq(["a", "b"]));
    }

    #[test]
    fn a_filter_that_matched_no_test_is_an_error() {
        let output =
            "successes:\n\n---- a::one stdout ----\n    b::two\n\nsuccesses:\n    a::one\n\nok\n";
        assert_eq!(passed(output, &["a::"]).unwrap(), ["a::one"]);
        let error = passed(output, &["a::", "b::"]).unwrap_err();
        assert!(error.to_string().ends_with("no test `b::*` ran"));
    }
}
