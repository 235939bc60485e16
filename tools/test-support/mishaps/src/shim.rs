//! Builds and steers `shim.c`, which gives one process a bad disk, a wrong clock or a slow link.
//!
//! A preloaded library needs no privileges and affects no other process. It sees only calls that go
//! through libc, so it counts the calls that it changed, and the rows check those counters.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::cell::Skip;

/// A field of the control file, in the order of `struct control`.
#[derive(Clone, Copy)]
pub(crate) enum Field {
    /// How many blocks the directory may hold, or 0 for any number.
    CapacityBlocks,
    IsHung,
    ClockOffsetSeconds,
    HasNoInodes,
    /// Connections to ports up to this one go through a proxy.
    ProxiedPortMax,
    /// What the process may send in datagrams, or 0 for any amount.
    DatagramBytesPerSecond,
    RefusedWrites,
    HungCalls,
    ShiftedClockCalls,
    DroppedDatagrams,
}

/// Compiles the library into `directory`.
pub(crate) fn build(directory: &Path) -> Result<PathBuf> {
    let (source, library) = (directory.join("shim.c"), directory.join("shim.so"));
    fs::write(&source, include_str!("shim.c"))?;
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-O1", "-Wall", "-o"]);
    let output = cc.args([&library, &source]).arg("-ldl").output();
    let output = output.map_err(|error| Skip(format!("cc: {error}; install a C compiler")))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cannot compile shim.c:\n{errors}");
    Ok(library)
}

/// The library's control file for one node.
pub(crate) struct Shim {
    library: PathBuf,
    path: PathBuf,
    control: File,
}

impl Shim {
    pub(crate) fn new(library: PathBuf, path: PathBuf) -> Result<Self> {
        let control = File::create_new(&path)?;
        control.write_all_at(&[0; 128], 0)?;
        Ok(Self {
            library,
            path,
            control,
        })
    }

    /// Makes the command load the library, with `directory` as the disk.
    pub(crate) fn preload(&self, command: &mut Command, directory: &Path) {
        command.env("LD_PRELOAD", &self.library);
        command.env("MISHAPS_CONTROL", &self.path);
        command.env("MISHAPS_DIRECTORY", directory);
    }

    pub(crate) fn set(&self, field: Field, value: i64) -> Result<()> {
        let bytes = value.to_ne_bytes();
        Ok(self.control.write_all_at(&bytes, field as u64 * 8)?)
    }

    pub(crate) fn value(&self, field: Field) -> Result<i64> {
        let mut bytes = [0; 8];
        self.control.read_exact_at(&mut bytes, field as u64 * 8)?;
        Ok(i64::from_ne_bytes(bytes))
    }
}
