//! This program as a child process, which answers each line of its input with one line. A child
//! ends when its input does, so none outlives the benchmark.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use loopback::Process;

/// The first argument of a child.
pub(crate) const FLAG: &str = "--child";

/// It is killed when this is dropped.
pub(crate) struct Child(Process);

impl Child {
    pub(crate) fn spawn(arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(FLAG).args(arguments);
        Ok(Child(Process::spawn_piped(&mut command)?))
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn tell(&mut self, line: &str) -> Result<()> {
        self.0.tell(line).context("a child process has failed")
    }

    pub(crate) fn line(&mut self) -> Result<String> {
        let line = self.0.output.recv().context("a child process has failed")?;
        Ok(line.trim().to_owned())
    }

    /// Reads a line of numbers.
    pub(crate) fn numbers<const N: usize>(&mut self) -> Result<[u64; N]> {
        let line = self.line()?;
        let numbers: Option<Vec<u64>> = line.split_whitespace().map(|it| it.parse().ok()).collect();
        let numbers = numbers.and_then(|it| it.try_into().ok());
        numbers.with_context(|| format!("a child process has answered {line:?}"))
    }

    pub(crate) fn ask<const N: usize>(&mut self, line: &str) -> Result<[u64; N]> {
        self.tell(line)?;
        self.numbers()
    }

    /// The bytes that the kernel has taken from this process for storage, in whole pages.
    pub(crate) fn written_bytes(&self) -> Result<u64> {
        let path = format!("/proc/{}/io", self.id());
        let text = std::fs::read_to_string(&path).with_context(|| path.clone())?;
        let bytes = text.lines().find_map(|it| it.strip_prefix("write_bytes: "));
        Ok(bytes.context(path)?.parse()?)
    }
}

/// Fails unless this program is installed.
pub(crate) fn require(program: &str, package: &str) -> Result<()> {
    let output = Command::new(program).arg("--version").output();
    ensure!(
        output.is_ok_and(|it| it.status.success()),
        "{program} is missing; install it (on Debian: apt-get install {package}), or name other rows"
    );
    Ok(())
}
