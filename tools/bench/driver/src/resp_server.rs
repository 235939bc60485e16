//! A node that takes `SET` and `GET` from the Redis protocol, so that `kv-bench` loads it as it
//! loads kv.

use std::io;
use std::thread;

use anyhow::{Context as _, Result, bail};
use raft_driver::server::{Builder, Call, Handle, Settings};
use resp::Protocol;
use resp::decode::{Decoder, Limits};
use resp::encode::Encoder;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::map::Store;

const DRIFT_PPM: u32 = 10_000;

enum Pending {
    Set(Call<()>),
    Get(Call<Option<String>>),
}

/// Serves clients on one thread until the standard input ends.
pub(crate) fn run(
    reads: &str,
    directory: &str,
    id: u64,
    client: &str,
    seeds: &[&str],
) -> Result<()> {
    let members: Vec<_> = (1..).zip(seeds).collect();
    let settings = match reads {
        "leases" => Settings::new().lease_reads(DRIFT_PPM),
        _ => Settings::new(),
    };
    let builder = Builder::new("bench", id, directory).settings(settings);
    let node = builder.bootstrap(&members, Store::default())?;
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(0)
    });
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_io().build()?.block_on(async {
        let listener = TcpListener::bind(client).await?;
        loop {
            tokio::spawn(serve(node.clone(), listener.accept().await?.0));
        }
    })
}

/// An error closes the connection. An HTTP request reads as an inline `GET`.
async fn serve(node: Handle<Store>, mut stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    let (mut decoder, mut calls) = (Decoder::new(Limits::TRUSTED), Vec::new());
    let (mut arrived, mut answers) = (Vec::with_capacity(16 << 10), Vec::new());
    while stream.read_buf(&mut arrived).await? > 0 {
        let mut used = 0;
        while let Some(request) = decoder.decode(&arrived[used..])? {
            used += request.consumed;
            match [0, 1, 2].map(|index| request.args.at(index)) {
                [Some(b"SET"), Some(key), Some(value)] => {
                    let put = (number_of(key)?, str::from_utf8(value)?.into());
                    calls.push(Pending::Set(node.execute(&put)));
                }
                [Some(b"GET"), Some(key), None] => {
                    let key = number_of(key)?;
                    let call = node.read(move |store| store.map.value(key).cloned());
                    calls.push(Pending::Get(call));
                }
                [Some(b"GET"), ..] => return tell_status(&node, stream).await,
                _ => bail!("the command is unknown"),
            }
        }
        arrived.drain(..used);
        let mut encoder = Encoder::new(&mut answers, Protocol::Resp2);
        for call in calls.drain(..) {
            match call {
                Pending::Set(call) => call.await.map(|()| encoder.ok())?,
                Pending::Get(call) => {
                    encoder.bulk_or_null(call.await?.as_deref().map(str::as_bytes));
                }
            }
        }
        stream.write_all(&answers).await?;
        answers.clear();
    }
    Ok(())
}

fn number_of(key: &[u8]) -> Result<u64> {
    let digits = key.strip_prefix(b"key:").context("the key is no number")?;
    Ok(str::from_utf8(digits)?.parse()?)
}

/// Answers once the node has caught up.
async fn tell_status(node: &Handle<Store>, mut stream: TcpStream) -> Result<()> {
    let keys = node.read(|it| it.map.keys()).await?;
    let status = node.status();
    let voters = status.members.iter().filter(|it| it.is_voter).count();
    let leads = u8::from(status.is_leader());
    let page = format!("HTTP/1.0 200 OK\r\n\r\nleads {leads}\nvoters {voters}\nkeys {keys}\n");
    Ok(stream.write_all(page.as_bytes()).await?)
}
