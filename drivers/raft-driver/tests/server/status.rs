//! Status, events, counters, and the reasons for waiting.

use std::assert_matches;
use std::collections::BTreeMap;

use raft_driver::server::{Error, Event, Status, Stop, Waiting};
use raft_driver::{NodeId, Role};

use super::cluster::{
    Cluster, ELECTION_TIMEOUT_MAX, SETTINGS, SHORT, Site, assert_says, ended, event, ids, lines,
    push, seats, status_when, wait_for, waits,
};
use super::ledger::Ledger;
use crate::log::{capture, wait_for_line};

#[test]
fn status_counters_and_prometheus_text_say_what_has_happened() {
    let mut cluster = Cluster::switched(1);
    cluster.add_learner(2);
    push(&cluster[2], 1..=4);
    let index = lines(&cluster[2])[3].index;
    let is_idle = |it: &Status| it.applied_index >= index && it.applied_index == it.last_index;
    let learner = status_when(&cluster[2], |it| is_idle(it) && it.counters.reads == 1);
    let leader = status_when(&cluster[1], |it| {
        is_idle(it) && it.is_leader() && it.is_ready() && it.members[1].lag == Some(0)
    });
    assert_eq!((leader.role, learner.role), (Role::Leader, Role::Follower));
    assert_eq!(
        (leader.leader, leader.commit_index),
        (Some(leader.id), leader.last_index)
    );
    assert!(leader.cluster.is_some() && leader.cluster == learner.cluster);
    assert!(leader.members[1].silence.is_some() && learner.members[0].silence.is_none());
    assert!(learner.counters.commands_forwarded >= 4 && leader.counters.commands_forwarded == 0);
    for counters in [leader.counters, learner.counters] {
        assert_eq!(counters.commands_committed, 4);
        assert!(counters.journal_writes >= 4 && counters.journal_bytes >= 4 * 4096);
        assert!(counters.journal_microseconds > 0 && counters.leader_changes > 0);
        assert!(counters.sent_bytes > 0 && counters.received_bytes > 0);
    }

    let text = leader.to_prometheus();
    let (mut samples, mut family) = (BTreeMap::new(), "");
    for line in text.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["#", "HELP", name, _, ..] => family = name,
            ["#", "TYPE", name, kind] => {
                let expected = if name.ends_with("_total") {
                    "counter"
                } else {
                    "gauge"
                };
                assert_eq!((name, kind), (family, expected));
            }
            [name, value] => {
                assert_eq!(name.split('{').next(), Some(family));
                assert_eq!(samples.insert(name, value.parse::<u64>().unwrap()), None);
            }
            _ => panic!("{line:?}"),
        }
    }
    assert!(text.ends_with('\n') && samples.keys().all(|name| name.starts_with("raft_")));
    for (name, value) in [
        ("raft_ready", 1),
        ("raft_is_leader", 1),
        ("raft_voters", 1),
        ("raft_term", leader.term),
        ("raft_applied_index", leader.applied_index),
        ("raft_member_lag{member=\"2\"}", 0),
    ] {
        assert_eq!(samples[name], value, "{name}");
    }
    for (name, _, value) in leader.counters.iter() {
        assert_eq!(samples[&*format!("raft_{name}_total")], value);
    }
}

#[test]
fn changed_waits_for_more_than_indexes_and_fails_after_the_stop() {
    let cluster = Cluster::switched(1);
    let node = &cluster[1];
    // A stalled disk would be a change too.
    let (seen, call) = wait_for(|| {
        let seen = node.status();
        let call = node.changed(&seen);
        push(node, 1..=1);
        status_when(node, |status| status.applied_index > seen.applied_index);
        (!call.is_finished()).then_some((seen, call))
    });
    drop(node.add_learner(2, cluster.site.address(2)));
    let mut next = ended(call).unwrap();
    while next.members.len() < 2 {
        next = ended(node.changed(&next)).unwrap();
    }
    assert!(node.changed(&seen).is_finished(), "a change is not missed");
    drop(node.shutdown());
    while next.stop.is_none() {
        next = ended(node.changed(&next)).unwrap();
    }
    assert_eq!(
        ended(node.changed(&next)),
        Err(Error::Stopped(Stop::Shutdown))
    );
}

#[slow]
#[test]
fn a_slow_reader_is_told_how_many_events_it_has_missed() {
    let mut cluster = Cluster::with(SETTINGS.snapshot_log_bytes_min(0), 1);
    let mut slow = cluster[1].events();
    event(&mut slow, |_| true);
    while cluster[1].status().counters.snapshots_saved < 260 {
        let command = super::ledger::Command::Resize(0);
        cluster[1].execute(&command).wait().unwrap();
    }
    let mut late = cluster[1].events();
    cluster.stop(1);
    assert_matches!(slow.blocking_recv(), Some(Event::Missed(4..)));
    let [slow, late] =
        [&mut slow, &mut late].map(|it| Vec::from_iter(std::iter::from_fn(|| it.blocking_recv())));
    assert_eq!(
        (slow.len(), slow.last()),
        (256, Some(&Event::Stopped(Stop::Shutdown)))
    );
    assert_eq!(slow, late);
}

#[test]
fn a_new_cluster_names_the_members_that_it_waits_for() {
    capture();
    let mut cluster = Cluster::<Ledger>::planned(Site::switched(), 3);
    cluster.start(1);
    let alone = Waiting::Discovery {
        silent: ids(&[2, 3]),
    };
    let result = cluster[1].with_timeout(SHORT).read(|_| ()).wait();
    assert_eq!(result, Err(Error::Unavailable(alone)));
    cluster.start(2);
    let waiting = Waiting::Discovery { silent: ids(&[3]) };
    event(&mut cluster[1].events(), |it| {
        *it == Event::Waiting(waiting.clone())
    });
    wait_for_line(&["WARN", "no answer from nodes 3;", "node=1"]);
    let status = cluster[1].status();
    assert!(!status.is_ready() && status.cluster.is_none() && status.members.is_empty());

    // Node 1 hears from all nodes and creates the cluster, and then cannot reach any of them.
    let first = cluster[1].clone();
    (cluster.site.switch()).filter(move |from, _, _| from != 1 || first.status().cluster.is_none());
    cluster.start(3);
    status_when(&cluster[1], waits(Waiting::Bootstrap));
    cluster.site.switch().heal();
    cluster.settle(&[1, 2, 3], &[]);
}

#[test]
fn a_failed_tcp_connect_is_logged_with_the_address() {
    capture();
    let mut cluster = Cluster::<Ledger>::planned(Site::tcp(), 2);
    cluster.start(1);
    wait_for_line(&["cannot connect to node 2 at", cluster.site.address(2)]);
}

#[test]
fn a_node_without_a_leader_says_which_voters_are_silent_or_refuse() {
    let mut cluster = Cluster::switched(3);
    cluster.add_learner(4);
    cluster.settle(&[1, 2, 3], &[4]);
    cluster.site.switch().isolate(&[1, 2, 3]);
    let (granted, refused, silent) = (ids(&[1]), vec![], ids(&[2, 3]));
    let alone = Waiting::Election {
        granted,
        refused,
        silent,
    };
    assert_says(&alone, "silent: 2, 3");
    status_when(&cluster[1], waits(alone));
    status_when(&cluster[4], waits(Waiting::Leader));
    event(&mut cluster[4].events(), |it| {
        matches!(it, Event::LeaderChanged { leader: None, .. })
    });
    cluster.site.switch().heal();

    // A follower that has lost only its link to the leader is refused by the other one.
    wait_for(|| {
        let [leader, cut, other] = cluster.roles();
        (cluster.site.switch())
            .filter(move |from, to, _| ![(leader, cut), (cut, leader)].contains(&(from, to)));
        let (granted, refused, silent) = (ids(&[cut]), ids(&[other]), ids(&[leader]));
        let is_refused = waits(Waiting::Election {
            granted,
            refused,
            silent,
        });
        let status = status_when(&cluster[cut], |it| {
            is_refused(it) || cluster.leader() != leader
        });
        is_refused(&status).then_some(())
    });
}

#[test]
fn the_leader_reports_a_member_that_falls_silent_and_returns() {
    let mut cluster = Cluster::switched(1);
    cluster.add_learner(2);
    push(&cluster[2], 1..=1);
    let (mut events, learner) = (cluster[1].events(), NodeId::new(2));
    cluster.site.switch().isolate(&[2]);
    push(&cluster[1], 2..=4);
    event(&mut events, |it| *it == Event::MemberUnreachable(learner));
    status_when(&cluster[1], |it| {
        it.is_ready() && it.members[1].lag >= Some(3)
    });
    cluster.site.switch().heal();
    event(&mut events, |it| *it == Event::MemberReachable(learner));
}

#[test]
fn a_joining_node_says_what_it_waits_for_and_gets_no_vote_while_it_is_silent() {
    let mut cluster = Cluster::switched(1);
    cluster.start(2);
    status_when(&cluster[2], waits(Waiting::NotAdded));
    cluster.site.switch().isolate(&[2]);
    status_when(&cluster[2], waits(Waiting::Admission));
    cluster.site.switch().heal();
    cluster[1]
        .add_learner(2, cluster.site.address(2))
        .wait()
        .unwrap();
    push(&cluster[2], 1..=1);

    // It has caught up, and is promoted after it has stopped responding.
    let mut events = cluster[1].events();
    cluster.site.switch().isolate(&[2]);
    status_when(&cluster[1], |it| {
        it.members[1].silence > Some(2 * ELECTION_TIMEOUT_MAX)
    });
    let promoted = cluster[1].promote(2);
    push(&cluster[1], 2..=2);
    assert!(!promoted.is_finished() && seats(&cluster[1].status()).0 == [1]);
    cluster.site.switch().heal();
    promoted.wait().unwrap();
    let (voters, learners) = (ids(&[1, 2]), vec![]);
    let changed = Event::MembersChanged { voters, learners };
    event(&mut events, |it| *it == changed);
}

#[test]
fn a_leader_that_hears_too_few_voters_names_them_until_it_steps_down() {
    let cluster = Cluster::switched(2);
    // The reason lasts for a moment only, so a loaded machine may need several attempts.
    let is_seen = |_| {
        cluster.site.switch().heal();
        let leader = cluster.leader();
        cluster.site.switch().isolate(&[leader]);
        let is_named = waits(Waiting::Quorum {
            silent: ids(&[3 - leader]),
        });
        is_named(&status_when(&cluster[leader], |it| {
            is_named(it) || !it.is_leader()
        }))
    };
    assert!((0..10).any(is_seen));
}
