//! The size report: measures what the core crates cost on a microcontroller, and checks that they
//! cannot panic.
//!
//! The figures must match `tools/xtask/size-report.md` exactly, so a change in cost shows in the
//! diff that causes it. They depend on the compiler, which the page names. With another compiler
//! they serve as upper limits. `docs/flash-and-ram.md` has the main rows, rounded by hand.

mod function;
mod instructions;
mod memory;
mod mirror;
mod omission;
mod package;
mod page;
mod panic_free;
mod pieces;
mod program;
mod runner;
mod thumb;

use std::fs;

use anyhow::{Result, bail};

use crate::sysroot::Sysroot;
use crate::tools::Context;
use page::Table;
pub(crate) use program::Size;

const PAGE: &str = "tools/xtask/size-report.md";
const COMMAND: &str = "cargo xtask size-report --write";

const INTRODUCTION: &str = "\
# The size report

What the core crates cost on a microcontroller. `cargo xtask size-report --write` writes this page; `cargo xtask bare-metal boards`
fails when a figure changes, for better or worse.

The compiler is `COMPILER`, with `opt-level = \"s\"` and `lto = \"fat\"`. With another compiler, CI
treats the figures as limits, with a margin of one eighth.
";

/// Checks that nothing can panic, and that every stack has a bound. It also compares the tables
/// that this yields with the page: the list of unmeasured functions, and the sizes of the runner.
pub(crate) fn check_safety(context: &Context, sysroot: &Sysroot) -> Result<()> {
    compare(context, sysroot, &omission::exceptions(context)?)?;
    compare(context, sysroot, &runner::measure(context, sysroot)?)?;
    panic_free::check(context, sysroot)
}

/// Compares what [`check_safety`] leaves out: the sizes of the pieces, and the instruction counts.
pub(crate) fn compare_rest(context: &Context, sysroot: &Sysroot) -> Result<()> {
    let pieces = memory::measure(context, sysroot)?;
    compare(context, sysroot, &pieces)?;
    compare(context, sysroot, &instructions::measure(context, sysroot)?)
}

/// Measures everything: `--write` makes it the page, otherwise it is compared. `--runner` only prints
/// the table of the async runner.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    let sysroot = Sysroot::prepare(context)?;
    if arguments == ["--runner"] {
        print!("{}", runner::measure(context, &sysroot)?.text());
        return Ok(());
    }
    crate::tools::program("qemu-system-arm", "qemu-system-arm")?;
    let exceptions = omission::exceptions(context)?;
    // The pieces take longest by far, so let the other tables fail first.
    let instructions = instructions::measure(context, &sysroot)?;
    let runner = runner::measure(context, &sysroot)?;
    let pieces = memory::measure(context, &sysroot)?;
    let tables = [pieces, runner, exceptions, instructions];
    match arguments {
        [] => tables
            .iter()
            .try_for_each(|table| compare(context, &sysroot, table)),
        [write] if write == "--write" => {
            let mut page = INTRODUCTION.replace("COMPILER", &sysroot.version()?);
            for table in &tables {
                page += "\n";
                page += &table.text();
            }
            fs::write(context.root.join(PAGE), page)?;
            println!("   {PAGE} is written");
            Ok(())
        }
        _ => bail!("`cargo xtask size-report` compares, `{COMMAND}` accepts"),
    }
}

fn compare(context: &Context, sysroot: &Sysroot, table: &Table) -> Result<()> {
    context.needs_file(PAGE)?;
    let page = fs::read_to_string(context.root.join(PAGE))?;
    let version = sysroot.version()?;
    let is_exact = page.contains(&version);
    if !is_exact {
        println!("   {PAGE} holds for another compiler than {version}: its figures are limits");
    }
    let differences = table.differences(&page, is_exact);
    for difference in &differences {
        println!("   {difference}");
    }
    if !differences.is_empty() {
        bail!(
            "{} differences from {PAGE}; `{COMMAND}` accepts them",
            differences.len()
        );
    }
    println!(
        "   {}: {} rows as in {PAGE}",
        table.heading,
        table.rows.len() - 1
    );
    Ok(())
}
