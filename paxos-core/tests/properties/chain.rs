//! Primary order for deltas, under message loss, restarts and leader changes.

use clocks::{Canonical, Duration, Instant, Jitter};
use paxos_core::multi::{Chain, ChainError, Entry, Link, Multi, Recovered, Slot, Survey};
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::cluster::{first_config, member, replayed};

const WINDOW: usize = 8;
const COUNT: usize = 3;
type Node = Multi<Link<u32>, Threshold, Threshold, COUNT, WINDOW>;

/// Applies a command, which consists of the state that it was made for and an id.
fn next(state: u16, id: u16) -> u16 {
    (state ^ id).wrapping_mul(40_503).rotate_left(5)
}

struct Host {
    node: Node,
    journal: Vec<Vec<u8>>,
    /// The application's durable state, its chain, and the number of slots that it covers.
    state: u16,
    chain: Chain,
    applied: u64,
    /// The state once all that this leader has proposed is applied.
    ahead: u16,
}

struct Simulation {
    hosts: Vec<Host>,
    network: Vec<(Member, Member, Vec<u8>)>,
    random: Jitter,
    now: Instant,
    ids: u16,
    /// Commands that were applied, that were skipped, and that were skipped and made for another
    /// state.
    admitted: u32,
    skipped: u32,
    wrong: u32,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut sim = Self {
            hosts: Vec::new(),
            network: Vec::new(),
            random: Jitter::new(seed),
            now: Instant::ZERO,
            ids: 0,
            admitted: 0,
            skipped: 0,
            wrong: 0,
        };
        for index in 0..COUNT {
            let node = sim.started(index, &[], 0);
            sim.hosts.push(Host {
                node,
                journal: Vec::new(),
                state: 0,
                chain: Chain::default(),
                applied: 0,
                ahead: 0,
            });
        }
        sim
    }

    fn started(&mut self, index: usize, journal: &[Vec<u8>], applied: u64) -> Node {
        let rule = read_write(MemberSet::first(COUNT), 2, 2).expect("the quorums intersect");
        let config = first_config(member(index), rule, Duration::from_millis(50));
        let recovered = replayed(journal);
        let seed = self.random.next_u64();
        let applied = Slot::new(applied);
        Multi::restore(config, recovered, applied, 0, seed, self.now).expect("a valid state")
    }

    fn persist(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if let Some(write) = host.node.poll_persist() {
            let mut buffer = [0; Recovered::<Link<u32>, WINDOW>::RECORD_BYTES_MAX];
            host.journal
                .push(write.record(&mut buffer).expect("room").to_vec());
            let ticket = write.into_ticket();
            let done = host.node.handle_persisted(self.now, &ticket);
            done.expect("its own ticket");
        }
    }

    fn propose(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let is_idle = host.node.applied() == host.node.window().end;
        if is_idle {
            host.ahead = host.state;
        }
        let command = u32::from(host.ahead) << 16 | u32::from(self.ids);
        if host.chain.propose(&mut host.node, command).is_ok() {
            host.ahead = next(host.ahead, self.ids);
            self.ids = self.ids.wrapping_add(1);
        }
    }

    fn apply(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        while let Some(chosen) = host.node.poll_chosen() {
            let state = host.state;
            match host.chain.admit(&chosen) {
                Some(command) => {
                    let [made_for, id] = [(command >> 16) as u16, *command as u16];
                    assert_eq!(made_for, state, "a delta for another state");
                    host.state = next(state, id);
                    self.admitted += 1;
                }
                None if matches!(chosen.entry, Entry::Command(_)) => {
                    self.skipped += 1;
                    // Only a chain can unwrap a link, so read the command from the end of its
                    // encoding.
                    let bytes = chosen.entry.to_bytes(&mut [0; 64]).expect("room").to_vec();
                    let made_for = &bytes[bytes.len() - 4..][..2];
                    self.wrong += u32::from(made_for != state.to_be_bytes());
                }
                None => {}
            }
            host.applied += 1;
        }
        host.node.compact(Slot::new(host.applied));
    }

    fn copy_state(&mut self, from: usize, to: usize) {
        let Host {
            state,
            chain,
            applied,
            ..
        } = self.hosts[from];
        let host = &mut self.hosts[to];
        if host.applied < applied {
            host.node.install(Slot::new(applied));
            (host.state, host.chain, host.applied) = (state, stored(&chain), applied);
        }
    }

    fn step(&mut self, is_fault_free: bool) {
        let index = self.random.below(COUNT as u64) as usize;
        match self.random.below(if is_fault_free { 18 } else { 20 }) {
            0..=2 => self.persist(index),
            3..=5 => {
                let mut buffer = [0; 64];
                let frame = self.hosts[index]
                    .node
                    .poll_frame(&mut buffer)
                    .expect("room");
                let frame = frame.map(|frame| (member(index), frame.to, frame.bytes.to_vec()));
                self.network.extend(frame);
            }
            6..=11 if !self.network.is_empty() => {
                let position = self.random.below(self.network.len() as u64) as usize;
                let (from, to, bytes) = self.network.swap_remove(position);
                if is_fault_free || self.random.below(4) > 0 {
                    let node = &mut self.hosts[to.index()].node;
                    let handled = node.handle_frame(self.now, from, &bytes);
                    handled.expect("a valid message");
                }
            }
            6..=12 => {
                self.now = self.now.saturating_add(Duration::from_millis(1));
                for host in &mut self.hosts {
                    host.node.handle_timeout(self.now);
                }
            }
            13 => self.apply(index),
            14 => {
                if let Some(from) = self.hosts[index].node.ahead() {
                    self.copy_state(from.index(), index);
                }
                if let Some(to) = self.hosts[index].node.lagging().iter().next() {
                    self.copy_state(index, to.index());
                }
            }
            15..=17 => self.propose(index),
            18 => {
                self.hosts[index].node.campaign(self.now);
            }
            _ => {
                let journal = self.hosts[index].journal.clone();
                let applied = self.hosts[index].applied;
                self.hosts[index].node = self.started(index, &journal, applied);
                self.hosts[index].chain = stored(&self.hosts[index].chain);
            }
        }
    }
}

/// The chain after a round trip through its encoding.
fn stored(chain: &Chain) -> Chain {
    let mut buffer = [0; Chain::LEN_MAX];
    Chain::from_bytes(chain.to_bytes(&mut buffer).expect("room")).expect("its own bytes")
}

#[slow]
#[test]
fn a_command_is_applied_only_to_the_state_that_its_leader_had() {
    let (mut admitted, mut skipped, mut wrong) = (0, 0, 0);
    for seed in harness::soak::seeds(0..1_000) {
        let mut sim = Simulation::new(seed);
        for step in 0..4_000 {
            sim.step(step % 1_000 > 700);
        }
        admitted += sim.admitted;
        skipped += sim.skipped;
        wrong += sim.wrong;
    }
    // Without the chain, the `wrong` commands would have been applied.
    let is_enough = admitted > 10_000 && skipped > 100 && wrong > 100;
    assert!(
        is_enough,
        "{admitted} admitted, {skipped} skipped, {wrong} of them wrong"
    );
}

/// A leader fills the slots that a survey waits for with no-ops. Commands after them were skipped
/// until the leader changed.
#[test]
fn a_noop_for_a_quorum_read_does_not_break_the_chain_permanently() {
    let now = Instant::ZERO;
    // One member is the only voter, and the other is a learner.
    let [mut leader, mut learner] = [0, 1].map(|index| {
        let config = Config {
            me: member(index),
            epoch: Epoch::FIRST,
            rule: read_write(MemberSet::first(1), 1, 1).expect("the quorums intersect"),
            learners: MemberSet::single(member(1)),
            patience: Duration::from_millis(50),
        };
        let node = Node::restore(config, Recovered::blank(), Slot::ZERO, 0, 7, now);
        node.expect("a valid state")
    });
    let mut chain = Chain::default();
    let mut admitted = Vec::new();
    let mut work = |leader: &mut Node, chain: &mut Chain| {
        while let Some(write) = leader.poll_persist() {
            let ticket = write.into_ticket();
            let done = leader.handle_persisted(now, &ticket);
            done.expect("its own ticket");
        }
        while let Some(chosen) = leader.poll_chosen() {
            admitted.extend(chain.admit(&chosen).copied());
        }
        admitted.clone()
    };
    leader.campaign(now);
    work(&mut leader, &mut chain);
    assert_eq!(chain.propose(&mut leader, 1), Ok(Slot::ZERO));
    // The learner has heard of two slots.
    learner.install(Slot::new(2));
    let mut survey = Survey::new(1);
    let _ = survey.read(now, &learner);
    let mut buffer = [0; Survey::FRAME_BYTES_MIN];
    let question = survey.poll_frame(&mut buffer, &learner).expect("room");
    let question = question.expect("a question").bytes;
    let handled = leader.handle_frame(now, member(1), question);
    handled.expect("a valid message");
    assert_eq!(leader.window().end, Slot::new(2));
    let refused = chain.propose(&mut leader, 2);
    assert_eq!(refused, Err(ChainError::Beginning(2)));
    assert_eq!(work(&mut leader, &mut chain), [1]);
    assert_eq!(chain.propose(&mut leader, 2), Ok(Slot::new(2)));
    assert_eq!(work(&mut leader, &mut chain), [1, 2]);
}
