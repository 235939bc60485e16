//! The EPaxos node: proposals, execution and accessors.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. A *part* is an
//! independent piece of the replicated state, the unit of conflict. A *slot* holds this member's
//! state for one instance. The *window* has a *ring* (buffer) of `W` slots for each owner.

use core::hash::{Hash, Hasher};

use clocks::{Duration, Instant, Latest};
use quorum::Member;

use super::command::{Command, set_bits};
use super::commit::others;
use super::error::{InputError, ProposeError};
use super::frame::Peers;
use super::instance::{Instance, members};
use super::pace::{Backoff, Wait};
use super::slot::{Phase, Role, Step};
use super::state::State;
use super::storage::{Journal, Recovered};
use super::window::{Ring, Window};
use super::wire::{Header, Value, header, members_byte};

/// The settings of one member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// This member. The indexes of a group are `0..N`.
    pub me: Member,
    /// The same for all members, and different for each group. Frames and journals carry it.
    pub cluster: u32,
    /// The timer period. Allow for a few round trips, each including a write to storage. A request
    /// is repeated after one to two timeouts, and another member recovers the instance after three
    /// or more, or later while [round trips are slow](super#slow-members). Each member reports its
    /// progress to the others once per timeout.
    pub timeout: Duration,
}

/// The result of a command that this member proposed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome<C, O> {
    /// It was executed, with this output. Answer the client.
    Executed(O),
    /// A recovery replaced it by a no-op, so no member ever executes it. It can be proposed again.
    Dropped(C),
    /// This member caught up from a snapshot that covers the instance. The command was either
    /// executed or dropped, for good, but the snapshot does not show which.
    Unknown,
}

/// The committed value of an instance.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Decision<'a, C> {
    /// `None` for a no-op.
    pub command: Option<&'a C>,
    /// For each owner, the number up to which the command depends on its instances.
    pub dependencies: &'a [u64],
}

/// Event counters since this member started. They wrap around.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Counters {
    /// This member's commands that committed in one round trip.
    pub fast_commits: u32,
    /// Instances that this member committed on the slow path, as their owner or in a recovery.
    pub slow_commits: u32,
    /// Recoveries that this member began.
    pub recoveries: u32,
    /// Recoveries that had to validate the owner's proposal.
    pub validations: u32,
    /// Snapshots that this member merged into its state to catch up.
    pub merges: u32,
}

#[inline]
pub(super) const fn increment(counter: &mut u32) {
    *counter = counter.wrapping_add(1);
}

/// A command that this member has proposed since it started, and whose outcome has not been polled.
#[derive(Clone, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Pending<C, O> {
    number: u64,
    outcome: Option<Outcome<C, O>>,
}

/// One member of a group of `N`, which is 3, 5 or 7. The [module](super) has an example.
///
/// Each member can have `W` commands pending, a power of two up to 64. The state has `K` parts, at
/// most 63. All members must use the same `N`, `W` and `K`.
///
/// - *Inputs*: [`handle_frame`](Self::handle_frame),
///   [`handle_timeout`](Self::handle_timeout), [`handle_persisted`](Self::handle_persisted),
///   [`handle_persist_failed`](Self::handle_persist_failed),
///   [`handle_persist_abandoned`](Self::handle_persist_abandoned).
/// - *Requests*: [`propose`](Self::propose), [`recover`](Self::recover).
/// - *Outputs, returned once*: [`poll_frame`](Self::poll_frame),
///   [`poll_outcome`](Self::poll_outcome).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist),
///   [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`parts`](Self::parts), [`executed`](Self::executed),
///   [`decision`](Self::decision), [`counters`](Self::counters).
///
/// Committed commands are executed within the call that makes them ready. One message can make at
/// most `N · W` commands ready, and finding each of them visits at most `N² · W` slots.
#[doc(alias("EPaxos", "Replica"))]
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Egalitarian<C: Command, const N: usize, const W: usize, const K: usize> {
    pub(super) me: Member,
    pub(super) header: Header,
    pub(super) window: Window<C, N, W>,
    pub(super) state: State<C::Part, N, K>,
    pub(super) journal: Journal<N>,
    pub(super) peers: Peers<N>,
    /// This member's pending commands, indexed by instance number modulo `W`.
    pending: [Option<Pending<C, C::Output>>; W],
    /// A bit for each element of `pending` that has an outcome.
    has_outcome: u64,
    pub(super) timeout: Duration,
    /// `None` if the next deadline would overflow.
    pub(super) deadline: Option<Instant>,
    /// The latest clock reading, with detection of a clock that was set back.
    pub(super) clock: Latest,
    pub(super) backoff: Backoff,
    /// The timeouts since the last message about any instance at which this member was waiting for
    /// a reply, and [may have been cut off](Peers::may_be_cut_off).
    pub(super) unanswered_timeouts: u8,
    pub(super) counters: Counters,
}

impl<C: Command, const N: usize, const W: usize, const K: usize> Egalitarian<C, N, W, K> {
    /// Starts a member from what its journal holds. `seed` must differ at every start.
    ///
    /// # Errors
    ///
    /// [`InputError`]: a record was refused, the journal belongs to another member or cluster, or
    /// `config.me` is not below `N`.
    pub fn restore(
        config: Config,
        recovered: Recovered<C, N, W, K>,
        seed: u64,
        now: Instant,
    ) -> Result<Self, InputError> {
        recovered.check(&config)?;
        let timeout = config.timeout.max(Duration::from_micros(1));
        let mut node = Self {
            me: config.me,
            header: header::<N, W, K>(config.cluster),
            journal: Journal::new(seed),
            peers: Peers::new(config.me),
            window: recovered.window,
            state: recovered.state,
            pending: [const { None }; W],
            has_outcome: 0,
            timeout,
            deadline: now.checked_add(timeout),
            clock: Latest::new(now),
            backoff: Backoff::default(),
            unanswered_timeouts: 0,
            counters: Counters::default(),
        };
        node.execute();
        Ok(node)
    }

    /// Proposes a command. Unless this member restarts, [`poll_outcome`](Self::poll_outcome)
    /// reports the returned instance once. The commands of one member run in the order of proposal.
    ///
    /// # Errors
    ///
    /// [`ProposeError`], with the command.
    pub fn propose(&mut self, command: C) -> Result<Instance, ProposeError<C>> {
        let access = command.access();
        if !access.fits_in(K) {
            return Err(ProposeError::NoSuchPart(command));
        }
        let instance = self.window.highest_known().next(self.me);
        let index = Ring::<C, N, W>::index(instance.number);
        // The new instance reuses the slot of an earlier one. That one's commit must be sent first,
        // or the other members would need a snapshot.
        let ring = self.window.rings.get(self.me.index());
        let has_unsent_commit = ring.is_some_and(|ring| ring.recipients(index) != 0);
        let has_room =
            Window::<C, N, W>::is_in_window(&self.state.executed, instance) && !has_unsent_commit;
        let (true, Some(pending @ None)) = (has_room, self.pending.get_mut(index)) else {
            return Err(ProposeError::WindowFull(command));
        };
        let (number, outcome) = (instance.number, None);
        *pending = Some(Pending { number, outcome });
        let deps = self.window.conflicts(&self.state, instance, access);
        if let Some(slot) = self.window.get_or_create(instance) {
            let step = slot.propose(
                self.me,
                Value {
                    command: &command,
                    deps: &deps,
                },
            );
            self.apply_step(instance, step);
        }
        Ok(instance)
    }

    /// The next outcome of a command that this member has proposed since its start.
    #[inline]
    pub fn poll_outcome(&mut self) -> Option<(Instance, Outcome<C, C::Output>)> {
        let owner = self.me;
        let index = self
            .window
            .rings
            .get(owner.index())?
            .oldest(self.has_outcome)?;
        self.has_outcome &= !(1 << index);
        let Pending { number, outcome } = self.pending.get_mut(index)?.take()?;
        Some((Instance { owner, number }, outcome?))
    }

    /// Takes over an instance now, for example because its owner is known to be down. Timeouts do
    /// the same, so this is never necessary. The instance may end as a no-op.
    ///
    /// Returns `false`, and does nothing, if the instance is committed or outside the window.
    pub fn recover(&mut self, instance: Instance) -> bool {
        if Window::<C, N, W>::is_in_window(&self.state.executed, instance)
            && let Some(slot) = self.window.get_or_create(instance)
            && !matches!(slot.phase, Phase::Decided | Phase::Committed)
        {
            let step = slot.begin_recovery(self.me);
            increment(&mut self.counters.recoveries);
            self.apply_step(instance, step);
            return true;
        }
        false
    }

    /// The state after the commands that this member has executed. It may be stale, and a restart
    /// may set it back until the member has caught up. For a linearizable read, propose a command.
    #[inline]
    #[must_use]
    pub const fn parts(&self) -> &[C::Part; K] {
        &self.state.parts
    }

    /// For each owner, the number up to which [`parts`](Self::parts) contains its instances.
    #[inline]
    #[must_use]
    pub const fn executed(&self) -> &[u64; N] {
        &self.state.executed.0
    }

    /// The value of an instance, if this member knows that it is committed and still holds it. This
    /// is for inspection only: answer clients from outcomes, not from commits.
    #[must_use]
    pub fn decision(&self, instance: Instance) -> Option<Decision<'_, C>> {
        self.window.committed(instance).map(|slot| Decision {
            command: slot.command.as_ref().filter(|_| !slot.is_noop),
            dependencies: &slot.deps.0,
        })
    }

    /// The event counters since this member started.
    #[inline]
    #[must_use]
    pub const fn counters(&self) -> Counters {
        self.counters
    }

    /// Does what a slot's handler asked for: queues messages, schedules a write, or executes.
    pub(super) fn apply_step(&mut self, instance: Instance, step: Step) {
        let Some(ring) = self.window.rings.get_mut(instance.owner.index()) else {
            return;
        };
        let index = Ring::<C, N, W>::index(instance.number);
        match step {
            Step::Nothing => {}
            Step::Send(members) => ring.add_recipients(index, members_byte(members)),
            Step::Store(members) | Step::Validate(members) => {
                ring.changed |= 1 << index;
                ring.set_recipients(index, members_byte(members));
                if let Some(slot) = ring.slots.get_mut(index) {
                    slot.age = 0;
                }
                self.journal.note_change::<W>(instance);
            }
            Step::Commit(members) => {
                ring.set_recipients(index, members_byte(members));
                self.execute();
            }
        }
    }

    /// Executes every strongly connected component of the dependency graph that is ready. Within a
    /// component, instances run in the order of their numbers, and then of their owners.
    pub(super) fn execute(&mut self) {
        while let Some(end) = self.window.next_component(&self.state.executed) {
            while let Some(instance) = members(N)
                .map(|owner| self.state.executed.next(owner))
                .filter(|instance| end.covers(*instance))
                .min_by_key(|instance| instance.number)
            {
                self.execute_one(instance);
            }
        }
    }

    fn execute_one(&mut self, instance: Instance) {
        self.state.executed.set(instance.owner, instance.number);
        let Some(slot) = self.window.get(instance) else {
            return;
        };
        let output = match &slot.command {
            Some(command) if !slot.is_noop => {
                Some(self.state.apply(instance, command, slot.access))
            }
            _ => {
                self.state.noops.set(instance.owner, instance.number);
                None
            }
        };
        let index = Ring::<C, N, W>::index(instance.number);
        if instance.owner == self.me
            && let Some(Some(pending)) = self.pending.get_mut(index)
            && pending.number == instance.number
        {
            // Written in place, because moving an outcome copies as many bytes as a command takes.
            match (output, &slot.command) {
                (Some(output), _) => pending.outcome = Some(Outcome::Executed(output)),
                (None, Some(command)) => pending.outcome = Some(Outcome::Dropped(command.clone())),
                (None, None) => pending.outcome = Some(Outcome::Unknown),
            }
            self.has_outcome |= 1 << index;
        }
    }

    /// After a snapshot is merged: drops the instances that it covers, and executes what follows.
    pub(super) fn on_snapshot_merged(&mut self) {
        let executed = self.state.executed;
        self.window.note_existing(&executed, &executed);
        for (ring, executed) in self.window.rings.iter_mut().zip(executed.0) {
            for index in 0..W {
                if let Some(slot) = ring.slots.get(index)
                    && (1..=executed).contains(&slot.number)
                    && slot.phase != Phase::Committed
                {
                    ring.reset(index, 0);
                }
            }
        }
        for (index, pending) in self.pending.iter_mut().enumerate() {
            if let Some(pending) = pending
                && pending.number <= executed.at(self.me)
            {
                pending.outcome.get_or_insert(Outcome::Unknown);
                self.has_outcome |= 1 << index;
            }
        }
        self.execute();
    }

    /// Starts to time the proposals that are now durable, and turns durable fast-path decisions
    /// into commits. `stored` has a bit for each slot of this member's ring that has been written.
    pub(super) fn on_stored(&mut self, stored: u64) {
        let (owner, others) = (self.me, others::<N>(self.me));
        for index in set_bits(stored) {
            let ring = self.window.rings.get_mut(owner.index());
            let Some(slot) = ring.and_then(|ring| ring.slots.get_mut(index)) else {
                continue;
            };
            if let Role::PreAccepting { wait, .. } = &mut slot.role {
                *wait = Wait::Majority(self.clock.now());
            } else if slot.phase == Phase::Decided {
                slot.phase = Phase::Committed;
                let number = slot.number;
                increment(&mut self.counters.fast_commits);
                self.apply_step(Instance { owner, number }, Step::Commit(others));
            }
        }
    }
}

/// For model checkers: the state of the protocol, without times, backoff, tickets and counters.
impl<C, const N: usize, const W: usize, const K: usize> Hash for Egalitarian<C, N, W, K>
where
    C: Command<Part: Hash, Output: Hash> + Hash,
{
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.me, &self.window, &self.state).hash(hasher);
        (&self.journal, &self.peers, &self.pending).hash(hasher);
        self.unanswered_timeouts.hash(hasher);
    }
}
