//! Peer connections over TCP, as futures for tokio.
//!
//! A [`Link`] has no task of its own. It reads, writes and pings only while one of its methods is
//! awaited, so always await one. They are all safe to cancel. A link that was dialled only sends,
//! and one that was accepted only receives.
//!
//! ```
//! use node_io::peer::tokio::{Listener, dial};
//! use node_io::peer::{Dialer, Peers, Stop, frames, push_frame};
//! use tokio::sync::mpsc::Receiver;
//!
//! async fn send(peers: Peers, address: &str, mut queue: Receiver<Vec<u8>>) -> Stop {
//!     let (mut dialer, mut batch) = (Dialer::new(&peers, None), Vec::new());
//!     loop {
//!         let closed = match dial(&mut dialer, address, &[]).await {
//!             Err(closed) => closed,
//!             Ok(mut link) => loop {
//!                 tokio::select! {
//!                     Some(frame) = queue.recv() => push_frame(&mut batch, &[&frame]),
//!                     closed = link.idle() => break closed,
//!                 }
//!                 if let Err(closed) = link.send(&mut batch).await {
//!                     break closed;
//!                 }
//!             },
//!         };
//!         if let Some(stop) = peers.stop() {
//!             return stop;
//!         }
//!         tokio::time::sleep(dialer.handle_closed(&closed)).await;
//!     }
//! }
//!
//! async fn receive(mut listener: Listener) -> Result<(), Stop> {
//!     loop {
//!         let mut link = listener.next().await?;
//!         link.accept(&[]);
//!         tokio::spawn(async move {
//!             while let Ok(arrived) = link.receive().await {
//!                 frames(arrived).for_each(|frame| println!("{frame:?}"));
//!             }
//!         });
//!     }
//! }
//! ```

mod dialling;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Sleep, sleep, sleep_until, timeout};

use super::handler::HANDSHAKES_MAX;
use super::{Closed, Connection, Contact, Greeting, Peers, Phase, Stop};
use crate::net;

pub use dialling::{dial, handshake_failures};

/// The first byte of a connection for [`Listener::divert`]. No handshake begins with it.
pub const DIVERTED: u8 = 0xd1;

/// The size of a link's read buffer. It grows to `READ_BYTES` when a dialer is accepted.
const HANDSHAKE_READ_BYTES: usize = 2 << 10;
const READ_BYTES: usize = 256 << 10;

/// The port at which peers connect. It runs their handshakes concurrently, as tasks.
#[derive(Debug)]
pub struct Listener {
    listener: TcpListener,
    peers: Peers,
    handshakes: JoinSet<Result<Link, Closed>>,
    /// The tasks of `handshakes` in the order of their start, so that the oldest can be evicted.
    oldest_first: VecDeque<AbortHandle>,
    /// The delay before the next `accept`, after one has failed.
    pause: Option<Pin<Box<Sleep>>>,
    /// Receives the connections that begin with `DIVERTED`, once `divert` has been called.
    diversion: Option<Sender<TcpStream>>,
}

impl Listener {
    /// A listener that accepts peers on a bound socket.
    ///
    /// # Errors
    ///
    /// The [settings](super::Settings::check_listen) do not allow its address.
    pub fn new(peers: &Peers, listener: TcpListener) -> io::Result<Self> {
        peers.note_listening(listener.local_addr()?)?;
        Ok(Self {
            listener,
            peers: peers.clone(),
            handshakes: JoinSet::new(),
            oldest_first: VecDeque::new(),
            pause: None,
            diversion: None,
        })
    }

    /// Shares the port with a protocol of the program's own. While [`next`](Self::next) is awaited,
    /// connections that begin with [`DIVERTED`] come out of the receiver, unread and
    /// unauthenticated. They are closed if 64 are waiting there.
    pub fn divert(&mut self) -> Receiver<TcpStream> {
        let (sender, receiver) = channel(HANDSHAKES_MAX);
        self.diversion = Some(sender);
        receiver
    }

    /// The next dialer that has passed the checks, which waits for [`Link::accept`] or
    /// [`Link::refuse`]. At most 64 handshakes run at a time, and one more ends the oldest. It is
    /// safe to cancel.
    ///
    /// # Errors
    ///
    /// A handshake has shown that this node has to stop.
    pub async fn next(&mut self) -> Result<Link, Stop> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Link, Stop>> {
        if let Some(stop) = self.peers.stop() {
            return Poll::Ready(Err(stop));
        }

        while let Poll::Ready(Some(ended)) = self.handshakes.poll_join_next(context) {
            match ended {
                Ok(Ok(link)) => return Poll::Ready(Ok(link)),
                Ok(Err(Closed::Stop(stop))) => return Poll::Ready(Err(stop)),
                // The handshake has failed, or its task was evicted.
                Ok(Err(_)) | Err(_) => {}
            }
        }

        if let Some(pause) = &mut self.pause {
            std::task::ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        match std::task::ready!(net::tokio::poll_accept(&self.listener, context)) {
            Ok((stream, remote)) => self.spawn_handshake(stream, remote),
            Err(error) => {
                // An error such as a lack of descriptors may last, so pause before the retry.
                let text = format!("cannot accept a peer's connection: {error}");
                self.peers.complaints().report(Instant::now(), &text);
                self.pause = Some(Box::pin(sleep(self.peers.settings().tick() / 4)));
            }
        }

        // Yield, so that pending handshakes run before the next connection can evict one.
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Runs the handshake of an accepted socket as a task, unless the connection is diverted.
    fn spawn_handshake(&mut self, stream: TcpStream, remote: SocketAddr) {
        // Evict the oldest handshake, so that silent clients can neither use up the descriptors nor
        // lock the peers out.
        self.oldest_first.retain(|task| !task.is_finished());
        if self.oldest_first.len() >= HANDSHAKES_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            oldest.abort();
        }

        let mut link = Link::new(
            stream,
            Connection::incoming(Instant::now(), &self.peers, remote),
        );
        let diversion = self.diversion.clone();
        let wait = self.peers.settings().dial_time_max();
        let handshake = async move {
            if let Some(diversion) = diversion {
                let mut first = [0];
                // Errors are ignored here, because the handshake reports a silent or lost dialer.
                let _ = timeout(wait, link.stream.peek(&mut first)).await;
                if first == [DIVERTED] {
                    let _ = diversion.try_send(link.stream);
                    // The socket has a new owner, so this task yields no link.
                    return Err(Closed::Replaced);
                }
            }
            link.run_handshake().await.map(|()| link)
        };
        self.oldest_first
            .push_back(self.handshakes.spawn(handshake));
    }
}

/// A connection to one peer, with its socket. It makes progress only while a method is awaited.
#[derive(Debug)]
pub struct Link {
    stream: TcpStream,
    connection: Connection,
    /// Fires at the connection's next timeout.
    timer: Pin<Box<Sleep>>,
    /// The buffer for reads from the socket.
    buffer: Vec<u8>,
}

impl Link {
    fn new(stream: TcpStream, connection: Connection) -> Self {
        Self {
            stream,
            timer: Box::pin(sleep_until(connection.poll_timeout().into())),
            connection,
            buffer: vec![0; HANDSHAKE_READ_BYTES],
        }
    }

    /// The peer's handshake message.
    pub fn peer(&self) -> &Greeting {
        let peer = self.connection.peer();
        peer.expect("a link is handed out only after the peer's handshake")
    }

    /// The address of the peer's socket.
    pub fn remote(&self) -> SocketAddr {
        self.connection.remote()
    }

    /// Accepts a dialer, with the program's own part of the answer. [`receive`](Self::receive)
    /// sends the answer, or the refusal if the dialer is [too old](super::Refusal::Outdated).
    pub fn accept(&mut self, application: &[u8]) {
        self.connection.accept(Instant::now(), application);
        self.buffer.resize(READ_BYTES, 0);
    }

    /// Refuses the peer and logs the reason. A dialer that was not accepted yet is told.
    pub async fn refuse(mut self, reason: &str) {
        self.connection.refuse(Instant::now(), reason);
        self.idle().await;
    }

    /// Waits for one or more whole frames, each behind its length; see [`frames`](super::frames).
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn receive(&mut self) -> Result<&[u8], Closed> {
        let len = self
            .until(|connection, now| connection.ready_frames(now))
            .await?;
        Ok(self.connection.take_frames(len))
    }

    /// As [`receive`](Self::receive), but returns `None` whenever more of an unfinished frame has
    /// arrived; see [`Contact::Sending`].
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn receive_or_contact(&mut self) -> Result<Option<&[u8]>, Closed> {
        // The outer `Some` ends the wait. The inner option is the length of the whole frames.
        let arrival = |connection: &mut Connection, now| match connection.ready_frames(now) {
            Some(len) => Some(Some(len)),
            None => connection.poll_contact().map(|_| None),
        };
        let len = self.until(arrival).await?;
        Ok(len.map(|len| self.connection.take_frames(len)))
    }

    /// Takes a [queue of frames](super::push_frame), which are sent while a method is awaited.
    /// Queue more only when the link [is flushed](Self::is_flushed).
    pub fn queue(&mut self, frames: &mut Vec<u8>) {
        self.connection.send_bulk(Instant::now(), frames);
    }

    /// Takes a queue of short frames that overtake the others, such as votes and heartbeats.
    pub fn queue_urgent(&mut self, frames: &mut Vec<u8>) {
        self.connection.send(Instant::now(), frames);
    }

    /// Whether the socket has taken all frames.
    pub fn is_flushed(&self) -> bool {
        self.connection.poll_output().is_empty()
    }

    /// The bytes that are still in flight; see [`Connection::backlog`].
    pub fn backlog(&self) -> usize {
        self.connection.backlog()
    }

    /// Sends until the link has become flushed, its backlog has changed, or the transfer has made
    /// progress that counts as a [`Contact`]. Returns that contact, if there is one.
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn advance(&mut self) -> Result<Option<Contact>, Closed> {
        let before = (self.is_flushed(), self.backlog());
        let change = |connection: &mut Connection, now| {
            // An acceptor sends no frames, but this also handles its pings and receipts.
            connection.poll_frames(now);
            let contact = connection.poll_contact();
            let after = (connection.poll_output().is_empty(), connection.backlog());
            (contact.is_some() || after != before).then_some(contact)
        };
        self.until(change).await
    }

    /// Takes a [queue of frames](super::push_frame), and waits until the socket has taken them.
    ///
    /// # Errors
    ///
    /// The connection has ended.
    pub async fn send(&mut self, frames: &mut Vec<u8>) -> Result<(), Closed> {
        self.queue(frames);
        let is_sent = |connection: &mut Connection, now| {
            connection.poll_frames(now);
            connection.poll_output().is_empty().then_some(())
        };
        self.until(is_sent).await
    }

    /// Keeps a dialled connection alive while there is nothing to send, and returns when it ends.
    pub async fn idle(&mut self) -> Closed {
        let never = |connection: &mut Connection, now| {
            connection.poll_frames(now);
            None::<std::convert::Infallible>
        };
        let Err(closed) = self.until(never).await;
        closed
    }

    /// Drives the connection until it leaves the phase `Handshake`.
    async fn run_handshake(&mut self) -> Result<(), Closed> {
        let is_over =
            |connection: &mut Connection, _| (connection.phase() != Phase::Handshake).then_some(());
        self.until(is_over).await
    }

    /// Drives the connection until `goal` returns a result, or the connection ends.
    ///
    /// The future buffers no input or output of its own, which makes it safe to cancel.
    async fn until<T>(
        &mut self,
        mut goal: impl FnMut(&mut Connection, Instant) -> Option<T>,
    ) -> Result<T, Closed> {
        poll_fn(|context| {
            loop {
                let now = Instant::now();

                // A link that always has work must still run its timer and send its pings. It reads
                // first, so that a peer whose pings wait in the socket does not count as silent.
                if now >= self.connection.poll_timeout() {
                    self.read(context, now);
                    self.connection.handle_timeout(now);
                }
                self.write(context, now);

                let reached = goal(&mut self.connection, now);
                if let Some(closed) = self.connection.closed() {
                    return Poll::Ready(Err(closed.clone()));
                }
                if let Some(reached) = reached {
                    return Poll::Ready(Ok(reached));
                }

                // Sleep only when both the socket and the timer are pending, and so hold the waker.
                if !self.read(context, now) && self.poll_timer(context, now).is_pending() {
                    return Poll::Pending;
                }
            }
        })
        .await
    }

    /// Polls the connection's timer, and handles its timeout if it has fired.
    fn poll_timer(&mut self, context: &mut Context<'_>, now: Instant) -> Poll<()> {
        let deadline = self.connection.poll_timeout().into();
        if self.timer.deadline() != deadline {
            self.timer.as_mut().reset(deadline);
        }
        std::task::ready!(self.timer.as_mut().poll(context));

        // The runtime's clock may be ahead of the system's, as when a test pauses it.
        self.connection.handle_timeout(now.max(deadline.into_std()));
        Poll::Ready(())
    }

    /// Writes the connection's output until it is empty or the socket would block.
    fn write(&mut self, context: &mut Context<'_>, now: Instant) {
        while !self.connection.poll_output().is_empty() {
            let output = self.connection.poll_output();
            match Pin::new(&mut self.stream).poll_write(context, output) {
                Poll::Ready(Ok(0)) => {
                    return self.connection.handle_lost(now, io::ErrorKind::WriteZero);
                }
                Poll::Ready(Ok(len)) => self.connection.handle_sent(len),
                Poll::Ready(Err(error)) => return self.connection.handle_lost(now, error.kind()),
                Poll::Pending => return,
            }
        }
    }

    /// Reads once. Returns `false` if no read was possible.
    fn read(&mut self, context: &mut Context<'_>, now: Instant) -> bool {
        // The connection takes no input until the program has accepted or refused the dialer.
        if self.connection.phase() == Phase::Asked {
            return false;
        }

        let mut buffer = ReadBuf::new(&mut self.buffer);
        match Pin::new(&mut self.stream).poll_read(context, &mut buffer) {
            Poll::Ready(Ok(())) if buffer.filled().is_empty() => {
                // Whole frames that arrived before the end are delivered first.
                if self.connection.ready_frames(now).is_none() {
                    self.connection
                        .handle_lost(now, io::ErrorKind::UnexpectedEof);
                }
            }
            Poll::Ready(Ok(())) => self.connection.handle_input(now, buffer.filled()),
            Poll::Ready(Err(error)) => self.connection.handle_lost(now, error.kind()),
            Poll::Pending => return false,
        }
        true
    }
}
