//! Positions the elements of an SVG diagram so that labels do not overlap.

use super::svg::{LEGEND_WIDTH, LOG_MAX, colours, role_text};
use super::text::said;
use super::{Cause, Diagram, Log, Pen, Rank, Row, State, wrap};

/// An area in pixels: its left side, its top, its width and its height.
pub(super) type Area = [i32; 4];

fn overlap(one: Area, other: Area) -> i32 {
    let side = |from: usize| {
        let end = (one[from] + one[from + 2]).min(other[from] + other[from + 2]);
        (end - one[from].max(other[from])).max(0)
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
    pub(super) outs: Vec<i32>,
    pub(super) lost: Vec<Lost>,
    pub(super) lines: Vec<Line>,
    pub(super) logs: Vec<(i32, i32, Log)>,
    /// The violation's text, wrapped into lines.
    pub(super) ending: Vec<String>,
    pub(super) ending_height: i32,
    taken: Vec<Area>,
}

/// The height of a row without its text, in pixels.
const ROW: i32 = 25;
/// The height of a line of text, in pixels.
const LINE: i32 = 15;
/// The approximate width of a character, in pixels.
const CHAR_WIDTH: i32 = 7;
/// The same for the title.
const TITLE_CHAR_WIDTH: i32 = 10;
/// Characters in a line of a label or a note.
const LINE_CHARS: usize = 36;
/// Pixels left of the first lane.
const LEFT: i32 = 100;

impl Layout {
    pub(super) fn of(diagram: &Diagram) -> Self {
        let lanes = diagram.lanes.len() as i32;
        let gap = match lanes {
            ..=3 => 250,
            4 | 5 => 205,
            _ => 190,
        };
        let title = 48 + TITLE_CHAR_WIDTH * diagram.title.chars().count() as i32;
        let width = (LEFT + lanes * gap).max(2 * LEGEND_WIDTH + 40).max(title);
        let mut layout = Layout {
            width,
            top: 104,
            lanes: (0..lanes).map(|lane| LEFT + lane * gap).collect(),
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
        let mut next = vec![0; diagram.lanes.len()];
        let (mut floor, mut top, mut micros) = (0, 0, None);
        for row in &diagram.rows {
            // A scheduled event goes below all earlier rows, but its consequences need not.
            let follows = matches!(row.cause, Cause::Receives(_) | Cause::Disk);
            let follows = follows || row.cause == Cause::Other(String::new());
            if micros != Some(row.micros) || !follows {
                micros = Some(row.micros);
                floor = top;
            }
            let mut level = next[row.lane].max(floor);
            if let Cause::Receives(message) = row.cause {
                let sent = diagram.messages[message].row;
                level = level.max(levels[sent] + 1);
            }
            levels.push(level);
            next[row.lane] = level + 1;
            top = top.max(level + 1);
            if matches!(row.cause, Cause::World(_)) {
                floor = top;
            }
        }
        levels
    }

    /// For each row: its text, whether the role or round changed, and whether the log changed.
    fn news(diagram: &Diagram) -> Vec<(Vec<String>, bool, bool)> {
        let mut states = diagram.begins.clone();
        let news = diagram.rows.iter().map(|row| {
            let (mut words, mut stands, mut has_log) = (
                said(row)
                    .iter()
                    .flat_map(|words| wrap(words, LINE_CHARS))
                    .collect::<Vec<_>>(),
                false,
                false,
            );
            if let Some(after) = &row.state {
                let before = std::mem::replace(&mut states[row.lane], after.clone());
                // Show the state after a restart even if it is unchanged.
                let came_back = row.cause == Cause::Restart;
                let is_same = (before.role, before.round) == (after.role, after.round);
                stands = !after.role.is_empty() && (came_back || !is_same);
                has_log = after.log.is_some() && (came_back || before.log != after.log);
            }
            if row.cause == Cause::Disk && has_log {
                // The log's boxes already show the write.
                words.remove(0);
            }
            (words, stands, has_log)
        });
        news.collect()
    }

    fn place_rows(&mut self, diagram: &Diagram) {
        let mut y = self.top + 8;
        for (lane, state) in diagram.begins.iter().enumerate() {
            if !state.is_blank() {
                let x = self.lanes[lane] + 12;
                self.put(x, y, role_text(state), colours(state.round.1).0, false);
                self.put_log(x, y + 6, state);
            }
        }
        let is_blank = diagram.begins.iter().all(State::is_blank);
        y += if is_blank { 12 } else { 46 };
        let levels = Layout::levels(diagram);
        let news = Layout::news(diagram);
        let count = levels.iter().max().map_or(0, |level| level + 1);
        let mut heights = vec![ROW; count];
        let rooms = diagram.rows.iter().zip(&news);
        let rooms: Vec<i32> = rooms.map(|(row, news)| Layout::room(row, news)).collect();
        for (level, room) in levels.iter().zip(&rooms) {
            heights[*level] = heights[*level].max(ROW + room);
        }
        for message in diagram.messages.iter().filter(|m| m.arrivals.is_empty()) {
            let level = levels[message.row];
            heights[level] = heights[level].max(ROW + rooms[message.row] + 18);
        }
        let mut tops = Vec::new();
        for height in heights {
            tops.push(y);
            y += height;
        }
        self.rows = levels.iter().map(|level| tops[*level]).collect();
        let outs = self.rows.iter().zip(&rooms);
        self.outs = outs.map(|(y, room)| y + room).collect();
        self.bottom = y + 6;
        let mut micros = None;
        for (place, (row, news)) in diagram.rows.iter().zip(news).enumerate() {
            if micros != Some(row.micros) {
                micros = Some(row.micros);
                let time = format!("{}.{}", row.micros / 1000, row.micros % 1000 / 100);
                self.put(16, self.rows[place] + 4, time, "#666666", false);
            }
            self.place_row(row, news, self.rows[place]);
        }
    }

    /// Pixels between where arrows arrive and where they leave.
    fn room(row: &Row, (words, stands, has_log): &(Vec<String>, bool, bool)) -> i32 {
        let lines = words.len() as i32 + i32::from(*stands);
        let height = lines * LINE + i32::from(*has_log) * (LINE + 4);
        match row.cause {
            _ if height == 0 => 0,
            // The first line goes beside the mark, unless an arrow arrives there.
            Cause::Receives(_) => height + 3,
            _ if lines == 0 => height,
            _ => height - 5,
        }
    }

    fn place_row(&mut self, row: &Row, news: (Vec<String>, bool, bool), y: i32) {
        let x = self.lanes[row.lane] + 12;
        if let Cause::World(what) = &row.cause {
            self.put(LEFT + 14, y - 5, what.clone(), "#a00000", true);
        }
        let (words, stands, has_log) = news;
        let mut line = match row.cause {
            Cause::Receives(_) => y + 14,
            _ if words.is_empty() && !stands => y + 9,
            _ => y + 4,
        };
        for words in words {
            let is_crash = matches!(row.cause, Cause::Crash(_));
            let colour = if is_crash { "#c00000" } else { "#222222" };
            self.put(x, line, words, colour, is_crash);
            line += LINE;
        }
        let Some(after) = &row.state else { return };
        if stands {
            let colour = colours(after.round.1).0;
            self.put(x, line, role_text(after), colour, after.rank == Rank::Leads);
            line += LINE;
        }
        if has_log {
            self.put_log(x, line - 9, after);
        }
    }

    fn put(&mut self, x: i32, y: i32, words: String, colour: &'static str, is_bold: bool) {
        let ch = if is_bold { CHAR_WIDTH + 1 } else { CHAR_WIDTH };
        let width = words.chars().count() as i32 * ch;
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

    fn put_log(&mut self, x: i32, y: i32, state: &State) {
        if let Some(log) = &state.log {
            let count = log.rounds.len().min(LOG_MAX) as i32;
            self.taken.push([x, y, count * 13 + 22, 17]);
            self.logs.push((x, y, log.clone()));
        }
    }

    /// Lays out lost packets, with one arrow for all receivers on one side.
    fn place_lost(&mut self, diagram: &Diagram) {
        for message in diagram.messages.iter().filter(|m| m.arrivals.is_empty()) {
            let lane = diagram.rows[message.row].lane;
            let to = message.to.min(self.lanes.len() - 1);
            let side = if to < lane { -1 } else { 1 };
            let start = (self.lanes[lane], self.outs[message.row]);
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
        for lost in self.lost.clone() {
            let words = format!("{} to {}", lost.label, lost.receivers.join(" "));
            let width = label_width(&words);
            let (x, y) = lost.end;
            let beyond = match x > lost.start.0 {
                true => x + 9,
                false => x - 9 - width,
            };
            let middle = x - width / 2;
            self.put_label(words, &[(beyond, y + 4), (middle, y + 17), (middle, y - 8)]);
        }
    }

    /// Puts a label at the candidate position with the least overlap.
    fn put_label(&mut self, words: String, places: &[(i32, i32)]) {
        let (width, lines) = (label_width(&words), wrap(&words, LINE_CHARS));
        let height = 13 * lines.len() as i32;
        let areas = places
            .iter()
            .map(|(x, y)| [*x, y + 3 - height, width, height]);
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
            let (x, y) = (
                self.lanes[diagram.rows[message.row].lane],
                self.outs[message.row],
            );
            let across = self.lanes[message.to.min(self.lanes.len() - 1)] - x;
            let down = self.rows[*arrival] - y;
            // The label of a packet to the sender itself goes beside the lane.
            let (half, aside) = match across.abs() {
                0 => (50, -12),
                across => (50 * gap / across, label_width(&message.label) / 2),
            };
            let (here, there) = (100 - half, half);
            let near = [here, there, here - 5, here + 5, there - 5, there + 5];
            let parts = near.into_iter().chain([50, 42, 58, 34, 66, 26, 74, 20, 80]);
            let left = x - aside;
            let places = parts.map(|part| (left + across * part / 100, y + down * part / 100 - 4));
            self.put_label(message.label.clone(), &places.collect::<Vec<_>>());
        }
    }

    fn place_end(&mut self, diagram: &Diagram) {
        let mut height = self.bottom + 14;
        if let Some(ending) = &diagram.ending {
            let room = ((self.width - 80) / CHAR_WIDTH) as usize;
            self.ending = wrap(&ending.what, room);
            let has_log = |lane: &usize| diagram.begins[*lane].log.is_some();
            let facts = match () {
                () if ending.lanes.is_empty() => 0,
                () if ending.lanes.iter().any(has_log) => 44,
                () => 24,
            };
            self.ending_height = 34 + self.ending.len() as i32 * 16 + facts;
            height += self.ending_height;
        }
        let columns = ((self.width - 28) / LEGEND_WIDTH).max(1);
        let rows = (diagram.legend.len() as i32 + columns - 1) / columns;
        self.height = height + 24 + rows * 22;
    }
}

/// The approximate width of an arrow's label, in pixels.
fn label_width(words: &str) -> i32 {
    words.chars().count().min(LINE_CHARS) as i32 * 65 / 10
}
