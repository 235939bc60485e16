//! The state machines with one member, with the most members, and with large capacities. Tests run
//! on threads with the default stack, and count messages, bytes and writes.

use clocks::{Canonical, Duration, Instant};
use paxos_core::elect::Election;
use paxos_core::multi::{Entry, Multi, Recovered, Slot, SlotVote};
use paxos_core::synod::{Memory, Synod};
use paxos_core::{Bytes, Config, Epoch, HeapBytes};
use quorum::systems::{Sizes, Threshold};
use quorum::{Member, MemberSet};

const TIMEOUT_MILLIS: u64 = 50;
const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MILLIS);

type Long = HeapBytes<Box<[u8]>, 65_535>;

pub(crate) fn config(me: Member, members: usize) -> Config<Threshold, Threshold> {
    let majority = members / 2 + 1;
    let sizes = Sizes {
        read: majority,
        write: majority,
    };
    let rule = sizes.among(MemberSet::first(members)).unwrap();
    Config::new(me, Epoch::FIRST, rule, MemberSet::EMPTY, TIMEOUT).unwrap()
}

/// Every fifth millisecond of this many timeouts.
fn instants(timeouts: u64) -> impl Iterator<Item = Instant> {
    let milliseconds = (0..timeouts * TIMEOUT_MILLIS).step_by(5);
    milliseconds.map(|millisecond| Instant::from_micros(millisecond * 1_000))
}

/// The first members propose one value each. Returns the messages and writes until all agree.
fn decide<V: Clone + Eq>(members: usize, values: &[V]) -> (usize, usize) {
    let start = |me| {
        Synod::restore(
            config(me, members),
            Memory::BLANK,
            me.index() as u64,
            Instant::ZERO,
        )
    };
    let mut nodes: Vec<_> = MemberSet::first(members).iter().map(start).collect();
    for (node, value) in nodes.iter_mut().zip(values) {
        assert!(node.propose(Instant::ZERO, value.clone()).is_ok());
    }

    let mut messages = 0;
    let mut writes = 0;
    for now in instants(10) {
        let mut network = Vec::new();
        for (me, node) in MemberSet::first(members).iter().zip(&mut nodes) {
            node.handle_timeout(now);
            while let Some(write) = node.poll_persist() {
                let ticket = write.into_ticket();
                node.handle_persisted(now, &ticket).unwrap();
                writes += 1;
            }
            while let Some(transmit) = node.poll_transmit() {
                network.push((me, transmit));
            }
        }
        messages += network.len();
        for (from, transmit) in network {
            let node = &mut nodes[transmit.to.index()];
            node.handle_message(now, from, transmit.message).unwrap();
        }
    }
    let chosen = nodes[0].chosen().unwrap();
    assert!(values.contains(chosen));
    assert!(nodes.iter().all(|node| node.chosen() == Some(chosen)));
    println!("{members} members: {messages} messages, {writes} writes");
    (messages, writes)
}

#[test]
fn a_decision_takes_work_in_proportion_to_members_and_proposers() {
    for (members, proposers) in [(1, 1), (2, 2), (64, 1), (64, 64)] {
        let (messages, writes) = decide(members, &Vec::from_iter(0..proposers));
        // Each proposer runs phase 1. One of them runs phase 2, and announces the value.
        assert!(messages <= (2 * proposers + 4) * (members - 1));
        assert!(writes <= 3 * members);
    }
}

#[test]
fn a_synod_decides_long_values() {
    let short = decide(3, &[7]);
    assert_eq!(decide(3, &[Bytes::<4096>::new(&[7; 4096]).unwrap()]), short);
    assert_eq!(decide(3, &[Long::new(&[7; 65_535]).unwrap()]), short);
}

#[test]
fn an_election_round_takes_two_messages_for_each_member_and_peer() {
    const ROUNDS: u64 = 10;
    for members in [1, 2, 64] {
        let start = |me| {
            Election::<_, _, 64>::restore(
                config(me, members),
                None,
                0,
                me.index() as u64,
                Instant::ZERO,
            )
            .unwrap()
        };
        let mut nodes: Vec<_> = MemberSet::first(members).iter().map(start).collect();
        let mut messages = 0;
        for now in instants(ROUNDS) {
            for me in MemberSet::first(members) {
                nodes[me.index()].handle_timeout(now);
                while let Some(transmit) = nodes[me.index()].poll_transmit() {
                    let node = &mut nodes[transmit.to.index()];
                    node.handle_message(me, transmit.message).unwrap();
                    messages += 1;
                }
            }
        }
        let leader = nodes[0].leader().unwrap();
        assert!(nodes.iter().all(|node| node.leader() == Some(leader)));
        assert!(
            messages <= ROUNDS as usize * 2 * members * (members - 1),
            "{messages}"
        );
    }
}

/// Has a full window chosen, and checks that each command is sent and stored once for each member.
fn fill_window<const N: usize, const W: usize>() {
    let now = Instant::ZERO;
    let start = |me| {
        let blank = Recovered::blank_in(vec![SlotVote::EMPTY; W]).unwrap();
        Multi::<u64, _, _, N, W, _>::restore(config(me, N), blank, Slot::ZERO, 0, 1, now).unwrap()
    };
    let mut nodes: Vec<_> = MemberSet::first(N).iter().map(start).collect();
    assert!(nodes[N - 1].campaign(now));

    let mut buffer = [0; 1_400];
    let mut sent_bytes = 0;
    let mut stored_votes = 0;
    for round in 0..8 {
        if round == 4 {
            // The election, in which each member asks each other one, is over.
            sent_bytes = 0;
            assert!((0..W as u64).all(|command| nodes[N - 1].propose(command).is_ok()));
        }
        for me in MemberSet::first(N) {
            while let Some(write) = nodes[me.index()].poll_persist() {
                stored_votes += write.slots().count();
                let ticket = write.into_ticket();
                nodes[me.index()].handle_persisted(now, &ticket).unwrap();
            }
            while let Some(frame) = nodes[me.index()].poll_frame(&mut buffer).unwrap() {
                sent_bytes += frame.bytes.len();
                let node = &mut nodes[frame.to.index()];
                node.handle_frame(now, me, frame.bytes).unwrap();
            }
        }
    }
    assert!(nodes.iter().all(|node| node.chosen().number() == W as u64));
    assert_eq!(stored_votes, N * W);
    // Headers and replies add less than a byte to each entry.
    assert!(
        sent_bytes <= (N - 1) * W * (Entry::<u64>::LEN_MAX + 1),
        "{sent_bytes}"
    );
}

#[test]
fn a_log_takes_work_in_proportion_to_members_and_commands() {
    fill_window::<1, 1>();
    fill_window::<64, 512>();
    fill_window::<2, 32_768>();
}

#[cfg(feature = "egalitarian")]
mod egalitarian {
    use clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
    use paxos_core::HeapBytes;
    use paxos_core::egalitarian::{Access, Command, Config, Egalitarian, Parts, Recovered};
    use quorum::MemberSet;

    use super::{TIMEOUT, instants};

    /// Mixes its first byte into part 0, so all commands conflict and their order shows.
    #[derive(Clone, Debug)]
    struct Mix(HeapBytes<Box<[u8]>, 4096>);

    impl Command for Mix {
        type Part = u64;
        type Output = ();

        fn access(&self) -> Access {
            Access::NONE.write(0)
        }

        fn apply(&self, parts: &mut Parts<'_, u64>) {
            let part = parts.get_mut(0).unwrap();
            *part = part.wrapping_mul(31).wrapping_add(self.0[0].into());
        }
    }

    impl Canonical for Mix {
        const LEN_MAX: usize = 2 + 4096;

        fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
            self.0.put(buffer)
        }

        fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
            HeapBytes::take(bytes).map(|(value, rest)| (Self(value), rest))
        }
    }

    /// Each member proposes this many commands at once.
    fn execute<const N: usize, const W: usize, const K: usize>(commands: usize) {
        let mut nodes = Vec::new();
        for me in MemberSet::first(N) {
            let config = Config {
                me,
                cluster: 1,
                timeout: TIMEOUT,
            };
            let blank = Recovered::<Mix, N, W, K>::blank();
            let mut node = Egalitarian::restore(config, blank, 1, Instant::ZERO).unwrap();
            let command = Mix(HeapBytes::new(&[me.index() as u8; 4096]).unwrap());
            assert!((0..commands).all(|_| node.propose(command.clone()).is_ok()));
            nodes.push(node);
        }

        let mut buffer = vec![0; Egalitarian::<Mix, N, W, K>::RECORD_BYTES_MAX];
        let mut sent_bytes = 0;
        for now in instants(2) {
            for me in MemberSet::first(N) {
                nodes[me.index()].handle_timeout(now);
                while let Some(write) = nodes[me.index()].poll_persist() {
                    let ticket = write.into_ticket();
                    nodes[me.index()].handle_persisted(now, &ticket).unwrap();
                }
                while let Some(frame) = nodes[me.index()].poll_frame(&mut buffer).unwrap() {
                    sent_bytes += frame.bytes.len();
                    let node = &mut nodes[frame.to.index()];
                    node.handle_frame(now, me, frame.bytes).unwrap();
                }
            }
        }
        for node in &nodes {
            assert_eq!(*node.executed(), [commands as u64; N]);
            assert_eq!(node.parts(), nodes[0].parts());
            assert_eq!(node.counters().recoveries + node.counters().merges, 0);
        }
        // A command goes to each peer when it is proposed, accepted and committed.
        let copies = sent_bytes / (N * commands * (N - 1) * Mix::LEN_MAX);
        assert!(copies <= 3, "{copies}");
    }

    #[test]
    fn the_smallest_and_the_largest_node_run_on_a_default_stack() {
        execute::<3, 1, 1>(1);
        execute::<7, 64, 63>(4);
    }

    #[slow]
    #[test]
    fn full_windows_of_conflicting_commands_need_no_recovery() {
        execute::<7, 64, 63>(64);
    }
}
