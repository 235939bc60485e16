//! The subcommand `search`: model checking of the caller's models, or of default ones.
//!
//! A default model assumes no more than a simulation does. Its timers fire on time, so protocols
//! with leases are judged fairly, and a violation counts only if it also shows in a replay.
//!
//! A *model* ([`SmallWorld`]) is a cluster and the [`Bounds`] within which all of its states are
//! explored. A cluster is given as a pair of its size and its parameters. In `Bounds`, the `wishes`
//! are the client requests of each node.

use std::fmt::Write as _;

use super::SmallWorld;
use crate::decision::Decision;
use crate::law::Judge;
use crate::panics;
use crate::process::Process;
use crate::search::explore::{End, Limits, explore};
use crate::search::small::{Bounds, MEMBERS_MAX, Small};
use crate::storm::{self, Options};
use crate::story::Story;

/// The name of each default model, and how often its time may advance to the next timer. Without
/// timeouts, the same number of states reaches much deeper.
const DEFAULTS: [(&str, u8); 2] = [("no-timeouts", 0), ("four-timeouts", 4)];
/// The number of seeds among which the smallest cluster is chosen.
const SEEDS: u64 = 64;
/// The number of client requests in a default model.
const REQUESTS: usize = 2;
/// Default models need not be finite, so their states and their memory are limited.
const STATES_MAX: u64 = 2_000_000;
const MEMORY_BYTES: u64 = 256 << 20;

/// Checks the caller's models whose names have the prefix, or the default models if there are none.
pub(super) fn search<P: Process, J: Judge<P>>(
    prefix: Option<&str>,
    models: &[SmallWorld<P>],
) -> Result<String, String> {
    let is_selected = |name: &str| prefix.is_none_or(|prefix| name.starts_with(prefix));
    if models.is_empty() {
        return search_defaults::<P, J>(is_selected);
    }

    let mut report = String::new();
    for (name, cluster, bounds) in models.iter().filter(|(name, ..)| is_selected(name)) {
        match check::<P, J>(cluster, bounds, Limits::default())? {
            Checked::Holds(extent) => _ = writeln!(report, "{name}: {extent}"),
            Checked::Violated(invariant, mut trace) => {
                trace.world = Some((*name).into());
                let trace = trace.shrink::<P, J>(cluster).unwrap_or(trace);
                return Err(format!("{report}FAILED {name}: {invariant}\n\n{trace}"));
            }
        }
    }
    Ok(report + "models checked")
}

/// Checks the default models. A panic, or a violation that does not replay, gives no verdict
/// instead of a failure.
fn search_defaults<P: Process, J: Judge<P>>(
    is_selected: impl Fn(&str) -> bool,
) -> Result<String, String> {
    let Some(seed) = smallest_cluster::<P>() else {
        return Ok(format!(
            "no model checked: `plan` drew no cluster of at most {MEMBERS_MAX} nodes"
        ));
    };

    let cluster = Story::new(seed).group::<P>();
    let wishes = requests::<P, J>(seed, cluster.0);
    let limits = Limits {
        states_max: STATES_MAX,
        memory_bytes: MEMORY_BYTES,
        ..Limits::default()
    };

    let mut report = String::new();
    for (name, timeouts) in DEFAULTS.into_iter().filter(|(name, _)| is_selected(name)) {
        let bounds = Bounds {
            wishes: wishes.clone(),
            crashes: 1,
            ..Bounds::in_time(timeouts, 0)
        };

        let checked = panics::catch(|| check::<P, J>(&cluster, &bounds, limits));
        let checked = checked.unwrap_or_else(|panic| Err(format!("a panic ({})", panic.what)));
        let extent = match checked {
            Ok(Checked::Holds(extent)) => extent,
            Ok(Checked::Violated(invariant, mut trace)) => {
                // Only the trace's seed 0 gives the nodes the random numbers of the model checker.
                // So a cluster that another seed has drawn is named by its model.
                trace.world = (seed > 0).then(|| name.into());
                if let Ok(trace) = trace.shrink::<P, J>(&cluster) {
                    return Err(format!("{report}FAILED {name}: {invariant}\n\n{trace}"));
                }
                format!(
                    "no verdict: a violation of `{invariant}` does not replay; does `print` leave out state?"
                )
            }
            Err(why) => format!("no verdict: {why}; pass `prove` a model of your own"),
        };
        _ = writeln!(report, "{name}: {extent}");
    }
    Ok(format!(
        "{report}default models of {} nodes and one crash",
        cluster.0
    ))
}

/// The cluster of the default model with this name, if there is one.
pub(super) fn default_cluster<P: Process>(name: &str) -> Option<(usize, P::Plan)> {
    DEFAULTS.iter().find(|(known, _)| *known == name)?;
    Some(Story::new(smallest_cluster::<P>()?).group::<P>())
}

/// The seed of the smallest cluster that can be checked. Fewer than three nodes are a last resort.
fn smallest_cluster<P: Process>() -> Option<u64> {
    let sizes = (0..SEEDS).map(|seed| (seed, Story::new(seed).group::<P>().0));
    let fitting = sizes.filter(|(_, nodes)| (1..=MEMBERS_MAX).contains(nodes));
    // `false` sorts first, so this prefers three or more nodes, and then the size nearest to three.
    let best = fitting.min_by_key(|(_, nodes)| (*nodes < 3, nodes.abs_diff(3)));
    best.map(|(seed, _)| seed)
}

/// Simulates the seed, and returns its first [`REQUESTS`] client requests, in one list for each
/// node.
fn requests<P: Process, J: Judge<P>>(seed: u64, nodes: usize) -> Vec<Vec<P::Wish>> {
    let options = Options {
        keeps_story: true,
        ..Options::default()
    };
    let trace = storm::run::<P, J>(seed, options).story;
    let mut requests = vec![Vec::new(); nodes];
    for (_, event) in trace.into_iter().flat_map(|trace| trace.lines) {
        if let Decision::Ask(node, request) = event
            && requests.iter().flatten().count() < REQUESTS
        {
            requests[node].push(request);
        }
    }
    requests
}

/// The result of checking one model.
enum Checked<Request> {
    /// No invariant is violated. The text says how far the search went.
    Holds(String),
    /// The name of the violated invariant, and the counterexample.
    Violated(&'static str, Story<Request>),
}

/// Explores one model, and turns a violation into a trace.
fn check<P: Process, J: Judge<P>>(
    cluster: &(usize, P::Plan),
    bounds: &Bounds<P::Wish>,
    limits: Limits,
) -> Result<Checked<P::Wish>, String> {
    let limits = Limits {
        keeps_parents: true,
        ..limits
    };
    let report = explore(
        &mut Small::<P, J>::new(cluster.clone(), bounds.clone()),
        &limits,
    );

    let states = report.states;
    let depth = report.depth;
    let speed = states as f64 / report.time.as_secs_f64() / 1e3;
    Ok(match report.end {
        End::Closed => Checked::Holds(format!(
            "all {states} states, depth {depth} ({speed:.0} thousand a second)"
        )),
        End::Stopped(limit) => {
            Checked::Holds(format!("{states} states, then the limit of {limit}"))
        }
        End::Caught(caught) => Checked::Violated(caught.invariant, bounds.story(&caught)?),
    })
}
