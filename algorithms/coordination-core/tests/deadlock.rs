//! Exhaustive tests of deadlock detection among three processes, and of the prevention rules.

use std::collections::BTreeSet;

use coordination_core::deadlock::{
    Detector, Probe, Round, Wait, WaitDie, WoundWait, wait_die, wound_wait,
};

use crate::commit_node::member;
use crate::{at, explore, ms};

const MEMBERS: usize = 3;

#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    None,
    /// A cycle is reported after the first round, without confirmation.
    OneRound,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Packet {
    Request(u32),
    /// The request was granted, or its withdrawal confirmed.
    Answer(u32),
    /// The request is withdrawn.
    Withdraw(u32),
    Probe(Probe<MEMBERS>),
}

/// The waiting process, the one that it waits for, and the wait's number.
type Edge = (usize, usize, u32);

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    detectors: [Detector<MEMBERS>; MEMBERS],
    wires: Vec<(usize, usize, Packet)>,
    /// The edges as the waiting processes see them.
    waits: BTreeSet<Edge>,
    /// The edges as the awaited processes see them.
    open: BTreeSet<Edge>,
    /// Every cycle that ever existed, starting at its highest member.
    cycles: BTreeSet<Vec<(usize, u32)>>,
    /// The number of waits that may still begin.
    begins: u8,
    /// The number of waits that may still end, by withdrawal or by a grant.
    ends: u8,
    /// The members that may still start a search.
    looks: [bool; MEMBERS],
}

impl State {
    fn new(begins: u8) -> Self {
        Self {
            detectors: [0, 1, 2].map(|me| Detector::new(member(me), 0, ms(100))),
            wires: Vec::new(),
            waits: BTreeSet::new(),
            open: BTreeSet::new(),
            cycles: BTreeSet::new(),
            begins,
            ends: 1,
            // Only the highest member's probe can return.
            looks: [false, false, true],
        }
    }

    fn begin(&mut self, from: usize, to: usize) {
        let number = self.detectors[from].wait(at(0), member(to));
        self.waits.insert((from, to, number));
        self.wires.push((from, to, Packet::Request(number)));
    }

    /// The current cycles.
    fn present(&self) -> BTreeSet<Vec<(usize, u32)>> {
        let edges: Vec<&Edge> = self.waits.intersection(&self.open).collect();
        let mut paths: Vec<Vec<&Edge>> = edges.iter().map(|edge| vec![*edge]).collect();
        let mut cycles = BTreeSet::new();
        while let Some(path) = paths.pop() {
            let (first, last) = (path[0], path[path.len() - 1]);
            if last.1 == first.0 {
                let is_highest = path.iter().all(|edge| edge.0 <= first.0);
                let cycle = path.iter().map(|edge| (edge.0, edge.2)).collect();
                cycles.extend(is_highest.then_some(cycle));
                continue;
            }
            for next in edges.iter().filter(|edge| edge.0 == last.1) {
                if !path.contains(next) {
                    paths.push([path.clone(), vec![next]].concat());
                }
            }
        }
        cycles
    }

    fn deliver(&mut self, place: usize) {
        let (from, to, packet) = self.wires.remove(place);
        let detector = &mut self.detectors[to];
        match packet {
            Packet::Request(number) => {
                detector.handle_request(member(from), number);
                self.open.insert((from, to, number));
            }
            Packet::Answer(number) => {
                if self.waits.remove(&(to, from, number)) {
                    detector.stop(member(from));
                }
            }
            Packet::Withdraw(number) => {
                if self.open.remove(&(from, to, number)) {
                    detector.answer(member(from), number);
                }
            }
            Packet::Probe(probe) => detector.handle_probe(probe),
        }
    }

    /// Polls the detectors, and checks their reports.
    fn look(mut self, flaw: Flaw) -> Result<(Self, usize), String> {
        self.cycles.extend(self.present());
        let mut reports = 0;
        for me in 0..MEMBERS {
            let mut cycles = Vec::new();
            while let Some((to, probe)) = self.detectors[me].poll_probe() {
                let is_back = probe.round == Round::Second && probe.path[0].member == member(me);
                if flaw == Flaw::OneRound && is_back {
                    cycles.push(probe.path.clone());
                }
                self.wires.push((me, to.index(), Packet::Probe(probe)));
            }
            cycles.extend(self.detectors[me].poll_deadlock());
            for cycle in cycles {
                reports += 1;
                let cycle = cycle
                    .iter()
                    .map(|Wait { member, number }| (member.index(), *number));
                if !self.cycles.contains(&cycle.collect::<Vec<_>>()) {
                    return Err("a phantom is reported".into());
                }
            }
        }
        Ok((self, reports))
    }

    /// Checks that a lasting cycle is reported by one of its members, once per round of timeouts.
    fn is_found(&self) -> Result<(), String> {
        let cycles = self.present();
        let mut state = self.clone();
        let mut reports = 0;
        for me in 0..MEMBERS {
            state.detectors[me].handle_timeout(at(99_999));
            loop {
                let (next, more) = state.look(Flaw::None)?;
                (state, reports) = (next, reports + more);
                if state.wires.is_empty() {
                    break;
                }
                state.deliver(0);
            }
        }
        match reports == cycles.len() {
            true => Ok(()),
            false => Err(format!("{reports} reports of {} circles", cycles.len())),
        }
    }
}

fn next(state: &State, flaw: Flaw) -> Result<Vec<State>, String> {
    let mut states = Vec::new();
    if state.wires.is_empty() {
        state.is_found()?;
    }
    for place in 0..state.wires.len() {
        let mut next = state.clone();
        next.deliver(place);
        states.push(next.look(flaw)?.0);
    }
    for me in 0..MEMBERS {
        for other in (0..MEMBERS).filter(|other| *other != me) {
            let waits = state
                .waits
                .iter()
                .find(|(from, to, _)| (*from, *to) == (me, other));
            match waits {
                Some(edge) if state.ends > 0 => {
                    // It gives up.
                    let mut next = state.clone();
                    next.ends -= 1;
                    next.waits.remove(edge);
                    next.detectors[me].stop(member(other));
                    next.wires.push((me, other, Packet::Withdraw(edge.2)));
                    states.push(next.look(flaw)?.0);
                }
                None if state.begins > 0 => {
                    let mut next = state.clone();
                    next.begins -= 1;
                    next.begin(me, other);
                    states.push(next.look(flaw)?.0);
                }
                _ => {}
            }
        }
        if state.looks[me] && state.detectors[me].poll_timeout().is_some() {
            let mut next = state.clone();
            next.looks[me] = false;
            next.detectors[me].handle_timeout(at(9_999));
            states.push(next.look(flaw)?.0);
        }
    }
    for (from, to, number) in state.open.iter().filter(|_| state.ends > 0) {
        let mut next = state.clone();
        next.ends -= 1;
        next.open.remove(&(*from, *to, *number));
        next.detectors[*to].answer(member(*from), *number);
        next.wires.push((*to, *from, Packet::Answer(*number)));
        states.push(next.look(flaw)?.0);
    }
    Ok(states)
}

#[slow]
#[test]
fn each_cycle_is_reported_once_and_phantoms_never() {
    let states = explore(State::new(3), |state| next(state, Flaw::None)).unwrap();
    println!("{states} states");
    assert!(states > 10_000, "{states}");
}

#[test]
fn a_probe_that_goes_round_once_reports_phantoms() {
    let found = explore(State::new(3), |state| next(state, Flaw::OneRound));
    assert_eq!(found, Err("a phantom is reported".into()));
}

#[test]
fn the_highest_member_of_a_cycle_reports_it() {
    let mut state = State::new(0);
    for me in 0..MEMBERS {
        state.begin(me, (me + 1) % MEMBERS);
    }
    while !state.wires.is_empty() {
        state.deliver(0);
    }
    state.detectors[2].handle_timeout(at(99));
    assert!(
        state.detectors[2].poll_probe().is_none(),
        "it has not waited for long"
    );
    for detector in &mut state.detectors {
        detector.handle_timeout(at(100));
    }
    for _ in 0..20 {
        (state, _) = state.look(Flaw::None).unwrap();
        if !state.wires.is_empty() {
            let (_, to, packet) = state.wires.remove(0);
            if let Packet::Probe(probe) = packet {
                state.detectors[to].handle_probe(probe);
            }
            if let Some(cycle) = state.detectors[to].poll_deadlock() {
                assert_eq!((to, cycle.len()), (2, MEMBERS));
                return;
            }
        }
    }
    panic!("the cycle was not detected");
}

#[test]
fn a_late_duplicate_request_reopens_no_wait() {
    let first = |number| Probe {
        round: Round::First,
        path: [Wait {
            member: member(2),
            number,
        }]
        .into_iter()
        .collect(),
    };
    let mut detector = Detector::<MEMBERS>::new(member(0), 0, ms(100));
    detector.wait(at(0), member(1));
    detector.handle_request(member(2), 1);
    detector.handle_probe(first(1));
    assert!(detector.poll_probe().is_some(), "it is passed on");
    detector.answer(member(2), 1);
    detector.handle_request(member(2), 1);
    detector.handle_probe(first(1));
    assert_eq!(detector.poll_probe(), None);
}

/// Under either rule, the waits that are allowed can form no cycle.
#[test]
fn prevention_allows_no_wait_cycle() {
    const AGES: u32 = 5;
    let rules: [fn(&u32, &u32) -> bool; 2] = [
        |asks, holds| wait_die(asks, holds) == WaitDie::Wait,
        |asks, holds| wound_wait(asks, holds) == WoundWait::Wait,
    ];
    for may_wait in rules {
        // The transitive closure of the allowed waits.
        let mut reach: BTreeSet<(u32, u32)> = (0..AGES)
            .flat_map(|asks| (0..AGES).map(move |holds| (asks, holds)))
            .filter(|(asks, holds)| asks != holds && may_wait(asks, holds))
            .collect();
        assert_eq!(
            reach.len() as u32,
            AGES * (AGES - 1) / 2,
            "one of each pair may wait"
        );
        for _ in 0..AGES {
            let further = reach.iter().flat_map(|(from, over)| {
                let next = reach.iter().filter(move |(second, _)| second == over);
                next.map(move |(_, to)| (*from, *to))
            });
            let further: Vec<_> = further.collect();
            reach.extend(further);
        }
        assert!(reach.iter().all(|(from, to)| from != to));
    }
}
