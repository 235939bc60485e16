//! A state machine that records its commands, and that a test can block and break.

use std::io::{self, ErrorKind, Write};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime};

use raft_driver::server::{Context, Frozen, SnapshotReader, StateMachine};
use serde::{Deserialize, Serialize};

use super::cluster::wait_for;

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    Push(u64),
    /// Lengthens the log, and leaves the state as it is.
    Pad(String),
    /// Sets the size of the padding in snapshots.
    Resize(usize),
}

/// A number, its log position, and the context of its command.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) number: u64,
    pub(super) position: usize,
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) time: SystemTime,
    pub(super) elapsed: Duration,
}

/// The callbacks of a state machine.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Hook {
    Apply,
    Freeze,
    Write,
    Restore,
    Sync,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Fault {
    Block,
    Panic,
    Fail(ErrorKind),
    /// A snapshot is written without an error, and cannot be read.
    Garble,
}

/// The test's connection to one state machine.
#[derive(Default)]
pub(super) struct Probe {
    fault: Mutex<Option<(Hook, Fault)>>,
    calls: Mutex<[usize; 5]>,
    /// The name of the thread that is blocked.
    blocked: Mutex<Option<String>>,
}

impl Probe {
    pub(super) fn set(&self, hook: Hook, fault: Fault) {
        *self.fault.lock().unwrap() = Some((hook, fault));
    }

    pub(super) fn clear(&self) {
        *self.fault.lock().unwrap() = None;
    }

    pub(super) fn calls(&self, hook: Hook) -> usize {
        self.calls.lock().unwrap()[hook as usize]
    }

    /// Waits until a thread is blocked, and returns its name.
    #[track_caller]
    pub(super) fn blocked_thread(&self) -> String {
        wait_for(|| self.blocked.lock().unwrap().clone())
    }

    fn fault(&self, hook: Hook) -> Option<Fault> {
        let fault = *self.fault.lock().unwrap();
        fault.filter(|it| it.0 == hook).map(|it| it.1)
    }

    pub(super) fn pass(&self, hook: Hook) -> io::Result<()> {
        self.calls.lock().unwrap()[hook as usize] += 1;
        if self.fault(hook) == Some(Fault::Block) {
            *self.blocked.lock().unwrap() = thread::current().name().map(String::from);
            wait_for(|| (self.fault(hook) != Some(Fault::Block)).then_some(()));
            *self.blocked.lock().unwrap() = None;
        }
        match self.fault(hook) {
            Some(Fault::Panic) => panic!("planted in {hook:?}"),
            Some(Fault::Fail(kind)) => Err(io::Error::new(kind, format!("planted in {hook:?}"))),
            Some(Fault::Block | Fault::Garble) | None => Ok(()),
        }
    }
}

/// What a cluster of these tests can run.
pub(super) trait Subject: StateMachine<Command = Command, Answer = Line> {
    /// The state at the start of a node. `path` is a file that it may keep for itself.
    fn open(path: &std::path::Path, probe: Arc<Probe>) -> Self;

    fn lines(&self) -> Vec<Line>;
}

/// Applies a command to a list of lines.
pub(super) fn record(lines: &mut Vec<Line>, command: &Command, context: &Context) -> Line {
    let mut line = Line {
        number: 0,
        position: lines.len(),
        index: context.index,
        term: context.term,
        time: context.time,
        elapsed: context.elapsed,
    };
    if let Command::Push(number) = command {
        line.number = *number;
        lines.push(line);
    }
    line
}

#[derive(Clone, Default)]
pub(super) struct Ledger {
    lines: Vec<Line>,
    padding_bytes: usize,
    probe: Arc<Probe>,
}

impl Subject for Ledger {
    fn open(_: &std::path::Path, probe: Arc<Probe>) -> Self {
        Ledger {
            probe,
            ..Self::default()
        }
    }

    fn lines(&self) -> Vec<Line> {
        self.lines.clone()
    }
}

impl StateMachine for Ledger {
    type Command = Command;
    type Answer = Line;
    type Snapshot = Ledger;

    fn apply(&mut self, command: Command, context: &Context) -> Line {
        (self.probe.pass(Hook::Apply)).unwrap_or_else(|error| context.fail(error));
        if let Command::Resize(bytes) = command {
            self.padding_bytes = bytes;
        }
        record(&mut self.lines, &command, context)
    }

    fn freeze(&self) -> Ledger {
        self.probe.pass(Hook::Freeze).unwrap();
        self.clone()
    }

    fn restore(&mut self, snapshot: Ledger) -> io::Result<()> {
        self.probe.pass(Hook::Restore)?;
        (self.lines, self.padding_bytes) = (snapshot.lines, snapshot.padding_bytes);
        Ok(())
    }
}

impl Frozen for Ledger {
    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        self.probe.pass(Hook::Write)?;
        if self.probe.fault(Hook::Write) == Some(Fault::Garble) {
            return "no ledger".to_owned().write(out);
        }
        (self.lines, "x".repeat(self.padding_bytes)).write(out)
    }

    fn read(mut snapshot: SnapshotReader) -> io::Result<Self> {
        let (lines, padding): (_, String) = snapshot.value()?;
        Ok(Ledger {
            lines,
            padding_bytes: padding.len(),
            probe: Arc::default(),
        })
    }
}
