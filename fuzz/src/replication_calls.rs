//! Registers, chain replication and causal broadcast, with arbitrary messages and clocks.

use clocks::Instant;
use harness::replication_machines::Machine;
use quorum::systems::Threshold;
use replication_core::quorum_register::{Client, Replica, sloppy};
use replication_core::{causal, chain};

use crate::Bytes;

const OPERATIONS_MAX: usize = 400;
/// Later than this, waiting times end with time itself.
const LATE: u64 = 1 << 62;

/// Reads `data` as a kind of machine, then as calls: a time, which call, and its arguments in the format of `postcard`.
///
/// # Panics
///
/// If a refused input changes state, a timer never ends, or a machine sends more than its
/// documented bound.
pub fn replication_calls(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    match bytes.u8() % 6 {
        0 => calls::<Replica<u8, 4>>(&mut bytes),
        1 => calls::<Client<u8, Threshold, Threshold>>(&mut bytes),
        2 => calls::<sloppy::Client<u8>>(&mut bytes),
        3 => calls::<sloppy::StandIn<u8, 4>>(&mut bytes),
        4 => calls::<chain::Node<u8, 4, 4>>(&mut bytes),
        _ => calls::<causal::Broadcast<u8, 4, 2>>(&mut bytes),
    }
}

fn calls<M: Machine>(bytes: &mut Bytes<'_>) {
    let (mut machine, mut micros, mut latest) = (M::new(), 0_u64, 0);
    for _ in 0..OPERATIONS_MAX {
        let Some(choice) = bytes.first() else {
            return;
        };
        micros = match bytes.one_in(16) {
            true => bytes.number(micros),
            false => micros.saturating_add(1_000 * u64::from(bytes.u8())),
        };
        latest = micros.max(latest);
        let (now, before) = (Instant::from_micros(micros), machine.clone());
        let len = bytes.below(48);
        if machine.call(now, choice, bytes.take(len)) == Some(false) {
            assert_eq!(machine, before, "what is refused has changed something");
        }
        if bytes.one_in(3) {
            assert!(
                machine.drain(now).len() <= M::MESSAGES_MAX,
                "it says too much"
            );
            machine.ring(now);
            assert!(
                machine.drain(now).len() <= M::MESSAGES_MAX,
                "it says too much"
            );
            let is_later = machine.timeout().is_none_or(|timeout| timeout > now);
            assert!(is_later || latest > LATE, "a timer never ends");
        }
    }
}
