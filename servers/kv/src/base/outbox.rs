//! The pending replies to one client, in request order.
//!
//! Replies to a pipeline must keep its order, although some are known immediately and others only
//! after a commit. Each request that has to wait reserves a slot, and later replies are buffered
//! behind it. The front slot is nearly always answered next, and its reply is then encoded directly
//! into the send buffer.
//!
//! Each connection has one [`Outbox`]. The connection's task reserves slots and sends the bytes.
//! The code that learns a request's outcome answers it through a [`ReplyHandle`]. All buffered
//! bytes count against the [backlog](super::backlog), the budget that all clients share.

mod room;

use core::cell::RefCell;
use core::task::{Context, Poll, Waker};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

use resp::Protocol;
use resp::encode::Encoder;

use super::backlog::Share;
pub use room::Cause;

/// The capacity that a buffer keeps when it is empty.
const KEPT_BYTES_MAX: usize = 256 * 1024;

/// The replies of one connection, shared with the code that answers its requests.
#[derive(Debug, Default)]
pub struct Outbox(RefCell<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The send buffer: replies that no pending reply precedes.
    out: Vec<u8>,
    /// How many bytes of `out` have been sent.
    sent: usize,
    /// The replies from the first pending one on.
    slots: VecDeque<Slot>,
    /// The bytes of all `Slot::Known` slots, in order, from `known_start` on.
    known: Vec<u8>,
    /// How many bytes at the start of `known` have already moved to `out`.
    known_start: usize,
    /// The [`Place`] of the front slot. Places are numbered consecutively.
    first: u64,
    /// The bytes charged for the slots: buffered replies, and the reservations of pending ones.
    held: usize,
    /// Wakes the connection's task.
    waker: Option<Waker>,
    is_closed: bool,
    /// A job that has to be retried before the next request is taken.
    retry: Option<Job>,
    /// This connection's part of the budget of all clients.
    share: Share,
    /// The work that replies have cost beyond their reservations since the last send, in the steps
    /// of `base::budget`.
    overdrawn: usize,
}

/// A script, or a transaction that contains one, kept so that it can be retried.
///
/// Scripts run optimistically: an attempt is aborted if a key that it has read changes before its
/// result takes effect.
#[derive(Clone, Debug)]
pub struct Job {
    /// Its requests, one after the other.
    pub requests: Rc<[u8]>,
    /// Whether the requests came between `MULTI` and `EXEC`.
    pub is_transaction: bool,
}

#[derive(Debug)]
enum Slot {
    /// A pending reply, with the number of bytes that are reserved for it and its request.
    Waiting(usize),
    /// A run of replies that were known immediately, with the number of their bytes in `known`.
    Known(usize),
    /// A reply that was completed while an earlier one was still pending.
    Filled(Vec<u8>),
}

/// The replies and requests that are buffered for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The number of replies from the first pending one on. A run of immediate replies counts as
    /// one.
    pub waiting: usize,
    /// The bytes of these replies, and of the requests that wait.
    pub held: usize,
    /// The bytes of replies that are ready to be read.
    pub unread: usize,
}

/// The position of one reply among those of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place(u64);

/// The destination of a pending reply.
#[derive(Clone, Debug)]
pub struct ReplyHandle {
    /// The replies of its connection.
    pub outbox: Rc<Outbox>,
    /// Its place among them.
    pub place: Place,
    /// The RESP version of the reply.
    pub protocol: Protocol,
}

impl ReplyHandle {
    /// Reserves the next place in `outbox` for a request that holds `held` bytes.
    pub fn reserve(outbox: &Rc<Outbox>, held: usize, protocol: Protocol) -> Self {
        Self {
            outbox: Rc::clone(outbox),
            place: outbox.reserve(held),
            protocol,
        }
    }

    /// Writes a reply that needs no budget.
    pub fn fill(&self, write: impl FnOnce(&mut Encoder<'_>)) {
        self.outbox.fill(self.place, self.protocol, write);
    }

    /// Answers with the error `text`.
    pub fn refuse(&self, text: &str) {
        self.fill(|encoder| encoder.error(text));
    }

    /// Handles a request that was aborted because a key had changed.
    ///
    /// A `job` is retried, unless the client has sent further requests: it must not take effect
    /// after those, so it is answered with `TRYAGAIN`. A transaction that watches keys has no job,
    /// and is answered with null.
    pub fn try_again(&self, job: Option<&Job>) {
        let Some(job) = job else {
            return self.fill(|encoder| encoder.null_array());
        };

        let mut inner = self.outbox.0.borrow_mut();
        let is_last = self.place.0 + 1 == inner.first + inner.slots.len() as u64;
        inner.retry = is_last.then(|| job.clone());
        drop(inner);
        self.fill(|encoder| {
            // If the job is retried, this slot stays empty, and the retry gives the reply.
            if !is_last {
                encoder.error("TRYAGAIN a key changed while the script was in flight");
            }
        });
        self.outbox.wake();
    }
}

impl Outbox {
    /// Reserves a slot for a pending reply, and returns its position. `held` bytes are charged to
    /// the backlog until the slot is filled.
    pub fn reserve(&self, held: usize) -> Place {
        let mut inner = self.0.borrow_mut();
        inner.held += held;
        inner.slots.push_back(Slot::Waiting(held));
        inner.update_share();
        Place(inner.first + inner.slots.len() as u64 - 1)
    }

    /// Writes a reply that is known at once.
    pub fn reply<T>(&self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let written = self.append(write);
        self.0.borrow_mut().update_share();
        written
    }

    /// Writes behind all earlier replies, without updating the share of the backlog.
    fn append<T>(&self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let mut inner = self.0.borrow_mut();
        if inner.slots.is_empty() {
            return write(&mut inner.out);
        }

        // Drop the consumed prefix once it is more than half of the buffer, which amortises the
        // copy.
        if inner.known_start > inner.known.len() / 2 {
            let known_start = core::mem::take(&mut inner.known_start);
            inner.known.drain(..known_start);
        }

        let start = inner.known.len();
        let written = write(&mut inner.known);
        let len = inner.known.len() - start;
        inner.held += len;
        // Consecutive immediate replies share one slot.
        match inner.slots.back_mut() {
            Some(Slot::Known(before)) => *before += len,
            _ => inner.slots.push_back(Slot::Known(len)),
        }
        written
    }

    /// Writes the reply for a reserved place. Does nothing if the place is already filled, or the
    /// outbox is closed.
    pub fn fill(&self, place: Place, protocol: Protocol, write: impl FnOnce(&mut Encoder<'_>)) {
        let mut inner = self.0.borrow_mut();
        if inner.is_closed {
            return;
        }
        // A place that has already left the queue wraps around to an index that does not exist.
        let index = place.0.wrapping_sub(inner.first);
        let index = usize::try_from(index).unwrap_or(usize::MAX);
        let Some(Slot::Waiting(held)) = inner.slots.get(index) else {
            return;
        };
        inner.held -= *held;

        // An earlier reply is still pending, so this one has to be buffered.
        if index > 0 {
            let mut bytes = Vec::new();
            write(&mut Encoder::new(&mut bytes, protocol));
            inner.held += bytes.len();
            inner.slots[index] = Slot::Filled(bytes);
            inner.update_share();
            return;
        }

        // The front slot is answered. The replies behind it follow, up to the next pending one.
        let inner = &mut *inner;
        write(&mut Encoder::new(&mut inner.out, protocol));
        inner.slots.pop_front();
        inner.first += 1;
        while let Some(slot) = inner
            .slots
            .pop_front_if(|slot| !matches!(slot, Slot::Waiting(_)))
        {
            let start = inner.known_start;
            let bytes = match &slot {
                Slot::Filled(bytes) => bytes,
                Slot::Known(len) => {
                    inner.known_start += len;
                    inner
                        .known
                        .get(start..inner.known_start)
                        .unwrap_or_default()
                }
                Slot::Waiting(_) => &[],
            };
            inner.held -= bytes.len();
            inner.out.extend_from_slice(bytes);
            inner.first += 1;
        }

        if inner.known_start == inner.known.len() {
            inner.known_start = 0;
            inner.known.clear();
            inner.known.shrink_to(KEPT_BYTES_MAX);
        }
        inner.update_share();
        if let Some(waker) = inner.waker.take() {
            waker.wake();
        }
    }

    /// Queues push messages behind all pending replies.
    pub fn push(&self, messages: &[u8]) {
        if !self.is_closed() {
            // The share is not updated, because the subscriber counts them in the backlog.
            self.append(|out| out.extend_from_slice(messages));
            self.wake();
        }
    }

    /// The job that has to be retried, if there is one.
    pub fn job(&self) -> Option<Job> {
        self.0.borrow().retry.clone()
    }

    /// Marks the retry as done.
    pub fn finish_job(&self) {
        self.0.borrow_mut().retry = None;
    }

    /// The number of replies from the first pending one on.
    pub fn waiting(&self) -> usize {
        self.0.borrow().slots.len()
    }

    /// How much is buffered for the client.
    pub fn load(&self) -> Load {
        let inner = self.0.borrow();
        Load {
            waiting: inner.slots.len(),
            held: inner.held,
            unread: inner.out.len() - inner.sent,
        }
    }

    /// Registers the task to wake when a reply is ready.
    pub fn register(&self, waker: &Waker) {
        let mut inner = self.0.borrow_mut();
        match &inner.waker {
            Some(known) if known.will_wake(waker) => {}
            _ => inner.waker = Some(waker.clone()),
        }
    }

    /// Wakes the task of the connection.
    pub fn wake(&self) {
        if let Some(waker) = self.0.borrow_mut().waker.take() {
            waker.wake();
        }
    }

    /// Passes the replies that are ready to `send`. Returns `Ready` when all of them are sent.
    ///
    /// # Errors
    /// The connection is gone.
    pub fn poll_send(
        &self,
        context: &mut Context<'_>,
        mut send: impl FnMut(&mut Context<'_>, &[u8]) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<()>> {
        let mut inner = self.0.borrow_mut();
        inner.overdrawn = 0;
        let Inner {
            out,
            sent,
            share,
            held,
            ..
        } = &mut *inner;

        while let Some(bytes) = out.get(*sent..).filter(|bytes| !bytes.is_empty()) {
            match send(context, bytes) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(len)) => *sent += len,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {
                    // Drop the bytes that were sent. Otherwise a client that always leaves a little
                    // unread would make the buffer grow for ever.
                    if *sent > KEPT_BYTES_MAX && *sent > out.len() / 2 {
                        out.drain(..*sent);
                        *sent = 0;
                    }
                    share.lower_to(*held + out.len());
                    return Poll::Pending;
                }
            }
        }
        *sent = 0;
        out.clear();
        out.shrink_to(KEPT_BYTES_MAX);
        share.lower_to(*held);
        Poll::Ready(Ok(()))
    }

    /// Takes all replies once they are known, for a caller within this node.
    pub fn poll_take(&self, context: &mut Context<'_>) -> Poll<Vec<u8>> {
        if self.waiting() > 0 {
            self.register(context.waker());
            return Poll::Pending;
        }
        let mut replies = Vec::new();
        // The closure accepts all bytes, so this cannot fail.
        let _ = self.poll_send(context, |_, bytes| {
            replies.extend_from_slice(bytes);
            Poll::Ready(Ok(bytes.len()))
        });
        Poll::Ready(replies)
    }

    /// Drops the unread replies, and wakes the connection's task so that it ends.
    pub fn cut_off(&self) {
        self.close();
        self.wake();
    }

    /// Whether the outbox takes no more replies.
    pub fn is_closed(&self) -> bool {
        self.0.borrow().is_closed
    }

    /// Drops all replies, releases their share of the backlog, and ignores late ones. Called when
    /// the client is gone.
    pub fn close(&self) {
        let mut inner = self.0.borrow_mut();
        inner.is_closed = true;
        inner.slots.clear();
        inner.known = Vec::new();
        inner.known_start = 0;
        inner.out = Vec::new();
        inner.sent = 0;
        inner.held = 0;
        inner.update_share();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn sent(outbox: &Outbox) -> String {
        let mut all = Vec::new();
        let mut context = Context::from_waker(Waker::noop());
        let done = outbox.poll_send(&mut context, |_, bytes| {
            // One byte at a time, as slow as a socket can be.
            all.push(bytes[0]);
            Poll::Ready(Ok(1))
        });
        assert_matches!(done, Poll::Ready(Ok(())));
        String::from_utf8(all).unwrap()
    }

    fn kept(outbox: &Outbox) -> usize {
        let load = outbox.load();
        load.held + load.unread
    }

    #[test]
    fn replies_leave_in_the_order_of_the_requests_whenever_they_become_known() {
        let outbox = Outbox::default();
        let known = |text: &str| outbox.reply(|out| out.extend_from_slice(text.as_bytes()));
        let fill = |place, text: &str| {
            outbox.fill(place, Protocol::Resp2, |encoder| encoder.simple(text));
        };
        known("a");
        let b = outbox.reserve(100);
        known("c");
        let d = outbox.reserve(0);
        let e = outbox.reserve(0);
        assert_eq!(sent(&outbox), "a");
        assert_eq!(kept(&outbox), 101);
        fill(e, "e");
        assert_eq!(kept(&outbox), 105);
        assert_eq!((sent(&outbox).as_str(), outbox.waiting()), ("", 4));
        fill(b, "b");
        assert_eq!(sent(&outbox), "+b\r\nc");
        fill(d, "d");
        assert_eq!(sent(&outbox), "+d\r\n+e\r\n");
        known("f");
        assert_eq!((sent(&outbox).as_str(), outbox.waiting()), ("f", 0));
        assert_eq!(kept(&outbox), 0);
    }

    #[test]
    fn replies_known_at_once_behind_one_that_is_not_wait_together() {
        let outbox = Outbox::default();
        let known = |text: &str| outbox.reply(|out| out.extend_from_slice(text.as_bytes()));
        let mut place = outbox.reserve(0);
        let mut expected = "+OK\r\nabc";
        for _ in 0..100 {
            ["a", "b", "c"].into_iter().for_each(known);
            assert_eq!(outbox.load().waiting, 2);
            let next = outbox.reserve(0);
            known("d");
            let place = core::mem::replace(&mut place, next);
            outbox.fill(place, Protocol::Resp2, |encoder| encoder.ok());
            assert_eq!(sent(&outbox), expected);
            assert_eq!(kept(&outbox), 1);
            expected = "+OK\r\ndabc";
        }
    }

    #[test]
    fn a_closed_outbox_ignores_late_replies() {
        let outbox = Outbox::default();
        let place = outbox.reserve(0);
        outbox.close();
        outbox.fill(place, Protocol::Resp2, |encoder| encoder.ok());
        assert_eq!(kept(&outbox), 0);
    }
}
