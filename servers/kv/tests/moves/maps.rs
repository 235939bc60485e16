//! The maps of several shards without servers, under clocks that are days apart.

use std::io::Write;

use hashring::handoff::{Move, Slots};
use kv::state::answer::{self, for_each_request};
use kv::state::command::{self, Command};
use kv::state::operation::{Change, Operation, Plan, ShardChange};
use kv::state::store::{Arrival, Outcome, PIECE_BYTES_MAX, Shard, Step, Store, slot_of};
use kv::timestamp::Timestamp;
use resp::Protocol;
use resp::encode::Encoder;

use crate::support::decoded;

pub(super) const CLUSTER: u64 = 77;
pub(super) const IDS: [u16; 3] = [1, 2, 3];
const DAY: u64 = 86_400_000;

#[derive(Default)]
pub(super) struct Maps {
    pub(super) stores: [Store; 3],
    /// The entries that each has applied.
    pub(super) logs: [Vec<Vec<u8>>; 3],
    /// The true time.
    pub(super) millis: u64,
}

pub(super) fn slot(key: &str) -> Slots {
    Slots::one(slot_of(key.as_bytes()))
}

impl Maps {
    /// Shard 1 has all slots.
    pub(super) fn new() -> Self {
        let mut maps = Self::default();
        maps.create();
        maps
    }

    pub(super) fn create(&mut self) {
        for id in IDS {
            let (client, group) = (&format!("shard:{id}"), id.into());
            self.apply(
                id,
                Change::Address {
                    node: 1,
                    peer: "peer:1",
                    client,
                },
            );
            if id == 1 {
                self.must(
                    1,
                    ShardChange::Create {
                        cluster: CLUSTER,
                        group,
                    },
                );
                continue;
            }
            self.must(
                1,
                ShardChange::Admit {
                    cluster: CLUSTER,
                    shard: id,
                    group,
                },
            );
            self.must(
                id,
                ShardChange::Join {
                    shard: id,
                    group,
                    view: &self.view(1),
                },
            );
        }
        self.gossip();
    }

    pub(super) fn store(&self, id: u16) -> &Store {
        &self.stores[usize::from(id - 1)]
    }

    pub(super) fn shard(&self, id: u16) -> &Shard {
        self.store(id).shard().unwrap()
    }

    pub(super) fn now(&self, id: u16) -> Timestamp {
        Timestamp([5, 1, 9][usize::from(id - 1)] * DAY + self.millis)
    }

    pub(super) fn view(&self, id: u16) -> Vec<u8> {
        self.store(id).view(Some(1)).unwrap().to_bytes()
    }

    pub(super) fn apply(&mut self, id: u16, change: Change<'_>) -> Outcome {
        let (operation, mut entry) = (
            Operation {
                stamp: self.now(id),
                change,
            },
            Vec::new(),
        );
        operation.encode(&mut entry);
        let outcome = self.stores[usize::from(id - 1)].apply(&decoded(&entry));
        self.logs[usize::from(id - 1)].push(entry);
        outcome
    }

    pub(super) fn accepts(&mut self, id: u16, change: ShardChange<'_>) -> bool {
        self.apply(id, Change::Shard(change)) == Outcome::Done
    }

    #[track_caller]
    pub(super) fn must(&mut self, id: u16, change: ShardChange<'_>) {
        assert_eq!(self.apply(id, Change::Shard(change)), Outcome::Done);
    }

    /// The reply, with blanks between its lines.
    pub(super) fn say(&mut self, id: u16, request: &str) -> String {
        let (mut out, now) = (Vec::new(), self.now(id).into());
        for_each_request(format!("{request}\r\n").as_bytes(), |args| {
            let encoder = &mut Encoder::new(&mut out, Protocol::Resp2);
            match command::parse(args).unwrap() {
                Command::Read(read) => answer::read(self.store(id), &read, now, encoder),
                Command::Write(write) => answer::write(&self.apply(id, write.change(now)), encoder),
                other => panic!("{other:?}"),
            }
        });
        String::from_utf8(out)
            .unwrap()
            .trim_end()
            .replace("\r\n", " ")
    }

    /// Says whether there was anything to learn.
    pub(super) fn tell(&mut self, from: u16, to: u16) -> bool {
        let view = self.store(from).view(Some(1)).unwrap();
        self.store(to).would_learn_from(&view)
            && self.accepts(
                to,
                ShardChange::Learn {
                    view: &view.to_bytes(),
                },
            )
    }

    pub(super) fn gossip(&mut self) {
        let mut round = || IDS.map(|from| IDS.map(|to| self.tell(from, to)));
        assert!(
            (0..5).any(|_| round() == [[false; 3]; 3]),
            "the gossip does not end"
        );
    }

    pub(super) fn plan(&mut self, source: u16, slots: Slots, target: u16) {
        self.must(
            source,
            ShardChange::Plan {
                plan: Plan {
                    slots,
                    target,
                    rate: 0,
                    allows_large: false,
                },
            },
        );
    }

    pub(super) fn next_step(&self, id: u16) -> Step {
        self.store(id).next_step(self.now(id))
    }

    pub(super) fn freeze(&mut self, source: u16, slots: Slots, target: u16) -> Move {
        self.plan(source, slots, target);
        self.step(source);
        self.shard(source).outgoing().unwrap().0
    }

    /// The bytes of a shard's frozen slots.
    pub(super) fn cargo(&self, source: u16) -> Vec<u8> {
        let (cargo, mut bytes) = (self.store(source).cargo().unwrap(), Vec::new());
        cargo.encode(&mut |piece| bytes.write_all(piece)).unwrap();
        bytes
    }

    /// The pieces of a move, each an encoded change.
    pub(super) fn pieces(&self, of: Move, len: usize) -> Vec<Vec<u8>> {
        let cargo = self.cargo(of.source);
        let total = cargo.len() as u64;
        let pieces = cargo.chunks(len).zip((0..).step_by(len));
        pieces
            .map(|(bytes, offset)| {
                ShardChange::Piece {
                    cluster: CLUSTER,
                    of,
                    offset,
                    total,
                    bytes,
                }
                .to_bytes()
            })
            .collect()
    }

    pub(super) fn copy(&mut self, of: Move) {
        for piece in self.pieces(of, PIECE_BYTES_MAX) {
            self.must(of.target, ShardChange::from_bytes(&piece).unwrap());
        }
        while self.shard(of.target).arrival(&of) == Arrival::Pending {
            std::thread::yield_now();
        }
        assert_eq!(self.shard(of.target).arrival(&of), Arrival::Ready);
    }

    pub(super) fn give(&mut self, of: Move) {
        self.must(
            of.source,
            ShardChange::Give {
                number: of.number,
                leader: b"",
            },
        );
    }

    /// Does what a leader would do next, and says whether there was anything.
    pub(super) fn step(&mut self, id: u16) -> bool {
        match self.next_step(id) {
            Step::Idle => return false,
            Step::Propose(change) => self.must(id, change),
            Step::Copy { of, .. } => {
                self.copy(of);
                self.give(of);
            }
            Step::Tell { of, decision } => {
                self.must(of.target, decision);
                self.must(id, ShardChange::Done { number: of.number });
            }
        }
        true
    }

    pub(super) fn finish(&mut self, id: u16) {
        while self.step(id) {}
    }

    pub(super) fn finish_parked(&mut self, id: u16) {
        for (of, decision) in Vec::from_iter(self.shard(id).parked()) {
            self.must(of.target, decision);
            self.must(id, ShardChange::Done { number: of.number });
        }
    }

    pub(super) fn transfer(&mut self, source: u16, slots: Slots, target: u16) {
        self.plan(source, slots, target);
        self.finish(source);
    }

    pub(super) fn load(&mut self, id: u16, snapshot: &[u8]) {
        self.stores[usize::from(id - 1)] = Store::load(snapshot).unwrap();
    }

    pub(super) fn recover(&mut self, id: u16, snapshot: &[u8]) {
        self.load(id, snapshot);
        self.must(id, ShardChange::Recover { group: 100 });
    }
}
