//! A map on three Multi-Paxos nodes, with restarts, snapshots and a change of members. A client
//! writes all the time, and the network loses packets.
//!
//! Copy `node.rs` and `catch_up.rs`, and put your own state into `state.rs`. `cluster.rs` simulates
//! the disks, the network and the clock. The `paxos-driver` crate has real files and sockets, and
//! also cluster ids and a check for members that have lost their disks.

pub(crate) mod catch_up;
pub(crate) mod cluster;
pub(crate) mod node;
pub(crate) mod state;

use paxos_core::quorum::MemberSet;

use cluster::Cluster;
use state::State;

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

pub(crate) fn main() -> Result {
    let old = MemberSet::from_bits(0b0111);
    let new = MemberSet::from_bits(0b1110);
    let mut cluster = Cluster::new(&State::new(old), 42)?;
    cluster.loss_percent = 1;
    cluster.start(old)?;
    cluster.write(500)?;

    println!("node 1 crashes, misses more than the others keep, and restarts");
    let away = MemberSet::from_bits(0b0010);
    cluster.crash(away);
    cluster.write(2_500)?;
    cluster.start(away)?;
    cluster.write(500)?;

    println!("node 3 replaces node 0, which runs until the new members have stored the change");
    cluster.start(new.difference(old))?;
    cluster.wanted_members = new;
    cluster.run_until(|state| state.members() == new)?;
    cluster.crash(old.difference(new));
    cluster.write(500)?;

    println!("all nodes crash, and only 1 and 3 restart");
    cluster.crash(new);
    cluster.start(MemberSet::from_bits(0b1010))?;
    let writes = cluster.write(500)?;
    println!("both have applied {writes} writes in order");
    Ok(())
}
