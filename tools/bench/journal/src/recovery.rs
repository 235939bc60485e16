//! Compares journal recovery at startup with a plain read of the same files.

use std::fs::{self, File};
use std::hint::black_box;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};
use node_io::journal::{Batch, Options};
use node_io::{Folder, Journal};

use crate::{RECORD_BYTES, quantile};

const JOURNAL_BYTES: u64 = 64 << 20;
const RECORDS_PER_BATCH: [usize; 4] = [1, 64, 1000, 8000];
const RUNS: usize = 11;

/// What is done to the page cache of each file before a run.
type Preparation = fn(&Path) -> Result<()>;

const CACHES: &[(&str, Preparation)] = &[
    ("warm", |_| Ok(())),
    #[cfg(target_os = "linux")]
    ("cold", |path| {
        use rustix::fs::{Advice, fadvise};
        Ok(fadvise(File::open(path)?, 0, None, Advice::DontNeed)?)
    }),
];

/// Writes a journal, and returns the number of its records.
fn fill(path: &Path, records_per_batch: usize) -> Result<usize> {
    let (mut journal, _) = Journal::open(Folder::open(path)?, Options::new(), |_, _| {})?;
    let (mut batch, mut records) = (Batch::new(), 0);
    while journal.bytes() < JOURNAL_BYTES {
        for _ in 0..records_per_batch {
            batch.push(0, &[&[b'x'; RECORD_BYTES]]);
        }
        journal.append(&mut batch)?;
        records += records_per_batch;
    }
    journal.close()?;
    Ok(records)
}

/// The seconds that it takes to read the files.
fn read(files: &[PathBuf]) -> Result<f64> {
    let start = Instant::now();
    let mut buffer = vec![0; 256 << 10];
    for path in files {
        let mut file = File::open(path)?;
        while file.read(&mut buffer)? > 0 {}
    }
    Ok(start.elapsed().as_secs_f64())
}

/// The seconds of a whole start, with its syncs.
fn recover(path: &Path, records: usize) -> Result<f64> {
    let (start, mut bytes) = (Instant::now(), 0);
    let (mut journal, _) = Journal::open(Folder::open(path)?, Options::new(), |_, record| {
        bytes += black_box(record.bytes).len();
    })?;
    let seconds = start.elapsed().as_secs_f64();
    ensure!(bytes == records * RECORD_BYTES, "records are missing");
    journal.close()?;
    Ok(seconds)
}

pub(crate) fn table(parent: &Path) -> Result<()> {
    println!("\n### Recovery of {} MiB\n", JOURNAL_BYTES >> 20);
    println!("| records in a batch | cache | plain read ms | recovery ms | share of the speed |");
    println!("|--:|---|--:|--:|--:|");
    for records_per_batch in RECORDS_PER_BATCH {
        let directory = tempfile::tempdir_in(parent)?;
        let path = directory.path();
        let records = fill(path, records_per_batch)?;
        let files = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
        let mut files = files.collect::<Result<Vec<_>>>()?;
        // A start does not read the reserve.
        files.retain(|file| !file.ends_with("reserve"));
        files.sort();
        for (cache, prepare) in CACHES {
            let prepare = || files.iter().try_for_each(|file| prepare(file));
            let (mut plain, mut ours) = (Vec::new(), Vec::new());
            for _ in 0..RUNS {
                prepare()?;
                plain.push(read(&files)?);
                prepare()?;
                ours.push(recover(path, records)?);
            }
            let [plain, ours] = [plain, ours].map(|mut times| quantile(&mut times, 0.5) * 1e3);
            let share = plain / ours;
            println!("| {records_per_batch} | {cache} | {plain:.1} | {ours:.1} | {share:.2} |");
        }
    }
    Ok(())
}
