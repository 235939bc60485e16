//! Of `resilience-core`.

use super::clocks::CRITICAL_SECTION;
use super::{Piece, piece};

pub(super) const PIECES: &[Piece] = &[
    piece(
        "resilience-core",
        "Breaker",
        &["new", "admit", "handle_success", "handle_failure"],
    ),
    piece("resilience-core", "Breaker", &["trip", "is_open"]).rest(),
    piece(
        "resilience-core",
        "Bulkhead<8>",
        &["new", "enter", "leave", "calls"],
    ),
    piece("resilience-core", "Bucket", &["new", "take"]),
    piece(
        "resilience-core",
        "Bucket",
        &["reserve", "Rate::every", "Rate::per_second"],
    )
    .rest(),
    piece(
        "resilience-core",
        "Bucket",
        &["change_rate", "Rate::within"],
    )
    .noted(", changing rates and windows"),
    piece("resilience-core", "SteadyClock", &["new", "observe"]),
    piece(
        "resilience-core",
        "Retries",
        &["new", "handle_call", "spend", "pause"],
    ),
    piece(
        "resilience-core",
        "Deadline",
        &["new", "after", "within", "at", "is_over", "left_for"],
    ),
    piece(
        "resilience-core",
        "health::Check",
        &["new", "handle_success", "handle_failure", "is_good"],
    ),
    piece(
        "resilience-core",
        "health::Liveness<Task, 8>",
        &[
            "new",
            "promise",
            "excuse",
            "is_alive",
            "missing",
            "poll_timeout",
        ],
    )
    .with(
        "#[derive(Clone, Copy)] struct Task(usize);
        impl clocks::TimerKey for Task {
            const COUNT: usize = 8;
            fn index(self) -> usize { self.0 }
            fn from_index(index: usize) -> Option<Self> { Some(Self(index)) }
        }",
    ),
    piece(
        "resilience-core",
        "Client<4>",
        &[
            "new",
            "call",
            "call_once",
            "poll_attempt",
            "handle_success",
            "handle_failure",
            "is_open",
            "client::Call::poll_timeout",
        ],
    ),
    piece("resilience-core", "Client<4>", &["cancel"]).rest(),
    piece(
        "resilience-core",
        "atomic::AtomicSteadyClock",
        &["new", "observe"],
    )
    .with(CRITICAL_SECTION),
    piece("resilience-core", "atomic::AtomicBucket", &["new", "take"]).with(CRITICAL_SECTION),
    piece("resilience-core", "atomic::AtomicBucket", &["change_rate"])
        .with(CRITICAL_SECTION)
        .rest(),
    piece(
        "resilience-core",
        "atomic::AtomicBreaker",
        &["new", "admit", "handle_success", "handle_failure"],
    )
    .with(CRITICAL_SECTION),
    piece(
        "resilience-core",
        "atomic::AtomicBreaker",
        &["trip", "is_open"],
    )
    .with(CRITICAL_SECTION)
    .rest(),
];
