//! Decodes an `aws-chunked` request body in constant memory, for `bodies::Source`. In this encoding
//! of S3, the body is a series of *chunks*, each with its size and perhaps a signature, followed by
//! trailing headers. They have nothing to do with the chunks that this store keeps.
//!
//! The crate `s3s` collects each chunk before it yields a byte, and the Go SDK sends a whole object
//! as one chunk. So `s3s` checks only the head of such a request, and the body is read here.
//!
//! The bytes of a signed chunk are yielded before its signature is checked. That is safe because
//! the stream ends without an error only if every byte was signed, and a write publishes nothing
//! before that end. The caller detects a body that lacks its last chunks, by comparing its length
//! with the signed `x-amz-decoded-content-length`.

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use hyper::HeaderMap;
use ring::digest::{Context, SHA256};
use s3s::{S3Error, S3Request, S3Result, s3_error};

use super::headers::{set, text};
use super::request_body::RequestBody;
use super::rewrite::{field, signature};
use crate::client::{Key, hex, sha256};

const LINE_BYTES_MAX: usize = 1024;
/// The most lines after the last chunk. Clients send a checksum, a signature, and up to two empty
/// lines.
const TRAILER_LINES_MAX: usize = 16;

fn malformed() -> S3Error {
    s3_error!(IncompleteBody, "the aws-chunked framing is malformed")
}

/// Verifies the chain of a body's signatures. Each covers the one before it, and the first covers
/// the signature of the request's head.
struct SignatureChain {
    key: Key,
    /// The request's `x-amz-date`.
    time: String,
    /// The credential scope, such as `20260131/us-east-1/s3/aws4_request`.
    scope: String,
    /// The last signature of the chain so far.
    previous: String,
}

impl SignatureChain {
    /// Starts the chain at the signature in `authorization`. Returns `None` if a field is missing.
    fn new<T>(request: &S3Request<T>, authorization: &str) -> Option<Self> {
        let (id, scope) = field(authorization, "Credential=")?.split_once('/')?;
        let secret = request.credentials.as_ref()?.secret_key.expose();
        Some(Self {
            key: Key {
                id: id.to_owned(),
                secret: secret.to_owned(),
            },
            time: text(&request.headers, "x-amz-date")?.to_owned(),
            scope: scope.to_owned(),
            previous: signature(authorization)?.to_owned(),
        })
    }

    /// Verifies the next signature, `stated`, which signs `hashes`. `kind` is `PAYLOAD` or
    /// `TRAILER`.
    fn check(&mut self, kind: &str, hashes: &str, stated: &str) -> S3Result {
        let time = &self.time;
        let scope = &self.scope;
        let previous = &self.previous;
        let signed = format!("AWS4-HMAC-SHA256-{kind}\n{time}\n{scope}\n{previous}\n{hashes}");
        self.previous = self.key.signature(scope, &signed);

        // Compare hashes, so that the time taken reveals nothing about the right signature.
        if sha256(stated.as_bytes()) == sha256(self.previous.as_bytes()) {
            Ok(())
        } else {
            Err(s3_error!(SignatureDoesNotMatch))
        }
    }
}

/// The state of decoding one body. A chunk is a line with its size in hex and perhaps a signature,
/// then its data and a line end. A chunk of size zero is followed by the trailers.
struct Decoder {
    request_body: RequestBody,
    /// The bytes that have arrived and are not decoded yet.
    input: Bytes,
    /// The number of data bytes that remain of the current chunk.
    left: u64,
    /// `None` if the chunks are unsigned.
    chain: Option<SignatureChain>,
    /// The hash of a signed chunk so far, and the signature that it states.
    pending: Option<(Context, String)>,
}

/// Returns the decoded data of a request whose head `s3s` has verified. When the stream has ended,
/// `request_body` has the trailers.
pub(super) fn decode<T>(
    request: &S3Request<T>,
    request_body: RequestBody,
) -> S3Result<BoxStream<'static, S3Result<Bytes>>> {
    let chain = match text(&request.headers, "x-amz-content-sha256") {
        Some("STREAMING-UNSIGNED-PAYLOAD-TRAILER") => None,
        _ => Some(
            SignatureChain::new(request, &request_body.authorization()).ok_or_else(malformed)?,
        ),
    };
    let decoder = Decoder {
        request_body,
        input: Bytes::new(),
        left: 0,
        chain,
        pending: None,
    };
    let pieces = stream::try_unfold(decoder, |mut decoder| async {
        Ok(decoder.next_piece().await?.map(|piece| (piece, decoder)))
    });
    Ok(pieces.fuse().boxed())
}

impl Decoder {
    /// Waits until `input` has bytes. Returns `false` if the body has ended.
    async fn has_more(&mut self) -> S3Result<bool> {
        while self.input.is_empty() {
            match self.request_body.next_piece().await? {
                Some(piece) => self.input = piece,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Reads a line, and strips its CRLF, or the bare LF that some clients write in the trailers.
    /// At the end of the body, the line is empty.
    async fn line(&mut self) -> S3Result<String> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && self.has_more().await? {
            let end = self.input.iter().position(|byte| *byte == b'\n');
            let len = end.map_or(self.input.len(), |index| index + 1);
            if line.len() + len > LINE_BYTES_MAX {
                return Err(malformed());
            }
            line.extend_from_slice(&self.input.split_to(len));
        }
        let line = str::from_utf8(&line).map_err(|_| malformed())?;
        Ok(line.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// The next bytes of data, or `None` at the end of the body.
    async fn next_piece(&mut self) -> S3Result<Option<Bytes>> {
        // Between two chunks, read the line that begins the next.
        if self.left == 0 {
            if !self.has_more().await? {
                return Ok(None);
            }
            let line = self.line().await?;
            let (size, stated) = line.split_once(";chunk-signature=").unwrap_or((&line, ""));
            self.left = u64::from_str_radix(size, 16).map_err(|_| malformed())?;
            self.pending = self
                .chain
                .as_ref()
                .map(|_| (Context::new(&SHA256), stated.into()));
            if self.left == 0 {
                self.check_chunk()?;
                return self.read_trailers().await.map(|()| None);
            }
        }

        if !self.has_more().await? {
            return Err(malformed());
        }
        let len = self.left.min(self.input.len() as u64);
        let piece = self.input.split_to(len as usize);
        self.left -= len;
        if let Some((hash, _)) = &mut self.pending {
            hash.update(&piece);
        }

        // At the end of a chunk, consume its line end and verify its signature.
        if self.left == 0 {
            if !self.line().await?.is_empty() {
                return Err(malformed());
            }
            self.check_chunk()?;
        }
        Ok(Some(piece))
    }

    /// Verifies the signature of the chunk that has just ended, if chunks are signed.
    fn check_chunk(&mut self) -> S3Result {
        let Some((chain, (hash, stated))) = self.chain.as_mut().zip(self.pending.take()) else {
            return Ok(());
        };
        // The string to sign has the hash of an empty text, and then the hash of the chunk's data.
        let hashes = format!("{}\n{}", sha256(b""), hex(hash.finish().as_ref()));
        chain.check("PAYLOAD", &hashes, &stated)
    }

    /// Reads the rest of the body as trailers, verifies them if they are signed, and hands them to
    /// `request_body`.
    async fn read_trailers(&mut self) -> S3Result {
        let mut trailers = HeaderMap::new();
        let mut stated = String::new();
        // Lines past the end of the body are empty, so the loop needs no other exit.
        for _ in 0..TRAILER_LINES_MAX {
            let line = self.line().await?;
            match line.split_once(':') {
                Some(("x-amz-trailer-signature", value)) => value.trim().clone_into(&mut stated),
                Some((name, value)) => set(&mut trailers, name, value.trim())?,
                None if line.is_empty() => {}
                None => return Err(malformed()),
            }
        }
        if self.has_more().await? {
            return Err(malformed());
        }

        // The signature covers the trailers as `name:value` lines, sorted by name.
        if let Some(chain) = self.chain.as_mut().filter(|_| !trailers.is_empty()) {
            let mut names: Vec<_> = trailers.keys().map(|name| name.as_str()).collect();
            names.sort_unstable();
            let lines = names
                .iter()
                .flat_map(|name| [name, ":", text(&trailers, name).unwrap_or_default(), "\n"]);
            chain.check(
                "TRAILER",
                &sha256(lines.collect::<String>().as_bytes()),
                &stated,
            )?;
        }
        self.request_body.set_trailers(trailers);
        Ok(())
    }
}
