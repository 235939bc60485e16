//! Runs the demo as a user does.

use std::fs;
use std::process::{Command, Stdio};

use loopback::Process;
use tempfile::TempDir;

/// A run with its own temporary directory, and on Unix its own process group.
struct Demo {
    process: Process,
    temporary: TempDir,
}

struct Outcome {
    code: Option<i32>,
    output: String,
    errors: String,
}

impl Demo {
    fn start(arguments: &[&str]) -> Self {
        let temporary = TempDir::new().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_demo"));
        command.args(arguments).stderr(Stdio::piped());
        command.envs(["TMPDIR", "TMP"].map(|name| (name, temporary.path())));
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let process = Process::spawn_piped(&mut command).unwrap();
        Demo { process, temporary }
    }

    /// Waits until the nodes run and have files.
    fn await_first_fault(&self) {
        let mut lines = self.process.output.iter();
        let has_begun = lines.any(|line| line.contains("killing the leader"));
        assert!(has_begun, "{:?}", Vec::from_iter(&self.process.log));
        assert_eq!(fs::read_dir(&self.temporary).unwrap().count(), 1);
    }

    /// Waits for the end, and checks that no process or file is left.
    fn finish(mut self) -> Outcome {
        let code = self.process.wait().unwrap().code();
        #[cfg(unix)]
        assert_eq!(
            rustix::process::test_kill_process_group(self.pid()),
            Err(rustix::io::Errno::SRCH),
            "a node is still running"
        );
        assert_eq!(fs::read_dir(&self.temporary).unwrap().count(), 0);
        Outcome {
            code,
            output: Vec::from_iter(&self.process.output).join("\n"),
            errors: Vec::from_iter(&self.process.log).join("\n"),
        }
    }

    #[cfg(unix)]
    fn pid(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(&self.process)
    }
}

impl Outcome {
    /// For each node, the number of acknowledged writes that it has, and their total.
    fn counts(&self) -> [(u32, u32); 3] {
        [1, 2, 3].map(|id| {
            let (_, rest) = self.output.split_once(&format!("node {id} has ")).unwrap();
            let words: Vec<_> = rest.split(' ').collect();
            (words[0].parse().unwrap(), words[2].parse().unwrap())
        })
    }
}

#[test]
fn every_node_keeps_every_acknowledged_write() {
    let demo = Demo::start(&[]);
    demo.await_first_fault();
    let outcome = demo.finish();
    assert_eq!(
        outcome.code,
        Some(0),
        "{}\n{}",
        outcome.output,
        outcome.errors
    );
    assert_eq!(outcome.output.matches("wiping the disk").count(), 1);
    for (found, total) in outcome.counts() {
        assert!(total > 0 && found == total, "{}", outcome.output);
    }
}

#[test]
fn lost_writes_fail_the_demo() {
    let outcome = Demo::start(&["--wipe-all"]).finish();
    assert_eq!(outcome.errors, "error: acknowledged writes were lost");
    assert_eq!(outcome.code, Some(1));
    for (found, total) in outcome.counts() {
        assert!(found < total, "{}", outcome.output);
    }
}

#[test]
fn unknown_argument_prints_the_usage() {
    let outcome = Demo::start(&["--wipe"]).finish();
    assert_eq!(outcome.code, Some(1));
    assert!(outcome.errors.contains("Usage: demo [--wipe-all]"));
}

#[cfg(unix)]
mod signals {
    use rustix::process::{Signal, kill_process, kill_process_group};

    use super::Demo;

    /// A terminal sends the signal to the nodes too.
    #[test]
    fn ctrl_c_leaves_no_process_or_file() {
        let demo = Demo::start(&[]);
        demo.await_first_fault();
        kill_process_group(demo.pid(), Signal::INT).unwrap();
        assert_eq!(demo.finish().errors, "error: interrupted");
    }

    #[test]
    fn sigterm_leaves_no_process_or_file() {
        let demo = Demo::start(&[]);
        demo.await_first_fault();
        kill_process(demo.pid(), Signal::TERM).unwrap();
        assert_eq!(demo.finish().errors, "error: interrupted");
    }
}
