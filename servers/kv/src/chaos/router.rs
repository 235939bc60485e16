//! A minimal cluster client, which follows `MOVED` and has one request in flight.
//!
//! The sharded demo and the fault injection test use it to reach whichever shard owns a key. It
//! learns routes only from redirects. Replies are returned as text, in which an error begins with
//! `-`.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::HashMap;
use std::time::Instant;

use anyhow::bail;
use hashring::interop::redis::slot;
use tokio::time::sleep;

use crate::chaos::demo::group::WAIT_TIME_MAX;
use crate::io::client::Connection;

const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Neighbouring slots mostly have one owner, so they share a cached address.
const SLOTS_PER_ROUTE: u16 = 128;

/// A cluster client with its cached routes and connections.
#[derive(Debug)]
pub struct Router {
    /// The nodes to try without a route. The list rotates, so that attempts reach each in turn.
    nodes: Vec<SocketAddr>,
    /// The presumed owner of each run of `SLOTS_PER_ROUTE` slots.
    routes: HashMap<u16, SocketAddr>,
    connections: HashMap<SocketAddr, Connection>,
}

impl Router {
    /// A client that starts at these nodes, of which there is at least one.
    pub fn new(nodes: Vec<SocketAddr>) -> Self {
        Self {
            nodes,
            routes: HashMap::new(),
            connections: HashMap::new(),
        }
    }

    /// Sends a request whose second word is its key, and repeats it as long as it certainly had no
    /// effect. Returns the reply as text, or `None` if the outcome is unknown.
    ///
    /// # Errors
    /// No node served the slot in time.
    pub async fn call(&mut self, words: &[&[u8]]) -> anyhow::Result<Option<String>> {
        let slot = slot(words[1]);
        let start = Instant::now();
        let mut is_first_attempt = true;
        loop {
            let address = *self
                .routes
                .entry(slot / SLOTS_PER_ROUTE)
                .or_insert(self.nodes[0]);
            let reply = self.send(address, words).await;
            self.nodes.rotate_left(1);

            // Choose the node for the next attempt: the one that a redirect names, or else the next
            // in turn.
            let next = match Vec::from_iter(reply.splitn(3, ' '))[..] {
                ["-MOVED", _, address] => address.parse()?,
                ["-CLUSTERDOWN" | "-TRYAGAIN" | "-LOADING" | "-UNCERTAIN", ..] => self.nodes[0],
                _ => return Ok(Some(reply)),
            };
            self.routes.insert(slot / SLOTS_PER_ROUTE, next);

            // The request may have taken effect, so it must not be repeated.
            if reply.starts_with("-UNCERTAIN") {
                return Ok(None);
            }
            if start.elapsed() > WAIT_TIME_MAX {
                bail!("no node serves slot {slot}; the last reply, from {address}, is {reply}");
            }
            // One redirect is normal. More suggest an election or a slot move, which takes time.
            if !core::mem::take(&mut is_first_attempt) {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// As [`Self::call`], but also retries after an unknown outcome. So the request may take effect
    /// more than once.
    ///
    /// # Errors
    /// No node served the slot in time.
    pub async fn call_idempotent(&mut self, words: &[impl AsRef<[u8]>]) -> anyhow::Result<String> {
        let words = Vec::from_iter(words.iter().map(AsRef::as_ref));
        let start = Instant::now();
        while start.elapsed() < WAIT_TIME_MAX {
            if let Some(reply) = self.call(&words).await? {
                return Ok(reply);
            }
        }
        bail!("no node answers for slot {}", slot(words[1]))
    }

    /// Sends one request, and returns the reply as text. A connection failure becomes the error
    /// reply with the same meaning: `CLUSTERDOWN` if nothing was sent, and otherwise `UNCERTAIN`.
    async fn send(&mut self, address: SocketAddr, words: &[&[u8]]) -> String {
        let mut connection = match self.connections.remove(&address) {
            Some(connection) => connection,
            None => match Connection::open(address).await {
                Ok(connection) => connection,
                Err(lost) => return format!("-CLUSTERDOWN {lost}"),
            },
        };
        match connection.call(words, |reply| reply.to_string()).await {
            Ok(reply) => {
                self.connections.insert(address, connection);
                reply
            }
            Err(lost) => format!("-UNCERTAIN {lost}"),
        }
    }
}
