use treasury::keys::public;
use treasury::line::Card;

use super::*;

const CLUSTER: u64 = 7;

fn roster() -> Roster {
    std::array::from_fn(|at| Card {
        port: 100 + at as u16,
        keys: public(&[at as u8; 32]).unwrap(),
    })
}

fn keys(me: u8) -> Keyring {
    Keyring::new(&[me; 32], &roster().map(|card| card.keys)).unwrap()
}

fn mark(incarnation: u64, records: u64) -> Mark {
    Mark {
        incarnation,
        records,
    }
}

/// Processes on a network without loss. The one at index `i` has port 100 + `i`.
struct Network {
    processes: Vec<Admission>,
    now: Instant,
    runs: u64,
}

impl Network {
    /// Four members that know each other at ten records.
    fn new() -> Self {
        let mut network = Network {
            processes: Vec::new(),
            now: Instant::ZERO,
            runs: 0,
        };
        for me in 0..MEMBERS {
            let process = network.process(me, mark(1, 10), Memory::default());
            network.processes.push(process);
        }
        network.run(&[0, 1, 2, 3]);
        assert!(network.processes.iter().all(Admission::is_admitted));
        network
    }

    fn process(&mut self, me: u8, mark: Mark, memory: Memory) -> Admission {
        self.runs += 1;
        Admission::new(keys(me), (CLUSTER, me, self.runs), mark, memory, self.now)
    }

    /// Restarts member 3, and tells whether it is admitted, and why it has to stop.
    fn restart(&mut self, mark: Mark, memory: Memory, up: &[usize]) -> (bool, Option<Objection>) {
        self.processes[3] = self.process(3, mark, memory);
        self.run(up);
        (self.processes[3].is_admitted(), self.processes[3].verdict())
    }

    /// Lets these processes run for two seconds.
    fn run(&mut self, up: &[usize]) {
        let roster = roster();
        for _ in 0..20 {
            self.now = self.now.saturating_add(QUERY_INTERVAL);
            for &at in up {
                let sender = &mut self.processes[at];
                sender.advance(self.now, sender.mark.records, &roster);
                let (keys, source) = (sender.keys.clone(), ([127, 0, 0, 1], 100 + at as u16));
                for (address, notice) in sender.drain() {
                    let to = usize::from(address.port() - 100);
                    if up.contains(&to) {
                        let bytes = notice.encode(&keys);
                        _ = self.processes[to].handle_notice(source.into(), &bytes, &roster);
                    }
                }
            }
        }
    }
}

const ALL: &[usize] = &[0, 1, 2, 3];
const STOPPED: (bool, Option<Objection>) = (false, Some(Objection::LostState));

#[test]
fn an_older_or_empty_directory_is_stopped_by_two_peers_and_waits_for_them() {
    for older in [mark(1, 9), mark(2, 0), mark(2, 11)] {
        let mut network = Network::new();
        let mut restart = |mark, up| network.restart(mark, Memory::default(), up);
        assert_eq!(restart(older, &[0, 3]), (false, None));
        assert_eq!(restart(older, &[0, 1, 3]), STOPPED);
        assert_eq!(restart(mark(1, 10), &[0, 1, 3]), (true, None));
    }
}

#[test]
fn one_lying_peer_neither_stops_nor_delays_an_honest_member() {
    let mut network = Network::new();
    network.processes[3] = network.process(3, mark(1, 10), Memory::default());
    let (run, known) = (network.runs, mark(1, u64::MAX));
    let lies = |from| {
        [
            (CLUSTER, Body::Answer { run, known }),
            (CLUSTER, Body::Taken { run }),
            (8, Body::foreign(8, from, &keys(0))),
        ]
    };
    // Member 0 also speaks in the name of all others, with the only keys that it has.
    for kind in 0..3 {
        for from in [0, 0, 1, 2, 3, 4] {
            let (cluster, body) = lies(from)[kind];
            let lie = Notice {
                cluster,
                from,
                to: 3,
                body,
            };
            let victim = &mut network.processes[3];
            _ = victim.handle_notice(roster()[0].address(), &lie.encode(&keys(0)), &roster());
            assert!(victim.peers[0].objection.is_some());
            assert_eq!(victim.verdict(), None);
        }
    }
    network.run(&[1, 2, 3]);
    assert!(network.processes[3].is_admitted());
}

#[test]
fn answers_to_an_earlier_run_do_not_count() {
    let mut network = Network::new();
    let (run, known) = (network.processes[3].run, mark(1, 9));
    let mut older = network.process(3, known, Memory::default());
    for from in 0..3 {
        let replayed = Notice {
            cluster: CLUSTER,
            from,
            to: 3,
            body: Body::Answer { run, known },
        };
        let bytes = replayed.encode(&keys(from));
        let handled = older.handle_notice(roster()[0].address(), &bytes, &roster());
        assert_eq!(handled, Ok(()));
    }
    older.advance(network.now, 9, &roster());
    assert!(!older.is_admitted());
}

#[test]
fn a_rejoined_incarnation_replaces_earlier_ones_for_good() {
    let mut network = Network::new();
    let rejoined = Memory {
        has_rejoined: true,
        ..Memory::default()
    };
    let mut restart = |mark| network.restart(mark, rejoined.clone(), ALL);
    assert_eq!(restart(mark(2, 5)), (true, None));
    assert_eq!(restart(mark(2, 4)), STOPPED);
    assert_eq!(restart(mark(3, 0)), (true, None));
    assert_eq!(restart(mark(2, 5)), STOPPED);
}

#[test]
fn a_second_process_gives_way_only_to_one_that_runs() {
    let mut network = Network::new();
    let second = network.process(3, mark(1, 50), Memory::default());
    network.processes.push(second);
    network.run(&[0, 1, 2, 4]);
    assert_eq!(network.processes[4].verdict(), None);
    network.run(&[0, 1, 2, 3, 4]);
    let second = &network.processes[4];
    assert_eq!(second.verdict(), Some(Objection::SecondProcess));
    assert!(!second.is_admitted());
    let first = network.restart(mark(1, 10), Memory::default(), ALL);
    assert_eq!(first, (true, None), "the second process has left no mark");
}

#[test]
fn a_migrated_member_waits_for_its_peers_like_any_other() {
    let mut network = Network::new();
    let migrated = Memory {
        is_migrated: true,
        ..Memory::default()
    };
    let mut restart = |mark, memory: &Memory, up| network.restart(mark, memory.clone(), up);
    assert_eq!(restart(mark(1, 10), &migrated, &[3]), (false, None));
    assert_eq!(restart(mark(2, 0), &migrated, ALL), STOPPED);
    assert_eq!(restart(mark(1, 10), &migrated, ALL), (true, None));
    let memory = network.processes[3].memory().clone();
    assert_eq!(network.restart(mark(1, 10), memory, &[3]), (false, None));
}

#[test]
fn notices_of_the_first_version_keep_their_bytes() {
    let (run, known) = (u64::MAX, mark(300, 10));
    let query = Body::Query {
        run,
        mark: known,
        has_rejoined: true,
    };
    let foreign = Body::foreign(CLUSTER, 0, &keys(0));
    let bodies = [
        query,
        Body::Answer { run, known },
        Body::Taken { run },
        foreign,
    ];
    let encoded = bodies.map(|body| {
        let notice = Notice {
            cluster: CLUSTER,
            from: 0,
            to: 1,
            body,
        };
        let bytes = notice.encode(&keys(0));
        assert_eq!(Notice::decode(&bytes, &keys(1)), Some((notice, true)));
        assert!(pbft_core::Frame::decode(&bytes).is_err());
        assert!(bytes.len() <= treasury::FRAME_BYTES);
        bytes
    });
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/specimens/notices-1.bin");
    assert_eq!(encoded.concat(), std::fs::read(path).unwrap());
}

#[test]
fn a_replayed_query_is_not_taken_for_a_second_process() {
    let mut network = Network::new();
    let body = Body::Query {
        run: network.processes[3].run,
        mark: mark(1, 10),
        has_rejoined: false,
    };
    let query = Notice {
        cluster: CLUSTER,
        from: 3,
        to: 0,
        body,
    };
    for _ in 0..3 {
        let (source, bytes) = (([127, 0, 0, 1], 999).into(), query.encode(&keys(3)));
        assert_eq!(
            network.processes[0].handle_notice(source, &bytes, &roster()),
            Ok(())
        );
        network.run(ALL);
    }
}
