//! Resource limits for one run of a script.

use core::cell::Cell;
use core::fmt;
use core::time::Duration;
use std::time::Instant;

use rustix::time::{ClockId, clock_gettime};

/// The processor time of one run. The node does nothing else meanwhile, so this is well below an election timeout.
pub const TIME_MAX: Duration = Duration::from_millis(100);
/// The memory of one run, and the length of its reply.
pub const MEMORY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The bytes of all commands by which one run writes, besides the values of strings.
pub const WRITTEN_BYTES_MAX: usize = 1024 * 1024;

/// The processor time is read so often. Most runs end before the first time, which saves them a system call.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// How often a script may be called back from Rust while it is being called back. Each time takes much of the thread's stack.
const NESTED_MAX: usize = 16;

/// The bound that a script went beyond. It is the script's fault, and nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Excess {
    /// [`TIME_MAX`].
    Time,
    /// [`MEMORY_BYTES_MAX`].
    Memory,
    /// [`WRITTEN_BYTES_MAX`].
    Writes,
    /// The [budget](crate::base::budget) of its commands.
    Work,
}

impl fmt::Display for Excess {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = match self {
            Self::Time => format!("ran for more than {} ms", TIME_MAX.as_millis()),
            Self::Memory => format!("needs more than {MEMORY_BYTES_MAX} bytes of memory"),
            Self::Work => "needs more than 64 MiB of replies or as much work".into(),
            Self::Writes => format!("writes more than {WRITTEN_BYTES_MAX} bytes"),
        };
        write!(formatter, "ERR the script {bound}, and changed nothing")
    }
}

impl core::error::Error for Excess {}

/// Enforces the limits on the current run.
#[derive(Debug)]
pub(super) struct Bounds {
    looked: Cell<Instant>,
    /// The processor time of this thread at the first look.
    start: Cell<Option<Duration>>,
    excess: Cell<Option<Excess>>,
    nested: Cell<usize>,
}

impl Default for Bounds {
    fn default() -> Self {
        Self::new()
    }
}

impl Bounds {
    pub(super) fn new() -> Self {
        Self {
            looked: Cell::new(Instant::now()),
            start: Cell::default(),
            excess: Cell::default(),
            nested: Cell::default(),
        }
    }

    /// A run begins.
    pub(super) fn begin(&self) {
        self.looked.set(Instant::now());
        self.start.set(None);
        self.excess.set(None);
    }

    /// The bound that the run went beyond, if any.
    pub(super) fn excess(&self) -> Option<Excess> {
        self.excess.get()
    }

    /// Ends the run: from now on each check fails.
    pub(super) fn exceed(&self, excess: Excess) -> mlua::Error {
        self.excess.set(self.excess().or(Some(excess)));
        mlua::Error::runtime(excess)
    }

    /// Fails if the run has to end. A busy machine ends none, as only processor time counts.
    pub(super) fn check(&self) -> mlua::Result<()> {
        if let Some(excess) = self.excess() {
            return Err(self.exceed(excess));
        }
        let now = Instant::now();
        if now.saturating_duration_since(self.looked.get()) < LOOK_INTERVAL {
            return Ok(());
        }
        self.looked.set(now);
        let used = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        let start = self.start.get().unwrap_or(used);
        self.start.set(Some(start));
        match used.saturating_sub(start) > TIME_MAX {
            true => Err(self.exceed(Excess::Time)),
            false => Ok(()),
        }
    }

    /// Does not count the time of a deletion, which has to pass at any size. The budget of the run
    /// limits how many long ones there are.
    pub(super) fn excuse(&self, delete: impl FnOnce()) {
        let began = Instant::now();
        delete();
        if let Some(took) = Some(began.elapsed()).filter(|took| *took > LOOK_INTERVAL) {
            self.start.update(|start| start.map(|start| start + took));
        }
    }

    /// The same as [`check`](Self::check) for the items of a long list, now and then.
    pub(super) fn check_at(&self, index: usize) -> mlua::Result<()> {
        match index % 64 {
            0 => self.check(),
            _ => Ok(()),
        }
    }

    /// Lets `work` call the script back, unless that nests too deep.
    pub(super) fn nest(&self, work: impl FnOnce() -> mlua::Result<()>) -> mlua::Result<()> {
        if self.nested.get() == NESTED_MAX {
            return Err(mlua::Error::runtime("C stack overflow"));
        }
        self.nested.update(|nested| nested + 1);
        let done = work();
        self.nested.update(|nested| nested - 1);
        done
    }

    /// Fails if `len` bytes are too many to allocate outside Lua's memory.
    pub(super) fn fit(&self, len: usize) -> mlua::Result<()> {
        match len > MEMORY_BYTES_MAX {
            true => Err(self.exceed(Excess::Memory)),
            false => Ok(()),
        }
    }
}
