//! Compile-time limits on the RAM that the state machines take.

use paxos_core::multi::{Multi, Survey};
use quorum::Majority;

/// Three members, 16-byte values and a window of 8.
const SMALL: usize = size_of::<Multi<[u8; 16], Majority, Majority, 3, 8>>();
/// Five members, 64-byte values and a window of 32.
const LARGE: usize = size_of::<Multi<[u8; 64], Majority, Majority, 5, 32>>();

const _: () = assert!(SMALL <= 768 && LARGE <= 3_040);
const _: () = assert!(size_of::<Survey>() <= 48);

// Each slot takes the value, 8 bytes of ballot and 2 more. The rest is fixed overhead.
const _: () = assert!(SMALL - 8 * 26 <= 560 && LARGE - 32 * 74 <= 672);
