//! Renders a [`History`] of events as an SVG space-time diagram. It uses only integers, so its
//! output is the same on every target. Positions come from [`Layout`], and the small literal
//! numbers here are offsets and sizes in pixels.
//!
//! Each process is drawn as a vertical *lane*. If the caller has chosen an event to highlight, each
//! lane has three parts. A vector clock only grows, so the chosen event's past is a prefix of the
//! lane, its future is a suffix, and concurrent events lie in between. The colours are from the
//! colour-blind-safe palette of Okabe and Ito, and the marks of events also differ in shape.

use core::fmt::{self, Display};

use super::escape::{char_count, truncate, xml};
use super::layout::{Arrow, CHAR_WIDTH, LEFT_MARGIN, Layout, ROW_HEIGHT, TOP_MARGIN};
use super::{Event, History, Kind};
use crate::Causality;

/// The foreground and background colours for an event's relation to the chosen one.
const fn colours(relation: Option<Causality>) -> (&'static str, &'static str) {
    match relation {
        Some(Causality::Before) => ("#005f96", "#d3e7f5"),
        Some(Causality::After) => ("#b34700", "#fce2cd"),
        Some(Causality::Concurrent) => ("#666666", "#f1f1f1"),
        Some(Causality::Equal) | None => ("#1a1a1a", "#f1f1f1"),
    }
}

/// Each relation to the chosen event, with its text in the legend.
const LEGEND: [(Causality, &str); 4] = [
    (Causality::Equal, "this event"),
    (Causality::Before, "its past: may have caused it"),
    (
        Causality::Concurrent,
        "concurrent: neither knows of the other",
    ),
    (Causality::After, "its future: may be its effect"),
];

/// Writes the whole diagram. `chosen` is the index of the event to highlight.
pub(super) fn draw<W: Display, const N: usize>(
    history: &History<'_, W, N>,
    chosen: Option<usize>,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let canvas = Canvas {
        history,
        chosen: chosen.and_then(|chosen| history.events.get(chosen)),
        layout: Layout::of(history),
    };

    // Later elements cover earlier ones, so the lanes come first, and the marks and labels last.
    canvas.header(f)?;
    for (lane, name) in history.names.iter().enumerate() {
        canvas.lane(lane, name, f)?;
    }
    for (index, event) in history.events.iter().enumerate() {
        if let Some(arrow) = canvas.layout.arrow(history, index) {
            canvas.arrow(event, &arrow, f)?;
        }
    }
    for (index, event) in history.events.iter().enumerate() {
        if event.process < N {
            canvas.event(index, event, f)?;
        }
    }
    f.write_str("</svg>\n")
}

/// The inputs that all parts of one diagram are drawn from.
struct Canvas<'a, W, const N: usize> {
    history: &'a History<'a, W, N>,
    chosen: Option<&'a Event<W, N>>,
    layout: Layout,
}

impl<W: Display, const N: usize> Canvas<'_, W, N> {
    /// How `event` relates to the chosen event, or `None` if none is chosen.
    fn relation(&self, event: &Event<W, N>) -> Option<Causality> {
        self.chosen.map(|chosen| event.causality(chosen))
    }

    /// Writes the opening tag, the arrowhead definitions, the time axis and the legend.
    fn header(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.layout.width;
        let height = self.layout.height;
        writeln!(
            f,
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" \
             height=\"{height}\" font-size=\"13\" font-family=\"Helvetica, Arial, Liberation Sans, sans-serif\">\n\
             <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>"
        )?;

        // One arrowhead for each colour. Arrows refer to it by the name of the relation.
        for (relation, _) in LEGEND {
            let (colour, _) = colours(Some(relation));
            writeln!(
                f,
                "<marker id=\"{relation:?}\" viewBox=\"0 0 10 10\" refX=\"9\" refY=\"5\" markerWidth=\"10\" \
                 markerHeight=\"10\" markerUnits=\"userSpaceOnUse\" orient=\"auto\">\
                 <path d=\"M0 1L10 5L0 9z\" fill=\"{colour}\"/></marker>"
            )?;
        }

        // The time axis borrows the grey arrowhead of concurrent messages.
        let bottom = height - 14;
        writeln!(
            f,
            "<path d=\"M16 {TOP_MARGIN}V{bottom}\" stroke=\"#666666\" marker-end=\"url(#Concurrent)\"/>\
             <text x=\"6\" y=\"{}\" fill=\"#666666\">time</text>",
            TOP_MARGIN - 10
        )?;

        if self.chosen.is_some() {
            let mut x = LEFT_MARGIN;
            for (relation, label) in LEGEND {
                mark(Some(relation), (x, 20), f)?;
                let (colour, _) = colours(Some(relation));
                writeln!(
                    f,
                    "<text x=\"{}\" y=\"24\" fill=\"{colour}\">{label}</text>",
                    x + 13
                )?;
                x += 30 + i64::try_from(label.len()).unwrap_or(0) * CHAR_WIDTH;
            }
        }
        Ok(())
    }

    /// Draws the background, the line and the name of one process.
    fn lane(&self, lane: usize, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let x = self.layout.x(lane);
        let bottom = self.layout.height - 10;

        // Find the heights at which the chosen event's past ends and its future starts in this
        // lane. If no event is chosen, the middle part spans the whole lane.
        let mut past_end = TOP_MARGIN;
        let mut future_start = bottom;
        for (index, event) in self.history.events.iter().enumerate() {
            let y = self.layout.y(index);
            match self.relation(event) {
                _ if event.process != lane => {}
                Some(Causality::Before) => past_end = y + ROW_HEIGHT / 2,
                Some(Causality::Equal) => {
                    past_end = y;
                    future_start = y;
                }
                Some(Causality::After) => future_start = future_start.min(y - ROW_HEIGHT / 2),
                Some(Causality::Concurrent) | None => {}
            }
        }

        let width = self.layout.lane_gap - 4;
        for (from, to, relation) in [
            (TOP_MARGIN, past_end, Causality::Before),
            (past_end, future_start, Causality::Concurrent),
            (future_start, bottom, Causality::After),
        ] {
            let (colour, tint) = colours(self.chosen.map(|_| relation));
            if from < to {
                writeln!(
                    f,
                    "<rect x=\"{}\" y=\"{from}\" width=\"{width}\" height=\"{}\" fill=\"{tint}\"/>\
                     <path d=\"M{x} {from}V{to}\" stroke=\"{colour}\" stroke-width=\"2\"/>",
                    x - 14,
                    to - from
                )?;
            }
        }

        let name = xml(truncate(name, self.layout.label_len));
        let (x, y) = (x - 14, TOP_MARGIN - 10);
        writeln!(
            f,
            "<text x=\"{x}\" y=\"{y}\" font-size=\"15\" font-weight=\"bold\">{name}</text>"
        )
    }

    /// Draws the arrow of `event`, which is a receive, or a send whose message is never received.
    fn arrow(&self, event: &Event<W, N>, arrow: &Arrow, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let send_event = arrow
            .send_event
            .and_then(|send_event| self.history.events.get(send_event));
        // A message is in the chosen event's past if its receive is, and in its future if its send
        // is.
        let relation = match (
            send_event.and_then(|send_event| self.relation(send_event)),
            self.relation(event),
        ) {
            // No event is chosen. `Equal` has the neutral colour.
            (_, None) => Causality::Equal,
            (_, Some(Causality::Before | Causality::Equal)) => Causality::Before,
            (Some(Causality::After | Causality::Equal), _) => Causality::After,
            _ => Causality::Concurrent,
        };

        let (colour, _) = colours(Some(relation));
        let (x, y) = arrow.from;
        let (to_x, to_y) = arrow.to;
        write!(
            f,
            "<path d=\"M{x} {y}L{to_x} {to_y}\" stroke=\"{colour}\" stroke-width=\"1.5\""
        )?;
        if arrow.send_event.is_none() {
            f.write_str(" stroke-dasharray=\"4 3\"")?;
        }
        // A lost message has no arrowhead.
        if event.kind != Kind::Send {
            write!(f, " marker-end=\"url(#{relation:?})\"")?;
        }
        f.write_str("/>\n")
    }

    /// Draws an event's mark and label.
    fn event(&self, index: usize, event: &Event<W, N>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relation = self.relation(event);
        let (colour, tint) = colours(relation);
        mark(
            relation,
            (self.layout.x(event.process), self.layout.y(index)),
            f,
        )?;

        let label = truncate(&event.what, self.layout.label_len);
        let (x, y) = self.layout.label(self.history, index, char_count(&label));
        let weight = if relation == Some(Causality::Equal) {
            "bold"
        } else {
            "normal"
        };
        // An outline in the background colour keeps the label readable where an arrow crosses it.
        writeln!(
            f,
            "<text x=\"{x}\" y=\"{y}\" font-weight=\"{weight}\" fill=\"{colour}\" stroke=\"{tint}\" \
             stroke-width=\"4\" stroke-linejoin=\"round\" paint-order=\"stroke\">{}</text>",
            xml(label)
        )
    }
}

/// Draws an event's mark, whose shape shows its relation to the chosen event.
fn mark(
    relation: Option<Causality>,
    (x, y): (i64, i64),
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let (colour, _) = colours(relation);
    match relation {
        None | Some(Causality::Before) => write!(
            f,
            "<circle cx=\"{x}\" cy=\"{y}\" r=\"5\" fill=\"{colour}\"/>"
        ),
        Some(Causality::Concurrent) => write!(
            f,
            "<circle cx=\"{x}\" cy=\"{y}\" r=\"4\" fill=\"#ffffff\" stroke=\"{colour}\" stroke-width=\"2\"/>"
        ),
        Some(Causality::After) => write!(
            f,
            "<rect x=\"{}\" y=\"{}\" width=\"10\" height=\"10\" fill=\"{colour}\"/>",
            x - 5,
            y - 5
        ),
        Some(Causality::Equal) => write!(
            f,
            "<circle cx=\"{x}\" cy=\"{y}\" r=\"8\" fill=\"#ffffff\" stroke=\"{colour}\" stroke-width=\"2\"/>\
             <circle cx=\"{x}\" cy=\"{y}\" r=\"4\" fill=\"{colour}\"/>"
        ),
    }
}
