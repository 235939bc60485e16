//! What surrounds `s3s`: bounds on the bodies that it holds, and corrections of its responses.
//!
//! What `s3s` holds of a body beyond `FREE_BYTES` has a permit. A connection is used again only if
//! the client and the server agree on where the next request and its response begin.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, CONTENT_RANGE, CONTENT_TYPE, EXPECT, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Error, S3Request, S3Result, StdError, s3_error};
use tokio::sync::Notify;
use tokio::time::{Sleep, sleep};

use super::chunked::Cutter;
use super::cors::{self, CrossOrigin};
use super::headers::{parameters, text};
use super::{Api, hosts, rewrite, unsupported};
use crate::lock;
use crate::server::Node;
use crate::server::buffers::{Permit, Pool, charged};

const XML_BYTES_MAX: usize = 4 << 20;
/// `s3s` holds a signed chunk of an `aws-chunked` body until it has checked it.
const HELD_BYTES_MAX: usize = 17 << 20;
/// A request may hold this much without a permit. SDKs sign chunks of up to this size.
const FREE_BYTES: usize = 128 << 10;

/// Tells a connection that it has sent a valid signature, so that newcomers no longer displace it.
#[derive(Clone, Default)]
pub(crate) struct Signed(pub(crate) Arc<Notify>);

/// A timer that runs while a socket makes no progress.
pub(crate) struct Stall(Duration, Option<Pin<Box<Sleep>>>);

impl Stall {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self(timeout, None)
    }

    /// Passes a poll's result on, and gives `None` once it has been pending for too long.
    pub(crate) fn watch<T>(&mut self, context: &mut Context<'_>, poll: Poll<T>) -> Poll<Option<T>> {
        if poll.is_ready() {
            self.1 = None;
            return poll.map(Some);
        }
        let timer = self.1.get_or_insert_with(|| Box::pin(sleep(self.0)));
        ready!(timer.as_mut().poll(context));
        self.1 = None;
        Poll::Ready(None)
    }
}

/// What has arrived of a request's body, and has not come out of `s3s` yet.
#[derive(Clone, Default)]
pub(super) struct Intake(Arc<Mutex<Held>>);

#[derive(Default)]
struct Held {
    bytes: usize,
    permit: Option<Permit>,
    /// The XML of a request, for its checksum.
    document: Option<Vec<Bytes>>,
    /// `s3s` would report it as an internal error.
    failure: Option<S3Error>,
    has_ended: bool,
}

impl Intake {
    /// A piece has come out, and `s3s` has dropped its framing.
    pub(super) fn release(&self, bytes: usize) {
        let held = &mut *lock(&self.0);
        held.bytes = held.bytes.saturating_sub(bytes + 128);
        if let Some(permit) = &mut held.permit {
            drop(
                permit.split(
                    permit
                        .num_permits()
                        .saturating_sub(held.bytes.saturating_sub(FREE_BYTES)),
                ),
            );
        }
    }

    /// The XML of a request. `s3s` drops CDATA, and would delete `a` in place of `a<![CDATA[b]]>`.
    pub(super) fn document<T>(request: &S3Request<T>) -> S3Result<Vec<u8>> {
        let pieces = request
            .extensions
            .get()
            .and_then(|it: &Self| lock(&it.0).document.take());
        let document = pieces.unwrap_or_default().concat();
        match document.windows(3).any(|it| it == b"<![") {
            true => Err(unsupported("CDATA")),
            false => Ok(document),
        }
    }
}

impl Held {
    fn add(&mut self, data: &Bytes, pool: &Pool) -> S3Result {
        self.bytes += data.len();
        if self.bytes > HELD_BYTES_MAX {
            return Err(s3_error!(
                EntityTooLarge,
                "a signed chunk has at most 16 MiB; send smaller or unsigned chunks"
            ));
        }
        if let Some(document) = &mut self.document {
            document.push(data.clone());
            if self.bytes > XML_BYTES_MAX {
                return Err(s3_error!(
                    MaxMessageLengthExceeded,
                    "a document has at most 4 MiB"
                ));
            }
        }
        // The newest frame is still in the connection's own buffer.
        self.permit = None;
        self.permit = Some(pool.try_take(self.bytes.saturating_sub(FREE_BYTES + data.len()))?);
        Ok(())
    }
}

struct Bounded {
    body: Incoming,
    stall: Stall,
    intake: Intake,
    pool: Pool,
    cutter: Option<Cutter>,
}

impl Bounded {
    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<S3Result<Option<Bytes>>> {
        loop {
            if let Some(cutter) = &mut self.cutter
                && let Some(piece) = cutter.next_piece()?
            {
                return Poll::Ready(Ok(Some(piece)));
            }
            let polled = Pin::new(&mut self.body).poll_frame(context);
            let frame = ready!(self.stall.watch(context, polled))
                .ok_or_else(|| {
                    s3_error!(RequestTimeout, "the client has stopped sending the body")
                })?
                .transpose()
                .map_err(|error| s3_error!(IncompleteBody, "{error}"))?;
            let piece = frame.map(|it| it.into_data().unwrap_or_default());
            match (piece, &mut self.cutter) {
                (Some(piece), Some(cutter)) => cutter.input = piece,
                (piece, _) => return Poll::Ready(Ok(piece)),
            }
        }
    }
}

impl hyper::body::Body for Bounded {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let this = self.get_mut();
        let polled = ready!(this.poll_piece(context));
        let mut held = lock(&this.intake.0);
        held.has_ended = this.body.is_end_stream() || matches!(polled, Ok(None));
        Poll::Ready(polled.transpose().map(|piece| {
            piece
                .and_then(|it| held.add(&it, &this.pool).map(|()| Frame::data(it)))
                .map_err(|it| held.failure.insert(it).to_string().into())
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.cutter.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match self.cutter {
            Some(_) => SizeHint::default(),
            None => self.body.size_hint(),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Gate {
    node: Arc<Node>,
    service: S3Service,
}

impl Gate {
    pub(crate) fn new(node: &Arc<Node>) -> Self {
        let (api, mut config) = (Api(Arc::clone(node)), S3Config::default());
        config.xml_max_body_size = XML_BYTES_MAX;
        let mut builder = S3ServiceBuilder::new(api.clone());
        builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        builder.set_auth(api.clone());
        builder.set_access(api.clone());
        builder.set_host(api.clone());
        builder.set_route(api);
        Self {
            node: Arc::clone(node),
            service: builder.build(),
        }
    }

    pub(crate) async fn answer(self, request: Request<Incoming>) -> Response<Body> {
        let (intake, method, uri) = (
            Intake::default(),
            request.method().clone(),
            request.uri().clone(),
        );
        lock(&intake.0).has_ended = request.body().is_end_stream();
        // hyper sends no 100 for an empty body, and botocore then misreads its next response.
        let lacks_continue =
            request.body().is_end_stream() && request.headers().contains_key(EXPECT);
        let path = hosts::path(&self.node, request.headers(), &uri);
        let bucket = path.as_ref().ok().and_then(|it| it.get_bucket_name());
        let mut asked = CrossOrigin::of(&request, bucket.unwrap_or_default());
        let response = match path {
            Err(error) => Err(error),
            Ok(_) if method == Method::OPTIONS => cors::preflight(&self.node, asked.take()).await,
            Ok(_) => self.call(request, &intake).await,
        };
        let mut response = response
            .or_else(S3Error::to_http_response)
            .unwrap_or_else(|_| {
                let mut response = Response::default();
                *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
                response
            });
        cors::expose(&self.node, asked, response.headers_mut()).await;
        if response.status() == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        if lacks_continue || !lock(&intake.0).has_ended {
            response
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let status = response.status().as_u16();
        let id = identify(&mut response);
        // The query may have a signature.
        tracing::debug!("request {id}: {method} {:?}: {status}", uri.path());
        *lock(&self.node.counters)
            .responses
            .entry(status)
            .or_default() += 1;
        response
    }

    async fn call(&self, request: Request<Incoming>, intake: &Intake) -> S3Result<Response<Body>> {
        let (method, pool) = (request.method().clone(), &self.node.buffers.documents);
        if method == Method::POST {
            // `s3s` would read a whole form into memory before it looks for a signature.
            let is_form = |it: &HeaderValue| {
                it.as_bytes()
                    .to_ascii_lowercase()
                    .starts_with(b"multipart/form-data")
            };
            if request.headers().get_all(CONTENT_TYPE).iter().any(is_form) {
                return Err(unsupported("an upload from an HTML form"));
            }
        }
        let is_setting = |it: &(String, String)| it.0 == "cors" || it.0 == "tagging";
        if method == Method::POST || parameters(request.uri()).iter().any(is_setting) {
            lock(&intake.0).document = Some(Vec::new());
        }
        let (mut head, body) = request.into_parts();
        rewrite::head(&Api(Arc::clone(&self.node)), &mut head).await?;
        let mut request = Request::from_parts(head, body);
        let has_unsigned_chunks = request.headers().contains_key("authorization")
            && text(request.headers(), "x-amz-content-sha256")
                == Some("STREAMING-UNSIGNED-PAYLOAD-TRAILER");
        let wants_attributes = request.headers().contains_key("x-amz-object-attributes");
        request.extensions_mut().insert(intake.clone());
        let stall = Stall::new(self.node.options.client_timeout);
        let request = request.map(|body| {
            Body::http_body(Bounded {
                body,
                stall,
                intake: intake.clone(),
                pool: pool.clone(),
                cutter: has_unsigned_chunks.then(Cutter::default),
            })
        });
        let response = self.service.call(request).await;
        lock(&intake.0).failure.take().map_or(Ok(()), Err)?;
        let mut response = response.map_err(|error| s3_error!(InternalError, "{error:?}"))?;
        // The body of an object is a stream, and has no `bytes`.
        if text(response.headers(), "content-type") == Some("application/xml")
            && let Some(xml) = response.body().bytes().filter(|it| !it.is_empty())
        {
            let mut xml = escape_controls(xml);
            // Only among the attributes does an ETag have no quotes.
            if wants_attributes {
                xml = String::from_utf8_lossy(&xml)
                    .replace("<ETag>\"", "<ETag>")
                    .replace("\"</ETag>", "</ETag>")
                    .into();
            }
            *response.body_mut() = match pool.try_take(xml.len().saturating_sub(FREE_BYTES)) {
                Ok(permit) => charged(xml, permit).into(),
                Err(busy) => return Err(busy.into()),
            };
        }
        Ok(response)
    }
}

/// Gives a response the id by which its request is found in the log.
fn identify(response: &mut Response<Body>) -> u64 {
    let id = node_io::random().unwrap_or(0);
    response.headers_mut().insert("x-amz-request-id", id.into());
    if let Some(error) = response
        .body()
        .bytes()
        .as_ref()
        .and_then(|it| it.strip_suffix(b"</Error>"))
    {
        *response.body_mut() = [
            error,
            format!("<RequestId>{id}</RequestId></Error>").as_bytes(),
        ]
        .concat()
        .into();
    }
    id
}

/// A parser would turn a key's carriage return into a line feed. Like S3, this writes references.
fn escape_controls(xml: Bytes) -> Bytes {
    if xml.iter().all(|it| *it >= b' ') {
        return xml;
    }
    let mut escaped = Vec::with_capacity(xml.len());
    for byte in xml {
        match byte {
            b' '.. => escaped.push(byte),
            _ => escaped.extend(format!("&#x{byte:X};").bytes()),
        }
    }
    escaped.into()
}
