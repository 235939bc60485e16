//! The CI step `files`. The file store is no default member, so `cargo test` leaves it out.

use std::fs;
use std::process::Command;

use anyhow::Result;

use crate::book::blocks;
use crate::tools::{self, Context};
use crate::{install, workspace};

const PYTHON: [&str; 3] = ["boto3==1.45.8", "botocore==1.45.8", "pyarrow==27.0.0"];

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

pub(crate) fn gate(context: &Context) -> Result<()> {
    context.stream(&mut test(context)?)?;
    let home = context.target.join("files-clients");
    fs::create_dir_all(&home)?;
    let python = install::python(&home, &PYTHON, "import boto3, pyarrow")?;
    tools::program("rclone", "rclone")?;
    context.stream(
        test(context)?
            .args(["clients::", "--", "--ignored"])
            .env("FILES_PYTHON", &python),
    )?;
    blocks::run(context, "files", &[("PYTHON", &python)])
}
