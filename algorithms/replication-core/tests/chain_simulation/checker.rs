//! The invariants of a chain, and its clients.

use super::*;

#[derive(Clone, Default, Hash)]
pub(crate) struct Checker {
    /// The commands that any member has applied.
    order: Vec<u32>,
    /// The length of `order` when each member began its read.
    began: [usize; MEMBERS],
    writes: u32,
    has_written_in_recovery: bool,
    has_read_in_recovery: bool,
}

impl Judge<Peer> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-order",
                "All members apply the same command at each index",
                Fault::Own(SELF_MADE),
            ),
            law(
                "fresh-reads",
                "A read sees every write of its key that was applied anywhere before",
                Fault::Own(NO_LEASE),
            ),
            law(
                "enough-copies",
                "A command is committed only in a chain with the required copies",
                Fault::Own(ANY_LENGTH),
            ),
            law(
                "no-false-alarm",
                "A member with intact storage never reports a loss",
                Fault::Forgets,
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "snapshots",
            "reads that wait",
            "messages of removed members",
            "old heads that take a command",
        ]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        match *event {
            Event::Asked(me, Wish::Write(_)) if !group.plan.is_small => {
                self.writes += 1;
                let leads = |at| {
                    group
                        .member(at)
                        .map(|it| it.view.head() == Some(member(me)))
                };
                let is_old = leads(me) == Some(true) && leads(0) == Some(false);
                court.meet("old heads that take a command", u64::from(is_old));
            }
            Event::Told(me, &Fact::Applied(index, command)) => {
                if self.order.len() as u64 + 1 == index {
                    self.order.push(command);
                    self.has_written_in_recovery = group.is_calm();
                    if group.plan.copies_min > 1 {
                        let copies = group.member(me).unwrap().node.view().members().len();
                        court.must("enough-copies", copies >= group.plan.copies_min, || {
                            format!("{me} commits {index} on {copies}")
                        });
                    }
                }
                let first = self.order.get(index as usize - 1);
                let what = || format!("{me} applies {command} at {index}, another one {first:?}");
                court.must("one-order", first == Some(&command), what);
            }
            Event::Told(me, Fact::Reads) => self.began[me] = self.order.len(),
            Event::Told(me, &Fact::Read(key, len)) => {
                let before = &self.order[..std::mem::take(&mut self.began[me])];
                let missed = before.iter().skip(len).find(|it| *it % 2 == key);
                court.must("fresh-reads", missed.is_none(), || {
                    format!("{me} misses {missed:?}")
                });
                self.has_read_in_recovery = group.is_calm();
            }
            Event::Told(me, Fact::Lost(why)) => {
                let is_struck = group.struck().is_some_and(|(hazard, node)| {
                    node == me
                        && !matches!(
                            hazard,
                            Hazard::HungDisk | Hazard::ClockJump | Hazard::Overload
                        )
                });
                court.must("no-false-alarm", is_struck, || format!("{me}: {why}"));
            }
            Event::Told(_, Fact::Met(case)) => court.meet(case, 1),
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Wish)> {
        let me = 1 + chance.index(group.len() - 1);
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _)));
        if group.plan.is_serial && !group.is_calm() {
            let is_idle = self.order.len() == self.writes as usize;
            return is_idle.then_some((1, Wish::Write(self.writes + 1)));
        }
        Some(match chance.below(60) {
            // An operator may remove any member at any time.
            0 if !group.is_calm() && !is_overload => (0, Wish::Change(Step::Remove(member(me)))),
            ..30 if !self.has_written_in_recovery => (me, Wish::Write(self.writes + 1)),
            _ => (me, Wish::Read(chance.below(2) as u32)),
        })
    }

    fn answered(&self, _: &Group<'_, Peer>) -> Vec<u64> {
        let of = |client| {
            self.order
                .iter()
                .filter(|it| **it as usize % CLIENTS == client)
                .count()
        };
        (0..CLIENTS).map(|client| of(client) as u64).collect()
    }

    /// All members are back in the chain and hold all that was ever applied; writes and reads
    /// succeed again. Nothing can succeed if the disk of the only complete copy hangs.
    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        let is_whole = |(me, it, _): (usize, &Peer, _)| {
            me == 0
                || group.is_faulty(me)
                || it.view.is_confirmed(member(me)) && it.state == self.order
        };
        let has_no_copy = group.member(0).is_some_and(|it| {
            (1..group.len()).all(|me| group.is_faulty(me) || !it.view.is_confirmed(member(me)))
        });
        has_no_copy
            || self.has_written_in_recovery
                && self.has_read_in_recovery
                && group.members().all(is_whole)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}
