//! Injected faults of the topology harness. Each removes something that keeps a cluster live on
//! broken links, which the checks must detect.

use raft_core::message::{Ack, Body, PreVoteReply, Round};
use raft_core::{Identity, LogIndex, Message};

/// The injected harness fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Fault {
    /// Nothing.
    #[default]
    None,
    /// Every append gets an immediate forged acknowledgement that verifies nothing. This defeats
    /// check-quorum, so a leader that cannot receive never steps down.
    ForgesAcks,
    /// Pre-votes are lost, so no node can campaign.
    LosesPreVotes,
    /// Rejected pre-votes arrive as granted, so an isolated node disrupts the cluster.
    ForgesPreVotes,
}

impl Fault {
    /// All values, with their command-line names.
    pub const ALL: [(&'static str, Fault); 4] = [
        ("none", Fault::None),
        ("forges-acks", Fault::ForgesAcks),
        ("loses-pre-votes", Fault::LosesPreVotes),
        ("forges-pre-votes", Fault::ForgesPreVotes),
    ];

    /// The fault with this name.
    pub fn by_name(name: &str) -> Option<Fault> {
        let mut all = Fault::ALL.into_iter();
        all.find(|(other, _)| *other == name)
            .map(|(_, fault)| fault)
    }

    /// The message as it arrives.
    pub(super) fn arriving(self, message: Message<'_>) -> Option<Message<'_>> {
        match (self, message.body) {
            (Fault::LosesPreVotes, Body::PreVote(_)) => None,
            (Fault::ForgesPreVotes, Body::PreVoteReply(reply)) => {
                let is_granted = true;
                let body = Body::PreVoteReply(PreVoteReply {
                    is_granted,
                    removed_at: None,
                    ..reply
                });
                Some(Message { body, ..message })
            }
            _ => Some(message),
        }
    }

    /// The acknowledgement that `from` would send for `append`, forged without receiving it.
    pub(super) fn forged_ack(
        append: &Message<'_>,
        round: Round,
        from: Identity,
    ) -> Message<'static> {
        let body = Body::Ack(Ack {
            verified: LogIndex::ZERO,
            round,
            room: u32::MAX,
            reject: None,
            chunk: None,
        });
        Message {
            group: append.group,
            incarnation: from.incarnation,
            term: append.term,
            body,
        }
    }
}
