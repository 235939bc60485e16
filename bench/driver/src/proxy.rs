//! A TCP proxy that simulates a distant node.
//!
//! A node sends frames only on connections that it has dialled. So the proxy sits in front of the
//! distant node, and delays its inbound traffic by a whole round trip.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(20);
/// The bytes in flight on a connection, as Linux limits them by default (`tcp_wmem`).
const WINDOW_BYTES: usize = 4 << 20;

pub(crate) struct Proxy {
    pub(crate) address: String,
    delayed_bytes: Arc<AtomicU64>,
}

impl Proxy {
    /// It runs until the process ends.
    pub(crate) fn start(target: String) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, counter) = (listener.local_addr()?.to_string(), Arc::default());
        let delayed_bytes = Arc::clone(&counter);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let (target, counter) = (target.clone(), Arc::clone(&counter));
                // A node dials again after an error.
                thread::spawn(move || relay(&near, &TcpStream::connect(target)?, &counter));
            }
        });
        Ok(Proxy {
            address,
            delayed_bytes,
        })
    }

    pub(crate) fn delayed_bytes(&self) -> u64 {
        self.delayed_bytes.load(Relaxed)
    }
}

fn relay(mut near: &TcpStream, mut far: &TcpStream, counter: &AtomicU64) -> io::Result<()> {
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (sender, pieces) = mpsc::channel::<(Instant, Vec<u8>)>();
    let in_flight = &AtomicUsize::new(0);
    // Either end may be closed already.
    let close = move || drop((near.shutdown(Shutdown::Both), far.shutdown(Shutdown::Both)));
    thread::scope(|scope| {
        scope.spawn(move || {
            let _ = io::copy(&mut far, &mut near);
            close();
        });
        scope.spawn(move || {
            for (due, bytes) in pieces {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                if far.write_all(&bytes).is_err() {
                    close();
                }
                in_flight.fetch_sub(bytes.len(), Relaxed);
                counter.fetch_add(bytes.len() as u64, Relaxed);
            }
            close();
        });
        let mut buffer = vec![0; 64 << 10];
        while let Ok(len @ 1..) = near.read(&mut buffer) {
            in_flight.fetch_add(len, Relaxed);
            // The receiver lives as long as the sender.
            let _ = sender.send((Instant::now() + ROUND_TRIP, buffer[..len].to_vec()));
            while in_flight.load(Relaxed) >= WINDOW_BYTES {
                thread::sleep(Duration::from_millis(1));
            }
        }
        drop(sender);
    });
    Ok(())
}
