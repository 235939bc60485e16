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

/// How long something may take that takes a moment, before it is taken to have failed.
const WAIT_TIME_MAX: Duration = Duration::from_secs(120);

/// By index, which is the id less one: where each node listens for nodes, and which ones are cut off from the others.
#[derive(Debug, Default)]
struct Wiring {
    listens: Vec<Option<SocketAddr>>,
    apart: Vec<usize>,
}

#[derive(Debug)]
struct Node {
    announced: SocketAddr,
    /// The process, and where it serves clients.
    running: Option<(Child, SocketAddr)>,
}

/// Nodes, and the temporary directory with their data.
#[derive(Debug)]
pub struct Cluster {
    program: PathBuf,
    options: Vec<String>,
    /// Before the directory, so that the processes end first.
    nodes: Vec<Node>,
    wiring: watch::Sender<Wiring>,
    wires: JoinSet<io::Result<()>>,
    directory: TempDir,
}

impl Cluster {
    /// Starts `count` fully connected nodes.
    pub async fn start(program: &Path, count: usize) -> anyhow::Result<Self> {
        Self::start_with(program, count, &[]).await
    }

    /// The same with further options for `mesh serve`.
    pub async fn start_with(
        program: &Path,
        count: usize,
        options: &[&str],
    ) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("mesh-").tempdir();
        let mut cluster = Self {
            program: program.into(),
            options: options.iter().map(|it| it.to_string()).collect(),
            nodes: Vec::new(),
            wiring: watch::Sender::default(),
            wires: JoinSet::new(),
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
        let is_level = |nodes: &str| nodes.matches("level").count() == self.nodes.len() - 1;
        // A node of 14c6d6c0 can say `level` too early. One of a278bbd8 has no such field.
        let has_caught_up = |info: &str| !info.contains("mesh_caught_up:0");
        for index in 0..self.nodes.len() {
            self.wait(index, &["MESH.NODES"], is_level).await?;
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
        let (index, listener) = (
            self.nodes.len(),
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?,
        );
        let announced = listener.local_addr()?;
        self.nodes.push(Node {
            announced,
            running: None,
        });
        self.wiring.send_modify(|it| it.listens.push(None));
        self.wires
            .spawn(wire(listener, index, self.wiring.subscribe()));
        self.restart(index).await
    }

    /// Starts the process of a node, and returns when it serves clients.
    ///
    /// # Errors
    /// It has ended instead; with what it said.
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
        command.args(["--join", &self.nodes[0].announced.to_string()]);
        command.args(&self.options);
        command.stderr(File::create(&log)?);
        let (child, line) = select! {
            spawned = timeout(WAIT_TIME_MAX, spawn_and_read_line(&mut command)) => spawned??,
            never = self.wire_early(index, &log) => match never {},
        };
        let line = line.unwrap_or_default();
        let addresses: Vec<SocketAddr> = line.split(' ').filter_map(|it| it.parse().ok()).collect();
        let [clients, nodes] = addresses[..] else {
            bail!(
                "node {} does not start: {}",
                index + 1,
                fs::read_to_string(log)?
            );
        };
        self.wiring
            .send_modify(|it| it.listens[index] = Some(nodes));
        self.nodes[index].running = Some((child, clients));
        Ok(())
    }

    /// A node waits for its peers before it serves clients, and logs where they can reach it.
    async fn wire_early(&self, index: usize, log: &Path) -> Infallible {
        loop {
            let text = fs::read_to_string(log).unwrap_or_default();
            let rest = text.split_once("listening for nodes at ").map(|it| it.1);
            if let Some((address, _)) = rest.and_then(|it| it.split_once('\n')) {
                self.wiring
                    .send_modify(|it| it.listens[index] = address.parse().ok());
                return core::future::pending().await;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Kills a node with SIGKILL, and waits until it is gone.
    pub async fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        self.wiring.send_modify(|it| it.listens[index] = None);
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
        self.wiring.send_modify(|it| it.apart = apart.into());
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
    pub async fn ask(&self, index: usize, words: &[&str]) -> anyhow::Result<String> {
        let words: Vec<_> = words.iter().map(|it| it.as_bytes()).collect();
        let mut connection = Connection::open(self.address(index)).await?;
        Ok(connection.call(&words, |reply| reply.to_string()).await?)
    }

    /// Repeats a command until its reply satisfies a condition.
    pub async fn wait(
        &self,
        index: usize,
        words: &[&str],
        is_met: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        let start = Instant::now();
        loop {
            match self.ask(index, words).await {
                Ok(answer) if is_met(&answer) => return Ok(()),
                answer if start.elapsed() > WAIT_TIME_MAX => {
                    bail!("node {} answers {answer:?} to {words:?}", index + 1)
                }
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    }
}

/// Passes on what arrives for one node.
async fn wire(listener: TcpListener, to: usize, wiring: watch::Receiver<Wiring>) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        connections.spawn(carry(listener.accept().await?.0, to, wiring.clone()));
        while connections.try_join_next().is_some() {}
    }
}

/// Passes on one connection. If it meets a cut it is silent until that has healed, and then it breaks.
async fn carry(
    mut dialer: TcpStream,
    to: usize,
    mut wiring: watch::Receiver<Wiring>,
) -> anyhow::Result<()> {
    let mut hello = Vec::new();
    let from = loop {
        // The handshake of each release has the hello somewhere in it.
        let sender = |start| frame::take(&mut &hello[start..]).ok()??.sender();
        if let Some(from) = (0..hello.len()).find_map(sender) {
            break from.member().index();
        } else if dialer.read_buf(&mut hello).await? == 0 {
            return Ok(());
        }
    };
    let is_cut = |it: &Wiring| it.apart.contains(&from) != it.apart.contains(&to);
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
    let mut sink = tokio::io::sink();
    select! {
        () = until(&mut wiring, |it| !is_cut(it)) => {}
        _ = tokio::io::copy(&mut dialer, &mut sink) => {}
    }
    Ok(())
}

async fn until(wiring: &mut watch::Receiver<Wiring>, is_met: impl FnMut(&Wiring) -> bool) {
    // An error means that the cluster is gone.
    let _ = wiring.wait_for(is_met).await;
}
