//! Runs tests against mutants, each test in a process of its own.
//!
//! A control run without a mutant records how long each test takes, and which mutated functions it
//! calls. A mutant then meets its tests, the quickest first, until one of them catches it. That test
//! must do so twice, because a busy machine can also make a test fail.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::mutation::{REACHED, SELECTOR, hash};
use crate::tools;

/// More than cores, because the tests of servers mostly wait.
const WORKERS: usize = 6;

/// A test hangs after this multiple of its time in the control run, and one of the two margins.
const SLOWDOWN_MAX: u32 = 10;
const CPU_MARGIN: Duration = Duration::from_secs(3);
const WAITING_MARGIN: Duration = Duration::from_secs(120);

/// The time that stands for a test's own before its control run.
const TIME_ASSUMED: Duration = Duration::from_secs(180);

/// A mutant may allocate in an endless loop.
const MEMORY_MAX_KIB: u64 = 6 << 20;

/// The signal that ends a process at its limit of CPU time.
const SIGXCPU: i32 = 24;

/// One test, and the command that runs it.
#[derive(Debug)]
pub(super) struct Test {
    /// Its program, and its path there: `all::module::function`.
    pub(super) name: String,
    pub(super) command: Command,
}

impl Test {
    /// The tests of a test program.
    pub(super) fn all_of(program: &Command) -> Result<Vec<Self>> {
        let command = |arguments: [&str; 2]| {
            let mut command = Command::new(program.get_program());
            copy_setup(program, &mut command);
            command.args(arguments);
            command
        };
        let file = Path::new(program.get_program()).file_name();
        let file = file.unwrap_or_default().to_string_lossy();
        let (target, _hash) = file.rsplit_once('-').unwrap_or_default();
        let list = tools::output(
            &mut command(["--list", "--format=terse"]),
            "no list of tests",
        )?;
        let paths = list.lines().filter_map(|line| line.strip_suffix(": test"));
        let tests = paths.map(|path| Self {
            name: format!("{target}::{path}"),
            command: command(["--exact", path]),
        });
        Ok(tests.collect())
    }

    /// Whether its path ends in these whole names.
    pub(super) fn is_called(&self, name: &str) -> bool {
        self.name.ends_with(&format!("::{name}"))
    }

    /// Its command, with limits on CPU time and memory that child processes inherit.
    fn limited(&self, usual_time: Duration) -> Command {
        let seconds = (usual_time * SLOWDOWN_MAX + CPU_MARGIN).as_secs();
        let limits = format!("ulimit -c 0; ulimit -St {seconds}; ulimit -d {MEMORY_MAX_KIB}");
        let mut shell = Command::new("bash");
        shell.arg("-c").arg(limits + r#"; exec "$0" "$@""#);
        shell.arg(self.command.get_program());
        copy_setup(&self.command, &mut shell);
        shell.env("ALL_CASES", "1").env("RUST_BACKTRACE", "0");
        shell.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "true");
        shell.env("PROPTEST_MAX_SHRINK_ITERS", "0");
        shell
    }

    /// Runs it with one more variable, until it ends or `is_needed` turns false. The log stays only
    /// if the test fails or hangs.
    fn run(
        &self,
        (variable, value): (&str, &str),
        usual_time: Duration,
        log: &Path,
        is_needed: impl Fn() -> bool,
    ) -> Result<Verdict> {
        let output = File::create(log)?;
        let mut command = self.limited(usual_time);
        command.env(variable, value).stdin(Stdio::null());
        let mut child = command.stdout(output.try_clone()?).stderr(output).spawn()?;
        let began = Instant::now();
        let time_max = usual_time * SLOWDOWN_MAX + WAITING_MARGIN;
        while child.try_wait()?.is_none() && is_needed() && began.elapsed() < time_max {
            let pause = (began.elapsed() / 8).min(Duration::from_millis(100));
            thread::sleep(pause + Duration::from_millis(1));
        }
        let is_late = child.try_wait()?.is_none();
        child.kill()?;
        let status = child.wait()?;
        Ok(if status.success() || !is_needed() {
            fs::remove_file(log)?;
            Verdict::Survives
        } else if is_late || status.signal() == Some(SIGXCPU) {
            Verdict::Hangs(self.name.clone())
        } else {
            Verdict::Fails(self.name.clone())
        })
    }
}

/// Copies the arguments, the environment and the directory.
fn copy_setup(from: &Command, to: &mut Command) {
    to.args(from.get_args());
    for (name, value) in from.get_envs() {
        match value {
            Some(value) => to.env(name, value),
            None => to.env_remove(name),
        };
    }
    if let Some(directory) = from.get_current_dir() {
        to.current_dir(directory);
    }
}

/// What a mutant does to the tests.
#[derive(PartialEq, Debug)]
pub(super) enum Verdict {
    Fails(String),
    Hangs(String),
    Survives,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fails(test) => write!(f, "fails {test}"),
            Self::Hangs(test) => write!(f, "hangs {test}"),
            Self::Survives => write!(f, "survives"),
        }
    }
}

/// A test that passed the control run.
#[derive(Debug)]
pub(super) struct Passed {
    test: Test,
    time: Duration,
    reached: BTreeSet<u32>,
}

/// The tests that pass without a mutant, the quickest first.
pub(super) struct Suite {
    passed: Vec<Passed>,
    logs: PathBuf,
}

/// The tests that a mutant has yet to meet, and the number of those that run now.
struct Queue<'s> {
    tests: VecDeque<&'s Passed>,
    running: usize,
}

impl Suite {
    /// Runs the tests without a mutant. A test that does not pass is left out, so it catches nothing.
    pub(super) fn control(tests: Vec<Test>, logs: &Path) -> Result<Self> {
        fs::create_dir_all(logs)?;
        let waiting = Mutex::new(tests);
        let next = || waiting.lock().expect("no worker panics").pop();
        let passed = Mutex::new(Vec::new());
        on_all_workers(|| {
            while let Some(test) = next() {
                let result = Self::control_one(test, logs)?;
                passed.lock().expect("no worker panics").extend(result);
            }
            Ok(())
        })?;
        let mut passed: Vec<Passed> = passed.into_inner().expect("no worker panics");
        ensure!(!passed.is_empty(), "no test passes without a mutant");
        println!("   {} tests pass without a mutant", passed.len());
        passed.sort_by_key(|test| test.time);
        let logs = logs.to_owned();
        Ok(Self { passed, logs })
    }

    fn control_one(test: Test, logs: &Path) -> Result<Option<Passed>> {
        let log = logs.join(format!("control-{:x}", hash([&test.name])));
        let record = log.with_extension("reached");
        fs::write(&record, "")?;
        let began = Instant::now();
        let variable = (REACHED, &*record.to_string_lossy());
        let verdict = test.run(variable, TIME_ASSUMED, &log, || true)?;
        let time = began.elapsed();
        let numbers = fs::read_to_string(&record)?;
        fs::remove_file(&record)?;
        if verdict != Verdict::Survives {
            println!(
                "   left out: the control run {verdict}; see {}",
                log.display()
            );
            return Ok(None);
        }
        let reached = numbers.lines().map(str::parse).collect::<Result<_, _>>()?;
        Ok(Some(Passed {
            test,
            time,
            reached,
        }))
    }

    /// The tests that call a function which this mutant changes.
    pub(super) fn reaching(&self, mutant: u32) -> Vec<&Passed> {
        let all = self.passed.iter();
        all.filter(|test| test.reached.contains(&mutant)).collect()
    }

    pub(super) fn select(&self, is_wanted: impl Fn(&Test) -> bool) -> Vec<&Passed> {
        let all = self.passed.iter();
        all.filter(|passed| is_wanted(&passed.test)).collect()
    }

    /// The verdict of each trial, which is a mutant's number and its tests.
    pub(super) fn judge<'s>(
        &self,
        trials: impl IntoIterator<Item = (u32, Vec<&'s Passed>)>,
    ) -> Result<Vec<Verdict>> {
        let (mutants, tests): (Vec<u32>, Vec<Vec<&Passed>>) = trials.into_iter().unzip();
        let verdicts = Vec::from_iter(mutants.iter().map(|_| OnceLock::new()));
        let queues = tests.into_iter().map(|tests| Queue {
            tests: tests.into(),
            running: 0,
        });
        let queues = Mutex::new(Vec::from_iter(queues));
        let is_open = |trial: usize| verdicts[trial].get().is_none();
        // The workers spread over the trials, so that a mutant that hangs does not occupy them all.
        let next = || {
            let mut queues = queues.lock().expect("no worker panics");
            let (trial, queue) = queues
                .iter_mut()
                .enumerate()
                .filter(|(trial, queue)| is_open(*trial) && !queue.tests.is_empty())
                .min_by_key(|(_, queue)| queue.running)?;
            queue.running += 1;
            Some((trial, queue.tests.pop_front()?))
        };
        on_all_workers(|| {
            while let Some((trial, passed)) = next() {
                let verdict = self.judge_one(mutants[trial], passed, || is_open(trial))?;
                if verdict != Verdict::Survives {
                    verdicts[trial].get_or_init(|| verdict);
                }
                queues.lock().expect("no worker panics")[trial].running -= 1;
            }
            Ok(())
        })?;
        let verdicts = verdicts.into_iter().map(OnceLock::into_inner);
        Ok(verdicts.map(|it| it.unwrap_or(Verdict::Survives)).collect())
    }

    fn judge_one(
        &self,
        mutant: u32,
        passed: &Passed,
        is_needed: impl Fn() -> bool,
    ) -> Result<Verdict> {
        let Passed { test, time, .. } = passed;
        let log = self.logs.join(format!("{mutant}-{:x}", hash([&test.name])));
        let run = || test.run((SELECTOR, &mutant.to_string()), *time, &log, &is_needed);
        match run()? {
            Verdict::Survives => Ok(Verdict::Survives),
            Verdict::Fails(_) | Verdict::Hangs(_) => run(),
        }
    }
}

fn on_all_workers(work: impl Fn() -> Result<()> + Sync) -> Result<()> {
    thread::scope(|scope| {
        let workers = Vec::from_iter((0..WORKERS).map(|_| scope.spawn(&work)));
        let mut workers = workers.into_iter();
        workers.try_for_each(|worker| worker.join().expect("no worker panics"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::Scratch;

    /// The verdicts of mutants 1 and 2, with a test that reaches only mutant 1 and then runs `script`.
    fn verdicts(name: &str, script: &str) -> Vec<Verdict> {
        let scratch = Scratch::new(name).unwrap();
        let tests = [("passes", "true"), ("judges", script)].map(|(name, script)| {
            let mut command = Command::new("sh");
            let script = format!("echo 1 >> ${{{REACHED}:-/dev/null}}; M=${SELECTOR}; {script}");
            command.arg("-c").arg(script).current_dir(scratch.path());
            Test {
                name: name.into(),
                command,
            }
        });
        let suite = Suite::control(tests.into(), scratch.path()).unwrap();
        suite
            .judge([1, 2].map(|mutant| (mutant, suite.reaching(mutant))))
            .unwrap()
    }

    #[test]
    fn test_catches_only_the_mutants_that_it_reaches() {
        let expected = [Verdict::Fails("judges".into()), Verdict::Survives];
        assert_eq!(verdicts("reaching", r#"[ -z "$M" ]"#), expected);
    }

    #[test]
    fn test_that_fails_without_a_mutant_catches_nothing() {
        assert_eq!(verdicts("failing", "false")[0], Verdict::Survives);
    }

    #[test]
    fn test_that_fails_only_once_catches_nothing() {
        let script = r#"[ -z "$M" ] || ! mkdir failed-once"#;
        assert_eq!(verdicts("flaky", script)[0], Verdict::Survives);
    }

    #[test]
    fn limit_of_cpu_time_counts_as_a_hang() {
        let script = r#"[ -z "$M" ] || [ "$(ulimit -St)" = unlimited ] || kill -s XCPU $$"#;
        assert_eq!(
            verdicts("hanging", script)[0],
            Verdict::Hangs("judges".into())
        );
    }

    #[test]
    fn only_whole_names_select_a_test() {
        let test = Test {
            name: "all::rules::queue_is_fair".into(),
            command: Command::new("true"),
        };
        assert!(test.is_called("queue_is_fair") && test.is_called("rules::queue_is_fair"));
        assert!(!test.is_called("is_fair"));
    }
}
