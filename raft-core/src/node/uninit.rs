//! An uninitialised node, so that constructors can build in place.

use clocks::{Duration, Instant, Jitter, Latest, TimerTable};
use heapless::Vec;
use quorum::{Joint, MemberSet, NodeId};

use super::{Hint, Membership, Node, Role};
use crate::config::Config;
use crate::durable::StorageState;
use crate::event::Events;
use crate::read::Reads;
use crate::slot::Slot;
use crate::types::{EntryId, GroupId, HardState, Identity, Incarnation, LogIndex, Snapshot};
use crate::window::Window;

pub(super) const NO_CONFIGURATION: Membership = Membership {
    index: LogIndex::ZERO,
    voters: Joint::simple(MemberSet::EMPTY),
    stickiness: Duration::ZERO,
    me: None,
    witnesses: MemberSet::EMPTY,
    was_voter: false,
    removed_below: EntryId::ZERO,
};

/// A placeholder node with no log window. Inlined so that the caller builds it in place; a call
/// would return it on the stack.
#[inline(always)]
pub(crate) fn vacant<const N: usize>() -> Node<Vec<Slot, N>> {
    let placeholder = Identity::new(NodeId::new(0), Incarnation::new(0));
    let now = Instant::ZERO;
    Node {
        config: Config::defaults(placeholder.node),
        storage: StorageState::restored(placeholder, GroupId::default(), 0, HardState::default()),
        window: Window::NONE,
        snapshot: Snapshot::default(),
        commit: LogIndex::ZERO,
        delivered: LogIndex::ZERO,
        now,
        timers: TimerTable::new(),
        jitter: Jitter::new(0),
        role: Role::Follower(None),
        leader: None,
        sticky_until: now,
        clock_check: Latest::default(),
        sticky_until_by_old_clock: now,
        election_base: now,
        election_timeout: Duration::ZERO,
        dirty_since: None,
        is_dirty_untimed: false,
        is_quiet: false,
        is_stalled: false,
        membership: NO_CONFIGURATION,
        attempt: 0,
        incoming: None,
        non_members: Vec::new(),
        append_due: MemberSet::EMPTY,
        vote_request_due: MemberSet::EMPTY,
        reply_due: MemberSet::EMPTY,
        cursor: 0,
        nothing_to_send: Hint(false),
        reads: Reads::new(),
        events: Events::default(),
        fault: None,
        entry_bytes_max: 0,
        uncommitted_bytes_max: 0,
        sends_handshakes: false,
        slots: Vec::new(),
    }
}
