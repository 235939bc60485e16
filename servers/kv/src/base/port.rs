//! A listening port with a limit on connections and optional TLS, for clients and for metrics.
//!
//! It adds the TLS handshake to [`server_kit::port`]. At the limit, a new connection evicts the
//! oldest one that has not authenticated. A connection counts as unauthenticated until it drops its
//! [`Ticket`].

use core::net::SocketAddr;
use std::rc::Rc;

use node_io::Complaints;
use node_io::tls::Tls;
use tokio_rustls::TlsAcceptor;

use crate::base::stream::Stream;
use crate::base::tls::explain;
use crate::base::watch::Instant;

pub use server_kit::port::Ticket;

/// A listening port, with optional TLS.
pub struct Port {
    port: server_kit::port::Port,
    /// The port's users, as log messages name them.
    audience: &'static str,
    /// If TLS is required, its acceptor and the hint that a plaintext client is sent.
    secure: Option<(TlsAcceptor, Vec<u8>)>,
}

impl Port {
    /// Listens at `address`, without TLS. `audience` names the port's users in log messages. A
    /// connection that is refused because of `connections_max` is sent `refusal`.
    ///
    /// # Errors
    /// The operating system's error.
    pub async fn open(
        address: SocketAddr,
        audience: &'static str,
        connections_max: usize,
        refusal: &'static [u8],
    ) -> anyhow::Result<Self> {
        let port =
            server_kit::port::Port::open(address, audience, connections_max, refusal).await?;
        Ok(Self {
            port,
            audience,
            secure: None,
        })
    }

    /// Requires TLS. A plaintext client is sent `hint`.
    pub fn secure(mut self, tls: &Tls, hint: &[u8]) -> Self {
        self.secure = Some((tls.for_clients().into(), hint.to_vec()));
        self
    }

    /// Runs `serve` for each connection, for ever. `serve` should drop the [`Ticket`] once the
    /// client has authenticated, because the connection may be evicted until then.
    pub async fn accept<Serving>(
        self,
        serve: impl Fn(Stream, SocketAddr, Ticket) -> Serving + 'static,
    ) where
        Serving: Future<Output = ()> + 'static,
    {
        let audience = self.audience;
        // `Complaints` limits the rate of warnings about failed handshakes.
        let shared = Rc::new((serve, self.secure, Complaints::default()));
        let serving = move |stream, address: SocketAddr, ticket| {
            let shared = Rc::clone(&shared);
            async move {
                let (serve, secure, complaints) = &*shared;
                match Stream::accept(stream, secure.as_ref()).await {
                    Ok(stream) => serve(stream, address, ticket).await,
                    Err(error) => {
                        // A failed handshake ends only this connection.
                        let text = format!("on the port for {audience}, {}", explain(&error));
                        complaints.warn(Instant::now().into_std(), address.ip(), &text);
                    }
                }
            }
        };
        self.port.accept(serving).await;
    }
}
