//! Raft and Paxos logs under the same faults: how long do decisions stall, and what does recovery
//! cost?
//!
//! Clients continuously submit commands to any node that believes it is leader, so a gap between
//! two decisions is caused by the protocol alone.

use anyhow::{Result, bail};
use clap::Args;
use clocks::Duration;
use simulator::stage::Stage;
use simulator::world::stats::Count;

use crate::chart::{Chart, Line};
use crate::paxos::failures::Election;
use crate::paxos::group::{self, Group};
use crate::paxos::network::Links;
use crate::raft;
use crate::report::{Table, conclude, say};
use crate::summary::{Summary, ms, seeds};
use crate::time;

/// Options of `compare`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Clusters of each protocol for each fault.
    #[arg(long, default_value_t = 100, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// One-way latency, which varies by half. A bare number is microseconds.
    #[arg(long, default_value = "1ms", value_parser = time::micros(10..=20_000))]
    latency: Duration,
    /// Raft's shortest election timeout, and a Paxos election round. A bare number is milliseconds.
    #[arg(long, default_value = "100ms", value_parser = time::millis(100..=5_000))]
    timeout: Duration,
}

/// Clients ask this often, in microseconds.
const ASK: u64 = 10_000;

/// The observation period, in election timeouts.
const SPAN: u64 = 20;

/// What befalls a group. All five nodes are up before it.
#[derive(Clone, Copy, Debug)]
enum Trouble {
    Nothing,
    Crash,
    /// The leader and another node lose each other.
    Pair,
    /// Only one node still reaches the others, and it does not lead.
    Star,
}

const NODES: usize = 5;

const TROUBLES: [(Trouble, &str); 4] = [
    (Trouble::Nothing, "none"),
    (Trouble::Crash, "the leader crashes"),
    (Trouble::Pair, "it loses one other"),
    (Trouble::Star, "one reaches all"),
];

/// A group of either kind. Times are microseconds.
trait Log: Sized {
    /// A group that has a leader.
    fn settled(arguments: &Arguments, seed: u64) -> Result<Self>;
    fn now(&self) -> u64;
    fn advance(&mut self, time: u64) -> Result<()>;
    fn leads(&self, at: usize) -> bool;
    fn propose(&mut self, at: usize) -> Result<()>;
    /// How much of the log somebody knows to be decided.
    fn decided(&self) -> u64;
    /// Messages that were sent.
    fn sent(&self) -> u64;
    fn crash(&mut self, at: usize);
    fn cut(&mut self, links: Links);
}

impl Log for Stage {
    fn settled(arguments: &Arguments, seed: u64) -> Result<Self> {
        let latency =
            [1, 3].map(|halves| arguments.latency.saturating_mul(halves).saturating_div(2));
        let mut setting = raft::setting(NODES, latency.into(), arguments.timeout);
        setting.write = [Duration::from_micros(WRITE); 2].into();
        Ok(Stage::settled(setting, seed)?)
    }

    fn now(&self) -> u64 {
        Stage::now(self).as_micros()
    }

    fn advance(&mut self, time: u64) -> Result<()> {
        Ok(Stage::advance(self, Duration::from_micros(time))?)
    }

    fn leads(&self, at: usize) -> bool {
        self.machine(at).is_some_and(|raft| raft.is_leader())
    }

    fn propose(&mut self, at: usize) -> Result<()> {
        Stage::propose(self, at, b"7")?;
        Ok(())
    }

    fn decided(&self) -> u64 {
        let up = (0..NODES).filter_map(|at| self.machine(at));
        up.map(|raft| raft.commit().value()).max().unwrap_or(0)
    }

    fn sent(&self) -> u64 {
        self.stats().count(Count::FrameSent)
    }

    fn crash(&mut self, at: usize) {
        Stage::crash(self, at);
    }

    fn cut(&mut self, links: Links) {
        for from in 0..NODES {
            for to in (0..NODES).filter(|to| !links.join(from, *to)) {
                Stage::cut(self, from, to);
            }
        }
    }
}

/// How long a write takes, in microseconds.
const WRITE: u64 = 1_000;

impl Log for Group {
    fn settled(arguments: &Arguments, seed: u64) -> Result<Self> {
        let setting = group::Setting {
            nodes: NODES,
            latency: arguments.latency.as_micros(),
            write: WRITE,
            patience: arguments.timeout.as_micros(),
        };
        let mut group = Group::new(setting, seed);
        while group.leader().is_none() {
            group.step();
        }
        Ok(group)
    }

    fn now(&self) -> u64 {
        self.network.now()
    }

    fn advance(&mut self, time: u64) -> Result<()> {
        Group::advance(self, time);
        Ok(())
    }

    fn leads(&self, at: usize) -> bool {
        Election::leads(self, at)
    }

    fn propose(&mut self, at: usize) -> Result<()> {
        Group::propose(self, at);
        Ok(())
    }

    fn decided(&self) -> u64 {
        let all = (0..NODES).map(|at| self.chosen(at).number());
        all.max().unwrap_or(0)
    }

    fn sent(&self) -> u64 {
        self.network.sent
    }

    fn crash(&mut self, at: usize) {
        Group::crash(self, at);
    }

    fn cut(&mut self, links: Links) {
        self.network.links = links;
    }
}

/// What became of a group. Times are microseconds since its trouble began.
#[derive(Default, Debug)]
struct Course {
    /// The longest time without a decision.
    pause: u64,
    /// The number of nodes that became leader.
    leaders: u64,
    messages: u64,
    /// When there were how many decisions.
    decisions: Vec<(u64, u64)>,
}

impl Course {
    fn of<L: Log>(arguments: &Arguments, trouble: Trouble, seed: u64) -> Result<Self> {
        let mut group = L::settled(arguments, seed)?;
        let timeout = arguments.timeout.as_micros();
        let ask = |group: &mut L| -> Result<Vec<bool>> {
            let leaders: Vec<_> = (0..NODES).map(|at| group.leads(at)).collect();
            for at in (0..NODES).filter(|at| leaders[*at]) {
                group.propose(at)?;
            }
            group.advance(ASK)?;
            Ok(leaders)
        };
        // Until all is in its usual course, and somewhere between two heartbeats.
        let begin = group.now() + 5 * timeout + seed.wrapping_mul(7919) % timeout;
        let mut before = Vec::new();
        while group.now() < begin {
            before = ask(&mut group)?;
        }
        let Some(leader) = (0..NODES).find(|at| group.leads(*at)) else {
            bail!("seed {seed}: no leader although no fault was injected");
        };
        let other = (leader + 1) % NODES;
        match trouble {
            Trouble::Nothing => {}
            Trouble::Crash => group.crash(leader),
            Trouble::Pair => group.cut(Links::Without(leader, other)),
            Trouble::Star => group.cut(Links::Star(other)),
        }
        let (began, sent, decided) = (group.now(), group.sent(), group.decided());
        let mut course = Course::default();
        let mut last = (0, 0);
        while group.now() < began + SPAN * timeout {
            let leaders = ask(&mut group)?;
            let new = before
                .iter()
                .zip(&leaders)
                .filter(|(was, is)| !**was && **is);
            course.leaders += new.count() as u64;
            before = leaders;
            let (now, count) = (group.now() - began, group.decided() - decided);
            if count > last.1 {
                course.pause = course.pause.max(now - last.0);
                last = (now, count);
            }
            course.decisions.push((now, count));
        }
        course.pause = course.pause.max(group.now() - began - last.0);
        course.messages = group.sent() - sent;
        Ok(course)
    }

    fn all<L: Log>(arguments: &Arguments, trouble: Trouble) -> Result<Vec<Self>> {
        seeds(arguments.seed, arguments.seeds)
            .map(|seed| Self::of::<L>(arguments, trouble, seed))
            .collect()
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "Five nodes keep a log, and clients ask for {} decisions a second. Then the leader crashes; or it and another node lose each \
         other; or only one node, which does not lead, still reaches the others. {} groups for each line, for {} ms each\n",
        1_000_000 / ASK,
        arguments.seeds,
        time::in_ms(arguments.timeout.saturating_mul(SPAN))
    );
    let mut table = Table::new([
        "fault",
        "log by",
        "longest pause, ms: median",
        "slowest",
        "new leaders",
        "decisions",
        "messages for each",
    ]);
    let mut lines = Vec::new();
    let mut pauses = Vec::new();
    for (trouble, name) in TROUBLES {
        let both = [
            ("Raft", Course::all::<Stage>(arguments, trouble)?),
            ("Paxos", Course::all::<Group>(arguments, trouble)?),
        ];
        let meanings = ["an election timeout from", "several election rounds of"];
        for ((by, courses), meaning) in both.into_iter().zip(meanings) {
            let summary = |pick: fn(&Course) -> u64| Summary::of(courses.iter().map(pick));
            let pause = summary(|course| course.pause);
            let decisions = summary(|course| course.decisions.last().map_or(0, |last| last.1));
            let messages = summary(|course| course.messages);
            let each = messages.median() as f64 / decisions.median().max(1) as f64;
            table.add([
                &name,
                &by,
                &pause.ms(50),
                &pause.ms(100),
                &summary(|course| course.leaders).median(),
                &decisions.median(),
                &format!("{each:.1}"),
            ]);
            pauses.push((pause.median(), each));
            if let (Trouble::Crash, Some(course)) = (trouble, courses.first()) {
                let points = course.decisions.iter();
                let points = points.map(|(at, count)| (*at as f64 / 1_000.0, *count as f64));
                lines.push(Line::new(
                    format!("{by}: {meaning} {}", time::text(arguments.timeout)),
                    points,
                ));
            }
        }
    }
    table.print();
    answer(arguments, &pauses);
    let title = "After a leader crash: the pause follows from the timeout settings";
    Chart::new(title, ["ms since the crash", "decisions"], lines).write()
}

/// What the lines say: the pause, and the messages for each decision, Raft before Paxos.
fn answer(arguments: &Arguments, lines: &[(u64, f64)]) {
    let of = |trouble: Trouble| [0, 1].map(|log| lines[2 * trouble as usize + log]);
    let pauses = of(Trouble::Crash).map(|line| line.0);
    let [timeouts, rounds] = pauses.map(|it| it as f64 / arguments.timeout.as_micros() as f64);
    let [(_, raft), (_, paxos)] = of(Trouble::Nothing);
    conclude(
        [
            (
                "How long is the pause after a leader crash?",
                format!(
                    "Raft paused for {} ms, or {timeouts:.1} timeouts, and Paxos for {} ms, or \
                     {rounds:.1} rounds. This does not rank the protocols, because --timeout means \
                     something else to each: a Raft follower campaigns after one timeout, and this \
                     Paxos needs several rounds to notice the crash and elect a successor.",
                    ms(pauses[0]),
                    ms(pauses[1])
                ),
            ),
            (
                "What does a decision cost?",
                format!(
                    "{raft:.1} messages with Raft and {paxos:.1} with Paxos, heartbeats included: both ask \
                     the others, hear a majority, and say what was decided."
                ),
            ),
        ],
        [
            &format!(
                "--timeout {}: what becomes of the pauses?",
                time::argument(
                    arguments
                        .timeout
                        .saturating_mul(4)
                        .min(Duration::from_secs(5))
                )
            ),
            "--latency 20ms: which pause grows, and why?",
        ],
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn courses<L: Log>(trouble: Trouble) -> Vec<Course> {
        let arguments = Arguments {
            seeds: 10,
            seed: 1,
            latency: Duration::from_millis(1),
            timeout: Duration::from_millis(100),
        };
        Course::all::<L>(&arguments, trouble).unwrap()
    }

    fn both(trouble: Trouble) -> impl Iterator<Item = Course> {
        courses::<Stage>(trouble)
            .into_iter()
            .chain(courses::<Group>(trouble))
    }

    #[test]
    fn without_trouble_nobody_pauses_or_changes_its_leader() {
        for course in both(Trouble::Nothing) {
            assert!(course.pause <= 3 * ASK && course.leaders == 0, "{course:?}");
        }
    }

    #[test]
    fn whoever_still_has_a_majority_goes_on() {
        for trouble in [Trouble::Crash, Trouble::Pair, Trouble::Star] {
            for course in both(trouble) {
                assert!(course.pause < 1_500_000, "{trouble:?}: {course:?}");
            }
        }
    }
}
