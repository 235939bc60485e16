//! The layout of an SVG space-time diagram, in pixels. Each process has a vertical line, its
//! *lane*, and each event has a row. Labels are kept off arrows where possible.
//!
//! The renderer in `svg` takes its positions from a [`Layout`]. A point is `(x, y)` from the top
//! left corner, and time runs down. An event is identified by its index in the [`History`], which
//! is also its row, and its *mark* is the dot on its lane. The small literal numbers are paddings
//! and offsets in pixels.

use core::fmt::Display;

use super::escape::char_count;
use super::{History, Kind};

/// The vertical distance between events.
pub(super) const ROW_HEIGHT: i64 = 34;
/// The top margin, which holds the legend and the process names.
pub(super) const TOP_MARGIN: i64 = 70;
/// The left margin, which holds the time axis.
pub(super) const LEFT_MARGIN: i64 = 44;
/// The minimum width, which the legend needs.
const WIDTH_MIN: i64 = 900;
/// The width of a character, overestimated for common fonts.
pub(super) const CHAR_WIDTH: i64 = 7;
/// The maximum length of a label, in characters.
const LABEL_LEN_MAX: usize = 24;

/// The arrow of a message.
pub(super) struct Arrow {
    /// The index of the send event, or `None` if either end of the message is missing.
    pub(super) send_event: Option<usize>,
    /// The position of the arrow's tail.
    pub(super) from: (i64, i64),
    /// The position of the arrow's head.
    pub(super) to: (i64, i64),
}

impl Arrow {
    /// The height of the part of the arrow that crosses a label of `label_len` characters at
    /// `(x, y)`.
    fn overlap(&self, (x, y): (i64, i64), label_len: i64) -> i64 {
        let (from_x, from_y) = self.from;
        let (to_x, to_y) = self.to;

        // The vertical range that the label and the arrow share. Text extends from 11 pixels above
        // its baseline `y` to 3 below.
        let top = (y - 11).max(from_y);
        let bottom = (y + 3).min(to_y);

        // The horizontal range that the arrow covers between `top` and `bottom`.
        let x_at = |y: i64| {
            let scaled_dx = (to_x - from_x) * (y - from_y);
            from_x + scaled_dx.checked_div(to_y - from_y).unwrap_or(0)
        };
        let left = x_at(top).min(x_at(bottom));
        let right = x_at(top).max(x_at(bottom));

        let crosses = top < bottom && left < x + label_len * CHAR_WIDTH && right > x;
        if crosses { bottom - top } else { 0 }
    }
}

/// The dimensions of a diagram.
pub(super) struct Layout {
    /// The maximum length of a label in this diagram, in characters.
    pub(super) label_len: usize,
    /// The distance between lanes.
    pub(super) lane_gap: i64,
    pub(super) width: i64,
    pub(super) height: i64,
}

impl Layout {
    /// Computes the dimensions that the events and labels of `history` need.
    pub(super) fn of<W: Display, const N: usize>(history: &History<'_, W, N>) -> Self {
        let labels = history.events.iter().map(|event| char_count(&event.what));
        let label_len = labels.chain(history.names.iter().map(char_count)).max();
        let label_len = label_len.unwrap_or(0).min(LABEL_LEN_MAX);

        // Lanes are wide enough for the longest label, and together fill the minimum width.
        let lanes = scaled(N, 1).max(1);
        let lane_gap =
            (scaled(label_len, CHAR_WIDTH) + 34).max((WIDTH_MIN - LEFT_MARGIN - 10) / lanes);
        Self {
            label_len,
            lane_gap,
            width: LEFT_MARGIN + lanes * lane_gap + 10,
            height: TOP_MARGIN + scaled(history.events.len(), ROW_HEIGHT) + 20,
        }
    }

    /// The x coordinate of a lane.
    pub(super) fn x(&self, lane: usize) -> i64 {
        LEFT_MARGIN + 14 + scaled(lane, self.lane_gap)
    }

    /// The y coordinate of the event with this index.
    pub(super) fn y(&self, index: usize) -> i64 {
        TOP_MARGIN + ROW_HEIGHT / 2 + scaled(index, ROW_HEIGHT)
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

        // If one end of a message is missing, its arrow is a short stub at the other end.
        let (send_event, from, to) = match event.kind {
            Kind::Receive { from, .. } if from < N => match history.send_of(index) {
                Some(sent) => (Some(sent), (self.x(from), self.y(sent)), (x, y)),
                None => (None, (x + (self.x(from) - x).signum() * 40, y - 12), (x, y)),
            },
            Kind::Send if !history.is_received(index) => (None, (x, y), (x + 34, y + 16)),
            Kind::Receive { .. } | Kind::Send | Kind::Local => return None,
        };

        // Shorten the arrow by 7 pixels, so that it ends at the edge of the event's mark.
        let (dx, dy) = (to.0 - from.0, to.1 - from.1);
        let length = (dx * dx + dy * dy).checked_isqrt().unwrap_or(0);
        let shorten = |to: i64, delta: i64| to - (delta * 7).checked_div(length).unwrap_or(0);
        Some(Arrow {
            send_event,
            from,
            to: (shorten(to.0, dx), shorten(to.1, dy)),
        })
    }

    /// The position of an event's label: beside the event, or slightly higher or lower to avoid
    /// arrows.
    pub(super) fn label<W, const N: usize>(
        &self,
        history: &History<'_, W, N>,
        index: usize,
        label_len: usize,
    ) -> (i64, i64) {
        let event = history.events.get(index);
        let x = self.x(event.map_or(0, |event| event.process)) + 12;
        let y = self.y(index);

        // Each candidate is a pair of its overlap with the arrows, which is summed below, and its
        // baseline: level with the event, above it, or below it.
        let mut candidates = [(0, y + 4), (0, y - 5), (0, y + 15)];
        // The arrows of earlier events end above this label.
        let relevant = index.saturating_sub(1)..history.events.len();
        for arrow in relevant.filter_map(|index| self.arrow(history, index)) {
            for (overlap_sum, y) in &mut candidates {
                *overlap_sum += arrow.overlap((x, *y), scaled(label_len, 1));
            }
        }

        // Ties go to the first candidate, which is level with the event.
        let best = candidates
            .into_iter()
            .min_by_key(|(overlap_sum, _)| *overlap_sum);
        (x, best.map_or(y, |(_, y)| y))
    }
}

/// `count * step`, with `count` capped at a million so that coordinates cannot overflow.
fn scaled(count: usize, step: i64) -> i64 {
    i64::try_from(count.min(1_000_000)).map_or(0, |count| count * step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlap_is_the_height_over_which_an_arrow_crosses_a_label() {
        // The label covers x from 100 to 121, and y from 39 to 53.
        for (from, to, overlap) in [
            ((110, 10), (110, 90), 14),
            ((110, 45), (110, 90), 8),
            ((110, 10), (110, 45), 6),
            ((110, 10), (110, 30), 0),
            ((110, 60), (110, 90), 0),
            // Each pair has an arrow that touches a corner, and one that is a pixel closer.
            ((14, 10), (174, 90), 0),
            ((15, 10), (175, 90), 14),
            ((63, 10), (223, 90), 0),
            ((62, 10), (222, 90), 14),
            ((207, 10), (47, 90), 0),
            ((206, 10), (46, 90), 14),
        ] {
            let arrow = Arrow {
                send_event: None,
                from,
                to,
            };
            assert_eq!(arrow.overlap((100, 50), 3), overlap, "{from:?} to {to:?}");
        }
    }
}
