//! Forwards what arrives at the port of a stopped node to another node, as a reused address would.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Result;

use crate::columns::Port;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Forwards one connection or datagram, and fails if none is waiting.
type Step = Box<dyn Fn(&Arc<Flags>) -> io::Result<()> + Send>;

/// It takes no new connections once it is dropped. The others end with their nodes.
pub(super) struct Relay {
    flags: Arc<Flags>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Flags {
    has_forwarded: AtomicBool,
    is_over: AtomicBool,
}

impl Relay {
    pub(super) fn start(from: Port, to: Port) -> Result<Self> {
        let flags = Arc::new(Flags::default());
        let (shared, to) = (Arc::clone(&flags), to.address());
        let step: Step = match from {
            Port::Clients(from) | Port::Tcp(from) => {
                let listener = TcpListener::bind(from)?;
                listener.set_nonblocking(true)?;
                Box::new(move |flags| connect(listener.accept()?.0, to, flags))
            }
            Port::Udp(from) => {
                let socket = UdpSocket::bind(from)?;
                socket.set_nonblocking(true)?;
                Box::new(move |flags| {
                    let mut datagram = [0; 1 << 16];
                    let (len, sender) = socket.recv_from(&mut datagram)?;
                    if sender != to {
                        socket.send_to(&datagram[..len], to)?;
                        flags.has_forwarded.store(true, Ordering::Relaxed);
                    }
                    Ok(())
                })
            }
        };
        let thread = Some(thread::spawn(move || {
            while !shared.is_over.load(Ordering::Relaxed) {
                if step(&shared).is_err() {
                    thread::sleep(POLL_INTERVAL);
                }
            }
        }));
        Ok(Self { flags, thread })
    }

    pub(super) fn has_forwarded(&self) -> bool {
        self.flags.has_forwarded.load(Ordering::Relaxed)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.flags.is_over.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}

fn connect(near: TcpStream, to: SocketAddr, flags: &Arc<Flags>) -> io::Result<()> {
    let far = TcpStream::connect(to)?;
    for (mut from, mut to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
        let flags = Arc::clone(flags);
        thread::spawn(move || {
            let mut chunk = [0; 4096];
            while let Ok(len @ 1..) = from.read(&mut chunk)
                && to.write_all(&chunk[..len]).is_ok()
            {
                flags.has_forwarded.store(true, Ordering::Relaxed);
            }
            // The other side may have closed it already.
            let _ = to.shutdown(Shutdown::Both);
        });
    }
    Ok(())
}
