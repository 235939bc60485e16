//! The model checker's cache of node states, packets and transitions. The real code computes each
//! transition once.
//!
//! Host states and packets are interned: each distinct one is stored once, and is known by its
//! index. Two host states count as the same if their fingerprints are equal.
//!
//! A *host* is a node with its disk and its clock. A transition is identified by its index in
//! `Cache::transitions`, or is [`NOTHING`]. For symmetry reduction, every host state and packet has
//! one fingerprint ([`Print`]) for each permutation of the interchangeable nodes.

use std::collections::HashMap;

use clocks::Instant;

use super::action::Action;
use super::{MEMBERS_MAX, State, WORDS};
use crate::clock::Moment;
use crate::decision::Members;
use crate::fingerprint::Print;
use crate::group::Group;
use crate::host::{Clock, Host, HostConfig};
use crate::law::Fault;
use crate::process::{Input, Out, Process};
use crate::search::space::{fold, mix};
use crate::search::table::Table;

/// The outcome of a node's transition.
pub(super) struct Transition<F> {
    /// The id of the host state after the transition.
    pub(super) host: u32,
    /// The ids of the packets that the node sends.
    pub(super) sent: Vec<u16>,
    /// The observations that the node reports to the checker.
    pub(super) facts: Vec<F>,
    /// Whether the new state is outside the bounds.
    pub(super) is_beyond: bool,
}

/// Marks a transition without any observable effect.
pub(super) const NOTHING: u32 = u32::MAX;
/// Marks a transition that is not computed yet.
const UNKNOWN: u32 = u32::MAX - 1;

/// Cached data about an interned host state.
struct HostInfo {
    /// The microseconds of true time until the node's next timer, if it has one.
    due_in: Option<u64>,
    /// The index of the transition for each packet id, or [`UNKNOWN`].
    on_packet: Vec<u32>,
}

/// The interned host states and packets, and the memoised transitions.
pub(super) struct Cache<P: Process> {
    /// The number of nodes.
    pub(super) members: usize,
    plan: P::Plan,
    host_config: HostConfig,
    /// Each node's client requests.
    pub(super) requests: Vec<Vec<P::Wish>>,
    /// The permutations of node ids, for symmetry reduction. The first is the identity.
    pub(super) permutations: Vec<[u8; MEMBERS_MAX]>,
    /// The interned host states, by id.
    pub(super) hosts: Vec<Host<P>>,
    /// The cached data of each host state, by id.
    host_info: Vec<HostInfo>,
    /// Maps a fingerprint to the id of its host state.
    host_ids: Table,
    /// The sender, receiver and bytes of each packet.
    pub(super) packets: Vec<(usize, usize, Vec<u8>)>,
    packet_ids: HashMap<(usize, usize, Vec<u8>), u16>,
    /// For each node, a bitmap of the packets addressed to it.
    pub(super) inboxes: [[u64; WORDS]; MEMBERS_MAX],
    pub(super) transitions: Vec<Transition<P::Fact>>,
    /// Maps a host state and an action other than a delivery to the index of its transition.
    transition_ids: Table,
    /// Maps a host state and an elapsed time to the later host state.
    aged_host_ids: Table,
    /// The fingerprint of each host state under each permutation, at the index
    /// `id * permutations.len() + permutation`.
    pub(super) host_fingerprints: Vec<u64>,
    /// The fingerprint of each packet under each permutation, indexed in the same way.
    pub(super) packet_fingerprints: Vec<u64>,
    /// The buffer for a node's output, which is reused to save allocations.
    out: Out<P::Fact>,
}

impl<P: Process> Cache<P> {
    pub(super) fn new(
        (members, plan): (usize, P::Plan),
        host_config: HostConfig,
        requests: Vec<Vec<P::Wish>>,
        alike: Members,
    ) -> Self {
        Cache {
            members,
            plan,
            host_config,
            requests,
            permutations: permutations(members, alike),
            hosts: Vec::new(),
            host_info: Vec::new(),
            host_ids: Table::default(),
            packets: Vec::new(),
            packet_ids: HashMap::new(),
            inboxes: [[0; WORDS]; MEMBERS_MAX],
            transitions: Vec::new(),
            transition_ids: Table::default(),
            aged_host_ids: Table::default(),
            host_fingerprints: Vec::new(),
            packet_fingerprints: Vec::new(),
            out: Out::default(),
        }
    }

    /// The checker's view of a state. A model has no cut links and no recovery phase.
    pub(super) fn group<'a>(&'a self, state: &'a State) -> Group<'a, P> {
        Group {
            hosts: &self.hosts,
            host_indexes: &state.hosts[..self.members],
            now: Moment::default(),
            cut: &[],
            is_calm: false,
            has_inspected_node: false.into(),
            has_asked_links: false.into(),
            plan: &self.plan,
        }
    }

    /// The true time until a node's next timer, in microseconds.
    pub(super) fn due_in(&self, state: &State, node: usize) -> Option<u64> {
        self.host_info[state.hosts[node] as usize].due_in
    }

    /// The number of words of the packet bitmap that are in use.
    #[inline]
    pub(super) fn bitmap_words(&self) -> usize {
        self.packets.len().div_ceil(64)
    }

    /// An estimate of the memory that the cache takes, in bytes.
    pub(super) fn bytes(&self) -> usize {
        // `on_packet` takes 4 bytes per packet. 512 and 64 are rough allowances for heap data.
        let host = size_of::<Host<P>>() + size_of::<HostInfo>() + 4 * self.packets.len() + 512;
        self.hosts.len() * host + self.transitions.len() * (size_of::<Transition<P::Fact>>() + 64)
    }

    /// Interns a host state, and returns its id.
    pub(super) fn host_id(&mut self, node: usize, host: Host<P>) -> u32 {
        let now = host.clock.reading(Moment::default());
        let before = self.host_fingerprints.len();
        for permutation in &self.permutations {
            let mut print = Print::new(now, permutation);
            print.member(node);
            host.print(&mut print);
            self.host_fingerprints.push(print.end());
        }

        // The first permutation is the identity, and its fingerprint is the lookup key. If the
        // state is already interned, the fingerprints that were just added are dropped again.
        let key = self.host_fingerprints[before];
        if let Some(id) = self.host_ids.get(key) {
            self.host_fingerprints.truncate(before);
            return id;
        }

        let id = self.hosts.len() as u32;
        let deadline = host.process.as_ref().and_then(P::poll_timeout);
        let local_micros = deadline.map(|at| at.saturating_since(now).as_micros());
        self.host_info.push(HostInfo {
            due_in: local_micros.map(|local_micros| host.clock.true_time_for(local_micros)),
            on_packet: Vec::new(),
        });
        self.hosts.push(host);
        self.host_ids.insert(key, id);
        id
    }

    /// Interns a packet, and returns its id.
    fn packet_id(&mut self, from: usize, to: usize, bytes: Vec<u8>) -> u16 {
        let key = (from, to, bytes);
        if let Some(id) = self.packet_ids.get(&key) {
            return *id;
        }

        let next = self.packets.len();
        assert!(next < WORDS * 64, "more packets than a state has room for");
        self.inboxes[to][next / 64] |= 1 << (next % 64);
        for permutation in &self.permutations {
            let mut print = Print::new(Instant::ZERO, permutation);
            print.member(from);
            print.member(to);
            P::print_packet(&key.2, &mut print);
            self.packet_fingerprints.push(mix(print.end()));
        }

        self.packets.push(key.clone());
        self.packet_ids.insert(key, next as u16);
        next as u16
    }

    /// The index of a host's transition on a packet.
    #[inline]
    pub(super) fn on_packet(&mut self, host: u32, node: usize, packet: usize) -> u32 {
        let known = self.host_info[host as usize].on_packet.get(packet).copied();
        match known.unwrap_or(UNKNOWN) {
            UNKNOWN => {
                let index = self.compute(host, Action::Deliver(node as u8, packet as u16));
                let known = &mut self.host_info[host as usize].on_packet;
                if known.len() <= packet {
                    known.resize(packet + 1, UNKNOWN);
                }
                known[packet] = index;
                index
            }
            known => known,
        }
    }

    /// The index of a host's transition on any action.
    pub(super) fn on_action(&mut self, host: u32, action: Action) -> u32 {
        if let Action::Deliver(node, packet) = action {
            return self.on_packet(host, node.into(), packet.into());
        }

        let key = u64::from(host) << 32 | u64::from(action.cache_key());
        self.transition_ids.get(key).unwrap_or_else(|| {
            let index = self.compute(host, action);
            self.transition_ids.insert(key, index);
            index
        })
    }

    /// Runs the real code on a copy of a host state. Returns the index of the transition, or
    /// [`NOTHING`].
    #[cold]
    fn compute(&mut self, id: u32, action: Action) -> u32 {
        let mut host = self.hosts[id as usize].clone();
        let mut out = core::mem::take(&mut self.out);
        let index = if self.apply(&mut host, action, &mut out) {
            self.record_transition(id, action, host, &mut out)
        } else {
            NOTHING
        };

        out.facts.clear();
        out.packets.clear();
        self.out = out;
        index
    }

    /// Applies an action as a [`World`](crate::World) would. Returns false if it is not enabled.
    fn apply(&self, host: &mut Host<P>, action: Action, out: &mut Out<P::Fact>) -> bool {
        let node = action.node();
        let now = Moment::default();
        let host_config = self.host_config;
        let mut packet;
        let input = match action {
            Action::Rates(_) => return false,
            Action::Wake(..) => Some(Input::Time),
            Action::Serve(_, chore) => return host.serve_once(chore, now, out),
            Action::Crash(_, kept) => return host.crash(kept.into()),
            Action::Start(_, restarts) => {
                // This is the seed that `World::seed_of_start` gives the node in a replay.
                let seed = mix(restarts.into());
                return host.start(
                    (node, self.members),
                    &self.plan,
                    seed,
                    now,
                    host_config.fault,
                );
            }
            Action::Greet(_) => host.first_input(),
            Action::Written(_, file, fate) => match host.end_write(file, fate, host_config.fault) {
                None => return false,
                Some(outcome) => outcome.map(|is_stored| Input::Written(file, is_stored)),
            },
            Action::Ask(_, nth) => Some(Input::Wish(&self.requests[node][usize::from(nth)])),
            Action::Deliver(_, id) => {
                let (from, _, bytes) = &self.packets[usize::from(id)];
                packet = bytes.clone();
                if let Fault::Bends(_, bend) = host_config.fault
                    && !bend(&mut packet)
                {
                    return false;
                }
                Some(Input::Packet(*from, &packet))
            }
        };
        host.drive(now, input, host_config, out)
    }

    /// Interns the outcome of a transition from the host state `id`. Returns its index, or
    /// [`NOTHING`] if it has no effect.
    fn record_transition(
        &mut self,
        id: u32,
        action: Action,
        after: Host<P>,
        out: &mut Out<P::Fact>,
    ) -> u32 {
        let before = &self.hosts[id as usize];
        if let Some(process) = before.process.as_ref()
            && !matches!(action, Action::Greet(_))
        {
            // Facts that follow from the previous disk state were already reported.
            let mut reported = Vec::new();
            process.testify(&before.disk, &[], &mut reported);
            out.facts.retain(|fact| !reported.contains(fact));
        }

        let process = after.process.as_ref();
        let is_beyond = process.is_some_and(|process| process.is_beyond(&self.plan));
        let host = self.host_id(action.node(), after);
        let mut sent = Vec::new();
        for (to, bytes) in out.packets.drain(..) {
            // A state outside the bounds is pruned, so its packets need not use up ids.
            if to < self.members && !is_beyond {
                sent.push(self.packet_id(action.node(), to, bytes));
            }
        }

        if host == id && sent.is_empty() && out.facts.is_empty() {
            return NOTHING;
        }
        self.transitions.push(Transition {
            host,
            sent,
            facts: core::mem::take(&mut out.facts),
            is_beyond,
        });
        self.transitions.len() as u32 - 1
    }

    /// Advances every host's clock by `micros` of true time, and replaces the ids in `hosts` with
    /// those of the resulting states.
    pub(super) fn pass(&mut self, hosts: &mut [u32; MEMBERS_MAX], micros: u64) {
        for (node, id) in hosts.iter_mut().take(self.members).enumerate() {
            let key = elapsed_key(*id, micros);
            *id = self.aged_host_ids.get(key).unwrap_or_else(|| {
                let mut host = self.hosts[*id as usize].clone();
                host.clock.pass(micros);
                let later = self.host_id(node, host);
                self.aged_host_ids.insert(key, later);
                later
            });
        }
    }

    /// Makes the clocks in the bit mask `fast` run fast, and the others slow.
    pub(super) fn set_rates(&mut self, hosts: &mut [u32; MEMBERS_MAX], fast: u8, drift: i64) {
        for (node, id) in hosts.iter_mut().take(self.members).enumerate() {
            let mut host = self.hosts[*id as usize].clone();
            let rate = if fast >> node & 1 == 1 { drift } else { -drift };
            host.clock = Clock::Stepped(host.clock.reading(Moment::default()), rate);
            *id = self.host_id(node, host);
        }
    }
}

/// All permutations of the symmetric nodes `alike`, starting with the identity.
fn permutations(members: usize, alike: Members) -> Vec<[u8; MEMBERS_MAX]> {
    let identity: [u8; MEMBERS_MAX] = core::array::from_fn(|me| me as u8);
    let symmetric: Vec<usize> = alike.iter().take_while(|me| *me < members).collect();
    let mut all = vec![identity];
    // Each further node is swapped with each earlier one, in all permutations so far.
    for (nth, node) in symmetric.iter().enumerate() {
        let known = all.clone();
        for other in &symmetric[..nth] {
            all.extend(known.iter().map(|permutation| {
                let mut permutation = *permutation;
                permutation.swap(*node, *other);
                permutation
            }));
        }
    }
    all
}

/// The cache key of a host state and an elapsed time.
fn elapsed_key(id: u32, micros: u64) -> u64 {
    // Both numbers are small, so mix one first to keep pairs from colliding.
    fold(mix(id.into()), micros)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::elapsed_key;

    #[test]
    fn cache_keys_of_host_and_time_do_not_collide() {
        let hosts = 0..1 << 10;
        let times = 0..1 << 10;
        let keys = hosts.flat_map(|id| times.clone().map(move |micros| elapsed_key(id, micros)));
        assert_eq!(keys.collect::<HashSet<_>>().len(), 1 << 20);
    }
}
