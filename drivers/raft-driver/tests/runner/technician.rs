//! The runner under [`harness::technician`]. `states.rs` and `Tally` check every applied command,
//! answer and read. Two more invariants are checked here. A board that calls its state current
//! lacks no command that was acknowledged [`STALE_MICROS_MAX`] ago, and no board reports a
//! difference.

use std::cell::Cell;
use std::rc::Rc;

use harness::technician::{
    Board, Firmware, Reached, SOCKETS, Site, Stop, assert_thorough, service,
};
use raft_driver::runner::{Error, Event, Settings};
use raft_driver::{Duration, Failure, Notice};

use super::hardware::id;
use super::sim::{FIVE_SEEDS, PAGES, Sim, each_seed, until};
use super::states::{HISTORY, Ledger, Old, Revertible};

/// Twelve election timeouts: the four that `is_current` promises, and four lost notices.
const STALE_MICROS_MAX: u64 = 6_000_000;
/// `small.rs` runs this file too, on a build without quiescence. That build is not optimised, so it
/// gets only a few seeds, which need not reach every case.
const IS_SMALL: bool = option_env!("QUORATE_SMALL").is_some();

/// What a running board shows.
#[derive(Default)]
struct View {
    is_voter: bool,
    is_current: bool,
    count: u32,
    acknowledged: u32,
    bad_pages: u32,
}

struct Group {
    sim: Sim,
    views: [Option<Box<dyn Fn() -> View>>; 2 * SOCKETS],
    /// Times, and the highest count that a client had seen by then.
    counts: Vec<(u64, u32)>,
    /// How often a board has fallen behind on a link that worked one way.
    left_behind: u32,
}

impl Group {
    fn start<S: Ledger>(&mut self, socket: usize, settings: Settings<'static>) {
        let node = self.sim.start_large_with::<S>(socket, settings);
        let (ether, tally) = (self.sim.ether.clone(), self.sim.tally.clone());
        let pause_max = self.sim.quiet_after.map_or(3_000_000, |_| 15_000_000);
        let acknowledged = Rc::new(Cell::new(0));
        let seen = acknowledged.clone();
        self.sim.spawn(socket, async move {
            loop {
                ether.sleep(ether.random(pause_max)).await;
                let calls = async {
                    tally.read(node).await;
                    let is_done = tally.execute(node, ether.random(160) as usize).await;
                    acknowledged.update(|count| count + u32::from(is_done));
                };
                until(ether.sleep(10_000_000), calls).await;
            }
        });
        self.sim.spawn(socket, async move {
            loop {
                let event = node.next_any_event().await;
                let is_alarm = matches!(
                    event,
                    Event::Notice(Notice::Diverged { .. } | Notice::Outvoted { .. })
                );
                assert!(!is_alarm, "board {socket} is healthy: {event}");
            }
        });
        self.views[socket] = Some(Box::new(move || View {
            is_voter: node.is_voter(),
            is_current: node.is_current(),
            count: node.peek(Ledger::count).unwrap_or(0),
            acknowledged: seen.get(),
            bad_pages: node.wear().map_or(0, |wear| wear.bad_pages),
        }));
    }

    fn view(&self, socket: usize) -> View {
        self.views[socket].as_ref().expect("it is on")()
    }

    /// Advances time, and compares each board's `is_current` with the truth.
    fn advance(&mut self, millis: u64) {
        self.sim.run(millis);
        let now = self.sim.ether.now.get();
        self.counts.push((now, self.sim.tally.count.get()));
        let mut earlier = self.counts.iter().rev();
        let due = earlier.find(|(at, _)| at + STALE_MICROS_MAX <= now);
        let due = due.map_or(0, |(_, count)| *count);
        for (socket, view) in self.views.iter().enumerate() {
            let view = view.as_ref().map(|view| view()).unwrap_or_default();
            assert!(
                !view.is_current || view.count >= due,
                "board {socket} is current with {} of {due} commands",
                view.count
            );
        }
    }
}

impl Site<32, 1024> for Group {
    const PAGES: usize = PAGES;
    const HAS_MEMBERSHIP: bool = true;

    fn random(&mut self, bound: usize) -> usize {
        self.sim.ether.random(bound as u64) as usize
    }

    fn switch_on(&mut self, socket: usize, board: &Board<32, 1024>) {
        self.sim.chips[socket] = board.chip.clone();
        let settings = self.sim.settings(socket);
        match board.firmware {
            Firmware::Old => self.start::<Old>(socket, settings),
            Firmware::OnTrial => self.start::<Revertible>(socket, settings.on_trial(0)),
            Firmware::New => self.start::<Revertible>(socket, settings),
        }
    }

    fn switch_off(&mut self, socket: usize) {
        self.sim.cut_power(socket);
    }

    fn run(&mut self, ticks: u64) {
        self.advance(50 * ticks);
    }

    fn break_link_one_way(&mut self, socket: usize) {
        // A quiescent board that hears nothing cannot notice anything.
        let is_mute = self.sim.quiet_after.is_some() || self.random(3) != 0;
        let ether = self.sim.ether.clone();
        let port = || ether.ports[socket].borrow_mut();
        let was_on = port().is_on;
        port().is_mute = is_mute;
        port().is_on &= is_mute;
        (0..30).for_each(|_| self.advance(500));
        self.left_behind +=
            u32::from(was_on && self.view(socket).count < self.sim.tally.count.get());
        port().is_mute = false;
        port().is_on = was_on;
    }

    fn replay(&mut self, socket: usize) {
        let ether = &self.sim.ether;
        let (sent, is_sender) = (ether.sent.borrow(), ether.random(2) == 0);
        let chosen = sent.iter().enumerate();
        let chosen = chosen.filter(|(_, it)| id(socket) == if is_sender { id(it.0) } else { it.3 });
        // Few frames are handshakes, and they matter most.
        let (handshakes, messages): (Vec<_>, Vec<_>) = chosen.partition(|it| it.1.2.len() == 30);
        for frames in [handshakes, messages] {
            for _ in 0..ether.random(12).min(frames.len() as u64) {
                let (number, (from, _, frame, to)) =
                    frames[ether.random(frames.len() as u64) as usize];
                let at = ether.now.get() + ether.random(1_000_000);
                ether.deliver((*from, *to), frame, (at, number));
            }
        }
    }

    fn stop(&self, socket: usize) -> Option<Stop> {
        let error = self.sim.stops[socket].borrow().clone()?;
        Some(match error {
            Error::Storage(_) | Error::Node(Failure::Full) => Stop::Flash(error.to_string()),
            Error::Superseded | Error::RolledBack => Stop::Duplicate(error.to_string()),
            _ => Stop::Other(error.to_string()),
        })
    }

    fn bad_pages(&self, socket: usize) -> u32 {
        self.view(socket).bad_pages
    }

    fn settle(&mut self, sockets: &[usize]) -> bool {
        let count = HISTORY.with_borrow(Vec::len) as u32;
        let before: Vec<_> = sockets.iter().map(|it| self.view(*it)).collect();
        (0..600).any(|_| {
            self.advance(200);
            sockets.iter().zip(&before).all(|(socket, before)| {
                let view = self.view(*socket);
                view.is_voter && view.count > count && view.acknowledged > before.acknowledged
            })
        })
    }
}

#[slow]
#[test]
fn service_technician_loses_no_command_and_stops_no_healthy_board() {
    let mut reached = Reached::new();
    let mut left_behind = 0;
    each_seed(if IS_SMALL { 4 } else { 24 }, |seed| {
        let mut sim = Sim::new(seed);
        if seed % 2 == 1 {
            sim.seeds = &FIVE_SEEDS;
        }
        sim.quiet_after = (seed % 4 >= 2 && !IS_SMALL).then_some(Duration::from_secs(2));
        sim.ether.loss_percent.set(sim.ether.random(3) * 4);
        let boards = sim.seeds.len();
        let mut group = Group {
            sim,
            views: Default::default(),
            counts: Vec::new(),
            left_behind: 0,
        };
        service(&mut group, boards, &mut reached);
        left_behind += group.left_behind;
    });
    if std::env::var("SEED").is_err() && !IS_SMALL {
        assert_thorough(&reached);
        assert!(left_behind > 0);
    }
}
