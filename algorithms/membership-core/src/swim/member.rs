//! A SWIM member's table of the other members, sorted by name.
//!
//! A member is *live* if it is alive or suspected, and *gone* if it has failed or left. Gone
//! members stay in the table until their slot is needed. `I` is a member's name, and `T` its
//! *note*, the metadata that it publishes.

use core::mem;

use heapless::Vec;

use super::standing::Standing;
use crate::Instant;

/// The local view of another member: its name, its note and its status.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Member<I, T> {
    pub(super) name: I,
    /// Its status: incarnation and state.
    pub(super) standing: Standing,
    pub(super) note: T,
    /// When it became suspected or gone.
    pub(super) since: Instant,
    /// How many more frames must gossip its status.
    pub(super) transmissions_left: u8,
    /// The value of `Swim::round` when it was last probed. If the two differ, it has not been
    /// probed in the current round.
    pub(super) round: bool,
    /// Whether a local probe has already raised a suspicion against its current incarnation.
    pub(super) is_suspected_locally: bool,
    /// Whether it was last reported to the application as live.
    pub(super) is_reported_live: bool,
    /// Whether its note has changed since it was last reported.
    pub(super) has_new_note: bool,
    /// Whether it is a seed node, which the application has named in `join`.
    pub(super) is_seed: bool,
}

impl<I: Copy, T> Member<I, T> {
    /// The member's name.
    #[inline]
    #[must_use]
    pub const fn name(&self) -> I {
        self.name
    }

    /// The note that the member published last.
    #[inline]
    #[must_use]
    pub const fn note(&self) -> &T {
        &self.note
    }

    #[inline]
    fn matches(&self, wanted: Wanted) -> bool {
        match wanted {
            Wanted::Live => self.standing.is_live(),
            Wanted::Unprobed(round) => self.round != round && self.standing.is_live(),
            Wanted::MayReturn => {
                !self.standing.is_live() && (self.is_seed || !self.standing.has_left())
            }
        }
    }

    /// Whether a probe of the member failed. It can still refute that, and counts as live
    /// meanwhile.
    #[inline]
    #[must_use]
    pub const fn is_suspected(&self) -> bool {
        self.standing.suspects() > 0
    }
}

/// The other members, both live and gone (failed or left), sorted by name.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Table<I, const N: usize, T> {
    pub(super) members: Vec<Member<I, T>, N>,
    /// The number of members with an update to gossip.
    pub(super) pending_updates: usize,
    /// The number of live members, including suspects.
    pub(super) live_count: usize,
}

impl<I: Copy + Ord, const N: usize, T> Table<I, N, T> {
    pub(super) const fn new() -> Self {
        Self {
            members: Vec::new(),
            pending_updates: 0,
            live_count: 0,
        }
    }

    /// Searches by name. Returns the member's index, or else the index at which it would be
    /// inserted.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(super) fn find(&self, name: I) -> Result<usize, usize> {
        self.members
            .binary_search_by(|member| member.name.cmp(&name))
    }

    #[inline]
    pub(super) fn get(&self, name: I) -> Option<&Member<I, T>> {
        self.members.get(self.find(name).ok()?)
    }

    /// The member to evict: the one that has been gone longest, among those already reported as
    /// gone. Seed nodes go last, because they may be the only way back to the others.
    fn eviction_candidate(&self) -> Option<I> {
        let mut longest: Option<&Member<I, T>> = None;
        for member in &self.members {
            // A gone member stays until the application was told, or that event would be lost.
            let is_evictable = !member.standing.is_live() && !member.is_reported_live;
            if is_evictable
                && longest
                    .is_none_or(|best| (member.is_seed, member.since) < (best.is_seed, best.since))
            {
                longest = Some(member);
            }
        }
        Some(longest?.name)
    }

    pub(super) fn has_room(&self) -> bool {
        !self.members.is_full() || self.eviction_candidate().is_some()
    }

    /// Inserts a member that has no update to gossip, if there is room. Returns its index.
    pub(super) fn insert(&mut self, newcomer: Member<I, T>) -> Option<usize> {
        if self.members.is_full() {
            self.remove(self.eviction_candidate()?);
        }

        let (Ok(index) | Err(index)) = self.find(newcomer.name);
        // `Vec::insert` could panic on a bad index, so push the member and rotate it into position.
        self.members.push(newcomer).ok()?;
        let tail = self.members.get_mut(index..);
        if let Some((last, after)) = tail.and_then(<[_]>::split_last_mut) {
            // The first swap puts the newcomer at `index`. From then on `last` carries each
            // displaced member to the next position, and ends up holding the greatest.
            after.iter_mut().for_each(|other| mem::swap(other, last));
        }
        Some(index)
    }

    /// Removes a member, which must be in the table.
    fn remove(&mut self, name: I) {
        // `Vec::remove` could panic too, so pop the last member and shift the others down.
        // Going backwards, each swap puts `moved` one position lower, and picks up the member that
        // was there. That ends when `moved` is the member to remove.
        let Some(mut moved) = self.members.pop() else {
            return;
        };
        for slot in self.members.iter_mut().rev() {
            if moved.name == name {
                break;
            }
            mem::swap(slot, &mut moved);
        }
        // `moved` is now the removed member.
        self.pending_updates = self
            .pending_updates
            .saturating_sub(usize::from(moved.transmissions_left > 0));
    }

    /// The next index, wrapping around.
    #[inline]
    pub(super) fn after(&self, index: usize) -> usize {
        let next = index.saturating_add(1);
        if next < self.members.len() { next } else { 0 }
    }

    /// The index of the first wanted member that is not in `except`, searching from `index` on and
    /// wrapping around.
    pub(super) fn next(&self, mut index: usize, wanted: Wanted, except: &[I]) -> Option<usize> {
        for _ in &self.members {
            let member = self.members.get(index);
            if member.is_some_and(|member| member.matches(wanted) && !except.contains(&member.name))
            {
                return Some(index);
            }
            index = self.after(index);
        }
        None
    }
}

/// A filter for `Table::next`.
#[derive(Clone, Copy)]
pub(super) enum Wanted {
    /// Alive or suspected.
    Live,
    /// Live, and not yet probed in the round with this parity.
    Unprobed(bool),
    /// Gone, but worth contacting in case it is back: failed, or a seed node that has left. Other
    /// members that have left are gone too, but do not match.
    MayReturn,
}
