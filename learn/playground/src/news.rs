//! Detects state changes, and describes the important ones to the visitor.

use crate::Play;
use crate::action::Deed;
use crate::group::{Answer, Broken, Place, Role, Written};
use crate::play::{Client, Fate, Wish};
use crate::scenario::Kind;

/// Lists nodes as in `1, 2 and 3`.
pub(crate) fn names(nodes: &[usize]) -> String {
    let names: Vec<_> = nodes.iter().map(|node| (node + 1).to_string()).collect();
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        Some(_) | None => names.concat(),
    }
}

impl Play {
    /// Something happened, well or not.
    pub(crate) fn note<T>(&mut self, result: Result<T, Broken>) {
        self.look();
        if let Err(broken) = result {
            let Broken { rule, what } = &broken;
            self.say(format!("An invariant is violated, {rule}: {what}."));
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
        for Written { node, label, place } in self.group.take_writes() {
            self.say(format!("A client writes {label} at node {}.", node + 1));
            self.wish(Client::Single, label, Some(node), Fate::Waits(place));
        }
        let seen = self.flights.len();
        self.group.take_flights(&mut self.flights);
        let fresh = self.flights[seen..].iter();
        let fresh = fresh.filter(|flight| !matches!(flight.kind, "beat" | "ack"));
        self.arrows.extend(fresh.copied());
        for node in 0..self.story.nodes {
            self.look_at(node);
            self.look_at_log(node);
        }
        self.look_at_leaders();
        self.look_at_members();
        self.look_at_wishes();
        self.look_at_pending();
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
        let is_removed = self.story.kind != Kind::Told && self.members >> node & 1 == 0;
        let words = match look.role {
            Role::Asks if before != Role::Asks => {
                format!("Node {number} times out and asks for pre-votes.")
            }
            Role::Stands => format!("Node {number} becomes a candidate in {word} {term}."),
            Role::Leads => format!("Node {number} leads in {word} {term}."),
            Role::Follows if before == Role::Leads => format!("Node {number} steps down."),
            Role::Follows if before == Role::Asks && is_removed => {
                format!("Node {number} learns that it was removed, and stops campaigning.")
            }
            Role::Off | Role::Follows | Role::Asks => return,
        };
        self.say(words);
    }

    /// A snapshot that covers more than a node's log had is not one of its own.
    fn look_at_log(&mut self, node: usize) {
        let Some(view) = self.group.view(node) else {
            return;
        };
        if view.base > core::mem::replace(&mut self.lasts[node], view.last) {
            let (node, base) = (node + 1, view.base);
            self.say(format!(
                "Node {node} installs a snapshot from the leader, in place of entries 1 to {base}."
            ));
        }
    }

    fn look_at_leaders(&mut self) {
        let leads = |node: &usize| self.group.look(*node).role == Role::Leads;
        let leaders: Vec<usize> = (0..self.story.nodes).filter(leads).collect();
        if leaders.len() > self.leaders.max(1) {
            let all = if leaders.len() == 2 { "both" } else { "all" };
            self.say(format!("Nodes {} {all} act as leader.", names(&leaders)));
        }
        self.leaders = leaders.len();
    }

    fn look_at_members(&mut self) {
        let members = self.group.members().unwrap_or(self.members);
        let changed = core::mem::replace(&mut self.members, members) ^ members;
        for node in (0..self.story.nodes).filter(|node| changed >> node & 1 == 1) {
            let number = node + 1;
            // A trace knows only the voters, and a learner is a member too.
            let standing = match (self.story.kind == Kind::Told, members >> node & 1 == 1) {
                (false, true) => "is a member now and counts for majorities",
                (false, false) => "is outside the group and counts for no majority",
                (true, true) => "is a voter now and counts for majorities",
                (true, false) => "is not a voter and counts for no majority",
            };
            self.say(format!("Node {number} {standing}."));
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
            if let Wish {
                fate: Fate::Asked(question),
                node: Some(node),
                ..
            } = self.wishes[number]
            {
                self.look_at_read(number, node, question);
            }
        }
    }

    /// Says what became of a read, once it is known.
    fn look_at_read(&mut self, number: usize, node: usize, question: u64) {
        let (outcome, fate) = match self.group.answer(question) {
            Answer::Waits if self.group.look(node).role != Role::Off => return,
            // A node that loses power forgets what it was asked.
            Answer::Waits | Answer::Failed => ("has failed".into(), Fate::Refused),
            Answer::UpTo(index) => {
                let (seen, after) = (self.latest(index), self.now - self.wishes[number].at);
                (format!("sees {seen}"), Fate::Saw(seen, after))
            }
        };
        self.say(format!("The read at node {} {outcome}.", node + 1));
        self.wishes[number].fate = fate;
    }

    /// Says what became of a write, once it is known.
    fn decide(&mut self, number: usize, place: Place, is_there: bool) {
        let after = self.now - self.wishes[number].at;
        let label = &self.wishes[number].label;
        let words = match is_there {
            true if self.is_sabotaged() => format!("{label} is committed."),
            true => {
                format!("{label} is committed: a majority has it on disk, so it cannot be lost.")
            }
            false => {
                format!("{label} is lost. Its client was never told that it had been written.")
            }
        };
        if self.steady.is_none() || self.wishes[number].client == Client::Single {
            self.say(words);
        }
        self.wishes[number].fate = match is_there {
            true => Fate::Committed(place, after),
            false => Fate::Lost,
        };
    }

    /// Whether a bug may have been injected, after which a commit promises nothing.
    fn is_sabotaged(&self) -> bool {
        let is_bug = |(_, deed): &(u64, Deed)| matches!(deed, Deed::Break(_));
        self.story.kind == Kind::Told || self.performed().iter().any(is_bug)
    }

    /// Says once why a write of an earlier leader stays undecided.
    fn remark(&mut self, number: usize, place: Place) {
        let wish = &mut self.wishes[number];
        if !wish.is_remarked
            && let Some(words) = self.group.suspense(place, &wish.label)
        {
            wish.is_remarked = true;
            self.say(words);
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
