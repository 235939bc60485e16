//! Upgrades to today's programs: rolling ones from the previous release, and a full stop from each.
//!
//! Each release is built once from the repository's history. The tests that run it are the ignored
//! ones in the `upgrade` modules of kv, raft-driver, services, mesh, cache and files.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::ignored::{self, Selection};
use crate::tools::{self, Context, Scratch, skip};
use crate::unit::{self, Tiers};

/// The released commits, oldest first. What they stored stays readable.
pub(crate) const RELEASES: [&str; 9] = [
    "8e32618ed5f25337aef5d506e95139556def59f9",
    "a278bbd834889ee61be642079a4a2274688bf5b7",
    "14c6d6c0dc4a0050b42ebaa0145f41033435c5b4",
    "639d299dc7902e990405b8394c8acc8ee2385bea",
    "c936ef8229889b6a5f64659f9149a477f43bdbbf",
    "e981e4a6f37f234f9e214030c13ca27da2419dc9",
    "5d6e4bcf04699e4c41d727eb2ed7ee8002fc0a19",
    "136c812d08d7354b046149e892d183f1b3e1f236",
    "86c3461953d67bbd81d278b0467757b083f32a01",
];
/// The number of the previous release. Releases are numbered from 1.
const PREVIOUS: usize = RELEASES.len();
/// The latest release that today's programs refuse as a peer.
const REFUSED: usize = PREVIOUS - 1;

/// Tests that run the released build of a program.
struct Program {
    /// The tests find its released build in the variable `<NAME>_RELEASED`, with `_` for `-`.
    name: &'static str,
    /// The numbers of the releases for which the tests run.
    releases: RangeInclusive<usize>,
    /// Prefixes of the names of its tests. Each has to match at least one.
    tests: &'static [&'static str],
}

impl Program {
    /// The name of the test program that has its tests.
    fn test_program(&self) -> &'static str {
        match self.name {
            FILES => unit::FILES,
            CACHE => CACHE_TESTS,
            _ => ALL_TESTS,
        }
    }
}

const fn program(
    name: &'static str,
    releases: RangeInclusive<usize>,
    tests: &'static [&'static str],
) -> Program {
    Program {
        name,
        releases,
        tests,
    }
}

const fn rolling(name: &'static str, tests: &'static [&'static str]) -> Program {
    program(name, PREVIOUS..=PREVIOUS, tests)
}

/// The one program that is no default member of the workspace.
const FILES: &str = "files";
const ALL_TESTS: &str = "all";
const CACHE: &str = "cache";
const CACHE_TESTS: &str = "nodes";

/// A program of today's tests, which runs the `Node` or the runner of a release.
const BOARDS: &str = "boards";
/// Its files: their paths in today's checkout, and in the source of the release.
const BOARDS_FILES: [(&str, &str); 2] = [
    (
        "drivers/raft-driver/tests/upgrade/boards/released.rs.in",
        "examples/services/src/bin/boards/main.rs",
    ),
    (
        "drivers/raft-driver/tests/upgrade/boards/firmware.rs",
        "examples/services/src/bin/boards/firmware.rs",
    ),
];

/// The tests of the step `upgrade`.
#[rustfmt::skip]
const ROLLING: &[Program] = &[
    rolling("kv", &[
        "upgrade::raft::", "upgrade::paxos::", "upgrade::succession::any_",
        "upgrade::succession::a_", "tls::upgrade::", "cluster::room::slots_move_to_and_from",
    ]),
    rolling("typed_map", &["upgrade::raft_servers_"]),
    rolling("paxos_map", &["upgrade::paxos_servers_"]),
    rolling(BOARDS, &["upgrade::boards::nodes_", "upgrade::boards::runners_"]),
    rolling("service-counters", &["upgrade::hosts_"]),
    rolling("mesh", &["processes::upgrade::mixed_"]),
    rolling(CACHE, &["upgrade::rolling_"]),
    rolling(FILES, &["upgrade::rolling_"]),
];

/// The tests of the step `full-stop`.
#[rustfmt::skip]
const FULL_STOP: &[Program] = &[
    program("kv", 1..=PREVIOUS, &[
        "upgrade::full_stop::raft::nothing_", "upgrade::full_stop::paxos::nothing_",
    ]),
    program("typed_map", 3..=PREVIOUS, &["upgrade::full_stop::raft_servers_"]),
    program("paxos_map", 3..=PREVIOUS, &["upgrade::full_stop::paxos_servers_"]),
    program("map", 2..=8, &["upgrade::full_stop::members_"]),
    program("service-counters", 4..=PREVIOUS, &["upgrade::full_stop_of_hosts_"]),
    program("mesh", 2..=PREVIOUS, &["processes::upgrade::full_stop_"]),
    program(FILES, 3..=PREVIOUS, &["upgrade::full_stop_of_files_"]),

    // Today's programs refuse these peers, and these releases refuse a converted directory.
    program("kv", 1..=REFUSED, &[
        "upgrade::full_stop::raft::old_peers_", "upgrade::full_stop::paxos::old_peers_",
    ]),
    program("kv", 1..=2, &["upgrade::full_stop::converted_"]),
    program("mesh", 2..=2, &["processes::upgrade::converted_"]),

    // A restored cluster or a wiped founder can meet the original, also one that is refused.
    program("kv", 3..=REFUSED, &["upgrade::succession::any_"]),
    program("kv", 5..=REFUSED, &["upgrade::succession::a_copy_"]),
    program("kv", 6..=REFUSED, &["upgrade::succession::a_successor_"]),
    program("kv", 8..=REFUSED, &[
        "upgrade::raft::a_wiped_founder_", "upgrade::paxos::a_wiped_founder_",
    ]),

    // These releases restore without an intent.
    program("kv", 5..=8, &["upgrade::succession::the_intent_"]),
];

/// The tests that run for at least one release.
pub(crate) fn selections() -> impl Iterator<Item = Selection> {
    let selection = |program: &Program| match program.name {
        FILES => ignored::files(program.tests),
        CACHE => Selection::new("servers/cache", "--test=nodes", program.tests),
        _ => Selection::new("", "--test=all", program.tests),
    };
    ROLLING.iter().chain(FULL_STOP).map(selection)
}

/// Examples, with their crate and the package that builds them as programs in a release. As
/// examples they would also build the simulator, and give kv the features of its tests.
const EXAMPLES: [(&str, &str, &str); 3] = [
    ("map", "raft-driver", "examples/minimal"),
    ("typed_map", "raft-driver", "examples/services"),
    ("paxos_map", "paxos-driver", "examples/services"),
];

/// The folders that have those crates: up to release 8, and since release 9.
const DRIVER_FOLDERS: [&str; 2] = [".", "drivers"];

/// The two maps, with their protocols. The tests find today's in the variables `<NAME>_TODAY`.
const MAPS: [(&str, &str); 2] = [("typed_map", "raft"), ("paxos_map", "paxos")];
/// The example that stands in for today's maps beside those that store tuples.
const TUPLE_MAP: &str = "tuple_map";
/// The releases whose maps store tuples.
const WITH_TUPLES: RangeInclusive<usize> = 3..=8;

/// In which order three nodes are replaced.
const QUICK: &str = "231";
pub(crate) const ALL: &str = "123 132 213 231 312 321";

/// The rolling upgrades, in one order.
pub(crate) fn step(context: &Context) -> Result<()> {
    run(context, ROLLING, QUICK)
}

/// The rolling upgrades, in every order or in those that are named.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let is_order = |word: &String| ALL.split(' ').any(|order| order == word);
    ensure!(
        arguments.iter().all(is_order),
        "orders are those of three nodes: {ALL}"
    );
    match arguments {
        [] => run(context, ROLLING, ALL),
        orders => run(context, ROLLING, &orders.join(" ")),
    }
}

/// The upgrades with a full stop, from every release.
pub(crate) fn full_stop(context: &Context) -> Result<()> {
    run(context, FULL_STOP, QUICK)
}

fn run(context: &Context, programs: &[Program], orders: &str) -> Result<()> {
    let mut cargo = unit::optimised(context, Tiers::Slow, &["build", "--example", TUPLE_MAP])?;
    context.run(cargo.args(MAPS.iter().flat_map(|(name, _)| ["--example", name])))?;
    let (scratch, examples) = (Scratch::new("maps")?, context.target.join("debug/examples"));
    for (number, release) in (1..).zip(RELEASES) {
        let programs = programs.iter().filter(|it| it.releases.contains(&number));
        for test_program in [ALL_TESTS, CACHE_TESTS, unit::FILES] {
            let has_tests = |it: &&Program| it.test_program() == test_program;
            let programs: Vec<_> = programs.clone().filter(has_tests).collect();
            if programs.is_empty() {
                continue;
            }
            println!("   from release {number}, in the test program `{test_program}`:");
            let released = build(context, release, &programs)?;
            let mut cargo = unit::slow_tests(context, test_program)?;
            for Program { name, .. } in &programs {
                cargo.env(variable(name, "RELEASED"), released.join(name));
            }
            for (name, protocol) in MAPS {
                let today = if WITH_TUPLES.contains(&number) {
                    let program = examples.join(TUPLE_MAP);
                    let script = format!("#!/bin/sh\nexec {program:?} \"$@\" {protocol}\n");
                    scratch.script(name, &script)?
                } else {
                    examples.join(name)
                };
                cargo.env(variable(name, "TODAY"), today);
            }
            let tests: Vec<_> = programs.iter().flat_map(|it| it.tests).copied().collect();
            run_ignored(context, cargo.env("UPGRADE_ORDERS", orders), &tests)?;
        }
    }
    Ok(())
}

fn variable(program: &str, suffix: &str) -> String {
    format!("{}_{suffix}", program.to_uppercase().replace('-', "_"))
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
    let has_boards = programs.iter().any(|it| it.name == BOARDS);
    if has_boards {
        copy_boards(context, &source, &built.join(BOARDS))?;
    }
    if programs.iter().all(|it| built.join(it.name).exists()) {
        return Ok(built);
    }
    extract(context, release, &source)?;
    for (name, library, host) in EXAMPLES {
        let path = |folder| source.join(format!("{folder}/{library}/examples/{name}.rs"));
        if let Some(example) = DRIVER_FOLDERS.map(path).iter().find(|it| it.exists()) {
            fs::copy(example, source.join(format!("{host}/src/bin/{name}.rs")))?;
        }
    }
    let mut cargo = context.cargo(&["build"]);
    cargo.args(programs.iter().flat_map(|it| ["--bin", it.name]));
    if programs.iter().any(|it| it.name == FILES) {
        cargo.args(["-p", FILES]);
    }
    if has_boards {
        cargo.arg("--features=raft-driver/runner");
    }
    cargo.current_dir(&source).env("CARGO_TARGET_DIR", &home);
    // Today's build has compiled most third-party dependencies already.
    context.run(cargo.env("CARGO_BUILD_BUILD_DIR", &context.target))?;
    Ok(built)
}

/// Copies [`BOARDS_FILES`] to a release, and deletes a `program` that was built from other ones.
fn copy_boards(context: &Context, source: &Path, program: &Path) -> Result<()> {
    for (from, to) in BOARDS_FILES {
        let (text, to) = (fs::read(context.root.join(from))?, source.join(to));
        if fs::read(&to).is_ok_and(|copy| copy == text) {
            continue;
        }
        if program.exists() {
            fs::remove_file(program)?;
        }
        fs::create_dir_all(to.parent().context("the file is in a folder")?)?;
        fs::write(to, text)?;
    }
    Ok(())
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
    let split = |text: &str| text.find(PROFILES).context("the workspace has no profiles");
    let packages = &released[..split(released)?];
    let own = packages
        .lines()
        .find_map(|it| it.strip_prefix("version = "));
    let own = own
        .context("the workspace has no version")?
        .trim_matches('"');
    let version = format!("0.0.0-released-{}", short(release));
    let packages = packages
        .replacen(
            &format!("version = \"{own}\""),
            &format!("version = \"{version}\""),
            1,
        )
        .replace(
            &format!("version = \"={own}\""),
            &format!("version = \"={version}\""),
        );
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
    fn a_filter_that_matched_no_test_is_an_error() {
        let output =
            "successes:\n\n---- a::one stdout ----\n    b::two\n\nsuccesses:\n    a::one\n\nok\n";
        assert_eq!(passed(output, &["a::"]).unwrap(), ["a::one"]);
        let error = passed(output, &["a::", "b::"]).unwrap_err();
        assert!(error.to_string().ends_with("no test `b::*` ran"));
    }
}
