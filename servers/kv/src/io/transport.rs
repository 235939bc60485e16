//! Connections between the nodes: one in each direction that somebody has something to say.
//!
//! A node dials every member and keeps the connection; what the other has to say comes over the
//! connection that the other dials. So each connection carries frames one way, each node decides alone
//! where it sends, and no two nodes ever argue over which of two connections to keep.
//!
//! A connection begins with a [`handshake`], then frames follow, each behind its length (4 bytes, little
//! endian). A length above the limit is refused before anything is read for it. Whoever is not connected, or
//! has not taken what was sent, is not [ready](Links::ready), so that messages are not made for it at all:
//! what is due to it gathers in the machine and is newest when it leaves.

pub mod handshake;
pub mod lives;
pub mod speaking;

use core::cell::{Cell, RefCell};
use core::task::Waker;
use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::{Identity, wire};

use crate::base::version::Version;
use handshake::Hello;

/// The longest frame, without its length.
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of the length in front of each frame.
pub const LENGTH_BYTES: usize = 4;
/// The empty frame with which a dialer confirms that it goes on from the life that it was told.
pub const CONFIRMATION: [u8; LENGTH_BYTES] = [0; LENGTH_BYTES];
/// With more than this unsent, a peer gets no more for now.
pub(crate) const QUEUED_BYTES_MAX: usize = 1024 * 1024;

/// What is queued for one peer.
#[derive(Debug, Default)]
pub struct Link {
    pub(crate) queued: RefCell<Vec<u8>>,
    pub(crate) is_connected: Cell<bool>,
    pub(crate) waker: RefCell<Option<Waker>>,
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

    /// Up to which version the peer reads operations, while it is connected: it may come back as another program.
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

    fn is_ready(&self) -> bool {
        self.is_connected.get() && !self.is_full()
    }

    /// Whether the peer has to take something before it gets more.
    pub fn is_full(&self) -> bool {
        self.queued.borrow().len() >= QUEUED_BYTES_MAX
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.borrow_mut().take() {
            waker.wake();
        }
    }

    /// Queues a frame of `raft-core`, unless it is of a version that the peer does not read. That can only be a greeting, which
    /// may get lost. The first release would report each one as a damaged frame.
    pub fn push_frame(&self, frame: &[u8]) {
        if wire::version(frame) <= Some(self.reads_frames.get()) {
            self.push_parts(&[frame]);
        }
    }

    /// Queues a frame that is made of these parts. Together they are not longer than a frame may be.
    pub fn push_parts(&self, parts: &[&[u8]]) {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let mut queued = self.queued.borrow_mut();
        queued.extend_from_slice(&u32::try_from(len).unwrap_or(u32::MAX).to_le_bytes());
        parts.iter().for_each(|part| queued.extend_from_slice(part));
        drop(queued);
        self.wake();
    }
}

/// The links to all peers.
#[derive(Debug, Default)]
pub struct Links {
    links: BTreeMap<NodeId, Rc<Link>>,
    expected: BTreeMap<NodeId, Box<str>>,
    /// That of the latest operation in the log.
    version: Version,
}

/// Links to nodes that are no members: those who wait to be let in, or think that they are members.
pub const STRANGERS_MAX: usize = 16;

impl Links {
    /// The link to a peer, if there is one.
    pub fn find(&self, peer: NodeId) -> Option<&Rc<Link>> {
        self.links.get(&peer)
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

    /// As [`Links::add`] for a node that nobody here has heard of, unless there are too many of them.
    pub fn add_stranger(&mut self, peer: NodeId, members: usize) -> Option<Rc<Link>> {
        match self.links.len() < members + STRANGERS_MAX {
            true => self.add(peer),
            false => None,
        }
    }

    /// The latest version of an operation in the log, as far as known here: who reads less is not connected.
    pub fn version(&self) -> Version {
        self.version
    }

    /// The log has operations of this version, or will: who reads less is cut off before it is sent one.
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

    /// Ends the connection to a peer; the next one follows at once.
    pub fn reconnect(&self, peer: NodeId) {
        if let Some(link) = self.links.get(&peer) {
            link.is_connected.set(false);
            link.wake();
        }
    }

    /// Gives up the link to a peer that was removed.
    pub fn remove(&mut self, peer: NodeId) {
        if let Some(link) = self.links.remove(&peer) {
            link.is_wanted.set(false);
            link.wake();
        }
    }

    /// Collects who can be sent to now.
    pub fn ready(&self, out: &mut Vec<NodeId>) {
        out.clear();
        let ready = self.links.iter().filter(|(_, link)| link.is_ready());
        out.extend(ready.map(|(peer, _)| *peer));
    }
}

/// Splits the first whole frame off.
///
/// # Errors
/// It is longer than any frame.
pub fn split(bytes: &[u8]) -> io::Result<Option<(&[u8], &[u8])>> {
    let Some((length, rest)) = bytes.split_first_chunk::<LENGTH_BYTES>() else {
        return Ok(None);
    };
    Ok(rest.split_at_checked(check(*length)?))
}

pub(crate) fn check(length: [u8; LENGTH_BYTES]) -> io::Result<usize> {
    match usize::try_from(u32::from_le_bytes(length)) {
        Ok(len) if len <= FRAME_BYTES_MAX => Ok(len),
        _ => Err(io::Error::other("it sent a frame that is too long")),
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
