//! The progress display of `kv demo`, `kv cluster demo` and `kv storm`.
//!
//! In a terminal it shows a progress bar and a status line for each node, below a log of events.
//! Elsewhere it prints only the events, as plain lines on the standard error.

use std::time::Instant;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use super::group::Node;
use super::table::grouped;
use super::view::View;

/// The resolution of the progress bar.
const STEPS: u64 = 1000;

/// A progress bar, a status line for each node, and a log of timed events above them.
#[derive(Debug)]
pub struct Screen {
    bars: MultiProgress,
    progress: ProgressBar,
    nodes: Vec<ProgressBar>,
    start: Instant,
}

impl Screen {
    /// A screen for `nodes` nodes.
    pub fn new(nodes: usize) -> Self {
        let bars = MultiProgress::new();
        // The templates are constants. An invalid one falls back to the default style.
        let style = |template: &str| {
            ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
        };
        let progress = ProgressBar::new(STEPS).with_style(style("{prefix:10} {bar:36} {msg}"));
        let progress = bars.add(progress);
        let nodes = (0..nodes).map(|_| {
            let line = ProgressBar::new(1).with_style(style("{prefix:10} {msg}"));
            bars.add(line)
        });
        Self {
            nodes: nodes.collect(),
            progress,
            bars,
            start: Instant::now(),
        }
    }

    /// Prints a permanent line about an event.
    pub fn say(&self, text: &str) {
        let seconds = self.start.elapsed().as_secs_f64();
        let line = format!("{seconds:6.2} s  {text}");
        // Outside a terminal the bars are hidden, and their `println` prints nothing.
        if self.bars.is_hidden() {
            eprintln!("{line}");
        } else {
            let _ = self.bars.println(line);
        }
    }

    /// Shows that the fraction `part` of the activity `label` is done, with `text` after the bar.
    pub fn show(&self, label: &str, part: f64, text: String) {
        self.progress.set_prefix(label.to_owned());
        self.progress
            .set_position((STEPS as f64 * part.clamp(0.0, 1.0)) as u64);
        self.progress.set_message(text);
    }

    /// Shows the status that each node reports. `views` is in the order of `nodes`, with `None` for
    /// a node that does not answer.
    pub fn show_nodes(&self, nodes: &[Node], views: &[Option<View>]) {
        let commit = super::commit_of(views);
        for ((bar, node), view) in self.nodes.iter().zip(nodes).zip(views) {
            bar.set_prefix(format!("n{}", node.id));
            bar.set_message(match view {
                None => "down".to_owned(),
                Some(view) => {
                    let View { role, term, .. } = view;
                    let behind = grouped(view.behind(commit));
                    let applied = grouped(view.applied);
                    format!("{role:<10} term {term:<4} applied {applied:>12}  behind {behind:>10}")
                }
            });
        }
    }
}

impl Drop for Screen {
    /// Removes the bars. Printed lines stay.
    fn drop(&mut self) {
        // A terminal that cannot be written to shows no bars either.
        let _ = self.bars.clear();
    }
}
