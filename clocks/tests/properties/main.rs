//! Property tests against reference models: unbounded integers, ordered maps and sets of events.

#[macro_use]
extern crate test_tiers;

#[cfg(feature = "atomic")]
mod atomic;
#[cfg(feature = "bounded")]
mod bounded;
mod canonical;
#[cfg(all(
    feature = "version",
    feature = "itc",
    feature = "sync",
    feature = "atomic",
    feature = "vector"
))]
mod errors;
#[cfg(feature = "version")]
mod example;
#[cfg(all(feature = "vector", feature = "version"))]
mod extremes;
#[cfg(all(
    feature = "lamport",
    feature = "vector",
    feature = "version",
    feature = "sync"
))]
mod faults;
/// The happens-before oracle for all clocks.
#[allow(dead_code, reason = "only some features use the oracle")]
mod history;
#[cfg(feature = "hybrid")]
mod hybrid;
mod instant;
#[cfg(feature = "itc")]
mod itc;
mod jitter;
#[cfg(feature = "lamport")]
mod lamport;
#[cfg(feature = "bounded")]
mod offset;
#[cfg(feature = "serde")]
mod serde;
#[cfg(all(
    feature = "lamport",
    feature = "vector",
    feature = "version",
    feature = "itc",
    feature = "sync"
))]
mod stored;
#[cfg(all(
    feature = "version",
    feature = "itc",
    feature = "sync",
    feature = "atomic",
    feature = "trace"
))]
mod structures;
#[cfg(feature = "sync")]
mod sync;
mod tick;
mod timer;
#[cfg(feature = "trace")]
mod trace;
#[cfg(feature = "vector")]
mod vector;
#[cfg(feature = "version")]
mod version;
