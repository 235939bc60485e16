//! The processes that are measured, on loopback. Dropping a cluster kills them and deletes their data.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use loopback::process::{Signal, output_of, signal};
use loopback::{Process, Wait, free_address};
use tempfile::TempDir;

use crate::Options;

/// The longest wait for a server.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum System {
    Floor,
    Driver,
    DriverWithLeases,
    Kv,
    Etcd,
    Redis,
}

pub(crate) struct Node {
    command: Command,
    process: Process,
    pub(crate) client: String,
    metrics: String,
}

impl Node {
    fn start(mut command: Command, client: &str, metrics: &str) -> Result<Self> {
        let process = Process::spawn(command.stdin(Stdio::piped()))?;
        Ok(Self {
            command,
            process,
            client: client.into(),
            metrics: metrics.into(),
        })
    }

    pub(crate) fn signal(&self, sent: Signal) -> Result<()> {
        Ok(signal(self.process.id(), sent)?)
    }

    /// Kills it, and starts it again.
    pub(crate) fn restart(&mut self, system: System) -> Result<()> {
        self.process.crash();
        self.process = Process::spawn(&mut self.command)?;
        self.wait_until(|node| match system {
            System::Etcd => node.has("etcd_server_has_leader"),
            System::Driver | System::DriverWithLeases => node.is_ready(),
            System::Floor | System::Kv | System::Redis => node.is_ready(),
        })
    }

    pub(crate) fn leads(&self, system: System) -> bool {
        match system {
            System::Floor | System::Redis => true,
            System::Driver | System::DriverWithLeases => self.has("leads"),
            System::Kv => self.has("raft_role{role=\"leader\"}"),
            System::Etcd => self.has("etcd_server_is_leader"),
        }
    }

    fn wait_until(&mut self, is_met: impl Fn(&Self) -> bool) -> Result<()> {
        let look = || {
            let is_ready = is_met(self);
            let has_ended = self.process.try_wait()?.is_some();
            anyhow::Ok((is_ready || has_ended).then_some(is_ready))
        };
        let is_ready = Wait::new(TIMEOUT, Duration::from_millis(50)).poll(look)?;
        ensure!(
            is_ready == Some(true),
            "{:?} has ended, or does not get ready",
            self.command
        );
        Ok(())
    }

    fn page(&self, path: &str) -> Result<String> {
        let (mut stream, mut text) = (TcpStream::connect(&self.metrics)?, String::new());
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut text)?;
        Ok(text)
    }

    fn is_ready(&self) -> bool {
        self.page("/readyz")
            .is_ok_and(|page| page.contains(" 200 "))
    }

    fn has(&self, metric: &str) -> bool {
        self.metric(metric).is_ok_and(|value| value > 0.0)
    }

    pub(crate) fn metric(&self, name: &str) -> Result<f64> {
        number_after(&self.page("/metrics")?, name)
    }

    /// The CPU time of all its threads.
    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.process.id()))?;
        let (_, fields) = stat.rsplit_once(") ").context("no CPU time")?;
        let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<u64>);
        Ok(Duration::from_millis(10 * ticks.sum::<Result<u64, _>>()?))
    }

    /// A number from one of its files in `/proc`.
    pub(crate) fn counter(&self, file: &str, name: &str) -> Result<f64> {
        number_after(
            &fs::read_to_string(format!("/proc/{}/{file}", self.process.id()))?,
            name,
        )
    }
}

fn number_after(text: &str, name: &str) -> Result<f64> {
    let mut lines = text.lines().map(str::split_whitespace);
    let value = lines.find_map(|mut words| words.next().filter(|it| *it == name).and(words.next()));
    Ok(value
        .with_context(|| format!("{name} is missing"))?
        .parse()?)
}

fn free_addresses(count: usize) -> Result<Vec<String>> {
    (0..count)
        .map(|_| Ok(free_address()?.to_string()))
        .collect()
}

pub(crate) struct Cluster {
    pub(crate) system: System,
    pub(crate) nodes: Vec<Node>,
    directory: TempDir,
}

impl Cluster {
    fn new(system: System, options: &Options) -> Result<Self> {
        Ok(Self {
            system,
            nodes: Vec::new(),
            directory: tempfile::tempdir_in(&options.directory)?,
        })
    }

    pub(crate) fn leader(&self) -> &Node {
        let leader = self.nodes.iter().find(|node| node.leads(self.system));
        leader.unwrap_or(&self.nodes[0])
    }

    /// Kills the processes, and leaves their data until the result is dropped.
    pub(crate) fn stop(self) -> TempDir {
        self.directory
    }

    /// `raft_driver::server` with a map, behind the Redis protocol.
    pub(crate) fn driver(options: &Options, nodes: usize) -> Result<Self> {
        Self::resp_servers(System::Driver, "read-index", options, nodes)
    }

    pub(crate) fn driver_with_leases(options: &Options, nodes: usize) -> Result<Self> {
        Self::resp_servers(System::DriverWithLeases, "leases", options, nodes)
    }

    fn resp_servers(system: System, reads: &str, options: &Options, nodes: usize) -> Result<Self> {
        let program = std::env::current_exe()?.with_file_name("driver-bench");
        let (mut cluster, at) = (Self::new(system, options)?, free_addresses(2 * nodes)?);
        let (clients, seeds) = at.split_at(nodes);
        for (id, client) in (1..).map(|id| id.to_string()).zip(clients) {
            let mut serve = Command::new(&program);
            serve.args(["--child", "resp", reads]);
            serve.arg(cluster.directory.path().join(&id));
            serve.args([&id, client]).args(seeds);
            let node = Node::start(serve, client, client);
            let node = node.context("cannot run driver-bench: build it with this program")?;
            cluster.nodes.push(node);
        }
        for node in &mut cluster.nodes {
            node.wait_until(|node| node.metric("voters").is_ok_and(|it| it == nodes as f64))?;
        }
        Ok(cluster)
    }

    pub(crate) fn kv(options: &Options, nodes: usize) -> Result<Self> {
        let mut cluster = Self::new(System::Kv, options)?;
        for id in (1..=nodes).map(|id| id.to_string()) {
            let (at, directory) = (free_addresses(3)?, cluster.directory.path().join(&id));
            let mut create = Command::new(&options.kv);
            match cluster.nodes.first() {
                None => create.args(["init", "--protocol", &options.protocol]),
                Some(first) => create.args(["join", "--member", &first.client]),
            };
            create.args([
                "--id",
                &id,
                "--listen",
                &at[0],
                "--peer-listen",
                &at[1],
                "--dir",
            ]);
            output_of(create.arg(&directory))
                .context("cannot run kv: `cargo build --release -p kv`, or give --kv")?;
            let mut serve = Command::new(&options.kv);
            serve.args(["serve", "--exit-with-stdin", "--metrics", &at[2], "--dir"]);
            serve
                .arg(&directory)
                .stderr(fs::File::create(directory.with_extension("log"))?);
            cluster.nodes.push(Node::start(serve, &at[0], &at[2])?);
            let votes = format!("raft_peer_voter{{peer=\"{id}\"}}");
            cluster.nodes[0].wait_until(|first| id == "1" || first.has(&votes))?;
            for node in &mut cluster.nodes {
                node.wait_until(Node::is_ready)?;
            }
        }
        Ok(cluster)
    }

    pub(crate) fn etcd(options: &Options) -> Result<Self> {
        let version = output_of(Command::new(&options.etcd).arg("--version"))
            .context("cannot run etcd: install it (Debian has etcd-server), or give --etcd")?;
        println!("{}", version.lines().next().unwrap_or_default());
        let (mut cluster, at) = (Self::new(System::Etcd, options)?, free_addresses(6)?);
        let members = [0, 1, 2]
            .map(|id| format!("n{id}=http://{}", at[3 + id]))
            .join(",");
        for id in 0..3 {
            let (client, peer) = (
                format!("http://{}", at[id]),
                format!("http://{}", at[3 + id]),
            );
            let mut serve = Command::new(&options.etcd);
            serve.args(["--name", &format!("n{id}"), "--initial-cluster", &members]);
            serve.args([
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &client,
            ]);
            serve.args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ]);
            serve
                .arg("--data-dir")
                .arg(cluster.directory.path().join(id.to_string()));
            serve.stdout(Stdio::null()).stderr(Stdio::null());
            cluster.nodes.push(Node::start(serve, &at[id], &at[id])?);
        }
        for node in &mut cluster.nodes {
            node.wait_until(|node| node.has("etcd_server_has_leader"))?;
        }
        Ok(cluster)
    }

    /// One redis-server that saves nothing.
    pub(crate) fn redis(options: &Options) -> Result<Self> {
        let (mut cluster, at) = (Self::new(System::Redis, options)?, free_addresses(1)?);
        let (host, port) = at[0].split_once(':').context("no port")?;
        let mut serve = Command::new("redis-server");
        serve.args(["--bind", host, "--port", port, "--save", ""]);
        serve.current_dir(&cluster.directory).stdout(Stdio::null());
        let mut node =
            Node::start(serve, &at[0], "").context("cannot run redis-server: install it")?;
        node.wait_until(|node| TcpStream::connect(&node.client).is_ok())?;
        cluster.nodes.push(node);
        Ok(cluster)
    }

    pub(crate) fn floor(options: &Options) -> Result<Self> {
        let (mut cluster, program) = (Self::new(System::Floor, options)?, std::env::current_exe()?);
        let start = |leader: Option<&str>| {
            let mut command = Command::new(&program);
            command
                .arg("--floor")
                .arg(cluster.directory.path())
                .args(leader)
                .stdout(Stdio::piped());
            Node::start(command, "", "")
        };
        let mut leader = start(None)?;
        let line = || {
            leader
                .process
                .output
                .recv()
                .context("the baseline has failed")
        };
        leader.client = format!("127.0.0.1:{}", line()?);
        let (second, third) = (start(Some(&leader.client))?, start(Some(&leader.client))?);
        line()?;
        cluster.nodes = vec![leader, second, third];
        Ok(cluster)
    }
}
