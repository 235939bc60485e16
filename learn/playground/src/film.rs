//! Read-only playback of a simulator scenario.
//!
//! In most scenarios frames arrive and writes complete instantly, which is too fast to see. So
//! simultaneous events are shown one after another.

mod read;

use crate::group::{Broken, Cell, Flight, Group, Look, Role, View};
use crate::scenario::Kind;
use crate::{Play, Story};

/// What changes at some moment of a film.
#[derive(Clone, Debug)]
enum Change {
    Node(usize, Shown),
    Off(usize),
    Sent(Flight),
    /// Which links work from now on, per sender.
    Links([u8; 7]),
    Said(String),
    Broken(Broken),
}

/// What is shown of a node.
#[derive(Clone, Debug, Default)]
struct Shown {
    look: Look,
    base: u64,
    terms: Vec<u32>,
    stored: u64,
    commit: u64,
    /// The voters that it knows of, one bit each.
    voters: u64,
}

/// A film at some moment.
#[derive(Default)]
pub(crate) struct Film {
    changes: Vec<(u64, Change)>,
    next: usize,
    nodes: Vec<Shown>,
    links: [u8; 7],
    flights: Vec<Flight>,
    said: Vec<String>,
}

impl Film {
    /// Builds the playback of a scenario. If `text` is not a scenario, it shows only the error.
    pub(crate) fn new(text: &str) -> Self {
        let (hosts, changes) = read::changes(text);
        let mut film = Film {
            changes,
            nodes: vec![Shown::default(); hosts],
            links: [u8::MAX; 7],
            ..Film::default()
        };
        while film.next() == Some(0) {
            // What breaks at once is said with the first step.
            if matches!(film.changes[film.next].1, Change::Broken(_)) {
                break;
            }
            let _ = film.step();
        }
        film
    }
}

impl Group for Film {
    fn next(&self) -> Option<u64> {
        self.changes.get(self.next).map(|(at, _)| *at)
    }

    fn step(&mut self) -> Result<(), Broken> {
        let Some((_, change)) = self.changes.get(self.next) else {
            return Ok(());
        };
        self.next += 1;
        match change.clone() {
            Change::Node(node, shown) => self.nodes[node] = shown,
            Change::Off(node) => self.nodes[node].look.role = Role::Off,
            Change::Sent(flight) => self.flights.push(flight),
            Change::Links(links) => self.links = links,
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

    fn end(&self) -> Option<u64> {
        Some(self.changes.last().map_or(0, |(at, _)| *at))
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
            votes: 0,
            deadline: None,
        })
    }

    fn cells(&self, node: usize) -> Vec<(u64, Cell)> {
        let shown = &self.nodes[node];
        let is_off = shown.look.role == Role::Off;
        let cells = (shown.base + 1..).zip(&shown.terms);
        let cells = cells.filter(|(index, _)| !is_off || *index <= shown.stored);
        let cell = |(index, term): (u64, &u32)| {
            let label = term.to_string();
            (index, Cell { term: *term, label })
        };
        cells.map(cell).collect()
    }

    fn stored(&self, node: usize) -> u64 {
        self.nodes[node].stored
    }

    fn leader(&self) -> Option<usize> {
        let leads = |node: &usize| self.nodes[*node].look.role == Role::Leads;
        let leaders = (0..self.nodes.len()).filter(leads);
        leaders.max_by_key(|node| self.nodes[*node].look.term)
    }

    fn is_member(&self, node: usize) -> bool {
        let leader = self.leader().map(|leader| self.nodes[leader].voters);
        leader.is_none_or(|voters| voters >> node & 1 == 1)
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.links[from] >> to & 1 == 1
    }
}

impl Play {
    /// The run so far, as a scenario that the simulator can replay, draw and shrink.
    pub(crate) fn told(&self) -> String {
        let story = &self.story;
        match story.kind {
            Kind::Told => return story.text.clone(),
            Kind::Paxos => return "# Only Raft runs have a trace.\n".into(),
            Kind::Raft | Kind::Narrow => {}
        }
        let deeds = story.deeds.iter();
        let deeds = deeds.take_while(|(at, _)| *at <= self.now).copied();
        let mut again = Play::recorded(Story {
            deeds: deeds.collect(),
            ..story.clone()
        });
        again.go_to(self.now);
        let link = format!("# The playground's {story}\n");
        link + &again.group.story().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
