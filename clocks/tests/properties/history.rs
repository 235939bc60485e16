//! The happens-before oracle: the transitive closure of program order and send-before-receive
//! `[Lamport78]`, computed by brute force on random histories.
//!
//! To check a clock, replay [`History::events`] in order on the clock of each `event.process`, and
//! keep the timestamps. Then compare each pair of them with [`History::causality`] for the same
//! indexes.

use clocks::Causality;
use proptest::prelude::*;

/// The kind of an event. A message is identified by the index of its send event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// An event that involves no message.
    Local,
    /// A message is sent to `to`. It may be received once, several times, late or never.
    Send { to: usize },
    /// The message of the event `sent` is received.
    Receive { sent: usize },
}

/// One event of one process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Event {
    pub(crate) process: usize,
    pub(crate) kind: Kind,
}

/// Events in an order that respects causality, with their happens-before relation.
#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) processes: usize,
    pub(crate) events: Vec<Event>,
    /// `before[b][a]`: event `a` happened before event `b`.
    before: Vec<Vec<bool>>,
}

impl History {
    /// Computes the relation. Each event must come after its causes.
    pub(crate) fn new(processes: usize, events: Vec<Event>) -> Self {
        let mut before: Vec<Vec<bool>> = Vec::new();
        for (index, event) in events.iter().enumerate() {
            let previous = events[..index]
                .iter()
                .rposition(|earlier| earlier.process == event.process);
            let sent = match event.kind {
                Kind::Receive { sent } => Some(sent),
                Kind::Local | Kind::Send { .. } => None,
            };
            let mut causes = vec![false; events.len()];
            for cause in [previous, sent].into_iter().flatten() {
                causes[cause] = true;
                for (known, more) in causes.iter_mut().zip(&before[cause]) {
                    *known |= more;
                }
            }
            before.push(causes);
        }
        Self {
            processes,
            events,
            before,
        }
    }

    /// How two events, given by their indexes, are related.
    pub(crate) fn causality(&self, a: usize, b: usize) -> Causality {
        if a == b {
            Causality::Equal
        } else if self.before[b][a] {
            Causality::Before
        } else if self.before[a][b] {
            Causality::After
        } else {
            Causality::Concurrent
        }
    }

    /// Every pair of indexes.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let len = self.events.len();
        (0..len).flat_map(move |a| (0..len).map(move |b| (a, b)))
    }
}

/// Histories of 1 to `processes_max` processes with up to `events_max` events. Messages are lost,
/// delayed, duplicated and reordered.
pub(crate) fn histories(processes_max: usize, events_max: usize) -> impl Strategy<Value = History> {
    let step = (
        0..processes_max,
        0..processes_max,
        any::<prop::sample::Index>(),
        0..5_u8,
    );
    (
        1..=processes_max,
        prop::collection::vec(step, 1..=events_max),
    )
        .prop_map(|(processes, steps)| {
            let mut events: Vec<Event> = Vec::new();
            for (process, other, which, choice) in steps {
                let process = process % processes;
                let for_us: Vec<usize> = events
                    .iter()
                    .enumerate()
                    .filter(|(_, event)| event.kind == Kind::Send { to: process })
                    .map(|(index, _)| index)
                    .collect();
                let kind = match choice {
                    0 => Kind::Local,
                    1 | 2 => Kind::Send {
                        to: other % processes,
                    },
                    _ if for_us.is_empty() => Kind::Local,
                    _ => Kind::Receive {
                        sent: *which.get(&for_us),
                    },
                };
                events.push(Event { process, kind });
            }
            History::new(processes, events)
        })
}

/// Checks that merging is commutative, associative and idempotent.
pub(crate) fn check_semilattice<Clock: PartialEq + std::fmt::Debug>(
    [a, b, c]: [&Clock; 3],
    merged: impl Fn(&Clock, &Clock) -> Clock,
) -> Result<(), TestCaseError> {
    prop_assert_eq!(merged(a, b), merged(b, a));
    prop_assert_eq!(merged(&merged(a, b), c), merged(a, &merged(b, c)));
    prop_assert_eq!(&merged(a, a), a);
    prop_assert_eq!(merged(&merged(a, b), b), merged(a, b));
    Ok(())
}

/// Process 0 sends a message to process 1, and process 2 has an unrelated event.
#[test]
fn oracle_detects_ordered_and_concurrent_events() {
    let event = |process, kind| Event { process, kind };
    let history = History::new(
        3,
        vec![
            event(0, Kind::Send { to: 1 }),
            event(2, Kind::Local),
            event(1, Kind::Receive { sent: 0 }),
            event(1, Kind::Local),
        ],
    );
    assert_eq!(history.causality(0, 3), Causality::Before);
    assert_eq!(history.causality(3, 0), Causality::After);
    assert_eq!(history.causality(1, 3), Causality::Concurrent);
    assert_eq!(history.causality(1, 1), Causality::Equal);
}
