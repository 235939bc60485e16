//! Commands, reads and errors in terms of HTTP.

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, Request};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use raft_driver::server::{Call, Error, Handle, StateMachine};
use ring::digest::{Context, SHA256};
use serde::Deserialize;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// An error response: its status, and a line that says what to do.
pub struct Failure(pub StatusCode, pub String);

/// What a route answers.
pub type Reply<T = StatusCode> = Result<T, Failure>;

impl Failure {
    /// A response with this status and text.
    pub fn new(status: StatusCode, why: impl ToString) -> Self {
        Failure(status, why.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1 + "\n").into_response()
    }
}

/// After 429 and 503 nothing was applied, so any client may retry. After 504 the command may take
/// effect, and a retry needs the same `Idempotency-Key`.
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Invalid(_) => StatusCode::BAD_REQUEST,
            Error::Refused(_) | Error::KeyExpired => StatusCode::CONFLICT,
            Error::AnswerLost => StatusCode::GONE,
            Error::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Error::Busy => StatusCode::TOO_MANY_REQUESTS,
            Error::StateFull => StatusCode::INSUFFICIENT_STORAGE,
            Error::Unavailable(_) | Error::Stopped(_) | Error::NotOkToStop(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ if error.may_have_applied() => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Failure::new(status, error)
    }
}

/// Replicates a command: exactly once if the request has an `Idempotency-Key`, else at most once.
pub fn execute<S: StateMachine>(
    node: &Handle<S>,
    headers: &HeaderMap,
    command: &S::Command,
) -> Call<S::Answer> {
    match headers.get(IDEMPOTENCY_KEY) {
        Some(key) => node.execute_once(key, command),
        None => node.execute(command),
    }
}

/// The query of a read. It is linearizable unless it has `local=true`.
#[derive(Clone, Copy, Deserialize)]
pub struct Consistency {
    #[serde(default)]
    local: bool,
}

impl Consistency {
    /// Looks at the state. A local read needs no leader, and may be stale.
    pub fn read<S: StateMachine, R: Send + 'static>(
        self,
        node: &Handle<S>,
        look: impl FnOnce(&S) -> R + Send + 'static,
    ) -> Call<R> {
        match self.local {
            true => node.read_local(look),
            false => node.read(look),
        }
    }

    /// Reads a database. Commands wait only for `begin`, which may open a read transaction, and not
    /// while `query` reads the disk.
    pub async fn query<S: StateMachine, V: Send + 'static, T: Send + 'static, E>(
        self,
        node: &Handle<S>,
        begin: impl FnOnce(&S) -> V + Send + 'static,
        query: impl FnOnce(V) -> Result<T, E> + Send + 'static,
    ) -> Reply<T>
    where
        E: ToString + Send + 'static,
    {
        let view = self.read(node, begin).await?;
        let result = tokio::task::spawn_blocking(|| query(view)).await;
        let failed = StatusCode::INTERNAL_SERVER_ERROR;
        let result = result.map_err(|panic| Failure::new(failed, panic))?;
        result.map_err(|error| Failure::new(failed, error))
    }
}

/// Any web page can make a browser send a POST to loopback, and such a request has an `Origin`.
pub(crate) async fn refuse_browsers(request: Request) -> Reply<Request> {
    let why = "requests from web pages are refused; send no Origin header";
    match request.headers().contains_key(header::ORIGIN) {
        true => Err(Failure::new(StatusCode::FORBIDDEN, why)),
        false => Ok(request),
    }
}

/// No route evaluates a condition such as `If-Match`, or writes a part of a value. So a request
/// that asks for one must not run.
pub(crate) async fn refuse_conditions(request: Request) -> Reply<Request> {
    let mut names = request.headers().keys();
    match names.find(|name| name.as_str().starts_with("if-") || *name == header::CONTENT_RANGE) {
        Some(name) => {
            let why = format!("the header {name} is not implemented");
            Err(Failure(StatusCode::NOT_IMPLEMENTED, why))
        }
        None => Ok(request),
    }
}

/// Replaces an `Idempotency-Key` with a digest of the key and its request. The driver answers a
/// known key without a look at the command, so it would drop another request with the same key.
///
/// The body is read here, up to axum's default limit of 2 MiB.
pub(crate) async fn bind_key_to_request(request: Request) -> Reply<Request> {
    let Some(key) = request.headers().get(IDEMPOTENCY_KEY).cloned() else {
        return Ok(request);
    };
    if !(1..=255).contains(&key.len()) {
        let why = "an Idempotency-Key has 1 to 255 bytes";
        return Err(Failure::new(StatusCode::BAD_REQUEST, why));
    }
    let (mut head, body) = request.into_parts();
    let body = Bytes::from_request(Request::new(body), &()).await;
    let body = body.map_err(|refusal| Failure(refusal.status(), refusal.body_text()))?;

    // Only the body can contain a line break, so different requests give different texts.
    let target = head.uri.path_and_query().map_or("", |it| it.as_str());
    let mut digest = Context::new(&SHA256);
    digest.update(key.as_bytes());
    digest.update(format!("\n{} {target}\n", head.method).as_bytes());
    digest.update(&body);

    // The cluster remembers each key, so 128 bits are kept.
    let digest = digest.finish();
    let bound = String::from_iter(digest.as_ref()[..16].iter().map(|it| format!("{it:02x}")));
    let bound = bound
        .try_into()
        .expect("a header may have hexadecimal digits");
    head.headers.insert(IDEMPOTENCY_KEY, bound);
    Ok(Request::from_parts(head, Body::from(body)))
}
