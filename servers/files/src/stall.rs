//! A timeout for requests that send a chunk to another server. It fires if the link has stalled,
//! but not if it is merely slow.
//!
//! A fixed timeout would fail healthy requests on a slow link, where a chunk may wait behind many
//! others. `server::io` uses this one for all requests with more than 64 KiB of data.

use std::mem;
use std::pin::pin;
use std::time::Duration;

use crate::{Error, Result};

/// The size of all buffers of a server together, and so the most data that can be ahead of a call.
const BUFFERED_BYTES_MAX: u64 = 256 << 20;

/// Waits for `call`, and fails if a period of `time` passes in which no data is sent to its server.
/// `sent_bytes` returns the total sent to that server so far.
///
/// Any progress extends the timeout, because the call may be queued behind other data. The
/// extensions end once more has been sent than could have been ahead of the call.
pub async fn unless_stalled<T>(
    time: Duration,
    sent_bytes: impl Fn() -> u64,
    call: impl Future<Output = Result<T>>,
) -> Result<T> {
    let mut call = pin!(call);
    let mut sent = sent_bytes();
    let sent_limit = sent + BUFFERED_BYTES_MAX;
    loop {
        if let Ok(answer) = tokio::time::timeout(time, &mut call).await {
            return answer;
        }

        let before = mem::replace(&mut sent, sent_bytes());
        if sent == before || before >= sent_limit {
            return Err(Error::Unavailable(format!(
                "no answer and no progress in {time:?}"
            )));
        }
    }
}
