//! Looks at each node's status and state after each step, as a monitoring system would.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_driver::protocol::DynProtocol;
use raft_driver::server::{Error, Status, Waiting};

use super::health::Truth;
use super::ledger::State;
use super::readiness::Obstacles;
use super::run::World;
use super::{Flaw, Invariant, Operation};

/// A ready node on a healthy network answers a call within this time.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Seen {
    /// Since when it has been ready, on a healthy network.
    ready_since: Option<Duration>,
    common_version: u8,
    /// Since when it has waited for a leader.
    leaderless_since: Option<Duration>,
    /// How many leaders it had known by then, and whether it still knew the last of them.
    leaders: (u64, bool),
}

impl Seen {
    fn note_leader(&mut self, status: &Status, now: Duration) {
        // The node may have been ready for a part of this step: a leader may have come and gone, and
        // a Paxos candidate may have followed its leader again before it lost that leader.
        let leaders = (status.counters.leader_changes, status.leader.is_some());
        if self.leaders != leaders {
            self.leaders = leaders;
            self.leaderless_since = None;
        }
        let is_leaderless = matches!(
            status.waiting,
            Some(Waiting::Leader | Waiting::Election { .. })
        );
        self.leaderless_since = is_leaderless.then(|| self.leaderless_since.unwrap_or(now));
    }
}

#[derive(Default)]
pub(super) struct Watch {
    /// No link is cut.
    pub(super) is_connected: bool,
    /// Few frames are lost, and frames and jobs take far less than an election timeout.
    pub(super) is_quick: bool,
    /// There are several initial members, and none has had a cause to lose its vote.
    pub(super) needs_two_voters: bool,
    /// The commands that the initial members have from a backup.
    pub(super) restored_count: u64,
    /// The node whose `apply` hangs.
    pub(super) hung: Option<u64>,
    /// More commands arrive than can be applied, so some expire at a node that is ready.
    pub(super) is_flooded: bool,
    pub(super) truth: Truth,
    pub(super) obstacles: BTreeMap<u64, Obstacles>,
    /// What was observed of each node's latest start.
    seen: BTreeMap<u64, Seen>,
    /// The nodes whose directory is known to hold a log.
    with_data: BTreeSet<u64>,
    /// The nodes whose directory is known to list them as members.
    with_seat: BTreeSet<u64>,
    /// By cluster id and the index of the last command: a state, and the node that had it first.
    states: BTreeMap<(u64, u64), (State, u64)>,
}

impl Watch {
    pub(super) fn new(nodes: u64) -> Self {
        Watch {
            is_connected: true,
            needs_two_voters: nodes > 1,
            restored_count: 0,
            ..Watch::default()
        }
    }

    pub(super) fn note_started(&mut self, id: u64) {
        self.seen.remove(&id);
        self.truth.forget(id);
        self.obstacles.remove(&id);
    }

    pub(super) fn forget_data(&mut self, id: u64) {
        self.with_data.remove(&id);
        self.with_seat.remove(&id);
        self.needs_two_voters = false;
    }

    pub(super) fn has_data(&self, id: u64) -> bool {
        self.with_data.contains(&id)
    }

    pub(super) fn has_stored_seat(&self, id: u64) -> bool {
        self.with_seat.contains(&id)
    }

    /// A node learns that it is a member before it has stored that.
    fn note_seat(&mut self, id: u64, raft: &dyn DynProtocol) {
        if !raft.is_seated() {
            self.with_seat.remove(&id);
        } else if raft.deliverable() >= raft.configuration_index() {
            self.with_seat.insert(id);
        }
    }

    pub(super) fn common_version(&self, id: u64) -> u8 {
        self.seen.get(&id).map_or(0, |it| it.common_version)
    }
}

impl World {
    /// Whether a node's watches may stay open: it is ready, or has only just lost its leader.
    pub(super) fn may_keep_watches(&self, id: u64) -> bool {
        let limits = self.processes[&id].limits;
        let time_max = limits.election_timeout.1 + limits.heartbeat_interval;
        let since = self.watch.seen.get(&id).and_then(|it| it.leaderless_since);
        self.cluster.handle(id).status().is_ready()
            || since.is_some_and(|since| self.cluster.elapsed() - since <= time_max)
    }

    pub(super) fn observe(&mut self) {
        for id in self.cluster.running() {
            let (status, watch) = (self.cluster.handle(id).status(), &mut self.watch);
            let is_ready = status.is_ready() || self.flaw == Some(Flaw::AlwaysReady);
            let seen = watch.seen.entry(id).or_default();
            let since = seen.ready_since.or(Some(self.cluster.elapsed()));
            seen.ready_since = since.filter(|_| is_ready && watch.is_connected && watch.is_quick);
            seen.note_leader(&status, self.cluster.elapsed());
            seen.common_version = status.common_version;
            // A node that restores has applied its backup before its first record is durable.
            if status.applied_index > 0 && status.counters.journal_writes > 0 {
                watch.with_data.insert(id);
            }
            if let Some(raft) = self.cluster.raft(id) {
                watch.note_seat(id, raft);
            }
            let state = self.oracle.history().states[&id];
            self.check_first_state(id, &status, state);
            self.check_equal(id, &status, state);
            self.check_formed(id, state);
            self.check_health(id, &status);
            self.check_readiness(id, &status);
        }
    }

    fn check_first_state(&mut self, id: u64, status: &Status, state: State) {
        if !self.has(Operation::ExistingData) || state.tally.count == 0 {
            return;
        }
        if !state.has_first_data {
            Invariant::FirstState.broken(format!("node {id} has {state:?}\n{:?}", self.cluster));
        }
        let has_received = status.counters.snapshots_installed > 0;
        self.coverage
            .add("first state received", has_received.into());
    }

    fn check_equal(&mut self, id: u64, status: &Status, mut state: State) {
        // A new member lacks that data until its snapshot arrives, so it has its own invariant.
        state.has_first_data = false;
        let Some(cluster) = status.cluster.map(|it| it.value()) else {
            return;
        };
        let states = &mut self.watch.states;
        states
            .entry((cluster, state.tally.index))
            .or_insert((state, id));
        // The status may be older than the state, and not every entry is a command.
        let index = status.applied_index.max(state.tally.index);
        let (_, (first, other)) = states.range(..=(cluster, index)).next_back().unwrap();
        if *first != state {
            Invariant::Equal.broken(format!(
                "at index {index}, node {id} has {state:?}, and node {other} had {first:?}"
            ));
        }
        self.coverage.add("states compared", (*other != id).into());
    }

    fn check_formed(&self, id: u64, state: State) {
        let raft = self.cluster.raft(id);
        let Some(leader) =
            raft.filter(|it| it.is_leader() && state.tally.count > self.watch.restored_count)
        else {
            return;
        };
        let voters = leader.members().filter(|it| it.standing.is_in_incoming());
        if voters.count() == 1 && self.watch.needs_two_voters {
            Invariant::Formed.broken(format!(
                "node {id} has applied commands as the only voter\n{:?}",
                self.cluster
            ));
        }
    }

    /// A call has just reached its deadline.
    pub(super) fn check_timeout(&mut self, id: u64, began: Duration, error: &Error) {
        let (now, seen) = (self.cluster.elapsed(), self.watch.seen.get(&id));
        if now < began + ANSWER_TIME_MAX || self.cluster.stop_reason(id).is_some() {
            return;
        }
        match seen.and_then(|it| it.ready_since) {
            Some(since) if since <= began => Invariant::Answers.broken(format!(
                "node {id} has been ready since {since:?}, and its call of {began:?} ends in \
                 {error:?}\n{:?}",
                self.cluster
            )),
            _ => self.coverage.add("timeout with a reason", 1),
        }
    }
}

#[test]
fn the_wait_for_a_leader_counts_from_the_loss_of_the_last_one() {
    use raft_driver::server::Settings;
    use raft_driver::testing::Cluster;

    use super::preference::Counter;

    let mut cluster = Cluster::with_settings(1, Settings::new(), 0, |_| Counter(0));
    cluster.run_until(|it| it.handle(1).status().is_ready());
    let (mut status, mut seen) = (cluster.handle(1).status(), Seen::default());
    status.waiting = Some(Waiting::Leader);
    let mut since = |status: &Status, seconds| {
        seen.note_leader(status, Duration::from_secs(seconds));
        seen.leaderless_since.map(|it| it.as_secs())
    };
    assert_eq!([since(&status, 1), since(&status, 2)], [Some(1); 2]);
    status.leader = None;
    assert_eq!([since(&status, 3), since(&status, 4)], [Some(3); 2]);
}
