//! The state space of a small cluster, for model checking a [`Process`].
//!
//! Every packet that was ever sent may arrive at any time, in any order, any number of times, or
//! never. Writes complete or fail, hosts crash and restart at once, and timers fire either at any
//! moment or on time.
//!
//! Each transition of a node is computed once by the real code and then memoised, so a state is a
//! handful of ids. States that differ only by a permutation of symmetric nodes count once. A
//! violation comes with a [`Story`](crate::Story).

mod action;
mod bounds;
mod cache;

pub use action::Action;
pub use bounds::{Bounds, Timers};

use clocks::Instant;

use self::cache::{Cache, NOTHING};
use super::space::{Space, Step, fold, mix};
use super::table::Table;
use crate::disk::Fate;
use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::host::{Driver, Host, HostConfig, Watch};
use crate::law::{Court, Judge};
use crate::process::Process;
use crate::world::CLOCKS_BEGIN;

/// The maximum number of nodes in a model.
pub const MEMBERS_MAX: usize = 5;
/// The 64-bit words in a state's packet bitmap, which limits the number of distinct packets.
const WORDS: usize = 16;
/// The number of entries in the cache of checker transitions.
const CHECKER_CACHE_LEN: usize = 1 << 15;

/// A global state: the ids of the interned node and checker states, and the packets in flight.
#[derive(Clone, Copy, Debug)]
pub struct State {
    hosts: [u32; MEMBERS_MAX],
    judge: u32,
    sent: [u64; WORDS],
    asked: [u8; MEMBERS_MAX],
    crashes: u8,
    failures: u8,
    /// How often time has advanced.
    moments: u8,
    has_rates: bool,
}

impl State {
    /// Whether two states are equal apart from their counters.
    fn is_like(&self, other: &Self) -> bool {
        self.hosts == other.hosts && self.judge == other.judge && self.sent == other.sent
    }
}

/// The state space of a small cluster.
#[doc(alias = "StateSpace")]
pub struct Small<P: Process, J> {
    cache: Cache<P>,
    bounds: Bounds<P::Wish>,
    judges: Vec<J>,
    judge_ids: Table,
    /// The fingerprint of each checker state under each permutation.
    judge_prints: Vec<u64>,
    /// Maps a checker state and a node's transition to the next checker state. A result is cached
    /// only if the checker inspected no node.
    checker_cache: Vec<(u64, u32)>,
    court: Court,
    left_out: u64,
}

type Steps = Vec<Step<State, Action>>;

impl<P: Process, J: Judge<P>> Small<P, J> {
    /// Creates the state space of a cluster, given as its size and parameters.
    pub fn new(group: (usize, P::Plan), bounds: Bounds<P::Wish>) -> Self {
        assert!(
            (1..=MEMBERS_MAX).contains(&group.0),
            "a model has 1 to {MEMBERS_MAX} members, not {}",
            group.0
        );
        let host_config = HostConfig {
            fault: bounds.fault,
            driver: bounds.driver,
        };
        Small {
            cache: Cache::new(group, host_config, bounds.wishes.clone(), bounds.alike),
            judges: Vec::new(),
            judge_ids: Table::default(),
            judge_prints: Vec::new(),
            checker_cache: vec![(u64::MAX, 0); CHECKER_CACHE_LEN],
            court: Court {
                only: bounds.only.into_iter().collect(),
                ..Court::default()
            },
            bounds,
            left_out: 0,
        }
    }

    /// The cluster and the checker in a state.
    pub fn look<'a>(&'a self, state: &'a State) -> (Group<'a, P>, &'a J) {
        (self.cache.group(state), &self.judges[state.judge as usize])
    }

    fn judge_id(&mut self, judge: J) -> u32 {
        let before = self.judge_prints.len();
        for names in &self.cache.names {
            let mut print = Print::new(Instant::ZERO, names);
            judge.print(&mut print);
            self.judge_prints.push(print.end());
        }
        let key = self.judge_prints[before];
        if let Some(id) = self.judge_ids.get(key) {
            self.judge_prints.truncate(before);
            return id;
        }
        let id = self.judges.len() as u32;
        self.judges.push(judge);
        self.judge_ids.insert(key, id);
        id
    }

    /// Adds the step for an action, unless it has no effect.
    fn follow(&mut self, before: &State, action: Action, steps: &mut Steps) {
        let place = match action {
            // Time passes first.
            Action::Rates(_) | Action::Wake(_, 1..) => None,
            action => Some(self.cache.on_action(before.hosts[action.who()], action)),
        };
        if place == Some(NOTHING) {
            return;
        }
        let mut state = *before;
        let is_within = match action {
            Action::Rates(fast) => {
                let (_, drift) = self.bounds.timers.in_time();
                self.cache.set_rates(&mut state.hosts, fast, drift);
                state.has_rates = true;
                true
            }
            Action::Crash(who, _) => {
                state.crashes += 1;
                let start = [Action::Start(who, state.crashes), Action::Greet(who)];
                self.apply(&mut state, action, place)
                    && start.iter().all(|part| self.apply(&mut state, *part, None))
            }
            action => {
                match action {
                    Action::Wake(_, micros @ 1..) => {
                        self.cache.pass(&mut state.hosts, micros);
                        state.moments += 1;
                    }
                    Action::Written(_, _, fate) => state.failures += u8::from(fate != Fate::Stored),
                    Action::Ask(who, _) => state.asked[usize::from(who)] += 1,
                    _ => {}
                }
                self.apply(&mut state, action, place)
            }
        };
        let broken = self.court.breach.take().map(|breach| breach.law);
        if broken.is_none() {
            if !is_within {
                self.left_out += 1;
                return;
            }
            if state.is_like(before) {
                return;
            }
            if self.bounds.is_reduced {
                self.forget_idle(&mut state);
                if state.is_like(before) {
                    return;
                }
            }
        }
        steps.push(Step {
            action,
            print: self.fingerprint(&state),
            state,
            broken,
        });
    }

    /// Applies an action to a node, using the memoised transition if given. Returns false if the
    /// result is outside the bounds.
    fn apply(&mut self, state: &mut State, action: Action, place: Option<u32>) -> bool {
        let who = action.who();
        let place = place.unwrap_or_else(|| self.cache.on_action(state.hosts[who], action));
        if place == NOTHING {
            return true;
        }
        let transition = &self.cache.transitions[place as usize];
        let is_within = !transition.is_beyond;
        let before = std::mem::replace(&mut state.hosts[who], transition.host);
        for id in &transition.sent {
            state.sent[usize::from(*id) / 64] |= 1 << (id % 64);
        }
        state.judge = self.judge(state, before, action, place);
        is_within
    }

    /// The checker's state after a transition of the host state `before`.
    fn judge(&mut self, state: &State, before: u32, action: Action, place: u32) -> u32 {
        let key = u64::from(state.judge) << 32 | u64::from(place);
        let remembered = mix(key) as usize % CHECKER_CACHE_LEN;
        if self.checker_cache[remembered].0 == key {
            return self.checker_cache[remembered].1;
        }
        let (judge, has_looked) = self.look_at(state, before, action, place);
        if !has_looked && self.court.breach.is_none() {
            self.checker_cache[remembered] = (key, judge);
        }
        judge
    }

    /// Gives the checker the same events as a [`World`](crate::World) would. Returns its new state,
    /// and whether it inspected a node.
    fn look_at(&mut self, state: &State, before: u32, action: Action, place: u32) -> (u32, bool) {
        let (who, cache) = (action.who(), &self.cache);
        let mut judge = self.judges[state.judge as usize].clone();
        let mut has_looked = false;
        let mut look = |state: &State, event: Event<'_, P>| {
            let group = cache.group(state);
            judge.look(&group, &event, &mut self.court);
            has_looked |= group.has_looked.get();
        };
        match action {
            Action::Ask(_, nth) => {
                let (mut then, wish) = (*state, &cache.wishes[who][usize::from(nth)]);
                then.hosts[who] = before;
                look(&then, Event::Asked(who, wish));
            }
            Action::Crash(..) => look(state, Event::Crashed(who)),
            Action::Start(..) => look(state, Event::Started(who)),
            _ => {}
        }
        let transition = &cache.transitions[place as usize];
        for fact in &transition.facts {
            look(state, Event::Told(who, fact));
        }
        for id in &transition.sent {
            let (from, to, bytes) = &cache.packets[usize::from(*id)];
            look(state, Event::Sent(*from, *to, bytes));
        }
        if !matches!(action, Action::Crash(..) | Action::Start(..)) {
            look(state, Event::Served(who));
        }
        (self.judge_id(judge), has_looked)
    }

    /// Drops packets whose delivery would change neither their receiver nor the packets in flight,
    /// apart from replies that have no effect either.
    fn forget_idle(&mut self, state: &mut State) {
        for who in 0..self.cache.members {
            let host = state.hosts[who];
            if !self.cache.hosts[host as usize].writing.is_empty() {
                continue;
            }
            for word in 0..self.cache.words() {
                for bit in ones(state.sent[word] & self.cache.inboxes[who][word]) {
                    if self.is_idle(state, who, word * 64 + bit) {
                        state.sent[word] &= !(1 << bit);
                    }
                }
            }
        }
    }

    fn is_idle(&mut self, state: &State, who: usize, packet: usize) -> bool {
        let host = state.hosts[who];
        let place = self.cache.on_packet(host, who, packet);
        let Some(transition) = self.cache.transitions.get(place as usize) else {
            return true;
        };
        if transition.host != host {
            return false;
        }
        if !transition.facts.is_empty() {
            let action = Action::Deliver(who as u8, packet as u16);
            let judge = self.judge(state, host, action, place);
            if self.court.breach.take().is_some() || judge != state.judge {
                return false;
            }
        }
        let transition = &self.cache.transitions[place as usize];
        (0..transition.sent.len()).all(|nth| {
            let id = usize::from(self.cache.transitions[place as usize].sent[nth]);
            let is_sent = state.sent[id / 64] & 1 << (id % 64) != 0;
            is_sent || {
                let to = self.cache.packets[id].1;
                self.cache.on_packet(state.hosts[to], to, id) == NOTHING
            }
        })
    }

    /// Adds the steps in which a node's write completes or fails, or the node crashes.
    fn expand_disk(&mut self, state: &State, who: usize, steps: &mut Steps) {
        let (me, host) = (who as u8, state.hosts[who] as usize);
        let count = self.cache.hosts[host].writing.len();
        for place in 0..count {
            let writing = &self.cache.hosts[host].writing;
            let file = writing[place].file;
            if writing[..place].iter().any(|write| write.file == file) {
                continue;
            }
            self.follow(state, Action::Written(me, file, Fate::Stored), steps);
            if state.failures < self.bounds.failures {
                for fate in [Fate::Failed, Fate::FailedYetStored] {
                    self.follow(state, Action::Written(me, file, fate), steps);
                }
            }
        }
        if state.crashes < self.bounds.crashes {
            (0..=count).for_each(|kept| self.follow(state, Action::Crash(me, kept as u8), steps));
        }
    }
}

/// The positions of the set bits in a word.
fn ones(mut word: u64) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let place = word.trailing_zeros() as usize;
        word &= word.checked_sub(1)?;
        Some(place)
    })
}

impl<P: Process, J: Judge<P>> Space for Small<P, J> {
    type State = State;
    type Action = Action;

    fn initial(&mut self) -> State {
        let now = match self.bounds.timers {
            Timers::InTime { .. } => Instant::from_micros(CLOCKS_BEGIN),
            Timers::Never | Timers::AtAnyMoment => Instant::MAX,
        };
        let mut state = State {
            hosts: [0; MEMBERS_MAX],
            judge: self.judge_id(J::default()),
            sent: [0; WORDS],
            asked: [0; MEMBERS_MAX],
            crashes: 0,
            failures: 0,
            moments: 0,
            has_rates: self.bounds.timers.in_time().1 == 0,
        };
        for who in 0..self.cache.members {
            state.hosts[who] = self.cache.host_id(who, Host::new(Watch::Stands(now, 0)));
        }
        for who in 0..self.cache.members as u8 {
            // A violation at startup is reported with the first step.
            self.apply(&mut state, Action::Start(who, 0), None);
            self.apply(&mut state, Action::Greet(who), None);
        }
        state
    }

    fn expand(&mut self, state: &State, steps: &mut Steps) {
        let members = self.cache.members;
        if !state.has_rates {
            return (0..1 << members)
                .for_each(|fast| self.follow(state, Action::Rates(fast), steps));
        }
        let due_in = (0..members).filter_map(|who| self.cache.due_in(state, who));
        // No time passes while a timer is due.
        let next = due_in.min().filter(|micros| match self.bounds.timers {
            Timers::Never => false,
            _ => *micros == 0 || state.moments < self.bounds.timers.in_time().0,
        });
        for who in 0..members {
            let me = who as u8;
            if let Some(micros) = next
                && next == self.cache.due_in(state, who)
            {
                self.follow(state, Action::Wake(me, micros), steps);
            }
            self.expand_disk(state, who, steps);
            let (asked, wishes) = (state.asked[who], self.cache.wishes.get(who));
            if usize::from(asked) < wishes.map_or(0, Vec::len) {
                self.follow(state, Action::Ask(me, asked), steps);
            }
            if self.bounds.driver == Driver::Lazy {
                (0..P::CHORES)
                    .for_each(|chore| self.follow(state, Action::Serve(me, chore), steps));
            }
            for word in 0..self.cache.words() {
                for bit in ones(state.sent[word] & self.cache.inboxes[who][word]) {
                    let packet = (word * 64 + bit) as u16;
                    self.follow(state, Action::Deliver(me, packet), steps);
                }
            }
        }
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let counts = [state.crashes, state.failures, state.moments];
        let join = |all: u64, count: &u8| all << 8 | u64::from(*count);
        let counts = counts.iter().fold(0, join);
        let permutations = self.cache.names.len();
        if permutations == 1 {
            // Without symmetry, ids are as good as fingerprints, and cheaper.
            let judge = u64::from(state.judge) << 32 | u64::from(state.hosts[0]);
            let mut print = fold(mix(state.asked.iter().fold(counts, join)), judge);
            for hosts in state.hosts[1..self.cache.members].chunks(2) {
                let hosts = hosts
                    .iter()
                    .fold(0, |all, host| all << 32 | u64::from(*host));
                print = fold(print, hosts);
            }
            for (place, word) in state.sent[..self.cache.words()].iter().enumerate() {
                // Skip empty words, so that fingerprints stay stable as the bitmap grows.
                if *word != 0 {
                    print = fold(print, mix(*word) ^ place as u64);
                }
            }
            return print;
        }
        let of = |names: usize| {
            let mut sum = self.judge_prints[state.judge as usize * permutations + names];
            for who in 0..self.cache.members {
                let host = self.cache.host_prints[state.hosts[who] as usize * permutations + names];
                sum = sum.wrapping_add(fold(host, u64::from(state.asked[who])));
            }
            for word in 0..self.cache.words() {
                for bit in ones(state.sent[word]) {
                    let packet = (word * 64 + bit) * permutations + names;
                    sum = sum.wrapping_add(self.cache.packet_prints[packet]);
                }
            }
            fold(sum, counts)
        };
        (0..permutations).map(of).min().unwrap_or(0)
    }

    fn describe(&self, _: &State, action: Action) -> String {
        let group = (self.cache.members, &self.bounds);
        action.lines::<P>(group, &self.cache.packets)
    }

    fn bytes(&self) -> u64 {
        let judge = size_of::<J>() + 8 * self.cache.names.len() + 32;
        (self.cache.bytes() + self.judges.len() * judge) as u64
    }

    fn left_out(&self) -> u64 {
        self.left_out
    }
}
