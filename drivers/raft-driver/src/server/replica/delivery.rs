//! Delivery: takes committed entries from the protocol in each turn, and passes them on.
//!
//! Commands go to the state machine's next batch. [Internal
//! entries](crate::server::format::envelope), which the nodes propose themselves, also take effect
//! here: a *change* edits the replicated list of members, and a *note* starts a comparison of
//! digests or raises the [version floor](super::version_floor). A snapshot from the leader replaces
//! the list and the state.

use raft_core::Committed;

use super::Replica;
use super::closing::Closing;
use super::env::log;
use super::fast_path;
use crate::server::Stop;
use crate::server::calls::call::answer;
use crate::server::format::envelope::{self, Note};

impl Replica {
    /// Queues committed entries for the state machine, until its next batch is full.
    pub(super) fn deliver(&mut self) -> Result<(), Stop> {
        let Some(raft) = self.machine.raft_mut() else {
            return Ok(());
        };
        // The protocol may have found that this node or its leader has lost entries (*amnesia*).
        // That is usually noticed in `handle_frame`, but Paxos can also notice it later, once its
        // log has room for the entries that it learns.
        if raft.has_amnesia() {
            let from = raft.leader().unwrap_or(raft.node());
            return Err(self.verifier.divergence.explain_amnesia(raft, from));
        }

        // The checkpoint of a shutdown has to cover all that the state applies.
        if let Some(Closing::Saving(_)) = self.closing {
            return Ok(());
        }

        let env = &mut self.env;
        let delivered_before = raft.delivered();
        let replies_before = self.applying.batch.replies.len();

        while !self.applying.is_full() {
            // The fast path takes many ordinary commands at once. All other entries come singly.
            if fast_path::deliver(env, raft, &mut self.proposals, &mut self.applying) {
                continue;
            }

            match raft.poll_committed() {
                Some(Committed::Command(entry)) => {
                    // This is `Some` if the command was submitted at this node.
                    let mut proposal = self.proposals.decide(&entry);
                    let is_internal = envelope::is_internal(entry.payload);
                    if is_internal && let Some(note) = envelope::note_in(entry.payload) {
                        let batch = &mut self.applying.batch;
                        let reply = proposal.map(|proposal| proposal.reply);
                        // A note's call is answered here or by the verifier, not by the state.
                        batch.push_command(&entry, None);
                        let index = entry.id.index;
                        let (verifier, is_saving) =
                            (&mut self.verifier, self.store.is_saving_state());
                        match note {
                            Note::Verify => {
                                verifier.handle_verify(env, (index, reply), is_saving, batch)
                            }
                            Note::Compare(retries) => {
                                verifier.handle_compare(env, (index, retries), is_saving, batch);
                                reply.iter().for_each(|reply| answer(reply, ()));
                            }
                            Note::Floor(version) => {
                                if version > self.membership.roster.floor {
                                    log!(info, env, "version {version} is committed at {index}");
                                }
                                self.membership.roster.raise_floor(version);
                                // `ok_to_stop` commits such a note, and waits until the status
                                // summaries of the other members show its index.
                                env.summaries.awaited = index;
                                reply.iter().for_each(|reply| answer(reply, ()));
                            }
                        }
                        env.review_soon();
                        continue;
                    } else if is_internal {
                        // Any other internal entry is a change of the list of members.
                        let to_retry = self.membership.apply(env, &entry, proposal.take());
                        self.proposals.retry(to_retry);
                        env.review_soon();
                    } else {
                        env.counters.commands_committed += 1;
                    }

                    let reply = proposal.map(|proposal| proposal.reply);
                    self.applying.batch.push_command(&entry, reply);
                }
                Some(Committed::Snapshot(snapshot)) => {
                    let loaded = self.incoming.take_installed(env, &snapshot)?;
                    self.proposals.skip_to(snapshot.last);
                    self.membership.replace(loaded.roster);
                    self.applying.restore(loaded.value);
                    env.review_soon();
                }
                None => break,
            }
        }

        if raft.delivered() > delivered_before {
            // Retry or fail the proposals that the delivered entries have displaced.
            self.proposals.settle(raft);
            let replies = &self.applying.batch.replies;
            let own = replies.get(replies_before..).unwrap_or_default();
            if let Some(time) = self.proposals.take_commit_time(env.real(), own) {
                self.overload.on_committed(time);
            }

            // Record where each term begins, for the next snapshot. The protocol delivers only
            // commands, and a term may begin with another entry, so read the log.
            let terms = &mut self.membership.roster.terms;
            if !terms.covers(raft.last_delivered()) {
                let start = delivered_before.max(raft.base().index);
                raft.entries(start, raft.delivered())
                    .for_each(|entry| terms.note(entry.id));
            }
        }
        Ok(())
    }
}
