//! Failover on the transport's evidence that the leader's process has ended.

use std::time::Duration;

use super::regressions::Scene;

const MILLISECOND: Duration = Duration::from_millis(1);

fn scene() -> Scene {
    let mut scene = Scene::plain(3);
    scene.cluster.run_for(1000 * MILLISECOND);
    scene
}

#[test]
fn a_killed_leader_is_replaced_at_once_whichever_member_lags() {
    for (behind, ahead) in [(2, 3), (3, 2)] {
        let mut scene = scene();
        scene.cluster.cut(1, behind);
        scene.load(3, 20 * MILLISECOND);
        scene.cluster.kill(1);
        (2..=3).for_each(|id| scene.cluster.report_down(id, 1));
        scene.cluster.run_for(50 * MILLISECOND);
        // With Raft only the other one can win. With Paxos this one may, and then catches up.
        let leads = |id| scene.cluster.raft(id).unwrap().is_established();
        assert!(by_protocol!(leads(ahead), leads(ahead) || leads(behind)));
    }
}

#[test]
fn a_proxy_that_refuses_one_follower_after_the_other_causes_no_election() {
    let mut scene = scene();
    let term = scene.cluster.raft(1).unwrap().term();
    for (id, pause) in [(2, 20), (3, 90), (2, 300), (3, 1500), (2, 40)] {
        scene.cluster.partition(&[id]);
        for _ in 0..pause / 10 {
            scene.cluster.report_down(id, 1);
            scene.cluster.run_for(10 * MILLISECOND);
        }
        scene.cluster.heal();
        scene.load(1, 200 * MILLISECOND);
    }
    assert_eq!(scene.cluster.leader(), 1);
    assert_eq!(scene.cluster.raft(1).unwrap().term(), term);
}
