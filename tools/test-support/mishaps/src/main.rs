//! Runs the table of tools/test-support/mishaps/table.md: operators' ordinary mishaps against real
//! processes.
//!
//! A row in `rows` does something to a `Cluster` of a program in `columns`. A cell passes if every
//! acknowledged write is there afterwards, and the affected node either works or names the cause
//! and the cure. Its outcome also has to be the one in the committed table.

#![forbid(unsafe_code)]

mod alerts;
mod cause;
mod cell;
mod cluster;
mod columns;
mod files;
mod health;
mod node;
mod observe;
mod rows;
mod shim;
mod table;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser;

use cell::{Cell, Outcome, Skip};
use columns::{COLUMNS, Column};
use rows::{ROWS, Row};
use table::Table;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/table.md");

/// The number of parts that CI takes turns with. A part has one cell of each row, so a new column
/// does not make CI longer.
const PARTS: usize = COLUMNS.len();

/// The exit code if no cell has failed, but some could not run.
const SKIPPED: u8 = 3;

/// Runs operators' ordinary mishaps against real processes. See docs/real-processes.md.
#[derive(Parser)]
#[command(bin_name = "cargo xtask mishaps")]
struct Options {
    /// Rows and columns of the table, or `all`. Without a row all rows run, and likewise columns.
    #[arg(required_unless_present = "part")]
    names: Vec<String>,
    /// Run only the part of the table that this number chooses. Each part has every column.
    #[arg(long, value_name = "NUMBER")]
    part: Option<usize>,
    /// Write the outcomes into the table, instead of comparing them with it.
    #[arg(long)]
    write: bool,
    /// The directory of the programs [default: that of this program].
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// How many cells run at a time. They mostly wait for timers.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// How long each single wait may take before its cell fails.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    timeout: u64,
    /// Print what the affected nodes say.
    #[arg(long)]
    messages: bool,
}

type Place = (&'static Row, &'static Column);

fn main() -> ExitCode {
    run(&Options::parse()).unwrap_or_else(|error| {
        eprintln!("{error:#}");
        ExitCode::from(2)
    })
}

fn run(options: &Options) -> Result<ExitCode> {
    let page = fs::read_to_string(PAGE).with_context(|| format!("cannot read {PAGE}"))?;
    let mut table = Table::parse(&page);
    let waiting = Mutex::new(select(&options.names, options.part)?.into_iter());
    let next = || waiting.lock().ok()?.next();
    let work = || -> Vec<_> {
        let places = std::iter::from_fn(next);
        places.map(|it| (it, report(options, &table, it))).collect()
    };
    let verdicts: Vec<_> = thread::scope(|scope| {
        let jobs: Vec<_> = (0..options.jobs).map(|_| scope.spawn(work)).collect();
        let ended = jobs.into_iter().map(|job| job.join());
        ended.flat_map(|it| it.expect("a cell panicked")).collect()
    });
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    for ((row, column), verdict) in verdicts {
        let (count, word) = match verdict {
            Ok(outcome) => (&mut passed, outcome.word()),
            Err(error) if error.is::<Skip>() => (&mut skipped, table.text(row.name, column.name)),
            Err(_) => (&mut failed, table::FAILS),
        };
        *count += 1;
        table.record(row.name, column.name, &String::from(word));
    }
    if options.write {
        // The text around the table may have been edited while the cells ran.
        fs::write(PAGE, table.replace_in(&fs::read_to_string(PAGE)?))?;
    }
    println!("   cells: {passed} passed, {failed} failed, {skipped} skipped");
    Ok(match (failed, skipped) {
        (0, 0) => ExitCode::SUCCESS,
        (0, _) => ExitCode::from(SKIPPED),
        _ => ExitCode::FAILURE,
    })
}

/// The cells that the names choose. A part is a diagonal of the table, which wraps around.
fn select(names: &[String], part: Option<usize>) -> Result<Vec<Place>> {
    let rows: Vec<_> = ROWS.iter().map(|row| row.name).collect();
    let columns: Vec<_> = COLUMNS.iter().map(|column| column.name).collect();
    for name in names.iter().map(String::as_str) {
        ensure!(
            name == "all" || rows.contains(&name) || columns.contains(&name),
            "{name:?} is no row or column.\nRows: {}\nColumns: {}",
            rows.join(" "),
            columns.join(" ")
        );
    }
    let is_named = |name: &str| names.iter().any(|it| it == name);
    let is_chosen = |name, all: &[&str]| is_named(name) || !all.iter().any(|it| is_named(it));
    let mut places = Vec::new();
    for (y, row) in ROWS.iter().enumerate() {
        for (x, column) in COLUMNS.iter().enumerate() {
            let is_in_part = part.is_none_or(|part| (x + y) % PARTS == part % PARTS);
            if is_in_part && is_chosen(row.name, &rows) && is_chosen(column.name, &columns) {
                places.push((row, column));
            }
        }
    }
    ensure!(!places.is_empty(), "that part has none of these cells");
    Ok(places)
}

/// Runs a cell, and prints its result in one piece.
fn report(options: &Options, table: &Table, (row, column): Place) -> Result<Outcome> {
    let start = Instant::now();
    let verdict = judge(options, table, (row, column));
    let result = match &verdict {
        Ok(outcome) => outcome.word().to_owned(),
        Err(error) if error.is::<Skip>() => format!("SKIPPED ({error})"),
        Err(error) => {
            let replay = format!("cargo xtask mishaps {} {}", row.name, column.name);
            format!("FAILED\n{error:#}\nreplay: {replay}").replace('\n', "\n     ")
        }
    };
    let seconds = start.elapsed().as_secs();
    println!(
        "   {:<20} {:<12} {seconds:>3} s  {result}",
        row.name, column.name
    );
    verdict
}

fn judge(options: &Options, table: &Table, (row, column): Place) -> Result<Outcome> {
    ensure!(
        cfg!(target_os = "linux"),
        Skip("it needs /proc; run it on Linux".into())
    );
    let program = match &options.programs {
        Some(directory) => directory.join(column.program),
        None => env::current_exe()?.with_file_name(column.program),
    };
    let missing = Skip(format!("there is no {}; build it", program.display()));
    ensure!(program.exists(), missing);
    let scratch = tempfile::Builder::new().prefix("mishaps-").tempdir()?;
    let cell = Cell {
        column,
        program,
        // The preloaded library compares paths as the kernel reports them.
        scratch: scratch.path().canonicalize()?,
        timeout: Duration::from_secs(options.timeout),
        may_wait: options.write || table.allows(row.name, column.name, Outcome::Waits.word()),
        is_verbose: options.messages,
        false_health: OnceLock::new(),
    };
    let verdict = (row.run)(&cell).and_then(|outcome| {
        if let Some(claim) = cell.false_health.get() {
            bail!("{claim}");
        }
        let (seen, stated) = (outcome.word(), table.text(row.name, column.name));
        ensure!(
            options.write || table.allows(row.name, column.name, seen),
            "the outcome is \"{seen}\", but tools/test-support/mishaps/table.md says \"{stated}\"; see --write"
        );
        Ok(outcome)
    });
    verdict.map_err(|error| match error.is::<Skip>() {
        true => error,
        false => anyhow::anyhow!("{error:#}\nlogs and data: {}", scratch.keep().display()),
    })
}

#[test]
fn the_parts_cover_the_table_and_each_has_every_column() {
    let mut seen = std::collections::BTreeSet::new();
    for part in 0..PARTS {
        let places = select(&[], Some(part)).unwrap();
        for column in COLUMNS {
            assert!(places.iter().any(|it| it.1.name == column.name));
        }
        assert_eq!(places.len(), ROWS.len());
        assert!(places.iter().all(|it| seen.insert((it.0.name, it.1.name))));
    }
    assert_eq!(seen.len(), ROWS.len() * COLUMNS.len());
}
