//! How a `Member` joins and leaves, and the errors when it cannot.

use std::io::ErrorKind;
use std::sync::mpsc::channel;
use std::thread;

use raft_driver::server::{Event, Waiting};
use raft_driver::{Change, Machine, Member, NodeId, Outcome, tcp};

use super::cluster::{
    Cluster, Store, change, command, events, is_settled, keys, leader, wait_for_vote, wait_until,
    write,
};
use crate::common::{assert_says, wait_for};

#[track_caller]
fn wait_for_reason(member: &Member<Store>, reason: &Waiting) {
    wait_for(|| member.status().waiting.filter(|it| it == reason));
}

#[test]
fn founder_keeps_the_initial_members_when_restarted_with_another_list() {
    let cluster = Cluster::new(2);
    // Node 2 reports empty storage, and fails when it joins.
    let other: Member<Store> = cluster.start(2);
    std::fs::create_dir(cluster.path(2).join("origin.tmp")).unwrap();
    let founder: Member<Store> = cluster.start(1);
    wait_for(|| other.failure().map(drop));
    drop((founder, other));
    std::fs::remove_dir_all(cluster.path(2)).unwrap();

    let founder = tcp::start::<Store>(1, &cluster.all[..1], cluster.path(1)).unwrap();
    wait_for(|| founder.status().is_leader().then_some(()));
    assert_eq!(founder.status().waiting, Some(Waiting::Bootstrap));
    let other: Member<Store> = cluster.start(2);
    wait_for_vote(&other);
    write(&founder, 1, 4);
}

#[test]
fn leader_takes_commands_from_nine_successive_followers() {
    let cluster = Cluster::new(1);
    let mut members = cluster.start_all();
    for id in 2..=10 {
        members.push(cluster.start(id));
        write(&members[1], id as u32, 4);
        change(&members, Change::Remove(NodeId::new(id)));
        members.pop();
    }
    let mut written = keys(&members[0]);
    written.dedup();
    assert_eq!(written, Vec::from_iter(2..=10));
}

#[test]
fn removed_member_is_told_and_can_be_added_again() {
    let cluster = Cluster::new(3);
    let members = cluster.start_all();
    let removed = &members[(leader(&members) + 1) % 3];
    let identity = removed.operate(|raft, _| raft.identity()).unwrap();
    change(&members, Change::Remove(identity.node));
    wait_for_reason(removed, &Waiting::Removed);
    assert!(removed.failure().is_none());

    change(&members, Change::AddLearner(identity));
    change(&members, Change::Promote(identity.node));
    wait_for_vote(removed);
    write(removed, 1, 4);
    wait_for(|| removed.status().is_ready().then_some(()));
}

#[test]
fn voter_that_the_leader_has_never_heard_keeps_no_newcomer_out() {
    let cluster = Cluster::new(3);
    drop(cluster.start_all());
    let _running: [Member<Store>; 2] = [1, 2].map(|id| cluster.start(id));
    wait_for_vote(&cluster.start::<()>(4));
}

#[test]
fn eighth_member_says_why_it_waits() {
    let cluster = Cluster::new(7);
    let members = cluster.start_all();
    let eighth = cluster.start(8);
    wait_for_reason(&eighth, &Waiting::AdmissionBlocked);
    let is_told = |it| matches!(it, Event::ChangeBlocked { node, .. } if node.value() == 8);
    assert!(members.iter().any(|member| events(member).any(is_told)));
}

#[test]
fn witness_does_not_send_its_committed_command_again() {
    let cluster = Cluster::new(2);
    let mut members = cluster.start_all();
    // Stall the leader until it knows the newcomer's identity, or it would add it as a learner.
    let witness = wait_for(|| {
        let ((say, may_change), (tell, identity)) = (channel(), channel());
        let add = move |raft: &mut Machine, _| {
            say.send(raft.is_established() && is_settled(raft)).unwrap();
            let step = Change::AddWitness(identity.recv().ok()?);
            Some(raft.force_change(&[step]).unwrap())
        };
        thread::scope(|scope| {
            scope.spawn(|| members[leader(&members)].operate(add));
            let tell = Some(tell).filter(|_| may_change.recv().unwrap())?;
            let witness = cluster.start::<()>(3);
            let identity = wait_for(|| witness.operate(|raft, _| raft.identity()));
            tell.send(identity).unwrap();
            Some(witness)
        })
    });
    wait_until(&witness, |raft| raft.is_witness() && is_settled(raft));
    drop(witness);
    let witness = cluster.start::<()>(3);

    // It applies nothing, so it has no answer.
    assert_eq!(witness.execute(&command(7, 4)), Outcome::Unknown);
    write(&members[0], 1, 4);
    let copies = keys(&members[0]).into_iter().filter(|key| *key == 7);
    assert!(copies.count() <= 1);

    // The other voter needs the witness for its majority.
    members.remove(1 - leader(&members));
    write(&members[0], 1, 4);
}

#[test]
fn eight_initial_members_are_refused() {
    let cluster = Cluster::new(8);
    let error = cluster.try_start::<()>(1).err().expect("it is refused");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    assert_says(&error, "at most 7");
}

/// A list grows that long when members are replaced and nobody removes the old ones from it.
#[test]
fn member_with_data_starts_with_a_list_of_eight() {
    let cluster = Cluster::new(1);
    write(&cluster.start::<()>(1), 1, 4);
    let member = tcp::start::<Store>(1, &cluster.all[..8], cluster.path(1)).unwrap();
    assert_eq!(member.execute(&command(2, 4)), Outcome::Done(2));
}

#[test]
fn dropped_leader_transfers_its_leadership() {
    let cluster = Cluster::new(3);
    let mut members = cluster.start_all();
    // On a busy machine a transfer can time out. Without one, the others still follow the old
    // leader.
    let has_successor = (0..20).any(|_| {
        let position = leader(&members);
        write(&members[position], 1, 4);
        let id = members.remove(position).status().id;
        let leads = |it: &Member<Store>| it.operate(|raft, _| raft.is_leader()) == Some(true);
        let has_successor = members.iter().any(leads);
        members.push(cluster.start(id.value()));
        members.iter().for_each(|member| _ = write(member, 2, 4));
        has_successor
    });
    assert!(has_successor);
}
