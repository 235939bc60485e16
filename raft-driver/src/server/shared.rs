//! The state that a node shares with its handles and with other threads.
//!
//! Requests and finished jobs reach the event loop through a *mailbox*. In the other direction, the
//! node publishes its status and events on a *board*, where calls can wait for a change.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use std::{mem, slice};

use clocks::Instant;
use node_io::health::{Health, SmallGroups};
use node_io::peer::Security;
use quorum::NodeId;

use super::applier::{Deferred, StateAccess};
use super::bundle::{Bundle, Draft};
use super::call::{Charge, Reply, Slot};
use super::job::Job;
use super::open_calls::{OpenCalls, give_up_all};
use super::prelude::*;
use super::reason::Findings;
use super::sync::{Mutex, MutexGuard, lock};
use super::{Call, Error, Event, Status, Stop};
use crate::server::Machine;

/// The accounted overhead of a call, in bytes.
pub(super) const OVERHEAD_BYTES: usize = 256;
/// How many events the board keeps. A slower reader gets `Event::Missed`.
const EVENTS_MAX: usize = 256;
/// The group name under which the catalog of a host of many groups appears in log messages.
pub(super) const CATALOG_NAME: &str = "(catalog)";

/// A function that the event loop runs on the protocol.
pub(crate) type Operation = Box<dyn FnOnce(&mut Machine, Instant) + Send>;

/// A caller's request.
pub(crate) enum Request {
    /// A payload to propose.
    Command(Vec<u8>),
    /// The payload of a command that frees no space, while the state may be full.
    AboveQuota(Vec<u8>),
    /// A linearizable read.
    Read(StateAccess),
    /// A read of this node's state, which may be stale.
    LocalRead(StateAccess),
    /// A local read that waits for a log position, or a watch.
    Deferred(Box<Deferred>),
    /// Direct access to the protocol, for the superseded `Member` API.
    Operate(Operation),
    Snapshot,
    Verify,
    /// Asks whether this member may be stopped.
    Probe(NodeId, SmallGroups),
}

/// An input for the event loop.
pub(crate) enum Mail {
    /// A request, the slot for its result, and its timeout.
    Call(Request, Reply, Duration),
    /// Commands that were posted one after another, and their common timeout.
    Commands(Bundle, Duration),
    /// A job has run on another thread.
    Done(Job),
    Shutdown,
}

impl Mail {
    /// The calls in this mail and their timeout, if it has any.
    pub(super) fn calls(&self) -> Option<(&[Reply], Duration)> {
        match self {
            // Writing a large state may take longer than any timeout, and the caller of an
            // operation has no way to learn of one.
            Mail::Call(Request::Snapshot | Request::Operate(_), reply, _) => {
                Some((slice::from_ref(reply), Duration::MAX))
            }
            Mail::Call(_, reply, timeout) => Some((slice::from_ref(reply), *timeout)),
            Mail::Commands(bundle, timeout) => Some((&bundle.calls, *timeout)),
            Mail::Done(_) | Mail::Shutdown => None,
        }
    }
}

/// Whether the event loop has renewed the status lately. The watchdog decides that.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Freshness {
    Renewed,
    Expired,
}

#[derive(Default)]
struct Mailbox {
    mail: Vec<Mail>,
    /// Empty bundles, whose buffers are reused.
    spares: Vec<Bundle>,
    /// The loop waits, and has not been woken.
    is_asleep: bool,
    /// Why the node accepts no more calls, once that is so.
    closed: Option<Stop>,
}

/// Calls that wait for the same change, each with its timeout. They are held weakly, so that
/// dropped calls do not pile up.
struct Watchers<T>(Vec<(Weak<Slot<T>>, Duration)>);

impl<T: Clone> Watchers<T> {
    /// Returns a call that ends with `result` at once, or waits here if there is none yet.
    fn add(&mut self, result: Option<Result<T, Error>>, timeout: Duration) -> Call<T> {
        let slot = Slot::new(None);
        match result {
            Some(result) => slot.finish(result),
            None => {
                // Remove dropped calls only when the vector would have to grow.
                if self.0.len() == self.0.capacity() {
                    self.0.retain(|(slot, _)| slot.strong_count() > 0);
                }
                self.0.push((Arc::downgrade(&slot), timeout));
            }
        }
        Call(slot)
    }

    fn take(&mut self) -> Self {
        Watchers(mem::take(&mut self.0))
    }

    /// Removes and returns the calls whose timeout is at most `waited`.
    fn take_due(&mut self, waited: Duration) -> Self {
        let due = self.0.extract_if(.., |(_, timeout)| *timeout <= waited);
        Watchers(due.filter(|(slot, _)| slot.strong_count() > 0).collect())
    }

    /// Ends all of the calls. Their wakers run here, so the board must not be locked.
    fn finish(self, result: &Result<T, Error>) {
        let slots = self.0.iter().filter_map(|(slot, _)| slot.upgrade());
        for slot in slots {
            // A waker that panics must not keep the node from stopping.
            let _ = catch_unwind(AssertUnwindSafe(|| slot.finish(result.clone())));
        }
    }
}

struct Board {
    /// The status as the loop has published it. Callers get [`current`](Self::current).
    status: Status,
    freshness: Freshness,
    events: VecDeque<Event>,
    /// The sequence number of the oldest event in `events`.
    first_event: u64,
    /// Whether the stopped node has released its port, its directory and its state.
    is_finished: bool,
    /// A call has timed out while it waited for that release.
    is_abandoned: bool,
    // The calls that wait for a new status, for an event, and (the last two) for that release.
    of_status: Watchers<Status>,
    of_events: Watchers<()>,
    of_finish: Watchers<Stop>,
    of_shutdown: Watchers<()>,
}

impl Board {
    /// The status, without the claims that have expired.
    fn current(&self) -> Status {
        let mut status = self.status.clone();
        if self.freshness == Freshness::Expired {
            status.expire();
        }
        status
    }

    /// The error for a call that would wait forever, if the node has stopped.
    fn stopped<T>(&self) -> Option<Result<T, Error>> {
        self.status.stop.clone().map(Error::Stopped).map(Err)
    }

    /// Why the node has stopped, once it has also released its resources.
    fn finished(&self) -> Option<Stop> {
        self.status.stop.clone().filter(|_| self.is_finished)
    }

    /// Adds an event, and returns the calls to finish once the board is unlocked.
    fn push(&mut self, event: Event) -> Watchers<()> {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
            self.first_event += 1;
        }
        self.events.push_back(event);
        self.of_events.take()
    }
}

/// The result of a `shutdown` call: an error unless the node has stopped cleanly.
fn shutdown_result(stop: Stop) -> Result<(), Error> {
    match stop {
        Stop::Shutdown | Stop::Removed | Stop::Gone => Ok(()),
        stop => Err(Error::Stopped(stop)),
    }
}

/// The additional data of a replica on a host of many groups.
pub(super) struct Hosting {
    pub(super) group: String,
    /// The used bytes and the limit of the whole host's queue. It takes the calls that do not fit
    /// into the group's own small queue, so a stuck group cannot block all calls of other groups.
    pub(super) queue: (Arc<AtomicUsize>, usize),
}

pub(crate) struct Shared {
    pub(super) id: NodeId,
    mailbox: Mutex<Mailbox>,
    board: Mutex<Board>,
    open_calls: Mutex<OpenCalls>,
    /// Counts the renewals of the status. No other data depends on it.
    pub(super) renewals: AtomicU64,
    /// Interrupts the event loop's wait.
    waker: OnceLock<Arc<dyn Fn() + Send + Sync>>,
    security: OnceLock<Security>,
    pub(super) findings: Findings,
    /// The accounted size of the calls in flight.
    queued_bytes: Arc<AtomicUsize>,
    queue_bytes_max: usize,
    pub(super) hosting: Option<Hosting>,
    /// The number of calls that were refused because the queue or the state was full.
    pub(super) refused: AtomicU64,
    /// While set, commands that free no space are checked against the quota. Relaxed ordering is
    /// enough, because no other data depends on it.
    pub(super) may_be_full: AtomicBool,
}

impl Shared {
    pub(super) fn new(id: NodeId, queue_bytes_max: usize) -> Self {
        Shared {
            id,
            mailbox: Mutex::default(),
            board: Mutex::new(Board {
                status: Status::new(id),
                freshness: Freshness::Renewed,
                events: VecDeque::new(),
                first_event: 0,
                is_finished: false,
                is_abandoned: false,
                of_status: Watchers(Vec::new()),
                of_events: Watchers(Vec::new()),
                of_finish: Watchers(Vec::new()),
                of_shutdown: Watchers(Vec::new()),
            }),
            open_calls: Mutex::default(),
            renewals: AtomicU64::new(0),
            waker: OnceLock::new(),
            security: OnceLock::new(),
            findings: Findings::default(),
            queued_bytes: Arc::default(),
            queue_bytes_max,
            hosting: None,
            refused: AtomicU64::new(0),
            may_be_full: AtomicBool::new(false),
        }
    }

    /// Lets the status show when the certificates expire.
    pub(crate) fn set_security(&self, security: Security) {
        let security = self.security.get_or_init(|| security);
        lock(&self.board).status.certificate_expiry = security.certificate_expiry();
    }

    pub(crate) fn set_waker(&self, waker: Arc<dyn Fn() + Send + Sync>) {
        self.waker.get_or_init(|| waker);
    }

    /// Reserves room for a call until the result is dropped, or returns `None` if the queue is
    /// full. The last call may exceed the bound, so that a command of any size can be made.
    #[inline]
    pub(crate) fn charge(&self, command_bytes: usize) -> Option<Charge> {
        let bytes = command_bytes.saturating_add(OVERHEAD_BYTES);
        let order = Ordering::Relaxed;
        let take = |queue: &Arc<AtomicUsize>, bytes_max| {
            let add = |used: usize| (used < bytes_max).then(|| used.saturating_add(bytes));
            queue.fetch_update(order, order, add).ok()?;
            let used = Arc::clone(queue);
            Some(Charge { used, bytes })
        };

        let charge = match &self.hosting {
            None => take(&self.queued_bytes, self.queue_bytes_max),
            Some(Hosting { queue, .. }) => {
                // A call must fit into the group's own queue entirely. Only the host's queue may be
                // exceeded.
                let own = take(
                    &self.queued_bytes,
                    self.queue_bytes_max.saturating_sub(bytes),
                );
                own.or_else(|| take(&queue.0, queue.1))
            }
        };
        if charge.is_none() {
            self.refused.fetch_add(1, order);
        }
        charge
    }

    /// Posts to the node's mailbox. A call fails here if the node no longer accepts any.
    pub(crate) fn post(&self, mail: Mail) {
        let mut mailbox = lock(&self.mailbox);
        match (&mail, &mailbox.closed) {
            (Mail::Call(_, reply, _), Some(stop)) => {
                let error = Error::Stopped(stop.clone());
                drop(mailbox);
                return reply.fail(error);
            }
            (Mail::Shutdown, Some(_)) => return,
            (Mail::Shutdown, None) => mailbox.closed = Some(Stop::Shutdown),
            (Mail::Call(..) | Mail::Commands(..) | Mail::Done(_), _) => {}
        }
        self.push(mailbox, mail);
    }

    /// Like [`post`](Self::post), for a command. If possible, it joins the bundle of the commands
    /// that were posted just before it.
    #[inline]
    pub(super) fn post_command(&self, draft: Draft, reply: Reply, timeout: Duration) {
        let mut mailbox = lock(&self.mailbox);
        if let Some(stop) = &mailbox.closed {
            let error = Error::Stopped(stop.clone());
            drop(mailbox);
            return reply.fail(error);
        }
        match mailbox.mail.last_mut() {
            // No wake-up is needed, because the loop does not sleep while there is mail.
            Some(Mail::Commands(bundle, same)) if *same == timeout && bundle.takes(&draft) => {
                bundle.push(draft, reply);
            }
            _ => {
                let bundle = Bundle::new(draft, reply, &mut mailbox.spares);
                self.push(mailbox, Mail::Commands(bundle, timeout));
            }
        }
    }

    /// Keeps the buffers of a finished bundle for later commands.
    pub(super) fn recycle(&self, bundle: Bundle) {
        bundle.recycle(&mut lock(&self.mailbox).spares);
    }

    /// Adds mail, unlocks the mailbox, and wakes the loop if it is asleep.
    fn push(&self, mut mailbox: MutexGuard<'_, Mailbox>, mail: Mail) {
        mailbox.mail.push(mail);
        let must_wake = mem::take(&mut mailbox.is_asleep);
        drop(mailbox);
        if must_wake && let Some(wake) = self.waker.get() {
            wake();
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.mailbox).closed.is_some()
    }

    /// Returns whether the loop may wait, because there is no mail. If so, the next mail wakes it.
    pub(crate) fn fall_asleep(&self) -> bool {
        let mut mailbox = lock(&self.mailbox);
        mailbox.is_asleep = mailbox.mail.is_empty();
        mailbox.is_asleep
    }

    /// Moves all mail to `into`, which must be empty.
    pub(crate) fn collect(&self, into: &mut Vec<Mail>) {
        let mut mailbox = lock(&self.mailbox);
        mailbox.is_asleep = false;
        mem::swap(&mut mailbox.mail, into);
    }

    pub(super) fn open_calls(&self) -> MutexGuard<'_, OpenCalls> {
        lock(&self.open_calls)
    }

    /// For the watchdog: the calls in the mailbox and in the loop, each with the time that it had
    /// left when it was posted, or when the loop last ran. It frees the mail whose calls have ended.
    pub(super) fn waiting_calls(&self) -> Vec<(Reply, Duration)> {
        let has_ended = |mail: &mut Mail| {
            let calls = mail.calls();
            calls.is_some_and(|(replies, _)| replies.iter().all(|reply| reply.is_done()))
        };
        let mut waiting = Vec::new();
        let mut mailbox = lock(&self.mailbox);
        let ended: Vec<Mail> = mailbox.mail.extract_if(.., has_ended).collect();
        for (replies, timeout) in mailbox.mail.iter().filter_map(Mail::calls) {
            waiting.extend(replies.iter().map(|reply| (Arc::clone(reply), timeout)));
        }
        // The closure of a read may own a handle, whose drop locks the mailbox.
        drop(mailbox);
        drop(ended);

        let calls = self.open_calls();
        for (deadline, reply) in calls.iter() {
            waiting.push((
                Arc::clone(reply),
                deadline.saturating_since(calls.now).into(),
            ));
        }
        waiting
    }

    /// Fails all watches that have begun.
    pub(super) fn end_watches(&self, error: &Error) {
        let watches = mem::take(&mut self.open_calls().watches);
        give_up_all(watches, error);
    }

    pub(crate) fn status(&self) -> Status {
        lock(&self.board).current()
    }

    /// Shows the watchdog that the event loop runs. Publishing a status does that too.
    pub(super) fn renew(&self) {
        self.renewals.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn freshness(&self) -> Freshness {
        lock(&self.board).freshness
    }

    /// Withdraws or restores the claims of the published status.
    pub(super) fn set_freshness(&self, freshness: Freshness) {
        let mut board = lock(&self.board);
        let has_changed = mem::replace(&mut board.freshness, freshness) != freshness;
        if has_changed && board.status.stop.is_none() {
            Self::announce(board);
        }
    }

    /// Counts a change of the status, unlocks the board, and ends the calls that wait for that.
    fn announce(mut board: MutexGuard<'_, Board>) {
        board.status.revision += 1;
        let watchers = board.of_status.take();
        let status = board.current();
        drop(board);
        watchers.finish(&Ok(status));
    }

    pub(crate) fn stop(&self) -> Option<Stop> {
        lock(&self.board).status.stop.clone()
    }

    /// Replaces the status. Calls that wait for a change end unless only its numbers have changed.
    pub(super) fn publish(&self, mut status: Status) {
        self.renew();
        status.succession = self.findings.succession();
        status.certificate_expiry = self.security.get().and_then(Security::certificate_expiry);
        let mut board = lock(&self.board);
        let has_changed = !status.is_like(&board.status);
        status.revision = board.status.revision;
        board.status = status;
        if has_changed {
            Self::announce(board);
        }
    }

    /// The name of the group, on a host of many groups.
    pub(super) fn group(&self) -> Option<&str> {
        self.hosting.as_ref().map(|hosting| hosting.group.as_str())
    }

    fn log(&self, event: &Event) {
        let group = self.group();
        // A subscriber can panic at a span too.
        let _ = catch_unwind(AssertUnwindSafe(|| {
            let _span = group.map(|name| tracing::error_span!("group", name).entered());
            // The routine events of many groups would flood the log.
            if group.is_some_and(|name| name != CATALOG_NAME) && event.is_routine() {
                node_io::log!(debug, node = self.id.value(), "{event}");
            } else {
                event.log(self.id, &self.findings);
            }
        }));
    }

    pub(super) fn report(&self, event: Event) {
        let watchers = lock(&self.board).push(event.clone());
        watchers.finish(&Ok(()));
        self.log(&event);
    }

    /// Logs a stop. The log may block, so call this only once the calls have ended.
    pub(super) fn log_stop(&self, stop: &Stop) {
        self.log(&Event::Stopped(stop.clone()));
    }

    /// Stops accepting calls, and gives the reason to the calls that wait for a status or an event.
    pub(super) fn close(&self, stop: &Stop) {
        let event = Event::Stopped(stop.clone());
        let mut board = lock(&self.board);
        board.status.stop = Some(stop.clone());
        board.status.waiting = None;
        board.status.health = Health::default();
        board.status.revision += 1;
        let of_events = board.push(event);
        let of_status = board.of_status.take();
        let status = board.status.clone();
        drop(board);

        lock(&self.mailbox).closed = Some(stop.clone());
        of_events.finish(&Ok(()));
        of_status.finish(&Ok(status));
    }

    /// For a replica that is not open: fails the calls in the mailbox whose timeout is at most
    /// `timeout_max`.
    pub(super) fn fail_waiting(&self, error: &Error, timeout_max: Duration) {
        let is_due = |mail: &mut Mail| match mail {
            Mail::Call(.., timeout) | Mail::Commands(_, timeout) => *timeout <= timeout_max,
            Mail::Done(_) | Mail::Shutdown => false,
        };
        let due: Vec<Mail> = lock(&self.mailbox).mail.extract_if(.., is_due).collect();
        for (replies, _) in due.iter().filter_map(Mail::calls) {
            replies.iter().for_each(|reply| reply.fail(error.clone()));
        }
    }

    /// Frees the memory of an idle group.
    pub(super) fn trim(&self) {
        self.open_calls().trim();
        let mut mailbox = lock(&self.mailbox);
        mailbox.spares = Vec::new();
        mailbox.mail.shrink_to_fit();
    }

    /// Records that the node has released all its resources, and ends the calls that wait for that.
    pub(crate) fn finish(&self) {
        let mut board = lock(&self.board);
        board.is_finished = true;
        let of_finish = board.of_finish.take();
        let of_shutdown = board.of_shutdown.take();
        let stop = board.finished().unwrap_or(Stop::Shutdown);
        drop(board);
        of_finish.finish(&Ok(stop.clone()));
        of_shutdown.finish(&shutdown_result(stop));
    }

    /// Ends the calls that wait for the node to finish and whose timeout has passed. The node
    /// stopped `waited` ago, and still waits for these `jobs`.
    pub(super) fn give_up_finishing(&self, waited: Duration, jobs: &str) {
        let mut board = lock(&self.board);
        let of_finish = board.of_finish.take_due(waited);
        let of_shutdown = board.of_shutdown.take_due(waited);
        board.is_abandoned |= !(of_finish.0.is_empty() && of_shutdown.0.is_empty());
        let stop = board.status.stop.clone().unwrap_or(Stop::Shutdown);
        drop(board);

        let why = format!(
            "{stop}, and {jobs} has not ended {} s later, so the directory is not free; end the \
             process",
            waited.as_secs()
        );
        let hung = Stop::State(why);
        // A caller must not take this for a clean end. If the node has failed, that reason matters
        // more than the hang.
        let is_clean = shutdown_result(stop.clone()).is_ok();
        of_finish.finish(&Ok(if is_clean { hung.clone() } else { stop }));
        of_shutdown.finish(&Err(Error::Stopped(hung)));
    }

    /// Whether the node's thread may never end.
    pub(super) fn is_abandoned(&self) -> bool {
        let board = lock(&self.board);
        board.is_abandoned && !board.is_finished
    }

    /// A call that ends once the status has a revision other than that of `seen`.
    pub(crate) fn changed(&self, seen: &Status) -> Call<Status> {
        let mut board = lock(&self.board);
        let has_changed = board.status.revision != seen.revision;
        let result = has_changed.then(|| Ok(board.current()));
        let result = result.or_else(|| board.stopped());
        board.of_status.add(result, Duration::MAX)
    }

    /// A call that ends once the node has stopped and released its resources.
    pub(super) fn stopped(&self, timeout: Duration) -> Call<Stop> {
        let mut board = lock(&self.board);
        let result = board.finished().map(Ok);
        board.of_finish.add(result, timeout)
    }

    /// Asks the node to stop, and returns a call that ends once it has released its resources.
    pub(super) fn shutdown(&self, timeout: Duration) -> Call<()> {
        self.post(Mail::Shutdown);
        let mut board = lock(&self.board);
        let result = board.finished().map(shutdown_result);
        board.of_shutdown.add(result, timeout)
    }

    /// A call that ends at the next event. It fails if the node has stopped.
    pub(super) fn next_event(&self) -> Call<()> {
        let mut board = lock(&self.board);
        let result = board.stopped();
        board.of_events.add(result, Duration::MAX)
    }

    /// Returns the event with the number `next`, or the oldest one if that is `None`, and advances
    /// `next`. If events were dropped in between, it first returns how many.
    pub(super) fn event(&self, next: &mut Option<u64>) -> Option<Event> {
        let board = lock(&self.board);
        let next = next.get_or_insert(board.first_event);
        let Some(position) = next.checked_sub(board.first_event) else {
            let missed = board.first_event - mem::replace(next, board.first_event);
            return Some(Event::Missed(missed));
        };
        let event = board.events.get(usize::try_from(position).ok()?)?;
        *next += 1;
        Some(event.clone())
    }
}
