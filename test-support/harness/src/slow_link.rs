//! A TCP proxy on loopback that limits and counts the bytes on their way to one node.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// The link into a node. All connections to the node share its rate, and their answers are not
/// limited. It takes no new connections once it is dropped.
#[derive(Debug)]
pub struct SlowLink {
    addresses: Vec<SocketAddr>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    bytes_per_second: Option<u32>,
    bytes: usize,
    connections: usize,
    /// When the bytes accepted so far will have been transmitted.
    free_at: Instant,
    is_over: bool,
}

impl SlowLink {
    /// Forwards from the first address of each pair to the second, without a limit.
    ///
    /// # Panics
    ///
    /// An address cannot be bound.
    #[must_use]
    pub fn start(ports: &[(SocketAddr, SocketAddr)]) -> Self {
        let state = Arc::new(Mutex::new(State {
            bytes_per_second: None,
            bytes: 0,
            connections: 0,
            free_at: Instant::now(),
            is_over: false,
        }));
        for &(from, to) in ports {
            let listener = TcpListener::bind(from).expect("the address of the link is free");
            let state = Arc::clone(&state);
            thread::spawn(move || {
                let accepted = listener.incoming().flatten();
                for near in accepted.take_while(|_| !lock(&state).is_over) {
                    lock(&state).connections += 1;
                    // The node may be down.
                    let _ = connect(near, to, &state);
                }
            });
        }
        let addresses = ports.iter().map(|(from, _)| *from).collect();
        Self { addresses, state }
    }

    /// Sets the rate, and counts from zero.
    pub fn limit(&self, bytes_per_second: u32) {
        let mut state = lock(&self.state);
        state.bytes_per_second = Some(bytes_per_second);
        (state.bytes, state.connections) = (0, 0);
    }

    /// The bytes that have gone to the node.
    #[must_use]
    pub fn bytes(&self) -> usize {
        lock(&self.state).bytes
    }

    /// How often the node was dialled.
    #[must_use]
    pub fn connections(&self) -> usize {
        lock(&self.state).connections
    }
}

impl Drop for SlowLink {
    fn drop(&mut self) {
        lock(&self.state).is_over = true;
        for address in &self.addresses {
            // Connecting unblocks the thread that waits in `accept`.
            let _ = TcpStream::connect(address);
        }
    }
}

fn lock(state: &Mutex<State>) -> std::sync::MutexGuard<'_, State> {
    state.lock().expect("no thread panics with the lock")
}

fn connect(near: TcpStream, to: SocketAddr, state: &Arc<Mutex<State>>) -> std::io::Result<()> {
    let far = TcpStream::connect(to)?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (back, state) = ((far.try_clone()?, near.try_clone()?), Arc::clone(state));
    thread::spawn(move || carry(back, |_| {}));
    thread::spawn(move || carry((near, far), |len| thread::sleep(admit(&state, len))));
    Ok(())
}

/// Counts bytes, and returns how long they have to wait.
fn admit(state: &Mutex<State>, len: usize) -> Duration {
    let (mut state, now) = (lock(state), Instant::now());
    let seconds = (state.bytes_per_second).map_or(0.0, |rate| len as f64 / f64::from(rate));
    state.bytes += len;
    state.free_at = state.free_at.max(now) + Duration::from_secs_f64(seconds);
    state.free_at - now
}

fn carry((mut from, mut to): (TcpStream, TcpStream), wait: impl Fn(usize)) {
    let mut chunk = [0; 8 << 10];
    while let Ok(len @ 1..) = from.read(&mut chunk) {
        wait(len);
        if to.write_all(&chunk[..len]).is_err() {
            break;
        }
    }
    // Either end may be closed already.
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}
