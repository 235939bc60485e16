//! The event loop that connects the node to its link, its timer and its callers.
//!
//! Each turn receives at most one message and sends at most one Raft frame. So neither direction
//! starves the other, and entries that wait for a slow link are batched into fuller frames. If
//! the storage blocks, a leader's write begins only after the turns that send its entries.
//!
//! A *board* is a microcontroller; it is *superseded* once another has joined under its id. The
//! link's *start number* rises at each restart (`starts.rs`). A *quiescent* group sends nothing.

mod incarnations;

use core::convert::Infallible;
use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;

use clocks::{Duration, Instant};
use links::sealed::{OVERHEAD_BYTES, Sealed};
use links::{Link, Timer};
use quorum::NodeId;
use raft_core::error::ChangeError::StickinessTooShort;

use super::calls::{Client, Kind, Maybe, Stage};
use super::freshness::Freshness;
use super::outbox::Outbox;
use super::repeats::{self, Peer};
use super::reports::Reports;
use super::staging::{Staged, Staging};
use super::state::{StateRef, is_too_large};
use super::versions::Versions;
use super::{CallError, Error, Event, Handle, Settings, StateMachine, Storage};
use super::{comparison, keys, membership};
use crate::node::earlier;
use crate::{Failure, Outcome, Output, Place, Why};

/// How many election timeouts a node waits before it raises its start number, when a peer remembers
/// a higher one from another board with its id. Meanwhile a peer can prove that this node's storage
/// is an older copy, or tell the other board that it was superseded.
const OUTNUMBERED_WAIT: u64 = 4;
/// How many election timeouts a quiescent leader waits between retries to a lagging member.
const REMINDER_PAUSE: u64 = 120;

/// A submitted call of a handle.
type Caller<'a, S> = Client<'a, <S as StateMachine>::Answer>;

/// The sans-IO node, with the runner's state, disk and clients.
pub(super) type SizedNode<'n, 'a, S, const FRAME: usize, const MEMBERS: usize> = crate::Node<
    StateRef<'a, S>,
    Staging<'a, S>,
    Caller<'a, S>,
    &'a mut [u8],
    Places<'n, Caller<'a, S>, MEMBERS>,
    MEMBERS,
    FRAME,
>;

/// Four client slots for each member. The node uses half of them for commands in the log, of which
/// each member has up to two in flight. The length is constant so that splitting the slots links no
/// panic code.
pub(super) struct Places<'n, C, const MEMBERS: usize>(&'n mut [[Place<C>; 4]; MEMBERS]);

impl<'n, C, const MEMBERS: usize> Places<'n, C, MEMBERS> {
    /// Not inlined, so that the slots take stack only during this call.
    #[inline(never)]
    pub(super) fn new_in(slot: &'n mut Option<[[Place<C>; 4]; MEMBERS]>) -> Self {
        Self(slot.insert(core::array::from_fn(|_| Default::default())))
    }
}

impl<C, const MEMBERS: usize> AsMut<[Place<C>]> for Places<'_, C, MEMBERS> {
    fn as_mut(&mut self) -> &mut [Place<C>] {
        self.0.as_flattened_mut()
    }
}

/// The node of one start, and the state of its event loop.
pub(super) struct Network<'n, 'a, S: StateMachine, T, const FRAME: usize, const MEMBERS: usize> {
    pub(super) node: &'n mut SizedNode<'n, 'a, S, FRAME, MEMBERS>,
    pub(super) handle: Handle<'a, S>,
    pub(super) timer: &'n mut T,
    pub(super) outbox: Outbox<'n>,
    pub(super) election_timeout: Duration,
    /// The leader in the previous turn.
    pub(super) leader: Option<NodeId>,
    /// The pause before a refused call is submitted again.
    pub(super) retry_interval: Duration,
    /// The end of the current pause.
    pub(super) retry_at: Option<Instant>,
    /// Until when this node may be superseded without knowing it: one election timeout after it
    /// first learned of a leader since its start.
    pub(super) may_be_superseded_until: Option<Instant>,
    /// When this quiescent leader next retries its lagging members.
    pub(super) remind_at: Option<Instant>,
}

impl<'a, S: StateMachine, T: Timer, const FRAME: usize, const MEMBERS: usize>
    Network<'_, 'a, S, T, FRAME, MEMBERS>
{
    /// Gives the node a message and the waiting calls, and fills the outbox.
    #[inline(never)]
    pub(super) fn turn(&mut self, message: Option<(NodeId, &[u8])>) -> Result<(), Failure<()>> {
        let node = &mut *self.node;
        let handle = self.handle;
        let timer = &*self.timer;
        let now = timer.now();
        let is_retry_due = self.retry_at.take_if(|at| *at <= now).is_some();
        let is_due = |stage| stage == Stage::Queued || stage == Stage::Refused && is_retry_due;
        let outbox = &mut self.outbox;

        if handle.shared.has_stopped_comparing.get() {
            node.stop_comparing();
        }
        if let Some((from, bytes)) = message {
            node.handle(now, from, bytes, &mut callback(handle, timer, outbox))?;
            if let Some(raft) = node.raft_mut()
                && membership::handle(raft, now, bytes)
            {
                node.note_lack_of_room();
            }
        }

        // A superseded incarnation hears the leader but accepts none of its entries. It learns that
        // it is superseded within a round trip, and must not forward commands until then.
        let may_be_superseded = node.raft().is_some_and(|raft| {
            let end = now.saturating_add(self.election_timeout);
            raft.leader().is_some()
                && now < *self.may_be_superseded_until.get_or_insert(end)
                && raft.last().term != raft.term()
        });
        for call in handle.calls {
            let stage = call.stage.get();
            let kind = call.kind.get();
            if let Kind::Membership(mut request) = kind {
                if !matches!(stage, Stage::Queued | Stage::Refused) {
                    continue;
                }
                if let Some(result) = request.result(node.raft()) {
                    let error =
                        result.map_or_else(|error| Maybe::Some(Err(error)), |()| Maybe::None);
                    call.settle(Stage::Done, error);
                    handle.shared.wake_callers();
                } else if is_due(stage) {
                    if request.attempt(node.raft_mut(), now, outbox) {
                        node.note_lack_of_room();
                    }
                    // No reply comes, so the attempt is repeated like a refused call.
                    call.stage.set(Stage::Refused);
                }
                call.kind.set(Kind::Membership(request));
            } else if is_due(stage) && may_be_superseded {
                call.stage.set(Stage::Refused);
            } else if is_due(stage)
                && let Some(client) = call.submit()
            {
                if kind.is_read() {
                    node.read(now, client, &mut callback(handle, timer, outbox));
                } else {
                    node.execute(now, client, &mut callback(handle, timer, outbox));
                }
            }
        }

        // It takes a read to learn that the state is current, so the runner issues one itself.
        let needs_read = cfg!(feature = "reads")
            && !handle.shared.is_current.get()
            && node.raft().is_some_and(|raft| raft.leader().is_some());
        let [.., call] = handle.calls;
        if needs_read
            && !may_be_superseded
            && self.retry_at.is_none()
            && call.stage.get() == Stage::Free
            && let Some(client) = call.submit()
        {
            // No caller waits for this read, so its outcome frees the slot.
            call.stage.set(Stage::Abandoned);
            node.read(now, client, &mut callback(handle, timer, outbox));
        }

        // The group's stickiness period is a lower bound on every member's election timeout, so a
        // leader raises it only if it caps the leader's heartbeat interval. Asking for zero is a
        // probe that always fails: if the leader may make a change, the error gives the shortest
        // period that would not cap the heartbeats.
        if let Some(raft) = node.raft_mut()
            && raft.stickiness() != self.election_timeout
            && let Err(StickinessTooShort { needed }) = raft.change_stickiness(Duration::ZERO)
            && !(needed..self.election_timeout).contains(&raft.stickiness())
        {
            let _ = raft.change_stickiness(self.election_timeout);
        }

        // A snapshot stops a node on trial that cannot downgrade it, so the group would not form.
        let may_revert = S::VERSION > 0 && handle.trial().is_some_and(|old| old < S::VERSION);
        if !(may_revert && node.is_bootstrapping()) {
            node.keep_first_entry_from_learners();
        }
        node.serve_without_frames(
            now,
            Staging::load,
            comparison::digests,
            &mut callback(handle, timer, outbox),
        )?;
        let notice = node.poll_notice();
        let leader = node.raft().and_then(|raft| raft.leader());
        let is_leader_new = core::mem::replace(&mut self.leader, leader) != leader;
        if outbox.has_room_for_frame() {
            node.transmit_one(
                now,
                FRAME - OVERHEAD_BYTES,
                &mut callback(handle, timer, outbox),
            )?;
        }

        if needs_read
            || handle
                .calls
                .iter()
                .any(|call| call.stage.get() == Stage::Refused)
        {
            let at = now.saturating_add(self.retry_interval);
            self.retry_at.get_or_insert(at);
        }
        // Calls that were refused during an election need not wait out their pause.
        if is_leader_new && leader.is_some() {
            self.retry_at = self.retry_at.and(Some(now));
        }

        // Publish the node's status to the handles.
        if let Some(notice) = notice {
            handle.shared.report(Event::Notice(notice));
        }
        comparison::publish(handle.shared, node.is_outvoted());
        // A follower learns of its removal from an event, and keeps the old configuration.
        let is_removed = leader.is_none()
            && !node.is_joining()
            && (handle.shared.is_removed.get() || node.raft().is_some_and(membership::is_left_out));
        handle.shared.is_removed.set(is_removed);
        let is_voter = node.raft().is_some_and(|raft| {
            raft.is_voter() && !raft.is_joint() && raft.configuration_index() <= raft.commit()
        });
        handle
            .shared
            .publish(&handle.shared.is_voter, is_voter && !is_removed);
        #[cfg(feature = "voters")]
        super::voters::publish(handle.shared, node.raft());
        let stranded = node.raft().and_then(|raft| raft.stranded_member());
        handle
            .shared
            .publish(&handle.shared.has_stranded_member, stranded.is_some());
        let status = node.raft().map(|raft| raft.status());
        handle
            .shared
            .status
            .set(status.map_or(Maybe::None, Maybe::Some));

        if crate::QUIESCENCE {
            self.remind_lagging(now);
        }
        Ok(())
    }

    /// On a quiescent leader, periodically wakes each member that lacks entries. The timer runs
    /// only while there is such a member.
    fn remind_lagging(&mut self, now: Instant) {
        let next = now.saturating_add(self.election_timeout.saturating_mul(REMINDER_PAUSE));
        let at = self.remind_at.take().unwrap_or(next);
        let out = &mut callback(self.handle, &*self.timer, &mut self.outbox);
        for member in self.node.lagging_while_quiet() {
            self.remind_at = Some(if at <= now { next } else { at });
            if at <= now {
                self.node.remind(member, out);
            }
        }
    }

    /// Runs the event loop. Returns only when the node or the link has failed, or the link needs a
    /// higher start number.
    pub(super) async fn run<D: Storage, L: Link>(
        &mut self,
        link: &mut Sealed<L, MEMBERS, FRAME>,
        settings: &Settings<'_>,
        inbox: &mut [u8],
        staged: &Staged<'_>,
        was_blank: bool,
    ) -> Result<Infallible, Error<D::Error, L::DriverError>> {
        let shared = self.handle.shared;
        let timeout = settings.raft.election_timeout_min();
        let mut reports = Reports::new(shared, timeout, self.timer.now());
        let mut has_receive_failed = false;
        let mut turns_deferred = 0; // How long the staged write has waited for the link.
        let mut restart_at = None; // When to restart with a higher start number.
        let mut members_held = 0; // See `membership::check_growth`.
        let mut versions = None::<Versions<MEMBERS>>;
        let mut freshness = Freshness::new(timeout);
        let mut peers = [Peer::UNUSED; MEMBERS]; // The cache that shortens idle heartbeats.
        let mut short = repeats::Short::default();
        let members_assumed = if settings.raft.are_members_alike() {
            MEMBERS
        } else {
            settings.seeds.len()
        };

        loop {
            if let Some(index) = shared.skipped() {
                return Err(Error::UnreadableCommand { index });
            }
            if shared.must_stop.get() {
                return Err(Error::Stopped);
            }
            if let Some(raft) = self.node.raft() {
                link.set_incarnation(raft.identity().incarnation.value(), was_blank);
            }
            // A peer ignores this node, because it remembers another board's higher start number.
            if let Some(start_min) = link.sessions().outnumbered() {
                let now = self.timer.now();
                let end = now.saturating_add(timeout.saturating_mul(OUTNUMBERED_WAIT));
                if now >= *restart_at.get_or_insert(end) {
                    return Err(Error::Link(links::Error::StartReused { start_min }));
                }
            }

            let has_sent = self.outbox.len > 0;
            if D::IS_BLOCKING {
                // A leader sends before it blocks, so that its followers store while it does. The
                // limit allows a frame for each of them, and keeps a busy link from starving the
                // storage.
                let is_deferred = has_sent
                    && staged.is_due()
                    && turns_deferred < MEMBERS
                    && self.leader == Some(settings.node);
                turns_deferred = if is_deferred { turns_deferred + 1 } else { 0 };
                staged.is_deferred.set(is_deferred);
            }
            for (to, message) in self.outbox.drain() {
                let message = repeats::shorten(&mut peers, (to, message), &mut short);
                if let Err(error) = link.send(to, message).await {
                    reports
                        .note_link_error(error, self.timer.now())
                        .map_err(Error::Link)?;
                }
            }

            // A turn sends only one Raft frame. If the last turn sent anything, more may be due, so
            // do not sleep.
            let deadline = if has_sent {
                Some(Instant::ZERO)
            } else {
                earlier(
                    earlier(self.node.poll_timeout(), self.remind_at),
                    earlier(self.retry_at, restart_at),
                )
            };
            // The constant condition removes this code from firmware without versions.
            let announcer = versions.as_ref().filter(|_| S::VERSION > 0);
            let deadline = earlier(deadline, announcer.and_then(|state| state.announce_at));
            let deadline = earlier(deadline, freshness.wake_at);
            let received = self.wait(link.receive(inbox), deadline).await;

            let now = self.timer.now();
            let has_failed_before = has_receive_failed;
            has_receive_failed = match received {
                None | Some(Ok(_) | Err(links::Error::Unauthentic { .. })) => false,
                Some(Err(_)) => true,
            };
            let mut message = match received {
                Some(Ok(arrived)) => repeats::restore(&mut peers, arrived, inbox, &mut self.outbox)
                    .map(|bytes| (arrived.0, bytes)),
                Some(Err(error)) => {
                    reports.note_link_error(error, now).map_err(Error::Link)?;
                    None
                }
                None => None,
            };

            // The runner checks the message before the node sees it.
            if message.is_some_and(|message| self.compare_incarnations(link, message)) {
                return Err(Error::Superseded);
            }
            if let Some((_, message)) = message {
                self.check_second_group(message, settings.seeds)?;
            }
            if let (Some(raft), Some(incoming)) = (self.node.raft(), message)
                && let Err(reason) =
                    membership::check_growth(raft, incoming, members_assumed, &mut members_held)
            {
                reports.note_admission(incoming.0, Err(reason), now);
                message = None;
            }
            // The bootstrap node is the only member at first. It must not count as an updated
            // group, because its first snapshot goes to initial members of unknown versions.
            if S::VERSION > 0
                && !self.node.is_bootstrapping()
                && let Some(raft) = self.node.raft()
            {
                let group = (raft, link.sessions());
                let versions = versions.get_or_insert_default();
                versions.turn(shared, group, message, &mut self.outbox, (now, timeout));
            }
            if D::HAS_OLD_KEY
                && let Some(raft) = self.node.raft_mut()
            {
                keys::request_mark(shared, raft, now);
            }

            self.turn(message)?;

            if let Some(raft) = self.node.raft() {
                freshness.turn(shared, raft, message, &mut self.outbox, now);
            }
            if let Some((node, result)) = self.node.poll_admission() {
                reports.note_admission(node, result, now);
            }
            reports.watch_leader(now);
            if self.node.raft().is_none() {
                let is_heard = |seed| seed == settings.node || link.sessions().is_connected(seed);
                reports.note_silent_seeds(
                    settings
                        .seeds
                        .iter()
                        .copied()
                        .filter(|seed| !is_heard(*seed)),
                    now,
                );
            }
            if has_failed_before && has_receive_failed {
                // A driver that fails at once, again and again, must not keep the CPU awake.
                let pause = self.retry_interval.saturating_div(16);
                let end = self.timer.now().saturating_add(pause);
                self.timer.sleep_until(end).await;
            }
        }
    }

    /// Waits for `work`, the deadline, a call or the storage. It yields first, so that a link that
    /// is always ready starves neither the storage nor other tasks.
    async fn wait<R>(
        &mut self,
        work: impl Future<Output = R>,
        deadline: Option<Instant>,
    ) -> Option<R> {
        let shared = self.handle.shared;
        let mut has_yielded = false;
        let sleep = self.timer.sleep_until(deadline.unwrap_or(Instant::ZERO));
        let mut work = pin!(work);
        let mut sleep = pin!(sleep);
        poll_fn(|context| {
            if !core::mem::replace(&mut has_yielded, true) {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let has_work = shared.take_work();
            if let Poll::Ready(output) = work.as_mut().poll(context) {
                return Poll::Ready(Some(output));
            }
            if has_work || deadline.is_some() && sleep.as_mut().poll(context).is_ready() {
                return Poll::Ready(None);
            }
            shared.register_runner(context.waker());
            Poll::Pending
        })
        .await
    }
}

/// The callback for the node's outputs. Every call of the node gets this one closure, so that it is
/// linked once.
fn callback<'a, S: StateMachine>(
    handle: Handle<'a, S>,
    timer: &impl Timer,
    outbox: &mut Outbox<'_>,
) -> impl FnMut(Output<'_, StateRef<'a, S>, Caller<'a, S>>) {
    move |output| take(output, handle, timer, outbox)
}

/// Acts on an output of the node. The size report finds this function by its name.
#[inline(never)]
fn take<'a, S: StateMachine>(
    output: Output<'_, StateRef<'a, S>, Caller<'a, S>>,
    Handle { shared, calls }: Handle<'a, S>,
    timer: &impl Timer,
    outbox: &mut Outbox<'_>,
) {
    let has_applied_all = shared.skipped().is_none();
    let done = |result| (Stage::Done, Maybe::Some(result));
    let (client, (stage, result)) = match output {
        Output::Send { to, bytes } => return outbox.push(to, bytes).unwrap_or(()),
        Output::Event(event) => {
            if matches!(event, raft_core::Event::Removed) {
                shared.is_removed.set(true);
            }
            for call in calls {
                if let (raft_core::Event::Removed, Kind::Membership(request), Stage::Refused) =
                    (event, call.kind.get(), call.stage.get())
                    && request.is_leaving
                {
                    call.settle(Stage::Done, Maybe::None);
                }
                // With a full log no leader is elected, so the command would wait for ever.
                if let (raft_core::Event::NoRoomToCampaign, Kind::Command, Stage::Refused) =
                    (event, call.kind.get(), call.stage.get())
                    && is_too_large(shared)
                {
                    call.settle(Stage::Done, Maybe::Some(Err(CallError::StateTooLarge)));
                }
            }
            return shared.report(Event::Raft(event));
        }
        Output::Overgrown if has_applied_all => return shared.report(Event::SnapshotTooLarge),
        // After a skipped command, snapshots are refused whatever their size.
        Output::Overgrown => return,
        Output::Answer { client, outcome } => match outcome {
            Outcome::Done(Some(answer)) if !shared.is_outvoted.get() => (client, done(Ok(answer))),
            Outcome::Done(_) | Outcome::Unknown => (client, done(Err(CallError::Unknown))),
            Outcome::Not(Why::TooLarge { .. }) => (client, done(Err(CallError::TooLarge))),
            Outcome::Not(Why::Busy) if is_too_large(shared) => {
                (client, done(Err(CallError::StateTooLarge)))
            }
            Outcome::Not(_) => (client, (Stage::Refused, Maybe::None)),
        },
        Output::Read {
            client,
            state,
            valid_until,
        } => {
            let is_valid = valid_until.is_none_or(|end| timer.now() < end);
            if state.is_some() && is_valid && has_applied_all {
                (client, (Stage::Done, Maybe::None))
            } else {
                (client, (Stage::Refused, Maybe::None))
            }
        }
    };

    // A successful command or read shows that this node has caught up with a leader.
    if stage == Stage::Done && !matches!(result, Maybe::Some(Err(_))) {
        shared.is_current.set(true);
    }
    client.call.settle(stage, result);
    shared.wake_callers();
}
