//! Read-only playback of a simulator scenario.
//!
//! In most scenarios frames arrive and writes complete instantly, which is too fast to see. So
//! simultaneous events are shown one after another. The ticks of a playback are thus not the
//! times of its run, and the page shows steps in their place.

pub(crate) mod checksum;
mod read;
mod trace;

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::action::NODES_MAX;
use crate::group::{Broken, Cell, Flight, Group, Look, Place, Role, View, Written};

pub(crate) use trace::Trace;

/// The first comment of an exported trace.
pub(crate) const EXPORTED: &str = "A run of the playground.";
/// Begins the comment of a trace that lists the labels of its writes.
pub(crate) const WRITES: &str = "Writes:";
/// Stands in that list for a command of the simulator's own, which no client of the page wrote.
pub(crate) const NO_WRITE: &str = "·";

/// For each sender, the receivers that it reaches, one bit each.
type Links = [u8; NODES_MAX];
const ALL_LINKS: Links = [u8::MAX; NODES_MAX];

/// What changes at some moment of a film.
#[derive(Clone, Debug)]
enum Change {
    Node(usize, Shown),
    Off(usize),
    On(usize),
    Sent(Flight),
    Wrote(Written),
    /// Which links work from now on.
    Links(Links),
    Said(String),
    Broken(Broken),
}

/// What is shown of a node.
#[derive(Clone, Debug, Default)]
struct Shown {
    look: Look,
    base: u64,
    base_term: u32,
    terms: Vec<u32>,
    stored: u64,
    commit: u64,
    /// The voters that it knows of, one bit each.
    voters: u8,
}

impl Shown {
    fn places(&self) -> impl Iterator<Item = Place> {
        let log = (self.base + 1..).zip(&self.terms);
        log.map(|(index, term)| Place { index, term: *term })
    }
}

/// A film at some moment.
#[derive(Default)]
pub(crate) struct Film {
    trace: Rc<Trace>,
    next: usize,
    nodes: Vec<Shown>,
    links: Links,
    labels: BTreeMap<Place, String>,
    /// The term of each entry that some node has committed.
    committed: BTreeMap<u64, u32>,
    flights: Vec<Flight>,
    writes: Vec<Written>,
    said: Vec<String>,
}

impl Film {
    /// The playback of a trace at its beginning.
    pub(crate) fn new(trace: Rc<Trace>) -> Self {
        let mut film = Film {
            nodes: vec![Shown::default(); trace.hosts],
            trace,
            links: ALL_LINKS,
            ..Film::default()
        };
        while film.next() == Some(0) {
            film.step().expect("a violation comes after the beginning");
        }
        film
    }

    /// Says which links are cut now.
    fn describe_links(&self) -> String {
        let count = self.nodes.len();
        let pairs = (0..count).flat_map(|a| (a + 1..count).map(move |b| (a, b)));
        let name = |(a, b)| match (self.reaches(a, b), self.reaches(b, a)) {
            (true, true) => None,
            (false, false) => Some(format!("{}\u{2013}{}", a + 1, b + 1)),
            (false, true) => Some(format!("{}\u{2192}{}", a + 1, b + 1)),
            (true, false) => Some(format!("{}\u{2192}{}", b + 1, a + 1)),
        };
        let cut: Vec<_> = pairs.filter_map(name).collect();
        match cut.is_empty() {
            true => "All links work again.".into(),
            false => format!("Links that are cut now: {}.", cut.join(", ")),
        }
    }
}

impl Group for Film {
    fn next(&self) -> Option<u64> {
        self.trace.changes.get(self.next).map(|(at, _)| *at)
    }

    fn step(&mut self) -> Result<(), Broken> {
        let Some((_, change)) = self.trace.changes.get(self.next) else {
            return Ok(());
        };
        self.next += 1;
        match change.clone() {
            Change::Node(node, shown) => {
                let committed = shown.places().filter(|place| place.index <= shown.commit);
                self.committed
                    .extend(committed.map(|place| (place.index, place.term)));
                self.nodes[node] = shown;
            }
            Change::Off(node) => self.nodes[node].look.role = Role::Off,
            Change::On(node) => self.nodes[node].look.role = Role::Follows,
            Change::Sent(flight) => self.flights.push(flight),
            Change::Wrote(write) => {
                self.labels.insert(write.place, write.label.clone());
                self.writes
                    .extend(Some(write).filter(|write| write.label != NO_WRITE));
            }
            Change::Links(links) if links == self.links => {}
            Change::Links(links) => {
                self.links = links;
                self.said.push(self.describe_links());
            }
            Change::Said(words) => self.said.push(words),
            Change::Broken(broken) => return Err(broken),
        }
        Ok(())
    }

    fn take_flights(&mut self, flights: &mut Vec<Flight>) {
        flights.append(&mut self.flights);
    }

    fn take_news(&mut self) -> Vec<String> {
        core::mem::take(&mut self.said)
    }

    fn take_writes(&mut self) -> Vec<Written> {
        core::mem::take(&mut self.writes)
    }

    fn end(&self) -> Option<u64> {
        Some(self.trace.changes.last().map_or(0, |(at, _)| *at))
    }

    fn look(&self, node: usize) -> Look {
        let look = self.nodes[node].look;
        match look.role {
            Role::Off => Look::default(),
            _ => look,
        }
    }

    fn view(&self, node: usize) -> Option<View> {
        let shown = &self.nodes[node];
        (shown.look.role != Role::Off).then_some(View {
            commit: shown.commit,
            base: shown.base,
            last: shown.base + shown.terms.len() as u64,
            votes: 0,
            deadline: None,
        })
    }

    fn cells(&self, node: usize) -> Vec<(u64, Cell)> {
        let shown = &self.nodes[node];
        let is_off = shown.look.role == Role::Off;
        let places = shown.places();
        let places = places.filter(|place| !is_off || place.index <= shown.stored);
        let terms_before = [&shown.base_term].into_iter().chain(&shown.terms);
        let cell = |(place, term_before): (Place, &u32)| {
            let Place { index, term } = place;
            // Each leader but the first one begins its term with a no-op.
            let is_no_op = index > 1 && term != *term_before;
            let label = match self.labels.get(&place) {
                Some(label) => label.clone(),
                None if is_no_op => NO_WRITE.into(),
                None => "⚙".into(),
            };
            (index, Cell { term, label })
        };
        places.zip(terms_before).map(cell).collect()
    }

    fn stored(&self, node: usize) -> u64 {
        self.nodes[node].stored
    }

    fn leader(&self) -> Option<usize> {
        let leads = |node: &usize| self.nodes[*node].look.role == Role::Leads;
        let leaders = (0..self.nodes.len()).filter(leads);
        leaders.max_by_key(|node| self.nodes[*node].look.term)
    }

    /// Only the voters, because a trace does not tell a learner from a node outside the group.
    fn members(&self) -> Option<u8> {
        self.leader().map(|leader| self.nodes[leader].voters)
    }

    fn fate(&self, place: Place) -> Option<bool> {
        let (index, term) = self.committed.range(..=place.index).next_back()?;
        match *index == place.index {
            true => Some(*term == place.term),
            // Terms never fall along a log.
            false => (*term > place.term).then_some(false),
        }
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.links[from] >> to & 1 == 1
    }
}

#[cfg(test)]
mod tests;
