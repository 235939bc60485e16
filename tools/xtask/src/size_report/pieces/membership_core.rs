//! Of `membership-core`.

use super::{Piece, piece};

const SWIM: &str = "Swim<u16, 16>";

pub(super) const PIECES: &[Piece] = &[
    piece(
        "membership-core",
        "heartbeat::Monitor",
        &["handle_heartbeat", "deadline"],
    ),
    piece(
        "membership-core",
        "heartbeat::Monitor",
        &["new", "heartbeat::Schedule::new"],
    )
    .rest(),
    piece(
        "membership-core",
        "phi::Monitor",
        &["handle_heartbeat", "phi", "deadline"],
    ),
    piece(
        "membership-core",
        "phi::Monitor",
        &[
            "new",
            "phi::Config::new",
            "phi::Phi::new",
            "phi::Phi::from_thousandths",
            "phi::Phi::as_thousandths",
        ],
    )
    .rest(),
    piece("membership-core", "Awake", &["new", "pass", "now", "alarm"]),
    piece(
        "membership-core",
        SWIM,
        &[
            "new",
            "join",
            "handle_frame",
            "handle_timeout",
            "poll_transmit",
            "poll_event",
            "poll_timeout",
        ],
    ),
    piece(
        "membership-core",
        SWIM,
        &[
            "swim::Config::new",
            "publish",
            "leave",
            "member",
            "slowness",
            "(|swim| swim.members().count()) as fn(&State) -> usize",
            "swim::Member::<u16, [u8; 0]>::name",
            "swim::Member::<u16, [u8; 0]>::note",
            "swim::Member::<u16, [u8; 0]>::is_suspected",
        ],
    )
    .rest(),
];
