//! Notices peers of release 4 or earlier, which have no sessions on a custom transport.
//!
//! Such a peer sends only bare frames and announcements, and the node drops those. Release 8 sends
//! them too while its hello is unanswered, but it keeps repeating that hello. So a peer is reported
//! only if it goes on without any session message.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorum::NodeId;

use super::wire::NODES_MAX;

/// The warning about such a peer. It names no sender, so that many senders cannot flood the log.
pub(super) const REFUSAL: &str = "a peer sends frames without a handshake, as releases up to 4 do, \
    and they are dropped; such a cluster upgrades with a full stop, or through release 8";

/// For each peer: when its first bare message since its last session message has arrived.
#[derive(Default)]
pub(super) struct Sessionless(BTreeMap<NodeId, Instant>);

impl Sessionless {
    /// Notes a bare message. Returns for how long the peer has sent only those.
    pub(super) fn note_bare(&mut self, now: Instant, from: NodeId) -> Duration {
        if self.0.len() >= NODES_MAX {
            self.0.clear();
        }
        now.saturating_duration_since(*self.0.entry(from).or_insert(now))
    }

    pub(super) fn note_session(&mut self, from: NodeId) {
        self.0.remove(&from);
    }
}

#[test]
fn only_bare_messages_without_a_session_message_between_them_add_up() {
    let (mut peers, start) = (Sessionless::default(), Instant::now());
    let at = |seconds| start + Duration::from_secs(seconds);
    let [old, current] = [1, 2].map(NodeId::new);
    for from in [old, current] {
        assert_eq!(peers.note_bare(at(0), from).as_secs(), 0);
    }
    peers.note_session(current);
    assert_eq!(peers.note_bare(at(9), old).as_secs(), 9);
    assert_eq!(peers.note_bare(at(9), current).as_secs(), 0);
}
