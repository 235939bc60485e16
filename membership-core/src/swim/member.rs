//! The table of the other members, in the order of their names.

use core::mem;

use heapless::Vec;

use super::standing::Standing;
use crate::Instant;

/// What this member knows of another one.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Member<I, T> {
    pub(super) name: I,
    pub(super) standing: Standing,
    pub(super) note: T,
    /// Since when it is suspected or gone.
    pub(super) since: Instant,
    /// How many frames still have to tell of it.
    pub(super) tell: u8,
    /// The round in which it was asked last.
    pub(super) round: bool,
    /// Whether this member has suspected it itself, since it last objected.
    pub(super) is_accused: bool,
    /// Whether the application takes it for present.
    pub(super) is_told: bool,
    /// Whether the application does not know its note yet.
    pub(super) has_news: bool,
    /// Whether the application has named it in `join`.
    pub(super) is_seed: bool,
}

impl<I: Copy, T> Member<I, T> {
    /// Its name.
    #[inline]
    #[must_use]
    pub const fn name(&self) -> I {
        self.name
    }

    /// What it has published last.
    #[inline]
    #[must_use]
    pub const fn note(&self) -> &T {
        &self.note
    }

    #[inline]
    fn is(&self, wanted: Wanted) -> bool {
        match wanted {
            Wanted::Present => self.standing.is_here(),
            Wanted::Unasked(round) => self.round != round && self.standing.is_here(),
            Wanted::Gone => !self.standing.is_here() && (self.is_seed || !self.standing.has_left()),
        }
    }

    /// Whether somebody got no answer from it. It may still object, and counts as present until then.
    #[inline]
    #[must_use]
    pub const fn is_suspected(&self) -> bool {
        self.standing.suspects() > 0
    }
}

/// The others.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Table<I, const N: usize, T> {
    pub(super) members: Vec<Member<I, T>, N>,
    /// How many of them there is something to tell about.
    pub(super) to_tell: usize,
    pub(super) present: usize,
}

impl<I: Copy + Ord, const N: usize, T> Table<I, N, T> {
    pub(super) const fn new() -> Self {
        Self {
            members: Vec::new(),
            to_tell: 0,
            present: 0,
        }
    }

    /// Where it is, or would be.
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

    /// Who gives way to a newcomer: the one that has been gone for longest, if the application knows.
    /// Seed nodes go last, because they may be the only way back to the others.
    fn dispensable(&self) -> Option<I> {
        let mut longest: Option<&Member<I, T>> = None;
        for member in &self.members {
            let is_gone = !member.standing.is_here() && !member.is_told;
            if is_gone
                && longest.is_none_or(|it| (member.is_seed, member.since) < (it.is_seed, it.since))
            {
                longest = Some(member);
            }
        }
        Some(longest?.name)
    }

    pub(super) fn has_room(&self) -> bool {
        !self.members.is_full() || self.dispensable().is_some()
    }

    /// Takes a newcomer in, of whom there is nothing to tell, if there is room. Says where it is.
    pub(super) fn insert(&mut self, newcomer: Member<I, T>) -> Option<usize> {
        if self.members.is_full() {
            self.remove(self.dispensable()?);
        }
        let (Ok(place) | Err(place)) = self.find(newcomer.name);
        // `Vec::insert` would panic if there were no such place.
        self.members.push(newcomer).ok()?;
        let behind = self.members.get_mut(place..);
        if let Some((last, after)) = behind.and_then(<[_]>::split_last_mut) {
            after.iter_mut().for_each(|other| mem::swap(other, last));
        }
        Some(place)
    }

    fn remove(&mut self, name: I) {
        let Some(mut moved) = self.members.pop() else {
            return;
        };
        for place in self.members.iter_mut().rev() {
            if moved.name == name {
                break;
            }
            mem::swap(place, &mut moved);
        }
        self.to_tell = self.to_tell.saturating_sub(usize::from(moved.tell > 0));
    }

    /// The place after this one, and the first one after the last.
    #[inline]
    pub(super) fn after(&self, place: usize) -> usize {
        let next = place.saturating_add(1);
        if next < self.members.len() { next } else { 0 }
    }

    /// The place of the first one from `place` on, and around the end, that is wanted.
    pub(super) fn next(&self, mut place: usize, wanted: Wanted, except: &[I]) -> Option<usize> {
        for _ in &self.members {
            let member = self.members.get(place);
            if member.is_some_and(|it| it.is(wanted) && !except.contains(&it.name)) {
                return Some(place);
            }
            place = self.after(place);
        }
        None
    }
}

/// Who is looked for.
#[derive(Clone, Copy)]
pub(super) enum Wanted {
    /// Present.
    Present,
    /// Present, and not asked in this round.
    Unasked(bool),
    /// Failed, or a seed node that has left.
    Gone,
}
