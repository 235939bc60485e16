//! The leader's deduplication of forwarded commands, so that it proposes none twice.
//!
//! A command has a number, and names the term that it is for; no node leads in one term twice. The
//! messages are those of [`Node`](crate::Node), which keeps a shorter history in fixed memory.

use std::collections::VecDeque;

use clocks::Instant;
use quorum::NodeId;
use raft_core::{LogIndex, Term};

use super::env::Env;
use crate::message::Number;
use crate::server::prelude::*;

/// How many sequence numbers of each sender are remembered.
pub(super) const SPAN: u32 = 8192;
/// How many starts of senders are remembered in one term.
const SENDERS_MAX: usize = 64;
/// The index in an answer for a command that was not proposed, and never will be.
pub(super) const REFUSED: LogIndex = LogIndex::ZERO;
/// The index in an answer for a command that came too long ago.
pub(super) const FORGOTTEN: LogIndex = LogIndex::new(u64::MAX);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Absent,
    Queued,
    Answered(LogIndex),
}

struct Sender {
    node: NodeId,
    latest: Number,
    /// From the latest number backwards. Those beyond the end are absent.
    fates: VecDeque<Fate>,
    /// How many numbers are remembered, at most [`SPAN`].
    span: u32,
}

#[derive(Default)]
pub(super) struct Forwarded {
    /// The last term in which this node has led since its start.
    pub(super) term: Term,
    senders: Vec<Sender>,
}

impl Forwarded {
    pub(super) fn lead(&mut self, term: Term) {
        if term != self.term {
            self.term = term;
            self.senders.clear();
        }
    }

    /// Forgets the oldest start of the node that has started most often, which is not running.
    fn forget_one(&mut self) {
        let starts = |of: &Sender| self.senders.iter().filter(|it| it.node == of.node).count();
        let most = self.senders.iter().map(starts).max();
        let oldest = self.senders.iter().position(|it| Some(starts(it)) == most);
        self.senders.remove(oldest.unwrap_or(0));
    }

    /// The slot for a command's result, unless its number is too old.
    pub(super) fn fate(&mut self, node: NodeId, number: Number) -> Option<&mut Fate> {
        let is_it = |it: &Sender| it.node == node && it.latest.start == number.start;
        if !self.senders.iter().any(is_it) {
            if self.senders.len() >= SENDERS_MAX {
                self.forget_one();
            }
            self.senders.push(Sender {
                node,
                latest: number,
                fates: VecDeque::new(),
                span: SPAN,
            });
        }
        let sender = self.senders.iter_mut().find(|it| is_it(it))?;
        let ahead = number.count.wrapping_sub(sender.latest.count);
        if ahead < 1 << 31 {
            let added = ahead.min(SPAN);
            sender.fates.truncate((SPAN - added) as usize);
            (0..added).for_each(|_| sender.fates.push_front(Fate::Absent));
            (sender.latest, sender.span) = (number, SPAN.min(sender.span + added));
        }
        let back = sender.latest.count.wrapping_sub(number.count);
        let back = (back < sender.span).then_some(back as usize)?;
        if back >= sender.fates.len() {
            sender.fates.resize(back + 1, Fate::Absent);
        }
        sender.fates.get_mut(back)
    }

    /// Frees the memory of an idle group. All numbers so far count as forgotten.
    pub(super) fn trim(&mut self) {
        for sender in &mut self.senders {
            (sender.fates, sender.span) = (VecDeque::new(), 0);
        }
    }
}

/// When a sender repeats its unanswered commands, after it has done so this many times in a row.
pub(super) fn repeat_time(env: &Env, times: u32) -> Instant {
    let pause = env
        .election_min
        .saturating_div(4)
        .saturating_mul(1 << times);
    env.now.saturating_add(pause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_of_one_sender_made_the_leader_forget_another() {
        let (mut forwarded, answer) = (Forwarded::default(), Fate::Answered(LogIndex::new(7)));
        let (steady, restless) = (NodeId::new(2), NodeId::new(3));
        let first = |start| Number { start, count: 0 };
        *forwarded.fate(steady, first(0)).unwrap() = answer;
        for start in 0..3 * SENDERS_MAX as u32 {
            *forwarded.fate(restless, first(start)).unwrap() = Fate::Queued;
        }
        assert!(forwarded.fate(steady, first(0)).copied() == Some(answer));
        assert_eq!(forwarded.senders.len(), SENDERS_MAX);
    }
}
