//! A specification of each CRDT without dots or joins: its value as a function of the changes and
//! their causal order.

use std::fmt::Debug;

use clocks::hybrid::{Stamp, Time};
use replication_core::Member;
use replication_core::crdt::*;

/// A change that a replica has accepted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    /// Its bit in sets of changes.
    pub(super) bit: u64,
    pub(super) me: usize,
    pub(super) kind: u8,
    /// The changes that its replica knew.
    pub(super) past: u64,
}

pub(super) trait Subject: Crdt + Clone + Default + PartialEq + Debug {
    const REPLICAS: usize = 3;
    const KINDS: u8;

    /// Whether the change is accepted. `heard` has the state of each replica after its last change
    /// that is known here.
    fn change(&mut self, me: Member, kind: u8, heard: &[&Self]) -> bool;
    fn shown(&self) -> Vec<i64>;
    fn expected(known: &[Change]) -> Vec<i64>;
}

/// The changes of `kinds` that no change of a `replacing` kind has seen.
fn surviving(known: &[Change], kinds: &[u8], replacing: &[u8]) -> Vec<Change> {
    let replacing = known.iter().filter(|it| replacing.contains(&it.kind));
    let replaced = replacing.fold(0, |all, it| all | it.past);
    let survives = |it: &&Change| kinds.contains(&it.kind) && it.bit & replaced == 0;
    known.iter().filter(survives).copied().collect()
}

fn survives(known: &[Change], kind: u8, replacing: &[u8]) -> bool {
    !surviving(known, &[kind], replacing).is_empty()
}

fn sum(known: &[Change], amounts: &[i64]) -> Vec<i64> {
    vec![known.iter().map(|it| amounts[usize::from(it.kind)]).sum()]
}

fn sorted<'a>(values: impl Iterator<Item = &'a u8>) -> Vec<i64> {
    let mut values: Vec<_> = values.map(|it| i64::from(*it)).collect();
    values.sort_unstable();
    values
}

impl Subject for GrowCounter<3> {
    const KINDS: u8 = 2;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        self.increment(me, [1, 10][usize::from(kind)]).is_ok()
    }
    fn shown(&self) -> Vec<i64> {
        vec![self.value() as i64]
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        sum(known, &[1, 10])
    }
}

impl Subject for Counter<3> {
    const KINDS: u8 = 2;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        self.add(me, [1, -10][usize::from(kind)]).is_ok()
    }
    fn shown(&self) -> Vec<i64> {
        vec![self.value() as i64]
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        sum(known, &[1, -10])
    }
}

/// Add 3, spend 2, give 2 to the next replica. The value is unsigned, so it differs from a sum
/// below zero.
impl Subject for Escrow<3> {
    const KINDS: u8 = 3;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        let next = Member::new((me.index() + 1) % 3).unwrap();
        match kind {
            0 => self.increment(me, 3).is_ok(),
            1 => self.decrement(me, 2).is_ok(),
            _ => self.transfer(me, next, 2).is_ok(),
        }
    }
    fn shown(&self) -> Vec<i64> {
        let rights = (0..3).map(|me| self.rights(Member::new(me).unwrap()));
        rights.chain([self.value()]).map(|it| it as i64).collect()
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        let mut rights = vec![0; 3];
        for it in known {
            rights[it.me] += [3, -2, -2][usize::from(it.kind)];
            rights[(it.me + 1) % 3] += [0, 0, 2][usize::from(it.kind)];
        }
        [rights, sum(known, &[3, -2, 0])].concat()
    }
}

/// The kind is the time. The value is smaller for later writers, so that it cannot decide in place
/// of the stamp.
impl Subject for LastWriter<u8, u8> {
    const KINDS: u8 = 3;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        let (time, id) = (Time::from_bits(kind.into()), me.index() as u8);
        self.write(Stamp { time, id }, &(99 - 10 * kind - id))
            .is_ok()
    }
    fn shown(&self) -> Vec<i64> {
        sorted(self.value().into_iter())
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        let last = known.iter().map(|it| (it.kind, it.me as u8)).max();
        sorted(last.map(|(time, id)| 99 - 10 * time - id).iter())
    }
}

/// Write 0, write 1, clear.
impl Subject for ManyValues<u8, 3> {
    const KINDS: u8 = 3;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        match kind {
            2 => self.clear(me).is_ok(),
            value => self.write(me, &value).is_ok(),
        }
    }
    fn shown(&self) -> Vec<i64> {
        sorted(self.values())
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        sorted([0, 1].iter().filter(|it| survives(known, **it, &[0, 1, 2])))
    }
}

impl Subject for EnableWins<3> {
    const KINDS: u8 = 2;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        [Self::enable, Self::disable][usize::from(kind)](self, me).unwrap();
        true
    }
    fn shown(&self) -> Vec<i64> {
        vec![self.is_enabled().into()]
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        vec![survives(known, 0, &[1]).into()]
    }
}

/// Whether the latest changes of an element are all additions.
fn is_unopposed(known: &[Change], add: u8, remove: u8) -> bool {
    survives(known, add, &[add, remove]) && !survives(known, remove, &[add, remove])
}

impl Subject for DisableWins<3> {
    const KINDS: u8 = 2;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        [Self::enable, Self::disable][usize::from(kind)](self, me).unwrap();
        true
    }
    fn shown(&self) -> Vec<i64> {
        vec![self.is_enabled().into()]
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        vec![is_unopposed(known, 0, 1).into()]
    }
}

/// Add 0, 1 or 2, remove 0, clear.
impl Subject for AddWins<u8, 3, 2> {
    const KINDS: u8 = 5;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        match kind {
            3 => self.remove(me, &0).is_ok(),
            4 => self.clear(me).is_ok(),
            element => self.insert(me, &element).is_ok(),
        }
    }
    fn shown(&self) -> Vec<i64> {
        let shown = sorted(self.iter());
        assert_eq!(
            shown,
            sorted([0, 1, 2].iter().filter(|it| self.contains(it)))
        );
        shown
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        let is_in = |it: &&u8| survives(known, **it, if **it == 0 { &[3, 4] } else { &[4] });
        sorted([0, 1, 2].iter().filter(is_in))
    }
}

/// Add 0, remove 0, forget, add 1, remove 1. Forgetting must have no visible effect.
impl Subject for RemoveWins<u8, 2, 2> {
    const REPLICAS: usize = 2;
    const KINDS: u8 = 5;

    fn change(&mut self, me: Member, kind: u8, heard: &[&Self]) -> bool {
        match kind {
            0 | 3 => self.insert(me, &(kind / 3)).is_ok(),
            1 | 4 => self.remove(me, &(kind / 3)).is_ok(),
            _ => self.forget(me, &[0, 1].map(|it| heard[it].context())) != Ok(0),
        }
    }
    fn shown(&self) -> Vec<i64> {
        sorted(self.iter())
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        let is_in = |it: &&u8| is_unopposed(known, 3 * **it, 3 * **it + 1);
        sorted([0, 1].iter().filter(is_in))
    }
}

const REMOVE: u8 = 0;

/// Every change of one key, and a flag under another one, which nothing removes.
impl Subject for Map<u8, u8, 3, 3> {
    const KINDS: u8 = 12;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        match kind {
            REMOVE => self.remove(me, &0).is_ok(),
            1 => self.add(me, &0, -3).is_ok(),
            2 | 3 => self.insert(me, &0, &kind).is_ok(),
            4 => self.discard(me, &0, &2).is_ok(),
            5 | 6 => self.write(me, &0, &kind).is_ok(),
            7 | 8 => {
                let time = Time::from_bits(kind.into());
                self.write_at(me, &0, time, &(me.index() as u8)).is_ok()
            }
            9 => self.enable(me, &0).is_ok(),
            10 => self.disable(me, &0).is_ok(),
            _ => self.enable(me, &1).is_ok(),
        }
    }
    fn shown(&self) -> Vec<i64> {
        let latest = self.latest(&0);
        let latest = latest.map_or(0, |(time, me)| 10 * time.bits() as i64 + i64::from(*me));
        let flags = [
            self.is_enabled(&0),
            self.is_enabled(&1),
            self.contains(&0, &2),
        ];
        let sets = sorted(self.elements(&0).chain(self.values(&0)));
        [
            &[self.count(&0) as i64, latest][..],
            &flags.map(i64::from),
            &sets,
        ]
        .concat()
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        let latest = surviving(known, &[7, 8], &[REMOVE, 7, 8]);
        let latest = latest
            .iter()
            .map(|it| 10 * i64::from(it.kind) + it.me as i64);
        let is_in = |kind: &&u8| match **kind {
            2 => survives(known, 2, &[REMOVE, 4]),
            3 => survives(known, 3, &[REMOVE]),
            value => survives(known, value, &[REMOVE, 5, 6]),
        };
        let flags = [
            survives(known, 9, &[REMOVE, 10]),
            survives(known, 11, &[]),
            is_in(&&2),
        ];
        let numbers = [
            (0..3).map(|me| share(known, me)).sum(),
            latest.max().unwrap_or(0),
        ];
        let sets = sorted([2, 3, 5, 6].iter().filter(is_in));
        [&numbers[..], &flags.map(i64::from), &sets].concat()
    }
}

/// The last addition of a replica, unless it was removed, with all that the replica had counted
/// when it made it.
fn share(known: &[Change], me: usize) -> i64 {
    let own = surviving(known, &[1], &[REMOVE]);
    own.iter().rfind(|it| it.me == me).map_or(0, |last| {
        let past = known.iter().filter(|it| it.bit & last.past != 0);
        share(&past.copied().collect::<Vec<_>>(), me) - 3
    })
}
