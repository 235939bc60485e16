//! Coverage-guided simulation of Raft, which forks a run at each new kind of state
//! ([`proof_kit::forks`]).
//!
//! Two states are of the same kind if the hosts have the same roles and the same ranks by term, log
//! and commit index, ignoring their ids.

use proof_kit::forks::Fork;
use raft_core::Role;

use crate::oracle::Violation;
use crate::world::chain::mix;
use crate::world::stats::Count;
use crate::world::swarm::HOSTS_MAX;
use crate::world::{Options, Progress, World};

impl Fork for World {
    type Options = Options;
    type Violation = Violation;

    fn blank() -> Self {
        World::blank()
    }

    fn reset(&mut self, seed: u64, options: Options) -> Result<(), Violation> {
        World::reset(self, seed, options)
    }

    fn copy_from(&mut self, other: &Self) {
        World::copy_from(self, other);
    }

    fn reseed(&mut self, seed: u64) {
        World::reseed(self, seed);
    }

    fn step(&mut self) -> Result<bool, Violation> {
        Ok(World::step(self)? == Progress::Ends)
    }

    fn is_over_the_storm(&self) -> bool {
        World::is_over_the_storm(self)
    }

    fn situation(&self) -> u64 {
        situation(self)
    }

    fn events(&self) -> u64 {
        self.stats().count(Count::Event)
    }
}

/// A few bits of each host, in an order that does not depend on their numbers.
fn situation(world: &World) -> u64 {
    let mut codes = [0_u64; HOSTS_MAX];
    let machines = || world.hosts.iter().map(|host| host.raft.as_ref());
    for (code, raft) in codes.iter_mut().zip(machines()) {
        let Some(raft) = raft else {
            *code = 1;
            continue;
        };
        let (term, last, commit) = (raft.term(), raft.last(), raft.commit());
        let others = || machines().flatten();
        // How many are ahead says as much as a rank.
        let terms = others().filter(|other| other.term() > term).count();
        let logs = others().filter(|other| {
            let theirs = other.last();
            (theirs.term, theirs.index) > (last.term, last.index)
        });
        let commits = others().filter(|other| other.commit() > commit).count();
        let role = match raft.role() {
            Role::Follower => 0,
            Role::PreCandidate => 1,
            Role::Candidate => 2,
            Role::Leader => 3,
        };
        let flags = [
            raft.is_joint(),
            raft.is_voter(),
            raft.durable() < last.index,
            commit < last.index,
            raft.base().index > raft.delivered(),
            raft.leader().is_some(),
        ];
        let bits = flags
            .iter()
            .fold(0, |bits, flag| bits << 1 | u64::from(*flag));
        let places = (terms << 8 | logs.count() << 4 | commits) as u64;
        *code = 2 | role << 2 | bits << 4 | places << 12;
    }
    let codes = &mut codes[..world.hosts.len()];
    codes.sort_unstable();
    codes
        .iter()
        .fold(codes.len() as u64, |hash, code| mix(hash, *code))
}
