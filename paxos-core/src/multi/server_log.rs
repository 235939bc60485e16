//! The usual parameters of a Multi-Paxos log on a server.

use quorum::Majority;

use super::Multi;

/// The default length of the window of a [`ServerLog`], in slots.
pub const SERVER_WINDOW: usize = 4_096;

/// A [`Multi`] with majority quorums, whose window of commands `V` is in the memory `M`.
///
/// `M` is usually a `Vec<SlotVote<V>>`, which the caller names because this crate has no allocator.
/// For commands of varying length, such as a `Vec<u8>`, use [`HeapBytes`](crate::HeapBytes).
///
/// By default, every member's index must be below 8, and the window has [`SERVER_WINDOW`] slots.
/// The optional parameters `N` and `W` change that.
///
/// The [longest record](super::Recovered::RECORD_BYTES_MAX) holds the whole window, so its buffer
/// belongs on the heap too. With the command type below, it has about 16 MiB.
///
/// Such a node starts its next epoch with [`Multi::enter_in`] or
/// [`Recovered::enter_in_place`](super::Recovered::enter_in_place).
/// [`Multi::poll_frame_vectored`] and [`Write::record_vectored`](super::Write::record_vectored)
/// send and store long commands without a copy.
///
/// ```
/// use paxos_core::clocks::{Duration, Instant};
/// use paxos_core::multi::{Recovered, SERVER_WINDOW, ServerLog, Slot, SlotVote};
/// use paxos_core::quorum::{Member, MemberSet, systems::ReadWrite};
/// use paxos_core::{Config, Epoch, HeapBytes};
///
/// type Command = HeapBytes<Box<[u8]>, 4_096>;
/// type Node = ServerLog<Command, Vec<SlotVote<Command>>>;
///
/// let rule = ReadWrite::majority(MemberSet::first(1))?;
/// let (timeout, now) = (Duration::from_millis(50), Instant::ZERO);
/// let config = Config::new(Member::FIRST, Epoch::FIRST, rule, MemberSet::EMPTY, timeout)?;
/// let recovered = Recovered::blank_in(vec![SlotVote::EMPTY; SERVER_WINDOW])?;
/// let mut node = Node::restore(config, recovered, Slot::ZERO, 0, 42, now)?;
///
/// node.campaign(now);
/// while let Some(write) = node.poll_persist() {
///     // Append write.record(&mut buffer)? to the journal here.
///     let ticket = write.into_ticket();
///     node.handle_persisted(now, &ticket)?;
/// }
/// let bytes: Vec<u8> = b"set x 5".to_vec();
/// assert_eq!(node.propose(Command::new(&bytes)?)?, Slot::ZERO);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub type ServerLog<V, M, const N: usize = 8, const W: usize = SERVER_WINDOW> =
    Multi<V, Majority, Majority, N, W, M>;
