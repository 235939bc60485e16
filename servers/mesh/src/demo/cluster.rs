//! Starts, kills and partitions mesh processes on loopback, for the demo and for tests.
//!
//! Each node announces a proxy port of this process. During a partition the proxy silently drops
//! the bytes, as a broken cable does. The processes exit with this one, because their standard
//! input closes.

use core::convert::Infallible;
use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, bail};
use server_kit::client::Connection;
use server_kit::process::spawn_and_read_line;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::select;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::frame;

/// The timeout for steps that normally take only a moment.
const WAIT_TIME_MAX: Duration = Duration::from_secs(120);

/// The state of the network, which the proxies watch. Nodes are given by index, which is the id
/// less one.
#[derive(Debug, Default)]
struct Wiring {
    /// Where each running node listens for peers.
    listens: Vec<Option<SocketAddr>>,
    /// The nodes that are partitioned from the others.
    apart: Vec<usize>,
}

#[derive(Debug)]
struct Node {
    /// The address of the node's proxy.
    announced: SocketAddr,
    /// The process, and where it serves clients.
    running: Option<(Child, SocketAddr)>,
}

/// The node processes, their proxies, and the temporary directory with their data.
#[derive(Debug)]
pub struct Cluster {
    program: PathBuf,
    options: Vec<String>,
    /// Declared before the directory, so that the processes end before it is removed.
    nodes: Vec<Node>,
    wiring: watch::Sender<Wiring>,
    proxies: JoinSet<io::Result<()>>,
    directory: TempDir,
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
        let mut cluster = Self {
            program: program.into(),
            options: options.iter().map(|option| option.to_string()).collect(),
            nodes: Vec::new(),
            wiring: watch::Sender::default(),
            proxies: JoinSet::new(),
            directory: directory.context("cannot make a temporary directory")?,
        };
        for _ in 0..count {
            cluster.add().await?;
        }
        cluster.wait_until_caught_up().await?;
        Ok(cluster)
    }

    /// Waits until each node has caught up with all others, and so executes requests for its own
    /// keys instead of forwarding them.
    pub async fn wait_until_caught_up(&self) -> anyhow::Result<()> {
        let is_in_sync = |nodes: &str| nodes.matches("level").count() == self.nodes.len() - 1;
        // A node of release 14c6d6c0 can report `level` too early, so check `INFO` too. A node of
        // release a278bbd8 has no such field there.
        let has_caught_up = |info: &str| !info.contains("mesh_caught_up:0");
        for index in 0..self.nodes.len() {
            self.wait(index, &["MESH.NODES"], is_in_sync).await?;
            self.wait(index, &["INFO"], has_caught_up).await?;
        }
        Ok(())
    }

    /// Sets the program for the nodes that are added or restarted from now on.
    pub fn set_program(&mut self, program: &Path) {
        self.program = program.into();
    }

    /// Starts one more node.
    pub async fn add(&mut self) -> anyhow::Result<()> {
        let index = self.nodes.len();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let announced = listener.local_addr()?;
        self.nodes.push(Node {
            announced,
            running: None,
        });
        self.wiring.send_modify(|wiring| wiring.listens.push(None));
        self.proxies
            .spawn(proxy(listener, index, self.wiring.subscribe()));
        self.restart(index).await
    }

    /// Starts the process of a node, and returns when it serves clients.
    ///
    /// # Errors
    /// The process has exited or timed out instead. If it has exited, the error includes its log.
    pub async fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        let log = self.directory(index).with_extension("log");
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
        command.args(["--peer-announce", &self.nodes[index].announced.to_string()]);
        // For the first node this is its own address, which makes it bootstrap.
        command.args(["--join", &self.nodes[0].announced.to_string()]);
        command.args(&self.options);
        command.stderr(File::create(&log)?);

        let (child, line) = select! {
            spawned = timeout(WAIT_TIME_MAX, spawn_and_read_line(&mut command)) => spawned??,
            never = self.route_from_log(index, &log) => match never {},
        };
        // The first line of output names the addresses for clients and for nodes.
        let line = line.unwrap_or_default();
        let addresses: Vec<SocketAddr> = line
            .split(' ')
            .filter_map(|word| word.parse().ok())
            .collect();
        let [clients, nodes] = addresses[..] else {
            bail!(
                "node {} does not start: {}",
                index + 1,
                fs::read_to_string(log)?
            );
        };
        self.wiring
            .send_modify(|wiring| wiring.listens[index] = Some(nodes));
        self.nodes[index].running = Some((child, clients));
        Ok(())
    }

    /// Points a starting node's proxy at the address in its log. The node waits for its peers
    /// before it prints its addresses, so they must be able to reach it earlier.
    async fn route_from_log(&self, index: usize, log: &Path) -> Infallible {
        loop {
            let text = fs::read_to_string(log).unwrap_or_default();
            let rest = text
                .split_once("listening for nodes at ")
                .map(|parts| parts.1);
            if let Some((address, _)) = rest.and_then(|rest| rest.split_once('\n')) {
                self.wiring
                    .send_modify(|wiring| wiring.listens[index] = address.parse().ok());
                return core::future::pending().await;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Kills a node with SIGKILL, and waits until it is gone.
    pub async fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        self.wiring
            .send_modify(|wiring| wiring.listens[index] = None);
        let (mut child, _) = self.nodes[index]
            .running
            .take()
            .context("it does not run")?;
        Ok(child.kill().await?)
    }

    /// Waits until a node ends by itself, and returns its log.
    pub async fn ended(&mut self, index: usize) -> anyhow::Result<String> {
        let (mut child, _) = self.nodes[index]
            .running
            .take()
            .context("it does not run")?;
        // Waiting would close its standard input, which ends it too.
        let _input = child.stdin.take();
        timeout(WAIT_TIME_MAX, child.wait()).await??;
        Ok(fs::read_to_string(
            self.directory(index).with_extension("log"),
        )?)
    }

    /// Partitions these nodes from the others. An empty list heals the network.
    pub fn cut(&self, apart: &[usize]) {
        self.wiring
            .send_modify(|wiring| wiring.apart = apart.into());
    }

    /// Where a running node serves clients.
    pub fn address(&self, index: usize) -> SocketAddr {
        self.nodes[index].running.as_ref().expect("the node runs").1
    }

    /// The data directory of a node.
    pub fn directory(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("n{}", index + 1))
    }

    /// Sends a command to a node, and returns the reply as text.
    pub async fn ask(&self, index: usize, args: &[&str]) -> anyhow::Result<String> {
        let args: Vec<_> = args.iter().map(|word| word.as_bytes()).collect();
        let mut connection = Connection::open(self.address(index)).await?;
        Ok(connection.call(&args, |reply| reply.to_string()).await?)
    }

    /// Repeats a command until its reply satisfies a condition.
    pub async fn wait(
        &self,
        index: usize,
        args: &[&str],
        is_met: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        let start = Instant::now();
        loop {
            match self.ask(index, args).await {
                Ok(answer) if is_met(&answer) => return Ok(()),
                answer if start.elapsed() > WAIT_TIME_MAX => {
                    bail!("node {} answers {answer:?} to {args:?}", index + 1)
                }
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    }
}

/// Accepts the connections for node `to`, and forwards each of them.
async fn proxy(
    listener: TcpListener,
    to: usize,
    wiring: watch::Receiver<Wiring>,
) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        connections.spawn(proxy_connection(
            listener.accept().await?.0,
            to,
            wiring.clone(),
        ));
        // Reap the tasks of closed connections.
        while connections.try_join_next().is_some() {}
    }
}

/// Forwards one connection. During a partition between its two nodes it goes silent, and when the
/// partition heals it is closed.
async fn proxy_connection(
    mut dialer: TcpStream,
    to: usize,
    mut wiring: watch::Receiver<Wiring>,
) -> anyhow::Result<()> {
    let mut hello = Vec::new();
    let from = loop {
        // Read until the hello shows which node has dialled. Its offset in the handshake depends on
        // the release.
        let sender = |start| frame::take(&mut &hello[start..]).ok()??.sender();
        if let Some(from) = (0..hello.len()).find_map(sender) {
            break from.member().index();
        } else if dialer.read_buf(&mut hello).await? == 0 {
            return Ok(());
        }
    };

    let is_cut = |wiring: &Wiring| wiring.apart.contains(&from) != wiring.apart.contains(&to);
    let listens = wiring.borrow().listens[to];
    let mut node = TcpStream::connect(listens.context("the node does not run")?).await?;
    dialer.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let passing = async {
        node.write_all(&hello).await?;
        copy_bidirectional(&mut dialer, &mut node).await
    };
    select! {
        biased;
        () = until(&mut wiring, is_cut) => {}
        _ = passing => return Ok(()),
    }

    // The nodes are partitioned: discard the bytes, and keep the connection open.
    let mut sink = tokio::io::sink();
    select! {
        () = until(&mut wiring, |wiring| !is_cut(wiring)) => {}
        _ = tokio::io::copy(&mut dialer, &mut sink) => {}
    }
    Ok(())
}

async fn until(wiring: &mut watch::Receiver<Wiring>, is_met: impl FnMut(&Wiring) -> bool) {
    // An error means that the cluster is gone.
    let _ = wiring.wait_for(is_met).await;
}
