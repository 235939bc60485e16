//! Generals must all attack or all retreat, and their commander is a traitor, `[Lamport82]`.
//!
//! The loyal generals run `pbft-core` or `paxos-core` as they ship. The traitors tell some of them to attack and the others to retreat.

mod camp;
mod paxos;
mod pbft;
mod picture;

use anyhow::Result;

use self::camp::{Camp, Outcome};
use crate::report::{self, Table, conclude, raw, say};

/// What to vary.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// How many traitors there are in the table, the commander included.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=3))]
    traitors: u8,
}

type Protocol = fn(Camp) -> Outcome;

/// The scenarios: protocol, number of generals, title, and explanation of the outcome.
const STORIES: [(Protocol, u8, &str, &str); 3] = [
    (
        pbft::run,
        3,
        "Three generals, PBFT",
        "Two of three are a quorum. The traitor makes one quorum with Ann and another with Bob, and the two quorums share only \
         the traitor. Asking for all three would not help: then a silent traitor stops everything.",
    ),
    (
        pbft::run,
        4,
        "Four generals, PBFT",
        "Three of four are a quorum, and any two quorums share a loyal general, who votes once. So Ann cannot find a quorum for \
         attack. She learns the order from two generals, of whom at least one is loyal.",
    ),
    (
        paxos::run,
        4,
        "Four generals, Paxos",
        "Paxos has the same quorums here, but only the proposer counts them. The others believe \
         what it says was chosen. Paxos tolerates members that stop, and messages that are lost \
         or late. It does not tolerate a Byzantine member.",
    ),
];

pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!("The commander is a traitor. He tells Ann to attack, and the others to retreat.");
    let mut pictures = Vec::new();
    for (number, (protocol, generals, title, reason)) in (1..).zip(STORIES) {
        let outcome = protocol(Camp {
            generals,
            traitors: 1,
            attackers: 1,
            title,
        });
        say!("\n{number}. {title}\n");
        raw(&outcome.picture.text);
        say!("{reason}");
        pictures.push(outcome.picture.diagram.svg());
    }

    let traitors = arguments.traitors;
    say!(
        "\n4. With {traitors} of the generals as traitors, and every number of loyal generals who are told to attack\n"
    );
    let mut table = Table::new([
        "generals",
        "ways to divide them",
        "PBFT: they disagree",
        "Paxos: they disagree",
    ]);
    let (mut safe_from, largest) = (0, 3 * traitors + 4);
    for generals in traitors + 2..=largest {
        let [pbft, paxos] =
            [pbft::run, paxos::run].map(|protocol| splits(protocol, generals, traitors));
        table.add_row(generals, [generals - traitors - 1, pbft, paxos]);
        safe_from = if pbft > 0 { generals + 1 } else { safe_from };
    }
    table.print();
    let paxos = splits(paxos::run, largest, traitors);
    conclude(
        [
            (
                "How many generals does it take?",
                format!(
                    "With PBFT the loyal ones agree in every group of {safe_from} to {largest}."
                ),
            ),
            (
                "Do more members protect Paxos from a traitor?",
                format!(
                    "Among {largest} generals the loyal ones disagree in {paxos} of {} ways.",
                    largest - traitors - 1
                ),
            ),
        ],
        [
            "--traitors 2: are five generals enough now?",
            "--traitors 3: how many does it take?",
        ],
    );
    report::write(report::picture(), &stacked(&pictures))
}

/// In how many of the ways to divide the loyal generals they end with different orders.
fn splits(protocol: Protocol, generals: u8, traitors: u8) -> u8 {
    let is_split = |attackers: &u8| {
        protocol(Camp {
            generals,
            traitors,
            attackers: *attackers,
            title: "",
        })
        .is_split()
    };
    (1..generals - traitors).filter(is_split).count() as u8
}

/// One picture of several, one below the other.
fn stacked(pictures: &[String]) -> String {
    let (mut width, mut height, mut parts) = (0, 0, String::new());
    for picture in pictures {
        let size = picture
            .split('"')
            .skip_while(|it| !it.ends_with("viewBox="))
            .nth(1)
            .unwrap_or("");
        let size: Vec<u32> = size.split(' ').filter_map(|it| it.parse().ok()).collect();
        let (Some(start), [.., wide, high]) = (picture.find("<svg"), &size[..]) else {
            continue;
        };
        parts += &format!(
            "<g transform='translate(0 {height})'>{}</g>\n",
            &picture[start..]
        );
        (width, height) = (width.max(*wide), height + high);
    }
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {width} {height}' width='{width}' height='{height}'>\n\
         <rect width='100%' height='100%' fill='white'/>\n{parts}</svg>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::camp::{ATTACK, RETREAT};
    use super::*;

    #[test]
    fn the_stories_are_told_as_they_happen() {
        let outcomes = STORIES.map(|(protocol, generals, title, _)| {
            protocol(Camp {
                generals,
                traitors: 1,
                attackers: 1,
                title,
            })
        });
        assert_eq!(outcomes[0].orders, [ATTACK, RETREAT].map(Some));
        assert_eq!(outcomes[1].orders, [RETREAT; 3].map(Some));
        assert_eq!(outcomes[2].orders, [ATTACK, RETREAT, RETREAT].map(Some));
        let mut lines = outcomes.iter().flat_map(|it| it.picture.text.lines());
        assert!(lines.all(|line| line.chars().count() <= 80));
        assert_eq!(
            outcomes[1].picture.text.matches("decided retreat").count(),
            2
        );
        let picture = stacked(&outcomes.map(|it| it.picture.diagram.svg()));
        assert_eq!(picture.matches("<svg").count(), 4);
    }

    #[test]
    fn pbft_needs_three_times_the_traitors_and_one_and_paxos_is_always_split() {
        for traitors in 1..=3 {
            for generals in traitors + 2..=3 * traitors + 4 {
                assert_eq!(
                    splits(pbft::run, generals, traitors) == 0,
                    generals > 3 * traitors,
                    "{traitors} of {generals}"
                );
                assert_eq!(
                    splits(paxos::run, generals, traitors),
                    generals - traitors - 1
                );
            }
        }
    }
}
