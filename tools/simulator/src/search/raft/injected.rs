//! Faults injected outside the protocol code, to show that the model checker detects them.

use raft_core::Message;
use raft_core::message::{Ack, Body, PreVoteReply, ReadReply, VoteReply};

/// A fault injected into the harness of the model checker.
#[doc(alias = "InjectedFault")]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Sabotage {
    /// None.
    #[default]
    None,
    /// Refused votes arrive as granted.
    RefusalsGranted,
    /// The disk keeps records that hold entries, and forgets those that hold a term and a vote.
    VotesForgotten,
    /// Acknowledgements claim one entry more than there is.
    AcksRaised,
    /// Writes are reported done before they are.
    WritesReportedEarly,
    /// Requests for votes claim a log of the highest term.
    RequestsRaised,
    /// Pre-votes are never granted, so no leader is elected.
    PreVotesRefused,
    /// Pre-votes are always granted, so an isolated node disrupts the others.
    PreVotesGranted,
    /// A leader answers a `ReadIndex` request with an index that is one too low.
    ReadsStale,
    /// Slow clocks are twice as slow as was declared.
    ClocksSlower,
    /// Vote requests falsely claim a leadership transfer.
    SuccessorsUnnamed,
    /// A node whose pre-vote is rejected campaigns at once. This is safe, but wrong.
    RefusalsStir,
}

impl Sabotage {
    /// All of them, by name.
    pub const ALL: [(&'static str, Sabotage); 12] = [
        ("none", Sabotage::None),
        ("refusals-granted", Sabotage::RefusalsGranted),
        ("votes-forgotten", Sabotage::VotesForgotten),
        ("acks-raised", Sabotage::AcksRaised),
        ("writes-reported-early", Sabotage::WritesReportedEarly),
        ("requests-raised", Sabotage::RequestsRaised),
        ("pre-votes-refused", Sabotage::PreVotesRefused),
        ("pre-votes-granted", Sabotage::PreVotesGranted),
        ("refusals-stir", Sabotage::RefusalsStir),
        ("reads-stale", Sabotage::ReadsStale),
        ("clocks-slower", Sabotage::ClocksSlower),
        ("successors-unnamed", Sabotage::SuccessorsUnnamed),
    ];

    /// Whether a message that came in makes its receiver campaign.
    pub(super) fn stirs(self, body: &Body<'_>) -> bool {
        let is_refusal = matches!(body, Body::PreVoteReply(reply) if !reply.is_granted);
        self == Sabotage::RefusalsStir && is_refusal
    }

    /// The message as it goes out.
    pub(super) fn tamper<'a>(self, message: Message<'a>) -> Message<'a> {
        let body = match (self, message.body) {
            (Sabotage::RefusalsGranted, Body::VoteReply(_)) => {
                Body::VoteReply(VoteReply { is_granted: true })
            }
            (Sabotage::PreVotesRefused, Body::PreVoteReply(reply)) => {
                Body::PreVoteReply(PreVoteReply {
                    is_granted: false,
                    ..reply
                })
            }
            (Sabotage::PreVotesGranted, Body::PreVoteReply(reply)) => {
                Body::PreVoteReply(PreVoteReply {
                    is_granted: true,
                    removed_at: None,
                    ..reply
                })
            }
            (Sabotage::AcksRaised, Body::Ack(ack)) => Body::Ack(Ack {
                verified: ack.verified.next(),
                ..ack
            }),
            (Sabotage::RequestsRaised, Body::Vote(mut vote)) => {
                vote.last.term = message.term;
                Body::Vote(vote)
            }
            (Sabotage::ReadsStale, Body::ReadReply(reply)) => Body::ReadReply(ReadReply {
                index: reply.index.previous(),
                ..reply
            }),
            (Sabotage::SuccessorsUnnamed, Body::Vote(mut vote)) => {
                vote.is_transfer = true;
                Body::Vote(vote)
            }
            (_, body) => body,
        };
        Message { body, ..message }
    }
}
