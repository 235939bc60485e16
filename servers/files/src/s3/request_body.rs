//! The incoming body of an S3 request, with a timeout for a stalled client and a limit on memory.
//! `gate` wraps each body in a [`RequestBody`], which is then read either by the crate `s3s` or by
//! the decoder in `chunked`.
//!
//! A write of an object streams its body through buffers of its own. Any other body is a
//! *document*, normally XML, which `s3s` holds in memory as a whole. A document is therefore
//! limited to `XML_BYTES_MAX`, and its bytes beyond `FREE_BYTES` need a permit from a buffer pool.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::http::request::Parts;
use s3s::{S3Error, S3Request, S3Result, StdError, s3_error};

use super::headers::text;
use super::{StallTimer, unsupported};
use crate::lock;
use crate::server::Node;
use crate::server::buffers::{Permit, Pool};

pub(super) const XML_BYTES_MAX: usize = 4 << 20;
/// A request or a response may hold this much XML without a permit.
pub(super) const FREE_BYTES: usize = 128 << 10;

/// A shared handle to a request's body. One clone is the body that `s3s` reads, and another reaches
/// the handlers through the request's extensions.
#[derive(Clone)]
pub(super) struct RequestBody(Arc<Mutex<State>>);

struct State {
    body: Incoming,
    stall: StallTimer,
    has_ended: bool,
    /// The `Authorization` header as the client sent it, before `rewrite` may have replaced it. The
    /// signatures of an `aws-chunked` body are chained to the original signature.
    authorization: String,
    /// The headers that follow an `aws-chunked` body. Empty until the body has been decoded.
    trailers: HeaderMap,
    /// The pieces that `s3s` holds, kept to verify their checksum. `None` once a write streams the
    /// body.
    document: Option<Vec<Bytes>>,
    document_bytes: usize,
    pool: Pool,
    /// The share of `pool` that the document occupies.
    permit: Option<Permit>,
    /// Why reading the body failed. It is kept here because `s3s` would report an internal error.
    failure: Option<S3Error>,
}

impl RequestBody {
    pub(super) fn new(node: &Node, head: &Parts, body: Incoming) -> Self {
        let authorization = text(&head.headers, "authorization").unwrap_or_default();
        Self(Arc::new(Mutex::new(State {
            has_ended: body.is_end_stream(),
            body,
            stall: StallTimer::new(node.options.client_timeout),
            authorization: authorization.to_owned(),
            trailers: HeaderMap::new(),
            document: Some(Vec::new()),
            document_bytes: 0,
            pool: node.buffers.documents.clone(),
            permit: None,
            failure: None,
        })))
    }

    /// Returns the handle that `gate` has put into the request's extensions.
    pub(super) fn of<T>(request: &S3Request<T>) -> S3Result<Self> {
        let request_body = request.extensions.get().cloned();
        request_body.ok_or_else(|| s3_error!(InternalError))
    }

    /// Takes the XML of a request. CDATA is refused, because `s3s` drops it, and would delete the
    /// key `a` in place of `a<![CDATA[b]]>`.
    pub(super) fn document<T>(request: &S3Request<T>) -> S3Result<Vec<u8>> {
        let pieces = lock(&Self::of(request)?.0).document.take();
        let document = pieces.unwrap_or_default().concat();
        if document.windows(3).any(|window| window == b"<![") {
            Err(unsupported("CDATA"))
        } else {
            Ok(document)
        }
    }

    /// Declares that the body is an object's data, which lifts the limits for documents. The caller
    /// must count every piece that it keeps against a buffer pool itself.
    pub(super) fn stream(&self) {
        lock(&self.0).document = None;
    }

    /// Reads the next bytes as the client sent them, bypassing `s3s`.
    pub(super) async fn next_piece(&self) -> S3Result<Option<Bytes>> {
        poll_fn(|context| lock(&self.0).poll_piece(context)).await
    }

    pub(super) fn authorization(&self) -> String {
        lock(&self.0).authorization.clone()
    }

    pub(super) fn set_trailers(&self, trailers: HeaderMap) {
        lock(&self.0).trailers = trailers;
    }

    /// The value of a trailing header, or an empty string if it was not sent.
    pub(super) fn trailer(&self, name: &str) -> String {
        text(&lock(&self.0).trailers, name)
            .unwrap_or_default()
            .to_owned()
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.0).has_ended
    }

    /// Returns the error with which reading the body has failed, if any.
    pub(super) fn take_failure(&self) -> S3Result {
        lock(&self.0).failure.take().map_or(Ok(()), Err)
    }
}

impl State {
    /// Polls for the next bytes, or `None` at the end. Fails if the client stalls or disconnects.
    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<S3Result<Option<Bytes>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        let frame = ready!(self.stall.watch(context, polled))
            .ok_or_else(|| s3_error!(RequestTimeout, "the client has stopped sending the body"))?
            .transpose()
            .map_err(|error| s3_error!(IncompleteBody, "{error}"))?;
        self.has_ended = frame.is_none() || self.body.is_end_stream();
        Poll::Ready(Ok(frame.map(|frame| frame.into_data().unwrap_or_default())))
    }

    /// Adds a piece to the document, unless the body is streamed. Fails if the document becomes too
    /// large, or if the pool has no room for it.
    fn hold(&mut self, piece: &Bytes) -> S3Result {
        let Some(document) = &mut self.document else {
            return Ok(());
        };
        document.push(piece.clone());

        // The newest piece is not charged, because it is still in the connection's own buffer.
        let charged = self.document_bytes.saturating_sub(FREE_BYTES);
        self.document_bytes += piece.len();
        if self.document_bytes > XML_BYTES_MAX {
            return Err(s3_error!(
                MaxMessageLengthExceeded,
                "a document has at most 4 MiB"
            ));
        }

        // Return the old permit first, because the new one covers the same bytes again.
        self.permit = None;
        self.permit = Some(self.pool.try_take(charged)?);
        Ok(())
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let mut state = lock(&self.0);
        let polled = ready!(state.poll_piece(context));
        Poll::Ready(polled.transpose().map(|piece| {
            piece
                .and_then(|bytes| state.hold(&bytes).map(|()| Frame::data(bytes)))
                .map_err(|error| state.failure.insert(error).to_string().into())
        }))
    }

    fn is_end_stream(&self) -> bool {
        lock(&self.0).body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        lock(&self.0).body.size_hint()
    }
}
