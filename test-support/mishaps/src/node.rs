//! One node: its addresses, its data directory, its process and what that prints.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use loopback::process::{self, Signal};
use mishaps::free_address;
use mishaps::tls::{Authority, Identity};

use crate::columns::Program;
use crate::shim::Shim;

/// The id and addresses of a node.
#[derive(Clone, Copy)]
pub(crate) struct Contact {
    pub(crate) id: u64,
    pub(crate) client: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) metrics: SocketAddr,
}

impl Contact {
    pub(crate) fn new(id: u64) -> Result<Self> {
        Ok(Self {
            id,
            client: free_address()?,
            peer: free_address()?,
            metrics: free_address()?,
        })
    }
}

/// How the command line of a node says that it enters a cluster.
#[derive(Clone)]
pub(crate) enum Entry {
    /// It is one of these initial members, which all have the same list.
    Listed(Vec<Contact>),
    /// It bootstraps a cluster alone.
    Alone,
    /// It joins through this member.
    Joins(Contact),
}

pub(crate) struct Node {
    pub(crate) contact: Contact,
    pub(crate) entry: Entry,
    pub(crate) directory: PathBuf,
    pub(crate) shim: Option<Shim>,
    /// Its files for TLS, if the cluster uses that.
    pub(crate) identity: Option<Identity>,
    /// Whether it starts with the second of the two sets of settings that its program has.
    pub(crate) has_other_settings: bool,
    /// Flags that take the place of those of [`Self::entry`], after a restore or a recovery.
    pub(crate) origin: Vec<String>,
    /// Its logs are this path with the extensions `out` and `log`.
    home: PathBuf,
    process: Mutex<Option<Process>>,
}

struct Process {
    child: loopback::Process,
    /// The length of the log when the process started.
    log_start: usize,
}

impl Node {
    pub(crate) fn new(contact: Contact, entry: Entry, directory: &Path) -> Self {
        Self {
            contact,
            entry,
            directory: directory.to_owned(),
            shim: None,
            identity: None,
            has_other_settings: false,
            origin: Vec::new(),
            home: directory.to_owned(),
            process: Mutex::default(),
        }
    }

    /// Its name in reports and in the names of its logs.
    pub(crate) fn name(&self) -> String {
        let name = self.home.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    /// Writes a new certificate for its id and its address, in place of the last one.
    pub(crate) fn certify(&self, by: &Authority, domain: &str, time: Duration) -> Result<Identity> {
        let Contact { id, peer, .. } = self.contact;
        let names = [format!("node-{id}.{domain}"), peer.ip().to_string()];
        by.issue(&self.home, names, time)
    }

    /// The `usual` flags, or the program's other ones.
    pub(crate) fn settings<'a>(&self, usual: &'a [&'a str], of: &dyn Program) -> &'a [&'a str] {
        let other = of.other_settings().filter(|_| self.has_other_settings);
        other.unwrap_or(usual)
    }

    fn process(&self) -> MutexGuard<'_, Option<Process>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a process in place of the last one. Its input is a pipe that closes if the harness
    /// dies, and the programs are told to exit then.
    pub(crate) fn spawn(&self, command: &mut Command) -> Result<()> {
        self.kill();
        let path = self.home.with_extension("log");
        let mut log = File::options().create(true).append(true).open(path)?;
        writeln!(log, "$ {command:?}")?;
        let log_start = usize::try_from(log.metadata()?.len())?;
        if let Some(shim) = &self.shim {
            shim.preload(command, &self.directory);
        }
        command.env_remove("RUST_LOG").env_remove("RUST_BACKTRACE");
        command.stdout(File::create(self.home.with_extension("out"))?);
        let child = loopback::Process::spawn(command.stdin(Stdio::piped()).stderr(log));
        let child = child.with_context(|| format!("cannot start {command:?}"))?;
        *self.process() = Some(Process { child, log_start });
        Ok(())
    }

    /// How the process has ended by itself or by a signal, if it has.
    pub(crate) fn exit_status(&self) -> Option<ExitStatus> {
        self.process().as_mut()?.child.try_wait().ok()?
    }

    /// The id of the process while it runs. It cannot be reused before `exit_status` reports an end.
    pub(crate) fn pid(&self) -> Option<u32> {
        let mut process = self.process();
        let child = &mut process.as_mut()?.child;
        child.try_wait().ok()?.is_none().then(|| child.id())
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let mut process = self.process();
        let child = &mut process.as_mut().context("no process was started")?.child;
        if child.try_wait()?.is_none() {
            process::signal(child.id(), signal)?;
        }
        Ok(())
    }

    /// Whether SIGSTOP has reached every thread.
    pub(crate) fn is_suspended(&self) -> Result<bool> {
        let ended = || format!("{} has ended:\n{}", self.name(), self.log_tail());
        Ok(process::is_paused(self.pid().with_context(ended)?))
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub(crate) fn kill(&self) {
        *self.process() = None;
    }

    /// Another handle to the standard input of the current process.
    pub(crate) fn input(&self) -> Result<ChildStdin> {
        let process = self.process();
        let input = process.as_ref().and_then(|it| it.child.stdin.as_ref());
        let input = input.context("no process was started")?;
        Ok(input.as_fd().try_clone_to_owned()?.into())
    }

    /// What the current process has written to standard output.
    pub(crate) fn output(&self) -> Result<String> {
        Ok(fs::read_to_string(self.home.with_extension("out"))?)
    }

    /// What the current process has written to standard error.
    pub(crate) fn log(&self) -> String {
        let start = self.process().as_ref().map_or(0, |it| it.log_start);
        let log = fs::read(self.home.with_extension("log")).unwrap_or_default();
        String::from_utf8_lossy(log.get(start..).unwrap_or_default()).into_owned()
    }

    /// The last lines of [`Self::log`].
    pub(crate) fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().filter(|line| !line.is_empty()).collect();
        lines[lines.len().saturating_sub(5)..].join("\n")
    }

    pub(crate) fn shim(&self) -> Result<&Shim> {
        let shim = self.shim.as_ref();
        shim.context("this node runs without the preloaded library")
    }
}
