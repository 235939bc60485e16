//! The clients' requests and their outcomes.

use clocks::Duration;
use simulator::world::random::{Random, Stream};

use super::STEP;
use crate::eventual::Stamp;

/// From when to when the network is cut.
pub(crate) const CUT: (Duration, Duration) =
    (Duration::from_millis(1000), Duration::from_millis(3000));
/// When they ask again after it has healed.
pub(crate) const HEALED: Duration = Duration::from_millis(3500);
/// When the clients stop.
pub(crate) const END: Duration = Duration::from_millis(5000);

const KEYS: u64 = 8;

/// Where an experiment is.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Phase {
    Before,
    Cut,
    /// The nodes tell each other what they have, and nobody asks.
    Healing,
    After,
}

/// The steps of an experiment.
pub(crate) fn steps() -> impl Iterator<Item = (Duration, Phase)> {
    let count = END.as_micros() / STEP.as_micros();
    (0..count).map(|step| {
        let now = STEP.saturating_mul(step);
        let phase = if now < CUT.0 {
            Phase::Before
        } else if now < CUT.1 {
            Phase::Cut
        } else if now < HEALED {
            Phase::Healing
        } else {
            Phase::After
        };
        (now, phase)
    })
}

/// What a client got.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum End {
    Written,
    Read(Option<u64>),
    /// Nobody there may answer; nothing happened.
    Refused,
    /// Nobody can say whether it happened.
    NoAnswer,
}

/// A request and its end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) client: usize,
    pub(crate) phase: Phase,
    pub(crate) key: u64,
    /// What it writes; `None` for a read. Every value is written once.
    pub(crate) value: Option<u64>,
    /// What decides between two writes where no log does.
    pub(crate) stamp: Option<Stamp>,
    pub(crate) began: Duration,
    pub(crate) ended: Duration,
    pub(crate) end: End,
}

impl Request {
    pub(crate) fn is_answered(&self) -> bool {
        matches!(self.end, End::Written | End::Read(_))
    }
}

/// All requests of an experiment.
pub(crate) struct Log {
    clients: usize,
    random: Random,
    values: u64,
    ends: Vec<Request>,
}

impl Log {
    pub(crate) fn new(clients: usize, seed: u64) -> Self {
        Log {
            clients,
            random: Random::new(seed, Stream::Workload),
            values: 0,
            ends: Vec::new(),
        }
    }

    /// What the clients ask for in this step. After the cut they only read, to see what is left.
    pub(crate) fn ask(&mut self, now: Duration, phase: Phase) -> Vec<Request> {
        let mut asked = Vec::new();
        if phase == Phase::Healing {
            return asked;
        }
        for client in 0..self.clients {
            let key = self.random.below(KEYS);
            let value = match self.random.below(8) {
                0 if phase != Phase::After => {
                    self.values += 1;
                    Some(self.values)
                }
                1 => None,
                _ => continue,
            };
            asked.push(Request {
                client,
                phase,
                key,
                value,
                stamp: None,
                began: now,
                ended: now,
                end: End::NoAnswer,
            });
        }
        asked
    }

    pub(crate) fn end(&mut self, request: Request, ended: Duration, end: End) {
        self.ends.push(Request {
            ended,
            end,
            ..request
        });
    }

    pub(crate) fn ends(&self) -> impl Iterator<Item = &Request> {
        self.ends.iter()
    }

    pub(crate) fn count(&self, is: impl Fn(&Request) -> bool) -> usize {
        self.ends().filter(|it| is(it)).count()
    }

    pub(crate) fn answered_writes(&self) -> usize {
        self.count(|it| it.end == End::Written)
    }

    fn writes(&self) -> impl Iterator<Item = &Request> {
        self.ends().filter(|it| it.value.is_some())
    }

    /// Whether this is a read whose value had been replaced before it was asked for: a write of the same key that
    /// was answered before the read began had itself begun after the write of the value that was read was answered.
    /// If that one has the larger stamp nothing is stale: the later write is lost.
    pub(crate) fn is_stale(&self, read: &Request) -> bool {
        let End::Read(got) = read.end else {
            return false;
        };
        let writes = || self.writes().filter(|it| it.key == read.key);
        let source = writes().find(|it| it.value == got);
        // What was never answered may have happened at any later time: it replaces nothing for certain.
        let replaces = |later: &Request, source: &Request| {
            let is_kept = later.stamp.is_none() || later.stamp > source.stamp;
            source.end == End::Written && later.began > source.ended && is_kept
        };
        writes().any(|it| {
            it.end == End::Written
                && it.value != got
                && it.ended < read.began
                && source.is_none_or(|source| replaces(it, source))
        })
    }

    /// How many writes of the cut are gone after it although their key was not written again: it was written on both
    /// sides, and keeps what the other side wrote.
    pub(crate) fn gone(&self, minority: &[usize], kept: impl Fn(u64) -> Option<u64>) -> usize {
        let writes = || self.writes().filter(|it| it.phase == Phase::Cut);
        let side = |it: &Request| minority.contains(&it.client);
        let is_gone = |write: &&Request| {
            let winner = writes().find(|it| it.value == kept(write.key));
            winner.is_some_and(|winner| side(winner) != side(write))
        };
        writes().filter(is_gone).count()
    }
}
