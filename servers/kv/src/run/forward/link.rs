//! The connection to the leader's client port that carries one client's forwarded requests.
//!
//! The client's `Forwarder` owns the link, and replaces it after any error. The link only moves
//! bytes: it takes encoded requests from the `Queue`, splits the input into replies without
//! decoding them, and passes each reply back to the queue.

use core::pin::Pin;
use core::task::{Context, Poll};
use std::rc::Rc;

use anyhow::{Context as _, ensure};
use node_io::net::{Addresses, Keepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::queue::Queue;
use crate::base::endpoint::Endpoint;
use crate::base::stream::Stream;
use crate::base::watch::Instant;
use crate::io::access::{Access, TooManyClients};
use crate::io::client::{Connection, Lost};
use crate::io::frame::Framer;
use crate::io::session::FORWARDER;
use crate::replicate::gate;
use crate::replicate::replica::Replica;
use crate::run::node::Node;

/// The size of a read, and the capacity that an empty buffer keeps.
const BUFFER_BYTES: usize = 16 * 1024;

/// A connection attempt in progress.
pub(super) type Dial = Pin<Box<dyn Future<Output = anyhow::Result<Link>>>>;

/// An open connection to a node that was the leader when it was dialled.
pub(super) struct Link {
    /// The id of the node at the other end.
    pub(super) node: u64,
    /// When that node was last known to lead.
    pub(super) led_at: Instant,
    /// When that node last sent anything, or had no reply pending.
    pub(super) heard_at: Instant,
    /// The sending side is to be shut down, which ends a blocking request at the other end.
    pub(super) is_finishing: bool,
    /// The sending side has been shut down.
    is_finished: bool,
    stream: Stream,
    /// Encoded requests, of which the first `sent` bytes have been written.
    out: Vec<u8>,
    sent: usize,
    /// The beginning of the next reply.
    arrived: Vec<u8>,
    /// Finds the end of each reply in `arrived`.
    framer: Framer,
}

impl Link {
    /// Starts to connect to the member `node`. `None` if its address is not known.
    pub(super) fn dial(
        node: u64,
        engine: &dyn Replica,
        access: &Access,
        own: &Node,
    ) -> Option<Dial> {
        let address = engine.store().address(node)?.client.parse().ok()?;
        let name = engine.topology().name(node);
        let mut access = access.clone();
        access.tls = own.tls().map(|tls| tls.for_nodes().1.into());
        let routes = Rc::clone(&own.routes);

        let opening = async move {
            let found = routes.client_port(node, &address, &access).await;
            let found = found.with_context(|| format!("cannot resolve {address}"))?;
            let connection = access.connect_at(&address, found.as_slice()).await?;
            if let Addresses::Remembered(remote) = found
                && access.has_bare_password()
            {
                routes.confirm(node, remote).await?;
            }
            let opened = greet(&access, &address, connection, &name).await;
            if let (Addresses::Remembered(remote), Err(error)) = (&found, &opened)
                && !error.is::<Lost>()
            {
                // The network has worked, so another server has answered.
                routes.resolver.forget(address.as_str(), *remote);
            }
            let stream = opened?;
            routes
                .resolver
                .remember(address.as_str(), stream.socket().peer_addr()?);
            stream.set_keepalive(Keepalive::ToNode);

            anyhow::Ok(Self {
                node,
                led_at: Instant::now(),
                heard_at: Instant::now(),
                is_finishing: false,
                is_finished: false,
                stream,
                out: Vec::new(),
                sent: 0,
                arrived: Vec::new(),
                framer: Framer::default(),
            })
        };
        let error_context = move || format!("cannot forward to node {node}");
        Some(Box::pin(async move {
            opening.await.with_context(error_context)
        }))
    }

    /// The bytes of an incomplete reply.
    pub(super) fn buffered(&self) -> usize {
        self.arrived.len()
    }

    /// Reads once, and passes each complete reply to `queue`. Returns whether any bytes arrived.
    pub(super) fn receive(
        &mut self,
        node: &Node,
        queue: &mut Queue,
        context: &mut Context<'_>,
    ) -> anyhow::Result<bool> {
        let mut buffer = [core::mem::MaybeUninit::uninit(); BUFFER_BYTES];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        if Pin::new(&mut self.stream)
            .poll_read(context, &mut buffer)?
            .is_pending()
        {
            return Ok(false);
        }
        ensure!(!buffer.filled().is_empty(), "it was closed");
        self.heard_at = Instant::now();
        self.arrived.extend(buffer.filled());

        let mut start = 0;
        while let Some(len) = self.framer.measure(&self.arrived[start..])? {
            let reply = &self.arrived[start..start + len];
            // A redirection to another shard is for the client to follow.
            if node.look(|engine| gate::redirects_to_other_shard(engine, reply)) {
                queue.expect_moved(reply);
            }
            queue.handle_reply(reply)?;
            start += len;
        }
        if start > 0 {
            self.arrived.drain(..start);
            self.arrived.shrink_to(2 * BUFFER_BYTES);
        }
        Ok(true)
    }

    /// Moves the queue's unsent requests into the send buffer.
    pub(super) fn load(&mut self, queue: &mut Queue) {
        // Drop the written bytes only once they fill half of the buffer, which limits the copying.
        if self.sent > self.out.len() / 2 {
            self.out.drain(..core::mem::take(&mut self.sent));
        }
        queue.send(&mut self.out);
    }

    /// Writes as much as the socket takes.
    pub(super) fn send(&mut self, context: &mut Context<'_>) -> anyhow::Result<()> {
        let mut stream = Pin::new(&mut self.stream);
        while self.sent < self.out.len() {
            let unsent = &self.out[self.sent..];
            let Poll::Ready(len) = stream.as_mut().poll_write(context, unsent)? else {
                return Ok(());
            };
            ensure!(len > 0, "it was closed");
            self.sent += len;
        }

        self.sent = 0;
        self.out.clear();
        self.out.shrink_to(BUFFER_BYTES);

        // Always flush, because TLS may buffer. Shut down only after a complete flush.
        if !self.is_finished && stream.as_mut().poll_flush(context)?.is_ready() && self.is_finishing
        {
            self.is_finished = stream.poll_shutdown(context)?.is_ready();
        }
        Ok(())
    }
}

/// Authenticates at the client port `address`, and checks that the node `name` answers.
async fn greet(
    access: &Access,
    address: &Endpoint,
    connection: Connection,
    name: &str,
) -> anyhow::Result<Stream> {
    let mut connection = access.authenticate(address, connection).await?;
    // This name marks the connection as a forwarder's, so that its requests are not forwarded again.
    connection.push([&b"CLIENT"[..], b"SETINFO", b"LIB-NAME", FORWARDER].into_iter());
    // An address that is meant for clients may lead to another server from this machine, so check
    // who answers.
    connection.push([&b"CLUSTER"[..], b"MYID"].into_iter());
    connection.send().await?;

    let reply = connection.receive(|reply| reply.to_string()).await?;
    TooManyClients::check(address, &reply)?;
    ensure!(reply == "+OK", "{address} answers {reply:?}");
    let reply = connection.receive(|reply| reply.to_string()).await?;
    ensure!(
        reply == name,
        "another server is at {address}: check --announce"
    );
    Ok(connection.into_stream())
}
