//! Real processes on loopback, killed with `SIGKILL` while their commands are in flight.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_leaderless");
/// Only guards against a hang.
const HANG: Duration = Duration::from_secs(120);

struct Cluster {
    root: TempDir,
    members: String,
}

impl Cluster {
    fn new() -> Self {
        let addresses = [(); 3].map(|()| loopback::free_address().unwrap().to_string());
        let (root, members) = (tempfile::tempdir().unwrap(), addresses.join(","));
        let cluster = Self { root, members };
        assert!(cluster.init());
        cluster
    }

    fn init(&self) -> bool {
        let mut command = Command::new(PROGRAM);
        command.arg("init").arg(self.root.path().join("data"));
        command.output().unwrap().status.success()
    }

    fn directory(&self, index: usize) -> PathBuf {
        self.root.path().join(format!("data/{index}"))
    }

    fn start(&self, index: usize) -> Process {
        let mut command = Command::new(PROGRAM);
        command.args(["run", "--members", &self.members]);
        command.arg(self.directory(index));
        Process(loopback::Process::spawn_piped(command.stderr(Stdio::piped())).unwrap())
    }
}

struct Process(loopback::Process);

impl Process {
    fn answer(&self) -> String {
        let answer = self.0.line(HANG);
        answer
            .unwrap_or_else(|error| panic!("{error}: {:?}", Vec::from_iter(self.0.log.try_iter())))
    }

    fn ask(&mut self, line: &str) -> String {
        self.0.tell(line).unwrap();
        self.answer()
    }

    fn get(&mut self, counter: char) -> u64 {
        loop {
            if let Some(value) = value(&self.ask(&format!("get {counter}"))) {
                return value;
            }
        }
    }

    /// Waits until it fails without an answer, and returns its log.
    fn failure(mut self) -> String {
        let ended = self.0.line(HANG);
        assert_eq!(ended, Err(std::sync::mpsc::RecvTimeoutError::Disconnected));
        self.0.expect_failure()
    }
}

/// `None` if the outcome is unknown.
fn value(answer: &str) -> Option<u64> {
    (!answer.starts_with("unknown")).then(|| answer.parse().expect(answer))
}

/// Member `i` adds `1 << 21 * i`, so a value shows how many commands of each member it contains.
fn counts(value: u64) -> [u64; 3] {
    [0, 1, 2].map(|index| value >> (21 * index) & 0x1f_ffff)
}

/// What the clients were told.
#[derive(Default)]
struct History {
    values: BTreeSet<u64>,
    acknowledged: [u64; 3],
    /// Commands that may have been executed: in flight at a kill, or with an unknown outcome.
    doubtful: [u64; 3],
}

impl History {
    fn note(&mut self, index: usize, answer: &str) {
        match value(answer) {
            Some(value) => {
                assert!(self.values.insert(value), "{value:x} was returned twice");
                self.acknowledged[index] += 1;
            }
            None => self.doubtful[index] += 1,
        }
    }

    fn await_acknowledgements(&mut self, index: usize, process: &Process, count: u64) {
        let goal = self.acknowledged[index] + count;
        while self.acknowledged[index] < goal {
            self.note(index, &process.answer());
        }
    }

    fn kill(&mut self, index: usize, process: &mut Process) {
        process.0.crash();
        for answer in &process.0.output {
            self.note(index, &answer);
        }
        self.doubtful[index] += 1;
    }

    /// All values lie on one sequence that ends in `last`, which has each command at most once.
    fn check(&self, last: u64) {
        let mut before = [0; 3];
        for after in self.values.iter().copied().chain([last]).map(counts) {
            let is_kept = before.iter().zip(&after).all(|(old, new)| old <= new);
            assert!(is_kept, "{after:?} lacks a command of {before:?}");
            before = after;
        }
        for (index, count) in counts(last).into_iter().enumerate() {
            let (least, doubtful) = (self.acknowledged[index], self.doubtful[index]);
            let is_within = (least..=least + doubtful).contains(&count);
            assert!(is_within, "member {index}: {count} of {least} + {doubtful}");
        }
    }
}

#[test]
fn no_acknowledged_command_is_lost_when_any_member_or_all_are_killed() {
    let (cluster, mut history) = (Cluster::new(), History::default());
    // All commands conflict, and they keep coming until the process is killed.
    let start_busy = |index: usize| {
        let mut process = cluster.start(index);
        let mut input = process.0.stdin.take().unwrap();
        let line = format!("add a {}\n", 1_u64 << (21 * index));
        std::thread::spawn(move || while input.write_all(line.as_bytes()).is_ok() {});
        process
    };
    for victim in 0..3 {
        let mut processes = [0, 1, 2].map(start_busy);
        for (index, process) in processes.iter().enumerate() {
            history.await_acknowledgements(index, process, 10);
        }
        history.kill(victim, &mut processes[victim]);
        for index in (0..3).filter(|index| *index != victim) {
            for answer in processes[index].0.output.try_iter() {
                history.note(index, &answer);
            }
            // More than a window, so that the victim needs a snapshot.
            history.await_acknowledgements(index, &processes[index], 20);
        }
        processes[victim] = start_busy(victim);
        history.await_acknowledgements(victim, &processes[victim], 10);
        processes.iter_mut().for_each(|it| it.0.kill().unwrap());
        for (index, process) in processes.iter_mut().enumerate() {
            history.kill(index, process);
        }
    }
    // Any two members have all that was acknowledged.
    for pair in [[0, 1], [1, 2], [2, 0]] {
        for process in &mut pair.map(|index| cluster.start(index)) {
            let last = process.get('a');
            history.check(last);
            history.values.insert(last);
        }
    }
}

#[test]
fn a_member_that_has_lost_data_stops_and_the_others_go_on() {
    let cluster = Cluster::new();
    let (directory, copy) = (cluster.directory(2), cluster.root.path().join("copy"));
    loopback::copy_directory(&directory, &copy).unwrap();
    let [mut first, mut third] = [0, 2].map(|index| cluster.start(index));
    assert_eq!(third.ask("add b 7"), "7");
    drop(third);

    for entry in fs::read_dir(&directory).unwrap().map(Result::unwrap) {
        if entry.file_name() != "identity" {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    for _ in 0..2 {
        assert!(cluster.start(2).failure().contains("journal is missing"));
    }
    fs::remove_dir_all(&directory).unwrap();
    assert!(cluster.start(2).failure().contains("no member is here"));
    assert!(!cluster.init(), "an existing cluster was overwritten");
    fs::rename(copy, directory).unwrap();
    assert!(cluster.start(2).failure().contains("older copy"));

    let mut second = cluster.start(1);
    assert_eq!([second.get('b'), first.get('b')], [7, 7]);
}

#[test]
fn a_bad_line_gets_an_error_and_changes_nothing() {
    let cluster = Cluster::new();
    let [mut first, _second] = [0, 1].map(|index| cluster.start(index));
    assert_eq!(first.ask("add h 2\r"), "2");
    let overflow = format!("add h {}", u64::MAX);
    for line in ["", "add h", "add i 1", "add h -1", "get é", &overflow] {
        assert!(first.ask(line).starts_with("error: "), "{line}");
    }
    assert_eq!([first.get('h'), first.get('a')], [2, 0]);
}
