//! Space-time (Lamport) diagrams: a lane for each node, time downwards, an arrow for each packet.
//!
//! [`Story::draw`](crate::Story::draw) makes a [`Diagram`] of what happened in a group of any protocol. It is plain data that anybody
//! else can fill as well. It is drawn as [text](Diagram::text) for the terminal, as [SVG](Diagram::svg) for a talk, and as a
//! [log](Diagram::shiviz) with vector clocks.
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

/// How a member stands among the others; its lane shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Rank {
    /// As one among others.
    #[default]
    Plain,
    /// It tries to lead.
    Tries,
    /// It leads, or has what only one may have.
    Leads,
}

/// What is shown of a member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// How it stands.
    pub rank: Rank,
    /// What it is, in a word. Without one nothing is said of it.
    pub role: &'static str,
    /// What its protocol calls a round, as `term` or `ballot`, and in which one it is. Each round has a colour.
    pub round: (&'static str, u64),
    /// Its log, if it has one.
    pub log: Option<Log>,
}

/// A log, as it is shown.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Log {
    /// The index before its first entry: what a snapshot covers.
    pub base: u64,
    /// The round of each entry.
    pub rounds: Vec<u64>,
    /// The last entry that is on the disk.
    pub durable: u64,
    /// The last entry that is known to be committed.
    pub commit: u64,
}

impl State {
    /// It leads, or has what only one may have: what it is, in a word, and its round.
    pub fn leads(role: &'static str, round: (&'static str, u64)) -> Self {
        State {
            rank: Rank::Leads,
            role,
            round,
            log: None,
        }
    }

    /// Whether nothing has come of it yet.
    fn is_blank(&self) -> bool {
        let has_log = self.log.as_ref().is_some_and(|log| *log != Log::default());
        (self.rank, self.round.1) == (Rank::Plain, 0) && !has_log
    }
}

impl Log {
    /// The last entry.
    pub fn last(&self) -> u64 {
        self.base + self.rounds.len() as u64
    }
}

/// How the arrows of a kind of packet look.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pen {
    /// Its name, another one for each pen of a picture.
    pub name: &'static str,
    /// A colour, as SVG writes it.
    pub colour: &'static str,
    /// In tenths of a pixel.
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

/// Something that the legend explains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Sign {
    /// A kind of packet.
    Arrow(Pen),
    /// A packet is lost.
    Lost,
    /// A member crashes.
    Crash,
    /// A member comes back.
    Restart,
    /// The lane of such a member, or its log if it has one.
    State(State),
}

/// Why something happens at a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A packet arrives; as [`Diagram::send`] called it.
    Receives(usize),
    /// A timer.
    Timeout,
    /// A write has ended.
    Disk,
    /// A client or an operator asks for something.
    Asked(String),
    /// The member crashes; what it leaves.
    Crash(String),
    /// The member comes back.
    Restart,
    /// Something that concerns everybody: a partition, its end.
    World(String),
    /// Anything else.
    Other(String),
}

/// Something happens at a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The member.
    pub lane: usize,
    /// Microseconds since the beginning.
    pub micros: u64,
    /// Why.
    pub cause: Cause,
    /// What the member is afterwards, if that changed.
    pub state: Option<State>,
    /// What else is worth saying.
    pub notes: Vec<String>,
}

/// A packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// In which row it was sent.
    pub row: usize,
    /// To which member.
    pub to: usize,
    /// How it is drawn.
    pub pen: Pen,
    /// A few words.
    pub label: String,
    /// In which rows it arrived.
    pub arrivals: Vec<usize>,
}

/// How it ended badly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ending {
    /// The law that was broken.
    pub law: String,
    /// The facts that contradict each other.
    pub what: String,
    /// The members that it is about.
    pub lanes: Vec<usize>,
}

/// A space-time diagram.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diagram {
    title: String,
    lanes: Vec<String>,
    begins: Vec<State>,
    rows: Vec<Row>,
    messages: Vec<Message>,
    ending: Option<Ending>,
    legend: Vec<(Sign, String)>,
}

impl Diagram {
    /// An empty diagram of these members.
    pub fn new<'n>(title: &str, lanes: impl IntoIterator<Item = &'n str>) -> Self {
        let lanes: Vec<String> = lanes.into_iter().map(str::to_owned).collect();
        Diagram {
            title: title.into(),
            begins: vec![State::default(); lanes.len()],
            lanes,
            rows: Vec::new(),
            messages: Vec::new(),
            ending: None,
            legend: Vec::new(),
        }
    }

    /// What a member is before anything happens.
    pub fn begin(&mut self, lane: usize, state: impl Into<State>) {
        if let Some(begin) = self.begins.get_mut(lane) {
            *begin = state.into();
        }
    }

    /// Something happens at a member that is one of the lanes.
    pub fn step(&mut self, lane: usize, micros: u64, cause: Cause) {
        let row = self.rows.len();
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

    /// In the latest step the member became this.
    pub fn state(&mut self, state: impl Into<State>) {
        if let Some(row) = self.rows.last_mut() {
            row.state = Some(state.into());
        }
    }

    /// Something worth saying about the latest step.
    pub fn note(&mut self, words: &str) {
        if let Some(row) = self.rows.last_mut() {
            row.notes.push(words.into());
        }
    }

    /// In the latest step the member sends a packet; returns what to call it.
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

    /// It ends with a contradiction about these members.
    pub fn end(&mut self, law: &str, what: &str, lanes: &[usize]) {
        let lanes = lanes.iter().copied();
        self.ending = Some(Ending {
            law: law.into(),
            what: what.into(),
            lanes: lanes.filter(|lane| *lane < self.lanes.len()).collect(),
        });
    }

    /// The legend explains a sign, once.
    pub fn explain(&mut self, sign: Sign, words: &str) {
        if self.legend.iter().all(|(known, _)| *known != sign) {
            self.legend.push((sign, words.into()));
        }
    }

    /// What each member is after the last row.
    fn ends(&self) -> Vec<State> {
        let mut ends = self.begins.clone();
        for row in &self.rows {
            if let (Some(state), Some(end)) = (&row.state, ends.get_mut(row.lane)) {
                end.clone_from(state);
            }
        }
        ends
    }
}

/// Breaks text into lines of at most `room` characters, between words where it can.
fn wrap(words: &str, room: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest: &[char] = &words.replace('\n', " ").chars().collect::<Vec<_>>();
    while rest.len() > room.max(1) {
        let blank = rest[..=room].iter().rposition(|letter| *letter == ' ');
        let (line, after) = rest.split_at(blank.filter(|at| *at > 0).unwrap_or(room.max(1)));
        lines.push(line.iter().collect());
        rest = after.strip_prefix(&[' ']).unwrap_or(after);
    }
    lines.push(rest.iter().collect());
    lines
}
