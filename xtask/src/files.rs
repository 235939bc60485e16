//! The CI step `files`. The file store is no default member, so `cargo test` leaves it out.

use std::process::Command;

use anyhow::Result;

use crate::tools::Context;
use crate::workspace;

/// Selects files beside the default members. Alone it would have other features, and cargo would
/// build all that they share again.
pub(crate) fn test(context: &Context) -> Result<Command> {
    let mut cargo = context.cargo(&["test"]);
    cargo.args(workspace::default_selection(context)?);
    cargo.args(["-p", "files", "--test", "store"]);
    Ok(cargo)
}

/// Builds the program as its tests do, so that the mishap table needs no second build.
pub(crate) fn build(context: &Context) -> Result<()> {
    context.run(test(context)?.arg("--no-run"))
}

pub(crate) fn step(context: &Context) -> Result<()> {
    context.stream(&mut test(context)?)
}
