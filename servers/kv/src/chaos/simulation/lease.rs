//! Checks the rule for times to live, with a lock for an hour.
//!
//! Each reply to `PTTL` says when the lock will end. That moment must not move in true time, beyond
//! the bounds in `docs/time.md`. So a short run sees every jump of the group's time.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use tokio::time::sleep;

use super::clients::{Answer, Client};
use super::excuses::Exposure;
use super::world::{Invariant, World};
use crate::base::watch::Instant;

const TIME_TO_LIVE: Duration = Duration::from_secs(3600);

/// A reply that has said how long a key still lasts.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) asked: Instant,
    pub(super) answered: Instant,
    pub(super) left: Duration,
}

impl Reading {
    pub(super) async fn take(client: &mut Client<'_>, key: &str) -> Self {
        loop {
            let asked = Instant::now();
            if let Answer::Reply(reply) = client.ask(&format!("PTTL {key}")).await {
                return Self::new(asked, &reply);
            }
        }
    }

    fn new(asked: Instant, reply: &str) -> Self {
        let left = match reply {
            "+OK" => TIME_TO_LIVE,
            ":-2" => Duration::ZERO,
            _ => Duration::from_millis(reply[1..].parse().expect(reply)),
        };
        Self {
            asked,
            answered: Instant::now(),
            left,
        }
    }

    /// By how much the key ends earlier, and later, than `old` has said, at least.
    pub(super) fn shift_from(&self, old: &Self) -> (Duration, Duration) {
        let early = (old.asked + old.left) - (self.answered + self.left);
        let late = (self.asked + self.left) - (old.answered + old.left);
        (early, late)
    }
}

/// The readings since the lock was taken.
#[derive(Default)]
pub(super) struct Lease(RefCell<Vec<(Reading, Exposure)>>);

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
        let mut answer = client.ask(&request).await;
        // An attempt with an unknown outcome has taken the lock.
        if matches!(&answer, Answer::Reply(reply) if reply == "null") {
            answer = client.ask("PTTL lease").await;
        }
        let Answer::Reply(reply) = answer else {
            return None;
        };
        self.record(
            world,
            Reading::new(asked, &reply),
            Exposure::of(world, client.node)?,
        );
        Some(())
    }

    fn record(&self, world: &World, new: Reading, exposure: Exposure) {
        let mut readings = self.0.borrow_mut();
        for (old, exposure) in readings.iter().rev() {
            let (early, late) = new.shift_from(old);
            let (early_max, late_max) = world.excuses.bounds(old.asked, *exposure);
            if early > early_max || late > late_max {
                let ago = old.asked.elapsed();
                let text = format!(
                    "the lock ends {early:?} earlier and {late:?} later than it did {ago:?} ago"
                );
                return world.fail(Invariant::TimeToLive, text);
            }
        }
        world.count("readings of a time to live", 1);
        readings.push((new, exposure));
        if new.left.is_zero() {
            readings.clear();
        }
    }
}
