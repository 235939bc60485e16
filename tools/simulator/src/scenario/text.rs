//! Parsing a scenario.

mod limits;
mod words;

use core::fmt;

use crate::oracle::Oracle;
use crate::scenario::{Expected, Knobs, Scenario, Step};
use crate::world::decision::{Decision, Illness, Left};
use crate::world::sabotage::Sabotage;
use crate::world::swarm::HOSTS_MAX;
use words::{Words, moment};

/// A line that is not valid in a scenario.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParseError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The reason.
    pub what: String,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.what)
    }
}

impl std::error::Error for ParseError {}

impl Scenario {
    /// Parses a scenario. Line endings, a byte order mark and case are ignored.
    ///
    /// # Errors
    ///
    /// The first line that cannot be parsed, or an option with which no node can start.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        Ok(Self::parse_for(text, HOSTS_MAX)?.0)
    }

    /// Parses a user's file, and also returns the line number of each step.
    ///
    /// # Errors
    ///
    /// As [`parse`](Self::parse). Unless the scenario [is recorded](Self::is_recorded), also if it
    /// is empty, or names a host that it does not have.
    pub fn parse_strictly(text: &str) -> Result<(Self, Vec<usize>), ParseError> {
        let (scenario, lines) = Self::parse_for(text, HOSTS_MAX)?;
        if scenario.is_recorded() {
            return Ok((scenario, lines));
        }
        if scenario.steps.is_empty() && scenario.knobs == Knobs::default() {
            let what = "the scenario is empty: write steps such as `run 500ms`".into();
            return Err(ParseError { line: 1, what });
        }
        Self::parse_for(text, scenario.knobs.hosts)
    }

    /// Whether it is a counterexample or has timestamps. Such a trace is replayed on other code
    /// than it was recorded on, where some of its steps may rightly be impossible.
    pub fn is_recorded(&self) -> bool {
        self.mutant.is_some()
            || self.expected != Expected::Sound
            || self.steps.iter().any(|step| step.at.is_some())
    }

    fn parse_for(text: &str, hosts: usize) -> Result<(Self, Vec<usize>), ParseError> {
        let text = text.trim_start_matches('\u{feff}');
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let mut lines = text.split_inclusive('\n');
        let (mut numbers, mut options) = (Vec::new(), Vec::new());
        let mut scenario = Scenario {
            about: Vec::new(),
            mutant: None,
            knobs: Knobs::default(),
            steps: Vec::new(),
            expected: Expected::Sound,
            outcome: String::new(),
        };
        let script = lines.by_ref().map(str::trim);
        for (place, line) in script.take_while(|line| *line != "---").enumerate() {
            if let Some(words) = line.strip_prefix('#') {
                scenario.about.push(words.trim().to_owned());
                continue;
            }
            // Only the name of a mutant is free text.
            let line = match line.starts_with("mutant") {
                true => line.to_owned(),
                false => line.to_ascii_lowercase(),
            };
            let rest = line.split_whitespace().collect();
            let mut words = Words { rest, hosts };
            if words.rest.is_empty() {
                continue;
            }
            let (keyword, steps) = (words.rest[0], scenario.steps.len());
            let read = scenario.read(&mut words).and_then(|()| words.end());
            read.map_err(|what| ParseError {
                line: place + 1,
                what,
            })?;
            if scenario.steps.len() == steps {
                options.push((place + 1, keyword.to_owned()));
            }
            numbers.resize(scenario.steps.len(), place + 1);
        }
        limits::check(&scenario.knobs).map_err(|refusal| refusal.at(&options))?;
        scenario.outcome = lines.collect();
        Ok((scenario, numbers))
    }

    fn read(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        let knobs = &mut self.knobs;
        match words.rest[0] {
            "expect" => {
                words.skip();
                self.expected = match words.word()? {
                    "sound" => Expected::Sound,
                    "violation" => {
                        let name = words.word()?;
                        let oracle = Oracle::by_name(name);
                        Expected::Violation(oracle.ok_or(format!("no oracle is called {name}"))?)
                    }
                    other => return Err(format!("{other}: sound, or violation ORACLE")),
                };
                Ok(())
            }
            "mutant" => {
                words.skip();
                self.mutant = Some(words.word()?.to_owned());
                Ok(())
            }
            "seed" | "hosts" | "window" | "frame" | "compact" | "padding" | "election-timeout"
            | "heartbeat" | "persist-timeout" | "clock-rate" | "lease" | "shared" | "sabotage"
            | "rot" | "members" | "auto" | "quiet" | "never-quiet" | "lags" | "size"
            | "in-flight" | "uncommitted" | "archive" | "hold-compaction" => knobs.read(words),
            _ => {
                self.steps.push(step(words)?);
                Ok(())
            }
        }
    }
}

impl Knobs {
    fn read(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        match words.word()? {
            "seed" => self.seed = words.number()?,
            "hosts" => {
                self.hosts = words.number()?;
                if self.hosts == 0 || self.hosts > HOSTS_MAX {
                    return Err(format!("1 to {HOSTS_MAX} hosts"));
                }
            }
            "window" => self.window = words.number()?,
            "frame" => self.frame = words.number()?,
            "compact" => self.compact = words.number()?,
            "padding" => self.padding = words.number()?,
            "election-timeout" => self.election_timeout = words.duration()?,
            "heartbeat" => self.heartbeat = words.duration()?,
            "persist-timeout" => self.persist_timeout = words.duration()?,
            "clock-rate" => self.clock_rate = words.number()?,
            "lease" => self.lease = Some(words.number()?),
            "shared" => self.is_shared = true,
            "in-flight" => self.flow.in_flight = Some((words.number()?, words.number()?)),
            "uncommitted" => self.flow.uncommitted_bytes_max = Some(words.number()?),
            "archive" => self.flow.archive_bytes = words.number()?,
            "hold-compaction" => self.flow.hold_percent = Some(words.number()?),
            "quiet" => self.quiet = Some(words.duration()?),
            "never-quiet" => self.never_quiet = words.hosts()?,
            "lags" => {
                for lag in self.lags.iter_mut().take(words.rest.len()) {
                    *lag = words.number()?;
                    if *lag > raft_core::PRIORITY_MAX {
                        return Err(format!("at most {} steps", raft_core::PRIORITY_MAX));
                    }
                }
            }
            "size" => {
                let usual = self.swarm().size(0);
                let sizes = self.sizes.get_or_insert([usual; HOSTS_MAX]);
                let size = &mut sizes[usize::from(words.host()?)];
                size.window_bytes = words.number()?;
                size.frame_bytes = words.number()?;
                let shortest = words.duration()?;
                size.election_timeout = (shortest, shortest.saturating_mul(2));
            }
            "rot" => self.rot = words.number()?,
            "sabotage" => {
                let name = words.word()?;
                let found = Sabotage::by_name(name);
                self.sabotage = found.ok_or(format!("no harness fault is called {name}"))?;
            }
            "members" => {
                while !words.rest.is_empty() {
                    self.members |= 1 << words.host()?;
                }
            }
            "auto" => self.read_auto(words)?,
            other => return Err(format!("{other}?")),
        }
        Ok(())
    }

    fn read_auto(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        let (mut network, mut disk, mut all) = (false, false, true);
        while !words.rest.is_empty() {
            match words.rest[0] {
                "network" => network = true,
                "disk" => disk = true,
                link if link.contains("->") => {
                    let (from, to) = words.link()?;
                    self.links[usize::from(from)] |= 1 << to;
                    all = false;
                    continue;
                }
                _ => {
                    self.disks |= 1 << words.host()?;
                    all = false;
                    continue;
                }
            }
            words.skip();
        }
        if all && network {
            self.links = [everybody(self.hosts); HOSTS_MAX];
        }
        if all && disk {
            self.disks = everybody(self.hosts);
        }
        Ok(())
    }
}

pub(super) fn everybody(hosts: usize) -> u64 {
    (1 << hosts) - 1
}

fn step(words: &mut Words<'_>) -> Result<Step, String> {
    let mut at = None;
    if words.rest[0].starts_with(|c: char| c.is_ascii_digit()) {
        at = Some(moment(words.word()?)?);
    }
    let decision = match words.word()? {
        "deliver" => Decision::Deliver(words.pattern()?),
        "wake" => Decision::Wake(words.host()?),
        "store" => Decision::Store(words.host()?),
        "fail" => Decision::Fail(words.host()?, words.after("leaves")?),
        "crash" => {
            let host = words.host()?;
            let mut left = Left::default();
            if words.is("keep") {
                left.kept = words.after("keep")?;
            }
            if words.is("tear") {
                left.torn = Some(words.after("tear")?);
            }
            Decision::Crash(host, left)
        }
        "restart" | "start" => Decision::Restart(words.host()?),
        "wipe" => Decision::Wipe(words.host()?),
        "propose" => words.proposal()?,
        "read" => Decision::Read(words.host()?, words.number()?),
        "campaign" => Decision::Campaign(words.host()?),
        "rouse" => Decision::Rouse(words.host()?),
        "transfer" => {
            let (from, to) = words.link()?;
            Decision::Transfer(from, to)
        }
        "reconfigure" => Decision::Reconfigure(words.host()?, words.alterations()?),
        "unreachable" => {
            let (from, to) = words.link()?;
            Decision::Unreachable(from, to)
        }
        "busy" => Decision::Busy(words.host()?, words.hosts()?),
        "free" => Decision::Free(words.host()?),
        "stop-clock" => Decision::StopClock(words.host()?),
        "start-clock" => {
            let host = words.host()?;
            match words.word()? {
                "caught-up" => Decision::StartClock(host, true),
                "behind" => Decision::StartClock(host, false),
                word => return Err(format!("{word}: caught-up, or behind")),
            }
        }
        "rate" => Decision::Rate(words.host()?, words.number()?),
        "rot-record" => Decision::Rot(words.host()?),
        "clock" => Decision::Clock(words.host()?, words.shift()?),
        "freeze" => {
            let (host, word) = (words.host()?, words.word()?);
            let mut all = Illness::ALL.into_iter();
            let found = all
                .find(|(name, _)| *name == word)
                .ok_or("deaf, cut or down")?;
            Decision::Freeze(host, found.1)
        }
        "image" => Decision::Image(words.host()?),
        "rewind" => Decision::Rewind,
        "partition" => {
            let mut sides = vec![0];
            while !words.rest.is_empty() {
                if words.is("|") {
                    words.skip();
                    sides.push(0);
                } else if let Some(side) = sides.last_mut() {
                    *side |= 1 << words.host()?;
                }
            }
            Decision::Partition(sides)
        }
        "cut" => {
            let (from, to) = words.link()?;
            Decision::Cut(from, to)
        }
        "heal" => Decision::Heal,
        "lose" => Decision::Lose(words.pattern()?),
        "hold" => Decision::Hold(words.pattern()?),
        "stall" => Decision::Stall(words.host()?),
        "flow" => Decision::Flow(words.host()?),
        "run" => Decision::Run(words.duration()?.as_micros()),
        "calm" => Decision::Calm,
        other => return Err(format!("{other} is not a known step")),
    };
    Ok(Step { at, decision })
}
