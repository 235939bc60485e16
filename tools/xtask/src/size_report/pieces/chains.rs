//! Of `chains`: trees of 32 blocks, and four validators. SHA-256 is counted, and signatures are not.

use super::{Piece, piece};

const PACKAGE: &str = "chains";

const KEYS: &str = "\
use chains::stake::*;
struct Chip;
impl Verifier for Chip {
    #[inline(never)] fn verify(&self, by: u8, digest: &Hash, it: &Signature) -> bool { black_box((by, digest, it)); black_box(true) }
}
impl Signer for Chip {
    fn validator(&self) -> u8 { black_box(0) }
    #[inline(never)] fn sign(&self, digest: &Hash) -> Signature { black_box(Signature([digest.0; 2])) }
}";

pub(super) const PIECES: &[Piece] = &[
    piece(
        PACKAGE,
        "work::Node<32>",
        &["new", "head", "work", "candidate", "handle_header", "poll_event", "work::Header::hash", "work::Header::meets_target", "work::Header::mine"],
    ),
    piece(
        PACKAGE,
        "stake::Node<4, 32>",
        &[
            "new",
            "head",
            "justified",
            "finalized",
            "next_vote",
            "next_link",
            "poll_event",
            "(|node, slot, payload| node.propose(slot, payload, &Chip)) as fn(&State, u64, u64) -> Option<Proposal>",
            "(|node, slot, it| node.handle_proposal(slot, it, &Chip)) as fn(&mut State, u64, &Proposal) -> Result<(), Refused>",
            "(|node, it| node.handle_vote(it, &Chip)) as fn(&mut State, &SignedVote) -> Result<(), Refused>",
            "(|node, it| node.handle_link(it, &Chip)) as fn(&mut State, &Link<4>) -> Result<(), Refused>",
        ],
    )
    .with(KEYS),
    piece(
        PACKAGE,
        "stake::Voter",
        &[
            "restore",
            "prepare",
            "handle_persisted",
            "Ticket::vote",
            "(|voter| voter.sign(&Chip)) as fn(&State) -> Option<SignedVote>",
        ],
    )
    .with(KEYS),
    piece(
        PACKAGE,
        "stake::Evidence",
        &[
            "(|it, chain| it.verify(chain, &Chip)) as fn(&State, u64) -> Option<(u8, Offence)>",
            "(|by, links, chain| State::find(by, links, chain, &Chip)) as fn(u8, &[Link<4>], u64) -> Option<State>",
        ],
    )
    .with(KEYS),
];
