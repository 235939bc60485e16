//! Reads a trace of the simulator whole, or refuses it with the cause.

use simulator::scenario::{Expected, Played, Scenario};
use simulator::world::decision::Decision;

use super::{Change, EXPORTED, checksum, read};
use crate::link;
use crate::play::TICKS_MAX;

/// The most heartbeats and requests that the lines of a trace may ask for. One line can ask for
/// billions, and the page does not respond while it reads.
const EFFORT_MAX: u64 = 10_000;
/// About how many election timeouts a recovery phase takes.
const RECOVERY_TIMEOUTS: u64 = 30;
/// The least that it takes, in microseconds, because its messages are slow whatever the timeouts.
const RECOVERY_MICROS_MIN: u64 = 5_000_000;
/// Each so many bytes of a snapshot's padding take about as long as a heartbeat.
const PADDING_BYTES_PER_EFFORT: u64 = 2_048;
const TOO_LONG: &str = "it is too long for this page";

/// A trace that can be played back.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub(crate) text: String,
    pub(crate) hosts: usize,
    /// How the playback differs from what the text says.
    pub(crate) doubt: Option<String>,
    pub(super) changes: Vec<(u64, Change)>,
    /// The tick at which each step of the playback is shown.
    steps: Vec<u64>,
}

impl Trace {
    pub(crate) fn read(text: &str) -> Result<Trace, String> {
        if !link::holds(text) {
            return Err(TOO_LONG.into());
        }
        checksum::check(text)?;
        check_end(text)?;
        let (scenario, lines) = Scenario::parse_strictly(text).map_err(|it| it.to_string())?;
        let has_hosts = |line: &str| line.to_ascii_lowercase().contains("hosts ");
        let mut options = text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'));
        if !options.any(has_hosts) {
            return Err("its header is missing, which begins with a line such as hosts 5".into());
        }
        if scenario.steps.is_empty() {
            return Err("it has no steps".into());
        }
        check_hosts(text, scenario.knobs.hosts)?;
        check_effort(&scenario, &lines)?;
        let played = scenario.play();
        let (changes, steps) = read::changes(&scenario, &played);
        if changes.last().is_some_and(|(at, _)| *at > TICKS_MAX) {
            return Err(TOO_LONG.into());
        }
        // The diagram that follows the steps would only lengthen a link.
        let (text, _) = text.split_once("\n---\n").unwrap_or((text, ""));
        Ok(Trace {
            text: format!("{}\n", text.trim_end()),
            hosts: scenario.knobs.hosts,
            doubt: doubt(&scenario, &played, &lines),
            changes,
            steps,
        })
    }

    /// How many steps the playback has shown up to a tick.
    pub(crate) fn step_at(&self, tick: u64) -> usize {
        self.steps.partition_point(|at| *at <= tick)
    }
}

/// Refuses an export that lacks its last line. Other traces need no such line.
fn check_end(text: &str) -> Result<(), String> {
    let header = format!("# {EXPORTED}");
    let text = text.trim_start_matches('\u{feff}').trim_start();
    let is_end = |line: &str| {
        let words = Vec::from_iter(line.split_whitespace());
        matches!(words[..], ["expect", "sound" | "violation", ..])
    };
    let has_end = text.to_ascii_lowercase().split(['\r', '\n']).any(is_end);
    if text.starts_with(&header) && !has_end {
        return Err(format!(
            "it is cut short, as it lacks its final \u{201c}expect\u{201d} line. \
             To watch a part on purpose, delete the line \u{201c}{header}\u{201d}"
        ));
    }
    Ok(())
}

/// Refuses a line that names a host which the trace does not have.
///
/// The simulator checks that only in a scenario that is not [recorded](Scenario::is_recorded). So
/// the text is parsed a second time, without what marks it as recorded.
fn check_hosts(text: &str, hosts: usize) -> Result<(), String> {
    let is_absent = |host: &str| {
        let number = host.trim_start_matches('n').parse::<usize>();
        number.is_ok_and(|number| number > hosts)
    };
    let unmarked = |line: &str| match Vec::from_iter(line.split_whitespace()).as_slice() {
        ["expect" | "mutant", ..] => String::new(),
        // The simulator records the sizes of absent hosts too.
        ["size", host, ..] if is_absent(host) => String::new(),
        [time, step @ ..] if time.starts_with(|char: char| char.is_ascii_digit()) => step.join(" "),
        _ => line.into(),
    };
    let text = text.trim_start_matches('\u{feff}').to_ascii_lowercase();
    let text = text.replace("\r\n", "\n");
    let lines: Vec<_> = text.split(['\r', '\n']).map(unmarked).collect();
    Scenario::parse_strictly(&lines.join("\n")).map_err(|it| it.to_string())?;
    Ok(())
}

/// Refuses the line with which a trace asks for more than [`EFFORT_MAX`].
fn check_effort(scenario: &Scenario, lines: &[usize]) -> Result<(), String> {
    let knobs = &scenario.knobs;
    let sizes = knobs.sizes.iter().flatten().take(knobs.hosts);
    let timeouts = sizes.map(|size| size.election_timeout.0);
    let timeout = timeouts.fold(knobs.election_timeout, Ord::max);
    let recovery = (RECOVERY_TIMEOUTS * timeout.as_micros()).max(RECOVERY_MICROS_MIN);
    let snapshot = knobs.padding / PADDING_BYTES_PER_EFFORT;
    let (mut micros, mut requests) = (0_u64, 0_u64);
    for (steps, (step, line)) in (1..).zip(scenario.steps.iter().zip(lines)) {
        match step.decision {
            Decision::Run(time) => micros = micros.saturating_add(time),
            Decision::Calm => micros = micros.saturating_add(recovery),
            Decision::Read(_, count) | Decision::Propose(_, count, _) => {
                requests += u64::from(count);
            }
            _ => {}
        }
        let events = requests.saturating_add(micros / knobs.heartbeat.as_micros());
        // Each line and each event may make a host write or send a snapshot.
        let snapshots = snapshot.saturating_mul(events.saturating_add(steps));
        if events.saturating_add(snapshots) > EFFORT_MAX {
            return Err(format!("line {line}: {TOO_LONG}"));
        }
    }
    Ok(())
}

fn doubt(scenario: &Scenario, played: &Played, lines: &[usize]) -> Option<String> {
    let difference = match played.skipped().next() {
        Some((step, why)) => format!("line {} was {why}", lines[step]),
        // A violation that was not expected is shown anyway.
        None if scenario.expected == Expected::Sound => return None,
        None if scenario.judge(played.violation.as_ref()).is_ok() => return None,
        None => "the violation that it expects does not occur".into(),
    };
    Some(format!(
        "This is not the run that the trace describes: {difference}."
    ))
}
