//! The slots of all owners, and the queries that span them: conflicts, validation and execution
//! order.
//!
//! Each owner has a ring of `W` slots. A member takes part in the `W` instances after the last one
//! that it has executed. An executed instance stays until its slot is reused, to answer members
//! that are behind.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. A *slot* holds
//! this member's state for one instance. A *rival* of a proposal is a conflicting instance that
//! neither depends on it nor is among its dependencies.

use quorum::{Member, MemberSet};

use super::command::{Access, Command};
use super::instance::{Instance, Vector, members};
use super::slot::{Phase, Slot};
use super::state::State;
use super::wire::Verdict;

/// The slots of one owner. The masks have a bit for each slot.
#[derive(Clone, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Ring<C, const N: usize, const W: usize> {
    pub(super) slots: [Slot<C, N>; W],
    /// The highest instance in the window that is known to exist, or else the last executed one.
    pub(super) highest_known: u64,
    /// The slots that the next write has to store.
    pub(super) changed: u64,
    /// The slots in the outstanding write.
    pub(super) writing: u64,
    /// For each slot, a bit for each member that is to be sent the slot's message.
    recipients: [u8; W],
    /// The slots that have recipients.
    with_recipients: u64,
}

impl<C: Command, const N: usize, const W: usize> Ring<C, N, W> {
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "W is a small power of two")]
    pub(super) const fn index(number: u64) -> usize {
        number as usize % W
    }

    #[inline]
    pub(super) const fn bit(number: u64) -> u64 {
        1 << Self::index(number)
    }

    /// Of the slots in `mask`, the index of the one with the lowest instance number, if any.
    #[inline]
    pub(super) fn oldest(&self, mask: u64) -> Option<usize> {
        // The ring's oldest position is the one after `highest_known`. Negating its bit gives a
        // mask of that position and all higher ones. If none of them is in `mask`, wrap around.
        let before_wrap = mask & Self::bit(self.highest_known + 1).wrapping_neg();
        let first = if before_wrap == 0 { mask } else { before_wrap };
        (mask != 0).then(|| first.trailing_zeros() as usize)
    }

    #[inline]
    pub(super) const fn unwritten(&self) -> u64 {
        self.changed | self.writing
    }

    #[inline]
    pub(super) const fn has_recipients(&self) -> bool {
        self.with_recipients != 0
    }

    /// The slots that have recipients, and are durable.
    #[inline]
    pub(super) const fn sendable(&self) -> u64 {
        self.with_recipients & !self.unwritten()
    }

    #[inline]
    pub(super) fn recipients(&self, index: usize) -> u8 {
        self.recipients.get(index).copied().unwrap_or(0)
    }

    /// Sets the recipients of the slot at `index` to exactly `members`.
    #[inline]
    pub(super) fn set_recipients(&mut self, index: usize, members: u8) {
        if let Some(recipients) = self.recipients.get_mut(index) {
            *recipients = members;
            match members {
                0 => self.with_recipients &= !(1 << index),
                _ => self.with_recipients |= 1 << index,
            }
        }
    }

    #[inline]
    pub(super) fn add_recipients(&mut self, index: usize, members: u8) {
        self.set_recipients(index, self.recipients(index) | members);
    }

    /// Clears the slot at `index` and assigns it to instance `number`. A `number` of 0 leaves it
    /// unused.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn reset(&mut self, index: usize, number: u64) {
        if let Some(target) = self.slots.get_mut(index) {
            *target = Slot::empty(number);
            self.changed &= !(1 << index);
            self.writing &= !(1 << index);
            self.set_recipients(index, 0);
            self.highest_known = self.highest_known.max(number);
        }
    }
}

#[derive(Clone, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Window<C, const N: usize, const W: usize> {
    pub(super) rings: [Ring<C, N, W>; N],
}

impl<C: Command, const N: usize, const W: usize> Window<C, N, W> {
    pub(super) fn new() -> Self {
        let ring = |_| Ring {
            slots: core::array::from_fn(|_| Slot::empty(0)),
            highest_known: 0,
            changed: 0,
            writing: 0,
            recipients: [0; W],
            with_recipients: 0,
        };
        let rings = core::array::from_fn(ring);
        Self { rings }
    }

    /// Whether `instance` is among the `W` instances of its owner that follow `executed`.
    #[inline]
    pub(super) fn is_in_window(executed: &Vector<N>, instance: Instance) -> bool {
        !executed.covers(instance) && instance.number <= executed.at(instance.owner) + W as u64
    }

    #[inline]
    pub(super) fn highest_known(&self) -> Vector<N> {
        Vector(self.rings.each_ref().map(|ring| ring.highest_known))
    }

    /// Notes that the instances covered by `existing` exist, except those beyond the window.
    pub(super) fn note_existing(&mut self, existing: &Vector<N>, executed: &Vector<N>) {
        for ((ring, existing), executed) in self.rings.iter_mut().zip(&existing.0).zip(&executed.0)
        {
            ring.highest_known = ring.highest_known.max((*existing).min(executed + W as u64));
        }
    }

    #[inline]
    pub(super) fn get(&self, Instance { owner, number }: Instance) -> Option<&Slot<C, N>> {
        let slots = &self.rings.get(owner.index())?.slots;
        let slot = slots.get(Ring::<C, N, W>::index(number))?;
        (slot.number == number).then_some(slot)
    }

    #[inline]
    pub(super) fn committed(&self, instance: Instance) -> Option<&Slot<C, N>> {
        let slot = self.get(instance)?;
        (slot.phase == Phase::Committed).then_some(slot)
    }

    /// The slot of `instance`, which replaces any older instance in its position. The caller has
    /// checked [`is_in_window`](Self::is_in_window).
    #[inline]
    pub(super) fn get_or_create(
        &mut self,
        Instance { owner, number }: Instance,
    ) -> Option<&mut Slot<C, N>> {
        let ring = self.rings.get_mut(owner.index())?;
        let index = Ring::<C, N, W>::index(number);
        if ring.slots.get(index)?.number != number {
            ring.reset(index, number);
        }
        ring.slots.get_mut(index)
    }

    /// The slots of `owner` with numbers above that in `covered`, the latest first.
    #[inline]
    pub(super) fn slots_after(
        &self,
        owner: Member,
        covered: &Vector<N>,
    ) -> impl Iterator<Item = &Slot<C, N>> {
        let highest_known = self
            .rings
            .get(owner.index())
            .map_or(0, |ring| ring.highest_known);
        let numbers = (covered.at(owner)..highest_known).rev();
        numbers.filter_map(move |previous| {
            let number = previous + 1;
            self.get(Instance { owner, number })
        })
    }

    /// The dependencies that this member gives a new command in `instance`.
    pub(super) fn conflicts<const K: usize>(
        &self,
        state: &State<C::Part, N, K>,
        instance: Instance,
        access: Access,
    ) -> Vector<N> {
        let mut deps = state.conflicts(access);
        deps.join(&state.noops);
        for owner in members(N).filter(|owner| *owner != instance.owner) {
            let mut slots = self.slots_after(owner, &state.executed);
            if let Some(slot) = slots.find(|slot| slot.conflicts_with(access)) {
                deps.set(owner, slot.number);
            }
        }
        deps.set(instance.owner, instance.number - 1);
        deps
    }

    /// Looks for rivals of the owner's proposal in `instance`, which must not be executed yet. A
    /// committed rival *refutes* the proposal: it cannot have been committed on the fast path.
    pub(super) fn validate<const K: usize>(
        &self,
        state: &State<C::Part, N, K>,
        instance: Instance,
    ) -> Verdict {
        let (mut is_refuted, mut rivals) = (false, MemberSet::EMPTY);
        if let Some(slot) = self.get(instance)
            && let Some(mut covered) = slot.proposed
        {
            // An executed instance cannot depend on this unexecuted one. So it is a committed rival
            // if it conflicts and is not among the proposed dependencies.
            is_refuted = !covered.includes(&state.conflicts(slot.access));
            covered.join(&state.executed);
            for owner in members(N).filter(|owner| *owner != instance.owner) {
                for other in self.slots_after(owner, &covered) {
                    if other.is_rival(instance, slot) {
                        is_refuted |= other.phase == Phase::Committed;
                        rivals.insert(owner);
                    }
                }
            }
        }
        Verdict { is_refuted, rivals }
    }

    /// The next instances to execute together, as the value that `executed` will have afterwards.
    /// They form a strongly connected component of the dependency graph that depends on no other.
    ///
    /// The *closure* of an instance is the instance with all its unexecuted transitive
    /// dependencies. The smallest closure is always such a component, so there is no need for
    /// Tarjan's algorithm and its stack.
    #[inline]
    pub(super) fn next_component(&self, executed: &Vector<N>) -> Option<Vector<N>> {
        let mut smallest = None;
        for owner in members(N) {
            if self.committed(executed.next(owner)).is_some()
                && let Some((size, end)) = self.closure(executed, owner)
            {
                if size == 1 {
                    return Some(end);
                }
                if smallest.is_none_or(|(smallest_size, _)| size < smallest_size) {
                    smallest = Some((size, end));
                }
            }
        }
        smallest.map(|(_, end)| end)
    }

    /// The closure of the next instance of `owner`: its size, and `executed` extended by it. `None`
    /// if one of its instances is not committed.
    #[inline]
    fn closure(&self, executed: &Vector<N>, owner: Member) -> Option<(usize, Vector<N>)> {
        let (mut visited, mut end, mut size) = (*executed, *executed, 0);
        let mut next = Some(owner);
        while let Some(owner) = next {
            let instance = visited.next(owner);
            end.join(&self.committed(instance)?.deps);
            visited.set(owner, instance.number);
            size += 1;
            next = members(N).find(|owner| visited.at(*owner) < end.at(*owner));
        }
        Some((size, visited))
    }
}
