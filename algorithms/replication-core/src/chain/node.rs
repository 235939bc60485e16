//! One member of a chain: it stores and forwards commands, serves reads, and follows view changes.
//!
//! The parent module explains the protocol. Commands travel from the *head* to each member's
//! *successor*, and the *tail* commits them. A *view* is the chain's membership, numbered by its
//! *epoch*. A new member is *joining* until it has caught up, and is then *confirmed*.

use core::mem;

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::health::{Health, Storage};
use super::lease::Leases;
use super::log::Log;
use super::progress::Progress;
use super::{
    Body, Change, Config, Message, ProposeError, ReadError, Record, RecoverError, Snapshot, Step,
    Ticket, Transmit, View, ViewError,
};
use crate::timer::Timer;

/// One member of a chain of up to `MEMBERS`. It holds up to `WINDOW` commands of type `C` that are
/// not yet compacted.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_view`](Self::handle_view),
///   [`handle_timeout`](Self::handle_timeout), [`handle_persisted`](Self::handle_persisted),
///   [`handle_installed`](Self::handle_installed).
/// - *Commands*: [`propose`](Self::propose), [`read`](Self::read), [`compact`](Self::compact).
/// - *Outputs, returned once*: [`poll_transmit`](Self::poll_transmit),
///   [`poll_committed`](Self::poll_committed), [`poll_change`](Self::poll_change),
///   [`poll_snapshot`](Self::poll_snapshot).
/// - *Outputs, repeated until handled*: [`poll_persist`](Self::poll_persist),
///   [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`view`](Self::view), [`health`](Self::health), [`snapshot`](Self::snapshot),
///   [`can_install`](Self::can_install).
///
/// After any call, at most `WINDOW` commands, one acknowledgement, and a ping and a pong to each
/// member are pending. The [module](super) shows the loop.
#[doc(alias("CRAQ", "chain replication"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Node<C, const MEMBERS: usize, const WINDOW: usize> {
    me: Member,
    view: View<MEMBERS>,
    /// Whether `view` is durable. Until then the member sends nothing and commits nothing.
    is_view_stored: bool,
    log: Log<C, WINDOW>,
    leases: Leases<MEMBERS>,
    /// The successor's progress, or `None` until it has sent a message in this view.
    successor: Option<Progress>,
    /// The index that this member must store to have caught up: the stored index in its
    /// predecessor's first pong of this view.
    catch_up_index: Option<u64>,
    /// Whether this member is joining and has reached `catch_up_index`, so that it may ask to be
    /// confirmed.
    has_caught_up: bool,
    /// The commit index last sent to the predecessor.
    acked: u64,
    /// Set at each heartbeat, so that `poll_change` returns at most one change for it.
    is_change_due: bool,
    /// Set at each heartbeat, so that `poll_snapshot` returns at most one member for it.
    is_snapshot_due: bool,
    storage: Storage,
    /// The tail commits nothing in a chain with fewer members than this.
    copies_min: usize,
    /// Fires four times per lease, and holds the latest reading of the clock.
    heartbeat: Timer,
}

impl<C: Clone, const MEMBERS: usize, const WINDOW: usize> Node<C, MEMBERS, WINDOW> {
    /// Bootstraps a member of the first view, which has not stored anything yet. Use it only at the
    /// first start, and [`join`](Self::join) after a loss of storage.
    ///
    /// The chain commits nothing while it has fewer than `copies_min` members, a joining one
    /// included. With 1, removals can leave a single member, whose disk then has the only copy of
    /// new commands. Pass the same number to all members.
    #[doc(alias("bootstrap", "min.insync.replicas"))]
    #[must_use]
    pub fn found(config: Config, copies_min: usize, view: View<MEMBERS>, now: Instant) -> Self {
        let mut node = Self::join(config, copies_min, now);
        node.enter_view(view);
        node
    }

    /// Creates a member with empty storage. It waits for a view in which it
    /// [was appended](Step::Append). `copies_min` is as for [`found`](Self::found).
    #[must_use]
    pub fn join(config: Config, copies_min: usize, now: Instant) -> Self {
        Self {
            me: config.me,
            view: View::UNKNOWN,
            is_view_stored: true,
            log: Log::new(0),
            leases: Leases::new(&config),
            successor: None,
            catch_up_index: None,
            has_caught_up: false,
            acked: 0,
            is_change_due: false,
            is_snapshot_due: false,
            storage: Storage::default(),
            copies_min,
            heartbeat: Timer::new(now, Duration::from_micros(config.lease.as_micros() / 4)),
        }
    }

    /// Creates a member after a restart. The application's state holds the commands up to
    /// `applied`, which is at least what was [compacted](Self::compact). Hand the stored records to
    /// [`recover`](Self::recover) next. `copies_min` is as for [`found`](Self::found).
    ///
    /// It forwards no command for one lease, because it has forgotten which leases it granted.
    #[must_use]
    pub fn restore(config: Config, copies_min: usize, applied: u64, now: Instant) -> Self {
        let mut node = Self::join(config, copies_min, now);
        node.log = Log::new(applied);
        node.leases.assume_granted(now);
        node
    }

    /// Replays a stored record. Pass all records in order, directly after
    /// [`restore`](Self::restore).
    ///
    /// # Errors
    ///
    /// [`RecoverError`].
    pub fn recover(
        &mut self,
        record: &Record<impl AsRef<[C]>, MEMBERS>,
    ) -> Result<(), RecoverError> {
        let commands = record.commands.as_ref();
        let last = record.after.saturating_add(commands.len() as u64);
        if record.view.check().is_err() || record.view.epoch() < self.view.epoch() {
            return Err(RecoverError::View);
        } else if record.after > self.log.last() {
            return Err(RecoverError::Gap);
        } else if last.saturating_sub(self.log.base) > WINDOW as u64 {
            return Err(RecoverError::Full);
        }

        self.log.truncate(record.after);
        for (before, command) in (record.after..last).zip(commands) {
            // Skip the commands that the application's state already includes.
            if before == self.log.last() {
                // There is room: that was checked above.
                let _ = self.log.push(command.clone());
            }
        }
        self.log.stored = self.log.last();
        self.enter_view(record.view.clone());
        self.is_view_stored = true;
        self.storage.is_view_recovered = true;
        Ok(())
    }

    /// Puts a command at the end of the log and returns its index.
    ///
    /// The command has taken effect when [`poll_committed`](Self::poll_committed) returns it. If
    /// this member leaves the chain before that, the outcome is unknown and another command may get
    /// the index. So recognise a command by its contents.
    ///
    /// # Errors
    ///
    /// [`ProposeError`].
    pub fn propose(&mut self, command: C) -> Result<u64, ProposeError<C>> {
        if self.view.head() != Some(self.me) || self.storage.is_lost {
            return Err(ProposeError::NotHead(command));
        }
        let index = self.log.push(command).map_err(ProposeError::Full)?;
        self.log.unsent = self.log.unsent.saturating_add(1);
        Ok(index)
    }

    /// Begins a linearizable read, and returns the index that the application must have applied
    /// before it answers.
    ///
    /// `concerns` says whether a command can change the answer, for example because it writes the
    /// same key. If none does, or if this is the tail, the index is committed already. Read `now`
    /// from the clock after the request has arrived.
    ///
    /// # Errors
    ///
    /// [`ReadError`].
    pub fn read(&self, now: Instant, concerns: impl Fn(&C) -> bool) -> Result<u64, ReadError> {
        if !self.view.is_confirmed(self.me) || self.storage.is_lost {
            return Err(ReadError::Outside);
        }

        // A tail may have lost commands that only it knew to be committed. Its predecessor has
        // them, so a member serves no reads until it has caught up.
        let is_complete = self.is_complete();
        // A clock that has gone back cannot show that a lease is still valid.
        let has_lease = now >= self.heartbeat.now() && self.leases.holds_all(now, self.others());
        if !(is_complete && has_lease && self.is_view_stored) {
            return Err(ReadError::NoLease);
        }

        // The tail may already have committed any command that is stored here, so the read waits
        // for the last one that concerns it.
        let Log {
            committed, stored, ..
        } = self.log;
        let dirty = (committed..stored).zip(self.log.after(committed));
        let last = dirty.filter(|(_, command)| concerns(command)).last();
        Ok(last.map_or(committed, |(before, _)| before + 1))
    }

    /// Reports that the application's state is durable up to `index`, so the window drops those
    /// commands. The oldest records can be deleted, up to the first one that holds a later command.
    /// Always keep the last record.
    pub fn compact(&mut self, index: u64) {
        let index = index.min(self.log.delivered);
        if index > self.log.base {
            self.log.compact_to(index);
            self.storage.on_compacted();
        }
    }

    /// Applies a view that the Raft group has committed. Views may be skipped, and old ones are
    /// ignored.
    ///
    /// # Errors
    ///
    /// [`ViewError::Forgotten`], or any other if the view is damaged.
    pub fn handle_view(&mut self, now: Instant, view: &View<MEMBERS>) -> Result<(), ViewError> {
        view.check()?;
        if view.epoch() <= self.view.epoch() {
            return Ok(());
        }
        if view.is_confirmed(self.me) && !self.has_copy() {
            return Err(ViewError::Forgotten);
        }

        if view.joining() == Some(self.me) {
            // This member may have been a head, with commands that the chain has replaced since.
            self.log.truncate(self.log.committed);
        }
        self.storage.is_lost = false;
        self.observe(now);
        self.enter_view(view.clone());
        Ok(())
    }

    /// Handles a message. Late or duplicate ones are harmless, and those of another epoch are
    /// ignored.
    pub fn handle_message(&mut self, now: Instant, from: Member, message: &Message<C>) {
        if message.epoch != self.view.epoch() || !self.others().contains(from) {
            return;
        }
        self.observe(now);

        // A confirmed member has every committed command, and every command that its successor has.
        // If the message shows more, this member has lost its storage.
        let is_successor = self.view.successor(self.me) == Some(from);
        let successor_stored = if is_successor { message.stored } else { 0 };
        let required = successor_stored.max(message.committed);
        self.storage.is_lost |= required > self.log.shared() && self.view.is_confirmed(self.me);
        if self.storage.is_lost {
            self.successor = None;
            return;
        }

        let is_pong = self
            .leases
            .on_message(self.heartbeat.now(), from, &message.body);
        // Commit only in a stored view, or a restart could carry the commit into the earlier view.
        if self.is_view_stored {
            self.log.commit(message.committed);
        }

        if is_successor {
            let progress = self.successor.get_or_insert_default();
            progress.on_stored(message.stored);
        } else if self.view.predecessor(self.me) == Some(from) {
            // Only a pong to this incarnation's ping is known to be recent, so only its stored
            // index can tell how far this member must catch up.
            let is_joining = self.view.joining() == Some(self.me) && !self.has_caught_up;
            if is_pong && (is_joining || !self.storage.is_verified) {
                self.catch_up_index = self.catch_up_index.or(Some(message.stored));
            }
            self.on_predecessor(&message.body);
            self.check_caught_up();
        }
        self.maybe_commit();
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.heartbeat.is_early(now, self.poll_timeout()) {
            return;
        }
        self.observe(now);
        if !self.heartbeat.has_reached(self.poll_timeout()) {
            return;
        }

        self.leases.expire(self.heartbeat.now());
        self.maybe_commit();
        if self.heartbeat.now() >= self.heartbeat.due {
            self.on_heartbeat();
        }
    }

    /// Reports that the record with this ticket is durable.
    pub fn handle_persisted(&mut self, ticket: Ticket) {
        self.storage.on_persisted();
        // A change of view may have replaced commands, so a record of an earlier epoch proves
        // nothing.
        if ticket.epoch == self.view.epoch() {
            self.is_view_stored = true;
            self.log.stored = self.log.stored.max(ticket.last.min(self.log.last()));
            self.check_caught_up();
            self.maybe_commit();
        }
    }

    /// Reports that the application has durably replaced its state by this snapshot, after
    /// [`can_install`](Self::can_install) allowed it. Call nothing else between the two.
    pub fn handle_installed(&mut self, snapshot: Snapshot) {
        if self.can_install(snapshot) {
            self.log.compact_to(snapshot.index);
            self.check_caught_up();
            self.storage.on_compacted();
        }
    }

    /// The next record to store. Keep one write in flight; commands that arrive meanwhile are
    /// batched into the next.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Record<&[C], MEMBERS>> {
        let after = self.log.stored;
        let commands = self.log.after(self.log.stored);
        (!self.is_view_stored || !commands.is_empty()).then(|| Record {
            view: self.view.clone(),
            after,
            commands,
        })
    }

    /// The next message to send. A member is silent until its view is stored.
    pub fn poll_transmit(&mut self) -> Option<Transmit<C>> {
        if !self.is_view_stored || self.storage.is_stalled() {
            return None;
        }

        // A pong tells a joining member how much it must store, so while one joins, the others send
        // pongs only if their copy is complete.
        let may_grant =
            self.is_complete() || self.view.joining().is_none_or(|joining| joining == self.me);
        let lease = self.leases.poll(self.heartbeat.now(), may_grant);
        let (to, body) = lease
            .or_else(|| self.next_entry())
            .or_else(|| self.next_ack())?;

        let message = Message {
            epoch: self.view.epoch(),
            stored: self.log.stored,
            committed: self.log.committed,
            body,
        };
        Some(Transmit { to, message })
    }

    /// The next command to apply, with its index. After a restart it resumes after `applied`.
    pub fn poll_committed(&mut self) -> Option<(u64, &C)> {
        let before = self.log.delivered;
        if before >= self.log.committed {
            return None;
        }
        self.log.delivered = before + 1;
        Some((before + 1, self.log.after(before).first()?))
    }

    /// A change to propose to the Raft group: the removal of a [failed](super#failures) member, or
    /// this member's confirmation. It is returned again after every heartbeat while the reason
    /// lasts.
    pub fn poll_change(&mut self) -> Option<Change> {
        if !self.is_view_stored || !mem::take(&mut self.is_change_due) {
            return None;
        }
        if self.has_caught_up {
            return Some(self.view.change(Step::Confirm));
        }

        let failed = if self.storage.has_failed() {
            MemberSet::single(self.me)
        } else {
            self.leases.suspects(self.heartbeat.now(), self.others())
        };
        let member = failed
            .iter()
            .find(|member| !self.view.is_only_copy(*member))?;
        Some(self.view.change(Step::Remove(member)))
    }

    /// Returns the successor if it lacks compacted commands. Send it the application's state and
    /// [`snapshot`](Self::snapshot), by any means. The member is returned again after every
    /// heartbeat until it has the snapshot, so ignore it while a transfer runs.
    pub fn poll_snapshot(&mut self) -> Option<Member> {
        let lags = mem::take(&mut self.is_snapshot_due) && self.successor?.stored < self.log.base;
        self.view.successor(self.me).filter(|_| lags)
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let heartbeat = (!self.others().is_empty()).then_some(self.heartbeat.due);
        let deadline = heartbeat.into_iter().chain(self.leases.timeout()).min()?;
        Some(self.heartbeat.timeout(deadline))
    }

    /// Whether this member can do its work, and if not, why. A stall is noticed only in a chain of
    /// two or more.
    #[must_use]
    pub fn health(&self) -> Health {
        if self.storage.is_lost {
            Health::StorageLost
        } else if self.storage.is_stalled() {
            Health::StorageStalled
        } else if (1..self.copies_min).contains(&self.view.members().len()) {
            Health::TooFewCopies
        } else {
            Health::Healthy
        }
    }

    /// The latest view that this member was given.
    #[must_use]
    pub fn view(&self) -> &View<MEMBERS> {
        &self.view
    }

    /// The snapshot metadata for the application's state, once that has applied everything from
    /// [`poll_committed`](Self::poll_committed).
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            epoch: self.view.epoch(),
            index: self.log.delivered,
        }
    }

    /// Whether the application may replace its state by this snapshot. It must be ahead of that
    /// state, and not of a later epoch than the stored view.
    #[must_use]
    pub fn can_install(&self, snapshot: Snapshot) -> bool {
        // With a snapshot of a later epoch, this member could vouch for commands of an old view
        // that the chain has replaced.
        self.is_view_stored
            && snapshot.epoch <= self.view.epoch()
            && snapshot.index > self.log.delivered
    }

    /// The other members; none if this one is not in the chain.
    #[inline(never)]
    fn others(&self) -> MemberSet {
        let mut members = self.view.member_set();
        if members.remove(self.me) {
            members
        } else {
            MemberSet::EMPTY
        }
    }

    /// Records that this member has caught up, once it has stored all commands up to
    /// `catch_up_index`.
    fn check_caught_up(&mut self) {
        if self
            .catch_up_index
            .take_if(|index| *index <= self.log.stored)
            .is_some()
        {
            self.has_caught_up = self.view.joining() == Some(self.me);
            self.storage.is_verified = true;
        }
    }

    /// Whether this member has caught up with a predecessor since it started, or is the head and so
    /// has none.
    fn is_complete(&self) -> bool {
        self.storage.is_verified || self.view.head() == Some(self.me)
    }

    /// Whether this member has the complete copy that a later view may count on. A joining member
    /// is confirmed at its own request, so a confirmation that it did not request was meant for
    /// storage that it has lost.
    fn has_copy(&self) -> bool {
        if self.view.joining() == Some(self.me) {
            self.has_caught_up || self.storage.is_view_recovered
        } else {
            self.view.is_confirmed(self.me) && !self.storage.is_lost
        }
    }

    /// Records a clock reading, and resets the leases if the clock has jumped.
    fn observe(&mut self, now: Instant) {
        let before = self.heartbeat.now();
        if self.heartbeat.observe(now) || self.leases.is_jump(before, now) {
            self.leases.on_jump(before, now);
        }
    }

    /// Switches to `view`, which is not stored yet, and resets the progress made in the previous
    /// view.
    fn enter_view(&mut self, view: View<MEMBERS>) {
        self.has_caught_up = false;
        self.storage.is_view_recovered = false;
        self.view = view;
        self.is_view_stored = false;
        self.successor = None;
        self.catch_up_index = None;
        self.acked = 0;
        self.heartbeat.due = self.heartbeat.now();
        self.leases.enter_view(self.heartbeat.now(), self.me);
    }

    /// Appends the predecessor's command if it is the next one in the log.
    fn on_predecessor(&mut self, body: &Body<C>) {
        if let Body::Entry(index, command) = body
            && Some(*index) == self.log.last().checked_add(1)
        {
            // If the window is full, the predecessor retransmits after a heartbeat.
            let is_full = self.log.push(command.clone()).is_err();
            self.storage.is_window_blocked = is_full && self.log.committed == self.log.last();
        }
    }

    /// Pings the other members, checks for a stall, and schedules retransmissions.
    fn on_heartbeat(&mut self) {
        self.heartbeat.restart();
        self.leases.mark_pings(self.others());
        // At `Instant::MAX`, every call is a heartbeat although no time passes.
        if self.heartbeat.due != Instant::MAX {
            let is_writing = !self.is_view_stored || self.log.stored < self.log.last();
            self.storage.on_heartbeat(is_writing);
            // A member that sends no pings can expect no pongs.
            if self.is_view_stored && !self.storage.is_stalled() {
                self.leases.on_heartbeat();
            }
        }
        self.is_change_due = true;
        self.is_snapshot_due = true;
        if let Some(progress) = &mut self.successor {
            progress.on_heartbeat();
        }
    }

    /// As the tail, commits all stored commands, unless a lease of an earlier view may be in use.
    fn maybe_commit(&mut self) {
        let is_tail =
            self.view.tail() == Some(self.me) && self.view.members().len() >= self.copies_min;
        if is_tail && self.is_view_stored && !self.leases.is_waiting() {
            self.log.commit(self.log.stored);
        }
    }

    /// The next stored command for the successor.
    fn next_entry(&mut self) -> Option<(Member, Body<C>)> {
        let to = self.view.successor(self.me)?;
        let progress = self.successor.as_mut().filter(|it| it.may_send())?;
        // A forwarded command could commit while the holder of an old lease still reads without it.
        // A successor that is behind the window needs a snapshot instead.
        if self.leases.is_waiting() || !(self.log.base..self.log.stored).contains(&progress.sent) {
            return None;
        }

        let (command, rest) = self.log.after(progress.sent).split_first()?;
        let command = command.clone();
        self.log.unsent = self.log.unsent.min(rest.len());
        progress.sent += 1;
        Some((to, Body::Entry(progress.sent, command)))
    }

    /// An acknowledgement for the predecessor, if the commit index has advanced.
    fn next_ack(&mut self) -> Option<(Member, Body<C>)> {
        let to = self.view.predecessor(self.me)?;
        let acked = mem::replace(&mut self.acked, self.log.committed);
        (acked < self.log.committed).then_some((to, Body::Ack))
    }
}
