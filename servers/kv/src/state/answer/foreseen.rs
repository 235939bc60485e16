//! The reply of a script, which is known before its transaction is applied.

use crate::base::outbox::Job;
use crate::base::timestamp::Now;

/// A script's reply, which is valid if the keys still hold what the script saw.
#[derive(Debug)]
pub struct Foreseen {
    /// When the script ran. Its transaction has this stamp, so that the same keys have expired.
    pub now: Now,
    /// The reply, encoded.
    pub reply: Vec<u8>,
    /// What to try again otherwise. A transaction that watches keys is not tried again.
    pub job: Option<Job>,
}

impl Foreseen {
    /// How many bytes it keeps.
    pub fn size(&self) -> usize {
        self.reply.len() + self.job.as_ref().map_or(0, |job| job.requests.len())
    }
}
