//! One closed-loop client for kv's commands and etcd's `Put` and `Range`.
//!
//! It shares the cores with the servers, so it writes the few frames of gRPC itself, and costs both
//! systems about the same.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use resp::reply::{self, Reply};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::cluster::{Cluster, Node, System, TIMEOUT};
use crate::latency::ANSWER;
use crate::{CONNECTIONS, VALUE_BYTES};

pub(crate) const KEY_BYTES: usize = 16;

// Frame types and flags of HTTP/2.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_OR_ACK: u8 = 1;
const END_HEADERS: u8 = 4;
/// The first request enters its headers into the table of HPACK, and later ones refer to them.
const PUT_HEADERS: &[u8] = b"\x83\x86\x44\x14/etcdserverpb.KV/Put";
const RANGE_HEADERS: &[u8] = b"\x83\x86\x44\x16/etcdserverpb.KV/Range";
const COMMON_HEADERS: &[u8] = b"\x41\x01x\x5f\x10application/grpc\x40\x02te\x08trailers";
const LATER_HEADERS: &[u8] = b"\x83\x86\xc1\xc0\xbf\xbe";

fn frame(kind: u8, flags: u8, stream: u32, body: &[u8]) -> Vec<u8> {
    let len = (body.len() as u64).to_be_bytes();
    [&len[5..], &[kind, flags], &stream.to_be_bytes(), body].concat()
}

/// Appends a call of gRPC on the next stream. All calls of a connection have the same method.
fn push_call(stream: &mut u32, method: &[u8], message: &[u8], out: &mut Vec<u8>) {
    let headers = match *stream {
        1 => &[method, COMMON_HEADERS].concat(),
        _ => LATER_HEADERS,
    };
    out.extend(frame(HEADERS, END_HEADERS, *stream, headers));
    out.extend(frame(DATA, END_OR_ACK, *stream, message));
    *stream += 2;
}

pub(crate) struct Client {
    stream: TcpStream,
    /// The next stream of HTTP/2, if the server is etcd.
    call: Option<u32>,
    /// Calls that have their result, and have not ended yet.
    results: usize,
    /// What it sends in place of `SET`; see [`crate::types`].
    template: Option<&'static str>,
    /// Whether it reads in place of writing, one key at a time.
    reads: bool,
    /// The value of the latest key, which begins with the key's number.
    value: String,
    arrived: Vec<u8>,
    sent_at: Instant,
}

impl Client {
    pub(crate) fn connect(cluster: &Cluster, value_bytes: usize) -> Result<Self> {
        Self::connect_to(cluster.system, cluster.leader(), value_bytes)
    }

    pub(crate) fn connect_to(system: System, node: &Node, value_bytes: usize) -> Result<Self> {
        let mut stream = TcpStream::connect(&node.client)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let call = (system == System::Etcd).then_some(1);
        if call.is_some() {
            stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")?;
            stream.write_all(&frame(SETTINGS, 0, 0, &[]))?;
            stream.write_all(&frame(WINDOW_UPDATE, 0, 0, &[0x70, 0, 0, 0]))?;
        }
        Ok(Self {
            stream,
            call,
            results: 0,
            template: None,
            reads: false,
            value: "v".repeat(value_bytes),
            arrived: Vec::new(),
            sent_at: Instant::now(),
        })
    }

    /// A client that reads linearizably, and checks each value.
    pub(crate) fn reading(mut self) -> Self {
        self.reads = true;
        self
    }

    /// Sends a request for each key, and says how many.
    pub(crate) fn send(&mut self, keys: impl Iterator<Item = u64>) -> Result<usize> {
        let (mut out, mut count) = (Vec::with_capacity(4096), 0);
        let len = u8::try_from(self.value.len())?;
        let value = &mut self.value;
        for key in keys {
            count += 1;
            if let Some(template) = self.template {
                fill(template, key, value, &mut out)?;
                continue;
            }
            let number = format!("{key:012}");
            value.replace_range(..number.len(), &number);
            match (&mut self.call, self.reads) {
                (None, false) => write!(
                    out,
                    "*3\r\n$3\r\nSET\r\n$16\r\nkey:{number}\r\n${len}\r\n{value}\r\n"
                )?,
                (None, true) => write!(out, "*2\r\n$3\r\nGET\r\n$16\r\nkey:{number}\r\n")?,
                (Some(call), false) => {
                    let mut put = vec![0, 0, 0, 0, 20 + len];
                    write!(put, "\x0a\x10key:{number}\x12{}{value}", char::from(len))?;
                    push_call(call, PUT_HEADERS, &put, &mut out);
                }
                (Some(call), true) => {
                    let range = format!("\0\0\0\0\x12\x0a\x10key:{number}");
                    push_call(call, RANGE_HEADERS, range.as_bytes(), &mut out);
                }
            }
        }
        if count > 0 {
            self.sent_at = Instant::now();
        }
        self.stream.write_all(&out)?;
        Ok(count)
    }

    /// Reads once, and says how many requests that has answered. A refused one is an error.
    pub(crate) fn receive(&mut self) -> Result<usize> {
        let mut bytes = [0; 4096];
        let len = self.stream.read(&mut bytes)?;
        ensure!(len > 0, "the server has closed the connection");
        self.arrived.extend_from_slice(&bytes[..len]);
        if self.call.is_some() {
            return self.take_frames();
        }
        if self.template.is_some() || self.reads {
            return self.take_replies();
        }
        let (answers, _) = self.arrived.as_chunks();
        ensure!(
            answers.iter().all(|it| *it == ANSWER),
            "kv has answered {}",
            self.arrived.escape_ascii()
        );
        let count = answers.len();
        self.arrived.drain(..count * ANSWER.len());
        Ok(count)
    }

    fn take_replies(&mut self) -> Result<usize> {
        let (mut used, mut count) = (0, 0);
        while let Some((reply, len)) = reply::parse(&self.arrived[used..])? {
            ensure!(
                !matches!(reply, Reply::Error(_) | Reply::Null)
                    && (!self.reads || reply == Reply::Bulk(self.value.as_bytes())),
                "the server has answered {reply}"
            );
            (used, count) = (used + len, count + 1);
        }
        self.arrived.drain(..used);
        Ok(count)
    }

    fn take_frames(&mut self) -> Result<usize> {
        let (mut rest, mut count) = (&self.arrived[..], 0);
        while let [a, b, c, kind, flags, _, _, _, _, ref tail @ ..] = *rest
            && let Some((body, tail)) =
                tail.split_at_checked(u32::from_be_bytes([0, a, b, c]) as usize)
        {
            match (kind, flags & END_OR_ACK != 0) {
                (SETTINGS, false) => self.stream.write_all(&frame(kind, END_OR_ACK, 0, &[]))?,
                (PING, false) => self.stream.write_all(&frame(kind, END_OR_ACK, 0, body))?,
                (DATA, _) => {
                    // The answer to `Range` ends with the value, and a count of one.
                    let pair = body.strip_suffix(b"\x20\x01");
                    let has_value = pair.is_some_and(|pair| pair.ends_with(self.value.as_bytes()));
                    ensure!(
                        !self.reads || has_value,
                        "etcd has answered {}",
                        body.escape_ascii()
                    );
                    self.results += 1;
                }
                (HEADERS, true) if self.results > 0 => {
                    (self.results, count) = (self.results - 1, count + 1)
                }
                (HEADERS, true) | (RESET | GO_AWAY, _) => bail!("etcd has refused a request"),
                _ => {}
            }
            rest = tail;
        }
        self.arrived.drain(..self.arrived.len() - rest.len());
        Ok(count)
    }
}

/// Appends the request that a template makes of a number.
fn fill(template: &str, number: u64, value: &str, out: &mut Vec<u8>) -> Result<()> {
    let digits = |number: u64| number.max(1).ilog10() + 1;
    write!(out, "*{}\r\n", template.split(' ').count())?;
    for word in template.split(' ') {
        match (word, word.strip_suffix('@')) {
            ("#", _) => write!(out, "${}\r\n{number}\r\n", digits(number)),
            ("?", _) => {
                let score = RandomState::new().hash_one(()) >> 24;
                write!(out, "${}\r\n{score}\r\n", digits(score))
            }
            ("$", _) => write!(out, "${}\r\n{value}\r\n", value.len()),
            (_, Some(start)) => write!(out, "${}\r\n{start}{number:012}\r\n", start.len() + 12),
            (_, None) => write!(out, "${}\r\n{word}\r\n", word.len()),
        }?;
    }
    Ok(())
}

/// Endless keys below a bound, evenly distributed.
pub(crate) fn random_keys(bound: u64) -> impl Iterator<Item = u64> {
    let hasher = RandomState::new();
    (0_u64..).map(move |number| hasher.hash_one(number) % bound)
}

pub(crate) struct Run {
    /// Writes per second.
    pub(crate) rate: f64,
    /// The longest time without any answer.
    pub(crate) pause: Duration,
    /// The latency of each request, if a connection has one in flight.
    pub(crate) micros: Vec<f64>,
}

/// Writes these keys over [`CONNECTIONS`] connections.
pub(crate) fn load(
    cluster: &Cluster,
    in_flight: usize,
    value_bytes: usize,
    keys: impl Iterator<Item = u64>,
) -> Result<Run> {
    let leader = cluster.leader();
    let connect = || Client::connect_to(cluster.system, leader, value_bytes);
    drive(connect, CONNECTIONS, in_flight, keys)
}

/// The same with a request from a template for each number.
pub(crate) fn call(
    cluster: &Cluster,
    in_flight: usize,
    template: &'static str,
    numbers: impl Iterator<Item = u64>,
) -> Result<Run> {
    let template = Some(template);
    let connect =
        || Client::connect(cluster, VALUE_BYTES).map(|client| Client { template, ..client });
    drive(connect, CONNECTIONS, in_flight, numbers)
}

/// The positions of the clients that have something to read, waiting at most this long for one.
pub(crate) fn ready(clients: &[Client], wait: Duration) -> Result<Vec<usize>> {
    let polled = clients
        .iter()
        .map(|it| PollFd::new(&it.stream, PollFlags::IN));
    let mut polled = Vec::from_iter(polled);
    poll(&mut polled, Some(&Timespec::try_from(wait)?))?;
    let is_ready = |index: &usize| !polled[*index].revents().is_empty();
    Ok((0..clients.len()).filter(is_ready).collect())
}

pub(crate) fn drive(
    connect: impl Fn() -> Result<Client>,
    connections: usize,
    in_flight: usize,
    mut keys: impl Iterator<Item = u64>,
) -> Result<Run> {
    let clients = (0..connections).map(|_| connect());
    let mut clients = clients.collect::<Result<Vec<_>>>()?;
    let (start, mut pause, mut sent, mut done) = (Instant::now(), Duration::ZERO, 0, 0);
    let mut micros = Vec::new();
    for client in &mut clients {
        sent += client.send(keys.by_ref().take(in_flight))?;
    }
    while done < sent {
        let since = Instant::now();
        let ready = ready(&clients, TIMEOUT)?;
        ensure!(!ready.is_empty(), "the server does not answer");
        pause = pause.max(since.elapsed());
        for index in ready {
            let client = &mut clients[index];
            let count = client.receive()?;
            if (in_flight, count) == (1, 1) {
                micros.push(client.sent_at.elapsed().as_secs_f64() * 1e6);
            }
            done += count;
            sent += client.send(keys.by_ref().take(count))?;
        }
    }
    Ok(Run {
        rate: done as f64 / start.elapsed().as_secs_f64(),
        pause,
        micros,
    })
}
