//! Of `replication-core`: its registers, the chain, and causal order.

use super::{Piece, piece};

const PACKAGE: &str = "replication-core";

pub(super) const PIECES: &[Piece] = &[
    piece(
        PACKAGE,
        "quorum_register::Replica<u32, 4>",
        &["new", "restore", "handle_message", "handle_persisted", "poll_persist", "poll_transmit", "version"],
    ),
    piece(
        PACKAGE,
        "quorum_register::Client<u32, Majority, Majority>",
        &["new", "read", "write", "handle_message", "handle_timeout", "poll_transmit", "poll_outcome", "poll_timeout"],
    )
    .with("use quorum::Majority;"),
    piece(
        PACKAGE,
        "quorum_register::sloppy::Client<u32>",
        &[
            "new", "handle_suspected", "read", "write", "handle_message", "handle_timeout", "poll_transmit", "poll_outcome", "poll_timeout",
            "quorum_register::sloppy::Quorums::new",
        ],
    ),
    piece(
        PACKAGE,
        "quorum_register::sloppy::StandIn<u32, 4>",
        &["restore", "handle_message", "handle_timeout", "handle_persisted", "poll_persist", "poll_transmit", "poll_timeout", "owners"],
    ),
    piece(
        PACKAGE,
        "chain::Node<u32, 4, 16>",
        &[
            "found", "join", "restore",
            "(|node, record| node.recover(record)) as fn(&mut State, &Stored<'_>) -> Result<(), chain::RecoverError>",
            "propose",
            "(|node, now, key| node.read(now, |it| *it == key)) as fn(&State, Instant, u32) -> Result<u64, chain::ReadError>",
            "compact", "handle_view", "handle_message", "handle_timeout", "handle_persisted", "handle_installed",
            "poll_persist", "poll_transmit", "poll_committed", "poll_change", "poll_snapshot", "poll_timeout",
            "health", "view", "snapshot", "can_install", "chain::Record::<&[u32], 4>::ticket",
        ],
    )
    .with("type Stored<'a> = chain::Record<&'a [u32], 4>;"),
    piece(
        PACKAGE,
        "chain::View<4>",
        &["new", "change", "apply", "epoch", "members", "head", "tail", "joining", "is_confirmed"],
    ),
    piece(
        PACKAGE,
        "causal::Broadcast<u32, 4, 4>",
        &[
            "new", "recover", "broadcast", "exclude", "handle_message", "handle_timeout", "handle_persisted", "poll_deliver", "poll_transmit",
            "poll_timeout", "delivered", "stable", "lagging", "causal::Stamped::<u32, 4>::number",
        ],
    ),
    piece(
        PACKAGE,
        "causal::Session<4>",
        &["new", "handle_read", "handle_written", "can_read", "can_write", "causal::Guarantees::contains"],
    ),
];
