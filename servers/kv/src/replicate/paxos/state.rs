//! The state from which a Paxos member starts: the membership, and a snapshot of the *map* (the
//! replicated key-value state).
//!
//! An *epoch* has fixed members, which the *machine* (`paxos-core`'s state machine) identifies by
//! their *rank* in id order. The epoch ends with a decided log entry that names the next members,
//! and the next epoch starts from the map as of that entry. A node in an earlier epoch is sent the
//! members and a snapshot taken in their epoch.
//!
//! An encoded `State` begins each record of the write-ahead log, and is the body of an `Offer`
//! message. All its numbers are big-endian.

use clocks::{Canonical, Duration};
use paxos_core::multi::Slot;
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet, NodeId};
use raft_core::{EntryId, LogIndex, Snapshot, Term};

use crate::replicate::engine::machine::MEMBERS_MAX;

/// The length of an election round, and the timeout after which unanswered messages are resent.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_millis(150);

/// The quorum system of both phases: a majority of the voters.
pub(super) type Rule = Threshold;

/// Whether a member votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// Counts towards quorums.
    Voter,
    /// A learner that becomes a voter once it has caught up.
    Newcomer,
    /// Receives the log, but does not vote.
    Learner,
}

/// A member of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberInfo {
    pub(super) node: NodeId,
    /// Tells this member from earlier nodes that had the same id.
    pub(super) incarnation: u32,
    pub(super) standing: Standing,
}

/// The members of an epoch, in the order of their ids. Before the first epoch there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Members {
    epoch: u32,
    members: Vec<MemberInfo>,
}

impl Members {
    /// The first epoch, in which the bootstrap node is the only member.
    pub(super) fn bootstrap(node: NodeId, incarnation: u32) -> Self {
        let standing = Standing::Voter;
        Self {
            epoch: 1,
            members: vec![MemberInfo {
                node,
                incarnation,
                standing,
            }],
        }
    }

    pub(super) fn epoch(&self) -> u32 {
        self.epoch
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &MemberInfo> {
        self.members.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn find(&self, node: NodeId) -> Option<&MemberInfo> {
        self.members.iter().find(|member| member.node == node)
    }

    /// A node's rank in id order, by which the machine identifies it.
    pub(super) fn rank_of(&self, node: NodeId) -> Option<Member> {
        Member::new(self.members.iter().position(|member| member.node == node)?)
    }

    /// The node that has this rank.
    pub(super) fn node_at(&self, rank: Member) -> Option<NodeId> {
        Some(self.members.get(rank.index())?.node)
    }

    /// The next epoch, with `member` added, or replacing the member that has its id.
    pub(super) fn with(&self, member: MemberInfo) -> Self {
        let mut next = self.without(member.node);
        next.members.push(member);
        next.members.sort_by_key(|member| member.node);
        next
    }

    /// The next epoch, with `node` removed.
    pub(super) fn without(&self, node: NodeId) -> Self {
        let others = self.members.iter().filter(|member| member.node != node);
        Self {
            epoch: self.epoch + 1,
            members: others.copied().collect(),
        }
    }

    /// The ids of the voters.
    pub(super) fn voter_ids(&self) -> impl Iterator<Item = NodeId> {
        let voters = self
            .iter()
            .filter(|member| member.standing == Standing::Voter);
        voters.map(|member| member.node)
    }

    pub(super) fn is_voter(&self, node: NodeId) -> bool {
        self.voter_ids().any(|voter| voter == node)
    }

    /// The ranks of the voters.
    pub(super) fn voters(&self) -> MemberSet {
        self.ranks_where(|standing| standing == Standing::Voter)
    }

    fn ranks_where(&self, predicate: impl Fn(Standing) -> bool) -> MemberSet {
        let members = self.members.iter().enumerate();
        let matching = members.filter(|(_, member)| predicate(member.standing));
        matching
            .filter_map(|(index, _)| Member::new(index))
            .collect()
    }

    /// Returns the configuration of `node`'s machine, or `None` if the membership is invalid. A
    /// non-member gets a spare rank, so it receives and decides nothing.
    pub(super) fn config(&self, node: NodeId) -> Option<Config<Rule, Rule>> {
        // A node that is joining knows no members yet, but a quorum rule needs a voter.
        let voters = match self.voters() {
            MemberSet::EMPTY => MemberSet::first(1),
            voters => voters,
        };
        let majority = voters.len() / 2 + 1;
        Some(Config {
            me: self.rank_of(node).or_else(|| Member::new(MEMBERS_MAX))?,
            epoch: Epoch::new(self.epoch)?,
            rule: read_write(voters, majority, majority).ok()?,
            learners: self.ranks_where(|standing| standing != Standing::Voter),
            patience: ELECTION_TIMEOUT,
        })
    }

    /// Appends `epoch u32 | count u8`, then per member `id u64 | incarnation u32 | standing u8`.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.epoch.to_be_bytes());
        out.push(u8::try_from(self.members.len()).unwrap_or(u8::MAX));
        for member in &self.members {
            out.extend_from_slice(&member.node.value().to_be_bytes());
            out.extend_from_slice(&member.incarnation.to_be_bytes());
            out.push(match member.standing {
                Standing::Voter => 0,
                Standing::Newcomer => 1,
                Standing::Learner => 2,
            });
        }
    }

    /// Decodes the output of [`Members::encode`]. Returns the members and the remaining bytes, or
    /// `None` if the encoding is invalid.
    pub(super) fn take(mut rest: &[u8]) -> Option<(Self, &[u8])> {
        let epoch = take::<u32>(&mut rest)?;
        let mut members: Vec<MemberInfo> = Vec::new();
        for _ in 0..take::<u8>(&mut rest)? {
            let member = MemberInfo {
                node: NodeId::new(take::<u64>(&mut rest)?),
                incarnation: take::<u32>(&mut rest)?,
                standing: match take::<u8>(&mut rest)? {
                    0 => Standing::Voter,
                    1 => Standing::Newcomer,
                    2 => Standing::Learner,
                    _ => return None,
                },
            };
            // Ranks depend on the order, so the ids must ascend strictly.
            if members.last().is_some_and(|last| last.node >= member.node) {
                return None;
            }
            members.push(member);
        }

        let is_valid = members.len() <= MEMBERS_MAX && Epoch::new(epoch).is_some();
        is_valid.then_some((Self { epoch, members }, rest))
    }
}

/// The members, and the map as of some slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) members: Members,
    /// Its `last.index` is the number of slots that it covers, and so the first slot that it lacks.
    /// The default is the empty map.
    pub(super) snapshot: Snapshot,
}

impl State {
    /// The first slot that is not in the snapshot.
    pub(super) fn slot(&self) -> Slot {
        Slot::new(self.snapshot.last.index.value())
    }

    /// Appends the members, and then the snapshot's description without its data.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.members.encode(out);
        encode_snapshot(&self.snapshot, out);
    }

    /// Decodes the output of [`State::encode`]. Returns the state and the remaining bytes, or
    /// `None` if the encoding is invalid.
    pub(super) fn take(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (members, mut rest) = Members::take(bytes)?;
        let snapshot = take_snapshot(&mut rest)?;
        Some((Self { members, snapshot }, rest))
    }
}

/// Appends a snapshot's position, size and checksum, which identify it.
pub(super) fn encode_snapshot(snapshot: &Snapshot, out: &mut Vec<u8>) {
    let EntryId { index, term } = snapshot.last;
    out.extend_from_slice(&index.value().to_be_bytes());
    out.extend_from_slice(&term.value().to_be_bytes());
    out.extend_from_slice(&snapshot.size.to_be_bytes());
    out.extend_from_slice(&snapshot.checksum.to_be_bytes());
}

/// Decodes the output of [`encode_snapshot`], and advances `rest` past it.
pub(super) fn take_snapshot(rest: &mut &[u8]) -> Option<Snapshot> {
    let index = LogIndex::new(take::<u64>(rest)?);
    Some(Snapshot {
        last: EntryId::new(index, Term::new(take::<u32>(rest)?)),
        size: take::<u64>(rest)?,
        checksum: take::<u32>(rest)?,
    })
}

/// Decodes a big-endian value, and advances `rest` past it.
pub(super) fn take<T: Canonical>(rest: &mut &[u8]) -> Option<T> {
    let (value, tail) = T::take(rest).ok()?;
    *rest = tail;
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_stay_sorted_and_round_trip() {
        let [one, two, nine] = [1, 2, 9].map(NodeId::new);
        let member = |node, standing| MemberInfo {
            node,
            incarnation: 7,
            standing,
        };
        let members = Members::bootstrap(two, 7)
            .with(member(nine, Standing::Learner))
            .with(member(one, Standing::Newcomer));
        assert_eq!((members.epoch(), members.len()), (3, 3));
        assert_eq!(members.rank_of(two), Member::new(1));
        assert_eq!(members.node_at(Member::new(2).unwrap()), Some(nine));
        assert_eq!(members.voters(), MemberSet::single(Member::new(1).unwrap()));

        let state = State {
            members: members.with(member(one, Standing::Voter)).without(nine),
            snapshot: Snapshot::default(),
        };
        assert_eq!(state.members.voters(), MemberSet::first(2));

        let mut bytes = Vec::new();
        state.encode(&mut bytes);
        assert_eq!(State::take(&bytes), Some((state, &[][..])));
        for end in 0..bytes.len() {
            assert_eq!(State::take(&bytes[..end]), None);
        }
    }
}
