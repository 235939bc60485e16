//! One node: its addresses, its data directory, its process and what that prints.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::SocketAddr;
use std::ops::Deref;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use harness::certificates::{Authority, Files};
use loopback::process::is_paused;
use mishaps::free_address;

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
    pub(crate) identity: Option<Files>,
    /// Whether it starts with the second of the two sets of settings that its program has.
    pub(crate) has_other_settings: bool,
    /// Its logs are this path with the extensions `out` and `log`.
    home: PathBuf,
    process: loopback::Node,
}

impl Deref for Node {
    type Target = loopback::Node;

    fn deref(&self) -> &loopback::Node {
        &self.process
    }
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
            home: directory.to_owned(),
            process: loopback::Node::beside(directory),
        }
    }

    /// Writes a new certificate for its id and its address, in place of the last one.
    pub(crate) fn certify(&self, by: &Authority, domain: &str, time: Duration) -> Files {
        let Contact { id, peer, .. } = self.contact;
        let name = format!("node-{id}.{domain}");
        let expiry = SystemTime::now() + time;
        by.issue(&name, &[&name, &peer.ip().to_string()], expiry)
    }

    /// The `usual` flags, or the program's other ones.
    pub(crate) fn settings<'a>(&self, usual: &'a [&'a str], of: &dyn Program) -> &'a [&'a str] {
        let other = of.other_settings().filter(|_| self.has_other_settings);
        other.unwrap_or(usual)
    }

    /// Starts a process in place of the last one. Its input is a pipe that closes if the harness
    /// dies, and the programs are told to exit then.
    pub(crate) fn spawn(&self, command: &mut Command) -> Result<()> {
        self.kill();
        writeln!(self.open_log()?, "$ {command:?}")?;
        if let Some(shim) = &self.shim {
            shim.preload(command, &self.directory);
        }
        command.env_remove("RUST_LOG").env_remove("RUST_BACKTRACE");
        command.stdout(File::create(self.home.with_extension("out"))?);
        let started = self.start(command);
        started.with_context(|| format!("cannot start {command:?}"))
    }

    /// Whether SIGSTOP has reached every thread.
    pub(crate) fn is_suspended(&self) -> Result<bool> {
        let ended = || format!("{} has ended:\n{}", self.name(), self.log_tail());
        Ok(is_paused(self.pid().with_context(ended)?))
    }

    pub(crate) fn kill(&self) {
        self.process.kill();
    }

    /// Another handle to the standard input of the current process.
    pub(crate) fn input(&self) -> Result<ChildStdin> {
        let copy = |input: &ChildStdin| input.as_fd().try_clone_to_owned();
        let input = self.with(|process| process.stdin.as_ref().map(copy).transpose())?;
        Ok(input.context("its input is closed")?.into())
    }

    /// What the current process has written to standard output.
    pub(crate) fn output(&self) -> Result<String> {
        Ok(fs::read_to_string(self.home.with_extension("out"))?)
    }

    /// The last lines of the current process's log.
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
