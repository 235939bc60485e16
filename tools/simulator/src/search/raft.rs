//! Bounded model checking of the shipping code of `raft-core`: every order of events within a
//! profile's bounds.
//!
//! A model of a protocol can be correct while the code is wrong. But exploring the code itself is
//! slow if each step clones nodes, encodes frames and hashes kilobytes.
//!
//! # State representation
//!
//! A node's step depends only on its state and its input. Node states (Raft state, clock, disk,
//! write in flight) are therefore interned by their canonical form
//! ([`raft_core::Raft::canonical`]), frames are interned too, and each step is computed once and
//! memoised. A cluster state is a handful of ids. Each id has a cached fingerprint for every
//! permutation of the nodes, and a state's fingerprint is a sum of those, so symmetric states count
//! once.
//!
//! # Transitions
//!
//! The frames in flight form a set. A lost frame is one that is never delivered, or is evicted when
//! the set is full. Each clock advances independently: to the next heartbeat, past the leader
//! stickiness period, or past every deadline. A crash keeps any part of the unsynced write, and the
//! node restarts through `Recovered` and `restore`. The profile sets the bounds.

mod audit;
mod changing;
mod clockwork;
mod coverage;
mod disks;
mod divided;
mod driver;
mod ending;
mod frames;
mod ghost;
mod group;
mod injected;
mod inputs;
mod judge;
mod names;
mod node;
mod pace;
mod prefix;
mod prelude;
mod profile;
mod reading;
mod reduce;
mod reference;
mod shape;
mod situation;
mod step;
mod wanderer;
mod words;

use std::time::Duration;

pub use audit::audit;
pub use changing::Move;
pub use coverage::Coverage;
pub use group::{Action, RaftSpace, State};
pub use injected::Sabotage;
pub use profile::{Ending, Menu, Profile, Reduction, Time, profile, profiles};
pub use situation::Grain;
pub use step::Input;
pub use wanderer::{Habit, Wanderer};

use super::explore::{End, Limits, Report, explore};
use super::lasso::lasso;

/// A violation found by the model checker, and the cost of finding it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caught {
    /// The invariant that does not hold.
    pub invariant: &'static str,
    /// After how many steps.
    pub depth: u32,
    /// How many states were met until then.
    pub states: u64,
    /// How long it took.
    pub time: Duration,
}

/// The budget of an exploration.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The maximum number of states.
    pub states_max: u64,
    /// The time limit.
    pub time_max: Option<Duration>,
    /// The size of the table of visited states, in bytes.
    pub memory_bytes: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Budget {
            states_max: u64::MAX,
            time_max: Some(Duration::from_secs(60)),
            memory_bytes: 1 << 30,
        }
    }
}

/// Explores a profile until it finds a violation, runs out of states or exhausts the budget.
/// Returns any violation and the report.
pub fn hunt_report(
    profile: &Profile,
    sabotage: Sabotage,
    budget: &Budget,
) -> (Option<Caught>, Report) {
    let mut space = RaftSpace::new(*profile, sabotage, 0);
    let limits = Limits {
        states_max: budget.states_max,
        time_max: budget.time_max,
        memory_bytes: budget.memory_bytes,
        ..Limits::default()
    };
    let report = if profile.ending == Ending::Calm {
        lasso(&mut space, &limits).0
    } else {
        explore(&mut space, &limits)
    };
    let caught = match &report.end {
        End::Caught(caught) => Some(Caught {
            invariant: caught.invariant,
            depth: caught.depth,
            states: report.states,
            time: report.time,
        }),
        End::Closed | End::Stopped(_) => None,
    };
    (caught, report)
}

/// Explores a profile within a budget, and returns any violation.
pub fn hunt(profile: &Profile, budget: &Budget) -> Option<Caught> {
    hunt_report(profile, Sabotage::None, budget).0
}
