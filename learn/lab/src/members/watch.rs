//! One heartbeat sender, monitored by one failure detector.

use clocks::Jitter;
use membership_core::heartbeat::{self, Schedule};
use membership_core::phi::{self, Phi};
use membership_core::{Awake, Duration, Instant};

use crate::time::in_ms;

/// From one heartbeat to the next.
pub(super) const INTERVAL: Duration = Duration::from_millis(100);
const TOLERANCE: Duration = Duration::from_millis(20);

/// What happens to heartbeats.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Conditions {
    /// They take 1 to 20 ms.
    Calm,
    /// One in ten is lost besides.
    Lossy,
    /// One in ten is lost, and now and then the sender pauses for up to half a second.
    Bad,
    /// The watcher is suspended once a minute, for up to three seconds.
    OwnPauses,
}

impl Conditions {
    pub(super) const ALL: [Self; 4] = [Self::Calm, Self::Lossy, Self::Bad, Self::OwnPauses];
}

/// A failure detector.
#[derive(Debug)]
pub(super) enum Detector {
    /// A timer that starts with each heartbeat.
    Timeout {
        heard: Instant,
        patience: Duration,
    },
    Heartbeat(heartbeat::Monitor, Awake),
    Phi(phi::Monitor, Awake),
}

impl Detector {
    pub(super) const fn timeout(patience: Duration) -> Self {
        let heard = Instant::ZERO;
        Self::Timeout { heard, patience }
    }

    pub(super) const fn heartbeat(allowance: Duration) -> Self {
        let schedule = Schedule {
            interval: INTERVAL,
            allowance,
        };
        let monitor = heartbeat::Monitor::new(Instant::ZERO, schedule);
        Self::Heartbeat(monitor, Awake::new(Instant::ZERO, TOLERANCE))
    }

    pub(super) const fn phi(pause: Duration) -> Self {
        let config = phi::Config {
            pause,
            ..phi::Config::new(INTERVAL)
        };
        let monitor = phi::Monitor::new(Instant::ZERO, config);
        Self::Phi(monitor, Awake::new(Instant::ZERO, TOLERANCE))
    }

    /// When it wants to look, in its own time and on the clock.
    fn due(&self) -> (Instant, Instant) {
        let (due, awake) = match self {
            Self::Timeout { heard, patience } => {
                let due = heard.saturating_add(*patience);
                return (due, due);
            }
            Self::Heartbeat(monitor, awake) => (monitor.deadline(), awake),
            Self::Phi(monitor, awake) => (monitor.deadline(Phi::new(8)), awake),
        };
        (due, awake.alarm(due))
    }

    /// Looks at the clock, and returns its own time.
    fn look(&mut self, now: Instant) -> Instant {
        let (due, _) = self.due();
        match self {
            Self::Timeout { .. } => now,
            Self::Heartbeat(_, awake) | Self::Phi(_, awake) => awake.pass(now, due),
        }
    }

    fn hear(&mut self, now: Instant, number: u32) {
        let now = self.look(now);
        match self {
            Self::Timeout { heard, .. } => *heard = now,
            Self::Heartbeat(monitor, _) => monitor.handle_heartbeat(now, number),
            Self::Phi(monitor, ..) => monitor.handle_heartbeat(now),
        }
    }
}

/// A detector's measured results.
#[derive(Clone, Copy, Debug)]
pub(super) struct Figures {
    /// Milliseconds from a crash until it is noticed, on average.
    pub(super) noticed: f64,
    /// False positives per hour.
    pub(super) mistakes: f64,
}

impl Figures {
    pub(super) fn of(
        mut detector: Detector,
        conditions: Conditions,
        hours: u32,
        seed: u64,
    ) -> Self {
        let mut chance = Jitter::new(seed);
        let beats = hours * 36_000;
        let mut mistakes = 0_u32;
        let (mut pause, mut wakes) = (Duration::ZERO, Instant::ZERO);
        let (mut heard, mut waits, mut latest) = (0_u32, 0.0, Instant::ZERO);
        for number in 1..=beats {
            let planned = Instant::ZERO.saturating_add(INTERVAL.saturating_mul(number.into()));
            if conditions == Conditions::Bad && chance.below(300) == 0 {
                pause = chance.between(INTERVAL, INTERVAL.saturating_mul(5));
            }
            // What was to be sent in a pause is sent at its end.
            let sent = planned.saturating_add(pause);
            pause = pause.saturating_sub(INTERVAL);
            if conditions == Conditions::OwnPauses && number % 600 == 0 {
                wakes =
                    planned.saturating_add(chance.between(INTERVAL, INTERVAL.saturating_mul(30)));
            }
            let delay = chance.between(Duration::from_millis(1), Duration::from_millis(20));
            let is_lost =
                matches!(conditions, Conditions::Lossy | Conditions::Bad) && chance.below(10) == 0;
            if is_lost {
                continue;
            }
            // A watcher that wakes up looks at its timers before it reads.
            let came = sent.saturating_add(delay).max(wakes).max(latest);
            while let (due, alarm) = detector.due()
                && alarm <= came
            {
                if detector.look(alarm.max(wakes)) >= due {
                    mistakes += 1;
                    break;
                }
            }
            latest = came;
            detector.hear(came, number);
            heard += 1;
            waits += in_ms(detector.due().1.saturating_since(sent));
        }
        Figures {
            // It crashes anywhere between two heartbeats.
            noticed: waits / f64::from(heard) - in_ms(INTERVAL) / 2.0,
            mistakes: f64::from(mistakes) / f64::from(hours),
        }
    }
}
