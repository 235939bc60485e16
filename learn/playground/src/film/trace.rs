//! Reads a trace of the simulator whole, or refuses it with the cause.

use simulator::scenario::{Expected, Played, Scenario};
use simulator::world::decision::Decision;

use super::{Change, read};
use crate::link;
use crate::play::TICKS_MAX;

/// The most heartbeats and requests that the lines of a trace may ask for. One line can ask for
/// billions, and the page does not respond while it reads.
const EFFORT_MAX: u64 = 10_000;
/// About how many election timeouts a recovery phase takes.
const RECOVERY_TIMEOUTS: u64 = 30;
/// The least that it takes, in microseconds, because its messages are slow whatever the timeouts.
const RECOVERY_MICROS_MIN: u64 = 5_000_000;
const TOO_LONG: &str = "it is too long for this page";

/// A trace that can be played back.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub(crate) text: String,
    pub(crate) hosts: usize,
    /// How the playback differs from what the text says.
    pub(crate) doubt: Option<String>,
    pub(super) changes: Vec<(u64, Change)>,
}

impl Trace {
    pub(crate) fn read(text: &str) -> Result<Trace, String> {
        if !link::holds(text) {
            return Err(TOO_LONG.into());
        }
        let (scenario, lines) = Scenario::parse_strictly(text).map_err(|it| it.to_string())?;
        let has_hosts = |line: &str| line.to_ascii_lowercase().contains("hosts ");
        let mut options = text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'));
        if !options.any(has_hosts) {
            return Err("its header is missing, which begins with a line such as hosts 5".into());
        }
        check_steps(&scenario, &lines)?;
        let played = scenario.play();
        let changes = read::changes(&scenario, &played);
        if changes.last().is_some_and(|(at, _)| *at > TICKS_MAX) {
            return Err(TOO_LONG.into());
        }
        // The diagram that follows the steps would only lengthen a link.
        let (steps, _) = text.split_once("\n---\n").unwrap_or((text, ""));
        Ok(Trace {
            text: format!("{}\n", steps.trim_end()),
            hosts: scenario.knobs.hosts,
            doubt: doubt(&scenario, &played, &lines),
            changes,
        })
    }
}

fn check_steps(scenario: &Scenario, lines: &[usize]) -> Result<(), String> {
    let knobs = &scenario.knobs;
    let beat = knobs.heartbeat.as_micros();
    let recovery = RECOVERY_TIMEOUTS * knobs.election_timeout.as_micros();
    let mut effort = 0_u64;
    for (step, line) in scenario.steps.iter().zip(lines) {
        let count = knobs.hosts;
        if let Some(host) = step.decision.hosts().find(|host| *host >= count) {
            let host = host + 1;
            return Err(format!(
                "line {line}: n{host} is not among the hosts n1 to n{count}"
            ));
        }
        effort = effort.saturating_add(match step.decision {
            Decision::Run(micros) => micros / beat,
            Decision::Calm => recovery.max(RECOVERY_MICROS_MIN) / beat,
            Decision::Read(_, count) | Decision::Propose(_, count, _) => count.into(),
            _ => 0,
        });
        if effort > EFFORT_MAX {
            return Err(format!("line {line}: {TOO_LONG}"));
        }
    }
    match scenario.steps.is_empty() {
        true => Err("it has no steps".into()),
        false => Ok(()),
    }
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
