//! Members of paxos-core, given arbitrary messages and arbitrary journals.

use clocks::{Canonical, Duration, Instant};
use paxos_core::multi::{Entry, Multi, Recovered, Slot, Write};
use paxos_core::register::{Register, State};
use paxos_core::synod::{Memory, Message, Synod};
use paxos_core::{Config, Epoch, elect};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::Bytes;

const MEMBERS: usize = 3;
const WINDOW: usize = 4;
const OPERATIONS_MAX: usize = 400;
/// The maximum number of messages in flight. Further ones are dropped.
const IN_FLIGHT_MAX: usize = 64;

type Node = Multi<u16, Threshold, Threshold, MEMBERS, WINDOW>;
type Journal = Recovered<u16, WINDOW>;

fn member(index: usize) -> Member {
    Member::new(index % MEMBERS).expect("few members")
}

fn config(me: usize) -> Config<Threshold, Threshold> {
    Config {
        me: member(me),
        epoch: Epoch::FIRST,
        rule: read_write(MemberSet::first(MEMBERS), 2, 2).expect("majorities meet"),
        learners: MemberSet::EMPTY,
        patience: Duration::from_millis(20),
    }
}

struct Host {
    node: Node,
    journal: Vec<Vec<u8>>,
    applied: Vec<Entry<u16>>,
}

struct Group {
    hosts: Vec<Host>,
    in_flight: Vec<(Member, Member, Vec<u8>)>,
    now: Instant,
    starts: u64,
    /// Nobody has lied yet, so that everybody must agree.
    is_honest: bool,
    decided: Vec<Entry<u16>>,
}

impl Group {
    fn new() -> Self {
        let mut group = Self {
            hosts: Vec::new(),
            in_flight: Vec::new(),
            now: Instant::ZERO,
            starts: 0,
            is_honest: true,
            decided: Vec::new(),
        };
        for me in 0..MEMBERS {
            let node = group.started(me, &[], 0);
            group.hosts.push(Host {
                node,
                journal: Vec::new(),
                applied: Vec::new(),
            });
        }
        group
    }

    fn started(&mut self, me: usize, journal: &[Vec<u8>], applied: usize) -> Node {
        self.starts += 1;
        let mut recovered = Journal::blank();
        for record in journal {
            recovered.replay(record).expect("its own records");
        }
        let applied = Slot::new(applied as u64);
        let node = Node::restore(config(me), recovered, applied, 0, self.starts, self.now);
        // The shortest timeout, so that storage stalls within an input.
        node.expect("its own").with_persist_timeout(Duration::ZERO)
    }

    fn persist(&mut self, me: usize, is_stored: bool) {
        let host = &mut self.hosts[me];
        if let Some(write) = host.node.poll_persist() {
            let mut buffer = [0; Journal::RECORD_BYTES_MAX];
            let record = write.record(&mut buffer).expect("room").to_vec();
            let ticket = write.into_ticket();
            let ended = if is_stored {
                host.journal.push(record);
                host.node.handle_persisted(self.now, &ticket)
            } else {
                host.node.handle_persist_failed(&ticket)
            };
            ended.expect("its own ticket");
        }
    }

    fn send(&mut self, me: usize) {
        let mut buffer = [0; 80];
        let mut count = 0;
        while let Some(frame) = self.hosts[me].node.poll_frame(&mut buffer).expect("room") {
            if self.in_flight.len() < IN_FLIGHT_MAX {
                let packet = (member(me), frame.to, frame.bytes.to_vec());
                self.in_flight.push(packet);
            }
            count += 1;
            assert!(count < 100, "it does not stop talking");
        }
    }

    fn apply(&mut self, me: usize) {
        let host = &mut self.hosts[me];
        while let Some(chosen) = host.node.poll_chosen() {
            let place = host.applied.len();
            if self.is_honest {
                match self.decided.get(place) {
                    Some(decided) => assert_eq!(decided, chosen.entry, "two were decided"),
                    None => self.decided.push(*chosen.entry),
                }
            }
            host.applied.push(*chosen.entry);
        }
        host.node.compact(Slot::new(host.applied.len() as u64));
    }

    fn deliver(&mut self, (from, to, frame): (Member, Member, Vec<u8>)) {
        let heard = self.hosts[to.index()]
            .node
            .handle_frame(self.now, from, &frame);
        assert!(heard.is_ok() || !self.is_honest, "{heard:?}");
    }

    fn packet(&mut self, bytes: &mut Bytes<'_>) -> Option<(Member, Member, Vec<u8>)> {
        let count = self.in_flight.len();
        (count > 0).then(|| self.in_flight.swap_remove(bytes.below(count.max(1))))
    }

    fn operate(&mut self, operation: u8, bytes: &mut Bytes<'_>) {
        let me = bytes.below(MEMBERS);
        match operation % 16 {
            0..=2 => {
                if let Some(packet) = self.packet(bytes) {
                    self.deliver(packet);
                }
            }
            3 => {
                if let Some(packet) = self.packet(bytes) {
                    self.deliver(packet.clone());
                    self.in_flight.push(packet);
                }
            }
            4 => {
                if let Some((from, to, mut frame)) = self.packet(bytes) {
                    self.is_honest = false;
                    let place = bytes.below(frame.len());
                    frame[place] = bytes.u8();
                    self.deliver((from, to, frame));
                }
            }
            5 => {
                self.is_honest = false;
                let len = bytes.below(60);
                let frame = bytes.take(len).to_vec();
                self.deliver((member(me + 1), member(me), frame));
            }
            // One reading is a day ahead.
            6 if operation >> 4 == 15 => {
                let wrong = self.now.saturating_add(Duration::from_secs(86_400));
                self.hosts[me].node.handle_timeout(wrong);
            }
            9 if operation >> 4 == 15 => {
                let node = &mut self.hosts[me].node;
                let _dropped = node.poll_persist().map(Write::into_ticket);
                node.handle_persist_abandoned();
            }
            12 if operation >> 4 == 15 => self.hosts[me].node.resign(),
            12 if operation >> 4 == 14 => {
                let node = &mut self.hosts[me].node;
                if let Some(leader) = node.leader() {
                    node.handle_peer_down(self.now, leader, node.ballot());
                }
            }
            6 | 7 => {
                let passed = Duration::from_millis(u64::from(bytes.u8() % 32));
                self.now = self.now.saturating_add(passed);
                self.hosts[me].node.fail_over(self.now);
                self.hosts[me].node.handle_timeout(self.now);
            }
            8 => self.persist(me, true),
            9 => self.persist(me, !bytes.one_in(2)),
            10 => {
                let (journal, applied) =
                    (self.hosts[me].journal.clone(), self.hosts[me].applied.len());
                self.hosts[me].node = self.started(me, &journal, applied);
            }
            // Few groups come to their end.
            11 if operation >> 4 == 15 => _ = self.hosts[me].node.stop(bytes.u16()),
            11 => _ = self.hosts[me].node.propose(bytes.u16()),
            12 => _ = self.hosts[me].node.campaign(self.now),
            13 => self.apply(me),
            14 => self.send(me),
            _ => self.settle(),
        }
    }

    /// Everybody does what there is to do.
    fn settle(&mut self) {
        for _ in 0..4 {
            for me in 0..MEMBERS {
                self.persist(me, true);
                self.send(me);
                self.apply(me);
            }
            for packet in std::mem::take(&mut self.in_flight) {
                self.deliver(packet);
            }
        }
    }
}

/// Operations on a group of three, with damaged and invented frames among them.
///
/// # Panics
///
/// If a member panics or never stops sending, or two members of an honest group decide differently.
pub fn paxos_frames(data: &[u8]) {
    let (mut bytes, mut group) = (Bytes::new(data), Group::new());
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        group.operate(operation, &mut bytes);
    }
}

/// A value that can be read is written as it was.
fn check<T: Canonical>(bytes: &[u8]) -> Option<T> {
    let value = T::from_bytes(bytes).ok()?;
    let mut buffer = [0; 64];
    assert_eq!(value.to_bytes(&mut buffer), Ok(bytes));
    Some(value)
}

/// Messages to a single-decree Paxos process and to a member of a register.
///
/// # Panics
///
/// If one of them panics, or a message has two encodings.
pub fn paxos_messages(data: &[u8]) {
    let (mut bytes, mut now) = (Bytes::new(data), Instant::ZERO);
    let mut synod = Synod::<u16, _, _>::restore(config(0), Memory::BLANK, 1, now);
    let mut register = Register::<u16, _, _>::restore(config(0), Memory::BLANK, 1);
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        now = now.saturating_add(Duration::from_millis(u64::from(operation >> 4)));
        let from = member(usize::from(operation % 3));
        let len = bytes.below(40);
        let message = bytes.take(len);
        if let Some(message) = check::<Message<u16>>(message) {
            let _ = synod.handle_message(now, from, message);
        }
        if let Some(message) = check::<Message<State<u16>>>(message) {
            let _ = register.handle_message(now, from, message);
        }
        check::<elect::Message>(message);
        if let Some(memory) = check::<Memory<State<u16>>>(message)
            && let Some(vote) = memory.vote()
            && let Ok(entered) = memory.enter(&vote.value)
        {
            assert!(entered.promised() > memory.promised(), "a promise is lost");
        }
        match operation % 4 {
            0 => _ = (synod.propose(now, 7), register.request(now)),
            1 => synod.ask(now),
            2 if operation >> 4 == 15 => {
                let _dropped = synod.poll_persist().map(paxos_core::Write::into_ticket);
                let _dropped = register.poll_persist().map(paxos_core::Write::into_ticket);
                synod.handle_persist_abandoned();
                register.handle_persist_abandoned();
            }
            3 if operation >> 4 == 15 => {
                let wrong = now.saturating_add(Duration::from_secs(86_400));
                synod.handle_timeout(wrong);
                register.handle_timeout(wrong);
            }
            _ => {}
        }
        synod.handle_timeout(now);
        register.handle_timeout(now);
        if let Some(write) = synod.poll_persist() {
            let ticket = write.into_ticket();
            synod
                .handle_persisted(now, &ticket)
                .expect("its own ticket");
        }
        if let Some(turn) = register.poll_turn(now) {
            turn.write(9);
        }
        let _ = register.poll_outcome();
        if let Some(write) = register.poll_persist() {
            let ticket = write.into_ticket();
            register
                .handle_persisted(now, &ticket)
                .expect("its own ticket");
        }
        let said = std::iter::from_fn(|| synod.poll_transmit()).count()
            + std::iter::from_fn(|| register.poll_transmit()).count();
        assert!(said < 4 * MEMBERS, "they do not stop talking");
    }
}

/// Reads `data` as the records of a log, and runs the restored member.
///
/// # Panics
///
/// If replaying or running panics, or the records of a restored member are refused.
pub fn paxos_journal(data: &[u8]) {
    let (mut bytes, mut recovered) = (Bytes::new(data), Journal::blank());
    let mut journal = Vec::new();
    for _ in 0..bytes.below(8) {
        let len = usize::from(bytes.u8());
        let record = bytes.take(len);
        if recovered.replay(record).is_ok() {
            journal.push(record.to_vec());
        }
    }
    let (now, applied) = (Instant::ZERO, Slot::new(bytes.number(0)));
    let Ok(node) = Node::restore(config(0), recovered, applied, 0, 1, now) else {
        return;
    };
    let mut group = Group::new();
    group.is_honest = false;
    group.hosts[0] = Host {
        node,
        journal,
        applied: Vec::new(),
    };
    while let Some(operation) = bytes.first() {
        // It starts and applies where it stands, which the group's books do not know.
        if !matches!(operation % 16, 10 | 13 | 15) {
            group.operate(operation, &mut bytes);
        }
    }
    let mut again = Journal::blank();
    for record in &group.hosts[0].journal {
        again
            .replay(record)
            .expect("what was taken, and its own records");
    }
}
