//! The harness's own side of TLS: which ports speak it, and which authority to trust there.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use harness::certificates::Authority;
use harness::http::Client;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// By the address of a port that speaks TLS. No two nodes of a run share an address.
static CLIENTS: Mutex<BTreeMap<SocketAddr, Arc<ClientConfig>>> = Mutex::new(BTreeMap::new());

fn clients() -> MutexGuard<'static, BTreeMap<SocketAddr, Arc<ClientConfig>>> {
    CLIENTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How to connect to this port, if it speaks TLS.
#[must_use]
pub fn client(address: SocketAddr) -> Option<Arc<ClientConfig>> {
    clients().get(&address).cloned()
}

/// Makes the harness connect to `address` as it does to `other`.
pub fn expect_like(address: SocketAddr, other: SocketAddr) {
    let config = client(other);
    clients().extend(config.map(|config| (address, config)));
}

/// Makes the harness connect to this port with TLS.
pub fn expect_at(address: SocketAddr, authority: &Authority) -> Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add(authority.der().into())?;
    let config = node_io::tls::client(roots)?;
    clients().insert(address, config);
    Ok(())
}

/// Connects an HTTP client, with TLS if the port speaks it.
pub fn connect(address: SocketAddr, timeout: Duration) -> Result<Client> {
    Client::connect_with(address, client(address), timeout)
}
