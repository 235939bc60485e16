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

/// How the peer handshake of `node-io` begins: its magic bytes, its version and a filler. A test in kv
/// sends a real handshake through this proxy, so the two cannot drift apart.
const HELLO_PREFIX: &[u8] = b"node-io\n\x01\xff\xff\xff";
const HELLO_BYTES_MAX: u32 = 16 << 10;

/// How long each piece takes on a slow way.
const SLOWNESS: Duration = Duration::from_millis(80);

/// A directed link: the ids of its sender and its receiver.
pub type Way = (u64, u64);

/// Stands in a [`Way`] for all nodes of other shards, on the connections that they open.
pub const OTHER_SHARDS: u64 = 0;

/// How a link treats messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage {
    /// They are delayed.
    Slow,
    /// They are held back until the link reopens.
    Closed,
}

/// The ways that are not as they should be.
type Troubles = BTreeMap<Way, Passage>;

/// All directed links between the nodes.
#[derive(Debug)]
pub struct Network {
    troubles: watch::Sender<Troubles>,
    /// Ends with this.
    _tasks: JoinSet<()>,
}

impl Network {
    /// Creates a network without faults, and returns it with each node's proxy address.
    ///
    /// # Errors
    /// There is no port left.
    pub async fn between(nodes: &[(u64, SocketAddr)]) -> io::Result<(Self, Vec<SocketAddr>)> {
        let troubles = watch::Sender::default();
        let (mut tasks, mut addresses) = (JoinSet::new(), Vec::new());
        for (id, node) in nodes {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            addresses.push(listener.local_addr()?);
            tasks.spawn(serve(listener, *id, *node, troubles.subscribe()));
        }
        let network = Self {
            troubles,
            _tasks: tasks,
        };
        Ok((network, addresses))
    }

    /// Injects a fault into these links.
    pub fn trouble(&self, ways: impl IntoIterator<Item = Way>, passage: Passage) {
        let ways = ways.into_iter().map(|way| (way, passage));
        self.troubles.send_modify(|troubles| troubles.extend(ways));
    }

    /// Heals all links.
    pub fn mend(&self) {
        self.troubles.send_modify(Troubles::clear);
    }
}

/// Passes on what arrives for one node.
async fn serve(
    listener: TcpListener,
    to: u64,
    node: SocketAddr,
    troubles: watch::Receiver<Troubles>,
) {
    let mut connections = JoinSet::new();
    loop {
        select! {
            accepted = listener.accept() => match accepted {
                Ok((dialer, _)) => {
                    connections.spawn(carry(dialer, to, node, troubles.clone()));
                }
                // There may be room for it later.
                Err(_) => sleep(SLOWNESS).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Passes on what one connection brings, until either end closes it.
async fn carry(
    mut dialer: TcpStream,
    to: u64,
    node: SocketAddr,
    mut troubles: watch::Receiver<Troubles>,
) -> io::Result<()> {
    dialer.set_nodelay(true)?;
    let mut byte = [0];
    dialer.peek(&mut byte).await?;
    if !HELLO_PREFIX.starts_with(&byte) {
        return carry_between_shards(dialer, to, node, troubles).await;
    }
    let (from, hello) = read_hello(&mut dialer).await?;
    let way = (from, to);
    select! {
        () = pass(&mut troubles, way) => {}
        // A dialer that gives up before the way is open was never there.
        _ = dialer.peek(&mut byte) => return Ok(()),
    }
    let mut node = TcpStream::connect(node).await?;
    node.set_nodelay(true)?;
    node.write_all(&hello).await?;
    let (from_dialer, mut to_dialer) = dialer.split();
    let (mut from_node, to_node) = node.split();
    select! {
        ended = relay(from_dialer, to_node, troubles, way) => ended,
        ended = tokio::io::copy(&mut from_node, &mut to_dialer) => ended.map(drop),
    }
}

/// Such a connection carries requests and replies, and either direction can be closed.
async fn carry_between_shards(
    mut dialer: TcpStream,
    to: u64,
    node: SocketAddr,
    troubles: watch::Receiver<Troubles>,
) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    node.set_nodelay(true)?;
    let ((from_dialer, to_dialer), (from_node, to_node)) = (dialer.split(), node.split());
    select! {
        ended = relay(from_dialer, to_node, troubles.clone(), (OTHER_SHARDS, to)) => ended,
        ended = relay(from_node, to_dialer, troubles, (to, OTHER_SHARDS)) => ended,
    }
}

async fn relay(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut troubles: watch::Receiver<Troubles>,
    way: Way,
) -> io::Result<()> {
    let mut bytes = vec![0; 64 * 1024];
    loop {
        let len = from.read(&mut bytes).await?;
        if len == 0 {
            return Ok(());
        }
        pass(&mut troubles, way).await;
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
    // The kind of message, the program's name behind its length, and the optional cluster id.
    let skipped = 2 + usize::from(body.get(1).copied().unwrap_or(0)) + 9;
    let from = body
        .get(skipped..)
        .unwrap_or_default()
        .read_u64_le()
        .await?;
    Ok((from, [HELLO_PREFIX, &len.to_le_bytes(), &body].concat()))
}

/// Takes as long as a message does that goes this way.
async fn pass(troubles: &mut watch::Receiver<Troubles>, way: Way) {
    if troubles.borrow().get(&way) == Some(&Passage::Slow) {
        sleep(SLOWNESS).await;
    }
    let is_open = |troubles: &Troubles| troubles.get(&way) != Some(&Passage::Closed);
    // An error means that the network was dropped.
    let _ = troubles.wait_for(is_open).await;
}
