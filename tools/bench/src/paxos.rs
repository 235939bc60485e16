//! This workspace's `paxos-core`: a leader-based log and a leaderless register.
//!
//! Messages are frames, as those of `raft-core` are, and a write is acknowledged as soon as it is
//! offered. The log also builds the record of each write as slices, as `raft-core` does.

mod carrier;
mod log;
mod register;

use clocks::Duration;
use paxos_core::{Config, Epoch};
use quorum::systems::ReadWrite;
use quorum::{Majority, Member, MemberSet};

pub(crate) use log::{CONTENDERS, ELECTION, HEARTBEAT};
pub(crate) use register::REGISTERS;

const ELECTION_TIMEOUT: Duration = Duration::from_millis(100);

/// The configuration of member `at` in a group of `members`.
fn config(at: usize, members: usize) -> Config<Majority, Majority> {
    let majority = Majority::new(MemberSet::first(members));
    Config {
        me: member(at),
        epoch: Epoch::FIRST,
        rule: ReadWrite::new(majority, majority).expect("majorities meet"),
        learners: MemberSet::EMPTY,
        patience: ELECTION_TIMEOUT,
    }
}

fn member(at: usize) -> Member {
    Member::new(at).expect("few members")
}
