//! Of `replication-driver`: its state machine.
//!
//! The runner is in no piece, because the compiler links a panic for polling a finished future.

use super::{Piece, piece};

pub(super) const PIECES: &[Piece] = &[piece(
    "replication-driver",
    "Replica<32, 16, 4>",
    &[
        "new",
        "restore",
        "get",
        "changed_after",
        "status",
        "set",
        "remove",
        "handle_message",
        "poll_persist",
        "handle_persisted",
        "snapshot",
        "handle_timeout",
        "poll_timeout",
        "poll_transmit",
    ],
)];
