//! The member table: one slot per member, with its replication progress and pending replies.
//!
//! There are at most 64 members, so that a set of them fits in a `u64`.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - A member's `Standing` is its role, such as voter or learner.
//! - A member's `Capacity` is its capabilities: its versions and size limits.
//! - To *quiesce* ("quiet") is to stop the heartbeats of an idle group.

use core::num::NonZeroU32;

use clocks::Instant;
use quorum::{Member, NodeId};

use crate::capacity::Capacity;
use crate::compiled;
use crate::configuration::Standing;
use crate::flight::{Growth, Inflights};
use crate::node::Hint;
use crate::types::{Identity, LogIndex, Round, low_half};

/// The replies pending for one node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Replies {
    /// A vote reply. It is also used to tell a stale node the current term.
    pub(crate) vote: bool,
    /// A pre-vote reply, and whether it is a grant.
    pub(crate) pre_vote: Option<bool>,
    /// The attempt that the pre-vote reply answers.
    pub(crate) attempt: u32,
    /// A quiescence message. For members only.
    pub(crate) quiet: Option<QuietSignal>,
    /// A frame of version 2. For members only.
    pub(crate) notice: Option<Notice>,
}

/// A frame that is no [`Message`](crate::Message). Each is repeated as needed, so one pending
/// notice for each member is enough.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Notice {
    /// A capability handshake.
    HandshakeAnswer,
    /// A capability handshake that requests one in return.
    HandshakeRequest,
    /// The leader's statement of what the member has acknowledged.
    Acknowledged,
}

/// The state of the quiescence exchange with one member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum QuietSignal {
    /// The leader has to send a request to quiesce.
    Ask,
    /// A follower has to send its agreement.
    Agree,
    /// A follower has to send notice that it is awake.
    Awake,
    /// On the leader: the member has agreed to the current attempt. Nothing is pending.
    Agreed,
}

impl Replies {
    /// The notice to a removed member: an unsolicited pre-vote refusal.
    pub(crate) const REMOVAL_NOTICE: Replies = Replies {
        vote: false,
        pre_vote: Some(false),
        attempt: 0,
        notice: None,
        quiet: None,
    };

    /// Whether a vote or pre-vote reply is pending.
    pub(crate) const fn is_pending(&self) -> bool {
        self.vote || self.pre_vote.is_some()
    }

    /// Whether a quiescence message is pending.
    pub(crate) const fn has_quiet_signal(&self) -> bool {
        matches!(
            self.quiet,
            Some(QuietSignal::Ask | QuietSignal::Agree | QuietSignal::Awake)
        )
    }
}

/// A follower's replication state (`ProgressState` in etcd).
///
/// When stored entries or a chunk are unacknowledged, `overdue` holds the low 32 bits of the first
/// round after they were sent. A response to that round or a later one shows that the data was
/// lost, and the leader sends it again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Flow {
    /// Looking for the index where the logs match, one append at a time, without advancing `next`.
    /// `sent` says that an append is in flight.
    Probe { sent: bool },
    /// Pipelining: `next` runs ahead of the acknowledgements.
    Replicate(Inflights),
    /// The driver serves compacted entries from storage, one append at a time.
    Fetch {
        /// The driver has been asked for the next entries.
        is_requested: bool,
        overdue: Option<NonZeroU32>,
    },
    /// The follower needs compacted entries, and gets the snapshot one chunk at a time.
    Snapshot {
        /// The last index that the snapshot covers.
        index: LogIndex,
        /// The number of bytes that the follower has stored.
        offset: u64,
        /// A chunk is in flight.
        sent: bool,
        overdue: Option<NonZeroU32>,
    },
}

impl Flow {
    /// Entries have yet to be requested from the driver.
    pub(crate) const FETCH_DUE: Flow = Flow::Fetch {
        is_requested: false,
        overdue: None,
    };
}

/// A member's ReadIndex request, as the leader tracks it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ForwardedRead {
    pub(crate) nonce: u64,
    pub(crate) number: u64,
    pub(crate) stage: ForwardedStage,
}

/// Holds a member's latest ReadIndex request. It is zero-sized without the feature `reads`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ForwardedReadSlot([Option<ForwardedRead>; compiled::READS as usize]);

impl ForwardedReadSlot {
    pub(crate) fn get(&self) -> Option<&ForwardedRead> {
        self.0.first()?.as_ref()
    }

    pub(crate) fn get_mut(&mut self) -> Option<&mut Option<ForwardedRead>> {
        self.0.first_mut()
    }

    pub(crate) fn stage(&self) -> Option<ForwardedStage> {
        self.get().map(|request| request.stage)
    }
}

/// What a member's ReadIndex request is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[repr(u8)]
pub(crate) enum ForwardedStage {
    /// Waiting for a round that had not been sent when the request arrived.
    Gathering,
    /// Waiting for a quorum to acknowledge this round.
    Round(Round),
    /// Waiting for the reply to be sent.
    Confirmed,
}

/// The heartbeat interval in which a member last acknowledged a new round.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum AckAge {
    Older,
    Previous,
    Current,
}

/// What the leader knows about a member, `[Ongaro14 §3.5]` (nextIndex, matchIndex).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Progress {
    /// The member's durable log matches this one up to here. Never decreases.
    pub(crate) matched: LogIndex,
    /// The entry to send next.
    pub(crate) next: LogIndex,
    pub(crate) flow: Flow,
    /// The bytes of entries that may be sent before the follower reports more free space.
    pub(crate) room: u32,
    /// The highest commit index sent.
    pub(crate) commit_sent: LogIndex,
    pub(crate) round_sent: Round,
    pub(crate) round_acked: Round,
    /// The start time of the latest acknowledged round.
    pub(crate) heard_at: Instant,
    /// The member's latest ReadIndex request.
    pub(crate) forwarded_read: ForwardedReadSlot,
    /// The member was sent chunks of the current snapshot. Tracked only if the settings let it
    /// delay compaction.
    pub(crate) got_chunks: bool,
    pub(crate) last_ack: AckAge,
    /// Counts acknowledged heartbeats, to schedule capability handshakes.
    pub(crate) acked_heartbeats: u8,
    /// The member was sent the leader's waiver of leases.
    pub(crate) got_waiver: bool,
}

impl Progress {
    /// The progress of a member that nothing is known about. Probing starts at `next`.
    pub(crate) fn unknown(next: LogIndex, now: Instant) -> Self {
        Progress {
            matched: LogIndex::ZERO,
            next,
            flow: Flow::Probe { sent: false },
            room: u32::MAX,
            commit_sent: LogIndex::ZERO,
            round_sent: Round::ZERO,
            round_acked: Round::ZERO,
            heard_at: now,
            forwarded_read: ForwardedReadSlot::default(),
            got_chunks: false,
            last_ack: AckAge::Older,
            acked_heartbeats: 0,
            got_waiver: false,
        }
    }
}

impl Progress {
    /// Starts catch-up if the next entry is compacted, that is, at or before `base`. The member
    /// gets entries from storage if `can_fetch`, and otherwise the snapshot.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn maybe_catch_up(&mut self, base: LogIndex, can_fetch: bool) {
        if self.next > base || matches!(self.flow, Flow::Fetch { .. } | Flow::Snapshot { .. }) {
            return;
        }
        // `room` is set to zero for a member that has stopped responding. Treat its first chunk as
        // sent, so that it gets none until it answers the latest heartbeat.
        let is_silent = self.room == 0;
        let latest = NonZeroU32::new(low_half(self.round_sent.value()));
        self.flow = if can_fetch {
            Flow::FETCH_DUE
        } else {
            Flow::Snapshot {
                index: base,
                offset: 0,
                sent: is_silent,
                overdue: latest.filter(|_| is_silent),
            }
        };
    }
}

/// One member of the active configuration.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Slot {
    pub(crate) identity: Identity,
    pub(crate) standing: Standing,
    pub(crate) replies: Replies,
    pub(crate) progress: Progress,
    /// Its reported capabilities. `entry_bytes_max` is capped at what this node's frames carry.
    pub(crate) capacity: Capacity,
    /// On a leader: how many of the member's snapshot transfers in a row were overtaken by a
    /// compaction. The byte fills padding here, and would enlarge `progress`.
    pub(crate) overtaken: Hint<u8>,
    /// On a leader: how many more heartbeats ask for the member's capabilities, although they are
    /// known. This byte fills padding too.
    pub(crate) rechecks_left: u8,
    /// On a leader: how far the default limit on appends in flight has grown. It takes the last
    /// byte of padding.
    pub(crate) growth: Growth,
}

impl Slot {
    /// Whether it is a witness.
    pub(crate) const fn is_witness(&self) -> bool {
        compiled::WITNESSES && self.standing.is_witness()
    }
}

/// The member table, sorted by node id, with its capacity erased from the type.
pub(crate) type Slots = heapless::vec::VecView<Slot>;

/// The position of `node` in the table.
pub(crate) fn find(slots: &[Slot], node: NodeId) -> Option<Member> {
    Member::new(slots.iter().position(|slot| slot.identity.node == node)?)
}

/// The position of this exact incarnation in the table.
#[cfg_attr(target_pointer_width = "32", inline(never))]
pub(crate) fn find_identity(slots: &[Slot], identity: Identity) -> Option<Member> {
    Member::new(slots.iter().position(|slot| slot.identity == identity)?)
}
