//! Commands that a leader has proposed at once, when their commit does not take its usual course.

use std::time::Duration;

use raft_driver::server::{Call, Error, Settings};
use raft_driver::testing::Cluster;

use super::ledger::Oracle;
use super::regressions::{SECOND, Scene};

const COUNT: u64 = 20;

/// The node does not run between these calls, so they reach it together.
fn submit_together(scene: &mut Scene, node: u64, timeout: Duration) -> Vec<Call<u64>> {
    let handle = scene.cluster.handle(node).with_timeout(timeout);
    let submit = |_| {
        scene.commands += 1;
        handle.execute(&(scene.commands, None, String::new()))
    };
    (0..COUNT).map(submit).collect()
}

fn results(scene: &mut Scene, calls: Vec<Call<u64>>) -> Vec<Result<u64, Error>> {
    let result = |call| scene.cluster.block_on(call);
    calls.into_iter().map(result).collect()
}

/// Runs until node 2 or 3 leads, and then has it commit as many commands of its own.
fn replace_leader(scene: &mut Scene) {
    let leads = |cluster: &Cluster<_>, id| cluster.handle(id).status().is_leader();
    (scene.cluster).run_until(|cluster| leads(cluster, 2) || leads(cluster, 3));
    let leader = if leads(&scene.cluster, 2) { 2 } else { 3 };
    let calls = submit_together(scene, leader, 30 * SECOND);
    assert!(results(scene, calls).iter().all(Result::is_ok));
}

/// Each of the first commands has got the answer of its own position.
fn assert_own_answers(scene: &mut Scene, calls: Vec<Call<u64>>) {
    for (id, result) in (1..).zip(results(scene, calls)) {
        assert_eq!(result, Ok(scene.oracle.history().positions[&id]));
    }
    scene.assert_serves(1);
}

#[test]
fn commands_that_another_leader_has_overwritten_are_sent_again() {
    let mut scene = Scene::plain(3);
    scene.cluster.partition(&[1]);
    let calls = submit_together(&mut scene, 1, 30 * SECOND);
    replace_leader(&mut scene);
    scene.cluster.heal();
    assert_own_answers(&mut scene, calls);
    assert!(scene.oracle.history().positions[&1] > COUNT);
}

#[test]
fn commands_that_another_leader_has_committed_are_not_sent_again() {
    let mut scene = Scene::plain(3);
    scene.cluster.cut(2, 1);
    scene.cluster.cut(3, 1);
    let calls = submit_together(&mut scene, 1, 30 * SECOND);
    replace_leader(&mut scene);
    scene.cluster.heal();
    assert_own_answers(&mut scene, calls);
    assert_eq!(scene.oracle.history().positions[&COUNT], COUNT);
}

#[test]
fn commands_before_a_single_proposal_are_not_sent_again() {
    let mut scene = Scene::plain(3);
    scene.cluster.cut(2, 1);
    scene.cluster.cut(3, 1);
    let calls = submit_together(&mut scene, 1, 30 * SECOND);
    // Its entry follows theirs, and is proposed singly.
    drop(scene.cluster.handle(1).verify());
    replace_leader(&mut scene);
    scene.cluster.heal();
    assert_own_answers(&mut scene, calls);
}

#[test]
fn commands_that_a_snapshot_may_contain_are_not_sent_again() {
    let settings = Settings::new().window_bytes(64 << 10);
    let mut scene = Scene::new(3, settings, Oracle::default());
    scene.cluster.cut(2, 1);
    scene.cluster.cut(3, 1);
    let calls = submit_together(&mut scene, 1, 200 * SECOND);
    replace_leader(&mut scene);
    for node in [2, 3] {
        let saved = scene.cluster.handle(node).read(|_| ());
        scene.complete(saved);
        let saved = scene.cluster.handle(node).snapshot();
        scene.complete(saved);
    }
    // The leader keeps no log for a member that has been silent for this long.
    scene.cluster.run_for(65 * SECOND);
    scene.cluster.heal();
    let results = results(&mut scene, calls);
    assert_eq!(results, vec![Err(Error::Unknown); COUNT as usize]);
    scene.assert_serves(1);
}

#[test]
fn commands_in_the_log_time_out_as_unknown_and_each_at_its_own_deadline() {
    let mut scene = Scene::plain(3);
    scene.cluster.partition(&[1]);
    let short = submit_together(&mut scene, 1, SECOND / 20);
    let long = submit_together(&mut scene, 1, 30 * SECOND);
    let short = results(&mut scene, short);
    assert_eq!(short, vec![Err(Error::Unknown); COUNT as usize]);
    assert!(!long.iter().any(Call::is_finished));
    scene.cluster.heal();
    assert!(results(&mut scene, long).iter().all(Result::is_ok));
    scene.assert_serves(1);
}
