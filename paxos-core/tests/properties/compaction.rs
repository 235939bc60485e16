//! When Multi-Paxos asks for a snapshot and a compaction, and what `install` does to the window.

use paxos_core::multi::{Entry, Slot};

use crate::cluster::{Cluster, WINDOW, member};

/// Lets the first member propose so many commands, and the group choose them.
fn choose(cluster: &mut Cluster, commands: usize) {
    for _ in 0..commands {
        cluster.nodes[0].propose(7).expect("there is room");
    }
    cluster.settle();
}

/// As [`choose`], but no member applies the commands.
fn choose_without_applying(cluster: &mut Cluster, commands: usize) {
    for _ in 0..commands {
        cluster.nodes[0].propose(7).expect("there is room");
    }
    for index in [0, 1, 2, 0] {
        cluster.persist(index);
        let frames = cluster.outbox(index);
        cluster.deliver(frames);
    }
}

#[test]
fn snapshot_is_due_at_half_of_the_window_until_the_compaction() {
    let mut cluster = Cluster::led_by(3, 0);
    choose(&mut cluster, 3);
    assert!(cluster.nodes.iter().all(|it| it.snapshot_due().is_none()));
    choose(&mut cluster, 1);
    for node in &mut cluster.nodes {
        assert_eq!(node.snapshot_due(), Some(Slot::new(4)));
        assert!(node.can_compact(Slot::new(4)));
        node.compact(Slot::new(4));
        assert_eq!(node.snapshot_due(), None);
    }
}

#[test]
fn snapshot_is_due_at_the_applied_slot_although_more_are_chosen() {
    let mut cluster = Cluster::led_by(3, 0);
    choose(&mut cluster, 2);
    choose_without_applying(&mut cluster, 2);
    let leader = &mut cluster.nodes[0];
    assert_eq!(leader.chosen(), Slot::new(4));
    assert_eq!(leader.snapshot_due(), Some(Slot::new(2)));
    assert_eq!(leader.compact(Slot::new(4)), Slot::new(2));
}

#[test]
fn no_snapshot_is_due_that_would_free_no_slot() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(1));
    cluster.down.insert(member(2));
    choose(&mut cluster, WINDOW);
    assert_eq!(cluster.nodes[0].snapshot_due(), None);
}

#[test]
fn leader_waits_for_a_member_until_three_quarters_of_the_window() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(2));
    choose(&mut cluster, 5);
    assert!(!cluster.nodes[0].can_compact(Slot::new(4)));
    assert!(cluster.nodes[1].can_compact(Slot::new(4)), "a follower");
    choose(&mut cluster, 1);
    assert!(cluster.nodes[0].can_compact(Slot::new(4)));
}

#[test]
fn member_that_needs_a_snapshot_delays_the_next_one_only_while_it_answers() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(2));
    choose(&mut cluster, 4);
    (0..2).for_each(|index| _ = cluster.nodes[index].compact(Slot::new(4)));
    choose(&mut cluster, 4);
    cluster.pass(2_000);
    assert_eq!(cluster.nodes[0].snapshot_due(), Some(Slot::new(8)));
    assert!(cluster.nodes[0].can_compact(Slot::new(8)));

    cluster.down.remove(member(2));
    cluster.pass(200);
    assert!(cluster.nodes[0].lagging().contains(member(2)));
    assert_eq!(cluster.nodes[0].snapshot_due(), None);
}

#[test]
fn snapshot_is_due_at_a_candidate_that_has_no_room_for_the_votes_of_others() {
    let mut cluster = Cluster::led_by(3, 0);
    choose(&mut cluster, 2);
    cluster.down.insert(member(2));
    (0..2).for_each(|index| _ = cluster.nodes[index].compact(Slot::new(2)));
    choose(&mut cluster, WINDOW);
    cluster.down.remove(member(2));
    cluster.down.insert(member(0));
    assert_eq!(cluster.nodes[2].snapshot_due(), None);

    cluster.nodes[2].campaign(cluster.now);
    cluster.settle();
    assert!(!cluster.nodes[2].is_leader());
    assert_eq!(cluster.nodes[2].snapshot_due(), Some(Slot::new(2)));
    cluster.nodes[2].compact(Slot::new(2));
    cluster.lead(2);
}

#[test]
fn install_frees_slots_that_were_chosen_but_not_applied() {
    let mut cluster = Cluster::led_by(3, 0);
    choose_without_applying(&mut cluster, WINDOW);
    cluster.apply(0);
    let end = cluster.nodes[0].compact(Slot::new(WINDOW as u64));
    for index in 1..3 {
        assert_eq!(cluster.nodes[index].chosen(), end);
        cluster.nodes[index].install(end);
        cluster.applied[index] = vec![Entry::Command(7); WINDOW];
    }
    assert!(cluster.chooses(8));
}
