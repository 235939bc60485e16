//! The bounds of a model: the requests, timers and faults that the model checker explores.
//!
//! A *model* is a small cluster whose states are all visited ([`Small`](super::Small)). The bounds
//! keep their number manageable. `W` is the type of a client request, which the API calls a *wish*.

use serde::de::DeserializeOwned;

use crate::decision::Members;
use crate::host::Driver;
use crate::law::Fault;
use crate::search::explore::Caught;
use crate::story::Story;

/// When timers fire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timers {
    /// Never, so nothing is retransmitted.
    Never,
    /// At any moment after they were set, for protocols whose safety does not depend on clocks.
    AtAnyMoment,
    /// On time. Time advances from one timer to the next, on clocks that drift.
    InTime {
        /// How often time may advance to the next timer.
        moments: u8,
        /// The drift in ppm. Every combination of fast and slow clocks is explored. Use a round
        /// number, because a timer fires at the next moment when all clocks read whole
        /// microseconds.
        drift: i64,
    },
}

/// The bounds of a model, and its injected fault.
#[derive(Clone, Debug)]
pub struct Bounds<W> {
    /// The client requests for each node, in order. A request that has no effect is offered again
    /// later.
    pub wishes: Vec<Vec<W>>,
    /// When timers fire.
    pub timers: Timers,
    /// The maximum number of crashes.
    pub crashes: u8,
    /// The maximum number of writes that are reported as failed.
    pub failures: u8,
    /// When drivers do the pending work.
    pub driver: Driver,
    /// Drop packets that would have no effect now. This is sound only if they cannot matter later.
    pub is_reduced: bool,
    /// Symmetric nodes, which differ only in their id and get the same requests. All fingerprints
    /// must add node ids with [`Print::member`](crate::Print::member).
    pub alike: Members,
    /// The injected fault. A fault that affects links, clocks, or only some of the writes or
    /// packets works only in simulation.
    pub fault: Fault,
    /// The only invariant to enforce, if any.
    pub only: Option<&'static str>,
}

impl<W> Default for Bounds<W> {
    fn default() -> Self {
        Bounds {
            wishes: Vec::new(),
            timers: Timers::AtAnyMoment,
            crashes: 0,
            failures: 0,
            driver: Driver::Slow,
            is_reduced: false,
            alike: Members::default(),
            fault: Fault::None,
            only: None,
        }
    }
}

impl<W> Bounds<W> {
    /// The default bounds with [`Timers::InTime`].
    pub fn in_time(moments: u8, drift: i64) -> Self {
        Bounds {
            timers: Timers::InTime { moments, drift },
            ..Bounds::default()
        }
    }
}

impl Timers {
    /// Returns how often time may advance, and the drift in ppm. Both are zero unless this is
    /// `InTime`.
    pub(super) const fn in_time(self) -> (u8, i64) {
        match self {
            Timers::InTime { moments, drift } => (moments, drift),
            Timers::Never | Timers::AtAnyMoment => (0, 0),
        }
    }
}

impl<W: DeserializeOwned> Bounds<W> {
    /// Turns a violation into a trace that reproduces it in a [`World`](crate::World) with the same
    /// cluster.
    ///
    /// # Errors
    ///
    /// A request does not parse back from its serialised form.
    pub fn story(&self, caught: &Caught) -> Result<Story<W>, String> {
        let history: Story<W> = caught.history.join("\n").parse()?;
        Ok(Story {
            fault: self.fault.name().into(),
            expect: Some(caught.invariant.into()),
            is_timeless: !matches!(self.timers, Timers::InTime { .. }),
            driver: self.driver,
            lines: history.lines,
            ..Story::new(0)
        })
    }
}
