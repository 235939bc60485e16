//! Compares two quorum systems for nine machines at three sites, before one of them is deployed.
//!
//! A majority needs any five machines. A hierarchy needs two machines at each of two sites, so it
//! survives more failures while a site is down, and fewer in the worst case.

use std::error::Error;

use quorum::analysis::{self, Availability};
use quorum::intersection::always_meet;
use quorum::systems::{Level, hierarchical};
use quorum::{Majority, MemberSet, System};

/// The round trip from the leader to each machine, in milliseconds. Each site has one slow machine.
const ROUND_TRIPS: [u64; 9] = [0, 1, 40, 10, 11, 50, 70, 71, 110];

/// The machines that are left when the third site and one machine at each other site are down.
const SURVIVORS: MemberSet = MemberSet::from_bits(0b000_011_011);

fn describe(name: &str, system: &impl System) -> Result<(), Box<dyn Error>> {
    // Two quorums without a common member could elect two leaders.
    always_meet(system, system)?;

    let latency = analysis::latency(system, |member| ROUND_TRIPS[member.index()]);
    let resilience = Availability::of(system)?.resilience();
    println!("{name}");
    println!("  commits in {} ms", latency.ok_or("no quorum")?);
    println!("  survives any {} failures", resilience.ok_or("no quorum")?);
    println!(
        "  works with two machines at each of two sites: {}",
        system.is_quorum(SURVIVORS)
    );
    Ok(())
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let machines = MemberSet::first(9);
    let majority = Majority::new(machines);
    let hierarchy = hierarchical::<4>(machines, &[Level::majority(3), Level::majority(3)])?;
    describe("majority", &majority)?;
    describe("hierarchy", &hierarchy)?;
    assert!(hierarchy.is_quorum(SURVIVORS) && !majority.is_quorum(SURVIVORS));

    // Each is safe alone, but a running group must not switch from one to the other in one step.
    let conflict = always_meet(&majority, &hierarchy).expect_err("two quorums are disjoint");
    println!("a direct switch is unsafe: {conflict}");
    Ok(())
}
