//! Which process speaks for each id, so that a second one is refused while the first still answers.
//!
//! A process that has crashed may leave a connection behind that nobody closes, or frames that still
//! arrive. So only an answer to a challenge that was raised after the second process appeared proves
//! that both run. Until the answer comes or the old connection times out, the second one is deferred.

use std::collections::{BTreeMap, BTreeSet};

use quorum::NodeId;

use super::Refusal;

/// Connections of nodes that are not members: those that wait to join, or were removed.
const STRANGERS_MAX: usize = 32;
/// Processes that wait for one id.
const CONTENDERS_MAX: usize = 8;

#[derive(Debug)]
struct Speaker {
    ticket: u64,
    process: Option<u64>,
    challenge: u64,
    answered: u64,
    /// Other processes with this id, each with the challenge that was raised for it.
    contenders: Vec<(u64, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Speakers {
    speakers: BTreeMap<NodeId, Speaker>,
    tickets: u64,
}

impl Speakers {
    /// Lets a connection speak for a node, in place of any older one, and returns its ticket.
    pub(super) fn claim(
        &mut self,
        node: NodeId,
        process: Option<u64>,
        members: &BTreeSet<NodeId>,
    ) -> Result<u64, Refusal> {
        // A legacy connection cannot be challenged, so it always gives way.
        if let Some(speaker) = self.speakers.get_mut(&node)
            && speaker.process.is_some()
            && speaker.process != process
        {
            return Err(process.map_or(Refusal::Busy, |process| speaker.contend(process)));
        }
        self.tickets += 1;
        let speaker = Speaker {
            ticket: self.tickets,
            process,
            challenge: 0,
            answered: 0,
            contenders: Vec::new(),
        };
        self.speakers.insert(node, speaker);
        let strangers = self.speakers.iter().filter(|(it, _)| !members.contains(it));
        if strangers.clone().count() > STRANGERS_MAX
            && let Some((&oldest, _)) = strangers.min_by_key(|(_, speaker)| speaker.ticket)
        {
            self.speakers.remove(&oldest);
        }
        Ok(self.tickets)
    }

    /// Whether a connection of today's protocol speaks for the node.
    pub(super) fn has_process(&self, node: NodeId) -> bool {
        let speaker = self.speakers.get(&node);
        speaker.is_some_and(|speaker| speaker.process.is_some())
    }

    /// The challenge that a connection has to pass on; `None` if it was replaced.
    pub(super) fn challenge(&self, node: NodeId, ticket: u64) -> Option<u64> {
        let speaker = self.speakers.get(&node)?;
        (speaker.ticket == ticket).then_some(speaker.challenge)
    }

    pub(super) fn handle_answer(&mut self, node: NodeId, ticket: u64, challenge: u64) {
        if let Some(speaker) = self.speakers.get_mut(&node)
            && speaker.ticket == ticket
        {
            speaker.answered = speaker.answered.max(challenge.min(speaker.challenge));
        }
    }

    pub(super) fn release(&mut self, node: NodeId, ticket: u64) {
        if self.challenge(node, ticket).is_some() {
            self.speakers.remove(&node);
        }
    }
}

impl Speaker {
    fn contend(&mut self, process: u64) -> Refusal {
        match self.contenders.iter().find(|(it, _)| *it == process) {
            Some((_, challenge)) if self.answered >= *challenge => return Refusal::Duplicate,
            Some(_) => {}
            None => {
                if self.contenders.len() >= CONTENDERS_MAX {
                    self.contenders.remove(0);
                }
                self.challenge += 1;
                self.contenders.push((process, self.challenge));
            }
        }
        Refusal::Busy
    }
}
