//! The five invariants under proof-kit, on the metadata, agent and planner that the server runs.
//!
//! Node 0 stands for the Raft group: it applies each command that reaches it, however late or
//! often. Four servers in three zones crash, lose packets and writes, get flipped bytes, and are
//! suspected at random. `SEEDS=N` runs more seeds, and `SEED=N` replays one.

mod node;
mod work;

use std::collections::{BTreeMap, BTreeSet};

use files::metadata::Health;
use proof_kit::linear::{Timed, search};
use proof_kit::{Court, Event, Fault, Group, Judge, Law, Print, Random, law, noticed, storm};

use crate::model::{Operation, Write};
use node::{Node, SERVERS};
use work::{Fact, Wish};

#[derive(Clone, Default)]
struct Invariants {
    events: u64,
    calls: BTreeMap<u64, u64>,
    history: BTreeMap<u64, Timed<Operation>>,
}

impl Judge<Node> for Invariants {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "linearizable",
                "Operations take effect in one order",
                Fault::Own("ignores-conditions"),
            ),
            law(
                "one-version",
                "A read gives the bytes of one version",
                Fault::Own("trusts-the-disk"),
            ),
            law(
                "synced",
                "A stored chunk is on two disks, or three",
                Fault::Own("answers-before-the-sync"),
            ),
            law(
                "listed",
                "No listed copy is deleted",
                Fault::Own("sweeps-open-shifts"),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "reads",
            "refused writes",
            "unknown outcomes",
            "two copies",
            "flips",
            "repairs",
            "unlisted",
            "deleted",
            "decided",
        ]
    }

    fn look(&mut self, group: &Group<'_, Node>, event: &Event<'_, Node>, court: &mut Court) {
        self.events += 1;
        let Event::Told(_, fact) = event else { return };
        let world = group.plan.lock().unwrap();
        match fact {
            Fact::Began(id, intent) => {
                self.calls.insert(*id, self.events);
                self.history.extend(intent.clone().map(|deed| {
                    (
                        *id,
                        Timed {
                            deed,
                            call: self.events,
                            end: None,
                        },
                    )
                }));
            }
            Fact::Ended(id, deed) => {
                court.meet(
                    "refused writes",
                    matches!(deed, Operation::Write(_, _, Some(false))).into(),
                );
                self.history.insert(
                    *id,
                    Timed {
                        deed: deed.clone(),
                        call: self.calls[id],
                        end: Some(self.events),
                    },
                );
            }
            Fact::Applied(id) => {
                self.history
                    .get_mut(id)
                    .unwrap()
                    .end
                    .get_or_insert(self.events);
            }
            Fact::Read(chunks, bytes) => {
                court.meet("reads", 1);
                let written = chunks.iter().flat_map(|it| &world.written[it]);
                court.must("one-version", written.eq(bytes), || {
                    format!("{chunks:?} gave {bytes:?}")
                });
            }
            Fact::Stored(id, copies) => {
                let count = |set: &BTreeSet<_>| set.range((*id, 0)..=(*id, SERVERS)).count();
                // Two suffice only if all were asked, and no third has answered.
                let is_enough = copies.len() >= 3
                    || (copies.len() == 2
                        && count(&world.asked) == 4
                        && count(&world.answered) == 2);
                let is_synced = copies.iter().all(|it| world.synced.contains(&(*id, *it)));
                court.meet("two copies", (copies.len() == 2).into());
                court.must("synced", is_enough && is_synced, || {
                    format!("{id:?} on {copies:?}")
                });
            }
            Fact::Met(case) => {
                court.meet(case, 1);
                let absent = world
                    .listed()
                    .find(|(server, file)| !world.files.contains_key(&(*server, file.id)));
                court.must("listed", absent.is_none(), || format!("{absent:?} is gone"));
            }
        }
    }

    fn wish(&self, group: &Group<'_, Node>, chance: &mut Random) -> Option<(usize, Wish)> {
        let key = chance.pick(&["a", "b"]).to_owned();
        let wish = match chance.below(24) {
            _ if group.is_calm() => Wish::Tidy,
            0..=6 => Wish::Write(key, Write::random(chance)),
            7..=10 => Wish::Read(key),
            11 => Wish::List,
            12 | 13 => Wish::Flip(chance.index(1000)),
            14 => Wish::Health(
                chance.between(1, SERVERS),
                chance.pick(&[Health::ReadOnly, Health::Suspect, Health::Down]),
            ),
            15 if chance.chance(300) => Wish::CloseShifts,
            15 | 16 => Wish::NewShift,
            17..=19 => Wish::Sweep,
            20..=22 => Wish::Repair,
            _ => Wish::Tidy,
        };
        Some((chance.between(1, SERVERS) as usize, wish))
    }

    /// The fifth invariant: three good copies of each chunk, zones apart, and no other file.
    fn is_well(&self, group: &Group<'_, Node>) -> bool {
        let world = group.plan.lock().unwrap();
        let objects = world
            .metadata
            .buckets
            .values()
            .flat_map(|it| it.objects.values());
        let chunks: Vec<_> = objects.flat_map(|it| &it.content.chunks).collect();
        let zones = |id| {
            world
                .intact(id)
                .map(|it| it % 3)
                .collect::<BTreeSet<_>>()
                .len()
        };
        world.files.len() == 3 * chunks.len() && chunks.iter().all(|it| zones(it.0) == 3)
    }

    fn close(&mut self, _: &Group<'_, Node>, court: &mut Court) {
        // A write that was never applied must explain nothing.
        let history: Vec<_> = self
            .history
            .values()
            .filter(|it| it.end.is_some())
            .cloned()
            .collect();
        court.meet(
            "unknown outcomes",
            history
                .iter()
                .filter(|it| matches!(it.deed, Operation::Write(_, _, None)))
                .count() as u64,
        );
        let verdict = search::explain(history, 20_000);
        court.meet("decided", verdict.is_some().into());
        court.must("linearizable", verdict != Some(false), || {
            format!("{:?}", self.history)
        });
    }

    fn print(&self, _: &mut Print<'_>) {}
}

#[test]
fn the_five_invariants_hold() {
    let number = |name| {
        std::env::var(name)
            .ok()
            .map(|it| it.parse::<u64>().unwrap())
    };
    let all = harness::soak::seeds(1..number("SEEDS").unwrap_or(50) + 1);
    let seeds = number("SEED").map_or(all, |it| it..it + 1);
    let mut met = BTreeMap::<_, u64>::new();
    for seed in seeds.clone() {
        let run = storm::run::<Node, Invariants>(seed, storm::Options::default());
        assert_eq!(
            run.breach, None,
            "replay: SEED={seed} cargo test -p files the_five"
        );
        for (case, count) in run.court.met() {
            *met.entry(*case).or_default() += count;
        }
    }
    println!("{met:?}");
    if number("SEED").is_none() {
        assert!(
            Invariants::cases().iter().all(|it| met.get(it) > Some(&0)),
            "{met:?}"
        );
        assert!(
            met["decided"] * 10 >= (seeds.end - seeds.start) * 9,
            "{met:?}"
        );
    }
}

#[test]
fn each_invariant_catches_its_planted_bug() {
    let more = [
        ("linearizable", "forgets-answers"),
        ("listed", "reopens-shifts"),
        ("ends", "never-deletes"),
        ("ends", "ignores-zones"),
    ];
    let more = more.map(|(name, bug)| law(name, "", Fault::Own(bug)));
    for law in Invariants::laws().into_iter().chain(more) {
        let seed = noticed::<Node, Invariants>(&law, 2000);
        println!(
            "{} catches {} with the seed {seed:?}",
            law.name,
            law.seeded.name()
        );
        assert!(seed.is_some());
    }
}
