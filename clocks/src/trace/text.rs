//! The text renderer, which prints one line per event.

use core::fmt::{self, Display, Write};

use super::escape::{CharWriter, len, truncate};
use super::{Event, History, Kind};

/// The width of the diagram, in columns.
const WIDTH: usize = 100;
/// The columns before the first lane, which hold the event's index.
const MARGIN: usize = 5;
/// The maximum distance between lanes, in columns.
const GAP_MAX: usize = 32;

pub(super) fn draw<W: Display, const N: usize>(
    history: &History<'_, W, N>,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let gap = (WIDTH - MARGIN)
        .checked_div(N)
        .map_or(0, |gap| gap.min(GAP_MAX));
    let mut line = Line::new(gap);
    for (lane, name) in history.names.iter().enumerate() {
        line.put(line.lane(lane), truncate(name, gap.saturating_sub(1)))?;
    }
    writeln!(f, "{line}")?;
    for (index, event) in history.events.iter().enumerate() {
        if event.process < N {
            let mut line = Line::new(gap);
            line.put(0, format_args!("{index:>width$}", width = MARGIN - 2))?;
            (0..N).try_for_each(|lane| line.put(line.lane(lane), '│'))?;
            line.event(history, index, event)?;
            writeln!(f, "{line}")?;
        }
    }
    Ok(())
}

/// A buffer for one line. Text that does not fit is cut off.
struct Line {
    chars: [char; WIDTH],
    gap: usize,
}

impl Line {
    const fn new(gap: usize) -> Self {
        Self {
            chars: [' '; WIDTH],
            gap,
        }
    }

    /// The column of a lane.
    const fn lane(&self, lane: usize) -> usize {
        MARGIN + lane * self.gap
    }

    fn put(&mut self, at: usize, text: impl Display) -> fmt::Result {
        let mut slots = self.chars.iter_mut().skip(at);
        let put = |ch| {
            if let Some(slot) = slots.next() {
                *slot = ch;
            }
            Ok(())
        };
        write!(CharWriter(put), "{text}")
    }

    fn event<W: Display, const N: usize>(
        &mut self,
        history: &History<'_, W, N>,
        index: usize,
        event: &Event<W, N>,
    ) -> fmt::Result {
        let at = self.lane(event.process);
        let is_lost = event.kind == Kind::Send && !history.arrives(index);
        // The column and the maximum width of the event's label.
        let mut label_span = (at + 2, self.gap.saturating_sub(3));
        if let Kind::Receive { from, .. } = event.kind
            && from < N
            && from != event.process
        {
            let source = fmt::from_fn(|f| match history.sent(index) {
                Some(sent) => write!(f, "{sent}"),
                None => f.write_char('?'),
            });
            self.arrow(self.lane(from), at, &source)?;
            if from > event.process {
                // The send event's number shares this gap only if the sender is in the next lane.
                let is_next = from == event.process + 1;
                let taken = 5 + if is_next { len(&source) } else { 0 };
                label_span = (at + 3, self.gap.saturating_sub(taken));
            }
        }
        self.put(at, if is_lost { '○' } else { '●' })?;
        let (at, len_max) = label_span;
        self.put(at - 1, format_args!(" {} ", truncate(&event.what, len_max)))
    }

    /// Draws an arrow between two columns, with the send event's number at its tail.
    fn arrow(&mut self, from: usize, to: usize, source: impl Display) -> fmt::Result {
        for at in from.min(to)..from.max(to) {
            if let Some(slot) = self.chars.get_mut(at) {
                *slot = if *slot == '│' { '┼' } else { '─' };
            }
        }
        if from < to {
            self.put(from, format_args!("├{source}"))?;
            self.put(to.saturating_sub(1), '►')
        } else {
            self.put(from.saturating_sub(len(&source)), format_args!("{source}┤"))?;
            self.put(to + 1, '◄')
        }
    }
}

impl Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trailing = self.chars.iter().rev().take_while(|ch| **ch == ' ');
        let len = WIDTH - trailing.count();
        self.chars
            .iter()
            .take(len)
            .try_for_each(|ch| f.write_char(*ch))
    }
}
