//! An uninitialised node, so that constructors can build in place.

use clocks::{Duration, Instant, Jitter, Latest, TimerTable};
use heapless::Vec;
use quorum::{Joint, MemberSet, NodeId};

use super::{Election, Limits, Membership, Node, PendingWrite, Role, Sending};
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
    removal_entry: EntryId::ZERO,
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
        role: Role::Follower(None),
        leader: None,
        clock_check: Latest::default(),
        is_quiet: false,
        membership: NO_CONFIGURATION,
        incoming: None,
        non_members: Vec::new(),
        reads: Reads::new(),
        events: Events::default(),
        fault: None,
        pre_vote_attempt: 0,
        dirty_since: None,
        election: Election::new(Jitter::new(0), now),
        sending: Sending::default(),
        write: PendingWrite::default(),
        limits: Limits::default(),
        slots: Vec::new(),
    }
}
