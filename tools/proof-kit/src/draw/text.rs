//! Renders a diagram for the terminal: a column for each member, with time running downwards.
//!
//! A *lane* is the vertical line of a node, and a *row* is one event. Each line of output is built
//! as a vector of characters. It starts with the lanes alone, and marks, arrows and labels are then
//! written over it.

use super::{Cause, Diagram, Log, Rank, Row, State, wrap};

impl Diagram {
    /// The diagram as text.
    pub fn text(&self) -> String {
        let mut sheet = Sheet::new(self);
        for index in 0..self.rows.len() {
            sheet.row(index);
        }
        sheet.ending();
        sheet.out
    }
}

/// The width of the time column.
const MARGIN: usize = 11;

/// The text so far, and the state of each lane at its end.
struct Sheet<'d> {
    diagram: &'d Diagram,
    out: String,
    /// The width of a lane, in characters.
    width: usize,
    /// Each node's state after the rows drawn so far.
    states: Vec<State>,
    is_down: Vec<bool>,
    /// The time of the latest row. The margin shows a time only when it changes.
    micros: Option<u64>,
}

impl<'d> Sheet<'d> {
    /// Starts the text with the names of the lanes and, unless they are all blank, the initial
    /// states.
    fn new(diagram: &'d Diagram) -> Self {
        let lanes = diagram.lanes.len();
        let mut sheet = Sheet {
            diagram,
            out: String::new(),
            // Aim for 132 columns in all.
            width: (132 / lanes.max(1)).clamp(20, 30),
            states: diagram.initial_states.clone(),
            is_down: vec![false; lanes],
            micros: None,
        };

        let mut head = sheet.blank();
        for (lane, name) in diagram.lanes.iter().enumerate() {
            let at = sheet.column(lane);
            write(&mut head, at, name);
        }
        sheet.line("ms", &head);

        let initial_states = diagram.initial_states.iter().enumerate();
        if !diagram.initial_states.iter().all(State::is_blank) {
            for describe in [role_text, log] {
                let mut line = sheet.lanes();
                for (lane, state) in initial_states.clone() {
                    sheet.beside(&mut line, lane, &describe(state));
                }
                sheet.line("", &line);
            }
        }
        sheet
    }

    /// The column of a lane's vertical line.
    fn column(&self, lane: usize) -> usize {
        lane * self.width + 1
    }

    fn blank(&self) -> Vec<char> {
        vec![' '; self.diagram.lanes.len() * self.width]
    }

    /// A line with nothing but the lanes.
    fn lanes(&self) -> Vec<char> {
        let mut line = self.blank();
        for (lane, state) in self.states.iter().enumerate() {
            let at = self.column(lane);
            line[at] = match state.rank {
                _ if self.is_down[lane] => '┊',
                Rank::Leads => '║',
                Rank::Plain | Rank::Tries => '│',
            };
        }
        line
    }

    /// Writes text to the right of a lane, and cuts it off before the next lane.
    fn beside(&self, line: &mut [char], lane: usize, words: &str) {
        let room = self.width - 3;
        let words: String = words.chars().take(room).collect();
        write(line, self.column(lane) + 2, &words);
    }

    /// Appends a line to the output, after the text of its time column.
    fn line(&mut self, margin: &str, line: &[char]) {
        let line: String = line.iter().collect();
        let line = format!("{margin:>width$} {line}", width = MARGIN - 1);
        self.out.push_str(line.trim_end());
        self.out.push('\n');
    }

    /// Draws one event, with its notes and the packets that were lost from it.
    fn row(&mut self, index: usize) {
        let row = &self.diagram.rows[index];
        let mut words = row_text(row);
        let before = self.states[row.lane].clone();
        match row.cause {
            Cause::Crash(_) => self.is_down[row.lane] = true,
            Cause::Restart => self.is_down[row.lane] = false,
            _ => {}
        }
        if let Some(state) = &row.state {
            words.extend(changes(&before, state));
            self.states[row.lane].clone_from(state);
        }

        let mut margin = String::new();
        if self.micros != Some(row.micros) {
            margin = format!("{}.{:03}", row.micros / 1000, row.micros % 1000);
        }

        let mut line = self.lanes();
        let mut mark = mark(&row.cause);
        let room = self.width - 3;
        let mut words: Vec<String> = words.iter().flat_map(|words| wrap(words, room)).collect();
        // The event's own line holds the arrow, a cluster-wide event, or else the first note.
        if let Cause::Receives(message) = row.cause {
            let rest = self.arrow(&mut line, message, row.lane);
            words.splice(..0, rest);
        } else if let Cause::World(what) = &row.cause {
            line = vec!['╌'; line.len()];
            write(&mut line, 2, &format!(" {what} "));
            mark = '╌';
        } else if !words.is_empty() {
            self.beside(&mut line, row.lane, &words.remove(0));
        }

        let at = self.column(row.lane);
        line[at] = mark;
        // A line with only the default mark and no text is hidden.
        if mark != '·' || line.iter().any(|ch| ch.is_alphanumeric()) {
            self.line(&margin, &line);
            self.micros = Some(row.micros);
        }
        // Once any time has been shown, a hidden row counts as having shown its time too.
        self.micros = self.micros.map(|_| row.micros);

        // The remaining notes get a line each.
        for words in words {
            let mut line = self.lanes();
            self.beside(&mut line, row.lane, &words);
            self.line("", &line);
        }
        self.lost(index);
    }

    /// Draws the lost packets of a row.
    fn lost(&mut self, row: usize) {
        let diagram = self.diagram;
        for message in diagram.messages.iter().filter(|message| message.row == row) {
            if message.arrivals.is_empty() {
                let lane = diagram.rows[row].lane;
                let to = diagram.lanes.get(message.to).map_or("?", String::as_str);
                for words in wrap(&format!("╌✗ {} to {to}", message.label), self.width - 3) {
                    let mut line = self.lanes();
                    self.beside(&mut line, lane, &words);
                    self.line("", &line);
                }
            }
        }
    }

    /// Draws a packet that arrives, and returns the lines of its label that did not fit.
    fn arrow(&self, line: &mut [char], message: usize, to: usize) -> Vec<String> {
        let message = &self.diagram.messages[message];
        let from = self.diagram.rows[message.row].lane;
        if from == to {
            let mut lines = wrap(&format!("{} from itself", message.label), self.width - 3);
            self.beside(line, to, &lines.remove(0));
            return lines;
        }

        let start = self.column(from);
        let end = self.column(to);
        let low = start.min(end);
        let high = start.max(end);
        // The shaft crosses the lanes between the sender and the receiver.
        for cell in &mut line[low + 1..high] {
            *cell = if *cell == ' ' { '─' } else { '┼' };
        }
        line[start] = '○';

        // The label goes in the gap beside the receiver.
        let gap = if to > from { end - self.width } else { end };
        let room = self.width.saturating_sub(5);
        let mut lines = wrap(&message.label, room);
        let label = lines.remove(0);
        let len = label.chars().count() + 2;
        write(
            line,
            gap + 1 + (self.width - 1 - len) / 2,
            &format!(" {label} "),
        );

        if to > from {
            line[end - 1] = '►';
        } else {
            line[end + 1] = '◄';
        }
        lines
    }

    /// Writes the violation, if any, and the final states of the nodes involved.
    fn ending(&mut self) {
        let diagram = self.diagram;
        let line = self.lanes();
        self.line("", &line);

        let Some(ending) = &diagram.ending else {
            self.out.push_str("ends sound\n");
            return;
        };
        self.out
            .push_str(&format!("✖ {}: {}\n", ending.law, ending.what));
        for lane in &ending.lanes {
            if let (Some(name), Some(state)) = (diagram.lanes.get(*lane), self.states.get(*lane)) {
                let down = if self.is_down[*lane] { "down" } else { "" };
                let mut words = vec![down.into(), role_text(state), log(state)];
                words.retain(|words| !words.is_empty());
                self.out
                    .push_str(&format!("    {name}: {}\n", words.join(", ")));
            }
        }
    }
}

/// Overwrites a line with text from the column `at` on. Text beyond its end is dropped.
fn write(line: &mut [char], at: usize, words: &str) {
    for (cell, ch) in line.iter_mut().skip(at).zip(words.chars()) {
        *cell = ch;
    }
}

/// The symbol on a node's lane for the cause of an event.
fn mark(cause: &Cause) -> char {
    match cause {
        Cause::Receives(_) => '●',
        Cause::Timeout => '◷',
        Cause::Disk => '▪',
        Cause::Asked(_) => '◆',
        Cause::Crash(_) => '✖',
        Cause::Restart => '↻',
        Cause::World(_) => '╌',
        Cause::Other(_) => '·',
    }
}

/// The text of a row, apart from its state changes.
pub(super) fn row_text(row: &Row) -> Vec<String> {
    let words = match &row.cause {
        Cause::Receives(_) | Cause::World(_) => "",
        Cause::Timeout => "timeout",
        Cause::Disk => "stored",
        Cause::Crash(left) if left.is_empty() => "CRASH",
        Cause::Crash(left) => &format!("CRASH, {left}"),
        Cause::Restart => "restart",
        Cause::Asked(what) | Cause::Other(what) => what,
    };
    let words = Some(words.to_owned()).filter(|words| !words.is_empty());
    words.into_iter().chain(row.notes.iter().cloned()).collect()
}

/// Describes a node's role and round, such as `LEADER of term 3`.
pub(super) fn role_text(state: &State) -> String {
    let (name, number) = state.round;
    match state.rank {
        _ if name.is_empty() || state.role.is_empty() => state.role.into(),
        Rank::Leads => format!("{} of {name} {number}", state.role.to_uppercase()),
        Rank::Plain | Rank::Tries => format!("{}, {name} {number}", state.role),
    }
}

/// Describes a node's log: its last index, and how much of it is on disk.
pub(super) fn log(state: &State) -> String {
    match &state.log {
        None => String::new(),
        Some(log) if log.durable >= log.last() => format!("log {} on disk", log.last()),
        Some(log) => format!("log {}, {} on disk", log.last(), log.durable),
    }
}

/// Describes the changes of a node's role, round and log.
fn changes(before: &State, after: &State) -> Vec<String> {
    let mut words = Vec::new();
    if after.role.is_empty() {
        // A node without a role shows no round either.
    } else if before.role != after.role {
        words.push(role_text(after));
    } else if before.round != after.round {
        words.push(format!("{} {}", after.round.0, after.round.1));
    }

    let blank = Log::default();
    let old = before.log.as_ref().unwrap_or(&blank);
    let Some(new) = &after.log else {
        return words;
    };
    // Entries may have been replaced without a change in the length of the log.
    let entries_differ = old.rounds != new.rounds && old.base == new.base;
    if old.last() != new.last() || entries_differ || old.durable != new.durable {
        words.push(log(after));
    }
    if old.commit != new.commit {
        words.push(format!("commit {}", new.commit));
    }
    words
}
