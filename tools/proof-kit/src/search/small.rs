//! The state space of a small cluster, for model checking a [`Process`].
//!
//! Every packet that was ever sent may arrive at any time, in any order, any number of times, or
//! never. Writes complete or fail, hosts crash and restart at once, and timers fire either at any
//! moment or on time.
//!
//! Each transition of a node is computed once by the real code and then memoised, so a state is a
//! handful of ids. States that differ only by a permutation of symmetric nodes count once. A
//! violation comes with a [`Story`](crate::Story).
//!
//! A *host* is a node with its disk and its clock. Host states, checker states and packets are
//! *interned*: each distinct one is stored once, and its index is its id. `cache` does that for
//! hosts and packets, and `checker` for the invariant checker ([`Judge`]). [`Action`] lists the
//! transitions, and [`Bounds`] limits them.

mod action;
mod bounds;
mod cache;
mod checker;
mod reduction;

pub use action::Action;
pub use bounds::{Bounds, Timers};

use clocks::Instant;

use self::cache::{Cache, NOTHING};
use super::space::{Space, Step, fold, mix};
use super::table::Table;
use crate::disk::Fate;
use crate::group::Group;
use crate::host::{Clock, Driver, Host, HostConfig};
use crate::law::{Court, Judge};
use crate::process::Process;
use crate::world::CLOCKS_BEGIN;

/// The maximum number of nodes in a model.
pub const MEMBERS_MAX: usize = 5;
/// The number of 64-bit words in a state's packet bitmap, which limits the number of distinct
/// packets.
const WORDS: usize = 16;
/// The number of entries in the cache of checker transitions.
const CHECKER_CACHE_LEN: usize = 1 << 15;

/// A global state: the ids of the interned node and checker states, and the packets in flight.
#[derive(Clone, Copy, Debug)]
pub struct State {
    /// The id of each host state.
    hosts: [u32; MEMBERS_MAX],
    /// The id of the checker state.
    checker: u32,
    /// A bitmap of the packets in flight, by id. A delivery leaves its packet in flight.
    in_flight: [u64; WORDS],
    /// The number of client requests that each node has handled.
    asked: [u8; MEMBERS_MAX],
    /// The number of crashes so far.
    crashes: u8,
    /// The number of failed writes so far.
    failures: u8,
    /// How often time has advanced.
    time_advances: u8,
    /// Whether the clocks' drift is settled. With drift, the first step chooses it.
    has_rates: bool,
}

impl State {
    /// Whether two states are equal apart from their counters.
    fn equals_ignoring_counters(&self, other: &Self) -> bool {
        self.hosts == other.hosts
            && self.checker == other.checker
            && self.in_flight == other.in_flight
    }
}

/// The state space of a small cluster, which [`explore`](super::explore::explore) can search.
#[doc(alias = "StateSpace")]
pub struct Small<P: Process, J> {
    cache: Cache<P>,
    bounds: Bounds<P::Wish>,
    /// The interned checker states.
    checkers: Vec<J>,
    /// Maps a fingerprint to the id of its checker state.
    checker_ids: Table,
    /// The fingerprint of each checker state under each permutation.
    checker_fingerprints: Vec<u64>,
    /// A direct-mapped cache from a checker state and a node's transition, packed into a key, to
    /// the id of the next checker state. `u64::MAX` marks an empty entry.
    checker_cache: Vec<(u64, u32)>,
    /// Receives the violation, if the checker finds one in the step that is being computed.
    court: Court,
    /// The number of steps that the bounds pruned.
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
            checkers: Vec::new(),
            checker_ids: Table::default(),
            checker_fingerprints: Vec::new(),
            checker_cache: vec![(u64::MAX, 0); CHECKER_CACHE_LEN],
            court: Court {
                only: bounds.only.into_iter().collect(),
                ..Court::default()
            },
            bounds,
            left_out: 0,
        }
    }

    /// The checker's view of the cluster in a state, and the checker itself.
    pub fn look<'a>(&'a self, state: &'a State) -> (Group<'a, P>, &'a J) {
        (
            self.cache.group(state),
            &self.checkers[state.checker as usize],
        )
    }

    /// Computes the state after `action`, and appends the step to `steps`, unless it has no effect
    /// or leaves the bounds.
    fn add_step(&mut self, before: &State, action: Action, steps: &mut Steps) {
        let memoised = match action {
            // Choosing the drift, and a timer that is not due yet, change the clocks first. So
            // their transitions do not start from the present host state.
            Action::Rates(_) | Action::Wake(_, 1..) => None,
            action => Some(self.cache.on_action(before.hosts[action.node()], action)),
        };
        if memoised == Some(NOTHING) {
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
            Action::Crash(node, _) => {
                // The crash, the restart and the first input are one step.
                state.crashes += 1;
                // The crash, the restart and the first input (`Greet`) are one step.
                let start = [Action::Start(node, state.crashes), Action::Greet(node)];
                self.apply(&mut state, action, memoised)
                    && start.iter().all(|part| self.apply(&mut state, *part, None))
            }
            action => {
                match action {
                    Action::Wake(_, micros @ 1..) => {
                        self.cache.pass(&mut state.hosts, micros);
                        state.time_advances += 1;
                    }
                    Action::Written(_, _, fate) => state.failures += u8::from(fate != Fate::Stored),
                    Action::Ask(node, _) => state.asked[usize::from(node)] += 1,
                    _ => {}
                }
                self.apply(&mut state, action, memoised)
            }
        };

        // A violation is always reported, even by a step that leaves the bounds or changes nothing.
        let broken = self.court.breach.take().map(|breach| breach.law);
        if broken.is_none() {
            if !is_within {
                self.left_out += 1;
                return;
            }
            if state.equals_ignoring_counters(before) {
                return;
            }
            if self.bounds.is_reduced {
                self.drop_ineffective_packets(&mut state);
                if state.equals_ignoring_counters(before) {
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
    fn apply(&mut self, state: &mut State, action: Action, memoised: Option<u32>) -> bool {
        let node = action.node();
        let index = memoised.unwrap_or_else(|| self.cache.on_action(state.hosts[node], action));
        if index == NOTHING {
            return true;
        }

        let transition = &self.cache.transitions[index as usize];
        let is_within = !transition.is_beyond;
        let before = std::mem::replace(&mut state.hosts[node], transition.host);
        for id in &transition.sent {
            state.in_flight[usize::from(*id) / 64] |= 1 << (id % 64);
        }
        state.checker = self.next_checker(state, before, action, index);
        is_within
    }

    /// Adds the steps in which a node's write completes or fails, or the node crashes.
    fn expand_disk(&mut self, state: &State, node: usize, steps: &mut Steps) {
        let me = node as u8;
        let host = state.hosts[node] as usize;
        let count = self.cache.hosts[host].writing.len();
        for index in 0..count {
            let writing = &self.cache.hosts[host].writing;
            let file = writing[index].file;
            // Only the oldest pending write to each file can end.
            if writing[..index].iter().any(|write| write.file == file) {
                continue;
            }
            self.add_step(state, Action::Written(me, file, Fate::Stored), steps);
            if state.failures < self.bounds.failures {
                for fate in [Fate::Failed, Fate::FailedYetStored] {
                    self.add_step(state, Action::Written(me, file, fate), steps);
                }
            }
        }

        // Any prefix of the pending writes may survive a crash.
        if state.crashes < self.bounds.crashes {
            (0..=count).for_each(|kept| self.add_step(state, Action::Crash(me, kept as u8), steps));
        }
    }
}

/// The positions of the set bits in a word.
fn set_bits(mut word: u64) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let position = word.trailing_zeros() as usize;
        // Clears the lowest set bit, or ends the iteration if there is none.
        word &= word.checked_sub(1)?;
        Some(position)
    })
}

impl<P: Process, J: Judge<P>> Space for Small<P, J> {
    type State = State;
    type Action = Action;

    fn initial(&mut self) -> State {
        // At `Instant::MAX` every timer is due, so it may fire at any moment.
        let now = match self.bounds.timers {
            Timers::InTime { .. } => Instant::from_micros(CLOCKS_BEGIN),
            Timers::Never | Timers::AtAnyMoment => Instant::MAX,
        };
        let (_, drift) = self.bounds.timers.in_time();
        let mut state = State {
            hosts: [0; MEMBERS_MAX],
            checker: self.checker_id(J::default()),
            in_flight: [0; WORDS],
            asked: [0; MEMBERS_MAX],
            crashes: 0,
            failures: 0,
            time_advances: 0,
            has_rates: drift == 0,
        };

        for (node, host) in state.hosts.iter_mut().enumerate().take(self.cache.members) {
            *host = self.cache.host_id(node, Host::new(Clock::Stepped(now, 0)));
        }
        for node in 0..self.cache.members as u8 {
            // A violation at startup is reported with the first step.
            self.apply(&mut state, Action::Start(node, 0), None);
            self.apply(&mut state, Action::Greet(node), None);
        }
        state
    }

    fn expand(&mut self, state: &State, steps: &mut Steps) {
        let members = self.cache.members;
        // The first step chooses which clocks are fast, in every combination.
        if !state.has_rates {
            return (0..1 << members)
                .for_each(|fast| self.add_step(state, Action::Rates(fast), steps));
        }

        // Only the earliest timers may fire, so no time passes while a timer is due. Waiting for a
        // later one uses up one of the bounded advances of time.
        let (advances_max, _) = self.bounds.timers.in_time();
        let due_in = (0..members).filter_map(|node| self.cache.due_in(state, node));
        let next_timer = due_in.min().filter(|micros| match self.bounds.timers {
            Timers::Never => false,
            _ => *micros == 0 || state.time_advances < advances_max,
        });

        for node in 0..members {
            let me = node as u8;
            if let Some(micros) = next_timer
                && next_timer == self.cache.due_in(state, node)
            {
                self.add_step(state, Action::Wake(me, micros), steps);
            }

            self.expand_disk(state, node, steps);

            let asked = state.asked[node];
            let requests = self.cache.requests.get(node);
            if usize::from(asked) < requests.map_or(0, Vec::len) {
                self.add_step(state, Action::Ask(me, asked), steps);
            }
            if self.bounds.driver == Driver::Lazy {
                (0..P::CHORES)
                    .for_each(|chore| self.add_step(state, Action::Serve(me, chore), steps));
            }

            // Any packet in flight to this node may arrive.
            for word in 0..self.cache.bitmap_words() {
                for bit in set_bits(state.in_flight[word] & self.cache.inboxes[node][word]) {
                    let packet = (word * 64 + bit) as u16;
                    self.add_step(state, Action::Deliver(me, packet), steps);
                }
            }
        }
    }

    fn fingerprint(&self, state: &State) -> u64 {
        // Pack the counters into one word, with a byte for each.
        let counts = [state.crashes, state.failures, state.time_advances];
        let join = |packed: u64, count: &u8| packed << 8 | u64::from(*count);
        let counts = counts.iter().fold(0, join);

        let permutations = self.cache.permutations.len();
        if permutations == 1 {
            // Without symmetry, ids are as good as fingerprints, and cheaper.
            let checker = u64::from(state.checker) << 32 | u64::from(state.hosts[0]);
            let mut hash = fold(mix(state.asked.iter().fold(counts, join)), checker);
            for hosts in state.hosts[1..self.cache.members].chunks(2) {
                let hosts = hosts
                    .iter()
                    .fold(0, |packed, host| packed << 32 | u64::from(*host));
                hash = fold(hash, hosts);
            }
            let bitmap = &state.in_flight[..self.cache.bitmap_words()];
            for (index, word) in bitmap.iter().enumerate() {
                // Skip empty words, so that fingerprints stay stable as the bitmap grows.
                if *word != 0 {
                    hash = fold(hash, mix(*word) ^ index as u64);
                }
            }
            return hash;
        }

        // With symmetry, the fingerprint is the least one under all permutations. The parts are
        // summed, so that their order does not matter.
        let fingerprint_under = |permutation: usize| {
            let mut sum =
                self.checker_fingerprints[state.checker as usize * permutations + permutation];
            for node in 0..self.cache.members {
                let host = self.cache.host_fingerprints
                    [state.hosts[node] as usize * permutations + permutation];
                sum = sum.wrapping_add(fold(host, u64::from(state.asked[node])));
            }
            let words = &state.in_flight[..self.cache.bitmap_words()];
            for (word, bits) in words.iter().enumerate() {
                for bit in set_bits(*bits) {
                    let packet = (word * 64 + bit) * permutations + permutation;
                    sum = sum.wrapping_add(self.cache.packet_fingerprints[packet]);
                }
            }
            fold(sum, counts)
        };
        (0..permutations).map(fingerprint_under).min().unwrap_or(0)
    }

    fn describe(&self, _: &State, action: Action) -> String {
        let model = (self.cache.members, &self.bounds);
        action.lines::<P>(model, &self.cache.packets)
    }

    fn bytes(&self) -> u64 {
        // A checker state, its 8-byte fingerprints, and a rough allowance for its table entry.
        let checker = size_of::<J>() + 8 * self.cache.permutations.len() + 32;
        (self.cache.bytes() + self.checkers.len() * checker) as u64
    }

    fn left_out(&self) -> u64 {
        self.left_out
    }
}
