//! The crates seen from a workspace of their own, in which the compiler makes the same of them wherever the repository lies.
//!
//! Cargo gives each crate a number, and its symbols have it in their names. The number of a crate inside the workspace rests on
//! its path in there, that of one outside on its place on the disk. The compiler in turn takes functions in the order of their
//! names, which decides about single bytes. So programs that are counted are built here, where nothing is outside.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::boards::FIRMWARE;
use crate::steps::CORE_CRATES;
use crate::sysroot::Sysroot;
use crate::tools::{Context, Scratch};

/// What counted programs of the firmware's workspace are made of.
const FIRMWARE_CRATES: [&str; 2] = ["board", "instructions"];

/// The drivers, the journals, the links, `learn/chains`, and what their tests need: cargo looks for that too.
const DRIVER: [&str; 11] = [
    "raft-driver",
    "paxos-driver",
    "pbft-driver",
    "replication-driver",
    "flashlog",
    "links",
    "node-io",
    "learn",
    "simulator",
    "proof-kit",
    "test-support",
];

/// A workspace with links to the crates, and what else is written into it.
pub(super) struct Mirror(pub(super) Scratch);

impl Mirror {
    /// Of the core crates and these members.
    pub(super) fn new(context: &Context, name: &str, members: &[&str]) -> Result<Self> {
        let scratch = Scratch::new(name)?;
        let firmware = FIRMWARE_CRATES.map(|package| format!("{FIRMWARE}/{package}"));
        for path in CORE_CRATES
            .into_iter()
            .chain(DRIVER)
            .chain(firmware.iter().map(String::as_str))
        {
            let name = path.rsplit('/').next().unwrap_or(path);
            symlink(context.root.join(path), scratch.path().join(name))?;
        }
        // What `board` needs besides.
        symlink(
            context.root.join("examples"),
            scratch.path().join("examples"),
        )?;
        // The crates inherit from their workspace. All but its members is as it is there, and `board` comes from the other one.
        let manifest = fs::read_to_string(context.root.join("Cargo.toml"))?;
        let (_, inherited) = manifest
            .split_once("[workspace.package]")
            .context("the workspace has no package")?;
        let inherited = inherited.replace(
            "[workspace.dependencies]",
            "[workspace.dependencies]\nboard = { path = \"board\" }",
        );
        let manifest = format!(
            "[workspace]\nresolver = \"3\"\nmembers = {members:?}\n[workspace.package]{inherited}"
        );
        scratch.write("Cargo.toml", &manifest)?;
        scratch.lock(context)?;
        Ok(Self(scratch))
    }

    /// `cargo` in there, which makes small programs as in the firmware's workspace.
    pub(super) fn cargo(
        &self,
        context: &Context,
        sysroot: &Sysroot,
        arguments: &[&str],
    ) -> Command {
        let mut cargo = sysroot.cargo(context, arguments);
        cargo.current_dir(self.0.path());
        for (setting, value) in [
            ("OPT_LEVEL", "s"),
            ("LTO", "fat"),
            ("CODEGEN_UNITS", "1"),
            ("PANIC", "abort"),
        ] {
            cargo.env(format!("CARGO_PROFILE_RELEASE_{setting}"), value);
        }
        cargo
    }
}
