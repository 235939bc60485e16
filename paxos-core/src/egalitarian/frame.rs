//! Sending and receiving frames, and catching up.
//!
//! A frame is one network packet. It holds a status, a snapshot, or as many messages for one member
//! as fit. A *status* reports what its sender has executed, and the owners whose instances it has
//! made no progress in executing for a timeout. The receiver replies with the missing commits of
//! those owners, or with a snapshot if it no longer has them. A status asks nothing of a silent
//! peer, because its replies may never arrive, and would be sent again at every timeout. The peer
//! is asked when its next frame arrives, so one lost status delays a repair by up to a timeout.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. A *slot* holds
//! this member's state for one instance, and each owner has a *ring* (buffer) of `W` slots.

use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use quorum::{Member, MemberSet};

use super::Frame;
use super::command::{Command, set_bits};
use super::commit::others;
use super::error::InputError;
use super::instance::{Instance, Vector, members, quorum};
use super::node::{Egalitarian, increment};
use super::slot::{Phase, Slot, Step};
use super::state::State;
use super::window::{Ring, Window};
use super::wire::{
    Header, Kind, Message, Reader, SNAPSHOT, STATUS, Value, check_header, member_bit, members_byte,
};

/// Per-peer state that is not tied to an instance.
#[derive(Clone, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Peers<const N: usize> {
    needs_status: MemberSet,
    needs_snapshot: MemberSet,
    /// The peers that have sent no frame since the last timeout.
    silent_this_period: MemberSet,
    /// The peers that sent no frame in the whole previous period, and none since. The fast path
    /// does not wait for them.
    pub(super) silent: MemberSet,
    /// What this member had executed at the last timeout.
    executed: Vector<N>,
    /// The owners for which `executed` did not advance between the last two timeouts.
    stalled: MemberSet,
}

impl<const N: usize> Peers<N> {
    pub(super) const fn new(me: Member) -> Self {
        Self {
            needs_status: others::<N>(me),
            needs_snapshot: MemberSet::EMPTY,
            silent_this_period: MemberSet::EMPTY,
            silent: MemberSet::EMPTY,
            executed: Vector::ZERO,
            stalled: MemberSet::first(N),
        }
    }

    pub(super) fn on_timeout(&mut self, me: Member, executed: &Vector<N>) {
        let is_stalled = |owner: &Member| self.executed.at(*owner) == executed.at(*owner);
        self.stalled = members(N).filter(is_stalled).collect();
        self.executed = *executed;
        (self.silent, self.silent_this_period) = (self.silent_this_period, others::<N>(me));
        self.needs_status = others::<N>(me);
    }

    /// Records a frame from `sender`. If that ends a silence, it is asked for what is missing here.
    fn on_frame(&mut self, sender: MemberSet) {
        self.needs_status = self.needs_status | (self.silent & sender);
        self.silent_this_period = self.silent_this_period - sender;
        self.silent = self.silent - sender;
    }

    /// The owners whose missing commits a status asks of `peer`.
    fn wanted_from(&self, peer: Member) -> MemberSet {
        if self.silent.contains(peer) {
            MemberSet::EMPTY
        } else {
            self.stalled
        }
    }

    /// Whether anything was executed between the last two timeouts.
    pub(super) const fn has_progressed(&self) -> bool {
        self.stalled.len() < N
    }

    /// Whether the members that are not silent, this one included, are a majority.
    pub(super) const fn hears_majority(&self) -> bool {
        self.silent.len() + quorum(N) <= N
    }

    /// Whether missing replies from `awaited` suggest that this member is cut off. They do not if
    /// it hears a majority and waits only for silent members, as a recovery with a rival does.
    pub(super) fn may_be_cut_off(&self, awaited: MemberSet) -> bool {
        !awaited.is_subset(self.silent) || !self.hears_majority()
    }
}

impl<C: Command, const N: usize, const W: usize, const K: usize> Egalitarian<C, N, W, K> {
    /// The minimum buffer length for frames. It holds a snapshot of the whole state.
    pub const FRAME_BYTES_MIN: usize = {
        let (snapshot, message) = (State::<C::Part, N, K>::LEN_MAX, Message::<C, N>::LEN_MAX);
        Header::LEN_MAX
            + 1
            + if snapshot > message {
                snapshot
            } else {
                message
            }
    };

    /// Handles a received frame. A late or duplicate one is harmless and returns `Ok`.
    ///
    /// # Errors
    ///
    /// [`InputError`] if the frame is dropped. The node's state is unchanged, so log it and
    /// continue.
    pub fn handle_frame(
        &mut self,
        now: Instant,
        from: Member,
        frame: &[u8],
    ) -> Result<(), InputError> {
        if from.index() >= N {
            return Err(InputError::NonMember);
        }
        let mut reader = Reader(frame);
        check_header(reader.read()?, self.header)?;
        match reader.0 {
            _ if from == self.me => return Err(InputError::OtherMember),
            [STATUS, rest @ ..] => self.on_status(from, Reader(rest))?,
            [SNAPSHOT, rest @ ..] => self.on_snapshot(Reader(rest))?,
            _ => self.on_messages(now, from, reader)?,
        }
        self.peers.on_frame(MemberSet::single(from));
        self.read_clock(now);
        Ok(())
    }

    #[inline]
    fn on_messages(
        &mut self,
        now: Instant,
        from: Member,
        mut reader: Reader<'_>,
    ) -> Result<(), InputError> {
        let mut is_rest_validated = false;
        loop {
            let (mut deps, mut command) = (Vector::ZERO, None);
            let message = Message::read(&mut reader, from, &mut deps, &mut command)?;
            // A frame is applied entirely or not at all, so validate the rest before any change.
            let mut rest = reader;
            while !is_rest_validated && !rest.0.is_empty() {
                Message::<C, N>::read(&mut rest, from, &mut Vector([0; N]), &mut None)?;
            }
            is_rest_validated = true;
            self.unanswered_timeouts = 0;
            self.read_clock(now);
            self.on_message(from, message);
            if reader.0.is_empty() {
                return Ok(());
            }
        }
    }

    #[inline]
    fn on_message(&mut self, from: Member, message: Message<'_, C, N>) {
        let (me, sender) = (self.me, MemberSet::single(from));
        let (kind, instance, ballot) = (&message.kind, message.instance, message.ballot);
        if self.window.committed(instance).is_some() {
            if kind.is_request() {
                self.apply_step(instance, Step::Send(sender));
            }
            return;
        }
        // Ignore instances outside the window. In particular, a member that has executed and
        // dropped an instance must not answer as if it had never seen it.
        if !Window::<C, N, W>::is_in_window(&self.state.executed, instance) {
            return;
        }
        if let (Kind::PreAccept, Some(value)) = (kind, &message.value) {
            return self.on_pre_accept(sender, instance, value);
        }
        let Some(slot) = self.window.get_or_create(instance) else {
            return;
        };
        let (silent, now) = (self.peers.silent, self.clock.now());
        let request_age = slot.role.is_coordinator().then_some(slot.age);
        let step = match (kind, message.value) {
            (Kind::Commit, value) => slot.on_commit(value),
            // A fast-path decision is being written. The commit is broadcast once it is durable.
            _ if slot.phase == Phase::Decided => Step::Nothing,
            (Kind::Agreed, _) => slot.on_pre_accepted(me, from, None, silent, now),
            (Kind::Amended(deps), _) => slot.on_pre_accepted(me, from, Some(deps), silent, now),
            (Kind::Accept, value) => slot.on_accept(sender, ballot, value),
            (Kind::Recover, _) => slot.on_recover(sender, ballot),
            _ if ballot != slot.promised => Step::Nothing,
            (Kind::Accepted, _) => slot.on_accepted(me, from),
            (Kind::Promised | Kind::Voted(_), value) => {
                slot.on_promised((me, instance.owner), from, kind, value)
            }
            (Kind::Validate, Some(value)) => slot.on_validate(sender, value),
            (Kind::Validated(verdict), _) => slot.on_validated(me, from, *verdict),
            (Kind::PreAccept, _) | (Kind::Validate, None) => Step::Nothing,
        };
        if let Some(age) = request_age
            && !matches!(step, Step::Nothing | Step::Send(_))
        {
            self.backoff.on_ended(age);
            if !kind.is_request() && !matches!(kind, Kind::Commit) {
                self.backoff.on_answered(age);
            }
        }
        let must_validate = matches!(step, Step::Validate(_));
        if matches!((kind, &step), (Kind::Accepted, Step::Commit(_))) {
            increment(&mut self.counters.slow_commits);
        }
        self.apply_step(instance, step);
        if must_validate {
            increment(&mut self.counters.validations);
            self.validate_locally(instance);
        }
    }

    /// Handles `PreAccept`, whose reply needs the conflicts in other slots. No check for `Decided`
    /// is needed: only an owner's slot has that phase, and the owner is the sender.
    #[inline]
    fn on_pre_accept(&mut self, owner: MemberSet, instance: Instance, value: &Value<'_, C, N>) {
        let mut conflicts = (self.window).conflicts(&self.state, instance, value.command.access());
        if let Some(slot) = self.window.get_or_create(instance) {
            let step = slot.on_pre_accept(owner, value, &mut conflicts);
            self.apply_step(instance, step);
        }
    }

    /// Checks this member's own slots for conflicts that rule out a fast-path commit of `instance`.
    /// Passes the verdict to the recovery that this member coordinates, if any.
    pub(super) fn validate_locally(&mut self, instance: Instance) {
        let verdict = self.window.validate(&self.state, instance);
        if let Some(slot) = self.window.get_or_create(instance) {
            let step = slot.on_validated(self.me, self.me, verdict);
            self.apply_step(instance, step);
        }
    }

    /// Handles a peer's status, and queues the commits or the snapshot that the peer needs.
    fn on_status(&mut self, from: Member, mut reader: Reader<'_>) -> Result<(), DecodeError> {
        let (stalled, executed) = (reader.members::<N>()?, reader.read::<Vector<N>>()?);
        let known = Vector::from_bytes(reader.0)?;
        self.window.note_existing(&known, &self.state.executed);
        for owner in stalled {
            // Check every missing instance, not just the first: merging a snapshot can leave gaps
            // between the commits that are held. A ring holds `W` commits, so the search ends after
            // at most `W + 1` steps.
            let mut missing =
                (executed.at(owner)..self.state.executed.at(owner)).map(|previous| previous + 1);
            let is_forgotten = |number| self.window.committed(Instance { owner, number }).is_none();
            if missing.any(is_forgotten) {
                self.peers.needs_snapshot.insert(from);
            }
        }
        // Along with a snapshot, send all later commits, so that the peer can continue from it.
        let needs_snapshot = self.peers.needs_snapshot.contains(from);
        for (owner, ring) in members(N).zip(&mut self.window.rings) {
            let mut first = executed.at(owner);
            if needs_snapshot {
                first = first.max(self.state.executed.at(owner));
            } else if !stalled.contains(owner) {
                continue;
            }
            let is_missing =
                |slot: &Slot<C, N>| slot.phase == Phase::Committed && slot.number > first;
            for index in 0..W {
                if ring.slots.get(index).is_some_and(is_missing) {
                    ring.add_recipients(index, member_bit(from));
                }
            }
        }
        Ok(())
    }

    fn on_snapshot(&mut self, mut reader: Reader<'_>) -> Result<(), DecodeError> {
        // Decode once without merging, so that a malformed snapshot changes nothing.
        let (mut rest, before) = (reader, self.state.executed);
        State::<C::Part, N, K>::read(&mut rest, None)?;
        // Fails if there are trailing bytes.
        <[u8; 0]>::from_bytes(rest.0)?;
        State::read(&mut reader, Some(&mut self.state))?;
        if self.state.executed != before {
            increment(&mut self.counters.merges);
            self.on_snapshot_merged();
        }
        Ok(())
    }

    /// Writes the next frame into `buffer`. A longer buffer batches more messages into one frame. A
    /// message is offered only after the write that it depends on is durable.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`] if `buffer` is shorter than [`FRAME_BYTES_MIN`](Self::FRAME_BYTES_MIN).
    #[inline]
    pub fn poll_frame<'a>(
        &mut self,
        buffer: &'a mut [u8],
    ) -> Result<Option<Frame<'a>>, BufferTooSmall> {
        if buffer.len() < Self::FRAME_BYTES_MIN {
            return Err(BufferTooSmall);
        }
        let waiting = self.peers.needs_snapshot | self.peers.needs_status;
        let mut waiting = members_byte(waiting);
        for ring in self
            .window
            .rings
            .iter()
            .filter(|ring| ring.has_recipients())
        {
            for index in set_bits(ring.sendable()) {
                waiting |= ring.recipients(index);
            }
        }
        // `waiting` has a bit for each member with something to receive. Pick the lowest.
        let (1.., Some(to)) = (waiting, Member::new(waiting.trailing_zeros() as usize)) else {
            return Ok(None);
        };
        let unused = self.put_frame(to, self.header.put(buffer)?)?;
        let bytes = buffer.get(..buffer.len().saturating_sub(unused));
        Ok(bytes.map(|bytes| Frame { to, bytes }))
    }

    /// Encodes the body of the next frame for `to`, and returns the unused length of `body`.
    fn put_frame(&mut self, to: Member, body: &mut [u8]) -> Result<usize, BufferTooSmall> {
        let bit = member_bit(to);
        if members_byte(self.peers.needs_snapshot) & bit != 0 {
            self.peers.needs_snapshot.remove(to);
            return Ok(self.state.put(SNAPSHOT.put(body)?)?.len());
        }
        if members_byte(self.peers.needs_status) & bit != 0 {
            self.peers.needs_status.remove(to);
            let rest = [STATUS, members_byte(self.peers.wanted_from(to))].put(body)?;
            let rest = self.state.executed.put(rest)?;
            return Ok(self.window.highest_known().put(rest)?.len());
        }
        let (size, mut unused) = (body.len(), body.len());
        for owner in members(N) {
            let mut mask = self
                .window
                .rings
                .get(owner.index())
                .map_or(0, Ring::sendable);
            while mask != 0
                && let Some(ring) = self.window.rings.get(owner.index())
                && let Some(index) = ring.oldest(mask)
            {
                mask &= !(1 << index);
                let recipients = ring.recipients(index);
                if recipients & bit == 0 {
                    continue;
                }
                let validate = |instance| self.window.validate(&self.state, instance);
                if let Some(slot) = ring.slots.get(index)
                    && let Some(message) = slot.message(owner, to, validate)
                {
                    let rest = body.get_mut(size.saturating_sub(unused)..);
                    match message.put(rest.unwrap_or_default()) {
                        Ok(rest) => unused = rest.len(),
                        Err(_) if unused < size => return Ok(unused),
                        Err(error) => return Err(error),
                    }
                }
                if let Some(ring) = self.window.rings.get_mut(owner.index()) {
                    ring.set_recipients(index, recipients & !bit);
                }
            }
        }
        Ok(unused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_silent_members_of_five_leave_a_majority() {
        let mut peers = Peers::<5>::new(Member::FIRST);
        for silent in 0..5 {
            peers.silent = MemberSet::first(silent);
            assert_eq!(peers.hears_majority(), silent <= 2);
        }
    }

    #[test]
    fn progress_of_one_owner_counts_for_one_timeout() {
        let mut peers = Peers::<5>::new(Member::FIRST);
        for has_progressed in [true, false] {
            peers.on_timeout(Member::FIRST, &Vector([0, 0, 1, 0, 0]));
            assert_eq!(peers.has_progressed(), has_progressed);
        }
    }
}
