//! Builds the samples of raft-c with their SDKs, and kills and restarts three boards of each.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use loopback::Process;

use super::cargo_folder;
use crate::tools::{self, Context, Scratch};

/// A board that shows nothing new for this long hangs.
const HANG: Duration = Duration::from_secs(120);
/// The variable that names an SDK, its sample, and the program that the sample builds.
const SAMPLES: [(&str, &str, &str); 2] = [
    ("FREERTOS_PATH", "freertos", "counter"),
    ("IDF_PATH", "esp-idf", "counter.elf"),
];

pub(crate) fn step(context: &Context) -> Result<()> {
    let mut missing = Vec::new();
    for (variable, sample, program) in SAMPLES {
        if std::env::var_os(variable).is_none() {
            missing.push(format!("the sample {sample} needs its SDK in {variable}"));
            continue;
        }
        let program = build(context, sample)?.join(program);
        let count = kill_and_restart(&program)?;
        println!("   {sample}: three boards agree on {count} commands");
    }
    if missing.is_empty() {
        return Ok(());
    }
    tools::skip(missing.join("; "))
}

fn build(context: &Context, sample: &str) -> Result<PathBuf> {
    tools::program("cmake", "cmake")?;
    let folder = context.target.join("c-api").join(sample);
    fs::create_dir_all(&folder)?;
    let key = "5a".repeat(32);
    let mut configure = Command::new("cmake");
    let source = context.root.join("raft-c/samples").join(sample);
    configure.arg("-S").arg(source).arg("-B").arg(&folder);
    let cargo = cargo_folder(context, "samples");
    configure.arg(format!("-DQUORATE_CARGO_DIR={}", cargo.display()));
    if sample == "esp-idf" {
        if !Path::new("/usr/include/bsd").exists() {
            tools::debian(&["libbsd-dev"])?;
        }
        let settings = folder.join("sdkconfig");
        fs::write(&settings, format!("CONFIG_SAMPLE_KEY=\"{key}\"\n"))?;
        configure.arg(format!("-DSDKCONFIG={}", settings.display()));
        configure.args(["-DIDF_TARGET=linux", "-DPYTHON_DEPS_CHECKED=1"]);
    } else {
        configure.arg(format!("-DSAMPLE_KEY={key}"));
    }
    context.run(&mut configure)?;
    context.run(Command::new("cmake").arg("--build").arg(&folder))?;
    Ok(folder)
}

/// A running program. Dropping it cuts its power.
struct Board {
    process: Process,
    log: PathBuf,
    /// The highest count that any board had shown before this one started.
    count_min: u32,
}

struct Site<'a> {
    program: &'a Path,
    folder: Scratch,
    boards: BTreeMap<u8, Board>,
    /// The hash of the history at each count that a board has shown.
    histories: BTreeMap<u32, String>,
}

impl Site<'_> {
    fn count(&self) -> u32 {
        self.histories.keys().last().copied().unwrap_or(0)
    }

    fn start(&mut self, id: u8) -> Result<()> {
        let log = self.folder.path().join(format!("board-{id}.log"));
        let mut command = Command::new(self.program);
        command.current_dir(self.folder.path());
        command.env("BOARD_ID", id.to_string());
        let board = Board {
            process: Process::spawn(command.stdout(File::create(&log)?))?,
            log,
            count_min: self.count(),
        };
        self.boards.insert(id, board);
        Ok(())
    }

    /// Waits until every running board has shown five more commands. No board may show another
    /// history than the others, or an older state than was shown before its start.
    fn advance(&mut self) -> Result<()> {
        let (goal, started) = (self.count() + 5, Instant::now());
        for (id, board) in &mut self.boards {
            let mut shown = 0;
            while shown < goal {
                std::thread::sleep(Duration::from_millis(100));
                let log = fs::read_to_string(&board.log)?;
                let is_running = board.process.try_wait()?.is_none();
                ensure!(is_running && started.elapsed() < HANG, "board {id}:\n{log}");
                for (count, history) in states(&log) {
                    let known = self.histories.entry(count).or_insert(history.to_owned());
                    ensure!(known == history, "board {id} differs at {count}:\n{log}");
                    ensure!(count >= board.count_min, "board {id} went back:\n{log}");
                    shown = count;
                }
            }
        }
        Ok(())
    }
}

/// The count and the history in each complete line that shows a state.
fn states(log: &str) -> impl Iterator<Item = (u32, &str)> {
    log.split_inclusive('\n').filter_map(|line| {
        let line = line.strip_circumfix("count ", '\n')?;
        let (count, history) = line.split_once(", history ")?;
        Some((count.parse().ok()?, history))
    })
}

/// Returns how many commands the boards have executed.
fn kill_and_restart(program: &Path) -> Result<u32> {
    let mut site = Site {
        program,
        folder: Scratch::new("c-samples")?,
        boards: BTreeMap::new(),
        histories: BTreeMap::new(),
    };
    (1..=3).try_for_each(|id| site.start(id))?;
    site.advance()?;
    for id in 1..=3 {
        site.boards.remove(&id);
        site.advance()?;
        site.start(id)?;
        site.advance()?;
    }

    // The whole site loses power, and board 3 is replaced.
    site.boards.clear();
    fs::remove_file(site.folder.path().join("flash-3.bin"))?;
    (1..=3).try_for_each(|id| site.start(id))?;
    site.advance()?;
    Ok(site.count())
}
