//! The network of the processes and their clients: the UDP transport of `node-io`, whose handshake
//! rejects non-members, other runs, and a second process with a member's number.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::sync::{Arc, Mutex};

use anyhow::Context;
use node_io::peer::udp::Transport;
use node_io::peer::{Greeting, Handler, History, Peers, Settings, Stop};
use node_io::{ClusterId, Identity, NodeId};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;

use crate::packet::{Packet, write};
use crate::process::MEMBERS;

/// The processes have the ids below [`MEMBERS`], and clients the others below this.
const NODES_MAX: u64 = 64;
/// More frames than this are dropped while a process waits for its store.
const INBOX_FRAMES_MAX: usize = 1024;

/// What is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Frame {
    /// A packet, and the version that its sender had stored. A client has version 0.
    Packet(u64, Packet),
    /// A starting process asks for the latest of its versions that the receiver has seen.
    Ask,
    /// The answer.
    Seen(u64),
}

/// Where each node listens. A node without an address is cut off. Clones share the addresses.
#[derive(Clone, Debug, Default)]
pub struct Addresses(Arc<Mutex<BTreeMap<u64, Option<SocketAddr>>>>);

impl Addresses {
    /// Sets or removes the address of a node.
    pub fn set(&self, node: u64, address: Option<SocketAddr>) {
        self.0.lock().unwrap().insert(node, address);
    }

    fn find(&self, node: u64) -> Option<SocketAddr> {
        *self.0.lock().unwrap().get(&node)?
    }
}

/// One node's end of the network.
#[derive(Debug)]
pub struct Link {
    /// Where it listens.
    pub address: SocketAddr,
    addresses: Addresses,
    peers: Peers,
    transport: Transport,
    inbox: Receiver<(u64, Frame)>,
}

impl Link {
    /// Listens on a free port of the loopback interface.
    ///
    /// # Errors
    /// The system gives no socket or no thread.
    pub fn open(cluster: ClusterId, node: u64, addresses: Addresses) -> anyhow::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen")?;
        let address = socket.local_addr()?;
        let mut identity = Identity::new("bank", NodeId::new(node))?;
        identity.cluster = Some(cluster);
        let mut settings = Settings::new(&address.to_string());
        settings.timeout = Duration::from_secs(1);
        // There is no directory for a history. The versions in the frames do its job.
        let peers = Peers::new(identity, settings, History::default(), node_io::random()?)?;
        let (frames, inbox) = channel(INBOX_FRAMES_MAX);
        let receiver = Inbox {
            cluster,
            addresses: addresses.clone(),
            frames,
        };
        Ok(Self {
            address,
            addresses,
            transport: Transport::start(&peers, socket, |_| receiver)?,
            peers,
            inbox,
        })
    }

    /// Sends a frame, which may be lost, duplicated or late.
    pub fn send(&self, to: u64, frame: &Frame) {
        if self.addresses.find(to).is_some() {
            self.transport.sender().send(NodeId::new(to), &write(frame));
        }
    }

    /// Waits at most this long for a frame, and returns all that have arrived, with their senders.
    ///
    /// # Errors
    /// Another process has this node's id.
    pub async fn receive(&mut self, wait: Duration) -> anyhow::Result<Vec<(u64, Frame)>> {
        let mut frames = Vec::new();
        // After a timeout there are none.
        let _ = timeout(wait, self.inbox.recv_many(&mut frames, INBOX_FRAMES_MAX)).await;
        match self.peers.stop() {
            Some(stop) => anyhow::bail!("{stop}"),
            None => Ok(frames),
        }
    }
}

struct Inbox {
    cluster: ClusterId,
    addresses: Addresses,
    frames: Sender<(u64, Frame)>,
}

impl Handler for Inbox {
    fn address(&mut self, node: NodeId) -> Option<String> {
        Some(self.addresses.find(node.value())?.to_string())
    }

    fn handle_hello(&mut self, peer: &Greeting, remote: SocketAddr) -> Result<(), String> {
        let node = peer.node().value();
        if peer.identity.cluster != Some(self.cluster) || node >= NODES_MAX {
            return Err("it is neither a process nor a client of this run".into());
        }
        if node >= MEMBERS as u64 {
            self.addresses.set(node, Some(remote));
        }
        Ok(())
    }

    fn handle_frame(&mut self, from: NodeId, frame: &[u8]) {
        if self.addresses.find(from.value()).is_some()
            && let Ok(frame) = postcard::from_bytes(frame)
        {
            // What is dropped is sent again.
            let _ = self.frames.try_send((from.value(), frame));
        }
    }

    /// [`Link::receive`] reports it.
    fn handle_stop(&mut self, _: Stop) {}
}
