//! The model checker's cache of node states, packets and transitions. The real code computes each
//! transition once.

use std::collections::HashMap;

use clocks::Instant;

use super::action::Action;
use super::{MEMBERS_MAX, State, WORDS};
use crate::clock::Moment;
use crate::decision::Members;
use crate::fingerprint::Print;
use crate::group::Group;
use crate::host::{Host, HostConfig, Watch};
use crate::law::Fault;
use crate::process::{Input, Out, Process};
use crate::search::space::{fold, mix};
use crate::search::table::Table;

/// The outcome of a node's transition.
pub(super) struct Transition<F> {
    pub(super) host: u32,
    pub(super) sent: Vec<u16>,
    pub(super) facts: Vec<F>,
    /// Whether the new state is outside the bounds.
    pub(super) is_beyond: bool,
}

/// Marks a transition without any observable effect.
pub(super) const NOTHING: u32 = u32::MAX;
/// Not computed yet.
const UNKNOWN: u32 = u32::MAX - 1;

/// Cached data about an interned host state.
struct HostInfo {
    /// The true time until its next timer.
    due_in: Option<u64>,
    /// The index of the transition for each packet id.
    on_packet: Vec<u32>,
}

/// The interned host states and packets, and the memoised transitions.
pub(super) struct Cache<P: Process> {
    pub(super) members: usize,
    plan: P::Plan,
    host_config: HostConfig,
    pub(super) wishes: Vec<Vec<P::Wish>>,
    /// The permutations of node ids, for symmetry reduction.
    pub(super) names: Vec<[u8; MEMBERS_MAX]>,
    pub(super) hosts: Vec<Host<P>>,
    host_info: Vec<HostInfo>,
    host_ids: Table,
    pub(super) packets: Vec<(usize, usize, Vec<u8>)>,
    packet_ids: HashMap<(usize, usize, Vec<u8>), u16>,
    /// For each node, a bitmap of the packets addressed to it.
    pub(super) inboxes: [[u64; WORDS]; MEMBERS_MAX],
    pub(super) transitions: Vec<Transition<P::Fact>>,
    /// The indexes of transitions other than deliveries.
    places: Table,
    /// Maps a host state and an elapsed time to the later host state.
    later: Table,
    /// The fingerprint of each host state (and, below, of each packet) under each permutation.
    pub(super) host_prints: Vec<u64>,
    pub(super) packet_prints: Vec<u64>,
    out: Out<P::Fact>,
}

impl<P: Process> Cache<P> {
    pub(super) fn new(
        (members, plan): (usize, P::Plan),
        host_config: HostConfig,
        wishes: Vec<Vec<P::Wish>>,
        alike: Members,
    ) -> Self {
        Cache {
            members,
            plan,
            host_config,
            wishes,
            names: permutations(members, alike),
            hosts: Vec::new(),
            host_info: Vec::new(),
            host_ids: Table::default(),
            packets: Vec::new(),
            packet_ids: HashMap::new(),
            inboxes: [[0; WORDS]; MEMBERS_MAX],
            transitions: Vec::new(),
            places: Table::default(),
            later: Table::default(),
            host_prints: Vec::new(),
            packet_prints: Vec::new(),
            out: Out::default(),
        }
    }

    pub(super) fn group<'a>(&'a self, state: &'a State) -> Group<'a, P> {
        Group {
            hosts: &self.hosts,
            places: &state.hosts[..self.members],
            now: Moment::default(),
            cut: &[],
            is_calm: false,
            has_looked: false.into(),
            has_asked_links: false.into(),
            plan: &self.plan,
        }
    }

    /// The true time until a node's next timer, in microseconds.
    pub(super) fn due_in(&self, state: &State, who: usize) -> Option<u64> {
        self.host_info[state.hosts[who] as usize].due_in
    }

    /// The words of the packet bitmap that are in use.
    #[inline]
    pub(super) fn words(&self) -> usize {
        self.packets.len().div_ceil(64)
    }

    /// About how much memory it takes.
    pub(super) fn bytes(&self) -> usize {
        let host = size_of::<Host<P>>() + size_of::<HostInfo>() + 4 * self.packets.len() + 512;
        self.hosts.len() * host + self.transitions.len() * (size_of::<Transition<P::Fact>>() + 64)
    }

    pub(super) fn host_id(&mut self, who: usize, host: Host<P>) -> u32 {
        let now = host.watch.show(Moment::default());
        let before = self.host_prints.len();
        for names in &self.names {
            let mut print = Print::new(now, names);
            print.member(who);
            host.print(&mut print);
            self.host_prints.push(print.end());
        }
        let key = self.host_prints[before];
        if let Some(id) = self.host_ids.get(key) {
            self.host_prints.truncate(before);
            return id;
        }
        let id = self.hosts.len() as u32;
        let deadline = host.process.as_ref().and_then(P::poll_timeout);
        let own = deadline.map(|at| at.saturating_since(now).as_micros());
        self.host_info.push(HostInfo {
            due_in: own.map(|own| host.watch.takes(own)),
            on_packet: Vec::new(),
        });
        self.hosts.push(host);
        self.host_ids.insert(key, id);
        id
    }

    fn packet_id(&mut self, from: usize, to: usize, bytes: Vec<u8>) -> u16 {
        let key = (from, to, bytes);
        if let Some(id) = self.packet_ids.get(&key) {
            return *id;
        }
        let next = self.packets.len();
        assert!(next < WORDS * 64, "more packets than a state has room for");
        self.inboxes[to][next / 64] |= 1 << (next % 64);
        for names in &self.names {
            let mut print = Print::new(Instant::ZERO, names);
            print.member(from);
            print.member(to);
            P::print_packet(&key.2, &mut print);
            self.packet_prints.push(mix(print.end()));
        }
        self.packets.push(key.clone());
        self.packet_ids.insert(key, next as u16);
        next as u16
    }

    /// The index of a host's transition on a packet.
    #[inline]
    pub(super) fn on_packet(&mut self, host: u32, who: usize, packet: usize) -> u32 {
        let known = self.host_info[host as usize].on_packet.get(packet).copied();
        match known.unwrap_or(UNKNOWN) {
            UNKNOWN => {
                let place = self.compute(host, Action::Deliver(who as u8, packet as u16));
                let known = &mut self.host_info[host as usize].on_packet;
                if known.len() <= packet {
                    known.resize(packet + 1, UNKNOWN);
                }
                known[packet] = place;
                place
            }
            known => known,
        }
    }

    /// The index of a host's transition on any action.
    pub(super) fn on_action(&mut self, host: u32, action: Action) -> u32 {
        if let Action::Deliver(who, packet) = action {
            return self.on_packet(host, who.into(), packet.into());
        }
        let key = u64::from(host) << 32 | u64::from(action.code());
        self.places.get(key).unwrap_or_else(|| {
            let place = self.compute(host, action);
            self.places.insert(key, place);
            place
        })
    }

    #[cold]
    fn compute(&mut self, id: u32, action: Action) -> u32 {
        let mut host = self.hosts[id as usize].clone();
        let mut out = core::mem::take(&mut self.out);
        let place = match self.apply(&mut host, action, &mut out) {
            true => self.keep(id, action, host, &mut out),
            false => NOTHING,
        };
        out.facts.clear();
        out.packets.clear();
        self.out = out;
        place
    }

    /// Applies an action as a [`World`](crate::World) would. Returns false if it is not enabled.
    fn apply(&self, host: &mut Host<P>, action: Action, out: &mut Out<P::Fact>) -> bool {
        let (who, now, host_config) = (action.who(), Moment::default(), self.host_config);
        let mut packet;
        let input = match action {
            Action::Rates(_) => return false,
            Action::Wake(..) => Some(Input::Time),
            Action::Serve(_, chore) => return host.serve_once(chore, now, out),
            Action::Crash(_, kept) => return host.crash(kept.into()),
            Action::Start(_, returns) => {
                let (seat, seed) = ((who, self.members), mix(returns.into()));
                return host.start(seat, &self.plan, seed, now, host_config.fault);
            }
            Action::Greet(_) => host.first_input(),
            Action::Written(_, file, fate) => match host.end_write(file, fate, host_config.fault) {
                None => return false,
                Some(told) => told.map(|is_stored| Input::Written(file, is_stored)),
            },
            Action::Ask(_, nth) => Some(Input::Wish(&self.wishes[who][usize::from(nth)])),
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

    fn keep(&mut self, id: u32, action: Action, after: Host<P>, out: &mut Out<P::Fact>) -> u32 {
        let before = &self.hosts[id as usize];
        if let Some(process) = before.process.as_ref()
            && !matches!(action, Action::Greet(_))
        {
            // Facts that follow from the previous disk state were already reported.
            let mut told = Vec::new();
            process.testify(&before.disk, &[], &mut told);
            out.facts.retain(|fact| !told.contains(fact));
        }
        let process = after.process.as_ref();
        let is_beyond = process.is_some_and(|process| process.is_beyond(&self.plan));
        let host = self.host_id(action.who(), after);
        let mut sent = Vec::new();
        for (to, bytes) in out.packets.drain(..) {
            if to < self.members && !is_beyond {
                sent.push(self.packet_id(action.who(), to, bytes));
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

    /// Advances every host by `micros` of true time.
    pub(super) fn pass(&mut self, hosts: &mut [u32; MEMBERS_MAX], micros: u64) {
        for (who, id) in hosts.iter_mut().take(self.members).enumerate() {
            let key = moment(*id, micros);
            *id = self.later.get(key).unwrap_or_else(|| {
                let mut host = self.hosts[*id as usize].clone();
                host.watch.pass(micros);
                let later = self.host_id(who, host);
                self.later.insert(key, later);
                later
            });
        }
    }

    /// Makes the clocks in the bit mask `fast` run fast, and the others slow.
    pub(super) fn set_rates(&mut self, hosts: &mut [u32; MEMBERS_MAX], fast: u8, drift: i64) {
        for (who, id) in hosts.iter_mut().take(self.members).enumerate() {
            let mut host = self.hosts[*id as usize].clone();
            let rate = if fast >> who & 1 == 1 { drift } else { -drift };
            host.watch = Watch::Stands(host.watch.show(Moment::default()), rate);
            *id = self.host_id(who, host);
        }
    }
}

/// All permutations of the symmetric nodes, starting with the identity.
fn permutations(members: usize, alike: Members) -> Vec<[u8; MEMBERS_MAX]> {
    let identity: [u8; MEMBERS_MAX] = core::array::from_fn(|me| me as u8);
    let places: Vec<usize> = alike.iter().take_while(|me| *me < members).collect();
    let mut all = vec![identity];
    for (nth, place) in places.iter().enumerate() {
        let known = all.clone();
        for other in &places[..nth] {
            all.extend(known.iter().map(|names| {
                let mut names = *names;
                names.swap(*place, *other);
                names
            }));
        }
    }
    all
}

/// The cache key of a host state and an elapsed time.
fn moment(id: u32, micros: u64) -> u64 {
    // Both numbers are small, so mix one first to keep pairs from colliding.
    fold(mix(id.into()), micros)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::moment;

    #[test]
    fn cache_keys_of_host_and_time_do_not_collide() {
        let (members, times) = (0..1 << 10, 0..1 << 10);
        let moments = members.flat_map(|id| times.clone().map(move |micros| moment(id, micros)));
        assert_eq!(moments.collect::<HashSet<_>>().len(), 1 << 20);
    }
}
