//! Which of two events came first?
//!
//! Processes have local events and exchange messages. One event happened before another if it could
//! have influenced it: both are in the same process, or a chain of messages leads from the first to
//! the second.

use core::fmt::{Debug, Write as _};

use proof_kit::Random;

use crate::{Verdict, shortest};

/// The clock of one process.
pub trait Clock {
    /// The timestamp of an event, which messages also carry.
    type Stamp: Clone + Debug;

    /// The clock of process `me`, counted from 0, in a system of `processes`.
    fn new(me: usize, processes: usize) -> Self;

    /// An event of this process.
    fn tick(&mut self) -> Self::Stamp;

    /// Receives a message with the timestamp of its sending. Receiving is an event too.
    fn receive(&mut self, sent: &Self::Stamp) -> Self::Stamp;

    /// Whether the event with the first stamp came before the one with the second.
    fn is_before(first: &Self::Stamp, second: &Self::Stamp) -> bool;
}

const PROCESSES: usize = 3;
const EVENTS_MAX: usize = 12;

/// Compares all events of many small histories.
///
/// # Errors
///
/// The shortest history in which the stamps are wrong.
pub fn check<C: Clock>() -> Verdict {
    shortest(2..=EVENTS_MAX, complaint::<C>)?;
    Ok(format!(
        "Your clock is right about every two events of {PROCESSES} processes, in histories of up to {EVENTS_MAX} events."
    ))
}

struct Event<S> {
    process: usize,
    /// The event that it was told of.
    heard: Option<usize>,
    stamp: S,
    /// The events that came before, one bit for each.
    past: u32,
}

fn complaint<C: Clock>(len: usize, chance: &mut Random) -> Option<String> {
    let mut clocks: Vec<C> = (0..PROCESSES).map(|me| C::new(me, PROCESSES)).collect();
    let mut events: Vec<Event<C::Stamp>> = Vec::new();
    for _ in 0..len {
        let process = chance.index(PROCESSES);
        let heard = Some(chance.index(events.len() + 1));
        let heard = heard.filter(|it| events.get(*it).is_some_and(|it| it.process != process));
        let own = events.iter().rposition(|event| event.process == process);
        let causes = own.into_iter().chain(heard);
        let past = causes.fold(0, |past, cause| past | events[cause].past | 1 << cause);
        let stamp = match heard {
            Some(cause) => clocks[process].receive(&events[cause].stamp),
            None => clocks[process].tick(),
        };
        events.push(Event {
            process,
            heard,
            stamp,
            past,
        });
    }
    let mut pairs = (0..len).flat_map(|first| (0..len).map(move |second| (first, second)));
    let (first, second) = pairs.find(|(first, second)| {
        let came_before = events[*second].past >> first & 1 == 1;
        C::is_before(&events[*first].stamp, &events[*second].stamp) != came_before
    })?;
    Some(history(&events) + &difference(&events, first, second))
}

fn history<S>(events: &[Event<S>]) -> String {
    let mut lines = String::new();
    for (number, event) in events.iter().enumerate() {
        _ = write!(lines, "  process {}  event {number}", event.process);
        if let Some(cause) = event.heard {
            _ = write!(lines, ", a message sent at event {cause}");
        }
        lines.push('\n');
    }
    lines
}

fn difference<S: Debug>(events: &[Event<S>], first: usize, second: usize) -> String {
    let [one, other] = [first, second].map(|number| &events[number]);
    let stamps = format!("{:?} and {:?}", one.stamp, other.stamp);
    if other.past >> first & 1 == 1 {
        let why = match one.process == other.process {
            true => "both are of one process".into(),
            false => format!("process {} was told", other.process),
        };
        return format!(
            "\nEvent {first} came before event {second}: {why}. Your stamps {stamps} do not say so."
        );
    }
    let why = match first == second {
        true => "is the same event".into(),
        false if one.past >> second & 1 == 1 => "came later".into(),
        false => format!(
            "is unknown to process {}, which no message told of it",
            other.process
        ),
    };
    format!(
        "\nEvent {first} did not come before event {second}: it {why}. Your stamps {stamps} say that it did."
    )
}
