//! One value in a group of key-value servers, which one process at a time replaces.
//!
//! Each version names the one that it replaces (`SET … IFEQ`), and no two are alike. So a request can be repeated when its answer was lost,
//! and one that a killed process has left on its way comes to nothing as soon as its successor has written.

use core::net::SocketAddr;
use core::time::Duration;

use anyhow::bail;
use resp::reply::Reply;
use server_kit::client::Connection;
use tokio::time::sleep;

/// Before the next node is asked.
const PAUSE: Duration = Duration::from_millis(20);

/// How long the number of a version is, which precedes the value.
const VERSION_LEN: usize = 8;

/// The value of one process.
#[derive(Debug)]
pub struct Store {
    nodes: Vec<SocketAddr>,
    turn: usize,
    connection: Option<Connection>,
    key: String,
    /// With its version; empty if there is none yet.
    stored: Vec<u8>,
}

impl Store {
    /// The value of a key in the group of these servers, of which there is at least one. Until it is taken over it can only be read.
    #[must_use]
    pub fn new(nodes: Vec<SocketAddr>, key: &str) -> Self {
        Self {
            nodes,
            turn: 0,
            connection: None,
            key: key.to_owned(),
            stored: Vec::new(),
        }
    }

    /// Takes the value over: from now on no other process can replace it.
    pub async fn take_over(&mut self) {
        loop {
            self.read().await;
            let value = self.value().to_vec();
            if self.replace(&value).await {
                return;
            }
        }
    }

    /// What was read or stored last.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        self.stored.get(VERSION_LEN..).unwrap_or_default()
    }

    /// Reads what is stored now.
    pub async fn read(&mut self) {
        let key = self.key.clone();
        self.stored = self
            .ask(&[b"GET", key.as_bytes()])
            .await
            .unwrap_or_default();
    }

    /// Returns when this is stored.
    ///
    /// # Errors
    /// Another process has taken over.
    pub async fn save(&mut self, value: &[u8]) -> anyhow::Result<()> {
        if self.value() != value && !self.replace(value).await {
            bail!("another process has taken over");
        }
        Ok(())
    }

    async fn replace(&mut self, value: &[u8]) -> bool {
        let version = self.stored.first_chunk::<VERSION_LEN>();
        let version = version.map_or(0, |bytes| u64::from_be_bytes(*bytes)) + 1;
        let next = [&version.to_be_bytes(), value].concat();
        let (key, old) = (self.key.clone(), self.stored.clone());
        let key = key.as_bytes();
        let answer = match old.as_slice() {
            [] => self.ask(&[b"SET", key, &next, b"NX"]).await,
            old => self.ask(&[b"SET", key, &next, b"IFEQ", old]).await,
        };
        // Without an answer to the first attempt the second one finds what that has stored.
        match answer {
            Some(_) => self.stored = next.clone(),
            None => self.read().await,
        }
        self.stored == next
    }

    /// Asks one node after the other until one gives an answer that is no error. `None` is the answer null.
    async fn ask(&mut self, words: &[&[u8]]) -> Option<Vec<u8>> {
        loop {
            let node = self.nodes[self.turn % self.nodes.len()];
            let connection = match self.connection.take() {
                Some(connection) => Ok(connection),
                None => Connection::open(node).await,
            };
            if let Ok(mut connection) = connection {
                let answer = connection.call(words, |reply| match reply {
                    Reply::Simple(text) | Reply::Bulk(text) => Some(Some(text.to_vec())),
                    Reply::Null => Some(None),
                    // It does not lead, or cannot tell what became of it.
                    _ => None,
                });
                if let Ok(Some(answer)) = answer.await {
                    self.connection = Some(connection);
                    return answer;
                }
            }
            self.turn += 1;
            sleep(PAUSE).await;
        }
    }
}
