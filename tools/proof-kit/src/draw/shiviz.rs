//! Renders a diagram as a log for ShiViz and similar tools (`[Beschastnikh16]`). Each entry has the
//! event, the node and its vector clock.
//!
//! A [`Diagram`] has a *lane* for each node and a *row* for each event, but no clocks. They are
//! computed here from its rows and messages.

use clocks::trace::shiviz_entry;

use super::text::{log, role_text, row_text};
use super::{Cause, Diagram};

impl Diagram {
    /// The diagram as a log with vector clocks.
    pub fn shiviz(&self) -> String {
        let mut out = String::new();
        let lanes = self.lanes.len();
        // Each node's vector clock, and the sender's clock at the time of each message.
        let mut clocks = vec![vec![0_u64; lanes]; lanes];
        let mut sent_clocks = vec![Vec::new(); self.messages.len()];
        let mut write_entry = |clock: &[u64], lane: usize, words: &str| {
            let lanes = self.lanes.iter().map(String::as_str);
            let known = lanes.zip(clock.iter().copied());
            let known = known.filter(|(_, count)| *count > 0);
            out.push_str(&shiviz_entry(words, &self.lanes[lane], known).to_string());
        };

        for (index, row) in self.rows.iter().enumerate() {
            let mut words = row_text(row);
            if let Cause::Receives(message) = row.cause {
                // Receiving merges the sender's clock into the receiver's.
                let sent_clock: &Vec<u64> = &sent_clocks[message];
                for (mine, theirs) in clocks[row.lane].iter_mut().zip(sent_clock) {
                    *mine = (*mine).max(*theirs);
                }
                words.insert(0, format!("receives {}", self.messages[message].label));
            } else if let Cause::World(what) = &row.cause {
                words.insert(0, what.clone());
            }
            if let Some(state) = &row.state {
                words.extend([role_text(state), log(state)]);
            }

            clocks[row.lane][row.lane] += 1;
            words.retain(|words| !words.is_empty());
            if words.is_empty() {
                words.push("goes on".to_owned());
            }
            write_entry(&clocks[row.lane], row.lane, &words.join("; "));

            // Each packet sent in this row is an event of its own.
            let sent = self.messages.iter().zip(&mut sent_clocks);
            for (message, sent_clock) in sent.filter(|(message, _)| message.row == index) {
                clocks[row.lane][row.lane] += 1;
                sent_clock.clone_from(&clocks[row.lane]);
                let to = self.lanes.get(message.to).map_or("?", String::as_str);
                let words = format!("sends {} to {to}", message.label);
                write_entry(&clocks[row.lane], row.lane, &words);
            }
        }
        out
    }
}
