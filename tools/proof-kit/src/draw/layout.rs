//! Positions the elements of an SVG diagram so that labels do not overlap.
//!
//! A diagram has a vertical *lane* for each node, and a *row* for each event. Rows on different
//! lanes can share a vertical *level*. `svg.rs` draws the resulting [`Layout`].
//!
//! The rows are placed first, from top to bottom, and the areas of their text are recorded. Each
//! arrow label then takes the candidate position that overlaps those areas least.

use super::svg::{LEGEND_WIDTH, LOG_MAX, colours, role_text};
use super::text::row_text;
use super::{Cause, Diagram, Log, Pen, Rank, Row, State, wrap};

/// An area in pixels: its left side, its top, its width and its height.
pub(super) type Area = [i32; 4];

/// The size of the intersection of two areas, in square pixels.
fn overlap(one: Area, other: Area) -> i32 {
    // The overlap along one axis: 0 is horizontal, and 1 is vertical.
    let side = |axis: usize| {
        let end = (one[axis] + one[axis + 2]).min(other[axis] + other[axis + 2]);
        (end - one[axis].max(other[axis])).max(0)
    };
    side(0) * side(1)
}

/// A line of text.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) x: i32,
    pub(super) y: i32,
    pub(super) words: String,
    pub(super) colour: &'static str,
    pub(super) is_bold: bool,
    pub(super) is_centred: bool,
}

/// The arrow of a lost packet, shared by all its receivers on one side of the sender.
#[derive(Clone, Debug)]
pub(super) struct Lost {
    pub(super) pen: Pen,
    pub(super) start: (i32, i32),
    pub(super) end: (i32, i32),
    /// The row in which the packet was sent.
    row: usize,
    label: String,
    receivers: Vec<String>,
}

/// The positions of a diagram's elements.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) width: i32,
    pub(super) height: i32,
    /// Where the lanes begin and end.
    pub(super) top: i32,
    pub(super) bottom: i32,
    /// The x coordinate of each lane.
    pub(super) lanes: Vec<i32>,
    /// The y coordinate at which each row begins, and arrows arrive.
    pub(super) rows: Vec<i32>,
    /// The y coordinate at which arrows leave each row, below its text.
    pub(super) departures: Vec<i32>,
    pub(super) lost: Vec<Lost>,
    pub(super) lines: Vec<Line>,
    /// The logs to draw, each with its x and y coordinates.
    pub(super) logs: Vec<(i32, i32, Log)>,
    /// The violation's text, wrapped into lines.
    pub(super) ending: Vec<String>,
    pub(super) ending_height: i32,
    /// The areas that are occupied so far, which labels avoid.
    taken: Vec<Area>,
}

/// The text and the state that a row shows beside its lane.
struct RowContent {
    /// The row's text, wrapped into lines.
    words: Vec<String>,
    /// Whether the role and the round are shown, because they changed or the node restarted.
    has_role: bool,
    /// Whether the log is shown, because it changed or the node restarted.
    has_log: bool,
}

/// The height of a row without its text, in pixels.
const ROW_HEIGHT: i32 = 25;
/// The height of a line of text, in pixels.
const LINE_HEIGHT: i32 = 15;
/// The approximate width of a character, in pixels.
const CHAR_WIDTH: i32 = 7;
/// The approximate width of a character of the title, in pixels.
const TITLE_CHAR_WIDTH: i32 = 10;
/// The maximum number of characters in a line of a label or a note.
const LINE_CHARS: usize = 36;
/// The margin to the left of the first lane, in pixels.
const LEFT_MARGIN: i32 = 100;

impl Layout {
    pub(super) fn of(diagram: &Diagram) -> Self {
        let lanes = diagram.lanes.len() as i32;
        // The distance between two lanes, in pixels, shrinks as there are more of them.
        let gap = match lanes {
            ..=3 => 250,
            4 | 5 => 205,
            _ => 190,
        };
        let title = 48 + TITLE_CHAR_WIDTH * diagram.title.chars().count() as i32;
        let width = (LEFT_MARGIN + lanes * gap)
            .max(2 * LEGEND_WIDTH + 40)
            .max(title);

        let mut layout = Layout {
            width,
            top: 104,
            lanes: (0..lanes).map(|lane| LEFT_MARGIN + lane * gap).collect(),
            ..Layout::default()
        };
        layout.place_rows(diagram);
        layout.place_messages(diagram);
        layout.place_end(diagram);
        layout
    }

    /// The vertical level of each row. Causally independent rows can share a level.
    fn levels(diagram: &Diagram) -> Vec<usize> {
        let mut levels: Vec<usize> = Vec::new();
        // The first free level of each lane.
        let mut next = vec![0; diagram.lanes.len()];
        // No new row may go above `floor`, and all rows so far are above `top`.
        let mut floor = 0;
        let mut top = 0;
        let mut micros = None;

        for row in &diagram.rows {
            // A consequence (an arrival, a completed write or an event without text) at the same
            // time as the previous row may share a level with earlier rows. Any other event goes
            // below them all.
            let is_consequence = matches!(row.cause, Cause::Receives(_) | Cause::Disk);
            let is_consequence = is_consequence || row.cause == Cause::Other(String::new());
            if micros != Some(row.micros) || !is_consequence {
                micros = Some(row.micros);
                floor = top;
            }

            let mut level = next[row.lane].max(floor);
            if let Cause::Receives(message) = row.cause {
                // An arrow must point downwards.
                let sent = diagram.messages[message].row;
                level = level.max(levels[sent] + 1);
            }

            levels.push(level);
            next[row.lane] = level + 1;
            top = top.max(level + 1);
            // A cluster-wide event spans all lanes, so every later row goes below it.
            if matches!(row.cause, Cause::World(_)) {
                floor = top;
            }
        }
        levels
    }

    /// The content of each row. A node's state is shown only where it changes.
    fn contents(diagram: &Diagram) -> Vec<RowContent> {
        let mut states = diagram.initial_states.clone();
        let contents = diagram.rows.iter().map(|row| {
            let mut words: Vec<String> = row_text(row)
                .iter()
                .flat_map(|words| wrap(words, LINE_CHARS))
                .collect();
            let mut has_role = false;
            let mut has_log = false;
            if let Some(after) = &row.state {
                let before = std::mem::replace(&mut states[row.lane], after.clone());
                // Show the state after a restart even if it is unchanged.
                let is_restart = row.cause == Cause::Restart;
                let is_same = (before.role, before.round) == (after.role, after.round);
                has_role = !after.role.is_empty() && (is_restart || !is_same);
                has_log = after.log.is_some() && (is_restart || before.log != after.log);
            }
            if row.cause == Cause::Disk && has_log {
                // The log's boxes already show the write.
                words.remove(0);
            }
            RowContent {
                words,
                has_role,
                has_log,
            }
        });
        contents.collect()
    }

    /// Places the initial states, and then each row with its time and its content.
    fn place_rows(&mut self, diagram: &Diagram) {
        let mut y = self.top + 8;
        for (lane, state) in diagram.initial_states.iter().enumerate() {
            if !state.is_blank() {
                let x = self.lanes[lane] + 12;
                self.put(x, y, role_text(state), colours(state.round.1).0, false);
                self.put_log(x, y + 6, state);
            }
        }
        let is_blank = diagram.initial_states.iter().all(State::is_blank);
        y += if is_blank { 12 } else { 46 };

        // A level is as high as its highest row.
        let levels = Layout::levels(diagram);
        let contents = Layout::contents(diagram);
        let count = levels.iter().max().map_or(0, |level| level + 1);
        let mut heights = vec![ROW_HEIGHT; count];
        let content_heights = diagram.rows.iter().zip(&contents);
        let content_heights: Vec<i32> = content_heights
            .map(|(row, content)| Layout::content_height(row, content))
            .collect();
        for (level, height) in levels.iter().zip(&content_heights) {
            heights[*level] = heights[*level].max(ROW_HEIGHT + height);
        }
        // The arrow of a lost packet needs extra space below its row.
        for message in diagram
            .messages
            .iter()
            .filter(|message| message.arrivals.is_empty())
        {
            let level = levels[message.row];
            heights[level] = heights[level].max(ROW_HEIGHT + content_heights[message.row] + 18);
        }

        let mut tops = Vec::new();
        for height in heights {
            tops.push(y);
            y += height;
        }
        self.rows = levels.iter().map(|level| tops[*level]).collect();
        let departures = self.rows.iter().zip(&content_heights);
        self.departures = departures.map(|(y, height)| y + height).collect();
        self.bottom = y + 6;

        // The time, in milliseconds, is shown only where it changes.
        let mut micros = None;
        for (index, (row, content)) in diagram.rows.iter().zip(contents).enumerate() {
            if micros != Some(row.micros) {
                micros = Some(row.micros);
                let time = format!("{}.{}", row.micros / 1000, row.micros % 1000 / 100);
                self.put(16, self.rows[index] + 4, time, "#666666", false);
            }
            self.place_row(row, content, self.rows[index]);
        }
    }

    /// The height of a row's content: the pixels between where arrows arrive and where they leave.
    fn content_height(row: &Row, content: &RowContent) -> i32 {
        let lines = content.words.len() as i32 + i32::from(content.has_role);
        let height = lines * LINE_HEIGHT + i32::from(content.has_log) * (LINE_HEIGHT + 4);
        match row.cause {
            _ if height == 0 => 0,
            // The first line goes beside the mark, unless an arrow arrives there.
            Cause::Receives(_) => height + 3,
            _ if lines == 0 => height,
            _ => height - 5,
        }
    }

    /// Places a row's text, role and log one below the other, to the right of its lane.
    fn place_row(&mut self, row: &Row, content: RowContent, y: i32) {
        let x = self.lanes[row.lane] + 12;
        if let Cause::World(what) = &row.cause {
            self.put(LEFT_MARGIN + 14, y - 5, what.clone(), "#a00000", true);
        }

        let RowContent {
            words,
            has_role,
            has_log,
        } = content;
        let mut line = match row.cause {
            Cause::Receives(_) => y + 14,
            _ if words.is_empty() && !has_role => y + 9,
            _ => y + 4,
        };
        for words in words {
            let is_crash = matches!(row.cause, Cause::Crash(_));
            let colour = if is_crash { "#c00000" } else { "#222222" };
            self.put(x, line, words, colour, is_crash);
            line += LINE_HEIGHT;
        }

        let Some(after) = &row.state else { return };
        if has_role {
            let colour = colours(after.round.1).0;
            self.put(x, line, role_text(after), colour, after.rank == Rank::Leads);
            line += LINE_HEIGHT;
        }
        if has_log {
            self.put_log(x, line - 9, after);
        }
    }

    /// Adds a line of text whose baseline is at `y`, and marks its area as occupied.
    fn put(&mut self, x: i32, y: i32, words: String, colour: &'static str, is_bold: bool) {
        let char_width = if is_bold { CHAR_WIDTH + 1 } else { CHAR_WIDTH };
        let width = words.chars().count() as i32 * char_width;
        self.taken.push([x, y - 10, width, 13]);
        self.lines.push(Line {
            x,
            y,
            words,
            colour,
            is_bold,
            is_centred: false,
        });
    }

    /// Adds the state's log, if it has one, and marks its area as occupied.
    fn put_log(&mut self, x: i32, y: i32, state: &State) {
        if let Some(log) = &state.log {
            let count = log.rounds.len().min(LOG_MAX) as i32;
            // Each entry is a box of 13 pixels, and the box for the snapshot has 22.
            self.taken.push([x, y, count * 13 + 22, 17]);
            self.logs.push((x, y, log.clone()));
        }
    }

    /// Lays out lost packets, with one arrow for all receivers on one side.
    fn place_lost(&mut self, diagram: &Diagram) {
        for message in diagram
            .messages
            .iter()
            .filter(|message| message.arrivals.is_empty())
        {
            let lane = diagram.rows[message.row].lane;
            let to = message.to.min(self.lanes.len() - 1);
            let side = if to < lane { -1 } else { 1 };
            let start = (self.lanes[lane], self.departures[message.row]);
            // An outermost lane has room only for text on its outer side.
            let end = (start.0 + side * 40, start.1 + 24);
            let receiver = diagram.lanes[to].clone();
            let same = self.lost.iter_mut().find(|lost| {
                lost.row == message.row && lost.end == end && lost.label == message.label
            });
            match same {
                Some(lost) => lost.receivers.push(receiver),
                None => self.lost.push(Lost {
                    pen: message.pen,
                    start,
                    end,
                    row: message.row,
                    label: message.label.clone(),
                    receivers: vec![receiver],
                }),
            }
        }

        // Label each arrow beyond its tip, or else below or above the tip.
        for lost in self.lost.clone() {
            let words = format!("{} to {}", lost.label, lost.receivers.join(" "));
            let width = label_width(&words);
            let (x, y) = lost.end;
            let beyond = if x > lost.start.0 {
                x + 9
            } else {
                x - 9 - width
            };
            let middle = x - width / 2;
            self.put_label(words, &[(beyond, y + 4), (middle, y + 17), (middle, y - 8)]);
        }
    }

    /// Puts a label at the candidate position with the least overlap. A position is the left end of
    /// the label's last baseline.
    fn put_label(&mut self, words: String, candidates: &[(i32, i32)]) {
        let width = label_width(&words);
        let lines = wrap(&words, LINE_CHARS);
        let height = 13 * lines.len() as i32;
        let areas = candidates
            .iter()
            .map(|(x, y)| [*x, y + 3 - height, width, height]);

        // Covering a lane or other text costs its area. Each pixel beyond the edge of the picture
        // costs 99.
        let cost = |area: &Area| -> i32 {
            let [x, y, width, height] = *area;
            let lanes = self.lanes.iter().map(|lane| [lane - 6, y, 12, height]);
            let taken = self.taken.iter().copied().chain(lanes);
            let beyond = (-x).max(x + width - self.width).max(0) * 99;
            beyond + taken.map(|other| overlap(*area, other)).sum::<i32>()
        };
        let Some(area) = areas.min_by_key(cost) else {
            return;
        };

        self.taken.push(area);
        self.lines
            .extend((0..).zip(lines).map(|(line, words)| Line {
                x: area[0] + width / 2,
                y: area[1] + 10 + 13 * line,
                words,
                colour: "#333333",
                is_bold: false,
                is_centred: true,
            }));
    }

    /// Puts each label along its arrow, where it overlaps least.
    fn place_messages(&mut self, diagram: &Diagram) {
        // Labels must avoid the event marks too.
        let marks = diagram.rows.iter().zip(&self.rows);
        let marks = marks.map(|(row, y)| [self.lanes[row.lane] - 8, y - 7, 16, 14]);
        self.taken.extend(marks);
        self.place_lost(diagram);

        // Prefer the gap beside the receiver, where a broadcast's arrows are apart, then the gap
        // beside the sender, where the responses are.
        let gap = self.lanes.get(1).map_or(1, |second| second - self.lanes[0]);
        for message in &diagram.messages {
            let Some(arrival) = message.arrivals.first() else {
                continue;
            };
            let x = self.lanes[diagram.rows[message.row].lane];
            let y = self.departures[message.row];
            let across = self.lanes[message.to.min(self.lanes.len() - 1)] - x;
            let down = self.rows[*arrival] - y;
            // The label of a packet to the sender itself goes beside the lane.
            let (half_gap, left_offset) = match across.abs() {
                0 => (50, -12),
                across => (50 * gap / across, label_width(&message.label) / 2),
            };

            // Positions are percentages of the way from the sender to the receiver. `half_gap` is
            // half a gap between lanes, in the same unit. Earlier candidates win a tie.
            let near_receiver = 100 - half_gap;
            let near_sender = half_gap;
            let near = [
                near_receiver,
                near_sender,
                near_receiver - 5,
                near_receiver + 5,
                near_sender - 5,
                near_sender + 5,
            ];
            let percentages = near.into_iter().chain([50, 42, 58, 34, 66, 26, 74, 20, 80]);
            let left = x - left_offset;
            let candidates = percentages
                .map(|percent| (left + across * percent / 100, y + down * percent / 100 - 4));
            self.put_label(message.label.clone(), &candidates.collect::<Vec<_>>());
        }
    }

    /// Sizes the box of the violation and the legend, which gives the height of the picture.
    fn place_end(&mut self, diagram: &Diagram) {
        let mut height = self.bottom + 14;
        if let Some(ending) = &diagram.ending {
            let room = ((self.width - 80) / CHAR_WIDTH) as usize;
            self.ending = wrap(&ending.what, room);
            let has_log = |lane: &usize| diagram.initial_states[*lane].log.is_some();
            // Below its text, the box shows the final state of each node involved.
            let states_height = if ending.lanes.is_empty() {
                0
            } else if ending.lanes.iter().any(has_log) {
                44
            } else {
                24
            };
            self.ending_height = 34 + self.ending.len() as i32 * 16 + states_height;
            height += self.ending_height;
        }

        let columns = ((self.width - 28) / LEGEND_WIDTH).max(1);
        let rows = (diagram.legend.len() as i32 + columns - 1) / columns;
        self.height = height + 24 + rows * 22;
    }
}

/// The approximate width of an arrow's label, at 6.5 pixels per character.
fn label_width(words: &str) -> i32 {
    words.chars().count().min(LINE_CHARS) as i32 * 65 / 10
}
