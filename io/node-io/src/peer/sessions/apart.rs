//! The methods of `Sessions` that an application's own transport needs, and UDP does not.
//!
//! On such a transport, frames travel *apart*: they bypass the session's `Connection`, which
//! carries only the handshake and the pings. Each frame has a short *mark* that ties it to its
//! session. So a frame is not copied, and can be as long as without a session.
//!
//! Such a transport also carries the probes with which a restored cluster looks for rivals, and may
//! know that a peer is down.

use std::time::Instant;

use quorum::NodeId;

use super::{FRAMES, HELLO, Port, Session, Sessions};
use crate::peer::wire::LENGTH_BYTES;
use crate::peer::{Connection, Greeting, Phase};

impl<Remote> Session<Remote> {
    /// Sends a frame outside the connection, if the connection is still open.
    pub(super) fn send_apart(
        &mut self,
        now: Instant,
        port: &mut impl Port<Remote = Remote>,
        frame: &[u8],
    ) {
        // This checks the connection, and tells the peer if this node's cluster has changed.
        self.connection.send(now, &mut Vec::new());
        self.flush(port, FRAMES);
        if self.connection.phase() == Phase::Open {
            port.send_apart(&self.remote, self.number, frame);
        }
    }

    /// Whether `node` is at the other end of this session.
    fn is_with(&self, node: NodeId) -> bool {
        self.connection.peer().map(Greeting::node) == Some(node)
    }
}

impl<P: Port> Sessions<P> {
    /// When to call [`handle_timeout`](Self::handle_timeout). The members may change meanwhile, so
    /// call it after each input too.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let accepted = self.incoming.values();
        let accepted = accepted.map(|session| session.connection.poll_timeout());
        let dialled = self.outgoing.values().map(|outgoing| {
            let session = outgoing.session.as_ref();
            session.map_or(outgoing.next_dial, |open| open.connection.poll_timeout())
        });
        Some(accepted.chain(dialled).min()?.max(self.next_sweep))
    }

    /// Whether a frame that has travelled apart may be delivered. `is_marked` says whether the
    /// frame has the mark of the session with a given number.
    pub fn accepts_apart(
        &mut self,
        now: Instant,
        from: NodeId,
        is_marked: impl Fn(u64) -> bool,
    ) -> bool {
        let mut sessions = self.incoming.values_mut();
        let found = sessions.find(|session| is_marked(session.number) && session.is_with(from));
        let Some(session) = found else {
            // The session may have timed out only because its pings waited behind this frame.
            let timed_out = self.timed_out.get(&from).copied();
            return timed_out.is_some_and(is_marked) && self.peers.stop().is_none();
        };
        // Feed the connection an empty frame in place of the real one, so that its checks run.
        session.connection.handle_input(now, &[0; LENGTH_BYTES]);
        session.connection.poll_frames(now).is_some()
    }

    /// Dials a node again if its handshake waits at another address than the one that it announces.
    pub fn redirect(&mut self, node: NodeId, announced: &P::Remote) {
        if let Some(outgoing) = self.outgoing.get_mut(&node) {
            outgoing.session.take_if(|session| {
                session.connection.phase() == Phase::Handshake && session.remote != *announced
            });
        }
    }

    /// Frees the id of a node whose process has ended, so that its next process need not wait.
    pub fn handle_peer_down(&mut self, node: NodeId) {
        self.incoming.retain(|_, session| !session.is_with(node));
    }

    /// Begins a round of [probes](Connection::probe), and gives up the previous one. Call it each
    /// second. `remote_at` makes a destination of an address.
    pub fn probe(&mut self, now: Instant, remote_at: impl Fn(String) -> P::Remote) {
        self.probes.clear();
        let addresses = self.peers.state().addresses_to_probe();
        for address in addresses {
            let remote = remote_at(address);
            self.last_number = self.last_number.wrapping_add(1);
            let connection = Connection::probe(now, &self.peers, P::shown(&remote));
            let mut session = Session::new(self.last_number, remote, connection);
            session.send_greeting(&mut self.port, HELLO);
            self.probes.push(session);
        }
    }
}
