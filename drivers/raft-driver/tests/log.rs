//! The warnings of all nodes in this process, and logs for single nodes that can fail.

use std::io::{Result, Write};
use std::sync::{Arc, Condvar, Mutex, Once};

use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::common::wait_for;

static LOG: Mutex<String> = Mutex::new(String::new());

struct Log;

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        *LOG.lock().unwrap() += &String::from_utf8_lossy(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Records warnings from now on.
pub(crate) fn capture() {
    static ONCE: Once = Once::new();
    let log = tracing_subscriber::fmt().with_max_level(LevelFilter::WARN);
    ONCE.call_once(|| log.with_ansi(false).with_writer(|| Log).init());
}

/// Whether one line has all of these parts.
pub(crate) fn has_line(parts: &[&str]) -> bool {
    let has_parts = |line: &str| parts.iter().all(|part| line.contains(part));
    LOG.lock().unwrap().lines().any(has_parts)
}

#[track_caller]
pub(crate) fn wait_for_line(parts: &[&str]) {
    wait_for(|| has_line(parts).then_some(()));
}

/// What a write to an [`OwnLog`] does.
#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) enum Writes {
    #[default]
    Succeed,
    /// A line with this text blocks, as in a pipe that is full.
    BlockAt(&'static str),
    /// As in the default subscriber, when the reader of the log has ended.
    Panic,
}

#[derive(Default)]
struct Pipe {
    writes: Writes,
    /// All that was passed to it, also by writes that have not succeeded.
    text: String,
}

/// A log of all levels, for the nodes that are started or simulated [within](Self::within) it.
#[derive(Clone, Default)]
pub(crate) struct OwnLog(Arc<(Mutex<Pipe>, Condvar)>);

impl OwnLog {
    pub(crate) fn within<T>(&self, run: impl FnOnce() -> T) -> T {
        // With a single subscriber, `tracing` lets any thread that lacks one disable a call site.
        capture();
        let log = self.clone();
        let builder = tracing_subscriber::fmt().with_max_level(LevelFilter::DEBUG);
        let _guard = builder
            .with_ansi(false)
            .with_writer(move || log.clone())
            .finish()
            .set_default();
        run()
    }

    pub(crate) fn set(&self, writes: Writes) {
        self.0.0.lock().unwrap().writes = writes;
        self.0.1.notify_all();
    }

    /// Blocks lines with this text until the result is dropped, so that a test that fails can end.
    pub(crate) fn block_at(&self, text: &'static str) -> Blocked {
        self.set(Writes::BlockAt(text));
        Blocked(self.clone())
    }

    pub(crate) fn text(&self) -> String {
        self.0.0.lock().unwrap().text.clone()
    }
}

pub(crate) struct Blocked(OwnLog);

impl Drop for Blocked {
    fn drop(&mut self) {
        self.0.set(Writes::Succeed);
    }
}

impl Write for OwnLog {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        let mut pipe = self.0.0.lock().unwrap();
        let line = String::from_utf8_lossy(bytes);
        pipe.text += &line;
        let is_blocked =
            |pipe: &mut Pipe| matches!(pipe.writes, Writes::BlockAt(text) if line.contains(text));
        let writes = self.0.1.wait_while(pipe, is_blocked).unwrap().writes;
        assert!(writes != Writes::Panic, "planted in the log");
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}
