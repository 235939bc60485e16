//! Of `links`: its two state machines, the sealed one with its cipher.
//!
//! The async wrappers are in no piece, because the compiler links a panic for polling a finished
//! future. `size_report::runner` checks those that the runner uses.

use super::{Piece, piece};

pub(super) const PIECES: &[Piece] = &[
    piece(
        "links",
        "fragments::Reassembler<8, 256, 4>",
        &[
            "new",
            "handle_fragment",
            "poll_message",
            "counters",
            "fragments::Splitter::<8>::new",
            "fragments::Splitter::<8>::next_fragment",
            "fragments::message_bytes_max",
        ],
    )
    .noted(" and `Splitter`"),
    piece(
        "links",
        "sealed::Sessions<4>",
        &[
            "new",
            "sealed::Start::next",
            "sealed::Start::new",
            "sealed::Start::number",
            "set_incarnation",
            "note_incarnation",
            "outnumbered",
            "connect",
            "is_connected",
            "seal",
            "open",
            "poll_handshake",
            "handle_handshake_sent",
            "handle_handshake_failed",
            "counters",
        ],
    )
    .noted(" with XChaCha20-Poly1305"),
];
