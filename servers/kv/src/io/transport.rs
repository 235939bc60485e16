//! Per-peer send queues and connection state. [`node_io::peer`] carries the frames.
//!
//! A node dials every member and sends only on connections that it dialled. A peer that is
//! disconnected or backed up is not [ready](Links::ready), and no messages are built for it. Its
//! pending work accumulates in the engine, so it is up to date when it is finally sent.
//!
//! On a [congested](Link::is_congested) link, votes and heartbeats overtake the other frames.

pub mod handshake;
pub mod released;

use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::task::{Poll, Waker};
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant as Clock;

use node_io::peer::{Contact, push_frame};
use quorum::NodeId;
use raft_core::{Identity, wire};
use tokio::sync::Notify;

use crate::base::version::Version;
use handshake::Hello;

/// The longest frame, without its length.
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;
/// With more than this unsent, a peer gets no more for now.
const QUEUED_BYTES_MAX: usize = 1024 * 1024;
/// A link with more than this on its way is congested. Less may only await its receipt.
const CONGESTED_BYTES: usize = 64 * 1024;
/// A step of a transfer counts as contact for this long.
const CONTACT_TIME: Duration = Duration::from_millis(400);
/// The time that a peer gets to store what a transfer has delivered.
const STORING_TIME: Duration = Duration::from_secs(1);

/// What is queued for one peer.
#[derive(Debug, Default)]
pub struct Link {
    pub(crate) queued: RefCell<Vec<u8>>,
    pub(crate) urgent: RefCell<Vec<u8>>,
    /// What the connection has taken from `queued`, and has not delivered yet.
    pub(crate) backlog: Cell<usize>,
    /// When a long transfer in either direction has last advanced, and one to the peer.
    advanced: Cell<Option<Clock>>,
    delivered: Cell<Option<Clock>>,
    congested: Cell<Option<Clock>>,
    /// How many connections the peer has to this node.
    pub(crate) incoming: Cell<usize>,
    pub(crate) is_connected: Cell<bool>,
    waker: RefCell<Option<Waker>>,
    /// The peer has dialled this node, so it is worth dialling at once.
    pub(crate) greeted: Notify,
    /// What the peer itself said when it connected last.
    hint: RefCell<Option<Hello>>,
    pub(crate) is_wanted: Cell<bool>,
    connections: Cell<u64>,
    connected: Cell<Option<Clock>>,
    failures: Cell<u64>,
    heard: Cell<Option<Clock>>,
    /// Up to which version the peer reads operations, by its own word on the latest connection.
    reads: Cell<Version>,
    /// And up to which version it reads frames of `raft-core`.
    pub(crate) reads_frames: Cell<u8>,
    /// And up to which version it reads the messages between Paxos nodes.
    pub(crate) reads_messages: Cell<u8>,
}

impl Link {
    /// Whether the peer can be sent to.
    pub fn is_connected(&self) -> bool {
        self.is_connected.get()
    }

    /// How long ago the latest connection to it was made.
    pub fn connected(&self) -> Option<Duration> {
        self.connected.get().map(|at| at.elapsed())
    }

    /// How many connections to it were made.
    pub fn connections(&self) -> u64 {
        self.connections.get()
    }

    /// How many attempts to connect to it failed.
    pub fn failures(&self) -> u64 {
        self.failures.get()
    }

    /// How many bytes wait to be sent.
    pub fn queued(&self) -> usize {
        self.queued.borrow().len()
    }

    /// How long ago the peer was heard.
    pub fn contact(&self) -> Option<Duration> {
        self.heard.get().map(|at| at.elapsed())
    }

    /// The latest version of operations that the peer supports. It is known only while connected,
    /// since the peer may restart with another release.
    pub fn reads(&self) -> Option<Version> {
        self.is_connected().then(|| self.reads.get())
    }

    /// A connection to the peer was made, which reads operations up to this version.
    pub fn connect(&self, reads: Version) {
        self.reads.set(reads);
        self.connections.set(self.connections.get() + 1);
        self.connected.set(Some(Clock::now()));
        self.is_connected.set(true);
    }

    /// An attempt to connect to the peer failed.
    pub fn fail(&self) {
        self.failures.set(self.failures.get() + 1);
    }

    /// The peer has just been heard.
    pub fn hear(&self) {
        self.heard.set(Some(Clock::now()));
    }

    /// A long transfer has advanced.
    pub fn note_contact(&self, contact: Contact) {
        let now = Some(Clock::now());
        match contact {
            Contact::Sending => self.heard.set(now),
            Contact::Receiving => self.delivered.set(now),
        }
        // A peer that can only receive is of no use to a leader.
        if self.incoming.get() > 0 {
            self.advanced.set(now);
        }
    }

    /// How long ago a transfer in either direction has advanced, if that was lately.
    pub fn advanced(&self) -> Option<Duration> {
        recent(&self.advanced, CONTACT_TIME)
    }

    /// Whether a frame that is queued now has to wait for much.
    pub fn is_congested(&self) -> bool {
        self.queued() + self.backlog.get() > CONGESTED_BYTES
    }

    /// Whether the link is congested, or the peer may still be storing what has congested it.
    pub fn was_congested(&self) -> bool {
        if self.is_congested() {
            self.congested.set(Some(Clock::now()));
        }
        recent(&self.congested, STORING_TIME).is_some()
    }

    /// Whether entries are in transit to the peer, or have just arrived. None are resent meanwhile.
    pub fn is_carrying(&self) -> bool {
        self.was_congested() || recent(&self.delivered, STORING_TIME).is_some()
    }

    /// The connection has ended, and what it had not delivered is lost.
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

    /// Whether the peer has to take something before it gets more.
    pub fn is_full(&self) -> bool {
        self.queued.borrow().len() >= QUEUED_BYTES_MAX
    }

    /// Whether the connection has to end, before anything more is sent on it.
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

    fn wake(&self) {
        if let Some(waker) = self.waker.borrow_mut().take() {
            waker.wake();
        }
    }

    /// Queues a frame of `raft-core`, unless it is of a version that the peer does not read. That can only be a greeting, which
    /// may get lost. The first release would report each one as a damaged frame.
    pub fn push_frame(&self, frame: &[u8]) {
        if wire::may_overtake(frame) {
            self.push_urgent(&[frame]);
        } else if wire::version(frame) <= Some(self.reads_frames.get()) {
            self.push_parts(&[frame]);
        }
    }

    /// Queues a short frame that overtakes the others if the link is congested.
    pub fn push_urgent(&self, parts: &[&[u8]]) {
        let queue = match self.is_congested() {
            true => &self.urgent,
            false => &self.queued,
        };
        push_frame(&mut queue.borrow_mut(), parts);
        self.wake();
    }

    /// Queues a frame that is made of these parts. Together they are not longer than a frame may be.
    pub fn push_parts(&self, parts: &[&[u8]]) {
        push_frame(&mut self.queued.borrow_mut(), parts);
        self.wake();
    }
}

/// The age of a step of a transfer. An old one is forgotten, so that idle links read no clock.
fn recent(step: &Cell<Option<Clock>>, age_max: Duration) -> Option<Duration> {
    let age = Some(step.get()?.elapsed()).filter(|age| *age < age_max);
    step.set(age.and(step.get()));
    age
}

/// The links to all peers.
#[derive(Debug, Default)]
pub struct Links {
    links: BTreeMap<NodeId, Rc<Link>>,
    expected: BTreeMap<NodeId, Box<str>>,
    /// That of the latest operation in the log.
    version: Version,
}

/// The limit on links to non-members: nodes that wait to join, or believe that they are members.
pub const STRANGERS_MAX: usize = 16;

impl Links {
    /// The link to a peer, if there is one.
    pub fn find(&self, peer: NodeId) -> Option<&Rc<Link>> {
        self.links.get(&peer)
    }

    /// Each peer with its link.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &Link)> {
        self.links.iter().map(|(peer, link)| (*peer, &**link))
    }

    /// Makes a link to a peer that has none; the caller starts its task.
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
    pub fn add_stranger(&mut self, peer: NodeId, members: usize) -> Option<Rc<Link>> {
        match self.links.len() < members + STRANGERS_MAX {
            true => self.add(peer),
            false => None,
        }
    }

    /// The latest known version of an operation in the log. Peers that lack it are not connected.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Disconnects the peers that lack this version, before the log's operations of it reach them.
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

    /// Notes what a peer says of itself.
    pub fn hint(&self, hello: &Hello) {
        if let Some(link) = self.links.get(&hello.from.node) {
            *link.hint.borrow_mut() = Some(hello.clone());
            link.hear();
            link.greeted.notify_waiters();
        }
    }

    /// Where a peer said that it listens.
    pub fn hinted(&self, peer: NodeId) -> Option<Box<str>> {
        let hint = self.links.get(&peer)?.hint.borrow();
        hint.as_ref().map(|hello| hello.peer.as_str().into())
    }

    /// Where a member wants to be reached by nodes and by clients, if it was told so by its operator.
    pub fn moved(&self, member: Identity) -> Option<(String, String)> {
        let hint = self.links.get(&member.node)?.hint.borrow();
        let hello = hint.as_ref()?;
        let is_moved = hello.from == member && hello.is_moved;
        is_moved.then(|| (hello.peer.clone(), hello.client.clone()))
    }

    /// Notes where the operator says that a peer is.
    pub fn expect(&mut self, peer: NodeId, at: &str) {
        self.expected.insert(peer, at.into());
    }

    /// Where the operator says that a peer is.
    pub fn expected(&self, peer: NodeId) -> Option<Box<str>> {
        self.expected.get(&peer).cloned()
    }

    /// Gives up the link to a peer that was removed.
    pub fn remove(&mut self, peer: NodeId) {
        if let Some(link) = self.links.remove(&peer) {
            link.is_wanted.set(false);
            link.wake();
        }
    }

    /// Collects the peers that are ready for messages.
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
    fn a_greeting_goes_only_to_a_peer_that_reads_it() {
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
    fn who_reads_less_than_the_log_has_is_cut_off_and_the_others_stay() {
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
        // A log does not become older.
        links.require(Version::FIRST);
        assert_eq!(links.version(), Version::TRIAL);
    }
}
