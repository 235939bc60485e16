//! Sockets for tokio. Each stream has [`Keepalive::Client`](super::Keepalive::Client).

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream, ToSocketAddrs, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Addresses, Resolver, prepare};

/// How long an address may be silent before the next one is dialled beside it.
const HEAD_START: Duration = Duration::from_millis(250);

/// Listens at the first of these addresses that is free.
///
/// # Errors
///
/// The operating system's error for the last address.
pub async fn listen(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    TcpListener::bind(address).await
}

/// Waits for a connection. It is safe to cancel.
///
/// # Errors
///
/// The operating system's error. A lack of descriptors may last, so pause before the next call.
pub async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    poll_fn(|context| poll_accept(listener, context)).await
}

pub(crate) fn poll_accept(
    listener: &TcpListener,
    context: &mut Context<'_>,
) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
    let accepted = std::task::ready!(listener.poll_accept(context));
    Poll::Ready(accepted.inspect(|(stream, _)| prepare(stream)))
}

/// Connects to the address that answers first. Each has `time_max`, and a head start of 250 ms over
/// the next one. A name is looked up anew; for a node that is dialled often, see [`resolve`].
///
/// # Errors
///
/// The lookup has failed, or the error of the address that has failed last.
pub async fn connect(address: impl ToSocketAddrs, time_max: Duration) -> io::Result<TcpStream> {
    let remotes: Vec<_> = lookup_host(address).await?.collect();
    if let [remote] = remotes[..] {
        return connect_one(remote, time_max).await;
    }

    let mut remotes = remotes.into_iter();
    let mut dials = JoinSet::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        if let Some(remote) = remotes.next() {
            dials.spawn(connect_one(remote, time_max));
        }
        match timeout(HEAD_START, dials.join_next()).await {
            Ok(Some(dialled)) => match dialled? {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error,
            },
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

async fn connect_one(remote: SocketAddr, time_max: Duration) -> io::Result<TcpStream> {
    let connected = timeout(time_max, TcpStream::connect(remote)).await;
    let connected = connected.map_err(|_| io::ErrorKind::TimedOut)?;
    connected.inspect(prepare)
}

/// Where to dial `name`, a `host:port`, now. It is safe to cancel.
///
/// # Errors
///
/// The lookup has failed, and no address is remembered.
pub async fn resolve(resolver: &Resolver, name: &str) -> io::Result<Addresses> {
    let asked = Instant::now();
    wait_for_addresses(|now, waker| resolver.poll(now, name, asked, waker)).await
}

/// Calls `poll` whenever [`Resolver::poll`] may have a new result.
pub(crate) async fn wait_for_addresses<T>(mut poll: impl FnMut(Instant, &Waker) -> Poll<T>) -> T {
    loop {
        let answer = poll_fn(|context| poll(Instant::now(), context.waker()));
        if let Ok(found) = timeout(Resolver::LOOKUP_WAIT, answer).await {
            return found;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_ends_have_keepalive_at_whichever_address_answers() {
        let listener = listen("127.0.0.1:0").await.unwrap();
        let remotes = [
            harness::ports::free_address(),
            listener.local_addr().unwrap(),
        ];
        let dialled = connect(&remotes[..], Duration::from_secs(60))
            .await
            .unwrap();
        let (accepted, _) = accept(&listener).await.unwrap();
        for stream in [dialled, accepted] {
            assert!(socket2::SockRef::from(&stream).keepalive().unwrap());
            assert!(stream.nodelay().unwrap());
        }
    }
}
