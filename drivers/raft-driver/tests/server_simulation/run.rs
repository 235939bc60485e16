//! One run: its plan, the fault phase and the recovery phase.

mod flood;
mod strain;

use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::time::Duration;

use proof_kit::Random;
use proof_kit::random::Stream;
use raft_driver::node_io::{Directory as _, Journal, journal};
use raft_driver::protocol::DynProtocol;
use raft_driver::testing::{Chaos, Cluster};
use raft_driver::{LogIndex, NodeId};

use super::clients::Clients;
use super::ledger::{Ledger, Oracle, Tally};
use super::operator::{Action, NODES_MAX, Operator};
use super::starts::{Limits, Process, Starts};
use super::watch::Watch;
use super::{Coverage, Flaw, Invariant, Operation, Options};

pub(super) const ELECTION_MIN: Duration = Duration::from_millis(500);
/// The longest time that a frame, or a duplicate of it, stays in flight.
pub(super) const FRAME_DELAY_MAX: Duration = Duration::from_millis(1500);
const FAULTS_TIME: Duration = Duration::from_secs(25);
/// The longest pause after failed snapshots is 64 seconds, at the leader and at a member.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(150);
const CALL_TIMEOUT: Option<Duration> = Some(Limits::DEFAULT.call_timeout);

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) nodes: u64,
    /// The limits of every start, unless the operator changes the settings.
    pub(super) limits: Limits,
    pub(super) padding_max: usize,
    /// What the operator chooses from.
    pub(super) actions: Vec<Action>,
    /// The operator's actions per thousand steps.
    action_rate: u64,
    call_rate: u64,
    is_on_disk: bool,
    snapshot_bytes: usize,
    /// New members must get a snapshot on demand, so no start holds a version or runs an old one.
    pub(super) needs_snapshots: bool,
    pub(super) operations: Vec<Operation>,
}

impl Plan {
    /// Each run leaves out some kinds of faults, so that the others are explored more deeply.
    fn draw(random: &mut Random, operations: Vec<Operation>) -> Self {
        use Action::*;
        if let Some([one, other]) = Operation::conflict(&operations) {
            panic!("{one:?} and {other:?} cannot go together");
        }
        let mut actions = vec![Heal, Heal, NetworkFaults];
        for action in [
            Kill, FailDisk, FillDisk, ShutDown, Wipe, Partition, CutLink, Change, Transfer,
        ] {
            actions.extend([action].repeat(random.pick(&[0, 0, 1, 1, 3])));
        }
        if random.chance(250) {
            actions.extend([Change; 12]);
        }
        for operation in &operations {
            actions.extend(operation.actions());
        }
        // A new member needs a snapshot for the first state, unless a late creation has saved one.
        let has = |operation| operations.contains(&operation);
        let needs_snapshots = has(Operation::ExistingData) && !has(Operation::LateCreation);

        let nodes = random.pick(&[1, 2, 3, 3, 3, 3, 4, 5]);
        let limits = Limits {
            window_bytes: random.pick(&[16 << 10, 16 << 10, 64 << 10]),
            log_bytes_min: random.pick(&[1, 16 << 10, 100 << 10, 1 << 20]),
            queue_bytes_max: random.pick(&[8 << 10, 1 << 20, 1 << 20]),
            ..Limits::DEFAULT
        };
        Plan {
            nodes,
            padding_max: random.pick(&[20, 500, limits.padding_max()]),
            actions,
            action_rate: random.pick(&[5, 15, 40, 80]),
            call_rate: random.pick(&[30, 200, 500]),
            is_on_disk: random.chance(400),
            snapshot_bytes: random.pick(&[0, 5000, 80_000]),
            limits: Limits {
                key_retention: Duration::from_secs(random.pick(&[1, 300])),
                ..limits
            },
            needs_snapshots,
            operations,
        }
    }

    /// A plan for a script, which injects its own faults. Each command makes a snapshot due.
    pub(super) fn scripted(nodes: u64) -> Self {
        Plan {
            nodes,
            limits: Limits {
                log_bytes_min: 1,
                ..Limits::DEFAULT
            },
            padding_max: 0,
            actions: Vec::new(),
            action_rate: 0,
            call_rate: 0,
            is_on_disk: false,
            snapshot_bytes: 0,
            needs_snapshots: false,
            operations: Vec::new(),
        }
    }
}

pub(super) struct World {
    pub(super) cluster: Cluster<Ledger>,
    pub(super) oracle: Oracle,
    pub(super) plan: Plan,
    pub(super) coverage: Coverage,
    /// The latest process of each node.
    pub(super) processes: BTreeMap<u64, Process>,
    pub(super) watch: Watch,
    pub(super) flaw: Option<Flaw>,
    is_traced: bool,
}

impl World {
    fn new(seed: u64, mut plan: Plan, options: &Options) -> Self {
        if options.flaw == Some(Flaw::WholeLog) {
            plan.limits.version_held = Some(0);
        }
        let settings = plan.limits.settings();
        let oracle = Oracle {
            is_on_disk: plan.is_on_disk,
            snapshot_bytes: plan.snapshot_bytes,
            ignores_version: options.flaw == Some(Flaw::EarlyRule),
            has_local_value: options.flaw == Some(Flaw::LocalValue),
            ..Oracle::default()
        };
        if plan.operations.contains(&Operation::ExistingData) {
            let is_late = plan.operations.contains(&Operation::LateCreation);
            let founders = if is_late { 1 } else { plan.nodes };
            (1..=founders).for_each(|id| oracle.fill(id));
        }
        let shared = oracle.clone();
        let mut cluster = Cluster::unstarted(plan.nodes, settings, seed, move |id| shared.open(id));
        // So that each node that joins has all others as its seeds.
        for id in plan.nodes + 1..=NODES_MAX {
            cluster.join(id);
            cluster.wipe(id);
        }
        World {
            cluster,
            oracle,
            watch: Watch::new(plan.nodes),
            plan,
            coverage: Coverage::default(),
            processes: BTreeMap::new(),
            flaw: options.flaw,
            is_traced: options.is_traced,
        }
    }

    pub(super) fn has(&self, operation: Operation) -> bool {
        self.plan.operations.contains(&operation)
    }

    pub(super) fn heal(&mut self) {
        self.cluster.heal();
        // Otherwise a fault that begins within the next step would seem to continue the cut.
        self.observe();
        self.watch.is_connected = true;
    }

    /// Cuts these nodes off from the others, and heals all earlier cuts.
    pub(super) fn partition(&mut self, ids: &[u64]) {
        self.cluster.heal();
        self.watch.is_connected = false;
        self.cluster.partition(ids);
        // As in `heal`, some faults have ended.
        self.observe();
    }

    pub(super) fn trace(&self, line: Arguments<'_>) {
        if self.is_traced {
            println!("{:>10.6} {line}", self.cluster.elapsed().as_secs_f64());
        }
    }

    /// The leader, unless a running node has seen a later term.
    pub(super) fn leader(&self) -> Option<&dyn DynProtocol> {
        let rafts = self.cluster.running().into_iter();
        let rafts = rafts.filter_map(|id| self.cluster.raft(id));
        let latest = rafts.max_by_key(|raft| (raft.term(), raft.is_leader()));
        latest.filter(|raft| raft.is_established())
    }

    pub(super) fn disk_bytes(&self, id: u64) -> u64 {
        let files = self.cluster.directory(id).files();
        files.values().map(|bytes| bytes.len() as u64).sum()
    }

    pub(super) fn change_network_faults(&mut self, random: &mut Random) {
        let latency = Duration::from_micros(random.pick(&[100, 100, 2000, 30_000, 200_000]));
        let loss = random.pick(&[0.0, 0.0, 0.01, 0.1, 0.3]);
        let chaos = Chaos {
            job_delay_max: Duration::from_millis(random.pick(&[0, 2, 30, 30, 300, 3000])),
            duplication: random.pick(&[0.0, 0.02, 0.3]),
            duplicate_delay_max: FRAME_DELAY_MAX - latency,
            congestion: random.pick(&[0.0, 0.0, 0.3]),
        };
        self.trace(format_args!("latency {latency:?}, loss {loss}, {chaos:?}"));
        self.cluster
            .set_latency(latency / random.pick(&[1, 100]), latency);
        self.cluster.set_loss(loss);
        self.cluster.set_chaos(chaos);
        self.watch.is_quick = loss < 0.1 && latency.max(chaos.job_delay_max) < ELECTION_MIN / 10;
    }

    fn note_coverage(&mut self) {
        let Some(leader) = self.leader() else {
            return;
        };
        let status = self.cluster.handle(leader.identity().node.value()).status();
        let base = leader.base().index;
        let is_lent = |id: NodeId| {
            let matched = leader.matched(id).unwrap_or(base);
            status.snapshot_index < matched.value() && matched < base
        };
        let is_lending = status.members.iter().any(|member| is_lent(member.id));
        let is_agreed = status.verification.is_some_and(|it| it.agreeing.len() > 1);
        self.coverage.add("digests agreed", is_agreed.into());
        let is_cut =
            status.snapshot_index == 0 && status.last_index > base.value() && base.value() > 0;
        self.coverage
            .add("served from the journal", is_lending.into());
        self.coverage.add("cut without a snapshot", is_cut.into());
    }
}

pub(super) struct Run {
    pub(super) world: World,
    pub(super) clients: Clients,
    pub(super) operator: Operator,
    random: Random,
}

pub(super) fn run(seed: u64, options: &Options) -> Coverage {
    let operations = (options.operations.clone()).unwrap_or_else(|| Operation::draw(seed));
    let plan = Plan::draw(&mut Random::new(seed, Stream::Swarm), operations);
    let mut run = Run::new(seed, plan, options);
    run.disturb();
    run.heal();
    let mut members = run.recover();
    run.serve(&members);
    run.world.check_health_returns(&members);
    if run.random.chance(500) {
        run.add_all();
        members = run.recover();
        run.serve(&members);
    }
    if run.operator.restore_again(&mut run.world) {
        members = run.recover();
        run.serve(&members);
    }
    if run.world.has(Operation::LateCreation)
        && run.operator.create_again(&mut run.world, members[0])
    {
        members = run.recover();
        run.serve(&members);
    }
    members.iter().for_each(|id| run.check_bounds(*id));
    if run.world.has(Operation::Flood) {
        members = run.flood();
    }
    if run.world.has(Operation::SlowLinks) || run.world.has(Operation::HangUnderLoad) {
        members = run.strain();
    }
    let tally = run.converge(&members);
    run.clients.finish(&mut run.world, tally);
    run.operator.finish(&mut run.world);
    let [old_rule, new_rule] = run.world.oracle.history().rules;
    let mut coverage = run.world.coverage;
    coverage.add("old rule in the new program", old_rule);
    coverage.add("new rule", new_rule);
    coverage
}

impl Run {
    pub(super) fn new(seed: u64, plan: Plan, options: &Options) -> Self {
        let world = World::new(seed, plan, options);
        let starts = Starts::new(Random::new(seed, Stream::Disk), world.plan.nodes);
        world.trace(format_args!("{:?}", world.plan));
        Run {
            clients: Clients::new(Random::new(seed, Stream::Workload)),
            operator: Operator::new(Random::new(seed, Stream::Faults), starts, world.plan.nodes),
            random: Random::new(seed, Stream::Hosts),
            world,
        }
    }

    pub(super) fn step(&mut self, pause: Duration) {
        self.world.cluster.run_for(pause);
        self.world.oracle.check();
        self.world.observe();
        self.clients.collect(&mut self.world);
        self.operator.attend(&mut self.world);
    }

    fn disturb(&mut self) {
        self.world.change_network_faults(&mut self.random);
        let mut began = Duration::ZERO;
        if self.world.has(Operation::LateCreation) {
            self.operator.create_cluster(&mut self.world);
            began = self.world.cluster.elapsed();
        }
        if self.world.has(Operation::InterruptBootstrap) {
            self.operator.interrupt_bootstrap(&mut self.world);
        }
        let mut must_rebuild = self.world.has(Operation::Rebuild);
        while self.world.cluster.elapsed() < began + FAULTS_TIME {
            if must_rebuild && self.world.cluster.elapsed() > began + FAULTS_TIME / 3 {
                must_rebuild = !self.operator.rebuild(&mut self.world, &mut self.clients);
            }
            let pause = self.random.below(100_000) >> self.random.below(8);
            self.step(Duration::from_micros(pause));
            if self.random.chance(self.world.plan.call_rate) {
                self.clients.call(&self.world);
            }
            if self.random.chance(self.world.plan.action_rate) {
                self.operator.act(&mut self.world);
            }
            if self.random.chance(50) {
                self.world.note_coverage();
            }
        }
    }

    /// Ends all faults. The members have to catch up while calls go on.
    fn heal(&mut self) {
        self.world.trace(format_args!("the faults end"));
        self.world.heal();
        self.world.watch.is_quick = true;
        self.operator.starts.settle();
        self.operator.restart(&mut self.world, |world, id| {
            let process = &world.processes[&id];
            let is_old = world.has(Operation::Versions) && process.version() == 0;
            is_old || process.limits.state_bytes_max.is_some()
        });
        let cluster = &mut self.world.cluster;
        cluster.set_loss(0.0);
        cluster.set_latency(Duration::from_micros(100), Duration::from_millis(2));
        cluster.set_chaos(Chaos {
            job_delay_max: Duration::from_millis(5),
            ..Chaos::default()
        });
        let mut until = cluster.elapsed() + RECOVERY_TIME_MAX;
        let mut mark = None;
        loop {
            self.step(Duration::from_millis(40));
            if self.random.chance(self.world.plan.call_rate) {
                self.clients.call(&self.world);
            }
            if let Some(leader) = self.world.leader() {
                let mark = *mark.get_or_insert(leader.commit());
                if self.members(mark).is_some() {
                    return;
                }
            }
            if self.world.cluster.elapsed() > until {
                if !self.operator.restore_window(&mut self.world) {
                    self.stuck("the members do not catch up under load");
                }
                until += RECOVERY_TIME_MAX;
            }
        }
    }

    /// Whatever has happened to a node, `add` makes it a voter.
    fn add_all(&mut self) {
        let until = self.world.cluster.elapsed() + RECOVERY_TIME_MAX;
        for id in self.world.cluster.running() {
            let leader = self.world.cluster.leader();
            self.world.trace(format_args!("add({id}) at node {leader}"));
            let handle = self.world.cluster.handle(leader);
            let call = handle.with_timeout(RECOVERY_TIME_MAX).add(id, "somewhere");
            while !call.is_finished() && self.world.cluster.elapsed() <= until {
                self.step(Duration::from_millis(100));
            }
            if !call.is_finished() || self.world.cluster.block_on(call).is_err() {
                self.stuck(&format!("node {id} cannot be added"));
            }
        }
    }

    /// Waits until all calls have ended and all members have the whole log. Returns the members.
    pub(super) fn recover(&mut self) -> Vec<u64> {
        let mut steady_since = self.world.cluster.elapsed();
        let until = steady_since + RECOVERY_TIME_MAX;
        loop {
            self.step(Duration::from_millis(100));
            let now = self.world.cluster.elapsed();
            let (world, operator) = (&self.world, &self.operator);
            let is_calm = self.clients.is_idle() && operator.is_idle() && operator.is_calm(world);
            let leader = world.leader().filter(|_| is_calm);
            match leader.and_then(|leader| self.members(leader.last().index)) {
                Some(members) if now > steady_since + 2 * ELECTION_MIN => return members,
                Some(_) => {}
                None => steady_since = now,
            }
            if now > until {
                self.stuck("the members do not catch up");
            }
        }
    }

    /// The members, if all of them have joined, are ready and have the log up to here.
    fn members(&self, index: LogIndex) -> Option<Vec<u64>> {
        let (world, leader) = (&self.world, self.world.leader()?);
        let status = world
            .cluster
            .handle(leader.identity().node.value())
            .status();
        let members = status.members.iter().map(|member| {
            let id = member.id.value();
            let raft = world.cluster.raft(id)?;
            let has_caught_up = member.incarnation == Some(raft.identity().incarnation)
                && raft.delivered() >= index
                && world.cluster.handle(id).status().is_ready();
            has_caught_up.then_some(id)
        });
        members.collect()
    }

    fn stuck(&self, how: &str) -> ! {
        let cluster = &self.world.cluster;
        for id in cluster.running() {
            let seats = cluster
                .raft(id)
                .map(|raft| (raft.identity(), raft.members().collect::<Vec<_>>()));
            let (status, removed) = (
                cluster.handle(id).status(),
                self.operator.may_be_removed(id),
            );
            (self.world).trace(format_args!(
                "{status:?}\n{seats:?}, may be removed: {removed}"
            ));
        }
        // The operator cannot check this while no leader says who the voters are.
        for raft in cluster
            .running()
            .into_iter()
            .filter_map(|id| cluster.raft(id))
        {
            self.operator.check_majority(raft.members());
        }
        Invariant::Recovery.broken(format!("{how}\n{cluster:?}"))
    }

    /// Checks that each member serves commands and reads, without causing a change of leader.
    pub(super) fn serve(&mut self, members: &[u64]) {
        for id in members.iter().chain(members) {
            let (process, cluster) = (&self.world.processes[id], &mut self.world.cluster);
            let command = (self.clients.next_id(), None, String::new());
            let written = cluster.block_on(process.execute(CALL_TIMEOUT, &command));
            let read = cluster
                .block_on(process.read(CALL_TIMEOUT))
                .map(|it| it.count);
            if written.is_err() || written != read {
                self.stuck(&format!(
                    "node {id} answers {written:?}, and reads {read:?}"
                ));
            }
            self.step(Duration::from_millis(10));
        }
    }

    /// The state that all members end with.
    fn converge(&mut self, members: &[u64]) -> Tally {
        let (processes, cluster) = (&self.world.processes, &mut self.world.cluster);
        let read = |id| cluster.block_on(processes[id].read(CALL_TIMEOUT));
        let reads: Vec<_> = members.iter().map(read).collect();
        self.step(Duration::ZERO);
        match reads[0] {
            Ok(tally) if reads.iter().all(|it| *it == Ok(tally)) => tally,
            _ => self.stuck(&format!("the members end with {reads:?}")),
        }
    }

    /// A node may pause for a minute after snapshots have failed.
    fn check_bounds(&mut self, id: u64) {
        let until = self.world.cluster.elapsed() + RECOVERY_TIME_MAX;
        loop {
            let (limits, cluster) = (&self.world.processes[&id].limits, &self.world.cluster);
            let (status, mut directory) =
                (cluster.handle(id).status(), cluster.directory(id).fork());
            let mut files = directory.names().expect("a healthy disk");
            files.retain(|it| it.starts_with("snapshot"));
            // The files of the journal say little, because it keeps spare segments.
            let mut journal = Journal::new(directory, journal::Options::new());
            journal.recover(|_, _| ()).expect("a whole journal");
            let (counted, stored) = (status.log_bytes, journal.bytes());
            let log_max = limits.log_bytes_min.max(status.snapshot_bytes);
            // The first record holds up to a window, and the end of a segment may be unused.
            let stored_max = 2 * (log_max + limits.window_bytes as u64);
            // A crash may leave a newer file, whose cut was not durable, until the next snapshot.
            let index = |file: &String| file.split('-').nth(1)?.parse().ok();
            let is_pruned = files
                .iter()
                .all(|it| index(it) >= Some(status.snapshot_index));
            if is_pruned
                && files.len() <= 3
                && counted <= log_max + limits.window_bytes as u64
                && stored <= stored_max
            {
                return;
            }
            if cluster.elapsed() > until {
                Invariant::Bounded.broken(format!(
                    "node {id} counts {counted} bytes of log and stores {stored}, where a snapshot \
                     is due at {log_max}, and it has {files:?}"
                ));
            }
            self.step(Duration::from_secs(2));
        }
    }
}
