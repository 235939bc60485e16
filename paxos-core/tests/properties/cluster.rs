//! A small Multi-Paxos cluster in which the test controls every step of the drivers.

use clocks::{Canonical, Duration, Instant};
use paxos_core::multi::{Entry, Multi, Recovered, Role, Slot};
use paxos_core::{Config, Epoch};
use quorum::systems::{ReadWrite, Threshold, read_write};
use quorum::{Member, MemberSet};

pub(crate) const WINDOW: usize = 8;
pub(crate) const TIMEOUT: Duration = Duration::from_millis(100);
pub(crate) type Node = Multi<u32, Threshold, Threshold, 5, WINDOW>;

pub(crate) fn replayed<V: Canonical + Clone + Eq>(journal: &[Vec<u8>]) -> Recovered<V, WINDOW> {
    let mut recovered = Recovered::blank();
    for record in journal {
        recovered.replay(record).expect("its own records");
    }
    recovered
}

pub(crate) fn member(index: usize) -> Member {
    Member::new(index).expect("few members")
}

/// The configuration of the first epoch, without learners.
pub(crate) fn first_config<P, A>(
    me: Member,
    rule: ReadWrite<P, A>,
    patience: Duration,
) -> Config<P, A> {
    Config {
        me,
        epoch: Epoch::FIRST,
        rule,
        learners: MemberSet::EMPTY,
        patience,
    }
}

pub(crate) fn config(me: usize, count: usize, epoch: Epoch) -> Config<Threshold, Threshold> {
    let majority = count / 2 + 1;
    Config {
        me: member(me),
        epoch,
        rule: read_write(MemberSet::first(count), majority, majority)
            .expect("majorities intersect"),
        learners: MemberSet::EMPTY,
        patience: TIMEOUT,
    }
}

/// A frame in flight: sender, recipient and bytes.
pub(crate) type Envelope = (Member, Member, Vec<u8>);

#[derive(Default)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) journals: Vec<Vec<Vec<u8>>>,
    /// The entries that each member has applied.
    pub(crate) applied: Vec<Vec<Entry<u32>>>,
    pub(crate) now: Instant,
    pub(crate) epoch: Epoch,
    /// Members that neither send nor receive.
    pub(crate) down: MemberSet,
    /// Links that drop every frame, as sender and recipient.
    pub(crate) cut: Vec<(Member, Member)>,
    /// The members whose writes never end, and those whose writes fail.
    pub(crate) hung: MemberSet,
    pub(crate) full: MemberSet,
    /// How many of the last members are learners.
    learners: usize,
    seed: u64,
}

impl Cluster {
    pub(crate) fn new(count: usize) -> Self {
        Self::with_learners(count, 0)
    }

    pub(crate) fn with_learners(count: usize, learners: usize) -> Self {
        let mut cluster = Self {
            journals: vec![Vec::new(); count],
            applied: vec![Vec::new(); count],
            epoch: Epoch::FIRST,
            learners,
            ..Self::default()
        };
        for index in 0..count {
            let node = cluster.started(index, count, Slot::ZERO);
            cluster.nodes.push(node);
        }
        cluster
    }

    fn started(&mut self, index: usize, count: usize, applied: Slot) -> Node {
        self.seed += 1;
        let recovered = replayed(&self.journals[index]);
        self.continued(index, count, recovered, applied)
    }

    fn continued(
        &mut self,
        index: usize,
        count: usize,
        recovered: Recovered<u32, WINDOW>,
        applied: Slot,
    ) -> Node {
        let voters = count - self.learners;
        let mut config = config(index, voters, self.epoch);
        config.learners = MemberSet::first(count).difference(MemberSet::first(voters));
        Node::restore(config, recovered, applied, 0, self.seed, self.now).expect("a valid state")
    }

    /// Crashes a member and restarts it from its journal.
    pub(crate) fn restart(&mut self, index: usize) {
        let applied = Slot::new(self.applied[index].len() as u64);
        self.nodes[index] = self.started(index, self.nodes.len(), applied);
    }

    /// After a stop: starts the next epoch with `count` members, all with the first member's state.
    pub(crate) fn begin_next_epoch(&mut self, count: usize) {
        self.epoch = self.epoch.next().expect("a next one");
        let state = self.applied[0].clone();
        let stop = Slot::new(state.len() as u64 - 1);
        self.journals = vec![Vec::new(); count];
        let begun = Recovered::blank().enter(self.epoch, stop);
        let begun = begun.expect("a new epoch");
        self.nodes = (0..count)
            .map(|index| self.continued(index, count, begun.clone(), stop.plus(1)))
            .collect();
        self.applied = vec![state; count];
    }

    /// Sends snapshots from the leader to lagging members.
    pub(crate) fn transfer(&mut self) {
        for index in 0..self.nodes.len() {
            for to in self.nodes[index].lagging().iter() {
                let state = self.applied[index].clone();
                self.nodes[to.index()].install(Slot::new(state.len() as u64));
                self.applied[to.index()] = state;
            }
        }
    }

    /// Completes a member's pending writes.
    pub(crate) fn persist(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        while let Some(write) = node.poll_persist() {
            if self.hung.contains(member(index)) {
                return drop(write.into_ticket());
            }
            if self.full.contains(member(index)) {
                let ticket = write.into_ticket();
                return node.handle_persist_failed(&ticket).expect("its own ticket");
            }
            let mut buffer = [0; Recovered::<u32, WINDOW>::RECORD_BYTES_MAX];
            self.journals[index].push(write.record(&mut buffer).expect("room").to_vec());
            let ticket = write.into_ticket();
            let done = node.handle_persisted(self.now, &ticket);
            done.expect("its own ticket");
        }
    }

    /// Drains a member's outgoing frames.
    pub(crate) fn outbox(&mut self, index: usize) -> Vec<Envelope> {
        let mut envelopes = Vec::new();
        let mut buffer = [0; 512];
        while let Some(frame) = self.nodes[index].poll_frame(&mut buffer).expect("room") {
            envelopes.push((member(index), frame.to, frame.bytes.to_vec()));
        }
        envelopes
    }

    pub(crate) fn deliver(&mut self, envelopes: Vec<Envelope>) {
        for (from, to, bytes) in envelopes {
            let is_cut = self.cut.contains(&(from, to));
            if !self.down.contains(from) && !self.down.contains(to) && !is_cut {
                let handled = self.nodes[to.index()].handle_frame(self.now, from, &bytes);
                handled.expect("a valid message");
            }
        }
    }

    pub(crate) fn apply(&mut self, index: usize) {
        while let Some(chosen) = self.nodes[index].poll_chosen() {
            assert_eq!(chosen.slot.number(), self.applied[index].len() as u64);
            self.applied[index].push(*chosen.entry);
        }
    }

    /// Whether every member has applied exactly these entries.
    pub(crate) fn all_applied(&self, entries: &[Entry<u32>]) -> bool {
        self.applied.iter().all(|applied| applied == entries)
    }

    /// Writes, sends and applies until all members are idle, without advancing the clock.
    pub(crate) fn settle(&mut self) {
        loop {
            let mut envelopes = Vec::new();
            for index in 0..self.nodes.len() {
                if !self.down.contains(member(index)) {
                    self.persist(index);
                    envelopes.append(&mut self.outbox(index));
                    self.apply(index);
                }
            }
            if envelopes.is_empty() {
                return;
            }
            self.deliver(envelopes);
        }
    }

    /// Runs the cluster for this many milliseconds.
    pub(crate) fn pass(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds {
            self.now = self.now.saturating_add(Duration::from_millis(1));
            for index in 0..self.nodes.len() {
                if !self.down.contains(member(index)) {
                    self.nodes[index].handle_timeout(self.now);
                }
            }
            self.settle();
        }
    }

    /// Proposes a command at every reachable leader, and returns whether it is chosen within a
    /// second.
    pub(crate) fn chooses(&mut self, command: u32) -> bool {
        for index in 0..self.nodes.len() {
            if !self.down.contains(member(index)) && self.nodes[index].role() == Role::Leader {
                self.nodes[index].propose(command).expect("there is room");
            }
        }
        self.pass(1_000);
        let mut applied = self.applied.iter().flatten();
        applied.any(|entry| *entry == Entry::Command(command))
    }

    /// Enables leases of this length on all members.
    pub(crate) fn with_leases(mut self, length: Duration) -> Self {
        let leased = |node: Node| node.with_lease(self.now, length, 100);
        self.nodes = self.nodes.into_iter().map(leased).collect();
        self
    }

    /// A group that `index` leads.
    pub(crate) fn led_by(count: usize, index: usize) -> Self {
        let mut cluster = Self::new(count);
        cluster.lead(index);
        cluster
    }

    pub(crate) fn lead(&mut self, index: usize) {
        assert!(self.nodes[index].campaign(self.now));
        self.settle();
        assert_eq!(self.nodes[index].role(), Role::Leader);
    }
}
