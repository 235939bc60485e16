//! An uninitialised node, so that constructors can build in place.

use clocks::{Duration, Instant, Jitter, Latest, TimerTable};
use heapless::Vec;
use quorum::{Joint, MemberSet, NodeId};

use super::{Current, Hint, Node, Role};
use crate::config::Config;
use crate::durable::Vault;
use crate::event::Events;
use crate::read::Reads;
use crate::slot::Slot;
use crate::types::{EntryId, GroupId, HardState, Identity, Incarnation, LogIndex, Snapshot};
use crate::window::Window;

pub(super) const NO_CONFIGURATION: Current = Current {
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
    let nobody = Identity::new(NodeId::new(0), Incarnation::new(0));
    let now = Instant::ZERO;
    Node {
        config: Config::usual(nobody.node),
        vault: Vault::restored(nobody, GroupId::default(), 0, HardState::default()),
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
        setback: Latest::default(),
        sticky_until_before: now,
        election_base: now,
        election_timeout: Duration::ZERO,
        dirty_since: None,
        is_dirty_untimed: false,
        is_quiet: false,
        is_stalled: false,
        current: NO_CONFIGURATION,
        attempt: 0,
        incoming: None,
        guests: Vec::new(),
        append_due: MemberSet::EMPTY,
        ask_due: MemberSet::EMPTY,
        reply_due: MemberSet::EMPTY,
        cursor: 0,
        nothing_to_send: Hint(false),
        reads: Reads::new(),
        events: Events::default(),
        fault: None,
        entry_bytes_max: 0,
        uncommitted_bytes_max: 0,
        greets: false,
        slots: Vec::new(),
    }
}
