//! A listening port with a limit on concurrent connections, each served by its own task.
//!
//! At the limit, a new connection evicts the oldest unauthenticated one. If there is none, it is
//! refused.

mod unproven;

use core::net::SocketAddr;
use core::time::Duration;
use std::rc::Rc;
use std::time::Instant;

use anyhow::Context;
use node_io::Complaints;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{spawn_local, yield_now};
use tokio::time::sleep;
use tracing::debug;

pub use unproven::Ticket;
use unproven::Unproven;

/// How long to wait when there is no room for more connections, here or in the system.
const ACCEPT_DELAY: Duration = Duration::from_millis(50);

/// An open port.
pub struct Port {
    listener: TcpListener,
    /// For whom it is, in messages.
    whom: &'static str,
    connections_max: usize,
    /// What is said to one connection too many.
    farewell: &'static [u8],
}

impl Port {
    /// Listens at an address.
    ///
    /// # Errors
    /// Any I/O error.
    pub async fn open(
        address: SocketAddr,
        whom: &'static str,
        connections_max: usize,
        farewell: &'static [u8],
    ) -> anyhow::Result<Self> {
        let bound = TcpListener::bind(address).await;
        let listener = bound.with_context(|| format!("cannot listen at {address} for {whom}"))?;
        Ok(Self {
            listener,
            whom,
            connections_max,
            farewell,
        })
    }

    /// The local address.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn address(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Accepts connections for ever, and runs `serve` for each. A connection may be evicted while
    /// it holds its ticket.
    pub async fn accept<Serving>(
        self,
        serve: impl Fn(TcpStream, SocketAddr, Ticket) -> Serving + 'static,
    ) where
        Serving: Future<Output = ()> + 'static,
    {
        let (count, complaints) = (Rc::new(()), Complaints::default());
        let whom = self.whom;
        let unproven = Unproven::default();
        loop {
            let (stream, address) = match self.listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    let text =
                        format!("cannot accept a connection to the port for {whom}: {error}");
                    complaints.report(Instant::now(), &text);
                    sleep(ACCEPT_DELAY).await;
                    continue;
                }
            };
            let is_full = || Rc::strong_count(&count) > self.connections_max;
            if is_full() {
                // Who can prove itself or end does so first.
                yield_now().await;
            }
            if is_full() && !unproven.evict() {
                let text = format!("on the port for {whom}, there are too many connections");
                complaints.warn(Instant::now(), address.ip(), &text);
                // If it cannot be told, closing says it too.
                let _ = stream.try_write(self.farewell);
                drop(stream);
                sleep(ACCEPT_DELAY).await;
                continue;
            }
            let share = Rc::clone(&count);
            let (ticket, evicted) = unproven.add();
            let serving = serve(stream, address, ticket);
            spawn_local(async move {
                tokio::select! {
                    biased;
                    () = serving => {}
                    Ok(()) = evicted => debug!("a connection made room for another"),
                }
                drop(share);
            });
        }
    }
}
