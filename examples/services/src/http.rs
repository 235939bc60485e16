//! Commands, reads and errors in terms of HTTP.

use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use raft_driver::server::{Call, Error, Handle, Refusal, SmallGroups, StateMachine};
use serde::Deserialize;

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
            Error::Refused(Refusal::NotAMember(_)) => StatusCode::NOT_FOUND,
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
    match headers.get("idempotency-key") {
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
}

/// The query of `/ok-to-stop`, which is about this node unless it has an `id`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Stopping {
    pub(crate) id: Option<u64>,
    #[serde(default)]
    allow_outage: bool,
}

impl Stopping {
    pub(crate) fn small_groups(&self) -> SmallGroups {
        if self.allow_outage {
            SmallGroups::AllowOutage
        } else {
            SmallGroups::Protect
        }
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
