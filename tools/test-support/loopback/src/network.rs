//! Proxies between the nodes that inject partitions and delays.
//!
//! Each node announces an address of this program, which forwards what arrives there. A peer
//! connection of `node-io` carries messages one way and begins with the ids of both nodes, so each
//! direction of each pair can be blocked separately.
//!
//! Data on a blocked link is held back, and delivered late when the link reopens. Clients connect
//! to the nodes directly, so they still reach a leader that is partitioned from its group.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::proxy::{self, Fault, Proxy, Route};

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
#[derive(Clone, Copy, Debug)]
pub enum LinkFault {
    /// Messages are delayed.
    Slow,
    /// Messages are held back until the link reopens.
    Closed,
}

/// The links that have had a connection or a fault.
#[derive(Debug, Default)]
struct Links(Mutex<BTreeMap<Link, proxy::Link>>);

impl Links {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Link, proxy::Link>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, link: Link) -> proxy::Link {
        self.all().entry(link).or_default().clone()
    }
}

/// All directed links between the nodes.
#[derive(Debug)]
pub struct Network {
    links: Arc<Links>,
    proxies: Vec<Proxy>,
}

impl Network {
    /// Creates a network without faults, and returns it with each node's proxy address.
    ///
    /// # Errors
    /// No local port is free.
    pub fn between(nodes: &[(u64, SocketAddr)]) -> io::Result<(Self, Vec<SocketAddr>)> {
        let mut network = Self {
            links: Arc::default(),
            proxies: Vec::new(),
        };
        for &(id, node) in nodes {
            let links = Arc::clone(&network.links);
            let router = move |dialer: &TcpStream| route(dialer, id, node, &links);
            let proxy = Proxy::with_router((Ipv4Addr::LOCALHOST, 0).into(), router)?;
            network.proxies.push(proxy);
        }
        let addresses = network.proxies.iter().map(Proxy::address).collect();
        Ok((network, addresses))
    }

    /// Injects a fault into these links.
    pub fn inject(&self, links: impl IntoIterator<Item = Link>, fault: LinkFault) {
        let fault = match fault {
            LinkFault::Slow => Fault::Stall(SLOW_DELAY),
            LinkFault::Closed => Fault::Hold,
        };
        for link in links {
            self.links.get(link).set_fault(Some(fault));
        }
    }

    /// Heals all links.
    pub fn heal(&self) {
        for link in self.links.all().values() {
            link.set_fault(None);
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // The threads of a blocked link would wait for ever.
        self.heal();
    }
}

/// Chooses the links of a connection to the node with the id `to`, which listens at `target`.
fn route(dialer: &TcpStream, to: u64, target: SocketAddr, links: &Links) -> io::Result<Route> {
    // Only the peers within a group begin with the handshake. A connection from another shard
    // carries both requests and replies, so faults apply in either direction.
    let mut byte = [0];
    dialer.peek(&mut byte)?;
    if !HELLO_PREFIX.starts_with(&byte) {
        return Ok(Route {
            target,
            prefix: Vec::new(),
            inbound: links.get((OTHER_SHARDS, to)),
            outbound: links.get((to, OTHER_SHARDS)),
        });
    }

    let (from, prefix) = read_hello(dialer)?;
    let inbound = links.get((from, to));
    inbound.wait_while_held();
    // If the dialer gives up before the link opens, the node never sees the connection.
    dialer.set_nonblocking(true)?;
    match dialer.peek(&mut byte) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
        Ok(0) | Err(_) => return Err(io::ErrorKind::ConnectionAborted.into()),
        Ok(_) => {}
    }
    dialer.set_nonblocking(false)?;

    // Faults apply only from the dialer to the node, which is the direction of the messages.
    Ok(Route {
        target,
        prefix,
        inbound,
        outbound: proxy::Link::default(),
    })
}

/// Reads a peer handshake, and returns the id of its sender and all of its bytes.
fn read_hello(mut dialer: &TcpStream) -> io::Result<(u64, Vec<u8>)> {
    let mut prefix = [0; HELLO_PREFIX.len()];
    dialer.read_exact(&mut prefix)?;
    if prefix != HELLO_PREFIX {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut len = [0; 4];
    dialer.read_exact(&mut len)?;
    let len = u32::from_le_bytes(len);
    if len > HELLO_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; len as usize];
    dialer.read_exact(&mut body)?;

    // The sender's id follows the message kind, the length-prefixed program name, and the optional
    // cluster id.
    let skipped = 2 + usize::from(body.get(1).copied().unwrap_or(0)) + 9;
    let from = body.get(skipped..).and_then(<[u8]>::first_chunk);
    let from = u64::from_le_bytes(*from.ok_or(io::ErrorKind::InvalidData)?);
    Ok((from, [HELLO_PREFIX, &len.to_le_bytes(), &body].concat()))
}
