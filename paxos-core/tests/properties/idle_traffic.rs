//! What an idle Multi-Paxos group sends while its last member cannot take the leader's slots, and
//! how soon that member has them afterwards.

use crate::lost_frames::{Group, HEARTBEAT_MS, ROUND_TRIP_MS, WINDOW};

const DEAD: &[(usize, usize)] = &[(0, 2), (1, 2), (2, 0), (2, 1)];
const ONLY_HEARS: &[(usize, usize)] = &[(2, 0), (2, 1)];
const ONLY_HEARD: &[(usize, usize)] = &[(0, 2), (1, 2)];

/// How many slots the member lacks: a few, and the whole window.
const LACKING: [usize; 2] = [4, WINDOW];
const COUNTED_HEARTBEATS: usize = 5;

/// Commits this many commands, which the first two members keep in their windows.
fn fill(group: &mut Group, commands: usize) {
    group.compacts[..2].fill(false);
    assert_eq!(group.propose(commands), commands);
    group.pass(18 * HEARTBEAT_MS);
    assert_eq!(group.nodes[0].chosen(), group.nodes[0].window().end);
}

/// Commits a whole window of commands, which the first two members compact.
fn advance_window(group: &mut Group) {
    assert_eq!(group.propose(WINDOW), WINDOW);
    group.pass(2 * ROUND_TRIP_MS);
}

/// The bytes that the group sends from now on, and its frames with commands.
fn count(group: &mut Group) -> (usize, usize) {
    (group.bytes, group.long_frames) = (0, 0);
    group.pass(COUNTED_HEARTBEATS as u64 * HEARTBEAT_MS);
    (group.bytes, group.long_frames)
}

fn assert_catches_up(group: &mut Group, millis: u64) {
    assert!(group.nodes[2].chosen() < group.nodes[0].chosen());
    group.pass(millis);
    assert_eq!(group.nodes[2].chosen(), group.nodes[0].chosen());
}

#[test]
fn member_that_does_not_answer_gets_only_heartbeats() {
    for cut in [DEAD, ONLY_HEARS, ONLY_HEARD] {
        let [few, many] = LACKING.map(|commands| {
            let mut group = Group::new(2);
            group.cut = cut;
            fill(&mut group, commands);
            count(&mut group)
        });
        assert_eq!(many, (few.0, 0), "{cut:?}");
    }
}

#[test]
fn silent_member_gets_new_slots_only_once_it_answers() {
    let mut group = Group::new(1);
    group.cut = DEAD;
    fill(&mut group, 4);
    assert_eq!(group.propose(10), 10);
    assert_eq!(count(&mut group).1, 10);
    (group.cut, group.long_frames) = (&[], 0);
    assert_catches_up(&mut group, HEARTBEAT_MS + ROUND_TRIP_MS);
    assert_eq!(group.long_frames, 14);
}

#[test]
fn member_with_a_full_window_gets_one_slot_with_each_heartbeat() {
    let [few, many] = LACKING.map(|commands| {
        let mut group = Group::new(2);
        group.compacts[2] = false;
        advance_window(&mut group);
        fill(&mut group, commands);
        let counted = count(&mut group);
        group.compacts[2] = true;
        assert_catches_up(&mut group, HEARTBEAT_MS + ROUND_TRIP_MS);
        counted
    });
    assert_eq!(many, (few.0, COUNTED_HEARTBEATS));
}

#[test]
fn member_that_needs_a_snapshot_gets_the_window_right_after_it() {
    let [few, many] = LACKING.map(|commands| {
        let mut group = Group::new(2);
        group.cut = DEAD;
        advance_window(&mut group);
        fill(&mut group, commands);
        group.cut = &[];
        let counted = count(&mut group);
        let base = group.nodes[0].window().start;
        group.nodes[2].install(base);
        // The whole window takes five bursts.
        let bursts = if commands == WINDOW { 5 } else { 1 };
        assert_catches_up(&mut group, (1 + bursts) * ROUND_TRIP_MS);
        counted
    });
    assert_eq!(many, (few.0, 0));
}
