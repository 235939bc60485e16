//! How a client connects to a group: with or without TLS and a password.
//!
//! The operator's commands use an [`Access`], and so does a node when it calls another node's
//! client port. [`Access::open`] returns an authenticated connection, and [`Access::ask`] sends one
//! request with retries.

use std::fmt;
use std::io;

use anyhow::bail;
use resilience_core::client::{Client, Rules};
use resilience_core::{Deadline, Duration, Instant, retry};
use tokio::net::ToSocketAddrs;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::base::endpoint::Endpoint;
use crate::base::protection::{Password, Protection, Trust};
use crate::base::random::seed;
use crate::base::tls::explain;
use crate::base::watch::Instant as Clock;
use crate::io::client::{Connection, Lost};
use resp::reply::Reply;

/// The deadline of a query with its retries: long enough for a node to restart, and short enough
/// that a hung node does not hold up the caller.
const QUERY_TIME_MAX: Duration = Duration::from_secs(3);

/// A node has refused a connection for lack of room.
#[derive(Debug)]
pub(crate) struct TooManyClients(pub(crate) Endpoint);

impl TooManyClients {
    /// Redis's error, by which its clients also recognise the refusal.
    const REPLY: &str = "max number of clients reached";

    /// Fails if the reply of `member` is that refusal.
    pub(crate) fn check(member: &Endpoint, reply: &str) -> Result<(), Self> {
        if reply.ends_with(Self::REPLY) {
            return Err(Self(member.clone()));
        }
        Ok(())
    }
}

impl fmt::Display for TooManyClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; try again later", self.0, Self::REPLY)
    }
}

impl std::error::Error for TooManyClients {}

/// The retry rules of a query. They set no retry budget (`calls_per_retry` is 0), because each
/// query has a client of its own, and so no later queries to save retries for.
const QUERY_RULES: Rules = Rules {
    retry: retry::Rules {
        calls_per_retry: 0,
        ..retry::Rules::DEFAULT
    },
    ..Rules::DEFAULT
};

/// The credentials and TLS settings that a client needs besides an address.
#[derive(Clone, Default)]
pub struct Access {
    /// The password for `AUTH`.
    pub password: Option<Password>,
    /// Verifies the node's certificate.
    pub tls: Option<TlsConnector>,
    /// Whether the password may be sent unencrypted.
    pub trust: Trust,
}

impl Access {
    /// The settings with which a node connects to the client port of another node.
    ///
    /// # Errors
    /// The CA certificate cannot be read.
    pub fn of_node(protection: &Protection, password: Option<Password>) -> anyhow::Result<Self> {
        let authority = protection.files.as_ref().map(|files| &*files.authority);
        Ok(Self {
            password,
            tls: authority.map(crate::base::tls::client).transpose()?,
            trust: protection.trust,
        })
    }

    /// Connects to a node and authenticates.
    ///
    /// # Errors
    /// The node is unreachable, has an invalid certificate or refuses the password, or the password
    /// would be exposed.
    pub async fn open(&self, member: &Endpoint) -> anyhow::Result<Connection> {
        let connection = self.connect_at(member, member.as_str()).await?;
        self.authenticate(member, connection).await
    }

    /// Whether a password goes to whichever server answers, because no certificate is checked.
    pub(crate) fn has_bare_password(&self) -> bool {
        self.password.is_some() && self.tls.is_none()
    }

    /// The first half of [`open`](Self::open), for a caller that knows the addresses of `member`.
    pub(crate) async fn connect_at(
        &self,
        member: &Endpoint,
        remote: impl ToSocketAddrs,
    ) -> anyhow::Result<Connection> {
        let is_exposed = self.has_bare_password() && !member.is_loopback();
        if is_exposed && self.trust == Trust::Machine {
            bail!(
                "any host on the path to {member} could read the password: give --tls-ca and, to \
                 join, a certificate, or --insecure if the network can be trusted"
            );
        }

        Ok(Connection::open_at(member, remote, self.tls.as_ref(), explain).await?)
    }

    /// The second half of [`open`](Self::open).
    pub(crate) async fn authenticate(
        &self,
        member: &Endpoint,
        mut connection: Connection,
    ) -> anyhow::Result<Connection> {
        let Some(password) = &self.password else {
            return Ok(connection);
        };

        let judge = |reply: &Reply<'_>| (matches!(reply, Reply::Simple(_)), reply.to_string());
        let words: [&[u8]; 2] = [b"AUTH", password.as_str().as_bytes()];
        let (is_ok, text) = connection.call(&words, judge).await?;
        if is_ok {
            return Ok(connection);
        }
        TooManyClients::check(member, &text)?;
        bail!("{member} does not accept the password")
    }

    /// Sends a request that is safe to repeat, and passes the reply to `parse`. Retries for a few
    /// seconds if there is no reply.
    ///
    /// # Errors
    /// As for [`open`](Self::open), or the node does not reply in time.
    pub async fn ask<T>(
        &self,
        member: &Endpoint,
        words: &[&[u8]],
        parse: impl Fn(&Reply<'_>) -> T,
    ) -> anyhow::Result<T> {
        // `resilience_core` does no I/O: it only schedules the attempts and their backoff, on a
        // clock that starts here.
        let start = Clock::now();
        let now = || Instant::ZERO.saturating_add(start.elapsed().into());
        let mut client = Client::<1>::new(QUERY_RULES, seed());
        let mut call = client.call(now(), Deadline::after(now(), QUERY_TIME_MAX))?;

        let mut last_error = None;
        loop {
            let attempt = match client.poll_attempt(now(), &mut call) {
                Ok(Some(attempt)) => attempt,
                // The backoff before the next attempt has not ended yet.
                Ok(None) => {
                    let next = call.poll_timeout().unwrap_or(now());
                    sleep(next.saturating_since(now()).into()).await;
                    continue;
                }
                // No attempt is left. The last attempt's error explains the failure best.
                Err(no_answer) => return Err(last_error.unwrap_or_else(|| no_answer.into())),
            };

            let query = async {
                let mut connection = self.open(member).await?;
                anyhow::Ok(connection.call(words, &parse).await?)
            };
            let time = attempt.until.at().saturating_since(now());
            let error = match timeout(time.into(), query).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => error,
                Err(_) => Lost(format!("{member} does not answer")).into(),
            };

            // Only connection failures are retried. A refusal, such as of the password, is final.
            if !(error.is::<Lost>() || error.is::<io::Error>()) {
                return Err(error);
            }
            last_error = Some(error);
            client.handle_failure(now(), &mut call, attempt, Duration::ZERO);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_node_that_closes_the_connection_is_asked_again() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let node = tokio::spawn(async move {
            drop(listener.accept().await.unwrap());
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 64];
            let len = stream.read(&mut request).await.unwrap();
            assert!(len > 0);
            stream.write_all(b":7\r\n").await.unwrap();
        });
        let is_seven = |reply: &Reply<'_>| matches!(reply, Reply::Integer(7));
        let access = Access::default();
        let answer = access.ask(&address.into(), &[b"DBSIZE"], is_seven).await;
        assert!(answer.unwrap());
        node.await.unwrap();
    }
}
