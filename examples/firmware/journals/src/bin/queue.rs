//! The same with a queue of `sequential-storage`, which has no operation that supersedes earlier
//! records.
#![no_std]
#![no_main]

use board::flash::Flash;
use embedded_storage::nor_flash::{NorFlash, ReadNorFlash};
use harness::async_flash::{Prompt, now};
use sequential_storage::cache::{Cache, CacheImpl};
use sequential_storage::queue::{QueueConfig, QueueStorage};

#[board::entry]
fn main() -> ! {
    board::exit(keep().is_some_and(|found| found == 1))
}

/// How many records are found in the end.
fn keep() -> Option<usize> {
    let mut buffer = [0; 64];
    // It does not begin on a flash that holds anything else.
    let mut flash = Flash::start().ok()?;
    flash.erase(0, flash.capacity() as u32).ok()?;
    let mut queue = open()?;
    now(queue.push(b"first", true)).ok()?;
    now(queue.push(b"kept", true)).ok()?;
    let (mut queue, mut found) = (open()?, 0);
    let mut records = now(queue.iter()).ok()?;
    while let Some(record) = now(records.next(&mut buffer)).ok()? {
        found += usize::from(*record == *b"kept");
    }
    Some(found)
}

fn open() -> Option<QueueStorage<Prompt<Flash>, impl CacheImpl<()>>> {
    let flash = Prompt(Flash::start().ok()?);
    let range = QueueConfig::new(0..flash.0.capacity() as u32);
    Some(QueueStorage::new(flash, range, Cache::new_uncached()))
}
