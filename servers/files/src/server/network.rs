//! Requests and replies between servers, in the protocol of [`crate::wire`]. The connections of
//! `node-io` are one-way, so each pair of servers has two, and a reply travels on the replier's own
//! outgoing connection.
//!
//! A message is *large* if it has more than `BLOCK_BYTES` of data. Its data is sent in pieces, and
//! small messages pass between the pieces, so a ping never waits behind a queue of chunks. A
//! receiver never stops reading. If it has no free buffer, it answers `Busy`, and the sender
//! retries.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use node_io::NodeId;
use node_io::peer::tokio::{Link, Listener, dial};
use node_io::peer::{Closed, Dialer, Peers, Stop, frames, push_frame};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::buffers::{Permit, Pool, with_permit};
use crate::chunk::{BLOCK_BYTES, CHUNK_BYTES_MAX, ChunkId, ServerId};
use crate::wire::{Frame, Message, PROTOCOL, Reply, Request};
use crate::{Error, Result, lock};

const PIECE_BYTES: usize = 192 << 10;
/// The most messages in each of the two queues to one server.
const QUEUE_MAX: usize = 4096;
/// The data that one server may have in flight to another.
const WINDOW_MIB: usize = 24;
const BUSY_DELAY: Duration = Duration::from_millis(50);

type CallResult = Result<(Reply, Bytes)>;
type Queue = mpsc::Receiver<(Message, Bytes)>;
/// Handles an incoming request. Its arguments are the sender, the request's number, the request and
/// its data. It must pass the same sender and number to `Network::reply`.
pub(crate) type Handler = Arc<dyn Fn(ServerId, u64, Request, Bytes) + Send + Sync>;

pub(crate) struct Network {
    pub(crate) peers: Peers,
    /// The memory for the data of incoming requests.
    buffers: Pool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    routes: BTreeMap<ServerId, Route>,
    /// The number of the last request. It starts at a random value, so that a reply to an earlier
    /// process matches no call.
    last_call: u64,
    /// The calls that wait for a reply, by server and request number.
    calls: BTreeMap<(ServerId, u64), oneshot::Sender<CallResult>>,
    /// The chunks of `Store` requests whose data has not reached the disk yet.
    arrivals: Vec<Weak<ChunkId>>,
}

/// The outgoing connection to one server, with its two queues.
struct Route {
    address: String,
    small: mpsc::Sender<(Message, Bytes)>,
    large: mpsc::Sender<(Message, Bytes)>,
    /// Limits the data of large requests in flight to `WINDOW_MIB`.
    window: Pool,
    /// The bytes of large messages sent so far.
    sent_bytes: u64,
    /// Why the connection or the last dial failed. Calls fail at once until a dial succeeds.
    failure: Option<Closed>,
    /// Cuts short the pause before the next dial.
    redial: Arc<Notify>,
    /// Dropping the route aborts its connection task.
    _task: JoinSet<()>,
}

/// Removes a call from `State::calls` when its caller returns or gives up.
struct Call<'a>(&'a Network, (ServerId, u64));

impl Drop for Call<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).calls.remove(&self.1);
    }
}

/// A message whose data is arriving.
struct PartialMessage {
    message: Message,
    /// The announced length of the data.
    len: usize,
    data: Vec<u8>,
    /// The data's share of the buffers, and the chunk of a `Store`. That chunk counts as arriving
    /// until this is dropped, which happens after the disk write, or when the connection is lost.
    guards: (Permit, Option<Arc<ChunkId>>),
}

impl Network {
    pub(crate) fn new(peers: Peers, buffers: Pool) -> anyhow::Result<Arc<Self>> {
        let state = State {
            // Halving leaves room to count up without overflow.
            last_call: node_io::random()? / 2,
            ..State::default()
        };
        Ok(Arc::new(Self {
            peers,
            buffers,
            state: Mutex::new(state),
        }))
    }

    /// Starts a task that keeps a connection to the server `to`, unless one exists for this
    /// address.
    pub(crate) fn connect(self: &Arc<Self>, to: ServerId, address: &str) {
        let routes = &mut lock(&self.state).routes;
        if routes.get(&to).is_none_or(|route| route.address != address) {
            let (small, small_receiver) = mpsc::channel(QUEUE_MAX);
            let (large, large_receiver) = mpsc::channel(QUEUE_MAX);
            let address = address.to_owned();
            let redial = Arc::<Notify>::default();
            let mut task = JoinSet::new();
            let queues = [small_receiver, large_receiver];
            task.spawn(Arc::clone(self).keep_dialling(
                to,
                address.clone(),
                Arc::clone(&redial),
                queues,
            ));
            let window = Pool::with_mib(WINDOW_MIB);
            let route = Route {
                address,
                small,
                large,
                window,
                sent_bytes: 0,
                failure: None,
                redial,
                _task: task,
            };
            routes.insert(to, route);
        }
    }

    /// Stops dialling the unreachable servers that are not members of the cluster.
    pub(crate) fn forget_non_members(&self, is_member: impl Fn(ServerId) -> bool) {
        lock(&self.state)
            .routes
            .retain(|id, route| route.failure.is_none() || is_member(*id));
    }

    /// Returns the servers that have a route whose connection has not failed. Routes exist for the
    /// cluster's servers, and for others that have dialled this one.
    pub(crate) fn reachable(&self) -> Vec<ServerId> {
        let routes = &lock(&self.state).routes;
        let reachable = routes.iter().filter(|(_, route)| route.failure.is_none());
        reachable.map(|(id, _)| *id).collect()
    }

    /// Whether the last dial of this server has found one of another cluster.
    pub(crate) fn is_foreign(&self, to: ServerId) -> bool {
        let found = self.with_route(to, |route| route.failure.as_ref()?.other_cluster());
        found.flatten().is_some()
    }

    /// Calls `visit` with the route to a server, if there is one.
    fn with_route<T>(&self, to: ServerId, visit: impl FnOnce(&mut Route) -> T) -> Option<T> {
        lock(&self.state).routes.get_mut(&to).map(visit)
    }

    /// How much of the large messages to this server has been sent.
    pub(crate) fn sent_bytes(&self, to: ServerId) -> u64 {
        self.with_route(to, |route| route.sent_bytes).unwrap_or(0)
    }

    /// Whether this chunk is arriving, or an earlier chunk of its write session, behind which it
    /// may be queued.
    pub(crate) fn is_arriving(&self, chunk: ChunkId) -> bool {
        let state = lock(&self.state);
        let mut arrivals = state.arrivals.iter().filter_map(Weak::upgrade);
        arrivals.any(|arriving| arriving.0 == chunk.0 && arriving.1 <= chunk.1)
    }

    /// Sends a request and waits for the reply, retrying while the receiver is `Busy`. The caller
    /// must apply a timeout.
    pub(crate) async fn call(&self, to: ServerId, request: Request, data: Bytes) -> CallResult {
        let window = self.with_route(to, |route| route.window.clone());
        // Large data first waits for room in the route's window.
        let _permit = match window {
            Some(window) if data.len() > BLOCK_BYTES => Some(window.take(data.len()).await),
            _ => None,
        };

        loop {
            let (answer, answered) = oneshot::channel();
            let call = {
                let state = &mut *lock(&self.state);
                state.last_call += 1;
                state.calls.insert((to, state.last_call), answer);
                Call(self, (to, state.last_call))
            };
            let (_, number) = call.1;
            self.send(to, Message::Request(number, request.clone()), data.clone())?;
            match answered
                .await
                .map_err(|_| Error::unavailable("the connection was lost"))?
            {
                Err(Error::Busy) => sleep(BUSY_DELAY).await,
                Ok((Reply::Data(crc), data)) if crc != crc32fast::hash(&data) => {
                    return Err(Error::unavailable("the network has changed the data"));
                }
                answer => return answer,
            }
        }
    }

    /// Sends the answer to request `number` of the server `to`.
    pub(crate) fn reply(&self, to: ServerId, number: u64, answer: CallResult) {
        let (reply, data) = match answer {
            Ok((reply, data)) => (Ok(reply), data),
            Err(error) => (Err(error), Bytes::new()),
        };
        // If it cannot be sent, the caller times out.
        let _ = self.send(to, Message::Reply(number, reply), data);
    }

    /// Queues a message. Fails at once if the server is unreachable, or the queue is full.
    fn send(&self, to: ServerId, message: Message, data: Bytes) -> Result<()> {
        let state = lock(&self.state);
        let route = state
            .routes
            .get(&to)
            .ok_or_else(|| Error::unavailable("its address is not known"))?;
        if let Some(closed) = &route.failure {
            return Err(Error::unavailable(closed));
        }
        let queue = if data.len() > BLOCK_BYTES {
            &route.large
        } else {
            &route.small
        };
        queue
            .try_send((message, data))
            .map_err(|_| Error::unavailable("too many requests wait for it"))
    }

    /// Fails all calls that wait for this server, by dropping their reply channels.
    fn fail_calls(&self, to: ServerId) {
        lock(&self.state).calls.retain(|call, _| call.0 != to);
    }

    /// Sends the queued messages to one server, and reconnects after every failure.
    async fn keep_dialling(
        self: Arc<Self>,
        to: ServerId,
        address: String,
        redial: Arc<Notify>,
        mut queues: [Queue; 2],
    ) {
        let mut dialer = Dialer::new(&self.peers, Some(NodeId::new(to)));
        loop {
            let closed = match dial(&mut dialer, &address, PROTOCOL).await {
                Ok(mut link) => {
                    self.with_route(to, |route| route.failure = None);
                    let note_sent =
                        |bytes| _ = self.with_route(to, |route| route.sent_bytes += bytes as u64);
                    send_queued(&mut link, &mut queues, note_sent).await
                }
                Err(closed) => closed,
            };

            // Fail the waiting calls at once, and discard their queued messages.
            let pause = dialer.handle_closed(&closed);
            self.with_route(to, |route| route.failure = Some(closed));
            self.fail_calls(to);
            for queue in &mut queues {
                while queue.try_recv().is_ok() {}
            }
            let _ = timeout(pause, redial.notified()).await;
        }
    }

    /// Accepts connections from other servers, and passes their requests to `handler`.
    pub(crate) async fn listen(self: &Arc<Self>, mut listener: Listener, handler: Handler) -> Stop {
        loop {
            let mut link = match listener.next().await {
                Ok(link) => link,
                Err(stop) => return stop,
            };
            let peer = link.peer();
            if peer.application != PROTOCOL || peer.identity.cluster.is_none() {
                tokio::spawn(
                    link.refuse(
                        "this is the port for chunks; check --peer, --raft and the releases",
                    ),
                );
                continue;
            }

            let from = peer.node().value();
            // `accept` refuses an outdated server. If it were dialled at once, it would do the same
            // in turn.
            if !peer.is_outdated() {
                // Connections are one-way, so the replies need a route back.
                self.connect(from, &peer.address);
                // The server is back. Dial it now, and let replies queue instead of dropping them.
                if let Some(route) = lock(&self.state).routes.get_mut(&from)
                    && route.failure.take().is_some()
                {
                    route.redial.notify_one();
                }
            }
            link.accept(PROTOCOL);
            tokio::spawn(Arc::clone(self).receive(from, link, Arc::clone(&handler)));
        }
    }

    /// Reads one incoming connection until it closes, and then fails the calls that wait for
    /// replies on it.
    async fn receive(self: Arc<Self>, from: ServerId, mut link: Link, handler: Handler) {
        let mut partial = None;
        while let Ok(arrived) = link.receive().await {
            let is_valid = frames(arrived).all(|frame| {
                self.handle_frame(from, frame, &mut partial, &handler)
                    .is_some()
            });
            if !is_valid {
                link.refuse("it has sent a frame that makes no sense").await;
                break;
            }
        }
        self.fail_calls(from);
    }

    /// Handles one frame, and delivers its message if that is now complete. `partial` is the large
    /// message in progress on this connection. Returns `None` if the frame is invalid.
    fn handle_frame(
        &self,
        from: ServerId,
        frame: &[u8],
        partial: &mut Option<PartialMessage>,
        handler: &Handler,
    ) -> Option<()> {
        let (frame, piece) = Frame::decode(frame)?;
        let mut whole;
        let slot = match frame {
            Frame::Whole(message) => {
                whole = self.admit(from, message, piece.len());
                &mut whole
            }
            Frame::Head(_, len) if len > CHUNK_BYTES_MAX => return None,
            Frame::Head(message, len) => {
                *partial = self.admit(from, message, len);
                partial
            }
            Frame::Piece => partial,
        };

        // The slot is empty if the message was not admitted, and its pieces are then skipped. Data
        // beyond the announced length is invalid.
        if let Some(partial) = slot {
            partial.len.checked_sub(partial.data.len() + piece.len())?;
            partial.data.extend_from_slice(piece);
        }
        if let Some(PartialMessage {
            message,
            data,
            guards,
            ..
        }) = slot.take_if(|partial| partial.data.len() == partial.len)
        {
            match message {
                Message::Request(number, request) => {
                    handler(from, number, request, with_permit(data, guards))
                }
                Message::Reply(number, reply) => {
                    if let Some(call) = lock(&self.state).calls.remove(&(from, number)) {
                        let _ = call.send(reply.map(|reply| (reply, data.into())));
                    }
                }
            }
        }
        Some(())
    }

    /// Reserves memory for an incoming message of `len` bytes. If there is none, it answers the
    /// request with `Busy`, and returns `None`.
    fn admit(&self, from: ServerId, message: Message, len: usize) -> Option<PartialMessage> {
        let permit = match message {
            Message::Request(number, _) => self
                .buffers
                .try_take(len)
                .map_err(|busy| self.reply(from, number, Err(busy)))
                .ok()?,
            // The task that made the call already holds a permit for its reply.
            Message::Reply(..) => self.buffers.try_take(0).ok()?,
        };

        // Track the chunk of a `Store`, for `is_arriving`.
        let mut arrival = None;
        if let Message::Request(_, Request::Store(file)) = &message {
            let arrivals = &mut lock(&self.state).arrivals;
            arrivals.retain(|weak| weak.strong_count() > 0);
            arrivals.push(Arc::downgrade(arrival.insert(Arc::new(file.id.0))));
        }
        Some(PartialMessage {
            message,
            len,
            data: Vec::with_capacity(len),
            guards: (permit, arrival),
        })
    }
}

/// Sends the queued messages until the link closes. Each batch has the waiting small messages, up
/// to about `PIECE_BYTES`, and at most one piece of a large message.
async fn send_queued(
    link: &mut Link,
    [small, large]: &mut [Queue; 2],
    note_sent: impl Fn(usize),
) -> Closed {
    let mut batch = Vec::new();
    // The unsent data of the current large message.
    let mut rest = Bytes::new();
    let push = |batch: &mut Vec<u8>, frame: Frame, data: &[u8]| {
        push_frame(batch, &[&frame.encode(), data])
    };
    loop {
        if rest.is_empty() {
            // An empty slice would still hold its buffer.
            rest = Bytes::new();
            tokio::select! {
                Some((message, data)) = small.recv() => push(&mut batch, Frame::Whole(message), &data),
                Some((message, data)) = large.recv() => {
                    push(&mut batch, Frame::Head(message, data.len()), &[]);
                    rest = data;
                }
                closed = link.idle() => return closed,
            }
        }
        while batch.len() < PIECE_BYTES
            && let Ok((message, data)) = small.try_recv()
        {
            push(&mut batch, Frame::Whole(message), &data);
        }
        if !rest.is_empty() {
            let piece = rest.split_to(rest.len().min(PIECE_BYTES));
            note_sent(piece.len());
            push(&mut batch, Frame::Piece, &piece);
        }
        if let Err(closed) = link.send(&mut batch).await {
            return closed;
        }
    }
}
