//! Members compare the checksums of their states, to notice that they have diverged.
//!
//! A changed rule, or a reading of a sensor in `apply`, gives members different states after the
//! same commands. Raft cannot see that. So the leader *opens* a comparison by sending the checksum
//! of its state at a log index. Each follower computes its own checksum when it has applied exactly
//! that index, and answers. The leader is ahead of its followers, so this also works under steady
//! writes.
//!
//! A follower answers only the leader, unless the result is in dispute. It then tells all members,
//! and so does each member that hears it. A member is *outvoted* if a majority of all voters has
//! its version and one other checksum. It stays so until a majority agrees with it.
//!
//! The leader opens a comparison when the log has grown or a member asks for one, but at most once
//! in 20 election timeouts. A follower asks after its start, if it has missed a comparison, and
//! while it sees a difference. No timer is set: heartbeats drive both, so a quiescent group stays
//! silent. Repeating a comparison at the same index does not save the state again.
//!
//! After the first byte of the message, each field is followed by its size in bytes:
//!
//! ```text
//! 3  step 1  group 8  index 8  version 1  checksum 4  oldest version 1  oldest checksum 4
//! ```
//!
//! The step is 0 in a request, whose index and checksums mean nothing, 1 in an opening, and 2 in an
//! answer. The *oldest* checksum is that of the state in the format of the previous firmware, or
//! else a copy of the first. Release 9 drops the message.

use core::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{LogIndex, Standing};

use super::snapshot::SMALL_BYTES;
use crate::Notice;
use crate::protocol::Protocol;

/// The first byte of the message.
const COMPARISON: u8 = 3;
const MESSAGE_BYTES: usize = 28;
const REQUEST: u8 = 0;
const OPENING: u8 = 1;
const ANSWER: u8 = 2;
/// The pause between two comparisons, in client timeouts, each of which is four election timeouts.
const PAUSE: u8 = 5;

/// The version of a state's format, and the checksum of the state in that format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Digest {
    version: u8,
    /// An array needs no alignment, which saves RAM for each member.
    checksum: [u8; 4],
}

impl Digest {
    pub(crate) const fn new(version: u8, checksum: u32) -> Self {
        let checksum = checksum.to_le_bytes();
        Digest { version, checksum }
    }
}

/// The digests of one state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digests {
    pub(crate) current: Digest,
    /// In the format of the previous firmware if the state can be converted, and else `current`.
    pub(crate) oldest: Digest,
}

/// What another member has said in this comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Statement {
    digest: Digest,
    /// The member votes, and runs this node's version.
    can_outvote: bool,
}

/// How far this node is in the latest comparison.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    /// The application has turned comparing off.
    Off,
    /// There was no comparison yet, or this node has missed its index.
    Idle,
    /// The state could not be compared. The leader tries again after the next snapshot.
    Skipped,
    /// The index is not applied yet.
    Waiting,
    /// This node has its digests, and has not sent them.
    Saved,
    /// It has sent them to the leader.
    Answered,
    /// It has sent them to all members.
    Shared,
}

/// The worst result of the latest comparison so far. Each is reported once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Finding {
    Agreement,
    Difference,
    Outvoted,
}

/// The verdict that a majority has another state than this node.
#[derive(Clone, Copy, Debug)]
struct Outvoted {
    /// The position of one voter of the majority.
    by: u8,
    /// This node has been the leader since it last looked for a successor.
    has_yielded: bool,
}

/// The latest comparison, and this node's verdict on its own state.
#[derive(Clone, Debug)]
pub(super) struct Comparison<const N: usize> {
    /// The index at which the states are compared.
    index: LogIndex,
    /// The earliest time at which this node opens a comparison, or asks for one.
    next_at: Instant,
    /// The low bits of the index of the configuration that gives `statements` their order.
    configuration: u16,
    statements: [Option<Statement>; N],
    /// This node's digests, from [`Stage::Saved`] on. The current version is always valid.
    own: Digests,
    stage: Stage,
    finding: Finding,
    /// This node has started, or was asked for a comparison, since the latest one.
    is_wanted: bool,
    /// The statements have not been judged since they last changed.
    has_news: bool,
    outvoted: Option<Outvoted>,
}

/// The id of the member at this position, and whether it votes.
#[inline(never)]
fn member(raft: &impl Protocol, position: usize) -> Option<(NodeId, bool)> {
    let seat = raft.members().nth(position)?;
    Some((seat.identity.node, seat.standing != Standing::Learner))
}

/// The low bits of the index of the configuration in force.
fn configuration(raft: &impl Protocol) -> u16 {
    let [low, high, ..] = raft.configuration_index().value().to_le_bytes();
    u16::from_le_bytes([low, high])
}

impl<const N: usize> Comparison<N> {
    /// The state of a node that has just started, and whose state has this version.
    pub(super) const fn new(version: u8) -> Self {
        let current = Digest::new(version, 0);
        Comparison {
            index: LogIndex::ZERO,
            next_at: Instant::ZERO,
            configuration: 0,
            statements: [None; N],
            own: Digests {
                current,
                oldest: current,
            },
            stage: Stage::Idle,
            finding: Finding::Agreement,
            is_wanted: true,
            has_news: false,
            outvoted: None,
        }
    }

    /// Ends all comparing, and the verdict.
    pub(super) const fn stop(&mut self) {
        self.stage = Stage::Off;
        self.outvoted = None;
    }

    pub(super) const fn is_outvoted(&self) -> bool {
        self.outvoted.is_some()
    }

    /// Returns a voter of the majority if this node leads and is outvoted. It does so once after an
    /// election and once after each comparison, because a leader takes no commands during a
    /// transfer, and the transfers may fail.
    pub(super) fn poll_successor(&mut self, raft: &impl Protocol) -> Option<NodeId> {
        let (outvoted, is_leader) = (self.outvoted.as_mut()?, raft.is_leader());
        if mem::replace(&mut outvoted.has_yielded, is_leader) || !is_leader {
            return None;
        }
        member(raft, outvoted.by.into()).map(|(node, _)| node)
    }

    /// Whether this node is outvoted, or has seen a difference in the latest comparison.
    fn is_in_doubt(&self) -> bool {
        self.finding > Finding::Agreement || self.is_outvoted()
    }

    /// After a clock correction, ends the pause, which may count from a wrong time.
    pub(super) const fn restart_waits(&mut self, now: Instant) {
        self.next_at = now;
    }

    /// Returns the index of the comparison if the state has to be saved for it before the entry
    /// `next` is applied. The caller then calls [`note_saved`](Self::note_saved).
    pub(super) fn index_before(&self, next: LogIndex) -> Option<LogIndex> {
        (self.stage == Stage::Waiting && self.index < next).then_some(self.index)
    }

    /// Takes the digests of the state, or `None` if it cannot be compared.
    pub(super) const fn note_saved(&mut self, digests: Option<Digests>) {
        self.stage = Stage::Skipped;
        if let Some(digests) = digests {
            self.own = digests;
            self.stage = Stage::Saved;
        }
    }

    /// Notes that a snapshot replaces the state, which may so pass the index of the comparison.
    pub(super) fn note_snapshot(&mut self, last: LogIndex) {
        if self.index_before(last).is_some() {
            self.stage = Stage::Idle;
        }
    }

    /// Does what is due: opens a comparison or asks for one, saves the state with `digests`, judges
    /// the statements, and sends this node's digests. Returns a finding that is new in this
    /// comparison. Call it after the committed entries are applied.
    #[inline(never)]
    pub(super) fn turn(
        &mut self,
        raft: &impl Protocol,
        (now, client_timeout): (Instant, Duration),
        digests: impl FnOnce(LogIndex) -> Option<Digests>,
        mut send: impl FnMut(NodeId, &[u8]),
    ) -> Option<Notice> {
        if self.stage == Stage::Off || raft.is_witness() {
            return None;
        }
        let (is_leader, last) = (raft.is_leader(), raft.last().index);
        let mut step = None;
        // The client timeouts that must pass before this node next opens or asks.
        let mut pause = 0;

        // A follower that has not applied its log is about to hear from the leader anyway.
        let is_busy = !is_leader && raft.delivered() != last;
        if is_busy || self.index == last && !self.is_wanted && !self.is_in_doubt() {
            // After the next change, a follower lets the leader's opening arrive before it asks.
            pause = u8::from(!is_leader && !self.is_wanted);
        } else if now >= self.next_at && self.is_possible(raft) {
            pause = PAUSE;
            if is_leader {
                self.open(raft, last);
            } else {
                step = Some(REQUEST);
            }
        }

        if let Some(index) = self.index_before(raft.delivered().next()) {
            self.note_saved(digests(index));
        }
        if self.stage == Stage::Saved {
            // A follower waits longer, so that it need not ask for the next comparison.
            pause = PAUSE + u8::from(!is_leader);
        }
        // Additions take less code than a multiplication of 64 bits.
        let end = (0..pause).fold(now, |end, _| end.saturating_add(client_timeout));
        self.next_at = self.next_at.max(end);

        let mut notice = None;
        if self.configuration != configuration(raft) {
            // The members have changed. The leader may have opened after that, and not open again.
            self.is_wanted |= self.stage >= Stage::Waiting;
            if self.stage != Stage::Skipped {
                self.stage = Stage::Idle;
            }
        } else if self.stage >= Stage::Saved && mem::take(&mut self.has_news) {
            let (stage, found) = self.judge(raft);
            notice = found;
            if self.stage < stage {
                self.stage = stage;
                step = Some(if is_leader { OPENING } else { ANSWER });
            }
        }

        if let Some(step) = step {
            let message = encode(step, raft.group().value(), self.index, self.own);
            let is_for_all = step != REQUEST && self.stage == Stage::Shared;
            for (to, _) in (0..).map_while(|position| member(raft, position)) {
                if (is_for_all || raft.leader() == Some(to)) && to != raft.identity().node {
                    send(to, &message);
                }
            }
        }
        notice
    }

    /// Whether this node may open a comparison, or ask for one.
    fn is_possible(&self, raft: &impl Protocol) -> bool {
        (self.stage != Stage::Skipped || raft.base().index > self.index)
            && raft.snapshot().size <= SMALL_BYTES
            && raft.leader().is_some()
            && !raft.is_quiet()
            && member(raft, 1).is_some()
    }

    /// Begins a comparison at `index`, unless this node has passed it without saving.
    #[inline(never)]
    fn open(&mut self, raft: &impl Protocol, index: LogIndex) {
        // A repetition keeps the statements, so that a lossy link can deliver them one by one.
        if index == self.index && self.stage >= Stage::Saved {
            self.stage = Stage::Saved;
        } else if index >= raft.delivered() {
            self.stage = Stage::Waiting;
            if (index, configuration(raft)) != (self.index, self.configuration) {
                (self.index, self.configuration) = (index, configuration(raft));
                self.statements = [None; N];
            }
        } else {
            return;
        }
        self.finding = Finding::Agreement;
        self.is_wanted = false;
        self.has_news = true;
    }

    /// Handles a message of any kind that the node does not know otherwise.
    #[inline(never)]
    pub(super) fn handle(&mut self, raft: &impl Protocol, from: NodeId, message: &[u8]) {
        let Some((step, group, index, theirs)) = decode(message) else {
            return;
        };
        if self.stage == Stage::Off || group != raft.group().value() || raft.is_witness() {
            return;
        }
        if step == REQUEST {
            self.is_wanted = true;
            return;
        }
        // Another follower's answer may overtake the opening.
        if !raft.is_leader() && (step == OPENING || index > self.index) {
            self.open(raft, index);
        }
        if index != self.index || self.configuration != configuration(raft) {
            return;
        }

        let version = self.own.current.version;
        let has_own_version = theirs.current.version == version;
        let is_converted = !has_own_version && theirs.oldest.version == version;
        let digest = if is_converted {
            theirs.oldest
        } else {
            theirs.current
        };
        for (position, statement) in self.statements.iter_mut().enumerate() {
            if let Some((node, votes)) = member(raft, position)
                && node == from
            {
                let can_outvote = has_own_version && votes;
                *statement = Some(Statement {
                    digest,
                    can_outvote,
                });
                self.has_news = true;
            }
        }
    }

    /// Counts the statements, and updates the verdict. Returns the stage that this node has to
    /// reach, and a finding that is new.
    fn judge(&mut self, raft: &impl Protocol) -> (Stage, Option<Notice>) {
        let Digests { current, oldest } = self.own;
        let (mut voters, mut agreeing, mut senders) = (0, 0, 0);
        // One of the most members that agree with each other and not with this node, and the number
        // of those that can outvote it.
        let (mut opponent, mut opposing) = (None, 0);
        for (position, statement) in (0..=u8::MAX).zip(&self.statements) {
            let Some((node, votes)) = member(raft, position.into()) else {
                break;
            };
            voters += usize::from(votes);
            let digest = match statement {
                Some(statement) => statement.digest,
                None if node == raft.identity().node => current,
                None => continue,
            };
            senders += 1;
            if digest == current || digest == oldest {
                agreeing += usize::from(votes);
            } else if digest.version == current.version || digest.version == oldest.version {
                let allies = self.count_voters_with(digest);
                if allies >= opposing {
                    (opponent, opposing) = (Some((node, position)), allies);
                }
            }
        }

        if 2 * agreeing > voters {
            self.outvoted = None;
        }
        let mut notice = None;
        if let Some((node, position)) = opponent {
            if 2 * opposing > voters && self.finding < Finding::Outvoted {
                (self.finding, notice) = (Finding::Outvoted, Some(Notice::Outvoted { by: node }));
                self.outvoted = Some(Outvoted {
                    by: position,
                    has_yielded: false,
                });
            } else if self.finding < Finding::Difference {
                (self.finding, notice) =
                    (Finding::Difference, Some(Notice::Diverged { from: node }));
            }
        }
        // Apart from itself and the leader, a follower hears a member only in a dispute.
        if raft.is_leader() || self.is_in_doubt() || senders > 2 {
            (Stage::Shared, notice)
        } else {
            (Stage::Answered, notice)
        }
    }

    /// How many members can outvote this node, and have this digest.
    fn count_voters_with(&self, digest: Digest) -> usize {
        let statements = self.statements.iter().flatten();
        statements
            .filter(|it| it.can_outvote && it.digest == digest)
            .count()
    }
}

fn encode(step: u8, group: u64, index: LogIndex, digests: Digests) -> [u8; MESSAGE_BYTES] {
    let mut message = [COMPARISON; MESSAGE_BYTES];
    message[1] = step;
    message[2..10].copy_from_slice(&group.to_le_bytes());
    message[10..18].copy_from_slice(&index.value().to_le_bytes());
    message[18] = digests.current.version;
    message[19..23].copy_from_slice(&digests.current.checksum);
    message[23] = digests.oldest.version;
    message[24..].copy_from_slice(&digests.oldest.checksum);
    message
}

/// Returns the step, the group, the index and the digests, or `None` for any other message.
fn decode(message: &[u8]) -> Option<(u8, u64, LogIndex, Digests)> {
    let [COMPARISON, step @ ..=ANSWER, rest @ ..] = message.first_chunk::<MESSAGE_BYTES>()? else {
        return None;
    };
    let (group, rest) = rest.split_first_chunk()?;
    let (index, rest) = rest.split_first_chunk()?;
    let (current, oldest) = rest.split_first_chunk()?;
    let digest = |&[version, checksum @ ..]: &[u8; 5]| Digest { version, checksum };
    let digests = Digests {
        current: digest(current),
        oldest: digest(oldest.first_chunk()?),
    };
    let index = LogIndex::new(u64::from_le_bytes(*index));
    Some((*step, u64::from_le_bytes(*group), index, digests))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::DriverMessage;

    #[test]
    fn message_keeps_its_bytes_and_is_no_message_of_a_server() {
        let (current, oldest) = (Digest::new(6, 7), Digest::new(8, 9));
        let bytes = *b"\x03\x02\x04\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x06\x07\0\0\0\x08\x09\0\0\0";
        let index = LogIndex::new(5);
        assert_eq!(encode(ANSWER, 4, index, Digests { current, oldest }), bytes);
        let (step, group, read_index, digests) = decode(&bytes).unwrap();
        assert_eq!((step, group, read_index), (ANSWER, 4, index));
        assert_eq!((digests.current, digests.oldest), (current, oldest));
        assert!(decode(&bytes[..27]).is_none());
        assert_eq!(DriverMessage::read(&bytes), None);
    }
}
