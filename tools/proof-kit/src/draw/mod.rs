//! Space-time (Lamport) diagrams: a lane for each node, time downwards, an arrow for each packet.
//!
//! [`Story::draw`](crate::Story::draw) turns a trace of any protocol into a [`Diagram`]. You can
//! also build one by hand. It renders as [text](Diagram::text) for the terminal, as
//! [SVG](Diagram::svg), and as a [log](Diagram::shiviz) with vector clocks.
//!
//! ```
//! use proof_kit::draw::{Cause, Diagram, PENS, Rank, State};
//!
//! let mut diagram = Diagram::new("a vote", ["n1", "n2"]);
//! diagram.step(0, 1000, Cause::Timeout);
//! diagram.state(State { rank: Rank::Tries, role: "candidate", round: ("view", 2), log: None });
//! let vote = diagram.send(1, PENS[0], "vote?");
//! diagram.step(1, 3000, Cause::Receives(vote));
//! diagram.end("one-leader", "nobody leads", &[0, 1]);
//! assert!(diagram.text().contains("vote?"));
//! ```

mod layout;
mod shiviz;
mod story;
mod svg;
mod text;

/// A node's leadership status, which sets the style of its lane.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Rank {
    /// A follower or an ordinary node.
    #[default]
    Plain,
    /// A candidate.
    Tries,
    /// The leader, or the holder of something exclusive such as a lock.
    Leads,
}

/// The state of a node, as a diagram shows it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// The node's leadership status.
    pub rank: Rank,
    /// The node's role, in one word. If this is empty, no role is shown.
    pub role: &'static str,
    /// The protocol's name for a round (`term`, `ballot`) and the current number. Each round has a
    /// colour.
    pub round: (&'static str, u64),
    /// The node's log, if it has one.
    pub log: Option<Log>,
}

/// A log, as it is shown.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Log {
    /// The index before the first entry, up to which a snapshot covers the log.
    pub base: u64,
    /// The round of each entry.
    pub rounds: Vec<u64>,
    /// The last entry that is on the disk.
    pub durable: u64,
    /// The last entry that is known to be committed.
    pub commit: u64,
}

impl State {
    /// The state of a leader or a lock holder, with its role and round.
    pub fn leads(role: &'static str, round: (&'static str, u64)) -> Self {
        State {
            rank: Rank::Leads,
            role,
            round,
            log: None,
        }
    }

    /// Whether there is nothing to show: an ordinary node in round 0, with an empty log or none.
    fn is_blank(&self) -> bool {
        let has_log = self.log.as_ref().is_some_and(|log| *log != Log::default());
        (self.rank, self.round.1) == (Rank::Plain, 0) && !has_log
    }
}

impl Log {
    /// The index of the last entry.
    pub fn last(&self) -> u64 {
        self.base + self.rounds.len() as u64
    }
}

/// The arrow style for a kind of packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pen {
    /// A name that is unique within the diagram.
    pub name: &'static str,
    /// A colour, as SVG writes it.
    pub colour: &'static str,
    /// The width of the line, in tenths of a pixel.
    pub width: u32,
    /// Lengths of dashes and gaps, as SVG writes them.
    pub dashes: &'static str,
}

/// Pens for protocols that have none of their own.
pub const PENS: [Pen; 4] = [
    Pen::new("a", "#222222", 17, ""),
    Pen::new("b", "#6a2c91", 20, ""),
    Pen::new("c", "#8a4b12", 15, "5 4"),
    Pen::new("d", "#555555", 14, "2 3"),
];

impl Pen {
    /// A pen with a name, a colour, a width in tenths of a pixel, and dashes.
    pub const fn new(
        name: &'static str,
        colour: &'static str,
        width: u32,
        dashes: &'static str,
    ) -> Self {
        Pen {
            name,
            colour,
            width,
            dashes,
        }
    }
}

/// A symbol that the legend explains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Sign {
    /// A kind of packet.
    Arrow(Pen),
    /// A packet is lost.
    Lost,
    /// A member crashes.
    Crash,
    /// A member restarts.
    Restart,
    /// The lane of a node in this state, or its log if it has one.
    State(State),
}

/// The cause of an event at a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A packet arrives. The id comes from [`Diagram::send`].
    Receives(usize),
    /// A timer fires.
    Timeout,
    /// A write completes.
    Disk,
    /// A request from a client or an operator.
    Asked(String),
    /// The node crashes. The text says what was lost.
    Crash(String),
    /// The node restarts.
    Restart,
    /// A cluster-wide event, such as a partition or its healing.
    World(String),
    /// Any other event, with its description.
    Other(String),
}

/// An event at a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The lane of the node at which the event happens.
    pub lane: usize,
    /// Microseconds since the beginning.
    pub micros: u64,
    /// The event's cause.
    pub cause: Cause,
    /// The node's new state, if it changed.
    pub state: Option<State>,
    /// Further text to show.
    pub notes: Vec<String>,
}

/// A packet, which is drawn as an arrow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The row in which the packet was sent.
    pub row: usize,
    /// The receiver's lane.
    pub to: usize,
    /// The style of the arrow.
    pub pen: Pen,
    /// A short description.
    pub label: String,
    /// The rows in which the packet arrived: none if it was lost, and several if it was duplicated.
    pub arrivals: Vec<usize>,
}

/// The violation with which a diagram ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ending {
    /// The violated invariant.
    pub law: String,
    /// The facts that contradict each other.
    pub what: String,
    /// The nodes involved.
    pub lanes: Vec<usize>,
}

/// A space-time diagram.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diagram {
    title: String,
    /// The name of each node.
    lanes: Vec<String>,
    /// The initial state of each node.
    initial_states: Vec<State>,
    /// The events, in the order in which they happened.
    rows: Vec<Row>,
    messages: Vec<Message>,
    ending: Option<Ending>,
    /// Each symbol of the legend, with its explanation.
    legend: Vec<(Sign, String)>,
}

impl Diagram {
    /// An empty diagram, with a lane for each of these node names.
    pub fn new<'n>(title: &str, lanes: impl IntoIterator<Item = &'n str>) -> Self {
        let lanes: Vec<String> = lanes.into_iter().map(str::to_owned).collect();
        Diagram {
            title: title.into(),
            initial_states: vec![State::default(); lanes.len()],
            lanes,
            rows: Vec::new(),
            messages: Vec::new(),
            ending: None,
            legend: Vec::new(),
        }
    }

    /// Sets a node's initial state.
    pub fn begin(&mut self, lane: usize, state: impl Into<State>) {
        if let Some(begin) = self.initial_states.get_mut(lane) {
            *begin = state.into();
        }
    }

    /// Adds an event at the node of `lane`, `micros` microseconds after the start.
    pub fn step(&mut self, lane: usize, micros: u64, cause: Cause) {
        let row = self.rows.len();
        // A packet that was never sent has no arrow, so its arrival is shown as text.
        let cause = match cause {
            Cause::Receives(message) if message >= self.messages.len() => {
                Cause::Other("receives".into())
            }
            cause => cause,
        };
        if let Cause::Receives(message) = cause {
            self.messages[message].arrivals.push(row);
        }
        self.rows.push(Row {
            lane: lane.min(self.lanes.len().saturating_sub(1)),
            micros,
            cause,
            state: None,
            notes: Vec::new(),
        });
    }

    /// Sets the node's state after the latest event.
    pub fn state(&mut self, state: impl Into<State>) {
        if let Some(row) = self.rows.last_mut() {
            row.state = Some(state.into());
        }
    }

    /// Adds a note to the latest event.
    pub fn note(&mut self, words: &str) {
        if let Some(row) = self.rows.last_mut() {
            row.notes.push(words.into());
        }
    }

    /// Adds a packet sent in the latest event, and returns its id for [`Cause::Receives`].
    pub fn send(&mut self, to: usize, pen: impl Into<Pen>, label: &str) -> usize {
        self.messages.push(Message {
            row: self.rows.len().saturating_sub(1),
            to,
            pen: pen.into(),
            label: label.into(),
            arrivals: Vec::new(),
        });
        self.messages.len() - 1
    }

    /// Ends the diagram with a violation of the invariant named `law`. `what` describes the
    /// violation, and `lanes` are the nodes involved.
    pub fn end(&mut self, law: &str, what: &str, lanes: &[usize]) {
        let lanes = lanes.iter().copied();
        self.ending = Some(Ending {
            law: law.into(),
            what: what.into(),
            lanes: lanes.filter(|lane| *lane < self.lanes.len()).collect(),
        });
    }

    /// Adds a sign to the legend, unless it is there already.
    pub fn explain(&mut self, sign: Sign, words: &str) {
        if self.legend.iter().all(|(known, _)| *known != sign) {
            self.legend.push((sign, words.into()));
        }
    }

    /// Each node's state after the last row.
    fn final_states(&self) -> Vec<State> {
        let mut final_states = self.initial_states.clone();
        for row in &self.rows {
            if let (Some(state), Some(end)) = (&row.state, final_states.get_mut(row.lane)) {
                end.clone_from(state);
            }
        }
        final_states
    }
}

/// Breaks text into lines of at most `room` characters, between words where it can.
fn wrap(words: &str, room: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest: &[char] = &words.replace('\n', " ").chars().collect::<Vec<_>>();
    while rest.len() > room.max(1) {
        // Break at the last space that fits, or else in the middle of the word.
        let space = rest[..=room].iter().rposition(|ch| *ch == ' ');
        let (line, after) = rest.split_at(space.filter(|at| *at > 0).unwrap_or(room.max(1)));
        lines.push(line.iter().collect());
        rest = after.strip_prefix(&[' ']).unwrap_or(after);
    }
    lines.push(rest.iter().collect());
    lines
}
