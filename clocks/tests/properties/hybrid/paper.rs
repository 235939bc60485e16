//! The algorithm of `[Kulkarni14]` with two unbounded integers, and the bounds that the paper
//! proves.

use clocks::Causality;
use clocks::hybrid::{Clock, Time};
use proptest::prelude::*;

use super::{UNLIMITED, at, limits};
use crate::history::{self, History, Kind};

/// The clock as it is written in the paper.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Paper {
    pub(super) l: u128,
    pub(super) c: u128,
}

impl Paper {
    pub(super) fn of<const LOGICAL: u32>(time: Time<LOGICAL>) -> Self {
        Self {
            l: time.wall().as_micros().into(),
            c: time.logical().into(),
        }
    }

    fn send(&mut self, pt: u128) -> Self {
        let before = self.l;
        self.l = before.max(pt);
        self.c = if self.l == before { self.c + 1 } else { 0 };
        *self
    }

    pub(super) fn receive(&mut self, pt: u128, m: Self) -> Self {
        let before = self.l;
        self.l = before.max(m.l).max(pt);
        self.c = if self.l == before && self.l == m.l {
            self.c.max(m.c) + 1
        } else if self.l == before {
            self.c + 1
        } else if self.l == m.l {
            m.c + 1
        } else {
            0
        };
        *self
    }
}

/// The timestamps of a history, where `walls` has the physical time of each event.
fn stamps(history: &History, walls: &[u64], clock: &Clock) -> Vec<Time> {
    let mut clocks = vec![clock.clone(); history.processes];
    let mut stamps: Vec<Time> = Vec::new();
    for (event, &wall) in history.events.iter().zip(walls) {
        let clock = &mut clocks[event.process];
        stamps.push(match event.kind {
            Kind::Local | Kind::Send { .. } => clock.tick(at(wall)).unwrap(),
            Kind::Receive { sent } => clock.observe(at(wall), stamps[sent]).unwrap(),
        });
    }
    stamps
}

proptest! {
    #[test]
    fn packed_timestamp_matches_the_paper(
        history in history::histories(4, 60),
        walls in prop::collection::vec(0..20_u64, 60),
    ) {
        let stamps = stamps(&history, &walls, &Clock::new(UNLIMITED));
        let mut papers = vec![Paper::default(); history.processes];
        for (index, event) in history.events.iter().enumerate() {
            let (paper, pt) = (&mut papers[event.process], walls[index].into());
            let expected = match event.kind {
                Kind::Local | Kind::Send { .. } => paper.send(pt),
                Kind::Receive { sent } => paper.receive(pt, Paper::of(stamps[sent])),
            };
            prop_assert_eq!(Paper::of(stamps[index]), expected);
        }
    }

    /// The physical times are arbitrary, so only the logical part can preserve the order.
    #[test]
    fn causes_have_smaller_stamps(
        history in history::histories(4, 60),
        walls in prop::collection::vec(0..20_u64, 60),
    ) {
        let stamps = stamps(&history, &walls, &Clock::new(UNLIMITED));
        for (a, b) in history.pairs() {
            if history.causality(a, b) == Causality::Before {
                prop_assert!(stamps[a] < stamps[b], "{:?} then {:?}", stamps[a], stamps[b]);
            }
        }
    }

    /// The physical clocks are at most `EPSILON` ahead of true time, and never behind. No call
    /// fails, which shows that the limits can be as tight as the clock skew.
    #[test]
    fn timestamps_lead_physical_time_by_at_most_the_skew(
        history in history::histories(4, 60),
        readings in prop::collection::vec((0..4_u64, 0..=EPSILON), 60),
    ) {
        let mut truth = 1;
        let walls: Vec<u64> = readings.iter().map(|(passed, error)| { truth += passed; truth + error }).collect();
        let stamps = stamps(&history, &walls, &Clock::new(limits(EPSILON, EPSILON)));
        for (b, stamp) in stamps.iter().enumerate() {
            prop_assert!(stamp.wall() >= at(walls[b]));
            prop_assert!(stamp.wall() <= at(walls[b] + EPSILON));
            let same_wall_before = (0..b)
                .filter(|&a| history.causality(a, b) == Causality::Before && stamps[a].wall() == stamp.wall())
                .count();
            prop_assert!(stamp.logical() <= same_wall_before.try_into().unwrap());
        }
    }
}

const EPSILON: u64 = 5;
