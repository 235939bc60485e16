//! Where this node dials other nodes' client ports and other shards, while lookups fail or lag.
//!
//! A follower may never have dialled the client port of a new leader. But it has a peer connection
//! to that node, whose pings prove which machine has the address right now.

use core::cell::RefCell;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Instant;

use node_io::net::tokio::{connect, resolve};
use node_io::net::{Addresses, Resolver};
use tokio::net::TcpStream;

use crate::base::endpoint::Endpoint;
use crate::io::access::Access;

/// The time for a dial to another shard. It is short, because the next member can be asked instead.
const SHARD_DIAL_TIME: Duration = Duration::from_millis(500);

/// The addresses at which other nodes were verified.
#[derive(Default)]
pub(crate) struct Routes {
    pub(crate) resolver: Resolver,
    /// The name and the address of each open peer connection that this node has dialled, by id.
    connected: RefCell<BTreeMap<u64, (Box<str>, SocketAddr)>>,
    /// The nodes of other shards whose latest dial took all of `SHARD_DIAL_TIME`.
    slow: RefCell<BTreeSet<String>>,
}

impl Routes {
    /// Records that the peer connection to `node` is open.
    pub(super) fn handle_connected(&self, node: u64, name: Box<str>, remote: SocketAddr) {
        self.connected.borrow_mut().insert(node, (name, remote));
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
        let (peer, mut address) = self.connected.borrow().get(&node)?.clone();
        let (host, port) = name.rsplit_once(':')?;
        address.set_port(port.parse().ok()?);
        (peer.rsplit_once(':')?.0 == host).then_some(address)
    }

    fn is_connected_at(&self, node: u64, address: SocketAddr) -> bool {
        let connected = self.connected.borrow();
        connected
            .get(&node)
            .is_some_and(|(_, remote)| remote.ip() == address.ip())
    }
}
