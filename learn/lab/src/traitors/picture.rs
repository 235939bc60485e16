//! The messages, as a picture, and as text. The kit's own text is wider than a terminal for four lanes.

use proof_kit::draw::{Cause, Diagram, PENS};

const NAMES: [&str; 4] = ["liar", "Ann", "Bob", "Cy"];
/// From one lane to the next.
const COLUMNS: usize = 21;

/// Of the first four generals.
pub(super) struct Picture {
    pub(super) diagram: Diagram,
    pub(super) text: String,
    lanes: usize,
}

impl Picture {
    pub(super) fn new(title: &str, generals: u8) -> Picture {
        let names = &NAMES[..NAMES.len().min(generals.into())];
        let head: String = names
            .iter()
            .map(|name| format!("{name:<COLUMNS$}"))
            .collect();
        Picture {
            diagram: Diagram::new(title, names.iter().copied()),
            text: format!("  {}\n", head.trim_end()),
            lanes: names.len(),
        }
    }

    pub(super) fn arrow(&mut self, micros: u64, from: usize, to: usize, label: &str) {
        if from.max(to) >= self.lanes {
            return;
        }
        self.diagram.step(from, micros, Cause::Other(String::new()));
        let arrow = self.diagram.send(to, PENS[usize::from(from == 0)], label);
        self.diagram.step(to, micros, Cause::Receives(arrow));
        let (label, width) = (format!(" {label} "), from.abs_diff(to) * COLUMNS - 2);
        match from < to {
            true => self.line(from, &format!("○{label:─^width$}►●")),
            false => self.line(to, &format!("●◄{label:─^width$}○")),
        }
    }

    /// The general who got the last arrow carries out an order.
    pub(super) fn acts(&mut self, lane: usize, order: &str) {
        if lane < self.lanes {
            let words = format!("{}S", order.to_uppercase());
            self.diagram.note(&words);
            self.line(lane, &format!("■ {words}"));
        }
    }

    /// Writes over the lanes, beginning at this one.
    fn line(&mut self, lane: usize, words: &str) {
        let lanes = format!("{:<COLUMNS$}", '│').repeat(self.lanes);
        let before = lanes.chars().take(lane * COLUMNS);
        let after = lanes.chars().skip(lane * COLUMNS + words.chars().count());
        let line: String = before.chain(words.chars()).chain(after).collect();
        self.text += &format!("  {}\n", line.trim_end());
    }
}
