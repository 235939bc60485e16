//! Liveness checks: is an entry still decided after its messages are lost?
//!
//! An implementation of a proven protocol can still stall forever, if a lost message is never
//! retransmitted or a duplicate is counted twice. Each case injects one such fault and then runs
//! the group for a long time on a lossless network. Every entry in the leader's log must eventually
//! be decided. Each case runs with many seeds, which determine the number of earlier entries and
//! which messages are lost.

mod omni;
mod ours;
mod world;

use clap::Args;

use omni::Omni;
use ours::Ours;
use world::{End, Subject, World};

/// Options of `stuck`.
#[derive(Args, Clone, Copy)]
pub(crate) struct Effort {
    /// Runs of each case
    #[arg(long, default_value_t = 400)]
    seeds: u64,
    /// Rounds of heartbeats on a quiet network, after which whatever is not decided never will be
    #[arg(long, default_value_t = 5_000, value_name = "ROUNDS")]
    patience: u64,
}

/// What happens to the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Case {
    /// The requests to accept the last entry are lost.
    LastAccept,
    /// The answers to them are.
    LastAccepted,
    /// Messages are lost at this rate, per thousand, while a hundred entries are proposed.
    Loss(u64),
    /// Nothing, but the nodes are numbered from 6 on, and the log is to be cut back.
    Numbers,
    /// All links are cut except those of one node. The value is the number of copies of each
    /// heartbeat response.
    QuorumLoss(u64),
}

const CASES: [(Case, &str); 9] = [
    (Case::LastAccept, "the last accept is lost, on all links"),
    (
        Case::LastAccepted,
        "both answers to the last accept are lost",
    ),
    (
        Case::Loss(10),
        "1 % of all messages are lost during 100 proposals",
    ),
    (Case::Loss(50), "5 %"),
    (Case::Loss(100), "10 %"),
    (Case::Loss(200), "20 %"),
    (
        Case::Numbers,
        "nodes 6, 7 and 8: the log is never truncated",
    ),
    (
        Case::QuorumLoss(1),
        "five nodes, the links between all but one are cut",
    ),
    (
        Case::QuorumLoss(2),
        "the same, and answers to heartbeats come twice",
    ),
];

/// Prints the table.
pub(crate) fn run(effort: Effort) {
    println!(
        "### Runs out of {} that never finish, after {} rounds without faults\n",
        effort.seeds, effort.patience
    );
    println!(
        "| | omnipaxos 0.2: never done | done, and not known to all | paxos-core: never done | done, and not known to all |"
    );
    println!("|---|---:|---:|---:|---:|");
    for (case, name) in CASES {
        let (omni, ours) = (count::<Omni>(case, effort), count::<Ours>(case, effort));
        println!(
            "| {name} | {} | {} | {} | {} |",
            omni.undecided, omni.untold, ours.undecided, ours.untold
        );
    }
}

/// Runs that never end.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Stuck {
    undecided: usize,
    untold: usize,
}

fn count<S: Subject>(case: Case, effort: Effort) -> Stuck {
    let mut stuck = Stuck::default();
    for seed in 1..=effort.seeds {
        match end::<S>(case, seed, effort.patience) {
            End::Complete => {}
            End::Untold => stuck.untold += 1,
            End::Undecided => stuck.undecided += 1,
        }
    }
    stuck
}

fn end<S: Subject>(case: Case, seed: u64, patience: u64) -> End {
    let ids: &[u64] = match case {
        Case::Numbers => &[6, 7, 8],
        Case::QuorumLoss(_) => &[1, 2, 3, 4, 5],
        Case::LastAccept | Case::LastAccepted | Case::Loss(_) => &[1, 2, 3],
    };
    let mut world = World::<S>::settled(ids, seed);
    let before = 1 + world.random.below(20);
    world.propose_each_round(before);
    let leader = world.leader().expect("a quiet network");
    match case {
        Case::LastAccept => {
            world.subject.propose(leader);
            world.carry_unless(|from, _| from == leader);
        }
        Case::LastAccepted => {
            world.subject.propose(leader);
            world.carry_unless(|_, to| to == leader);
        }
        Case::Loss(permille) => {
            world.loss = permille;
            world.propose_each_round(100);
            world.loss = 0;
        }
        Case::Numbers => {
            world.subject.cut_back(leader);
            world.carry();
            // What is decided and cannot be cut off is there for ever.
            return match world.subject.kept_from(leader) < before {
                true => End::Undecided,
                false => End::Complete,
            };
        }
        Case::QuorumLoss(copies) => {
            // The node that stays connected to all others is not the leader.
            world.bridge = Some((leader + 1) % ids.len());
            world.answer_copies = copies;
            world.pass(50);
            world.propose_each_round(20);
        }
    }
    world.pass(patience);
    world.end()
}

#[cfg(test)]
mod tests {
    use super::{CASES, Case, Effort, count};
    use super::{Omni, Ours, Stuck};

    const EFFORT: Effort = Effort {
        seeds: 60,
        patience: 300,
    };

    #[test]
    fn paxos_core_always_goes_on() {
        for (case, name) in CASES {
            assert_eq!(count::<Ours>(case, EFFORT), Stuck::default(), "{name}");
        }
    }

    /// The table measures something: a group that does get stuck is counted, and one that does not is not.
    #[test]
    fn what_never_ends_is_counted() {
        let few = Effort {
            seeds: 10,
            ..EFFORT
        };
        let counts = [Case::LastAccept, Case::QuorumLoss(1), Case::QuorumLoss(2)]
            .map(|case| count::<Omni>(case, few).undecided);
        assert_eq!(counts, [10, 0, 10]);
    }
}
