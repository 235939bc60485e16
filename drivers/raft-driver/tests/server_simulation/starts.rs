//! The arguments of each start: the origin, the list of members, the settings and the program.
//!
//! A node with data may get any arguments. An empty node keeps its origin and its list, because no
//! program can tell a wrong list from a deliberate new cluster.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proof_kit::Random;
use raft_driver::node_io::Directory as _;
use raft_driver::raft_core::GroupId;
use raft_driver::server::{Call, Handle, Position, Settings, StateMachine};

use super::ledger::{Batched, Command, Ledger, Tally};
use super::operator::NODES_MAX;
use super::run::{ELECTION_MIN, World};
use super::{Flaw, Operation};

/// The fields of [`Settings`], which has no getters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) election_timeout: (Duration, Duration),
    pub(super) heartbeat_interval: Duration,
    pub(super) call_timeout: Duration,
    pub(super) key_retention: Duration,
    pub(super) command_bytes_max: usize,
    pub(super) queue_bytes_max: usize,
    pub(super) window_bytes: usize,
    pub(super) log_bytes_min: u64,
    pub(super) state_bytes_max: Option<u64>,
    pub(super) verify_interval: Option<Duration>,
    pub(super) version_held: Option<u8>,
}

impl Limits {
    pub(super) const DEFAULT: Limits = Limits {
        election_timeout: (ELECTION_MIN, ELECTION_MIN.saturating_mul(2)),
        heartbeat_interval: Duration::from_millis(100),
        call_timeout: Duration::from_secs(10),
        key_retention: Duration::from_secs(300),
        command_bytes_max: 2048,
        queue_bytes_max: 1 << 20,
        window_bytes: 16 << 10,
        log_bytes_min: 1 << 20,
        state_bytes_max: None,
        verify_interval: None,
        version_held: None,
    };

    /// Any two results are compatible, as a rolling restart requires.
    fn draw(random: &mut Random) -> Self {
        let election_min = ELECTION_MIN * random.pick(&[3, 4, 5]) / 5;
        Limits {
            election_timeout: (election_min, election_min * random.pick(&[3, 4]) / 2),
            heartbeat_interval: Duration::from_millis(random.pick(&[60, 100, 140])),
            call_timeout: Duration::from_secs(random.pick(&[2, 10, 15])),
            key_retention: Duration::from_secs(random.pick(&[1, 5, 300])),
            command_bytes_max: random.pick(&[100, 2048]),
            queue_bytes_max: random.pick(&[8 << 10, 1 << 20]),
            window_bytes: random.pick(&[16 << 10, 64 << 10]),
            log_bytes_min: random.pick(&[1, 16 << 10, 100 << 10, 1 << 20]),
            state_bytes_max: random.pick(&[None, None, Some(50_000), Some(1 << 20)]),
            verify_interval: random.pick(&[None, Some(ELECTION_MIN), Some(6 * ELECTION_MIN)]),
            version_held: random.pick(&[None, None, None, Some(0)]),
        }
    }

    pub(super) const fn padding_max(&self) -> usize {
        self.command_bytes_max - 32
    }

    pub(super) fn settings(&self) -> Settings {
        let mut settings = Settings::new();
        if let Some(bytes) = self.state_bytes_max {
            settings = settings.state_bytes_max(bytes);
        }
        if let Some(interval) = self.verify_interval {
            settings = settings.verify_interval(interval);
        }
        if let Some(version) = self.version_held {
            settings = settings.hold_version(version);
        }
        settings
            .election_timeout(self.election_timeout.0, self.election_timeout.1)
            .heartbeat_interval(self.heartbeat_interval)
            .call_timeout(self.call_timeout)
            .key_retention(self.key_retention)
            .command_bytes_max(self.command_bytes_max)
            .queue_bytes_max(self.queue_bytes_max)
            .window_bytes(self.window_bytes)
            .snapshot_log_bytes_min(self.log_bytes_min)
    }
}

enum Program {
    Old(Handle<Ledger<0>>),
    Batched(Handle<Batched>),
    New(Handle<Ledger<1>>),
}

/// Makes a call with the handle of any program.
macro_rules! call {
    ($process:expr, |$handle:ident| $call:expr) => {
        match &$process.program {
            Program::Old($handle) => $call,
            Program::Batched($handle) => $call,
            Program::New($handle) => $call,
        }
    };
}

/// One start of a node. Its calls have the node's own timeout, unless they are given one.
pub(super) struct Process {
    program: Program,
    pub(super) limits: Limits,
}

fn timed<S: StateMachine>(handle: &Handle<S>, timeout: Option<Duration>) -> Handle<S> {
    timeout.map_or_else(|| handle.clone(), |it| handle.with_timeout(it))
}

impl Process {
    pub(super) const fn version(&self) -> u8 {
        match self.program {
            Program::Old(_) | Program::Batched(_) => 0,
            Program::New(_) => 1,
        }
    }

    pub(super) fn execute(&self, timeout: Option<Duration>, command: &Command) -> Call<u64> {
        match command.1.map(u64::to_le_bytes) {
            Some(key) => call!(self, |it| timed(it, timeout).execute_once(key, command)),
            None => call!(self, |it| timed(it, timeout).execute(command)),
        }
    }

    pub(super) fn execute_indexed(
        &self,
        timeout: Duration,
        command: &Command,
    ) -> Call<(u64, Position)> {
        call!(self, |it| it.with_timeout(timeout).execute_indexed(command))
    }

    pub(super) fn read(&self, timeout: Option<Duration>) -> Call<Tally> {
        call!(self, |it| timed(it, timeout).read(|it| it.state.tally))
    }

    pub(super) fn read_after(&self, timeout: Duration, position: Position) -> Call<Tally> {
        call!(self, |it| it
            .with_timeout(timeout)
            .read_after(position, |it| it.state.tally))
    }

    pub(super) fn watch(
        &self,
        look: impl Fn(Tally) -> Option<Tally> + Send + 'static,
    ) -> Call<Tally> {
        call!(self, |it| it.watch(move |it| look(it.state.tally)))
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Origin {
    Bootstrap,
    Join,
    /// A start without a list.
    Wait,
    Restore(PathBuf),
    /// A restore with the list of initial members.
    BootstrapFrom(PathBuf),
    Recover(GroupId),
}

#[derive(Clone, Debug)]
struct Arguments {
    origin: Origin,
    members: Vec<(u64, String)>,
    limits: Limits,
    version: u8,
}

impl Arguments {
    fn start(&self, world: &mut World, id: u64) -> io::Result<()> {
        world.trace(format_args!("node {id} starts with {self:?}"));
        let from = match &self.origin {
            Origin::Bootstrap | Origin::Join | Origin::Wait => (None, None),
            Origin::Restore(backup) | Origin::BootstrapFrom(backup) => {
                (Some(backup.as_path()), None)
            }
            Origin::Recover(lost) => (None, Some(*lost)),
        };
        let (settings, members) = (&self.limits.settings(), &self.members);
        let (cluster, oracle) = (&mut world.cluster, &world.oracle);
        let program = match self.version {
            0 if id % 2 == u64::from(oracle.is_on_disk) => {
                let state = Batched(oracle.open(id));
                Program::Batched(cluster.start(id, settings, members, from, state)?)
            }
            0 => Program::Old(cluster.start(id, settings, members, from, oracle.open(id))?),
            _ => Program::New(cluster.start(id, settings, members, from, oracle.open(id))?),
        };
        let limits = self.limits;
        world.processes.insert(id, Process { program, limits });
        world.watch.note_started(id);
        Ok(())
    }
}

pub(super) struct Starts {
    random: Random,
    /// The origin that each node has used, or must use. Nodes that are not listed join.
    origins: BTreeMap<u64, Origin>,
    /// The cluster that was abandoned.
    pub(super) lost: Option<GroupId>,
    /// The settings of all further starts.
    pub(super) limits: Option<Limits>,
    /// The program of each node's last start, and whether any node has run the new one.
    versions: (BTreeMap<u64, u8>, bool),
    is_settled: bool,
}

impl Starts {
    pub(super) fn new(random: Random, nodes: u64) -> Self {
        Starts {
            random,
            origins: (1..=nodes).map(|id| (id, Origin::Bootstrap)).collect(),
            lost: None,
            limits: None,
            versions: Default::default(),
            is_settled: false,
        }
    }

    pub(super) fn origin(&self, id: u64) -> &Origin {
        self.origins.get(&id).unwrap_or(&Origin::Join)
    }

    pub(super) fn set_origin(&mut self, id: u64, origin: Origin) {
        self.origins.insert(id, origin);
    }

    /// From now on each start has the new program, and room for the state.
    pub(super) const fn settle(&mut self) {
        self.is_settled = true;
    }

    /// Whether a node is right to report that its program is too old.
    pub(super) fn is_outdated(&self, id: u64, why: &str) -> bool {
        let (versions, has_upgraded) = &self.versions;
        *has_upgraded && versions[&id] == 0 && why.contains("version")
    }

    /// If wrong arguments make the start fail, corrects them as the error message advises.
    pub(super) fn start(
        &mut self,
        world: &mut World,
        id: u64,
        backup: Option<&Path>,
    ) -> io::Result<()> {
        self.vary_first_state(world, id);
        let right = self.right(world, id);
        let mut given = self.vary(world, id, right.clone(), backup);
        loop {
            self.versions.0.insert(id, given.version);
            self.versions.1 |= given.version > 0;
            let Err(error) = given.start(world, id) else {
                return Ok(());
            };
            let why = error.to_string();
            world.trace(format_args!("node {id} does not start: {why}"));
            let is_misplaced = match given.origin {
                Origin::Bootstrap | Origin::Join | Origin::Wait => false,
                Origin::Restore(_) | Origin::BootstrapFrom(_) => why.contains("backup"),
                Origin::Recover(_) => why.contains("cluster") || why.contains("recovered from"),
            };
            if self.is_outdated(id, &why) {
                world.coverage.add("outdated program refused", 1);
                given.version = 1;
            } else if is_misplaced && given.origin != right.origin {
                world.coverage.add("origin refused", 1);
                (given.origin, given.members) = (right.origin.clone(), right.members.clone());
            } else if why.contains("has only the digest") && world.oracle.refill(id) {
                world.coverage.add("first state refused", 1);
            } else if why.contains("window_bytes") && given.limits.window_bytes < 64 << 10 {
                world.coverage.add("settings refused", 1);
                given.limits.window_bytes = 64 << 10;
            } else {
                return Err(error);
            }
        }
    }

    /// Lets a node that has a log start without the data with which it has begun.
    fn vary_first_state(&mut self, world: &mut World, id: u64) {
        if !world.has(Operation::ExistingData) || world.oracle.is_on_disk {
            return;
        }
        if world.watch.has_data(id) && self.random.chance(500) && world.oracle.empty(id) {
            world.coverage.add("other first state", 1);
        }
        if world.flaw == Some(Flaw::LostFirstState) {
            let mut directory = world.cluster.directory(id);
            let files = directory.files().into_keys();
            for file in files.filter(|it| it.starts_with("first-state")) {
                // A disk that fails keeps the file.
                let _ = directory.remove(&file);
            }
        }
    }

    fn right(&self, world: &World, id: u64) -> Arguments {
        let origin = self.origin(id).clone();
        let is_listed = |it: &u64| match origin {
            Origin::Bootstrap if id == 1 && world.flaw == Some(Flaw::LoneFounder) => *it == id,
            Origin::Bootstrap | Origin::BootstrapFrom(_) => *it <= world.plan.nodes,
            // After a late creation, every node has the same command line.
            Origin::Join => *it != id && !world.has(Operation::LateCreation),
            Origin::Wait => false,
            Origin::Restore(_) | Origin::Recover(_) => *it == id,
        };
        let members = (1..=NODES_MAX).filter(is_listed);
        let is_empty = !world.oracle.history().disks.contains_key(&id);
        let is_newer = world.flaw == Some(Flaw::WholeLog) && is_empty;
        Arguments {
            members: members.map(|it| (it, format!("node-{it}"))).collect(),
            origin,
            limits: self.limits.unwrap_or(world.plan.limits),
            version: (world.has(Operation::Versions) || is_newer).into(),
        }
    }

    fn vary(
        &mut self,
        world: &mut World,
        id: u64,
        mut given: Arguments,
        backup: Option<&Path>,
    ) -> Arguments {
        let may_be_old = !self.is_settled && !world.plan.needs_snapshots;
        if world.has(Operation::Versions) && may_be_old && self.random.chance(250) {
            given.version = 0;
        }
        if world.has(Operation::Settings) && self.limits.is_none() && self.random.chance(600) {
            given.limits = Limits::draw(&mut self.random);
            given.limits.state_bytes_max.take_if(|_| self.is_settled);
            given
                .limits
                .version_held
                .take_if(|_| world.plan.needs_snapshots);
            world.coverage.add("other settings", 1);
        }
        if world.has(Operation::Origins) && world.watch.has_data(id) && self.random.chance(700) {
            given.origin = match (self.random.below(6), backup, self.lost) {
                (0, Some(backup), _) => Origin::Restore(backup.to_owned()),
                (1, _, Some(lost)) => Origin::Recover(lost),
                (0..3, ..) => Origin::Bootstrap,
                _ => Origin::Join,
            };
            given.members = self.any_members(id, &given.origin);
            world.coverage.add("other origin", 1);
        }
        given
    }

    fn any_members(&mut self, id: u64, origin: &Origin) -> Vec<(u64, String)> {
        // A node that is not admitted yet has to know the bootstrap node.
        let seed = if id == 1 { 2 } else { 1 };
        let mut members: Vec<u64> = (1..=NODES_MAX).collect();
        members.retain(|it| match origin {
            Origin::Bootstrap | Origin::BootstrapFrom(_) => {
                *it == id || *it == 1 || self.random.chance(500)
            }
            Origin::Join => *it != id && (*it == seed || self.random.chance(500)),
            Origin::Wait => false,
            Origin::Restore(_) | Origin::Recover(_) => *it == id,
        });
        let address = |it| (it, format!("node-{it}:{}", self.random.below(3)));
        members.into_iter().map(address).collect()
    }
}
