//! The runner's loop: it stores the replica's pending record, sends its messages, and waits for a
//! message, a local write or a timeout.
//!
//! The worker borrows the link for each call instead of owning it. So the module `sealed` can wrap
//! the link in an encrypting one, and recreate that wrapper with a new *start number*: the stored
//! counter that keeps its nonces from repeating.

use core::convert::Infallible;
use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;

use clocks::{Duration, Instant};
use embedded_storage_async::nor_flash::NorFlash;
use flashlog::AsyncJournal;
use links::{Link, Timer};
use quorum::NodeId;

use super::resources::{Resources, yield_now};
use crate::wire::encode_start;
use crate::{Error, buffer_bytes};

/// A `receive` that fails within this time has failed at once, without waiting for a message.
const AT_ONCE: Duration = Duration::from_millis(1);
/// After `receive` has failed at once this many times in a row, the runner pauses.
const FAILURES_MAX: u8 = 8;
/// How often in a row a write is repeated after an error of the flash driver. The pauses double
/// from a quarter of the retry interval, and add up to about 32 retry intervals.
const RETRIES_MAX: u8 = 7;

/// The state of a runner, except for its link.
pub(super) struct Worker<'a, Flash, Time, const KEYS: usize, const VALUE: usize, const PEERS: usize>
{
    pub(super) shared: &'a Resources<KEYS, VALUE, PEERS>,
    /// Holds one message, one record or the snapshot at a time.
    pub(super) buffer: &'a mut [u8],
    pub(super) journal: AsyncJournal<Flash>,
    pub(super) timer: Time,
    /// The highest start number that may have reached the flash, or zero if there is none.
    pub(super) start_number: u32,
    /// The number of errors of the flash driver since the last successful write.
    pub(super) retries: u8,
}

impl<Flash: NorFlash, Time: Timer, const KEYS: usize, const VALUE: usize, const PEERS: usize>
    Worker<'_, Flash, Time, KEYS, VALUE, PEERS>
{
    /// Serves on an unsealed link, and retries after errors of the flash driver.
    pub(super) async fn run<Net: Link>(
        &mut self,
        link: &mut Net,
    ) -> Error<Flash::Error, Net::DriverError> {
        self.shared.is_stopped.set(false);
        loop {
            let Err(error) = self.serve(link, Instant::MAX).await;
            let retry_at = match self.retry_or_stop(error) {
                Ok(retry_at) => retry_at,
                Err(error) => return error,
            };
            self.timer.sleep_until(retry_at).await;
        }
    }

    /// Returns when to retry after an error of the flash driver, which may only be busy. After any
    /// other error, or too many retries, it tells the handles that the runner has stopped, and
    /// returns the error.
    pub(super) fn retry_or_stop<E>(
        &mut self,
        error: Error<Flash::Error, E>,
    ) -> Result<Instant, Error<Flash::Error, E>> {
        if !matches!(error, Error::Flash(flashlog::Error::Flash(_))) || self.retries == RETRIES_MAX
        {
            self.retries = 0;
            self.shared.stop();
            return Err(error);
        }

        let retry = self.shared.replica.borrow().schedule().retry;
        let pause = retry.saturating_div(4).saturating_mul(1 << self.retries);
        self.retries += 1;
        Ok(self.timer.now().saturating_add(pause))
    }

    /// Stores, sends and receives until the flash or the link fails.
    ///
    /// Each round takes at most one message and one local write, so neither starves the other.
    ///
    /// After the time `renew_from`, it also ends when a sealed link has no room for another peer,
    /// so that the caller can recreate the link.
    pub(super) async fn serve<Net: Link>(
        &mut self,
        link: &mut Net,
        renew_from: Instant,
    ) -> Result<Infallible, Error<Flash::Error, Net::DriverError>> {
        // The number of rounds in a row in which `receive` has failed at once.
        let mut failures = 0;
        loop {
            // The replica accepts a local write only when no record is pending. One can be left
            // from the last message, or from an earlier call that failed or was dropped.
            self.persist().await.map_err(Error::Flash)?;
            self.shared.start_write();
            self.persist().await.map_err(Error::Flash)?;
            self.transmit(link, renew_from).await.map_err(Error::Link)?;
            // A link or a flash that is always ready must not starve other tasks.
            yield_now().await;

            let at_once_until = self.timer.now().saturating_add(AT_ONCE);
            let mut has_failed_at_once = false;
            match self.wait(link).await {
                Some(Ok((from, len))) => self.handle_message(from, len),
                Some(Err(error)) => {
                    has_failed_at_once = !is_refusal(&error) && self.timer.now() < at_once_until;
                    self.check_link(error, renew_from).map_err(Error::Link)?;
                }
                None => {}
            }

            failures = if has_failed_at_once { failures + 1 } else { 0 };
            if failures == FAILURES_MAX {
                self.pause().await;
                // Pause again only after two more failures. The first may be an error that arrived
                // during the pause, which does not show that the driver is still failing.
                failures -= 2;
            }
        }
    }

    /// Makes a start number durable.
    pub(super) async fn store_start(
        &mut self,
        number: u32,
    ) -> Result<(), flashlog::Error<Flash::Error>> {
        // Set before the write, because a write that fails or is cancelled may still reach the
        // flash, and its number must not be used again.
        self.start_number = number;
        match self.journal.append(&[&encode_start(number)]).await {
            Err(flashlog::Error::Full) => {}
            stored => return stored.map(|()| self.note_written()),
        }
        // The journal is full. Compaction stores the new number too.
        self.compact().await
    }

    /// Resets the retries and publishes the wear, after a successful write to flash.
    fn note_written(&mut self) {
        self.retries = 0;
        self.shared.wear.set(Some(self.journal.wear()));
    }

    /// Passes the message at the front of `buffer` to the replica.
    fn handle_message(&mut self, from: NodeId, len: usize) {
        let now = self.timer.now();
        let message = self.buffer.get(..len);
        let mut replica = self.shared.replica.borrow_mut();
        let was_caught_up = replica.status().is_caught_up;
        // This cannot return `Busy`, because every round stores its records before it waits.
        let _ = replica.handle_message(now, from, message.unwrap_or_default());
        let has_caught_up = replica.status().is_caught_up && !was_caught_up;

        // A waker is the application's code, so no borrow may be held while it runs.
        drop(replica);
        if has_caught_up {
            self.shared.wake_handles();
        }
    }

    /// Stores the pending record, if there is one. If the journal is full, it compacts it once.
    async fn persist(&mut self) -> Result<(), flashlog::Error<Flash::Error>> {
        let mut is_compacted = false;
        loop {
            // Each attempt copies the record again, because `compact` overwrites the buffer.
            let len = match self.shared.replica.borrow().poll_persist() {
                Some(record) => copy(record, self.buffer),
                None => return Ok(()),
            };
            let record = self.buffer.get(..len).unwrap_or_default();
            match self.journal.append(&[record]).await {
                Ok(()) => break,
                Err(flashlog::Error::Full) if !is_compacted => is_compacted = true,
                Err(error) => return Err(error),
            }
            self.compact().await?;
        }

        self.note_written();
        let now = self.timer.now();
        self.shared.replica.borrow_mut().handle_persisted(now);
        self.shared.finish_write();
        Ok(())
    }

    /// Replaces all records with a snapshot and the start number.
    async fn compact(&mut self) -> Result<(), flashlog::Error<Flash::Error>> {
        let snapshot = self.shared.replica.borrow().snapshot(self.buffer);
        let too_short = flashlog::Error::BufferTooShort(buffer_bytes(KEYS, VALUE));
        let snapshot = snapshot.ok_or(too_short)?;
        let start = encode_start(self.start_number);
        self.journal.begin_anew(&[&[snapshot], &[&start]]).await?;
        self.note_written();
        Ok(())
    }

    /// Sends the replica's reply, and all requests that are due.
    async fn transmit<Net: Link>(
        &mut self,
        link: &mut Net,
        renew_from: Instant,
    ) -> Result<(), links::Error<Net::DriverError>> {
        let now = self.timer.now();
        self.shared.replica.borrow_mut().handle_timeout(now);
        loop {
            let (to, len) = match self.shared.replica.borrow_mut().poll_transmit() {
                Some((to, message)) => (to, copy(message, self.buffer)),
                None => break,
            };
            let message = self.buffer.get(..len).unwrap_or_default();
            if let Err(error) = link.send(to, message).await {
                self.check_link(error, renew_from)?;
            }
        }

        let now = self.timer.now();
        self.shared.replica.borrow_mut().handle_sent(now);
        Ok(())
    }

    /// Counts an error of the link, and returns it if it is fatal or the link should be recreated.
    /// Any other error costs one message, which the protocol repeats.
    fn check_link<E>(
        &self,
        error: links::Error<E>,
        renew_from: Instant,
    ) -> Result<(), links::Error<E>> {
        self.shared.replica.borrow_mut().count_link_error(&error);
        let should_renew =
            matches!(error, links::Error::TooManyPeers) && self.timer.now() > renew_from;
        if error.is_fatal() || should_renew {
            Err(error)
        } else {
            Ok(())
        }
    }

    /// Sleeps for a sixteenth of the retry interval, so that a link driver that keeps failing at
    /// once does not take all of the CPU.
    async fn pause(&mut self) {
        let wait = self.shared.replica.borrow().schedule().retry;
        let deadline = self.timer.now().saturating_add(wait.saturating_div(16));
        self.timer.sleep_until(deadline).await;
    }

    /// Waits for a message, and returns its sender and its length in `buffer`. Returns `None` if
    /// the timeout or a local write comes first.
    async fn wait<Net: Link>(
        &mut self,
        link: &mut Net,
    ) -> Option<Result<(NodeId, usize), links::Error<Net::DriverError>>> {
        let shared = self.shared;
        let timer = &mut self.timer;
        let deadline = shared.replica.borrow().poll_timeout();
        let mut receive = pin!(link.receive(self.buffer));
        let mut sleep = pin!(deadline.map(|deadline| timer.sleep_until(deadline)));
        poll_fn(|context| {
            if let Poll::Ready(received) = receive.as_mut().poll(context) {
                return Poll::Ready(Some(received));
            }
            let sleep = sleep.as_mut().as_pin_mut();
            if sleep.is_some_and(|sleep| sleep.poll(context).is_ready()) {
                return Poll::Ready(None);
            }
            shared.poll_write(context).map(|()| None)
        })
        .await
    }
}

/// Whether the link has refused one message that it had received. Such errors come no faster than
/// messages do, and any sender can cause them.
fn is_refusal<E>(error: &links::Error<E>) -> bool {
    use links::Error::{BufferTooSmall, TooLong, TooManyPeers, Unauthentic};
    matches!(
        error,
        BufferTooSmall { .. } | TooLong { .. } | TooManyPeers | Unauthentic { .. }
    )
}

/// Copies `bytes` to the front of `buffer`, and returns their length. The copy means that the
/// replica is not borrowed during an `await`.
fn copy(bytes: &[u8], buffer: &mut [u8]) -> usize {
    for (to, from) in buffer.iter_mut().zip(bytes) {
        *to = *from;
    }
    bytes.len()
}
