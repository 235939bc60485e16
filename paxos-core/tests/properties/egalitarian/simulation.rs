//! Deterministic simulation and bounded model checking with `proof-kit`.

use std::collections::BTreeMap;

use proof_kit::clients::{Answer, Clients, Habits, UNDECIDED};
use proof_kit::search::small::{Bounds, Timers};
use proof_kit::storm::{self, Options};
use proof_kit::{
    Court, Event, Fault, Group, Hazard, Judge, Law, Print, Random, Seeds, SmallWorld, Word,
    determinism, hazard, law, restarts, run,
};

use super::driver::{Driver, Plan, QUEUES, RUNS_AHEAD, Told, Wish};
use super::oracle::Oracle;
use super::scaled;

/// Under overload each member has more clients than its window has slots.
const CLIENTS_PER_MEMBER: usize = 6;

#[derive(Clone, Default)]
struct Invariants {
    oracle: Oracle,
    clients: Clients,
    /// Under overload: whether each client waits, and how often it was served.
    crowd: Vec<(bool, u64)>,
    retired: Vec<usize>,
}

impl Invariants {
    fn is_out(&self, group: &Group<'_, Driver>, me: usize) -> bool {
        let has_refused = group.member(me).is_some_and(|it| it.machine.is_none());
        self.retired.contains(&me) || has_refused || group.is_faulty(me)
    }

    fn look_at_crowd(&mut self, members: usize, event: &Event<'_, Driver>) {
        self.crowd.resize(CLIENTS_PER_MEMBER * members, (false, 0));
        match event {
            Event::Asked(_, Wish::Write(_, client)) => self.crowd[*client as usize].0 = true,
            Event::Told(_, Told::Answer(client, answer)) => {
                let (waits, served) = &mut self.crowd[*client as usize];
                *waits = false;
                *served += u64::from(matches!(answer, Answer::Done(_)));
            }
            _ => {}
        }
    }
}

#[expect(clippy::ptr_arg, reason = "`Fault::Bends` has this signature")]
fn bend_command(frame: &mut Vec<u8>) -> bool {
    if let [_, _, _, _, _, _, _, _, 0x86, .., last] = &mut frame[..] {
        *last ^= 1;
    }
    true
}

impl Judge<Driver> for Invariants {
    fn laws() -> Vec<Law> {
        let (forgets, runs_ahead) = (Fault::Forgets, Fault::Own(RUNS_AHEAD));
        let mut laws = vec![
            law("agreement", "an instance has one committed value", forgets),
            law(
                "validity",
                "a committed command was proposed there",
                runs_ahead,
            ),
            law(
                "visibility",
                "of two conflicting commands, one depends on the other",
                forgets,
            ),
            law(
                "dependencies-first",
                "what is executed includes its dependencies",
                runs_ahead,
            ),
            law(
                "one-order",
                "a part is the same after the same writes",
                Fault::Bends("bends-commands", bend_command),
            ),
            law("outcome", "an outcome says what is committed", forgets),
            law(
                "window",
                "an owner is at most a window ahead of execution",
                runs_ahead,
            ),
        ];
        laws.extend(<Clients as Judge<Driver>>::laws());
        laws
    }

    fn cases() -> &'static [&'static str] {
        &[
            "fast commits",
            "slow commits",
            "recoveries",
            "validations",
            "merged snapshots",
            "commands executed",
            "commands dropped",
            "unknown outcomes",
            "full windows",
            "reads done",
            "swaps done",
        ]
    }

    fn look(&mut self, group: &Group<'_, Driver>, event: &Event<'_, Driver>, court: &mut Court) {
        match event {
            Event::Told(_, Told::Fact(fact)) => {
                if let Err((invariant, what)) = self.oracle.check(fact, group.plan.shape.1) {
                    court.must(invariant, false, || what);
                }
            }
            Event::Told(_, Told::Case(case)) => court.meet(case, 1),
            Event::Asked(me, Wish::Retire) => self.retired.push(*me),
            _ => {}
        }
        if group.plan.is_overloaded {
            return self.look_at_crowd(group.len(), event);
        }
        self.clients.look(group, event, court);
        // Clients give up on members that cannot answer.
        if group.is_calm() && matches!(event, Event::Served(_)) {
            for me in 0..group.len() {
                if self.is_out(group, me) {
                    self.clients.look(group, &Event::Crashed(me), court);
                }
            }
        }
    }

    fn wish(&self, group: &Group<'_, Driver>, chance: &mut Random) -> Option<(usize, Wish)> {
        let (plan, anyone) = (group.plan, chance.index(group.len()));
        if plan.is_overloaded {
            // Clients with low numbers ask again sooner.
            let bound = 1 + chance.index(self.crowd.len());
            let client = chance.index(bound);
            let is_idle = self.crowd.get(client).is_some_and(|it| !it.0) && !group.is_calm();
            return is_idle.then(|| (client % group.len(), Wish::Write(0, client as u32)));
        }
        if !group.is_calm() && chance.chance(plan.meddling) {
            return Some((
                anyone,
                Wish::Recover(chance.index(group.len()), chance.below(2)),
            ));
        }
        if !group.is_calm() && self.retired.len() < plan.retirements && chance.chance(20) {
            return Some((anyone, Wish::Retire));
        }
        let (first, wish) = self.clients.wish(group, chance)?;
        let mut members = (first..first + group.len()).map(|me| me % group.len());
        Some((members.find(|me| !self.is_out(group, *me))?, wish))
    }

    fn is_well(&self, group: &Group<'_, Driver>) -> bool {
        let executed = &self.oracle.executed()[..group.len()];
        let has_caught_up = |me: usize| {
            let machine = group.member(me).and_then(|it| it.machine.as_ref());
            self.is_out(group, me) || machine.is_some_and(|it| it.executed() == executed)
        };
        let is_served = match group.plan.is_overloaded {
            true => self.crowd.iter().all(|client| !client.0),
            false => self.clients.is_well(group),
        };
        is_served && (0..group.len()).all(has_caught_up)
    }

    fn answered(&self, _: &Group<'_, Driver>) -> Vec<u64> {
        self.crowd.iter().map(|client| client.1).collect()
    }

    fn close(&mut self, group: &Group<'_, Driver>, court: &mut Court) {
        self.clients.close(group, court);
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.oracle);
    }
}

fn check(result: Result<String, String>) -> String {
    let report = result.unwrap_or_else(|found| panic!("{found}"));
    println!("{report}");
    report
}

fn holds(word: &Word) -> String {
    check(run::<Driver, Invariants>(word, &[]))
}

#[slow]
#[test]
fn invariants_hold_under_faults() {
    let (mut seed, mut events, mut cases) = (0, 0, BTreeMap::new());
    while events < scaled(1_000_000) {
        seed += 1;
        let history = storm::run::<Driver, Invariants>(seed, Options::default());
        if history.breach.is_some() {
            // This fails with the shortest trace.
            holds(&Word::Storms(Seeds {
                first: seed,
                ..Seeds::first(1)
            }));
        }
        assert_eq!(history.breach, None, "seed {seed}");
        events += history.events;
        for (case, times) in history.court.met() {
            *cases.entry(*case).or_insert(0) += times;
        }
    }
    println!("{seed} runs, {events} events: {cases:#?}");
    assert_eq!(cases[UNDECIDED], 0);
    for case in Invariants::cases().iter().chain(&storm::CASES) {
        assert!(cases.get(case) > Some(&0), "never happened: {case}");
    }
}

#[slow]
#[test]
fn invariants_hold_under_restarts_and_partitions() {
    holds(&Word::Storms(harness::fault_table::seeds(scaled(50))));
    check(restarts::check::<Driver, Invariants>(
        &harness::fault_table::seeds(scaled(100)),
    ));
}

#[slow]
#[test]
fn persist_before_promise() {
    holds(&Word::CrashPoints(harness::fault_table::seeds(scaled(2))));
}

#[slow]
#[test]
fn no_panic_from_input() {
    holds(&Word::Hostile(harness::fault_table::seeds(scaled(100))));
}

#[slow]
#[test]
fn deterministic() {
    check(determinism::check::<Driver, Invariants>(&Seeds::first(10)));
}

#[slow]
#[test]
fn each_invariant_notices_its_fault() {
    holds(&Word::Faults);
}

#[slow]
#[test]
fn members_meet_each_hazard_as_declared() {
    let verdicts = harness::fault_table::verdicts::<Driver, Invariants>(scaled(50));
    harness::fault_table::check(&hazard::rows("`paxos-core`: `Egalitarian`", &verdicts));
}

#[slow]
#[test]
fn drivers_that_queue_serve_all_clients_of_all_members_in_turn() {
    let options = Options {
        fault: Fault::Own(QUEUES),
        ..Options::default()
    };
    for seed in 1..=scaled(3) {
        let history = hazard::run::<Driver, Invariants>(Hazard::Overload, seed, options);
        assert_eq!(history.breach, None, "seed {seed}");
    }
}

/// Three members with a window of one. A frame may arrive at any time, repeatedly or never, but
/// one that would change nothing now is dropped. Timers fire only by [`Wish::Timeout`].
fn model(
    name: &'static str,
    wishes: [&[Wish]; 3],
    crashes: u8,
    driver: proof_kit::Driver,
) -> SmallWorld<Driver> {
    let plan = Plan {
        shape: (3, 1),
        cluster: 7,
        habits: Habits::draw(&mut Random::new(0, proof_kit::random::Stream::Swarm), false),
        meddling: 0,
        retirements: 0,
        is_overloaded: false,
        sends_status: name.ends_with("snapshot"),
    };
    let bounds = Bounds {
        wishes: wishes.map(<[Wish]>::to_vec).to_vec(),
        timers: Timers::Never,
        crashes,
        driver,
        is_reduced: true,
        ..Bounds::default()
    };
    (name, (3, plan), bounds)
}

fn models() -> Vec<SmallWorld<Driver>> {
    use proof_kit::Driver::{Slow, Swift};
    const X: Wish = Wish::Write(0, 1);
    const Y: Wish = Wish::Write(0, 2);
    const RECOVER_X: Wish = Wish::Recover(0, 0);
    const Z: Wish = Wish::Write(1, 3);
    const RECOVER_Y: Wish = Wish::Recover(1, 0);
    const TIME: Wish = Wish::Timeout;
    vec![
        model("quick-slow-disks", [&[X], &[], &[RECOVER_X]], 1, Slow),
        model(
            "quick-two-recoveries",
            [&[X], &[RECOVER_X], &[RECOVER_X]],
            0,
            Swift,
        ),
        model("quick-conflict", [&[X], &[Y], &[RECOVER_X]], 0, Swift),
        model("quick-timeouts", [&[X, TIME, TIME], &[Y], &[]], 0, Swift),
        model(
            "long-three-conflicts",
            [&[X], &[Y], &[Wish::Write(0, 3)]],
            0,
            Swift,
        ),
        model(
            "long-conflict-with-crash",
            [&[X], &[Y], &[RECOVER_X]],
            1,
            Swift,
        ),
        model(
            "long-both-recovered",
            [&[X], &[Y], &[RECOVER_X, RECOVER_Y]],
            0,
            Swift,
        ),
        model(
            "long-three-recoveries",
            [&[X], &[RECOVER_X], &[RECOVER_X, RECOVER_X]],
            1,
            Swift,
        ),
        model(
            "long-four-recoveries",
            [&[X], &[RECOVER_X], &[RECOVER_X; 3]],
            0,
            Swift,
        ),
        model("long-snapshot", [&[X, X], &[Z, Z], &[]], 0, Swift),
        model("long-crash-and-snapshot", [&[X, X], &[Z], &[]], 1, Swift),
    ]
}

fn search(prefix: &str) {
    let world = Some(prefix.into());
    let report = check(run::<Driver, Invariants>(
        &Word::Search { world },
        &models(),
    ));
    assert!(report.contains(": all ") && !report.contains("limit"));
}

#[slow]
#[test]
fn small_models_keep_the_invariants_in_every_state() {
    search("quick");
}

#[test]
#[ignore = "takes minutes"]
fn larger_models_keep_the_invariants_in_every_state() {
    search(&std::env::var("EPAXOS_MODEL").unwrap_or("long".into()));
}
