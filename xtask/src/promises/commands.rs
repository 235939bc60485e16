//! The command lines of programs. Each program compares itself with its list in a test, because
//! only it can reach its parser; this module makes sure that none is forgotten.

use std::process::Command;

use anyhow::{Result, ensure};

use super::{LISTS, listed};
use crate::tools::Context;
use crate::workspace;

const TEST: &str = "command_line_is_as_promised";

/// Programs that read their few arguments by hand, so there is no parser to list. The tests of
/// `minimal` and `xtask` pass the released arguments; `hostile_control` takes one optional number.
const WITHOUT_PARSER: [&str; 4] = ["udp", "tokio-udp", "xtask", "hostile_control"];

/// Every program has a list. `cargo test` compares all of them except that of `bench`.
pub(super) fn check(context: &Context) -> Result<()> {
    let lists = listed(&context.root.join(LISTS).join("commands"))?;
    for package in workspace::packages(context)? {
        for program in &package.programs {
            ensure!(
                lists.contains(program) || WITHOUT_PARSER.contains(&program.as_str()),
                "{program} has no list of its command line: give it the test `{TEST}`, as the \
                 other programs have, and run that with WRITE_PROMISES=1"
            );
        }
    }
    context.run(&mut bench(context))?;
    println!("   {} command lines have a list", lists.len());
    Ok(())
}

/// Adds what is new to the lists.
pub(super) fn write(context: &Context) -> Result<()> {
    let others = context.cargo(&["test", "--lib", "--bins", TEST]);
    for mut cargo in [others, bench(context)] {
        context.run(cargo.env("WRITE_PROMISES", "1"))?;
    }
    Ok(())
}

/// `bench` is not a default member, because it depends on the libraries that it compares with.
/// Those change the features of shared crates, so it is built apart, and without optimisation.
fn bench(context: &Context) -> Command {
    let mut cargo = context.cargo(&["test", "--release", "-p", "bench", "--bin", "bench", TEST]);
    cargo.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0");
    cargo.env("CARGO_TARGET_DIR", context.target.join("bench-unoptimised"));
    cargo
}
