//! A lock-free view of role, term, leader and commit index, for threads and interrupt handlers.
//!
//! A node has one owner, so other threads and interrupt handlers cannot borrow it. A lock would let
//! a reader stall the node, or deadlock in an interrupt. One atomic per field would give torn
//! reads, and a Cortex-M0 has no 64-bit atomics. With a plain seqlock, a handler that interrupts
//! the writer would spin forever.
//!
//! So this is a seqlock with two copies (`seqcount_latch_t` in Linux). The writer fills the spare
//! copy, and then increments a counter to make it current. A reader loads the current copy, and
//! checks that the counter has not changed. A reader that interrupts the writer succeeds at once.
//! One on another core retries if a status was published during its loads.
//!
//! The orderings follow H.-J. Boehm, *Can Seqlocks Get Along With Programming Language Memory
//! Models?*, MSPC 2012. `tests/loom_status.rs` checks them.
//!
//! A cell takes 52 bytes. A write is 7 stores, and a read is at most [`ATTEMPTS`] attempts of 8
//! loads. Only fences and 32-bit loads and stores are used, no compare-and-swap. The counter wraps,
//! so a reader that stalls for an exact multiple of 2^32 writes could see a torn value.

#[cfg(quorate_loom)]
use loom::sync::atomic::{AtomicU32, Ordering, fence};

#[cfg(not(quorate_loom))]
use core::sync::atomic::{AtomicU32, Ordering, fence};

use quorum::NodeId;

use crate::raft::Status;
use crate::types::{LogIndex, Role, Term};

/// The maximum number of attempts per read.
#[cfg(not(quorate_loom))]
pub const ATTEMPTS: usize = 16;
/// The maximum number of attempts per read. Low, because each one multiplies loom's interleavings.
#[cfg(quorate_loom)]
pub const ATTEMPTS: usize = 2;

const WORDS: usize = 6;
type Words = [u32; WORDS];

/// A shared [`Status`] with one writer and any number of readers.
///
/// [`split`](StatusCell::split) returns the only writer, and a reader that can be copied. Until the
/// first [`publish`](StatusWriter::publish), readers see [`Status::default`].
///
/// ```
/// use raft_core::status::StatusCell;
/// use raft_core::{Role, Status};
///
/// let mut cell = StatusCell::new();
/// let (mut writer, reader) = cell.split();
/// std::thread::scope(|threads| {
///     threads.spawn(move || {
///         // After every input: writer.publish(&raft.status());
///         writer.publish(&Status { role: Role::Leader, ..Status::default() });
///     });
/// });
/// assert_eq!(reader.read().map(|status| status.role), Some(Role::Leader));
/// ```
///
/// The constructor is `const`, so a cell can be a static that is borrowed mutably once: in a
/// `static_cell::ConstStaticCell`, or as one of RTIC's `local` resources. On a server, use
/// `Box::leak`.
///
/// There cannot be two writers at once:
///
/// ```compile_fail
/// let mut cell = raft_core::status::StatusCell::new();
/// let (mut first, _) = cell.split();
/// let (mut second, _) = cell.split();
/// first.publish(&raft_core::Status::default());
/// second.publish(&raft_core::Status::default());
/// ```
#[derive(Debug)]
pub struct StatusCell {
    /// The number of publications. Its lowest bit selects the current copy.
    published: AtomicU32,
    copies: [[AtomicU32; WORDS]; 2],
}

impl StatusCell {
    /// A cell that holds [`Status::default`].
    #[cfg(not(quorate_loom))]
    pub const fn new() -> Self {
        StatusCell {
            published: AtomicU32::new(0),
            copies: [const { [const { AtomicU32::new(0) }; WORDS] }; 2],
        }
    }

    /// A cell that holds [`Status::default`].
    #[cfg(quorate_loom)]
    pub fn new() -> Self {
        let copy = || core::array::from_fn(|_| AtomicU32::new(0));
        StatusCell {
            published: AtomicU32::new(0),
            copies: [copy(), copy()],
        }
    }

    /// Returns the writer and a reader. A later split keeps the last published status.
    pub fn split(&mut self) -> (StatusWriter<'_>, StatusReader<'_>) {
        let cell = &*self;
        // There is only one writer, so it can cache the counter.
        let published = cell.published.load(Ordering::Relaxed);
        (StatusWriter { cell, published }, StatusReader { cell })
    }

    /// The copy that the publication with this sequence number writes.
    fn copy_for(&self, sequence: u32) -> &[AtomicU32; WORDS] {
        let [even, odd] = &self.copies;
        if sequence.is_multiple_of(2) {
            even
        } else {
            odd
        }
    }
}

impl Default for StatusCell {
    fn default() -> Self {
        StatusCell::new()
    }
}

/// The writing half of a [`StatusCell`]. It is not `Clone`, because there must be only one.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct StatusWriter<'c> {
    cell: &'c StatusCell,
    published: u32,
}

impl StatusWriter<'_> {
    /// Publishes `status` without waiting. Call it after every input to the node, or after a
    /// change.
    pub fn publish(&mut self, status: &Status) {
        self.published = self.published.wrapping_add(1);
        // A reader that sees any word stored below also sees the previous counter value, and so
        // detects that the copy it is reading is no longer current.
        fence(Ordering::Release);
        for (atomic, word) in self
            .cell
            .copy_for(self.published)
            .iter()
            .zip(to_words(status))
        {
            atomic.store(word, Ordering::Relaxed);
        }
        // A reader that sees this counter value also sees all words of its copy.
        let sequence = self.published;
        self.cell.published.store(sequence, Ordering::Release);
    }
}

/// The reading half of a [`StatusCell`]. Copy it freely.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct StatusReader<'c> {
    cell: &'c StatusCell,
}

impl StatusReader<'_> {
    /// A consistent copy of the status, never older than one that this thread has seen.
    ///
    /// Returns `None` if a new status was published during each of the [`ATTEMPTS`] attempts; keep
    /// the previous value then. That cannot happen in an interrupt handler on the writer's core.
    pub fn read(&self) -> Option<Status> {
        (0..ATTEMPTS).find_map(|_| self.try_read())
    }

    fn try_read(&self) -> Option<Status> {
        let sequence = self.cell.published.load(Ordering::Acquire);
        let mut words: Words = [0; WORDS];
        for (word, atomic) in words.iter_mut().zip(self.cell.copy_for(sequence)) {
            *word = atomic.load(Ordering::Relaxed);
        }
        // Pairs with the writer's fence: if any word is from a later write, so is the counter.
        fence(Ordering::Acquire);
        let is_current = self.cell.published.load(Ordering::Relaxed) == sequence;
        is_current.then(|| from_words(words))
    }
}

// The bits of the first word.
const ROLE_MASK: u32 = 3;
const HAS_LEADER: u32 = 4;
const IS_QUIET: u32 = 8;

fn to_words(status: &Status) -> Words {
    let role = match status.role {
        Role::Follower => 0,
        Role::PreCandidate => 1,
        Role::Candidate => 2,
        Role::Leader => 3,
    };
    let has_leader = if status.leader.is_some() {
        HAS_LEADER
    } else {
        0
    };
    let is_quiet = if status.is_quiet { IS_QUIET } else { 0 };
    let [leader_low, leader_high] = split_u64(status.leader.map_or(0, NodeId::value));
    let [commit_low, commit_high] = split_u64(status.commit.value());
    let term = status.term.value();
    [
        role | has_leader | is_quiet,
        term,
        leader_low,
        leader_high,
        commit_low,
        commit_high,
    ]
}

fn from_words(words: Words) -> Status {
    let [
        flags,
        term,
        leader_low,
        leader_high,
        commit_low,
        commit_high,
    ] = words;
    let role = match flags & ROLE_MASK {
        0 => Role::Follower,
        1 => Role::PreCandidate,
        2 => Role::Candidate,
        _ => Role::Leader,
    };
    let leader = NodeId::new(join_u64(leader_low, leader_high));
    Status {
        role,
        term: Term::new(term),
        leader: (flags & HAS_LEADER != 0).then_some(leader),
        commit: LogIndex::new(join_u64(commit_low, commit_high)),
        is_quiet: flags & IS_QUIET != 0,
    }
}

fn split_u64(value: u64) -> [u32; 2] {
    let [a, b, c, d, e, f, g, h] = value.to_le_bytes();
    [
        u32::from_le_bytes([a, b, c, d]),
        u32::from_le_bytes([e, f, g, h]),
    ]
}

fn join_u64(low: u32, high: u32) -> u64 {
    u64::from(low) | (u64::from(high) << 32)
}

#[cfg(feature = "defmt")]
impl defmt::Format for StatusCell {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "StatusCell({})", StatusReader { cell: self }.read());
    }
}

#[cfg(all(test, not(quorate_loom)))]
mod tests {
    use super::*;

    #[test]
    fn what_is_published_is_read() {
        let mut cell = StatusCell::new();
        let (mut writer, reader) = cell.split();
        assert_eq!(reader.read(), Some(Status::default()));
        for role in [
            Role::Follower,
            Role::PreCandidate,
            Role::Candidate,
            Role::Leader,
        ] {
            for value in [0, 1, u64::from(u32::MAX), 1 << 32, u64::MAX] {
                for leader in [None, Some(NodeId::new(value))] {
                    let (term, commit) = (Term::new(7), LogIndex::new(!value));
                    let status = Status {
                        role,
                        term,
                        leader,
                        commit,
                        is_quiet: value == 1,
                    };
                    writer.publish(&status);
                    assert_eq!(reader.read(), Some(status));
                }
            }
        }
    }

    /// The constructor must be usable for a static.
    const _: StatusCell = StatusCell::new();

    #[test]
    fn counter_wraps_around() {
        let mut cell = StatusCell::new();
        cell.published = AtomicU32::new(u32::MAX);
        let (mut writer, reader) = cell.split();
        for term in 1..5 {
            let status = Status {
                term: Term::new(term),
                ..Status::default()
            };
            writer.publish(&status);
            assert_eq!(reader.read(), Some(status));
        }
    }

    #[test]
    fn cell_has_its_documented_size() {
        assert_eq!(size_of::<StatusCell>(), 52);
    }
}
