//! A running node: its port, its tasks and its shutdown.
//!
//! `cache serve` calls [`serve`]. It opens one port for both clients and other nodes, creates the
//! [`Node`], joins the cluster, and then runs a [`connection`] for each accepted socket, all on one
//! thread.

use core::cell::Cell;
use core::net::SocketAddr;
use core::time::Duration;
use std::rc::Rc;

use anyhow::{bail, ensure};
use rustix::process::{Resource, getrlimit, setrlimit};
use server_kit::port::Port;
use server_kit::process;
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use tokio::time::sleep;
use tracing::{debug, warn};

use crate::connection::{self, Budget};
use crate::members::{MEMBERS_MAX, MEMORY_MAX, Members};
use crate::node::{Node, OtherCluster, Settings, Twin};

/// The most connections, those of other nodes included.
pub const CONNECTIONS_MAX: usize = 4096;
/// The file descriptors that the node reserves for itself: two connections to each other node, and
/// a few more.
const OWN_FILES: usize = 2 * MEMBERS_MAX + 32;
/// How often a starting node tries to reach the node that it joins through.
const JOIN_TRIES: usize = 20;
/// The pause between two such attempts.
const JOIN_INTERVAL: Duration = Duration::from_millis(500);

/// How to run a node.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's settings.
    pub settings: Settings,
    /// The name of its cluster, which may be empty.
    pub cluster: String,
    /// Where it listens for clients and for other nodes. Port 0 picks a free port.
    pub listen: SocketAddr,
    /// A node of the cluster to join.
    pub join: Option<SocketAddr>,
    /// The ids and addresses of other nodes that are known from the start.
    pub nodes: Vec<(u16, SocketAddr)>,
    /// Whether it may listen outside loopback, although it has no authentication (`--insecure`).
    pub is_open: bool,
    /// Whether it exits when its standard input is closed.
    pub exits_with_stdin: bool,
}

impl Options {
    /// Refuses options that are invalid, or that would expose the node by accident.
    fn check(&self) -> anyhow::Result<()> {
        ensure!(
            self.listen.ip().is_loopback() || self.is_open,
            "any client that reaches {} could read and change everything: use --insecure if the network is yours alone",
            self.listen
        );
        ensure!(
            !self.listen.ip().is_unspecified(),
            "--listen names the address at which others reach this node, not {}",
            self.listen.ip()
        );
        let memory_max = (MEMORY_MAX as usize) << 20;
        ensure!(
            (1 << 20..=memory_max).contains(&self.settings.memory),
            "--memory is from 1MiB to {MEMORY_MAX}MiB"
        );
        ensure!(self.cluster.len() <= 256, "--cluster has at most 256 bytes");
        let is_own = |(id, _): &(u16, SocketAddr)| *id == self.settings.id;
        ensure!(
            !self.nodes.iter().any(is_own),
            "--node names the other nodes"
        );
        Ok(())
    }
}

/// Runs a node until it gets SIGTERM or SIGINT, or its standard input closes if the options ask for
/// that.
///
/// # Errors
/// The node cannot start, or another node has its id. The message is a single line.
pub fn serve(options: &Options) -> anyhow::Result<()> {
    options.check()?;
    process::block_on(async {
        // Without a handler, SIGHUP would end the node.
        process::on_hangup(|| tracing::info!("SIGHUP: there is nothing to read again"))?;
        let termination = process::termination()?;
        tokio::select! {
            ended = run(options) => ended,
            () = termination => Ok(()),
            () = input_ends(), if options.exits_with_stdin => Ok(()),
        }
    })
}

/// Waits until the standard input is closed.
async fn input_ends() {
    let (sender, closed) = oneshot::channel::<()>();
    process::on_input_closed(|| drop(sender));
    let _ = closed.await;
}

/// Starts the node, and serves connections. Fails if the node cannot start, or finds that another
/// node has its id.
async fn run(options: &Options) -> anyhow::Result<()> {
    let refusal = b"-ERR max number of clients reached\r\n";
    let port = Port::open(
        options.listen,
        "clients and nodes",
        connections_max(),
        refusal,
    )
    .await?;
    let address = port.address()?;

    let settings = options.settings;
    // The member list counts memory in MiB.
    let memory = u32::try_from(settings.memory >> 20)?;
    let mut members = Members::default();
    // The memory of the other nodes is unknown until they gossip, so assume that it equals ours.
    for (id, address) in &options.nodes {
        members.assume(*id, *address, memory);
    }
    members.declare(settings.id, address, memory, true);

    let node = Node::new(settings, &options.cluster, members);
    if let Some(seed) = options.join {
        join(&node, seed).await?;
    }

    spawn_local(Rc::clone(&node).watch());
    println!("node {} serves {address}", settings.id);
    tokio::select! {
        () = accept(Rc::clone(&node), port) => Ok(()),
        twin = node.displaced() => Err(twin.into()),
    }
}

/// Joins the cluster of `seed`, with retries. This must happen before clients are served, or the
/// node would answer for all keys as if it were alone.
async fn join(node: &Rc<Node>, seed: SocketAddr) -> anyhow::Result<()> {
    for _ in 0..JOIN_TRIES {
        match node.join(seed).await {
            Ok(()) => {
                // Only now does the node know which ranges it owns, and which nodes hold them.
                node.refetch_all();
                return Ok(());
            }
            // A retry cannot fix a wrong id or a wrong cluster.
            Err(error) if error.is::<Twin>() || error.is::<OtherCluster>() => return Err(error),
            Err(error) => warn!("{error}"),
        }
        sleep(JOIN_INTERVAL).await;
    }
    bail!("{seed} does not answer")
}

/// Raises the limit of open files as far as is needed and allowed. Returns how many connections the
/// port may accept, leaving room for the node's own files.
fn connections_max() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(u64::MAX);
    let wanted = wanted.min((CONNECTIONS_MAX + OWN_FILES) as u64);
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        // If this fails, the current limit applies.
        let _ = setrlimit(Resource::Nofile, limit);
    }

    let files = getrlimit(Resource::Nofile).current;
    let files = files.map_or(usize::MAX, |files| files.try_into().unwrap_or(usize::MAX));
    // Under a very low limit, the port still gets half of the descriptors.
    let available = files.saturating_sub(OWN_FILES).max(files / 2);
    available.min(CONNECTIONS_MAX)
}

/// Accepts connections for ever, and numbers them from 1.
async fn accept(node: Rc<Node>, port: Port) {
    let last_id = Cell::new(0);
    let budget = Budget::default();
    let serve = move |stream, peer, ticket| {
        last_id.set(last_id.get() + 1);
        let unproven = budget.admit(ticket);
        let serving = connection::run(Rc::clone(&node), stream, last_id.get(), unproven);
        async move {
            if let Err(error) = serving.await {
                debug!("{peer}: {error}");
            }
        }
    };
    port.accept(serve).await;
}
