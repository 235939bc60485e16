//! The compatibility check: `cargo xtask compat`.
//!
//! `xtask/promises` lists the C header of raft-c, and the command lines of the servers. Each line
//! must still hold.

mod commands;
mod header;

use anyhow::{Result, bail};

use crate::tools::Context;

const LISTS: &str = "xtask/promises";

/// The CI step.
pub(crate) fn step(context: &Context) -> Result<()> {
    header::check(context)?;
    commands::check(context)
}

/// The command; without arguments it is the CI step.
pub(crate) fn main(context: &Context, arguments: &[String]) -> Result<()> {
    match arguments {
        [] => step(context),
        [word] if word == "--write" => {
            header::write(context)?;
            commands::write(context)
        }
        _ => bail!("`cargo xtask compat` checks, and `--write` adds what is new to {LISTS}"),
    }
}
