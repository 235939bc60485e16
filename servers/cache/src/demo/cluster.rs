//! The node processes: starts, kills and queries them.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, bail};
use loopback::Node;
use resp::reply::Reply;
use server_kit::client::Connection;
use tokio::time::{sleep, timeout};

/// The timeout for a node to start, and for the cluster to settle.
const WAIT_TIME_MAX: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// All running nodes, by id, with the addresses at which they listen.
#[derive(Debug)]
pub struct Cluster {
    program: PathBuf,
    memory: String,
    nodes: BTreeMap<u16, (Node, SocketAddr)>,
}

/// A node's statistics: the numbers in `INFO`.
#[derive(Debug)]
pub struct Facts(BTreeMap<String, u64>);

impl Facts {
    /// The statistic with this name, or 0 if there is none.
    pub fn number(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }
}

impl Cluster {
    /// An empty cluster. `memory` is the budget of each node, such as `8MiB`.
    pub fn new(program: PathBuf, memory: &str) -> Self {
        Self {
            program,
            memory: memory.to_owned(),
            nodes: BTreeMap::new(),
        }
    }

    /// The addresses of all nodes except `without`.
    pub fn addresses(&self, without: Option<u16>) -> Vec<SocketAddr> {
        let nodes = self.nodes.iter().filter(|(id, _)| without != Some(**id));
        nodes.map(|(_, (_, address))| *address).collect()
    }

    /// The ids of the running nodes.
    pub fn ids(&self) -> Vec<u16> {
        self.nodes.keys().copied().collect()
    }

    /// Starts a node, which joins the running ones.
    ///
    /// # Errors
    /// It cannot be started, or does not begin to serve.
    pub async fn start(&mut self, id: u16) -> anyhow::Result<()> {
        let mut command = Command::new(&self.program);
        command
            .args(["serve", "--exit-with-stdin", "--listen", "127.0.0.1:0"])
            .args(["--cluster", "demo"])
            .args(["--id", &id.to_string(), "--memory", &self.memory]);
        if let Some((_, seed)) = self.nodes.values().next() {
            command.args(["--join", &seed.to_string()]);
        }

        let node = Node::new(format!("node {id}"), None);
        let line = node
            .start_and_read_line(&mut command, WAIT_TIME_MAX)
            .await?;
        let line = line.with_context(|| format!("node {id} ended before it served a client"))?;
        // The node's first line of output ends with the address that it has bound.
        let address = line.rsplit(' ').next().and_then(|word| word.parse().ok());
        let address = address.context("a node reports no address")?;
        self.nodes.insert(id, (node, address));
        Ok(())
    }

    /// Kills a node with SIGKILL.
    ///
    /// # Errors
    /// There is no such node, or it cannot be killed.
    pub async fn kill(&mut self, id: u16) -> anyhow::Result<()> {
        let (node, _) = self.nodes.remove(&id).context("no such node")?;
        node.kill_async().await.context("cannot kill a node")
    }

    /// Sends a command to a node, and returns the text of its answer.
    ///
    /// # Errors
    /// It does not answer, or refuses.
    pub async fn ask(&self, id: u16, words: &[&str]) -> anyhow::Result<String> {
        let (_, address) = self.nodes.get(&id).context("no such node")?;
        let mut connection = Connection::open(*address).await?;
        let args: Vec<_> = words.iter().map(|word| word.as_bytes()).collect();
        let as_text = |reply: &Reply<'_>| match reply {
            Reply::Simple(text) | Reply::Bulk(text) => Ok(String::from_utf8_lossy(text).into()),
            Reply::Error(text) => bail!("{}", String::from_utf8_lossy(text)),
            other => Ok(format!("{other:?}")),
        };
        connection.call(&args, as_text).await?
    }

    /// The statistics of each node.
    ///
    /// # Errors
    /// A node does not answer.
    pub async fn facts(&self) -> anyhow::Result<BTreeMap<u16, Facts>> {
        let mut all = BTreeMap::new();
        for id in self.nodes.keys() {
            let text = self.ask(*id, &["INFO"]).await?;
            let numbers = text.lines().filter_map(|line| {
                let (name, number) = line.trim_end().split_once(':')?;
                Some((name.to_owned(), number.parse().ok()?))
            });
            all.insert(*id, Facts(numbers.collect()));
        }
        Ok(all)
    }

    /// Waits until all nodes agree that `up` nodes are up, and none has anything left to fetch.
    ///
    /// # Errors
    /// They do not settle within a minute, or a node does not answer.
    pub async fn settle(&self, up: usize) -> anyhow::Result<()> {
        let settling = async {
            while !self.is_settled(up).await? {
                sleep(CHECK_INTERVAL).await;
            }
            Ok(())
        };
        // This timeout also ends a request that hangs.
        let settled = timeout(WAIT_TIME_MAX, settling).await.ok();
        settled.with_context(|| format!("the nodes do not agree that {up} are up"))?
    }

    async fn is_settled(&self, up: usize) -> anyhow::Result<bool> {
        for (id, facts) in self.facts().await? {
            let nodes = self.ask(id, &["CACHE.NODES"]).await?;
            let seen = nodes.lines().filter(|line| line.ends_with(" up")).count();
            if seen != up || facts.number("cache_is_moving") != 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
