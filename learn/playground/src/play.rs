//! A running scenario: its script, and the resulting state of the simulated cluster.

use crate::action::Deed;
use crate::film::Film;
use crate::group::{Broken, Flight, Group, Look, Place};
use crate::json;
use crate::paxos::PaxosGroup;
use crate::raft::RaftGroup;
use crate::rings;
use crate::scenario::{Kind, Link, Story};
use crate::situations::SITUATIONS;
use crate::version;

/// A play ends after ten minutes, because a world of the simulator ends after a million steps.
pub(crate) const TICKS_MAX: u64 = 6_000_000;
/// The interval between the writes of steady clients, in ticks.
const STEADY: u64 = 2_000;
/// Some event is certain to occur within this many ticks.
const QUIET_MAX: u64 = 5_000;

/// The outcome of a client request.
#[derive(PartialEq, Debug)]
pub(crate) enum Fate {
    /// No node accepted it.
    Refused,
    /// An accepted write that is still undecided.
    Waits(Place),
    /// The write was committed, after the given number of ticks.
    Committed(Place, u64),
    /// Another entry has its place.
    Lost,
    /// A read that waits for its answer.
    Asked(u64),
    /// What a read saw, and after how many ticks.
    Saw(String, u64),
}

/// A client request.
#[derive(Debug)]
pub(crate) struct Wish {
    /// What is written; of a read, nothing.
    pub(crate) label: String,
    pub(crate) at: u64,
    pub(crate) node: Option<usize>,
    pub(crate) fate: Fate,
    /// Whether the visitor was told that it is on a majority of disks but not committed.
    pub(crate) is_remarked: bool,
}

/// A running scenario.
pub struct Play {
    pub(crate) story: Story,
    /// The number of the scenario's actions executed so far.
    done: usize,
    pub(crate) now: u64,
    pub(crate) group: Box<dyn Group>,
    /// When steady clients write next.
    pub(crate) steady: Option<u64>,
    /// What is broken on purpose.
    pub(crate) broken: usize,
    pub(crate) flights: Vec<Flight>,
    /// Those that are worth an arrow in the history.
    pub(crate) arrows: Vec<Flight>,
    /// Each node's changes of role, with their times.
    pub(crate) lanes: Vec<Vec<(u64, Look)>>,
    /// The members of the group, one bit each.
    pub(crate) members: u8,
    /// How many nodes believe to lead.
    pub(crate) leaders: usize,
    pub(crate) wishes: Vec<Wish>,
    pub(crate) news: Vec<(u64, String)>,
    pub(crate) ended: Option<Broken>,
    /// Whether the link was made with other code.
    pub(crate) is_foreign: bool,
}

impl Default for Play {
    fn default() -> Self {
        Play::new(Story::default())
    }
}

impl Play {
    /// The initial state of a scenario: a group with an established leader.
    pub fn new(story: Story) -> Play {
        let group: Box<dyn Group> = match story.kind {
            Kind::Raft | Kind::Narrow => Box::new(RaftGroup::new(&story)),
            Kind::Paxos => Box::new(PaxosGroup::new(story.nodes, story.seed)),
            Kind::Told => Box::new(Film::new(&story.text)),
        };
        Play::with(story, group)
    }

    /// The same initial state for a Raft group, with the run being recorded.
    pub(crate) fn recorded(story: Story) -> Play {
        let group = Box::new(RaftGroup::recorded(&story));
        Play::with(story, group)
    }

    fn with(story: Story, group: Box<dyn Group>) -> Play {
        let nodes = story.nodes;
        let mut play = Play {
            story,
            done: 0,
            now: 0,
            group,
            steady: None,
            broken: 0,
            flights: Vec::new(),
            arrows: Vec::new(),
            lanes: vec![Vec::new(); nodes],
            members: (1 << nodes) - 1,
            leaders: 1,
            wishes: Vec::new(),
            news: Vec::new(),
            ended: None,
            is_foreign: false,
        };
        play.look();
        if play.story.kind == Kind::Told {
            return play;
        }
        play.news.clear();
        let leader = play.group.leader().map_or(0, |leader| leader + 1);
        play.say(format!("Node {leader} leads, the others follow."));
        play
    }

    /// Executes a line from the page, and writes the answer.
    pub fn tell(&mut self, line: &str, answer: &mut String) {
        *answer += &self.execute(line);
    }

    fn execute(&mut self, line: &str) -> String {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let numbers = || rest.split(' ').filter_map(|word| word.parse::<u64>().ok());
        let number = |place: usize| numbers().nth(place);
        match word {
            "open" => self.open(&Link::parse(rest)),
            "to" => self.go_to(number(0).unwrap_or(self.now)),
            "step" => self.step(),
            "do" => {
                if let Some(deed) = Deed::parse(rest, self.story.nodes) {
                    self.act(deed);
                }
            }
            "watch" => {
                let situation = number(0).and_then(|place| SITUATIONS.get(place as usize));
                if let Some(story) = situation.and_then(|situation| situation.story()) {
                    *self = Play::new(story);
                }
            }
            "situations" => return json::situations(),
            "past" => {
                let (from, to) = (number(0).unwrap_or(0), number(1).unwrap_or(self.now));
                return json::past(self, from, to);
            }
            "point" => {
                let node = number(0).unwrap_or(0).min(self.story.nodes as u64 - 1) as usize;
                return json::point(self, node, number(1).unwrap_or(0));
            }
            "told" => return json::text(&self.told()),
            "rings" => return rings::tell(rest),
            _ => {}
        }
        json::state(self)
    }

    fn open(&mut self, link: &Link<'_>) {
        let ours = version::of(link.story.kind);
        *self = Play::new(link.story.clone());
        self.is_foreign = link.version.is_some_and(|version| version != ours);
        self.go_to(link.at);
    }

    /// Performs an action now, and discards all later actions.
    pub fn act(&mut self, deed: Deed) {
        if self.ended.is_some() || self.story.kind == Kind::Told {
            return;
        }
        self.story.deeds.truncate(self.done);
        self.story.deeds.push((self.now, deed));
        self.done += 1;
        self.perform(deed);
    }

    /// Goes to a moment, forwards or back.
    pub fn go_to(&mut self, time: u64) {
        let time = time.min(TICKS_MAX);
        if time < self.now {
            let is_foreign = self.is_foreign;
            *self = Play::new(core::mem::take(&mut self.story));
            self.is_foreign = is_foreign;
        }
        while self.ended.is_none() {
            let deed = self.story.deeds.get(self.done).copied();
            let Some((at, deed)) = deed.filter(|(at, _)| *at <= time) else {
                return self.run_to(time);
            };
            self.run_to(at);
            if self.ended.is_none() {
                self.done += 1;
                self.perform(deed);
            }
        }
    }

    /// Goes to the next moment in which something other than a heartbeat happens.
    fn step(&mut self) {
        let (news, arrows) = (self.news.len(), self.arrows.len());
        let end = self.now + QUIET_MAX;
        while self.now < end.min(TICKS_MAX) && self.ended.is_none() {
            self.go_to(self.now + 1);
            let recent = self.arrows.iter().rev().take(60);
            let mut arrivals = recent.filter_map(|arrow| arrow.arrives);
            let arrives = arrivals.any(|at| at == self.now);
            if arrives || self.news.len() != news || self.arrows.len() != arrows {
                return;
            }
        }
    }

    fn run_to(&mut self, time: u64) {
        while let Some(at) = self.steady.filter(|at| *at <= time) {
            self.let_happen(at);
            self.steady = Some(at + STEADY);
            if self.ended.is_some() {
                return;
            }
            if let Some(leader) = self.group.leader() {
                self.write(leader);
            }
        }
        self.let_happen(time);
    }

    fn let_happen(&mut self, time: u64) {
        while self.ended.is_none()
            && let Some(at) = self.group.next().filter(|at| *at <= time)
        {
            self.now = self.now.max(at);
            let stepped = self.group.step();
            self.note(stepped);
        }
        if self.ended.is_none() {
            self.group.pass(time);
            self.now = time;
        }
    }
}
