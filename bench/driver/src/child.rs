//! This program as a child process, which answers each line of its input with one line. A child
//! ends when its input does, so none outlives the benchmark.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use loopback::Process;

/// The first argument of a child.
pub(crate) const FLAG: &str = "--child";

/// It is killed when this is dropped.
pub(crate) struct Child {
    process: Process,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Child {
    pub(crate) fn spawn(arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(FLAG).args(arguments);
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        Ok(Child {
            input: process.stdin.take().context("no pipe")?,
            output: BufReader::new(process.stdout.take().context("no pipe")?),
            process,
        })
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn tell(&mut self, line: &str) -> Result<()> {
        let written = self.input.write_all(format!("{line}\n").as_bytes());
        written.context("a child process has failed")
    }

    pub(crate) fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        let len = self.output.read_line(&mut line)?;
        ensure!(len > 0, "a child process has failed");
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
