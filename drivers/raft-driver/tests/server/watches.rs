//! The share of the state's time that watches get, which only a node on real time bounds.

use raft_driver::server::Builder;

use super::cluster::{NAME, SETTINGS};
use crate::common::{Count, check_slow_watch};

#[test]
fn a_slow_watch_gets_a_tenth_of_the_time_and_sees_the_last_state() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Builder::new(NAME, 1, &directory).settings(SETTINGS);
    let node = builder.bootstrap(&[(1, "127.0.0.1:0")], Count(0)).unwrap();
    check_slow_watch(&node);
}
