//! Derives the model's actions from what a node stores, sends and reports, and writes the lines
//! that `tools/proof/Paxos/Check.lean` reads.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use clocks::Canonical;
use paxos_core::Ballot;
use paxos_core::multi::{Entry, Role, Slot};
use quorum::Member;

use super::{HOSTS, Node, Packet};

// The kinds of frames, as in `docs/WIRE.md`.
const PROMISE: u8 = 2;
const ACCEPT: u8 = 3;
const ACCEPTED: u8 = 4;
const ACCEPT_AND_ANSWER: u8 = 6;

/// A node as it was last seen.
#[derive(Clone, Default)]
struct View {
    ballot: u64,
    /// 0 for a follower, 1 for a candidate, 2 for a leader.
    role: u64,
    /// The ballot of its vote in each slot.
    votes: BTreeMap<u64, u64>,
    chosen: u64,
    /// `chosen` in the write that has begun, and on disk.
    chosen_writing: u64,
    chosen_durable: u64,
    /// On a candidate: the slot from which it awaits each member's votes.
    awaited: [u64; HOSTS],
    /// The numbers of its last `state` line.
    state: Vec<u64>,
}

#[derive(Default)]
pub(super) struct Recorder {
    text: String,
    actions: u64,
    views: [View; HOSTS],
    promises: u64,
    /// The ballots and slots of the notices and repeated proposals that the model has already.
    announced: BTreeSet<(u64, u64)>,
    repeated: BTreeSet<(u64, u64)>,
}

/// A small number with the order and the owner of a ballot. Zero is none.
fn number(ballot: Option<Ballot>) -> u64 {
    ballot.map_or(0, |it| it.round() * 64 + it.member().index() as u64)
}

fn value(entry: &Entry<u32>) -> u64 {
    match entry {
        Entry::Noop => 0,
        Entry::Command(value) | Entry::Stop(value) => u64::from(*value),
    }
}

fn take<T: Canonical>(bytes: &mut &[u8]) -> T {
    let (field, rest) = T::take(bytes).expect("a frame that a node has built");
    *bytes = rest;
    field
}

/// A promise's first slot, base and end, and the ballot and value of each vote that it reports.
fn promise(mut fields: &[u8]) -> ([u64; 3], Vec<[u64; 2]>) {
    let head = [(); 3].map(|()| take::<u64>(&mut fields));
    let mut votes = Vec::new();
    while !fields.is_empty() {
        votes.push(match u64::take(fields) {
            Ok((0, rest)) => {
                fields = rest;
                [0, 0]
            }
            _ => [number(Some(take(&mut fields))), value(&take(&mut fields))],
        });
    }
    (head, votes)
}

impl Recorder {
    pub(super) fn new(seed: u64, phase1: u64, phase2: u64) -> Self {
        Self {
            text: format!("run {seed} {phase1} {phase2}\n"),
            ..Self::default()
        }
    }

    pub(super) fn finish(self) -> (String, u64) {
        (self.text, self.actions)
    }

    fn line(&mut self, word: &str, me: Member, numbers: &[u64]) {
        let _ = write!(self.text, "{word} {}", me.index());
        for number in numbers {
            let _ = write!(self.text, " {number}");
        }
        self.text.push('\n');
    }

    fn action(&mut self, word: &str, me: Member, numbers: &[u64]) {
        self.actions += 1;
        self.line(word, me, numbers);
    }

    pub(super) fn request(&mut self, me: Member, command: u32) {
        self.action("request", me, &[command.into()]);
    }

    pub(super) fn applied(&mut self, me: Member, slot: Slot, entry: &Entry<u32>) {
        self.line("applied", me, &[slot.number(), value(entry)]);
    }

    pub(super) fn snapshot(&mut self, me: Member, length: usize) {
        self.action("snapshot", me, &[length as u64]);
    }

    pub(super) fn write(&mut self, me: Member) {
        let view = &mut self.views[me.index()];
        view.chosen_writing = view.chosen;
        self.action("write", me, &[]);
    }

    pub(super) fn sync(&mut self, me: Member) {
        let view = &mut self.views[me.index()];
        view.chosen_durable = view.chosen_writing;
        self.action("sync", me, &[]);
    }

    pub(super) fn restarted(&mut self, me: Member, node: &Node, snapshot: &[Entry<u32>]) {
        self.action("crash", me, &[]);
        let view = &mut self.views[me.index()];
        (view.ballot, view.role) = (number(node.ballot()), 0);
        (view.chosen, view.chosen_writing) = (view.chosen_durable, view.chosen_durable);
        view.votes = votes(node).map(|(slot, of, _)| (slot, of)).collect();
        view.state.clear();
        self.installed(me, node, snapshot);
    }

    pub(super) fn installed(&mut self, me: Member, node: &Node, snapshot: &[Entry<u32>]) {
        self.observe_role(me, node);
        let chosen = &mut self.views[me.index()].chosen;
        if *chosen < snapshot.len() as u64 {
            *chosen = snapshot.len() as u64;
            let log: Vec<u64> = snapshot.iter().map(value).collect();
            self.action("install", me, &log);
        }
    }

    /// Records what a frame tells its recipient. Returns the position of a promise.
    pub(super) fn sent(&mut self, me: Member, frame: &[u8], chosen: Slot) -> Option<u64> {
        let [
            kind @ (PROMISE | ACCEPT | ACCEPTED | ACCEPT_AND_ANSWER),
            fields @ ..,
        ] = frame
        else {
            return None;
        };
        let fields = &mut &*fields;
        let ballot = number(Some(take(fields)));
        if *kind == PROMISE {
            let ([first, base, end], votes) = promise(fields);
            let (next, kept) = (first + votes.len() as u64, first.max(base));
            let votes = votes.get((kept - first) as usize..).unwrap_or_default();
            let reported = [&[ballot, 0, kept], votes.as_flattened()].concat();
            self.line("sent", me, &reported);
            let range = [kept, next];
            return Some(self.promise(me, &range[..if next < end { 2 } else { 1 }]));
        }
        let (first, second) = (take::<u64>(fields), take::<u64>(fields));
        take::<u32>(fields);
        let announced = if *kind == ACCEPTED { 0 } else { second };
        self.line("sent", me, &[ballot, announced, 0]);
        if *kind == ACCEPTED {
            let beyond = (0..64).filter(|bit| second >> bit & 1 == 1);
            let beyond = beyond.map(|bit| first + 1 + bit);
            let slots: Vec<u64> = [first].into_iter().chain(beyond).collect();
            self.action("acknowledge", me, &slots);
            return None;
        }
        if self.announced.insert((ballot, second)) {
            self.action("announce", me, &[]);
        }
        // Later slots have been proposed already, as the leader voted in them.
        for slot in first..chosen.number() {
            if !fields.is_empty() {
                let entry = take(fields);
                if self.repeated.insert((ballot, slot)) {
                    self.action("catchUp", me, &[slot, value(&entry)]);
                }
            }
        }
        None
    }

    fn promise(&mut self, me: Member, range: &[u64]) -> u64 {
        self.action("promise", me, range);
        self.promises += 1;
        self.promises - 1
    }

    /// A candidate takes a promise if it is the awaited one, unless it gives up on seeing it.
    pub(super) fn received(&mut self, node: &Node, packet: &Packet) {
        let Some(position) = packet.position else {
            return;
        };
        let fields = &mut &packet.frame[1..];
        let (ballot, ([first, ..], votes)) = (number(Some(take(fields))), promise(fields));
        let view = &mut self.views[packet.to.index()];
        let awaited = &mut view.awaited[packet.from.index()];
        if (view.role, view.ballot, *awaited) == (1, ballot, first) && node.role() != Role::Follower
        {
            *awaited += votes.len() as u64;
            self.action("collect", packet.to, &[position]);
        }
    }

    fn observe_role(&mut self, me: Member, node: &Node) {
        let ballot = number(node.ballot());
        let view = &mut self.views[me.index()];
        if view.ballot != ballot {
            let is_own = node.ballot().is_some_and(|it| it.member() == me);
            (view.ballot, view.role) = (ballot, is_own.into());
            view.awaited = [view.chosen; HOSTS];
            self.action(if is_own { "campaign" } else { "follow" }, me, &[ballot]);
        }
        let role = match node.role() {
            Role::Follower => 0,
            Role::Candidate => 1,
            Role::Leader => 2,
        };
        match (
            core::mem::replace(&mut self.views[me.index()].role, role),
            role,
        ) {
            (0 | 1, 2) => {
                let position = self.promise(me, &[0]);
                self.action("collect", me, &[position]);
                self.action("lead", me, &[]);
            }
            (1 | 2, 0) => self.action("resign", me, &[]),
            _ => {}
        }
    }

    /// Records what a call has changed, and then the node's state, for the checker to compare.
    pub(super) fn observe(&mut self, me: Member, node: &Node) {
        self.observe_role(me, node);
        let ballot = number(node.ballot());
        let is_own = node.ballot().is_some_and(|it| it.member() == me);
        let (window, chosen) = (node.window(), node.chosen().number());
        let role = self.views[me.index()].role;
        let mut state = vec![window.start.number(), window.end.number()];
        state.extend([ballot, role, chosen]);
        for (slot, of, value) in votes(node) {
            let before = self.views[me.index()].votes.insert(slot, of);
            if of != 0 && of == ballot && before != Some(of) {
                let word = if is_own { "propose" } else { "accept" };
                self.action(word, me, &[slot, value]);
            }
            state.extend([of, value]);
        }
        let known = core::mem::replace(&mut self.views[me.index()].chosen, chosen);
        for (slot, _, value) in votes(node).filter(|(slot, ..)| (known..chosen).contains(slot)) {
            if is_own {
                self.action("acknowledge", me, &[0, slot]);
            }
            self.action(if is_own { "choose" } else { "learn" }, me, &[value]);
        }
        if self.views[me.index()].state != state {
            self.line("state", me, &state);
            self.views[me.index()].state = state;
        }
    }
}

/// Each slot of the window, with the ballot and the value of its vote, or zeros.
fn votes(node: &Node) -> impl Iterator<Item = (u64, u64, u64)> {
    let window = node.window();
    (window.start.number()..window.end.number()).map(|slot| {
        let vote = node.vote(Slot::new(slot));
        let value = vote.map_or(0, |(_, entry)| value(entry));
        (slot, number(vote.map(|(ballot, _)| ballot)), value)
    })
}
