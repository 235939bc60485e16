//! Simulates the coordinator and both banks in one thread, with crashes and with lost, duplicated
//! and delayed messages.

use std::assert_matches;
use std::collections::BTreeMap;

use bank::audit;
use bank::book::{ACCOUNTS, Book, Stage};
use bank::packet::{Order, Packet, Peer, Role, Way, Work, write};
use bank::process::{MEMBERS, restore};
use coordination_core::commit::{Message, Transaction, Vote};
use coordination_core::{Duration, Instant, Member};
use proof_kit::Random;
use proof_kit::random::Stream;

const ORDERS: u32 = 60;
const SEEDS: u64 = 30;
const CLIENTS: usize = 4;
/// Of 20 ms each.
const FAULT_TICKS: u32 = 400;
/// Long enough for everything to be asked for again, unless it is forgotten.
const TICKS_MAX: u32 = 3_000;
/// In each tick.
const DELIVERIES: u32 = 30;
pub(crate) const CLIENT: Peer = Peer::Client(MEMBERS as u64);

/// What a crash does to what a process has stored.
type Damage = fn(usize, &mut Vec<u8>);

struct World {
    chance: Random,
    now: Instant,
    roles: Vec<Box<dyn Role>>,
    stored: Vec<Vec<u8>>,
    /// From, to.
    packets: Vec<(Peer, Peer, Packet)>,
    waiting: BTreeMap<u32, Order>,
    told: BTreeMap<u32, bool>,
    damage: Damage,
}

pub(crate) fn member(index: usize) -> Member {
    Member::new(index).unwrap()
}

impl World {
    fn new(seed: u64, way: Way, damage: Damage) -> Self {
        let mut chance = Random::new(seed, Stream::Workload);
        let orders = (1..=ORDERS).map(|id| {
            let order = Order {
                id,
                way,
                payer: chance.index(2),
                accounts: [chance.index(ACCOUNTS), chance.index(ACCOUNTS)],
                amount: 1 + chance.below(600) as i64,
            };
            (id, order)
        });
        let waiting = orders.collect();
        let now = Instant::ZERO;
        let roles = (0..MEMBERS).map(|me| restore(now, member(me), &[]).unwrap());
        Self {
            chance,
            now,
            roles: roles.collect(),
            stored: vec![Vec::new(); MEMBERS],
            packets: Vec::new(),
            waiting,
            told: BTreeMap::new(),
            damage,
        }
    }

    /// Stores, and sends what rests on it.
    fn settle(&mut self, me: usize) {
        self.stored[me] = self.roles[me].state();
        while let Some((to, packet)) = self.roles[me].poll_send() {
            self.packets.push((Peer::Member(member(me)), to, packet));
        }
    }

    fn crash(&mut self, me: usize) {
        (self.damage)(me, &mut self.stored[me]);
        self.roles[me] = restore(self.now, member(me), &self.stored[me]).unwrap();
        self.settle(me);
    }

    /// One packet arrives, which may come again.
    fn deliver(&mut self, is_calm: bool) {
        if self.packets.is_empty() {
            return;
        }
        let index = self.chance.index(self.packets.len());
        let (from, to, packet) = match !is_calm && self.chance.chance(100) {
            true => self.packets[index],
            false => self.packets.swap_remove(index),
        };
        if !is_calm && self.chance.chance(100) {
            return;
        }
        match (to, packet) {
            (Peer::Member(to), packet) => {
                let to = to.index();
                self.roles[to].handle_packet(self.now, from, packet);
                // It may crash before anything is stored.
                match !is_calm && self.chance.chance(20) {
                    true => self.crash(to),
                    false => self.settle(to),
                }
            }
            (Peer::Client(_), Packet::Answer { order, is_done }) => {
                let before = self.told.insert(order, is_done);
                assert!(before.is_none_or(|before| before == is_done), "{order}");
                self.waiting.remove(&order);
            }
            (Peer::Client(_), packet) => panic!("{packet:?}"),
        }
    }

    fn pass_time(&mut self) {
        self.now = self.now.saturating_add(Duration::from_millis(20));
        for me in 0..MEMBERS {
            self.roles[me].handle_timeout(self.now);
            self.settle(me);
        }
    }

    fn books(&self) -> [Book; 2] {
        [1, 2].map(|me| postcard::from_bytes(&self.stored[me]).unwrap())
    }

    /// A few clients at a time ask, again and again.
    fn order(&mut self) {
        let to = Peer::Member(member(0));
        let orders = self.waiting.values().take(CLIENTS);
        let packets = orders.map(|order| (CLIENT, to, Packet::Order(*order)));
        self.packets.extend(packets);
    }

    fn is_over(&self) -> bool {
        let is_reserved = self.books().iter().any(audit::is_reserved);
        self.waiting.is_empty() && self.packets.is_empty() && !is_reserved
    }

    /// Lets everything happen, then nothing bad any more. Says what is wrong with the books.
    fn run(&mut self) -> Vec<String> {
        for tick in 0..TICKS_MAX {
            let is_calm = tick > FAULT_TICKS;
            if is_calm && self.is_over() {
                break;
            }
            self.pass_time();
            if tick % 10 == 0 {
                self.order();
            }
            if !is_calm && self.chance.chance(30) {
                let me = self.chance.index(MEMBERS);
                self.crash(me);
            }
            (0..DELIVERIES).for_each(|_| self.deliver(is_calm));
        }
        audit::faults(&self.books(), &self.told)
    }
}

#[slow]
#[test]
fn every_transfer_is_made_or_undone_as_a_whole() {
    for way in [Way::Commit, Way::Saga] {
        let [mut done, mut undone] = [0, 0];
        for seed in 0..SEEDS {
            let mut world = World::new(seed, way, |_, _| {});
            let faults = world.run();
            assert!(faults.is_empty(), "seed {seed}, {way:?}: {faults:#?}");
            assert!(world.is_over(), "seed {seed}, {way:?}");
            done += world.told.values().filter(|is_done| **is_done).count();
            undone += world.told.values().filter(|is_done| !**is_done).count();
        }
        // Both happen often enough to mean something.
        assert!(done > 100 && undone > 100, "{way:?}: {done}, {undone}");
    }
}

/// The other bank may have heard of the abort, while the coordinator still asks for the vote.
#[test]
fn refused_transaction_stays_refused_after_a_restart() {
    let (now, transaction) = (Instant::ZERO, Transaction(1 << 32));
    let mut stored = Vec::new();
    // The second request stands for the same one when there is money again.
    for change in [-5_000, -5] {
        let mut bank = restore(now, member(1), &stored).unwrap();
        let (order, account) = (1, 0);
        let work = Work {
            order,
            account,
            change,
        };
        let prepare = Packet::Commit(transaction, Message::Prepare, Some(work));
        bank.handle_packet(now, Peer::Member(member(0)), prepare);
        let answer = bank.poll_send().map(|(_, packet)| packet);
        assert_matches!(answer, Some(Packet::Commit(_, Message::Voted(Vote::No), _)));
        stored = bank.state();
    }
}

/// A bank that has forgotten what it was in the middle of.
fn forget(me: usize, stored: &mut Vec<u8>) {
    if me == 0 {
        return;
    }
    if let Ok(mut book) = postcard::from_bytes::<Book>(stored) {
        book.entries
            .retain(|_, entry| entry.stage != Stage::Reserved);
        *stored = write(&book);
    }
}

/// A bank that has forgotten the steps of sagas, but not what they did to the accounts.
fn forget_steps(me: usize, stored: &mut Vec<u8>) {
    if me == 0 {
        return;
    }
    if let Ok(mut book) = postcard::from_bytes::<Book>(stored) {
        book.entries.clear();
        *stored = write(&book);
    }
}

#[slow]
#[test]
fn audit_notices_a_bank_that_forgets_its_promises() {
    for (way, damage) in [(Way::Commit, forget as Damage), (Way::Saga, forget_steps)] {
        for seed in 0..5 {
            let faults = World::new(seed, way, damage).run();
            assert!(!faults.is_empty(), "seed {seed}, {way:?}");
        }
    }
}
