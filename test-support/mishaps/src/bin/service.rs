//! A replicated map on the public API of `raft-driver`, for its column of the mishap table.
//!
//! It serves `SET`, `MGET`, `DBSIZE`, `VOTERS`, `TERM`, `LAG` and `METRICS` over RESP. When its
//! node stops, it prints the reason and exits with 1. On SIGTERM, or when its input is closed, it
//! shuts the node down.

#![allow(deprecated, reason = "this is the column of the released `Member`")]
#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Parser;
use raft_driver::{Entry, Member, Outcome, Sink, Source, Standing, State, tcp};
use resp::Protocol;
use resp::decode::{Decoder, Limits};
use resp::encode::Encoder;
use tokio::signal::unix::{SignalKind, signal};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Parser)]
struct Options {
    #[arg(long)]
    dir: PathBuf,
    #[arg(long)]
    id: u64,
    /// Where to serve clients.
    #[arg(long)]
    listen: SocketAddr,
    /// An initial member, or with --join an existing one.
    #[arg(long, value_name = "ID=ADDRESS", value_parser = member)]
    member: Vec<(u64, SocketAddr)>,
    /// Join an existing cluster, and listen for its nodes at this address.
    #[arg(long, value_name = "ADDRESS")]
    join: Option<SocketAddr>,
    #[arg(long, num_args = 3, value_names = ["CERTIFICATE", "KEY", "AUTHORITY"])]
    tls: Vec<PathBuf>,
}

fn member(text: &str) -> Result<(u64, SocketAddr)> {
    let (id, address) = text.split_once('=').context("expected ID=ADDRESS")?;
    Ok((id.parse()?, address.parse()?))
}

#[derive(Clone, Default)]
struct Map(BTreeMap<String, String>);

impl State for Map {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        let line = String::from_utf8_lossy(command.payload);
        let (key, value) = line.split_once('=').unwrap_or((&line, ""));
        self.0.insert(key.into(), value.into());
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.value(&self.0);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.value().map(Map)
    }
}

fn main() -> ExitCode {
    let log = tracing_subscriber::fmt().with_writer(io::stderr);
    log.with_ansi(false).log_internal_errors(false).init();
    let Err(error) = run(&Options::parse()) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("service: {error:#}");
    ExitCode::FAILURE
}

#[tokio::main(flavor = "current_thread")]
async fn run(options: &Options) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let (id, members, dir) = (options.id, &options.member, &options.dir);
    let network = match &options.tls[..] {
        [certificate, key, authority] => tcp::Options::new().tls(certificate, key, authority),
        _ => tcp::Options::new(),
    };
    let mut node = Arc::new(match options.join {
        Some(address) => tcp::join_with::<Map>(id, address, members, dir, &network)?,
        None => tcp::start_with::<Map>(id, members, dir, &network)?,
    });
    let (listener, shared) = (TcpListener::bind(options.listen)?, Arc::downgrade(&node));
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let node = shared.clone();
            thread::spawn(move || serve(stream, &node));
        }
    });
    let input = thread::spawn(|| io::copy(&mut io::stdin(), &mut io::sink()));
    while !input.is_finished() {
        if let Some(failure) = node.failure() {
            bail!("{failure}");
        }
        let signalled = tokio::time::timeout(POLL_INTERVAL, terminate.recv()).await;
        if signalled.is_ok() {
            break;
        }
    }
    // The node has to be dropped before the process exits, so wait for the requests in flight.
    while let Err(shared) = Arc::try_unwrap(node) {
        node = shared;
        thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn serve(mut stream: TcpStream, node: &Weak<Member<Map>>) -> Option<()> {
    let (mut decoder, mut arrived) = (Decoder::new(Limits::TRUSTED), Vec::new());
    let mut chunk = vec![0; 1 << 16];
    loop {
        let Some(request) = decoder.decode(&arrived).ok()? else {
            let len = stream.read(&mut chunk).ok().filter(|len| *len > 0)?;
            arrived.extend_from_slice(&chunk[..len]);
            continue;
        };
        let text = |word| String::from_utf8_lossy(word).into_owned();
        let (words, consumed) = (request.args.iter().map(text).collect(), request.consumed);
        arrived.drain(..consumed);
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
        if answer(&*node.upgrade()?, words, out).is_none() {
            out.error("TRYAGAIN this node cannot answer that now");
        }
        stream.write_all(&reply).ok()?;
    }
}

fn answer(node: &Member<Map>, mut words: Vec<String>, out: &mut Encoder<'_>) -> Option<()> {
    let arguments = words.split_off(words.len().min(1));
    let items = match (words.first()?.as_str(), &arguments[..]) {
        ("SET", [key, value]) => {
            let outcome = node.execute(format!("{key}={value}").as_bytes());
            return matches!(outcome, Outcome::Done(())).then(|| out.ok());
        }
        ("DBSIZE", []) => return node.read(|map| map.0.len()).map(|len| out.count(len)),
        ("MGET", _) => node.read(move |map| {
            let values = arguments.iter().map(|key| map.0.get(key).cloned());
            values.collect::<Vec<_>>()
        })?,
        ("VOTERS", []) => node.operate(|raft, _| {
            let voters = raft.members().filter(|it| it.standing == Standing::Voter);
            voters
                .map(|it| Some(format!("{:?}", it.identity)))
                .collect()
        })?,
        ("TERM", []) => vec![Some(
            node.operate(|raft, _| raft.status().term)?
                .value()
                .to_string(),
        )],
        ("LAG", []) => (node.status().members.iter())
            .map(|it| Some(format!("{} {}", it.id.value(), it.lag?)))
            .collect(),
        ("METRICS", []) => (node.status().to_prometheus().lines())
            .map(|line| Some(line.to_owned()))
            .collect(),
        _ => return None,
    };
    out.array(items.len());
    for item in &items {
        out.bulk_or_null(item.as_deref().map(str::as_bytes));
    }
    Some(())
}
