//! A small S3 client with AWS Signature Version 4, for the subcommands, the benchmark and the
//! tests. The server also uses [`Key`], to verify the signatures that the crate `s3s` cannot.
//!
//! A request is given as a *line* such as `GET /bucket?prefix=a`, whose target is already encoded.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use ring::{digest, hmac};
use s3s::dto::{Timestamp, TimestampFormat};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::{AdminRequest, lock};

pub(crate) const REGION: &str = "us-east-1";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// A TCP or TLS stream.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

pub fn hex(bytes: &[u8]) -> String {
    hex_simd::encode_to_string(bytes, hex_simd::AsciiCase::Lower)
}

/// The SHA-256 of `bytes`, in hex.
pub fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Percent-encodes a path, but keeps its slashes.
pub fn encode_path(text: &str) -> String {
    urlencoding::encode(text).replace("%2F", "/")
}

/// Formats a time in whole seconds, as `2026-01-31T23:59:59Z`.
pub(crate) fn iso_time(time: SystemTime) -> Result<String> {
    let mut text = Vec::new();
    Timestamp::from(time).format(TimestampFormat::DateTime, &mut text)?;
    Ok(format!("{:.19}Z", String::from_utf8(text)?))
}

/// An S3 access key.
#[derive(Clone, Default)]
pub struct Key {
    pub id: String,
    pub secret: String,
}

impl Key {
    /// Generates a key with an id of 80 random bits and a secret of 160, both in hex.
    pub fn random() -> Result<Self> {
        let mut bytes = [0; 30];
        getrandom::fill(&mut bytes).map_err(anyhow::Error::msg)?;
        Ok(Self {
            id: hex(&bytes[..10]).to_uppercase(),
            secret: hex(&bytes[10..]),
        })
    }

    /// Computes the version 4 signature of `text`, in a scope such as
    /// `20260131/us-east-1/s3/aws4_request`.
    pub fn signature(&self, scope: &str, text: &str) -> String {
        let mac = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes())
                .as_ref()
                .to_vec()
        };
        let secret = format!("AWS4{}", self.secret).into();
        // The signing key is derived from the secret by one HMAC for each part of the scope.
        hex(&mac(scope.split('/').fold(secret, mac), text))
    }

    /// Returns the `Authorization` header that signs a request line and all of `headers`. These
    /// must have lower-case names, and include `x-amz-date` and `x-amz-content-sha256`.
    pub fn authorization(
        &self,
        line: &str,
        headers: &BTreeMap<String, String>,
        region: &str,
    ) -> Result<String> {
        let (method, target) = line
            .split_once(' ')
            .context("a request has a method and a target")?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));

        // Build the canonical request. Its parameters and headers are sorted by name.
        let pairs: BTreeMap<_, _> = query
            .split_terminator('&')
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
            .collect();
        let query = pairs
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect::<Vec<_>>()
            .join("&");
        let (time, payload) = headers
            .get("x-amz-date")
            .zip(headers.get("x-amz-content-sha256"))
            .context("a signature covers a date and the body's hash")?;
        let lines: String = headers
            .iter()
            .map(|(name, value)| format!("{name}:{value}\n"))
            .collect();
        let names = headers.keys().cloned().collect::<Vec<_>>().join(";");
        let request = [method, path, &query, &lines, &names, payload].join("\n");

        let request = sha256(request.as_bytes());
        let id = &self.id;
        // The first eight characters of the time are the date.
        let scope = format!("{time:.8}/{region}/s3/aws4_request");
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}");
        let signature = self.signature(&scope, &text);
        Ok(format!(
            "AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}"
        ))
    }

    /// The shell commands that put this key into the environment.
    pub fn exports(&self) -> String {
        format!(
            "export AWS_ACCESS_KEY_ID={}\nexport AWS_SECRET_ACCESS_KEY={}",
            self.id, self.secret
        )
    }
}

/// The XML of an error response.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Refusal {
    code: Option<String>,
    message: Option<String>,
}

/// An HTTP/1.1 client for one endpoint, which signs its requests and reuses its connections.
pub struct Client {
    host: String,
    port: u16,
    tls: Option<TlsConnector>,
    key: Key,
    /// The open connections. Each is idle, or still delivering the body of a response.
    connections: Mutex<Vec<SendRequest<Full<Bytes>>>>,
}

impl Client {
    /// A client that connects on first use. For `https`, `authority` is the file of the CA
    /// certificate.
    pub fn new(endpoint: &str, key: Key, authority: Option<&Path>) -> Result<Self> {
        let wrong = || format!("{endpoint:?} is not http://HOST:PORT or https://HOST:PORT");
        let uri = endpoint
            .parse::<Uri>()
            .ok()
            .filter(|uri| uri.path() == "/")
            .with_context(wrong)?;
        let (tls, port) = match uri.scheme_str() {
            Some("http") => (None, 80),
            Some("https") => {
                let roots = node_io::tls::authority(authority.context("https needs --tls-ca")?)?;
                (Some(node_io::tls::client(roots)?.into()), 443)
            }
            _ => bail!(wrong()),
        };

        let host = uri.host().with_context(wrong)?.to_owned();
        let port = uri.port_u16().unwrap_or(port);
        Ok(Self {
            host,
            port,
            tls,
            key,
            connections: Mutex::default(),
        })
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>> {
        const CONNECT_TIME_MAX: Duration = Duration::from_secs(30);
        // A URL has an IPv6 address in brackets.
        let host = self.host.trim_matches(['[', ']']);
        let stream = node_io::net::tokio::connect((host, self.port), CONNECT_TIME_MAX).await?;
        let socket: Box<dyn Socket> = match &self.tls {
            Some(tls) => Box::new(tls.connect(host.to_owned().try_into()?, stream).await?),
            None => Box::new(stream),
        };
        let (sender, connection) = handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        Ok(sender)
    }

    /// Returns `headers` together with the headers that sign the request. `host` and
    /// `x-amz-content-sha256` are added only if they are missing.
    pub fn sign(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<BTreeMap<String, String>> {
        let time = iso_time(SystemTime::now())?.replace(['-', ':'], "");
        let mut headers: BTreeMap<_, _> = headers
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        headers
            .entry("host".into())
            .or_insert_with(|| format!("{}:{}", self.host, self.port));
        headers.insert("x-amz-date".into(), time);
        headers
            .entry("x-amz-content-sha256".into())
            .or_insert_with(|| sha256(body));
        let authorization = self.key.authorization(line, &headers, REGION)?;
        headers.insert("authorization".into(), authorization);
        Ok(headers)
    }

    /// Sends a request once, and returns the response, whatever its status.
    pub async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Response<Incoming>> {
        let (method, target) = line.split_once(' ').unwrap_or_default();
        let mut request = Request::builder()
            .method(method)
            .uri(target)
            .header("content-length", body.len());
        for (name, value) in self.sign(line, headers, &body)? {
            request = request.header(name, value);
        }

        // Take an idle connection out of the pool, if there is one.
        let idle = {
            let mut connections = lock(&self.connections);
            connections.retain(|sender| !sender.is_closed());
            connections
                .iter()
                .position(SendRequest::is_ready)
                .map(|index| connections.swap_remove(index))
        };

        let exchange = async {
            let mut sender = match idle {
                Some(sender) => sender,
                None => timeout(CONNECT_TIMEOUT, self.connect()).await??,
            };
            let response = timeout(
                RESPONSE_TIMEOUT,
                sender.send_request(request.body(Full::new(body))?),
            )
            .await??;
            // The connection becomes ready again once the caller has read the body.
            lock(&self.connections).push(sender);
            anyhow::Ok(response)
        };
        exchange.await.with_context(|| {
            format!(
                "no answer from {}:{}; check --endpoint, and that the server runs",
                self.host, self.port
            )
        })
    }

    /// Sends a request, and returns the body of a successful response as a stream. Any other
    /// response is an error with its S3 code and message.
    pub async fn open(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Incoming> {
        let (head, body) = self.send(line, headers, body).await?.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }

        let xml = body.collect().await?.to_bytes();
        // The response to a `HEAD` has no body, and that of a proxy may be no XML.
        let Refusal { code, message } = quick_xml::de::from_reader(&*xml).unwrap_or_default();
        let code = code.unwrap_or(head.status.to_string());
        ensure!(
            code != "SignatureDoesNotMatch",
            "the secret key is wrong ({code})"
        );
        let message = message.unwrap_or("the server has refused".into());
        bail!("{message} ({code})")
    }

    /// Like [`open`](Self::open), but collects the whole body.
    pub async fn call(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<Bytes> {
        let response = self.open(line, headers, body.into()).await?;
        Ok(response.collect().await?.to_bytes())
    }

    /// Sends an administrative request, and parses its answer from JSON.
    pub async fn order<T: DeserializeOwned>(&self, request: &AdminRequest) -> Result<T> {
        let answer = self
            .call("POST /", &[], serde_json::to_vec(request)?)
            .await?;
        serde_json::from_slice(&answer)
            .context("the endpoint is not a server of this release of files")
    }
}
