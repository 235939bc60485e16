//! The journal and the books that release 2 stored in the middle of two transfers: the current code
//! reads them and completes both. `tests/specimens/README.md` says how they were made.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::{env, fs};

use bank::audit;
use bank::book::{Book, Stage};
use bank::packet::{Order, Packet, Peer, Role, Way};
use bank::process::{KEYS, MEMBERS, restore};
use coordination_core::commit::Message;
use coordination_core::saga::Task;
use coordination_core::{Duration, Instant};

use crate::books::{CLIENT, member};

const FILES: [&str; MEMBERS] = ["coordinator.bin", "bank-1.bin", "bank-2.bin"];

/// Order `id` pays from account `id` of one bank to account `id - 1` of the other.
fn order(id: u32) -> Order {
    let (way, payer, amount) = match id {
        1 => (Way::Commit, 0, 100),
        2 => (Way::Commit, 0, 5_000),
        3 => (Way::Saga, 1, 300),
        4 => (Way::Saga, 1, 5_000),
        5 => (Way::Commit, 0, 50),
        6 => (Way::Saga, 0, 60),
        _ => (Way::Commit, 1, 7),
    };
    let mut accounts = [id as usize - 1; 2];
    accounts[payer] += 1;
    Order {
        id,
        way,
        payer,
        accounts,
        amount,
    }
}

struct Processes {
    roles: Vec<Box<dyn Role>>,
    now: Instant,
    told: BTreeMap<u32, bool>,
}

impl Processes {
    fn restore(stored: &[Vec<u8>; MEMBERS]) -> Self {
        let now = Instant::from_micros(1_000_000);
        let roles = (0..MEMBERS).map(|me| restore(now, member(me), &stored[me]).unwrap());
        Processes {
            roles: roles.collect(),
            now,
            told: BTreeMap::new(),
        }
    }

    fn states(&self) -> [Vec<u8>; MEMBERS] {
        std::array::from_fn(|me| self.roles[me].state())
    }

    fn books(&self) -> [Book; 2] {
        [1, 2].map(|me| postcard::from_bytes(&self.roles[me].state()).unwrap())
    }

    /// Delivers packets until there are none left.
    fn deliver(&mut self, is_lost: impl Fn(&Packet) -> bool) {
        let mut in_flight = VecDeque::new();
        loop {
            for (me, role) in self.roles.iter_mut().enumerate() {
                let sent = std::iter::from_fn(|| role.poll_send());
                let sent = sent.filter(|(_, packet)| !is_lost(packet));
                in_flight.extend(sent.map(|(to, packet)| (Peer::Member(member(me)), to, packet)));
            }
            match in_flight.pop_front() {
                Some((from, Peer::Member(to), packet)) => {
                    self.roles[to.index()].handle_packet(self.now, from, packet);
                }
                Some((_, _, Packet::Answer { order, is_done })) => {
                    self.told.insert(order, is_done);
                }
                Some((_, _, packet)) => panic!("a client is sent {packet:?}"),
                None => return,
            }
        }
    }

    fn order(&mut self, id: u32, is_lost: impl Fn(&Packet) -> bool) {
        self.now = self.now.saturating_add(Duration::from_millis(1));
        self.roles[0].handle_packet(self.now, CLIENT, Packet::Order(order(id)));
        self.deliver(is_lost);
    }
}

#[test]
fn released_records_are_read_and_their_transfers_completed() {
    assert_eq!(KEYS, ["coordinator", "bank:1", "bank:2"]);
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens");
    let mut processes = Processes::restore(&FILES.map(|it| fs::read(fixtures.join(it)).unwrap()));
    let [first, second] = processes.books();
    assert_eq!(
        first.accounts,
        [1000, 900, 1300, 1000, 1000, 950, 940, 1000]
    );
    assert_eq!(
        second.accounts,
        [1100, 1000, 1000, 700, 1000, 1000, 1000, 1000]
    );
    let entries = |book: &Book| {
        let entries = book.entries.iter().map(|(number, entry)| {
            let (work, times) = (entry.work, [entry.begun, entry.changed]);
            let times = times.map(Instant::as_micros);
            assert_eq!(times, [1_000_000 + 1_000 * u64::from(work.order); 2]);
            (*number, work.order, work.account, work.change, entry.stage)
        });
        Vec::from_iter(entries)
    };
    let (done, undone, reserved) = (Stage::Done, Stage::Undone, Stage::Reserved);
    let transaction = |count: u64| 1 << 32 | count;
    let expected = [
        (3, 3, 2, 300, done),
        (6, 6, 6, -60, done),
        (transaction(1), 1, 1, -100, done),
        (transaction(3), 5, 5, -50, reserved),
    ];
    assert_eq!(entries(&first), expected);
    let expected = [
        (3, 3, 3, -300, done),
        (4, 4, 4, -5000, undone),
        (transaction(1), 1, 0, 100, done),
        (transaction(2), 2, 1, 5000, undone),
        (transaction(3), 5, 4, 50, reserved),
    ];
    assert_eq!(entries(&second), expected);

    // No client asks: the journal alone drives both transfers to their end.
    for _ in 0..5 {
        processes.now = processes.now.saturating_add(Duration::from_secs(1));
        let now = processes.now;
        processes
            .roles
            .iter_mut()
            .for_each(|it| it.handle_timeout(now));
        processes.deliver(|_| false);
    }
    let [_, second] = processes.books();
    assert_eq!(
        second.accounts,
        [1100, 1000, 1000, 700, 1050, 1060, 1000, 1000]
    );

    // Old orders are answered from the journal, and a new one gets an unused transaction number.
    let mut processes = Processes::restore(&processes.states());
    (1..=6).for_each(|id| processes.order(id, |it| !matches!(it, Packet::Answer { .. })));
    processes.order(7, |_| false);
    let outcomes = [true, false, true, false, true, true, true];
    assert_eq!(processes.told, (1..).zip(outcomes).collect());
    assert_eq!(audit::faults(&processes.books(), &processes.told), [""; 0]);
}

#[test]
#[ignore = "writes the fixtures, which only release 2 may do"]
fn fixtures_are_written() {
    let mut processes = Processes::restore(&Default::default());
    (1..=4).for_each(|id| processes.order(id, |_| false));
    processes.order(5, |it| {
        matches!(it, Packet::Commit(_, Message::Decided { .. }, _))
    });
    processes.order(6, |it| matches!(it, Packet::Do(Task::Act(1), _)));
    let to = PathBuf::from(env::var_os("SPECIMENS").expect("where to write them"));
    for (file, state) in FILES.into_iter().zip(processes.states()) {
        fs::write(to.join(file), state).unwrap();
    }
}
