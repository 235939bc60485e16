//! The leader is partitioned with a minority: what does each side commit, and what happens when the
//! partition heals?
//!
//! Both sides have clients, and for a while both have a leader, because the old one has not noticed
//! yet. Safety does not rest on having a single leader: a commit needs a majority, and any two
//! majorities intersect, `[Ongaro14 §3.6]`. The old leader steps down when no quorum responds.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use clocks::Duration;
use raft_core::EntryId;
use simulator::stage::Stage;

use crate::chart::{Chart, Line};
use crate::raft;
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, seeds};
use crate::time;

/// Options of `partition`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// How many groups are cut in two.
    #[arg(long, default_value_t = 100, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes of the group: 3 to 7. The leader's side has half of them, rounded down.
    #[arg(long, default_value_t = 5, value_parser = crate::within(3..=7))]
    hosts: u64,
    /// How long the partition lasts. A bare number is milliseconds.
    #[arg(long, default_value = "1s", value_parser = time::millis(1..=60_000))]
    cut: Duration,
}

const TIMEOUT: Duration = Duration::from_millis(150);

/// Each side's clients ask for something this often.
const ASK: Duration = Duration::from_millis(5);

/// What happened to one cluster. Times count from the start of the partition, and are `None` for
/// what did not happen while it lasted. Arrays have the old leader's side first.
#[derive(Debug, Default)]
struct Cut {
    stepped_down: Option<Duration>,
    /// When the other side had a leader, and when it committed a command.
    elected: Option<Duration>,
    resumed: Option<Duration>,
    /// For how long both sides had a leader.
    two_leaders: Option<Duration>,
    /// The clients' commands during the partition. A new leader's empty entry is not among them.
    accepted: [u64; 2],
    committed: [u64; 2],
    /// The old leader's commands that were committed after the partition.
    kept: u64,
    /// From the end of the partition until all logs are equal.
    healed: Duration,
}

/// What each side had accepted and committed at one moment.
struct Sample {
    at: Duration,
    accepted: [u64; 2],
    committed: [u64; 2],
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let mut cuts = Vec::new();
    for seed in seeds(arguments.seed, arguments.seeds) {
        let (cut, samples) = run(arguments, seed)?;
        if cuts.is_empty() {
            draw(arguments, &samples)?;
        }
        cuts.push(cut);
    }
    let Arguments { hosts, seeds, .. } = *arguments;
    say!(
        "A partition separates {} of {hosts} Raft nodes, including the leader, from the other {} \
         for {}. A majority is {}. Clients send commands to both sides; {seeds} runs.\n",
        hosts / 2,
        hosts.div_ceil(2),
        time::text(arguments.cut),
        hosts / 2 + 1
    );
    table(&cuts).print();
    say!("Each row is taken over the runs in which it happened.");
    conclude(
        [
            ("Was there a split brain?", split_brain(&cuts)),
            ("What did the partition cost?", cost(arguments, &cuts)),
            ("What became of the old leader's commands?", fate(&cuts)),
        ],
        [
            "--cut 100ms: is a new leader elected before the partition heals?",
            "--hosts 4: which side goes on now, and why?",
        ],
    );
    Ok(())
}

fn times(cuts: &[Cut], pick: fn(&Cut) -> Option<Duration>) -> Summary {
    Summary::of_times(cuts.iter().filter_map(pick))
}

fn table(cuts: &[Cut]) -> Table {
    let mut table = Table::new(["", "median", "most", "runs"]);
    let mut time = |name: &str, pick| {
        let all = times(cuts, pick);
        table.add([&name, &all.ms(50), &all.ms(100), &all.count()]);
    };
    time("ms until the old leader steps down", |it| it.stepped_down);
    time("ms until the other side has a leader", |it| it.elected);
    time("ms until the other side commits", |it| it.resumed);
    time("ms with two leaders", |it| it.two_leaders);
    time("ms from healing until all logs are equal", |it| {
        Some(it.healed)
    });
    let mut count = |name: &str, pick: fn(&Cut) -> u64| {
        let all = Summary::of(cuts.iter().map(pick).filter(|count| *count > 0));
        table.add([&name, &all.median(), &all.max(), &all.count()]);
    };
    count("old leader: commands accepted", |it| it.accepted[0]);
    count("old leader: committed during the partition", |it| {
        it.committed[0]
    });
    count("old leader: committed after it", |it| it.kept);
    count("other side: commands accepted", |it| it.accepted[1]);
    count("other side: committed during the partition", |it| {
        it.committed[1]
    });
    table
}

fn split_brain(cuts: &[Cut]) -> String {
    let both = times(cuts, |cut| cut.two_leaders);
    let leaders = match both.count() {
        0 => "No run had two leaders during the partition.".into(),
        runs => format!(
            "{runs} of {} runs had two leaders, for a median of {} ms.",
            cuts.len(),
            both.ms(50)
        ),
    };
    let committed: u64 = cuts.iter().map(|cut| cut.committed[0]).sum();
    format!("{leaders} Without a majority, the old leader committed {committed} commands.")
}

fn cost(arguments: &Arguments, cuts: &[Cut]) -> String {
    let resumed = times(cuts, |cut| cut.resumed);
    if resumed.count() > 0 {
        return format!(
            "The majority committed again in {} of {} runs, after a median of {} ms.",
            resumed.count(),
            cuts.len(),
            resumed.ms(50)
        );
    }
    let reason = match arguments.hosts % 2 {
        0 => "neither half is a majority. An odd number of nodes has no equal halves",
        _ => "it healed before a new leader could take over",
    };
    let whole = time::text(arguments.cut);
    format!("Nothing was committed for the whole {whole}: {reason}.")
}

fn fate(cuts: &[Cut]) -> String {
    let accepted: u64 = cuts.iter().map(|cut| cut.accepted[0]).sum();
    let kept: u64 = cuts.iter().map(|cut| cut.kept).sum();
    format!(
        "Of {accepted} in all runs, {kept} were committed after the partition, and {} were \
         discarded.{}{}",
        accepted - kept,
        only_if(
            kept > 0,
            " An entry survives if the leader after the partition has it."
        ),
        only_if(
            kept < accepted,
            " A new leader overwrites entries that it lacks; they had never been acknowledged."
        )
    )
}

fn run(arguments: &Arguments, seed: u64) -> Result<(Cut, Vec<Sample>)> {
    let hosts = arguments.hosts as usize;
    let setting = raft::setting(
        hosts,
        (Duration::from_micros(500), Duration::from_millis(2)),
        TIMEOUT,
    );
    let mut stage = Stage::settled(setting, seed)?;
    let old = stage.leader().context("a settled cluster has no leader")?;
    for _ in 0..40 {
        stage.propose(old, b"command")?;
        stage.advance(ASK)?;
    }
    let all: Vec<_> = (0..hosts).map(|step| (old + step) % hosts).collect();
    let sides: [&[usize]; 2] = all.split_at(hosts / 2).into();
    let (mut cut, mut samples, mut entries) = (Cut::default(), Vec::new(), [vec![], vec![]]);
    let began = stage.now();
    let sample = |stage: &Stage, entries: &[Vec<EntryId>; 2]| Sample {
        at: stage.now().since(began),
        accepted: [0, 1].map(|side| entries[side].len() as u64),
        committed: [0, 1].map(|side| committed(stage, sides[side], &entries[side])),
    };
    samples.push(sample(&stage, &entries));
    stage.split(sides[0]);
    while stage.now().since(began) < arguments.cut {
        for (side, entries) in sides.iter().zip(&mut entries) {
            if let Some(leader) = side.iter().find(|host| leads(&stage, **host)) {
                entries.extend(stage.propose(*leader, b"command")?);
            }
        }
        stage.advance(ASK.min(arguments.cut.saturating_sub(stage.now().since(began))))?;
        let now = sample(&stage, &entries);
        cut.watch(
            &now,
            sides.map(|side| side.iter().any(|it| leads(&stage, *it))),
        );
        samples.push(now);
    }
    ensure!(cut.committed[0] == 0, "seed {seed}: a minority committed");

    stage.heal();
    while !is_level(&stage, hosts) {
        ensure!(
            cut.healed < TIMEOUT.saturating_mul(100),
            "seed {seed}: the logs differ after 100 timeouts"
        );
        stage.advance(ASK)?;
        cut.healed = cut.healed.saturating_add(ASK);
        samples.push(sample(&stage, &entries));
    }
    cut.kept = committed(&stage, &all, &entries[0]);
    Ok((cut, samples))
}

impl Cut {
    fn watch(&mut self, now: &Sample, [old_leads, new_leads]: [bool; 2]) {
        (self.accepted, self.committed) = (now.accepted, now.committed);
        for (first, has_happened) in [
            (&mut self.stepped_down, !old_leads),
            (&mut self.elected, new_leads),
            (&mut self.resumed, now.committed[1] > 0),
        ] {
            *first = first.or(has_happened.then_some(now.at));
        }
        if old_leads && new_leads {
            self.two_leaders = Some(self.two_leaders.unwrap_or_default().saturating_add(ASK));
        }
    }
}

fn leads(stage: &Stage, host: usize) -> bool {
    stage.machine(host).is_some_and(|raft| raft.is_leader())
}

/// How many of one leader's entries these hosts have applied. They commit in order.
fn committed(stage: &Stage, hosts: &[usize], entries: &[EntryId]) -> u64 {
    let count = entries.partition_point(|entry| {
        hosts.iter().map(|host| stage.applied(*host)).any(|log| {
            let found = log.binary_search_by_key(&entry.index, |it| it.index);
            found.is_ok_and(|at| log[at] == *entry)
        })
    });
    count as u64
}

fn is_level(stage: &Stage, hosts: usize) -> bool {
    let mut machines = (0..hosts).filter_map(|host| stage.machine(host));
    let Some(first) = machines.next() else {
        return false;
    };
    first.commit() == first.last().index
        && machines.all(|raft| raft.last() == first.last() && raft.commit() == first.commit())
}

fn draw(arguments: &Arguments, samples: &[Sample]) -> Result<()> {
    let line = |name: &str, pick: &dyn Fn(&Sample) -> u64| {
        Line::new(
            name,
            samples
                .iter()
                .map(|sample| (time::in_ms(sample.at), pick(sample) as f64)),
        )
    };
    let title = format!(
        "{} nodes, the leader cut off without a majority (first run)",
        arguments.hosts
    );
    let lines = [
        line("other side: accepted", &|sample| sample.accepted[1]),
        line("old leader: accepted", &|sample| sample.accepted[0]),
        line("other side: committed", &|sample| sample.committed[1]),
        line("old leader: committed", &|sample| sample.committed[0]),
    ];
    Chart::new(
        title,
        ["time since the partition began, ms", "commands"],
        lines,
    )
    .with_spans([(0.0, time::in_ms(arguments.cut), "partition")])
    .write()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minority_accepts_but_never_commits_and_everybody_agrees_in_the_end() {
        let arguments = Arguments {
            seeds: 1,
            seed: 1,
            hosts: 5,
            cut: Duration::from_secs(1),
        };
        for seed in 1..10 {
            let (cut, samples) = run(&arguments, seed).unwrap();
            assert!(cut.accepted[0] > 0);
            assert_eq!((cut.committed[0], cut.kept), (0, 0));
            assert!((1..=cut.accepted[1]).contains(&cut.committed[1]));
            assert!(cut.stepped_down.is_some() && cut.elected.is_some());
            assert!(!samples.is_empty());
        }
    }
}
