//! The membership and quorum rule of a simulated Paxos cluster.

use clocks::Duration;
use paxos_core::{Config, Epoch};
use proof_kit::{Random, random::Stream};
use quorum::expression::{Builder, Expression};
use quorum::systems::{ReadWrite, grid, weighted_majority};
use quorum::{Member, MemberSet};
use serde::{Deserialize, Serialize};

/// Steps of the longest rule: a grid of two rows takes seven.
const STEPS: usize = 7;

/// Who suffices for something.
pub(super) type Quorums = Expression<STEPS>;

/// A place in a group.
type Seat = Config<Quorums, Quorums>;

/// Hosts of a world, whether they belong to the group or not.
pub(super) const HOSTS: usize = 6;

/// Two rows: one of each promises; one of each and all of one accept.
const GRID: u32 = 0;
/// The first member has two votes.
const WEIGHTED: u32 = 15;

/// The members of an epoch, in the bits of a number, so that values can tell of them: the lowest
/// four say how many promise (and as many accept as it takes), or [`GRID`] or [`WEIGHTED`]; then
/// come those who decide, then those who are only told.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct Group(pub(super) u32);

impl Group {
    /// Three to five members that decide, and sometimes one that is only told.
    pub(super) fn draw(chance: &mut Random) -> Self {
        let count = chance.between(3, 5) as usize;
        Self::of(MemberSet::first(count), chance)
    }

    /// Majorities of three to five members, which can do without any one of them.
    pub(super) fn draw_majority(chance: &mut Random) -> Self {
        let count = chance.between(3, 5) as u32;
        Group(((1 << count) - 1) * 16 + count / 2 + 1)
    }

    /// Another group, by a number that says which. It has some member of this one: somebody must
    /// tell the others of it.
    pub(super) fn next(self, which: u64) -> Self {
        let chance = &mut Random::new(which, Stream::Workload);
        let mut voters = self.voters();
        for _ in 0..chance.between(1, 3) {
            let one = MemberSet::from_bits(1 << chance.index(HOSTS));
            let other = match voters.intersection(one).is_empty() {
                true => voters.union(one),
                false => voters.difference(one),
            };
            let has_old = !other.intersection(self.voters()).is_empty();
            if (3..=5).contains(&other.len()) && has_old {
                voters = other;
            }
        }
        Self::of(voters, chance)
    }

    fn of(voters: MemberSet, chance: &mut Random) -> Self {
        let count = voters.len() as u64;
        let kind = match chance.below(6) {
            0 => GRID,
            1 => WEIGHTED,
            2 | 3 => chance.between(1, count) as u32,
            _ => (count / 2 + 1) as u32,
        };
        let others = MemberSet::first(HOSTS).difference(voters);
        let learner = others.iter().nth(chance.index(others.len()));
        let learner = learner.filter(|_| chance.chance(300));
        let learners: MemberSet = learner.into_iter().collect();
        Group((learners.bits() << HOSTS | voters.bits()) as u32 * 16 + kind)
    }

    /// The configuration of one of its members in the first epoch.
    pub(super) fn first_config(self, me: usize, patience: Duration) -> Seat {
        let config = Member::new(me).and_then(|me| self.config(me, Epoch::FIRST, patience));
        config.expect("a member of the group")
    }

    pub(super) fn voters(self) -> MemberSet {
        MemberSet::from_bits(u64::from(self.0 >> 4)).intersection(MemberSet::first(HOSTS))
    }

    pub(super) fn learners(self) -> MemberSet {
        let learners = MemberSet::from_bits(u64::from(self.0 >> (4 + HOSTS)));
        learners.intersection(MemberSet::first(HOSTS))
    }

    pub(super) fn has(self, member: Member) -> bool {
        self.voters().union(self.learners()).contains(member)
    }

    /// The configuration for a member, or `None` for a non-member.
    pub(super) fn config(self, me: Member, epoch: Epoch, patience: Duration) -> Option<Seat> {
        Config::new(me, epoch, self.rule()?, self.learners(), patience).ok()
    }

    /// Who must promise, and who must accept; none for a number that stands for no group.
    pub(super) fn rule(self) -> Option<ReadWrite<Quorums, Quorums>> {
        let mut voters = self.voters().iter();
        let rule = match self.0 % 16 {
            GRID => {
                let first: MemberSet = voters.by_ref().take(2).collect();
                grid(&[first, voters.collect()])
            }
            WEIGHTED => {
                let first = voters.next();
                let weight = |member| (member, 1 + u32::from(Some(member) == first));
                let weights: Vec<(Member, u32)> = self.voters().iter().map(weight).collect();
                weighted_majority(&weights).map(ReadWrite::with_dual)
            }
            count => {
                let rule = Builder::new().choose(count, self.voters()).build();
                rule.map(ReadWrite::with_dual)
            }
        };
        rule.ok()
    }
}
