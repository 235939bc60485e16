//! The CI step `deny`: the licences, duplicates and sources of dependencies, as `deny.toml` says.
//!
//! Advisories are left to Dependabot, so that the result depends on the commit alone.

use std::process::Command;

use anyhow::Result;

use crate::install;
use crate::tools::Context;

const CARGO_DENY: &str = "0.19.0";

pub(crate) fn step(context: &Context) -> Result<()> {
    let mut deny = Command::new(install::program(context, "cargo-deny", CARGO_DENY)?);
    deny.args(["--locked", "--workspace", "check", "--deny=warnings"]);
    deny.args(["licenses", "bans", "sources"]);
    context.run(deny.current_dir(&context.root))
}
