//! `Persisted` across restarts, with storage that may or may not have the last write.

use std::collections::HashSet;

use clocks::Duration;
use clocks::hybrid::{
    Clock, ForeignTicket, Limits, ObserveError, Persisted, Refused, TickError, Ticket, Time,
};
use proptest::prelude::*;

use super::{at, limits};

const DAY: u64 = 86_400_000_000;

/// A step of the driver or the storage, or a crash. The numbers are arbitrary physical times.
#[derive(Clone, Copy, Debug)]
enum Step {
    Tick(u64),
    Observe(u64, Time<1>),
    Take(u64),
    /// As `Take`, but the write may come before its timeout, to lower the bound.
    TakeAny(u64),
    /// The bound reaches storage, but this is not reported yet.
    ReachStorage,
    Report,
    Fail,
    /// The ticket is dropped.
    Abandon,
    Crash,
    /// A clean shutdown, which stores the last timestamp in place of the bound.
    Shutdown,
}

/// A clock, its storage, and what the checker has observed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Model {
    limits: Limits,
    reserve: Duration,
    clock: Persisted<1>,
    writing: Option<(Ticket, Time<1>)>,
    is_in_storage: bool,
    storage: Time<1>,
    /// The latest timestamp that any incarnation has issued.
    issued: Time<1>,
}

impl Model {
    fn new(limits: Limits, reserve: u64) -> Self {
        let reserve = Duration::from_micros(reserve);
        Self {
            limits,
            reserve,
            clock: Persisted::found(limits, reserve, 0),
            writing: None,
            is_in_storage: false,
            storage: Time::ZERO,
            issued: Time::ZERO,
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Tick(now) => self.mint(now, |clock| clock.tick(at(now)).map_err(drop_error)),
            Step::Observe(now, remote) => {
                self.mint(now, |clock| {
                    clock.observe(at(now), remote).map_err(drop_error)
                });
            }
            Step::Take(now) => self.take(now),
            Step::TakeAny(now) => {
                if let Some(write) = self.clock.poll_persist(at(now)) {
                    let bound = write.bound();
                    self.writing = Some((write.into_ticket(), bound));
                }
            }
            Step::ReachStorage => {
                if let Some((_, bound)) = &self.writing {
                    self.storage = *bound;
                    self.is_in_storage = true;
                }
            }
            Step::Report => {
                if let Some((ticket, _)) = self.writing.take_if(|_| self.is_in_storage) {
                    self.clock.handle_persisted(ticket).unwrap();
                    self.is_in_storage = false;
                }
            }
            Step::Fail => {
                if let Some((ticket, _)) = self.writing.take() {
                    self.clock.handle_persist_failed(ticket).unwrap();
                    self.is_in_storage = false;
                }
            }
            Step::Abandon => {
                self.clock.handle_persist_abandoned();
                self.writing = None;
                self.is_in_storage = false;
            }
            Step::Crash => {
                self.clock = Persisted::restore(self.limits, self.reserve, 0, self.storage);
                self.writing = None;
                self.is_in_storage = false;
            }
            Step::Shutdown => {
                self.storage = self.clock.last();
                self.step(Step::Crash);
            }
        }
    }

    /// Checks that an issued timestamp is new and within the durable bound.
    fn mint(
        &mut self,
        now: u64,
        mint: impl FnOnce(&mut Persisted<1>) -> Result<Time<1>, Refused<()>>,
    ) {
        let before = self.clock.clone();
        match mint(&mut self.clock) {
            Ok(time) => {
                assert!(time > self.issued, "{time:?} was issued before: {self:?}");
                assert!(time <= self.storage, "{time:?} is not durable: {self:?}");
                assert!(time.wall() <= at(now).saturating_add(self.limits.mint_ahead));
                self.issued = time;
            }
            Err(refused) => {
                assert_eq!(self.clock, before);
                let can_go_on =
                    self.writing.is_some() || self.clock.poll_persist(at(now)).is_some();
                assert!(
                    refused == Refused::Clock(()) || can_go_on,
                    "stuck at {now}: {self:?}"
                );
            }
        }
    }

    fn take(&mut self, now: u64) {
        let due = self.clock.poll_timeout().is_some_and(|due| due <= at(now));
        let before = self.clock.clone();
        let Some(write) = self.clock.poll_persist(at(now)) else {
            assert!(!due);
            assert_eq!(self.clock, before);
            return;
        };
        assert!(due && self.writing.is_none());
        let bound = write.bound();
        self.writing = Some((write.into_ticket(), bound));
        assert_eq!(self.clock.poll_timeout(), None);
        // If the write completed at once, no further one would be due now.
        let mut done = self.clone();
        done.step(Step::ReachStorage);
        done.step(Step::Report);
        assert!(
            done.clock.poll_timeout().is_none_or(|due| due > at(now)),
            "{done:?}"
        );
    }
}

/// Erases the inner clock's error, which other tests check.
fn drop_error<E>(refused: Refused<E>) -> Refused<()> {
    match refused {
        Refused::Clock(_) => Refused::Clock(()),
        Refused::NotDurable => Refused::NotDurable,
    }
}

/// Bounded model checking of all orders of steps, with a crash possible between any two.
#[slow]
#[test]
fn persist_before_promise() {
    let mut steps = vec![
        Step::ReachStorage,
        Step::Report,
        Step::Fail,
        Step::Crash,
        Step::Shutdown,
    ];
    for now in [0, 1, 2, 3, 6] {
        steps.extend([
            Step::Tick(now),
            Step::Take(now),
            Step::Observe(now, Time::from_bits(2 * now + 3)),
        ]);
    }
    explore(&steps);
}

/// The same, with readings so far apart that the bound is lowered.
#[slow]
#[test]
fn lowered_bound_covers_every_issued_timestamp() {
    let mut steps = vec![Step::ReachStorage, Step::Report, Step::Abandon, Step::Crash];
    for now in [0, 2, 6, DAY] {
        steps.extend([Step::Tick(now), Step::TakeAny(now)]);
    }
    explore(&steps);
}

fn explore(steps: &[Step]) {
    let mut models: Vec<_> = [0, 1, 2, 3]
        .map(|reserve| Model::new(limits(1, 1), reserve))
        .into();
    let mut seen: HashSet<_> = models.iter().cloned().collect();
    let mut issued = 0;
    for _ in 0..12 {
        let mut next = Vec::new();
        for model in models {
            for &step in steps {
                let mut after = model.clone();
                after.step(step);
                issued += u32::from(after.issued > model.issued);
                if seen.insert(after.clone()) {
                    next.push(after);
                }
            }
        }
        models = next;
    }
    assert!(issued > 0);
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let now = 0..300_u64;
    let step = prop_oneof![
        4 => now.clone().prop_map(Step::Tick),
        2 => (now.clone(), 0..700_u64).prop_map(|(now, remote)| Step::Observe(now, Time::from_bits(remote))),
        4 => now.prop_map(Step::Take),
        4 => Just(Step::ReachStorage),
        4 => Just(Step::Report),
        1 => Just(Step::Fail),
        1 => Just(Step::Abandon),
        1 => Just(Step::Crash),
        1 => Just(Step::Shutdown),
    ];
    prop::collection::vec(step, 1..120)
}

proptest! {
    #[test]
    fn no_timestamp_is_reissued_across_restarts(
        steps in steps(),
        accept_ahead in 0..60_u64,
        mint_ahead in 0..60_u64,
        reserve in 0..60_u64,
    ) {
        let mut model = Model::new(limits(accept_ahead, mint_ahead), reserve);
        for step in steps {
            model.step(step);
        }
    }

    /// Covers the invariants `early_timeout_is_a_no_op` and `late_timeout_is_safe`. A write is due
    /// after half the reserve, however many timestamps were issued, and a late driver only gets
    /// errors.
    #[test]
    fn early_timeout_is_a_no_op(start in 0..1_000_u64, reserve in 0..100_u64, ticks in 0..50_usize) {
        let mut clock = Persisted::<12>::found(limits(10, 10), Duration::from_micros(reserve), 1);
        prop_assert_eq!(clock.poll_timeout(), Some(at(0)));
        store(&mut clock, start);
        for _ in 0..ticks {
            clock.tick(at(start)).unwrap();
        }
        let due = start + 1 + reserve - reserve / 2;
        prop_assert_eq!(clock.poll_timeout(), Some(at(due)));
        let before = clock.clone();
        prop_assert!(clock.poll_persist(at(due - 1)).is_none());
        prop_assert_eq!(&clock, &before);
        prop_assert!(clock.poll_persist(at(due)).is_some());
        prop_assert_eq!(&clock, &before);
        let late = at(start + reserve + 100);
        prop_assert_eq!(clock.tick(late), Err(Refused::NotDurable));
        prop_assert_eq!(&clock, &before);
    }
}

/// Stores the bound that is due, and returns it.
fn store(clock: &mut Persisted, now: u64) -> Time {
    let write = clock.poll_persist(at(now)).unwrap();
    let bound = write.bound();
    let ticket = write.into_ticket();
    clock.handle_persisted(ticket).unwrap();
    bound
}

/// If the physical clock is behind after a restart, a plain clock reissues timestamps.
#[test]
fn restart_does_not_issue_stamps_again() {
    let (limits, reserve) = (limits(50, 50), Duration::from_micros(100));
    let mut without = Clock::<12>::new(limits);
    let first = without.tick(at(1_000));
    assert_eq!(Clock::new(limits).tick(at(1_000)), first);

    let mut clock = Persisted::found(limits, reserve, 1);
    let bound = store(&mut clock, 1_000);
    let issued = clock.tick(at(1_000)).unwrap();
    let mut clock = Persisted::restore(limits, reserve, 2, bound);
    assert!(clock.last() > issued);
    // The cost is a pause of one reserve, until the bound is within `mint_ahead`.
    let retry_at = at(1_101);
    let exhausted = Refused::Clock(TickError::Exhausted { retry_at });
    assert_eq!(clock.tick(at(1_000)), Err(exhausted));
    store(&mut clock, 1_101);
    assert!(clock.tick(retry_at).unwrap() > bound);
}

#[test]
fn without_a_reserve_a_restart_does_not_wait() {
    let limits = limits(50, 50);
    let mut clock = Persisted::found(limits, Duration::ZERO, 1);
    let bound = store(&mut clock, 1_000);
    let issued = clock.tick(at(1_000)).unwrap();
    let mut clock = Persisted::restore(limits, Duration::ZERO, 2, bound);
    store(&mut clock, 1_001);
    assert!(clock.tick(at(1_001)).unwrap() > issued);
}

/// Only a crash causes a pause, because a clean shutdown can store the last timestamp.
#[test]
fn clean_shutdown_causes_no_pause() {
    let (limits, reserve) = (limits(50, 50), Duration::from_micros(100));
    let mut clock = Persisted::<12>::found(limits, reserve, 1);
    store(&mut clock, 1_000);
    let issued = clock.tick(at(1_000)).unwrap();
    let mut clock = Persisted::restore(limits, reserve, 2, clock.last());
    store(&mut clock, 1_000);
    assert!(clock.tick(at(1_000)).unwrap() > issued);
}

/// The first timestamps after a crash are the full `mint_ahead` ahead. Peers that allow only for
/// clock skew reject them.
#[test]
fn restarted_clock_leads_by_the_full_mint_ahead() {
    let (limits_here, reserve) = (limits(60, 50), Duration::from_micros(100));
    let bound = store(&mut Persisted::found(limits_here, reserve, 1), 1_000);
    let mut clock = Persisted::restore(limits_here, reserve, 2, bound);
    store(&mut clock, 1_101);
    let stamp = clock.tick(at(1_101)).unwrap();
    // The clock of the peer is 10 us behind.
    let ahead = Duration::from_micros(60);
    let too_far = Err(ObserveError::TooFarAhead { ahead });
    assert_eq!(
        Clock::new(limits(10, 500)).observe(at(1_091), stamp),
        too_far
    );
    assert!(
        Clock::new(limits(60, 500))
            .observe(at(1_091), stamp)
            .is_ok()
    );
}

/// One nonsensical reading must not block all later incarnations.
#[test]
fn reading_beyond_the_horizon_is_not_made_durable() {
    let mut clock = Persisted::<12>::found(limits(0, 10), Duration::from_micros(100), 1);
    for nonsense in [Time::<12>::HORIZON.as_micros() + 1, u64::MAX] {
        assert!(clock.poll_persist(at(nonsense)).is_none());
    }
    assert_eq!(store(&mut clock, 1_000).wall(), at(1_111));
}

/// A clock that restarts repeatedly without issuing timestamps must not push its bound forward.
#[test]
fn crash_loop_does_not_run_ahead() {
    let (limits, reserve) = (limits(50, 50), Duration::from_micros(100));
    let mut bound = Time::ZERO;
    for start in 0..1_000 {
        let mut clock = Persisted::restore(limits, reserve, start, bound);
        if clock.poll_persist(at(1_000)).is_some() {
            bound = store(&mut clock, 1_000);
        }
    }
    assert_eq!(bound.wall(), at(1_151));
}

#[test]
fn ticket_counts_once_and_only_in_its_incarnation() {
    let (limits, reserve) = (limits(50, 50), Duration::from_micros(100));
    let mut clock = Persisted::<12>::found(limits, reserve, 1);
    let first = clock.poll_persist(at(10)).unwrap().into_ticket();
    clock.handle_persist_failed(first.clone()).unwrap();
    let second = clock.poll_persist(at(20)).unwrap().into_ticket();
    // A late success of the first write says nothing about the second.
    clock.handle_persisted(first.clone()).unwrap();
    assert_eq!(clock.tick(at(20)), Err(Refused::NotDurable));
    clock.handle_persisted(second.clone()).unwrap();
    assert!(clock.tick(at(20)).is_ok());
    let before = clock.clone();
    clock.handle_persisted(second.clone()).unwrap();
    clock.handle_persist_failed(second.clone()).unwrap();
    assert_eq!(clock, before);

    let mut restarted = Persisted::<12>::restore(limits, reserve, 2, Time::ZERO);
    let _taken = restarted.poll_persist(at(20)).unwrap().into_ticket();
    let before = restarted.clone();
    assert_eq!(restarted.handle_persisted(first), Err(ForeignTicket));
    assert_eq!(restarted.handle_persist_failed(second), Err(ForeignTicket));
    assert_eq!(restarted, before);
}

/// At the horizon the bound covers all timestamps, so no more writes are due.
#[test]
fn horizon_ends_the_writes() {
    let end = Time::<12>::HORIZON.as_micros();
    let mut clock = Persisted::found(limits(0, 10), Duration::from_micros(100), 1);
    assert_eq!(store(&mut clock, end - 20), Time::from_bits(u64::MAX));
    assert_eq!(clock.poll_timeout(), None);
    assert!(clock.poll_persist(at(end)).is_none());
    assert!(clock.tick(at(end)).is_ok());
}

/// A clock that has issued a timestamp, and has then stored a bound from a reading a day ahead.
fn with_bound_far_ahead() -> Persisted {
    let mut clock = Persisted::found(limits(50, 50), Duration::from_micros(100), 1);
    store(&mut clock, 1_000);
    clock.tick(at(1_000)).unwrap();
    store(&mut clock, DAY);
    clock
}

#[test]
fn bound_from_a_reading_far_ahead_comes_down_again() {
    let bound = store(&mut with_bound_far_ahead(), 2_000);
    assert_eq!(bound.wall(), at(2_151));
    let mut clock = Persisted::restore(limits(50, 50), Duration::from_micros(100), 2, bound);
    store(&mut clock, 2_101);
    assert!(clock.tick(at(2_101)).is_ok());
}

#[test]
fn timestamp_from_a_correct_reading_makes_the_lower_bound_due() {
    let mut clock = with_bound_far_ahead();
    assert!(clock.poll_timeout() > Some(at(DAY)));
    clock.tick(at(2_000)).unwrap();
    assert_eq!(clock.poll_timeout(), Some(at(1_950)));
    store(&mut clock, 2_000);
    assert_eq!(clock.poll_timeout(), Some(at(2_051)));
}

#[test]
fn bound_stays_above_a_time_from_a_reading_far_ahead() {
    let mut clock = with_bound_far_ahead();
    clock.tick(at(DAY)).unwrap();
    assert!(clock.poll_persist(at(2_000)).is_none());
}

#[test]
fn dropped_ticket_does_not_end_the_writes() {
    let mut clock = Persisted::found(limits(50, 50), Duration::from_micros(100), 1);
    let lost = clock.poll_persist(at(1_000)).unwrap().into_ticket();
    assert!(clock.poll_persist(at(1_000)).is_none());
    clock.handle_persist_abandoned();
    clock.handle_persisted(lost).unwrap();
    assert_eq!(clock.tick(at(1_000)), Err(Refused::NotDurable));
    store(&mut clock, 1_000);
    assert!(clock.tick(at(1_000)).is_ok());
    let before = clock.clone();
    clock.handle_persist_abandoned();
    assert_eq!(clock, before);
}

#[test]
fn run_may_end_at_the_durable_bound_but_not_beyond() {
    let mut clock = Persisted::found(limits(50, 50), Duration::from_micros(100), 1);
    let bound = store(&mut clock, 1_000);
    let before = clock.clone();
    // The bound is the first timestamp of the next microsecond, and each has 4,096.
    let refused = clock.tick_run(at(1_150), 4_098.try_into().unwrap());
    assert_eq!(refused.err(), Some(Refused::NotDurable));
    assert_eq!(clock, before);
    let run = clock
        .tick_run(at(1_150), 4_097.try_into().unwrap())
        .unwrap();
    assert_eq!((run.len(), run.last()), (4_097, Some(bound)));
    assert_eq!(clock.last(), bound);
}

#[test]
fn bound_is_lowered_only_beyond_ten_seconds_and_the_reserve() {
    let mut clock = with_bound_far_ahead();
    let plausible = clock.poll_timeout().unwrap().as_micros() - 10_000_100;
    assert!(clock.poll_persist(at(plausible)).is_none());
    assert!(clock.poll_persist(at(plausible - 1)).is_some());
}

#[test]
fn ticket_of_a_write_that_never_began_is_foreign() {
    let mut clock = with_bound_far_ahead();
    let ticket = clock.clone().poll_persist(at(2_000)).unwrap().into_ticket();
    assert_eq!(clock.handle_persisted(ticket), Err(ForeignTicket));
}
