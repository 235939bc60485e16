//! Boards compare their states, and one that is outvoted serves nothing from its own.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use raft_driver::runner::{CallError, Event, Handle, StateMachine};
use raft_driver::{Duration, Notice, Role};
use serde::{Deserialize, Serialize};

use super::hardware::id;
use super::sim::{FIVE_SEEDS, Sim, each_seed, until};

/// Twenty election timeouts, and time for the messages.
const PAUSE_MILLIS: u64 = 11_000;

#[derive(Serialize, Deserialize)]
enum Order {
    Add(u8),
    Reset,
    /// Only version 1 may get it.
    SetAlarm(u8),
}

/// Version 0 has only the sum in its format, and version 1 also the alarm.
#[derive(Default)]
struct Meter<const VERSION: u8> {
    sum: u32,
    alarm: u8,
    /// A mistake: `apply` also adds this reading of the board's own sensor.
    reading: Cell<u32>,
}

impl<const VERSION: u8> Serialize for Meter<VERSION> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match VERSION {
            0 => self.sum.serialize(serializer),
            _ => (self.alarm, self.sum).serialize(serializer),
        }
    }
}

impl<'de, const VERSION: u8> Deserialize<'de> for Meter<VERSION> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut meter = Self::default();
        match VERSION {
            0 => meter.sum = Deserialize::deserialize(deserializer)?,
            _ => (meter.alarm, meter.sum) = Deserialize::deserialize(deserializer)?,
        }
        Ok(meter)
    }
}

impl<const VERSION: u8> StateMachine for Meter<VERSION> {
    type Command = Order;
    type Answer = u32;
    const VERSION: u8 = VERSION;

    fn apply(&mut self, order: Order) -> u32 {
        match order {
            Order::Add(units) => self.sum += u32::from(units) + self.reading.get(),
            Order::Reset => self.sum = 0,
            Order::SetAlarm(level) => self.alarm = level,
        }
        self.sum
    }

    fn upgrade(_: u8, bytes: &[u8]) -> Option<Self> {
        let sum = Self::decode(bytes)?;
        Some(Self {
            sum,
            ..Self::default()
        })
    }

    fn downgrade(&self) -> Option<(u8, impl Serialize)> {
        Some((0, self.sum))
    }
}

type Node<const VERSION: u8 = 0> = Handle<'static, Meter<VERSION>>;

struct Group {
    sim: Sim,
    /// Each notice, with the board that has reported it.
    notices: Rc<RefCell<Vec<(usize, Notice)>>>,
}

impl Group {
    fn new(seed: u64, boards: usize) -> Self {
        let mut sim = Sim::new(seed);
        sim.seeds = &FIVE_SEEDS[..boards];
        let notices = Rc::default();
        Group { sim, notices }
    }

    /// Boards of version 0 that all vote, and have not compared for a while.
    fn formed(mut self) -> (Self, Vec<Node>) {
        let nodes = Vec::from_iter((0..self.sim.seeds.len()).map(|board| self.start(board, None)));
        self.sim.wait_until(&nodes, Handle::is_voter);
        self.sim.run(PAUSE_MILLIS);
        (self, nodes)
    }

    fn start<S: StateMachine>(&mut self, board: usize, trial: Option<u8>) -> Handle<'static, S> {
        let settings = self.sim.settings(board);
        let settings = trial.into_iter().fold(settings, |it, old| it.on_trial(old));
        let node = self.sim.start_large_with::<S>(board, settings);
        let notices = self.notices.clone();
        self.sim.spawn(board, async move {
            loop {
                if let Event::Notice(notice) = node.next_any_event().await {
                    notices.borrow_mut().push((board, notice));
                }
            }
        });
        node
    }

    fn order<const V: u8>(&mut self, node: Node<V>, order: Order) -> Result<u32, CallError> {
        self.sim.finish(async move { node.execute(&order).await })
    }

    fn read(&mut self, node: Node) -> Result<u32, CallError> {
        self.sim.finish(async move { node.read(|it| it.sum).await })
    }

    /// Lets these boards apply one command with a reading, and waits for a comparison.
    fn diverge<const V: u8>(&mut self, wrong: &[Node<V>]) {
        for node in wrong {
            node.peek(|meter| meter.reading.set(100)).unwrap();
        }
        self.order(wrong[0], Order::Add(1)).unwrap();
        self.sim.run(PAUSE_MILLIS);
    }
}

fn leader(nodes: &[Node]) -> usize {
    let leads = |node: &Node| node.status().is_some_and(|it| it.role == Role::Leader);
    nodes.iter().position(leads).expect("a board leads")
}

fn outvoted(nodes: &[Node]) -> Vec<usize> {
    Vec::from_iter((0..nodes.len()).filter(|board| nodes[*board].is_outvoted()))
}

#[test]
fn outvoted_board_serves_nothing_but_still_commits_until_it_agrees_again() {
    let (mut group, nodes) = Group::new(1, 3).formed();
    let [first, wrong, third] = [0, 1, 2].map(|it| (leader(&nodes) + it) % 3);
    group.diverge(&[nodes[wrong]]);
    assert_eq!(outvoted(&nodes), [wrong]);
    let notices = group.notices.take();
    assert!(notices.contains(&(first, Notice::Diverged { from: id(wrong) })));
    let is_verdict =
        |it: &(_, _)| matches!(*it, (board, Notice::Outvoted { .. }) if board == wrong);
    assert!(notices.iter().any(is_verdict));
    assert!(!nodes[wrong].is_current() && nodes[first].is_current() && nodes[third].is_current());

    // The wrong board is a part of the majority now, and keeps its verdict.
    group.sim.cut_power(third);
    assert_eq!(group.read(nodes[wrong]), Err(CallError::Outvoted));
    assert_eq!(
        group.order(nodes[wrong], Order::Add(1)),
        Err(CallError::Unknown)
    );
    assert_eq!(group.read(nodes[first]), Ok(2));
    group.sim.run(2 * PAUSE_MILLIS);
    assert!(nodes[wrong].is_outvoted() && nodes[wrong].is_voter());

    assert_eq!(group.order(nodes[first], Order::Reset), Ok(0));
    group.sim.wait_until(&[nodes[wrong]], Handle::is_current);
    assert_eq!(group.read(nodes[wrong]), Ok(0));
}

#[test]
fn new_board_that_differs_is_outvoted() {
    let (mut group, mut nodes) = Group::new(1, 3).formed();
    nodes.push(group.start(3, None));
    group.sim.wait_until(&nodes, Handle::is_voter);
    group.diverge(&[nodes[3]]);
    assert_eq!(outvoted(&nodes), [3]);
    assert_eq!(group.read(nodes[3]), Err(CallError::Outvoted));
}

#[slow]
#[test]
fn outvoted_leader_hands_over_to_the_majority() {
    for second in 1..5 {
        let (mut group, nodes) = Group::new(1, 5).formed();
        let wrong = [0, second].map(|it| (leader(&nodes) + it) % 5);
        let term = nodes[0].status().unwrap().term.value();
        group.diverge(&wrong.map(|board| nodes[board]));
        assert!(wrong.iter().all(|board| nodes[*board].is_outvoted()));
        assert!(!wrong.contains(&leader(&nodes)));
        assert_eq!(nodes[0].status().unwrap().term.value(), term + 1);
    }
}

#[slow]
#[test]
fn outvoted_board_that_is_elected_hands_over_at_once() {
    let (mut group, nodes) = Group::new(1, 3).formed();
    let wrong = (leader(&nodes) + 1) % 3;
    group.diverge(&[nodes[wrong]]);
    let mut was_elected = false;
    for _ in 0..20 {
        let node = nodes[leader(&nodes)];
        let term = node.status().unwrap().term.value();
        let _ = group
            .sim
            .finish(async move { node.transfer_leadership().await });
        group.sim.run(400);
        assert_ne!(leader(&nodes), wrong);
        was_elected |= node.status().unwrap().term.value() == term + 2;
    }
    assert!(was_elected);
}

#[slow]
#[test]
fn verdict_is_not_stored_and_erasing_is_the_way_back() {
    let (mut group, mut nodes) = Group::new(1, 3).formed();
    let wrong = (leader(&nodes) + 1) % 3;
    group.diverge(&[nodes[wrong]]);
    // The wrong sum goes into a snapshot.
    (0..60).for_each(|_| _ = group.order(nodes[wrong], Order::Add(0)));
    nodes[wrong] = group.start(wrong, None);
    group.sim.run(1);
    assert!(outvoted(&nodes).is_empty());
    group.sim.wait_until(&[nodes[wrong]], Handle::is_outvoted);

    group.sim.erase(wrong);
    nodes[wrong] = group.start(wrong, None);
    group.sim.wait_until(&nodes, Handle::is_voter);
    group.sim.run(2 * PAUSE_MILLIS);
    assert_eq!(group.read(nodes[wrong]), Ok(1));
}

#[slow]
#[test]
fn board_that_stops_comparing_is_current_again() {
    let (mut group, nodes) = Group::new(1, 3).formed();
    group.diverge(&[nodes[1]]);
    assert_eq!(outvoted(&nodes), [1]);
    nodes[1].stop_comparing();
    group.sim.run(2 * PAUSE_MILLIS);
    assert_eq!(group.read(nodes[1]), Ok(101));
}

#[slow]
#[test]
fn across_versions_a_difference_is_only_reported() {
    for is_new_board_wrong in [true, false] {
        let (mut group, old) = Group::new(1, 3).formed();
        let new = [1, 2].map(|board| group.start::<Meter<1>>(board, None));
        group.sim.wait_until(&new, Handle::is_current);
        group.sim.run(2 * PAUSE_MILLIS);
        assert_eq!(group.notices.take(), []);

        if is_new_board_wrong {
            group.diverge(&new);
        } else {
            group.diverge(&old[..1]);
        }
        assert!(old[0].is_current() && new.iter().all(Handle::is_current));
        let notices = group.notices.take();
        assert!((0..3).all(|board| notices.iter().any(|it| it.0 == board)));
        assert!(
            notices
                .iter()
                .all(|it| matches!(it.1, Notice::Diverged { .. }))
        );
    }
}

#[slow]
#[test]
fn update_that_adds_a_field_and_a_command_reports_nothing_on_trial_or_after_a_revert() {
    let (mut group, _) = Group::new(1, 3).formed();
    fn work<const V: u8>(group: &mut Group, node: Node<V>) {
        for _ in 0..2 {
            while group.order(node, Order::Add(1)).is_err() {}
            group.sim.run(PAUSE_MILLIS);
        }
    }
    let new = [0, 1, 2].map(|board| {
        let on_trial = group.start::<Meter<1>>(board, Some(0));
        work(&mut group, on_trial);
        let reverted = group.start::<Meter<0>>(board, None);
        work(&mut group, reverted);
        let new = group.start::<Meter<1>>(board, Some(0));
        work(&mut group, new);
        new.confirm_update();
        new
    });
    group.sim.wait_until(&new, Handle::is_group_updated);
    group.order(new[0], Order::SetAlarm(9)).unwrap();
    let restarted = group.start::<Meter<1>>(1, None);
    work(&mut group, restarted);
    assert_eq!(group.notices.take(), []);

    // The boards have been comparing.
    group.diverge(&[restarted]);
    assert!(restarted.is_outvoted());
}

#[test]
fn sleeping_group_with_an_outvoted_board_stays_silent() {
    let mut group = Group::new(1, 3);
    group.sim.quiet_after = Some(Duration::from_secs(1));
    let (mut group, nodes) = group.formed();
    group.diverge(&[nodes[2]]);
    assert_eq!(outvoted(&nodes), [2]);
    let polls = group.sim.polls;
    group.sim.run(100 * PAUSE_MILLIS);
    assert_eq!(group.sim.polls, polls);
}

#[derive(Default, Serialize, Deserialize)]
struct Map(HashMap<u8, u8>);

impl StateMachine for Map {
    type Command = (u8, u8);
    type Answer = ();

    fn apply(&mut self, (key, value): (u8, u8)) {
        self.0.insert(key, value);
    }
}

/// With two entries, two of the three maps always have the same order.
#[test]
fn random_order_of_a_map_is_no_difference() {
    for seed in 0..4 {
        let mut group = Group::new(seed, 3);
        let nodes = [0, 1, 2].map(|board| group.start::<Map>(board, None));
        group.sim.wait_until(&nodes, Handle::is_voter);
        for key in 0..2 {
            let node = nodes[0];
            group
                .sim
                .finish(async move { node.execute(&(key, 1)).await.unwrap() });
        }
        group.sim.run(2 * PAUSE_MILLIS);
        assert_eq!(group.notices.take(), []);
    }
}

/// Boards work under loss, power cuts and erasures, and then a minority reads a sensor.
#[slow]
#[test]
fn only_wrong_boards_are_outvoted_under_loss_and_power_cuts() {
    each_seed(6, |seed| {
        let boards = [3, 5][seed as usize % 2];
        let (mut group, mut nodes) = Group::new(seed, boards).formed();
        let ether = group.sim.ether.clone();
        let draw = || ether.random(boards as u64) as usize;
        ether.loss_percent.set(ether.random(3) * 8);
        let mut wrong = Vec::new();
        for step in 0..40 {
            if step == 20 {
                assert_eq!(group.notices.take(), []);
                wrong = Vec::from_iter((0..boards / 2).map(|_| draw()));
                group.sim.wait_until(&nodes, Handle::is_current);
                for board in &wrong {
                    nodes[*board].peek(|meter| meter.reading.set(100));
                }
            }
            let board = draw();
            match ether.random(6) {
                0 if !wrong.contains(&board) => nodes[board] = group.start(board, None),
                1 if wrong.is_empty() => {
                    group.sim.wait_until(&nodes, Handle::is_voter);
                    group.sim.erase(board);
                    nodes[board] = group.start(board, None);
                    group.sim.wait_until(&nodes, Handle::is_voter);
                }
                _ => {
                    let (node, ether) = (nodes[board], ether.clone());
                    group.sim.finish(async move {
                        until(ether.sleep(5_000_000), node.execute(&Order::Add(1))).await
                    });
                }
            }
            group.sim.run(ether.random(3_000));
            assert!(outvoted(&nodes).iter().all(|board| wrong.contains(board)));
        }
        ether.loss_percent.set(0);
        group.sim.run(3 * PAUSE_MILLIS);
        wrong.sort_unstable();
        wrong.dedup();
        assert_eq!(outvoted(&nodes), wrong);
        assert!(!wrong.contains(&leader(&nodes)));
    });
}
