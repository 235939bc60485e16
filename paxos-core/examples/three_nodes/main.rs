//! A map on three Multi-Paxos nodes, with restarts, snapshots and a change of members. A client
//! writes all the time, and the network loses packets.
//!
//! `cluster.rs` simulates the disks, the network and the clock. `paxos_tokio.rs` runs the same node
//! as a real process.

pub(crate) mod catch_up;
pub(crate) mod cluster;
mod fetch;
pub(crate) mod interface;
pub(crate) mod node;
pub(crate) mod state;

use paxos_core::quorum::MemberSet;

use cluster::{Cluster, Map, members};
use state::Result;

pub(crate) fn main() -> Result {
    let old = MemberSet::from_bits(0b0111);
    let new = MemberSet::from_bits(0b1110);
    let mut cluster = Cluster::new(old, Map::default(), 42)?;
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
    cluster.run_until(|state| members(state) == new)?;
    cluster.crash(old.difference(new));
    cluster.write(500)?;

    println!("all nodes crash, and only 1 and 3 restart");
    cluster.crash(new);
    cluster.start(MemberSet::from_bits(0b1010))?;
    let writes = cluster.write(500)?;
    println!("both have applied {writes} writes in order");
    let reads = cluster.reads_answered;
    println!("each of {reads} reads has seen the writes that were acknowledged before it");
    Ok(())
}
