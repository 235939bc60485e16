//! Writes and reads for the programs that speak RESP. Each write has a key of its own.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, bail, ensure};
use resp::reply::Reply;
use server_kit::client::Connection;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::{Contents, REQUEST_TIMEOUT, Write, request_timeout};
use crate::health::Redirected;

const KEYS_PER_READ: usize = 50;
/// The hash tag of all keys, because a shard reads several keys only if they are in one slot.
pub(super) const TAG: &str = "{m}";

/// Sends the requests in turn on one connection, and returns the replies in words, with a line for
/// each item. An error reply is an error.
fn call_all(address: SocketAddr, requests: &[Vec<&str>]) -> Result<Vec<String>> {
    let all = async {
        let Some(config) = mishaps::tls::client(address) else {
            return exchange(Connection::open(address).await?, requests).await;
        };
        let stream = TcpStream::connect(address).await?;
        let handshake = TlsConnector::from(config).connect(address.ip().into(), stream);
        let stream = timeout(REQUEST_TIMEOUT, handshake).await??;
        exchange(Connection::new(stream), requests).await
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(all)
}

async fn exchange(
    mut connection: Connection<impl AsyncRead + AsyncWrite + Unpin>,
    requests: &[Vec<&str>],
) -> Result<Vec<String>> {
    let mut replies = Vec::new();
    for request in requests {
        let words: Vec<&[u8]> = request.iter().map(|word| word.as_bytes()).collect();
        let time = request_timeout(request.iter().map(|word| word.len()).sum());
        let look = |reply: &Reply<'_>| (matches!(reply, Reply::Error(_)), reply.to_string());
        let call = timeout(time, connection.call(&words, look)).await;
        let (is_error, reply) = call.context("the node does not answer")??;
        ensure!(!is_error, "{reply}");
        replies.push(reply);
    }
    Ok(replies)
}

/// Sends one request, and follows one `MOVED` to another node of the harness.
pub(super) fn call(address: SocketAddr, request: &[&str]) -> Result<String> {
    let requests = [request.to_vec()];
    let replies = call_all(address, &requests).or_else(|error| {
        let text = error.to_string();
        let ["-MOVED", _, leader] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err(error);
        };
        let leader: SocketAddr = leader.parse()?;
        ensure!(leader.ip() == address.ip(), "{text} leads elsewhere");
        call_all(leader, &requests).map_err(|error| Redirected(error).into())
    });
    Ok(replies?.concat())
}

fn key(cluster: &str, number: u32) -> String {
    format!("{TAG}{cluster}-{number}")
}

/// A value is its key, followed by dots.
pub(super) fn write(address: SocketAddr, write: Write, options: &[&str]) -> Result<()> {
    let key = key(write.cluster, write.number);
    let value = key.clone() + &".".repeat(write.padding);
    match call(address, &[&["SET", &key, &value], options].concat())?.as_str() {
        "+OK" => Ok(()),
        reply => bail!("SET was answered with {reply:?}"),
    }
}

/// Reads after the commands of `setup`, which make the node answer from its own state.
pub(super) fn read(
    address: SocketAddr,
    setup: &[&str],
    cluster: &str,
    numbers: RangeInclusive<u32>,
) -> Result<Contents> {
    // Keys are only added. So a node that is catching up cannot seem to have foreign keys if they
    // are counted first, nor to have a gap if the newest are read first.
    let keys: Vec<String> = numbers.clone().rev().map(|it| key(cluster, it)).collect();
    let mut requests: Vec<Vec<&str>> = setup.iter().map(|it| vec![*it]).collect();
    requests.push(vec!["DBSIZE"]);
    for chunk in keys.chunks(KEYS_PER_READ) {
        let keys = chunk.iter().map(String::as_str);
        requests.push(["MGET"].into_iter().chain(keys).collect());
    }
    let replies = call_all(address, &requests)?.split_off(setup.len());
    let count: usize = replies[0].trim_start_matches(':').parse()?;
    let values = replies[1..].iter().flat_map(|reply| reply.lines());
    let held = numbers
        .rev()
        .zip(&keys)
        .zip(values)
        .filter_map(|((number, key), value)| {
            let padding = value.strip_prefix(key.as_str())?;
            (padding == ".".repeat(padding.len())).then_some((number, Some(padding.len())))
        });
    let writes = held.collect();
    Ok(Contents { writes, count })
}
