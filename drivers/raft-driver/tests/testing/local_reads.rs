//! `execute_indexed`, `read_after` and `watch`.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use raft_driver::server::{Call, Error, Handle, Position, Settings, Stop, Waiting};
use raft_driver::testing::Cluster;

use super::{SECOND, Sum, add, trio};

fn at_least(node: &Handle<Sum>, least: u64) -> Call<u64> {
    node.watch(move |sum| (sum.0 >= least).then_some(sum.0))
}

#[test]
fn read_after_waits_for_its_position_and_needs_no_leader() {
    let mut cluster = trio();
    let leader = cluster.leader();
    let follower = leader % 3 + 1;
    let (node, writer) = (cluster.handle(follower), cluster.handle(leader));
    cluster.partition(&[follower]);
    let (sum, position) = cluster.block_on(writer.execute_indexed(&5)).unwrap();
    assert_eq!((sum, Some(position.cluster)), (5, node.status().cluster));
    let hasty = node.with_timeout(SECOND).read_after(position, |sum| sum.0);
    let patient = node.read_after(position, |sum| sum.0);
    assert_matches!(cluster.block_on(hasty), Err(Error::Unavailable(_)));
    cluster.heal();
    assert_eq!(cluster.block_on(patient), Ok(5));

    cluster.partition(&[follower]);
    cluster.run_for(5 * SECOND);
    assert_eq!(
        cluster.block_on(node.read_after(position, |sum| sum.0)),
        Ok(5)
    );
}

#[test]
fn a_position_beyond_the_log_is_named_in_the_error() {
    let mut cluster = Cluster::new(1, |_| Sum(0));
    let node = cluster.handle(1).with_timeout(5 * SECOND);
    let (_, mut position) = cluster.block_on(node.execute_indexed(&5)).unwrap();
    position.index += 100;
    let result = cluster.block_on(node.read_after(position, |_| ()));
    let applied_index = node.status().applied_index;
    assert_eq!(
        result,
        Err(Error::NotReached {
            position,
            applied_index
        })
    );
}

#[test]
fn a_position_survives_as_text_and_is_refused_after_a_restore() {
    let folder = tempfile::tempdir().unwrap();
    let (backup, mut cluster) = (folder.path().join("backup"), Cluster::new(1, |_| Sum(0)));
    cluster.block_on(cluster.handle(1).backup(&backup)).unwrap();
    let (_, lost) = cluster
        .block_on(cluster.handle(1).execute_indexed(&5))
        .unwrap();
    assert_eq!(lost.to_string().parse(), Ok(lost));
    for text in ["", "7", "-", "x-1", "1-", "1--1", "1-18446744073709551616"] {
        assert_matches!(text.parse::<Position>(), Err(Error::Invalid(_)));
    }

    cluster.wipe(1);
    let (members, from) = ([(1, "node-1".into())], (Some(backup.as_path()), None));
    let node = (cluster.start(1, &Settings::new(), &members, from, Sum(0))).unwrap();
    while cluster.block_on(node.execute_indexed(&0)).unwrap().1.index < lost.index {}
    let read = cluster.block_on(node.read_after(lost, |sum| sum.0));
    assert_matches!(read, Err(Error::Invalid(_)));
}

#[test]
fn a_watch_looks_at_once_and_after_commands_and_has_no_deadline() {
    let mut cluster = trio();
    let node = cluster.handle(2);
    assert_eq!(cluster.block_on(at_least(&node, 0)), Ok(0));
    let watch = at_least(&node.with_timeout(SECOND), 3);
    let panics = node.watch(|sum| (sum.0 > 0).then(|| panic!("in a watch")));
    assert_eq!(add(&mut cluster, 1, 2), Ok(2));
    cluster.run_for(3 * SECOND);
    assert!(!watch.is_finished());
    assert_matches!(cluster.block_on(panics), Err::<(), _>(Error::Invalid(_)));
    assert_eq!(add(&mut cluster, 3, 2), Ok(4));
    assert_eq!(cluster.block_on(watch), Ok(4));
}

#[slow]
#[test]
fn a_watch_fails_when_its_node_is_cut_off_hangs_or_stops() {
    for id in 1..=3 {
        let mut cluster = trio();
        cluster.set_time_limit(20 * SECOND);
        let node = cluster.handle(id);
        let watch = at_least(&node, 1);
        cluster.partition(&[id]);
        assert_matches!(cluster.block_on(watch), Err(Error::Unavailable(_)));
        assert!(!node.status().is_ready());

        // A new one waits until the node is ready, so a caller that tries again does not spin.
        let (began, watch) = (cluster.elapsed(), at_least(&node, 1));
        let hasty = at_least(&node.with_timeout(SECOND), 0);
        assert_matches!(cluster.block_on(hasty), Err(Error::Unavailable(_)));
        assert!(cluster.elapsed() >= began + SECOND && !watch.is_finished());
        cluster.heal();
        cluster.run_until(|_| node.status().is_ready());
        cluster.delay_jobs(id, "apply", Duration::MAX);
        drop(node.execute(&1));
        let backlog = Err(Error::Unavailable(Waiting::Backlog));
        assert_eq!(cluster.block_on(watch), backlog);

        cluster.delay_jobs(id, "apply", Duration::ZERO);
        cluster.run_for(3 * SECOND);
        let watch = at_least(&node, 2);
        cluster.run_for(SECOND);
        assert_eq!(cluster.block_on(node.shutdown()), Ok(()));
        assert_eq!(cluster.block_on(watch), Err(Error::Stopped(Stop::Shutdown)));
    }
}

#[test]
fn watches_fill_the_queue_and_a_dropped_one_frees_its_room_and_its_closure() {
    let settings = Settings::new().queue_bytes_max(8 << 10);
    let mut cluster = Cluster::with_settings(1, settings, 0, |_| Sum(0));
    let (node, held) = (cluster.handle(1), Arc::new(()));
    let watch = |_| {
        let held = Arc::clone(&held);
        node.watch(move |_| (Arc::strong_count(&held) == 0).then_some(()))
    };
    let mut watches: Vec<_> = (0..64).map(watch).collect();
    cluster.run_for(SECOND);
    assert_eq!(cluster.block_on(watches.pop().unwrap()), Err(Error::Busy));
    assert_eq!(add(&mut cluster, 1, 1), Err(Error::Busy));
    assert!(Arc::strong_count(&held) > 1);
    drop(watches);
    cluster.run_for(SECOND);
    assert_eq!(Arc::strong_count(&held), 1);
    assert_eq!(add(&mut cluster, 1, 1), Ok(1));
}

#[test]
fn watches_outlast_an_orderly_handover() {
    for seed in 0..4 {
        let mut cluster = Cluster::with_settings(3, Settings::new(), seed, |_| Sum(0));
        cluster.set_latency(Duration::from_millis(1), Duration::from_millis(20));
        let watches = [1, 2, 3].map(|id| at_least(&cluster.handle(id), 5));
        cluster.run_for(5 * SECOND);
        cluster.block_on(cluster.handle(1).transfer(None)).unwrap();
        cluster.run_for(SECOND);

        let leader = cluster.leader();
        cluster.block_on(cluster.handle(leader).shutdown()).unwrap();
        add(&mut cluster, leader % 3 + 1, 5).unwrap();
        for (_, watch) in (1..).zip(watches).filter(|(id, _)| *id != leader) {
            assert_eq!(cluster.block_on(watch), Ok(5));
        }
    }
}

#[test]
fn a_watch_ends_when_no_leader_was_heard_for_the_longest_election_timeout() {
    let settings = Settings::new().election_timeout(SECOND, 2 * SECOND);
    let mut cluster = Cluster::with_settings(3, settings, 0, |_| Sum(0));
    let follower = cluster.leader() % 3 + 1;
    let watch = at_least(&cluster.handle(follower), 5);
    cluster.run_for(SECOND);
    cluster.partition(&[follower]);
    cluster.run_for(2 * SECOND + Duration::from_millis(100));
    assert!(watch.is_finished());
    assert_matches!(watch.wait(), Err(Error::Unavailable(_)));
}
