//! An operator that counts events in tumbling windows, and a job that runs it through crashes.
//! Times are in microseconds.

use std::collections::BTreeMap;

pub(super) const WINDOW: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    pub(super) happened: u64,
    pub(super) arrived: u64,
}

/// The result of a window.
pub(super) struct Count {
    pub(super) window: u64,
    pub(super) events: u64,
    /// When the watermark closed the window; `None` if the end of the stream did.
    pub(super) closed: Option<u64>,
}

#[derive(Clone, Default)]
struct Operator {
    /// The operator assumes that no event older than this is still to come.
    watermark: u64,
    open: BTreeMap<u64, u64>,
}

impl Operator {
    fn handle(&mut self, event: Event, lag: u64, output: &mut Vec<Count>) {
        let window = event.happened / WINDOW;
        if window >= self.watermark / WINDOW {
            *self.open.entry(window).or_default() += 1;
        }
        self.watermark = self.watermark.max(event.happened.saturating_sub(lag));
        self.close_before(self.watermark / WINDOW, Some(event.arrived), output);
    }

    fn close_before(&mut self, end: u64, closed: Option<u64>, output: &mut Vec<Count>) {
        while let Some(first) = self.open.first_entry().filter(|it| *it.key() < end) {
            let (window, events) = first.remove_entry();
            output.push(Count {
                window,
                events,
                closed,
            });
        }
    }
}

/// What a job does after a crash.
#[derive(Clone, Copy, Debug)]
pub(super) enum Recovery {
    /// It goes on at the same offset, without its state.
    Resume,
    /// It restores state and offset from a checkpoint, which it takes at this interval.
    Replay(u64),
}

/// Processes the log, with one crash at each of these ascending offsets. Returns all that the job
/// has emitted, and the number of events that it has read again.
pub(super) fn run(
    log: &[Event],
    lag: u64,
    crashes: &[usize],
    recovery: Recovery,
) -> (Vec<Count>, usize) {
    let (mut operator, mut offset) = (Operator::default(), 0);
    let mut checkpoint = (operator.clone(), offset);
    let (mut crashes, mut output, mut replayed) = (crashes.iter().peekable(), Vec::new(), 0);
    while let Some(&event) = log.get(offset) {
        if let Recovery::Replay(interval) = recovery
            && event.arrived - log[checkpoint.1].arrived >= interval
        {
            checkpoint = (operator.clone(), offset);
        }
        match crashes.next_if_eq(&&offset).map(|_| recovery) {
            Some(Recovery::Resume) => operator = Operator::default(),
            Some(Recovery::Replay(_)) => {
                replayed += offset - checkpoint.1;
                (operator, offset) = checkpoint.clone();
            }
            None => {
                operator.handle(event, lag, &mut output);
                offset += 1;
            }
        }
    }
    operator.close_before(u64::MAX, None, &mut output);
    (output, replayed)
}
