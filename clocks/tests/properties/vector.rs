//! Vector clocks against the happens-before oracle, and against each other.

mod bloom;
mod delta;
mod dense;
mod matrix;
mod sparse;

use clocks::Causality;
use clocks::vector::Dense;
use proptest::prelude::*;

use crate::history::{History, Kind};

/// Replays a history with one clock per process, and returns the timestamp of each event. A message
/// carries the timestamp of its send event.
fn stamps<Clock: Clone>(
    history: &History,
    mut clocks: Vec<Clock>,
    tick: impl Fn(&mut Clock, usize),
    observe: impl Fn(&mut Clock, usize, &Clock),
) -> Vec<Clock> {
    let mut stamps: Vec<Clock> = Vec::new();
    for event in &history.events {
        let clock = &mut clocks[event.process];
        match event.kind {
            Kind::Local | Kind::Send { .. } => tick(clock, event.process),
            Kind::Receive { sent } => observe(clock, event.process, &stamps[sent]),
        }
        stamps.push(clock.clone());
    }
    stamps
}

/// Checks that timestamps are related exactly as their events are.
fn check_causality<Clock>(
    history: &History,
    stamps: &[Clock],
    causality: impl Fn(&Clock, &Clock) -> Causality,
) -> Result<(), TestCaseError> {
    for (a, b) in history.pairs() {
        let found = causality(&stamps[a], &stamps[b]);
        prop_assert_eq!(found, history.causality(a, b), "events {} and {}", a, b);
    }
    Ok(())
}

/// With version vectors, a replica that only receives an update has the same version as its author.
/// With vector clocks, the receive is a later event.
#[test]
fn receiving_is_an_event_so_this_is_no_version_vector() {
    let (mut author, mut reader) = (Dense::<2>::new(), Dense::<2>::new());
    author.tick(0).unwrap();
    reader.observe(1, &author).unwrap();
    assert_eq!(author.causality(&reader), Causality::Before);
}
