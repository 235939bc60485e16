//! Space-time diagrams of Raft: [`proof_kit::draw`] with Raft's roles, terms and message types.
//!
//! A [`Diagram`] is plain data. [`Diagram::of`] builds one from a replayed scenario, and a model
//! checker can build one from its counterexample.
//!
//! ```
//! use simulator::draw::{Cause, Diagram, Kind, Role, State};
//!
//! let mut diagram = Diagram::new("a vote", ["n1", "n2"]);
//! diagram.step(0, 1000, Cause::Timeout);
//! diagram.state(State { role: Role::Candidate, term: 2, ..State::default() });
//! let vote = diagram.send(1, Kind::Election, "vote?");
//! diagram.step(1, 3000, Cause::Receives(vote));
//! diagram.end("election-safety", "nobody leads", &[0, 1]);
//! assert!(diagram.text().contains("vote?"));
//! ```

mod of;

use std::ops::{Deref, DerefMut};

use proof_kit::draw::{self, Log, Pen, Rank, Sign};

pub use proof_kit::draw::{Cause, Ending, Message, Row};

/// A node's role.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Role {
    /// A follower or non-voter.
    #[default]
    Follower,
    /// A candidate.
    Candidate,
    /// A leader.
    Leader,
}

/// What is shown of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The index before the first entry of `log`: what a snapshot covers.
    pub base: u64,
    /// The terms of its entries.
    pub log: Vec<u64>,
    /// The last entry that is on its disk.
    pub durable: u64,
    /// The last entry that it knows to be committed.
    pub commit: u64,
}

impl State {
    /// The last entry.
    pub fn last(&self) -> u64 {
        self.base + self.log.len() as u64
    }
}

impl From<State> for draw::State {
    fn from(state: State) -> Self {
        let (rank, role) = match state.role {
            Role::Follower => (Rank::Plain, "follower"),
            Role::Candidate => (Rank::Tries, "candidate"),
            Role::Leader => (Rank::Leads, "leader"),
        };
        let log = Some(Log {
            base: state.base,
            rounds: state.log,
            durable: state.durable,
            commit: state.commit,
        });
        let round = ("term", state.term);
        draw::State {
            rank,
            role,
            round,
            log,
        }
    }
}

/// What kind of message an arrow stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A vote request or response.
    Election,
    /// A pre-vote request or response.
    PreVote,
    /// Entries or a heartbeat.
    Append,
    /// An acknowledgement.
    Ack,
    /// A snapshot chunk.
    Snapshot,
}

impl From<Kind> for Pen {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Election => Pen::new("Election", "#6a2c91", 20, ""),
            Kind::PreVote => Pen::new("PreVote", "#6a2c91", 13, "5 4"),
            Kind::Append => Pen::new("Append", "#222222", 17, ""),
            Kind::Ack => Pen::new("Ack", "#555555", 12, "2 3"),
            Kind::Snapshot => Pen::new("Snapshot", "#8a4b12", 32, ""),
        }
    }
}

/// A space-time diagram. See [`proof_kit::draw::Diagram`] for its methods.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diagram(draw::Diagram);

impl Diagram {
    /// An empty diagram of these nodes.
    pub fn new<'n>(title: &str, lanes: impl IntoIterator<Item = &'n str>) -> Self {
        let lanes: Vec<&str> = lanes.into_iter().collect();
        let mut diagram = draw::Diagram::new(title, lanes.iter().copied());
        for lane in 0..lanes.len() {
            diagram.begin(lane, State::default());
        }
        for (kind, words) in [
            (Kind::PreVote, "pre-vote"),
            (Kind::Election, "vote"),
            (Kind::Append, "append"),
            (Kind::Ack, "acknowledgement"),
            (Kind::Snapshot, "snapshot chunk"),
        ] {
            diagram.explain(Sign::Arrow(kind.into()), words);
        }
        diagram.explain(Sign::Lost, "lost");
        diagram.explain(Sign::Crash, "crash");
        diagram.explain(Sign::Restart, "restart");
        let lane = |role| draw::State {
            log: None,
            ..State {
                role,
                term: 1,
                ..State::default()
            }
            .into()
        };
        diagram.explain(Sign::State(lane(Role::Leader)), "leads (colour: term)");
        diagram.explain(Sign::State(lane(Role::Candidate)), "candidate");
        for (log, commit, words) in [
            (vec![1, 2], 0, "entry: on disk, not yet"),
            (vec![1], 1, "committed"),
        ] {
            let state = State {
                log,
                durable: 1,
                commit,
                ..State::default()
            };
            diagram.explain(Sign::State(state.into()), words);
        }
        Diagram(diagram)
    }
}

impl Deref for Diagram {
    type Target = draw::Diagram;

    fn deref(&self) -> &draw::Diagram {
        &self.0
    }
}

impl DerefMut for Diagram {
    fn deref_mut(&mut self) -> &mut draw::Diagram {
        &mut self.0
    }
}
