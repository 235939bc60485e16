//! Causality: the happened-before relation, and the timestamps that the `clocks` crate assigns.

use std::collections::BTreeMap;

use clocks::lamport;
use clocks::vector::Dense;

use crate::Play;
use crate::action::NODES_MAX;
use crate::group::{Flight, Role};

/// No message moves a clock by more.
const AHEAD_MAX: u64 = 1 << 32;

/// The latest event of a node up to some moment.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) at: u64,
    pub(crate) words: String,
    pub(crate) lamport: u64,
    pub(crate) vector: Vec<u64>,
}

impl Play {
    /// When a message arrived, if its receiver was running.
    fn arrived(&self, flight: &Flight) -> Option<u64> {
        let at = flight.arrives.filter(|at| *at <= self.now)?;
        let lane = &self.lanes[flight.to];
        let seen = lane.partition_point(|(since, _)| *since <= at);
        let (_, look) = lane.get(seen.checked_sub(1)?)?;
        (look.role != Role::Off).then_some(at)
    }

    /// The causal cone of `node` at `time`: per node, the latest moment in its past and the
    /// earliest in its future.
    pub(crate) fn cone(&self, node: usize, time: u64) -> [Vec<Option<u64>>; 2] {
        let flights = self.flights.iter();
        let mut arrived: Vec<_> = flights
            .filter_map(|flight| Some((self.arrived(flight)?, flight)))
            .collect();
        arrived.sort_by_key(|(at, _)| *at);
        let [mut before, mut after] = [0, 1].map(|_| vec![None; self.story.nodes]);
        (before[node], after[node]) = (Some(time), Some(time));
        for (at, flight) in arrived.iter().rev() {
            if before[flight.to].is_some_and(|known| *at <= known) {
                before[flight.from] = before[flight.from].max(Some(flight.sent));
            }
        }
        for (at, flight) in &arrived {
            if after[flight.from].is_some_and(|knows| flight.sent >= knows) {
                let earlier = after[flight.to].map_or(*at, |knows: u64| knows.min(*at));
                after[flight.to] = Some(earlier);
            }
        }
        [before, after]
    }

    /// What happened last at a node, with its stamps. Events are messages that leave and arrive.
    pub(crate) fn latest_event(&self, node: usize, time: u64) -> Option<Event> {
        let mut events = Vec::new();
        for (number, flight) in self.flights.iter().enumerate() {
            // At the same moment a message is read before it is answered.
            events.extend(self.arrived(flight).map(|at| (at, false, number)));
            events.push((flight.sent, true, number));
        }
        events.retain(|(at, ..)| *at <= time);
        events.sort_unstable();
        let mut counters = vec![lamport::Clock::new(AHEAD_MAX); self.story.nodes];
        let mut vectors = vec![Dense::<NODES_MAX>::new(); self.story.nodes];
        let mut carried = BTreeMap::new();
        let mut latest = None;
        for (at, is_sent, number) in events {
            let flight = &self.flights[number];
            let place = if is_sent { flight.from } else { flight.to };
            let (counter, vector) = (&mut counters[place], &mut vectors[place]);
            // No play is long enough to use up a clock.
            if is_sent {
                let stamp = counter.tick().unwrap_or_default();
                let _ = vector.tick(place);
                carried.insert(number, (stamp, vector.clone()));
            } else if let Some((stamp, message)) = carried.remove(&number) {
                let _ = counter.observe(stamp);
                let _ = vector.observe(place, &message);
            }
            if place == node {
                latest = Some((at, is_sent, number, counter.last(), vector.clone()));
            }
        }
        let (at, is_sent, number, lamport, vector) = latest?;
        let flight = &self.flights[number];
        let words = match is_sent {
            true => format!("sends {} to node {}", words(flight), flight.to + 1),
            false => format!("gets {} from node {}", words(flight), flight.from + 1),
        };
        Some(Event {
            at,
            words,
            lamport,
            vector: vector.counters()[..self.story.nodes].to_vec(),
        })
    }
}

/// What a message is, for people.
fn words(flight: &Flight) -> &'static str {
    match (flight.kind, flight.is_refusal) {
        ("beat", _) => "a heartbeat",
        ("append", _) => "entries",
        ("chunk", _) => "a snapshot chunk",
        ("pre-vote", _) => "a pre-vote request",
        ("vote", _) => "a request for its vote",
        ("pre-vote-reply", false) => "a pre-vote",
        ("vote-reply", false) => "a vote",
        ("pre-vote-reply" | "vote-reply" | "refusal", _) => "a refusal",
        ("timeout-now", _) => "a leadership transfer",
        ("read-request" | "read-reply", _) => "a ReadIndex message",
        _ => "an acknowledgement",
    }
}
