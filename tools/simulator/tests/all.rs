//! Nearly all tests of this crate, in one program.

#[macro_use]
extern crate test_tiers;

mod contract;
mod contract_flash;
mod crash_points;
mod determinism;
mod documents;
mod drivers;
mod failover;
mod flash_journal;
mod forks;
mod hostile;
mod linear;
mod mutation_checkers;
mod paxos_histories;
mod raft_hazards;
mod raft_trace;
mod reductions;
mod reference;
mod restarts;
mod scenario_files;
mod scenarios;
mod search_paxos;
mod search_raft;
mod seeded_faults;
mod state_coverage;
mod topologies;
