//! What an idle group sends while its last member is cut off in one or both directions.

use super::group::{Group, Packet};

/// Whether a frame from one member to another arrives.
type Links = fn(usize, usize) -> bool;

const DEAD: Links = |from, to| from != 2 && to != 2;
const ONLY_HEARS: Links = |from, _| from != 2;
const ONLY_HEARD: Links = |_, to| to != 2;
const ALL: Links = |_, _| true;

/// Runs the group for this many timeouts, and returns the bytes that it sends.
fn pass(group: &mut Group, timeouts: usize, links: Links) -> usize {
    let mut bytes = 0;
    for _ in 0..timeouts {
        group.tick(&[0, 1, 2]);
        while !group.network.is_empty() {
            for packet in std::mem::take(&mut group.network) {
                bytes += packet.bytes.len();
                if links(packet.from, packet.to) {
                    group.deliver(&packet);
                }
            }
        }
    }
    bytes
}

/// A group in which each of `owners` has proposed this many windows of commands over these links.
fn idle_group(window: u64, owners: &[usize], windows: usize, links: Links) -> Group {
    let mut group = Group::new((3, window));
    for _ in 0..windows {
        for owner in owners {
            (0..window).for_each(|_| _ = group.write(*owner, *owner as u8));
        }
        pass(&mut group, 5, links);
    }
    pass(&mut group, 10, links);
    group
}

fn has_caught_up(group: &Group) -> bool {
    group.hosts[2].machine.executed() == group.hosts[0].machine.executed()
}

#[test]
fn member_that_hears_nothing_is_sent_no_commits_and_no_snapshots() {
    for links in [DEAD, ONLY_HEARS, ONLY_HEARD] {
        let statuses = pass(&mut Group::new((3, 1)), 10, ALL);
        for (window, windows) in [(1, 1), (4, 1), (4, 3)] {
            let mut group = idle_group(window, &[0, 1], windows, links);
            assert_eq!(pass(&mut group, 10, links), statuses, "window {window}");
            assert_eq!(has_caught_up(&group), links(0, 2));
            pass(&mut group, 1, ALL);
            assert!(has_caught_up(&group));
        }
    }
}

#[test]
fn member_that_gets_no_replies_repeats_only_one_of_its_requests() {
    for links in [DEAD, ONLY_HEARS, ONLY_HEARD] {
        let [small, large] = [1, 4].map(|window| {
            let mut group = idle_group(window, &[2], 1, links);
            let bytes = pass(&mut group, 20, links);
            pass(&mut group, 2, ALL);
            assert_eq!(group.outcomes.len() as u64, window);
            bytes
        });
        assert_eq!(small, large);
    }
}

#[test]
fn recovery_that_waits_for_a_rival_does_not_hold_back_the_requests_of_that_rival() {
    let mut group = Group::new((3, 4));
    let (orphan, rival) = (group.write(0, 0), group.write(1, 0));
    group.tell(0, orphan, &[2]);
    group.hosts[0].is_down = true;
    group.network.clear();
    group.recover(1, orphan);
    // Member 2 promises and validates, so only the dead member is asked again.
    (0..2).for_each(|_| group.ask(1, orphan, &[2]));
    for _ in 0..5 {
        group.network.clear();
        group.tick(&[1, 2]);
        let is_status = |it: &&Packet| (it.from, it.to, it.bytes[8]) == (2, 1, 12);
        group.deliver(&group.network.iter().find(is_status).unwrap().clone());
    }
    assert!(group.oracle.committed.is_empty());
    (0..2).for_each(|_| group.ask(1, rival, &[2]));
    assert!(group.oracle.committed.contains_key(&rival));
}
