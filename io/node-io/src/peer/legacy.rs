//! Recognises a running node of release 3 or 4, so that a restore does not take it for absent.

use std::net::SocketAddr;
use std::time::Instant;

use super::dialer::Target;
use super::probe::exchange;
use super::{Answer, Closed, Connection, Peers};

/// Releases 3 and 4 hang up on a probe, but name their cluster when they refuse a foreign hello.
pub(super) fn ask_earlier_release(outsider: &Peers, remote: SocketAddr) -> Option<Answer> {
    let target = Target {
        node: None,
        remote,
        is_remembered: false,
    };
    let mut hello = Connection::dial(Instant::now(), outsider, target, &[]);
    match exchange(&mut hello, remote, || true)? {
        // It may be a member that has stalled since the probe.
        Closed::Silent => Some(Answer::Silent),
        closed => closed.other_cluster().map(Answer::Earlier),
    }
}
