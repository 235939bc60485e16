//! Registers that end, and leave nothing behind.
//!
//! # The problem
//!
//! Who has thousands of registers wants the memory back of those that are not needed any more. To write "no value" is not enough:
//! it takes the place of the value, and is to be kept like one. An acceptor that just forgets it has forgotten a promise too. A
//! late message can bring an old value back then, and so can a member that was away when the register was deleted.
//!
//! # The idea
//!
//! Deleting is two writes. The first, *deleted*, is repeated until **everybody** has accepted it in one ballot, not a quorum. The
//! second, *gone*, is made in the next ballot, which all have promised with the first, and says just that. Who holds it in the
//! ballot that it was made in may forget the register, whenever it likes and whatever the others do.
//!
//! In place of all that it forgets a member keeps one ballot: the *floor*, the latest that it had promised in any register that
//! it has forgotten. A register that is made (again) there begins with a promise of the floor.
//!
//! # Why it is safe
//!
//! To know nothing and to hold *gone* must come to the same for whoever asks. Let *deleted* be accepted by everybody in ballot
//! `b`, and *gone* be made in ballot `g`, the next one of the same member.
//!
//! 1. Whoever accepted in `b` holds nothing earlier any more, and accepts nothing between `b` and `g`. After a quorum alone,
//!    somebody else could still hold a value, and those who have forgotten would not contradict it.
//! 2. So below `g` there are only votes for *deleted*. An attempt after `g` that hears of votes below `g`, or of none, finds no
//!    value. If it hears of a vote above `g`, that one counts, with or without *gone*.
//! 3. An attempt before `g` comes to nothing: everybody has promised `g`, and the floor of those who have forgotten is not below
//!    it. So late messages of both phases are refused. That includes the ballot that was promised with the last vote, for the
//!    write in one round trip: the floor is not below that promise either.
//! 4. *Gone* that is found and proposed again in a later ballot says nothing: a value may have been accepted in between. It
//!    counts as *deleted* there.
//! 5. The floor is durable before the memory goes. After a crash between the two both are there, and the register is forgotten
//!    once more.
//! 6. Learners accept too, and so must have accepted: they may have begun changes of their own.
//! 7. What a learner has accepted is no reason for anybody to believe that there is a value. So one that the member that deleted
//!    the register did not know of brings nothing back.
//!
//! `[Rystsov18 §3.1]` gives each proposer an age instead, which acceptors keep, and which grows with each deletion. Ballots are
//! ordered already, so one that is higher than all that was forgotten does for all proposers.
//!
//! Who has a change under way when everybody accepts *deleted* has accepted it too. Its change can have been among those that led
//! there, and versions begin anew: so its outcome is unknown.

use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use quorum::System;

use super::node::{Phase, Register, Sent};
use super::turn::{Kind, State};
use crate::synod::{Learner, Memory, Vote};
use crate::{Ballot, Epoch};

/// All that a member remembers of the registers that it has forgotten in an epoch: one for all of them, the highest that
/// [`Memory::forget`] ever gave there.
///
/// Registers that go from epoch to epoch one by one need a floor for each epoch: a promise in a later one keeps a member out of
/// every earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Floor(Option<Ballot>);

impl<V> Memory<State<V>> {
    /// That of a member that does not know the register, which the others keep in `epoch`.
    ///
    /// `None` if the floor is that of a later epoch: with it the member could take no part.
    #[inline]
    #[must_use]
    pub fn above_in(epoch: Epoch, floor: Floor) -> Option<Self> {
        let is_later = floor.0.is_some_and(|floor| floor.epoch() > epoch);
        (!is_later).then_some(Self::new(floor.0, None))
    }

    /// As [`above_in`](Self::above_in), in the epoch of the floor or a later one.
    #[deprecated(
        since = "0.1.1",
        note = "use `above_in`, which refuses the floor of a later epoch"
    )]
    #[inline]
    #[must_use]
    pub const fn above(floor: Floor) -> Self {
        Self::new(floor.0, None)
    }

    /// The floor to remember in place of this memory, if the register was deleted everywhere or holds nothing here; `None` while
    /// it is needed. **First** make the higher of this floor and that of the member durable, and only then remove the memory from
    /// the medium.
    #[inline]
    #[must_use]
    pub fn forget(&self) -> Option<Floor> {
        let is_needed = self.vote().is_some_and(|vote| !is_gone(vote));
        (!is_needed).then_some(Floor(self.promised()))
    }
}

/// The ballot, or 8 zero bytes. The order of the bytes is that of the floors.
impl Canonical for Floor {
    const LEN_MAX: usize = Ballot::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.map_or(0, Ballot::word).put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        match u64::take(bytes)? {
            (0, rest) => Ok((Self(None), rest)),
            _ => Ballot::take(bytes).map(|(ballot, rest)| (Self(Some(ballot)), rest)),
        }
    }
}

/// Whether everybody had accepted the deletion before.
fn is_gone<V>(vote: &Vote<State<V>>) -> bool {
    vote.value.kind == Kind::Gone && vote.value.origin == vote.ballot
}

impl<V: Clone + Eq, P: System, A: System> Register<V, P, A> {
    /// Once everybody has accepted that the value was deleted, everybody is told so.
    pub(super) fn maybe_clear(&mut self, now: Instant) {
        let Phase::Wrote(learner) = &self.phase else {
            return;
        };
        let vote = learner.vote();
        if !vote.value.is_deleted() || !self.config.others().is_subset(learner.accepted()) {
            return;
        }
        self.pace.succeed();
        // Witnesses would keep their vote, and miss whoever has forgotten the value of it.
        if is_gone(vote) || !self.witnesses.is_empty() {
            return;
        }
        // All have promised the next ballot, unless this member has promised a later one meanwhile.
        let permit = learner.renew(self.config.me, self.config.rule.read());
        let promised = self.acceptor.memory().promised();
        let Some(permit) = permit.filter(|permit| promised == Some(permit.ballot())) else {
            return;
        };
        let origin = permit.ballot();
        let gone = State {
            origin,
            kind: Kind::Gone,
            ..vote.value.clone()
        };
        let vote = permit.replace(gone);
        self.proposer.observe(origin);
        let next = origin.next(self.config.me).unwrap_or(origin);
        // It has promised nothing later, and the ballot is new.
        let _ = self.acceptor.accept(vote.clone(), next);
        self.phase = Phase::Wrote(Learner::new(vote));
        self.unsent = self.config.others();
        self.pace.repeat(now, self.config.patience);
    }

    /// A deletion of this version may be the last that is ever heard of a change that is under way here.
    pub(super) fn note_deleted(&mut self, deleted: Option<u32>) {
        // Of the same version it may be that change itself.
        let is_after = |sent: &Sent| deleted >= Some(sent.version);
        if let Some(sent) = self.sent.as_mut().filter(|sent| is_after(sent)) {
            sent.version = 0;
        }
    }
}
