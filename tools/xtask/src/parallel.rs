//! Runs three steps at a time, because many steps wait or use only one CPU.
//!
//! Each step is a process whose output is printed when it ends, so outputs never interleave. The
//! first lane runs the tests with deadlines, and the other lanes have successively lower priorities.
//! Steps that share a target folder build one at a time, because cargo locks it. A lane with no
//! steps left takes steps from another.

use std::collections::VecDeque;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::steps::Step;
use crate::tools::{self, Context, Scratch};

/// Marks a child process that runs one step: it ends with a [`Report`] line and prints no summary.
pub(crate) const ONE_OF_SEVERAL: &str = "--one-of-several";

/// The steps of the other lanes, in order, with each lane's `nice` level.
///
/// These only compute, so they fill the time in which the tests of the first lane wait. `bare-metal`
/// is the last of all, because its many small programs keep every processor busy.
const APART: [(&str, &[&str]); 2] = [
    (
        "10",
        &[
            "clippy",
            "doc",
            "usable",
            "compat",
            "mutation",
            "simulate",
            "simulate-long",
            "proof",
            "c-api",
            "boards",
        ],
    ),
    (
        "15",
        &[
            "corpora",
            "fuzz",
            "package",
            "big-endian",
            "loom",
            "templates",
            "compat-long",
            "portability",
            "bare-metal",
        ],
    ),
];
const LANES: usize = 1 + APART.len();

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Passed,
    Failed,
    Skipped,
}

impl Outcome {
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "FAILED",
            Self::Skipped => "SKIPPED",
        }
    }
}

/// What became of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Report {
    pub(crate) word: &'static str,
    pub(crate) took: Duration,
    /// The total CPU time.
    pub(crate) worked: Duration,
    pub(crate) outcome: Outcome,
}

/// The line with which a step's process reports to its parent.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.outcome.word(), self.worked.as_millis())
    }
}

/// Runs the steps, and reports in the order in which they are given.
pub(crate) fn run(context: &Context, steps: &[&'static Step]) -> Result<Vec<Report>> {
    let waiting = Mutex::new(lanes(steps));
    let next = |lane: usize| {
        let mut waiting = waiting.lock().ok()?;
        let mut lanes = [lane].into_iter().chain(0..LANES);
        lanes.find_map(|lane| waiting[lane].pop_front())
    };
    let scratch = Scratch::new("lanes")?;
    let program = copy_of(&tools::this_program()?, &scratch)?;
    let work = |lane| {
        let steps = std::iter::from_fn(|| next(lane));
        let ends = steps.map(|step| run_apart(context, step, &mut command(&program, step)));
        ends.collect::<Vec<_>>()
    };
    let mut ends: Vec<_> = std::thread::scope(|scope| {
        let lanes: [_; LANES] = std::array::from_fn(|lane| scope.spawn(move || work(lane)));
        let ended = lanes.map(|lane| lane.join().expect("a lane only starts and waits"));
        ended.into_iter().flatten().collect()
    });
    let place = |report: &Report| steps.iter().position(|step| step.word == report.word);
    ends.sort_by_key(|(report, _)| place(report));
    // A host may show only the end of a long log.
    for (report, output) in &ends {
        if report.outcome == Outcome::Failed {
            println!("\n-- {} failed\n{}", report.word, excerpt(output));
        }
    }
    Ok(ends.into_iter().map(|(report, _)| report).collect())
}

/// The last panics of a step, each with its message, and then its last lines. A step of several
/// test programs goes on after one has failed, so its end alone may not show the cause.
fn excerpt(output: &str) -> String {
    const PANICS_MAX: usize = 10;
    const LAST_LINES: usize = 25;
    let lines: Vec<_> = output.lines().collect();
    let (earlier, last) = lines.split_at(lines.len().saturating_sub(LAST_LINES));
    let is_panic = |pair: &&[&str]| pair[0].contains(" panicked at ");
    let mut parts: Vec<_> = earlier.windows(2).filter(is_panic).collect();
    parts.drain(..parts.len().saturating_sub(PANICS_MAX));
    parts.push(last);
    parts.concat().join("\n")
}

/// Steps run from a copy of this program, because one of them rebuilds it while others still start
/// it or lock its file.
fn copy_of(program: &Path, scratch: &Scratch) -> Result<PathBuf> {
    let copy = scratch.path().join("xtask");
    std::fs::copy(program, &copy)?;
    Ok(copy)
}

/// The lane of a step and its place there; the first lane keeps the order that it is given.
fn place(step: &Step) -> (usize, usize) {
    let mut apart = (1..).zip(APART);
    let found = apart.find_map(|(lane, (_, words))| {
        Some((lane, words.iter().position(|word| *word == step.word)?))
    });
    found.unwrap_or_default()
}

fn lanes(steps: &[&'static Step]) -> [VecDeque<&'static Step>; LANES] {
    let mut steps = steps.to_vec();
    steps.sort_by_key(|step| place(step));
    let mut lanes: [VecDeque<_>; LANES] = Default::default();
    for step in steps {
        lanes[place(step).0].push_back(step);
    }
    lanes
}

/// The command that runs this program at the priority of the step's own lane.
fn command(program: &Path, step: &Step) -> Command {
    match place(step).0.checked_sub(1) {
        Some(apart) if tools::found("nice") => {
            let mut nice = Command::new("nice");
            nice.args(["-n", APART[apart].0]).arg(program);
            nice
        }
        _ => Command::new(program),
    }
}

/// Runs a step as a process of its own, which `command` begins. Prints and returns its output.
fn run_apart(context: &Context, step: &'static Step, command: &mut Command) -> (Report, String) {
    println!("-- {} begins", step.word);
    let start = Instant::now();
    command.args([step.word, ONE_OF_SEVERAL]);
    if context.verbose {
        command.arg("--verbose");
    }
    let output = tools::capture(command);
    let output = output.map_or_else(|error| format!("{error:#}"), |(_, output)| output);
    let (output, (outcome, worked)) = ended(&output);
    println!("{output}");
    let report = Report {
        word: step.word,
        took: start.elapsed(),
        worked,
        outcome,
    };
    (report, output.into())
}

/// Splits a step's output from its report line. A process without that line has failed.
fn ended(output: &str) -> (&str, (Outcome, Duration)) {
    let text = output.trim_end();
    let (before, last) = text.rsplit_once('\n').unwrap_or(("", text));
    let read = || {
        let (word, worked) = last.split_once(' ')?;
        let all = [Outcome::Passed, Outcome::Failed, Outcome::Skipped];
        let outcome = all.into_iter().find(|outcome| outcome.word() == word)?;
        Some((outcome, Duration::from_millis(worked.parse().ok()?)))
    };
    match read() {
        Some(report) => (before, report),
        None => (text, (Outcome::Failed, Duration::ZERO)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::STEPS;

    #[test]
    fn every_step_is_in_one_queue() {
        let steps: Vec<_> = STEPS.iter().collect();
        let words = |lane: VecDeque<&Step>| lane.iter().map(|step| step.word).collect::<Vec<_>>();
        let [first, apart @ ..] = lanes(&steps).map(words);
        assert_eq!(apart, APART.map(|(_, words)| words));
        assert_eq!(first.len() + apart.concat().len(), steps.len());
        assert!(first.starts_with(&["fmt", "style", "unit", "integration"]));
    }

    #[test]
    fn copy_of_a_program_outlives_a_rebuild() {
        let scratch = Scratch::new("built-anew").unwrap();
        let program = scratch.script("built", "the first").unwrap();
        let copy = copy_of(&program, &scratch).unwrap();
        let mode = |path| std::fs::metadata(path).unwrap().permissions();
        assert_eq!(mode(&copy), mode(&program));
        std::fs::remove_file(&program).unwrap();
        assert_eq!(std::fs::read_to_string(&copy).unwrap(), "the first");
    }

    #[test]
    fn last_line_of_a_gate_says_what_became_of_it() {
        let report = Report {
            word: "fmt",
            took: Duration::ZERO,
            worked: Duration::from_millis(1250),
            outcome: Outcome::Skipped,
        };
        let output = format!("== fmt\n   why\n{report}\n");
        let expected = (Outcome::Skipped, Duration::from_millis(1250));
        assert_eq!(ended(&output), ("== fmt\n   why", expected));
    }

    #[test]
    fn excerpt_has_a_panic_that_many_lines_follow() {
        let panic = "thread 'a' panicked at a.rs:1:1:\nthe cause\n";
        let output = format!("noise\n{panic}{}the end", "ok\n".repeat(100));
        let expected = format!("{panic}{}the end", "ok\n".repeat(24));
        assert_eq!(excerpt(&output), expected);
    }

    #[test]
    fn gate_that_ended_without_its_line_has_failed() {
        let (text, (outcome, _)) = ended("== unit\nthread 'main' panicked");
        assert_eq!(
            (text, outcome),
            ("== unit\nthread 'main' panicked", Outcome::Failed)
        );
        assert_eq!(ended("").1.0, Outcome::Failed);
    }
}
