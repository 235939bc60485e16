//! The clients' invariants and workload.

use super::*;

/// What one client did since it started.
#[derive(Clone, Default, Hash)]
struct Record {
    calls: u64,
    retries: u64,
    /// Deadlines of calls that have not ended.
    open: Vec<Deadline>,
    tried: VecDeque<Instant>,
    /// The attempts since the last answer, excluding cancelled ones.
    unanswered: u64,
    /// When the latest of those began.
    unanswered_at: Option<Instant>,
    is_served: bool,
    answered: [u64; 2 * CALLS],
}

#[derive(Clone, Default, Hash)]
pub(super) struct Laws(Vec<Record>);

fn is_overload<P: Process>(group: &Group<'_, P>) -> bool {
    matches!(group.struck(), Some((Hazard::Overload, _)))
}

impl Record {
    fn tried(&mut self, (now, interval): (Instant, Duration), is_short: bool, court: &mut Court) {
        self.tried.push_back(now);
        if self.tried.len() > 40 {
            self.tried.pop_front();
        }
        let all = self.tried.len() as u64;
        let within = |(before, from): (u64, &Instant)| {
            let passed = now.saturating_since(*from).as_micros();
            (all - before) * interval.as_micros() <= BURST * interval.as_micros() + passed
        };
        let is_within = (0..).zip(&self.tried).all(within);
        court.must("fast", is_within, || format!("{:?}", self.tried));

        let failures = u64::from(RULES.breaker.failures) + CALLS as u64;
        if let Some(before) = self.unanswered_at
            && self.unanswered >= failures
        {
            court.meet("attempts while nobody answers", 1);
            let pause = now.saturating_since(before);
            let is_long = pause >= RULES.breaker.open_min;
            court.must("restless", is_long, || format!("{pause:?}"));
        }
        if !is_short {
            self.unanswered += 1;
            self.unanswered_at = Some(now);
        }
    }
}

impl<const STRICT: bool> Judge<Peer<STRICT>> for Laws {
    fn laws() -> Vec<Law> {
        [
            ("late", "nothing is sent after the deadline"),
            ("blames", "overload alone does not open the breaker"),
            ("fast", "no more is sent than the rate allows"),
            ("eager", "retries are a tenth of the calls, and ten more"),
            ("restless", "while nobody answers, attempts are rare"),
            (
                "crowded",
                "so many calls are under way at a time, and no more",
            ),
        ]
        .map(|(name, says)| law(name, says, Fault::Own(name)))
        .into()
    }

    fn cases() -> &'static [&'static str] {
        &["attempts while nobody answers", "cancelled"]
    }

    fn look(
        &mut self,
        group: &Group<'_, Peer<STRICT>>,
        event: &Event<'_, Peer<STRICT>>,
        court: &mut Court,
    ) {
        self.0.resize(group.len(), Record::default());
        let (me, fact) = match event {
            Event::Started(me) => {
                self.0[*me] = Record::default();
                return;
            }
            Event::Told(me, fact) => (*me, *fact),
            _ => return,
        };
        let record = &mut self.0[me];
        match fact {
            Fact::Began { now, deadline } => {
                record.calls += 1;
                record.open.retain(|open| !open.is_over(*now));
                record.open.push(*deadline);
                let open = record.open.len();
                court.must("crowded", open <= CALLS, || format!("{open} calls"));
            }
            Fact::Tried {
                now,
                deadline,
                is_retry,
                is_short,
            } => {
                let is_over = deadline.is_over(*now);
                court.must("late", !is_over, || format!("{now:?}, {deadline:?}"));
                record.retries += u64::from(*is_retry);
                let (calls, retries) = (record.calls, record.retries);
                let is_in_budget = retries <= 10 + calls / 10;
                court.must("eager", is_in_budget, || format!("{retries} of {calls}"));
                record.tried((*now, *group.plan), *is_short, court);
            }
            Fact::Open => court.must("blames", !is_overload(group), String::new),
            Fact::Answered(caller) => {
                record.answered[*caller] += 1;
                record.unanswered = 0;
                record.is_served |= group.is_calm();
            }
            Fact::Ended { deadline } => {
                let ended = record.open.iter().position(|open| open == deadline);
                ended.map(|at| record.open.swap_remove(at));
            }
            // If it was the probe, the next one may follow at once.
            Fact::Cancelled => record.unanswered_at = None,
            Fact::Dropped => {
                court.meet("cancelled", 1);
                record.unanswered = record.unanswered.saturating_sub(1);
            }
        }
    }

    fn wish(&self, group: &Group<'_, Peer<STRICT>>, chance: &mut Random) -> Option<(usize, Want)> {
        let is_sick = group.member(0).is_some_and(|server| server.is_sick);
        let client = 1 + chance.index(group.len() - 1);
        let call = Want::Call(chance.index(2 * CALLS));
        if group.is_calm() || is_overload(group) {
            return Some(match is_sick {
                true => (0, Want::GetWell),
                false => (client, call),
            });
        }
        Some(match chance.below(20) {
            0 if is_sick => (0, Want::GetWell),
            0 => (0, Want::GetSick),
            1..3 => (client, Want::Drop),
            3 => (client, Want::Cancel),
            4 => (client, Want::CallWithoutDeadline),
            _ => (client, call),
        })
    }

    fn answered(&self, _: &Group<'_, Peer<STRICT>>) -> Vec<u64> {
        self.0.iter().skip(1).flat_map(|it| it.answered).collect()
    }

    /// After the fault phase, every caller is served again.
    fn is_well(&self, _: &Group<'_, Peer<STRICT>>) -> bool {
        self.0.iter().skip(1).all(|record| record.is_served)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}
