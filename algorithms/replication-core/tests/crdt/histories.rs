//! Every history of a few changes, and random long ones, against the models of `subjects`.
//!
//! A *cut* is a causally closed set of changes, such as a replica or a late message can hold. If
//! each cut has one state, and the join of two cuts is the state of their union, then the join is
//! commutative, associative and idempotent, because union is. A join that dropped an entry for lack
//! of room would differ from the model.

use std::cell::Cell;

use proptest::prelude::*;
use replication_core::Member;
use replication_core::crdt::*;

use super::subjects::{Change, Subject};

type Verdict<T = ()> = Result<T, String>;

#[derive(Clone)]
struct History<S> {
    changes: Vec<Change>,
    cuts: Vec<(u64, S)>,
}

impl<S: Subject> History<S> {
    fn new() -> Self {
        Self {
            changes: Vec::new(),
            cuts: vec![(0, S::default())],
        }
    }

    fn state(&self, cut: u64) -> Option<&S> {
        self.cuts.iter().find(|it| it.0 == cut).map(|it| &it.1)
    }

    fn must(&self, law: &str, holds: bool) -> Verdict {
        holds
            .then_some(())
            .ok_or_else(|| format!("{law}: {:?}", self.changes))
    }

    /// The cut at which a replica made its last change among `known`, with that change.
    fn last_of(&self, me: usize, known: u64) -> u64 {
        let last = self
            .changes
            .iter()
            .rfind(|it| it.me == me && it.bit & known != 0);
        last.map_or(0, |it| it.past | it.bit)
    }

    /// The new cut, unless the change is refused.
    fn change(&mut self, me: usize, kind: u8, past: u64) -> Verdict<Option<u64>> {
        let before = self.state(past).unwrap();
        let heard = |it| {
            self.state(if it == me {
                past
            } else {
                self.last_of(it, past)
            })
        };
        let heard: Vec<_> = (0..S::REPLICAS).filter_map(heard).collect();
        let mut state = before.clone();
        if !state.change(Member::new(me).unwrap(), kind, &heard) {
            return self
                .must("no-change-on-error", state == *before)
                .map(|()| None);
        }
        let bit = 1 << self.changes.len();
        self.changes.push(Change {
            bit,
            me,
            kind,
            past,
        });
        self.add(past | bit, state).map(|()| Some(past | bit))
    }

    fn add(&mut self, cut: u64, state: S) -> Verdict {
        let known = self.changes.iter().filter(|it| it.bit & cut != 0);
        let expected = S::expected(&known.copied().collect::<Vec<_>>());
        self.must("as-specified", state.shown() == expected)?;
        self.cuts.push((cut, state));
        Ok(())
    }

    fn join(&mut self, own: u64, other: u64) -> Verdict {
        let before = self.state(own).unwrap();
        let mut joined = before.clone();
        let is_new = joined.join(self.state(other).unwrap());
        self.must("tells-news", is_new == (joined != *before))?;
        match self.state(own | other) {
            Some(state) => self.must("one-state", joined == *state),
            None => self.add(own | other, joined),
        }
    }

    /// A receiver that has the delta's base ends up with the join. Any other may refuse, and never
    /// gets more than the join.
    fn apply(&self, [receiver, before, after]: [u64; 3]) -> Verdict {
        let [own, base, whole] = [receiver, before, after].map(|it| self.state(it).unwrap());
        let (mut applied, mut joined) = (own.clone(), own.clone());
        let result = applied.apply(&whole.since(base));
        joined.join(whole);
        self.must("tells-news", (result == Ok(true)) == (applied != *own))?;
        if before & !receiver == 0 {
            return self.must("delta", result.is_ok() && applied == joined);
        }
        joined.join(base);
        self.must("delta", !joined.join(&applied))
    }

    /// Explores every continuation with `more` changes of the first `kinds` kinds. Returns the
    /// number of histories.
    fn explore(&self, more: usize, kinds: u8) -> Verdict<usize> {
        // Replicas are symmetric, so they make their first changes in order.
        let begun = self.changes.iter().map(|it| it.me + 1).max().unwrap_or(0);
        let mut count = 1;
        for me in (0..S::REPLICAS.min(begun + 1)).filter(|_| more > 0) {
            let last = self.last_of(me, u64::MAX);
            for (past, _) in self.cuts.iter().filter(|it| last & !it.0 == 0) {
                for kind in 0..kinds {
                    let mut next = self.clone();
                    if let Some(cut) = next.change(me, kind, *past)? {
                        next.close(cut)?;
                        count += next.explore(more - 1, kinds)?;
                    }
                }
            }
        }
        Ok(count)
    }

    /// Adds all cuts with the new change, and tries each with every other.
    fn close(&mut self, new: u64) -> Verdict {
        let old = self.cuts.len() - 1;
        (0..old).try_for_each(|index| self.join(self.cuts[index].0, new))?;
        let cuts: Vec<_> = self.cuts.iter().map(|it| it.0).collect();
        for (&one, &other) in cuts[old..]
            .iter()
            .flat_map(|a| cuts.iter().map(move |b| (a, b)))
        {
            self.join(one, other)?;
            self.join(other, one)?;
            self.apply([other, other, one])?;
            for &third in cuts.iter().filter(|_| self.changes.len() <= 3) {
                self.apply([third, other, one])?;
                self.apply([one, other, third])?;
            }
        }
        Ok(())
    }
}

/// `CRDT_CHANGES_MORE=1` adds one change to every history, which takes about thirty times as long.
fn every_history<S: Subject>(changes: usize, kinds: u8) -> usize {
    let more = std::env::var("CRDT_CHANGES_MORE").map_or(0, |it| it.parse().unwrap());
    let count = History::<S>::new().explore(changes + more, kinds).unwrap();
    println!("{}: {count} histories", std::any::type_name::<S>());
    count
}

#[long]
#[test]
fn joins_match_the_model_in_every_short_history() {
    let counts = [
        every_history::<GrowCounter<3>>(4, 2),
        every_history::<Counter<3>>(4, 2),
        every_history::<Escrow<3>>(5, 3),
        every_history::<LastWriter<u8, u8>>(4, 3),
        every_history::<ManyValues<u8, 3>>(4, 3),
        every_history::<EnableWins<3>>(4, 2),
        every_history::<DisableWins<3>>(4, 2),
        every_history::<AddWins<u8, 3, 2>>(4, 4),
        every_history::<RemoveWins<u8, 2, 2>>(5, 3),
        every_history::<Map<u8, u8, 3, 3>>(3, 12),
    ];
    assert!(counts.iter().all(|count| *count > 1_000), "{counts:?}");
}

/// Replicas change their states, and join or take deltas of any state that there has been.
fn long_history<S: Subject>(steps: &[[u8; 4]]) -> Verdict {
    let mut history = History::<S>::new();
    let mut known = [0; 3];
    for [me, kind, one, other] in steps.iter().map(|step| step.map(usize::from)) {
        let me = me % S::REPLICAS;
        let recent = |back| history.cuts.iter().rev().cycle().nth(back % 8).unwrap().0;
        let (one, other) = (recent(one), recent(other));
        if kind < 128 {
            let cut = history.change(me, kind as u8 % S::KINDS, known[me])?;
            known[me] = cut.unwrap_or(known[me]);
        } else {
            history.apply([known[me], other, one])?;
            history.join(known[me], one)?;
            history.join(one, known[me])?;
            known[me] |= one;
        }
    }
    Ok(())
}

proptest! {
    #[test]
    fn joins_match_the_model_in_long_histories(steps in prop::collection::vec(any::<[u8; 4]>(), 0..64)) {
        let all = [
            long_history::<GrowCounter<3>>,
            long_history::<Counter<3>>,
            long_history::<Escrow<3>>,
            long_history::<LastWriter<u8, u8>>,
            long_history::<ManyValues<u8, 3>>,
            long_history::<EnableWins<3>>,
            long_history::<DisableWins<3>>,
            long_history::<AddWins<u8, 3, 2>>,
            long_history::<RemoveWins<u8, 2, 2>>,
            long_history::<Map<u8, u8, 3, 3>>,
        ];
        for run in all {
            prop_assert_eq!(run(&steps), Ok(()));
        }
    }
}

type Set = AddWins<u8, 3, 2>;

thread_local!(static FAULT: Cell<&'static str> = const { Cell::new("") });

/// A set with one of the mistakes that libraries make.
#[derive(Clone, Default, PartialEq, Debug)]
struct Flawed(Set, usize);

impl Crdt for Flawed {
    type Delta = (Set, Delta<u8, 3, 2>);

    fn join(&mut self, other: &Self) -> bool {
        let before = self.clone();
        self.0.join(&other.0);
        match FAULT.get() {
            "shared-capacity" if self.0.iter().count() > 2 => self.0 = before.0.clone(),
            "counts-joins" => self.1 += 1,
            "silent" => return false,
            _ => {}
        }
        *self != before
    }
    fn since(&self, before: &Self) -> Self::Delta {
        (self.0.clone(), self.0.since(&before.0))
    }
    fn apply(&mut self, (whole, delta): &Self::Delta) -> Result<bool, Gap> {
        if FAULT.get() == "deltas-only-add" && whole.iter().all(|it| self.0.contains(it)) {
            return Ok(false);
        }
        self.0.apply(delta)
    }
}

impl Subject for Flawed {
    const KINDS: u8 = Set::KINDS;

    fn change(&mut self, me: Member, kind: u8, _: &[&Self]) -> bool {
        let is_accepted = self.0.change(me, kind, &[]);
        self.1 += usize::from(!is_accepted && FAULT.get() == "counts-refusals");
        is_accepted
    }
    fn shown(&self) -> Vec<i64> {
        self.0.shown()
    }
    fn expected(known: &[Change]) -> Vec<i64> {
        Set::expected(known)
    }
}

#[test]
fn each_join_property_detects_its_fault() {
    for (fault, law) in [
        ("shared-capacity", "as-specified"),
        ("counts-joins", "one-state"),
        ("silent", "tells-news"),
        ("deltas-only-add", "delta"),
        ("counts-refusals", "no-change-on-error"),
    ] {
        FAULT.set(fault);
        let found = History::<Flawed>::new()
            .explore(3, Flawed::KINDS)
            .unwrap_err();
        assert!(found.starts_with(law), "{fault}: {found}");
    }
}
