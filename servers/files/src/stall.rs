//! A timeout for calls that carry a chunk, which a slow link alone does not trigger.

use std::mem;
use std::pin::pin;
use std::time::Duration;

use crate::{Error, Result};

/// All buffers of a server together.
const BUFFERED_BYTES_MAX: u64 = 256 << 20;

/// Fails a call after `time`, unless data has left for its server meanwhile, since the call may wait
/// behind that data. No more than all buffers can be ahead of it.
pub async fn unless_stalled<T>(
    time: Duration,
    sent_bytes: impl Fn() -> u64,
    call: impl Future<Output = Result<T>>,
) -> Result<T> {
    let mut call = pin!(call);
    let mut sent = sent_bytes();
    let own_end = sent + BUFFERED_BYTES_MAX;
    loop {
        if let Ok(answer) = tokio::time::timeout(time, &mut call).await {
            return answer;
        }
        let before = mem::replace(&mut sent, sent_bytes());
        if sent == before || before >= own_end {
            return Err(Error::Unavailable(format!(
                "no answer and no progress in {time:?}"
            )));
        }
    }
}
