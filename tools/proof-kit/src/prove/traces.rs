//! The subcommands that print, read and replay traces, and the report of a failed simulation.
//!
//! A trace ([`Story`]) is a seed and a list of events, one per line of text. It runs on a cluster,
//! which is given as a pair of its size and its parameters. Its `expect` line names the invariant
//! that it violates, and a [`Breach`] is a violation that a run has found. To *shrink* a trace is
//! to remove the lines that are not needed for the violation.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use super::SmallWorld;
use super::models::default_cluster;
use crate::decision::Decision;
use crate::hazard::Hazard;
use crate::law::{Breach, Judge};
use crate::panics;
use crate::process::Process;
use crate::storm::{self, Options, Schedule};
use crate::story::{self, Story};

/// A trace and its cluster.
type LoadedTrace<P> = (Story<<P as Process>::Wish>, (usize, <P as Process>::Plan));

/// The note after a trace whose replay does not show the violation.
const NOT_REPLAYED: &str = "\
# A replay of this trace does not show the violation; run the seed again to see it.
# Does `wish` return requests after `calm`, which keep `is_well` false? Is the run deterministic?
";

/// The time limit for shrinking. A long trace can take hours, during which a failed check would
/// seem to hang.
const SHRINK_TIME_MAX: Duration = Duration::from_secs(120);
/// The note after a trace whose shrinking ran out of time.
const PARTLY_SHRUNK: &str =
    "# Shrinking took too long and was stopped; `shrink FILE` continues it.\n";

/// The maximum number of skipped lines that `replay` quotes.
const QUOTED_MAX: usize = 3;

/// Decodes a trace file as UTF-8. UTF-16 gets its own error, because Windows PowerShell saves
/// redirected output in it.
fn decode(bytes: Vec<u8>) -> Result<String, &'static str> {
    match bytes.as_slice() {
        // A byte order mark, or the zero byte of an ASCII character in a wide encoding.
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] => {
            Err("it is encoded in UTF-16 or UTF-32; save it as UTF-8")
        }
        _ => String::from_utf8(bytes).map_err(|_| "it is not UTF-8; save it as UTF-8"),
    }
}

/// Reads a trace file, finds its cluster, and checks that the trace names only that cluster's
/// nodes.
pub(super) fn load_trace<P: Process>(
    file: &Path,
    models: &[SmallWorld<P>],
) -> Result<LoadedTrace<P>, String> {
    let in_file = |error: String| format!("{}: {error}", file.display());
    let bytes = fs::read(file).map_err(|error| in_file(error.to_string()))?;
    let text = decode(bytes).map_err(|why| in_file(why.into()))?;
    if text.trim_start_matches('\u{feff}').trim().is_empty() {
        return Err(in_file(
            "it is empty; a trace has one event per line".into(),
        ));
    }
    let story: Story<P::Wish> = text.parse().map_err(in_file)?;

    // The trace's `world` line names a model or a hazard. A model has its own cluster, and in the
    // other cases the seed draws one.
    let name = story.world.as_deref();
    let cluster = match models.iter().find(|(known, ..)| Some(*known) == name) {
        Some((_, cluster, _)) => cluster.clone(),
        None if name.is_none_or(|name| Hazard::named(name).is_some()) => story.group::<P>(),
        None => name
            .and_then(default_cluster::<P>)
            .ok_or_else(|| in_file("there is no model or hazard of that name".into()))?,
    };

    let mut lines = story.lines.iter().map(|(_, line)| line);
    match lines.find(|line| line.highest_node() >= Some(cluster.0)) {
        Some(line) => Err(in_file(format!(
            "`{line}`: this cluster has the nodes 0 to {}",
            cluster.0.saturating_sub(1)
        ))),
        None => Ok((story, cluster)),
    }
}

/// The report of a seed that violates an invariant, with its shrunk trace.
pub(crate) fn failure<P: Process, J: Judge<P>>(
    schedule: Schedule,
    seed: u64,
    breach: Breach,
) -> String {
    // The failing run recorded no trace, so it is repeated.
    let full = record_trace::<P, J>(schedule, seed, Options::default());
    let cluster = full.group::<P>();

    let began = Instant::now();
    let has_time = || began.elapsed() < SHRINK_TIME_MAX;
    let (story, note) = match full.shrink_while::<P, J>(&cluster, &has_time) {
        Ok(story) if has_time() => (story, ""),
        Ok(story) => (story, PARTLY_SHRUNK),
        Err(_) => (until_recovery(full), NOT_REPLAYED),
    };
    // Describe the violation as the shrunk trace shows it, because its details may differ.
    let replayed = story.play::<P, J>(cluster).ok().flatten();
    let breach = replayed
        .filter(|replayed| replayed.law == breach.law)
        .unwrap_or(breach);

    let condition = match schedule {
        Schedule::Standard => String::new(),
        Schedule::Restarts => " with restarts".into(),
        Schedule::Hazard(hazard) => format!(" with {}", hazard.name()),
    };
    format!("FAILED seed {seed}{condition}: {breach}\n\n{story}{note}")
}

/// Cuts a trace off after the line that begins the recovery phase.
fn until_recovery<W>(mut story: Story<W>) -> Story<W> {
    let mut lines = story.lines.iter();
    if let Some(recovery_start) = lines.position(|(_, line)| matches!(line, Decision::Calm)) {
        story.lines.truncate(recovery_start + 1);
    }
    story
}

/// Simulates a seed, and returns its complete trace.
fn record_trace<P: Process, J: Judge<P>>(
    schedule: Schedule,
    seed: u64,
    options: Options,
) -> Story<P::Wish> {
    let options = Options {
        keeps_story: true,
        ..options
    };
    let history = storm::run_with::<P, J>(schedule, seed, options);
    history.story.unwrap_or_else(|| Story::new(seed))
}

/// The trace of a seed as text. A trace with a violation is shrunk, unless `is_whole`.
pub(super) fn trace_of_seed<P: Process, J: Judge<P>>(
    seed: u64,
    fault: &str,
    is_whole: bool,
) -> Result<String, String> {
    let options = Options {
        fault: story::fault::<P, J>(fault)?,
        ..Options::default()
    };
    let story = record_trace::<P, J>(Schedule::Standard, seed, options);
    if is_whole || story.expect.is_none() {
        return Ok(story.to_string());
    }
    Ok(story.shrink::<P, J>(&story.group::<P>())?.to_string())
}

/// Replays a trace. It succeeds if the trace violates exactly the invariant that it expects, or
/// none if it expects none.
pub(super) fn replay<P: Process, J: Judge<P>>(
    (story, cluster): LoadedTrace<P>,
) -> Result<String, String> {
    let breach = story.play::<P, J>(cluster.clone())?;
    let found = breach.as_ref().map(|breach| breach.law);
    let outcome = breach.map_or("no invariant is violated".into(), |breach| {
        breach.to_string()
    });
    let skipped = describe_skipped::<P, J>(&story, cluster);

    match story.expected::<P, J>()? {
        expected if found == expected => Ok(format!("{outcome}{skipped}")),
        None => Err(format!("FAILED: {outcome}{skipped}")),
        Some(law) => Err(format!(
            "FAILED: {outcome}, but the trace expects {law}{skipped}"
        )),
    }
}

/// Replays the trace, and returns a line of output that counts and quotes the events that did not
/// apply, such as the delivery of a packet that was never sent. It is empty if all applied.
fn describe_skipped<P: Process, J: Judge<P>>(
    story: &Story<P::Wish>,
    cluster: (usize, P::Plan),
) -> String {
    let mut skipped = Vec::new();
    // Panics and unknown faults are ignored here, because `Story::play` has already reported them.
    _ = panics::catch(|| {
        let mut world = story.begin::<P, J>(cluster).ok()?;
        for (at, line) in &story.lines {
            world.advance_to(*at);
            if world.court.breach.is_none() && !world.perform(line.clone()) {
                skipped.push(format!("`{line}`"));
            }
        }
        Some(())
    });

    let count = skipped.len();
    let total = story.lines.len();
    if count > QUOTED_MAX {
        skipped.splice(QUOTED_MAX.., ["...".into()]);
    }
    match count {
        0 => String::new(),
        _ => format!(
            "\n{count} of {total} events did not apply: {}",
            skipped.join(", ")
        ),
    }
}

#[test]
fn the_encoding_of_a_trace_that_is_not_utf8_is_named() {
    for bytes in [&b"\xff\xfet\0"[..], b"\0t\0i", b"t\0i\0"] {
        assert!(decode(bytes.into()).unwrap_err().contains("UTF-16"));
    }
    assert!(
        decode(b"# caf\xe9".into())
            .unwrap_err()
            .contains("not UTF-8")
    );
    assert_eq!(decode("# café".into()).unwrap(), "# café");
}
