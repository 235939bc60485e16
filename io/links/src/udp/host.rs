//! The UDP link of a node with an operating system, over tokio.
//!
//! It uses the same datagrams as the link of a microcontroller, so both can be in one group: one
//! byte each for the ids of the sender and the receiver, and then the message.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::vec::Vec;

use quorum::NodeId;
use tokio::net::UdpSocket;

use super::DATAGRAM_BYTES_MAX;
use crate::addressed::{address, decode, encode};
use crate::link::deliver;
use crate::{ADDRESS_BYTES, Error, Link};

/// The receive buffer holds any UDP datagram, so that none is truncated unnoticed.
const RECEIVE_BYTES: usize = 1 << 16;

/// A [`Link`] over a tokio socket, for node ids up to 254.
///
/// It sends with [`node_io::net::send_datagram`], so a peer that is switched off does not hold up
/// the others.
pub struct Udp {
    socket: UdpSocket,
    /// This node's id, as it appears in datagrams.
    address: u8,
    peers: BTreeMap<NodeId, SocketAddr>,
    /// The buffer for the datagram that is being sent or received.
    datagram: Vec<u8>,
}

opaque!([] Udp, "Udp");

impl Udp {
    /// Creates the link of `node`, on a socket that is bound to the address which its peers know.
    ///
    /// # Errors
    ///
    /// [`Error::IdOutOfRange`].
    pub fn new(
        socket: UdpSocket,
        node: NodeId,
        peers: impl IntoIterator<Item = (NodeId, SocketAddr)>,
    ) -> Result<Self, Error<io::Error>> {
        // Refuse a peer whose id does not fit in one byte.
        let checked = |(peer, endpoint)| address(peer).map(|_| (peer, endpoint));
        Ok(Self {
            socket,
            address: address(node)?,
            peers: peers.into_iter().map(checked).collect::<Result<_, _>>()?,
            datagram: std::vec![0; RECEIVE_BYTES],
        })
    }
}

impl Link for Udp {
    type DriverError = io::Error;

    fn message_bytes_max(&self) -> usize {
        DATAGRAM_BYTES_MAX - ADDRESS_BYTES
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error<io::Error>> {
        let target = *self.peers.get(&to).ok_or(Error::UnknownPeer)?;
        let room = self.datagram.get_mut(..DATAGRAM_BYTES_MAX);
        let datagram = encode(self.address, to, message, room.unwrap_or_default())?;
        #[cfg(target_os = "linux")]
        if node_io::net::send_datagram(&self.socket, datagram, target).is_ok() {
            // That call never waits, so a loop of sends would starve the runtime's other tasks.
            tokio::task::yield_now().await;
            return Ok(());
        }
        let sent = self.socket.send_to(datagram, target).await;
        sent.map(|_| ()).map_err(Error::Driver)
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), Error<io::Error>> {
        loop {
            let len = match self.socket.recv_from(&mut self.datagram).await {
                Ok((len, _)) => len,
                // Windows reports here that an earlier datagram found no listener.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => continue,
                Err(error) => return Err(Error::Driver(error)),
            };
            let datagram = self.datagram.get(..len).unwrap_or_default();
            if let Some((from, message)) = decode(self.address, datagram) {
                return Ok((from, deliver(message, buffer)?));
            }
        }
    }
}
