//! Forwards what arrives at the port of a stopped node to another node, as a reused address would.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use loopback::proxy::{Link, Proxy};

use crate::columns::Port;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// It takes no new connections or datagrams once it is dropped.
pub(super) enum Relay {
    Tcp { link: Link, _proxy: Proxy },
    Udp { has_forwarded: Arc<AtomicBool> },
}

impl Relay {
    pub(super) fn start(from: Port, to: Port) -> Result<Self> {
        Ok(match from {
            Port::Clients(from) | Port::Tcp(from) => {
                let link = Link::default();
                let _proxy = Proxy::start(from, to.address(), &link)?;
                Self::Tcp { link, _proxy }
            }
            Port::Udp(from) => {
                let socket = UdpSocket::bind(from)?;
                socket.set_read_timeout(Some(POLL_INTERVAL))?;
                let has_forwarded = Arc::default();
                let flag = Arc::clone(&has_forwarded);
                thread::spawn(move || forward_datagrams(&socket, to.address(), &flag));
                Self::Udp { has_forwarded }
            }
        })
    }

    pub(super) fn has_forwarded(&self) -> bool {
        match self {
            Self::Tcp { link, .. } => link.bytes() > 0,
            Self::Udp { has_forwarded } => has_forwarded.load(Ordering::Relaxed),
        }
    }
}

/// Runs for as long as the relay shares the flag.
fn forward_datagrams(socket: &UdpSocket, to: SocketAddr, has_forwarded: &Arc<AtomicBool>) {
    let mut datagram = [0; 1 << 16];
    while Arc::strong_count(has_forwarded) > 1 {
        if let Ok((len, sender)) = socket.recv_from(&mut datagram)
            && sender != to
            && socket.send_to(&datagram[..len], to).is_ok()
        {
            has_forwarded.store(true, Ordering::Relaxed);
        }
    }
}
