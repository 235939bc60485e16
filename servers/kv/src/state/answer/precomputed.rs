//! The reply of a Lua script, which is computed before the script's transaction is applied.

use crate::base::outbox::Job;
use crate::base::timestamp::Now;

/// A script's reply, which is valid if the keys still hold what the script saw.
#[derive(Debug)]
pub struct PrecomputedReply {
    /// When the script ran. Its transaction has this stamp, so that the same keys have expired.
    pub now: Now,
    /// The reply, encoded.
    pub reply: Vec<u8>,
    /// The requests to run again if a key has changed. `None` for a transaction that watches keys,
    /// which is not retried.
    pub job: Option<Job>,
}

impl PrecomputedReply {
    /// The bytes of memory that the reply and the requests hold.
    pub fn size(&self) -> usize {
        self.reply.len() + self.job.as_ref().map_or(0, |job| job.requests.len())
    }
}
