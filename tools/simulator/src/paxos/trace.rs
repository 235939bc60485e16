//! Traces of real Multi-Paxos nodes, for the checker of the Lean model in `tools/proof/Paxos`.
//!
//! A random scheduler loses, duplicates and delays frames, partitions the network, fails writes,
//! crashes members, and installs any member's snapshot on any other at any time. It judges nothing.
//! One run in three has fast failover, with true evidence after a crash and false evidence at
//! random.

mod recorder;

use clocks::{Canonical, Duration, Instant};
use paxos_core::Ticket;
use paxos_core::multi::{Entry, Multi, Recovered, Slot};
use proof_kit::{Random, random::Stream};
use quorum::{Member, MemberSet, System};

use self::recorder::Recorder;
use super::group::{Group, HOSTS, Quorums};

const WINDOW: usize = 8;
const TIMEOUT: Duration = Duration::from_millis(50);
const EVENTS: usize = 1_500;
/// Older frames than this many are lost.
const IN_FLIGHT_MAX: usize = 60;

type Node = Multi<u32, Quorums, Quorums, HOSTS, WINDOW>;

struct Host {
    node: Node,
    journal: Recovered<u32, WINDOW>,
    writing: Option<(Vec<u8>, Ticket)>,
    /// The application's state: every entry that it has applied, and how many of them it has saved.
    state: Vec<Entry<u32>>,
    saved: usize,
}

#[derive(Clone)]
struct Packet {
    from: Member,
    to: Member,
    frame: Vec<u8>,
    /// For a promise: its position in the model's network.
    position: Option<u64>,
}

/// How often a run has reached fast failover.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Failovers {
    /// Followers that were told of their leader's crash.
    pub true_evidence: u64,
    /// Followers that were told so of a leader that had not crashed.
    pub false_evidence: u64,
    /// Campaigns that `fail_over` began.
    pub campaigns: u64,
}

struct World {
    random: Random,
    group: Group,
    now: Instant,
    hosts: Vec<(Member, Host)>,
    network: Vec<Packet>,
    /// One side of a partition.
    cut: MemberSet,
    snapshots: Vec<Vec<Entry<u32>>>,
    commands: u32,
    recorder: Recorder,
    has_fast_failover: bool,
    failovers: Failovers,
}

/// The trace of one seed, and how many actions of the model it has.
#[must_use]
pub fn run(seed: u64) -> (String, u64) {
    run_and_count(seed).0
}

/// As [`run`], with the counters of fast failover.
#[doc(hidden)]
#[must_use]
pub fn run_and_count(seed: u64) -> ((String, u64), Failovers) {
    let mut random = Random::new(seed, Stream::Workload);
    let group = Group::draw(&mut random);
    let rule = group.rule().expect("a drawn group has quorums");
    let mut world = World {
        random,
        group,
        now: Instant::ZERO,
        hosts: Vec::new(),
        network: Vec::new(),
        cut: MemberSet::EMPTY,
        snapshots: Vec::new(),
        commands: 0,
        recorder: Recorder::new(seed, table(rule.read()), table(rule.write())),
        has_fast_failover: seed.is_multiple_of(3),
        failovers: Failovers::default(),
    };
    for me in group.voters().union(group.learners()).iter() {
        let host = Host {
            node: world.start(me, Recovered::blank(), 0),
            journal: Recovered::blank(),
            writing: None,
            state: Vec::new(),
            saved: 0,
        };
        world.hosts.push((me, host));
    }
    (0..EVENTS).for_each(|_| world.event());
    (world.recorder.finish(), world.failovers)
}

/// Bit `i` says whether the members in the bits of `i` are a quorum.
fn table(quorums: &impl System) -> u64 {
    let sets = (0..1 << HOSTS).filter(|bits| quorums.is_quorum(MemberSet::from_bits(*bits)));
    sets.map(|bits| 1 << bits).sum()
}

impl World {
    fn start(&mut self, me: Member, journal: Recovered<u32, WINDOW>, saved: usize) -> Node {
        let config = self.group.first_config(me.index(), TIMEOUT);
        let (applied, seed) = (Slot::new(saved as u64), self.random.next_u64());
        Multi::restore(config, journal, applied, 0, seed, self.now).expect("its own journal")
    }

    fn event(&mut self) {
        let kind = self.random.below(1_000);
        let packet = (kind < 550).then(|| self.next_packet()).flatten();
        let is_recipient = |me: &Member| packet.as_ref().is_some_and(|it| it.to == *me);
        let index = self.hosts.iter().position(|(me, _)| is_recipient(me));
        let index = index.unwrap_or_else(|| self.random.index(self.hosts.len()));
        let (me, mut host) = self.hosts.swap_remove(index);
        match kind {
            _ if packet.is_some() => {}
            0..750 => self.persist(me, &mut host),
            750..820 => {
                self.now = self.now.saturating_add(Duration::from_millis(10));
                self.fail_over(me, &mut host);
                host.node.handle_timeout(self.now);
            }
            820..930 => {
                self.commands += 1;
                if host.node.propose(self.commands).is_ok() {
                    self.recorder.request(me, self.commands);
                }
            }
            930..960 => self.save(me, &mut host),
            960..975 => self.install(me, &mut host),
            975..983 => self.catch_up(me, &mut host),
            983..990 => _ = host.node.campaign(self.now),
            990..991 => host.node.resign(),
            991..995 => self.cut = MemberSet::from_bits(self.random.below(1 << HOSTS)),
            995..997 => self.cut = MemberSet::EMPTY,
            _ => self.crash(me, &mut host),
        }
        if let Some(packet) = packet {
            let result = host.node.handle_frame(self.now, packet.from, &packet.frame);
            assert_eq!(result, Ok(()), "a member refuses another's frame");
            self.recorder.received(&host.node, &packet);
        }
        self.recorder.observe(me, &host.node);
        self.serve(me, &mut host);
        let leader = host.node.leader();
        self.hosts.push((me, host));
        if let Some(leader) = leader
            && self.has_fast_failover
            && self.random.chance(10)
        {
            self.failovers.false_evidence += self.report_down(leader);
        }
    }

    /// Tells most members that the process of `peer` has ended. Returns how many of them follow it.
    fn report_down(&mut self, peer: Member) -> u64 {
        let mut followers = 0;
        for (me, host) in &mut self.hosts {
            if *me != peer && self.random.chance(900) {
                followers += u64::from(host.node.leader() == Some(peer));
                host.node.handle_peer_down(self.now, peer, None);
                self.recorder.observe(*me, &host.node);
            }
        }
        followers
    }

    fn fail_over(&mut self, me: Member, host: &mut Host) {
        let ballot = host.node.ballot();
        host.node.fail_over(self.now);
        self.failovers.campaigns += u64::from(host.node.ballot() != ballot);
        self.recorder.observe(me, &host.node);
    }

    /// Any frame in flight. One that crosses the partition stays in flight.
    fn next_packet(&mut self) -> Option<Packet> {
        let is_open = |it: &Packet| self.cut.contains(it.from) == self.cut.contains(it.to);
        let open = (0..self.network.len()).filter(|index| is_open(&self.network[*index]));
        let open: Vec<usize> = open.collect();
        let index = *open.get(self.random.index(open.len().max(1)))?;
        match self.random.below(20) {
            0 => Some(self.network[index].clone()),
            1 => {
                self.network.remove(index);
                None
            }
            _ => Some(self.network.remove(index)),
        }
    }

    /// Applies what is chosen, and usually sends what is due.
    fn serve(&mut self, me: Member, host: &mut Host) {
        while let Some(chosen) = host.node.poll_chosen() {
            self.recorder.applied(me, chosen.slot, chosen.entry);
            host.state.push(*chosen.entry);
        }
        // With a short buffer, a promise takes several frames.
        let mut buffer = vec![0; Node::FRAME_BYTES_MIN + self.random.index(60)];
        while self.random.chance(950)
            && let Some(frame) = host.node.poll_frame(&mut buffer).expect("long enough")
        {
            self.send(me, frame.to, frame.bytes, host.node.chosen());
        }
    }

    fn send(&mut self, from: Member, to: Member, frame: &[u8], chosen: Slot) {
        let position = self.recorder.sent(from, frame, chosen);
        let frame = frame.to_vec();
        self.network.push(Packet {
            from,
            to,
            frame,
            position,
        });
        if self.network.len() > IN_FLIGHT_MAX {
            self.network.remove(0);
        }
    }

    /// Ends the outstanding write, or begins one. A write that fails may still reach the disk.
    fn persist(&mut self, me: Member, host: &mut Host) {
        if let Some((record, ticket)) = host.writing.take() {
            let is_reported = self.random.chance(950);
            if is_reported || self.random.chance(500) {
                self.sync(me, host, &record);
            }
            let result = match is_reported {
                true => host.node.handle_persisted(self.now, &ticket),
                false => host.node.handle_persist_failed(&ticket),
            };
            result.expect("its own ticket");
        } else if let Some(write) = host.node.poll_persist() {
            let mut buffer = [0; Recovered::<u32, WINDOW>::RECORD_BYTES_MAX];
            let record = write.record(&mut buffer).expect("long enough").to_vec();
            host.writing = Some((record, write.into_ticket()));
            self.recorder.write(me);
        }
    }

    fn sync(&mut self, me: Member, host: &mut Host, record: &[u8]) {
        host.journal.replay(record).expect("its own record");
        self.recorder.sync(me);
    }

    fn save(&mut self, me: Member, host: &mut Host) {
        if host.saved < host.state.len() {
            host.saved = host.state.len();
            host.node.compact(Slot::new(host.saved as u64));
            self.snapshots.push(host.state.clone());
            self.recorder.snapshot(me, host.saved);
        }
    }

    fn install(&mut self, me: Member, host: &mut Host) {
        let age = self.random.index(3);
        let snapshot = self.snapshots.iter().nth_back(age);
        if let Some(snapshot) = snapshot.filter(|it| it.len() > host.state.len()) {
            (host.state, host.saved) = (snapshot.clone(), snapshot.len());
            host.node.install(Slot::new(host.saved as u64));
            self.recorder.installed(me, &host.node, snapshot);
        }
    }

    /// A leader sends compacted entries to a member that lags.
    fn catch_up(&mut self, me: Member, host: &mut Host) {
        let (mut entry, mut buffer) = ([0; Entry::<u32>::LEN_MAX], [0; 128]);
        for to in host.node.lagging().iter() {
            let first = host.node.held(to).expect("a member that lags is known");
            let mut entries = Vec::new();
            for it in host.state.iter().skip(first.number() as usize).take(4) {
                entries.extend_from_slice(it.to_bytes(&mut entry).expect("long enough"));
            }
            if let Some(frame) = host.node.catch_up_frame(first, &entries, &mut buffer) {
                self.send(me, to, frame, host.node.chosen());
            }
        }
    }

    fn crash(&mut self, me: Member, host: &mut Host) {
        if let Some((record, _)) = host.writing.take()
            && self.random.chance(500)
        {
            self.sync(me, host, &record);
        }
        host.state.truncate(host.saved);
        host.node = self.start(me, host.journal.clone(), host.saved);
        self.recorder.restarted(me, &host.node, &host.state);
        if self.has_fast_failover {
            self.failovers.true_evidence += self.report_down(me);
        }
    }
}
