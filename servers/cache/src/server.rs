//! A running node: its port, its tasks, and its end.

use core::net::SocketAddr;
use core::time::Duration;
use std::io;
use std::rc::Rc;

use anyhow::{Context, bail, ensure};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;
use tracing::{debug, warn};

use crate::connection;
use crate::members::{MEMORY_MAX, Members};
use crate::node::{Node, Settings, Twin};

/// The most connections, those of other nodes included.
pub const CONNECTIONS_MAX: usize = 4096;
const JOIN_TRIES: usize = 20;
const JOIN_INTERVAL: Duration = Duration::from_millis(500);

/// How to run a node.
#[derive(Clone, Debug)]
pub struct Options {
    /// How it is to be.
    pub settings: Settings,
    /// Where it listens for clients and for other nodes; port 0 is any that is free.
    pub listen: SocketAddr,
    /// A node whose acquaintances this one joins.
    pub join: Option<SocketAddr>,
    /// Nodes that are known from the beginning.
    pub nodes: Vec<(u16, SocketAddr)>,
    /// Whether other machines may reach it, although it asks nobody for a password.
    pub is_open: bool,
    /// End when the standard input is closed.
    pub exits_with_stdin: bool,
}

impl Options {
    fn check(&self) -> anyhow::Result<()> {
        ensure!(
            self.listen.ip().is_loopback() || self.is_open,
            "whoever reaches {} could read and change everything: use --insecure if the network is yours alone",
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
        let is_own = |(id, _): &(u16, SocketAddr)| *id == self.settings.id;
        ensure!(
            !self.nodes.iter().any(is_own),
            "--node names the other nodes"
        );
        Ok(())
    }
}

/// Runs a node until it is told to end.
///
/// # Errors
/// One line that says why it cannot run.
pub fn serve(options: &Options) -> anyhow::Result<()> {
    options.check()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    LocalSet::new().block_on(&runtime, async {
        let mut end = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        tokio::select! {
            ended = run(options) => ended,
            _ = end.recv() => Ok(()),
            _ = tokio::signal::ctrl_c() => Ok(()),
            () = input_ends(), if options.exits_with_stdin => Ok(()),
        }
    })
}

async fn input_ends() {
    let (end, ended) = oneshot::channel::<()>();
    // A thread of its own, for nobody waits for that when the process ends otherwise.
    std::thread::spawn(move || {
        // A read that fails is an end as well.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        drop(end);
    });
    let _ = ended.await;
}

async fn run(options: &Options) -> anyhow::Result<()> {
    let listener = TcpListener::bind(options.listen).await;
    let listener = listener.with_context(|| format!("cannot listen at {}", options.listen))?;
    let address = listener.local_addr()?;
    let settings = options.settings;
    let memory = u32::try_from(settings.memory >> 20)?;
    let mut members = Members::default();
    for (id, address) in &options.nodes {
        members.assume(*id, *address, memory);
    }
    members.declare(settings.id, address, memory, true);
    let node = Node::new(settings, members);
    if let Some(seed) = options.join {
        join(&node, seed).await?;
    }
    spawn_local(Rc::clone(&node).watch());
    println!("node {} serves {address}", settings.id);
    tokio::select! {
        ended = accept(&node, &listener) => ended,
        twin = node.displaced() => Err(twin.into()),
    }
}

/// Before anybody is served, or this node would answer for all keys as if it were alone.
async fn join(node: &Rc<Node>, seed: SocketAddr) -> anyhow::Result<()> {
    for _ in 0..JOIN_TRIES {
        match node.join(seed).await {
            Ok(()) => {
                // Now that it knows who holds what.
                node.begin_anew();
                return Ok(());
            }
            Err(error) if error.is::<Twin>() => return Err(error),
            Err(error) => warn!("{error}"),
        }
        sleep(JOIN_INTERVAL).await;
    }
    bail!("{seed} does not answer")
}

async fn accept(node: &Rc<Node>, listener: &TcpListener) -> anyhow::Result<()> {
    let places = Rc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut number = 0;
    loop {
        let place = Rc::clone(&places);
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of files, most likely: some will be closed.
                warn!("cannot take a connection: {error}");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        number += 1;
        let node = Rc::clone(node);
        spawn_local(async move {
            let Ok(_place) = place.try_acquire() else {
                return warn!("turned {peer} away: there are {CONNECTIONS_MAX} connections");
            };
            if let Err(error) = connection::run(node, stream, number).await {
                debug!("{peer}: {error}");
            }
        });
    }
}
