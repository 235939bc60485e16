//! One client's connection: requests in, replies out.
//!
//! All requests that have arrived are processed together, and all ready replies are sent together.
//! Reading pauses while more than [`WAITING_MAX`] of a client's requests, or [`KEPT_BYTES_MAX`] of
//! reads, are unanswered. Replies that a client does not read are buffered while there is
//! [room](crate::base::backlog::BACKLOG_BYTES_MAX).
//!
//! If a password is set, an unauthenticated client has lower limits and is disconnected unless it
//! authenticates in time. Otherwise any host that reaches the port could exhaust connections and
//! memory.

mod waiting;

use core::future::poll_fn;
use core::net::SocketAddr;
use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::io;
use std::rc::Rc;
use std::time::Instant;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tracing::debug;

use crate::base::backlog::{KEPT_BYTES_MAX, Share};
use crate::base::outbox::Outbox;
use crate::base::port::Ticket;
use crate::base::stream::{self, Stream};
use crate::io::clients::Client;
use crate::io::pubsub::Subscriber;
use crate::io::session::{ClientSession, Next};
use crate::replicate::blocking::{Blocked, Progress};
use crate::run::forward::Forwarder;
use crate::run::node::Node;
use crate::run::routing::Routing;
use crate::run::serve::{Served, Service};
use crate::run::wait::Wait;
use crate::state::store::STRING_BYTES_MAX;
use crate::state::transaction::Watching;
use resp::decode::{Decoder, Limits, ProtocolError};
use resp::encode::Encoder;
use server_kit::http;

/// The most requests of one client that may be unanswered.
pub const WAITING_MAX: usize = 1024;
/// What a client may ask the server to hold in memory; as many arguments as others take, and fewer bytes.
const LIMITS: Limits = Limits {
    args_max: 1024 * 1024,
    bulk_len_max: STRING_BYTES_MAX,
    request_len_max: STRING_BYTES_MAX + Limits::TRUSTED.request_len_max,
};
/// As [`KEPT_BYTES_MAX`], for a client that has not given the password yet.
const UNAUTHENTICATED_KEPT_BYTES_MAX: usize = 16 * 1024;
/// How long a client may take to give the password.
const UNAUTHENTICATED_TIME_MAX: Duration = Duration::from_secs(10);
/// The buffer at first, and again when a large request is done.
const BUFFER_BYTES: usize = 16 * 1024;

/// What is said to a client that does not speak TLS where it should.
pub const NO_TLS: &[u8] =
    b"-ERR this port takes only TLS, as with redis-cli --tls --cacert FILE\r\n";

/// Serves a client until it goes.
pub(crate) async fn run(
    node: Rc<Node>,
    routing: Rc<Routing>,
    stream: Stream,
    address: SocketAddr,
    ticket: Ticket,
) {
    let id = node.number_client();
    let session = ClientSession::new(id, node.password());
    let mut connection = Connection::new(session, stream, Rc::clone(&routing));
    if routing.forward.is_some() {
        let share = node.backlog.share();
        let forwarder = Forwarder::new(&routing, &connection.outbox, share);
        connection.forwarder = Some(Box::new(forwarder));
    }
    let own_address = node.look(|engine| engine.settings().listen);
    let client = node
        .clients
        .add(id, [address, own_address], &connection.outbox);
    // Without a password there is nothing that a client could prove.
    connection.ticket = connection.auth_timeout.is_some().then_some(ticket);
    connection.share = node.backlog.share();
    connection.outbox.join(&node.backlog);
    let _counted = Counted::new(&node, id);
    // However it ends, there is nobody left to be told.
    let ended = tokio::select! {
        biased;
        ended = poll_fn(|context| connection.poll(&node, &client, context)) => ended,
        () = node.ending() => {
            connection.state = State::Closing;
            poll_fn(|context| connection.poll(&node, &client, context)).await
        }
    };
    connection.outbox.close();
    connection.forwarder = None;
    client.subscriber.take();
    if let Ok(()) = ended {
        stream::linger(connection.stream).await;
    }
}

/// One of the clients, also if it has to make room for another.
struct Counted(Rc<Node>, u64);

impl Counted {
    fn new(node: &Rc<Node>, id: u64) -> Self {
        node.with_engine(|engine| {
            engine.count_clients(engine.clients() + 1);
            engine.metrics().connections.inc();
        });
        Self(Rc::clone(node), id)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.clients.remove(self.1);
        self.0
            .with_engine(|engine| engine.count_clients(engine.clients() - 1));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// No more is taken; what is owed is still sent.
    Closing,
}

/// Why no more requests are taken for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pause {
    /// All that has arrived is taken.
    NothingLeft,
    /// Replies have to leave first.
    Owed,
    /// The log has no room.
    NoRoom,
    /// This node has to catch up.
    Behind,
    /// A request that may wait for streams is on its way.
    Asked,
    /// The next request waits for earlier replies.
    Later,
}

struct Connection {
    stream: Stream,
    session: ClientSession,
    decoder: Decoder,
    outbox: Rc<Outbox>,
    /// What has arrived and is not taken lies from `start` to `end`.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    state: State,
    /// Runs until the client has authenticated.
    auth_timeout: Option<Pin<Box<Sleep>>>,
    /// Held as long.
    ticket: Option<Ticket>,
    share: Share,
    /// The request that waits for entries of streams, if there is one.
    blocked: Option<Box<Blocked>>,
    /// The client has closed its side.
    has_input_ended: bool,
    wait: Option<Wait>,
    routing: Rc<Routing>,
    forwarder: Option<Box<Forwarder>>,
    has_said_farewell: bool,
}

impl Connection {
    fn new(session: ClientSession, stream: Stream, routing: Rc<Routing>) -> Self {
        let needs_password = !session.is_authenticated();
        Self {
            decoder: Decoder::new(limits(&session)),
            session,
            stream,
            outbox: Rc::default(),
            buffer: vec![0; BUFFER_BYTES],
            start: 0,
            end: 0,
            state: State::Open,
            auth_timeout: needs_password.then(|| Box::pin(sleep(UNAUTHENTICATED_TIME_MAX))),
            ticket: None,
            share: Share::default(),
            blocked: None,
            has_input_ended: false,
            wait: None,
            routing,
            forwarder: None,
            has_said_farewell: false,
        }
    }

    /// Does what is possible; `Ready` when the connection is over.
    fn poll(
        &mut self,
        node: &Node,
        client: &Client,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        self.outbox.register(context.waker());
        if client.is_killed() && (self.state == State::Open || client.is_dismissed()) {
            debug!("a client was cut off by CLIENT KILL");
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if self.outbox.is_closed() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if self.try_again(node, client) == Some(Pause::NoRoom) {
            node.stall(context.waker());
            return Poll::Pending;
        }
        if self.poll_auth_timeout(context).is_ready() {
            debug!("cut off a client that did not give the password in time");
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if client.is_dismissed() || self.has_left_while_blocked(context)? {
            self.state = State::Closing;
        }
        if let Some(subscriber) = &mut *client.subscriber.borrow_mut() {
            subscriber.drop_moved();
        }
        loop {
            let pause = match self.state {
                State::Open if !self.is_blocked() => self.take_requests(node, client),
                State::Open | State::Closing => Pause::NothingLeft,
            };
            let pause = match self.poll_waiting(node, context) {
                Some(Progress::Done) => continue,
                Some(Progress::NoRoom) => Pause::NoRoom,
                Some(Progress::Asked) => Pause::Asked,
                // Reading on shows when the client has gone, as long as there is room for what it sends.
                Some(Progress::Waiting) if self.end - self.start >= KEPT_BYTES_MAX => Pause::Asked,
                Some(Progress::Waiting) | None => pause,
            };
            self.recognise();
            self.say_farewell();
            let stream = &mut self.stream;
            let sent = self.outbox.poll_send(context, |context, bytes| {
                Pin::new(&mut *stream).poll_write(context, bytes)
            });
            // Encryption may hold back what it was given.
            let sent = match sent {
                Poll::Ready(Ok(())) => Pin::new(&mut self.stream).poll_flush(context),
                unsent => unsent,
            };
            if let Poll::Ready(Err(error)) = sent {
                return Poll::Ready(Err(error));
            }
            client
                .subscriber
                .borrow()
                .iter()
                .for_each(Subscriber::weigh);
            let has_pending = sent.is_pending() || self.outbox.waiting() > 0 || self.is_blocked();
            match (self.state, pause) {
                (State::Closing, _) if has_pending => return Poll::Pending,
                (State::Closing, _) => return Poll::Ready(Ok(())),
                (State::Open, Pause::NoRoom) => {
                    node.stall(context.waker());
                    return Poll::Pending;
                }
                (State::Open, Pause::Behind) => {
                    node.postpone(context.waker());
                    return Poll::Pending;
                }
                (State::Open, Pause::Asked) => return Poll::Pending,
                (State::Open, Pause::Owed) if self.is_backlogged() => return Poll::Pending,
                // An outbox that is cut off has woken this task, to end it.
                (State::Open, Pause::Later) if has_pending || self.outbox.is_closed() => {
                    return Poll::Pending;
                }
                (State::Open, Pause::Owed | Pause::Later) => continue,
                (State::Open, Pause::NothingLeft) => {}
            }
            match self.poll_read(context) {
                Poll::Ready(Ok(0)) => self.state = State::Closing,
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// Runs the script again that did not take place, if there is one.
    fn try_again(&mut self, node: &Node, client: &Client) -> Option<Pause> {
        let job = self.outbox.job()?;
        let served = node.with_engine(|engine| {
            let mut service = Service {
                engine,
                node,
                routing: &self.routing,
                session: &mut self.session,
                outbox: &self.outbox,
                client,
                latest: "eval",
            };
            service.run(&job, None, &Watching::default())
        });
        if let Served::NoRoom = served {
            return Some(Pause::NoRoom);
        }
        self.outbox.finish_job();
        None
    }

    /// Who has given the password once has all the time, and keeps its place.
    fn recognise(&mut self) {
        if self.session.is_authenticated() {
            (self.auth_timeout, self.ticket) = (None, None);
        }
    }

    /// `Ready` when the client has failed to authenticate in time.
    fn poll_auth_timeout(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.auth_timeout {
            Some(auth_timeout) => auth_timeout.as_mut().poll(context),
            None => Poll::Pending,
        }
    }

    fn is_backlogged(&mut self) -> bool {
        let load = self.outbox.load();
        if !self.session.is_authenticated() {
            return load.held + load.unread >= UNAUTHENTICATED_KEPT_BYTES_MAX;
        }
        if load.waiting >= WAITING_MAX || load.held >= KEPT_BYTES_MAX {
            return true;
        }
        !self.weigh() && load.unread > KEPT_BYTES_MAX
    }

    /// Counts its requests among those of all clients, and says whether there is room for more.
    /// The outbox counts its replies by itself.
    fn weigh(&mut self) -> bool {
        let queued = self
            .session
            .transaction
            .queued()
            .saturating_sub(KEPT_BYTES_MAX);
        let long = self
            .buffer
            .len()
            .saturating_sub(2 * Limits::TRUSTED.request_len_max);
        self.share.set(queued + long);
        self.share.backlog().has_room()
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
            if self.buffer.len() > BUFFER_BYTES {
                self.buffer = vec![0; BUFFER_BYTES];
                self.weigh();
            }
        } else if self.end == self.buffer.len() {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
            // The decoder refuses a request before the buffer would have to be larger than its limit.
            if self.end > self.buffer.len() / 2 {
                self.buffer.extend_from_within(..);
            }
        }
        let room = self.buffer.get_mut(self.end..).unwrap_or_default();
        let mut room = ReadBuf::new(room);
        match Pin::new(&mut self.stream).poll_read(context, &mut room) {
            Poll::Ready(Ok(())) => {
                let len = room.filled().len();
                self.end += len;
                self.has_input_ended = len == 0;
                Poll::Ready(Ok(len))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Takes the requests that have arrived, as many as may be outstanding.
    fn take_requests(&mut self, node: &Node, client: &Client) -> Pause {
        if self.start == self.end {
            return Pause::NothingLeft;
        }
        let mut latest = "NULL";
        let (mut taken, mut since) = (0, Instant::now());
        let pause = node.with_engine(|engine| {
            let pause = loop {
                if self.is_backlogged() {
                    break Pause::Owed;
                }
                let arrived = self.buffer.get(self.start..self.end).unwrap_or_default();
                let request = match self.decoder.decode(arrived) {
                    Ok(Some(request)) if http::must_close(&request) => {
                        self.state = State::Closing;
                        break Pause::NothingLeft;
                    }
                    Ok(Some(request)) => request,
                    Ok(None)
                        if arrived.len() <= Limits::TRUSTED.request_len_max
                            || node.backlog.has_room() =>
                    {
                        break Pause::NothingLeft;
                    }
                    unfit => {
                        let protocol = self.session.protocol();
                        let text = describe(unfit.err(), &limits(&self.session));
                        self.outbox
                            .reply(|out| Encoder::new(out, protocol).error(&text));
                        self.state = State::Closing;
                        break Pause::NothingLeft;
                    }
                };
                let consumed = request.consumed;
                let bytes = arrived.get(..consumed).unwrap_or_default();
                let mut service = Service {
                    engine: &mut *engine,
                    node,
                    routing: &self.routing,
                    session: &mut self.session,
                    outbox: &self.outbox,
                    client,
                    latest,
                };
                let served = service.serve(request.args, bytes, self.forwarder.as_deref_mut());
                latest = service.latest;
                let began = core::mem::replace(&mut since, Instant::now());
                if !matches!(served, Served::NoRoom | Served::Behind | Served::Later) {
                    service.note_time(request.args, since - began);
                }
                match served {
                    Served::Yes(Next::Continue) => {}
                    Served::Yes(Next::Close) => self.state = State::Closing,
                    Served::Blocked(blocked) => self.blocked = Some(blocked),
                    Served::Waiting(wait) => self.wait = Some(wait),
                    // The decoder starts over with the same request.
                    Served::NoRoom => break Pause::NoRoom,
                    Served::Behind => break Pause::Behind,
                    Served::Later => break Pause::Later,
                }
                self.start += consumed;
                taken += 1;
                self.decoder.limit(limits(&self.session));
                if self.state == State::Closing || self.is_blocked() {
                    break Pause::NothingLeft;
                }
            };
            engine.metrics().commands.inc_by(taken);
            pause
        });
        if pause == Pause::NothingLeft {
            client.waiting_since.set(None);
        }
        client.note(latest, &self.session);
        pause
    }
}

/// What is said to a client before the connection is closed.
fn describe(error: Option<ProtocolError>, limits: &Limits) -> String {
    let Some(error) = error else {
        return "TRYAGAIN there is no room for so long a request now".into();
    };
    let limit = match error {
        ProtocolError::ArgumentCount => Some(("arguments", limits.args_max)),
        ProtocolError::BulkLength => Some(("bytes in an argument", limits.bulk_len_max)),
        ProtocolError::RequestLength => Some(("bytes", limits.request_len_max)),
        _ => None,
    };
    match limit {
        Some((what, max)) => format!("ERR {error} (there may be at most {max} {what})"),
        None => format!("ERR {error}"),
    }
}

fn limits(session: &ClientSession) -> Limits {
    match session.is_authenticated() {
        true => LIMITS,
        false => Limits::STRANGER,
    }
}

#[cfg(test)]
mod tests;
