//! A blocking, pipelining client of one server or of all masters of a cluster.
//!
//! A [`Client`] knows the slots' owners as they were when it connected. A redirection, an election
//! and a broken connection are all the error [`Lost`], after which the caller drops the client,
//! connects again, and repeats its work from the start.

use core::mem::take;
use core::ops::Range;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hashring::interop::redis::SLOTS;
use resp::reply::Reply;
use tokio::runtime::{Builder, Runtime};

use crate::base::endpoint::Endpoint;
use crate::base::lock;
use crate::base::protection::Trust;
use crate::io::access::Access;
use crate::io::client::{Connection, Lost};

/// Errors that pass by themselves.
const TRANSIENT: &str = "MOVED ASK TRYAGAIN CLUSTERDOWN UNCERTAIN LOADING BUSY MASTERDOWN";
/// Errors about one request, which a key that changes while it is read can cause.
const LOCAL: &str = "ERR WRONGTYPE NOGROUP BUSYGROUP";

/// The most requests that are sent at once, since a send has a timeout.
const WINDOW: usize = 8192;

/// How to reach the source or the target.
pub struct Server {
    /// Any node.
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

/// What all clients of one end share.
pub(super) struct Side {
    pub(super) server: Server,
    end: End,
    /// The nodes to ask for the slots' owners, the most promising first.
    seeds: Mutex<Vec<Endpoint>>,
    /// Until a node has answered, a failure means a wrong option and is not retried.
    is_reached: AtomicBool,
    /// The latest of the [`LOCAL`] errors, which may explain why a key still differs.
    pub(super) refusal: Mutex<Option<String>>,
}

/// The masters, and for each slot the index of its owner among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Map {
    pub(super) masters: Vec<Endpoint>,
    pub(super) owners: Vec<usize>,
}

/// A connection to each master.
pub(super) struct Client {
    pub(super) map: Map,
    side: Arc<Side>,
    connections: Vec<Connection>,
    /// The master of each queued request, and the number of its words.
    queued: Vec<(usize, usize)>,
    /// Where those words are in `text`.
    words: Vec<Range<usize>>,
    text: Vec<u8>,
    runtime: Runtime,
}

pub(super) fn bytes<'a>(reply: &Reply<'a>) -> Option<&'a [u8]> {
    match reply {
        Reply::Bulk(bytes) | Reply::Simple(bytes) => Some(bytes),
        _ => None,
    }
}

pub(super) fn items<'a, 'b>(reply: &'a Reply<'b>) -> Option<&'a [Reply<'b>]> {
    match reply {
        Reply::Array(items) => Some(items),
        _ => None,
    }
}

pub(super) fn number(reply: &Reply<'_>) -> Option<u64> {
    match reply {
        Reply::Integer(number) => (*number).try_into().ok(),
        _ => None,
    }
}

/// A field of the text of `INFO`.
pub(super) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = info.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// A figure of a field such as `keys=3,expires=1`, or 0.
pub(super) fn figure(field: &str, name: &str) -> u64 {
    let parse = |part: &str| part.strip_prefix(name)?.strip_prefix('=')?.parse().ok();
    field.split(',').find_map(parse).unwrap_or(0)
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

    /// The end's name, and how its options begin.
    fn words(&self) -> (&'static str, &'static str) {
        match self.end {
            End::Source => ("source", "--from-"),
            End::Target => ("target", "--"),
        }
    }

    fn lost(&self, node: &Endpoint, reason: impl ToString) -> anyhow::Error {
        let ((name, prefix), reason) = (self.words(), reason.to_string());
        let reason = reason.trim_start_matches(&format!("{node}: "));
        match self.is_reached.load(Relaxed) {
            true => Lost(format!("the {name} at {node}: {reason}")).into(),
            false => anyhow!(
                "cannot reach the {name} at {node}: {reason}; check the address, and whether it \
                 needs {prefix}tls-ca"
            ),
        }
    }

    /// Turns an error reply into an error, unless it is [`LOCAL`].
    fn screen(&self, node: &Endpoint, reply: &Reply<'_>) -> Result<()> {
        let Reply::Error(text) = reply else {
            return Ok(());
        };
        let (text, (name, prefix)) = (String::from_utf8_lossy(text), self.words());
        let mut words = text.split(' ');
        let code = words.next().unwrap_or_default();
        let is_in = |codes: &str| codes.split(' ').any(|known| known == code);
        let said = format!("the {name} at {node} answers: {}", text.escape_debug());
        if is_in(LOCAL) {
            *lock(&self.refusal) = Some(said);
            return Ok(());
        }
        ensure!(code != "NOAUTH", "{said} Give {prefix}password-file");
        ensure!(is_in(TRANSIENT), said);
        if let ("MOVED", Some(Ok(owner))) = (code, words.nth(1).map(str::parse)) {
            let mut seeds = lock(&self.seeds);
            seeds.retain(|seed| *seed != owner);
            seeds.insert(0, owner);
        }
        Err(Lost(said).into())
    }

    async fn receive<T>(
        &self,
        (node, connection): (&Endpoint, &mut Connection),
        look: impl FnOnce(&Reply<'_>) -> T,
    ) -> Result<T> {
        let received = connection.receive(|reply| self.screen(node, reply).map(|()| look(reply)));
        received.await.map_err(|error| self.lost(node, error))?
    }

    /// Sends one request, for which every error reply is an error.
    async fn call<T>(
        &self,
        (node, connection): (&Endpoint, &mut Connection),
        words: &[&[u8]],
        look: impl FnOnce(&Reply<'_>) -> T,
    ) -> Result<T> {
        connection.push(words.iter().copied());
        let sent = connection.send().await;
        sent.map_err(|error| self.lost(node, error))?;
        let look = |reply: &Reply<'_>| match reply {
            Reply::Error(text) => Err(anyhow!(
                "the {} at {node} refuses {}: {}",
                self.words().0,
                words[0].escape_ascii(),
                String::from_utf8_lossy(text).escape_debug()
            )),
            _ => Ok(look(reply)),
        };
        self.receive((node, connection), look).await?
    }

    async fn open(&self, node: &Endpoint) -> Result<Connection> {
        let (access, (name, prefix)) = (&self.server.access, self.words());
        let is_exposed = access.password.is_some() && access.tls.is_none() && !node.is_loopback();
        ensure!(
            !is_exposed || access.trust == Trust::Network,
            "any host on the path to {node} could read the password: give {prefix}tls-ca, or \
             --insecure if the network can be trusted"
        );
        let opened = Connection::open_with(node, access.tls.as_ref()).await;
        let mut connection = opened.map_err(|error| self.lost(node, error))?;
        if let Some(password) = &access.password {
            let mut is_accepted = false;
            for spelling in password.spellings() {
                let words = [Some("AUTH"), self.server.user.as_deref(), Some(spelling)];
                let words = Vec::from_iter(words.into_iter().flatten().map(str::as_bytes));
                // An error reply may quote the password, so it is not passed on.
                let answer = connection.call(&words, |reply| bytes(reply).is_some());
                is_accepted = answer.await.map_err(|error| self.lost(node, error))?;
                if is_accepted {
                    break;
                }
            }
            ensure!(
                is_accepted,
                "the {name} at {node} does not accept the password in {prefix}password-file"
            );
        }
        if let Some(db) = self.server.db.filter(|db| *db != 0) {
            let db = db.to_string();
            let words: [&[u8]; 2] = [b"SELECT", db.as_bytes()];
            self.call((node, &mut connection), &words, |_| ()).await?;
        }
        if self.end == End::Source {
            // Reading every key would hide from eviction which ones are in use. Redis before 7.2
            // refuses this, which is no reason to stop.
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
            let (masters, owners) = (vec![node.clone()], vec![0; SLOTS.into()]);
            return Ok(Map { masters, owners });
        }
        let parse = |reply: &Reply<'_>| self.parse_map(node, reply);
        let map = self.call((node, connection), &[b"CLUSTER", b"SLOTS"], parse);
        let map = map.await?;
        map.ok_or_else(|| self.lost(node, "some slots have no owner"))
    }

    fn parse_map(&self, asked: &Endpoint, reply: &Reply<'_>) -> Option<Map> {
        let endpoint = |node: &Reply<'_>| -> Option<Endpoint> {
            let [host, port, ..] = items(node)? else {
                return None;
            };
            let host = match str::from_utf8(bytes(host).unwrap_or_default()).ok()? {
                "" => asked.host().to_owned(),
                host if host.contains(':') && !host.starts_with('[') => format!("[{host}]"),
                host => host.to_owned(),
            };
            format!("{host}:{}", number(port)?).parse().ok()
        };
        let (mut ranges, mut seeds) = (Vec::new(), lock(&self.seeds));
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
        ranges.sort_by_key(|(first, ..)| *first);
        let (mut masters, mut owners) = (Vec::new(), Vec::new());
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

    /// Sends the queued requests, and passes each reply with its request's number to `look`.
    pub(super) fn flush(&mut self, mut look: impl FnMut(usize, &Reply<'_>)) -> Result<()> {
        let (side, masters, text) = (&self.side, &self.map.masters, take(&mut self.text));
        let (mut words, mut index) = (self.words.drain(..).map(|at| &text[at]), 0);
        self.runtime.block_on(async {
            for window in take(&mut self.queued).chunks(WINDOW) {
                for &(master, len) in window {
                    self.connections[master].push(words.by_ref().take(len));
                }
                for (node, connection) in masters.iter().zip(&mut self.connections) {
                    let sent = connection.send().await;
                    sent.map_err(|error| side.lost(node, error))?;
                }
                for &(master, _) in window {
                    let link = (&masters[master], &mut self.connections[master]);
                    side.receive(link, |reply| look(index, reply)).await?;
                    index += 1;
                }
            }
            Ok(())
        })
    }

    /// Asks one master, while nothing is queued. Every error reply is an error.
    pub(super) fn call<T>(
        &mut self,
        master: usize,
        words: &[&[u8]],
        look: impl FnOnce(&Reply<'_>) -> T,
    ) -> Result<T> {
        let link = (&self.map.masters[master], &mut self.connections[master]);
        self.runtime.block_on(self.side.call(link, words, look))
    }

    /// Sends a line of words to each master, and returns the replies as text.
    pub(super) fn ask_all(&mut self, line: &str) -> Result<Vec<String>> {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let masters = 0..self.map.masters.len();
        let ask = |master| self.call(master, &words, |reply| reply.to_string());
        masters.map(ask).collect()
    }

    /// Passes to `look` all that the masters have pushed, up to their replies to a `PING`.
    pub(super) fn drain(&mut self, mut look: impl FnMut(&[Reply<'_>])) -> Result<()> {
        for (node, connection) in self.map.masters.iter().zip(&mut self.connections) {
            let mut look = |reply: &Reply<'_>| items(reply).map(&mut look).is_some();
            self.runtime.block_on(async {
                let pinged = self.side.call((node, connection), &[b"PING"], &mut look);
                let mut is_push = pinged.await?;
                while is_push {
                    is_push = self.side.receive((node, connection), &mut look).await?;
                }
                anyhow::Ok(())
            })?;
        }
        Ok(())
    }

    /// Fails unless all masters agree with this client on the slots' owners. Requests without a
    /// key get no redirection, so their replies count only if this holds after them.
    pub(super) fn confirm(&mut self) -> Result<()> {
        for (node, connection) in self.map.masters.iter().zip(&mut self.connections) {
            if self.runtime.block_on(self.side.map(node, connection))? != self.map {
                lock(&self.side.seeds).sort_by_key(|seed| seed != node);
                bail!(
                    self.side
                        .lost(node, "slots are moving, or a leader has changed")
                );
            }
        }
        Ok(())
    }

    /// The number of keys without an expiry, and with one.
    pub(super) fn count(&mut self) -> Result<(u64, u64)> {
        let db = format!("db{}", self.side.server.db.unwrap_or(0));
        let infos = self.ask_all("INFO keyspace")?;
        let sum = |name| -> u64 {
            let fields = infos.iter().filter_map(|info| field(info, &db));
            fields.map(|field| figure(field, name)).sum()
        };
        let expiring = sum("expires");
        Ok((sum("keys").saturating_sub(expiring), expiring))
    }

    /// The names of all keys, some perhaps twice. `progress` gets their number so far.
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
