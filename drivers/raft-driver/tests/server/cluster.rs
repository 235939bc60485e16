//! A cluster with small settings, and ways to wait for it.
//!
//! A loaded machine may cause an election at any time. So a test that looks at the leader either
//! gives the cluster a single voter, or finds the leader again in each attempt.

use std::collections::BTreeMap;
use std::fs;
use std::ops::{Index, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use raft_driver::NodeId;
use raft_driver::server::{
    Builder, Call, Error, Event, Events, Handle, Settings, StateMachine, Status, Stop, Waiting,
};
use tempfile::TempDir;

use super::ledger::{Command, Ledger, Line, Probe, Subject};
use super::switch::Switch;
use crate::common::addresses;
pub(super) use crate::common::{assert_says, wait_for};

pub(super) const NAME: &str = "test";
/// What precedes the name in directories, handshakes and certificates.
pub(super) const PREFIX: &str = by_protocol!("cluster", "paxos");
pub(super) const ELECTION_TIMEOUT_MAX: Duration = Duration::from_millis(300);
/// The deadline of a call that is meant to miss it.
pub(super) const SHORT: Duration = Duration::from_millis(50);
pub(super) const COMMAND_BYTES_MAX: usize = 8 << 10;
/// A snapshot is due after about 30 writes, and the window holds eight long commands.
pub(super) const SETTINGS: Settings = Settings::new()
    .election_timeout(Duration::from_millis(150), ELECTION_TIMEOUT_MAX)
    .heartbeat_interval(Duration::from_millis(25))
    .call_timeout(Duration::from_secs(60))
    .command_bytes_max(COMMAND_BYTES_MAX)
    .window_bytes(8 * COMMAND_BYTES_MAX)
    .snapshot_log_bytes_min(128 << 10);
/// For a test whose commands must enter the log while the state is blocked. A node admits only the
/// work of a quarter of its longest election timeout, and a busy machine makes commands seem slow.
pub(super) const ADMITTING: Settings =
    SETTINGS.election_timeout(Duration::from_millis(150), Duration::from_millis(2400));

/// The result of a call that has no deadline of its own.
#[track_caller]
pub(super) fn ended<T>(call: Call<T>) -> Result<T, Error> {
    wait_for(|| call.is_finished().then_some(()));
    call.wait()
}

#[track_caller]
pub(super) fn stop_of<S: StateMachine>(node: &Handle<S>) -> Stop {
    ended(node.stopped()).unwrap()
}

#[track_caller]
pub(super) fn status_when<S: StateMachine>(
    node: &Handle<S>,
    is_met: impl Fn(&Status) -> bool,
) -> Status {
    let mut looks = 0..5_000;
    wait_for(|| {
        let status = node.status();
        assert!(looks.next().is_some(), "it stays at {status:#?}");
        is_met(&status).then_some(status)
    })
}

/// Reads events up to the first one that matches.
#[track_caller]
pub(super) fn event(events: &mut Events, is_meant: impl Fn(&Event) -> bool) -> Event {
    wait_for(|| std::iter::from_fn(|| events.try_recv()).find(&is_meant))
}

pub(super) fn waits(reason: Waiting) -> impl Fn(&Status) -> bool {
    move |status| status.waiting.as_ref() == Some(&reason)
}

pub(super) fn ids(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId::new).collect()
}

/// The voters, and the learners that have joined.
pub(super) fn seats(status: &Status) -> (Vec<u64>, Vec<u64>) {
    let with = |is_voter| {
        let joined = status.members.iter().filter(|it| it.has_joined);
        let members = joined.filter(|it| it.is_voter == is_voter);
        members.map(|it| it.id.value()).collect()
    };
    (with(true), with(false))
}

/// The files of a directory whose names begin like this, in order.
pub(super) fn files(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let named = entries.filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<_> = named.map(|it| it.path()).collect();
    paths.sort();
    paths
}

pub(super) fn copy_directory(from: &Path, to: &Path) {
    loopback::copy_directory(from, to).unwrap();
}

/// Inverts one byte of a file, in place.
pub(super) fn damage(path: &Path, offset: u64) {
    use std::io::{Seek as _, SeekFrom, Write as _};
    let byte = !fs::read(path).unwrap()[offset as usize];
    let mut file = fs::File::options().write(true).open(path).unwrap();
    file.seek(SeekFrom::Start(offset)).unwrap();
    file.write_all(&[byte]).unwrap();
}

#[track_caller]
pub(super) fn push<S: Subject>(node: &Handle<S>, numbers: RangeInclusive<u64>) {
    for number in numbers {
        node.execute(&Command::Push(number)).wait().unwrap();
    }
}

/// The node's lines, from a linearizable read.
#[track_caller]
pub(super) fn lines<S: Subject>(node: &Handle<S>) -> Vec<Line> {
    node.read(S::lines).wait().unwrap()
}

#[track_caller]
pub(super) fn numbers<S: Subject>(node: &Handle<S>) -> Vec<u64> {
    lines(node).iter().map(|line| line.number).collect()
}

pub(super) fn padding() -> Command {
    Command::Pad("x".repeat(8000))
}

/// Appends padding commands until the status meets the condition.
#[track_caller]
pub(super) fn pad_until<S: Subject>(node: &Handle<S>, is_met: impl Fn(&Status) -> bool) -> Status {
    wait_for(|| {
        let status = node.status();
        if is_met(&status) {
            return Some(status);
        }
        // A node that stops shows that in its status.
        for call in [(); 2].map(|()| node.execute(&padding())) {
            drop(call.wait());
        }
        None
    })
}

/// Lengthens the log until a snapshot contains all earlier commands.
#[track_caller]
pub(super) fn snapshot<S: Subject>(node: &Handle<S>) -> Status {
    let index = node.execute(&padding()).wait().unwrap().index;
    pad_until(node, |status| status.snapshot_index >= index)
}

/// A client that pushes one number after the other, and fails the test on any error.
pub(super) struct Client {
    shared: Arc<(AtomicBool, AtomicU64)>,
    thread: JoinHandle<RangeInclusive<u64>>,
}

impl Client {
    pub(super) fn start<S: Subject>(node: &Handle<S>, first: u64) -> Self {
        let shared = Arc::new((AtomicBool::new(false), AtomicU64::new(first - 1)));
        let (node, own) = (node.clone(), Arc::clone(&shared));
        let thread = thread::spawn(move || {
            let (is_over, last) = &*own;
            for number in (first..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
                push(&node, number..=number);
                last.store(number, Ordering::SeqCst);
                thread::sleep(Duration::from_millis(1));
            }
            first..=last.load(Ordering::SeqCst)
        });
        Client { shared, thread }
    }

    /// Waits for five more acknowledgements, and returns the last acknowledged number.
    #[track_caller]
    pub(super) fn advance(&self) -> u64 {
        let last = || self.shared.1.load(Ordering::SeqCst);
        let goal = last() + 5;
        wait_for(|| {
            assert!(!self.thread.is_finished(), "the client has failed");
            Some(last()).filter(|last| *last >= goal)
        })
    }

    /// The acknowledged numbers.
    pub(super) fn finish(self) -> RangeInclusive<u64> {
        self.shared.0.store(true, Ordering::SeqCst);
        self.thread.join().unwrap()
    }
}

/// Where nodes run: their addresses, directories and transport.
pub(super) struct Site {
    pub(super) settings: Settings,
    /// Without a switch the nodes use TCP.
    switch: Option<Switch>,
    /// The addresses of the nodes 1 to 9.
    pub(super) all: Vec<(u64, String)>,
    pub(super) root: TempDir,
}

impl Site {
    pub(super) fn tcp() -> Self {
        Site {
            switch: None,
            all: addresses(9),
            ..Self::switched()
        }
    }

    pub(super) fn switched() -> Self {
        Site {
            settings: SETTINGS,
            switch: Some(Switch::default()),
            all: (1..=9).map(|id| (id, format!("port {id}"))).collect(),
            root: tempfile::tempdir().unwrap(),
        }
    }

    /// A switch whose addresses have no blanks, so that handshakes carry them.
    pub(super) fn addressed() -> Self {
        Site {
            all: (1..=9).map(|id| (id, format!("port-{id}"))).collect(),
            ..Self::switched()
        }
    }

    pub(super) fn with(self, settings: Settings) -> Self {
        Site { settings, ..self }
    }

    pub(super) fn switch(&self) -> &Switch {
        self.switch.as_ref().unwrap()
    }

    pub(super) fn path(&self, name: impl ToString) -> PathBuf {
        self.root.path().join(name.to_string())
    }

    pub(super) fn address(&self, id: u64) -> &str {
        &self.all[id as usize - 1].1
    }

    pub(super) fn builder(&self, id: u64) -> Builder {
        self.named(NAME, id)
    }

    pub(super) fn successor(&self, id: u64) -> Builder {
        self.builder(id)
            .intent(raft_driver::server::Intent::Successor)
    }

    pub(super) fn copy(&self, id: u64) -> Builder {
        self.builder(id).intent(raft_driver::server::Intent::Copy)
    }

    /// Creates a cluster of node 1 alone, and stops it. Returns the builder with which to `start`
    /// that node again, so that it may add others.
    pub(super) fn founder<S: StateMachine>(&self, state: S) -> Builder {
        let node = self.builder(1).bootstrap(&self.all[..1], state).unwrap();
        node.read(|_| ()).wait().unwrap();
        drop(node);
        self.builder(1)
    }

    pub(super) fn named(&self, name: &str, id: u64) -> Builder {
        let builder = Builder::new(name, id, self.path(id)).settings(self.settings.clone());
        let builder = builder.announce(self.address(id));
        match &self.switch {
            Some(switch) => builder.transport(switch.port(id, self.address(id))),
            None => builder,
        }
    }
}

pub(super) struct Cluster<S = Ledger> {
    nodes: BTreeMap<u64, Handle<S>>,
    probes: [Arc<Probe>; 9],
    /// The nodes up to this one bootstrap, and the others join.
    initial: usize,
    pub(super) site: Site,
}

impl Cluster {
    pub(super) fn tcp(initial: usize) -> Self {
        Cluster::on(Site::tcp(), initial)
    }

    /// One node on a switch, which has pushed these numbers.
    pub(super) fn holding(numbers: RangeInclusive<u64>) -> Self {
        let cluster = Self::switched(1);
        push(&cluster[1], numbers);
        cluster
    }

    pub(super) fn switched(initial: usize) -> Self {
        Cluster::on(Site::switched(), initial)
    }

    /// A switched cluster with these settings.
    pub(super) fn with(settings: Settings, initial: usize) -> Self {
        Cluster::on(Site::switched().with(settings), initial)
    }
}

impl<S: Subject> Cluster<S> {
    /// Creates the cluster without starting any node.
    pub(super) fn planned(site: Site, initial: usize) -> Self {
        Cluster {
            nodes: BTreeMap::new(),
            probes: Default::default(),
            initial,
            site,
        }
    }

    /// Returns when all initial members vote and know their list.
    pub(super) fn bootstrapped(site: Site, initial: usize) -> Self {
        let mut cluster = Self::planned(site, initial);
        (1..=initial as u64).for_each(|id| cluster.start(id));
        cluster.settle(&Vec::from_iter(1..=initial as u64), &[]);
        cluster
    }

    /// Like `bootstrapped`. A single member is restarted without its list, so that it may add others.
    pub(super) fn on(site: Site, initial: usize) -> Self {
        let mut cluster = Self::bootstrapped(site, initial);
        if initial == 1 {
            cluster.restart(1);
            cluster.settle(&[1], &[]);
        }
        cluster
    }

    pub(super) fn probe(&self, id: u64) -> &Arc<Probe> {
        &self.probes[id as usize - 1]
    }

    pub(super) fn state_path(&self, id: u64) -> PathBuf {
        self.site.path(format!("state-{id}"))
    }

    pub(super) fn state(&self, id: u64) -> S {
        S::open(&self.state_path(id), Arc::clone(self.probe(id)))
    }

    pub(super) fn try_start(&mut self, id: u64) -> std::io::Result<()> {
        let (builder, members) = (self.site.builder(id), &self.site.all[..self.initial]);
        let has_cluster = self.site.path(id).join("origin").exists();
        let node = match id as usize <= self.initial {
            true if self.initial == 1 && has_cluster => builder.start(self.state(id))?,
            true => builder.bootstrap(members, self.state(id))?,
            false => builder.join(members, self.state(id))?,
        };
        self.adopt(node);
        Ok(())
    }

    #[track_caller]
    pub(super) fn start(&mut self, id: u64) {
        self.try_start(id).unwrap();
    }

    pub(super) fn start_all(&mut self, ids: RangeInclusive<u64>) {
        ids.for_each(|id| self.start(id));
    }

    pub(super) fn stop_all(&mut self, ids: RangeInclusive<u64>) {
        ids.for_each(|id| self.stop(id));
    }

    #[track_caller]
    pub(super) fn backup(&self, id: u64, name: &str) -> PathBuf {
        let path = self.site.path(name);
        self[id].backup(&path).wait().unwrap();
        path
    }

    pub(super) fn adopt(&mut self, node: Handle<S>) {
        self.nodes.insert(node.status().id.value(), node);
    }

    /// Asks the member `at` to add a voter, and waits until it has.
    #[track_caller]
    pub(super) fn add(&self, at: u64, id: u64) {
        self[at].add(id, self.site.address(id)).wait().unwrap();
    }

    /// Starts a node, and adds it as a learner at node 1.
    #[track_caller]
    pub(super) fn add_learner(&mut self, id: u64) {
        self.start(id);
        let call = self[1].add_learner(id, self.site.address(id));
        call.wait().unwrap();
    }

    pub(super) fn stop(&mut self, id: u64) {
        drop(ended(self.nodes.remove(&id).unwrap().shutdown()));
    }

    #[track_caller]
    pub(super) fn restart(&mut self, id: u64) {
        self.stop(id);
        self.start(id);
    }

    /// Empties the directory of a node that is stopped.
    pub(super) fn wipe(&self, id: u64) {
        fs::remove_dir_all(self.site.path(id)).unwrap();
    }

    /// Waits until a running node leads in the latest term, and is ready.
    #[track_caller]
    pub(super) fn leader(&self) -> u64 {
        wait_for(|| {
            let all: Vec<_> = self.nodes.values().map(Handle::status).collect();
            let term = all.iter().map(|it| it.term).max()?;
            let leads = |it: &&Status| it.is_leader() && it.is_ready() && it.term == term;
            all.iter().find(leads).map(|it| it.id.value())
        })
    }

    /// The leader and the two followers among the nodes 1 to 3.
    #[track_caller]
    pub(super) fn roles(&self) -> [u64; 3] {
        let leader = self.leader();
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    /// Waits until all of these members that are running are ready, and see exactly this
    /// membership.
    #[track_caller]
    pub(super) fn settle(&self, voters: &[u64], learners: &[u64]) {
        let members = voters.iter().chain(learners);
        for node in members.filter_map(|id| self.nodes.get(id)) {
            status_when(node, |status| {
                let is_listed = status.members.iter().all(|it| it.address.is_some());
                let seats = seats(status);
                status.is_ready() && is_listed && (&*seats.0, &*seats.1) == (voters, learners)
            });
        }
    }

    /// Checks that all running nodes have the same lines, with these numbers.
    #[track_caller]
    pub(super) fn assert_holds(&self, expected: impl IntoIterator<Item = u64>) {
        let all: Vec<_> = self.nodes.values().map(lines).collect();
        let numbers = all[0].iter().map(|line| line.number);
        assert_eq!(Vec::from_iter(numbers), Vec::from_iter(expected));
        all.iter().for_each(|lines| assert_eq!(*lines, all[0]));
    }
}

impl<S> Index<u64> for Cluster<S> {
    type Output = Handle<S>;

    fn index(&self, id: u64) -> &Handle<S> {
        &self.nodes[&id]
    }
}

impl<S> Drop for Cluster<S> {
    fn drop(&mut self) {
        self.probes.iter().for_each(|probe| probe.clear());
    }
}
