//! Checks the rule for times to live, with a lock for an hour.
//!
//! Each reply to `PTTL` says when the lock will end. That moment must not move in true time, beyond
//! the bounds in `docs/time.md`. So a short run sees every jump of the group's time.

use core::cell::{Cell, RefCell};
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::time::sleep;

use super::clients::{Answer, Client};
use super::world::{Invariant, World};
use crate::base::timestamp::Now;
use crate::base::watch::Instant;
use crate::io::storage::offset;

const TIME_TO_LIVE: Duration = Duration::from_secs(3600);
/// Servers count whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);
/// What the changes of leader in one run may lose on sound links.
const HANDOVER_LOSS_MAX: Duration = Duration::from_millis(100);
/// The precision with which wall clocks count an outage.
const OUTAGE_ERROR_MAX: Duration = Duration::from_secs(1);

/// The events for which the rule makes allowances.
#[derive(Default)]
pub(super) struct Excuses {
    /// The end and the length of each fault that delays messages.
    delays: RefCell<Vec<(Instant, Duration)>>,
    /// The nodes whose wall clocks have been wrong, and when that last began.
    wrong_clocks: RefCell<BTreeMap<u64, Instant>>,
    /// When a majority was last seen not running.
    outage: Cell<Option<Instant>>,
    /// A node with a wrong clock has been the only voter.
    has_wrong_clock_ruled: Cell<bool>,
}

impl Excuses {
    pub(super) fn note_delay(&self, time: Duration) {
        self.delays.borrow_mut().push((Instant::now() + time, time));
    }

    pub(super) fn note_wrong_clock(&self, node: u64) {
        self.wrong_clocks.borrow_mut().insert(node, Instant::now());
    }

    /// Notes whether a majority runs. A node counts once it has been ready.
    pub(super) fn look_for_outage(&self, world: &World) {
        for facts in world
            .hosts
            .iter()
            .filter_map(|host| host.look(|engine| engine.raft_facts()))
        {
            let peers = facts.peers.iter().filter(|peer| peer.is_voter);
            let voters = Vec::from_iter(
                peers
                    .map(|peer| peer.id)
                    .chain(facts.is_voter.then_some(facts.id)),
            );
            let running = voters
                .iter()
                .filter(|id| world.host(**id).has_been_ready.get());
            if facts.is_voter && 2 * running.count() <= voters.len() {
                self.outage.set(Some(Instant::now()));
            }
            if voters == [facts.id] && self.wrong_clocks.borrow().contains_key(&facts.id) {
                self.has_wrong_clock_ruled.set(true);
            }
        }
    }

    fn delays_since(&self, start: Instant) -> Duration {
        let delays = self.delays.borrow();
        delays
            .iter()
            .filter(|(end, _)| *end >= start)
            .map(|(_, time)| *time)
            .sum()
    }

    /// By how much a time to live that was read at `old` may be early and late by now.
    fn bounds(&self, world: &World, old: &Reading) -> (Duration, Duration) {
        let start = old.asked;
        let elapsed = start.elapsed();
        if self.outage.get().is_none_or(|at| at < start) {
            let late = HANDOVER_LOSS_MAX + elapsed * 3 / 1000 + self.delays_since(start);
            return (ROUNDING + elapsed / 1000, late);
        }
        // Earlier faults may have left an offset, unless all clocks were right at the reading.
        let since = if old.were_clocks_right {
            start
        } else {
            world.workstation.created
        };
        let error = OUTAGE_ERROR_MAX + self.delays_since(since);
        let whole_run = world.workstation.uptime();
        match self
            .wrong_clocks
            .borrow()
            .values()
            .filter(|at| **at >= since)
            .count()
        {
            1 if self.has_wrong_clock_ruled.get() => (Duration::MAX, Duration::MAX),
            0 if old.were_clocks_right => (OUTAGE_ERROR_MAX, error),
            0 => (error, error),
            // A clock that is behind can hide an outage, which a later one may make up for.
            1 if old.were_clocks_right => (OUTAGE_ERROR_MAX, whole_run),
            1 => (whole_run, whole_run),
            _ => (Duration::MAX, Duration::MAX),
        }
    }
}

/// Whether every machine's wall clock and every node's time are right, and no offset is stored.
fn are_clocks_right(world: &World) -> bool {
    let date = world.workstation.wall_clock();
    world.hosts.iter().all(|host| {
        let machine = &host.machine;
        let is_right = |now: Now| {
            now.ahead == 0 && Duration::from_millis(now.time.0).abs_diff(date) < HANDOVER_LOSS_MAX
        };
        machine.wall_clock() == date
            && host.look(|engine| engine.time()).is_none_or(is_right)
            && matches!(offset::load(&mut *machine.directory.borrow_mut()), Ok(0))
    })
}

/// A reply that has said how long the lock still lasts.
#[derive(Clone, Copy)]
struct Reading {
    asked: Instant,
    answered: Instant,
    left: Duration,
    were_clocks_right: bool,
}

/// The readings since the lock was taken.
#[derive(Default)]
pub(super) struct Lease(RefCell<Vec<Reading>>);

impl Lease {
    pub(super) async fn watch(self: Rc<Self>, world: Rc<World>) {
        let mut client = Client::new(&world);
        while !world.is_work_over.get() {
            self.read(&world, &mut client).await;
            sleep(world.millis(100, 800)).await;
        }
    }

    /// Takes the lock, or checks how long it still lasts.
    pub(super) async fn check(&self, world: &World) {
        let mut client = Client::new(world);
        while self.read(world, &mut client).await.is_none() {}
    }

    async fn read(&self, world: &World, client: &mut Client<'_>) -> Option<()> {
        let request = match self.0.borrow().len() {
            0 => format!("SET lease holder NX EX {}", TIME_TO_LIVE.as_secs()),
            _ => "PTTL lease".to_owned(),
        };
        let asked = Instant::now();
        let were_clocks_right = are_clocks_right(world);
        let mut answer = client.ask(&request).await;
        // An attempt with an unknown outcome has taken the lock.
        if matches!(&answer, Answer::Reply(reply) if reply == "null") {
            answer = client.ask("PTTL lease").await;
        }
        let Answer::Reply(reply) = answer else {
            return None;
        };
        let left = match &*reply {
            "+OK" => TIME_TO_LIVE,
            ":-2" => Duration::ZERO,
            _ => Duration::from_millis(reply[1..].parse().expect(&reply)),
        };
        self.record(
            world,
            Reading {
                asked,
                answered: Instant::now(),
                left,
                were_clocks_right: were_clocks_right && are_clocks_right(world),
            },
        );
        Some(())
    }

    fn record(&self, world: &World, new: Reading) {
        let mut readings = self.0.borrow_mut();
        for old in readings.iter().rev() {
            let early = (old.asked + old.left) - (new.answered + new.left);
            let late = (new.asked + new.left) - (old.answered + old.left);
            let (early_max, late_max) = world.excuses.bounds(world, old);
            if early > early_max || late > late_max {
                let ago = old.asked.elapsed();
                let text = format!(
                    "the lock ends {early:?} earlier and {late:?} later than it did {ago:?} ago"
                );
                return world.fail(Invariant::TimeToLive, text);
            }
        }
        world.count("readings of a time to live", 1);
        readings.push(new);
        if new.left.is_zero() {
            readings.clear();
        }
    }
}
