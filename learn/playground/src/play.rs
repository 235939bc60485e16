//! A running scenario: its script, and the resulting state of the simulated cluster.

use crate::action::Deed;
use crate::film::Film;
use crate::group::{Broken, Flight, Group, Look, Place};
use crate::paxos::PaxosGroup;
use crate::pending::Pending;
use crate::raft::RaftGroup;
use crate::scenario::{DEEDS_MAX, Kind, Story};

/// A play ends after ten minutes, because a world of the simulator ends after a million steps.
pub(crate) const TICKS_MAX: u64 = 6_000_000;
/// When an action at the start takes place, so that a visitor can go back to a moment before it.
pub(crate) const FIRST_TICK: u64 = 1;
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

/// Where a request comes from.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Client {
    /// An action, or a line of a trace. Its outcome always gets a sentence.
    Single,
    /// The clients that write all the time. Their sentences would crowd out all others.
    Steady,
}

/// A client request.
#[derive(Debug)]
pub(crate) struct Wish {
    /// What is written; of a read, nothing.
    pub(crate) label: String,
    pub(crate) at: u64,
    pub(crate) node: Option<usize>,
    pub(crate) fate: Fate,
    /// Whether the visitor was told why it stays undecided under a later leader.
    pub(crate) is_remarked: bool,
    pub(crate) client: Client,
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
    /// The last index of each node's log, when the node was last up.
    pub(crate) lasts: Vec<u64>,
    /// How many nodes believe to lead.
    pub(crate) leaders: usize,
    pub(crate) wishes: Vec<Wish>,
    pub(crate) pending: Vec<Pending>,
    pub(crate) news: Vec<(u64, String)>,
    pub(crate) ended: Option<Broken>,
    /// How the run may differ from the link or the trace that it was made from.
    pub(crate) notices: Vec<String>,
}

impl Default for Play {
    fn default() -> Self {
        Play::new(Story::default())
    }
}

impl Play {
    /// The initial state of a scenario: a group with an established leader.
    pub(crate) fn new(story: Story) -> Play {
        let group: Box<dyn Group> = match story.kind {
            Kind::Raft | Kind::Narrow => Box::new(RaftGroup::new(&story)),
            Kind::Paxos => Box::new(PaxosGroup::new(story.nodes, story.seed)),
            Kind::Told => Box::new(Film::new(story.trace.clone())),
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
            lasts: vec![u64::MAX; nodes],
            leaders: 1,
            wishes: Vec::new(),
            pending: Vec::new(),
            news: Vec::new(),
            ended: None,
            notices: Vec::new(),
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

    /// The actions up to now.
    pub(crate) fn performed(&self) -> &[(u64, Deed)] {
        &self.story.deeds[..self.done]
    }

    /// Why an action cannot be performed now.
    pub(crate) fn obstacle(&self, deed: Deed) -> Option<String> {
        match self.story.obstacle(self.performed(), deed) {
            Some(cause) => Some(cause),
            None if self.ended.is_some() => Some("this run has ended, so go back first".into()),
            None if self.done == DEEDS_MAX => {
                Some(format!("a run has at most {DEEDS_MAX} actions"))
            }
            None => None,
        }
    }

    /// Adds an action to the story now, in place of all later ones.
    ///
    /// Only [`go_to`](Play::go_to) performs actions, so a replay and a link cannot give another run
    /// than live play.
    pub(crate) fn act(&mut self, deed: Deed) {
        self.story.deeds.truncate(self.done);
        let at = self.now.max(FIRST_TICK);
        self.story.deeds.push((at, deed));
        self.notices.clear();
        self.go_to(at);
    }

    /// The action that heals the group if a link is cut. Otherwise it is the one that splits the
    /// group, with the leader in the largest possible minority of the members.
    pub(crate) fn split_or_heal(&self) -> Deed {
        let nodes = self.story.nodes;
        let is_cut = |from| (0..nodes).any(|to| !self.group.reaches(from, to));
        if (0..nodes).any(is_cut) {
            return Deed::Heal;
        }
        let is_member = |node: &usize| self.members >> node & 1 == 1;
        let leader = self.group.leader();
        let first = leader.or_else(|| (0..nodes).find(is_member)).unwrap_or(0);
        let others = (first + 1..nodes).chain(0..first).filter(is_member);
        let size = (self.members.count_ones() as usize).saturating_sub(1) / 2;
        let minority = [first].into_iter().chain(others).take(size.max(1));
        Deed::Split(minority.fold(0, |side, node| side | 1 << node))
    }

    /// Goes to a moment, forwards or back.
    pub(crate) fn go_to(&mut self, time: u64) {
        let time = time.min(TICKS_MAX);
        if time < self.now {
            *self = Play {
                notices: core::mem::take(&mut self.notices),
                ..Play::new(core::mem::take(&mut self.story))
            };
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
    pub(crate) fn step(&mut self) {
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
                self.write(leader, Client::Steady);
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
