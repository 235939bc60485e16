//! `Raft::refusals`: which voters keep a node from being elected.

use clocks::Duration;

use crate::support::past::Past;
use crate::support::solo::{Msg, append};
use crate::support::{Machine, World};

fn refusals(raft: &Machine) -> Vec<u64> {
    raft.refusals().map(|voter| voter.node.value()).collect()
}

#[test]
fn candidate_lists_the_voters_that_refused_until_it_has_a_leader() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4, 5]).log(&[1]).start();
    solo.become_candidate();
    let term = solo.term();
    assert_eq!(refusals(&solo.raft), []);
    solo.say(4, term, Msg::VoteReply(false));
    solo.say(3, term, Msg::VoteReply(true));
    solo.say(2, term, Msg::VoteReply(false));
    assert_eq!(refusals(&solo.raft), [2, 4]);
    solo.say(2, term, append((1, 1), 0, 1, &[]));
    assert_eq!(refusals(&solo.raft), []);
}

#[test]
fn refusals_stay_visible_while_attempts_repeat() {
    let mut world = World::group(3);
    // Node 3 does not hear the leader, and node 2 refuses to replace it.
    world.cut.push((1, 3));
    world.run(Duration::from_millis(250));
    for _ in 0..100 {
        world.run(Duration::from_millis(10));
        assert_eq!(refusals(world.raft(3)), [2]);
    }
    world.heal();
    world.run(Duration::from_millis(50));
    assert_eq!(refusals(world.raft(3)), []);
}
