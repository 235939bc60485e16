//! Random histories of the sans-IO protocol.

use harness::peer_histories::{Counters, peer_handshakes, run};

use crate::seeds::{each_seed, noise};

#[slow]
#[test]
fn crashes_rollbacks_copies_and_foreign_nodes_break_no_invariant() {
    let mut counters = Counters::new();
    each_seed(300, |seed| run(&noise(seed << 20, 600), &mut counters));
    for case in [
        "frame",
        "rolled back",
        "duplicate",
        "deferred",
        "silent",
        "replaced",
        "refused",
    ] {
        let is_reached = counters.get(case).is_some_and(|count| *count >= 10);
        assert!(
            is_reached || std::env::var("SEED").is_ok(),
            "{case}: {counters:?}"
        );
    }
}

#[slow]
#[test]
fn forged_bytes_cause_no_panic() {
    each_seed(300, |seed| peer_handshakes(&noise(seed << 20, 2000)));
}
