//! The figures of both protocols side by side, and what follows from them.

use coordination_core::Duration;

use super::Act;
use crate::audit::Journey;
use crate::packet::Way;

/// How wide a terminal is at least.
const COLUMNS: usize = 80;

pub(super) const fn name(way: Way) -> &'static str {
    match way {
        Way::Commit => "two-phase commit",
        Way::Saga => "saga",
    }
}

pub(super) fn time(time: Duration) -> String {
    match time.as_millis() {
        millis @ ..1_000 => format!("{millis} ms"),
        millis => format!("{}.{} s", millis / 1_000, millis % 1_000 / 100),
    }
}

impl Act {
    fn count(&self, is_done: bool) -> usize {
        let told = self.told.iter();
        told.filter(|told| told.is_done == is_done).count()
    }

    /// How long clients have waited, the shortest time first.
    fn waits(&self) -> Vec<Duration> {
        let times = self.told.iter().map(|told| told.times);
        sorted(times.map(|[from, to]| to.saturating_since(from)))
    }

    /// What was half-way when the coordinator was back: nothing could go on without it.
    fn blocked(&self) -> Vec<Journey> {
        let back = self.absence[1];
        let journeys = self.journeys.iter();
        let blocked = journeys.filter(|it| it.from < back && it.to.is_none_or(|to| to > back));
        blocked.copied().collect()
    }

    /// How many orders were not answered because the coordinator was away.
    fn waiting(&self) -> usize {
        let back = self.absence[1];
        let times = self.told.iter().map(|told| told.times);
        times
            .filter(|[from, to]| *from < back && *to > back)
            .count()
    }

    fn away(&self) -> Duration {
        self.absence[1].saturating_since(self.absence[0])
    }
}

/// How long money was on its way, the shortest time first.
fn times(journeys: &[Journey]) -> Vec<Duration> {
    let settled = journeys.iter();
    sorted(settled.filter_map(|it| Some(it.to?.saturating_since(it.from))))
}

fn sorted(times: impl Iterator<Item = Duration>) -> Vec<Duration> {
    let mut times: Vec<Duration> = times.collect();
    times.sort_unstable();
    times
}

fn median(times: &[Duration]) -> String {
    times
        .get(times.len() / 2)
        .map_or("-".into(), |it| time(*it))
}

fn longest(times: &[Duration]) -> String {
    times.last().map_or("-".into(), |it| time(*it))
}

pub(super) fn table(acts: &[Act]) -> String {
    type Cell = fn(&Act) -> String;
    let rows: [(&str, Cell); 11] = [
        ("", |act| name(act.way).into()),
        ("transfers done", |act| act.count(true).to_string()),
        ("transfers undone", |act| act.count(false).to_string()),
        ("a client waited, median", |act| median(&act.waits())),
        ("a client waited, at most", |act| longest(&act.waits())),
        ("money reserved or in neither bank, median", |act| {
            median(&times(&act.journeys))
        }),
        ("money reserved or in neither bank, at most", |act| {
            longest(&times(&act.journeys))
        }),
        ("the coordinator was away", |act| time(act.away())),
        ("  orders that waited for it", |act| {
            act.waiting().to_string()
        }),
        ("  transfers that it left half-way", |act| {
            act.blocked().len().to_string()
        }),
        ("  these took at most", |act| {
            longest(&times(&act.blocked()))
        }),
    ];
    let mut table = String::new();
    for (name, cell) in rows {
        table += &format!("{name:<43}");
        for act in acts {
            table += &format!("{:>18}", cell(act));
        }
        table.push('\n');
    }
    table
}

/// What the figures say about a coordinator that is away.
pub(super) fn answer(act: &Act) -> String {
    let blocked = act.blocked();
    let count = blocked.len();
    let money: i64 = blocked.iter().map(|it| it.amount).sum();
    let (name, away) = (name(act.way), time(act.away()));
    let longest = longest(&times(&blocked));
    let transfers = match count {
        1 => "1 transfer".into(),
        count => format!("{count} transfers"),
    };
    let what = match (act.way, count) {
        (_, 0) => "It left nothing half-way.".into(),
        (Way::Commit, _) => format!(
            "It left {transfers} half-way, with {money} reserved for {longest} at most: a bank that has promised may not decide alone."
        ),
        (Way::Saga, _) => format!(
            "It left {transfers} half-way: {money} had left one bank and not reached the other, \
             for {longest} at most, and every client could see that it was missing."
        ),
    };
    wrap(&format!(
        "By {name}: the coordinator was away for {away}. {what}"
    ))
}

/// The same ASCII text in lines of at most 80 columns.
pub(super) fn wrap(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < COLUMNS => *line += &format!(" {word}"),
            _ => lines.push(word.into()),
        }
    }
    lines.join("\n")
}
