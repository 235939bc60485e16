//! Traces and counterexamples: a seed and its decisions, one per line. Lines can be removed; a line
//! that no longer applies is skipped.
//!
//! ```text
//! seed 17
//! fault forgets
//! expect tokens-grow
//!
//! +12.5 deliver 1>0 Want(3)
//! crash 0
//! start 0
//! ```
//!
//! A number with a plus sign is the milliseconds since the previous line. Lines that begin with `#`
//! are comments. The output of a failed check parses as a trace too: everything before its `seed`
//! line is skipped.
//!
//! A trace is a [`Story`], and each of its events is a [`Decision`]. The simulation and the model
//! checker produce traces, and this module prints, parses and replays them. `W` is the type of a
//! client request. A cluster (`group`) is given as a pair of its size and its parameters.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::str::FromStr;

use serde::{Serialize, de::DeserializeOwned};

use crate::clock::Moment;
use crate::decision::{Decision, first_word};
use crate::hazard::Hazard;
use crate::host::{Driver, HostConfig};
use crate::law::{Breach, FAIR, Fault, Judge, THROUGHPUT, laws};
use crate::panics;
use crate::process::Process;
use crate::random::{Random, Stream};
use crate::world::World;

/// The events of a trace, with their times.
pub type Lines<W> = Vec<(Moment, Decision<W>)>;

/// A trace or counterexample: a seed and its decisions. It prints and parses as text.
#[doc(alias("Trace", "Counterexample"))]
#[derive(Clone, PartialEq, Debug)]
pub struct Story<W> {
    /// The seed of the nodes' RNGs. It also draws the cluster, unless the trace names a model.
    pub seed: u64,
    /// The name of the model-checking configuration or of the [`Hazard`] under which the trace was
    /// found.
    pub world: Option<String>,
    /// The name of the injected fault.
    pub fault: String,
    /// The invariant that the trace violates, if any.
    pub expect: Option<String>,
    /// Whether timers may fire at any moment, as in model checking.
    pub is_timeless: bool,
    /// When drivers do the pending work.
    pub driver: Driver,
    /// The events.
    pub lines: Lines<W>,
}

impl<W: Serialize> fmt::Display for Story<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The header omits the settings that have their default value.
        writeln!(f, "seed {}", self.seed)?;
        if let Some(world) = &self.world {
            writeln!(f, "world {world}")?;
        }
        if self.fault != Fault::None.name() {
            writeln!(f, "fault {}", self.fault)?;
        }
        if self.is_timeless {
            f.write_str("timeless\n")?;
        }
        let mut drivers = Driver::ALL.iter();
        if let Some((name, _)) = drivers.find(|(_, driver)| *driver == self.driver)
            && self.driver != Driver::Slow
        {
            writeln!(f, "driver {name}")?;
        }
        if let Some(law) = &self.expect {
            writeln!(f, "expect {law}")?;
        }
        f.write_char('\n')?;

        // Each line has the time since the previous one, unless that is zero.
        let mut previous = 0;
        for (at, decision) in &self.lines {
            let micros = at.as_micros() - previous;
            previous = at.as_micros();
            match (micros / 1000, micros % 1000) {
                (0, 0) => {}
                (millis, 0) => write!(f, "+{millis} ")?,
                (millis, rest) => write!(f, "+{millis}.{rest:03} ")?,
            }
            writeln!(f, "{decision}")?;
        }
        Ok(())
    }
}

impl<W: DeserializeOwned> FromStr for Story<W> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut story = Story::new(1);
        // The time of the latest event, in microseconds.
        let mut at = 0;
        // Accept a byte order mark and any line ending, as editors may write them.
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let lines: Vec<&str> = text.split(['\n', '\r']).collect();
        let report = report_lines(&lines);

        for (number, line) in (1..).zip(lines).skip(report) {
            let error = |why: String| format!("line {number}: {why}");
            let (word, rest) = first_word(line);
            match word.to_ascii_lowercase().as_str() {
                word if word.is_empty() || word.starts_with('#') => {}
                "seed" => {
                    let seed = rest.parse();
                    story.seed =
                        seed.map_err(|_| error(format!("`{rest}`: a seed is a whole number")))?;
                }
                "world" => story.world = Some(rest.into()),
                "fault" => story.fault = rest.into(),
                "expect" => story.expect = Some(rest.into()),
                "timeless" => story.is_timeless = true,
                "driver" => {
                    let mut drivers = Driver::ALL.iter();
                    let known = drivers.find(|(known, _)| known.eq_ignore_ascii_case(rest));
                    let error = || error(format!("`{rest}`: a driver is slow, swift or lazy"));
                    story.driver = known.ok_or_else(error)?.1;
                }
                // Any other line is an event, optionally after the time since the previous one.
                word => {
                    let line = match word.strip_prefix('+') {
                        Some(millis) => {
                            at += parse_micros(millis).map_err(error)?;
                            if at > DURATION_MAX {
                                return Err(error("a trace lasts 100 days at most".into()));
                            }
                            rest
                        }
                        None => line,
                    };
                    let decision = line.parse().map_err(error)?;
                    story.lines.push((Moment::from_micros(at), decision));
                }
            }
        }
        Ok(story)
    }
}

/// The number of lines at the top that are the report of a failed check, and not its trace. It is
/// zero unless a `FAILED` line is followed by a `seed` line.
///
/// Saved reports are replayed as they are, so these two words are part of the format of traces.
pub(crate) fn report_lines(lines: &[&str]) -> usize {
    let starts = |line: &&str, word: &str| first_word(line).0.trim_end_matches(':') == word;
    let Some(failed) = lines.iter().position(|line| starts(line, "FAILED")) else {
        return 0;
    };
    let seed = lines[failed..].iter().position(|line| starts(line, "seed"));
    seed.map_or(0, |seed| failed + seed)
}

/// The longest trace that the clocks support: 100 days, in microseconds.
const DURATION_MAX: u64 = 100 * 24 * 60 * 60 * 1_000_000;

/// Parses milliseconds with up to three decimals into microseconds.
fn parse_micros(millis: &str) -> Result<u64, String> {
    let error = || format!("`+{millis}`: a time is written in milliseconds, as +12.5");
    let (whole, fraction) = millis.split_once('.').unwrap_or((millis, ""));
    let is_valid_fraction =
        fraction.len() <= 3 && fraction.bytes().all(|digit| digit.is_ascii_digit());
    let whole: u32 = whole.parse().map_err(|_| error())?;
    // Padding on the right turns the decimals into microseconds: `.5` is 500.
    let fraction: u64 = format!("{fraction:0<3}").parse().map_err(|_| error())?;
    let micros = u64::from(whole) * 1000 + fraction;
    is_valid_fraction.then_some(micros).ok_or_else(error)
}

/// Looks up a fault by name, among those of the harness, the invariants and the protocol.
pub fn fault<P: Process, J: Judge<P>>(name: &str) -> Result<Fault, String> {
    const COMMON: [Fault; 7] = [
        Fault::None,
        Fault::Forgets,
        Fault::ReportsEarly,
        Fault::LosesWrites,
        Fault::ClocksRunAway,
        Fault::StaysCut,
        Fault::MixesUp,
    ];
    let of_invariants = laws::<P, J>().into_iter().map(|law| law.seeded);
    let planted = P::FAULTS.iter().copied().map(Fault::Own);
    let faults = COMMON.into_iter().chain(of_invariants).chain(planted);
    named("fault", name, faults.map(|fault| (fault.name(), fault)))
}

/// Looks up a name in `known`, ignoring case. The error says which `kind` of thing was not found,
/// and lists the valid names.
fn named<T>(
    kind: &str,
    name: &str,
    known: impl Iterator<Item = (&'static str, T)>,
) -> Result<T, String> {
    let mut known: BTreeMap<&str, T> = known.collect();
    let found = known
        .keys()
        .find(|candidate| candidate.eq_ignore_ascii_case(name))
        .copied();
    found.and_then(|found| known.remove(found)).ok_or_else(|| {
        let names: Vec<&str> = known.into_keys().collect();
        format!("there is no {kind} `{name}`, but {}", names.join(", "))
    })
}

impl<W> Story<W> {
    /// An empty trace with the default settings.
    pub fn new(seed: u64) -> Self {
        Story {
            seed,
            world: None,
            fault: Fault::None.name().into(),
            expect: None,
            is_timeless: false,
            driver: Driver::Slow,
            lines: Vec::new(),
        }
    }
}

impl<W: Clone> Story<W> {
    /// The size and parameters of the cluster that the seed draws.
    pub fn group<P: Process<Wish = W>>(&self) -> (usize, P::Plan) {
        let mut rng = Random::new(self.seed, Stream::Swarm);
        match self.world.as_deref().and_then(Hazard::named) {
            Some(hazard) => P::plan_for(hazard, &mut rng),
            None => P::plan(&mut rng),
        }
    }

    /// The invariant that the trace expects to violate, if any. An unknown name is an error.
    pub fn expected<P: Process<Wish = W>, J: Judge<P>>(
        &self,
    ) -> Result<Option<&'static str>, String> {
        let known = || {
            laws::<P, J>()
                .into_iter()
                .chain([FAIR, THROUGHPUT])
                .map(|law| (law.name, law.name))
        };
        let expect = self.expect.as_ref();
        expect.map(|name| named("law", name, known())).transpose()
    }

    /// Creates the simulated cluster as it is before the first event. An unknown fault is an error.
    pub fn begin<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        (members, plan): (usize, P::Plan),
    ) -> Result<World<P, J>, String> {
        let host_config = HostConfig {
            fault: fault::<P, J>(&self.fault)?,
            driver: self.driver,
        };
        let mut world = World::with(members, plan, self.seed, host_config, self.is_timeless);

        // Forged packets mean Byzantine peers, under which only the local invariants must hold.
        let is_forged = |line: &(Moment, Decision<W>)| {
            matches!(line.1, Decision::Lie(..)) && line.1.injection().is_none()
        };
        if self.lines.iter().any(is_forged) {
            let local = laws::<P, J>().into_iter().filter(|law| law.is_own);
            world.court.only = local.map(|law| law.name).collect();
        }
        Ok(world)
    }

    /// Replays the trace on the cluster `group`, and returns the violation, if any. A panic counts
    /// as a violation, and an unknown fault is an error.
    pub fn play<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        group: (usize, P::Plan),
    ) -> Result<Option<Breach>, String> {
        match panics::catch(|| self.begin::<P, J>(group)) {
            Ok(world) => Ok(play_events(world?, &self.lines)),
            Err(panic) => Ok(Some(panic)),
        }
    }
}

/// Performs events until the first violation, and returns it. If the events begin the recovery
/// phase, the cluster must then recover. The checker's end-of-run checks come last.
pub(crate) fn play_events<P: Process, J: Judge<P>>(
    mut world: World<P, J>,
    lines: &[(Moment, Decision<P::Wish>)],
) -> Option<Breach> {
    let play = || {
        for (at, decision) in lines {
            world.advance_to(*at);
            world.perform(decision.clone());
            if world.court.breach.is_some() {
                break;
            }
        }

        if world.is_calm && world.court.breach.is_none() {
            world.settle();
        }
        if world.court.breach.is_none() {
            world.close();
        }
        world.court.breach.take()
    };
    panics::catch(play).unwrap_or_else(Some)
}
