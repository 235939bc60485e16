//! The three answers about a group's health, and the guards that use them, in virtual time.

use std::assert_matches;
use std::time::Duration;

use raft_driver::NodeId;
use raft_driver::server::{Error, Refusal, SmallGroups, Waiting};
use raft_driver::testing::Cluster;

use super::cluster::assert_says;
use super::health::{SECOND, push, status, trio};
use super::ledger::{Command, Ledger};

fn ask(cluster: &mut Cluster<Ledger>, at: u64, about: u64) -> Result<(), Error> {
    let call = cluster.handle(at).ok_to_stop(about, SmallGroups::Protect);
    cluster.block_on(call)
}

fn assert_blames(answer: Result<(), Error>, voter: u64) {
    let Err(Error::NotOkToStop(why)) = answer else {
        panic!("{answer:?}");
    };
    assert_says(why, &format!("voters [{voter}] are not known"));
}

#[test]
fn no_second_member_may_stop_from_the_moment_that_one_has_failed() {
    let (mut cluster, [leader, follower, lost]) = trio();
    for at in [leader, follower] {
        assert_eq!(ask(&mut cluster, at, leader), Ok(()));
    }
    cluster.wipe(lost);
    assert_blames(ask(&mut cluster, follower, leader), lost);
    assert_eq!(ask(&mut cluster, follower, lost), Ok(()));
    let stranger = Err(Error::Refused(Refusal::NotAMember(NodeId::new(9))));
    assert_eq!(ask(&mut cluster, leader, 9), stranger);
    for id in [leader, follower] {
        let metrics = status(&cluster, id).to_prometheus();
        for sample in ["can_commit 1", "failure_tolerance 0", "ok_to_stop 0"] {
            assert_says(&metrics, &format!("\nraft_{sample}\n"));
        }
    }
    cluster.restart(lost);
    cluster.run_for(5 * SECOND);
    assert_eq!(ask(&mut cluster, follower, leader), Ok(()));
    assert_eq!(status(&cluster, lost).health.failure_tolerance(), 1);
}

#[test]
fn the_question_finds_a_disk_or_a_state_that_hangs_in_an_idle_cluster() {
    for job in ["journal", "apply"] {
        let (mut cluster, [leader, follower, hung]) = trio();
        cluster.run_for(SECOND);
        cluster.delay_jobs(hung, job, Duration::MAX);
        assert_blames(ask(&mut cluster, leader, follower), hung);
    }
}

#[test]
fn no_member_says_that_it_can_commit_while_the_disks_of_a_majority_hang() {
    let (mut cluster, ids) = trio();
    for id in &ids[1..] {
        cluster.delay_jobs(*id, "journal", Duration::MAX);
    }
    let _write = cluster.handle(ids[0]).execute(&Command::Push(1));
    cluster.run_for(3 * SECOND);
    assert!(
        ids.iter()
            .all(|id| !status(&cluster, *id).health.can_commit())
    );
    assert_matches!(
        ask(&mut cluster, ids[0], ids[1]),
        Err(Error::Unavailable(_))
    );
}

#[test]
fn the_leader_may_not_stop_while_its_followers_do_not_reach_each_other() {
    let (mut cluster, [leader, follower, other]) = trio();
    cluster.cut(follower, other);
    cluster.run_for(3 * SECOND);
    assert_blames(ask(&mut cluster, leader, leader), other);
    assert_eq!(ask(&mut cluster, leader, follower), Ok(()));
}

#[test]
fn a_member_whose_summaries_do_not_arrive_is_not_relied_on() {
    const SUMMARY: u8 = 11;
    let (mut cluster, [leader, follower, silent]) = trio();
    cluster.run_for(SECOND);
    cluster.drop_frames(silent, SUMMARY);
    cluster.run_for(3 * SECOND);
    assert_blames(ask(&mut cluster, leader, leader), silent);

    // Its new incarnation gets the whole log, and has never been heard.
    cluster.wipe(silent);
    cluster.restart(silent);
    cluster.run_for(5 * SECOND);
    assert_blames(ask(&mut cluster, leader, leader), silent);
    assert_blames(ask(&mut cluster, follower, leader), silent);
}

#[test]
fn only_a_whole_group_of_one_or_two_has_an_override() {
    for nodes in [1, 2, 3] {
        let mut cluster = Cluster::new(nodes, |_| Ledger::default());
        let leader = cluster.leader();
        if nodes == 3 {
            cluster.kill(leader % 3 + 1);
        }
        assert_matches!(
            ask(&mut cluster, leader, leader),
            Err(Error::NotOkToStop(_))
        );
        let call = cluster
            .handle(leader)
            .ok_to_stop(leader, SmallGroups::AllowOutage);
        assert_eq!(cluster.block_on(call).is_ok(), nodes < 3);
    }
}

#[test]
fn a_change_that_relies_on_a_voter_with_a_hung_disk_waits_while_commands_go_on() {
    let (mut cluster, [leader, follower, hung]) = trio();
    cluster.delay_jobs(hung, "journal", Duration::MAX);
    push(&mut cluster, leader);
    cluster.run_for(SECOND);
    let node = cluster.handle(leader).with_timeout(2 * SECOND);
    for call in [node.remove(follower), node.transfer(Some(hung))] {
        let error = cluster.block_on(call).unwrap_err();
        assert_matches!(
            error,
            Error::Unavailable(Waiting::CatchingUp) | Error::Refused(Refusal::NoQuorum)
        );
    }
    assert_eq!(
        (cluster.leader(), status(&cluster, leader).members.len()),
        (leader, 3)
    );
    push(&mut cluster, follower);
}

#[test]
fn after_an_add_whose_node_never_came_the_advice_is_to_remove_it() {
    let (mut cluster, [leader, follower, _]) = trio();
    let node = cluster.handle(leader).with_timeout(2 * SECOND);
    assert_eq!(
        cluster.block_on(node.add(4, "node-4:1")),
        Err(Error::Incomplete)
    );
    let why = ask(&mut cluster, leader, follower).unwrap_err().to_string();
    assert_says(&why, "the nodes [4] were added");
    assert_says(&why, "`remove` them");
    assert!(!why.contains("voters"), "{why}");

    cluster.block_on(node.remove(4)).unwrap();
    assert_eq!(ask(&mut cluster, leader, follower), Ok(()));
}
