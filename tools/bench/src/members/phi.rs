//! Failure detectors for one sender. None reads a clock, since that would dominate the cost.

use std::cell::Cell;
use std::rc::Rc;

use clocks::{Duration, Instant, Jitter};
use membership_core::{heartbeat, phi};
use phi_accrual_failure_detector::{Clock, Detector as _, FailureDetector, UnsyncState};

use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::looped;

/// Microseconds that somebody has set.
struct Shown(Rc<Cell<u64>>);

impl Clock for Shown {
    type Timestamp = u64;

    fn timestamp(&self) -> u64 {
        self.0.get()
    }

    fn elapsed(before: &u64, after: &u64) -> std::time::Duration {
        std::time::Duration::from_micros(after.saturating_sub(*before))
    }
}

/// A detector, and the time of the next heartbeat.
struct Watched<D> {
    detector: D,
    now: u64,
    chance: Jitter,
    /// What answers come to.
    sum: u64,
}

impl<D> Watched<D> {
    /// A second later, more or less.
    fn pass(&mut self) -> Instant {
        self.now += 950_000 + (self.chance.next_u64() >> 48);
        Instant::from_micros(self.now)
    }
}

fn watched<D: 'static>(
    load: Load,
    detector: D,
    beat: impl Fn(&mut D, Instant, u64) + 'static,
) -> Box<dyn Contender> {
    let watched = Watched {
        detector,
        now: 0,
        chance: Jitter::new(1),
        sum: 0,
    };
    let step = move |watched: &mut Watched<D>, number| {
        let now = watched.pass();
        beat(&mut watched.detector, now, number);
    };
    looped(load, watched, step, |watched, beats| {
        watched.now > beats * 900_000
    })
}

const SECOND: Duration = Duration::from_secs(1);

fn learning() -> phi::Monitor {
    phi::Monitor::new(Instant::ZERO, phi::Config::new(SECOND))
}

fn theirs() -> (FailureDetector<UnsyncState<Shown>>, Rc<Cell<u64>>) {
    let time = Rc::new(Cell::new(0));
    let builder = FailureDetector::<UnsyncState<_>>::builder().clock(Shown(time.clone()));
    (builder.build().expect("its defaults"), time)
}

pub(super) const HEARTBEATS: &[Registered] = &[
    Registered::alone("membership-core, heartbeat", Side::Ours, |load| {
        let (interval, allowance) = (SECOND, SECOND);
        let schedule = heartbeat::Schedule {
            interval,
            allowance,
        };
        let monitor = heartbeat::Monitor::new(Instant::ZERO, schedule);
        watched(load, monitor, |monitor, now, number| {
            monitor.handle_heartbeat(now, number as u32);
        })
    }),
    Registered::alone("membership-core, phi", Side::Ours, |load| {
        watched(load, learning(), |monitor, now, _| {
            monitor.handle_heartbeat(now)
        })
    }),
    Registered::alone("phi-accrual-failure-detector", Side::Peer, |load| {
        watched(load, theirs(), |(detector, time), now, _| {
            time.set(now.as_micros());
            detector.heartbeat();
        })
    }),
];

/// One that has heard a hundred heartbeats is asked after silences of one to two seconds.
fn asked<D: 'static>(
    load: Load,
    mut detector: D,
    beat: impl Fn(&mut D, Instant),
    phi: impl Fn(&D, Instant) -> u64 + 'static,
) -> Box<dyn Contender> {
    let mut watched = Watched {
        detector: (),
        now: 0,
        chance: Jitter::new(1),
        sum: 0,
    };
    (0..100).for_each(|_| beat(&mut detector, watched.pass()));
    let (now, chance) = (watched.now, watched.chance);
    let asked = Watched {
        detector,
        now,
        chance,
        sum: 0,
    };
    let step = move |asked: &mut Watched<D>, _| {
        let silence = 1_000_000 + (asked.chance.next_u64() >> 44);
        asked.sum += phi(&asked.detector, Instant::from_micros(asked.now + silence));
    };
    looped(load, asked, step, |asked, answers| asked.sum > answers)
}

pub(super) const ANSWERS: &[Registered] = &[
    Registered::alone("membership-core", Side::Ours, |load| {
        let phi = |monitor: &phi::Monitor, now| monitor.phi(now).as_thousandths().into();
        asked(load, learning(), phi::Monitor::handle_heartbeat, phi)
    }),
    Registered::alone("phi-accrual-failure-detector", Side::Peer, |load| {
        let beat = |(detector, time): &mut (FailureDetector<UnsyncState<Shown>>, Rc<Cell<u64>>),
                    now: Instant| {
            time.set(now.as_micros());
            detector.heartbeat();
        };
        asked(load, theirs(), beat, |(detector, time), now| {
            time.set(now.as_micros());
            (detector.phi() * 1_000.0) as u64 + 2
        })
    }),
];
