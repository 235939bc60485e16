//! Starts, kills and partitions mesh processes on loopback, for the demo and for tests.
//!
//! Each node announces a proxy port of this process. During a partition the proxy silently drops
//! the bytes, as a broken cable does. The processes exit with this one, because their standard
//! input closes.

use core::convert::Infallible;
use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, bail, ensure};
use loopback::Wait;
use loopback::proxy::{Fault, Link, Proxy, Route};
use server_kit::client::Connection;
use tempfile::TempDir;
use tokio::select;

use crate::frame;

/// The timeout for steps that normally take only a moment.
const WAIT_TIME_MAX: Duration = Duration::from_secs(120);
/// How such a step is repeated until it succeeds.
pub const WAIT: Wait = Wait::new(WAIT_TIME_MAX, Duration::from_millis(20));

/// The state of the network, which the proxies share. Nodes are given by index, which is the id
/// less one.
#[derive(Debug, Default)]
struct Wiring {
    /// Where each running node listens for peers.
    listens: Vec<Option<SocketAddr>>,
    /// The nodes that are partitioned from the others.
    apart: Vec<usize>,
    /// By the node that dials and the node that listens. Each link carries both directions.
    links: BTreeMap<(usize, usize), Link>,
}

impl Wiring {
    /// Cuts the links that cross the partition, and heals the others.
    fn update_links(&self) {
        for ((from, to), link) in &self.links {
            let is_cut = self.apart.contains(from) != self.apart.contains(to);
            link.set_fault(is_cut.then_some(Fault::Discard));
        }
    }
}

/// The node processes, their proxies, and the temporary directory with their data.
#[derive(Debug)]
pub struct Cluster {
    /// The program for the nodes that are added or restarted from now on.
    pub program: PathBuf,
    options: Vec<String>,
    processes: loopback::Cluster<TempDir>,
    /// Where each running node serves clients.
    clients: Vec<Option<SocketAddr>>,
    wiring: Arc<Mutex<Wiring>>,
    /// The proxy of each node, whose address the node announces.
    proxies: Vec<Proxy>,
}

impl Cluster {
    /// Starts `count` fully connected nodes.
    pub async fn start(program: &Path, count: usize) -> anyhow::Result<Self> {
        Self::start_with(program, count, &[]).await
    }

    /// Like `start`, with further options for `mesh serve`.
    pub async fn start_with(
        program: &Path,
        count: usize,
        options: &[&str],
    ) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("mesh-").tempdir();
        let directory = directory.context("cannot make a temporary directory")?;
        let mut cluster = Self {
            program: program.into(),
            options: options.iter().map(|option| option.to_string()).collect(),
            clients: Vec::new(),
            wiring: Arc::default(),
            proxies: Vec::new(),
            processes: loopback::Cluster::new(directory),
        };
        if count > 0 {
            cluster.init()?;
        }
        cluster.grow(count).await?;
        Ok(cluster)
    }

    /// Founds the mesh in the directory of the first node.
    pub fn init(&self) -> anyhow::Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["init", "--id", "1", "--dir"]);
        let output = command.arg(self.directory(0)).output()?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`mesh init` fails: {complaint}");
        Ok(())
    }

    /// Starts `count` more nodes, and waits until all have caught up.
    pub async fn grow(&mut self, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            self.add().await?;
        }
        self.wait_until_caught_up().await
    }

    /// Waits until each node has caught up with all others, and so executes requests for its own
    /// keys instead of forwarding them.
    pub async fn wait_until_caught_up(&self) -> anyhow::Result<()> {
        let is_in_sync = |nodes: &str| nodes.matches("level").count() == self.clients.len() - 1;
        // The upgrade tests start other programs here, which may report `level` too early or lack
        // this field. So check `INFO` too, and wait only while it says 0.
        let has_caught_up = |info: &str| !info.contains("mesh_caught_up:0");
        for index in 0..self.clients.len() {
            self.wait(index, &["MESH.NODES"], is_in_sync).await?;
            self.wait(index, &["INFO"], has_caught_up).await?;
        }
        Ok(())
    }

    /// Starts one more node.
    pub async fn add(&mut self) -> anyhow::Result<()> {
        let index = self.clients.len();
        let wiring = Arc::clone(&self.wiring);
        let router = move |dialer: &TcpStream| route(dialer, index, &wiring);
        let proxy = Proxy::with_router((Ipv4Addr::LOCALHOST, 0).into(), router)?;
        self.clients.push(None);
        self.processes.add();
        lock(&self.wiring).listens.push(None);
        self.proxies.push(proxy);
        self.restart(index).await
    }

    /// Starts the process of a node, and returns when it serves clients.
    ///
    /// # Errors
    /// The process has exited or timed out instead. If it has exited, the error includes its log.
    pub async fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        let process = &self.processes[index];
        let mut command = Command::new(&self.program);
        command.args([
            "serve",
            "--exit-with-stdin",
            "--listen",
            "127.0.0.1:0",
            "--peer-listen",
            "127.0.0.1:0",
        ]);
        command
            .args(["--id", &(index + 1).to_string(), "--dir"])
            .arg(self.directory(index));
        command.args([
            "--peer-announce",
            &self.proxies[index].address().to_string(),
        ]);
        // For the first node this is its own address, which it ignores.
        command.args(["--join", &self.proxies[0].address().to_string()]);
        command.args(&self.options);

        let line = select! {
            // The process starts first, so the log is not that of its predecessor.
            biased;
            line = process.start_and_read_line(&mut command, WAIT_TIME_MAX) => line?,
            never = self.route_from_log(index) => match never {},
        };
        // The first line of output names the addresses for clients and for nodes.
        let line = line.unwrap_or_default();
        let addresses: Vec<SocketAddr> = line
            .split(' ')
            .filter_map(|word| word.parse().ok())
            .collect();
        let [clients, nodes] = addresses[..] else {
            bail!("node {} does not start: {}", index + 1, process.log());
        };
        lock(&self.wiring).listens[index] = Some(nodes);
        self.clients[index] = Some(clients);
        Ok(())
    }

    /// Points a starting node's proxy at the address in its log. The node waits for its peers
    /// before it prints its addresses, so they must be able to reach it earlier.
    async fn route_from_log(&self, index: usize) -> Infallible {
        loop {
            let text = self.processes[index].log();
            let rest = text
                .split_once("listening for nodes at ")
                .map(|parts| parts.1);
            if let Some((address, _)) = rest.and_then(|rest| rest.split_once('\n')) {
                lock(&self.wiring).listens[index] = address.parse().ok();
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        core::future::pending().await
    }

    /// Kills a node with SIGKILL, and waits until it is gone.
    pub async fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        lock(&self.wiring).listens[index] = None;
        self.clients[index] = None;
        Ok(self.processes[index].kill_async().await?)
    }

    /// Waits until a node ends by itself, and returns its log.
    pub async fn ended(&mut self, index: usize) -> anyhow::Result<String> {
        self.clients[index] = None;
        let process = &self.processes[index];
        let exit = async || process.exit_status().context("the node does not end");
        WAIT.retry(exit).await?;
        Ok(process.log())
    }

    /// Partitions these nodes from the others. An empty list heals the network.
    pub fn cut(&self, apart: &[usize]) {
        let mut wiring = lock(&self.wiring);
        wiring.apart = apart.into();
        wiring.update_links();
    }

    /// Where a running node serves clients.
    pub fn address(&self, index: usize) -> SocketAddr {
        self.clients[index].expect("the node runs")
    }

    /// The data directory of a node.
    pub fn directory(&self, index: usize) -> PathBuf {
        self.processes.directory(index)
    }

    /// Sends a command to a node, and returns the reply as text.
    pub async fn ask(&self, index: usize, args: &[&str]) -> anyhow::Result<String> {
        let mut connection = Connection::open(self.address(index)).await?;
        Ok(connection.ask(args).await?)
    }

    /// Repeats a command until its reply satisfies a condition.
    pub async fn wait(
        &self,
        index: usize,
        args: &[&str],
        is_met: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        let look = async || match self.ask(index, args).await {
            Ok(answer) if is_met(&answer) => Ok(()),
            answer => bail!("node {} answers {answer:?} to {args:?}", index + 1),
        };
        WAIT.retry(look).await
    }
}

/// Chooses the link of a connection to node `to`.
fn route(mut dialer: &TcpStream, to: usize, wiring: &Mutex<Wiring>) -> io::Result<Route> {
    let mut hello = Vec::new();
    let from = loop {
        // Read until the hello shows which node has dialled. Its offset in the handshake depends on
        // the release.
        let sender = |start| frame::take(&mut &hello[start..]).ok()??.sender();
        if let Some(from) = (0..hello.len()).find_map(sender) {
            break from.member().index();
        }
        let mut chunk = [0; 4096];
        match dialer.read(&mut chunk)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            len => hello.extend_from_slice(&chunk[..len]),
        }
    };

    let mut wiring = lock(wiring);
    let link = wiring.links.entry((from, to)).or_default().clone();
    wiring.update_links();
    Ok(Route {
        target: wiring.listens[to].ok_or(io::ErrorKind::NotConnected)?,
        prefix: hello,
        inbound: link.clone(),
        outbound: link,
    })
}

fn lock(wiring: &Mutex<Wiring>) -> MutexGuard<'_, Wiring> {
    wiring.lock().unwrap_or_else(PoisonError::into_inner)
}
