//! Keeps HTTP requests away from a port that speaks RESP, the Redis protocol.
//!
//! A web page can make a browser send a request to a loopback port, and the server would execute
//! the lines of its body as commands.
//!
//! So a server calls [`must_close`] for each request that it decodes. As in Redis, a request counts
//! as HTTP if it begins with `POST` or `Host:`.

use std::sync::Once;

use resp::decode::Request;
use tracing::warn;

/// Whether the server must close the connection, without a reply to `request` and without
/// executing anything after it. The first such request of a process is logged.
pub fn must_close(request: &Request<'_>) -> bool {
    static LOGGED: Once = Once::new();
    let is_http = request.is_http();
    if is_http {
        LOGGED.call_once(|| {
            warn!(
                "closed a connection that sent an HTTP request (POST or Host:) to a port for Redis \
                 clients. Either a program has the wrong port, or a web page is trying a \
                 cross-protocol attack. Further such connections are closed without a message"
            );
        });
    }
    is_http
}
