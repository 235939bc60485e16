//! Liveness under partial and asymmetric partitions: every directed link graph, with no other
//! fault.
//!
//! [`Judge::is_well`] says what progress is required, and
//! [`Group::is_linked`](crate::Group::is_linked) tells it which links work. A checker that demands
//! progress with every link cut, and does not ask, says nothing about partitions and is skipped.
//!
//! This is the subcommand `topologies`. Each graph becomes a trace ([`Story`]) that begins the
//! recovery phase (`Decision::Calm`) and then cuts that graph's links. Replaying the trace checks
//! that the cluster makes progress.

use crate::clock::Moment;
use crate::crash::Finding;
use crate::decision::{Decision, Members};
use crate::law::{ENDS, Judge};
use crate::panics;
use crate::process::Process;
use crate::story::{Story, play_events};

/// The largest cluster that is tested. Five nodes have a million link graphs.
pub const MEMBERS_MAX: usize = 4;

/// Tests every link graph of a seed's cluster. Returns their number, or the first violation. The
/// number is 0 if the cluster is too large or the checker ignores links.
pub fn every<P: Process, J: Judge<P>>(seed: u64) -> Result<u64, Box<Finding<P::Wish>>> {
    let empty = Story::new(seed);
    let cluster = empty.group::<P>();
    let members = cluster.0;
    if members > MEMBERS_MAX || ignores_links::<P, J>(&empty) {
        return Ok(0);
    }

    // `graph` has a bit for each directed link, which is set if the link is cut.
    let links = members * (members - 1);
    for graph in 0..1_u64 << links {
        let mut bits = graph;
        // The recovery phase comes first, because it heals all links that were cut before it.
        let mut lines = vec![Decision::Calm];
        for sender in 0..members {
            // The next `members - 1` bits are the links from `sender`. Inserting a zero at the
            // position of `sender` turns them into a set of node ids.
            let below = bits & ((1 << sender) - 1);
            let above = (bits & ((1 << (members - 1)) - 1)) >> sender << (sender + 1);
            bits >>= members - 1;
            if below | above != 0 {
                lines.push(Decision::Cut(Members::one(sender), Members(below | above)));
            }
        }

        let story = Story {
            lines: lines
                .into_iter()
                .map(|line| (Moment::default(), line))
                .collect(),
            ..empty.clone()
        };
        let world = story.begin::<P, J>(cluster.clone());
        let breach = world
            .ok()
            .and_then(|world| play_events(world, &story.lines));
        if let Some(breach) = breach {
            let expect = Some(breach.law.into());
            let story = Story { expect, ..story };
            return Err(Box::new(Finding { breach, story }));
        }
    }
    Ok(1 << links)
}

/// Whether the checker demands progress with every link cut, and never asks which links work. Such
/// a checker would report every partition as a violation.
fn ignores_links<P: Process, J: Judge<P>>(empty: &Story<P::Wish>) -> bool {
    let probe = || {
        let mut world = empty.begin::<P, J>(empty.group::<P>()).ok()?;
        let all = Members::first(world.hosts.len());
        world.perform(Decision::Calm);
        // A single node has no link to cut.
        world.perform(Decision::Cut(all, all)).then_some(())?;
        world.settle();

        // `ENDS` is the built-in liveness invariant.
        let group = world.group();
        let is_stuck =
            world.court.breach.as_ref()?.law == ENDS.name && !world.judge.is_well(&group);
        Some(is_stuck && !group.has_asked_links.get())
    };
    panics::catch(probe) == Ok(Some(true))
}
