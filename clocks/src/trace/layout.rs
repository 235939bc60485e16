//! The layout of an SVG diagram, in pixels. It keeps labels off arrows where possible.

use core::fmt::Display;

use super::escape::len;
use super::{History, Kind};

/// The vertical distance between events.
pub(super) const ROW: i64 = 34;
/// The top margin, which holds the legend and the process names.
pub(super) const TOP: i64 = 70;
/// The left margin.
pub(super) const SIDE: i64 = 44;
/// The minimum width, which the legend needs.
const WIDTH_MIN: i64 = 900;
/// The width of a character, overestimated for common fonts.
pub(super) const CHAR_WIDTH: i64 = 7;
/// The maximum length of a label, in characters.
const LABEL_LEN_MAX: usize = 24;

/// The arrow of a message.
pub(super) struct Arrow {
    /// The send event, or `None` if either end of the message is missing.
    pub(super) cause: Option<usize>,
    pub(super) from: (i64, i64),
    pub(super) to: (i64, i64),
}

impl Arrow {
    /// The height of the part of the arrow that crosses a label of `chars` characters at
    /// `(x, y)`.
    fn covers(&self, (x, y): (i64, i64), chars: i64) -> i64 {
        let ((from_x, from_y), (to_x, to_y)) = (self.from, self.to);
        let (top, bottom) = ((y - 11).max(from_y), (y + 3).min(to_y));
        let at = |y: i64| {
            let part = (to_x - from_x) * (y - from_y);
            from_x + part.checked_div(to_y - from_y).unwrap_or(0)
        };
        let (left, right) = (at(top).min(at(bottom)), at(top).max(at(bottom)));
        let is_hit = top < bottom && left < x + chars * CHAR_WIDTH && right > x;
        if is_hit { bottom - top } else { 0 }
    }
}

/// The dimensions of a diagram.
pub(super) struct Layout {
    /// The maximum length of a label in this diagram, in characters.
    pub(super) chars: usize,
    /// The distance between lanes.
    pub(super) gap: i64,
    pub(super) width: i64,
    pub(super) height: i64,
}

impl Layout {
    pub(super) fn of<W: Display, const N: usize>(history: &History<'_, W, N>) -> Self {
        let labels = history.events.iter().map(|event| len(&event.what));
        let chars = labels.chain(history.names.iter().map(len)).max();
        let chars = chars.unwrap_or(0).min(LABEL_LEN_MAX);
        let lanes = steps(N, 1).max(1);
        let gap = (steps(chars, CHAR_WIDTH) + 34).max((WIDTH_MIN - SIDE - 10) / lanes);
        Self {
            chars,
            gap,
            width: SIDE + lanes * gap + 10,
            height: TOP + steps(history.events.len(), ROW) + 20,
        }
    }

    pub(super) fn x(&self, lane: usize) -> i64 {
        SIDE + 14 + steps(lane, self.gap)
    }

    pub(super) fn y(&self, index: usize) -> i64 {
        TOP + ROW / 2 + steps(index, ROW)
    }

    /// The arrow of a receive event, or of a send event whose message is never received.
    pub(super) fn arrow<W, const N: usize>(
        &self,
        history: &History<'_, W, N>,
        index: usize,
    ) -> Option<Arrow> {
        let event = history
            .events
            .get(index)
            .filter(|event| event.process < N)?;
        let (x, y) = (self.x(event.process), self.y(index));
        let (cause, from, to) = match event.kind {
            Kind::Receive { from, .. } if from < N => match history.sent(index) {
                Some(sent) => (Some(sent), (self.x(from), self.y(sent)), (x, y)),
                None => (None, (x + (self.x(from) - x).signum() * 40, y - 12), (x, y)),
            },
            Kind::Send if !history.arrives(index) => (None, (x, y), (x + 34, y + 16)),
            Kind::Receive { .. } | Kind::Send | Kind::Local => return None,
        };
        // Shorten the arrow so that it ends at the edge of the event's mark.
        let (right, down) = (to.0 - from.0, to.1 - from.1);
        let len = (right * right + down * down).checked_isqrt().unwrap_or(0);
        let end = |to: i64, way: i64| to - (way * 7).checked_div(len).unwrap_or(0);
        Some(Arrow {
            cause,
            from,
            to: (end(to.0, right), end(to.1, down)),
        })
    }

    /// The position of an event's label: beside the event, or slightly higher or lower to avoid
    /// arrows.
    pub(super) fn label<W, const N: usize>(
        &self,
        history: &History<'_, W, N>,
        index: usize,
        chars: usize,
    ) -> (i64, i64) {
        let event = history.events.get(index);
        let (x, y) = (
            self.x(event.map_or(0, |event| event.process)) + 12,
            self.y(index),
        );
        let mut best = [(0, y + 4), (0, y - 5), (0, y + 15)];
        // The arrows of earlier events end above this label.
        let near = index.saturating_sub(1)..history.events.len();
        for arrow in near.filter_map(|index| self.arrow(history, index)) {
            for (covered, y) in &mut best {
                *covered += arrow.covers((x, *y), steps(chars, 1));
            }
        }
        let best = best.into_iter().min_by_key(|(covered, _)| *covered);
        (x, best.map_or(y, |(_, y)| y))
    }
}

/// `count * step`, with `count` capped at a million so that coordinates cannot overflow.
fn steps(count: usize, step: i64) -> i64 {
    i64::try_from(count.min(1_000_000)).map_or(0, |count| count * step)
}
