//! Changes of the members and of the leader.

use std::assert_matches;
use std::time::Duration;

use raft_driver::NodeId;
use raft_driver::server::{Builder, Call, Error, Event, Refusal, Status, Stop, Waiting};
use raft_driver::testing::Cluster as Simulated;

use super::cluster::{
    Client, Cluster, ELECTION_TIMEOUT_MAX, NAME, SETTINGS, SHORT, Site, assert_says, ended, event,
    ids, padding, push, seats, snapshot, status_when, stop_of, wait_for, waits,
};
use super::ledger::{Command, Ledger};

#[slow]
#[test]
fn members_are_added_promoted_demoted_and_removed_at_a_follower_under_load() {
    let mut cluster = Cluster::tcp(3);
    let follower = cluster.roles()[1];
    let (node, client) = (cluster[follower].clone(), Client::start(&cluster[1], 1));
    let mut events = node.events();

    cluster.start(4);
    status_when(&cluster[4], waits(Waiting::NotAdded));
    node.add(4, cluster.site.address(4)).wait().unwrap();
    assert_eq!(seats(&node.status()), (vec![1, 2, 3, 4], vec![]));

    let call = node.add_learner(5, cluster.site.address(5));
    let status = status_when(&node, |status| status.members.len() == 5);
    let added = &status.members[4];
    assert!(!added.has_joined && !added.is_voter && !call.is_finished());
    assert_eq!(added.address.as_deref(), Some(cluster.site.address(5)));
    cluster.start(5);
    call.wait().unwrap();
    assert_eq!(seats(&node.status()), (vec![1, 2, 3, 4], vec![5]));
    let (voters, learners) = (ids(&[1, 2, 3, 4]), ids(&[5]));
    let changed = Event::MembersChanged { voters, learners };
    event(&mut events, |it| *it == changed);

    node.promote(5).wait().unwrap();
    assert_eq!(seats(&node.status()), (vec![1, 2, 3, 4, 5], vec![]));
    node.demote(4).wait().unwrap();
    assert_eq!(seats(&node.status()), (vec![1, 2, 3, 5], vec![4]));
    node.remove(5).wait().unwrap();
    assert_eq!(seats(&node.status()), (vec![1, 2, 3], vec![4]));
    assert_eq!(stop_of(&cluster[5]), Stop::Removed);
    cluster.stop(5);
    client.advance();
    cluster.assert_holds(client.finish());
}

#[test]
fn leadership_is_transferred_from_any_member() {
    let mut cluster = Cluster::switched(3);
    cluster.add_learner(4);
    let client = Client::start(&cluster[4], 1);
    for (at, to) in [(1, 1), (1, 2), (3, 3), (4, 1), (2, 3)] {
        let mut events = cluster[at].events();
        cluster[at].transfer(Some(to)).wait().unwrap();
        let to = Some(NodeId::new(to));
        event(
            &mut events,
            |it| matches!(it, Event::LeaderChanged { leader, .. } if *leader == to),
        );
    }
    let before = cluster[4].status().term;
    cluster[4].transfer(None).wait().unwrap();
    assert!(cluster[4].status().term > before);
    client.advance();
    cluster.assert_holds(client.finish());
}

/// Commands at `at` take no longer than a round trip while `call` is open.
fn assert_commands_go_on(cluster: &mut Simulated<Ledger>, at: u64, call: &Call<()>) {
    let hasty = cluster.handle(at).with_timeout(SHORT);
    while !call.is_finished() {
        cluster.block_on(hasty.execute(&Command::Push(0))).unwrap();
        cluster.run_for(SHORT / 5);
    }
}

#[test]
fn a_transfer_to_a_silent_or_lagging_voter_does_not_stop_commands() {
    let mut cluster = Simulated::with_settings(3, SETTINGS, 0, |_| Ledger::default());
    let leader = cluster.leader();
    let (follower, next) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let node = cluster
        .handle(follower)
        .with_timeout(3 * ELECTION_TIMEOUT_MAX);
    cluster.kill(next);
    cluster.run_for(2 * ELECTION_TIMEOUT_MAX);
    let call = node.transfer(Some(next));
    assert_commands_go_on(&mut cluster, leader, &call);
    assert_eq!(call.wait(), Err(Error::Refused(Refusal::NoQuorum)));

    // The entries that it lacks leave the window, and cannot be read from a disk.
    for _ in 0..30 {
        cluster.block_on(node.execute(&padding())).unwrap();
    }
    for id in [leader, follower] {
        cluster.delay_jobs(id, "fetch", Duration::MAX);
    }
    cluster.restart(next);
    cluster.run_for(ELECTION_TIMEOUT_MAX);
    let call = node.transfer(Some(next));
    assert_commands_go_on(&mut cluster, leader, &call);
    assert_eq!(call.wait(), Err(Error::Unavailable(Waiting::CatchingUp)));

    let call = node.transfer(Some(next));
    cluster.run_for(ELECTION_TIMEOUT_MAX);
    for id in [leader, follower] {
        cluster.delay_jobs(id, "fetch", Duration::ZERO);
    }
    assert_eq!(cluster.block_on(call), Ok(()));
    assert_eq!(cluster.leader(), next);
}

#[test]
fn a_failed_transfer_is_repeated_until_its_deadline_and_commands_go_on_meanwhile() {
    for (is_at_leader, is_in_time) in [(true, true), (false, true), (false, false)] {
        let mut cluster = Simulated::with_settings(3, SETTINGS, 0, |_| Ledger::default());
        let leader = cluster.leader();
        let (follower, next) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let node = cluster.handle(if is_at_leader { leader } else { follower });
        cluster.run_for(2 * ELECTION_TIMEOUT_MAX);

        // The leader has just heard from the target, so it makes an attempt.
        cluster.kill(next);
        let patient = node.with_timeout(16 * ELECTION_TIMEOUT_MAX);
        let call = patient.transfer(Some(next));
        cluster.run_until(|it| it.raft(leader).unwrap().transferring_to().is_some());
        cluster.run_until(|it| it.raft(leader).unwrap().transferring_to().is_none());
        let hasty = node.with_timeout(SHORT);
        let until = cluster.elapsed() + 7 * ELECTION_TIMEOUT_MAX;
        while cluster.elapsed() < until {
            cluster.block_on(hasty.execute(&Command::Push(0))).unwrap();
            cluster.run_for(SHORT / 5);
        }
        assert!(!call.is_finished());

        if !is_in_time {
            cluster.run_until(|_| call.is_finished());
        }
        cluster.restart(next);
        let result = cluster.block_on(call);
        cluster.run_for(7 * ELECTION_TIMEOUT_MAX);
        let expected = if is_in_time {
            (Ok(()), next)
        } else {
            (Err(Error::Incomplete), leader)
        };
        assert_eq!((result, cluster.leader()), expected);
    }
}

#[test]
fn the_leader_is_removed_at_a_follower_and_at_itself() {
    let mut cluster = Cluster::tcp(3);
    let [leader, follower, _] = cluster.roles();
    push(&cluster[follower], 1..=1);
    cluster[follower].remove(leader).wait().unwrap();
    assert_eq!(stop_of(&cluster[leader]), Stop::Removed);
    cluster.stop(leader);

    let second = cluster.leader();
    cluster[second].remove(second).wait().unwrap();
    assert_eq!(stop_of(&cluster[second]), Stop::Removed);
    cluster.stop(second);
    let last = 6 - leader - second;
    cluster.settle(&[last], &[]);
    push(&cluster[last], 2..=2);
    cluster.assert_holds(1..=2);
}

#[test]
fn the_leader_is_demoted_and_serves_calls_as_a_learner() {
    let cluster = Cluster::switched(2);
    let leader = cluster.leader();
    cluster[leader].demote(leader).wait().unwrap();
    cluster.settle(&[3 - leader], &[leader]);
    push(&cluster[leader], 1..=2);
    assert_eq!(cluster.leader(), 3 - leader);
}

#[test]
fn a_removed_node_stops_and_stays_out_until_it_is_added_again() {
    let mut cluster = Cluster::tcp(3);
    let [_, removed, other] = cluster.roles();
    push(&cluster[other], 1..=3);
    // The node may learn of its removal, and stop, before the leader's answer arrives.
    let result = cluster[removed].remove(removed).wait();
    assert_matches!(result, Ok(_) | Err(Error::Unknown));
    assert_eq!(stop_of(&cluster[removed]), Stop::Removed);
    let result = cluster[removed].execute(&Command::Push(9)).wait();
    assert_eq!(result, Err(Error::Stopped(Stop::Removed)));
    assert_eq!(ended(cluster[removed].shutdown()), Ok(()));

    cluster.restart(removed);
    assert_eq!(stop_of(&cluster[removed]), Stop::Removed);
    cluster.stop(removed);
    cluster.wipe(removed);
    cluster.start(removed);
    status_when(&cluster[removed], waits(Waiting::NotAdded));
    assert_eq!(cluster[other].status().members.len(), 2);

    let call = cluster[other].add(removed, cluster.site.address(removed));
    call.wait().unwrap();
    cluster.settle(&[1, 2, 3], &[]);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_member_that_was_removed_while_down_stops_when_it_returns() {
    let mut cluster = Cluster::tcp(3);
    let [_, follower, dead] = cluster.roles();
    cluster.stop(dead);
    cluster[follower].remove(dead).wait().unwrap();
    assert_eq!(seats(&cluster[follower].status()).0.len(), 2);
    snapshot(&cluster[follower]);
    cluster.start(dead);
    assert_eq!(stop_of(&cluster[dead]), Stop::Removed);
}

#[test]
fn each_wiped_member_rejoins_with_its_old_call() {
    let mut cluster = Cluster::tcp(3);
    let id = cluster[1].status().cluster;
    for wiped in [1, 3] {
        push(&cluster[2], wiped..=wiped + 1);
        snapshot(&cluster[2]);
        let incarnation = |it: &Status| {
            it.members
                .iter()
                .find(|it| it.id.value() == wiped)?
                .incarnation
        };
        let before = incarnation(&cluster[2].status()).unwrap();
        cluster.stop(wiped);
        cluster.wipe(wiped);
        cluster.start(wiped);
        cluster.settle(&[1, 2, 3], &[]);
        assert_eq!(cluster[wiped].status().cluster, id);
        status_when(&cluster[2], |it| {
            incarnation(it).is_some_and(|it| it != before)
        });
    }
    cluster.assert_holds(1..=4);
}

#[test]
fn a_wiped_first_node_creates_no_second_cluster() {
    let mut cluster = Cluster::tcp(1);
    for id in [2, 3] {
        cluster.start(id);
        cluster.add(1, id);
    }
    push(&cluster[1], 1..=2);
    cluster.assert_holds(1..=2);
    cluster.stop(1);
    cluster.wipe(1);
    cluster.start(1);
    let stop = stop_of(&cluster[1]);
    assert_matches!(stop, Stop::Wiped { .. } | Stop::Peer(_), "{stop}");
    assert_says(stop_of(&cluster[1]), "`join`");
    cluster.stop(1);
    cluster.wipe(1);
    let joined = (cluster.site.builder(1)).join(&cluster.site.all[..3], Ledger::default());
    cluster.adopt(joined.unwrap());
    cluster.settle(&[1, 2, 3], &[]);
    cluster.assert_holds(1..=2);
}

#[test]
fn changes_that_cannot_be_made_are_refused() {
    let mut cluster = Cluster::tcp(1);
    cluster.add_learner(2);
    let (node, [two, nine]) = (&cluster[2], [2, 9].map(NodeId::new));
    for (call, refusal) in [
        (node.promote(9), Refusal::NotAMember(nine)),
        (node.demote(9), Refusal::NotAMember(nine)),
        (node.remove(9), Refusal::NotAMember(nine)),
        (node.transfer(Some(9)), Refusal::NotAMember(nine)),
        (node.transfer(Some(2)), Refusal::NotAVoter(two)),
        (node.transfer(None), Refusal::LastVoter),
        (node.demote(1), Refusal::LastVoter),
        (node.remove(1), Refusal::LastVoter),
    ] {
        assert_eq!(call.wait(), Err(Error::Refused(refusal)));
    }
    for address in ["", "portless", &format!("{}:1", "a".repeat(300))] {
        assert_matches!(node.add(3, address).wait(), Err(Error::Invalid(_)));
    }
    // A change that has nothing to do succeeds.
    for call in [node.promote(1), node.demote(2), node.transfer(Some(1))] {
        call.wait().unwrap();
    }
    // These addresses differ, and nothing listens at them.
    let (_, port) = cluster.site.address(3).rsplit_once(':').unwrap();
    (3..=40).for_each(|id| drop(node.add_learner(id, &format!("127.0.0.{id}:{port}"))));
    status_when(node, |status| status.members.len() == 40);
    let result = node.add(41, cluster.site.address(8)).wait();
    assert_eq!(result, Err(Error::Refused(Refusal::TooManyMembers)));
    assert_eq!(seats(&node.status()), (vec![1], vec![2]));
}

#[test]
fn a_voter_that_has_not_joined_does_not_count_as_another_voter() {
    let cluster = Cluster::switched(1);
    let pending = cluster[1].add(2, cluster.site.address(2));
    status_when(&cluster[1], |status| status.members.len() == 2);
    for call in [cluster[1].remove(1), cluster[1].demote(1)] {
        assert_matches!(call.wait(), Err(Error::Refused(_)));
    }
    cluster[1].remove(2).wait().unwrap();
    let withdrawn = Refusal::NotAMember(NodeId::new(2));
    assert_eq!(pending.wait(), Err(Error::Refused(withdrawn)));
    push(&cluster[1], 1..=1);
}

#[test]
fn a_removal_that_would_cost_the_majority_is_refused() {
    let mut cluster = Cluster::switched(3);
    let [leader, follower, dead] = cluster.roles();
    cluster.stop(dead);
    let silent = Event::MemberUnreachable(NodeId::new(dead));
    event(&mut cluster[cluster.leader()].events(), |it| *it == silent);
    for call in [
        cluster[follower].remove(follower),
        cluster[follower].demote(leader),
    ] {
        assert_eq!(call.wait(), Err(Error::Refused(Refusal::NoQuorum)));
    }
    // The dead member is replaced, the new one first.
    cluster.start(4);
    cluster.add(follower, 4);
    cluster[4].remove(dead).wait().unwrap();
    let mut voters = [leader, follower, 4];
    voters.sort_unstable();
    cluster.settle(&voters, &[]);
}

#[test]
fn an_incomplete_add_goes_on_through_a_restart() {
    let mut cluster = Cluster::switched(1);
    let hasty = cluster[1].with_timeout(SHORT);
    let add = || hasty.add(2, cluster.site.address(2)).wait();
    wait_for(|| (add() == Err(Error::Incomplete)).then_some(()));
    snapshot(&cluster[1]);
    cluster.restart(1);
    cluster.start(2);
    cluster.settle(&[1, 2], &[]);
    cluster.add(2, 2);
}

#[test]
fn adding_a_member_again_changes_its_address() {
    for site in [Site::tcp(), Site::switched()] {
        let mut cluster: Cluster = Cluster::on(site, 1);
        cluster.add_learner(2);
        push(&cluster[2], 1..=1);
        cluster.stop(2);
        cluster.site.all[1].1 = cluster.site.address(9).into();
        cluster.add_learner(2);
        push(&cluster[2], 2..=2);
        let moved = |it: &Status| it.members[1].address.as_deref() == Some(cluster.site.address(9));
        status_when(&cluster[2], moved);
        cluster.assert_holds(1..=2);
    }
}

#[test]
fn the_leader_takes_commands_from_nine_successive_followers() {
    let mut cluster = Cluster::switched(1);
    for id in 2..=10 {
        let site = &cluster.site;
        let address = format!("port {id}");
        let builder = Builder::new(NAME, id, site.path(id)).settings(SETTINGS);
        let builder = builder.transport(site.switch().port(id, &address));
        let node = builder.announce(&address).start(Ledger::default());
        cluster.adopt(node.unwrap());
        cluster[1].add_learner(id, &address).wait().unwrap();
        push(&cluster[id], id..=id);
        cluster[1].remove(id).wait().unwrap();
        cluster.stop(id);
    }
    cluster.assert_holds(2..=10);
}

#[test]
fn a_voter_that_the_leader_has_never_heard_keeps_no_newcomer_out() {
    let mut cluster = Cluster::switched(3);
    cluster.stop_all(1..=3);
    for id in [1, 2, 4] {
        cluster.start(id);
    }
    cluster.add(1, 4);
    cluster.settle(&[1, 2, 3, 4], &[]);
}
