//! Deterministic simulation of the machines that are used without a `Client`, plain and atomic.

use proof_kit::*;
use resilience_core::health::{self, Check, Liveness};
use resilience_core::{Breaker, Bucket, Bulkhead, Deadline, Rate, SteadyClock};

use crate::client::RULES;
use crate::health::Task;
use crate::ms;
use crate::simulation::{Elapsed, check_hazards};

const INTERVAL: Duration = ms(20);
const RATE: Rate = Rate::every(INTERVAL, 1);
/// No call leaves the bulkhead, so each holds its slot for this long.
const LEASE: Duration = ms(50);
const CALLERS: usize = 4;

/// The machines that have an atomic form.
trait Limits: Clone + Default {
    fn now(&mut self, reading: Instant) -> Instant;
    /// Makes a call with this outcome, if the breaker and the bucket allow it.
    fn call(&mut self, now: Instant, works: bool, rate: &Rate) -> bool;
}

#[derive(Clone, Default)]
struct Plain(SteadyClock, Breaker, Bucket);

macro_rules! call {
    ($breaker:expr, $bucket:expr, $now:expr, $works:expr, $rate:expr) => {{
        let rules = &RULES.breaker;
        if $breaker.is_open($now, rules) || $bucket.take($now, 1, $rate).is_err() {
            return false;
        }
        let permit = $breaker.admit($now, rules).expect("it is not open");
        match $works {
            true => $breaker.handle_success($now, permit, rules),
            false => $breaker.handle_failure($now, permit, rules),
        }
        true
    }};
}

impl Limits for Plain {
    fn now(&mut self, reading: Instant) -> Instant {
        self.0.observe(reading)
    }

    fn call(&mut self, now: Instant, works: bool, rate: &Rate) -> bool {
        call!(self.1, self.2, now, works, rate)
    }
}

/// `STEADY` says whether the time goes through the steady clock.
#[derive(Clone)]
struct Service<L, const STEADY: bool> {
    limits: L,
    bulkhead: Bulkhead<2>,
    liveness: Liveness<Task, 3>,
    check: Check,
    elapsed: Elapsed,
    fault: &'static str,
}

impl<L: Limits, const STEADY: bool> Process for Service<L, STEADY> {
    type Plan = ();
    type Wish = (usize, bool); // a caller, and whether its call works
    type Fact = (usize, Instant, bool); // a caller, when it was served, and whether all is healthy

    fn plan(_: &mut Random) -> (usize, ()) {
        (1, ())
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::ClockJump if !STEADY => {
                Response::CallersDuty("Take the time from a `SteadyClock`.")
            }
            _ => Response::Survives,
        })
    }

    /// These machines have no id.
    fn is_exposed(_: &(), hazard: Hazard, _: usize) -> bool {
        hazard != Hazard::DuplicateId
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        Service {
            limits: L::default(),
            bulkhead: Bulkhead::new(),
            liveness: Liveness::new(),
            check: Check::new(),
            elapsed: Elapsed::new(seat.now, Duration::MAX),
            fault: seat.fault,
        }
    }

    fn handle(
        &mut self,
        reading: Instant,
        input: Input<'_, Self::Wish>,
        out: &mut Out<Self::Fact>,
    ) {
        let elapsed = self.elapsed.pass(reading);
        let now = if STEADY {
            self.limits.now(reading)
        } else {
            reading
        };
        // Whenever it is woken, it makes a call of its own that fails.
        let (caller, works) = match input {
            Input::Wish(wish) => *wish,
            _ => (0, false),
        };
        let lease = if self.fault == "crowded" {
            ms(1)
        } else {
            LEASE
        };
        let Ok(place) = self.bulkhead.enter(now, Deadline::after(now, lease)) else {
            return;
        };
        let rate = if self.fault == "fast" {
            Rate::UNLIMITED
        } else {
            RATE
        };
        if !self.limits.call(now, works, &rate) {
            return self.bulkhead.leave(place);
        }
        match works {
            true => self.check.handle_success(&health::Rules::DEFAULT),
            false => self.check.handle_failure(&health::Rules::DEFAULT),
        }
        // The task that makes the failing calls is silent in the end, and that must show.
        self.liveness
            .promise(Task(usize::from(works)), now.saturating_add(LEASE));
        let is_healthy = self.check.is_good() && self.liveness.missing(now) == Some(Task(0));
        out.tell((caller, elapsed, is_healthy));
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.bulkhead, &self.check));
    }

    fn words(_: &[u8]) -> String {
        unreachable!("it sends nothing")
    }
}

#[derive(Clone, Default)]
struct Served {
    /// When the latest two calls were served, the latest first.
    latest: [Option<Instant>; 2],
    answered: [u64; CALLERS],
    has_recovered: bool,
}

impl<L: Limits, const STEADY: bool> Judge<Service<L, STEADY>> for Served {
    fn laws() -> Vec<Law> {
        vec![
            law("fast", "calls are an interval apart", Fault::Own("fast")),
            law(
                "crowded",
                "two calls at most hold a slot",
                Fault::Own("crowded"),
            ),
        ]
    }

    fn look(
        &mut self,
        group: &Group<'_, Service<L, STEADY>>,
        event: &Event<'_, Service<L, STEADY>>,
        court: &mut Court,
    ) {
        match event {
            Event::Started(_) => self.latest = [None; 2],
            Event::Told(_, (caller, now, is_healthy)) => {
                let since = |at: Instant| now.saturating_since(at);
                let [one, two] = self.latest.map(|at| at.map_or(Duration::MAX, since));
                court.must("fast", one >= INTERVAL, || format!("{one:?}"));
                court.must("crowded", two >= LEASE, || format!("{two:?}"));
                self.latest = [Some(*now), self.latest[0]];
                self.answered[*caller] += 1;
                self.has_recovered = group.is_calm() && *is_healthy;
            }
            _ => {}
        }
    }

    fn wish(
        &self,
        group: &Group<'_, Service<L, STEADY>>,
        chance: &mut Random,
    ) -> Option<(usize, (usize, bool))> {
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _)));
        let works = is_overload || group.is_calm() || chance.chance(600);
        Some((0, (chance.index(CALLERS), works)))
    }

    fn answered(&self, _: &Group<'_, Service<L, STEADY>>) -> Vec<u64> {
        self.answered.to_vec()
    }

    fn is_well(&self, _: &Group<'_, Service<L, STEADY>>) -> bool {
        self.has_recovered
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.latest);
    }
}

#[slow]
#[test]
fn parts_respond_to_hazards_as_declared() {
    let name = "bucket, breaker, bulkhead and health checks";
    check_hazards::<Service<Plain, true>, Served>(&format!("{name} with a `SteadyClock`"), 50);
    check_hazards::<Service<Plain, false>, Served>(&format!("{name} alone"), 50);
}

#[cfg(feature = "atomic")]
#[slow]
#[test]
fn atomic_parts_respond_to_hazards_as_declared() {
    use resilience_core::atomic::{AtomicBreaker, AtomicBucket, AtomicSteadyClock};

    /// A simulation run never copies its node, so the copies that share these are never used.
    #[derive(Clone, Default)]
    struct Shared(std::rc::Rc<(AtomicSteadyClock, AtomicBreaker, AtomicBucket)>);

    impl Limits for Shared {
        fn now(&mut self, reading: Instant) -> Instant {
            self.0.0.observe(reading)
        }

        fn call(&mut self, now: Instant, works: bool, rate: &Rate) -> bool {
            call!(self.0.1, self.0.2, now, works, rate)
        }
    }

    check_hazards::<Service<Shared, true>, Served>("`atomic` with an `AtomicSteadyClock`", 50);
}

#[test]
fn each_invariant_catches_its_planted_bug() {
    for law in <Served as Judge<Service<Plain, true>>>::laws() {
        assert!(
            noticed::<Service<Plain, true>, Served>(&law, 100).is_some(),
            "{law:?}"
        );
    }
}
