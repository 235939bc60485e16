//! A space-time diagram in which each event has its Lamport timestamp and its vector.

use clocks::trace::{Event, History};

use super::world::Happened;

/// The diagram shortens labels longer than this many characters.
const LABEL_MAX: usize = 24;

pub(super) fn stamped<const N: usize>(
    names: [&str; N],
    events: &[Event<Happened, N>],
    chosen: usize,
) -> String {
    let labelled = events.iter().map(|event| Event {
        process: event.process,
        kind: event.kind,
        what: label(event),
        stamp: event.stamp.clone(),
    });
    let labelled: Vec<_> = labelled.collect();
    let heads = names.map(|name| format!("{name}: Lamport [vector]"));
    let history = History::new(heads.each_ref().map(String::as_str), &labelled);
    history.svg(Some(chosen)).to_string()
}

/// The timestamps, and what happened if there is room; the arrows show that too.
fn label<const N: usize>(event: &Event<Happened, N>) -> String {
    let vector = event.stamp.counters().map(|count| count.to_string());
    let stamps = format!("{} [{}]", event.what.lamport, vector.join(" "));
    let full = format!("{stamps} {}", event.what);
    if full.len() <= LABEL_MAX {
        full
    } else {
        stamps
    }
}
