//! A temporary workspace in which code sizes do not depend on the repository's location.
//!
//! Cargo puts a hash of each crate into its symbol names. For a workspace member the hash depends
//! on its relative path, and for any other path dependency on its absolute path. The compiler
//! orders functions by name, which changes sizes by a few bytes. So the measured programs are built
//! here, where every crate is inside the workspace.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::boards::FIRMWARE;
use crate::steps::CENTRAL_CRATES;
use crate::sysroot::Sysroot;
use crate::tools::{Context, Scratch};
use crate::workspace::{LAYERS, crate_name};

/// The crates of the firmware workspace that measured programs use.
const FIRMWARE_CRATES: [&str; 2] = ["board", "instructions"];

/// The folders with the other crates that are measured, or that cargo resolves as their
/// dev-dependencies.
const OTHERS: [&str; 4] = ["raft-c", "examples", "learn", "tools"];

/// A workspace with links to the crates, and what else is written into it.
pub(super) struct Mirror(pub(super) Scratch);

impl Mirror {
    /// Of the core crates and these members.
    pub(super) fn new(context: &Context, name: &str, members: &[&str]) -> Result<Self> {
        let scratch = Scratch::new(name)?;
        let firmware = FIRMWARE_CRATES.map(|package| format!("{FIRMWARE}/{package}"));
        let folders = [&CENTRAL_CRATES[..], &LAYERS, &OTHERS].concat();
        for path in folders
            .into_iter()
            .chain(firmware.iter().map(String::as_str))
        {
            symlink(
                context.root.join(path),
                scratch.path().join(crate_name(path)),
            )?;
        }
        // The crates inherit from their workspace, so its manifest is copied except for the
        // members. `board` comes from the firmware workspace.
        let manifest = fs::read_to_string(context.root.join("Cargo.toml"))?;
        let (_, inherited) = manifest
            .split_once("[workspace.package]")
            .context("the workspace has no package")?;
        let firmware_manifest: toml::Table =
            context.read(&format!("{FIRMWARE}/Cargo.toml"))?.parse()?;
        let inherited = inherited
            .replace(
                "[workspace.dependencies]",
                "[workspace.dependencies]\nboard = { path = \"board\" }",
            )
            // The compiler for bare metal may be older than the workspace asks for.
            .replace(
                concat!("\"", env!("CARGO_PKG_RUST_VERSION"), "\""),
                &firmware_manifest["workspace"]["package"]["rust-version"].to_string(),
            )
            .replace(
                "[workspace.lints.rust]",
                "[workspace.lints.cargo]\nunused_workspace_dependencies = \"allow\"\n[workspace.lints.rust]",
            );
        let manifest = format!(
            "[workspace]\nresolver = \"3\"\nmembers = {members:?}\n[workspace.package]{inherited}"
        );
        scratch.write("Cargo.toml", &manifest)?;
        scratch.lock(context)?;
        Ok(Self(scratch))
    }

    /// `cargo` in this workspace, optimising for size as the firmware workspace does.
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
