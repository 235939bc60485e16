//! The columns of the table: what the harness has to know about each program.
//!
//! To add a server, implement [`Program`] in a new module and add a line to [`COLUMNS`]. A server
//! that speaks RESP takes its `write` and `read` from [`redis`].

mod counters;
mod examples;
mod files;
mod kv;
mod mesh;
mod quorate;
mod redis;
mod shard;
mod treasury;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use mishaps::tls;

use crate::cell::Cell;
use crate::health::sample;
use crate::node::{Contact, Node};

/// How long one request may take before the harness tries another.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A slow link may take long to carry a request above this size.
pub(crate) const LARGE_BYTES_MIN: usize = 64_000;

/// The padding of a write that is nearly the largest that the programs take.
pub(crate) const LARGE_PADDING: usize = 900_000;

fn request_timeout(bytes: usize) -> Duration {
    REQUEST_TIMEOUT * if bytes > LARGE_BYTES_MIN { 10 } else { 1 }
}

/// The body of a success at the node's port for monitoring.
fn monitor(node: &Node, path: &str) -> Result<String> {
    // A refusal of `/ok-to-stop` takes some seconds.
    let timeout = REQUEST_TIMEOUT * if path == "/ok-to-stop" { 5 } else { 1 };
    let mut client = tls::connect(node.contact.metrics, timeout)?;
    client.send(&format!("GET {path}"), &[], "")?.text()
}

/// Whether Prometheus text has this line.
fn has_sample(metrics: &str, sample: &str) -> bool {
    metrics.lines().any(|line| line == sample)
}

/// Whether this lag, in entries, is more than a healthy peer has for a moment.
fn is_behind(lag: Option<&str>) -> bool {
    lag.and_then(|it| it.parse::<u64>().ok()) > Some(10)
}

pub(crate) const COLUMNS: &[Column] = &[
    examples::PAXOS,
    kv::RAFT,
    kv::PAXOS,
    kv::SHARD,
    mesh::COLUMN,
    files::COLUMN,
    treasury::COLUMN,
    examples::KV,
    examples::REDB,
    examples::LOCKS,
    counters::COLUMN,
];

pub(crate) struct Column {
    /// Its name in the table and on the command line.
    pub(crate) name: &'static str,
    /// The file name of its program.
    pub(crate) program: &'static str,
    pub(crate) nodes: usize,
    pub(crate) bootstrap: Bootstrap,
    /// Whether a node that has a write also has all that were acknowledged before it.
    pub(crate) is_ordered: bool,
    /// Whether a node keeps snapshot files beside its journal.
    pub(crate) has_snapshots: bool,
    /// Whether its nodes talk in datagrams.
    pub(crate) has_datagrams: bool,
    /// Whether a node reports on its peers. Then its program implements [`Program::signs`].
    pub(crate) has_monitoring: bool,
    /// Makes the state that the harness keeps for one cluster, from the path of the program.
    pub(crate) open: fn(PathBuf) -> Result<Box<dyn Program>>,
}

/// How a cluster of the program can begin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bootstrap {
    /// With one node that the others join.
    Alone,
    /// With all initial members together.
    Together,
    Either,
}

/// The write with a number, in the cluster with a name.
#[derive(Clone, Copy)]
pub(crate) struct Write {
    pub(crate) cluster: &'static str,
    pub(crate) number: u32,
    /// How many bytes a program that can should store with it.
    pub(crate) padding: usize,
}

/// What a node holds.
pub(crate) struct Contents {
    /// Those of the writes asked for that it has, with their padding if the program stores that.
    pub(crate) writes: BTreeMap<u32, Option<usize>>,
    /// The number of all its items, whichever client has written them.
    pub(crate) count: usize,
}

/// Where a node shows that a peer is in trouble.
#[derive(Default, Debug)]
pub(crate) struct Signs {
    pub(crate) in_status: bool,
    pub(crate) in_metrics: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Port {
    /// A TCP port at which a server keeps the connections of idle clients.
    Clients(SocketAddr),
    /// Any other TCP port.
    Tcp(SocketAddr),
    Udp(SocketAddr),
}

impl Port {
    pub(crate) fn address(self) -> SocketAddr {
        match self {
            Self::Clients(address) | Self::Tcp(address) | Self::Udp(address) => address,
        }
    }
}

/// Starts and asks the nodes of one cluster. A request that fails is tried again by the caller.
pub(crate) trait Program: Sync {
    /// The command that prepares an empty directory, if the program has one.
    fn prepare(&self, _: &Node) -> Result<Option<Command>> {
        Ok(None)
    }

    /// Starts the node's process, with the same command line each time.
    fn start(&self, node: &Node) -> Result<()>;

    /// Adds a running node to the cluster through `member`, as an operator would.
    fn add(&self, _member: &Node, _new: Contact) -> Result<()> {
        Ok(())
    }

    /// How many nodes have to run before a new cluster takes a write.
    fn nodes_min(&self) -> usize {
        1
    }

    /// How the paths of many like files begin. One of them is damaged in place of all.
    fn bulk_prefix(&self) -> Option<&'static str> {
        None
    }

    /// Succeeds only if the write was acknowledged.
    fn write(&self, node: &Node, write: Write) -> Result<()>;

    /// Moves the data of a healthy cluster elsewhere and back, and says whether the program does that.
    fn move_data(&self, _: &Cell, _member: &Node) -> Result<bool> {
        Ok(false)
    }

    /// Tells a client with state that the whole cluster was put back to this write.
    fn rewind(&self, _last: u32) {}

    /// What the node itself holds of the writes with these numbers.
    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents>;

    /// The full members that the node knows, each with its incarnation if the program tells that.
    fn members(&self, node: &Node) -> Result<Vec<String>>;

    /// A number that changes with the leader, if only the leader knows what a member has stored.
    fn term(&self, _: &Node) -> Result<u64> {
        Ok(0)
    }

    /// Does at `member` what an operator has to do before the stopped node with the id `lost` can
    /// join again with an empty directory. Returns the id with which it joins.
    fn release(&self, _member: &Node, lost: u64) -> Result<u64> {
        Ok(lost)
    }

    /// The flags of a node with [`Node::has_other_settings`], if the program has any settings.
    fn other_settings(&self) -> Option<&'static [&'static str]> {
        None
    }

    /// What follows `node-ID.` in the name of a certificate, if the program has TLS.
    fn certificate_domain(&self) -> Option<&'static str> {
        None
    }

    /// The ports that the harness uses, and that speak TLS if the node has a certificate.
    fn tls_ports(&self, _: &Node) -> Vec<SocketAddr> {
        Vec::new()
    }

    /// What a node shows of the peer with this id.
    fn signs(&self, _: &Node, _peer: u64) -> Result<Signs> {
        bail!("the program reports nothing about its peers")
    }

    /// The node's metrics, if the program decides by majority and reports its health.
    fn metrics(&self, _: &Node) -> Option<Result<String>> {
        None
    }

    /// Succeeds if the node tells a load balancer that it is ready. `scrape` has its metrics.
    fn check_ready(&self, _: &Node, scrape: &str) -> Result<()> {
        let ready = sample(scrape, "raft_ready").or_else(|| sample(scrape, "raft_host_ready"));
        ensure!(ready == Some(1), "its metric of readiness is {ready:?}");
        Ok(())
    }

    /// The answer of the node's route `/ok-to-stop`.
    fn ok_to_stop(&self, node: &Node) -> Result<()> {
        monitor(node, "/ok-to-stop").map(drop)
    }

    /// Its ways back from a disaster, if it has any.
    fn recovery(&self) -> Option<&dyn Recovery> {
        None
    }

    /// Whether a member compares its committed entries with those of a new majority.
    fn checks_commits(&self) -> bool {
        self.recovery().is_some()
    }

    /// The ports of the node's process, beginning with the one for its peers.
    fn ports(&self, node: &Node) -> Result<Vec<Port>>;
}

/// What a node is restored from.
pub(crate) struct Restore<'a> {
    pub(crate) backup: &'a Path,
    /// Empty if the node is restored alone.
    pub(crate) members: &'a [Contact],
    /// `--as` or `--replace` with its value, which all programs spell alike.
    pub(crate) choice: &'a str,
}

/// How a node of a replaced cluster enters the new one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Return {
    /// With an empty directory, like any new node.
    Joins,
    /// It keeps its other data, and is started again.
    Follows,
    /// It would hold no data, so the harness leaves it off.
    StaysOff,
}

/// The steps of docs/disasters.md. All but the first two are for a stopped node.
pub(crate) trait Recovery {
    fn cluster_id(&self, node: &Node) -> Result<String>;

    /// Returns the path of the backup.
    fn back_up(&self, node: &Node) -> Result<PathBuf>;

    /// Whether a backup has all data. If not, a copy also needs copies of the directories.
    fn is_backup_complete(&self) -> bool {
        true
    }

    /// Discards the node's state, and prepares it to start from a backup.
    fn restore(&self, node: &mut Node, restore: &Restore<'_>) -> Result<()>;

    /// Does what is left once a restored node runs.
    fn finish_restore(&self, _: &Cell, _: &Node) -> Result<()> {
        Ok(())
    }

    /// Prepares a survivor to start a new cluster.
    fn recover(&self, node: &mut Node) -> Result<()>;

    /// Prepares `copy`, which has other addresses and a copy of a stopped member's directory, to
    /// serve all that this member holds.
    fn salvage(&self, copy: &mut Node) -> Result<()>;

    /// Prepares a node of a replaced cluster for its return.
    fn prepare_return(&self, _: &Node) -> Result<Return> {
        Ok(Return::Joins)
    }

    /// Undoes the stop of a replaced node.
    fn resume(&self, node: &Node) -> Result<()>;
}

/// Runs a command to its end, and returns what it has printed.
fn output_of(command: &mut Command) -> Result<String> {
    Ok(loopback::process::output_of(command)?)
}
