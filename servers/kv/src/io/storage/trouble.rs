//! The storage failure that blocks writes, such as a full disk, and when to retry.
//!
//! Both replication engines pass the result of each journal (write-ahead log) write to
//! [`Trouble::record`]. After a failure they pause, retry, and refuse client writes meanwhile. They
//! also refuse all writes but deletions while the node is [on reserve](Storage::is_on_reserve): the
//! disk is full, except for space that was set aside. The same holds while the offset of the
//! group's time cannot be stored.

use std::time::Duration;

use anyhow::bail;
use tracing::{error, info};

use super::{Failure, ON_RESERVE, Storage, offset};
use crate::base::watch::Instant;
use crate::state::command::Write;

/// How long to wait before a failed write is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The storage failure that blocks writes, if there is one: its message, and when to retry.
#[derive(Debug, Default)]
pub struct Trouble(Option<(String, Instant)>);

impl Trouble {
    /// Records the result of a journal write. Returns whether the write is durable; if not, it must
    /// be retried.
    ///
    /// # Errors
    /// The contents of the disk are unknown, so the process must exit.
    pub fn record(&mut self, stored: Result<(), Failure>) -> anyhow::Result<bool> {
        let Err(Failure { text, is_final }) = stored else {
            if self.0.take().is_some() {
                info!("writes are stored again");
            }
            return Ok(true);
        };
        if is_final {
            bail!("what the disk holds is unknown: {text}");
        }

        // Log a failure once, not with every retry.
        if self.text() != Some(&text) {
            error!("cannot store writes, nothing is acknowledged: {text}");
        }
        self.0 = Some((text, Instant::now() + RETRY_DELAY));
        Ok(false)
    }

    /// The message of the failure, or `None` if the last write succeeded.
    pub fn text(&self) -> Option<&str> {
        self.0.as_ref().map(|(text, _)| text.as_str())
    }

    /// Returns the reason to refuse writes that may need disk space, or `None` if they are
    /// accepted.
    pub fn refusal(&self, storage: &Storage) -> Option<&str> {
        self.text()
            .or(storage.is_offset_unstored().then_some(offset::UNSTORED))
            .or(storage.is_on_reserve().then_some(ON_RESERVE))
    }

    /// Returns the reason for a leader to refuse this write, or `None` if it is accepted. Deletions
    /// may use the disk's reserve, so only a failed write blocks them.
    pub fn refuses(&self, write: &Write<'_>, storage: &Storage) -> Option<&str> {
        match self.refusal(storage) {
            Some(_) if write.only_deletes() => self.text(),
            refusal => refusal,
        }
    }

    /// When to retry the failed write, unless that time has come. A deadline in the past would make
    /// the event loop spin until the retry ends.
    pub fn retry_at(&self) -> Option<Instant> {
        self.0
            .as_ref()
            .map(|(_, at)| *at)
            .filter(|at| Instant::now() < *at)
    }

    /// Whether it is too early to retry the failed write.
    pub fn is_pausing(&self) -> bool {
        self.retry_at().is_some()
    }
}
