//! A persistent, pipelined connection to another node.
//!
//! Replies arrive in request order. After a timeout they can no longer be matched to requests, so
//! the link reconnects. While it is down, requests fail immediately, so that the caller can try
//! another node.
//!
//! A [`Link`] is shared between its callers and one task. Callers queue requests with
//! [`Link::ask`], and the task, [`Link::run`], sends them and delivers the replies. The
//! [node](crate::node) keeps two links to each peer.

use core::cell::{Cell, RefCell};
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::Instant;

use resp::reply::{self, Reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::operation::Outcome;

/// The time for connecting and for the handshake.
const CONNECT_TIME: Duration = Duration::from_secs(1);
/// That time after an attempt has run out of it.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// The time between connection attempts, and between checks for an overdue answer.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// With more unsent bytes than this, the node counts as overloaded, and new requests fail.
const UNSENT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// With more unanswered requests than this, new requests fail too.
const UNANSWERED_MAX: usize = 64 * 1024;
/// The size to which idle buffers shrink, and the limit on the reply to a handshake.
const BUFFER_BYTES: usize = 64 * 1024;

/// Why a request will get no answer.
#[derive(Clone, Copy, Debug)]
pub enum Lost {
    /// The request was not sent.
    Unsent,
    /// The request may have been executed.
    Unanswered,
}

/// The first exchange on each connection. No request is sent before it has succeeded.
pub trait Handshake {
    /// The request, encoded as RESP.
    fn request(&self) -> Vec<u8>;

    /// Checks the reply of the node at `address`.
    ///
    /// # Errors
    /// The reason why that node must not be used.
    fn check(&self, address: SocketAddr, reply: &Outcome) -> Result<(), String>;
}

/// The channel on which the answer to a request arrives. Wait for it with [`answer`].
pub type PendingAnswer = oneshot::Receiver<Result<Outcome, Lost>>;

/// Waits for an answer.
///
/// # Errors
/// The request was lost, or the link was dropped.
pub async fn answer(pending: PendingAnswer) -> Result<Outcome, Lost> {
    pending.await.unwrap_or(Err(Lost::Unanswered))
}

/// A request that has not been answered yet.
struct Waiting {
    answer: oneshot::Sender<Result<Outcome, Lost>>,
    deadline: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// The first connection attempt is running. Requests are queued until it ends.
    Connecting,
    /// The handshake has succeeded.
    Open,
    /// The link is down or reconnecting. Requests fail immediately.
    Closed,
}

/// The connection to one node.
pub struct Link {
    /// Where the node listens.
    pub address: SocketAddr,
    answer_time_max: Duration,
    /// When the last answer arrived. It starts at the link's creation, so a new node counts as up.
    heard_at: Cell<Instant>,
    /// Whether a request was lost since the last call of `take_lost`.
    has_lost: Cell<bool>,
    /// Why the latest failed handshake was refused, until `take_refusal` takes it.
    refusal: Cell<Option<String>>,
    state: Cell<State>,
    /// Encoded requests that the connection's task has not picked up yet.
    unsent: RefCell<Vec<u8>>,
    /// All unanswered requests, sent or not, oldest first.
    waiting: RefCell<VecDeque<Waiting>>,
    /// Tells the connection's task that `unsent` has grown.
    wake: Notify,
}

impl fmt::Debug for Link {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Link({}, {:?})", self.address, self.state.get())
    }
}

impl Link {
    /// A link that [`run`](Self::run) keeps connected, with this timeout for each answer.
    pub fn new(address: SocketAddr, answer_time_max: Duration) -> Self {
        Self {
            address,
            answer_time_max,
            heard_at: Cell::new(Instant::now()),
            has_lost: Cell::new(false),
            refusal: Cell::new(None),
            state: Cell::new(State::Connecting),
            unsent: RefCell::default(),
            waiting: RefCell::default(),
            wake: Notify::new(),
        }
    }

    /// The time since the node last answered.
    pub fn silence(&self) -> Duration {
        self.heard_at.get().elapsed()
    }

    /// Whether a request was lost since the last call.
    pub fn take_lost(&self) -> bool {
        self.has_lost.take()
    }

    /// Why a handshake has failed since the last call, if one has.
    pub fn take_refusal(&self) -> Option<String> {
        self.refusal.take()
    }

    /// Queues a request, which is already encoded as RESP. If the link is down or overloaded, the
    /// answer is [`Lost::Unsent`] at once.
    pub fn ask(&self, request: &[u8]) -> PendingAnswer {
        let (answer, pending) = oneshot::channel();
        let mut unsent = self.unsent.borrow_mut();
        let mut waiting = self.waiting.borrow_mut();

        let is_busy = unsent.len() > UNSENT_BYTES_MAX || waiting.len() > UNANSWERED_MAX;
        if self.state.get() == State::Closed || is_busy {
            self.has_lost.set(true);
            // Cannot fail: the receiver is still here.
            let _ = answer.send(Err(Lost::Unsent));
            return pending;
        }

        unsent.extend_from_slice(request);
        let deadline = Instant::now() + self.answer_time_max;
        waiting.push_back(Waiting { answer, deadline });
        self.wake.notify_one();
        pending
    }

    /// Connects, and connects again whenever the connection breaks.
    pub async fn run(self: Rc<Self>, handshake: impl Handshake) {
        let mut connect_time = CONNECT_TIME;
        loop {
            let connected = timeout(connect_time, self.connect(&handshake)).await;
            connect_time = match connected {
                Ok(_) => CONNECT_TIME,
                Err(_) => CONNECT_TIME_MAX,
            };
            let mut lost = Lost::Unsent;
            if let Ok(Ok(stream)) = connected {
                self.state.set(State::Open);
                // The link reconnects however the connection ended, so the error is not needed.
                let _ = self.exchange(stream).await;
                lost = Lost::Unanswered;
            }

            // Fail all pending requests. If the connection was open, any of them may have been
            // executed.
            self.state.set(State::Closed);
            self.unsent.borrow_mut().clear();
            for waiting in self.waiting.take() {
                self.has_lost.set(true);
                let _ = waiting.answer.send(Err(lost));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Opens a connection, and performs the handshake.
    async fn connect(&self, handshake: &impl Handshake) -> io::Result<TcpStream> {
        let mut stream = node_io::net::tokio::connect(self.address, CONNECT_TIME_MAX).await?;
        stream.write_all(&handshake.request()).await?;

        let mut arrived = Vec::new();
        while arrived.len() < BUFFER_BYTES && stream.read_buf(&mut arrived).await? > 0 {
            if let Some((reply, _)) = reply::parse(&arrived).map_err(io::Error::other)? {
                let Err(why) = handshake.check(self.address, &outcome(&reply)) else {
                    return Ok(stream);
                };
                self.refusal.set(Some(why));
                break;
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }

    /// Sends requests and delivers answers, until the connection ends or an answer is overdue.
    async fn exchange(&self, mut stream: TcpStream) -> io::Result<()> {
        let (mut reader, mut writer) = stream.split();
        let mut arrived = Vec::with_capacity(BUFFER_BYTES);
        let mut sending = Vec::new();
        let mut sent = 0;
        let mut ticker = interval(CHECK_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // Requests are moved to a local buffer, so that `unsent` is not borrowed across an
            // await.
            if sent == sending.len() {
                sending.clear();
                sending.shrink_to(BUFFER_BYTES);
                core::mem::swap(&mut sending, &mut self.unsent.borrow_mut());
                sent = 0;
            }

            let rest = sending.get(sent..).unwrap_or_default();
            tokio::select! {
                read = reader.read_buf(&mut arrived) => {
                    if read? == 0 {
                        return Ok(());
                    }
                    let parsed = self.deliver_replies(&arrived)?;
                    arrived.drain(..parsed);
                    if arrived.is_empty() {
                        arrived.shrink_to(BUFFER_BYTES);
                    }
                    arrived.reserve(BUFFER_BYTES);
                }
                written = writer.write(rest), if !rest.is_empty() => sent += written?,
                () = self.wake.notified(), if rest.is_empty() => {}
                _ = ticker.tick() => {
                    // All requests have the same timeout, so the oldest one expires first.
                    let waiting = self.waiting.borrow();
                    if waiting.front().is_some_and(|front| front.deadline < Instant::now()) {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                }
            }
        }
    }

    /// Delivers the complete replies in `arrived`. Returns the number of bytes consumed.
    fn deliver_replies(&self, arrived: &[u8]) -> io::Result<usize> {
        let mut parsed = 0;
        loop {
            let rest = arrived.get(parsed..).unwrap_or_default();
            let Some((reply, len)) = reply::parse(rest).map_err(io::Error::other)? else {
                return Ok(parsed);
            };
            parsed += len;
            self.heard_at.set(Instant::now());
            match self.waiting.borrow_mut().pop_front() {
                // The caller may have stopped waiting.
                Some(waiting) => drop(waiting.answer.send(Ok(outcome(&reply)))),
                // A reply without a request violates the protocol.
                None => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }
}

/// Copies a reply into an `Outcome`. Any simple string counts as `OK`.
fn outcome(reply: &Reply<'_>) -> Outcome {
    match reply {
        Reply::Simple(_) => Outcome::Ok,
        Reply::Error(text) => Outcome::Error(String::from_utf8_lossy(text).into()),
        Reply::Integer(number) => Outcome::Integer(*number),
        Reply::Bulk(bytes) => Outcome::Value((*bytes).into()),
        Reply::Null => Outcome::Null,
        Reply::Array(items) => Outcome::Array(items.iter().map(outcome).collect()),
    }
}
