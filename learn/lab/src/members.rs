//! Heartbeats are lost and late, processes pause, links are cut: who notices a crash how soon, and how often is that wrong?
//!
//! The two depend on each other: whoever waits longer is wrong more seldom. So detectors can only be compared by both.

mod group;
mod watch;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use membership_core::phi::Phi;
use membership_core::{Duration, heartbeat};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};
use watch::{Detector, Figures, INTERVAL, Weather};

/// Options of `members`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Simulated hours in which one sender is watched.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    hours: u32,
    /// Members of the group.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(4..=200))]
    members: u16,
    /// Everything that is drawn.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Where the picture goes.
    #[arg(short, long, default_value = "lab-members.svg", value_parser = crate::chart::picture)]
    output: PathBuf,
}

/// What is compared: a name, and the detector for each of its settings.
type Kind = (&'static str, fn(u32) -> Detector);

const KINDS: [Kind; 3] = [
    ("timeout", |tenths| {
        Detector::timeout(INTERVAL.saturating_mul(tenths.into()).saturating_div(10))
    }),
    ("heartbeat", |tenths| {
        let allowance = INTERVAL
            .saturating_mul(u64::from(tenths).saturating_sub(10))
            .saturating_div(10);
        Detector::heartbeat(heartbeat::Schedule {
            interval: INTERVAL,
            allowance,
        })
    }),
    // What it has learned comes on top.
    ("phi", |tenths| {
        let pause = INTERVAL
            .saturating_mul(u64::from(tenths).saturating_sub(15))
            .saturating_div(10);
        Detector::phi(Phi::new(8), pause)
    }),
];
/// The patience in the table, in tenths of an interval, and that in the picture.
const SETTING: u32 = 40;
const SETTINGS: [u32; 7] = [20, 25, 30, 35, 40, 50, 60];

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let Arguments {
        hours,
        members,
        seed,
        ..
    } = *arguments;
    say(format_args!(
        "One sender, a heartbeat every {} ms, {hours} hours. How long until a crash is noticed (if it is calm), and how often in an hour is \
         the sender taken for dead, and is not?\n",
        INTERVAL.as_millis()
    ));
    let [calm, lossy, bad, own] = Weather::ALL.map(Weather::name);
    let mut table = Table::new(["detector", "noticed, ms", calm, lossy, bad, own]);
    let mut all = Vec::new();
    for (name, detector) in KINDS {
        let figures =
            Weather::ALL.map(|weather| Figures::of(detector(SETTING), weather, hours, seed));
        let [calm, lossy, bad, own] = figures.map(|it| format!("{:.1}", it.mistakes));
        let noticed = format!("{:.0}", figures[0].noticed);
        table.add([name.into(), noticed, calm, lossy, bad, own]);
        // What a pause of one's own does is what a loop can know.
        ensure!(
            name == "timeout" || figures[3].mistakes < 1.0,
            "{name} blames others"
        );
        all.push(figures);
    }
    table.print();
    say("");
    group::tell(members, seed)?;
    answer(&all);
    draw(arguments)?;
    say(format_args!("\npicture: {}", arguments.output.display()));
    Ok(())
}

/// What the lines of the table say.
fn answer(all: &[[Figures; 4]]) {
    let [timeout, heartbeat, phi] = all else {
        return;
    };
    let [_, _, bad, own] = timeout;
    conclude(
        [
            (
                "Is it dead or slow?",
                format!(
                    "Nobody can know. A timeout that notices a crash after {:.0} ms is wrong {:.1} times an hour where the sender pauses, \
                     and the others {:.1} and {:.1} times, after {:.0} and {:.0} ms.",
                    timeout[0].noticed,
                    bad.mistakes,
                    heartbeat[2].mistakes,
                    phi[2].mistakes,
                    heartbeat[0].noticed,
                    phi[0].noticed
                ),
            ),
            (
                "And if the watcher itself was away?",
                format!(
                    "Then a timer blames the sender, {:.1} times an hour. A watcher that notices its own pause does so {:.1} times.",
                    own.mistakes, heartbeat[3].mistakes
                ),
            ),
        ],
        [
            "--members 200: how many frames does each member send now?",
            "--seed 2: which of these numbers change, and which cannot?",
        ],
    );
}

/// Mistakes over the time until a crash is noticed, for all settings, where heartbeats are lost and the sender pauses.
fn draw(arguments: &Arguments) -> Result<()> {
    let line = |(name, detector): Kind| {
        let figures = SETTINGS
            .map(|it| Figures::of(detector(it), Weather::Bad, arguments.hours, arguments.seed));
        // On a logarithmic scale there is no zero.
        let seen = figures.iter().filter(|it| it.mistakes > 0.0);
        Line {
            name: name.into(),
            points: seen.map(|it| (it.noticed, it.mistakes)).collect(),
        }
    };
    let chart = Chart {
        title: "Mistakes over the time until a crash is noticed, on a bad network".into(),
        x: "ms until a crash is noticed",
        y: "mistakes an hour",
        is_log: true,
        spans: Vec::new(),
        lines: KINDS.map(line).into(),
    };
    chart.write(&arguments.output)
}

/// As milliseconds.
fn millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_waits_longer_is_wrong_more_seldom() {
        for (name, detector) in KINDS {
            let figures = [20, 40, 60].map(|it| Figures::of(detector(it), Weather::Bad, 3, 1));
            assert!(
                figures.is_sorted_by(|one, next| one.noticed < next.noticed),
                "{name}"
            );
            assert!(
                figures.is_sorted_by(|one, next| one.mistakes > next.mistakes),
                "{name}"
            );
        }
    }

    #[test]
    fn only_a_timer_blames_others_for_its_own_pause() {
        let wrong = [0, 1, 2]
            .map(|kind| Figures::of(KINDS[kind].1(SETTING), Weather::OwnPauses, 1, 1).mistakes);
        assert!(wrong[0] > 30.0 && wrong[1] + wrong[2] < 1.0, "{wrong:?}");
    }
}
