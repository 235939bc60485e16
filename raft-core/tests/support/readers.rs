//! Helpers for tests of reads.

use raft_core::{LogIndex, ReadFailure, ReadOutcome, ReadTicket};

use super::solo::{Msg, Solo};

pub fn ready(ticket: ReadTicket, index: u64) -> ReadOutcome {
    ReadOutcome::Ready {
        ticket,
        index: LogIndex::new(index),
        valid_until: None,
    }
}

pub fn failed(ticket: ReadTicket, reason: ReadFailure) -> ReadOutcome {
    ReadOutcome::Failed { ticket, reason }
}

pub fn read(solo: &mut Solo) -> ReadTicket {
    let ticket = solo.raft.read(solo.now).expect("a leader");
    solo.check();
    ticket
}

/// The latest round in these messages.
pub fn round(sent: &[(u64, u32, Msg)]) -> u64 {
    let rounds = sent.iter().filter_map(|(_, _, msg)| match msg {
        Msg::Append { round, .. } => Some(*round),
        _ => None,
    });
    rounds.max().expect("an append was sent")
}

pub fn replies(sent: &[(u64, u32, Msg)]) -> Vec<(u64, u64, u64)> {
    let reply = |(to, _, msg): &(u64, u32, Msg)| match msg {
        Msg::ReadReply { number, index, .. } => Some((*to, *number, *index)),
        _ => None,
    };
    sent.iter().filter_map(reply).collect()
}
