//! All tests of the driver, as one program.

#[macro_use]
extern crate test_tiers;

/// Items that `on_paxos.rs` leaves out.
macro_rules! raft_only {
    ($($item:item)*) => { $($item)* };
}

/// Selects the first expression on Raft, and the second on Paxos.
macro_rules! by_protocol {
    ($raft:expr, $paxos:expr) => {
        $raft
    };
}

mod admission;
mod amnesia;
mod cluster;
mod common;
mod contract;
mod cuts;
mod disks;
mod errors;
mod field;
mod files;
mod forwarding;
mod hosts;
mod latency;
mod legacy;
mod linearizable;
mod lines;
mod log;
mod messages;
mod outcomes;
mod read_back;
mod runner;
mod server;
mod server_simulation;
mod sizes;
mod snapshots;
mod source;
mod steady_writes;
mod stored;
mod testing;
mod transfers;
mod upgrade;
mod waiting;
mod wire;
mod world;
mod wrong_clock;
