//! The requests that wait to be executed, in order of arrival, `[Castro02]`.
//!
//! Each client has one entry. The primary proposes from the front, the *head*, and a view change
//! keeps the order. Backups forward their requests to the primary, and suspect it if the queue
//! makes no progress. A request that replaces an earlier one of its client goes to the back, except
//! at the primary. There it keeps its position, because the client could otherwise avoid its turn
//! until the backups suspect the primary.
//!
//! # Deviations
//!
//! The paper restarts the view timer only when the head of the queue is executed. But requests
//! reach each member in a different order, so an honest primary may serve all other clients before
//! the head of a backup's queue. Here each client may overtake the head once, and that counts as
//! progress too. A primary that keeps serving one client and starves another is still replaced.

use crate::Request;
use crate::members::Set;
use crate::request::OwnedRequest;

/// One client's latest request, and its position in the queue.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Entry<const B: usize> {
    /// The number of the client's latest executed request.
    done: u64,
    /// The latest request. It waits if its number is above `done`.
    request: OwnedRequest<B>,
    /// The value of the arrival counter when the request arrived.
    arrived: u32,
    /// The value of the arrival counter when a request of this client was last executed.
    served: u32,
    /// How many retransmit intervals have ended since the request arrived.
    ticks: u8,
    /// Whether the request has a slot in this view.
    is_ordered: bool,
    /// The members that the request must still be forwarded to.
    forward_to: Set,
}

impl<const B: usize> Entry<B> {
    const NONE: Self = Entry {
        done: 0,
        request: OwnedRequest::NULL,
        arrived: 0,
        served: 0,
        ticks: 0,
        is_ordered: false,
        forward_to: Set::EMPTY,
    };

    /// Whether the entry holds a request that has not been executed.
    const fn is_waiting(&self) -> bool {
        self.request.number() > self.done
    }
}

/// The pending requests, indexed by client. Their order follows from the arrival counter.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Queue<const C: usize, const B: usize> {
    entries: [Entry<B>; C],
    /// The arrival counter: the number of requests queued so far. It wraps, so only differences are
    /// compared.
    arrivals: u32,
}

impl<const C: usize, const B: usize> Queue<C, B> {
    pub(super) const EMPTY: Self = Queue {
        entries: [Entry::NONE; C],
        arrivals: 0,
    };

    fn entry(&self, request: &Request<'_>) -> Option<&Entry<B>> {
        self.entries.get(usize::from(request.client))
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.entries.iter().any(Entry::is_waiting)
    }

    /// Whether this request, or a later one of its client, has been executed.
    pub(super) fn is_done(&self, request: &Request<'_>) -> bool {
        self.entry(request)
            .is_some_and(|entry| request.number <= entry.done)
    }

    /// Whether this request is later than every queued or executed request of its client.
    pub(super) fn is_new(&self, request: &Request<'_>) -> bool {
        self.entry(request)
            .is_some_and(|entry| request.number > entry.done.max(entry.request.number()))
    }

    /// Whether this very request is held, so that its signature has been checked.
    pub(super) fn holds(&self, request: &Request<'_>) -> bool {
        self.entry(request)
            .is_some_and(|entry| entry.request.get().as_ref() == Some(request))
    }

    /// Returns the latest request of a client, whether it is waiting or executed.
    pub(super) fn request(&self, client: usize) -> Option<Request<'_>> {
        self.entries.get(client)?.request.get()
    }

    /// Queues a request if it is new, and returns whether it was.
    pub(super) fn push(&mut self, request: &Request<'_>, is_primary: bool) -> bool {
        let is_new = self.is_new(request);
        if is_new && let Some(entry) = self.entries.get_mut(usize::from(request.client)) {
            let keeps_position = is_primary && entry.is_waiting() && !entry.is_ordered;
            *entry = Entry {
                done: entry.done,
                served: entry.served,
                request: OwnedRequest::new(Some(request)),
                arrived: if keeps_position {
                    entry.arrived
                } else {
                    self.arrivals
                },
                ..Entry::NONE
            };
            self.arrivals = self.arrivals.wrapping_add(1);
        }
        is_new
    }

    /// The oldest request that has no slot in this view.
    pub(super) fn next_unordered(&self) -> Option<&OwnedRequest<B>> {
        let unordered = self
            .entries
            .iter()
            .filter(|entry| entry.is_waiting() && !entry.is_ordered);
        let oldest = unordered.max_by_key(|entry| self.arrivals.wrapping_sub(entry.arrived))?;
        Some(&oldest.request)
    }

    /// Records that a request has a slot in this view, unless the queue holds another request of
    /// its client.
    pub(super) fn mark_ordered(&mut self, request: &Request<'_>) {
        if let Some(entry) = self.entries.get_mut(usize::from(request.client)) {
            entry.is_ordered |= entry.request.number() == request.number;
        }
    }

    /// Forgets which requests have a slot, so that the primary of a new view proposes them again.
    pub(super) fn clear_ordered(&mut self) {
        self.entries
            .iter_mut()
            .for_each(|entry| entry.is_ordered = false);
    }

    /// Records that a request was executed, and returns whether that counts as progress: it was the
    /// head of the queue, or its client's first request to overtake the head.
    pub(super) fn complete(&mut self, request: &Request<'_>) -> bool {
        let arrivals = self.arrivals;
        let age = |count: u32| arrivals.wrapping_sub(count);
        let waiting = self.entries.iter().filter(|entry| entry.is_waiting());
        // The age of the head of the queue, which is the oldest waiting request.
        let head_age = waiting.map(|entry| age(entry.arrived)).max().unwrap_or(0);

        let entry = self.entries.get_mut(usize::from(request.client));
        let Some(entry) = entry.filter(|entry| request.number > entry.done) else {
            return false;
        };

        let is_head = entry.is_waiting() && age(entry.arrived) == head_age;
        // The client has not been served since the head arrived.
        let is_first_overtake = age(entry.served) >= head_age;
        entry.done = request.number;
        entry.served = arrivals;
        // The head is served only if the executed request was not an older one of its client.
        is_first_overtake || (is_head && !entry.is_waiting())
    }

    /// Sets each client's latest executed number to `done(client)`, after a snapshot was loaded.
    pub(super) fn restore(&mut self, done: impl Fn(u16) -> u64) {
        for (client, entry) in (0..=u16::MAX).zip(&mut self.entries) {
            entry.done = done(client);
        }
    }

    /// Counts a retransmit interval. A waiting request is forwarded to `primary` after 2, 4, 8, …
    /// intervals, so that a long queue that moves causes little traffic.
    pub(super) fn tick(&mut self, primary: Set) {
        for entry in self.entries.iter_mut().filter(|entry| entry.is_waiting()) {
            entry.ticks = entry.ticks.wrapping_add(1);
            if entry.ticks > 1 && entry.ticks.is_power_of_two() {
                entry.forward_to.extend(primary);
            }
        }
    }

    /// Schedules every waiting request for all of `peers`.
    pub(super) fn forward_all(&mut self, peers: Set) {
        let waiting = self.entries.iter_mut().filter(|entry| entry.is_waiting());
        waiting.for_each(|entry| entry.forward_to = peers);
    }

    /// Takes the next pending forward: its recipient, and the client whose request it is.
    pub(super) fn next_forward(&mut self) -> Option<(u8, usize)> {
        let mut entries = self.entries.iter_mut().enumerate();
        entries.find_map(|(client, entry)| Some((entry.forward_to.pop()?, client)))
    }
}
