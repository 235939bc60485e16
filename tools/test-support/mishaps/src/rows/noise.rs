//! The rows in which a node's ports receive traffic that is not a request.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Resource, getrlimit, setrlimit};

use crate::cell::{Cell, Outcome, Skip};
use crate::cluster::{Cluster, ensure_running};
use crate::columns::Port;
use crate::node::Node;

const IDLE_CONNECTIONS: usize = 1000;
/// Enough for the idle connections of a server, and of the cells that run side by side here.
const OPEN_FILES_MIN: u64 = 8192;

/// How much more a node may use than before the mishap. Idle clients get a descriptor each besides.
const GROWTH_MAX: Usage = Usage {
    threads: 100,
    descriptors: 300,
    memory_kib: 64 * 1024,
};

#[derive(Clone, Copy, Debug)]
struct Usage {
    threads: usize,
    descriptors: usize,
    memory_kib: usize,
}

impl Usage {
    fn of(node: &Node) -> Result<Self> {
        ensure_running(node)?;
        let pid = node.pid().context("the node does not run")?;
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let number = |name| -> Option<usize> {
            let value = status.lines().find_map(|line| line.strip_prefix(name))?;
            value.split_whitespace().next()?.parse().ok()
        };
        Ok(Self {
            threads: number("Threads:").context("no count of threads")?,
            descriptors: fs::read_dir(format!("/proc/{pid}/fd"))?.count(),
            memory_kib: number("VmHWM:").context("no peak of memory")?,
        })
    }

    fn check_growth(self, node: &Node, port: Port) -> Result<()> {
        let now = Self::of(node)?;
        let clients = if matches!(port, Port::Clients(_)) {
            IDLE_CONNECTIONS
        } else {
            0
        };
        ensure!(
            now.threads <= self.threads + GROWTH_MAX.threads
                && now.descriptors <= self.descriptors + GROWTH_MAX.descriptors + clients
                && now.memory_kib <= self.memory_kib + GROWTH_MAX.memory_kib,
            "at {port:?}, {} has grown from {self:?} to {now:?}",
            node.name()
        );
        Ok(())
    }
}

/// What browsers, health checks and scanners send. The body of the POST is a valid command.
pub(super) fn http(cell: &Cell) -> Result<Outcome> {
    let requests = [
        "GET / HTTP/1.1\r\nHost: localhost\r\nUser-Agent: curl/8\r\nAccept: */*\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 16\r\n\r\nSET intruder 1\r\n",
        "HEAD /healthz HTTP/1.0\r\n\r\n",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ];
    let requests = requests.iter().cycle().take(40);
    send_all(
        cell,
        &requests
            .map(|it| it.as_bytes().to_vec())
            .collect::<Vec<_>>(),
    )
}

pub(super) fn random_bytes(cell: &Cell) -> Result<Outcome> {
    // Xorshift with a fixed seed, so that a failure repeats.
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut random = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[3]
    };
    let mut messages = Vec::new();
    for len in [1, 7, 12, 64, 1400, 60_000] {
        // These read as the smallest and the largest ids and lengths.
        messages.extend([vec![0; len], vec![0xff; len]]);
        messages.extend((0..20).map(|_| (0..len).map(|_| random()).collect()));
    }
    send_all(cell, &messages)
}

fn send_all(cell: &Cell, messages: &[Vec<u8>]) -> Result<Outcome> {
    let cluster = Cluster::start(cell)?;
    let node = &cluster.nodes[0];
    let (members, before) = (cluster.members(node)?, Usage::of(node)?);
    for port in cluster.program.ports(node)? {
        for message in messages {
            let delivered = deliver(cell, port, message);
            before.check_growth(node, port)?;
            delivered.with_context(|| format!("{} bytes to {port:?}", message.len()))?;
        }
    }
    cluster.verify_whole()?;
    ensure!(
        cluster.members(node)? == members,
        "the members have changed"
    );
    Ok(Outcome::Works)
}

/// Returns when the node has closed the connection or taken the datagram.
fn deliver(cell: &Cell, port: Port, message: &[u8]) -> Result<()> {
    if let Port::Udp(address) = port {
        send_datagram(address, message)?;
        return cell.until_true("the node reads the datagram", || is_drained(address));
    }
    let mut stream = TcpStream::connect_timeout(&port.address(), cell.timeout)?;
    stream.set_read_timeout(Some(cell.timeout))?;
    stream.set_write_timeout(Some(cell.timeout))?;
    let sent = stream.write_all(message);
    let closed = sent.and_then(|()| stream.shutdown(Shutdown::Write));
    match closed.and_then(|()| io::copy(&mut stream, &mut io::sink())) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(error).context("the node keeps a connection that was closed")
        }
        // The node may reset the connection at any point.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Fails if no socket has the port.
fn send_datagram(address: SocketAddr, message: &[u8]) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((address.ip(), 0))?;
    socket.connect(address)?;
    socket.send(message)?;
    socket.take_error()?.map_or(Ok(socket), |it| Err(it.into()))
}

/// Whether the kernel's table of sockets shows nothing queued at this port.
fn is_drained(address: SocketAddr) -> Result<bool> {
    let (table, port) = (
        fs::read_to_string("/proc/net/udp")?,
        format!(":{:04X}", address.port()),
    );
    Ok(table.lines().any(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        matches!(fields[..], [_, local, _, _, queues, ..]
            if local.ends_with(&port) && queues.ends_with(":00000000"))
    }))
}

/// While the connections are open, another node restarts and has to get through to this one.
pub(super) fn idle(cell: &Cell) -> Result<Outcome> {
    raise_open_files()?;
    let cluster = Cluster::start(cell)?;
    let (node, restarted) = (&cluster.nodes[0], cluster.last_node());
    for port in cluster.program.ports(node)? {
        let before = Usage::of(node)?;
        let mut connections = Vec::new();
        for count in 0..IDLE_CONNECTIONS {
            let what = format!("{port:?} takes connection {count}");
            connections.push(cell.until(&what, || Ok(open(port).into()))?);
            if count % 50 == 0 {
                before.check_growth(node, port)?;
            }
        }
        cluster.shut_down(restarted)?;
        cluster.program.start(restarted)?;
        let verified = cluster.verify_whole();
        verified.with_context(|| format!("with idle connections at {port:?}"))?;
        before.check_growth(node, port)?;
        cell.note(&format!(
            "{port:?}: from {before:?} to {:?}",
            Usage::of(node)?
        ));
    }
    cluster.verify_whole()?;
    Ok(Outcome::Works)
}

fn open(port: Port) -> Result<OwnedFd> {
    // A full backlog drops the attempt, and a new one is quicker than the kernel's retry.
    const TIMEOUT: Duration = Duration::from_millis(200);
    Ok(match port {
        Port::Clients(address) | Port::Tcp(address) => {
            TcpStream::connect_timeout(&address, TIMEOUT)?.into()
        }
        // The nearest thing to an idle connection: a sender that says nothing.
        Port::Udp(address) => send_datagram(address, &[])?.into(),
    })
}

fn raise_open_files() -> Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    if limit
        .current
        .is_some_and(|current| current < OPEN_FILES_MIN)
    {
        limit.current = Some(OPEN_FILES_MIN);
        let skip = |_| {
            Skip(format!(
                "too few open files; set `ulimit -Hn {OPEN_FILES_MIN}`"
            ))
        };
        setrlimit(Resource::Nofile, limit).map_err(skip)?;
    }
    Ok(())
}
