//! The messages between members. A driver that passes frames needs none of these types.
//!
//! Every message carries the group id and the sender's incarnation and term. The node can build a
//! vote or an acknowledgement only from durable state.
//!
//! Messages do not name the receiver's incarnation. A request meant for an earlier incarnation is
//! harmless: the reply carries the new one, and counts only if the configuration lists it.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* is the fixed-size buffer that holds the uncompacted log.
//! - A *witness* is a voter that stores no payloads, and *hollow* means without them.
//! - To *quiesce* is to stop the heartbeats of an idle group.
//! - A node gets a new *incarnation* whenever it starts with empty storage.

use crate::durable::Durable;
use crate::entry::Entries;
use crate::types::{EntryId, GroupId, HardState, Identity, Incarnation, LogIndex, Snapshot, Term};

pub use crate::hollow::{HollowEntries, HollowIter, HollowRun};
pub use crate::types::Round;

/// A Raft message. It borrows from the sender's log window or from a received frame.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Message<'a> {
    /// The group it belongs to.
    pub group: GroupId,
    /// The sender's incarnation.
    pub incarnation: Incarnation,
    /// The sender's term.
    pub term: Term,
    /// The message's type and contents.
    #[cfg_attr(feature = "serde", serde(borrow))]
    pub body: Body<'a>,
}

impl Message<'_> {
    pub(crate) const fn sender(&self) -> Sender {
        Sender {
            group: self.group,
            incarnation: self.incarnation,
            term: self.term,
        }
    }
}

/// The header fields common to all messages.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sender {
    pub(crate) group: GroupId,
    pub(crate) incarnation: Incarnation,
    pub(crate) term: Term,
}

impl Sender {
    pub(crate) const fn with_body(self, body: Body<'_>) -> Message<'_> {
        Message {
            group: self.group,
            incarnation: self.incarnation,
            term: self.term,
            body,
        }
    }

    /// A placeholder message, whose body the caller replaces.
    pub(crate) const fn placeholder<'a>(self) -> Message<'a> {
        self.with_body(Body::TimeoutNow)
    }
}

/// The kinds of message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[repr(u8)]
pub enum Body<'a> {
    /// A pre-vote request for the term after the sender's, `[Ongaro14 §9.6]`.
    PreVote(PreVote),
    /// The response to a pre-vote request. It is not binding.
    PreVoteReply(PreVoteReply),
    /// `RequestVote`, `[Ongaro14 §3.4]`.
    Vote(Vote),
    /// The response to `RequestVote`.
    VoteReply(VoteReply),
    /// `AppendEntries`, also used as the heartbeat, `[Ongaro14 §3.5]`.
    #[cfg_attr(feature = "serde", serde(borrow))]
    Append(Append<'a>),
    /// The response to `AppendEntries` and `InstallSnapshot`.
    Ack(Ack),
    /// `InstallSnapshot`: one chunk of the leader's snapshot, `[Ongaro14 §5.3]`.
    #[cfg_attr(feature = "serde", serde(borrow))]
    Chunk(Chunk<'a>),
    /// A ReadIndex request, `[Ongaro14 §6.4]`.
    ReadRequest(ReadRequest),
    /// The response to a ReadIndex request.
    ReadReply(ReadReply),
    /// `AppendEntries` without payloads, for a witness.
    #[cfg_attr(feature = "serde", serde(borrow))]
    Hollow(Hollow<'a>),
    /// Tells the target of a leadership transfer to campaign at once, `[Ongaro14 §3.10]`.
    TimeoutNow,
    /// The leader's request to quiesce.
    Quiet(Quiet),
    /// The response to a request to quiesce, or a notice that the sender is awake.
    QuietReply(QuietReply),
}

/// The pre-vote request: asks whether a campaign would succeed, without changing any term.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PreVote {
    /// The end of the sender's log.
    pub last: EntryId,
    /// Identifies this attempt, so that replies to earlier ones are ignored.
    pub attempt: u32,
}

/// The response to a pre-vote request. Its term updates a requester that is behind.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PreVoteReply {
    /// The attempt it answers.
    pub attempt: u32,
    /// Whether the sender would grant its vote.
    pub is_granted: bool,
    /// Only in a refusal: the log is committed up to this entry, and the configuration at that
    /// entry does not list the requester. If the requester's log is older, it has been removed.
    pub removed_at: Option<EntryId>,
}

/// The RequestVote message: asks for a vote in the message's term.
#[doc(alias = "RequestVote")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Vote {
    /// The end of the candidate's log.
    pub last: EntryId,
    /// The election began with a leadership transfer, so a voter may grant its vote even if it has
    /// just heard from a leader, `[Ongaro14 §4.2.3]`.
    pub is_transfer: bool,
}

/// The response to RequestVote.
#[doc(alias = "RequestVoteResponse")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct VoteReply {
    /// Whether the sender voted for the receiver in this term.
    pub is_granted: bool,
}

/// The AppendEntries message: carries the entries that follow `prev`.
#[doc(alias = "AppendEntries")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Append<'a> {
    /// The entry before the first one in this message (`prevLogIndex` and `prevLogTerm`).
    pub prev: EntryId,
    /// The leader's commit index, capped at the last entry in this message.
    pub commit: LogIndex,
    /// The leader's latest round.
    pub round: Round,
    /// The entries; none in a heartbeat.
    #[cfg_attr(feature = "serde", serde(borrow))]
    pub entries: Entries<'a>,
}

/// AppendEntries without payloads: tells a witness of the entries that follow `prev`, or is its
/// heartbeat.
#[doc(alias = "without_payload")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Hollow<'a> {
    /// The entry before the first one in this message (`prevLogIndex` and `prevLogTerm`).
    pub prev: EntryId,
    /// The leader's commit index, capped at the last entry in this message.
    pub commit: LogIndex,
    /// The leader's latest round.
    pub round: Round,
    /// The entries without their payloads; none in a heartbeat.
    #[cfg_attr(feature = "serde", serde(borrow))]
    pub entries: HollowEntries<'a>,
}

/// The response to AppendEntries. One message can report both progress and a rejection, so a
/// follower needs only one pending response.
#[doc(alias = "AppendEntriesResponse")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ack {
    /// The follower's durable log matches the leader's up to this index.
    pub verified: LogIndex,
    /// The latest round that the follower has seen. It is reported without waiting for the disk.
    pub round: Round,
    /// The largest entry, in encoded bytes, that the follower's window could take now.
    pub room: u32,
    /// Set if an append failed the consistency check.
    pub reject: Option<Reject>,
    /// How much of a snapshot has been stored.
    pub chunk: Option<ChunkAck>,
}

/// A rejected append, with a hint that lets the leader skip whole terms, `[Ongaro14 §3.5]`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Reject {
    /// The `prev` index of the refused append.
    pub prev: LogIndex,
    /// The follower's last entry that may still match.
    pub hint: EntryId,
}

/// How much of which snapshot a follower has stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ChunkAck {
    /// The last index that the snapshot covers.
    pub index: LogIndex,
    /// Bytes stored so far, from its start.
    pub stored: u64,
}

/// The InstallSnapshot message: one chunk of a snapshot. A node never holds the snapshot's bytes:
/// the sender's driver supplies them when it encodes the message, and the receiver's driver stores
/// them.
#[doc(alias = "InstallSnapshot")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Chunk<'a> {
    /// The snapshot's metadata.
    pub snapshot: Snapshot,
    /// The encoded configuration as of the snapshot's last entry.
    pub configuration: &'a [u8],
    /// The leader's latest round.
    pub round: Round,
    /// The chunk's byte offset in the snapshot.
    pub offset: u64,
    /// The chunk's data.
    #[cfg_attr(feature = "serde", serde(borrow))]
    pub data: ChunkData<'a>,
}

/// The data of a snapshot chunk, or how many bytes the driver must supply.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ChunkData<'a> {
    /// The data of a received chunk.
    Received(&'a [u8]),
    /// In a chunk to be sent: the driver passes this many bytes, from the chunk's offset on, to
    /// [`wire::encode_chunk`](crate::wire::encode_chunk).
    Wanted(u32),
    /// No data. The receiver is a witness, which needs only the last entry and the configuration.
    Hollow,
}

/// The ReadIndex request: asks the leader for an index to read at, for a batch of reads.
#[doc(alias = "ReadIndex")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ReadRequest {
    /// Chosen at random when the sender starts, so that replies from before a restart are ignored.
    pub nonce: u64,
    /// Identifies the request under that nonce. Later requests have higher numbers.
    pub number: u64,
}

/// The response to a [`ReadRequest`]. The sender confirmed its leadership after the request
/// arrived.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ReadReply {
    /// The request's nonce.
    pub nonce: u64,
    /// The request's number.
    pub number: u64,
    /// The read index: serve the reads once this entry is applied.
    pub index: LogIndex,
}

/// Asks a follower to agree to quiescence, which lasts until a member wakes the group.
#[doc(alias = "quiescence")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Quiet {
    /// The leader's commit index, which is also its last index.
    pub commit: LogIndex,
    /// Identifies the attempt. No append carries this round number until the group wakes.
    pub round: Round,
}

/// Answers a request for quiescence, a [`Quiet`]. Unlike an [`Ack`], it does not count towards
/// leases, reads or check-quorum.
#[doc(alias = "quiescence")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct QuietReply {
    /// The round of the request that this answers. Zero if the sender has received none.
    pub round: Round,
    /// Whether the sender is quiescent. `false` asks the leader to wake too.
    pub is_quiet: bool,
}

/// A message and its receiver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "a message that is not sent is lost, as in the network"]
pub struct Transmit<'a> {
    /// The receiver.
    pub to: quorum::NodeId,
    /// What to send.
    #[cfg_attr(feature = "serde", serde(borrow))]
    pub message: Message<'a>,
}

/// An append for several members at once, for a shared channel such as radio or multicast.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "a message that is not sent is lost, as in the network"]
pub struct Broadcast<'a> {
    /// The recipients, by position in the configuration that is active at the append's `prev`.
    /// Members are ordered by node id.
    pub members: quorum::MemberSet,
    /// The message. Its body is an append.
    #[cfg_attr(feature = "serde", serde(borrow))]
    pub message: Message<'a>,
}

impl VoteReply {
    /// The reply to `candidate`, decided by the durable vote alone.
    pub(crate) fn from_durable(hard: &Durable<HardState>, candidate: Identity) -> Self {
        VoteReply {
            is_granted: hard.get().vote == Some(candidate),
        }
    }
}

impl Ack {
    /// An acknowledgement of what is durable.
    pub(crate) fn from_durable(
        verified: Durable<LogIndex>,
        round: Round,
        room: u32,
        reject: Option<Reject>,
        chunk: Option<ChunkAck>,
    ) -> Self {
        Ack {
            verified: verified.get(),
            round,
            room,
            reject,
            chunk,
        }
    }
}
