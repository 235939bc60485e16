//! The presets on links with their real bit rates, against the table in docs/hardware.md.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;

use harness::flash_chips::{Chip, Kind};
use links::transports::airtime::Modulation;
use links::transports::airtime::SpreadingFactor::{Sf7, Sf9, Sf12};
use raft_driver::runner::{self, AsyncFlash, Handle, Preset, Resources, Settings};
use raft_driver::{Duration, NodeId};

use super::channel::{self, Channel, Medium, Stack, Station};
use super::hardware::id;
use super::sim::{KEY, Sim, each_seed, leads};
use super::states::Old;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/hardware.md");
/// The board of the channel's task.
const NO_BOARD: usize = 99;

fn preset(medium: Medium, boards: usize) -> Preset {
    match medium {
        Medium::Ethernet => Preset::ethernet(),
        Medium::Can(bit_rate) => Preset::can(bit_rate, boards).unwrap(),
        Medium::Ieee802154 => Preset::ieee802154(boards),
        Medium::Lora(factor) => Preset::lora(Modulation::usual(factor).airtime(64), boards),
    }
}

struct Group {
    sim: Sim,
    medium: Medium,
    channel: Rc<RefCell<Channel>>,
    /// The preset of the boards that start from now on.
    preset: Preset,
    nodes: Vec<Handle<'static, Old>>,
    /// At how many instants each board's runner was polled.
    wakeups: Rc<[Cell<u64>; 5]>,
}

impl Group {
    /// Switches new boards on together, and waits until all vote.
    fn form(seed: u64, medium: Medium, boards: usize, preset: Preset) -> Self {
        let mut sim = Sim::new(seed);
        sim.seeds = (0..boards).map(id).collect::<Vec<NodeId>>().leak();
        sim.chips = std::array::from_fn(|_| Chip::new(Kind::Ecc, 16));
        let channel = Rc::<RefCell<Channel>>::default();
        let carrying = channel::carry(channel.clone(), medium, sim.ether.clone());
        sim.spawn(NO_BOARD, carrying);
        let (nodes, wakeups) = Default::default();
        let mut group = Self {
            sim,
            medium,
            channel,
            preset,
            nodes,
            wakeups,
        };
        group.nodes = (0..boards).map(|board| group.start(board)).collect();
        let (millis, nodes) = (2 * preset.call_timeout().as_millis(), &group.nodes);
        let is_formed = (group.sim).run_until(millis, |_| nodes.iter().all(Handle::is_voter));
        assert!(is_formed, "no group forms on {medium:?}");
        group
    }

    fn start(&mut self, board: usize) -> Handle<'static, Old> {
        self.cut_power(board);
        let (sim, wakeups) = (&mut self.sim, self.wakeups.clone());
        let (hardware, ether) = (sim.hardware(board), sim.ether.clone());
        let settings = Settings::new(id(board), sim.seeds, &KEY, ether.random(1 << 30));
        let (node, mut runner) = runner::new(
            settings.preset(self.preset),
            AsyncFlash(hardware.clone(), 0..16 * 1024),
            Stack::new(&self.channel, self.medium, hardware.clone(), self.preset),
            hardware,
            Box::leak(Box::new(Resources::<Old, 2048, 512, 253, 5>::new())),
        );
        sim.spawn(board, async move {
            let (mut run, mut polled_at) = (pin!(runner.run()), None);
            let error = poll_fn(|context| {
                let now = ether.now.get();
                wakeups[board].update(|it| it + u64::from(polled_at.replace(now) != Some(now)));
                run.as_mut().poll(context)
            });
            panic!("{}", error.await);
        });
        node
    }

    fn cut_power(&mut self, board: usize) {
        self.sim.cut_power(board);
        self.channel.borrow_mut().stations[board] = Station::default();
    }

    fn leader(&self) -> usize {
        self.nodes.iter().position(|node| leads(*node)).unwrap()
    }

    /// Returns the seconds that it took.
    fn commit(&mut self, board: usize) -> f64 {
        let (node, tally) = (self.nodes[board], self.sim.tally.clone());
        let (since, before) = (self.sim.ether.now.get(), tally.acknowledged.get());
        (self.sim).spawn(board, async move { while !tally.execute(node, 8).await {} });
        let millis = self.preset.call_timeout().as_millis();
        let is_done = (self.sim).run_until(millis, |sim| sim.tally.acknowledged.get() > before);
        assert!(is_done, "a call on {:?} times out", self.medium);
        (self.sim.ether.now.get() - since) as f64 / 1e6
    }

    fn run(&mut self, heartbeats: u64) {
        (self.sim).run(heartbeats * self.preset.heartbeat_interval().as_millis());
    }

    /// The percentage of the link that all boards take, that of the leader alone, and its wake-ups
    /// in a minute.
    fn measure(&mut self, heartbeats: u64) -> [f64; 3] {
        let (leader, since) = (self.leader(), self.sim.ether.now.get());
        (self.channel.borrow_mut().stations.iter_mut()).for_each(|it| it.micros = 0);
        self.wakeups[leader].take();
        self.run(heartbeats);
        let micros = (self.sim.ether.now.get() - since) as f64;
        let stations = &self.channel.borrow().stations;
        let all: u64 = stations.iter().map(|it| it.micros).sum();
        let wakeups = self.wakeups[leader].get() * 60_000_000;
        [all * 100, stations[leader].micros * 100, wakeups].map(|it| it as f64 / micros)
    }

    /// The seconds from the leader's death to a commit at another board. It dies just after a
    /// heartbeat, which is the worst moment.
    fn fail_over(&mut self) -> f64 {
        let (leader, channel) = (self.leader(), self.channel.clone());
        let heartbeat = self.preset.heartbeat_interval().as_millis();
        self.run(12);
        self.sim.run(heartbeat / 3);
        let sent = || channel.borrow().stations[leader].micros;
        let before = sent();
        self.sim.run_until(heartbeat, |_| sent() > before);
        self.sim.run(heartbeat / 16);
        self.cut_power(leader);
        let seconds = self.commit((leader + 1) % self.nodes.len());
        self.nodes[leader] = self.start(leader);
        seconds
    }

    /// The times of `count` failovers, sorted.
    fn failovers(&mut self, count: usize) -> Vec<f64> {
        let mut seconds: Vec<_> = (0..count).map(|_| self.fail_over()).collect();
        seconds.sort_by(f64::total_cmp);
        seconds
    }
}

/// Compares a row of the table with a new group, and returns its idle shares and its failovers.
fn check_row(name: &str, medium: Medium, boards: usize, preset: Preset) -> ([f64; 2], Vec<f64>) {
    let mut group = Group::form(1, medium, boards, preset);
    group.run(20);
    // That includes one round of capability handshakes.
    let [share, leader_share, wakeups] = group.measure(256);
    let failovers = group.failovers(11);
    let heartbeat = preset.heartbeat_interval().as_millis() as f64 / 1000.0;
    let measured = [heartbeat, share, wakeups, failovers[5]];
    let start = format!("| {name} | {boards} |");
    println!("{start} {measured:.2?}; failovers {failovers:.2?}");
    let page = std::fs::read_to_string(PAGE).unwrap();
    let row = page.lines().find_map(|line| line.strip_prefix(&start));
    let cells = row.expect("the row is missing").split_terminator('|');
    let number = |cell: &str| {
        cell.split_whitespace()
            .next()?
            .replace(',', "")
            .parse()
            .ok()
    };
    let published: Vec<f64> = cells.map(|cell| number(cell).unwrap()).collect();
    assert_eq!(published.len(), measured.len());
    // Failovers depend on random timeouts.
    for (column, tolerance) in [0.01, 0.03, 0.05, 0.25].into_iter().enumerate() {
        let error = (published[column] - measured[column]).abs();
        assert!(
            error <= tolerance * measured[column],
            "{start} {measured:.2?}"
        );
    }
    ([share, leader_share], failovers)
}

fn check(name: &str, medium: Medium, boards: usize) -> ([f64; 2], Vec<f64>) {
    check_row(name, medium, boards, preset(medium, boards))
}

#[slow]
#[test]
fn five_boards_take_3_percent_of_can_at_250_kbit_and_fail_over_in_3_seconds() {
    let ([share, _], failovers) = check("`can`, 250 kbit/s", Medium::Can(250_000), 5);
    // A split vote costs another timeout.
    assert!(share <= 3.0 && failovers[8] <= 3.0);
}

#[slow]
#[test]
fn other_wired_presets_match_the_table() {
    for (kilobits, boards) in [(125, 5), (500, 3), (1000, 5)] {
        let name = format!("`can`, {kilobits} kbit/s");
        assert!(check(&name, Medium::Can(kilobits * 1000), boards).0[0] <= 3.0);
    }
    check("`ethernet`, 10 Mbit/s", Medium::Ethernet, 3);
}

#[slow]
#[test]
fn idle_boards_take_1_percent_of_802_15_4() {
    for boards in [3, 5] {
        assert!(check("`ieee802154`", Medium::Ieee802154, boards).0[0] <= 1.0);
    }
}

#[slow]
#[test]
fn idle_leader_on_lora_leaves_half_of_its_duty_cycle() {
    for factor in [Sf7, Sf9, Sf12] {
        let name = format!("`lora`, SF{}", factor as u8);
        assert!(check(&name, Medium::Lora(factor), 3).0[1] <= 0.5);
    }
}

#[test]
fn idle_boards_on_batteries_neither_send_nor_wake() {
    let preset = Preset::ieee802154(3).on_battery();
    let (shares, _) = check_row("`ieee802154`, `on_battery`", Medium::Ieee802154, 3, preset);
    assert_eq!(shares, [0.0; 2]);
}

#[test]
fn group_forms_on_a_can_bus_with_the_ethernet_preset() {
    each_seed(5, |seed| {
        let mut group = Group::form(seed, Medium::Can(250_000), 5, Preset::ethernet());
        group.commit(4);
    });
}

#[test]
fn group_forms_on_the_slowest_can_bus_with_the_frame_timeout_of_its_preset() {
    let medium = Medium::Can(10_000);
    each_seed(3, |seed| {
        _ = Group::form(seed, medium, 5, preset(medium, 5)).commit(4)
    });
}

#[slow]
#[test]
fn lost_frames_cost_a_group_on_802_15_4_neither_its_leader_nor_its_short_frames() {
    let mut group = Group::form(1, Medium::Ieee802154, 3, Preset::ieee802154(3));
    group.sim.ether.loss_percent.set(5);
    let before = group.nodes[0].status().unwrap().term;
    assert!(group.measure(500)[0] <= 1.0);
    assert_eq!(group.nodes[0].status().unwrap().term, before);
}

#[slow]
#[test]
fn new_timers_take_effect_in_a_rolling_update() {
    let (medium, fast, slow) = (
        Medium::Ieee802154,
        Preset::ethernet(),
        Preset::ieee802154(3),
    );
    each_seed(6, |seed| {
        let mut group = Group::form(seed, medium, 3, fast);
        for preset in [slow, fast] {
            for board in (0..3).map(|it| (it + seed as usize) % 3) {
                group.preset = preset;
                group.nodes[board] = group.start(board);
                // Boards with either timers keep the leader that they have.
                group.preset = slow;
                group.commit(board);
                let term = group.nodes[board].status().unwrap().term;
                group.run(15);
                assert_eq!(group.nodes[board].status().unwrap().term, term);
            }
            group.preset = preset;
            let ([share, ..], failover) = (group.measure(20), group.fail_over());
            assert_eq!(
                (share <= 1.0, failover > 2.5),
                (preset == slow, preset == slow)
            );
        }
    });
}

/// Such a board is meant to lead only when it is told to.
#[test]
fn leader_with_a_long_election_timeout_does_not_slow_the_failover() {
    let (mut sim, nodes, leader) = Sim::led();
    let (slow, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let [min, max] = [60, 120].map(Duration::from_secs);
    let settings = (sim.settings(slow)).raft(|raft| raft.election_timeout(min, max));
    let (node, mut runner) = sim.build_with::<Old>(slow, settings);
    sim.spawn(slow, async move { panic!("{}", runner.run().await) });

    sim.cut_power(other);
    sim.commit(nodes[leader], 1);
    let transferred = sim.finish(async move { nodes[leader].transfer_leadership().await });
    assert_eq!(transferred, Ok(()));
    let other = sim.start::<Old>(other);
    sim.commit(other, 2);
    assert!(leads(node));
    sim.cut_power(slow);
    assert!(sim.run_until(10_000, |_| leads(nodes[leader]) || leads(other)));
}
