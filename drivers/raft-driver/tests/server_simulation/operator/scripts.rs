//! Rare orders of events in which the operator or an invariant could raise a false alarm.
//!
//! Each is a script, because a seed that reaches one reaches it only until the simulation changes.

use std::time::Duration;

use node_io::Directory as _;
use raft_driver::server::Status;

use super::super::regressions::SECOND;
use super::super::run::{Plan, Run, World};
use super::super::starts::Origin;
use super::super::{Operation, Options};
use super::Node;
use super::rebuild::{Rebuild, cluster_of_survivor};

const STEP: Duration = Duration::from_millis(10);
/// Longer than a node may take to notice any fault.
const LONG: Duration = Duration::from_secs(10);

impl World {
    fn status(&self, id: u64) -> Status {
        self.cluster.handle(id).status()
    }

    /// The number of commands in a node's state.
    fn count(&self, id: u64) -> u64 {
        self.oracle.history().states[&id].tally.count
    }
}

impl Run {
    /// A cluster that node 1 leads, and that has served commands.
    fn formed(seed: u64, plan: Plan) -> Self {
        let mut run = Run::new(seed, plan, &Options::default());
        run.assert_recovers();
        assert_eq!(run.world.cluster.leader(), 1);
        run
    }

    fn assert_recovers(&mut self) {
        let members = self.recover();
        self.serve(&members);
    }

    fn wait(&mut self, time: Duration) {
        (0..10).for_each(|_| self.step(time / 10));
    }

    #[track_caller]
    fn reach(&mut self, is_reached: impl Fn(&World) -> bool) {
        let until = self.world.cluster.elapsed() + LONG;
        while !is_reached(&self.world) {
            let cluster = &self.world.cluster;
            assert!(cluster.elapsed() < until, "not reached\n{cluster:?}");
            self.step(STEP);
        }
    }

    /// Makes this many large commands at node 1.
    fn load(&mut self, commands: u64) {
        for _ in 0..commands {
            self.clients.execute(&self.world, 1, None, None, 2000);
            self.step(STEP);
        }
    }

    /// Starts a node that is no member yet.
    fn start_spare(&mut self, id: u64) {
        self.operator.nodes.insert(id, Node::default());
        self.step(STEP);
    }

    fn recovery(&self, id: u64) -> Rebuild {
        let lost = self.world.cluster.raft(id).unwrap().group();
        Rebuild {
            id,
            lost,
            origin: Origin::Recover(lost),
            restarts_alone: false,
        }
    }

    fn rebuild(&mut self, rebuild: Rebuild) {
        (self.operator).carry_out(&mut self.world, &mut self.clients, rebuild);
    }
}

#[test]
fn a_member_is_no_survivor_until_it_has_stored_that_it_is_one() {
    let mut plan = Plan::scripted(3);
    // A new member then gets the log in parts, and no snapshot that already lists it.
    (plan.limits.version_held, plan.limits.log_bytes_min) = (Some(0), 1 << 20);
    let mut run = Run::formed(1, plan);
    run.load(10);
    run.operator.reset(&mut run.world, 3);
    run.world.cluster.delay_jobs(3, "journal", SECOND / 4);
    run.operator.start(&mut run.world, 3);

    // Raft promotes a learner only once it has stored its seat.
    run.reach(|world| {
        let raft = world.cluster.raft(3).filter(|_| world.watch.has_data(3));
        raft.is_some_and(|it| by_protocol!(it.is_seated(), it.is_voter()))
    });
    let lost = run.world.cluster.raft(3).unwrap().group();
    assert!(!run.world.watch.has_stored_seat(3));
    assert_eq!(cluster_of_survivor(&run.world, 3), None);

    run.operator.kill(&mut run.world, 3);
    run.operator.starts.set_origin(3, Origin::Recover(lost));
    let refusal = run.operator.starts.start(&mut run.world, 3, None);
    crate::common::assert_says(refusal.unwrap_err(), "it is not a member");
}

#[test]
fn a_wiped_sole_initial_member_creates_no_second_cluster() {
    // The operator also lets some other wiped members join, by chance.
    for seed in 1..=5 {
        let mut run = Run::formed(seed, Plan::scripted(1));
        for id in [2, 3] {
            run.start_spare(id);
            let call = run.world.cluster.handle(1).add(id, "somewhere");
            run.world.cluster.block_on(call).unwrap();
        }
        run.recover();
        run.world.partition(&[1]);
        run.operator.wipe_member(&mut run.world, 1);
        assert_eq!(run.operator.lost.len(), 1);

        run.operator.start(&mut run.world, 1);
        run.wait(LONG);
        assert!(run.world.cluster.raft(1).is_none());
    }
}

#[test]
fn a_recovery_keeps_a_snapshot_that_the_survivor_has_stored_and_not_loaded() {
    let mut run = Run::formed(1, Plan::scripted(3));
    run.operator.reset(&mut run.world, 3);
    // The others keep their logs meanwhile, so that one snapshot is enough.
    let delay_saves = |run: &mut Run, delay| {
        (1..=2).for_each(|id| run.world.cluster.delay_jobs(id, "save", delay));
    };
    delay_saves(&mut run, Duration::MAX);
    // The node saves its own state before it stores a snapshot, so `apply` hangs only after that.
    run.world.cluster.delay_jobs(3, "receive", Duration::MAX);
    run.operator.start(&mut run.world, 3);
    run.reach(|world| {
        let names = world.cluster.directory(3).names().unwrap();
        names.iter().any(|name| name.starts_with("before-joining"))
    });
    run.operator.hang(&mut run.world, 3, Duration::MAX);
    run.world.cluster.delay_jobs(3, "receive", Duration::ZERO);
    run.reach(|world| world.watch.has_stored_seat(3));
    assert_eq!(run.world.count(3), 0);
    delay_saves(&mut run, Duration::ZERO);

    let count = run.world.count(1);
    run.rebuild(run.recovery(3));
    assert_eq!(run.world.count(3), count);
    run.operator.end_hang(&mut run.world);
    run.assert_recovers();
}

#[test]
fn a_recovery_keeps_what_a_sole_voter_applied_after_its_restart() {
    let mut plan = Plan::scripted(1);
    plan.limits.log_bytes_min = 1 << 20;
    let mut run = Run::formed(1, plan);
    let applied = run.world.count(1);
    run.world.cluster.delay_jobs(1, "apply", SECOND / 4);
    run.load(3);
    assert_eq!(run.world.count(1), applied);

    run.rebuild(Rebuild {
        restarts_alone: true,
        ..run.recovery(1)
    });
    // The new cluster has not replayed its log yet, and is held to this history when it does.
    assert_eq!(run.world.count(1), 0);
    assert_eq!(run.world.oracle.history().applied.len() as u64, applied + 3);
    run.assert_recovers();
}

#[test]
fn a_node_whose_disk_was_full_has_room_when_that_fault_has_ended() {
    let mut run = Run::formed(1, Plan::scripted(1));
    run.operator.kill(&mut run.world, 1);
    run.world.cluster.directory(1).set_capacity(Some(0));
    // A rebuild lets time pass in this way, without attending to the nodes.
    run.operator.node(1).full_until = Some(run.world.cluster.elapsed() + SECOND);
    run.world.cluster.run_for(SECOND);

    run.operator.start(&mut run.world, 1);
    run.load(100);
    run.assert_recovers();
}

#[test]
fn a_restore_that_has_stored_no_record_is_repeated_with_its_own_arguments() {
    let mut run = Run::formed(1, Plan::scripted(3));
    run.operator.backups.take(&run.world, 1);
    run.wait(SECOND);
    let backup = run.operator.backups.latest().unwrap().to_owned();
    run.world.cluster.delay_jobs(1, "journal", Duration::MAX);
    run.rebuild(Rebuild {
        origin: Origin::BootstrapFrom(backup),
        ..run.recovery(1)
    });
    run.step(STEP);
    assert!(run.world.status(1).applied_index > 0);
    assert_eq!(run.world.status(1).counters.journal_writes, 0);

    // Only a node with data may get other arguments.
    assert!(!run.world.watch.has_data(1));
    run.operator.kill(&mut run.world, 1);
    run.world.cluster.delay_jobs(1, "journal", Duration::ZERO);
    run.assert_recovers();
}

#[test]
fn a_joiner_that_knows_no_voters_is_not_taken_for_cut_off() {
    let mut run = Run::formed(1, Plan::scripted(3));
    run.start_spare(4);
    run.reach(|world| world.cluster.raft(4).is_some());
    run.wait(2 * LONG);
    assert!(run.world.status(4).members.iter().all(|it| !it.is_voter));

    let is_taken = |run: &Run| run.world.coverage.0.contains_key("not ready while cut off");
    assert!(!is_taken(&run));
    run.world.partition(&[4]);
    run.wait(2 * LONG);
    assert!(is_taken(&run));
}

#[test]
fn a_stop_right_after_a_healed_cut_is_a_new_fault() {
    let heals: [fn(&mut World); 2] = [World::heal, |world| world.partition(&[2])];
    for heal in heals {
        let is_sound = |run: &Run| run.world.status(1).health.voters()[4].1;
        let mut run = Run::formed(1, Plan::scripted(5));
        run.world.partition(&[5]);
        run.wait(LONG);
        assert!(!is_sound(&run));

        // All this happens between two looks of the invariants.
        heal(&mut run.world);
        run.world.cluster.run_for(2 * SECOND);
        run.operator.kill(&mut run.world, 5);
        assert!(is_sound(&run));
        run.step(Duration::ZERO);
    }
}

#[test]
fn a_node_that_has_missed_the_new_version_is_right_to_stop_with_the_old_program() {
    let restart = |run: &mut Run, id| {
        run.operator.kill(&mut run.world, id);
        run.operator.start(&mut run.world, id);
        run.wait(3 * SECOND);
    };
    let mut plan = Plan::scripted(3);
    plan.limits.log_bytes_min = 1 << 20;
    let mut run = Run::formed(1, plan);

    // Each start has the new program while the plan has this operation.
    run.operator.starts.settle();
    run.world.plan.operations.push(Operation::Versions);
    restart(&mut run, 1);
    restart(&mut run, 3);
    run.world.partition(&[3]);
    restart(&mut run, 2);
    run.reach(|world| world.status(1).common_version == 1);

    run.world.plan.operations.clear();
    restart(&mut run, 3);
    run.world.plan.operations.push(Operation::Versions);
    run.world.heal();
    run.reach(|world| world.coverage.0.contains_key("outdated program stopped"));
    run.assert_recovers();
}
