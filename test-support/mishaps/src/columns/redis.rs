//! Writes and reads for the programs that speak RESP. Each write has a key of its own.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail, ensure};
use resp::reply::Reply;
use server_kit::client::Connection;

use super::{Contents, REQUEST_TIMEOUT, Write};

const KEYS_PER_READ: usize = 500;

/// Sends the requests on one connection, and returns the replies in words, with a line for each
/// item. An error reply is an error.
fn pipeline(address: SocketAddr, requests: &[Vec<&str>]) -> Result<Vec<String>> {
    let exchange = async {
        let mut connection = Connection::open(address).await?;
        let mut replies = Vec::new();
        for request in requests {
            let words: Vec<&[u8]> = request.iter().map(|word| word.as_bytes()).collect();
            let look = |reply: &Reply<'_>| (matches!(reply, Reply::Error(_)), reply.to_string());
            let (is_error, reply) = connection.call(&words, look).await?;
            ensure!(!is_error, "{reply}");
            replies.push(reply);
        }
        Ok(replies)
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let timed = async { tokio::time::timeout(REQUEST_TIMEOUT, exchange).await };
    let replies = runtime.enable_all().build()?.block_on(timed);
    replies.with_context(|| format!("{address} does not answer"))?
}

/// Sends one request, and follows one `MOVED` to another node of the harness.
pub(super) fn call(address: SocketAddr, request: &[&str]) -> Result<String> {
    let requests = [request.to_vec()];
    let replies = pipeline(address, &requests).or_else(|error| {
        let text = error.to_string();
        let ["-MOVED", _, leader] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err(error);
        };
        let leader: SocketAddr = leader.parse()?;
        ensure!(leader.ip() == address.ip(), "{text} leads elsewhere");
        pipeline(leader, &requests)
    });
    Ok(replies?.concat())
}

fn key(cluster: &str, number: u32) -> String {
    format!("{cluster}-{number}")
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
    last: u32,
) -> Result<Contents> {
    // Keys are only added. So a node that is catching up cannot seem to have foreign keys if they
    // are counted first, nor to have a gap if the newest are read first.
    let keys: Vec<String> = (1..=last).rev().map(|it| key(cluster, it)).collect();
    let mut requests: Vec<Vec<&str>> = setup.iter().map(|it| vec![*it]).collect();
    requests.push(vec!["DBSIZE"]);
    for chunk in keys.chunks(KEYS_PER_READ) {
        let keys = chunk.iter().map(String::as_str);
        requests.push(["MGET"].into_iter().chain(keys).collect());
    }
    let replies = pipeline(address, &requests)?.split_off(setup.len());
    let count: usize = replies[0].trim_start_matches(':').parse()?;
    let values = replies[1..].iter().flat_map(|reply| reply.lines());
    let numbers: BTreeSet<u32> = ((1..=last).rev().zip(&keys).zip(values))
        .filter(|((_, key), value)| value.trim_end_matches('.') == *key)
        .map(|((number, _), _)| number)
        .collect();
    let foreign = count.saturating_sub(numbers.len());
    Ok(Contents { numbers, foreign })
}
