//! A persistent, pipelined connection to another node.
//!
//! Replies arrive in request order. After a timeout they can no longer be matched to requests, so
//! the link reconnects. While it is down, requests fail immediately, so that the caller can try
//! another node.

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

const CONNECT_TIME_MAX: Duration = Duration::from_secs(1);
/// Between two tries to connect, and between two looks whether an answer is overdue.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// With more than this on its way to a node, it is too busy to be asked.
const UNSENT_BYTES_MAX: usize = 16 * 1024 * 1024;
const UNANSWERED_MAX: usize = 64 * 1024;
const BUFFER_BYTES: usize = 64 * 1024;

/// There will be no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// Why that node must not be used.
    fn check(&self, address: SocketAddr, reply: &Outcome) -> Result<(), String>;
}

/// A pending answer.
pub type Asked = oneshot::Receiver<Result<Outcome, Lost>>;

/// Waits for an answer.
///
/// # Errors
/// There will be none.
pub async fn answer(asked: Asked) -> Result<Outcome, Lost> {
    asked.await.unwrap_or(Err(Lost::Unanswered))
}

struct Waiting {
    answer: oneshot::Sender<Result<Outcome, Lost>>,
    until: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// For the first time: requests wait for it.
    Connecting,
    Open,
    Closed,
}

/// The connection to one node.
pub struct Link {
    /// Where the node listens.
    pub address: SocketAddr,
    answer_time_max: Duration,
    heard_at: Cell<Instant>,
    /// Whether a request was not answered since somebody asked for this.
    has_lost: Cell<bool>,
    /// Why the handshake has failed, if it has.
    refusal: Cell<Option<String>>,
    state: Cell<State>,
    unsent: RefCell<Vec<u8>>,
    waiting: RefCell<VecDeque<Waiting>>,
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

    /// For how long the node has not answered.
    pub fn silence(&self) -> Duration {
        self.heard_at.get().elapsed()
    }

    /// Whether a request has not been answered since the last call.
    pub fn take_lost(&self) -> bool {
        self.has_lost.take()
    }

    /// Why a handshake has failed since the last call, if one has.
    pub fn take_refusal(&self) -> Option<String> {
        self.refusal.take()
    }

    /// Sends a request, which is already encoded as RESP.
    pub fn ask(&self, request: &[u8]) -> Asked {
        let (answer, asked) = oneshot::channel();
        let mut unsent = self.unsent.borrow_mut();
        let mut waiting = self.waiting.borrow_mut();
        let is_busy = unsent.len() > UNSENT_BYTES_MAX || waiting.len() > UNANSWERED_MAX;
        if self.state.get() == State::Closed || is_busy {
            self.has_lost.set(true);
            // Who asked still has the other end.
            let _ = answer.send(Err(Lost::Unsent));
            return asked;
        }
        unsent.extend_from_slice(request);
        let until = Instant::now() + self.answer_time_max;
        waiting.push_back(Waiting { answer, until });
        self.wake.notify_one();
        asked
    }

    /// Connects, and connects again whenever the connection breaks.
    pub async fn run(self: Rc<Self>, handshake: impl Handshake) {
        loop {
            let connecting = timeout(CONNECT_TIME_MAX, self.connect(&handshake));
            let mut lost = Lost::Unsent;
            if let Ok(Ok(stream)) = connecting.await {
                self.state.set(State::Open);
                // Why it ended makes no difference to anybody.
                let _ = self.converse(stream).await;
                lost = Lost::Unanswered;
            }
            self.state.set(State::Closed);
            self.unsent.borrow_mut().clear();
            for waiting in self.waiting.take() {
                self.has_lost.set(true);
                let _ = waiting.answer.send(Err(lost));
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    async fn connect(&self, handshake: &impl Handshake) -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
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

    async fn converse(&self, mut stream: TcpStream) -> io::Result<()> {
        let (mut reader, mut writer) = stream.split();
        let mut arrived = Vec::with_capacity(BUFFER_BYTES);
        let mut sending = Vec::new();
        let mut sent = 0;
        let mut look = interval(LOOK_INTERVAL);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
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
                    let parsed = self.take(&arrived)?;
                    arrived.drain(..parsed);
                    if arrived.is_empty() {
                        arrived.shrink_to(BUFFER_BYTES);
                    }
                    arrived.reserve(BUFFER_BYTES);
                }
                written = writer.write(rest), if !rest.is_empty() => sent += written?,
                () = self.wake.notified(), if rest.is_empty() => {}
                _ = look.tick() => {
                    let waiting = self.waiting.borrow();
                    if waiting.front().is_some_and(|front| front.until < Instant::now()) {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                }
            }
        }
    }

    /// Hands out the answers that have arrived whole. Says how many bytes they took.
    fn take(&self, arrived: &[u8]) -> io::Result<usize> {
        let mut parsed = 0;
        loop {
            let rest = arrived.get(parsed..).unwrap_or_default();
            let Some((reply, len)) = reply::parse(rest).map_err(io::Error::other)? else {
                return Ok(parsed);
            };
            parsed += len;
            self.heard_at.set(Instant::now());
            match self.waiting.borrow_mut().pop_front() {
                // Who asked may have lost interest.
                Some(waiting) => drop(waiting.answer.send(Ok(outcome(&reply)))),
                None => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }
}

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
