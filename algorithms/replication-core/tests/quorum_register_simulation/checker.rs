//! The invariants of both registers, and their clients.

use super::*;

/// The history must stay short enough for the linearizability check.
const OPERATIONS_MAX: usize = 30;
const OVERLOAD_OPERATIONS_MAX: usize = 1_500;

/// The clients' history. Time counts completed operations, which is all that their order needs.
#[derive(Clone, Default)]
pub(crate) struct Checker {
    history: Vec<Operation>,
    open: [Option<(Writer, usize)>; 5],
    answered: [u64; 5],
    ends: u64,
    /// The highest value whose write has ended.
    written: u64,
    has_read_in_recovery: bool,
}

fn stored<const S: bool>(group: &Group<'_, Peer<S>>, me: usize) -> Option<Hint<u64>> {
    group.disk(me)?.last(0)
}

impl Checker {
    fn on_ended<const S: bool>(
        &mut self,
        group: &Group<'_, Peer<S>>,
        place: usize,
        outcome: Outcome<u64>,
        court: &mut Court,
    ) {
        let is_strict = group.plan.owners == group.len();
        match (outcome, self.history[place].action) {
            (Outcome::Read(value), _) => {
                let is_written = |value| {
                    self.history
                        .iter()
                        .any(|it| it.action == Action::Write(value))
                };
                court.must("only-written", value.is_none_or(is_written), || {
                    format!("{value:?} was read")
                });
                let is_stale = !is_strict && value.unwrap_or(0) < self.written;
                court.meet("sloppy reads that miss a write", u64::from(is_stale));
                self.history[place].action = Action::Read(value.unwrap_or(0));
                self.has_read_in_recovery = group.is_calm();
            }
            (Outcome::Written, Action::Write(value)) if !is_strict => {
                let has_it =
                    |me: &usize| stored(group, *me).is_some_and(|it| it.version.value >= value);
                let copies = (0..group.len()).filter(has_it).count();
                court.must("copies", copies >= group.plan.sizes.write, || {
                    format!("{copies} have {value}")
                });
                let is_hinted =
                    (0..group.plan.owners).filter(has_it).count() < group.plan.sizes.write;
                court.meet("writes that needed a stand-in", u64::from(is_hinted));
                self.written = self.written.max(value);
            }
            (Outcome::Written, _) => {}
            (Outcome::TimedOut | Outcome::Exhausted, _) => {
                return court.meet("operations that timed out", 1);
            }
        }
        self.ends += 1;
        self.history[place].end = Some(2 * self.ends);
        // The model checker never calls `close`.
        if self.history.len() <= 4 {
            self.close(group, court);
        }
    }
}

impl<const S: bool> Judge<Peer<S>> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "linearizable",
                "One order of all operations explains what strict clients saw",
                Fault::Own(NO_WRITE_BACK),
            ),
            law(
                "only-written",
                "A read returns a value that was written",
                Fault::Own(MISREADS),
            ),
            law(
                "copies",
                "A sloppy write that has ended is stored on enough members",
                Fault::ReportsEarly,
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "operations that timed out",
            "writes that needed a stand-in",
            "sloppy reads that miss a write",
        ]
    }

    fn look(&mut self, group: &Group<'_, Peer<S>>, event: &Event<'_, Peer<S>>, court: &mut Court) {
        match *event {
            Event::Told(me, Fact::Began(writer, wish)) => {
                self.open[me] = Some((*writer, self.history.len()));
                self.history.push(Operation {
                    key: 0,
                    action: wish.map_or(Action::Read(0), Action::Write),
                    call: 2 * self.ends + 1,
                    end: None,
                });
            }
            Event::Told(me, Fact::Ended(writer, outcome)) => {
                // With a duplicate id, the other process may have begun an operation since.
                let is_duplicate = group.struck() == Some((Hazard::DuplicateId, me));
                let open = self.open[me].take_if(|it| !is_duplicate || it.0 == *writer);
                let Some((_, place)) = open else {
                    return assert!(is_duplicate, "one outcome for each operation");
                };
                self.answered[me] += u64::from(*outcome != Outcome::TimedOut);
                self.on_ended(group, place, *outcome, court);
            }
            _ => {}
        }
    }

    fn wish(
        &self,
        group: &Group<'_, Peer<S>>,
        chance: &mut Random,
    ) -> Option<(usize, Option<u64>)> {
        let (me, count) = (chance.index(group.len()), self.history.len());
        let write = chance.chance(350).then_some(count as u64 + 1);
        let count_max = match group.struck() {
            Some((Hazard::Overload, _)) => OVERLOAD_OPERATIONS_MAX,
            _ => OPERATIONS_MAX,
        };
        match group.is_calm() {
            true => Some((me, None)),
            false => (count < count_max).then_some((me, write)),
        }
    }

    fn answered(&self, group: &Group<'_, Peer<S>>) -> Vec<u64> {
        self.answered[..group.len()].to_vec()
    }

    /// Reads end again. Of a sloppy register, all hints are handed off, and reads have brought the
    /// latest write to every owner.
    fn is_well(&self, group: &Group<'_, Peer<S>>) -> bool {
        let is_settled = |me| match group.member(me).map(|it| &it.storage) {
            _ if group.is_faulty(me) => true,
            // Its disk may still name an owner, after a write that was reported as failed. That
            // only repeats a hand-off.
            Some(Storage::StandIn(stand_in)) => stand_in
                .owners()
                .iter()
                .all(|it| group.is_faulty(it.index())),
            _ => stored(group, me).map_or(0, |it| it.version.value) >= self.written,
        };
        self.has_read_in_recovery && (0..group.len()).all(is_settled)
    }

    fn close(&mut self, group: &Group<'_, Peer<S>>, court: &mut Court) {
        if group.plan.owners == group.len() {
            let mut history = self.history.clone();
            history.retain(|it| it.end.is_some() || matches!(it.action, Action::Write(_)));
            let verdict = linear::search::check(&history, linear::search::STEPS_MAX);
            court.must("linearizable", verdict == Verdict::Linearizable, || {
                format!("{verdict:?}: {history:?}")
            });
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        let mut history: Vec<_> = self
            .history
            .iter()
            .map(|it| (it.action, it.call, it.end))
            .collect();
        let open = self.open.map(|it| it.map(|(_, place)| history[place]));
        history.sort();
        print.value(&(history, open));
    }
}
