//! The chain's membership, which a Raft group replicates.
//!
//! A [`View`] lists the members from the head to the tail, and its *epoch* grows with each change.
//! A new member is appended as the tail, and is *joining* until it has caught up and is
//! *confirmed*. At most one member joins at a time. The Raft group applies each committed
//! [`Change`] to its view, and the application passes the result to every chain member.

use core::fmt;

use heapless::Vec;
use quorum::{Member, MemberSet};

/// A membership operation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Step {
    /// Removes a member. The others keep their order.
    Remove(Member),
    /// Appends a member after the tail. It is joining until it is confirmed.
    Append(Member),
    /// The joining member has caught up. Only [`Node::poll_change`](super::Node::poll_change) may
    /// propose this step.
    Confirm,
}

/// A command for the Raft group. It applies only to the view that it was made for, so it may be
/// proposed any number of times.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Change {
    /// The epoch of the view that the change was made for.
    pub epoch: u64,
    /// The operation.
    pub step: Step,
}

/// Why a view or a change was rejected. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ViewError {
    /// The change was made for another view. Check the current one.
    Stale,
    /// The member is not in the chain, or its index is not below `MEMBERS`. For [`Step::Confirm`],
    /// no member is joining.
    #[doc(alias = "NonMember")]
    Stranger,
    /// The member is in the chain already.
    Twice,
    /// Another member is still joining. Try again when it is confirmed or removed.
    Joining,
    /// No confirmed member would be left, and so no complete copy.
    Last,
    /// The view counts on this member's copy, but the member has lost its storage. Remove it and
    /// append it again.
    Forgotten,
}

impl fmt::Display for ViewError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stale => "the change was made for another view of the chain",
            Self::Stranger => "the chain has no such member",
            Self::Twice => "this member is in the chain already",
            Self::Joining => "another member still joins the chain: try again later",
            Self::Last => "a chain needs one member with a complete copy",
            Self::Forgotten => "this member has lost its copy: remove it and append it again",
        })
    }
}

impl core::error::Error for ViewError {}

/// The members of a chain in their order, each with an index below `MEMBERS`. Every change begins a
/// new epoch.
///
/// [`apply`](Self::apply) is deterministic, so all members of a Raft group that apply the same log
/// hold the same view.
///
/// ```
/// use replication_core::Member;
/// use replication_core::chain::{Step, View, ViewError};
///
/// let [first, second] = [0, 1].map(|index| Member::new(index).unwrap());
/// let mut view = View::<4>::new(&[first, second])?;
/// let change = view.change(Step::Remove(first));
/// view.apply(change)?;
/// assert_eq!((view.epoch(), view.head()), (2, Some(second)));
/// assert_eq!(view.apply(change), Err(ViewError::Stale));
/// assert_eq!(view.apply(view.change(Step::Remove(second))), Err(ViewError::Last));
/// # Ok::<(), ViewError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct View<const MEMBERS: usize> {
    epoch: u64,
    members: Vec<Member, MEMBERS>,
    /// Whether the tail is not yet confirmed.
    is_joining: bool,
}

impl<const MEMBERS: usize> View<MEMBERS> {
    /// The placeholder of a member that has no view yet.
    pub(super) const UNKNOWN: Self = Self {
        epoch: 0,
        members: Vec::new(),
        is_joining: false,
    };

    /// The first view, of epoch 1, from the head to the tail.
    ///
    /// # Errors
    ///
    /// [`ViewError`]: there is no member, one is named twice, or one is not below `MEMBERS`.
    pub fn new(members: &[Member]) -> Result<Self, ViewError> {
        let view = Self {
            epoch: 1,
            members: Vec::from_slice(members).map_err(|_| ViewError::Stranger)?,
            is_joining: false,
        };
        view.check().map(|()| view)
    }

    /// Makes a change that applies `step` to this view only.
    #[must_use]
    pub fn change(&self, step: Step) -> Change {
        let epoch = self.epoch;
        Change { epoch, step }
    }

    /// Applies a change that the Raft group has committed.
    ///
    /// # Errors
    ///
    /// [`ViewError`]. Continue with the log's next command.
    pub fn apply(&mut self, change: Change) -> Result<(), ViewError> {
        // Work on a copy, so that a rejected change leaves the view as it was.
        let mut next = self.clone();
        let epoch = self.epoch.checked_add(1);
        next.epoch = epoch
            .filter(|_| change.epoch == self.epoch)
            .ok_or(ViewError::Stale)?;

        match change.step {
            Step::Remove(member) if self.members.contains(&member) => {
                next.members.retain(|other| *other != member);
                // Only the tail can be joining, so its removal ends the join.
                next.is_joining &= self.tail() != Some(member);
            }
            Step::Append(member) if self.members.contains(&member) => return Err(ViewError::Twice),
            Step::Append(_) if self.is_joining => return Err(ViewError::Joining),
            Step::Append(member) => {
                next.members.push(member).map_err(|_| ViewError::Stranger)?;
                next.is_joining = true;
            }
            Step::Confirm if self.is_joining => next.is_joining = false,
            Step::Remove(_) | Step::Confirm => return Err(ViewError::Stranger),
        }
        next.check().map(|()| *self = next)
    }

    /// The view's number, which grows with every change. It is 0 for a member that has no view yet.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// All members from the head to the tail, the joining one included.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The member that accepts commands: the primary.
    #[must_use]
    pub fn head(&self) -> Option<Member> {
        self.members.first().copied()
    }

    /// The member that commits.
    #[must_use]
    pub fn tail(&self) -> Option<Member> {
        self.members.last().copied()
    }

    /// The tail, while it is not confirmed.
    #[must_use]
    #[inline(never)]
    pub fn joining(&self) -> Option<Member> {
        self.tail().filter(|_| self.is_joining)
    }

    /// Whether `member` is in the chain and has a complete copy.
    #[must_use]
    #[inline(never)]
    pub fn is_confirmed(&self, member: Member) -> bool {
        self.members.contains(&member) && self.joining() != Some(member)
    }

    /// Whether `member` cannot be removed, because no other member is confirmed.
    pub(super) fn is_only_copy(&self, member: Member) -> bool {
        self.members.len() <= 1 + usize::from(self.is_joining) && self.head() == Some(member)
    }

    pub(super) fn member_set(&self) -> MemberSet {
        self.members.iter().copied().collect()
    }

    /// The member after `member`, towards the tail.
    #[inline(never)]
    pub(super) fn successor(&self, member: Member) -> Option<Member> {
        self.members
            .iter()
            .skip_while(|other| **other != member)
            .nth(1)
            .copied()
    }

    /// The member before `member`, towards the head.
    #[inline(never)]
    pub(super) fn predecessor(&self, member: Member) -> Option<Member> {
        let backwards = self.members.iter().rev();
        backwards
            .skip_while(|other| **other != member)
            .nth(1)
            .copied()
    }

    /// Validates a view, which may have been decoded from arbitrary bytes.
    pub(super) fn check(&self) -> Result<(), ViewError> {
        let set = self.member_set();
        if !set.is_subset(MemberSet::first(MEMBERS)) {
            Err(ViewError::Stranger)
        } else if set.len() < self.members.len() {
            Err(ViewError::Twice)
        } else if set.len() <= usize::from(self.is_joining) {
            Err(ViewError::Last)
        } else {
            Ok(())
        }
    }
}
