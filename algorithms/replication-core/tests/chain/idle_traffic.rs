//! What an idle chain sends while its tail cannot take commands, and is not removed. Messages have
//! no wire format, so the tests count them.

use replication_core::chain::Body;

use super::{Chain, applied, three, work};
use crate::support::{at, member};

/// Whether a message from one member to another arrives.
type Links = fn(usize, usize) -> bool;

const DEAD: Links = |from, to| from != 2 && to != 2;
const ONLY_HEARS: Links = |from, _| from != 2;
const ONLY_HEARD: Links = |_, to| to != 2;
const ALL: Links = |_, _| true;

/// Runs these heartbeats. Returns how many messages are sent, and how many of them have commands.
fn pass(nodes: &mut [Chain; 3], heartbeats: std::ops::Range<u64>, links: Links) -> (usize, usize) {
    let (mut messages, mut commands) = (0, 0);
    for millis in heartbeats.map(|heartbeat| 100 * heartbeat) {
        for from in (0..3).cycle().take(24) {
            for it in work(&mut nodes[from], millis) {
                messages += 1;
                commands += usize::from(matches!(it.message.body, Body::Entry(..)));
                if links(from, it.to.index()) {
                    nodes[it.to.index()].handle_message(at(millis), member(from), &it.message);
                }
            }
        }
    }
    (messages, commands)
}

fn propose(nodes: &mut [Chain; 3], commands: &str) {
    (commands.chars()).for_each(|command| _ = nodes[0].propose(command).unwrap());
}

#[test]
fn successor_that_makes_no_progress_gets_at_most_one_command_in_two_heartbeats() {
    for (links, probes) in [(DEAD, 0), (ONLY_HEARS, 0), (ONLY_HEARD, 5)] {
        let [few, many] = ["a", "abcd"].map(|commands| {
            let (mut nodes, _) = three();
            propose(&mut nodes, commands);
            pass(&mut nodes, 0..12, links);
            let counted = pass(&mut nodes, 12..22, links);
            pass(&mut nodes, 22..24, ALL);
            assert_eq!(applied(&mut nodes[0]), commands);
            counted
        });
        assert_eq!(many, (few.0, probes));
    }
}
