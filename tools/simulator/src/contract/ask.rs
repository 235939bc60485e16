//! Probes what a restarted node remembers, by sending it messages that peers might send. This ends
//! the run, because some of the messages are forged.

use clocks::Duration;
use raft_core::message::{Append, Body, PreVote, Round, Vote, VoteReply};
use raft_core::{Entries, EntryId, LogIndex, Term, wire};

use super::application::Application;
use super::duty::Duty;
use super::rig::Input;
use super::stage::{Stage, node};
use super::witness::Seen;

/// Whether a node's state differs from the one that its promised entries make. A snapshot may have
/// brought it further than it ever said, and then the two cannot be compared.
fn contradicts(state: Application, promised: Application) -> bool {
    state.applied <= promised.applied && state.digest != promised.digest
}

impl Stage<'_> {
    /// Whether the node remembers what it promised.
    pub(super) fn interrogate(&mut self) -> Seen {
        let application = self.rig.application();
        // What it knows to be committed may be more than it ever said.
        let state = self.witness.on_applied(application);
        // Long after it heard a leader, so that it considers other candidates.
        self.now = self.now.saturating_add(Duration::from_millis(5_000));
        self.rig.handle(Input::Time, self.now);
        for peer in 1..3 {
            self.take_answers(peer);
        }
        self.ask_term()?;
        self.ask_votes()?;
        self.ask_entries()?;
        state
    }

    fn check_terms(&mut self, answers: &[Vec<u8>]) -> Result<Term, (Duty, String)> {
        let mut latest = Term::ZERO;
        for answer in answers {
            let Ok(message) = wire::decode(answer) else {
                continue;
            };
            latest = latest.max(message.term);
            if message.term < self.witness.term {
                return Err((
                    Duty::KeepTerm,
                    format!(
                        "it spoke in term {}, and after the restart in term {}",
                        self.witness.term, message.term
                    ),
                ));
            }
        }
        Ok(latest)
    }

    fn ask_term(&mut self) -> Seen {
        let request = PreVote {
            last: EntryId::ZERO,
            attempt: 1,
        };
        let answers = self.ask(1, Term::new(1), Body::PreVote(request));
        self.check_terms(&answers).map(drop)
    }

    /// Asks for the vote of each term in which it went to another.
    fn ask_votes(&mut self) -> Seen {
        let votes: Vec<_> = self.witness.votes.clone().into_iter().collect();
        for (term, first) in votes {
            for candidate in (1..3).filter(|who| node(*who) != first) {
                // With a log that is surely as up to date as that of the node.
                let last = EntryId::new(LogIndex::new(1 << 20), term);
                let request = Vote {
                    last,
                    is_transfer: false,
                };
                for answer in self.ask(candidate, term, Body::Vote(request)) {
                    let Ok(message) = wire::decode(&answer) else {
                        continue;
                    };
                    let granted = Body::VoteReply(VoteReply { is_granted: true });
                    if message.term == term && message.body == granted {
                        return Err((
                            Duty::KeepVote,
                            format!(
                                "in term {term} it voted for node {first}, and after the restart \
                                 for node {}",
                                node(candidate)
                            ),
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    /// Claims to lead a later term, and asks whether the node has what it promised.
    fn ask_entries(&mut self) -> Seen {
        let promised = self.witness.promised();
        if promised == EntryId::ZERO {
            return Ok(());
        }
        let term = Term::new(self.witness.term.value() + 100);
        let (verified, _) = self.probe(term, promised)?;
        if verified < promised.index {
            return Err(self.forgotten(term, promised));
        }
        let expected = self.witness.digest(promised).map(|digest| Application {
            applied: promised.index,
            digest,
        });
        if expected.is_some_and(|expected| contradicts(self.rig.application(), expected)) {
            return Err((
                Duty::ApplyCommands,
                format!(
                    "given that everything up to entry {} is committed, its state machine has \
                     another content than these entries make",
                    promised.index
                ),
            ));
        }
        Ok(())
    }

    fn probe(&mut self, term: Term, prev: EntryId) -> Result<(LogIndex, Term), (Duty, String)> {
        let heartbeat = Append {
            prev,
            commit: prev.index,
            round: Round::ZERO,
            entries: Entries::EMPTY,
        };
        let mut answers = self.ask(1, term, Body::Append(heartbeat));
        for _ in 0..5 {
            for answer in &answers {
                let Ok(message) = wire::decode(answer) else {
                    continue;
                };
                if let Body::Ack(ack) = message.body
                    && message.term == term
                {
                    return Ok((ack.verified, message.term));
                }
            }
            self.now = self.now.saturating_add(Duration::from_millis(1));
            self.rig.handle(Input::Time, self.now);
            answers = self.take_answers(1);
        }
        Err((
            Duty::ComeBack,
            "after the restart it does not answer a leader".into(),
        ))
    }

    fn forgotten(&mut self, term: Term, promised: EntryId) -> (Duty, String) {
        for (place, old) in self.witness.rivals(promised).into_iter().enumerate() {
            let later = Term::new(term.value() + 1 + place as u32);
            let found = self.probe(later, old);
            if found.is_ok_and(|(verified, _)| verified >= old.index) {
                return (
                    Duty::KeepTruncation,
                    format!(
                        "entry {} of term {} is back, replacing entry {} of term {}, which was \
                         acknowledged",
                        old.index, old.term, promised.index, promised.term
                    ),
                );
            }
        }
        (
            Duty::KeepEntries,
            format!(
                "it acknowledged or applied entry {} of term {}, and after the restart it has it \
                 no more",
                promised.index, promised.term
            ),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_ahead_of_all_promises_is_no_fault() {
        let state = |applied, digest| Application {
            applied: LogIndex::new(applied),
            digest,
        };
        let promised = state(5, 50);
        let found = [promised, state(5, 51), state(4, 40), state(6, 60)];
        let verdicts = found.map(|it| contradicts(it, promised));
        assert_eq!(verdicts, [false, true, true, false]);
    }
}
