//! The state of one instance at one member, and the message that it has to send.
//!
//! Messages are not queued. The node only records which members are to be sent a message about a
//! slot, and builds the message from the slot once the slot is durable.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. A *rival* of a
//! proposal is a conflicting instance that neither depends on it nor is among its dependencies.

use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use quorum::{Member, MemberSet};

use super::command::{Access, Command};
use super::instance::{Ballot, Instance, Vector};
use super::pace::Wait;
use super::wire::{Kind, Message, Reader, Value, Verdict, require};

/// How far the instance has got at this member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Phase {
    Empty,
    PreAccepted,
    Accepted,
    /// The owner has a fast quorum. This is stored as a commit, but takes effect only once it is
    /// durable, because an owner that forgot it would let a recovery choose the no-op.
    Decided,
    Committed,
}

/// This member's role in the ballot that it has promised. It is not stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Role<const N: usize> {
    Idle,
    /// This and the next three: an acceptor whose message is the reply to that request.
    ReplyingToPreAccept,
    ReplyingToAccept,
    ReplyingToRecover,
    ReplyingToValidate,
    /// The owner, collecting replies to `PreAccept`. `union` joins the dependencies of all replies.
    PreAccepting {
        answered: MemberSet,
        agreed: MemberSet,
        union: Vector<N>,
        wait: Wait,
    },
    /// The coordinator of the slow path, collecting replies to `Accept`.
    Accepting {
        answered: MemberSet,
    },
    /// The coordinator of a recovery.
    Recovering(Recovery<N>),
}

impl<const N: usize> Role<N> {
    /// Whether this member waits for the replies to a request of its own.
    #[inline]
    pub(super) const fn is_coordinator(&self) -> bool {
        matches!(
            self,
            Self::PreAccepting { .. } | Self::Accepting { .. } | Self::Recovering(_)
        )
    }

    /// When the owner stops waiting for a fast quorum, if a majority has replied.
    #[inline]
    pub(super) const fn slow_path_at(&self) -> Option<Instant> {
        match self {
            Self::PreAccepting {
                wait: Wait::FastQuorum(deadline),
                ..
            } => Some(*deadline),
            _ => None,
        }
    }
}

/// What the coordinator of a recovery has learnt.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Recovery<const N: usize> {
    /// The members that have promised the recovery's ballot.
    pub(super) answered: MemberSet,
    /// The members that had agreed to the owner's proposal.
    pub(super) supporters: MemberSet,
    /// The latest vote: its ballot, and its dependencies unless it is for the no-op.
    pub(super) vote: Option<(Ballot, Option<Vector<N>>)>,
    /// The members that are asked to validate the proposal, that is, to look for rivals. Empty
    /// until validation starts.
    pub(super) validators: MemberSet,
    /// The validators that have found no rival.
    pub(super) found_no_rival: MemberSet,
}

/// What the node must do after a slot has handled an event.
#[must_use]
pub(super) enum Step {
    Nothing,
    /// Send the slot's message to these members.
    Send(MemberSet),
    /// The slot has changed: store it, and then send its message to these members.
    Store(MemberSet),
    /// As `Store`, and this member validates the proposal too.
    Validate(MemberSet),
    /// The slot is committed: execute it, and send the commit to these members.
    Commit(MemberSet),
}

/// This member's state for one instance.
#[derive(Clone, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Slot<C, const N: usize> {
    /// The number of the instance, or 0 if the slot is unused.
    pub(super) number: u64,
    pub(super) promised: Ballot,
    /// The ballot of the accepted value. Using `promised` for this is the bug of `[Sutra20]`.
    pub(super) voted: Ballot,
    pub(super) phase: Phase,
    /// Whether the accepted or committed value is the no-op, rather than `command` with `deps`.
    pub(super) is_noop: bool,
    /// The owner's command, once known. There is only one for each instance.
    pub(super) command: Option<C>,
    /// The parts of the replicated state that `command` reads and writes.
    pub(super) access: Access,
    pub(super) deps: Vector<N>,
    /// The dependencies that the owner proposed, once known.
    pub(super) proposed: Option<Vector<N>>,
    pub(super) role: Role<N>,
    /// Timeouts since the latest change became durable.
    pub(super) age: u16,
}

impl<C: Command, const N: usize> Slot<C, N> {
    pub(super) const LEN_MAX: usize = 12 + 2 * Vector::<N>::LEN_MAX + C::LEN_MAX;

    pub(super) const fn empty(number: u64) -> Self {
        Self {
            number,
            promised: Ballot::INITIAL,
            voted: Ballot::INITIAL,
            phase: Phase::Empty,
            is_noop: false,
            command: None,
            access: Access::NONE,
            deps: Vector::ZERO,
            proposed: None,
            role: Role::Idle,
            age: 0,
        }
    }

    /// Records the command of `value`, and returns its dependencies.
    #[inline]
    pub(super) fn record_command<'a>(&mut self, value: &Value<'a, C, N>) -> &'a Vector<N> {
        // There is only one command for each instance.
        if self.command.is_none() {
            self.access = value.command.access();
            self.command = Some(value.command.clone());
        }
        value.deps
    }

    /// Sets the value to the command with these dependencies, or to the no-op.
    #[inline]
    pub(super) fn set_value(&mut self, phase: Phase, deps: Option<&Vector<N>>) {
        self.phase = phase;
        self.is_noop = deps.is_none();
        self.deps = *deps.unwrap_or(&Vector::ZERO);
    }

    /// The dependencies of the value, unless that is the no-op.
    #[inline]
    pub(super) fn deps(&self) -> Option<&Vector<N>> {
        (!self.is_noop).then_some(&self.deps)
    }

    /// Whether a new command with `access` must depend on this instance.
    ///
    /// A no-op conflicts with everything. Other members may still hold the command that the no-op
    /// replaced, and their recoveries assume that this member took that command into account.
    #[inline]
    pub(super) const fn conflicts_with(&self, access: Access) -> bool {
        self.is_noop || self.access.conflicts_with(access)
    }

    /// Whether this member pre-accepted the owner's proposal unchanged, and so may be part of a
    /// fast quorum.
    #[inline]
    pub(super) fn is_supporter(&self) -> bool {
        // Compare the numbers one by one: `==` on the arrays would compare byte by byte on a
        // microcontroller.
        let is_unchanged = |proposed: &Vector<N>| proposed.0.iter().eq(&self.deps.0);
        self.phase == Phase::PreAccepted && self.proposed.as_ref().is_some_and(is_unchanged)
    }

    /// The message about this slot for `to`, if there is one. `validate` looks for rivals, and is
    /// called only for a reply to `Validate`.
    #[inline]
    pub(super) fn message(
        &self,
        owner: Member,
        to: Member,
        validate: impl FnOnce(Instance) -> Verdict,
    ) -> Option<Message<'_, C, N>> {
        let (number, mut ballot) = (self.number, self.promised);
        let instance = Instance { owner, number };
        let (kind, deps) = match &self.role {
            Role::Idle if self.phase == Phase::Committed => {
                ballot = Ballot::INITIAL;
                (Kind::Commit, self.deps())
            }
            Role::Idle => return None,
            Role::ReplyingToPreAccept if self.is_supporter() => (Kind::Agreed, None),
            Role::ReplyingToPreAccept => (Kind::Amended(&self.deps), None),
            Role::ReplyingToAccept => (Kind::Accepted, None),
            Role::ReplyingToRecover => self.recover_reply(),
            Role::ReplyingToValidate => (Kind::Validated(validate(instance)), None),
            Role::PreAccepting { .. } => (Kind::PreAccept, self.proposed.as_ref()),
            Role::Accepting { .. } => (Kind::Accept, self.deps()),
            Role::Recovering(recovery) if recovery.validators.contains(to) => {
                (Kind::Validate, self.proposed.as_ref())
            }
            Role::Recovering(_) => (Kind::Recover, None),
        };
        let value = self.command.as_ref().zip(deps);
        Some(Message {
            kind,
            instance,
            ballot,
            value: value.map(|(command, deps)| Value { command, deps }),
        })
    }

    /// The answer to `Recover`, with the dependencies of its value.
    pub(super) fn recover_reply(&self) -> (Kind<'_, N>, Option<&Vector<N>>) {
        if self.phase == Phase::Accepted {
            return (Kind::Voted(self.voted), self.deps());
        }
        (Kind::Promised, self.is_supporter().then_some(&self.deps))
    }

    /// Encodes the durable part of the slot.
    #[inline]
    pub(super) fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let phase = match self.phase {
            Phase::Empty => 0,
            Phase::PreAccepted => 1,
            Phase::Accepted => 2,
            Phase::Decided | Phase::Committed => 3,
        };
        let (has_proposed, has_command) = (self.proposed.is_some(), self.command.is_some());
        let flags = [
            phase,
            self.is_noop.into(),
            has_proposed.into(),
            has_command.into(),
        ];
        let rest = self.voted.0.put(self.promised.0.put(buffer)?)?;
        let mut rest = self.deps.put(flags.put(rest)?)?;
        if let Some(proposed) = &self.proposed {
            rest = proposed.put(rest)?;
        }
        match &self.command {
            Some(command) => command.put(rest),
            None => Ok(rest),
        }
    }

    /// Decodes what [`put`](Self::put) writes.
    pub(super) fn read(number: u64, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut slot = Self::empty(number);
        (slot.promised, slot.voted) = (reader.ballot::<N>()?, reader.ballot::<N>()?);
        slot.phase = match reader.read::<u8>()? {
            0 => Phase::Empty,
            1 => Phase::PreAccepted,
            2 => Phase::Accepted,
            3 => Phase::Committed,
            _ => return Err(DecodeError::NotCanonical),
        };
        slot.is_noop = reader.flag()?;
        let (has_proposed, has_command) = (reader.flag()?, reader.flag()?);
        slot.deps = reader.read()?;
        if has_proposed {
            slot.proposed = Some(reader.read()?);
        }
        if has_command {
            slot.access = slot.command.insert(reader.read()?).access();
        }
        let is_consistent = match slot.phase {
            Phase::Empty => !slot.is_noop,
            Phase::PreAccepted => !slot.is_noop && has_proposed,
            Phase::Accepted | Phase::Decided | Phase::Committed => slot.is_noop || has_command,
        };
        require(is_consistent && (has_command || !has_proposed) && slot.voted <= slot.promised)?;
        Ok(slot)
    }
}
