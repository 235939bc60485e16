//! Simulated processes that exchange messages. Each has a drifting physical clock and three logical
//! clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::Result;
use clocks::trace::{Event, Kind};
use clocks::vector::Dense;
use clocks::{Duration, WallTime, hybrid, lamport};
use simulator::world::random::{Random, Stream};

/// The time from the last synchronization of the physical clocks to the start of a run, in
/// microseconds.
const BEGIN: u64 = 3_600_000_000;

/// How far ahead of the physical clock a hybrid one may be: more than any drift of this laboratory makes it.
const LIMITS: hybrid::Limits = hybrid::Limits {
    accept_ahead: Duration::from_millis(60_000),
    mint_ahead: Duration::from_millis(60_000),
};

/// The parameters of a run.
#[derive(Debug)]
pub(super) struct Setting {
    pub(super) events: usize,
    /// The percentage of a process's own actions that are sends.
    pub(super) messages: u64,
    /// The maximum drift of a physical clock in either direction, in parts per million.
    pub(super) drift: u64,
    pub(super) seed: u64,
}

/// What is known of an event beside its vector stamp.
#[derive(Clone, Debug)]
pub(super) struct Happened {
    words: String,
    /// The event in which the message left that arrives here.
    pub(super) cause: Option<usize>,
    /// What the physical clock of the process showed.
    pub(super) physical: WallTime,
    pub(super) lamport: u64,
    pub(super) hybrid: hybrid::Time,
}

impl fmt::Display for Happened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words)
    }
}

struct Process<const N: usize> {
    /// How much its physical clock is too fast, in millionths.
    drift: i64,
    lamport: lamport::Clock,
    vector: Dense<N>,
    hybrid: hybrid::Clock,
}

/// Runs `N` processes for the configured number of events.
pub(super) fn live<const N: usize>(setting: Setting) -> Result<Vec<Event<Happened, N>>> {
    let mut random = Random::new(setting.seed, Stream::Workload);
    let drift = setting.drift as i64;
    let mut processes: Vec<Process<N>> = (0..N)
        .map(|_| Process {
            drift: random.between(0, 2 * setting.drift) as i64 - drift,
            lamport: lamport::Clock::new(1_000_000),
            vector: Dense::new(),
            hybrid: hybrid::Clock::new(LIMITS),
        })
        .collect();
    // When, where, and for a message that arrives the event in which it left.
    let begin = |process| (BEGIN + random.between(0, 10_000), process, None);
    let mut agenda: BTreeSet<(u64, usize, Option<usize>)> = (0..N).map(begin).collect();
    let mut events: Vec<Event<Happened, N>> = Vec::new();
    // The name of each message, by the event in which it left.
    let mut names = BTreeMap::new();
    while events.len() < setting.events
        && let Some((now, process, cause)) = agenda.pop_first()
    {
        let own = &mut processes[process];
        let physical = now.saturating_add_signed(now as i64 * own.drift / 1_000_000);
        let physical = WallTime::from_micros(physical);
        let (kind, words, lamport, hybrid);
        if let Some(sent) = cause {
            let Event {
                process: from,
                what,
                stamp,
                ..
            } = &events[sent];
            own.vector.observe(process, stamp)?;
            lamport = own.lamport.observe(what.lamport)?;
            hybrid = own.hybrid.observe(physical, what.hybrid)?;
            kind = Kind::Receive {
                from: *from,
                sent: stamp.counters()[*from],
            };
            words = format!("gets {}", names[&sent]);
        } else {
            own.vector.tick(process)?;
            lamport = own.lamport.tick()?;
            hybrid = own.hybrid.tick(physical)?;
            agenda.insert((now + random.between(1_000, 10_000), process, None));
            if random.chance(10 * setting.messages) {
                let to = (process + 1 + random.index(N - 1)) % N;
                agenda.insert((now + random.between(500, 8_000), to, Some(events.len())));
                kind = Kind::Send;
                let message = name(names.len());
                words = format!("sends {message}");
                names.insert(events.len(), message);
            } else {
                kind = Kind::Local;
                words = "works".into();
            }
        }
        let what = Happened {
            words,
            cause,
            physical,
            lamport,
            hybrid,
        };
        let stamp = own.vector.clone();
        events.push(Event {
            process,
            kind,
            what,
            stamp,
        });
    }
    Ok(events)
}

/// What message number `message` is called: a to z, then a1.
fn name(message: usize) -> String {
    let letter = char::from(b'a' + (message % 26) as u8);
    match message / 26 {
        0 => letter.into(),
        round => format!("{letter}{round}"),
    }
}
