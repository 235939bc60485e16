//! Failure detectors under lost and late heartbeats, process pauses and partitions: how fast do
//! they detect a crash, and how often are they wrong?
//!
//! A longer timeout gives fewer false positives, so detectors must be compared on both measures.

mod group;
mod watch;

use anyhow::Result;
use clap::Args;
use membership_core::Duration;

use crate::chart::{Chart, Line, Scale};
use crate::report::{Table, conclude, say};
use crate::time::in_ms;
use watch::{Conditions, Detector, Figures, INTERVAL};

/// Options of `members`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Simulated hours in which one sender is watched.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    hours: u32,
    /// Members of the group.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(4..=200))]
    members: u16,
    /// The seed for all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// What is compared: a name, and the detector for each of its settings.
type Kind = (&'static str, fn(u32) -> Detector);

const KINDS: [Kind; 3] = [
    ("timeout", |tenths| {
        Detector::timeout(interval_tenths(tenths))
    }),
    ("heartbeat", |tenths| {
        Detector::heartbeat(interval_tenths(tenths - 10))
    }),
    // What it has learned comes on top.
    ("phi", |tenths| Detector::phi(interval_tenths(tenths - 15))),
];

fn interval_tenths(count: u32) -> Duration {
    INTERVAL.saturating_mul(count.into()).saturating_div(10)
}
/// The timeout for the table and the timeouts for the chart, in tenths of a heartbeat interval.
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
    say!(
        "One sender, a heartbeat every {} ms, {hours} hours. The table has the detection time on a \
         good network, the false alarms per hour in four conditions, and the detection time in the \
         third of them, which the picture shows.\n",
        INTERVAL.as_millis()
    );
    let mut table = Table::new([
        "detector",
        "detection, ms",
        "good network",
        "10 % lost",
        "loss, sender pauses",
        "watcher pauses",
        "detection in the third, ms",
    ]);
    let all = KINDS.map(|(name, detector)| {
        let figures = Conditions::ALL
            .map(|conditions| Figures::of(detector(SETTING), conditions, hours, seed));
        let [calm, lossy, bad, own] = figures.map(|it| format!("{:.1}", it.mistakes));
        let [noticed, _, late, _] = figures.map(|it| format!("{:.0}", it.noticed));
        table.add([&name, &noticed, &calm, &lossy, &bad, &own, &late]);
        figures
    });
    table.print();
    say!("");
    group::tell(members, seed)?;
    answer(arguments, &all);
    draw(arguments)
}

/// What the lines of the table say.
fn answer(arguments: &Arguments, [timeout, heartbeat, phi]: &[[Figures; 4]; 3]) {
    let [_, _, bad, own] = timeout;
    // The plain timeout that detects a crash as soon as phi does.
    let equal = in_ms(INTERVAL) * f64::from(SETTING) / 10.0 + phi[2].noticed - bad.noticed;
    let equal = Detector::timeout(Duration::from_micros((equal * 1_000.0) as u64));
    let equal = Figures::of(equal, Conditions::Bad, arguments.hours, arguments.seed);
    // Two standard deviations of the difference between two Poisson rates.
    let noise = 2.0 * ((phi[2].mistakes + equal.mistakes) / f64::from(arguments.hours)).sqrt();
    conclude(
        [
            (
                "Is it dead or slow?",
                format!(
                    "No detector can know. With loss and a sender that pauses, a timeout detects a \
                     crash in {:.0} ms with {:.1} false alarms an hour, heartbeat deadlines in \
                     {:.0} ms with {:.1}, and phi accrual in {:.0} ms with {:.1}.",
                    bad.noticed,
                    bad.mistakes,
                    heartbeat[2].noticed,
                    heartbeat[2].mistakes,
                    phi[2].noticed,
                    phi[2].mistakes
                ),
            ),
            (
                "Is phi accrual more accurate?",
                format!(
                    "A plain timeout that also takes {:.0} ms there has {:.1} false alarms an \
                     hour, so phi is {} at equal speed. It adapts without tuning: on the good \
                     network it takes {:.0} ms.",
                    equal.noticed,
                    equal.mistakes,
                    if phi[2].mistakes + noise < equal.mistakes {
                        "more accurate"
                    } else {
                        "not measurably better"
                    },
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
            "--members 60: how many frames does each member send now?",
            "--seed 2: which of these numbers change, and which cannot?",
        ],
    );
}

/// Mistakes over the time until a crash is noticed, for all settings, where heartbeats are lost and the sender pauses.
fn draw(arguments: &Arguments) -> Result<()> {
    let line = |(name, detector): Kind| {
        let figures = SETTINGS.map(|it| {
            Figures::of(
                detector(it),
                Conditions::Bad,
                arguments.hours,
                arguments.seed,
            )
        });
        // On a logarithmic scale there is no zero.
        let seen = figures.iter().filter(|it| it.mistakes > 0.0);
        Line::new(name, seen.map(|it| (it.noticed, it.mistakes)))
    };
    let title = "Failure detectors at several settings, with loss and a sender that pauses";
    Chart::new(
        title,
        ["time to detect a crash, ms", "false alarms per hour"],
        KINDS.map(line),
    )
    .with_scale(Scale::LogLog)
    .write()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_waits_longer_is_wrong_more_seldom() {
        for (name, detector) in KINDS {
            let figures = [20, 40, 60].map(|it| Figures::of(detector(it), Conditions::Bad, 3, 1));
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
            .map(|kind| Figures::of(KINDS[kind].1(SETTING), Conditions::OwnPauses, 1, 1).mistakes);
        assert!(wrong[0] > 30.0 && wrong[1] + wrong[2] < 1.0, "{wrong:?}");
    }
}
