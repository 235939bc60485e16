//! Runs one checker against one mutant, in a separate process because a mutant may loop for ever.

use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::scratch::SELECTOR;
use crate::tools::{TICK, process_time};

/// How much longer than its budget a checker may take for its last try, in processor time.
const GRACE: Duration = Duration::from_secs(20);

/// A test program that takes this much CPU time hangs. Those of `raft-core` and `paxos-core` take
/// about half a minute.
const TESTS_TIME: Duration = Duration::from_secs(120);

/// The factor by which elapsed time may exceed CPU time on a busy machine.
const BUSY: u32 = 20;

/// The checker that is made of the tests of the core crates.
pub(crate) const TESTS: &str = "tests";

/// Not a checker: shrinks a failing simulation run.
pub(crate) const SHRINK: &str = "story";

/// The arguments that restrict a model checker to the model in which it caught a mutant before.
pub(super) fn world<'a>(checker: &str, cell: &'a str) -> Option<[&'a str; 2]> {
    let option = match checker {
        "search" => "--profile",
        "paxos" => "--world",
        _ => return None,
    };
    let (world, _) = cell.rsplit(' ').next()?.split_once('/')?;
    Some([option, world])
}

/// The programs that run the checkers.
pub(crate) struct Arms {
    pub(crate) simulator: PathBuf,
    /// None if the tests are not asked for.
    pub(crate) tests: Vec<PathBuf>,
}

/// What is to be tried.
#[derive(Clone, Debug)]
pub(crate) struct Trial<'a> {
    pub(crate) mutant: u32,
    pub(crate) checker: &'a str,
    pub(crate) number: u32,
    pub(crate) seconds: u64,
    /// Oracles that are left out.
    pub(crate) dropped: &'a [String],
}

impl<'a> Trial<'a> {
    /// The first trial of a checker, with all oracles.
    pub(crate) const fn first(mutant: u32, checker: &'a str, seconds: u64) -> Self {
        Self {
            mutant,
            checker,
            number: 0,
            seconds,
            dropped: &[],
        }
    }
}

/// How a trial ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Finding {
    /// The oracle or test that caught the mutant; `None` if the budget ran out.
    pub(crate) by: Option<String>,
    pub(crate) tries: u64,
    pub(crate) unit: String,
    pub(crate) micros: u64,
}

impl Finding {
    pub(crate) fn new(by: Option<String>, tries: u64, unit: &str, micros: u64) -> Self {
        Self {
            by,
            tries,
            unit: unit.to_owned(),
            micros,
        }
    }
}

impl Arms {
    pub(crate) fn hunt(&self, trial: &Trial<'_>) -> Result<Finding> {
        if trial.checker == TESTS {
            return self.run_tests(trial);
        }
        let mut command = Command::new(&self.simulator);
        match trial.checker {
            SHRINK => command.args(["museum", "--story"]),
            checker => command.args(["museum", "--checker", checker]),
        };
        command
            .args(["--trial", &trial.number.to_string()])
            .args(["--seconds", &trial.seconds.to_string()]);
        for oracle in trial.dropped {
            command.args(["--drop-oracle", oracle]);
        }
        let limit = Duration::from_secs(trial.seconds) + GRACE;
        let ended = run(command.env(SELECTOR, trial.mutant.to_string()), limit)?;
        let Some(output) = ended.output else {
            return Ok(hung(ended.micros));
        };
        // A process that printed no result was crashed by the mutant, as by a stack overflow.
        Ok(parse(&output).unwrap_or(Finding::new(Some("abort".into()), 1, "run", ended.micros)))
    }

    /// Repeats a trial only in the model that caught the mutant before. A model checker would
    /// otherwise spend most of its time on models without a violation.
    pub(super) fn hunt_again(&self, trial: &Trial<'_>, cell: &str) -> Result<Finding> {
        let Some(world) = world(trial.checker, cell) else {
            return self.hunt(trial);
        };
        let mut command = Command::new(&self.simulator);
        command
            .arg(trial.checker)
            .args(world)
            .args(["--seconds", &trial.seconds.to_string()])
            .env(SELECTOR, trial.mutant.to_string());
        let ended = run(&mut command, Duration::from_secs(trial.seconds) + GRACE)?;
        if !ended
            .output
            .is_some_and(|output| output.contains("BROKEN: "))
        {
            return self.hunt(trial);
        }
        Ok(Finding::new(
            Some(world.join(" ")),
            1,
            "worlds",
            ended.micros,
        ))
    }

    /// Runs one test program after the other until a test fails.
    fn run_tests(&self, trial: &Trial<'_>) -> Result<Finding> {
        let mut micros = 0;
        for (place, program) in self.tests.iter().enumerate() {
            let mut command = Command::new(program);
            command
                .args(["--test-threads", "1"])
                .env(SELECTOR, trial.mutant.to_string())
                .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "true");
            if let Some(directory) = program.parent() {
                command.current_dir(directory);
            }
            let ended = run(&mut command, TESTS_TIME)?;
            micros += ended.micros;
            let by = match &ended.output {
                None => Some("hang".to_owned()),
                Some(_) if ended.success => None,
                Some(output) => Some(failing(output)),
            };
            if let Some(by) = by {
                return Ok(Finding {
                    by: Some(match short(program).as_str() {
                        // The test's module path already says where it is.
                        "all" => by,
                        name => format!("{name}::{by}"),
                    }),
                    tries: place as u64 + 1,
                    unit: "programs".into(),
                    micros,
                });
            }
        }
        Ok(Finding::new(
            None,
            self.tests.len() as u64,
            "programs",
            micros,
        ))
    }
}

/// The name of a test program without cargo's hash.
fn short(program: &std::path::Path) -> String {
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    name.rsplit_once('-')
        .map_or(name.to_string(), |(name, _)| name.to_owned())
}

/// The first test that failed.
fn failing(output: &str) -> String {
    let failed = output
        .lines()
        .find_map(|line| line.strip_circumfix("test ", " ... FAILED"));
    failed.unwrap_or("abort").to_owned()
}

fn hung(micros: u64) -> Finding {
    Finding::new(Some("hang".into()), 1, "run", micros)
}

/// Reads `museum caught NAME TRIES UNIT MICROS micros by WHO`, or `museum missed ...`.
fn parse(output: &str) -> Option<Finding> {
    let line = output.lines().find(|line| line.starts_with("museum "))?;
    let words: Vec<&str> = line.split_whitespace().collect();
    let (verdict, tries, unit, micros) =
        (words.get(1)?, words.get(3)?, words.get(4)?, words.get(5)?);
    Some(Finding {
        by: match *verdict {
            "caught" => Some((*words.get(8)?).to_owned()),
            _ => None,
        },
        tries: tries.parse().ok()?,
        unit: (*unit).to_owned(),
        micros: micros.parse().ok()?,
    })
}

struct Ended {
    /// None if it was killed.
    output: Option<String>,
    success: bool,
    micros: u64,
}

/// Runs a command, and ends it when it takes longer than `limit`.
fn run(command: &mut Command, limit: Duration) -> Result<Ended> {
    let began = Instant::now();
    let mut took = Duration::ZERO;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start a checker")?;
    let mut pipe = child.stdout.take().context("a checker without output")?;
    // Read concurrently, because a full pipe would block the process.
    let reader = std::thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = pipe.read_to_end(&mut bytes);
        String::from_utf8_lossy_owned(bytes)
    });
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break Some(status);
        }
        took = process_time(child.id()).unwrap_or(took).max(took);
        if took > limit || began.elapsed() > limit * BUSY {
            child.kill()?;
            child.wait()?;
            break None;
        }
        std::thread::sleep(Duration::from_millis(2));
    };
    // For a short process, elapsed time is more precise than the count of CPU ticks.
    let took = took.max(began.elapsed().min(TICK));
    let micros = u64::try_from(took.as_micros())?;
    let output = reader.join().unwrap_or_default();
    Ok(Ended {
        output: status.map(|_| output),
        success: status.is_some_and(|status| status.success()),
        micros,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_for_the_runner_is_read() {
        let caught = parse("seed 7: words\nmuseum caught worlds 7 seeds 1234 micros by one-vote\n");
        let expected = Finding::new(Some("one-vote".into()), 7, "seeds", 1234);
        assert_eq!(caught.unwrap(), expected);
        let missed =
            parse("museum missed worlds 900 seeds 1000000 micros\nfigure museum x 1 sum\n");
        assert_eq!(
            missed.map(|finding| (finding.by, finding.tries)),
            Some((None, 900))
        );
        assert_eq!(parse("nothing\n"), None);
    }

    #[test]
    fn an_explorer_is_asked_for_the_world_in_which_it_noticed() {
        let cell = "70696 states, 278 ms: figure-8/reference";
        assert_eq!(world("search", cell), Some(["--profile", "figure-8"]));
        assert_eq!(world("paxos", cell), Some(["--world", "figure-8"]));
        assert_eq!(world("worlds", cell), None);
        assert_eq!(world("search", "1 run, 22 s: hang"), None);
    }

    #[test]
    fn a_checker_that_does_not_end_is_ended() {
        let ended = run(Command::new("sleep").arg("60"), Duration::from_millis(5)).unwrap();
        assert!(ended.output.is_none());
    }

    #[test]
    fn processor_time_is_told_apart_from_waiting() {
        let ended = run(Command::new("sleep").arg("0.2"), Duration::from_secs(60)).unwrap();
        assert!(ended.success && ended.micros < 200_000);
        assert!(process_time(std::process::id()).is_some());
    }

    #[test]
    fn the_first_failing_test_is_named() {
        let output = "running 2 tests\ntest a::b ... ok\ntest a::c ... FAILED\n";
        assert_eq!(failing(output), "a::c");
        assert_eq!(failing("fatal runtime error"), "abort");
    }
}
