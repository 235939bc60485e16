//! A `raft-core` group on the simulator's hosts, disks and network, checked by its oracles.

use clocks::Duration;
use raft_core::{EntryId, EntryKind, LogIndex, Role as RaftRole, Term};
use simulator::Violation;
use simulator::scenario::Scenario;
use simulator::stage::{Setting, Stage};
use simulator::world::clients::Outcome;
use simulator::world::clock::Moment;
use simulator::world::decision::FrameKind;
use simulator::world::host;
use simulator::world::swarm::FRAME_BYTES_MAX;

use crate::action::BROKEN;
use crate::group::{Answer, Broken, Cell, Flight, Group, Look, Place, Role, View};
use crate::scenario::{Kind, Story};
use crate::violation;

const TICK: u64 = 100;
/// Frames and commands of narrow links: a frame has room for one command, and for nothing else beside it.
const NARROW_FRAME: usize = 130;
const NARROW_COMMAND: usize = 80;

pub(crate) struct RaftGroup {
    stage: Stage,
    begins: Moment,
    nodes: usize,
    is_narrow: bool,
    seed: u64,
    /// What a node that is down has on its disk.
    left: Vec<Vec<(u64, Cell)>>,
    /// What an oracle found.
    found: Option<Violation>,
}

impl RaftGroup {
    /// A group that follows a leader.
    pub(crate) fn new(story: &Story) -> Self {
        let mut group = RaftGroup::begin(story, Stage::settled_with_frames);
        group.stage.watch();
        group
    }

    /// The same group, recording its [`scenario`](Group::scenario). Its messages are not shown.
    pub(crate) fn recorded(story: &Story) -> Self {
        RaftGroup::begin(story, Stage::recorded)
    }

    fn begin(story: &Story, settle: fn(Setting, usize, u64) -> Result<Stage, Violation>) -> Self {
        let (millis, is_narrow) = (Duration::from_millis, story.kind == Kind::Narrow);
        let setting = Setting {
            hosts: story.nodes,
            latency: (millis(8), millis(16)),
            election_timeout: (millis(150), millis(300)),
            heartbeat: millis(50),
            write: (millis(1), millis(4)),
        };
        let frame = if is_narrow {
            NARROW_FRAME
        } else {
            FRAME_BYTES_MAX
        };
        let stage = settle(setting, frame, story.seed).expect("a sound group settles");
        RaftGroup {
            begins: stage.now(),
            stage,
            nodes: story.nodes,
            is_narrow,
            seed: story.seed,
            left: vec![Vec::new(); story.nodes],
            found: None,
        }
    }

    /// Keeps what an oracle found, and says it.
    fn heed<T>(&mut self, result: Result<T, Violation>) -> Result<T, Broken> {
        result.map_err(|found| violation::describe(self.found.insert(found)))
    }

    fn ticks(&self, at: Moment) -> u64 {
        at.since(self.begins).as_micros().div_ceil(TICK)
    }

    fn moment(&self, ticks: u64) -> Moment {
        self.begins.plus(Duration::from_micros(ticks * TICK))
    }
}

pub(crate) fn role_of(role: RaftRole) -> Role {
    match role {
        RaftRole::Follower => Role::Follows,
        RaftRole::PreCandidate => Role::Asks,
        RaftRole::Candidate => Role::Stands,
        RaftRole::Leader => Role::Leads,
    }
}

fn kind_of(flight: &simulator::stage::Flight) -> &'static str {
    match flight.name.kind {
        FrameKind::Append if !flight.has_entries() => "beat",
        kind => kind.word(),
    }
}

fn label_of(kind: EntryKind, payload: &[u8]) -> String {
    let words = core::str::from_utf8(payload).unwrap_or_default().trim_end();
    let is_own = !words.is_empty() && words.bytes().all(|byte| byte.is_ascii_alphanumeric());
    match kind {
        EntryKind::Command if is_own => words.into(),
        EntryKind::Command | EntryKind::NoOp => "·".into(),
        EntryKind::Configuration | EntryKind::Hollow => "⚙".into(),
    }
}

impl Group for RaftGroup {
    fn next(&self) -> Option<u64> {
        self.stage.next().map(|at| self.ticks(at))
    }

    fn step(&mut self) -> Result<(), Broken> {
        let stepped = self.stage.step().map(|_| ());
        self.heed(stepped)
    }

    fn pass(&mut self, to: u64) {
        let rest = self.moment(to).since(self.stage.now());
        // Nothing is due, so nothing can go wrong.
        let _ = self.stage.advance(rest);
    }

    fn take_flights(&mut self, flights: &mut Vec<Flight>) {
        let sent = self.stage.take_flights();
        flights.extend(sent.iter().map(|flight| Flight {
            from: flight.name.from.into(),
            to: flight.name.to.into(),
            sent: self.ticks(flight.sent),
            arrives: flight.arrives.map(|at| self.ticks(at)),
            kind: kind_of(flight),
            term: flight.name.term,
            is_refusal: flight.is_refusal,
        }));
    }

    fn scenario(&self) -> Option<Scenario> {
        Some(self.stage.story(self.seed, self.found.as_ref()))
    }

    fn look(&self, node: usize) -> Look {
        let Some(raft) = self.stage.machine(node) else {
            return Look::default();
        };
        let (role, term) = (role_of(raft.role()), raft.term().value());
        Look { role, term }
    }

    fn view(&self, node: usize) -> Option<View> {
        let raft = self.stage.machine(node)?;
        Some(View {
            commit: raft.commit().value(),
            base: raft.base().index.value(),
            last: raft.last().index.value(),
            votes: raft.grants().count(),
            deadline: self.stage.deadline(node).map(|at| self.ticks(at)),
        })
    }

    fn cells(&self, node: usize) -> Vec<(u64, Cell)> {
        let Some(raft) = self.stage.machine(node) else {
            return self.left[node].clone();
        };
        let places = raft.base().index.value() + 1..=raft.last().index.value();
        let cell = |place| {
            let entry = raft.entry(LogIndex::new(place))?;
            let cell = Cell {
                term: entry.id.term.value(),
                label: label_of(entry.kind, entry.payload),
            };
            Some((place, cell))
        };
        places.filter_map(cell).collect()
    }

    fn stored(&self, node: usize) -> u64 {
        self.stage.stored(node).index.value()
    }

    fn leader(&self) -> Option<usize> {
        self.stage.leader()
    }

    fn members(&self) -> Option<u8> {
        let members = (0..self.nodes).filter(|node| self.stage.is_member(*node));
        members.map(|node| 1 << node).reduce(|all, node| all | node)
    }

    fn fate(&self, place: Place) -> Option<bool> {
        let id = EntryId::new(LogIndex::new(place.index), Term::new(place.term));
        let mut machines = (0..self.nodes).filter_map(|node| self.stage.machine(node));
        if let Some(raft) = machines.clone().find(|raft| raft.commit() >= id.index) {
            return Some(match raft.entry(id.index) {
                Some(entry) => entry.id == id,
                None => (0..self.nodes).any(|node| self.stage.applied(node).contains(&id)),
            });
        }
        // Terms never fall along a log, so the entry cannot follow a committed one of a later term.
        let is_overtaken = machines.any(|raft| {
            let committed = raft.entry(raft.commit()).map_or(raft.base(), |it| it.id);
            committed.term > id.term
        });
        is_overtaken.then_some(false)
    }

    /// The trap of figure 8: most disks have an entry, and it can still be overwritten.
    fn suspense(&self, place: Place, label: &str) -> Option<String> {
        self.leader()
            .filter(|leader| self.look(*leader).term > place.term)?;
        let nodes = self.nodes;
        let copies = (0..nodes).filter(|node| self.has_stored(*node, place));
        let copies = copies.count();
        (2 * copies > nodes).then(|| {
            format!(
                "{copies} of {nodes} disks have {label}, and it is not committed: \
                 it is of an earlier term."
            )
        })
    }

    fn propose(&mut self, node: usize, label: &str) -> Result<Option<Place>, Broken> {
        let width = if self.is_narrow { NARROW_COMMAND } else { 0 };
        let payload = format!("{label:width$}");
        let proposed = self.stage.propose(node, payload.as_bytes());
        let id = self.heed(proposed)?;
        Ok(id.map(|id| Place {
            index: id.index.value(),
            term: id.term.value(),
        }))
    }

    fn read(&mut self, node: usize) -> Result<Option<u64>, Broken> {
        let asked = self.stage.read(node);
        self.heed(asked)
    }

    fn answer(&self, number: u64) -> Answer {
        match self.stage.asked(number).map(|asked| asked.outcome) {
            Some(Outcome::Unknown) => Answer::Waits,
            Some(Outcome::Answered(answered)) => Answer::UpTo(answered.at.value()),
            Some(Outcome::Failed) | None => Answer::Failed,
        }
    }

    fn crash(&mut self, node: usize) {
        let (mut cells, stored) = (self.cells(node), self.stored(node));
        cells.retain(|(index, _)| *index <= stored);
        self.left[node] = cells;
        self.stage.crash(node);
    }

    fn start(&mut self, node: usize) {
        self.stage.restart(node);
    }

    fn join(&mut self, from: usize, to: usize, is_joined: bool) {
        match is_joined {
            true => self.stage.mend(from, to),
            false => self.stage.cut(from, to),
        }
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.stage.reaches(from, to)
    }

    fn pause(&mut self, node: usize, until: u64) {
        let time = self.moment(until).since(self.stage.now());
        self.stage.pause(node, time);
    }

    fn is_paused(&self, node: usize) -> bool {
        self.stage.paused_until(node) > self.stage.now()
    }

    fn hand_over(&mut self, to: usize) -> Result<bool, Broken> {
        match self.stage.leader() {
            Some(leader) if leader != to => {
                let begun = self.stage.transfer(leader, to);
                self.heed(begun)
            }
            Some(_) | None => Ok(false),
        }
    }

    fn transfer_target(&self) -> Option<usize> {
        let target = self.stage.machine(self.leader()?)?.transferring_to()?;
        (0..self.nodes).find(|node| host::node(*node) == target)
    }

    fn step_clock(&mut self, node: usize, micros: i64) {
        self.stage.step_clock(node, micros);
    }

    fn compact(&mut self, node: usize) -> Result<bool, Broken> {
        let made = self.stage.compact(node);
        self.heed(made)
    }

    fn change(&mut self, node: usize, is_member: bool) -> Result<bool, Broken> {
        let begun = match is_member {
            true => self.stage.admit(node),
            false => self.stage.remove(node),
        };
        self.heed(begun)
    }

    fn sabotage(&mut self, number: usize) {
        self.stage.sabotage(BROKEN[number].0);
    }

    fn judged(&self) -> u64 {
        self.stage.judged()
    }
}
