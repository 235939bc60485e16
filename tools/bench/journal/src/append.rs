//! Compares a durable append with a bare write and sync of a zeroed file.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use node_io::journal::{BLOCK_BYTES, Batch, Options};
use node_io::{Folder, Journal};

use crate::{RECORD_BYTES, quantile};

const COMPACTION_BYTES: u64 = 32 << 20;
/// Three whole periods between compactions.
const APPENDS: u64 = 3 * COMPACTION_BYTES / BLOCK_BYTES;
const FLOOR_BYTES: u64 = 16 << 20;

/// Makes one record durable.
type Contender = Box<dyn FnMut() -> Result<()>>;

fn floor(path: &Path, len: usize) -> Result<Contender> {
    let mut file = File::create_new(path)?;
    for _ in 0..FLOOR_BYTES / BLOCK_BYTES {
        file.write_all(&[0; BLOCK_BYTES as usize])?;
    }
    file.sync_all()?;
    let (record, mut offset) = (vec![b'x'; len], 0);
    Ok(Box::new(move || {
        file.write_all_at(&record, offset)?;
        offset = (offset + len as u64) % FLOOR_BYTES;
        Ok(file.sync_data()?)
    }))
}

/// A journal that drops all but its last batch whenever it has more than `bytes_max`.
fn journal(path: &Path, bytes_max: u64) -> Result<Contender> {
    let (mut journal, _) = Journal::open(Folder::open(path)?, Options::new(), |_, _| {})?;
    let mut batch = Batch::new();
    Ok(Box::new(move || {
        batch.push(0, &[&[b'x'; RECORD_BYTES]]);
        let position = journal.append(&mut batch)?;
        if journal.bytes() > bytes_max {
            journal.drop_before(position)?;
        }
        Ok(())
    }))
}

pub(crate) fn table(path: &Path) -> Result<()> {
    let mut steady = journal(&path.join("steady"), COMPACTION_BYTES)?;
    // After two periods it has all the segments that it needs.
    (0..APPENDS / 3 * 2).try_for_each(|_| steady())?;
    let (names, mut contenders): (Vec<_>, Vec<_>) = [
        (
            "baseline: the record",
            floor(&path.join("record"), RECORD_BYTES)?,
        ),
        (
            "a whole block",
            floor(&path.join("block"), BLOCK_BYTES as usize)?,
        ),
        ("journal, recycling", steady),
        (
            "journal, growing",
            journal(&path.join("growing"), u64::MAX)?,
        ),
    ]
    .into_iter()
    .unzip();
    let mut times = vec![Vec::new(); names.len()];
    for turn in 0..APPENDS as usize {
        // They take turns, and each is the first equally often.
        for index in (0..names.len()).map(|index| (index + turn) % names.len()) {
            let start = Instant::now();
            contenders[index]()?;
            times[index].push(start.elapsed().as_secs_f64() * 1e6);
        }
    }
    let figures = times.iter_mut().map(|times| {
        let mean = times.iter().sum::<f64>() / times.len() as f64;
        (mean, [0.5, 0.99, 1.0].map(|share| quantile(times, share)))
    });
    let figures: Vec<_> = figures.collect();
    let (floor_mean, [floor_median, ..]) = figures[0];
    println!("### A durable append of {RECORD_BYTES} bytes, {APPENDS} times\n");
    println!("| | median µs | × floor | mean µs | × floor | p99 µs | max µs |");
    println!("|---|--:|--:|--:|--:|--:|--:|");
    for (name, (mean, [median, p99, max])) in names.iter().zip(figures) {
        println!(
            "| {name} | {median:.0} | {:.2} | {mean:.0} | {:.2} | {p99:.0} | {max:.0} |",
            median / floor_median,
            mean / floor_mean
        );
    }
    Ok(())
}
