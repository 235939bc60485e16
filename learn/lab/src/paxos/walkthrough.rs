//! A step-by-step account of one duel between proposers.

use paxos_core::Ballot;

use super::duel::{Duel, End, News, Setting, Wait};
use crate::report::{raw, say};

const PEOPLE: [&str; 2] = ["Ada", "Bob"];
const DRINKS: [&str; 2] = ["tea", "mate"];

/// When they begin, in microseconds: Bob just before Ada proposes something.
const STARTS: [u64; 2] = [0, 28_000];

/// A seed with which each of them is cut short once.
const SEED: u64 = 3;

/// How long an endless duel runs, and how much of it is printed.
const LONG: u64 = 10_000_000;
const SHORT: u64 = 110_000;

const fn setting(wait: Wait) -> Setting {
    Setting {
        acceptors: 3,
        latency: 10_000,
        write: 10_000,
        spread: 0,
        patience: 5_000,
        wait,
    }
}

/// Tells it.
pub(super) fn tell() {
    say!(
        "Ada wants tea to be chosen, Bob mate. There are three acceptors; a message takes 10 ms, \
         and so does it to store a promise. Attempts are numbered: 1a is Ada's first one, 1b is \
         Bob's and comes after it, then 2a.\n\n1. A rejected proposer waits for 5 ms and tries \
         again\n"
    );
    let (duel, _) = fight(Wait::Fixed);
    raw(told(&duel, SHORT));
    say!(
        "  And so on: after {} s they have made {} attempts, and nothing is chosen. Each promise \
         takes effect just before the other's proposal arrives.\n\n2. A rejected proposer uses \
         random exponential backoff\n",
        LONG / 1_000_000,
        duel.attempts
    );
    let (duel, end) = fight(Wait::Growing);
    raw(told(&duel, LONG));
    if let Some(End { value, .. }) = end {
        say!(
            "  Now it is {} for ever: a majority has accepted it, and will report it to any proposer that asks for promises.",
            DRINKS[usize::from(value)]
        );
    }
}

fn fight(wait: Wait) -> (Duel, Option<End>) {
    let mut duel = Duel::new(setting(wait), &STARTS, SEED);
    let end = duel.finish(LONG);
    (duel, end)
}

/// What happened until then, a line for each thing.
fn told(duel: &Duel, until: u64) -> String {
    let news = duel.news.iter().filter(|(time, _)| *time <= until);
    let line =
        |&(time, news): &(u64, News)| format!("  {:>3} ms  {}\n", time / 1_000, describe(news));
    news.map(line).collect()
}

fn describe(news: News) -> String {
    match news {
        News::Asks(ballot) => {
            format!("{} asks for promises for {}", owner(ballot), name(ballot))
        }
        News::Promises(ballot) => format!(
            "the acceptors promise {} to take part in nothing before {}",
            owner(ballot),
            name(ballot)
        ),
        News::Proposes(ballot, value) => format!(
            "{} has the promises, and proposes {}",
            owner(ballot),
            DRINKS[usize::from(value)]
        ),
        News::Accepts(ballot) => format!("the acceptors accept what {} proposed", owner(ballot)),
        News::Refused(ballot, promised, wait) => format!(
            "{} is refused: they have promised {} to {}. Waits {}.{} ms",
            owner(ballot),
            name(promised),
            owner(promised),
            wait / 1_000,
            wait / 100 % 10
        ),
        News::Learns(who, value) => format!(
            "{} knows that {} is chosen",
            PEOPLE[who],
            DRINKS[usize::from(value)]
        ),
    }
}

fn owner(ballot: Ballot) -> &'static str {
    PEOPLE[ballot.member().index()]
}

fn name(ballot: Ballot) -> String {
    let letter = ["a", "b"][ballot.member().index()];
    format!("{}{letter}", ballot.round())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the remarks say.
    #[test]
    fn the_walkthrough_describes_what_happens() {
        let (endless, end) = fight(Wait::Fixed);
        assert_eq!(end, None);
        assert!(endless.attempts > 300);
        let (duel, end) = fight(Wait::Growing);
        assert_eq!(end.map(|end| end.value), Some(0));
        let refused = duel.news.iter();
        let refused = refused.filter(|(_, news)| matches!(news, News::Refused(..)));
        assert_eq!(refused.count(), 2);
    }
}
