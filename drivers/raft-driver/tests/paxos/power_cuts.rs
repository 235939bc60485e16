//! All nodes lose power while one of them is in the middle of a flash operation.

use simulator::contract::{Fate, Fault, Medium as _, Rest, Torn};

use super::trio;
use crate::world::World;

/// Repeats a history for each operation of each flash, and cuts the power there. The operation is
/// lost, complete or torn. `recover` gets the nodes that ran at that moment; all are down now.
/// Returns the number of cuts.
pub(super) fn cut_power_in_every_operation<T>(
    prepare: impl Fn() -> T,
    world_of: impl Fn(&mut T) -> &mut World,
    history: impl Fn(&mut T),
    recover: impl Fn(T, &[usize]),
) -> usize {
    let torn = |bytes, rest| Fate {
        kept: 0,
        torn: Some(Torn {
            operation: 0,
            bytes,
            rest,
        }),
    };
    let fates = [
        Fate::NOTHING,
        Fate::EVERYTHING,
        torn(2, Rest::Zeros),
        torn(3, Rest::Old),
    ];
    let mut cuts = 0;
    for victim in 0..world_of(&mut prepare()).nodes.len() {
        for operation in 0.. {
            let mut subject = prepare();
            let world = world_of(&mut subject);
            let flash = &mut world.flashes[victim];
            flash.strike(flash.operations() + operation, Fault::PowerCut);
            world.failures = Some(Vec::new());
            history(&mut subject);

            let world = world_of(&mut subject);
            let failures = world.failures.take().unwrap();
            if failures.is_empty() {
                break;
            }
            assert!(
                failures.len() == 1 && !world.flashes[victim].is_powered(),
                "{failures:?}"
            );
            println!("node {victim} loses its power in operation {operation}");
            world.flashes[victim].settle(&fates[cuts % fates.len()]);
            let mut running = Vec::from_iter(0..world.nodes.len());
            running.retain(|it| world.nodes[*it].take().is_some() || *it == victim);
            recover(subject, &running);
            cuts += 1;
        }
    }
    cuts
}

/// Votes, snapshots, catching up by chunks and by entries, and an election.
fn history(world: &mut World) {
    let leader = world.leader().unwrap();
    for step in 0..30 {
        match step {
            0 => world.cut = vec![(leader + 1) % 3],
            3 | 20 => world.with(leader, |node, _, _| drop(node.checkpoint())),
            6 => world.cut = vec![(leader + 2) % 3],
            16 => world.cut = vec![leader],
            _ => {}
        }
        if let Some(leader) =
            (0..3).rfind(|it| world.nodes[*it].is_some() && world.paxos(*it).is_leader())
            && step % 3 != 2
        {
            world.execute(leader);
        }
        for _ in 0..if step < 16 { 15 } else { 50 } {
            world.run(1);
            if world.failures.iter().flatten().next().is_some() {
                return;
            }
        }
    }
}

#[test]
fn any_majority_has_what_was_acknowledged_after_a_power_cut_in_every_operation() {
    let cuts = cut_power_in_every_operation(
        || trio().0,
        |world| world,
        history,
        |mut world, _| {
            let mut done = Vec::from_iter(world.outcomes.keys().copied());
            done.retain(|id| world.is_done(*id));
            let absent = world.sent.len() % 3;
            (0..3)
                .filter(|it| *it != absent)
                .for_each(|it| world.start(it));
            world.heal();
            world.run_until(|it| it.leader().is_some());
            let leader = world.leader().unwrap();
            world.commit(leader, 1);
            let commands = world.node(leader).state().0.clone();
            assert!(
                done.iter().all(|id| commands.contains(id)),
                "{done:?} in {commands:?}"
            );
            world.start(absent);
            world.converge_on(&commands);
        },
    );
    assert!(cuts >= 100, "{cuts} cuts");
}
