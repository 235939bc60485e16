//! A resource manager under arbitrary messages, restarts and operator actions.

use std::collections::BTreeSet;

use clocks::Duration;
use coordination_core::MemberSet;
use coordination_core::commit::{Decision, Message, Parties, ResourceManager, Transaction};

use super::{OPERATIONS_MAX, drain, instant, member, message, vote};
use crate::Bytes;

/// It must never join a transaction for which it has answered.
pub(super) fn resource_managers(bytes: &mut Bytes<'_>) {
    let timeout = Duration::from_micros(bytes.number(1_000));
    let mut manager = ResourceManager::<3>::new(timeout);
    let (mut now, mut disk, mut answered) = (0, Vec::new(), BTreeSet::new());
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            return;
        };
        let at = instant(bytes, &mut now);
        let transaction = Transaction(bytes.below(12) as u64);
        let before = manager.clone();
        let is_refused = match operation % 16 {
            0 | 1 => {
                let parties = Parties {
                    coordinators: MemberSet::from_bits(bytes.number(1)),
                    participants: MemberSet::from_bits(bytes.number(6)),
                };
                let is_refused = manager.join(at, transaction, parties, at).is_err();
                assert!(is_refused || !answered.contains(&transaction), "late work");
                is_refused
            }
            2 | 3 => manager.vote(transaction, vote(bytes)).is_err(),
            4 => manager.force(transaction, Decision::Commit).is_err(),
            5 => manager.force(transaction, Decision::Abort).is_err(),
            6 => manager.forget(transaction).is_err(),
            7 => {
                manager.handle_timeout(at);
                false
            }
            8 => {
                manager = ResourceManager::new(timeout);
                for entry in &disk {
                    manager.recover(at, *entry).expect("it had room before");
                }
                false
            }
            9..=11 => {
                if let Some(entry) = manager.poll_persist() {
                    disk.push(entry);
                    manager.handle_persisted(at, entry);
                }
                false
            }
            _ => {
                let (from, message) = (member(bytes), message(bytes));
                let handled = manager.handle_message(at, from, transaction, message);
                handled.is_err()
            }
        };
        assert!(!is_refused || manager == before);
        let sent = drain(|| manager.poll_transmit()).into_iter();
        let answers = sent.filter(|it| it.message != Message::InDoubt);
        answered.extend(answers.map(|it| it.transaction));
    }
}
