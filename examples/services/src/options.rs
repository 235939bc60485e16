//! The command line, and the node that it describes.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use clap::{ArgGroup, Args, ValueEnum};
use raft_driver::protocol::{Builder, Server};
use raft_driver::raft_core::GroupId;
use raft_driver::server::host::{self, Host};
use raft_driver::server::{Handle, Settings, StateMachine};

#[derive(Clone, Copy, ValueEnum)]
enum Protocol {
    Raft,
    Paxos,
}

/// The flags that all services have. A node keeps its command line when it restarts.
#[derive(Args)]
#[command(group = ArgGroup::new("start").required(true))]
pub struct Options {
    /// The node's data directory.
    #[arg(long, value_name = "DIRECTORY")]
    pub dir: PathBuf,
    /// The node's id, unique in its cluster.
    #[arg(long, required_unless_present = "inspect")]
    id: Option<u64>,
    /// The cluster's name. Give production and staging different ones.
    #[arg(long, value_name = "NAME", default_value = "example")]
    cluster: String,
    /// The consensus protocol. All members have the same, and a directory keeps its first one.
    #[arg(long, value_enum, default_value = "raft")]
    protocol: Protocol,

    /// Create a cluster with these members, this node included. All get the same list.
    #[arg(long, group = "start", value_name = "ID=HOST:PORT,...", value_delimiter = ',', value_parser = member)]
    bootstrap: Vec<(u64, String)>,
    /// Join the cluster of these members, once `PUT /members/ID` has added this node.
    #[arg(long, group = "start", value_name = "ID=HOST:PORT,...", value_delimiter = ',', value_parser = member)]
    join: Vec<(u64, String)>,
    /// Create a cluster of this one node from a backup.
    #[arg(long, group = "start", value_name = "FILE")]
    restore: Option<PathBuf>,
    /// Give up this cluster, whose majority is lost, and create one from this node's directory.
    #[arg(long, group = "start", value_name = "CLUSTER-ID", value_parser = cluster_id)]
    recover: Option<GroupId>,
    /// Print the cluster id and the end of the log of a stopped node, and exit.
    #[arg(long, group = "start")]
    pub(crate) inspect: bool,

    /// Where the node listens for its peers [default: the announced address].
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Where peers reach the node [default: its entry in the list of members, or --listen].
    #[arg(long, value_name = "HOST:PORT")]
    announce: Option<String>,
    /// Use mutual TLS between members, with these PEM files.
    #[arg(long, num_args = 3, value_names = ["CERTIFICATE", "KEY", "AUTHORITY"], action = clap::ArgAction::Set)]
    // A key that is given in place of its file begins with hyphens, and clap would quote it.
    #[arg(allow_hyphen_values = true)]
    tls: Vec<PathBuf>,
    /// Allow peers outside loopback without TLS. Any process that reaches the port can be a member.
    #[arg(long, conflicts_with = "tls")]
    insecure: bool,

    /// Where clients are served.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8001")]
    pub(crate) http: String,
    /// Where the admin routes are served.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9001")]
    pub(crate) admin: String,
    /// The existing directory into which `POST /backup` writes.
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) backup_dir: Option<PathBuf>,
    /// The least size of the log between two snapshots [default: 16 MiB].
    #[arg(long, value_name = "BYTES")]
    snapshot_log_bytes: Option<u64>,
    /// Exit when the standard input closes, so that a test leaves no process behind.
    #[arg(long, hide = true)]
    pub(crate) exit_with_stdin: bool,
}

fn member(text: &str) -> Result<(u64, String), &'static str> {
    let parts = text.split_once('=');
    let member = parts.and_then(|(id, address)| Some((id.parse().ok()?, address.to_owned())));
    member.ok_or("a member is written as 1=127.0.0.1:7001")
}

fn cluster_id(text: &str) -> Result<GroupId, &'static str> {
    let id = u64::from_str_radix(text, 16).map(GroupId::new);
    id.map_err(|_| "a cluster id has 16 hexadecimal digits; --inspect prints it")
}

impl Options {
    /// Whether this node has created its cluster from an earlier one, and so may lack commands.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        self.restore.is_some() || self.recover.is_some()
    }

    pub(crate) fn start<S: StateMachine>(&self, state: S) -> Result<Handle<S>> {
        let id = self.id.context("--id is missing")?;
        let (name, dir) = (&self.cluster, &self.dir);
        match self.protocol {
            Protocol::Raft => self.build(raft_driver::server::Builder::new(name, id, dir), state),
            Protocol::Paxos => self.build(paxos_driver::server::Builder::new(name, id, dir), state),
        }
    }

    /// A service with one protocol takes that driver's `server::Builder`, and needs no `P`.
    fn build<P: Server, S: StateMachine>(
        &self,
        mut builder: Builder<P>,
        state: S,
    ) -> Result<Handle<S>> {
        if let Some(address) = &self.listen {
            builder = builder.listen(address);
        }
        if let Some(address) = &self.announce {
            builder = builder.announce(address);
        }
        if let [certificate, key, authority] = &self.tls[..] {
            builder = builder.tls(certificate, key, authority);
        }
        if self.insecure {
            builder = builder.insecure();
        }
        if let Some(bytes) = self.snapshot_log_bytes {
            builder = builder.settings(Settings::new().snapshot_log_bytes_min(bytes));
        }
        Ok(match (&self.restore, self.recover) {
            (Some(backup), _) => builder.restore(backup, state),
            (None, Some(lost)) => builder.recover(lost, state),
            (None, None) if self.join.is_empty() => builder.bootstrap(&self.bootstrap, state),
            (None, None) => builder.join(&self.join, state),
        }?)
    }

    pub(crate) fn start_host(
        &self,
        kinds: impl FnOnce(host::Builder) -> host::Builder,
    ) -> Result<Host> {
        let is_for_nodes = self.is_restored() || self.inspect || self.backup_dir.is_some();
        ensure!(
            !is_for_nodes && matches!(self.protocol, Protocol::Raft),
            "--restore, --recover, --inspect, --backup-dir and Paxos are for services of one group"
        );
        let id = self.id.context("--id is missing")?;
        let mut builder = kinds(Host::builder(&self.cluster, id, &self.dir));
        if let Some(address) = &self.listen {
            builder = builder.listen(address);
        }
        if let Some(address) = &self.announce {
            builder = builder.announce(address);
        }
        if let [certificate, key, authority] = &self.tls[..] {
            builder = builder.tls(certificate, key, authority);
        }
        if self.insecure {
            builder = builder.insecure();
        }
        if let Some(bytes) = self.snapshot_log_bytes {
            builder = builder.settings(Settings::new().snapshot_log_bytes_min(bytes));
        }
        Ok(match self.join.is_empty() {
            true => builder.bootstrap(&self.bootstrap),
            false => builder.join(&self.join),
        }?)
    }

    pub(crate) fn print_survivor(&self) -> Result<()> {
        let survivor = match self.protocol {
            Protocol::Raft => raft_driver::server::inspect(&self.dir)?,
            Protocol::Paxos => paxos_driver::server::inspect(&self.dir)?,
        };
        let (term, index) = (survivor.last.term.value(), survivor.last.index.value());
        println!("cluster {} last term {term} index {index}", survivor.group);
        Ok(())
    }
}
