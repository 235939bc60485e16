use clocks::bounded::Drift;
use clocks::{Duration, Estimate, Instant, Offset, WallTime};

/// Attoseconds in a microsecond.
const MICRO: u128 = 1_000_000_000_000;

/// True time and drifting local clocks, at a resolution so fine that only readings are rounded.
#[derive(Clone, Debug)]
pub(crate) struct SimTime {
    truth: u128,
    clocks: Vec<Oscillator>,
}

#[derive(Clone, Debug)]
struct Oscillator {
    drift_ppb: u32,
    counted: u128,
}

impl SimTime {
    /// Starts at the true time `truth`. Each clock is given as its first reading and its maximum
    /// drift.
    pub(crate) fn new(truth: u64, clocks: &[(u64, u32)]) -> Self {
        let clocks = clocks.iter().map(|(local, drift_ppb)| Oscillator {
            drift_ppb: *drift_ppb,
            // Offset the clock's ticks by half a microsecond from true ones.
            counted: u128::from(*local) * MICRO + MICRO / 2,
        });
        Self {
            truth: u128::from(truth) * MICRO,
            clocks: clocks.collect(),
        }
    }

    /// Advances true time by `nanos`. Clock `i` runs at `wander(i) / 128` of its maximum drift.
    pub(crate) fn pass(&mut self, nanos: u64, wander: impl Fn(usize) -> i8) {
        self.truth += u128::from(nanos) * 1_000_000_000;
        for (index, clock) in self.clocks.iter_mut().enumerate() {
            let ppb = i64::from(clock.drift_ppb) * i64::from(wander(index)) / 128;
            clock.counted += u128::from(nanos) * u128::try_from(1_000_000_000 + ppb).unwrap();
        }
    }

    /// Advances true time until clock `index` reads `local`.
    pub(crate) fn pass_until(
        &mut self,
        index: usize,
        local: Instant,
        wander: impl Fn(usize) -> i8,
    ) {
        while self.local(index) < local {
            let left = local.saturating_since(self.local(index)).as_micros();
            self.pass((left * 1_000).div_ceil(2).max(100), &wander);
        }
    }

    pub(crate) fn truth(&self) -> WallTime {
        WallTime::from_micros(u64::try_from(self.truth / MICRO).unwrap())
    }

    pub(crate) fn local(&self, index: usize) -> Instant {
        Instant::from_micros(u64::try_from(self.clocks[index].counted / MICRO).unwrap())
    }

    pub(crate) fn drift(&self, index: usize) -> Drift {
        Drift::from_ppb(self.clocks[index].drift_ppb)
    }

    /// An estimate that is off by `wrong`, with the smallest error bound that covers this.
    pub(crate) fn estimate(&self, index: usize, wrong: i32) -> Estimate {
        let offset = Offset::between(self.local(index), self.truth());
        Estimate {
            at: self.local(index),
            offset: offset.saturating_add(Offset::from_micros(wrong.into())),
            // Both readings were rounded down, and so will be the next one.
            error: Duration::from_micros(u64::from(wrong.unsigned_abs()) + 2),
        }
    }
}

#[test]
fn clocks_wander_within_their_drift() {
    let mut sim = SimTime::new(5, &[(1_000, 100_000), (0, 0)]);
    sim.pass(1_000_000_000, |_| -128);
    assert_eq!(sim.truth(), WallTime::from_micros(1_000_005));
    assert_eq!(sim.local(0), Instant::from_micros(1_000_900));
    assert_eq!(sim.local(1), Instant::from_micros(1_000_000));
}
