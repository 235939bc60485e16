//! The invariants of the replicated store, and its clients.

use super::*;

/// A change of a set: its request, its member, and its version vector, which includes the change
/// itself.
type Change = (Wish, usize, [u64; 3]);

#[derive(Clone, Default)]
pub(super) struct Checker {
    changes: Vec<Change>,
    latest: BTreeMap<usize, Data>,
    stock: i64,
    supplied: u64,
    sessions: [u64; 3],
}

impl Checker {
    /// The elements with an addition that is known, and that no known removal has seen.
    fn expected(&self, key: u8, seen: &[u64; 3]) -> BTreeSet<u8> {
        let includes = |seen: &[u64; 3], (_, me, own): &Change| own[*me] <= seen[*me];
        let known = || self.changes.iter().filter(|it| includes(seen, it));
        let is_removed = |element, addition| {
            known().any(|it| it.0 == Wish::Remove(key, element) && includes(&it.2, addition))
        };
        let added = known().filter_map(|it| match it.0 {
            Wish::Insert(own, element) if own == key && !is_removed(element, it) => Some(element),
            _ => None,
        });
        added.collect()
    }

    fn on_data(&mut self, me: usize, data: &Data, court: &mut Court) {
        let value = data.stock.value();
        court.must("real-stock", value <= self.supplied, || {
            format!("{me} shows {value}")
        });
        let old = self.latest.insert(me, data.clone()).unwrap_or_default();
        for (key, (set, old)) in (0..).zip(data.sets.iter().zip(&old.sets)) {
            let what = || format!("{me} has {set:?} after {old:?}");
            court.must("only-grows", set.context() >= old.context(), what);
            let shown: BTreeSet<_> = set.iter().copied().collect();
            let is_right = set == old || shown == self.expected(key, set.context().counters());
            court.must("add-wins", is_right, what);
        }
    }
}

impl Judge<Peer> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "only-grows",
                "A replica never loses a change",
                Fault::Own(OVERWRITES),
            ),
            law(
                "add-wins",
                "A set has what was added and not removed since",
                Fault::Forgets,
            ),
            law(
                "in-stock",
                "No more is spent than was supplied",
                Fault::Own(SPENDS_FOREIGN_RIGHTS),
            ),
            law(
                "real-stock",
                "No replica shows more than was ever supplied",
                Fault::Own(INVENTS_STOCK),
            ),
            law(
                "exact",
                "A session reports each difference once, and no other key",
                Fault::Own(SAME_SEED),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "full quotas",
            "gaps",
            "deltas",
            "resumed sessions",
            "whole sessions",
        ]
    }

    fn look(&mut self, _: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        let Event::Told(me, fact) = *event else {
            return;
        };
        match fact {
            Fact::Did(wish @ (Wish::Insert(key, _) | Wish::Remove(key, _)), before) => {
                let mut seen = *before.sets[usize::from(*key)].context().counters();
                seen[me] += 1;
                self.changes.push((*wish, me, seen));
            }
            Fact::Did(wish, _) => {
                self.supplied += u64::from(*wish == Wish::Supply);
                self.stock += i64::from(*wish == Wish::Supply) - i64::from(*wish == Wish::Spend);
                court.must("in-stock", self.stock >= 0, || {
                    format!("{me} spends too much")
                });
            }
            Fact::Has(data) => self.on_data(me, data, court),
            Fact::Compared(peer, found) => {
                let [own, theirs] = [me, *peer].map(|it| fixed(it).collect::<BTreeSet<_>>());
                let keys: BTreeSet<_> = (&own ^ &theirs).iter().map(|it| it.0[0]).collect();
                let what = || format!("{me} and {peer} differ in {keys:?}, not {found:?}");
                court.must("exact", keys.iter().eq(found), what);
                court.meet("whole sessions", 1);
                self.sessions[me] += 1;
            }
            Fact::Met(case) => court.meet(case, 1),
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Wish)> {
        let (key, element) = (chance.below(SETS.into()) as u8, chance.below(5) as u8);
        let (insert, remove) = (Wish::Insert(key, element), Wish::Remove(key, element));
        let give = Wish::Give(chance.index(3));
        let wishes = [
            insert,
            insert,
            remove,
            remove,
            Wish::Supply,
            Wish::Spend,
            Wish::Spend,
            give,
        ];
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _)));
        let is_over = group.is_calm() || is_overload && self.changes.len() >= OVERLOAD_CHANGES_MAX;
        (!is_over).then(|| (chance.index(3), chance.pick(&wishes)))
    }

    /// A change is answered at once, so what can starve is a replica's sessions.
    fn answered(&self, _: &Group<'_, Peer>) -> Vec<u64> {
        self.sessions.to_vec()
    }

    /// All replicas are equal, and include every change unless a disk has lost some.
    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        let Some(Peer { data, .. }) = group.member(0) else {
            return false;
        };
        let changes = data.sets.iter().flat_map(|set| *set.context().counters());
        (1..3).all(|me| group.member(me).is_some_and(|it| it.data == *data))
            && (matches!(
                group.struck(),
                Some((Hazard::WipedDisk | Hazard::RolledBackDisk, _))
            ) || changes.sum::<u64>() == self.changes.len() as u64
                && data.stock.value() as i64 == self.stock)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&write(&self.changes));
    }
}
