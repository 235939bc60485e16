//! Anti-entropy by range-based set reconciliation: finds the keys in which two sorted stores
//! differ, with traffic that depends on the difference rather than on their size.
//!
//! # The problem
//!
//! Two replicas hold 100,000 keys, and a few differ. Sending all keys costs megabytes. A Merkle
//! tree costs memory and work at every write, and only finds the leaves that differ. And a
//! constrained link cannot carry large messages at all.
//!
//! # The idea
//!
//! One side sends the [`Summary`] of a range of keys. If the other side has the same summary, the
//! range is done. Otherwise it splits the range and sends the summaries of the parts, or lists the
//! keys if they are few `[Meyer23]`. Summaries are computed from the caller's own [`Store`] when
//! they are needed, so nothing is kept between two exchanges.
//!
//! The initiator runs a [`Session`], which reports each differing key once, in order. Its requests
//! are called *questions*. Values are compared by their *digest*, a 64-bit hash. The responder
//! calls [`answer()`] and has no state. The caller transfers the values, by sending or fetching
//! each reported key.
//!
//! ```
//! use replication_core::reconcile::{Range, Session, Side, Step, answer, digest};
//! use replication_core::{Duration, Instant};
//!
//! // Keys in rising order, each with a hash of its value.
//! let [red, green, yellow] = ["red", "green", "yellow"].map(|it| digest(it.as_bytes()));
//! let here = [("apple", green), ("cherry", red), ("plum", red)];
//! let there = [("apple", green), ("banana", yellow), ("cherry", yellow), ("plum", red)];
//!
//! // Keys of up to 16 bytes, frames of up to 64.
//! let mut session = Session::<16, 32>::new(Range::ALL, 42, Duration::from_millis(200));
//! let (mut question, mut reply, mut found) = ([0; 64], [0; 64], Vec::new());
//! while let Some(step) = session.poll_step(Instant::ZERO, &here[..], &mut question)? {
//!     match step {
//!         Step::Ask(frame) => session.handle_frame(answer::<16, _>(&there[..], frame, &mut reply)?)?,
//!         Step::Differs(key, side) => found.push((key.to_vec(), side)),
//!     }
//! }
//! assert!(session.is_done());
//! assert_eq!(found, [(b"banana".into(), Side::OnlyThere), (b"cherry".into(), Side::Both)]);
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # Bounds
//!
//! A frame fits the buffer that the caller offers, from [`Session::FRAME_MIN`] bytes up. Use one
//! size on both sides. One question is in flight at a time. A call reads each key of the store at
//! most three times, and searches it for each range. To keep calls short on a large store, give
//! each session a part of the keys, or keep a [`Tree`].
//!
//! Both stores may change meanwhile. The result is exact for every key that neither side changes
//! during the session; the next session finds the others.
//!
//! # Deviations
//!
//! The paper splits until a range is small. Here a summary is two sums, whose differences identify
//! the key if only one in a range differs. That ends the search several levels earlier.
//!
//! # What this does not do
//!
//! Only digests are compared. A version number is a sound digest only if the key has one writer
//! whose storage is never rolled back: two replicas that each raise 4 to 5 look equal for good.
//!
//! A deleted key looks like one that never arrived, and would be copied back. Keep a tombstone with
//! its own digest, such as an empty CRDT. Summaries resist accidents, with a chance near 2^-64 to
//! miss a difference. They do not resist an attacker that chooses keys. Frames have no checksum and
//! no sender: the transport provides both.

mod answer;
mod frame;
mod key;
mod scan;
mod session;
mod store;
mod summary;
mod tree;

use core::fmt;

pub use answer::answer;
pub use frame::is_question;
pub use key::{Key, Range};
pub use session::{Session, Step};
pub use store::{Indexed, Store};
pub use summary::{Summary, digest};
pub use tree::Tree;

/// Which store has a key that differs, as the initiator sees it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Side {
    /// The peer lacks the key.
    OnlyHere,
    /// This store lacks the key.
    OnlyThere,
    /// Both stores have the key, with different digests.
    Both,
}

/// The bytes are not a frame of the expected kind, or they hold a key longer than `KEY`. The peer
/// or the transport is at fault. Drop the frame; nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Malformed;

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the frame is damaged, of the wrong kind, or for longer keys; drop it")
    }
}

impl core::error::Error for Malformed {}

/// Why a step or an answer failed. Nothing is lost, and a session continues once the cause is
/// fixed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
// A word-sized tag lets results be copied without a call of `memcpy`.
#[repr(u32)]
pub enum Error<E> {
    /// The store could not be read. Try again.
    Store(E),
    /// The store has a key of more than `KEY` bytes. Use a larger `KEY` on both sides.
    KeyTooLong,
    /// The store gave its keys out of order, or one of them twice. Sort them by their bytes. Only
    /// keys that are read in a row are checked.
    Unsorted,
    /// The caller's buffer is shorter than [`Session::FRAME_MIN`].
    BufferTooSmall,
    /// The question is [`Malformed`]. Drop it.
    Malformed,
}

impl<E: fmt::Display> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Store(error) => return write!(f, "the store could not be read: {error}"),
            Self::KeyTooLong => "the store has a key longer than KEY; use a larger KEY",
            Self::Unsorted => "the keys of the store are not in rising order; sort them by bytes",
            Self::BufferTooSmall => "the buffer is too small for a frame; offer FRAME_MIN bytes",
            Self::Malformed => return Malformed.fmt(f),
        })
    }
}

impl<E: fmt::Debug + fmt::Display> core::error::Error for Error<E> {}
