//! A TCP proxy that cuts, delays, limits and counts the traffic between nodes.
//!
//! A [`Proxy`] listens at the address that a node announces, and forwards each connection to the
//! address where the node listens. Each direction of a connection passes through a [`Link`], which
//! has the faults and the counters. This needs no privileges or tools.
//!
//! When one end closes a connection, the proxy closes both directions: there is no half-close.

use std::io::{self, Read, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Short chunks keep a limited rate even.
const CHUNK_BYTES: usize = 8 << 10;
/// A link that delays each chunk takes longer ones.
const DELAYED_CHUNK_BYTES: usize = 64 << 10;
/// The bytes in flight on a connection with latency, as Linux limits them by default (`tcp_wmem`).
const WINDOW_BYTES: usize = 4 << 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(80);

/// A listening port. Dropping it frees the port, and leaves the open connections to their ends.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
    acceptor: Option<JoinHandle<()>>,
}

/// Where one connection goes, and through which links.
#[derive(Debug)]
pub struct Route {
    /// The address to connect to. If that fails, the proxy closes the dialer's connection.
    pub target: SocketAddr,
    /// The bytes that the router has read from the dialer. They are forwarded first.
    pub prefix: Vec<u8>,
    /// The link from the dialer to the target.
    pub inbound: Link,
    /// The link from the target to the dialer.
    pub outbound: Link,
}

impl Proxy {
    /// Forwards from `listen` to `target` through `link`. The answers pass freely.
    ///
    /// # Errors
    ///
    /// `listen` cannot be bound.
    pub fn start(listen: SocketAddr, target: SocketAddr, link: &Link) -> io::Result<Self> {
        let link = link.clone();
        Self::with_router(listen, move |_| {
            Ok(Route {
                target,
                prefix: Vec::new(),
                inbound: link.clone(),
                outbound: Link::default(),
            })
        })
    }

    /// Asks `router` for the route of each connection. It runs on the connection's own thread, so
    /// it may wait, and read a handshake to learn who has dialled. An error closes the connection.
    ///
    /// # Errors
    ///
    /// `listen` cannot be bound.
    pub fn with_router(
        listen: SocketAddr,
        router: impl Fn(&TcpStream) -> io::Result<Route> + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind(listen)?;
        let address = listener.local_addr()?;
        let router = Arc::new(router);
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_stopped);
        let acceptor = thread::spawn(move || {
            for accepted in listener.incoming().take_while(|_| !stop.load(Relaxed)) {
                let Ok(dialer) = accepted else {
                    // The process may be out of file descriptors.
                    thread::sleep(RETRY_INTERVAL);
                    continue;
                };
                let router = Arc::clone(&router);
                // A node dials again after an error.
                thread::spawn(move || forward(router(&dialer)?, dialer));
            }
        });
        Ok(Self {
            address,
            is_stopped,
            acceptor: Some(acceptor),
        })
    }

    /// The address at which the proxy listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.is_stopped.store(true, Relaxed);
        // Connecting unblocks the thread that waits in `accept`.
        if TcpStream::connect(self.address).is_ok() {
            self.acceptor.take().map(JoinHandle::join);
        }
    }
}

/// A fault on a link. It applies to open connections and to new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Each chunk of up to 64 KiB waits this long, and the next one waits behind it.
    Stall(Duration),
    /// Bytes are held back, and delivered when the fault ends.
    Hold,
    /// Bytes are lost, as on a broken cable. The connections are closed when the fault ends.
    Discard,
}

/// One direction of any number of connections, which share its rate. A clone is the same link.
#[derive(Clone, Debug, Default)]
pub struct Link {
    latency: Option<Duration>,
    state: Arc<Mutex<State>>,
    fault_changed: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct State {
    fault: Option<Fault>,
    bytes_per_second: Option<u32>,
    /// When the bytes accepted so far will have been transmitted.
    free_at: Option<Instant>,
    bytes: usize,
    dials: usize,
    connections: Vec<Weak<Connection>>,
}

impl Link {
    /// A link on which bytes arrive `latency` late, with up to 4 MiB in flight on each connection.
    #[must_use]
    pub fn with_latency(latency: Duration) -> Self {
        Self {
            latency: Some(latency),
            ..Self::default()
        }
    }

    /// Replaces the fault. `None` heals the link.
    pub fn set_fault(&self, fault: Option<Fault>) {
        let mut state = self.state();
        if state.fault == Some(Fault::Discard) && fault != state.fault {
            for connection in state.connections.iter().filter_map(Weak::upgrade) {
                connection.close();
            }
        }
        state.fault = fault;
        self.fault_changed.notify_all();
    }

    /// Blocks while the fault is [`Fault::Hold`].
    pub fn wait_while_held(&self) {
        let is_held = |state: &mut State| state.fault == Some(Fault::Hold);
        drop(self.fault_changed.wait_while(self.state(), is_held));
    }

    /// Limits the rate, and counts bytes and dials from zero.
    pub fn limit(&self, bytes_per_second: u32) {
        let mut state = self.state();
        state.bytes_per_second = Some(bytes_per_second);
        state.bytes = 0;
        state.dials = 0;
    }

    /// The bytes that have crossed the link.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.state().bytes
    }

    /// How many connections had this as their inbound link, even if their target was down.
    #[must_use]
    pub fn dials(&self) -> usize {
        self.state().dials
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fault(&self) -> Option<Fault> {
        self.state().fault
    }

    /// Copies one direction of a connection, until `from` ends or `to` fails.
    fn copy(&self, mut from: impl Read, to: &TcpStream) -> io::Result<()> {
        if let Some(latency) = self.latency {
            self.copy_late(from, to, latency);
            return Ok(());
        }
        let mut buffer = vec![0; DELAYED_CHUNK_BYTES];
        loop {
            let len_max = match self.fault() {
                Some(Fault::Stall(_)) => DELAYED_CHUNK_BYTES,
                Some(Fault::Hold | Fault::Discard) | None => CHUNK_BYTES,
            };
            match from.read(&mut buffer[..len_max]) {
                Ok(0) => return Ok(()),
                Ok(len) => self.deliver(&buffer[..len], to)?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Like `copy`, but reads on while a second thread waits for earlier chunks to be due.
    fn copy_late(&self, mut from: impl Read, to: &TcpStream, latency: Duration) {
        let (sender, chunks) = mpsc::channel::<(Instant, Vec<u8>)>();
        let in_flight = &AtomicUsize::new(0);
        thread::scope(|scope| {
            scope.spawn(move || {
                for (due, chunk) in chunks {
                    thread::sleep(due.saturating_duration_since(Instant::now()));
                    if self.deliver(&chunk, to).is_err() {
                        // That ends the other direction, which closes the connection.
                        let _ = to.shutdown(Shutdown::Both);
                    }
                    in_flight.fetch_sub(chunk.len(), Relaxed);
                }
            });
            let mut buffer = vec![0; DELAYED_CHUNK_BYTES];
            while let Ok(len @ 1..) = from.read(&mut buffer) {
                in_flight.fetch_add(len, Relaxed);
                // The receiver lives as long as the sender.
                let _ = sender.send((Instant::now() + latency, buffer[..len].to_vec()));
                while in_flight.load(Relaxed) >= WINDOW_BYTES {
                    thread::sleep(Duration::from_millis(1));
                }
            }
            drop(sender);
        });
    }

    /// Writes a chunk when the fault and the rate allow it.
    fn deliver(&self, chunk: &[u8], mut to: &TcpStream) -> io::Result<()> {
        if let Some(Fault::Stall(time)) = self.fault() {
            thread::sleep(time);
        }
        self.wait_while_held();

        let mut state = self.state();
        if state.fault == Some(Fault::Discard) {
            return Ok(());
        }
        state.bytes += chunk.len();
        let wait = state.reserve(chunk.len());
        drop(state);

        thread::sleep(wait);
        to.write_all(chunk)
    }
}

impl State {
    /// Queues `len` bytes behind the earlier ones, and returns how long they have to wait.
    fn reserve(&mut self, len: usize) -> Duration {
        let Some(rate) = self.bytes_per_second else {
            return Duration::ZERO;
        };
        let now = Instant::now();
        let start = self.free_at.unwrap_or(now).max(now);
        let end = start + Duration::from_secs_f64(len as f64 / f64::from(rate));
        self.free_at = Some(end);
        end - now
    }
}

#[derive(Debug)]
struct Connection {
    dialer: TcpStream,
    target: TcpStream,
}

impl Connection {
    fn close(&self) {
        // Either end may be closed already.
        let _ = self.dialer.shutdown(Shutdown::Both);
        let _ = self.target.shutdown(Shutdown::Both);
    }
}

/// Forwards one connection until it is closed.
fn forward(route: Route, dialer: TcpStream) -> io::Result<()> {
    route.inbound.state().dials += 1;
    let target = TcpStream::connect(route.target)?;
    dialer.set_nodelay(true)?;
    target.set_nodelay(true)?;
    let connection = Arc::new(Connection { dialer, target });
    for link in [&route.inbound, &route.outbound] {
        let connections = &mut link.state().connections;
        connections.retain(|other| other.strong_count() > 0);
        connections.push(Arc::downgrade(&connection));
    }

    let Connection { dialer, target } = &*connection;
    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = route.outbound.copy(target, dialer);
            // Behind a broken cable, the dialer cannot see that the target has closed.
            if route.outbound.fault() != Some(Fault::Discard) {
                connection.close();
            }
        });
        let sent = route.prefix.as_slice().chain(dialer);
        let ended = route.inbound.copy(sent, target);
        connection.close();
        ended
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A proxy with this link, and the dialer's and the target's end of a connection through it.
    fn connect(link: &Link) -> (Proxy, TcpStream, TcpStream) {
        let listener = TcpListener::bind(crate::address(0)).unwrap();
        let proxy = Proxy::start(crate::address(0), listener.local_addr().unwrap(), link).unwrap();
        let mut dialer = TcpStream::connect(proxy.address()).unwrap();
        let (mut target, _) = listener.accept().unwrap();
        dialer.write_all(b"a").unwrap();
        target.read_exact(&mut [0]).unwrap();
        (proxy, dialer, target)
    }

    #[test]
    fn a_slow_link_counts_and_delivers_every_byte_before_the_close() {
        for link in [Link::default(), Link::with_latency(RETRY_INTERVAL)] {
            let (_proxy, mut dialer, target) = connect(&link);
            assert_eq!((link.dials(), link.bytes()), (1, 1));
            link.limit(1_000_000);
            let text = "0123456789".repeat(2_000);
            dialer.write_all(text.as_bytes()).unwrap();
            drop(dialer);
            assert_eq!(io::read_to_string(target).unwrap(), text);
            assert_eq!((link.dials(), link.bytes()), (0, text.len()));
        }
    }

    #[test]
    fn held_bytes_arrive_after_the_fault_and_discarded_bytes_never() {
        for (fault, expected) in [(Fault::Hold, "b"), (Fault::Discard, "")] {
            let link = Link::default();
            let (_proxy, mut dialer, mut target) = connect(&link);
            link.set_fault(Some(fault));
            dialer.write_all(b"b").unwrap();
            // The other direction is open.
            target.write_all(b"c").unwrap();
            dialer.read_exact(&mut [0]).unwrap();
            assert_eq!(link.bytes(), 1);

            link.set_fault(None);
            // After `Discard`, the proxy closes the connection by itself.
            if fault == Fault::Hold {
                drop(dialer);
            }
            assert_eq!(io::read_to_string(target).unwrap(), expected);
        }
    }

    #[test]
    fn a_dropped_proxy_frees_its_port() {
        let listen = crate::free_address().unwrap();
        drop(Proxy::start(listen, listen, &Link::default()).unwrap());
        // Another test's child process holds the socket from its fork until its exec.
        crate::Wait::TEST.expect("the port", || TcpListener::bind(listen).ok());
    }
}
