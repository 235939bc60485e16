//! The member table: who is in the configuration, and how far each one is.
//!
//! There are 64 at most, because a set of them is one word.

use core::num::NonZeroU32;

use clocks::Instant;
use quorum::{Member, NodeId};

use crate::capacity::Capacity;
use crate::configuration::Standing;
use crate::flight::Flight;
use crate::parts;
use crate::types::{Identity, LogIndex, Round, low_half};

/// What is owed to someone who asked for a vote or who is behind.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Replies {
    /// The durable vote, which also teaches the term.
    pub(crate) vote: bool,
    /// The verdict on a pre-vote, if one is owed: whether it is granted.
    pub(crate) pre_vote: Option<bool>,
    /// The attempt that this is about.
    pub(crate) attempt: u32,
    /// A word about silence: to members only.
    pub(crate) quiet: Option<QuietWord>,
    /// A greeting, and whether that asks for one: to members only.
    pub(crate) greeting: Option<Asks>,
}

/// Whether a greeting wants an answer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Asks {
    No,
    Yes,
}

/// What is to be said about silence.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum QuietWord {
    /// By a leader: let us be silent.
    Ask,
    /// To the leader: so we are.
    Agree,
    /// By whoever follows: I am awake.
    Awake,
    /// Nothing any more: it has agreed to the attempt under way.
    Agreed,
}

impl Replies {
    /// To whoever is removed: a refusal that it did not ask for.
    pub(crate) const FAREWELL: Replies = Replies {
        vote: false,
        pre_vote: Some(false),
        attempt: 0,
        greeting: None,
        quiet: None,
    };

    pub(crate) const fn is_owed(&self) -> bool {
        self.vote || self.pre_vote.is_some()
    }

    /// Whether something is to be said about silence.
    pub(crate) const fn has_quiet_word(&self) -> bool {
        matches!(
            self.quiet,
            Some(QuietWord::Ask | QuietWord::Agree | QuietWord::Awake)
        )
    }
}

/// How entries flow to a follower. What is `overdue` left before this round, given by its low half,
/// and is sent again when an answer to that round or a later one shows that it was lost.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Flow {
    /// Looking for the place where the logs agree: one append at a time, `next` stays.
    Probe { sent: bool },
    /// Entries leave as they come; `next` runs ahead of what is acknowledged.
    Replicate(Flight),
    /// What the follower needs is compacted: the driver lends it, one append at a time.
    Lend {
        asked: bool,
        overdue: Option<NonZeroU32>,
    },
    /// What the follower needs is compacted: it gets the snapshot, one piece at a time.
    Snapshot {
        index: LogIndex,
        offset: u64,
        sent: bool,
        overdue: Option<NonZeroU32>,
    },
}

impl Flow {
    /// The driver is to be asked for entries.
    pub(crate) const LEND: Flow = Flow::Lend {
        asked: false,
        overdue: None,
    };
}

/// A member's question for an index to read at.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Asked {
    pub(crate) nonce: u64,
    pub(crate) number: u64,
    pub(crate) stage: Asking,
}

/// The place for a member's latest question. Where reads are left out it takes no memory.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Question([Option<Asked>; parts::READS as usize]);

impl Question {
    pub(crate) fn get(&self) -> Option<&Asked> {
        self.0.first()?.as_ref()
    }

    pub(crate) fn place(&mut self) -> Option<&mut Option<Asked>> {
        self.0.first_mut()
    }

    pub(crate) fn stage(&self) -> Option<Asking> {
        self.get().map(|asked| asked.stage)
    }
}

/// What a member's question waits for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[repr(u8)]
pub(crate) enum Asking {
    /// A round that was not handed to anybody when it came.
    Gathering,
    /// That a quorum acknowledges this round.
    Round(Round),
    /// Its answer.
    Confirmed,
}

/// What the leader knows about a member, `[Ongaro14 §3.5]` (nextIndex, matchIndex).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Progress {
    /// Durable there and the same as here, up to this index. Never moves back.
    pub(crate) matched: LogIndex,
    /// The entry to send next.
    pub(crate) next: LogIndex,
    pub(crate) flow: Flow,
    /// Bytes of entries that may still be sent before the follower says more.
    pub(crate) room: u32,
    /// What the follower was told about the commit.
    pub(crate) commit_sent: LogIndex,
    pub(crate) round_sent: Round,
    pub(crate) round_acked: Round,
    /// When the latest acknowledged round was opened.
    pub(crate) contact: Instant,
    /// The latest question for an index to read at.
    pub(crate) asked: Question,
    /// It was sent pieces of the snapshot that stands before the window now; noted only where
    /// compaction waits for that.
    pub(crate) got_pieces: bool,
    /// It has answered since the last heartbeat.
    pub(crate) has_answered: bool,
    /// Heartbeats between which it has answered, since it was last greeted as a matter of course.
    pub(crate) beats: u8,
}

impl Progress {
    /// Nothing is known yet: start looking at the end of a log whose next entry is `next`.
    pub(crate) fn unknown(next: LogIndex, now: Instant) -> Self {
        Progress {
            matched: LogIndex::ZERO,
            next,
            flow: Flow::Probe { sent: false },
            room: u32::MAX,
            commit_sent: LogIndex::ZERO,
            round_sent: Round::ZERO,
            round_acked: Round::ZERO,
            contact: now,
            asked: Question::default(),
            got_pieces: false,
            has_answered: false,
            beats: 0,
        }
    }
}

impl Progress {
    /// Where what it needs next is compacted, it has to get that in another way.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn fall_behind(&mut self, base: LogIndex, lends: bool) {
        if self.next > base || matches!(self.flow, Flow::Lend { .. } | Flow::Snapshot { .. }) {
            return;
        }
        // A member without room may be gone: it answers the latest contact first.
        let is_silent = self.room == 0;
        let latest = NonZeroU32::new(low_half(self.round_sent.value()));
        self.flow = if lends {
            Flow::LEND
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

/// One member of the configuration in force.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Slot {
    pub(crate) identity: Identity,
    pub(crate) standing: Standing,
    pub(crate) replies: Replies,
    pub(crate) progress: Progress,
    /// What it can read and hold, as far as it said so. No entry for it is longer than this node's frames carry.
    pub(crate) capacity: Capacity,
}

impl Slot {
    /// Whether it keeps no payloads.
    pub(crate) const fn is_witness(&self) -> bool {
        parts::WITNESSES && self.standing.is_witness()
    }
}

/// The table as the protocol sees it: any capacity, ascending by node.
pub(crate) type Slots = heapless::vec::VecView<Slot>;

/// Where `node` stands in the table.
pub(crate) fn find(slots: &[Slot], node: NodeId) -> Option<Member> {
    Member::new(slots.iter().position(|slot| slot.identity.node == node)?)
}

/// Where this very life of a node stands in the table.
#[cfg_attr(target_pointer_width = "32", inline(never))]
pub(crate) fn find_identity(slots: &[Slot], identity: Identity) -> Option<Member> {
    Member::new(slots.iter().position(|slot| slot.identity == identity)?)
}
