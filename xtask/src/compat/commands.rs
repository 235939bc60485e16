//! The command lines of programs. Each program compares itself with its list in a test, because
//! only it can reach its parser; this module makes sure that none is forgotten.

use std::process::Command;

use anyhow::{Result, ensure};

use super::{LISTS, listed};
use crate::tools::{self, Context};
use crate::unit::{self, Tiers};
use crate::workspace;

const TEST: &str = "command_line_is_as_promised";

/// Programs that read their few arguments by hand, so there is no parser to list. The tests of
/// `demo`, `minimal` and `xtask` pass the released arguments; `hostile_control` takes one optional
/// number, `journal-bench` a directory, and `driver-bench` and `kv-bench` a directory, rows and a
/// size. `discovery` takes none.
const WITHOUT_PARSER: [&str; 9] = [
    "demo",
    "discovery",
    "udp",
    "tokio-udp",
    "xtask",
    "hostile_control",
    "journal-bench",
    "driver-bench",
    "kv-bench",
];

/// The program whose list the step `bench` compares, because it needs a build of its own.
const BENCH: &str = "bench";

/// Every program has a list, and every list but that of [`BENCH`] is compared by a test that passes.
pub(super) fn check(context: &Context) -> Result<()> {
    let lists = listed(&context.root.join(LISTS).join("commands"))?;
    let mut packages = workspace::packages(context)?;
    // The programs there are internal, and promise nothing.
    packages.retain(|package| !package.folder.starts_with("test-support/"));
    for package in packages {
        for program in &package.programs {
            ensure!(
                lists.contains(program) || WITHOUT_PARSER.contains(&program.as_str()),
                "{program} has no list of its command line: give it the test `{TEST}`, as the \
                 other programs have, and run that with WRITE_PROMISES=1"
            );
        }
    }
    let mut passed = 0;
    for mut cargo in tests(context)? {
        passed += tools::passed_tests(&mut cargo)?.len();
    }
    let expected = lists.iter().filter(|it| *it != BENCH).count();
    ensure!(
        passed == expected,
        "{passed} tests `{TEST}` ran for {expected} lists: a program or its test is gone"
    );
    println!("   {passed} command lines are as promised");
    Ok(())
}

/// The step `bench`.
pub(crate) fn bench(context: &Context) -> Result<()> {
    for name in [TEST, "charts::"] {
        let passed = tools::passed_tests(&mut bench_tests(context, name))?;
        ensure!(!passed.is_empty(), "{BENCH} has no test `{name}`");
    }
    Ok(())
}

/// Adds what is new to the lists.
pub(super) fn write(context: &Context) -> Result<()> {
    let bench = bench_tests(context, TEST);
    for mut cargo in tests(context)?.into_iter().chain([bench]) {
        context.run(cargo.env("WRITE_PROMISES", "1"))?;
    }
    Ok(())
}

fn tests(context: &Context) -> Result<[Command; 2]> {
    let words = ["test", "--bins", "--test", unit::FILES, TEST];
    let programs = unit::optimised(context, Tiers::Slow, &words)?;
    Ok([context.cargo(&["test", "--lib", TEST]), programs])
}

/// `bench` is not a default member, because it depends on the libraries that it compares with.
/// Those change the features of shared crates, so it is built apart, and without optimisation.
fn bench_tests(context: &Context, name: &str) -> Command {
    let mut bench = context.cargo(&["test", "--release", "-p", BENCH, "--bin", BENCH, name]);
    bench.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0");
    bench.env("CARGO_TARGET_DIR", context.target.join("bench-unoptimised"));
    bench
}
