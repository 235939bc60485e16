//! The process of a node: one thread with two ports.
//!
//! The journal is synced on that thread too. Requests that arrive meanwhile wait in the kernel and share the next sync.

use core::cell::RefCell;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use tokio::net::{TcpListener, TcpStream};
use tokio::select;
use tokio::sync::Notify;
use tokio::task::{spawn_local, yield_now};
use tokio::time::sleep;

use crate::client;
use crate::node::Node;
use crate::peers::{self, Refused};
use crate::roster::Id;

/// How often timers are looked at, and what peers have sent is synced.
const TICK: Duration = Duration::from_millis(50);

/// How a node is run.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The data directory. It is made if it is not there.
    #[arg(long, value_name = "DIRECTORY")]
    pub dir: PathBuf,
    /// A number from 1 to 16 that no other node of the mesh has ever had.
    #[arg(long, value_parser = id)]
    pub id: Id,
    /// Where to serve clients.
    #[arg(long, value_name = "ADDRESS")]
    pub listen: SocketAddr,
    /// Where to listen for other nodes.
    #[arg(long, value_name = "ADDRESS")]
    pub peer_listen: SocketAddr,
    /// Where other nodes reach this one, if not there.
    #[arg(long, value_name = "HOST:PORT")]
    pub peer_announce: Option<String>,
    /// The --peer-listen of any node of the mesh, for the first start.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Option<String>,
    /// Listen beyond loopback, without password or encryption.
    #[arg(long)]
    pub insecure: bool,
    /// End when standard input closes.
    #[arg(long, hide = true)]
    pub exit_with_stdin: bool,
}

fn id(text: &str) -> Result<Id, String> {
    Id::try_from(text.trim().parse().unwrap_or(0))
}

/// What all tasks of the process share.
#[derive(Debug)]
pub struct Server {
    /// Never borrowed across an `await`.
    pub node: RefCell<Node>,
    start: Instant,
    sync_wanted: Notify,
    sync_done: Notify,
}

impl Server {
    /// The time for the machines.
    pub fn now(&self) -> replication_core::Instant {
        replication_core::Instant::ZERO.saturating_add(self.start.elapsed().into())
    }

    /// Returns when all changes of this node so far are durable.
    pub async fn synced(&self) {
        if self.release() {
            self.sync_done.notified().await;
        }
    }

    /// Lets the node do what is due, and sends what comes of it.
    pub fn advance(&self) {
        self.node.borrow_mut().advance(self.now());
        self.release();
    }

    /// Lets frames go, or asks for the sync that they wait for, and says whether it did.
    fn release(&self) -> bool {
        let mut node = self.node.borrow_mut();
        match node.is_dirty() {
            true => self.sync_wanted.notify_one(),
            false => node.release(),
        }
        node.is_dirty()
    }

    async fn sync(&self) -> anyhow::Result<()> {
        loop {
            self.sync_wanted.notified().await;
            // All requests that have arrived share this sync.
            yield_now().await;
            self.node.borrow_mut().sync()?;
            self.sync_done.notify_waiters();
        }
    }

    async fn tick(self: &Rc<Self>) -> anyhow::Result<()> {
        let mut dialled = BTreeSet::from([self.node.borrow().id]);
        loop {
            for peer in self.node.borrow().roster.0.keys() {
                if dialled.insert(*peer) {
                    spawn_local(peers::dial(Rc::clone(self), *peer));
                }
            }
            self.advance();
            self.node.borrow_mut().tidy()?;
            sleep(TICK).await;
        }
    }

    /// A node that knows no other one serves no client before the mesh has accepted its id.
    async fn join(&self, contact: &str) -> anyhow::Result<()> {
        let mut has_complained = false;
        while self.node.borrow().roster.0.len() == 1 {
            match peers::greet(self, contact, None).await {
                Ok(Ok(_)) => break,
                Ok(Err(Refused(why))) => bail!("cannot join {contact}: {why}"),
                Err(why) if !has_complained => {
                    eprintln!("mesh: waiting for a node with --peer-listen {contact}: {why}")
                }
                Err(_) => sleep(4 * TICK).await,
            }
            has_complained = true;
        }
        Ok(())
    }
}

/// Runs a node on a `LocalSet`, until its disk fails. A kill at any moment loses nothing that it has acknowledged.
///
/// # Errors
/// It cannot start, or cannot write its journal.
pub async fn serve(options: Options) -> anyhow::Result<()> {
    let (clients, nodes) = (
        bind(options.listen, &options).await?,
        bind(options.peer_listen, &options).await?,
    );
    let is_reachable =
        options.peer_announce.is_some() || !options.peer_listen.ip().is_unspecified();
    ensure!(
        is_reachable,
        "say with --peer-announce where other nodes reach this one"
    );
    for address in options.peer_announce.iter().chain(&options.join) {
        let port = address
            .rsplit_once(':')
            .map(|(_, port)| port.parse::<u16>());
        ensure!(matches!(port, Some(Ok(_))), "{address} is not HOST:PORT");
    }
    let (client_address, peer_address) = (clients.local_addr()?, nodes.local_addr()?);
    let announced = options.peer_announce.unwrap_or(peer_address.to_string());
    let server = Rc::new(Server {
        node: RefCell::new(Node::open(&options.dir, options.id, &announced)?),
        start: Instant::now(),
        sync_wanted: Notify::new(),
        sync_done: Notify::new(),
    });
    if options.exit_with_stdin {
        std::thread::spawn(|| {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            std::process::exit(0);
        });
    }
    let serving = async {
        if let Some(contact) = options.join.filter(|it| *it != announced) {
            server.join(&contact).await?;
        }
        println!(
            "node {} serves clients at {client_address} and nodes at {peer_address}",
            options.id.number()
        );
        loop {
            let (server, stream) = (Rc::clone(&server), accept(&clients).await);
            spawn_local(async move { client::serve(&server, stream).await });
        }
    };
    let listening = async {
        loop {
            let (server, stream) = (Rc::clone(&server), accept(&nodes).await);
            spawn_local(async move { peers::receive(&server, stream).await });
        }
    };
    // A task of its own, because it is woken for every sync.
    let syncing = Rc::clone(&server);
    let syncing = spawn_local(async move { syncing.sync().await });
    select! {
        failed = syncing => failed?,
        failed = server.tick() => failed,
        failed = serving => failed,
        failed = listening => failed,
    }
}

async fn bind(address: SocketAddr, options: &Options) -> anyhow::Result<TcpListener> {
    ensure!(
        address.ip().is_loopback() || options.insecure,
        "{address} is open to others, and mesh has no password; add --insecure"
    );
    let listener = TcpListener::bind(address).await;
    listener.with_context(|| format!("cannot listen at {address}"))
}

async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) if stream.set_nodelay(true).is_ok() => return stream,
            // There may be room for another connection later.
            _ => sleep(TICK).await,
        }
    }
}
