//! Detects state changes, and describes the important ones to the visitor.

use crate::Play;
use crate::group::{Answer, Broken, Place, Role};
use crate::play::Fate;
use crate::scenario::Kind;

impl Play {
    /// Something happened, well or not.
    pub(crate) fn note<T>(&mut self, result: Result<T, Broken>) {
        self.look();
        if let Err(broken) = result {
            let words = match broken.rule.as_str() {
                "" => broken.what.clone(),
                rule => format!("An invariant is violated, {rule}: {}.", broken.what),
            };
            self.say(words);
            self.ended = Some(broken);
        }
    }

    pub(crate) fn say(&mut self, words: String) {
        self.news.push((self.now, words));
    }

    /// Looks what has changed.
    pub(crate) fn look(&mut self) {
        for words in self.group.take_news() {
            self.say(words);
        }
        let seen = self.flights.len();
        self.group.take_flights(&mut self.flights);
        let fresh = self.flights[seen..].iter();
        let fresh = fresh.filter(|flight| !matches!(flight.kind, "beat" | "ack"));
        self.arrows.extend(fresh.copied());
        for node in 0..self.story.nodes {
            self.look_at(node);
        }
        self.look_at_leaders();
        self.look_at_members();
        self.look_at_wishes();
    }

    fn look_at(&mut self, node: usize) {
        let look = self.group.look(node);
        let before = self.lanes[node].last().map(|(_, look)| *look);
        if before == Some(look) {
            return;
        }
        self.lanes[node].push((self.now, look));
        let (number, term) = (node + 1, look.term);
        let word = match self.story.kind {
            Kind::Paxos => "ballot",
            Kind::Raft | Kind::Narrow | Kind::Told => "term",
        };
        let before = before.unwrap_or_default().role;
        let words = match look.role {
            Role::Asks if before != Role::Asks => {
                format!("Node {number} times out and asks for pre-votes.")
            }
            Role::Stands => format!("Node {number} becomes a candidate in {word} {term}."),
            Role::Leads => format!("Node {number} leads in {word} {term}."),
            Role::Follows if before == Role::Leads => format!("Node {number} steps down."),
            Role::Follows if before == Role::Asks && self.members >> node & 1 == 0 => {
                format!("Node {number} learns that it was removed, and stops campaigning.")
            }
            Role::Off | Role::Follows | Role::Asks => return,
        };
        self.say(words);
    }

    fn look_at_leaders(&mut self) {
        let leads = |node: &usize| self.group.look(*node).role == Role::Leads;
        let leaders: Vec<usize> = (0..self.story.nodes).filter(leads).collect();
        if leaders.len() > 1 && self.leaders < 2 {
            let names: Vec<_> = leaders.iter().map(|node| (node + 1).to_string()).collect();
            let names = names.join(" and ");
            self.say(format!(
                "Nodes {names} both act as leader. Only one of them can reach a majority."
            ));
        }
        self.leaders = leaders.len();
    }

    fn look_at_members(&mut self) {
        for node in 0..self.story.nodes {
            let (was, is) = (self.members >> node & 1 == 1, self.group.is_member(node));
            if was != is {
                self.members ^= 1 << node;
                let node = node + 1;
                self.say(match is {
                    true => format!("Node {node} is a member again and counts for majorities."),
                    false => format!("Node {node} is out: it counts for no majority any more."),
                });
            }
        }
    }

    fn look_at_wishes(&mut self) {
        let recent = self.wishes.len().saturating_sub(200);
        // Writes first, since reads see them.
        for number in recent..self.wishes.len() {
            if let Fate::Waits(place) = self.wishes[number].fate {
                match self.group.fate(place) {
                    Some(is_there) => self.decide(number, place, is_there),
                    None => self.remark(number, place),
                }
            }
        }
        for number in recent..self.wishes.len() {
            if let Fate::Asked(question) = self.wishes[number].fate {
                let node = self.wishes[number].node;
                let is_off = |node| self.group.look(node).role == Role::Off;
                self.wishes[number].fate = match self.group.answer(question) {
                    // A node that loses power forgets what it was asked.
                    Answer::Waits if node.is_some_and(is_off) => Fate::Refused,
                    Answer::Waits => continue,
                    Answer::Failed => Fate::Refused,
                    Answer::UpTo(index) => {
                        let after = self.now - self.wishes[number].at;
                        Fate::Saw(self.latest(index), after)
                    }
                };
            }
        }
    }

    /// Says what became of a write, once it is known.
    fn decide(&mut self, number: usize, place: Place, is_there: bool) {
        let after = self.now - self.wishes[number].at;
        let label = &self.wishes[number].label;
        let words = match is_there {
            true => {
                format!("{label} is committed: a majority has it on disk, so it cannot be lost.")
            }
            false => {
                format!("{label} is lost. Its client was never told that it had been written.")
            }
        };
        if self.steady.is_none() {
            self.say(words);
        }
        self.wishes[number].fate = match is_there {
            true => Fate::Committed(place, after),
            false => Fate::Lost,
        };
    }

    /// The trap of figure 8: most disks have an entry, and it can still be overwritten.
    fn remark(&mut self, number: usize, place: Place) {
        let newest = self.group.leader().map(|leader| self.group.look(leader));
        let is_old = newest.is_some_and(|look| look.term > place.term);
        if !is_old || self.wishes[number].is_remarked || self.story.kind == Kind::Paxos {
            return;
        }
        let (copies, nodes) = (self.group.copies(place), self.story.nodes);
        if 2 * copies > nodes {
            self.wishes[number].is_remarked = true;
            let label = &self.wishes[number].label;
            self.say(format!(
                "{copies} of {nodes} disks have {label}, and it is not committed: it is of an earlier term."
            ));
        }
    }

    /// The latest write among the entries up to this one.
    fn latest(&self, index: u64) -> String {
        let place = |fate: &Fate| match fate {
            Fate::Committed(place, _) if place.index <= index => Some(place.index),
            _ => None,
        };
        let written = self.wishes.iter();
        let written = written.filter_map(|wish| Some((place(&wish.fate)?, &wish.label)));
        written
            .max()
            .map_or_else(|| "nothing".into(), |(_, label)| label.clone())
    }
}
