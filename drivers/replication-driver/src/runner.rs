//! The async task that connects a [`Replica`](crate::Replica) to flash, a link and a timer.
//!
//! [`Runner::open`] replays the journal into the replica, and the `run` methods then serve it. The
//! submodules have the parts: `worker` is the loop, `sealed` runs that loop over an encrypted link,
//! `handle` is the application's interface, and `resources` is the memory that they share.
//!
//! Besides the settings, the journal holds the sealed link's *start number*, a counter that grows
//! at each restart so that no nonce repeats.

mod handle;
mod resources;
mod sealed;
mod worker;

use core::ops::Range;

use embedded_storage_async::nor_flash::NorFlash;
use flashlog::AsyncJournal;
use links::{Link, Timer};

use crate::wire::{START_RECORD_BYTES, decode_start};
use crate::{Config, Error, MESSAGE_BYTES_MAX, buffer_bytes};
pub use handle::{Changes, Handle};
pub use resources::Resources;
use worker::Worker;

/// Stores the settings and syncs them with the peers, while [`run_sealed`](Self::run_sealed) or
/// [`run_insecure`](Self::run_insecure) is polled.
pub struct Runner<'a, Flash, Net, Time, const KEYS: usize, const VALUE: usize, const PEERS: usize> {
    worker: Worker<'a, Flash, Time, KEYS, VALUE, PEERS>,
    link: Net,
}

opaque!(
    [Flash, Net, Time, const KEYS: usize, const VALUE: usize, const PEERS: usize]
    Runner<'_, Flash, Net, Time, KEYS, VALUE, PEERS>,
    "Runner"
);

impl<'a, Flash, Net, Time, const KEYS: usize, const VALUE: usize, const PEERS: usize>
    Runner<'a, Flash, Net, Time, KEYS, VALUE, PEERS>
where
    Flash: NorFlash,
    Net: Link,
    Time: Timer,
{
    /// Loads the settings from `range` of the flash, or starts empty if the range is erased.
    ///
    /// `buffer` has [`buffer_bytes`]`(KEYS, VALUE)` bytes. `range` is two or more whole pages, and
    /// half of it must hold that buffer and about 300 bytes more, or 600 with words of 32 bytes.
    /// The future is cancel-safe.
    ///
    /// # Errors
    ///
    /// [`Error`]. Nothing that was stored is lost.
    pub async fn open(
        resources: &'a mut Resources<KEYS, VALUE, PEERS>,
        buffer: &'a mut [u8],
        mut config: Config<'_>,
        flash: Flash,
        range: Range<u32>,
        link: Net,
        timer: Time,
    ) -> Result<Self, Error<Flash::Error, Net::DriverError>> {
        let bytes_min = buffer_bytes(KEYS, VALUE);
        if buffer.len() < bytes_min {
            return Err(Error::BufferTooShort { bytes_min });
        }

        *resources = const { Resources::new() };
        config.message_bytes_max = config.message_bytes_max.min(link.message_bytes_max());
        let replica = resources.replica.get_mut();
        let configured = replica.configure(&config, timer.now());
        configured.map_err(Error::Config)?;

        // The range must not fill up later, when a peer's write can no longer be refused. So it has
        // to hold a snapshot, the start number and one more record. The first opening fixes the
        // range for good, so this check comes before it.
        let longest = [bytes_min, START_RECORD_BYTES, MESSAGE_BYTES_MAX];
        let free = longest.into_iter().map(stored_bytes::<Flash>).sum();
        let bytes_min = AsyncJournal::<Flash>::range_bytes_min(free);
        if range.len() < bytes_min {
            return Err(Error::RangeTooSmall { bytes_min });
        }

        // The replay callback cannot return an error, so it keeps the first one in `restored`.
        let mut restored = Ok(());
        let mut start_number = 0;
        let replay = |record: &[u8]| match decode_start(record) {
            Some(number) => start_number = number.max(start_number),
            None => restored = restored.and_then(|()| replica.restore(record)),
        };
        let journal = AsyncJournal::open_range(flash, range, buffer, replay).await;
        let journal = journal.map_err(Error::Open)?;
        restored.map_err(Error::Restore)?;

        let worker = Worker {
            shared: resources,
            buffer,
            journal,
            timer,
            start_number,
            retries: 0,
        };
        Ok(Self { worker, link })
    }

    /// A handle for the application. Its writes wait until the runner runs.
    pub fn handle(&self) -> Handle<'a, KEYS, VALUE, PEERS> {
        Handle::new(self.worker.shared)
    }

    /// The link, to read its counters or to replace it with one that carries equally long messages.
    pub fn link(&mut self) -> &mut Net {
        &mut self.link
    }

    /// Runs until the flash or the link fails. It encrypts and authenticates all messages with a
    /// [sealed link](links::sealed) on top of the runner's link.
    ///
    /// It sleeps while there is nothing to do. After an error of the flash driver it repeats the
    /// write, with growing pauses, for about 32 retry intervals. The future can be dropped at any
    /// point, which loses at most one message. The next call goes on from there, also after an
    /// error.
    ///
    /// All devices of the group share `key`, which is random and used for nothing else. `entropy`
    /// is new at each call, from a random number generator: it keeps nonces apart after the flash
    /// was erased or restored. The link must carry messages of `VALUE + 58` bytes.
    ///
    /// Each call first stores the next start number in the journal. If a peer remembers a later
    /// one, because this device was erased, restored or replaced, the runner stores a higher number
    /// and goes on.
    pub fn run_sealed(
        &mut self,
        key: &[u8; 32],
        entropy: u64,
    ) -> impl Future<Output = Error<Flash::Error, Net::DriverError>> {
        sealed::run(&mut self.worker, &mut self.link, key, entropy)
    }

    /// Like [`run_sealed`](Self::run_sealed), but without encryption or authentication. **Any
    /// device that can send on the link can change every setting**, so use it only on a wire that
    /// others cannot reach.
    pub fn run_insecure(&mut self) -> impl Future<Output = Error<Flash::Error, Net::DriverError>> {
        self.worker.run(&mut self.link)
    }
}

impl<Flash, Net, Time, const KEYS: usize, const VALUE: usize, const PEERS: usize> Drop
    for Runner<'_, Flash, Net, Time, KEYS, VALUE, PEERS>
{
    fn drop(&mut self) {
        self.worker.shared.stop();
    }
}

/// The space that a record of this length takes, as [`AsyncJournal::free`] counts it: whole words,
/// and three more for the journal's framing.
fn stored_bytes<Flash: NorFlash>(len: usize) -> usize {
    let word = Flash::WRITE_SIZE.max(8);
    len.next_multiple_of(word) + 3 * word
}
