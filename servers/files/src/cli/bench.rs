//! `files bench`: a load generator for any S3 server.
//!
//! It sends `--count` requests of one kind, and keeps `--clients` of them in flight. At the end it
//! prints the throughput and the latency as one line of JSON.

use std::time::Instant;

use anyhow::{Result, ensure};
use bytes::Bytes;
use clap::value_parser;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use http_body_util::BodyExt as _;

use super::progress;
use crate::client::{Client, encode_path, sha256};

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Kind {
    /// Write objects with random bytes. They stay in the bucket.
    Put,
    /// Read what `put` has written.
    Get,
    /// List the first 1,000 keys with the prefix.
    List,
}

#[derive(clap::Args)]
pub(super) struct Bench {
    /// The kind of request.
    kind: Kind,
    /// The bucket, which `put` creates if it is missing.
    #[arg(long, default_value = "bench")]
    bucket: String,
    /// Keys are this and a number of seven digits.
    #[arg(long, default_value = "object-")]
    prefix: String,
    /// The size of an object.
    #[arg(long, default_value_t = 4096, value_parser = object_size)]
    bytes: u32,
    /// The number of requests.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    count: u32,
    /// How many are in flight.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=1000))]
    clients: u16,
}

/// Parses the size of an object. A bare number counts bytes.
fn object_size(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(server_kit::parse::size(text, Some(1))?).ok();
    bytes
        .filter(|bytes| *bytes <= 1 << 30)
        .ok_or_else(|| "it has to be at most 1GiB".into())
}

impl Bench {
    /// Returns the body of each request with its SHA-256, so that hashing is done before the clock
    /// starts. The bodies are windows at different offsets into one random buffer. That takes
    /// little memory, and leaves the server no identical blocks to deduplicate.
    fn bodies(&self) -> Result<Vec<(Bytes, String)>> {
        let len = if self.kind == Kind::Put {
            self.bytes as usize
        } else {
            0
        };
        let count = self.count as usize;
        let mut random = vec![0; len + count];
        getrandom::fill(&mut random).map_err(anyhow::Error::msg)?;
        let random = Bytes::from(random);
        let windows = (0..count).map(|offset| random.slice(offset..).slice(..len));
        Ok(windows.map(|body| (body.clone(), sha256(&body))).collect())
    }

    pub(super) async fn run(self, client: &Client) -> Result<()> {
        let bucket = encode_path(&self.bucket);
        let prefix = encode_path(&self.prefix);
        // Create the bucket if it is missing.
        if self.kind == Kind::Put
            && client
                .call(&format!("HEAD /{bucket}"), &[], "")
                .await
                .is_err()
        {
            client.call(&format!("PUT /{bucket}"), &[], "").await?;
        }

        let bodies = self.bodies()?;
        let bar = progress("requests", self.count.into());
        // Sends one request, and returns its latency and the number of body bytes sent and read.
        let request = async |(number, (body, hash)): (usize, (Bytes, String))| {
            let line = match self.kind {
                Kind::Put => format!("PUT /{bucket}/{prefix}{number:07}"),
                Kind::Get => format!("GET /{bucket}/{prefix}{number:07}"),
                Kind::List => format!(
                    "GET /{bucket}?list-type=2&prefix={}",
                    urlencoding::encode(&self.prefix)
                ),
            };
            let began = Instant::now();
            let mut len = body.len();
            let mut response = client
                .open(&line, &[("x-amz-content-sha256", &hash)], body)
                .await?;
            while let Some(frame) = response.frame().await {
                len += frame?.data_ref().map_or(0, Bytes::len);
            }
            ensure!(
                self.kind != Kind::Get || len == self.bytes as usize,
                "{line} gave {len} bytes; check --bytes"
            );
            bar.inc(1);
            Ok((began.elapsed(), len))
        };

        let began = Instant::now();
        let requests = stream::iter(bodies).enumerate().map(request);
        let mut done: Vec<_> = requests
            .buffer_unordered(self.clients.into())
            .try_collect()
            .await?;
        let seconds = began.elapsed().as_secs_f64();
        bar.finish_and_clear();

        // Sorted by latency, for the percentiles.
        done.sort();
        let millis = |percent: usize| done[done.len() * percent / 100].0.as_secs_f64() * 1e3;
        let rate = done.len() as f64 / seconds;
        let megabytes = done.iter().map(|(_, len)| *len as f64 / 1e6).sum::<f64>() / seconds;
        let median = millis(50);
        let slow = millis(99);
        say!(
            r#"{{"per_second": {rate:.1}, "mb_per_second": {megabytes:.1}, "median_ms": {median:.3}, "p99_ms": {slow:.3}}}"#
        );
        Ok(())
    }
}
