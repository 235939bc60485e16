//! Where this node dials other nodes' client ports and other shards, while lookups fail or lag.
//!
//! A follower may never have dialled the client port of a new leader. But it has a peer connection
//! to that node, whose pings prove which machine has the address right now.

use core::cell::RefCell;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use node_io::net::tokio::{connect, resolve};
use node_io::net::{Addresses, Resolver};
use tokio::net::TcpStream;

use crate::base::endpoint::Endpoint;
use crate::base::watch::Instant;
use crate::io::access::Access;
use crate::io::transport::Link;

/// The time for a dial to another shard. It is short, because the next member can be asked instead.
const SHARD_DIAL_TIME: Duration = Duration::from_millis(500);

/// How often `confirm` looks whether the peer was heard.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(10);

/// An open peer connection that this node has dialled.
#[derive(Debug)]
pub(super) struct Connected {
    pub(super) name: Box<str>,
    pub(super) remote: SocketAddr,
    pub(super) link: Rc<Link>,
}

/// The addresses at which other nodes were verified.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    pub(crate) resolver: Resolver,
    /// By the peer's id.
    connected: RefCell<BTreeMap<u64, Connected>>,
    /// The nodes of other shards whose latest dial took all of `SHARD_DIAL_TIME`.
    slow: RefCell<BTreeSet<String>>,
}

impl Routes {
    /// Records that the peer connection to `node` is open.
    pub(super) fn handle_connected(&self, node: u64, connection: Connected) {
        self.connected.borrow_mut().insert(node, connection);
    }

    /// Records that the peer connection to `node` has ended.
    pub(super) fn handle_disconnected(&self, node: u64) {
        self.connected.borrow_mut().remove(&node);
    }

    /// The addresses of `client`, the client port of `node`, that `access` may be used with.
    pub(crate) async fn client_port(
        &self,
        node: u64,
        client: &Endpoint,
        access: &Access,
    ) -> io::Result<Addresses> {
        let name = client.as_str();
        if let Some(address) = self.beside_peer_port(node, name) {
            self.resolver.remember(name, address);
        }
        loop {
            match resolve(&self.resolver, name).await? {
                // `AUTH` precedes the check of the node's id, so a stranger would get the password.
                Addresses::Remembered(address)
                    if access.has_bare_password() && !self.is_connected_at(node, address) =>
                {
                    self.resolver.forget(name, address);
                }
                found => return Ok(found),
            }
        }
    }

    /// Waits for proof that `node` still had the IP address of `address` at the time of this call.
    /// An open peer connection is none by itself, because it outlasts its peer by a timeout.
    pub(crate) async fn confirm(&self, node: u64, address: SocketAddr) -> anyhow::Result<()> {
        let began = Instant::now();
        while self.is_connected_at(node, address) {
            let waited = began.elapsed();
            let silence = self.connected.borrow()[&node].link.contact();
            if silence.is_some_and(|silence| silence < waited) {
                return Ok(());
            }
            tokio::time::sleep(CONFIRM_INTERVAL).await;
        }
        anyhow::bail!("its name has no address now, and it may have left {address}")
    }

    /// Connects to the peer port of a node of another shard. A slow node gets twice the time.
    pub(crate) async fn dial_shard(&self, name: &str) -> io::Result<TcpStream> {
        let found = resolve(&self.resolver, name).await?;
        let factor = if self.slow.borrow().contains(name) {
            2
        } else {
            1
        };
        let began = Instant::now();
        let connected = connect(found.as_slice(), factor * SHARD_DIAL_TIME).await;
        if began.elapsed() >= SHARD_DIAL_TIME {
            self.slow.borrow_mut().insert(name.to_owned());
        } else {
            self.slow.borrow_mut().remove(name);
        }
        connected
    }

    /// The address of `name`, if the open peer connection to `node` has the same host name.
    fn beside_peer_port(&self, node: u64, name: &str) -> Option<SocketAddr> {
        let connected = self.connected.borrow();
        let peer = connected.get(&node)?;
        let mut address = peer.remote;
        let (host, port) = name.rsplit_once(':')?;
        address.set_port(port.parse().ok()?);
        (peer.name.rsplit_once(':')?.0 == host).then_some(address)
    }

    fn is_connected_at(&self, node: u64, address: SocketAddr) -> bool {
        let connected = self.connected.borrow();
        connected
            .get(&node)
            .is_some_and(|peer| peer.remote.ip() == address.ip())
    }
}
