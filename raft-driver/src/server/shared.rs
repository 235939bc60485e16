//! What a node shares with other threads: a mailbox for requests, and a board with its status.

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use clocks::Instant;
use node_io::health::{Health, SmallGroups};
use node_io::peer::Security;
use quorum::NodeId;

use super::applier::{Deferred, Look};
use super::bundle::{Bundle, Draft};
use super::call::{Charge, Reply, Slot};
use super::job::Job;
use super::prelude::*;
use super::sync::{Mutex, MutexGuard, lock};
use super::{Call, Error, Event, Status, Stop};
use crate::server::Machine;

/// The accounted overhead of a call, in bytes.
pub(super) const OVERHEAD_BYTES: usize = 256;
const EVENTS_MAX: usize = 256;
/// What the log calls the catalog of a host of many groups.
pub(super) const CATALOG_NAME: &str = "(catalog)";

pub(crate) type Operation = Box<dyn FnOnce(&mut Machine, Instant) + Send>;

/// A caller's request.
pub(crate) enum Request {
    /// The payload of an entry.
    Command(Vec<u8>),
    /// The same for a command that frees no space, while the state may be full.
    AboveQuota(Vec<u8>),
    Read(Look),
    LocalRead(Look),
    Deferred(Box<Deferred>),
    Operate(Operation),
    Snapshot,
    Verify,
    /// Whether this member may be stopped.
    Probe(NodeId, SmallGroups),
}

pub(crate) enum Mail {
    Call(Request, Reply, Duration),
    /// Commands of handles with the same timeout.
    Commands(Bundle, Duration),
    /// A job has run on another thread.
    Done(Job),
    Shutdown,
}

#[derive(Default)]
struct Mailbox {
    mail: Vec<Mail>,
    spares: Vec<Bundle>,
    /// The loop waits, and has not been woken.
    is_asleep: bool,
    /// Why no call is taken any more.
    closed: Option<Stop>,
}

/// Calls that wait for one thing, each with its timeout. Those that were dropped take no memory.
struct Watchers<T>(Vec<(Weak<Slot<T>>, Duration)>);

impl<T: Clone> Watchers<T> {
    /// A call that waits, unless its result is there.
    fn add(&mut self, result: Option<Result<T, Error>>, timeout: Duration) -> Call<T> {
        let slot = Slot::new(None);
        match result {
            Some(result) => slot.finish(result),
            None => {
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

    fn take_due(&mut self, waited: Duration) -> Self {
        let due = self.0.extract_if(.., |(_, timeout)| *timeout <= waited);
        Watchers(due.filter(|(slot, _)| slot.strong_count() > 0).collect())
    }

    /// Wakers run here, so the board must not be locked.
    fn finish(self, result: &Result<T, Error>) {
        let slots = self.0.iter().filter_map(|(slot, _)| slot.upgrade());
        slots.for_each(|slot| slot.finish(result.clone()));
    }
}

struct Board {
    status: Status,
    events: VecDeque<Event>,
    /// The number of the first of them.
    first_event: u64,
    /// The port, the directory and the state are released.
    is_finished: bool,
    /// A call has given up waiting for that.
    is_abandoned: bool,
    of_status: Watchers<Status>,
    of_events: Watchers<()>,
    of_finish: Watchers<Stop>,
    of_shutdown: Watchers<()>,
}

impl Board {
    fn stopped<T>(&self) -> Option<Result<T, Error>> {
        self.status.stop.clone().map(Error::Stopped).map(Err)
    }

    fn finished(&self) -> Option<Stop> {
        self.status.stop.clone().filter(|_| self.is_finished)
    }

    fn push(&mut self, event: Event) -> Watchers<()> {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
            self.first_event += 1;
        }
        self.events.push_back(event);
        self.of_events.take()
    }
}

fn shutdown_result(stop: Stop) -> Result<(), Error> {
    match stop {
        Stop::Shutdown | Stop::Removed | Stop::Gone => Ok(()),
        stop => Err(Error::Stopped(stop)),
    }
}

/// What a replica on a host of many groups has in addition.
pub(super) struct Hosting {
    pub(super) group: String,
    /// The queue of the whole host, and its limit. It takes the calls for which the group's own small
    /// one has no room, so a group that is stuck cannot keep all calls out of the others.
    pub(super) queue: (Arc<AtomicUsize>, usize),
}

pub(crate) struct Shared {
    pub(super) id: NodeId,
    mailbox: Mutex<Mailbox>,
    board: Mutex<Board>,
    waker: OnceLock<Arc<dyn Fn() + Send + Sync>>,
    security: OnceLock<Security>,
    queued_bytes: Arc<AtomicUsize>,
    queue_bytes_max: usize,
    pub(super) hosting: Option<Hosting>,
    pub(super) refused: AtomicU64,
    /// Commands that free no space have to pass the quota. Nothing is ordered by it.
    pub(super) may_be_full: AtomicBool,
}

impl Shared {
    pub(super) fn new(id: NodeId, queue_bytes_max: usize) -> Self {
        Shared {
            id,
            mailbox: Mutex::default(),
            board: Mutex::new(Board {
                status: Status::new(id),
                events: VecDeque::new(),
                first_event: 0,
                is_finished: false,
                is_abandoned: false,
                of_status: Watchers(Vec::new()),
                of_events: Watchers(Vec::new()),
                of_finish: Watchers(Vec::new()),
                of_shutdown: Watchers(Vec::new()),
            }),
            waker: OnceLock::new(),
            security: OnceLock::new(),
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

    /// Reserves room for a call, unless the queue is full. The last call may exceed the bound, so
    /// that a command of any size can be made.
    #[inline]
    pub(crate) fn charge(&self, command_bytes: usize) -> Option<Charge> {
        let (bytes, order) = (
            command_bytes.saturating_add(OVERHEAD_BYTES),
            Ordering::Relaxed,
        );
        let take = |queue: &Arc<AtomicUsize>, bytes_max| {
            let add = |used: usize| (used < bytes_max).then(|| used.saturating_add(bytes));
            queue.fetch_update(order, order, add).ok()?;
            let used = Arc::clone(queue);
            Some(Charge { used, bytes })
        };
        let charge = match &self.hosting {
            None => take(&self.queued_bytes, self.queue_bytes_max),
            Some(Hosting { queue, .. }) => {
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

    /// The same for a command, which joins those that were posted just before it.
    #[inline]
    pub(super) fn post_command(&self, draft: Draft, reply: Reply, timeout: Duration) {
        let mut mailbox = lock(&self.mailbox);
        if let Some(stop) = &mailbox.closed {
            let error = Error::Stopped(stop.clone());
            drop(mailbox);
            return reply.fail(error);
        }
        match mailbox.mail.last_mut() {
            // The loop does not sleep while there is mail.
            Some(Mail::Commands(bundle, same)) if *same == timeout && bundle.takes(&draft) => {
                bundle.push(draft, reply);
            }
            _ => {
                let bundle = Bundle::new(draft, reply, &mut mailbox.spares);
                self.push(mailbox, Mail::Commands(bundle, timeout));
            }
        }
    }

    pub(super) fn recycle(&self, bundle: Bundle) {
        bundle.recycle(&mut lock(&self.mailbox).spares);
    }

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

    /// Says whether the loop may wait. If so, the next mail wakes it.
    pub(crate) fn fall_asleep(&self) -> bool {
        let mut mailbox = lock(&self.mailbox);
        mailbox.is_asleep = mailbox.mail.is_empty();
        mailbox.is_asleep
    }

    /// Swaps the mail with an empty vector.
    pub(crate) fn collect(&self, into: &mut Vec<Mail>) {
        let mut mailbox = lock(&self.mailbox);
        mailbox.is_asleep = false;
        mem::swap(&mut mailbox.mail, into);
    }

    pub(crate) fn status(&self) -> Status {
        lock(&self.board).status.clone()
    }

    pub(crate) fn stop(&self) -> Option<Stop> {
        lock(&self.board).status.stop.clone()
    }

    pub(super) fn publish(&self, mut status: Status) {
        status.certificate_expiry = self.security.get().and_then(Security::certificate_expiry);
        let mut board = lock(&self.board);
        let is_news = !status.is_like(&board.status);
        status.revision = board.status.revision + u64::from(is_news);
        board.status = status;
        if is_news {
            let (watchers, status) = (board.of_status.take(), board.status.clone());
            drop(board);
            watchers.finish(&Ok(status));
        }
    }

    fn log(&self, event: &Event) {
        let group = self.hosting.as_ref().map(|it| it.group.as_str());
        let _span = group.map(|name| tracing::error_span!("group", name).entered());
        if group.is_some_and(|name| name != CATALOG_NAME) && event.is_routine() {
            tracing::debug!(node = self.id.value(), "{event}");
        } else {
            event.log(self.id);
        }
    }

    pub(super) fn report(&self, event: Event) {
        self.log(&event);
        let watchers = lock(&self.board).push(event);
        watchers.finish(&Ok(()));
    }

    /// Takes no more calls, and says why to all that wait on the board.
    pub(super) fn close(&self, stop: &Stop) {
        let event = Event::Stopped(stop.clone());
        self.log(&event);
        let mut board = lock(&self.board);
        board.status.stop = Some(stop.clone());
        board.status.waiting = None;
        board.status.health = Health::default();
        board.status.revision += 1;
        let (of_events, of_status) = (board.push(event), board.of_status.take());
        let status = board.status.clone();
        drop(board);
        lock(&self.mailbox).closed = Some(stop.clone());
        of_events.finish(&Ok(()));
        of_status.finish(&Ok(status));
    }

    /// For a replica that is not open: fails the waiting calls whose timeout is at most this.
    pub(super) fn fail_waiting(&self, error: &Error, timeout_max: Duration) {
        let is_due = |mail: &mut Mail| matches!(mail, Mail::Call(.., it) | Mail::Commands(_, it) if *it <= timeout_max);
        let due: Vec<Mail> = lock(&self.mailbox).mail.extract_if(.., is_due).collect();
        for mail in due {
            match mail {
                Mail::Call(_, reply, _) => reply.fail(error.clone()),
                Mail::Commands(all, _) => all.calls.iter().for_each(|it| it.fail(error.clone())),
                Mail::Done(_) | Mail::Shutdown => {}
            }
        }
    }

    /// Frees the memory of an idle group.
    pub(super) fn trim(&self) {
        let mut mailbox = lock(&self.mailbox);
        mailbox.spares = Vec::new();
        mailbox.mail.shrink_to_fit();
    }

    /// The node has released all that it held.
    pub(crate) fn finish(&self) {
        let mut board = lock(&self.board);
        board.is_finished = true;
        let (of_finish, of_shutdown) = (board.of_finish.take(), board.of_shutdown.take());
        let stop = board.finished().unwrap_or(Stop::Shutdown);
        drop(board);
        of_finish.finish(&Ok(stop.clone()));
        of_shutdown.finish(&shutdown_result(stop));
    }

    /// The node has stopped `waited` ago, and still waits for these jobs. Ends the calls that are due.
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
        // A caller must not take this for a clean end. The reason of a failure matters more.
        let is_clean = shutdown_result(stop.clone()).is_ok();
        of_finish.finish(&Ok(if is_clean { hung.clone() } else { stop }));
        of_shutdown.finish(&Err(Error::Stopped(hung)));
    }

    /// Whether the node's thread may never end.
    pub(super) fn is_abandoned(&self) -> bool {
        let board = lock(&self.board);
        board.is_abandoned && !board.is_finished
    }

    pub(crate) fn changed(&self, seen: &Status) -> Call<Status> {
        let mut board = lock(&self.board);
        let is_news = board.status.revision != seen.revision;
        let result = is_news.then(|| Ok(board.status.clone()));
        let result = result.or_else(|| board.stopped());
        board.of_status.add(result, Duration::MAX)
    }

    pub(super) fn stopped(&self, timeout: Duration) -> Call<Stop> {
        let mut board = lock(&self.board);
        let result = board.finished().map(Ok);
        board.of_finish.add(result, timeout)
    }

    pub(super) fn shutdown(&self, timeout: Duration) -> Call<()> {
        self.post(Mail::Shutdown);
        let mut board = lock(&self.board);
        let result = board.finished().map(shutdown_result);
        board.of_shutdown.add(result, timeout)
    }

    /// Ends at the next event, and fails if there will be none.
    pub(super) fn next_event(&self) -> Call<()> {
        let mut board = lock(&self.board);
        let result = board.stopped();
        board.of_events.add(result, Duration::MAX)
    }

    /// The event with the number `next`, or the oldest one.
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
