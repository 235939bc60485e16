//! The runner in the small build, which `small.toml` selects.
//!
//! `cargo xtask features` builds this file in a package of its own. As a test of this crate, it
//! would make cargo compile the servers and the simulator a second time. To replay a seed, run
//! that step with `SEED=N`.
#![allow(dead_code, reason = "other tests use the rest of the simulation")]

#[macro_use]
extern crate test_tiers;

mod runner {
    mod hardware;
    mod sim;
    mod states;
    mod technician;
}

use raft_driver::error::ConfigError;
use raft_driver::{Config, Duration, NodeId};

/// This also shows that the other tests have run on the small build.
#[test]
#[ignore = "needs the small build: cargo xtask features"]
fn quiescence_is_refused_although_its_feature_is_on() {
    let config = Config::builder(NodeId::new(1)).quiet_after(Duration::from_secs(60));
    assert_eq!(config.build().err(), Some(ConfigError::QuietLeftOut));
}
