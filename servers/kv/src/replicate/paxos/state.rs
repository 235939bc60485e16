//! The state from which a member starts: the membership and a snapshot of the map.
//!
//! An epoch has fixed members, which the state machine identifies by their rank in id order. It
//! ends with a decision that names the next epoch's members, and that epoch starts from the map as
//! of the decision. A node in an earlier epoch is sent the members and a snapshot taken in their
//! epoch.

use clocks::{Canonical, Duration};
use paxos_core::multi::Slot;
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet, NodeId};
use raft_core::{EntryId, LogIndex, Snapshot, Term};

use crate::replicate::engine::machine::MEMBERS_MAX;

/// The length of a round of the election, and after how long what nobody answers is said again.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_millis(150);

/// How many have to agree.
pub(super) type Rule = Threshold;
/// What a member may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It decides.
    Voter,
    /// It will, once it has caught up.
    Newcomer,
    /// It is only told.
    Learner,
}

/// A member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seat {
    /// Its id.
    pub(super) node: NodeId,
    /// Which life of that id.
    pub(super) incarnation: u32,
    /// What it may do.
    pub(super) standing: Standing,
}

/// The members of an epoch, in the order of their ids. Before the first epoch there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Seats {
    epoch: u32,
    seats: Vec<Seat>,
}

impl Seats {
    /// A group of one.
    pub(super) fn of_founder(node: NodeId, incarnation: u32) -> Self {
        let standing = Standing::Voter;
        Self {
            epoch: 1,
            seats: vec![Seat {
                node,
                incarnation,
                standing,
            }],
        }
    }

    /// The number of the epoch.
    pub(super) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// All members.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Seat> {
        self.seats.iter()
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.seats.len()
    }

    /// The seat of a node, if it has one.
    pub(super) fn find(&self, node: NodeId) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.node == node)
    }

    /// What the machine calls a node.
    pub(super) fn member(&self, node: NodeId) -> Option<Member> {
        Member::new(self.seats.iter().position(|seat| seat.node == node)?)
    }

    /// Whom the machine means.
    pub(super) fn node(&self, member: Member) -> Option<NodeId> {
        Some(self.seats.get(member.index())?.node)
    }

    /// The next epoch, in which this node has this seat, whatever it had before.
    pub(super) fn with(&self, seat: Seat) -> Self {
        let mut next = self.without(seat.node);
        next.seats.push(seat);
        next.seats.sort_by_key(|seat| seat.node);
        next
    }

    /// The next epoch, in which this node has none.
    pub(super) fn without(&self, node: NodeId) -> Self {
        let others = self.seats.iter().filter(|seat| seat.node != node);
        Self {
            epoch: self.epoch + 1,
            seats: others.copied().collect(),
        }
    }

    /// The members that decide, as the machine knows them.
    pub(super) fn voters(&self) -> MemberSet {
        self.members(|standing| standing == Standing::Voter)
    }

    fn members(&self, is_meant: impl Fn(Standing) -> bool) -> MemberSet {
        let seats = self.seats.iter().enumerate();
        let meant = seats.filter(|(_, seat)| is_meant(seat.standing));
        meant.filter_map(|(index, _)| Member::new(index)).collect()
    }

    /// What the machine of `node` has to know. One that has no seat hears and decides nothing.
    pub(super) fn config(&self, node: NodeId) -> Option<Config<Rule, Rule>> {
        let voters = match self.voters() {
            MemberSet::EMPTY => MemberSet::first(1),
            voters => voters,
        };
        let majority = voters.len() / 2 + 1;
        Some(Config {
            me: self.member(node).or_else(|| Member::new(MEMBERS_MAX))?,
            epoch: Epoch::new(self.epoch)?,
            rule: read_write(voters, majority, majority).ok()?,
            learners: self.members(|standing| standing != Standing::Voter),
            patience: ELECTION_TIMEOUT,
        })
    }

    /// Appends the encoding.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.epoch.to_be_bytes());
        out.push(u8::try_from(self.seats.len()).unwrap_or(u8::MAX));
        for seat in &self.seats {
            out.extend_from_slice(&seat.node.value().to_be_bytes());
            out.extend_from_slice(&seat.incarnation.to_be_bytes());
            out.push(match seat.standing {
                Standing::Voter => 0,
                Standing::Newcomer => 1,
                Standing::Learner => 2,
            });
        }
    }

    /// Reads what [`Seats::encode`] writes, and returns what follows it.
    pub(super) fn take(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (epoch, rest) = u32::take(bytes).ok()?;
        let (count, mut rest) = u8::take(rest).ok()?;
        let mut seats: Vec<Seat> = Vec::new();
        for _ in 0..count {
            let (node, tail) = u64::take(rest).ok()?;
            let (incarnation, tail) = u32::take(tail).ok()?;
            let (standing, tail) = u8::take(tail).ok()?;
            let seat = Seat {
                node: NodeId::new(node),
                incarnation,
                standing: match standing {
                    0 => Standing::Voter,
                    1 => Standing::Newcomer,
                    2 => Standing::Learner,
                    _ => return None,
                },
            };
            if seats.last().is_some_and(|last| last.node >= seat.node) {
                return None;
            }
            seats.push(seat);
            rest = tail;
        }
        let is_possible = seats.len() <= MEMBERS_MAX && Epoch::new(epoch).is_some();
        is_possible.then_some((Self { epoch, seats }, rest))
    }
}

/// The members, and the map as of some slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    /// Who belongs to the group.
    pub(super) seats: Seats,
    /// Everything before the slot of its `last` index is in it; without any it is the empty map.
    pub(super) snapshot: Snapshot,
}

impl State {
    /// The first slot that is not in the snapshot.
    pub(super) fn slot(&self) -> Slot {
        Slot::new(self.snapshot.last.index.value())
    }

    /// Appends the encoding.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.seats.encode(out);
        encode_snapshot(&self.snapshot, out);
    }

    /// Reads what [`State::encode`] writes, and returns what follows it.
    pub(super) fn take(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (seats, rest) = Seats::take(bytes)?;
        let (snapshot, rest) = take_snapshot(rest)?;
        Some((Self { seats, snapshot }, rest))
    }
}

/// Appends the name of a snapshot.
pub(super) fn encode_snapshot(snapshot: &Snapshot, out: &mut Vec<u8>) {
    let EntryId { index, term } = snapshot.last;
    out.extend_from_slice(&index.value().to_be_bytes());
    out.extend_from_slice(&term.value().to_be_bytes());
    out.extend_from_slice(&snapshot.size.to_be_bytes());
    out.extend_from_slice(&snapshot.checksum.to_be_bytes());
}

/// Reads what [`encode_snapshot`] writes, and returns what follows it.
pub(super) fn take_snapshot(bytes: &[u8]) -> Option<(Snapshot, &[u8])> {
    let (index, rest) = u64::take(bytes).ok()?;
    let (term, rest) = u32::take(rest).ok()?;
    let (size, rest) = u64::take(rest).ok()?;
    let (checksum, rest) = u32::take(rest).ok()?;
    let last = EntryId::new(LogIndex::new(index), Term::new(term));
    let snapshot = Snapshot {
        last,
        size,
        checksum,
    };
    Some((snapshot, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_keep_their_order_and_are_read_as_they_were_written() {
        let [one, two, nine] = [1, 2, 9].map(NodeId::new);
        let seat = |node, standing| Seat {
            node,
            incarnation: 7,
            standing,
        };
        let seats = Seats::of_founder(two, 7)
            .with(seat(nine, Standing::Learner))
            .with(seat(one, Standing::Newcomer));
        assert_eq!((seats.epoch(), seats.len()), (3, 3));
        assert_eq!(seats.member(two), Member::new(1));
        assert_eq!(seats.node(Member::new(2).unwrap()), Some(nine));
        assert_eq!(seats.voters(), MemberSet::single(Member::new(1).unwrap()));
        let state = State {
            seats: seats.with(seat(one, Standing::Voter)).without(nine),
            snapshot: Snapshot::default(),
        };
        assert_eq!(state.seats.voters(), MemberSet::first(2));
        let mut bytes = Vec::new();
        state.encode(&mut bytes);
        assert_eq!(State::take(&bytes), Some((state, &[][..])));
        for end in 0..bytes.len() {
            assert_eq!(State::take(&bytes[..end]), None);
        }
    }
}
