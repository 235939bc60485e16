//! A single value in a kv group, updated by one process at a time with compare-and-swap.
//!
//! Each write names the version that it replaces (`SET … IFEQ`), and versions are unique. So a
//! request can be retried after a lost response, and a delayed request from a killed process fails
//! once its successor has written.

use core::net::SocketAddr;
use core::time::Duration;

use anyhow::{bail, ensure};
use coordination_core::Member;
use node_io::ClusterId;
use resp::reply::Reply;
use server_kit::client::Connection;
use tokio::time::sleep;

use crate::process::MEMBERS;

/// Before the next node is asked.
const PAUSE: Duration = Duration::from_millis(20);

/// Set in the version of a value that has a whole header. An earlier release stored only a version.
const HAS_HEADER: u64 = 1 << 63;

/// What precedes the value, as five big-endian numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Header {
    version: u64,
    cluster: Option<ClusterId>,
    /// The latest version of each process of which this one has handled a packet.
    seen: [u64; MEMBERS],
}

impl Header {
    fn encode(&self) -> Vec<u8> {
        let own = [
            self.version | HAS_HEADER,
            self.cluster.map_or(0, ClusterId::value),
        ];
        let numbers = own.into_iter().chain(self.seen);
        numbers.flat_map(u64::to_be_bytes).collect()
    }

    /// The header, and the value behind it.
    fn decode(mut stored: &[u8]) -> Option<(Self, &[u8])> {
        let mut next = || Some(u64::from_be_bytes(stored.split_off(..8)?.try_into().ok()?));
        let mut header = Self::default();
        let first = next()?;
        header.version = first & !HAS_HEADER;
        if first & HAS_HEADER != 0 {
            header.cluster = Some(ClusterId::new(next()?));
            header.seen = [next()?, next()?, next()?];
        }
        Some((header, stored))
    }
}

/// The value of one process.
#[derive(Debug)]
pub struct Store {
    nodes: Vec<SocketAddr>,
    turn: usize,
    connection: Option<Connection>,
    cluster: ClusterId,
    key: &'static str,
    /// With its header; `None` if there is none yet.
    stored: Option<Vec<u8>>,
    /// That header, with all that has been seen since.
    header: Header,
}

impl Store {
    /// The value of a key in the group of these servers, of which there is at least one. Until it is taken over it can only be read.
    #[must_use]
    pub fn new(nodes: Vec<SocketAddr>, cluster: ClusterId, key: &'static str) -> Self {
        Self {
            nodes,
            turn: 0,
            connection: None,
            cluster,
            key,
            stored: None,
            header: Header::default(),
        }
    }

    /// Takes the value over: from now on no other process can replace it.
    ///
    /// # Errors
    /// As [`read`](Self::read), or the value is older than the version that others have `seen`.
    pub async fn take_over(&mut self, seen: u64) -> anyhow::Result<()> {
        loop {
            self.read().await?;
            ensure!(
                self.version() >= seen,
                "the value of {} was lost, or is an older copy: it has version {}, and another \
                 process has seen {seen}. Name the servers with the latest value, or restore all \
                 three values to one moment and start all three processes again",
                self.key,
                self.version()
            );
            let value = self.value().to_vec();
            if self.replace(&value).await? {
                return Ok(());
            }
        }
    }

    /// What was read or stored last.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        let decoded = self.stored.as_deref().and_then(Header::decode);
        decoded.map_or(&[], |(_, value)| value)
    }

    /// Its version, which is 0 if there is no value.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.header.version
    }

    /// The latest version of a process that this one has seen.
    #[must_use]
    pub fn seen(&self, member: Member) -> u64 {
        self.header.seen[member.index()]
    }

    /// A packet of this version is being handled. That is stored with whatever the packet changes.
    pub fn note_seen(&mut self, member: Member, version: u64) {
        self.header.seen[member.index()] = version.max(self.seen(member));
    }

    /// Reads what is stored now.
    ///
    /// # Errors
    /// It is damaged, or another run has stored it.
    pub async fn read(&mut self) -> anyhow::Result<()> {
        let key = self.key;
        self.stored = self.ask(&[b"GET", key.as_bytes()]).await;
        self.header = match self.stored.as_deref().map(Header::decode) {
            None => Header::default(),
            Some(Some((header, _))) => header,
            Some(None) => bail!("the value of {key} is damaged; restore it from a backup"),
        };
        match self.header.cluster {
            Some(cluster) if cluster != self.cluster => bail!(
                "the value of {key} belongs to another cluster, {}, not to {}; correct --node or \
                 --cluster",
                cluster.value(),
                self.cluster.value()
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns when this is stored.
    ///
    /// # Errors
    /// The stored value is no longer the one that this process has written.
    pub async fn save(&mut self, value: &[u8]) -> anyhow::Result<()> {
        if self.value() != value && !self.replace(value).await? {
            bail!(
                "another process has taken over {}, or its value was lost or put back; stop the \
                 other process, or check the servers",
                self.key
            );
        }
        Ok(())
    }

    async fn replace(&mut self, value: &[u8]) -> anyhow::Result<bool> {
        let header = Header {
            version: self.version() + 1,
            cluster: Some(self.cluster),
            ..self.header
        };
        let next = [&header.encode(), value].concat();
        let (key, old) = (self.key.as_bytes(), self.stored.clone());
        let answer = match &old {
            None => self.ask(&[b"SET", key, &next, b"NX"]).await,
            Some(old) => self.ask(&[b"SET", key, &next, b"IFEQ", old]).await,
        };
        // Without an answer to the first attempt the second one finds what that has stored.
        match answer {
            Some(_) => (self.stored, self.header) = (Some(next.clone()), header),
            None => self.read().await?,
        }
        Ok(self.stored == Some(next))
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

#[test]
fn values_with_and_without_a_header_are_read() {
    let header = Header {
        version: 300,
        cluster: Some(ClusterId::new(7)),
        seen: [5, 0, 6],
    };
    let stored = include_bytes!("../tests/specimens/header-1.bin");
    assert_eq!(Header::decode(stored), Some((header, &b"value"[..])));
    assert_eq!([&header.encode()[..], b"value"].concat(), stored);
    assert_eq!(Header::decode(&stored[..39]), None);
    let released = Header {
        version: 300,
        ..Header::default()
    };
    let decoded = Header::decode(b"\0\0\0\0\0\0\x01\x2cvalue");
    assert_eq!(decoded, Some((released, &b"value"[..])));
}
