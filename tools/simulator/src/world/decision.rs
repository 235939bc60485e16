//! The decisions that make up a run. Each has a name that stays valid when other decisions are
//! removed.
//!
//! A seeded run draws these decisions, and a scenario lists them. The same functions of [`World`]
//! execute both, so replaying a seed's decisions reproduces its run.
//!
//! [`World`]: crate::world::World

use core::fmt;

use raft_core::message::Body;
use raft_core::{LogIndex, Message};

/// The message type of a frame, as a scenario names it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FrameKind {
    /// A pre-vote request.
    PreVote,
    /// A pre-vote response.
    PreVoteReply,
    /// A `RequestVote`.
    Vote,
    /// A vote response.
    VoteReply,
    /// An `AppendEntries`, which may be a heartbeat.
    Append,
    /// An append response.
    Ack,
    /// A snapshot chunk.
    Chunk,
    /// A `ReadIndex` request.
    ReadRequest,
    /// A `ReadIndex` response.
    ReadReply,
    /// Tells a node to campaign, in a leadership transfer.
    TimeoutNow,
    /// Asks a follower to quiesce.
    Quiet,
    /// The response to that, or notice that a node is awake.
    QuietReply,
    /// Entries without payload, or a heartbeat, to a witness.
    Hollow,
}

impl FrameKind {
    /// All values, with their keywords.
    pub const ALL: [(&'static str, FrameKind); 13] = [
        ("pre-vote", FrameKind::PreVote),
        ("pre-vote-reply", FrameKind::PreVoteReply),
        ("vote", FrameKind::Vote),
        ("vote-reply", FrameKind::VoteReply),
        ("append", FrameKind::Append),
        ("ack", FrameKind::Ack),
        ("chunk", FrameKind::Chunk),
        ("read-request", FrameKind::ReadRequest),
        ("read-reply", FrameKind::ReadReply),
        ("timeout-now", FrameKind::TimeoutNow),
        ("quiet", FrameKind::Quiet),
        ("quiet-reply", FrameKind::QuietReply),
        ("hollow", FrameKind::Hollow),
    ];

    /// Its keyword in a scenario.
    pub fn word(self) -> &'static str {
        let mut all = FrameKind::ALL.into_iter();
        all.find(|(_, kind)| *kind == self)
            .map_or("frame", |(word, _)| word)
    }

    /// The kind with this keyword.
    pub fn by_word(word: &str) -> Option<FrameKind> {
        let mut all = FrameKind::ALL.into_iter();
        all.find(|(other, _)| *other == word).map(|(_, kind)| kind)
    }
}

/// Identifies a frame by its content, independently of what else was sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FrameName {
    /// What it carries.
    pub kind: FrameKind,
    /// The host that sent it.
    pub from: u8,
    /// The host that it goes to.
    pub to: u8,
    /// Its term.
    pub term: u32,
    /// For an append, the preceding index and the entry count. For an acknowledgement, its index.
    /// For a chunk, the snapshot's index and the offset. Otherwise unused.
    pub detail: (u64, u64),
    /// Distinguishes otherwise identical frames, counting from 1.
    pub number: u32,
}

impl FrameName {
    /// The name of a message, as if it were the first one.
    pub fn of(from: usize, to: usize, message: &Message<'_>) -> Self {
        let (kind, detail) = match &message.body {
            Body::PreVote(_) => (FrameKind::PreVote, (0, 0)),
            Body::PreVoteReply(_) => (FrameKind::PreVoteReply, (0, 0)),
            Body::Vote(_) => (FrameKind::Vote, (0, 0)),
            Body::VoteReply(_) => (FrameKind::VoteReply, (0, 0)),
            Body::Append(m) => {
                let prev: LogIndex = m.prev.index;
                let count = m.entries.iter(prev).count();
                (FrameKind::Append, (prev.value(), count as u64))
            }
            Body::Hollow(m) => (FrameKind::Hollow, (m.prev.index.value(), m.entries.count())),
            Body::Ack(m) => (FrameKind::Ack, (m.verified.value(), 0)),
            Body::Chunk(m) => (FrameKind::Chunk, (m.snapshot.last.index.value(), m.offset)),
            Body::ReadRequest(_) => (FrameKind::ReadRequest, (0, 0)),
            Body::ReadReply(_) => (FrameKind::ReadReply, (0, 0)),
            Body::TimeoutNow => (FrameKind::TimeoutNow, (0, 0)),
            Body::Quiet(_) => (FrameKind::Quiet, (0, 0)),
            Body::QuietReply(_) => (FrameKind::QuietReply, (0, 0)),
        };
        FrameName {
            kind,
            // A world has a handful of hosts.
            from: from as u8,
            to: to as u8,
            term: message.term.value(),
            detail,
            number: 1,
        }
    }
}

impl fmt::Display for FrameName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Pattern::from(*self).fmt(f)
    }
}

/// A pattern that selects frames in a scenario. An unset field matches every frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pattern {
    /// What it carries.
    pub kind: FrameKind,
    /// The host that sent it.
    pub from: u8,
    /// The host that it goes to.
    pub to: u8,
    /// Its term.
    pub term: Option<u32>,
    /// As in [`FrameName::detail`].
    pub detail: Option<(u64, u64)>,
    /// As in [`FrameName::number`]. If unset, it matches a frame that has not arrived yet.
    pub number: Option<u32>,
    /// If `number` is unset, whether to select the newest match rather than the oldest.
    pub is_newest: bool,
}

impl From<FrameName> for Pattern {
    fn from(name: FrameName) -> Self {
        Pattern {
            kind: name.kind,
            from: name.from,
            to: name.to,
            term: Some(name.term),
            detail: Some(name.detail),
            number: Some(name.number),
            is_newest: false,
        }
    }
}

impl Pattern {
    /// Whether the pattern matches this frame.
    pub fn fits(&self, name: &FrameName) -> bool {
        self.kind == name.kind
            && self.from == name.from
            && self.to == name.to
            && self.term.is_none_or(|term| term == name.term)
            && self.detail.is_none_or(|detail| detail == name.detail)
            && self.number.is_none_or(|number| number == name.number)
    }

    /// Whether nothing but the term tells frames of this kind apart.
    pub fn is_bare(&self) -> bool {
        !matches!(
            self.kind,
            FrameKind::Append | FrameKind::Hollow | FrameKind::Ack | FrameKind::Chunk
        )
    }

    /// The only matching name, if all fields are set.
    pub fn name(&self) -> Option<FrameName> {
        Some(FrameName {
            kind: self.kind,
            from: self.from,
            to: self.to,
            term: self.term?,
            detail: self.detail?,
            number: self.number?,
        })
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.kind.word();
        write!(f, "{word} {}->{}", self.from + 1, self.to + 1)?;
        if let Some(term) = self.term {
            write!(f, " term {term}")?;
        }
        match (self.kind, self.detail) {
            (FrameKind::Append | FrameKind::Hollow, Some((prev, count))) => {
                write!(f, " prev {prev} +{count}")?
            }
            (FrameKind::Ack, Some((index, _))) => write!(f, " upto {index}")?,
            (FrameKind::Chunk, Some((index, at))) => write!(f, " of {index} at {at}")?,
            _ => {}
        }
        match self.number {
            Some(number) => write!(f, " #{number}"),
            None if self.is_newest => f.write_str(" last"),
            None => Ok(()),
        }
    }
}

/// What survives of a disk's pending operations after a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Left {
    /// The number of operations that completed without being acknowledged.
    pub kept: u32,
    /// How many bytes of the next operation were written.
    pub torn: Option<u32>,
}

/// A change of the membership, by host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Alteration {
    /// Adds a host as a voter.
    Voter(u8),
    /// Adds a host as a learner.
    Learner(u8),
    /// Adds a host as a witness.
    Witness(u8),
    /// Makes a learner a voter.
    Promote(u8),
    /// Makes a voter a learner.
    Demote(u8),
    /// Removes a host.
    Remove(u8),
}

/// How a host remains faulty during the recovery phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Illness {
    /// It receives nothing.
    Deaf,
    /// It can neither receive nor send.
    Cut,
    /// It is down.
    Down,
}

impl Illness {
    /// All values, with their keywords.
    pub const ALL: [(&'static str, Illness); 3] = [
        ("deaf", Illness::Deaf),
        ("cut", Illness::Cut),
        ("down", Illness::Down),
    ];
}

/// One decision of the simulator. Hosts are numbered from zero here, and from one in text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// A frame arrives, for the first time or again.
    Deliver(Pattern),
    /// A host wakes, at its own deadline unless the step has a time.
    Wake(u8),
    /// A disk is done with its oldest operation.
    Store(u8),
    /// A write fails, leaving this many bytes on the disk.
    Fail(u8, u32),
    /// A host crashes.
    Crash(u8, Left),
    /// A host that was down comes back.
    Restart(u8),
    /// A host loses its disk and comes back as another node.
    Wipe(u8),
    /// Proposes commands: the host, their number, and their size in bytes.
    Propose(u8, u32, u32),
    /// Starts this many reads at a host.
    Read(u8, u32),
    /// A host is told to start an election.
    Campaign(u8),
    /// A host is told to wake its group.
    Rouse(u8),
    /// Asks a host to transfer leadership to another.
    Transfer(u8, u8),
    /// A host is told to change the membership.
    Reconfigure(u8, Vec<Alteration>),
    /// A transport tells a host that it does not reach another.
    Unreachable(u8, u8),
    /// A host's links to this bit set of hosts apply backpressure.
    Busy(u8, u64),
    /// The links of a host take frames again.
    Free(u8),
    /// A clock is set forward or back by this many microseconds.
    Clock(u8, i64),
    /// A clock stops.
    StopClock(u8),
    /// A stopped clock resumes, either from where it stopped or by catching up.
    StartClock(u8, bool),
    /// Sets a clock's drift, in microseconds per second.
    Rate(u8, i64),
    /// A bit of a stored record flips on the disk of a host that is down.
    Rot(u8),
    /// A host stays faulty from now on.
    Freeze(u8, Illness),
    /// Injected fault: saves a host's memory image.
    Image(u8),
    /// Injected fault: rolls that host back to the saved image.
    Rewind,
    /// Partitions the hosts into these bit sets. A host that is in no set reaches all hosts.
    Partition(Vec<u64>),
    /// Frames from one host do not reach another.
    Cut(u8, u8),
    /// Every link works again.
    Heal,
    /// The next matching frame is lost.
    Lose(Pattern),
    /// The next matching frame is held until a line delivers it.
    Hold(Pattern),
    /// Holds a host's writes, even if its disk is automatic.
    Stall(u8),
    /// Ends a `Stall`.
    Flow(u8),
    /// Advances time by this many microseconds, waking each host at its deadlines.
    Run(u64),
    /// Ends the fault phase. The cluster must then recover on its own.
    Calm,
}

impl Decision {
    /// The host that it happens to, if it is about one.
    pub fn host(&self) -> Option<usize> {
        match self {
            Decision::Deliver(pattern) => Some(pattern.to.into()),
            Decision::Wake(host)
            | Decision::Store(host)
            | Decision::Fail(host, _)
            | Decision::Crash(host, _)
            | Decision::Restart(host)
            | Decision::Wipe(host)
            | Decision::Propose(host, ..)
            | Decision::Read(host, _)
            | Decision::Campaign(host)
            | Decision::Rouse(host)
            | Decision::Transfer(host, _)
            | Decision::Reconfigure(host, _)
            | Decision::Unreachable(host, _)
            | Decision::Busy(host, _)
            | Decision::Free(host)
            | Decision::Clock(host, _)
            | Decision::StopClock(host)
            | Decision::StartClock(host, _)
            | Decision::Rate(host, _)
            | Decision::Rot(host)
            | Decision::Freeze(host, _)
            | Decision::Image(host)
            | Decision::Stall(host)
            | Decision::Flow(host) => Some((*host).into()),
            Decision::Lose(pattern) | Decision::Hold(pattern) => Some(pattern.from.into()),
            Decision::Cut(from, _) => Some((*from).into()),
            Decision::Rewind
            | Decision::Partition(_)
            | Decision::Heal
            | Decision::Run(_)
            | Decision::Calm => None,
        }
    }

    /// Every host that it names.
    pub fn hosts(&self) -> impl Iterator<Item = usize> {
        let other = match self {
            Decision::Deliver(pattern) => Some(pattern.from),
            Decision::Lose(pattern) | Decision::Hold(pattern) => Some(pattern.to),
            Decision::Unreachable(_, peer)
            | Decision::Cut(_, peer)
            | Decision::Transfer(_, peer) => Some(*peer),
            _ => None,
        };
        self.host().into_iter().chain(other.map(usize::from))
    }
}
