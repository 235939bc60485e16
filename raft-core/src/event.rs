//! Notifications for the application.
//!
//! At most one event of each kind is pending, so nothing can overflow and a driver need not fetch
//! them. A new event is merged with an unfetched one of the same kind: the newest values win,
//! counts add up, and the lowest lost index is kept.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *witness* is a voter
//! that stores no payloads, and a *full member* stores them. A node gets a new *incarnation*
//! whenever it starts with empty storage.

use quorum::NodeId;

use crate::compiled;
use crate::error::Fault;
use crate::slices::move_to_end;
use crate::types::{LogIndex, Role, Term};

/// A notification from [`poll_event`](crate::Raft::poll_event).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Event {
    /// This node changed its role.
    RoleChanged {
        /// The new role.
        role: Role,
        /// The term of the change.
        term: Term,
    },
    /// The known leader changed.
    LeaderChanged {
        /// The new leader, if one is known.
        leader: Option<NodeId>,
        /// The term of the change.
        term: Term,
    },
    /// A configuration took effect, or was reverted because its entry was overwritten.
    ConfigurationChanged {
        /// The index of the active configuration's entry.
        index: LogIndex,
    },
    /// The outcome of some proposals can no longer be learned from this node.
    ///
    /// This node's entries were replaced by another leader's or by a snapshot, or the node left the
    /// group before they committed. This affects proposals at index `from` or later, made in terms
    /// before `below`. They may still commit if a later leader has them. A proposal has failed only
    /// once another entry is committed at its index.
    #[doc(alias = "OutcomeUnknown")]
    Lost {
        /// The index of the first affected entry.
        #[doc(alias = "from_index")]
        from: LogIndex,
        /// A term, not an index: only proposals from earlier terms are affected. It is the term of
        /// the leader that replaced the entries or, if this node left the group, the term after its
        /// own.
        #[doc(alias = "before_term")]
        below: Term,
    },
    /// Messages were dropped.
    Dropped {
        /// The sender of the latest one.
        from: NodeId,
        /// Why the latest one was dropped.
        reason: DropReason,
        /// How many since this event was last fetched.
        count: u32,
    },
    /// The leader's entries did not fit in the log window. Compact it up to the applied index.
    WindowFull,
    /// An election was due, but the window has no room for a leader's first entry: compact it.
    NoRoomToCampaign,
    /// An election was due, but the term cannot grow any more.
    TermsExhausted,
    /// A write exceeded the persist timeout. The node does not lead or campaign until it completes.
    DiskStalled,
    /// The driver reported that a write failed. Nothing is acknowledged until one succeeds.
    PersistFailed,
    /// A snapshot cannot be sent, because a chunk's header and configuration fill the whole frame.
    SnapshotFrameTooSmall,
    /// The transfer target did not take over in time. This leader accepts proposals again.
    TransferFailed {
        /// The target of the transfer.
        to: NodeId,
    },
    /// A member reported that this node was removed. It does not campaign unless it is added again.
    Removed,
    /// The node entered or left quiescence: see [`quiet_after`](crate::ConfigBuilder::quiet_after).
    #[doc(alias = "quiescence")]
    QuietChanged {
        /// Whether it is quiescent now.
        is_quiet: bool,
    },
    /// The node has stopped permanently.
    Faulted(Fault),
}

/// Why a message was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum DropReason {
    /// It belongs to another group.
    WrongGroup,
    /// Its sender has this node's own id.
    #[doc(alias = "SenderIsSelf")]
    OwnName,
    /// The message is a reply from a non-member, or from another incarnation of a member.
    #[doc(alias("non-member", "UnknownSender"))]
    Stranger,
    /// Its term is implausibly far ahead.
    TermTooHigh,
    /// Another node claims to lead in this term too.
    SecondLeader,
    /// It would overwrite a committed entry.
    ConflictBelowCommit,
    /// It refers to entries or heartbeat rounds that do not exist.
    BeyondLog,
    /// It contains an invalid entry, term, configuration or snapshot.
    Malformed,
    /// A configuration in it has more members than this node can hold.
    TooManyMembers,
    /// This build lacks the feature `witnesses`, which a configuration in the message needs.
    #[doc(alias = "WitnessesUnsupported")]
    WitnessesLeftOut,
    /// It is meant for a full member, but this incarnation is a witness. The node was added with
    /// the wrong role: remove it, and add a new incarnation.
    IsWitness,
    /// It is meant for a witness, but this incarnation is a full member. The node was added with
    /// the wrong role: remove it, and add a new incarnation.
    IsNoWitness,
}

const KINDS: usize = 15;

/// The kind of an [`Event`], without its fields.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Kind {
    RoleChanged,
    LeaderChanged,
    ConfigurationChanged,
    Lost,
    Dropped,
    WindowFull,
    NoRoomToCampaign,
    TermsExhausted,
    DiskStalled,
    PersistFailed,
    SnapshotFrameTooSmall,
    TransferFailed,
    Removed,
    QuietChanged,
    Faulted,
}

/// The unfetched events, at most one per kind.
///
/// The events' fields are stored side by side, because every element of a list of `Event` would be
/// as large as the largest variant. Unused fields hold their default.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Events {
    /// The pending kinds, oldest first.
    pending: heapless::Vec<Kind, KINDS, u8>,
    role: Option<Role>,
    role_term: Term,
    leader: Option<NodeId>,
    leader_term: Term,
    configuration: LogIndex,
    lost_from: Option<LogIndex>,
    lost_below: Term,
    dropped: Option<(NodeId, DropReason)>,
    dropped_count: u32,
    transfer_to: Option<NodeId>,
    is_quiet: bool,
    fault: Option<Fault>,
}

impl Events {
    pub(crate) fn push(&mut self, event: Event) {
        if !compiled::EVENTS {
            return;
        }
        let kind = self.merge(event);
        if !self.pending.contains(&kind) {
            // Cannot fail: the list has room for every kind.
            let _ = self.pending.push(kind);
        }
    }

    /// Merges the event's fields with those of a pending event of the same kind.
    fn merge(&mut self, event: Event) -> Kind {
        match event {
            Event::RoleChanged { role, term } => {
                (self.role, self.role_term) = (Some(role), term);
                Kind::RoleChanged
            }
            Event::LeaderChanged { leader, term } => {
                (self.leader, self.leader_term) = (leader, term);
                Kind::LeaderChanged
            }
            Event::ConfigurationChanged { index } => {
                self.configuration = index;
                Kind::ConfigurationChanged
            }
            Event::Lost { from, below } => {
                let lowest = self.lost_from.map_or(from, |earlier| earlier.min(from));
                (self.lost_from, self.lost_below) = (Some(lowest), below);
                Kind::Lost
            }
            Event::Dropped {
                from,
                reason,
                count,
            } => {
                self.dropped = Some((from, reason));
                self.dropped_count = self.dropped_count.saturating_add(count);
                Kind::Dropped
            }
            Event::WindowFull => Kind::WindowFull,
            Event::NoRoomToCampaign => Kind::NoRoomToCampaign,
            Event::TermsExhausted => Kind::TermsExhausted,
            Event::DiskStalled => Kind::DiskStalled,
            Event::PersistFailed => Kind::PersistFailed,
            Event::SnapshotFrameTooSmall => Kind::SnapshotFrameTooSmall,
            Event::TransferFailed { to } => {
                self.transfer_to = Some(to);
                Kind::TransferFailed
            }
            Event::Removed => Kind::Removed,
            Event::QuietChanged { is_quiet } => {
                self.is_quiet = is_quiet;
                Kind::QuietChanged
            }
            Event::Faulted(fault) => {
                self.fault = Some(fault);
                Kind::Faulted
            }
        }
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Event> {
        if !compiled::EVENTS || self.pending.is_empty() {
            return None;
        }
        self.pop_oldest()
    }

    #[inline(never)]
    fn pop_oldest(&mut self) -> Option<Event> {
        use core::mem::take;
        move_to_end(&mut self.pending, 0);
        match self.pending.pop()? {
            Kind::RoleChanged => Some(Event::RoleChanged {
                role: self.role.take()?,
                term: take(&mut self.role_term),
            }),
            Kind::LeaderChanged => Some(Event::LeaderChanged {
                leader: self.leader.take(),
                term: take(&mut self.leader_term),
            }),
            Kind::ConfigurationChanged => Some(Event::ConfigurationChanged {
                index: take(&mut self.configuration),
            }),
            Kind::Lost => Some(Event::Lost {
                from: self.lost_from.take()?,
                below: take(&mut self.lost_below),
            }),
            Kind::Dropped => {
                let (from, reason) = self.dropped.take()?;
                let count = take(&mut self.dropped_count);
                Some(Event::Dropped {
                    from,
                    reason,
                    count,
                })
            }
            Kind::WindowFull => Some(Event::WindowFull),
            Kind::NoRoomToCampaign => Some(Event::NoRoomToCampaign),
            Kind::TermsExhausted => Some(Event::TermsExhausted),
            Kind::DiskStalled => Some(Event::DiskStalled),
            Kind::PersistFailed => Some(Event::PersistFailed),
            Kind::SnapshotFrameTooSmall => Some(Event::SnapshotFrameTooSmall),
            Kind::TransferFailed => Some(Event::TransferFailed {
                to: self.transfer_to.take()?,
            }),
            Kind::Removed => Some(Event::Removed),
            Kind::QuietChanged => Some(Event::QuietChanged {
                is_quiet: take(&mut self.is_quiet),
            }),
            Kind::Faulted => self.fault.take().map(Event::Faulted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERY_KIND: [Event; KINDS] = [
        Event::Faulted(Fault::WindowDamaged),
        Event::WindowFull,
        Event::NoRoomToCampaign,
        Event::LeaderChanged {
            leader: None,
            term: Term::new(1),
        },
        Event::RoleChanged {
            role: Role::Leader,
            term: Term::new(2),
        },
        Event::ConfigurationChanged {
            index: LogIndex::new(3),
        },
        Event::Lost {
            from: LogIndex::new(4),
            below: Term::new(5),
        },
        Event::Dropped {
            from: NodeId::new(6),
            reason: DropReason::Stranger,
            count: 7,
        },
        Event::TermsExhausted,
        Event::DiskStalled,
        Event::PersistFailed,
        Event::SnapshotFrameTooSmall,
        Event::TransferFailed { to: NodeId::new(8) },
        Event::Removed,
        Event::QuietChanged { is_quiet: true },
    ];

    #[test]
    fn every_kind_comes_out_as_it_went_in_and_in_order() {
        let mut events = Events::default();
        for event in EVERY_KIND {
            events.push(event);
        }
        for event in EVERY_KIND {
            assert_eq!(events.pop(), Some(event));
        }
        assert_eq!(events.pop(), None);
        assert_eq!(events, Events::default(), "nothing stays behind");
    }

    #[test]
    fn events_of_one_kind_are_merged() {
        let mut events = Events::default();
        let lost = |from, below| Event::Lost {
            from: LogIndex::new(from),
            below: Term::new(below),
        };
        let dropped = |from, reason, count| Event::Dropped {
            from: NodeId::new(from),
            reason,
            count,
        };
        events.push(lost(7, 2));
        events.push(dropped(1, DropReason::Malformed, u32::MAX - 1));
        events.push(lost(9, 3));
        events.push(dropped(2, DropReason::Stranger, 5));
        assert_eq!(events.pop(), Some(lost(7, 3)));
        assert_eq!(
            events.pop(),
            Some(dropped(2, DropReason::Stranger, u32::MAX))
        );
        assert_eq!(events.pop(), None);
    }
}
