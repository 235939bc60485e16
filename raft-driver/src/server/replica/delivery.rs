//! Takes committed entries from the protocol: commands go to the state, and the node's own entries
//! to its list of members and its verifier.

use raft_core::Committed;

use super::{Replica, runs};
use crate::server::Stop;
use crate::server::call::answer;
use crate::server::envelope::{self, Note};

impl Replica {
    /// Passes what is committed to the state, as far as that keeps up.
    pub(super) fn deliver(&mut self) -> Result<(), Stop> {
        let Some(raft) = self.machine.raft_mut() else {
            return Ok(());
        };
        let (env, before) = (&mut self.env, raft.delivered());
        while !self.applying.is_full() {
            if runs::deliver(env, raft, &mut self.proposals, &mut self.applying) {
                continue;
            }
            match raft.poll_committed() {
                Some(Committed::Command(entry)) => {
                    let mut proposal = self.proposals.decide(env, &entry);
                    let is_internal =
                        env.format.has_envelopes && envelope::is_internal(entry.payload);
                    if is_internal && let Some(note) = envelope::note_in(entry.payload) {
                        let (batch, reply) =
                            (&mut self.applying.batch, proposal.map(|it| it.reply));
                        batch.push_command(&entry, None);
                        match note {
                            Note::Verify => self.verifier.begin(env, entry.id.index, reply, batch),
                            Note::Floor(version) => {
                                self.membership.roster.raise_floor(version);
                                env.peers.awaited = entry.id.index;
                                reply.iter().for_each(|reply| answer(reply, ()));
                            }
                        }
                        self.report.next_review = env.now;
                        continue;
                    } else if is_internal {
                        let again = self.membership.apply(env, &entry, proposal.take());
                        self.proposals.retry(again);
                        self.report.next_review = env.now;
                    } else {
                        env.counters.commands_committed += 1;
                    }
                    (self.applying.batch).push_command(&entry, proposal.map(|it| it.reply));
                }
                Some(Committed::Snapshot(name)) => {
                    let mut loaded = self.incoming.take_installed(env, &name)?;
                    // A leader of commit 14c6d6c0 writes no floor into its snapshots.
                    loaded.roster.raise_floor(self.membership.roster.floor);
                    self.proposals.skip_to(name.last);
                    self.membership.replace(loaded.roster);
                    self.applying.restore(loaded.value);
                    self.report.next_review = env.now;
                }
                None => break,
            }
        }
        if raft.delivered() > before {
            self.proposals.settle(env, raft);
        }
        Ok(())
    }
}
