//! The import's blocking, pipelining client of one server or of all masters of a cluster.
//!
//! An import has two *ends*, the source and the target. Each end has one [`Side`], which holds its
//! settings and opens a [`Client`] for each worker thread.
//!
//! A `Client` knows the slots' owners as they were when it connected. A redirection, an election
//! and a broken connection are all the error [`Lost`], after which the caller drops the client,
//! connects again, and repeats its work from the start.

use core::mem::take;
use core::ops::Range;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::io;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hashring::interop::redis::SLOTS;
use resp::reply::Reply;
use tokio::runtime::{Builder, Runtime};

use super::reply::{bytes, field, figure, items, number};
use super::trust;
use crate::base::endpoint::Endpoint;
use crate::base::protection::Trust;
use crate::base::{lock, tls};
use crate::io::access::Access;
use crate::io::client::{Connection, Lost};

/// Error codes that go away without intervention, so the work is repeated.
const TRANSIENT: [&str; 8] = [
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "UNCERTAIN",
    "LOADING",
    "BUSY",
    "MASTERDOWN",
];
/// Error codes that concern only one request. A key that changes while it is read can cause them.
const PER_REQUEST: [&str; 4] = ["ERR", "WRONGTYPE", "NOGROUP", "BUSYGROUP"];

/// The maximum number of requests in one send. A longer send could run into its timeout.
const WINDOW: usize = 8192;

/// How to reach the source or the target.
pub struct Server {
    /// The address of any of its nodes.
    pub address: Endpoint,
    /// The password and TLS.
    pub access: Access,
    /// The ACL user, if it is not the default one.
    pub user: Option<String>,
    /// The database, if the operator has chosen one.
    pub db: Option<u32>,
}

/// One end of the import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Source,
    Target,
}

/// The settings and state that all clients of one end share.
pub(super) struct Side {
    pub(super) server: Server,
    end: End,
    /// The nodes to ask for the slots' owners, the most promising first.
    seeds: Mutex<Vec<Endpoint>>,
    /// Whether a node has answered yet. Until then, a failure suggests a wrong option, and is not
    /// retried.
    is_reached: AtomicBool,
    /// The latest of the [`PER_REQUEST`] errors, which may explain why a key still differs.
    pub(super) refusal: Mutex<Option<String>>,
}

/// The slot map of one end. A server that is not a cluster is one master that owns all slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Map {
    pub(super) masters: Vec<Endpoint>,
    /// For each slot, the index of its owner in `masters`.
    pub(super) owners: Vec<usize>,
}

/// A connection to each master.
pub(super) struct Client {
    pub(super) map: Map,
    side: Arc<Side>,
    /// The connections, in the order of `map.masters`.
    connections: Vec<Connection>,
    /// The master of each queued request, and the number of its words.
    queued: Vec<(usize, usize)>,
    /// The range in `text` of each word of the queued requests.
    words: Vec<Range<usize>>,
    /// The bytes of all queued words, back to back.
    text: Vec<u8>,
    runtime: Runtime,
}

impl Side {
    pub(super) fn new(end: End, server: Server) -> Arc<Self> {
        Arc::new(Self {
            seeds: Mutex::new(vec![server.address.clone()]),
            server,
            end,
            is_reached: AtomicBool::new(false),
            refusal: Mutex::new(None),
        })
    }

    /// The end's name and the prefix of its command-line options, for error messages.
    fn labels(&self) -> (&'static str, &'static str) {
        match self.end {
            End::Source => ("source", "--from-"),
            End::Target => ("target", "--"),
        }
    }

    /// Makes the error for a failed connection. Once this end has been reached, it is [`Lost`],
    /// which is retried. Before that it is final, and has advice on the options.
    fn lost(&self, node: &Endpoint, error: impl Into<anyhow::Error>) -> anyhow::Error {
        let (name, _) = self.labels();
        let error = error.into();
        let kind = error.downcast_ref().map(io::Error::kind);
        let reason = error.to_string();
        let reason = reason.trim_start_matches(&format!("{node}: "));
        if self.is_reached.load(Relaxed) {
            return Lost(format!("the {name} at {node}: {reason}")).into();
        }
        // A port without TLS may take the handshake for an unfinished command, and wait.
        let may_be_plain = matches!(
            kind,
            Some(io::ErrorKind::TimedOut | io::ErrorKind::Unsupported)
        );
        let advice = match (self.end, self.server.access.tls.is_some()) {
            _ if kind == Some(io::ErrorKind::ConnectionRefused) => "; check the address",
            (End::Source, false) => {
                "; check the address, and whether it needs TLS: rediss:// or --from-tls-ca"
            }
            (End::Target, false) => "; check the address, and whether it needs --tls-ca",
            (End::Source, true) if reason.contains("fatal alert") => {
                "; it may want a client certificate from its CA, in --from-tls-cert"
            }
            (End::Source, true) if may_be_plain => {
                "; check the address. For a port without TLS, use redis:// and no --from-tls-* flag"
            }
            _ => "",
        };
        anyhow!("cannot reach the {name} at {node}: {reason}{advice}")
    }

    /// Turns an error reply into an error, unless it is [`PER_REQUEST`]. A [`TRANSIENT`] one
    /// becomes [`Lost`].
    fn check_error(&self, node: &Endpoint, reply: &Reply<'_>) -> Result<()> {
        let Reply::Error(text) = reply else {
            return Ok(());
        };
        let text = String::from_utf8_lossy(text);
        let (name, prefix) = self.labels();
        let mut words = text.split(' ');
        let code = words.next().unwrap_or_default();
        let said = format!("the {name} at {node} answers: {}", text.escape_debug());

        if PER_REQUEST.contains(&code) {
            *lock(&self.refusal) = Some(said);
            return Ok(());
        }
        ensure!(code != "NOAUTH", "{said} Give {prefix}password-file");
        ensure!(TRANSIENT.contains(&code), said);

        // The node that a redirection names is the best one to ask for the new map.
        if let ("MOVED", Some(Ok(owner))) = (code, words.nth(1).map(str::parse)) {
            let mut seeds = lock(&self.seeds);
            seeds.retain(|seed| *seed != owner);
            seeds.insert(0, owner);
        }
        Err(Lost(said).into())
    }

    /// Passes the next reply to `handle`, after checking it for errors.
    async fn receive<T>(
        &self,
        (node, connection): (&Endpoint, &mut Connection),
        mut handle: impl FnMut(&Reply<'_>) -> T,
    ) -> Result<T> {
        let received =
            connection.receive(|reply| self.check_error(node, reply).map(|()| handle(reply)));
        received.await.map_err(|error| self.lost(node, error))?
    }

    /// Sends one request, and passes its reply to `handle`. Fails on any error reply, even a
    /// [`PER_REQUEST`] one.
    async fn call<T>(
        &self,
        (node, connection): (&Endpoint, &mut Connection),
        words: &[&[u8]],
        mut handle: impl FnMut(&Reply<'_>) -> T,
    ) -> Result<T> {
        connection.push(words.iter().copied());
        let sent = connection.send().await;
        sent.map_err(|error| self.lost(node, error))?;
        let handle = |reply: &Reply<'_>| match reply {
            Reply::Error(text) => Err(anyhow!(
                "the {} at {node} refuses {}: {}",
                self.labels().0,
                words[0].escape_ascii(),
                String::from_utf8_lossy(text).escape_debug()
            )),
            _ => Ok(handle(reply)),
        };
        self.receive((node, connection), handle).await?
    }

    /// Connects to a node, authenticates, and selects the database.
    async fn open(&self, node: &Endpoint) -> Result<Connection> {
        let access = &self.server.access;
        let (name, prefix) = self.labels();
        let is_exposed = access.password.is_some() && access.tls.is_none() && !node.is_loopback();
        ensure!(
            !is_exposed || access.trust == Trust::Network,
            "any host on the path to {node} could read the password: give {prefix}tls-ca, or \
             --insecure if the network can be trusted"
        );

        let explain = match self.end {
            End::Source => trust::explain,
            End::Target => tls::explain,
        };
        let opened = Connection::open_explaining(node, access.tls.as_ref(), explain).await;
        let mut connection = opened.map_err(|error| self.lost(node, error))?;

        if let Some(password) = &access.password {
            let words = [
                Some("AUTH"),
                self.server.user.as_deref(),
                Some(password.as_str()),
            ];
            let words = Vec::from_iter(words.into_iter().flatten().map(str::as_bytes));
            // An error reply may quote the password, so it is not passed on.
            let answer = connection.call(&words, |reply| bytes(reply).is_some());
            let is_accepted = answer.await.map_err(|error| self.lost(node, error))?;
            let credentials = match self.end {
                End::Source => "user or password in the URL, --from-user or --from-password-file",
                End::Target => "password in --password-file",
            };
            ensure!(
                is_accepted,
                "the {name} at {node} does not accept the {credentials}"
            );
        }

        if let Some(db) = self.server.db.filter(|db| *db != 0) {
            let db = db.to_string();
            let words: [&[u8]; 2] = [b"SELECT", db.as_bytes()];
            self.call((node, &mut connection), &words, |_| ()).await?;
        }
        if self.end == End::Source {
            // `NO-TOUCH` keeps the import's reads out of the access statistics by which the source
            // evicts keys. Redis before 7.2 refuses the command, which is no reason to stop.
            let asked = connection.call(&[b"CLIENT", b"NO-TOUCH", b"ON"], |_| ());
            asked.await.map_err(|error| self.lost(node, error))?;
        }
        Ok(connection)
    }

    /// The slots' owners, as one node sees them.
    async fn map(&self, node: &Endpoint, connection: &mut Connection) -> Result<Map> {
        let text = |reply: &Reply<'_>| reply.to_string();
        let info = self.call((node, connection), &[b"INFO", b"cluster"], text);
        let is_cluster = field(&info.await?, "cluster_enabled") == Some("1");
        self.is_reached.store(true, Relaxed);
        if !is_cluster {
            let masters = vec![node.clone()];
            let owners = vec![0; SLOTS.into()];
            return Ok(Map { masters, owners });
        }

        let parse = |reply: &Reply<'_>| self.parse_map(node, reply);
        let map = self.call((node, connection), &[b"CLUSTER", b"SLOTS"], parse);
        let map = map.await?;
        map.ok_or_else(|| self.lost(node, anyhow!("some slots have no owner")))
    }

    /// Parses the reply to `CLUSTER SLOTS`, and adds all its nodes to the seeds. Returns `None`
    /// unless each slot has exactly one owner.
    fn parse_map(&self, asked: &Endpoint, reply: &Reply<'_>) -> Option<Map> {
        let endpoint = |node: &Reply<'_>| -> Option<Endpoint> {
            let [host, port, ..] = items(node)? else {
                return None;
            };
            // An empty host means the node that was asked. An IPv6 address needs brackets.
            let host = match str::from_utf8(bytes(host).unwrap_or_default()).ok()? {
                "" => asked.host().to_owned(),
                host if host.contains(':') && !host.starts_with('[') => format!("[{host}]"),
                host => host.to_owned(),
            };
            format!("{host}:{}", number(port)?).parse().ok()
        };

        // Each item has the first slot, the last slot, the master, and then its replicas.
        let mut ranges = Vec::new();
        let mut seeds = lock(&self.seeds);
        for range in items(reply)? {
            let [first, last, nodes @ ..] = items(range)? else {
                return None;
            };
            ranges.push((number(first)?, number(last)?, endpoint(nodes.first()?)?));
            for node in nodes.iter().filter_map(endpoint) {
                if !seeds.contains(&node) {
                    seeds.push(node);
                }
            }
        }

        // In slot order, each range must begin where the previous one ended.
        ranges.sort_by_key(|(first, ..)| *first);
        let mut masters = Vec::new();
        let mut owners = Vec::new();
        for (first, last, master) in ranges {
            if first != owners.len() as u64 || last >= SLOTS.into() {
                return None;
            }
            let known = masters.iter().position(|known| *known == master);
            owners.resize(last as usize + 1, known.unwrap_or(masters.len()));
            masters.extend(known.is_none().then_some(master));
        }
        (owners.len() == usize::from(SLOTS)).then_some(Map { masters, owners })
    }

    /// Asks the first seed for the masters, and connects to them. If that fails, the next attempt
    /// asks another seed.
    pub(super) fn connect(self: &Arc<Self>) -> Result<Client> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let seed = lock(&self.seeds)[0].clone();
        let connected = runtime.block_on(async {
            let map = self.map(&seed, &mut self.open(&seed).await?).await?;
            let mut connections = Vec::new();
            for master in &map.masters {
                connections.push(self.open(master).await?);
            }
            anyhow::Ok((map, connections))
        });
        let (map, connections) = connected.inspect_err(|_| {
            // The sort is stable, so this moves the failed seed to the end.
            lock(&self.seeds).sort_by_key(|other| *other == seed);
        })?;
        Ok(Client {
            map,
            side: Arc::clone(self),
            connections,
            queued: Vec::new(),
            words: Vec::new(),
            text: Vec::new(),
            runtime,
        })
    }
}

impl Client {
    /// The index of the master that owns a slot.
    pub(super) fn owner(&self, slot: u16) -> usize {
        self.map.owners[usize::from(slot)]
    }

    /// Queues a request for the owner of a slot.
    pub(super) fn push(&mut self, slot: u16, words: &[&[u8]]) {
        self.queued.push((self.owner(slot), words.len()));
        for word in words {
            self.words
                .push(self.text.len()..self.text.len() + word.len());
            self.text.extend_from_slice(word);
        }
    }

    /// Sends the queued requests, and passes each reply with its request's index to `handle`.
    pub(super) fn flush(&mut self, mut handle: impl FnMut(usize, &Reply<'_>)) -> Result<()> {
        let side = &self.side;
        let masters = &self.map.masters;
        let text = take(&mut self.text);
        let mut words = self.words.drain(..).map(|range| &text[range]);
        let mut index = 0;
        self.runtime.block_on(async {
            for window in take(&mut self.queued).chunks(WINDOW) {
                for &(master, len) in window {
                    self.connections[master].push(words.by_ref().take(len));
                }
                // Send to all masters before reading any reply, so that they work in parallel.
                for (node, connection) in masters.iter().zip(&mut self.connections) {
                    let sent = connection.send().await;
                    sent.map_err(|error| side.lost(node, error))?;
                }
                for &(master, _) in window {
                    let link = (&masters[master], &mut self.connections[master]);
                    side.receive(link, |reply| handle(index, reply)).await?;
                    index += 1;
                }
            }
            Ok(())
        })
    }

    /// Sends one request to the master with this index, and fails on any error reply. No request
    /// may be queued.
    pub(super) fn call<T>(
        &mut self,
        master: usize,
        words: &[&[u8]],
        handle: impl FnMut(&Reply<'_>) -> T,
    ) -> Result<T> {
        let link = (&self.map.masters[master], &mut self.connections[master]);
        self.runtime.block_on(self.side.call(link, words, handle))
    }

    /// Sends a line of words to each master, and returns the replies as text.
    pub(super) fn ask_all(&mut self, line: &str) -> Result<Vec<String>> {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let masters = 0..self.map.masters.len();
        let ask = |master| self.call(master, &words, |reply| reply.to_string());
        masters.map(ask).collect()
    }

    /// Sends a `PING` to each master, and passes all push messages before its reply to `handle`.
    pub(super) fn drain(&mut self, mut handle: impl FnMut(&[Reply<'_>])) -> Result<()> {
        for (node, connection) in self.map.masters.iter().zip(&mut self.connections) {
            // Returns whether the reply is a push message, which is an array, unlike `PONG`.
            let mut handle = |reply: &Reply<'_>| items(reply).map(&mut handle).is_some();
            self.runtime.block_on(async {
                let pinged = self.side.call((node, connection), &[b"PING"], &mut handle);
                let mut is_push = pinged.await?;
                while is_push {
                    is_push = self.side.receive((node, connection), &mut handle).await?;
                }
                anyhow::Ok(())
            })?;
        }
        Ok(())
    }

    /// Fails unless all masters agree with this client on the slots' owners.
    ///
    /// A request without a key is never redirected, so its reply may come from a former owner. Call
    /// this after such requests, before relying on their replies.
    pub(super) fn confirm(&mut self) -> Result<()> {
        for (node, connection) in self.map.masters.iter().zip(&mut self.connections) {
            if self.runtime.block_on(self.side.map(node, connection))? != self.map {
                // Ask this node first for the new map.
                lock(&self.side.seeds).sort_by_key(|seed| seed != node);
                bail!(
                    self.side
                        .lost(node, anyhow!("slots are moving, or a leader has changed"))
                );
            }
        }
        Ok(())
    }

    /// Returns the named numbers of `INFO keyspace`, such as `keys`, for this database. Each is
    /// summed over all masters.
    pub(super) fn figures<const N: usize>(&mut self, names: [&str; N]) -> Result<[u64; N]> {
        let db = format!("db{}", self.side.server.db.unwrap_or(0));
        let infos = self.ask_all("INFO keyspace")?;
        Ok(names.map(|name| {
            let fields = infos.iter().filter_map(|info| field(info, &db));
            fields.map(|field| figure(field, name)).sum()
        }))
    }

    /// Returns the number of keys without an expiry, and the number with one.
    pub(super) fn count(&mut self) -> Result<(u64, u64)> {
        let [keys, expiring] = self.figures(["keys", "expires"])?;
        Ok((keys.saturating_sub(expiring), expiring))
    }

    /// Returns the names of all keys, some perhaps twice. `progress` gets their number so far.
    pub(super) fn scan(&mut self, progress: impl Fn(usize)) -> Result<Vec<Box<[u8]>>> {
        let mut names = Vec::new();
        for master in 0..self.map.masters.len() {
            let mut cursor = b"0".to_vec();
            loop {
                let words: [&[u8]; 4] = [b"SCAN", &cursor, b"COUNT", b"4096"];
                let next = self.call(master, &words, |reply| {
                    let [next, page] = items(reply)? else {
                        return None;
                    };
                    names.extend(items(page)?.iter().filter_map(bytes).map(Box::from));
                    bytes(next).map(Vec::from)
                })?;
                cursor = next.context("the reply to SCAN has no cursor")?;
                progress(names.len());
                if cursor == b"0" {
                    break;
                }
            }
        }
        self.confirm()?;
        Ok(names)
    }
}
