//! A running server: its ports, its tasks and its shutdown.
//!
//! [`serve`] is the body of `kv serve`. It restores the node from its data directory, opens the
//! ports for clients, peers and metrics, and spawns all tasks on one thread. One of them runs the
//! *engine*, the node's Raft or Paxos replica. The server runs until a signal arrives, the node is
//! removed from its group, or the engine fails. Unless the engine has failed, it then answers the
//! pending requests and closes the storage.

use core::net::SocketAddr;
use core::time::Duration;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;

use anyhow::{Context, bail};
use node_io::health::DirectoryWatch;
use node_io::peer::tokio::Listener;
use node_io::peer::{Intent, Stop};
use node_io::tls::Tls;
use quorum::NodeId;
use server_kit::process::{Signals, on_hangup};
use tokio::net::TcpListener;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use tokio::task::{LocalSet, spawn_blocking, spawn_local};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::base::endpoint::Endpoint;
use crate::base::files;
use crate::base::port::Port;
use crate::base::protection::{Password, Protection};
use crate::base::watch::set_wall_clock_ahead;
use crate::io::access::Access;
use crate::io::settings::{Changes, Settings, Timing};
use crate::io::storage::Done;
use crate::io::transport::NON_MEMBERS_MAX;
use crate::replicate::engine::machine::MEMBERS_MAX;
use crate::replicate::setup::{self, Joining};
use crate::run::forward::Reach;
use crate::run::node::network::Network;
use crate::run::node::{Node, incoming};
use crate::run::routing::Routing;
use crate::run::{connection, http, shard, shutdown};

/// The file descriptors that are reserved for accepted peer connections. `node-io` keeps handshakes
/// and non-members below this.
const PEERS_MAX: usize = 256;
/// The limit on all connections other than those of clients, including the ones to other nodes.
const OTHERS_MAX: usize = PEERS_MAX + MEMBERS_MAX + NON_MEMBERS_MAX + http::CONNECTIONS_MAX;

/// How long a removed node keeps running, so that its last messages arrive and its clients are
/// redirected.
pub(crate) const REMOVAL_GRACE_TIME: Duration = Duration::from_secs(1);

/// How to run a node.
#[derive(Debug)]
pub struct Options {
    /// The node's data directory.
    pub directory: PathBuf,
    /// Bytes of the log in memory.
    pub window_len: usize,
    /// Changes to the node's addresses.
    pub changes: Changes,
    /// The value of `--as`.
    pub intent: Option<Intent>,
    /// The new addresses of other nodes that have moved.
    pub peers: Vec<(u64, Endpoint)>,
    /// The client password, if any.
    pub password: Option<Password>,
    /// The security options.
    pub protection: Protection,
    /// The election timeout, and whether reads use a lease.
    pub timing: Timing,
    /// The limit on the bytes of the key-value data, if the operator sets one; 0 for no limit.
    pub max_memory: Option<usize>,
    /// Where to serve metrics, liveness and readiness, if anywhere.
    pub metrics: Option<SocketAddr>,
    /// Whether requests are forwarded to the leader instead of being redirected.
    pub forwards: bool,
    /// The name by which Sentinel clients know the group.
    pub sentinel_name: String,
    /// Whether to shut down when the standard input is closed.
    pub exits_with_stdin: bool,
}

/// Runs a node until it is told to shut down.
///
/// # Errors
/// One line that says why the node cannot start, or cannot go on.
pub fn serve(options: Options) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let local = LocalSet::new();
    // The main future is polled whenever any task is, so it only waits for a task of its own.
    let running = local.spawn_local(async move { run(&options).await });
    let ended = local.block_on(&runtime, running);
    let (node, mut signals) = ended.unwrap_or_else(|panic| resume_unwind(panic.into_panic()))?;

    // This drops all tasks, and with them their references to the node.
    drop(local);
    // Dropping the last clone waits for the disk, so keep one for the blocking thread below.
    let peers = node.network.peers.clone();
    let storage = node.into_storage().context("the storage is left open")?;

    // A hung disk must not keep a second signal from ending the process.
    let closing = async {
        tokio::select! {
            closed = spawn_blocking(move || {
                storage.close();
                drop(peers);
            }) => closed,
            () = shutdown::exit_at_next(&mut signals) => Ok(()),
        }
    };
    runtime.block_on(closing)?;
    info!("ended");
    Ok(())
}

/// Starts a node and its ports, and runs it until it has been told to shut down and has answered
/// its pending requests.
async fn run(options: &Options) -> anyhow::Result<(Rc<Node>, Signals)> {
    let mut end_of_stdin = pin!(end_of_stdin(options.exits_with_stdin));
    tokio::select! {
        biased;
        joined = options.finish_join() => joined?,
        () = &mut end_of_stdin => bail!("the standard input is closed"),
    }

    // Lock the data directory, and load the certificates, which `SIGHUP` reloads.
    let mut located = setup::locate(&options.directory, &options.changes)?;
    let settings = located.settings.clone();
    // Refuse unsafe options before the directory is changed or migrated.
    options.check(&settings)?;
    let tls = options.protection.load(settings.id)?;
    let security = options.protection.security(tls.clone());
    let reloaded = security.clone();
    on_hangup(move || reloaded.reload_certificates())?;
    let forward = options.forwards.then(|| options.access());
    let routing = Routing::new(forward, options.sentinel_name.clone());

    // Replay the log, and open the ports. A node whose group was replaced by a restore or a
    // recovery must not start.
    located.review(options.intent, &security)?;
    let restored = located.open(options.window_len, options.timing)?;
    let removal = options.protection.password_removal;
    removal.check(&mut restored.folder(), options.password.as_ref())?;
    let ports = Ports::open(options, &settings, tls.as_ref()).await?;
    let identity = restored.identity().clone();
    let network = Network::open(restored.folder(), identity, &settings.peer(), security)?;
    if let Some(stop @ Stop::Replaced { .. }) = network.peers.stop() {
        return Err(network.stop_error(stop, &settings));
    }

    // Start the engine and the tasks for peers.
    let directory = DirectoryWatch::start(restored.folder().real())?;
    let (mut engine, reports) = restored.start(options.window_len)?;
    engine.common().disk.watch_directory(directory);
    engine
        .common()
        .health
        .monitor
        .limit_clients(ports.clients_max);
    for (peer, at) in &options.peers {
        engine.links().expect(NodeId::new(*peer), at.as_str());
    }
    engine
        .common_mut()
        .peers
        .watch_handshakes(network.peers.detached());
    engine
        .common()
        .shared_options
        .replace(options.shared().into());
    let node = Node::new(engine, options.password.clone(), network);
    node.look(|engine| node.limit_memory(engine, options.max_memory));
    let clients = ports.serve(&node, options.access())?;
    if node.look(|engine| engine.members().is_empty()) {
        node.network.peers.expect_dial();
    }

    // The handlers are installed only now, so that a signal still kills a slow startup.
    let mut signals = shutdown::catch_signals()?;
    let (stop_accepting, stopped_accepting) = oneshot::channel::<()>();
    // The engine runs as a separate task, so that waking it does not poll the signals.
    let engine_task = spawn_local(run_engine(
        Rc::clone(&node),
        routing,
        reports,
        clients,
        stopped_accepting,
    ));
    let mut engine_task = pin!(async {
        let ended = engine_task.await;
        ended.unwrap_or_else(|panic| resume_unwind(panic.into_panic()))
    });

    // Run until there is a reason to shut down.
    tokio::select! {
        ended = &mut engine_task => ended?,
        name = signals.next() => info!("{name}: ending"),
        () = end_of_stdin => info!("the standard input is closed: shutting down"),
        () = node.removed() => {
            warn!(
                "this node was removed from its group: shutting down; to come back it has to join with an empty directory"
            );
            tokio::select! {
                ended = &mut engine_task => ended?,
                () = sleep(REMOVAL_GRACE_TIME) => {}
                name = signals.next() => info!("{name}"),
            }
        }
    }

    // Close the client port. The engine keeps running while the pending requests are answered.
    drop(stop_accepting);
    tokio::select! {
        ended = engine_task => ended?,
        () = shutdown::drain(&node) => {}
        () = shutdown::exit_at_next(&mut signals) => {}
    }
    Ok((node, signals))
}

/// Runs the engine until it fails, and accepts clients until `stopped` completes.
///
/// A new group first waits to be dialled by any earlier group that had its address. Meanwhile the
/// engine does not run, and clients wait in the listen backlog.
async fn run_engine(
    node: Rc<Node>,
    routing: Rc<Routing>,
    reports: UnboundedReceiver<Done>,
    clients: Port,
    stopped: oneshot::Receiver<()>,
) -> anyhow::Result<()> {
    node.network.wait_for_earlier_group().await;
    node.check_stop();
    spawn_local(Rc::clone(&routing).follow(Rc::clone(&node)));
    if let Some(access) = routing.forward.clone() {
        spawn_local(Reach::watch(Rc::clone(&node), access));
    }

    let shared = Rc::clone(&node);
    let accepting = clients.accept(move |stream, address, ticket| {
        connection::run(
            Rc::clone(&shared),
            Rc::clone(&routing),
            stream,
            address,
            Some(ticket),
        )
    });
    spawn_local(async {
        tokio::select! {
            biased;
            _ = stopped => {}
            () = accepting => {}
        }
    });

    spawn_local(Node::run_timers(Rc::clone(&node)));
    node.run(reports).await
}

impl Options {
    /// If the directory records a pending join, completes it.
    async fn finish_join(&self) -> anyhow::Result<()> {
        let Some(joining) = Joining::load(&self.directory)? else {
            return Ok(());
        };
        self.check(&joining.settings)?;
        let access = Access::of_node(&self.protection, self.password.clone())?;
        joining.join_at_start(&self.directory, &access).await
    }

    /// The options besides `--max-memory` that should be the same at all members.
    fn shared(&self) -> [(&'static str, String); 4] {
        let Timing {
            drift,
            election_timeout,
        } = self.timing;
        [
            (
                "--election-timeout",
                Duration::from(election_timeout).as_millis().to_string(),
            ),
            (
                "--forward",
                if self.forwards { "on" } else { "off" }.to_owned(),
            ),
            (
                "--lease-drift",
                drift.map_or("off".to_owned(), |drift| drift.to_string()),
            ),
            ("--sentinel-name", self.sentinel_name.clone()),
        ]
    }

    /// How the node reaches other members as a client.
    fn access(&self) -> Access {
        Access {
            password: self.password.clone(),
            // Filled in for each connection, because the certificates can be reloaded.
            tls: None,
            trust: self.protection.trust,
        }
    }

    /// Checks that the node exposes no port without the protection that its operator has chosen.
    pub(crate) fn check(&self, settings: &Settings) -> anyhow::Result<()> {
        let protection = &self.protection;
        settings.check(protection)?;
        protection.check_password(settings.listen, self.password.as_ref())?;
        if let Some(address) = self.metrics {
            protection.check("--metrics", address)?;
        }

        let exposed = [settings.listen, settings.peer_listen];
        let is_open = exposed.iter().any(|address| !address.ip().is_loopback());
        if protection.files.is_none() && is_open {
            warn!("connections from other machines are neither encrypted nor authenticated");
        }
        Ok(())
    }
}

/// The ports of a node.
struct Ports {
    clients: Port,
    clients_max: usize,
    peers: TcpListener,
    metrics: Option<Port>,
}

impl Ports {
    /// Binds the ports, and requires TLS on those for clients and metrics if `tls` is given.
    async fn open(
        options: &Options,
        settings: &Settings,
        tls: Option<&Tls>,
    ) -> anyhow::Result<Self> {
        let refusal = b"-ERR max number of clients reached\r\n";
        // A client whose requests are forwarded takes a second file, for its link to the leader.
        let clients_max = files::clients_max(OTHERS_MAX, 1 + usize::from(options.forwards))?;
        let mut clients = Port::open(settings.listen, "clients", clients_max, refusal).await?;
        let at = settings.peer_listen;
        let peers = node_io::net::tokio::listen(at).await;
        let peers = peers.with_context(|| format!("cannot listen at {at} for other nodes"))?;
        let mut metrics = match options.metrics {
            Some(at) => Some(Port::open(at, "metrics", http::CONNECTIONS_MAX, b"").await?),
            None => None,
        };

        if let Some(tls) = tls {
            clients = clients.secure(tls, connection::NO_TLS);
            metrics = metrics.map(|port| port.secure(tls, http::NO_TLS));
        }
        Ok(Self {
            clients,
            clients_max,
            peers,
            metrics,
        })
    }

    /// Starts the tasks for peers, other shards and metrics, and returns the port for clients.
    fn serve(self, node: &Rc<Node>, access: Access) -> anyhow::Result<Port> {
        let mut listener = Listener::new(&node.network.peers, self.peers)?;
        // Other shards connect to the peer port too. The listener diverts them by their first byte.
        shard::start(node, listener.divert());
        spawn_local(incoming::listen(Rc::clone(node), listener));
        if let Some(port) = self.metrics {
            let shared = Rc::clone(node);
            spawn_local(port.accept(move |stream, _, ticket| {
                http::run(Rc::clone(&shared), access.clone(), stream, ticket)
            }));
        }
        Ok(self.clients)
    }
}

/// Waits for the end of standard input, or for ever unless `is_watched`. A dedicated thread reads
/// the input, because a pending read would keep the runtime from shutting down.
///
/// The line `clock N` sets this process's wall clock N milliseconds ahead, which is how the fault
/// injection test `kv storm` makes clocks jump.
async fn end_of_stdin(is_watched: bool) {
    if !is_watched {
        return core::future::pending().await;
    }
    let (ended, end) = oneshot::channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let ahead = line.strip_prefix("clock ");
            if let Some(Ok(millis)) = ahead.map(str::parse) {
                set_wall_clock_ahead(millis);
            }
        }
        let _ = ended.send(());
    });
    let _ = end.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_not_shown() {
        let options = Options {
            directory: "n1".into(),
            window_len: 0,
            changes: Changes::default(),
            intent: None,
            peers: Vec::new(),
            password: Some(Password::new("open sesame")),
            protection: Protection::default(),
            timing: Timing::DEFAULT,
            max_memory: None,
            metrics: None,
            forwards: false,
            sentinel_name: String::new(),
            exits_with_stdin: false,
        };
        let shown = format!("{options:?} {options:#?}");
        assert!(shown.contains("Password"), "{shown}");
        assert!(!shown.contains("sesame"), "{shown}");
    }
}
