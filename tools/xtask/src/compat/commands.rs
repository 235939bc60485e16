//! The command lines of the servers. Each server compares itself with its list in a test, because
//! only it can reach its parser. This module runs those tests, and fails if one is gone.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::tools::{self, Context};
use crate::unit::{self, Tiers};

const LISTS: &str = "tools/xtask/promises/commands";
const TEST: &str = "command_line_is_as_promised";

pub(super) fn check(context: &Context) -> Result<()> {
    let lists = fs::read_dir(context.root.join(LISTS))?.count();
    let mut passed = 0;
    for mut cargo in tests(context)? {
        passed += tools::passed_tests(&mut cargo)?.len();
    }
    ensure!(
        passed > 0 && passed == lists,
        "{passed} tests `{TEST}` ran for {lists} lists: a server or its test is gone"
    );
    println!("   {passed} command lines are as promised");
    Ok(())
}

/// Adds what is new to the lists.
pub(super) fn write(context: &Context) -> Result<()> {
    for mut cargo in tests(context)? {
        context.run(cargo.env("WRITE_PROMISES", "1"))?;
    }
    Ok(())
}

/// Each test runs in the build that CI already has of it.
fn tests(context: &Context) -> Result<[Command; 2]> {
    let quick = context.cargo(&["test", "--bin=kv", "--bin=cache", TEST]);
    let words = ["test", "--bin=mesh", "--test", unit::FILES, TEST];
    Ok([quick, unit::optimised(context, Tiers::Slow, &words)?])
}
