//! Which restarted voters serve at once, and which wait for an election timeout.

use std::time::Duration;

use raft_driver::server::Settings;
use raft_driver::testing::Cluster;

use super::preference::Counter;
use super::regressions::SECOND;
use super::run::ELECTION_MIN;

/// Restarts a node, and returns the virtual time until it has applied a command.
fn pause(cluster: &mut Cluster<Counter>, id: u64) -> Duration {
    cluster.restart(id);
    let began = cluster.elapsed();
    cluster.block_on(cluster.handle(id).execute(&())).unwrap();
    cluster.elapsed() - began
}

/// Node 1, which has bootstrapped the cluster, and the learner 2.
fn with_learner(settings: Settings) -> Cluster<Counter> {
    let mut cluster = Cluster::with_settings(1, settings, 1, |_| Counter(0));
    cluster.join(2);
    let added = cluster.handle(1).add_learner(2, "2");
    cluster.block_on(added).unwrap();
    cluster.run_for(SECOND);
    cluster
}

#[test]
fn the_only_member_serves_at_once_after_each_restart() {
    let settings = by_protocol!(Settings::new().lease_reads(0), Settings::new());
    let mut cluster = Cluster::with_settings(1, settings, 1, |_| Counter(0));
    cluster.block_on(cluster.handle(1).execute(&())).unwrap();
    assert!(pause(&mut cluster, 1) < ELECTION_MIN / 5);
    cluster.block_on(cluster.handle(1).snapshot()).unwrap();
    assert!(pause(&mut cluster, 1) < ELECTION_MIN / 5);
    assert_eq!(cluster.assert_converged_by(|counter| counter.0), 3);
}

#[test]
fn the_only_voter_serves_at_once_after_its_learner_was_removed() {
    let mut cluster = with_learner(Settings::new());
    let expected = by_protocol!(ELECTION_MIN..3 * ELECTION_MIN, Duration::ZERO..ELECTION_MIN);
    assert!(expected.contains(&pause(&mut cluster, 1)));

    cluster.block_on(cluster.handle(1).remove(2)).unwrap();
    assert!(pause(&mut cluster, 1) < ELECTION_MIN / 5);
}

raft_only! {
    use super::preference::start;

    /// Node 1 has removed itself and still leads, because it no longer hears node 2.
    fn with_removed_leader() -> Cluster<Counter> {
        let mut cluster = with_learner(Settings::new().lease_reads(0));
        cluster.block_on(cluster.handle(1).promote(2)).unwrap();
        let _removal = cluster.handle(1).remove(1);
        cluster.run_until(|cluster| {
            let leader = cluster.raft(1).unwrap();
            !leader.is_voter() && leader.commit() >= leader.configuration_index()
        });
        cluster.cut(2, 1);
        cluster.run_for(ELECTION_MIN / 10);
        assert!(cluster.raft(1).unwrap().is_leader());
        assert_eq!(cluster.raft(2).unwrap().members().count(), 1);
        cluster
    }

    #[test]
    fn a_leader_that_has_removed_itself_takes_no_lease() {
        let mut cluster = with_removed_leader();
        let read = cluster.handle(1).read(|counter| counter.0);
        assert!(cluster.block_on(read).is_err());
    }

    #[test]
    fn the_only_member_waits_if_it_has_followed_another_leader() {
        assert!(pause(&mut with_removed_leader(), 2) >= ELECTION_MIN);
    }

    /// Its disk may be a copy from before the cluster grew, and only the others could tell it that.
    #[test]
    fn the_only_member_waits_if_its_start_lets_it_add_others() {
        let mut cluster = with_removed_leader();
        cluster.kill(1);
        pause(&mut cluster, 2);
        assert!(pause(&mut cluster, 2) >= ELECTION_MIN);
    }

    #[test]
    fn the_only_member_waits_if_it_lists_other_initial_members() {
        let mut cluster = Cluster::new(1, |_| Counter(0));
        cluster.block_on(cluster.handle(1).execute(&())).unwrap();
        cluster.kill(1);
        let _node = start(&mut cluster, 1, &Settings::new());
        let began = cluster.elapsed();
        cluster.leader();
        assert!(cluster.elapsed() - began >= ELECTION_MIN);
    }
}
