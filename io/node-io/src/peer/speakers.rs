//! Tracks which process holds each node id, so that a second is refused while the first responds.
//!
//! An acceptor claims the dialer's id here during the handshake. The process that holds an id is
//! its *speaker*, and another process that wants the id is a *contender*. A *challenge* is a
//! counter that the acceptor sends in its pings, and that the speaker echoes.
//!
//! A crashed process may leave a half-open connection behind, or frames in flight. So only the
//! answer to a challenge that was issued after the second process appeared proves that both are
//! running. The second one is deferred until that answer arrives or the old connection times out.

use quorum::NodeId;

use super::Refusal;
use crate::sorted::{SortedMap, SortedSet};

/// The limit on connections of non-members: nodes that wait to join, or were removed.
const NON_MEMBERS_MAX: usize = 32;
/// The limit on processes that wait for one id.
const CONTENDERS_MAX: usize = 8;

/// The process that holds a node id, through its current connection to this node.
#[derive(Debug)]
struct Speaker {
    /// Identifies the connection. Later connections have higher tickets.
    ticket: u64,
    /// The process number from the greeting.
    process: u64,
    /// The latest challenge. It is raised for each new contender, and travels in pings.
    challenge: u64,
    /// The highest challenge that the process has echoed.
    answered: u64,
    /// For each contender: its process number, and the challenge that was raised for it.
    contenders: Vec<(u64, u64)>,
}

/// The current incoming connection of each node.
#[derive(Debug, Default)]
pub(super) struct Speakers {
    speakers: SortedMap<NodeId, Speaker>,
    last_ticket: u64,
}

impl Speakers {
    /// Makes a connection the node's current one, and returns its ticket. It replaces an older
    /// connection of the same process, and is refused while another process holds the id.
    pub(super) fn claim(
        &mut self,
        node: NodeId,
        process: u64,
        members: &SortedSet<NodeId>,
    ) -> Result<u64, Refusal> {
        if let Some(speaker) = self.speakers.get_mut(&node)
            && speaker.process != process
        {
            return Err(speaker.contend(process));
        }

        self.last_ticket += 1;
        let speaker = Speaker {
            ticket: self.last_ticket,
            process,
            challenge: 0,
            answered: 0,
            contenders: Vec::new(),
        };
        self.speakers.insert(node, speaker);

        // Any node may connect, so the number of non-members is bounded by evicting the oldest.
        let non_members = self.speakers.iter().filter(|(id, _)| !members.contains(id));
        if non_members.clone().count() > NON_MEMBERS_MAX
            && let Some((&oldest, _)) = non_members.min_by_key(|(_, speaker)| speaker.ticket)
        {
            self.speakers.remove(&oldest);
        }
        Ok(self.last_ticket)
    }

    /// Whether no node has ever had a connection to this one.
    pub(super) const fn is_unused(&self) -> bool {
        self.last_ticket == 0
    }

    /// Whether the node has a connection to this one.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.speakers.contains_key(&node)
    }

    /// The challenge for a connection's next ping, or `None` if the connection was replaced.
    pub(super) fn challenge(&self, node: NodeId, ticket: u64) -> Option<u64> {
        let speaker = self.speakers.get(&node)?;
        (speaker.ticket == ticket).then_some(speaker.challenge)
    }

    /// Records that a connection has echoed a challenge.
    pub(super) fn handle_answer(&mut self, node: NodeId, ticket: u64, challenge: u64) {
        if let Some(speaker) = self.speakers.get_mut(&node)
            && speaker.ticket == ticket
        {
            // A challenge that was not issued yet cannot have been answered.
            speaker.answered = speaker.answered.max(challenge.min(speaker.challenge));
        }
    }

    /// Frees the node's id, unless a newer connection has replaced the one with this ticket.
    pub(super) fn release(&mut self, node: NodeId, ticket: u64) {
        if self.challenge(node, ticket).is_some() {
            self.speakers.remove(&node);
        }
    }
}

impl Speaker {
    /// The refusal for another process that claims this id: `Duplicate` once the holder has
    /// answered the challenge that was raised for that process, and `Busy` until then.
    fn contend(&mut self, process: u64) -> Refusal {
        match self.contenders.iter().find(|(other, _)| *other == process) {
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
