//! node-io's journal beside the bare file operations, in one run.
//!
//! `tools/bench/docs/libraries.md` explains the tables.

mod append;
mod recovery;

use std::path::Path;

use anyhow::{Context as _, Result, bail};

const USAGE: &str = "usage: journal-bench DIRECTORY\n\
                     It measures the disk of that directory, and needs 250 MiB there.";
/// The size of each record.
const RECORD_BYTES: usize = 128;

fn main() -> Result<()> {
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    let [parent] = &words[..] else { bail!(USAGE) };
    let parent = Path::new(parent);
    let scratch = || {
        let made = tempfile::tempdir_in(parent);
        made.with_context(|| format!("cannot use {}\n{USAGE}", parent.display()))
    };
    append::table(scratch()?.path())?;
    recovery::table(scratch()?.path())
}

fn quantile(values: &mut [f64], share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    values[((values.len() - 1) as f64 * share) as usize]
}
