//! Addresses on loopback, which the mishap table shares with the tests of the example services, and
//! the table's TLS clients.

pub mod tls;

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context as _, Result};

/// An address that no other node of this run has had.
///
/// Each run has its own loopback address, made from its process id. So no other test can take the
/// port of a node that is down, and then get the messages that are meant for that node.
pub fn free_address() -> Result<SocketAddr> {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(10_000);
    let [_, a, b, c] = process::id().to_be_bytes();
    let ports = (0..1000).map(|_| NEXT_PORT.fetch_add(1, Ordering::Relaxed));
    // Only a listener on all addresses can be in the way. Look for it on a neighbouring address,
    // because a child that another thread is just starting keeps the probe open for a moment.
    let mut free =
        ports.filter(|port| TcpListener::bind((Ipv4Addr::new(127, a | 0x80, b, c), *port)).is_ok());
    let port = free.next().context("no free port on loopback")?;
    Ok((Ipv4Addr::new(127, a | 0x40, b, c), port).into())
}
