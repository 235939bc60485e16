//! A proxy between the nodes that injects partitions and delays.
//!
//! Each node announces an address of this program (`--peer-announce`), which forwards what arrives
//! there. A peer connection carries messages one way and begins with the ids of both nodes, so each
//! direction of each pair can be blocked separately. This needs no privileges or tools, and works
//! wherever the nodes do.
//!
//! Data on a blocked link is held back, and delivered late when the link reopens. Clients connect
//! to the nodes directly, so they still reach a leader that is partitioned from its group.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::select;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The start of `node-io`'s peer handshake: its magic bytes, its version and a filler. A test in kv
/// sends a real handshake through this proxy, so the two cannot drift apart.
const HELLO_PREFIX: &[u8] = b"node-io\n\x01\xff\xff\xff";
const HELLO_BYTES_MAX: u32 = 16 << 10;

/// The delay that a slow link adds to each chunk of data.
const SLOW_DELAY: Duration = Duration::from_millis(80);

/// A directed link: the ids of its sender and its receiver.
pub type Link = (u64, u64);

/// The id that represents all nodes of other shards in a [`Link`], on the connections that they
/// open.
pub const OTHER_SHARDS: u64 = 0;

/// A fault on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// Messages are delayed.
    Slow,
    /// Messages are held back until the link reopens.
    Closed,
}

/// The faulty links. A link without an entry is healthy.
type Faults = BTreeMap<Link, LinkFault>;

/// All directed links between the nodes.
#[derive(Debug)]
pub struct Network {
    faults: watch::Sender<Faults>,
    /// The proxy tasks, which are aborted when the network is dropped.
    _tasks: JoinSet<()>,
}

impl Network {
    /// Creates a network without faults, and returns it with each node's proxy address.
    ///
    /// # Errors
    /// No local port is free.
    pub async fn between(nodes: &[(u64, SocketAddr)]) -> io::Result<(Self, Vec<SocketAddr>)> {
        let faults = watch::Sender::default();
        let mut tasks = JoinSet::new();
        let mut addresses = Vec::new();
        for (id, node) in nodes {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            addresses.push(listener.local_addr()?);
            tasks.spawn(serve(listener, *id, *node, faults.subscribe()));
        }

        let network = Self {
            faults,
            _tasks: tasks,
        };
        Ok((network, addresses))
    }

    /// Injects a fault into these links.
    pub fn inject(&self, links: impl IntoIterator<Item = Link>, fault: LinkFault) {
        let links = links.into_iter().map(|link| (link, fault));
        self.faults.send_modify(|faults| faults.extend(links));
    }

    /// Heals all links.
    pub fn heal(&self) {
        self.faults.send_modify(Faults::clear);
    }
}

/// Runs the proxy for the node with the id `to`, which listens at `node`.
async fn serve(listener: TcpListener, to: u64, node: SocketAddr, faults: watch::Receiver<Faults>) {
    let mut connections = JoinSet::new();
    loop {
        select! {
            accepted = listener.accept() => match accepted {
                Ok((dialer, _)) => {
                    connections.spawn(forward(dialer, to, node, faults.clone()));
                }
                // The process may be out of file descriptors, so try again later.
                Err(_) => sleep(SLOW_DELAY).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Forwards one connection until either end closes it.
async fn forward(
    mut dialer: TcpStream,
    to: u64,
    node: SocketAddr,
    mut faults: watch::Receiver<Faults>,
) -> io::Result<()> {
    dialer.set_nodelay(true)?;

    // Only the peers within a group begin with the handshake.
    let mut byte = [0];
    dialer.peek(&mut byte).await?;
    if !HELLO_PREFIX.starts_with(&byte) {
        return forward_between_shards(dialer, to, node, faults).await;
    }

    let (from, hello) = read_hello(&mut dialer).await?;
    let link = (from, to);
    select! {
        () = wait_for_link(&mut faults, link) => {}
        // If the dialer gives up before the link opens, the node never sees the connection.
        _ = dialer.peek(&mut byte) => return Ok(()),
    }

    let mut node = TcpStream::connect(node).await?;
    node.set_nodelay(true)?;
    node.write_all(&hello).await?;

    // Faults apply only from the dialer to the node, which is the direction of the messages.
    let (from_dialer, mut to_dialer) = dialer.split();
    let (mut from_node, to_node) = node.split();
    select! {
        ended = relay(from_dialer, to_node, faults, link) => ended,
        ended = tokio::io::copy(&mut from_node, &mut to_dialer) => ended.map(drop),
    }
}

/// Forwards a connection from a node of another shard. It carries both requests and replies, so
/// faults apply in either direction.
async fn forward_between_shards(
    mut dialer: TcpStream,
    to: u64,
    node: SocketAddr,
    faults: watch::Receiver<Faults>,
) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    node.set_nodelay(true)?;

    let (from_dialer, to_dialer) = dialer.split();
    let (from_node, to_node) = node.split();
    select! {
        ended = relay(from_dialer, to_node, faults.clone(), (OTHER_SHARDS, to)) => ended,
        ended = relay(from_node, to_dialer, faults, (to, OTHER_SHARDS)) => ended,
    }
}

/// Copies one direction of a connection, subject to the faults of `link`.
async fn relay(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut faults: watch::Receiver<Faults>,
    link: Link,
) -> io::Result<()> {
    let mut bytes = vec![0; 64 * 1024];
    loop {
        let len = from.read(&mut bytes).await?;
        if len == 0 {
            return Ok(());
        }
        wait_for_link(&mut faults, link).await;
        to.write_all(&bytes[..len]).await?;
    }
}

/// Reads a peer handshake, and returns the id of its sender and all of its bytes.
async fn read_hello(dialer: &mut TcpStream) -> io::Result<(u64, Vec<u8>)> {
    let mut prefix = [0; HELLO_PREFIX.len()];
    dialer.read_exact(&mut prefix).await?;
    if prefix != HELLO_PREFIX {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let len = dialer.read_u32_le().await?;
    if len > HELLO_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; len as usize];
    dialer.read_exact(&mut body).await?;

    // The sender's id follows the message kind, the length-prefixed program name, and the optional
    // cluster id.
    let skipped = 2 + usize::from(body.get(1).copied().unwrap_or(0)) + 9;
    let from = body
        .get(skipped..)
        .unwrap_or_default()
        .read_u64_le()
        .await?;
    Ok((from, [HELLO_PREFIX, &len.to_le_bytes(), &body].concat()))
}

/// Waits for as long as the fault on `link`, if there is one, holds a message back.
async fn wait_for_link(faults: &mut watch::Receiver<Faults>, link: Link) {
    if faults.borrow().get(&link) == Some(&LinkFault::Slow) {
        sleep(SLOW_DELAY).await;
    }
    let is_open = |faults: &Faults| faults.get(&link) != Some(&LinkFault::Closed);
    // An error means that the network was dropped.
    let _ = faults.wait_for(is_open).await;
}
