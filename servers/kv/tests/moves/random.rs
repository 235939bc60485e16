//! Random writes and moves, with steps that are lost, repeated and late. `SEEDS=N` asks for more.

use std::process::Command;

use hashring::handoff::Phase;
use kv::state::operation::{Change, ShardChange};
use kv::state::store::{Arrival, Step, Store};
use proof_kit::random::{Random, Stream};

use super::maps::{IDS, Maps, slot};
use crate::support::{decoded, saved};

const TAGS: [&str; 3] = ["a", "b", "c"];

/// What clients were told of the keys of one slot.
#[derive(Default)]
struct Told {
    count: u64,
    last_id: (u64, u64),
    /// The true time until which the lock was granted, unless it was seen to be gone.
    locked_until: Option<u64>,
}

struct World {
    maps: Maps,
    chance: Random,
    told: [Told; 3],
    /// Every change that was sent to a shard. It may arrive again at any time.
    sent: Vec<(u16, Vec<u8>)>,
    /// The last move for which each shard has sent pieces.
    copied: [u64; 3],
    given: usize,
    parked: usize,
}

impl World {
    fn send(&mut self, to: u16, change: ShardChange<'_>) -> bool {
        self.sent.push((to, change.to_bytes()));
        self.chance.chance(900) && self.maps.accepts(to, change)
    }

    fn lead(&mut self, id: u16) {
        for (of, decision) in Vec::from_iter(self.maps.shard(id).parked()) {
            if self.chance.chance(300) && self.send(of.target, decision) {
                self.send(id, ShardChange::Done { number: of.number });
            }
        }
        match self.maps.next_step(id) {
            Step::Idle => {
                let target = (id + self.chance.pick(&[0, 1])) % 3 + 1;
                self.maps.plan(id, slot(self.chance.pick(&TAGS)), target);
            }
            Step::Propose(change) => _ = self.send(id, change),
            Step::Copy { of, .. } if self.copied[usize::from(id - 1)] < of.number => {
                self.copied[usize::from(id - 1)] = of.number;
                for piece in self.maps.pieces(of, 400) {
                    self.send(of.target, ShardChange::from_bytes(&piece).unwrap());
                }
            }
            Step::Copy { of, .. } => {
                let number = of.number;
                if self.maps.shard(of.target).arrival(&of) == Arrival::Ready
                    && self.chance.chance(800)
                {
                    self.given += usize::from(self.send(
                        id,
                        ShardChange::Give {
                            number,
                            leader: b"",
                        },
                    ));
                } else {
                    self.send(id, ShardChange::Thaw { number });
                }
            }
            Step::Tell { of, .. } if self.chance.chance(200) => {
                self.maps.apply(id, Change::RaiseBounds);
                self.parked += usize::from(self.send(id, ShardChange::Park { number: of.number }));
            }
            Step::Tell { of, decision } => {
                if self.send(of.target, decision) {
                    self.send(id, ShardChange::Done { number: of.number });
                }
            }
        }
    }

    fn write(&mut self, id: u16) {
        let index = self.chance.index(TAGS.len());
        let (tag, told, maps) = (TAGS[index], &mut self.told[index], &mut self.maps);
        if maps
            .say(id, &format!("INCR {{{tag}}}count"))
            .starts_with('-')
        {
            return;
        }
        told.count += 1;
        let added = maps.say(id, &format!("XADD {{{tag}}}stream MAXLEN 9 * f v"));
        let (time, sequence) = added.split_once(' ').unwrap().1.split_once('-').unwrap();
        let new_id = (time.parse().unwrap(), sequence.parse().unwrap());
        assert!(new_id > told.last_id, "violated: a stream id repeats");
        told.last_id = new_id;
        let millis = self.chance.between(1, 200);
        maps.say(id, &format!("SET {{{tag}}}lock 1 PX {millis}"));
        told.locked_until = Some(maps.millis + millis);
    }

    fn check(&mut self) {
        let maps = &mut self.maps;
        for (tag, told) in TAGS.iter().zip(&mut self.told) {
            let slot = slot(tag).first;
            let (owners, others): (Vec<u16>, Vec<u16>) =
                IDS.iter().partition(|id| maps.shard(**id).holds(slot));
            assert!(
                others.iter().all(|id| maps.store(*id).slot_len(slot) == 0),
                "violated: keys of a slot that is not owned"
            );
            let parked = IDS.iter().flat_map(|id| maps.shard(*id).parked());
            let parked = parked.filter(|(_, it)| matches!(it, ShardChange::Take { .. }));
            let in_transit = IDS
                .iter()
                .filter_map(|id| maps.shard(*id).outgoing())
                .chain(parked.map(|(of, _)| (of, Phase::Given)))
                .filter(|(of, phase)| {
                    *phase == Phase::Given
                        && of.slots.contains(slot)
                        && maps.shard(of.target).arrival(of) == Arrival::Ready
                });
            assert_eq!(owners.len() + in_transit.count(), 1, "violated: one owner");
            for id in owners {
                let count = maps.say(id, &format!("GET {{{tag}}}count"));
                let count = count
                    .split_once(' ')
                    .map_or(0, |(_, count)| count.parse().unwrap());
                assert_eq!(count, told.count, "violated: a write is lost");
                match maps.say(id, &format!("EXISTS {{{tag}}}lock")).as_str() {
                    ":1" => assert!(told.locked_until.is_some(), "violated: a key comes back"),
                    _ => assert!(
                        told.locked_until.take() <= Some(maps.millis),
                        "violated: a key expires early"
                    ),
                }
            }
        }
    }

    fn act(&mut self) {
        self.maps.millis += self.chance.below(5);
        let id = self.chance.pick(&IDS);
        match self.chance.below(100) {
            0..45 => self.lead(id),
            45..80 => self.write(id),
            80..97 if !self.sent.is_empty() => {
                let (to, bytes) =
                    &self.sent[self.sent.len() - 1 - self.chance.index(self.sent.len().min(30))];
                self.maps
                    .accepts(*to, ShardChange::from_bytes(bytes).unwrap());
            }
            97 => self.maps.load(id, &saved(self.maps.store(id))),
            _ => {
                _ = self.send(
                    id % 3 + 1,
                    ShardChange::Learn {
                        view: &self.maps.view(id),
                    },
                )
            }
        }
    }
}

#[slow]
#[test]
fn the_invariants_hold() {
    let count = std::env::var("SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    for seed in harness::soak::seeds(0..count) {
        println!("seed {seed}");
        let mut world = World {
            maps: Maps::new(),
            chance: Random::new(seed, Stream::Swarm),
            told: Default::default(),
            sent: Vec::new(),
            copied: [0; 3],
            given: 0,
            parked: 0,
        };
        for _ in 0..1500 {
            world.act();
            world.check();
        }
        assert!(world.given >= 10, "only {} moves", world.given);
        assert!(world.parked > 0);
        for id in IDS {
            if let Step::Copy { of, .. } = world.maps.next_step(id) {
                world.maps.must(id, ShardChange::Thaw { number: of.number });
            }
            world.maps.finish_parked(id);
            world.maps.finish(id);
        }
        world.maps.gossip();
        for (store, log) in world.maps.stores.iter().zip(&world.maps.logs) {
            let claims =
                |store: &Store| TAGS.map(|tag| store.shard().unwrap().claim(slot(tag).first));
            assert_eq!(claims(store), claims(world.maps.store(1)));
            let mut follower = Store::default();
            log.iter()
                .for_each(|entry| follower.replay(&decoded(entry)));
            assert!(
                saved(&follower) == saved(store),
                "a restart has changed a replica"
            );
        }
    }
}

#[slow]
#[test]
fn each_planted_bug_is_found() {
    for (bug, violation) in [
        ("write-while-frozen", "a write is lost"),
        ("keep-keys", "keys of a slot that is not owned"),
        ("keep-times", "a key expires early"),
        ("take-expired", "a key comes back"),
        ("settle-parked", "a key is lost"),
    ] {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args([
            "--exact",
            match bug {
                "settle-parked" => {
                    "moves::staging::a_parked_move_that_its_source_forgets_loses_no_key"
                }
                _ => "moves::random::the_invariants_hold",
            },
            "--nocapture",
        ])
        .env_remove("SEEDS")
        .env_remove("SOAK");
        let output = test
            .env("KV_PLANTED_BUG", bug)
            .env("RUST_BACKTRACE", "0")
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            said.contains(&format!("violated: {violation}")),
            "{bug}: {said}"
        );
    }
}
