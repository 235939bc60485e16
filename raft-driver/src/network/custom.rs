//! A transport that the application provides.
//!
//! ```text
//! frame:        tag u32 | the node's frame
//! announcement: the tag with all bits inverted | the sender's address
//! ```
//!
//! The tag is the 32-bit FNV-1a hash of the program's name, little endian. An announcement precedes
//! a frame at most once a second, so that a node that joins or has moved can be answered.

use std::boxed::Box;
use std::collections::BTreeMap;
use std::io::{self, Error, ErrorKind};
use std::string::String;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::vec::Vec;
use std::{fmt, format};

use node_io::Complaints;
use quorum::NodeId;

use super::inbound::Queue;
use super::lock;
use crate::book::{ADDRESS_BYTES_MAX, Book};

pub(crate) const TAG_BYTES: usize = 4;
/// A transport has to carry this much, so that every message without entries fits.
pub(crate) const FRAME_BYTES_MIN: usize = 1024;
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// The most nodes for which the time of the last announcement is kept.
const ANNOUNCED_MAX: usize = 256;

/// Carries frames between the nodes of a cluster, in place of the built-in TCP transport.
///
/// Frames may be lost, duplicated and reordered, but each one that arrives has to be complete,
/// unchanged and attributed to its true sender. All methods but `start` run on the node's thread
/// and must not block. The transport is dropped when the node stops.
///
/// # What it does not check
///
/// There is no handshake. Each frame carries a hash of the cluster's name, and frames with another
/// are dropped with a warning. Unlike the built-in transport, this one does not:
///
/// - authenticate or encrypt;
/// - notice that a frame was meant for another node;
/// - stop a second process that runs with a member's id;
/// - stop a node whose directory is an older copy, until the leader finds that entries are missing;
/// - stop a wiped node that is told to bootstrap while its cluster is still running.
pub trait Transport: Send + 'static {
    /// Begins to receive. Pass each frame that arrives to `inbox`, from any thread.
    ///
    /// # Errors
    ///
    /// Any error keeps the node from starting.
    fn start(&mut self, inbox: Inbox) -> io::Result<()>;

    /// Sends, queues or drops a frame. `address` is the text that the node `to` has announced or
    /// was listed with, if one is known. It means nothing to the cluster, and has at most 255
    /// bytes.
    fn send(&mut self, to: NodeId, address: Option<&str>, frame: &[u8]);

    /// A batch of frames is complete, so frames that `send` has queued should leave now.
    fn flush(&mut self) {}

    /// Whether the node should make no more frames for `to` for now. Call [`Inbox::wake`] when that
    /// changes.
    fn is_busy(&self, to: NodeId) -> bool {
        let _ = to;
        false
    }

    /// The longest frame that the transport carries, at least 1,024 bytes. It is read at the start,
    /// and all nodes have to agree. The default is 64 MiB.
    fn frame_bytes_max(&self) -> usize {
        64 << 20
    }
}

/// Where a [`Transport`] delivers the frames that arrive. It does nothing once the node has
/// stopped.
#[derive(Clone)]
pub struct Inbox(Arc<Shared>);

/// The state that the node shares with all clones of its [`Inbox`].
struct Shared {
    tag: u32,
    frame_bytes_max: usize,
    queue: Arc<Queue>,
    book: Arc<Mutex<Book>>,
    complaints: Complaints,
}

impl Inbox {
    /// Copies a frame for the node, and never waits for the node. The frame is dropped with a
    /// warning if 16 MiB are already waiting, or if it is not of this cluster.
    pub fn deliver(&self, from: NodeId, frame: &[u8]) {
        let shared = &*self.0;
        let tagged = frame.split_first_chunk::<TAG_BYTES>();
        // These texts name no sender, so that many senders cannot flood the log.
        let why = match tagged.map(|(tag, rest)| (u32::from_le_bytes(*tag), rest)) {
            Some((tag, rest)) if tag == shared.tag && rest.len() <= shared.frame_bytes_max => {
                return shared.queue.push(from, rest);
            }
            Some((tag, _)) if tag == shared.tag => {
                "a frame above this node's limit was dropped; give all nodes the same limits"
            }
            // An announcement of the sender's address.
            Some((tag, rest)) if tag == !shared.tag && rest.len() <= ADDRESS_BYTES_MAX => {
                if let Ok(address) = str::from_utf8(rest) {
                    lock(&shared.book).note(from, address.into());
                }
                return;
            }
            Some(_) | None => {
                "a frame of a cluster with another name, or a damaged one, was dropped; check the \
                 cluster name and the addresses of the transport"
            }
        };
        shared.complaints.report(Instant::now(), why);
    }

    /// Makes the node ask [`Transport::is_busy`] again.
    pub fn wake(&self) {
        self.0.queue.wake();
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Inbox {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Inbox {{ .. }}");
    }
}

/// The node's side of a [`Transport`].
pub(super) struct Custom {
    pub(super) transport: Box<dyn Transport>,
    shared: Arc<Shared>,
    /// This node's address.
    announce: String,
    /// When the address was last announced to each node.
    announced: BTreeMap<NodeId, Instant>,
    /// Reused buffers for the frame with its tag, and for the address that it is sent to.
    frame: Vec<u8>,
    address: String,
}

impl Custom {
    pub(super) fn start(
        mut transport: Box<dyn Transport>,
        program: &str,
        announce: String,
        frame_bytes_max: usize,
        book: Arc<Mutex<Book>>,
    ) -> io::Result<Self> {
        let carried = transport.frame_bytes_max();
        let invalid = |why| Err(Error::new(ErrorKind::InvalidInput, why));
        if carried < FRAME_BYTES_MIN {
            return invalid(format!(
                "the transport carries frames of {carried} bytes, and has to carry {FRAME_BYTES_MIN}"
            ));
        }
        if announce.len() > ADDRESS_BYTES_MAX {
            return invalid(format!(
                "the address {announce:?} is longer than {ADDRESS_BYTES_MAX} bytes; shorten it"
            ));
        }

        // The 32-bit FNV-1a hash.
        let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        let shared = Arc::new(Shared {
            tag: program.bytes().fold(0x811c_9dc5, step),
            frame_bytes_max: frame_bytes_max.min(carried - TAG_BYTES),
            queue: Arc::default(),
            book,
            complaints: Complaints::default(),
        });

        transport.start(Inbox(Arc::clone(&shared)))?;
        Ok(Custom {
            transport,
            shared,
            announce,
            announced: BTreeMap::new(),
            frame: Vec::new(),
            address: String::new(),
        })
    }

    pub(super) fn queue(&self) -> &Arc<Queue> {
        &self.shared.queue
    }

    /// Sends a frame, preceded by an announcement if one is due.
    pub(super) fn send(&mut self, to: NodeId, frame: &[u8]) {
        // The transport may deliver within `send`, which locks the book. So the address is copied,
        // and the lock is released first.
        let book = lock(&self.shared.book);
        let copied = book
            .address(to)
            .map(|address| self.address.clone_from(address));
        drop(book);

        let is_due = self.is_announcement_due(to);
        let tag = self.shared.tag;
        let announcement = is_due.then_some((!tag, self.announce.as_bytes()));
        for (tag, bytes) in announcement.into_iter().chain([(tag, frame)]) {
            self.frame.clear();
            self.frame.extend(tag.to_le_bytes());
            self.frame.extend_from_slice(bytes);
            let address = copied.map(|()| self.address.as_str());
            self.transport.send(to, address, &self.frame);
        }
    }

    /// Whether to announce this node's address to `to` now. If so, it counts as announced.
    fn is_announcement_due(&mut self, to: NodeId) -> bool {
        let now = Instant::now();
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) < ANNOUNCE_INTERVAL;
        if self.announce.is_empty() || self.announced.get(&to).is_some_and(is_recent) {
            return false;
        }

        if self.announced.len() >= ANNOUNCED_MAX {
            self.announced.clear();
        }
        self.announced.insert(to, now);
        true
    }
}

impl Drop for Custom {
    fn drop(&mut self) {
        self.shared.queue.close();
    }
}
