//! The fast path of commands: a leader proposes a [`Bundle`] at once, and every member passes a run
//! of committed commands to its state with one copy.
//!
//! It knows only the case in which a bundle is committed as it was proposed. In any other, such as a
//! full window or a new term, the bundle is split, and [`Proposals`] has its rules for each command.

use std::collections::VecDeque;

use raft_core::adapter::split_command;
use raft_core::{EntryId, LogIndex};

use super::applying::Applying;
use super::env::Env;
use super::proposals::Proposals;
use crate::server::Machine;
use crate::server::bundle::Bundle;
use crate::server::call::{Phase, Reply};
use crate::server::envelope;
use crate::server::prelude::*;

/// The bundles in the log, each with the id of its first undecided command. They are of one term,
/// and in the order of the log.
#[derive(Default)]
pub(super) struct Bundles(VecDeque<(EntryId, Bundle)>);

impl Bundles {
    pub(super) fn first(&self) -> Option<EntryId> {
        self.0.front().map(|(id, _)| *id)
    }

    /// Proposes all of a bundle with these clocks, or gives it back.
    pub(super) fn propose(
        &mut self,
        env: &Env,
        raft: &mut Machine,
        (wall, monotonic): (u64, u64),
        mut bundle: Bundle,
    ) -> Result<(), Bundle> {
        let term = raft.term();
        if bundle.bytes.len() > env.payload_bytes_max(raft)
            || self.first().is_some_and(|id| id.term != term)
        {
            return Err(bundle);
        }
        bundle.stamp(term, |it| envelope::set_clocks(it, wall, monotonic));
        if bundle.calls.iter().all(|reply| reply.enter(Phase::Sent))
            && let Some(id) = raft.propose_run(&bundle.bytes)
        {
            self.0.push_back((id, bundle));
            return Ok(());
        }
        for reply in &bundle.calls {
            reply.enter(Phase::Queued);
        }
        Err(bundle)
    }

    /// Whether commands of one term from `first` on can only be committed as they were proposed.
    fn agrees_with(&self, first: EntryId) -> bool {
        (self.first()).is_none_or(|id| id.term == first.term && id.index >= first.index)
    }

    /// Moves the calls up to `last` to `replies`.
    fn decide(&mut self, env: &Env, last: LogIndex, replies: &mut Vec<(u64, Reply)>) {
        while let Some((id, bundle)) = self.0.front_mut().filter(|(id, _)| id.index <= last) {
            let count = usize::try_from(last.next().since(id.index)).unwrap_or(usize::MAX);
            let calls = bundle.calls.drain(..count.min(bundle.calls.len()));
            let first = id.index.value();
            replies.extend((calls.enumerate()).map(|(at, reply)| (first + at as u64, reply)));
            id.index = last.next();
            if let Some((_, bundle)) = self.0.pop_front_if(|(_, it)| it.calls.is_empty()) {
                env.shared.recycle(bundle);
            }
        }
    }

    /// Removes the first bundle, and returns its commands in the order of the log.
    pub(super) fn split_first(&mut self) -> Option<Vec<(EntryId, Vec<u8>, Reply)>> {
        let (first, bundle) = self.0.pop_front()?;
        let ids = (0..bundle.calls.len()).map(|at| first.index.plus(at as u64));
        let commands = ids.rev().zip(bundle.split());
        let commands = commands.map(|(at, it)| (EntryId::new(at, first.term), it.0, it.1));
        let mut commands: Vec<_> = commands.collect();
        commands.reverse();
        Some(commands)
    }

    pub(super) fn purge(&mut self) {
        self.0.retain(|(_, bundle)| !bundle.is_over());
    }
}

/// Delivers the next committed entries, as far as they are commands of the user, of one term, and
/// not awaited singly. Says whether there were any.
pub(super) fn deliver(
    env: &mut Env,
    raft: &mut Machine,
    proposals: &mut Proposals,
    applying: &mut Applying,
) -> bool {
    let run = raft.committed_run();
    let Some((term, ..)) = split_command(run) else {
        return false;
    };
    let first = EntryId::new(raft.delivered().next(), term);
    // Check this before the scan, which would otherwise be repeated for each entry of the run.
    if !proposals.bundles.agrees_with(first) {
        return false;
    }
    let count_max = proposals.first_awaited().since(first.index);
    let (left_min, has_envelopes) = (
        run.len().saturating_sub(applying.room_bytes()),
        env.format.has_envelopes,
    );
    let (mut count, mut rest) = (0, run);
    while let Some((own_term, payload, after)) = split_command(rest)
        && own_term == term
        && !(has_envelopes && envelope::is_internal(payload))
        && count < count_max
        && rest.len() > left_min
    {
        (count, rest) = (count + 1, after);
    }
    if count == 0 {
        return false;
    }
    let (batch, last) = (&mut applying.batch, first.index.plus(count - 1));
    let entries = run.get(..run.len() - rest.len()).unwrap_or_default();
    batch.push_entries(first.index, last, [entries, &[]]);
    proposals.bundles.decide(env, last, &mut batch.replies);
    env.counters.commands_committed += count;
    raft.skip_committed(last);
    true
}
