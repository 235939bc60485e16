//! How many probes a search takes, and that it still finds every cycle.

use std::collections::HashSet;
use std::iter;

use coordination_core::Member;
use coordination_core::deadlock::{Detector, Probe, Wait};
use proof_kit::Random;
use proof_kit::random::Stream;

use crate::commit_node::member;
use crate::{at, ms};

const MEMBERS: usize = 20;

type Edge = (usize, usize);

fn detectors(edges: &[Edge]) -> Vec<Detector<MEMBERS>> {
    let new = |me| Detector::new(member(me), 0, ms(100));
    let mut all: Vec<_> = (0..MEMBERS).map(new).collect();
    for &(from, to) in edges {
        let number = all[from].wait(at(0), member(to));
        all[to].handle_request(member(from), number);
    }
    all
}

/// All members time out, and each probe is delivered twice, in random order. Checks the bound on
/// probes, and returns their initiators and the reported cycles.
fn search(
    all: &mut [Detector<MEMBERS>],
    now: u64,
    random: &mut Random,
) -> (Vec<usize>, Vec<Vec<Wait>>) {
    let (mut sent, mut cycles) = (HashSet::new(), Vec::new());
    let mut wire: Vec<(Member, Probe<MEMBERS>)> = Vec::new();
    let mut poll = |me: usize, detector: &mut Detector<MEMBERS>, wire: &mut Vec<_>| {
        for (to, probe) in iter::from_fn(|| detector.poll_probe()) {
            let key = (probe.path[0].member.index(), me, to, probe.round);
            assert!(sent.insert(key), "a second probe: {key:?}");
            wire.extend([(to, probe.clone()), (to, probe)]);
        }
        cycles.extend(detector.poll_deadlock().map(|cycle| cycle.to_vec()));
    };
    for (me, detector) in all.iter_mut().enumerate() {
        detector.handle_timeout(at(now));
        poll(me, detector, &mut wire);
    }
    while !wire.is_empty() {
        let (to, probe) = wire.swap_remove(random.index(wire.len()));
        all[to.index()].handle_probe(probe);
        poll(to.index(), &mut all[to.index()], &mut wire);
    }
    (sent.iter().map(|key| key.0).collect(), cycles)
}

/// Whether a cycle has this member as its highest.
fn tops_a_cycle(edges: &[Edge], top: usize) -> bool {
    let (mut reached, mut left) = (HashSet::new(), vec![top]);
    while let Some(from) = left.pop() {
        let next = edges.iter().filter(|edge| edge.0 == from && edge.1 <= top);
        left.extend(next.map(|edge| edge.1).filter(|to| reached.insert(*to)));
    }
    reached.contains(&top)
}

#[test]
fn a_queue_takes_one_probe_per_wait_edge_and_not_one_per_path() {
    let edges = (0..MEMBERS).flat_map(|from| (0..from).map(move |to| (from, to)));
    let mut all = detectors(&edges.collect::<Vec<_>>());
    for now in [100, 200] {
        let (initiators, cycles) = search(&mut all, now, &mut Random::new(now, Stream::Network));
        let of_last = initiators.iter().filter(|it| **it == MEMBERS - 1);
        assert_eq!((of_last.count(), cycles.len()), (190, 0));
    }
}

#[test]
fn one_probe_per_edge_and_round_finds_every_cycle() {
    let mut found = 0;
    for seed in harness::soak::seeds(0..500) {
        let mut random = Random::new(seed, Stream::Network);
        let members = 1 + random.index(10);
        let pairs = (0..members).flat_map(|from| (0..members).map(move |to| (from, to)));
        let density = 1 + random.index(6);
        let edges: Vec<Edge> = pairs.filter(|_| random.index(10) < density).collect();
        let expected: Vec<usize> = (0..members)
            .filter(|top| tops_a_cycle(&edges, *top))
            .collect();
        let mut all = detectors(&edges);
        // The second search shows that the first leaves nothing in its way.
        for now in [100, 200] {
            let mut victims = Vec::new();
            for cycle in search(&mut all, now, &mut random).1 {
                let path: Vec<usize> = cycle.iter().map(|wait| wait.member.index()).collect();
                let mut hops = path.iter().zip(path.iter().cycle().skip(1));
                assert!(
                    hops.all(|(from, to)| edges.contains(&(*from, *to))),
                    "seed {seed}"
                );
                victims.push(path[0]);
            }
            victims.sort_unstable();
            assert_eq!(victims, expected, "seed {seed}: {edges:?}");
            found += victims.len();
        }
    }
    assert!(found > 1_000, "{found}");
}

#[test]
fn a_process_that_waits_for_itself_is_reported() {
    let cycles = search(
        &mut detectors(&[(3, 3)]),
        100,
        &mut Random::new(0, Stream::Network),
    )
    .1;
    let (member, number) = (member(3), 1);
    assert_eq!(cycles, [[Wait { member, number }]]);
}

#[test]
fn a_reading_a_day_ahead_does_not_stop_the_searches() {
    let mut all = detectors(&[(0, 1), (1, 0)]);
    for now in [86_400_000, 200, 300] {
        assert_eq!(
            search(&mut all, now, &mut Random::new(0, Stream::Network))
                .1
                .len(),
            1,
            "at {now}"
        );
    }
    all[0].handle_timeout(at(86_400_000));
    all[0].wait(at(400), member(2));
    assert_eq!(all[0].poll_timeout(), Some(at(500)));
}
