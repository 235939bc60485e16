//! Random histories in whole rounds. Each request reaches a bare quorum or a single member, and
//! mostly not the owner, so these go deeper into recoveries than a simulated network does.

use paxos_core::egalitarian::Instance;
use proof_kit::Random;
use proof_kit::random::Stream;

use super::group::Group;
use super::machine::{Op, instance};
use super::{scaled, setting, shapes};

fn op(chance: &mut Random, keys: u64, id: u32) -> Op {
    let (key, other) = (chance.below(keys) as u8, 1 << chance.below(keys));
    let (reads, writes) = match chance.below(8) {
        0 => (1 << key, 0),
        1 => (other, 1 << key),
        2 => (0, 1 << key | other),
        _ => (0, 1 << key),
    };
    Op {
        reads,
        writes,
        ..Op::write(key, id)
    }
}

fn round(group: &mut Group, chance: &mut Random, (me, instance): (usize, Instance)) {
    let members = group.hosts.len();
    let shunned = if chance.chance(750) {
        instance.owner.index()
    } else {
        me
    };
    let mut set: Vec<usize> = (0..members)
        .filter(|it| ![me, shunned].contains(it))
        .collect();
    let size = if chance.chance(330) { 1 } else { members / 2 };
    while set.len() > size {
        set.swap_remove(chance.index(set.len()));
    }
    for _ in 0..=chance.below(2) {
        match chance.chance(830) {
            true => group.ask(me, instance, &set),
            false => group.tell(me, instance, &set),
        }
    }
}

/// Returns the number of validations.
fn play(seed: u64, shapes: &[(usize, u64)]) -> u32 {
    let chance = &mut Random::new(seed, Stream::Workload);
    let mut group = Group::new(chance.pick(shapes));
    let (members, keys) = (group.hosts.len(), chance.between(1, 3));
    let (mut left, mut led) = (chance.between(2, 5), Vec::new());
    let mut latest = (0, instance(0, 1));
    for _ in 0..chance.between(10, 60) {
        let me = chance.index(members);
        match chance.below(40) {
            dice if led.is_empty() || (left > 0 && dice < 4) => {
                if let Some(instance) = group.try_propose(me, |id| op(chance, keys, id)) {
                    (left, latest) = (left - 1, (me, instance));
                    led.push(latest);
                }
            }
            4..13 => {
                latest = (me, chance.pick(&led).1);
                led.push(latest);
                group.recover(me, latest.1);
            }
            13 => group.tick(&[me]),
            14 => group.restart(me),
            15 => {
                group.hosts[me].is_disk_slow ^= true;
                group.serve(me);
            }
            16..19 if !group.network.is_empty() => {
                let packet = group.network[chance.index(group.network.len())].clone();
                group.deliver(&packet);
            }
            dice => {
                if dice < 24 {
                    latest = chance.pick(&led);
                }
                round(&mut group, chance, latest);
            }
        }
    }
    for _ in 0..members / 2 {
        group.hosts[chance.index(members)].is_down = true;
    }
    group
        .hosts
        .iter_mut()
        .for_each(|host| host.is_disk_slow = false);
    group.settle();
    let hosts = group.hosts.iter();
    hosts.map(|host| host.machine.counters().validations).sum()
}

/// Names the seed if the test fails.
struct Replay(u64);

impl Drop for Replay {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("EPAXOS_SEED={} replays this", self.0);
        }
    }
}

#[slow]
#[test]
fn progress() {
    let shapes = shapes();
    if let Some(seed) = setting("EPAXOS_SEED") {
        play(seed, &shapes);
        return;
    }
    let runs = scaled(2_000);
    let validations = (1..=runs).map(Replay).map(|seed| play(seed.0, &shapes));
    let validations = validations.map(u64::from).sum::<u64>();
    println!("{runs} histories, {validations} validations");
    assert!(validations > runs / 10);
}
