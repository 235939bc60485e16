//! What the tests with real processes share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeBounds;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use files::client::Client;
use files::local::{Cluster, Server};
use quick_xml::events::Event;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_files");
pub(crate) const MIB: usize = 1 << 20;
pub(crate) const UNSIGNED: (&str, &str) = ("x-amz-content-sha256", "UNSIGNED-PAYLOAD");

/// With the bucket `bucket`.
pub(crate) async fn start(servers: u64, flags: &str) -> Result<Cluster> {
    start_program(PROGRAM.as_ref(), servers, flags).await
}

/// The same with another program.
pub(crate) async fn start_program(program: &Path, servers: u64, flags: &str) -> Result<Cluster> {
    let cluster = Cluster::start(program, servers, flags).await?;
    call(&cluster.servers[&1].client, "PUT /bucket", &[], "").await?;
    Ok(cluster)
}

pub(crate) fn random(len: usize) -> Bytes {
    let mut bytes = vec![0; len];
    getrandom::fill(&mut bytes).unwrap();
    bytes.into()
}

/// Like an S3 client, it tries again after a 503 or a lost connection.
pub(crate) async fn call(
    client: &Client,
    line: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Result<Bytes> {
    let body = body.into();
    for _ in 0..300 {
        match client.call(line, headers, body.clone()).await {
            Err(error)
                if ["ServiceUnavailable", "no answer from"]
                    .iter()
                    .any(|it| error.to_string().contains(it)) => {}
            answer => return answer.context(line.to_owned()),
        }
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    client.call(line, headers, body).await
}

pub(crate) async fn put(server: &Server, key: &str, body: impl Into<Bytes>) -> Result<()> {
    call(&server.client, &format!("PUT /bucket/{key}"), &[], body)
        .await
        .map(drop)
}

pub(crate) async fn get(server: &Server, key: &str) -> Result<Bytes> {
    call(&server.client, &format!("GET /bucket/{key}"), &[], "").await
}

#[track_caller]
pub(crate) fn has(text: &str, words: &str) {
    assert!(text.contains(words), "{words:?} is not in: {text}");
}

#[track_caller]
pub(crate) fn refused<T: std::fmt::Debug>(result: Result<T>, words: &str) {
    has(&format!("{:#}", result.expect_err(words)), words);
}

/// The unescaped text of each element with this name.
pub(crate) fn texts(xml: &[u8], name: &str) -> Vec<String> {
    let mut reader = quick_xml::Reader::from_reader(xml);
    let mut texts = Vec::new();
    loop {
        match reader.read_event().unwrap() {
            Event::Start(tag) if tag.name().as_ref() == name => {
                let text = reader.read_text(tag.name()).unwrap();
                texts.push(quick_xml::escape::unescape(&text).unwrap().into_owned());
            }
            Event::Eof => return texts,
            _ => {}
        }
    }
}

pub(crate) fn header_lines(headers: &BTreeMap<String, String>) -> String {
    let line = |(name, value)| format!("{name}: {value}\r\n");
    headers.iter().map(line).collect()
}

/// Sends the head of a signed request. `more` are header lines that are not signed.
pub(crate) async fn begin(
    server: &Server,
    line: &str,
    len: usize,
    more: &str,
) -> Result<TcpStream> {
    let headers = header_lines(&server.client.sign(line, &[UNSIGNED], &[])?);
    send(
        server.listen,
        &format!(
            "{line} HTTP/1.1\r\n{headers}content-length: {len}\r\nconnection: close\r\n{more}\r\n"
        ),
    )
    .await
}

pub(crate) async fn send(address: SocketAddr, text: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(text.as_bytes()).await?;
    Ok(stream)
}

/// All that arrives until the connection ends, or is reset.
pub(crate) async fn response(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    let _ = stream.read_to_end(&mut bytes).await;
    String::from_utf8_lossy_owned(bytes)
}

pub(crate) async fn monitor(server: &Server, path: &str) -> Result<String> {
    Ok(response(send(server.metrics, &format!("GET {path} HTTP/1.0\r\n\r\n")).await?).await)
}

pub(crate) async fn metric(server: &Server, name: &str) -> Result<usize> {
    let text = monitor(server, "/metrics").await?;
    Ok(text
        .lines()
        .find_map(|it| it.strip_prefix(name))
        .context("no such metric")?
        .trim()
        .parse()?)
}

/// Waits until a metric of a server is in this range.
pub(crate) async fn await_metric(
    cluster: &Cluster,
    server: &Server,
    name: &str,
    range: impl RangeBounds<usize>,
) -> Result<()> {
    cluster
        .until(async || holds(range.contains(&metric(server, name).await?)))
        .await
}

/// Waits until every server has made a whole sweep.
pub(crate) async fn await_sweeps(cluster: &Cluster) -> Result<()> {
    let each = cluster.running().map(async |server| {
        let before = cluster
            .until(async || metric(server, "files_sweeps_total").await)
            .await?;
        await_metric(cluster, server, "files_sweeps_total", before + 2..).await
    });
    futures::future::try_join_all(each).await.map(drop)
}

pub(crate) fn holds(condition: bool) -> Result<()> {
    condition
        .then_some(())
        .context("the condition does not hold")
}

pub(crate) fn count_files(cluster: &Cluster) -> Result<usize> {
    cluster
        .running()
        .map(|it| Ok(it.chunk_files()?.len()))
        .sum()
}

pub(crate) async fn await_files(cluster: &Cluster, wanted: usize) -> Result<()> {
    let compare = async || {
        let found = count_files(cluster)?;
        ensure!(found == wanted, "{found} files, and not {wanted}");
        Ok(())
    };
    cluster.until(compare).await
}

pub(crate) fn pid(server: &Server) -> u32 {
    server.process.pid().unwrap()
}

/// Sets a resource limit of a running server.
pub(crate) fn limit(server: &Server, resource: Resource, limit: Rlimit) -> Result<()> {
    let id = Pid::from_raw(pid(server).try_into()?).context("no process")?;
    Ok(prlimit(Some(id), resource, limit).map(drop)?)
}

pub(crate) fn peak_mib(process: u32) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    status
        .split_whitespace()
        .skip_while(|it| *it != "VmHWM:")
        .nth(1)
        .unwrap()
        .parse::<usize>()
        .unwrap()
        >> 10
}
