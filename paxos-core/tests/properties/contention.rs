//! Two members that write to one register without a pause.

use clocks::Instant;
use paxos_core::Epoch;
use paxos_core::register::{Outcome, Register};
use paxos_core::synod::{Memory, Transmit};

use crate::cluster::{config, member};

/// Every write and every message takes one step of 10 ms. Member 2 wins ties between ballots.
#[test]
fn a_busy_writer_does_not_starve_another() {
    let start =
        |me| Register::<u32, _, _>::restore(config(me, 3, Epoch::FIRST), Memory::BLANK, me as u64);
    let mut nodes = [0, 1, 2].map(start);
    let (mut tickets, mut network) = ([None, None, None], Vec::new());
    let (mut is_open, mut applied) = ([false; 3], [0; 3]);
    for step in 0..3_000 {
        let now = Instant::from_micros(step * 10_000);
        for (from, Transmit { to, message }) in std::mem::take(&mut network) {
            let handled = nodes[to.index()].handle_message(now, member(from), message);
            handled.expect("an honest member");
        }
        for (me, node) in nodes.iter_mut().enumerate() {
            if let Some(ticket) = tickets[me].take() {
                node.handle_persisted(now, &ticket).expect("its own");
            }
            node.handle_timeout(now);
            if let Some(outcome) = node.poll_outcome() {
                applied[me] += u32::from(matches!(outcome, Outcome::Applied(_)));
                is_open[me] = false;
            }
            if me != 1 && !std::mem::replace(&mut is_open[me], true) {
                node.request(now).expect("it is idle");
            }
            if let Some(turn) = node.poll_turn(now) {
                turn.write(step as u32);
            }
            network.extend(std::iter::from_fn(|| node.poll_transmit()).map(|sent| (me, sent)));
            tickets[me] = node.poll_persist().map(|write| write.into_ticket());
        }
    }
    assert!(applied[0].min(applied[2]) > 200, "{applied:?}");
}
