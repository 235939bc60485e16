//! Executes a visitor's actions and describes them.

use crate::Play;
use crate::action::{self, BROKEN, Deed};
use crate::group::Role;
use crate::news::names;
use crate::pending::Goal;
use crate::play::{Client, Fate, Wish};

/// Half a second.
const PAUSE: u64 = 5_000;
/// An hour, in microseconds.
const HOUR: i64 = 3_600_000_000;

impl Play {
    pub(crate) fn perform(&mut self, deed: Deed) {
        let is_up = |node| self.group.view(node).is_some();
        let is_paused = |node| is_up(node) && self.group.is_paused(node);
        let is_leader_paused = self.group.leader().is_some_and(is_paused);
        let words = match deed {
            Deed::Crash(node) if is_up(node) => {
                self.group.crash(node);
                format!("Node {} loses power. What was on its disk stays.", node + 1)
            }
            Deed::Start(node) if !is_up(node) => {
                self.group.start(node);
                format!("Node {} starts with what its disk has.", node + 1)
            }
            Deed::Crash(node) => format!("Node {} is already off.", node + 1),
            Deed::Start(node) => format!("Node {} is already on.", node + 1),
            Deed::Cut(a, b) => {
                self.join(1 << a, 1 << b, false);
                format!("The link between nodes {} and {} is cut.", a + 1, b + 1)
            }
            Deed::Mend(a, b) => {
                self.join(1 << a, 1 << b, true);
                format!("Nodes {} and {} hear each other again.", a + 1, b + 1)
            }
            Deed::Split(side) => {
                self.join(side, !side, false);
                let side = (0..self.story.nodes).filter(|node| side >> node & 1 == 1);
                let names = names(&Vec::from_iter(side));
                format!("The network is partitioned: {names} on one side, the rest on the other.")
            }
            Deed::Heal => {
                self.join(!0, !0, true);
                "All links work again.".into()
            }
            Deed::Isolate(node) => {
                self.join(1 << node, !(1 << node), false);
                format!("Node {} is cut off from all others.", node + 1)
            }
            Deed::Rejoin(node) => {
                self.join(1 << node, !0, true);
                format!("Node {} hears the others again.", node + 1)
            }
            Deed::Pause(node) => self.pause(node),
            Deed::Clock(node) => {
                self.group.step_clock(node, HOUR);
                format!("The clock of node {} jumps an hour ahead.", node + 1)
            }
            Deed::Write(node) => match node.or_else(|| self.group.leader()) {
                Some(node) => return self.write(node, Client::Single),
                None => {
                    let label = self.label();
                    self.wish(Client::Single, label, None, Fate::Refused);
                    "A client wants to write, but there is no leader.".into()
                }
            },
            Deed::Read(node) => match node.or_else(|| self.group.leader()) {
                Some(node) => return self.read(node),
                None => {
                    self.wish(Client::Single, String::new(), None, Fate::Refused);
                    "A client wants to read, but there is no leader.".into()
                }
            },
            Deed::Snapshot(node) if !is_up(node) => {
                format!("Node {} makes no snapshot: it is off.", node + 1)
            }
            Deed::Snapshot(node) if is_paused(node) => {
                format!("Node {} makes no snapshot: it is paused.", node + 1)
            }
            Deed::Snapshot(node) => return self.snapshot(node),
            Deed::Remove(_) | Deed::Admit(_) if is_leader_paused => {
                "The leader does not change the membership: it is paused.".into()
            }
            Deed::Remove(node) | Deed::Admit(node) => return self.change(node, deed),
            Deed::Lead(_) if is_leader_paused => {
                "The leader does not transfer leadership: it is paused.".into()
            }
            Deed::Lead(node) if is_paused(node) => {
                format!("Node {} cannot take over: it is paused.", node + 1)
            }
            Deed::Lead(node) => return self.transfer(node),
            Deed::Break(number) => {
                self.group.sabotage(number);
                self.broken = number;
                BROKEN[number].1.into()
            }
            Deed::Steady(is_on) => {
                self.steady = is_on.then_some(self.now);
                match is_on {
                    true => "Clients write all the time.".into(),
                    false => "The clients stop writing.".into(),
                }
            }
        };
        self.say(words);
        self.look();
    }

    fn snapshot(&mut self, node: usize) {
        let (made, number) = (self.group.compact(node), node + 1);
        self.say(match made {
            Ok(false) => format!("Node {number} makes no new snapshot now."),
            Ok(true) | Err(_) => {
                format!("Node {number} makes a snapshot and drops the log before it.")
            }
        });
        self.note(made);
    }

    /// Removes a node from the group, or adds it.
    fn change(&mut self, node: usize, deed: Deed) {
        let (is_member, number) = (deed == Deed::Admit(node), node + 1);
        let begun = self.group.change(node, is_member);
        let words = match begun {
            Ok(false) if self.group.leader().is_none() => {
                "The membership cannot change without a leader.".into()
            }
            Ok(false) => "The leader refuses this change of the membership now.".into(),
            Ok(true) | Err(_) if is_member => format!("The leader is told to add node {number}."),
            Ok(true) | Err(_) => {
                self.follow(Goal::Removal(node));
                format!("The leader is told to remove node {number}.")
            }
        };
        self.say(words);
        self.note(begun);
    }

    fn transfer(&mut self, node: usize) {
        let (begun, number) = (self.group.hand_over(node), node + 1);
        let words = match begun {
            Ok(false) => format!("Node {number} cannot take over now."),
            Ok(true) | Err(_) => {
                self.follow(Goal::Transfer(node));
                format!("The leader is told to transfer leadership to node {number}.")
            }
        };
        self.say(words);
        self.note(begun);
    }

    fn pause(&mut self, node: usize) -> String {
        let (now, until) = (self.now, self.now + PAUSE);
        self.group.pause(node, until);
        // Messages in flight are delivered when the node resumes.
        for flight in self.flights.iter_mut().chain(&mut self.arrows) {
            let is_late = |at: &u64| flight.to == node && (now + 1..until).contains(at);
            if flight.arrives.as_ref().is_some_and(is_late) {
                flight.arrives = Some(until);
            }
        }
        let node = node + 1;
        format!("Node {node} is paused for half a second and does not know it.")
    }

    /// Connects or cuts all links between two sets of nodes.
    fn join(&mut self, one: u8, other: u8, is_joined: bool) {
        for a in (0..self.story.nodes).filter(|node| one >> node & 1 == 1) {
            for b in (0..self.story.nodes).filter(|node| other >> node & 1 == 1) {
                if a != b {
                    self.group.join(a, b, is_joined);
                    self.group.join(b, a, is_joined);
                }
            }
        }
    }

    /// The label of the next write.
    fn label(&self) -> String {
        let writes = self.wishes.iter().filter(|wish| !wish.label.is_empty());
        action::label(writes.count())
    }

    pub(crate) fn wish(&mut self, client: Client, label: String, node: Option<usize>, fate: Fate) {
        self.wishes.push(Wish {
            label,
            at: self.now,
            node,
            fate,
            is_remarked: false,
            client,
        });
    }

    /// Submits a client write at `node`, with the next label as its value.
    pub(crate) fn write(&mut self, node: usize, client: Client) {
        let label = self.label();
        let proposed = match self.group.is_paused(node) {
            true => Ok(None),
            false => self.group.propose(node, &label),
        };
        let place = proposed.as_ref().ok().copied().flatten();
        if client == Client::Single {
            let words = match place {
                Some(_) => format!("A client writes {label} at node {}.", node + 1),
                None => format!(
                    "Node {} does not take {label}: {}.",
                    node + 1,
                    self.excuse(node)
                ),
            };
            self.say(words);
            self.follow(Goal::Answer(self.wishes.len()));
        }
        self.wish(
            client,
            label,
            Some(node),
            place.map_or(Fate::Refused, Fate::Waits),
        );
        self.note(proposed);
    }

    /// Why a node does not serve a client.
    fn excuse(&self, node: usize) -> &'static str {
        match self.group.look(node).role {
            Role::Off => "it is off",
            _ if self.group.is_paused(node) => "it is paused",
            Role::Leads => "its log is full, or it is giving up leadership",
            Role::Follows | Role::Asks | Role::Stands => "it does not lead",
        }
    }

    fn read(&mut self, node: usize) {
        let asked = match self.group.is_paused(node) {
            true => Ok(None),
            false => self.group.read(node),
        };
        let number = asked.as_ref().ok().copied().flatten();
        let words = match number {
            Some(_) => format!("A client reads at node {}.", node + 1),
            None => format!("Node {} does not answer: {}.", node + 1, self.excuse(node)),
        };
        self.say(words);
        self.follow(Goal::Answer(self.wishes.len()));
        let fate = number.map_or(Fate::Refused, Fate::Asked);
        self.wish(Client::Single, String::new(), Some(node), fate);
        self.note(asked);
    }
}
