//! The driver's tests again, with `paxos-driver` under the name of `raft-driver`. Left out are those
//! of Raft's formats, of its witnesses and quiescence, and of the async runner.

#[macro_use]
extern crate test_tiers;

extern crate paxos_driver as raft_driver;

macro_rules! raft_only {
    ($($item:item)*) => {};
}

macro_rules! by_protocol {
    ($raft:expr, $paxos:expr) => {
        $paxos
    };
}

mod admission;
mod amnesia;
mod cluster;
mod common;
mod field;
mod forwarding;
mod latency;
mod linearizable;
mod log;
mod outcomes;
mod paxos;
mod read_back;
mod server;
mod server_simulation;
mod sizes;
mod snapshots;
mod steady_writes;
mod testing;
mod transfers;
mod waiting;
mod world;
mod wrong_clock;
