//! Per-peer send queues and connection state. [`node_io::peer`] carries the frames.
//!
//! A node dials every member and sends only on connections that it dialled. A peer that is
//! disconnected or backed up is not [ready](Links::ready), and no messages are built for it. The
//! pending work accumulates in the engine, so messages are up to date when they are finally sent.
//!
//! On a [congested](Link::is_congested) link, votes and heartbeats overtake the other frames. A
//! *long transfer* is a frame or backlog that takes a while to arrive; its progress counts as a
//! sign of life, so that a slow link causes no election.
//!
//! The replication engine fills the queues, and one task per peer (in `run::node`) drains them. In
//! the [handshake], each node states which versions it *reads*, that is, can decode.

pub mod handshake;

use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::task::{Poll, Waker};
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use node_io::peer::{Contact, push_frame};
use quorum::NodeId;
use raft_core::{Identity, wire};
use tokio::sync::Notify;

use crate::base::version::Version;
use crate::base::watch::Instant;
use handshake::Hello;

/// The longest frame, not counting its length prefix.
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;
/// A link is full when this many bytes are queued.
const QUEUED_BYTES_MAX: usize = 1024 * 1024;
/// A link with more undelivered bytes than this is congested. A smaller amount may have arrived
/// already, and only be waiting for the peer's acknowledgement.
const CONGESTED_BYTES: usize = 64 * 1024;
/// Progress of a long transfer counts as a sign of life for this long.
const CONTACT_TIME: Duration = Duration::from_millis(400);
/// The time that a peer gets to store the entries that a long transfer has delivered.
const STORING_TIME: Duration = Duration::from_secs(1);

/// The send queues and connection state for one peer. The engine shares it with the task that sends
/// to the peer.
#[derive(Debug, Default)]
pub struct Link {
    /// Frames that the connection has not taken yet, with their length prefixes.
    pub(crate) queued: RefCell<Vec<u8>>,
    /// Frames that overtake those in `queued` and in the connection's backlog.
    pub(crate) urgent: RefCell<Vec<u8>>,
    /// The number of bytes that the connection has taken from `queued`, and has not delivered yet.
    pub(crate) backlog: Cell<usize>,
    /// When a long transfer in either direction last advanced.
    advanced: Cell<Option<Instant>>,
    /// When a long transfer to the peer last advanced.
    delivered: Cell<Option<Instant>>,
    /// When `was_congested` last found the link congested.
    congested: Cell<Option<Instant>>,
    /// How many connections the peer has to this node.
    pub(crate) incoming: Cell<usize>,
    pub(crate) is_connected: Cell<bool>,
    /// Wakes the sending task.
    waker: RefCell<Option<Waker>>,
    /// Notified when the peer has dialled this node. The peer is then up, and can be dialled at
    /// once.
    pub(crate) greeted: Notify,
    /// The hello of the peer's latest connection to this node. Its addresses are a hint for
    /// dialling the peer.
    hint: RefCell<Option<Hello>>,
    /// Cleared when the link is removed, which ends its task.
    pub(crate) is_wanted: Cell<bool>,
    /// How many connections to the peer were made.
    connections: Cell<u64>,
    /// When the latest connection to the peer was made.
    connected: Cell<Option<Instant>>,
    /// How many attempts to connect to the peer failed.
    failures: Cell<u64>,
    /// When data from the peer last arrived.
    heard: Cell<Option<Instant>>,
    /// The latest version of operations that the peer reads, as it stated in the latest handshake.
    reads: Cell<Version>,
    /// The latest version of `raft-core`'s frames that the peer reads.
    pub(crate) reads_frames: Cell<u8>,
}

impl Link {
    /// Whether the peer can be sent to.
    pub fn is_connected(&self) -> bool {
        self.is_connected.get()
    }

    /// How long ago the latest connection to the peer was made.
    pub fn connected(&self) -> Option<Duration> {
        self.connected.get().map(|at| at.elapsed())
    }

    /// How many connections to the peer were made.
    pub fn connections(&self) -> u64 {
        self.connections.get()
    }

    /// How many attempts to connect to the peer failed.
    pub fn failures(&self) -> u64 {
        self.failures.get()
    }

    /// How many bytes wait to be sent.
    pub fn queued(&self) -> usize {
        self.queued.borrow().len()
    }

    /// How long ago data from the peer last arrived.
    pub fn contact(&self) -> Option<Duration> {
        self.heard.get().map(|at| at.elapsed())
    }

    /// The latest version of operations that the peer supports. It is known only while connected,
    /// since the peer may restart with another release.
    pub fn reads(&self) -> Option<Version> {
        self.is_connected().then(|| self.reads.get())
    }

    /// Records a new connection to the peer, which reads operations up to version `reads`.
    pub fn connect(&self, reads: Version) {
        self.reads.set(reads);
        self.connections.set(self.connections.get() + 1);
        self.connected.set(Some(Instant::now()));
        self.is_connected.set(true);
    }

    /// Records a failed attempt to connect.
    pub fn fail(&self) {
        self.failures.set(self.failures.get() + 1);
    }

    /// Records that data from the peer has just arrived.
    pub fn note_received(&self) {
        self.heard.set(Some(Instant::now()));
    }

    /// Records that a long transfer from or to the peer has advanced.
    pub fn note_contact(&self, contact: Contact) {
        let now = Some(Instant::now());
        match contact {
            // The variants describe the peer: it is sending to this node, or receiving from it.
            Contact::Sending => self.heard.set(now),
            Contact::Receiving => self.delivered.set(now),
        }

        // A peer without a connection to this node cannot respond, so it must not keep a leader
        // from stepping down.
        if self.incoming.get() > 0 {
            self.advanced.set(now);
        }
    }

    /// How long ago a long transfer in either direction advanced, if that was recent.
    pub fn advanced(&self) -> Option<Duration> {
        recent(&self.advanced, CONTACT_TIME)
    }

    /// Whether a frame that is queued now would wait behind a large backlog.
    pub fn is_congested(&self) -> bool {
        self.queued() + self.backlog.get() > CONGESTED_BYTES
    }

    /// Whether the link is congested, or was so recently that the peer may still be storing the
    /// backlog.
    pub fn was_congested(&self) -> bool {
        if self.is_congested() {
            self.congested.set(Some(Instant::now()));
        }
        recent(&self.congested, STORING_TIME).is_some()
    }

    /// Whether entries are in transit to the peer, or have just arrived. The engine resends nothing
    /// meanwhile.
    pub fn is_carrying(&self) -> bool {
        self.was_congested() || recent(&self.delivered, STORING_TIME).is_some()
    }

    /// Records that the connection has ended, and drops the undelivered frames.
    pub(crate) fn disconnect(&self) {
        self.is_connected.set(false);
        self.queued.borrow_mut().clear();
        self.urgent.borrow_mut().clear();
        self.backlog.set(0);
        self.delivered.set(None);
        self.congested.set(None);
    }

    /// Whether the peer is connected, and has room for more.
    pub fn is_ready(&self) -> bool {
        self.is_connected.get() && !self.is_full()
    }

    /// Whether the queue must drain before more messages are built for the peer.
    pub fn is_full(&self) -> bool {
        self.queued.borrow().len() >= QUEUED_BYTES_MAX
    }

    /// Whether the connection must be closed before anything more is sent on it.
    pub(crate) fn is_cut_off(&self) -> bool {
        !self.is_wanted.get() || !self.is_connected()
    }

    /// Waits for a condition on the queue or on the connection. Only the sending task may wait.
    pub(crate) async fn until(&self, is_met: impl Fn(&Self) -> bool) {
        poll_fn(|context| {
            if is_met(self) {
                return Poll::Ready(());
            }
            *self.waker.borrow_mut() = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Wakes the sending task, if it waits in `until`.
    fn wake(&self) {
        if let Some(waker) = self.waker.borrow_mut().take() {
            waker.wake();
        }
    }

    /// Queues a frame of `raft-core`, unless the peer does not read its version.
    pub fn push_frame(&self, frame: &[u8]) {
        if wire::may_overtake(frame) {
            self.push_urgent(&[frame]);
        } else if wire::version(frame) <= Some(self.reads_frames.get()) {
            self.push_parts(&[frame]);
        }
    }

    /// Queues a short frame that overtakes the others if the link is congested.
    pub fn push_urgent(&self, parts: &[&[u8]]) {
        let queue = if self.is_congested() {
            &self.urgent
        } else {
            &self.queued
        };
        push_frame(&mut queue.borrow_mut(), parts);
        self.wake();
    }

    /// Queues one frame that consists of these parts. Their total length must not exceed
    /// [`FRAME_BYTES_MAX`].
    pub fn push_parts(&self, parts: &[&[u8]]) {
        push_frame(&mut self.queued.borrow_mut(), parts);
        self.wake();
    }
}

/// Returns the time since `event`, if that is below `age_max`. An older event is cleared, so that
/// idle links do not read the clock.
fn recent(event: &Cell<Option<Instant>>, age_max: Duration) -> Option<Duration> {
    let age = event.get()?.elapsed();
    if age >= age_max {
        event.set(None);
        return None;
    }
    Some(age)
}

/// The links to all peers.
#[derive(Debug, Default)]
pub struct Links {
    links: BTreeMap<NodeId, Rc<Link>>,
    /// The peer addresses that the operator has given.
    expected: BTreeMap<NodeId, Box<str>>,
    /// The latest known version of an operation in the log.
    version: Version,
}

/// The limit on links to non-members: nodes that wait to join, or believe that they are members.
pub const NON_MEMBERS_MAX: usize = 16;

impl Links {
    /// The link to a peer, if there is one.
    pub fn find(&self, peer: NodeId) -> Option<&Rc<Link>> {
        self.links.get(&peer)
    }

    /// The link to a peer, if the peer can be sent to.
    pub fn connected(&self, peer: NodeId) -> Option<&Rc<Link>> {
        self.find(peer).filter(|link| link.is_connected())
    }

    /// Whether a peer can be sent to.
    pub fn is_connected(&self, peer: NodeId) -> bool {
        self.connected(peer).is_some()
    }

    /// Each peer with its link.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &Link)> {
        self.links.iter().map(|(peer, link)| (*peer, &**link))
    }

    /// Creates a link to a peer, or returns `None` if it has one. The caller starts the link's
    /// task.
    pub fn add(&mut self, peer: NodeId) -> Option<Rc<Link>> {
        if self.links.contains_key(&peer) {
            return None;
        }
        let link = Rc::new(Link::default());
        link.is_wanted.set(true);
        self.links.insert(peer, Rc::clone(&link));
        Some(link)
    }

    /// As [`Links::add`] for an unknown node, unless there are too many links to non-members.
    pub fn add_non_member(&mut self, peer: NodeId, members: usize) -> Option<Rc<Link>> {
        if self.links.len() < members + NON_MEMBERS_MAX {
            self.add(peer)
        } else {
            None
        }
    }

    /// The latest known version of an operation in the log. Peers that cannot read that version are
    /// kept disconnected.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Notes that the log has operations of this version, and disconnects the peers that cannot
    /// read them before any are sent.
    pub fn require(&mut self, version: Version) {
        if version <= self.version {
            return;
        }

        self.version = version;
        let reads_less = |link: &&Rc<Link>| link.reads().is_some_and(|reads| reads < version);
        for link in self.links.values().filter(reads_less) {
            link.is_connected.set(false);
            link.wake();
        }
    }

    /// Records the hello of a peer that has connected to this node.
    pub fn hint(&self, hello: &Hello) {
        if let Some(link) = self.links.get(&hello.from.node) {
            *link.hint.borrow_mut() = Some(hello.clone());
            link.note_received();
            link.greeted.notify_waiters();
        }
    }

    /// The peer address in a peer's latest hello.
    pub fn hinted(&self, peer: NodeId) -> Option<Box<str>> {
        let hint = self.links.get(&peer)?.hint.borrow();
        hint.as_ref().map(|hello| hello.peer.as_str().into())
    }

    /// A member's new peer and client addresses, if its hello says that its operator has changed
    /// them.
    pub fn moved(&self, member: Identity) -> Option<(String, String)> {
        let hint = self.links.get(&member.node)?.hint.borrow();
        let hello = hint.as_ref()?;
        let is_moved = hello.from == member && hello.is_moved;
        is_moved.then(|| (hello.peer.clone(), hello.client.clone()))
    }

    /// Records the address that the operator has given for a peer.
    pub fn expect(&mut self, peer: NodeId, at: &str) {
        self.expected.insert(peer, at.into());
    }

    /// The address that the operator has given for a peer.
    pub fn expected(&self, peer: NodeId) -> Option<Box<str>> {
        self.expected.get(&peer).cloned()
    }

    /// Drops the link to a removed peer, which ends the link's task.
    pub fn remove(&mut self, peer: NodeId) {
        if let Some(link) = self.links.remove(&peer) {
            link.is_wanted.set(false);
            link.wake();
        }
    }

    /// Replaces the contents of `out` with the peers that are ready for messages.
    pub fn ready(&self, out: &mut Vec<NodeId>) {
        out.clear();
        let ready = self.links.iter().filter(|(_, link)| link.is_ready());
        out.extend(ready.map(|(peer, _)| *peer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_goes_only_to_a_peer_that_reads_its_version() {
        // The high four bits of a frame's first byte are its version. The queue adds a length of
        // four bytes.
        let queued = |version| {
            let link = Link::default();
            link.reads_frames.set(version);
            link.push_frame(&[0x21]);
            link.push_frame(&[0x11]);
            link.queued.take()
        };
        assert_eq!(queued(1), [1, 0, 0, 0, 0x11]);
        assert_eq!(queued(2), [1, 0, 0, 0, 0x21, 1, 0, 0, 0, 0x11]);
    }

    #[test]
    fn only_peers_that_cannot_read_the_log_are_disconnected() {
        let mut links = Links::default();
        let [older, newer] = [1, 2].map(|node| links.add(NodeId::new(node)).unwrap());
        assert_eq!(older.reads(), None, "nobody knows as what it comes back");
        older.connect(Version::FIRST);
        newer.connect(Version::TRIAL);
        links.require(Version::FIRST);
        assert_eq!(older.reads(), Some(Version::FIRST));
        links.require(Version::TRIAL);
        assert_eq!((older.reads(), newer.reads()), (None, Some(Version::TRIAL)));
        let mut ready = Vec::new();
        links.ready(&mut ready);
        assert_eq!(ready, [NodeId::new(2)]);

        // The log's version never decreases.
        links.require(Version::FIRST);
        assert_eq!(links.version(), Version::TRIAL);
    }
}
