//! The load generator of `kv demo`: streams pipelined writes to the leader over several
//! connections, and records each outcome in the [`Ledger`].
//!
//! Each writer has one connection, with up to a window of requests in flight. On `MOVED` it drains
//! the outstanding replies and then follows the redirect. If the connection breaks, the outcome of
//! the writes in flight is unknown, and the writer tries the next node.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicUsize, Ordering};
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::input::Input;
use super::ledger::{Ledger, Pending};
use crate::base::lock;
use crate::io::client::{Connection, Lost};
use resp::reply::Reply;

/// How long a writer waits before it tries another node.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// How long a writer sleeps when it is ahead of the rate limit.
const PACE_DELAY: Duration = Duration::from_millis(2);

/// The state that all writers share.
#[derive(Debug)]
pub struct Load {
    /// The source of the keys and values.
    pub(super) input: Input,
    ledger: Mutex<Ledger>,
    nodes: Vec<SocketAddr>,
    /// The index in `nodes` of the presumed leader.
    leader: AtomicUsize,
    /// No write is begun from this number on. It is `usize::MAX` until the load is stopped.
    end: AtomicUsize,
    /// The maximum number of requests in flight on each connection.
    window: usize,
    /// An optional limit on writes per second.
    pub(super) rate: Option<u32>,
    start: Instant,
}

/// The meaning of a reply to a write.
#[derive(Debug)]
enum Answer {
    /// The write was acknowledged.
    Done,
    /// The write had no effect, and the node redirects to the leader.
    Moved(Option<SocketAddr>),
    /// The write had no effect, and may be retried.
    TryAgain,
    /// The node lost its leadership before it learned the write's outcome.
    Uncertain,
    /// Any other error, or an unexpected reply. The write is not retried.
    Refused(Box<[u8]>),
}

impl Answer {
    fn of(reply: &Reply<'_>) -> Self {
        let text = match reply {
            Reply::Simple(b"OK") => return Self::Done,
            Reply::Error(text) => *text,
            other => return Self::Refused(format!("{other:?}").into_bytes().into()),
        };
        let mut words = text.split(|byte| *byte == b' ');
        match words.next().unwrap_or_default() {
            b"MOVED" => Self::Moved(
                words
                    .nth(1)
                    .and_then(|word| str::from_utf8(word).ok()?.parse().ok()),
            ),
            b"CLUSTERDOWN" | b"TRYAGAIN" | b"LOADING" | b"BUSY" => Self::TryAgain,
            b"UNCERTAIN" => Self::Uncertain,
            _ => Self::Refused(text.into()),
        }
    }
}

/// A request in flight, and when it was sent.
struct Sent {
    pending: Pending,
    at: Instant,
}

/// Why a writer left a connection that still worked.
enum Exit {
    /// There is nothing more to write.
    Finished,
    /// The node redirected the writer to this address, or cannot serve writes now.
    Redirected(Option<SocketAddr>),
}

impl Load {
    /// A load on these nodes. Nothing is sent before [`Load::start`]. A writer keeps at most
    /// `window` requests in flight, and all writers together begin at most `rate` writes per
    /// second.
    pub fn new(input: Input, nodes: Vec<SocketAddr>, window: usize, rate: Option<u32>) -> Self {
        Self {
            input,
            ledger: Mutex::default(),
            nodes,
            leader: AtomicUsize::new(0),
            end: AtomicUsize::new(usize::MAX),
            window,
            rate,
            start: Instant::now(),
        }
    }

    /// Starts the writers. They exit after [`Load::stop`], once each of their writes has an
    /// outcome. Dropping the set aborts them.
    pub fn start(self: &Arc<Self>, writers: usize) -> JoinSet<()> {
        (0..writers).map(|_| Arc::clone(self).write()).collect()
    }

    /// Stops the writers from starting new writes.
    pub fn stop(&self) {
        self.stop_at(0);
    }

    /// Stops the writers at the write with this number.
    pub fn stop_at(&self, number: usize) {
        self.end.store(number, Ordering::Relaxed);
    }

    /// Locks the ledger. Do not hold the guard across an await.
    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        // Ignore poisoning: only a failed assertion causes it, and the writer's task reports that.
        lock(&self.ledger)
    }

    /// Runs one writer: connects to the presumed leader, again and again, until the load is over.
    async fn write(self: Arc<Self>) {
        // Writes that certainly had no effect, and must be sent again.
        let mut unsent = VecDeque::new();
        loop {
            let index = self.leader.load(Ordering::Relaxed);
            let mut sent = VecDeque::new();
            let exit = match Connection::open(self.nodes[index]).await {
                Ok(mut connection) => self.pump(&mut connection, &mut unsent, &mut sent).await,
                Err(lost) => Err(lost),
            };

            match exit {
                Ok(Exit::Finished) => return,
                // A redirect to a known node is followed without a delay.
                Ok(Exit::Redirected(Some(address))) if self.set_leader(address) => {}
                Ok(Exit::Redirected(_)) | Err(_) => {
                    for Sent { pending, .. } in sent {
                        self.ledger().mark_unknown(pending);
                    }
                    self.try_next_node(index);
                    sleep(RETRY_DELAY).await;
                }
            }
            if unsent.is_empty() && self.is_over() {
                return;
            }
        }
    }

    /// Writes over one connection until it breaks, the node redirects, or the load is over.
    ///
    /// `unsent` has the writes that must be retried, and `sent` the requests in flight. The
    /// requests that remain in `sent` afterwards got no reply.
    async fn pump(
        &self,
        connection: &mut Connection,
        unsent: &mut VecDeque<Pending>,
        sent: &mut VecDeque<Sent>,
    ) -> Result<Exit, Lost> {
        // `Some` once the node has turned a write away, with the leader's address if the node gave
        // one. From then on nothing more is sent, and the outstanding replies are drained.
        let mut redirected = None;
        loop {
            // Refill half a window at a time, so that requests go out in batches under load.
            if redirected.is_none() && sent.len() <= self.window / 2 {
                self.refill(connection, unsent, sent);
                connection.send().await?;
            }
            if sent.is_empty() {
                match redirected {
                    Some(address) => return Ok(Exit::Redirected(address)),
                    None if self.is_over() => return Ok(Exit::Finished),
                    // The rate limit allows no write yet.
                    None => sleep(PACE_DELAY).await,
                }
                continue;
            }

            // Wait for one reply, and then handle all that have arrived under one lock.
            let mut next = Some(connection.receive(Answer::of).await?);
            let now = Instant::now();
            let mut ledger = self.ledger();
            while let Some(answer) = next {
                let Some(Sent { pending, at }) = sent.pop_front() else {
                    return Err(Lost("an answer to no request".into()));
                };
                match answer {
                    Answer::Done => ledger.acknowledge(pending, at, now),
                    Answer::Uncertain => ledger.mark_unknown(pending),
                    Answer::Refused(text) => ledger.refuse(pending, &text),
                    Answer::Moved(address) => {
                        unsent.push_back(pending);
                        redirected = Some(address);
                    }
                    Answer::TryAgain => {
                        unsent.push_back(pending);
                        // Keep the address from an earlier `MOVED`, if there was one.
                        redirected = redirected.or(Some(None));
                    }
                }
                next = connection.receive_arrived(Answer::of)?;
            }
        }
    }

    /// Puts requests into the connection's queue until the window is full.
    fn refill(
        &self,
        connection: &mut Connection,
        unsent: &mut VecDeque<Pending>,
        sent: &mut VecDeque<Sent>,
    ) {
        let mut key = Vec::new();
        let mut value = Vec::new();
        let at = Instant::now();
        let end = self.end().min(self.allowance(at));

        let mut ledger = self.ledger();
        while sent.len() < self.window {
            // Retries come first, and are not subject to the rate limit or to `stop`.
            let begin_new = || (ledger.len() < end).then(|| ledger.begin(at));
            let Some(pending) = unsent.pop_front().or_else(begin_new) else {
                return;
            };
            self.input.key(pending.number, &mut key);
            self.input.value(pending.number, &mut value);
            connection.push([b"SET", &key[..], &value].into_iter());
            sent.push_back(Sent { pending, at });
        }
    }

    /// The number of writes that the rate limit allows up to `now`.
    pub(super) fn allowance(&self, now: Instant) -> usize {
        let Some(rate) = self.rate else {
            return usize::MAX;
        };
        let millis = now.saturating_duration_since(self.start).as_millis();
        let allowed = millis.saturating_mul(u128::from(rate)) / 1000;
        usize::try_from(allowed).unwrap_or(usize::MAX)
    }

    fn end(&self) -> usize {
        self.end.load(Ordering::Relaxed)
    }

    /// Whether no further write may begin.
    pub(super) fn is_over(&self) -> bool {
        self.ledger().len() >= self.end()
    }

    /// Records that the leader is at `address`. Returns `false` if no node has that address.
    fn set_leader(&self, address: SocketAddr) -> bool {
        let index = self.nodes.iter().position(|node| *node == address);
        index
            .inspect(|index| self.leader.store(*index, Ordering::Relaxed))
            .is_some()
    }

    /// Moves on from the node at `index` to the next, unless another writer has already changed the
    /// presumed leader.
    fn try_next_node(&self, index: usize) {
        let next = (index + 1) % self.nodes.len();
        let _ = self
            .leader
            .compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
    }
}
