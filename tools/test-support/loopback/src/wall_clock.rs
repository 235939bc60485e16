//! Starts a program with a wrong wall clock, and corrects that while it runs, as NTP does after a boot.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use crate::process::output_of;

/// The wall clocks of the processes of one program. It needs a C compiler.
#[derive(Debug)]
pub struct WallClocks {
    directory: PathBuf,
    /// The number of corrections. It names the file that keeps the current errors in force.
    corrections: u32,
}

impl WallClocks {
    /// Wraps `program`, with files in the empty `directory`. The clocks are right at first.
    pub fn new(program: &str, directory: &Path) -> io::Result<Self> {
        let clocks = Self {
            directory: directory.into(),
            corrections: 0,
        };
        let [source, library, settings] =
            ["clock.c", "clock.so", "settings"].map(|name| directory.join(name));
        let script =
            format!("#!/bin/sh\n. {settings:?}\nLD_PRELOAD={library:?} exec {program:?} \"$@\"\n");
        fs::write(clocks.program(), script)?;
        fs::set_permissions(clocks.program(), fs::Permissions::from_mode(0o755))?;

        fs::write(&source, include_str!("wall_clock.c"))?;
        output_of(
            Command::new("cc")
                .args(["-shared", "-fPIC", "-o"])
                .args([library, source])
                .arg("-ldl"),
        )?;
        clocks.start_ahead(0)?;
        Ok(clocks)
    }

    /// The path to run in place of the program.
    pub fn program(&self) -> PathBuf {
        self.directory.join("program")
    }

    /// Sets the error of the processes that start from now on. A negative one puts them behind.
    pub fn start_ahead(&self, seconds: i64) -> io::Result<()> {
        let marker = self.marker();
        fs::write(&marker, "")?;
        // A process may be starting, so it must not see half of the file.
        let draft = self.directory.join("draft");
        fs::write(
            &draft,
            format!("export CLOCK_AHEAD_SECONDS={seconds} CLOCK_WRONG_WHILE={marker:?}\n"),
        )?;
        fs::rename(draft, self.directory.join("settings"))
    }

    /// Makes the clocks of all running and future processes right.
    pub fn correct(&mut self) -> io::Result<()> {
        fs::remove_file(self.marker())?;
        self.corrections += 1;
        self.start_ahead(0)
    }

    fn marker(&self) -> PathBuf {
        self.directory.join(format!("wrong-{}", self.corrections))
    }
}
