//! Records in a queue of `sequential-storage`. The queue overwrites its oldest page when it is
//! full, and skips damaged items. So each item has a sequence number, and says how many of the
//! latest items replace all earlier ones.

use embedded_storage::nor_flash::NorFlash;
use harness::async_flash::{Prompt, now};
use sequential_storage::Error;
use sequential_storage::cache::page_pointers::HeapPagePointers;
use sequential_storage::cache::page_states::HeapPageStates;
use sequential_storage::cache::{Cache, Uncached};
use sequential_storage::queue::{QueueConfig, QueueStorage};
use simulator::contract::{Failed, Refusal};

use super::Backend;

/// All caches that the crate has for queues, so that it reads as little as possible.
type Everything = Cache<HeapPageStates, HeapPagePointers, Uncached>;

/// The header of a record: its sequence number, and the number of records in the rewrite that it
/// completes, if any.
const HEADER_BYTES: usize = 8;

/// A queue, and the size of its content since the last rewrite.
pub(crate) struct Queue<F: NorFlash> {
    items: QueueStorage<Prompt<F>, Everything>,
    /// The number of the next record.
    next: u32,
    /// The size of the live records.
    live: usize,
}

impl<F: NorFlash> Queue<F> {
    fn push(&mut self, stands_for_all: u32, parts: &[&[u8]]) -> Result<(), Failed> {
        let header = [self.next.to_le_bytes(), stands_for_all.to_le_bytes()];
        let item = [header.as_flattened(), &parts.concat()].concat();
        // Obsolete records may be overwritten. An item that does not fit starts a new page, so up
        // to half of each page can be empty.
        let may_take_oldest = self.live + item.len() < self.items.flash().0.capacity() / 2;
        now(self.items.push(&item, may_take_oldest)).map_err(|_| Failed)?;
        self.next += 1;
        self.live += item.len();
        Ok(())
    }
}

impl<F: NorFlash> Backend<F> for Queue<F> {
    const NAME: &str = "sequential-storage";

    fn open(flash: F, buffer: &mut [u8], mut each: impl FnMut(&[u8])) -> Result<Self, Refusal> {
        let capacity = flash.capacity();
        let pages = capacity / F::ERASE_SIZE;
        let cache = Cache::new(
            HeapPageStates::new(pages),
            HeapPagePointers::new(pages),
            Uncached,
        );
        let range = QueueConfig::new(0..capacity as u32);
        let mut items = QueueStorage::new(Prompt(flash), range, cache);
        let unusable = |error: Error<F::Error>| Refusal::Unusable(format!("{error:?}"));

        let mut found: Vec<Vec<u8>> = Vec::new();
        let mut last = None;
        let mut iterator = now(items.iter()).map_err(unusable)?;
        while let Some(item) = now(iterator.next(buffer)).map_err(unusable)? {
            let (header, record) = item.split_first_chunk::<HEADER_BYTES>().expect("a header");
            let [a, b, c, d, latest @ ..] = *header;
            let number = u32::from_le_bytes([a, b, c, d]);
            let stands_for_all = u32::from_le_bytes(latest) as usize;
            match last {
                // It was stored again, because the result of the first write was unknown.
                Some(last) if last == number => drop(found.pop()),
                Some(last) if last + 1 != number => {
                    return Err(Refusal::Damaged(format!("{number} follows {last}")));
                }
                Some(_) | None => {}
            }
            last = Some(number);
            found.push(record.to_vec());
            if stands_for_all > 0 {
                found.drain(..found.len() - stands_for_all);
            }
        }
        found.iter().for_each(|record| each(record));
        Ok(Queue {
            items,
            next: last.map_or(0, |last| last + 1),
            live: found.iter().map(|record| HEADER_BYTES + record.len()).sum(),
        })
    }

    fn append(&mut self, parts: &[&[u8]], _: &mut [u8]) -> Result<(), Failed> {
        self.push(0, parts)
    }

    fn begin_anew(&mut self, records: &[&[&[u8]]]) -> Result<(), Failed> {
        let before = self.live;
        for (place, parts) in (1..).zip(records) {
            let is_last = place as usize == records.len();
            self.push(if is_last { place } else { 0 }, parts)?;
        }
        self.live -= before;
        Ok(())
    }
}
