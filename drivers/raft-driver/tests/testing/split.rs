//! Members whose states differ without a majority serve nothing, and can still be operated.

use std::cell::Cell;
use std::rc::Rc;

use raft_driver::server::{
    Alarm, Context, Digest, Error, Frozen, InMemory, Settings, SmallGroups, StateMachine, Waiting,
};
use raft_driver::testing::Cluster;
use serde::{Deserialize, Serialize};

use super::SECOND;
use super::comparison::{MINUTE, Sum, execute, sum};

const REFUSED: Error = Error::Unavailable(Waiting::StatesDiffer);

/// A cluster in which each member has added its own id to the command 10.
fn split<S>(nodes: u64, make: impl Fn(u64) -> S + 'static) -> Cluster<S>
where
    S: StateMachine<Command = u64, Answer = ()>,
{
    let mut cluster = Cluster::new(nodes, make);
    execute(&mut cluster, 10);
    cluster.block_on(cluster.handle(1).verify()).unwrap();
    cluster.run_for(SECOND);
    cluster
}

#[track_caller]
fn assert_refuses<S: StateMachine<Command = u64, Answer = ()>>(cluster: &mut Cluster<S>, id: u64) {
    let node = cluster.handle(id);
    let calls = [
        node.execute(&1),
        node.execute_once("key", &1),
        node.read(|_| ()),
        node.read_local(|_| ()),
        node.watch(|_| Some(())),
    ];
    for call in calls {
        assert_eq!(cluster.block_on(call), Err(REFUSED), "node {id}");
    }
    assert!(!node.status().is_ready());
}

#[test]
fn every_member_refuses_commands_and_reads_within_a_minute() {
    let mut cluster = Cluster::new(2, sum);
    cluster.join(3);
    cluster
        .block_on(cluster.handle(1).add_learner(3, "c"))
        .unwrap();
    execute(&mut cluster, 10);
    cluster.run_for(MINUTE);
    for id in 1..=3 {
        assert_refuses(&mut cluster, id);
        assert_eq!(cluster.handle(id).status().alarms, [Alarm::StatesDiffer]);
    }
}

#[test]
fn the_refusal_outlasts_a_restart_and_ends_once_a_rollout_has_made_the_states_agree() {
    let is_corrected = Rc::new(Cell::new(false));
    let shared = Rc::clone(&is_corrected);
    let mut cluster = split(3, move |id| sum(if shared.get() { 0 } else { id }));
    cluster.restart(1);
    assert_refuses(&mut cluster, 1);

    is_corrected.set(true);
    for id in [1, 2] {
        cluster.run_for(5 * SECOND);
        let allowed = cluster.handle(id).ok_to_stop(id, SmallGroups::Protect);
        assert_eq!(cluster.block_on(allowed), Ok(()));
        cluster.restart(id);
    }
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.running(), [1, 2]);
    cluster.restart(3);
    assert_eq!(cluster.assert_converged_by(|it| it.total), 10);
}

#[test]
fn the_member_that_the_operator_trusts_is_backed_up_or_recovered() {
    let directory = tempfile::tempdir().unwrap();
    let (mut cluster, backup) = (split(3, sum), directory.path().join("backup"));
    assert_refuses(&mut cluster, 2);
    let inspected = cluster.handle(2).inspect(|it| it.total);
    assert_eq!(cluster.block_on(inspected), Ok(12));
    let found = cluster.block_on(cluster.handle(2).verify()).unwrap();
    assert_eq!((found.differing.len(), found.unchecked.len()), (2, 0));
    cluster.block_on(cluster.handle(2).backup(&backup)).unwrap();

    let lost = cluster.handle(1).status().cluster;
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.wipe(1);
    for (id, start, total) in [(1, (Some(&*backup), None), 12), (3, (None, lost), 13)] {
        let own = [(id, format!("node-{id}"))];
        let node = cluster
            .start(id, &Settings::new(), &own, start, sum(id))
            .unwrap();
        assert_eq!(cluster.block_on(node.read(|it: &Sum| it.total)), Ok(total));
        cluster.kill(id);
    }
}

#[test]
fn without_comparison_ends_the_refusal_also_with_a_digest() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Exact(Sum);

    impl InMemory for Exact {
        type Command = u64;
        type Answer = ();
        const DIGEST: Option<Digest<Self>> = Some(Frozen::write);

        fn apply(&mut self, number: u64, context: &Context) {
            InMemory::apply(&mut self.0, number, context);
        }
    }

    let mut cluster = split(3, |id| Exact(sum(id)));
    assert_refuses(&mut cluster, 1);
    cluster.set_settings(Settings::new().without_comparison());
    for id in 1..=3 {
        let allowed = cluster.handle(1).ok_to_stop(id, SmallGroups::Protect);
        assert_eq!(cluster.block_on(allowed), Ok(()));
        cluster.restart(id);
        cluster.run_for(5 * SECOND);
    }
    cluster.block_on(cluster.handle(1).verify()).unwrap();
    execute(&mut cluster, 1);
}

#[test]
fn two_members_go_on_while_the_third_has_not_reported() {
    let mut cluster = Cluster::new(3, sum);
    execute(&mut cluster, 10);
    cluster.kill(3);
    cluster.block_on(cluster.handle(1).verify()).unwrap();
    execute(&mut cluster, 1);
}

#[test]
fn a_member_that_was_outvoted_before_does_not_keep_two_others_serving_different_values() {
    let mut cluster = split(3, |id| sum(id / 3));
    assert_eq!(cluster.running(), [1, 2]);
    cluster.kill(2);
    cluster.restart(3);
    cluster.restart_as(2, |_| sum(2));
    cluster.run_for(5 * SECOND);
    (1..=2).for_each(|id| assert_refuses(&mut cluster, id));
}
