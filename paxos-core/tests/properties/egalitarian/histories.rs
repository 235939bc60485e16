//! Histories that break simpler versions of the protocol. `x` and `y` conflict.

use std::assert_matches;

use paxos_core::egalitarian::{Instance, Outcome};

use super::group::Group;
use super::machine::Op;

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const D: usize = 3;
const E: usize = 4;

/// Exchanges messages between a coordinator and these members until it has none left.
fn finish(group: &mut Group, me: usize, instance: Instance, with: &[usize]) {
    (0..4).for_each(|_| group.ask(me, instance, with));
}

#[test]
fn a_command_without_conflict_commits_in_one_round_trip_from_any_member() {
    for (shape, fast_quorum) in [((3, 4), 2), ((5, 4), 3), ((7, 2), 5)] {
        let mut group = Group::new(shape);
        for me in 0..shape.0 {
            // All of them are in flight together.
            let x = group.try_propose(me, |id| Op::read(0, id)).unwrap();
            for step in 1..fast_quorum {
                assert_eq!(group.outcome(x), None);
                group.ask(me, x, &[(me + step) % shape.0]);
            }
            assert_eq!(group.outcome(x), Some(Outcome::Executed(0)));
            assert_eq!(group.hosts[me].machine.counters().fast_commits, 1);
        }
        group.settle();
    }
}

#[test]
fn conflicting_commands_that_depend_on_each_other_run_in_one_order() {
    let mut group = Group::new((3, 4));
    let (x, y) = (group.write(A, 0), group.write(C, 0));
    group.tell(A, x, &[C]);
    group.tell(C, y, &[A]);
    group.hosts[B].is_down = true;
    for _ in 0..2 {
        group.flush();
        group.tick(&[A, C]);
    }
    group.flush();
    assert_eq!(group.value(x).unwrap().1[C], 1);
    assert_eq!(group.value(y).unwrap().1[A], 1);
    assert_eq!(group.hosts[A].machine.counters().slow_commits, 1);
    assert_eq!(group.hosts[A].machine.parts()[0].value, 2);
    group.settle();
}

/// The counterexample of `[Sutra20]`.
#[test]
fn an_old_vote_does_not_look_newer_after_a_promise() {
    let mut group = Group::new((3, 1));
    let x = group.write(A, 0);
    group.tell(A, x, &[C]);
    // C alone accepts x.
    group.recover(C, x);
    group.ask(C, x, &[B]);
    group.ask(C, x, &[B]);
    // B and A choose the no-op in a higher ballot.
    group.recover(B, x);
    group.ask(B, x, &[A]);
    group.ask(B, x, &[A]);
    assert_eq!(group.value(x), None);
    group.recover(C, x);
    group.recover(C, x);
    finish(&mut group, C, x, &[A]);
    assert_matches!(group.outcome(x), Some(Outcome::Dropped(_)));
    group.settle();
}

#[test]
fn an_owner_that_has_promised_does_not_commit_on_the_fast_path() {
    let mut group = Group::new((3, 1));
    let x = group.write(A, 0);
    group.tell(A, x, &[B]);
    group.recover(C, x);
    group.ask(C, x, &[A]);
    group.tell(B, x, &[A]);
    group.ask(C, x, &[B]);
    assert_eq!(group.value(x), None);
    group.settle();
}

#[test]
fn a_recovery_validates_before_it_commits_the_proposal() {
    let mut group = Group::new((5, 1));
    let (x, y) = (group.write(A, 0), group.write(E, 0));
    group.tell(A, x, &[B]);
    group.ask(E, y, &[C, D]);
    group.recover(B, x);
    finish(&mut group, B, x, &[C, D]);
    assert_eq!(group.value(x), None);
    group.settle();
}

#[test]
fn a_command_that_follows_a_validation_depends_on_its_proposal() {
    let mut group = Group::new((5, 1));
    let x = group.write(A, 0);
    group.tell(A, x, &[B]);
    group.recover(B, x);
    group.ask(B, x, &[C, D]);
    group.ask(B, x, &[C, D]);
    group.restart(C);
    group.restart(D);
    let y = group.write(E, 0);
    group.ask(E, y, &[C, D]);
    finish(&mut group, B, x, &[C, D]);
    assert!(group.value(x).is_some());
    group.settle();
    assert!(group.value(y).is_none_or(|(_, deps)| deps[A] >= 1));
}

#[test]
fn a_noop_conflicts_with_everything() {
    for is_executed in [false, true] {
        let mut group = Group::new((5, 1));
        // y reaches D, and becomes a no-op at A, B and E.
        let y = group.write(E, 0);
        group.tell(E, y, &[D]);
        group.recover(E, y);
        group.ask(E, y, &[A, B]);
        group.tell(E, y, &[A, B]);
        if is_executed {
            group.ask(E, y, &[A, B]);
            group.tell(E, y, &[A, B]);
        }
        let x = group.write(A, 0);
        group.ask(A, x, &[B, E]);
        // D would take y for a rival whose owner cannot have agreed to x.
        group.recover(B, x);
        finish(&mut group, B, x, &[C, D]);
        assert_eq!(group.value(x).unwrap().1[E], 1);
        group.settle();
    }
}

#[test]
fn two_recoveries_do_not_wait_for_each_other() {
    let mut group = Group::new((5, 1));
    let (x, y) = (group.write(A, 0), group.write(E, 0));
    group.tell(A, x, &[B]);
    group.tell(E, y, &[D]);
    (group.hosts[A].is_down, group.hosts[E].is_down) = (true, true);
    group.settle();
    assert!(group.value(x).is_none() || group.value(y).is_none());
}

#[test]
fn a_fast_commit_survives_a_restart_of_its_owner() {
    let mut group = Group::new((3, 1));
    let x = group.write(A, 0);
    group.ask(A, x, &[B]);
    group.network.clear();
    group.restart(A);
    group.recover(C, x);
    finish(&mut group, C, x, &[A]);
    assert!(group.hosts[C].machine.decision(x).is_some());
    group.settle();
}

#[test]
fn a_fast_commit_survives_the_death_of_its_owner() {
    let mut group = Group::new((5, 1));
    let x = group.write(A, 0);
    group.ask(A, x, &[B, C]);
    (group.hosts[A].is_down, group.hosts[B].is_down) = (true, true);
    group.settle();
    assert_eq!(group.hosts[E].machine.executed()[A], 1);
}

#[test]
fn an_executed_command_refutes_a_proposal() {
    let mut group = Group::new((5, 1));
    let x = group.write(A, 0);
    group.tell(A, x, &[B]);
    let y = group.commit(E, 0, &[C, D]);
    group.tell(E, y, &[B]);
    group.recover(B, x);
    finish(&mut group, B, x, &[C, D]);
    assert_eq!(group.value(x), None);
    group.settle();
}

#[test]
fn a_new_command_depends_on_executed_ones() {
    let mut group = Group::new((3, 1));
    group.commit(A, 0, &[B, C]);
    let y = group.commit(B, 0, &[A, C]);
    assert_eq!(group.value(y).unwrap().1[A], 1);
}

#[test]
fn a_noop_does_not_hide_the_instances_before_it() {
    let mut group = Group::new((3, 4));
    let (first, second) = (group.write(A, 0), group.write(A, 0));
    group.tell(A, first, &[B]);
    group.recover(A, second);
    finish(&mut group, A, second, &[B, C]);
    let y = group.commit(C, 0, &[B]);
    assert_eq!(group.value(y).unwrap().1[A], 2);
    assert_eq!(group.outcome(y), None);
    group.flush();
    assert_eq!(group.hosts[C].machine.parts()[0].value, 3);
    group.settle();
}

#[test]
fn a_member_that_learns_two_commits_at_once_runs_the_dependency_first() {
    let mut group = Group::new((5, 4));
    let first = group.commit(E, 1, &[B, C]);
    let x = group.commit(C, 1, &[B, E]);
    let y = group.commit(B, 1, &[C, E]);
    // The order of numbers and owners would put `y` first.
    group.tell(B, y, &[D]);
    group.tell(C, x, &[D]);
    group.tell(E, first, &[D]);
    assert_eq!(group.hosts[D].machine.parts()[1].value, 3);
}

#[test]
fn a_member_that_has_forgotten_an_instance_does_not_vote_in_it() {
    let mut group = Group::new((3, 1));
    let x = group.commit(A, 0, &[B]);
    group.commit(A, 0, &[B]);
    group.recover(C, x);
    finish(&mut group, C, x, &[B]);
    assert_eq!(group.hosts[C].machine.decision(x), None);
    group.settle();
    // Without the second command, it has not forgotten the first.
    let mut group = Group::new((3, 1));
    let x = group.commit(A, 0, &[B]);
    group.recover(C, x);
    finish(&mut group, C, x, &[B]);
    assert!(group.hosts[C].machine.decision(x).is_some());
}

#[test]
fn a_member_ignores_instances_beyond_its_window() {
    let mut group = Group::new((3, 1));
    let x = group.write(A, 0);
    group.tell(A, x, &[B]);
    group.ask(A, x, &[C]);
    assert!(group.outcome(x).is_some());
    // B would have to give up its vote in `x` for this one.
    let next = group.write(A, 0);
    group.ask(A, next, &[B]);
    assert_eq!(group.outcome(next), None);
    group.settle();
}

#[test]
fn a_restart_after_the_window_has_advanced_keeps_the_state_and_the_votes() {
    let mut group = Group::new((3, 1));
    (0..3).for_each(|_| _ = group.commit(A, 0, &[B]));
    let x = group.write(A, 0);
    group.ask(A, x, &[B]);
    group.hosts[A].is_down = true;
    group.restart(B);
    assert_eq!(group.hosts[B].machine.parts()[0].writes, 3);
    group.settle();
    assert_eq!(group.hosts[C].machine.executed()[A], 4);
}

#[test]
fn a_dependency_beyond_the_window_is_recovered_once_the_window_reaches_it() {
    let mut group = Group::new((3, 1));
    let first = group.write(B, 1);
    group.ask(B, first, &[C]);
    // Only the answer to `x` ever mentions this instance.
    let y = group.write(B, 0);
    let x = group.write(A, 0);
    group.ask(A, x, &[B]);
    group.hosts[B].is_down = true;
    group.network.clear();
    for _ in 0..30 {
        group.tick(&[A, C]);
        group.flush();
    }
    assert_eq!(group.value(x).unwrap().1[B], y.number);
    assert_matches!(group.outcome(x), Some(Outcome::Executed(_)));
}

#[test]
fn a_hole_behind_a_held_commit_is_filled_by_a_snapshot() {
    let mut group = Group::new((3, 4));
    group.hosts[C].is_down = true;
    for _ in 0..2 {
        group.tick(&[A, B]);
        group.flush();
    }
    // The three form one cycle, and B misses only the commit of `second`.
    let (first, second, y) = (group.write(A, 0), group.write(A, 0), group.write(B, 0));
    finish(&mut group, B, y, &[A]);
    finish(&mut group, A, first, &[B]);
    (0..2).for_each(|_| group.ask(A, second, &[B]));
    // A forgets `first`, so B gets a snapshot.
    (0..3).for_each(|_| _ = group.write(A, 1));
    group.network.clear();
    group.tick(&[B]);
    group.flush();
    let b = &group.hosts[B].machine;
    assert_eq!(b.executed(), [2, 1, 0]);
    assert!(b.decision(first).is_some() && b.decision(second).is_none());
    (group.hosts[A].is_down, group.hosts[C].is_down) = (true, false);
    for _ in 0..30 {
        group.tick(&[B, C]);
        group.flush();
    }
    assert_eq!(group.hosts[C].machine.executed(), [2, 1, 0]);
}

/// A and B have each executed and forgotten what the other lacks, and C is down.
fn crossed() -> Group {
    let mut group = Group::new((3, 1));
    for _ in 0..3 {
        group.commit(A, 1, &[C]);
        group.commit(B, 2, &[C]);
    }
    group.hosts[C].is_down = true;
    group.network.clear();
    group.tick(&[A, B]);
    group.flush();
    group
}

#[test]
fn snapshots_of_members_that_are_each_ahead_are_merged() {
    let group = crossed();
    for host in &group.hosts[..2] {
        assert_eq!(host.machine.counters().merges, 1);
        assert_eq!(host.machine.parts().map(|part| part.writes), [0, 3, 3]);
    }
}

#[test]
fn a_new_command_depends_on_what_a_snapshot_covers() {
    let mut group = Group::new((3, 1));
    for _ in 0..2 {
        let x = group.try_propose(A, |id| Op::read(1, id)).unwrap();
        finish(&mut group, A, x, &[B]);
    }
    let noop = group.write(B, 2);
    group.recover(B, noop);
    finish(&mut group, B, noop, &[A]);
    group.commit(B, 2, &[A]);
    group.network.clear();
    group.tick(&[C]);
    group.flush();
    assert_eq!(group.hosts[C].machine.counters().merges, 1);
    // The others would amend the proposal if it lacked the readers or the no-op.
    let y = group.commit(C, 1, &[A]);
    assert_eq!(group.value(y).unwrap().1[..2], [2, 1]);
}

#[test]
fn an_own_command_that_a_snapshot_covers_has_an_unknown_outcome() {
    let mut group = Group::new((3, 1));
    let x = group.write(A, 0);
    group.tell(A, x, &[B]);
    group.hosts[A].is_down = true;
    group.settle();
    group.restart(B);
    (group.hosts[A].is_down, group.hosts[C].is_down) = (false, true);
    group.settle();
    assert_eq!(group.outcome(x), Some(Outcome::Unknown));
}
