//! The UDP link of a microcontroller, over embassy-net.
//!
//! # The problem
//!
//! smoltcp, the stack inside embassy-net, keeps a datagram at the head of its socket's queue until
//! ARP resolves its address. With one socket, a peer that is switched off blocks all others. The
//! stack also sends only one ARP request a second, for the first socket that wants one, so a dead
//! peer can keep the address of a live one from ever being resolved.
//!
//! # The idea
//!
//! Each peer has a socket of its own for sending. A peer whose queue does not drain is *stalled*.
//! Time is divided into *turns*, each of which belongs to one peer. The stalled peer whose turn it
//! is may use ARP, and the others are *suspended*, with their queues emptied. A datagram from a
//! peer ends its suspension at once.

use core::future::poll_fn;
use core::net::SocketAddrV4;
use core::pin::pin;
use core::task::{Context, Waker};

use clocks::{Duration, Instant};
use embassy_net::udp::{PacketMetadata, SendError, UdpSocket};
use embassy_net::{IpEndpoint, Stack};
use quorum::NodeId;

use super::DATAGRAM_BYTES_MAX;
use crate::addressed::{address, decode, encode};
use crate::link::deliver;
use crate::timer::until;
use crate::{ADDRESS_BYTES, EmbassyTimer, Error, Link, Timer};

/// `send` waits for room only in a queue that has moved within this time.
const ROOM_TIMEOUT: Duration = Duration::from_millis(20);
/// A queue that has not moved for this long is stalled. It is also the length of a turn, which has
/// to outlast two of smoltcp's pauses of one second: that of the stack and that of the socket.
const TURN: Duration = Duration::from_secs(3);

/// The memory of a [`Udp`] link: one queue for receiving, and one for sending to each of `PEERS`. A
/// queue holds `QUEUE` datagrams of `BYTES`, which include the [`ADDRESS_BYTES`].
pub struct Buffers<const PEERS: usize, const BYTES: usize, const QUEUE: usize> {
    incoming: Queue<BYTES, QUEUE>,
    outgoing: [Queue<BYTES, QUEUE>; PEERS],
}

opaque!(
    [const PEERS: usize, const BYTES: usize, const QUEUE: usize]
    Buffers<PEERS, BYTES, QUEUE>, "Buffers"
);

/// The memory for one direction of a socket.
struct Queue<const BYTES: usize, const QUEUE: usize> {
    metadata: [PacketMetadata; QUEUE],
    bytes: [[u8; BYTES]; QUEUE],
}

impl<const BYTES: usize, const QUEUE: usize> Queue<BYTES, QUEUE> {
    const EMPTY: Self = Self {
        metadata: [PacketMetadata::EMPTY; QUEUE],
        bytes: [[0; BYTES]; QUEUE],
    };
}

impl<const PEERS: usize, const BYTES: usize, const QUEUE: usize> Buffers<PEERS, BYTES, QUEUE> {
    /// Empty queues, for example for a `static`.
    #[must_use]
    pub const fn new() -> Self {
        const {
            assert!(
                BYTES > ADDRESS_BYTES && QUEUE > 0,
                "there is no room for a message"
            )
        };
        const {
            assert!(
                BYTES <= DATAGRAM_BYTES_MAX,
                "BYTES exceeds an Ethernet frame"
            )
        };
        Self {
            incoming: Queue::EMPTY,
            outgoing: [Queue::EMPTY; PEERS],
        }
    }
}

impl<const PEERS: usize, const BYTES: usize, const QUEUE: usize> Default
    for Buffers<PEERS, BYTES, QUEUE>
{
    fn default() -> Self {
        Self::new()
    }
}

/// A [`Link`] over embassy-net, for node ids up to 254.
pub struct Udp<'a, const PEERS: usize, const BYTES: usize> {
    /// The socket that receives from all peers.
    socket: UdpSocket<'a>,
    /// This node's id, as it appears in datagrams.
    address: u8,
    peers: [Option<Peer<'a>>; PEERS],
    /// The buffer for the datagram that is being sent or received.
    datagram: [u8; BYTES],
}

opaque!([const PEERS: usize, const BYTES: usize] Udp<'_, PEERS, BYTES>, "Udp");

/// A peer, with the socket that sends to it.
struct Peer<'a> {
    node: NodeId,
    endpoint: IpEndpoint,
    socket: UdpSocket<'a>,
    /// Since when datagrams have waited in the socket's queue without visible progress. `None` once
    /// the queue has drained or the peer was heard from.
    waiting_since: Option<Instant>,
    /// Whether the peer is stalled, and its queue was emptied outside its turn. Until its next
    /// turn, `send` returns [`Error::Busy`].
    is_suspended: bool,
    /// Whether it is the peer's turn. It may then keep its queue, and so use ARP, even if stalled.
    has_turn: bool,
}

impl<'a, const PEERS: usize, const BYTES: usize> Udp<'a, PEERS, BYTES> {
    /// Creates the link of `node`, which receives on `port`.
    ///
    /// It takes `PEERS + 1` sockets of the stack's `StackResources`. embassy-net panics if there
    /// are not enough.
    ///
    /// # Errors
    ///
    /// [`Error::IdOutOfRange`], or [`Error::Driver`] if a socket cannot be bound.
    pub fn new<const QUEUE: usize>(
        stack: Stack<'a>,
        buffers: &'a mut Buffers<PEERS, BYTES, QUEUE>,
        node: NodeId,
        port: u16,
        peers: [(NodeId, SocketAddrV4); PEERS],
    ) -> Result<Self, Error<SendError>> {
        // The main socket only receives, and each peer's socket only sends. So each gets buffers
        // for one direction.
        let Queue { metadata, bytes } = &mut buffers.incoming;
        let mut link = Self {
            socket: UdpSocket::new(stack, metadata, bytes.as_flattened_mut(), &mut [], &mut []),
            address: address(node)?,
            peers: [const { None }; PEERS],
            datagram: [0; BYTES],
        };
        bind(&mut link.socket, port)?;

        let entries = link.peers.iter_mut().zip(&mut buffers.outgoing);
        for ((entry, queue), (node, endpoint)) in entries.zip(peers) {
            // Refuse a peer whose id does not fit in an address.
            address(node)?;
            let metadata = &mut queue.metadata;
            let bytes = queue.bytes.as_flattened_mut();
            let mut socket = UdpSocket::new(stack, &mut [], &mut [], metadata, bytes);
            bind(&mut socket, 0)?;
            *entry = Some(Peer {
                node,
                endpoint: endpoint.into(),
                socket,
                waiting_since: None,
                is_suspended: false,
                has_turn: false,
            });
        }
        Ok(link)
    }

    /// Notes which queues have drained, and suspends each stalled peer unless it has the turn.
    fn sweep(&mut self, now: Instant) -> Result<(), Error<SendError>> {
        let turn = turn(now, PEERS as u64);
        for (index, peer) in (0..).zip(self.peers.iter_mut().flatten()) {
            peer.has_turn = turn == Some(index);
            let Some(since) = peer.waiting_since.filter(|_| !peer.is_suspended) else {
                continue;
            };
            if peer.is_flushed() {
                peer.waiting_since = None;
            } else if now.saturating_since(since) >= TURN && !peer.has_turn {
                peer.is_suspended = true;
                // Closing is the only way to empty a queue.
                peer.socket.close();
                bind(&mut peer.socket, 0)?;
            }
        }
        Ok(())
    }
}

impl Peer<'_> {
    /// Whether the socket's send queue is empty. It does not wait.
    fn is_flushed(&mut self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        pin!(self.socket.flush()).poll(&mut context).is_ready()
    }
}

/// Returns the index of the peer whose turn it is, or `None` if there are no peers.
///
/// Each peer has one turn in each round. The order varies between rounds, so that a sender with a
/// fixed period does not miss a peer's turn for ever.
fn turn(now: Instant, peers: u64) -> Option<u64> {
    let slot = now.as_micros() / TURN.as_micros();
    let round = slot.checked_div(peers)?;
    // A multiplicative hash of the round picks its first peer.
    let first = round.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    slot.wrapping_add(first).checked_rem(peers)
}

/// Binds a socket. Port 0 stands for any free port.
fn bind(socket: &mut UdpSocket<'_>, port: u16) -> Result<(), Error<SendError>> {
    let bound = socket.bind(port);
    bound.map_err(|_| Error::Driver(SendError::SocketNotBound))
}

impl<const PEERS: usize, const BYTES: usize> Link for Udp<'_, PEERS, BYTES> {
    type DriverError = SendError;

    fn message_bytes_max(&self) -> usize {
        BYTES - ADDRESS_BYTES
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error<SendError>> {
        let now = EmbassyTimer.now();
        self.sweep(now)?;

        let peer = self.peers.iter_mut().flatten().find(|peer| peer.node == to);
        let peer = peer.ok_or(Error::UnknownPeer)?;
        let datagram = encode(self.address, to, message, &mut self.datagram)?;

        if peer.is_suspended && !peer.has_turn {
            return Err(Error::Busy);
        }
        peer.is_suspended = false;

        // The timeout counts from the queue's last progress, not from this call. So a dead peer
        // delays its sender once, and not for every message.
        let since = *peer.waiting_since.get_or_insert(now);
        let mut was_full = false;
        let queued = poll_fn(|context| {
            let poll = peer.socket.poll_send_to(datagram, peer.endpoint, context);
            was_full |= poll.is_pending();
            poll
        });
        let queued = until(
            &mut EmbassyTimer,
            since.saturating_add(ROOM_TIMEOUT),
            queued,
        )
        .await;
        queued.ok_or(Error::Busy)?.map_err(Error::Driver)?;

        // A full queue that has accepted the datagram has made progress.
        if was_full {
            peer.waiting_since = Some(EmbassyTimer.now());
        }
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), Error<SendError>> {
        loop {
            let received = self.socket.recv_from(&mut self.datagram).await;
            let bytes_max = self.message_bytes_max();
            let (len, _) = received.map_err(|_| Error::TooLong { bytes_max })?;
            let datagram = self.datagram.get(..len).unwrap_or_default();
            let Some((from, message)) = decode(self.address, datagram) else {
                continue;
            };

            // The peer is alive, so sending to it need not wait for its turn.
            if let Some(peer) = self
                .peers
                .iter_mut()
                .flatten()
                .find(|peer| peer.node == from)
            {
                peer.waiting_since = None;
                peer.is_suspended = false;
            }
            return Ok((from, deliver(message, buffer)?));
        }
    }
}
