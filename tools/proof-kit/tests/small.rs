//! Model checking of a `Process`. Its counterexamples must replay in a simulation.

use proof_kit::search::explore::{Caught, End, Limits, Report, explore};
use proof_kit::search::small::{Bounds, Small, Timers};
use proof_kit::*;

use crate::flawed::{DOES_NOT_WAIT, Flawed, SOUND};
use crate::lock::{Laws, Lock};

/// Writes two related records to separate files, which is a bug if anything fails between them.
#[derive(Clone)]
struct Pair {
    left: [bool; 2],
    told: Option<(u8, u8)>,
}

impl Process for Pair {
    type Plan = ();
    type Wish = ();
    type Fact = (u8, u8);
    const CHORES: u8 = 2;

    fn plan(_: &mut Random) -> (usize, ()) {
        (1, ())
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let last = |file| seat.disk.last(file).unwrap_or(0);
        Pair {
            left: [false; 2],
            told: Some((last(0), last(1))),
        }
    }

    fn handle(&mut self, _: Instant, input: Input<'_, ()>, _: &mut Out<(u8, u8)>) {
        if let Input::Wish(()) = input {
            self.left = [true; 2];
        }
    }

    fn serve(&mut self, now: Instant, out: &mut Out<(u8, u8)>) -> bool {
        (0..2).any(|file| self.do_chore(file, now, out))
    }

    fn do_chore(&mut self, file: u8, _: Instant, out: &mut Out<(u8, u8)>) -> bool {
        if let Some(told) = self.told.take() {
            out.tell(told);
            return true;
        }
        let is_left = std::mem::take(&mut self.left[usize::from(file)]);
        if is_left {
            out.store(file, &1_u8);
        }
        is_left
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.left, self.told));
    }

    fn words(_: &[u8]) -> String {
        String::new()
    }
}

/// Detects either record being stored without the other.
#[derive(Clone, Default)]
struct Together;

impl Judge<Pair> for Together {
    fn laws() -> Vec<Law> {
        ["first-alone", "second-alone"]
            .map(|name| law(name, "there are both or none", Fault::None))
            .into()
    }

    fn look(&mut self, _: &Group<'_, Pair>, event: &Event<'_, Pair>, court: &mut Court) {
        if let Event::Told(_, told) = event {
            court.must("first-alone", **told != (1, 0), String::new);
            court.must("second-alone", **told != (0, 1), String::new);
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}

/// Explores the model, and replays any counterexample.
fn search<P: Process<Plan = ()>, J: Judge<P>>(
    members: usize,
    bounds: &Bounds<P::Wish>,
) -> (Report, Option<&'static str>) {
    let limits = Limits {
        keeps_parents: true,
        ..Limits::default()
    };
    let mut small = Small::<P, J>::new((members, ()), bounds.clone());
    let report = explore(&mut small, &limits);
    let End::Caught(caught) = &report.end else {
        assert!(report.is_closed(), "{report:?}");
        return (report, None);
    };
    assert_eq!(
        played::<P, J>(members, bounds, caught),
        Some(caught.invariant)
    );
    let invariant = caught.invariant;
    (report, Some(invariant))
}

/// The invariant that the trace violates in a simulation, after it was printed and parsed.
fn played<P: Process<Plan = ()>, J: Judge<P>>(
    members: usize,
    bounds: &Bounds<P::Wish>,
    caught: &Caught,
) -> Option<&'static str> {
    let story = bounds.story(caught).expect("lines of a trace").to_string();
    let story: Story<P::Wish> = story.parse().expect("a printed trace parses");
    let breach = story.play::<P, J>((members, ())).expect("a known fault");
    breach.map(|breach| breach.law)
}

#[slow]
#[test]
fn symmetry_reduction_keeps_the_verdict() {
    fn assert_same<const FLAW: u8>(fault: Fault, law: Option<&str>) {
        let [apart, alike] = [0b000, 0b110].map(|alike| {
            let bounds = Bounds {
                crashes: 1,
                alike: Members(alike),
                fault,
                ..Bounds::in_time(4, 50_000)
            };
            let (report, found) = search::<Flawed<FLAW>, Laws>(3, &bounds);
            assert_eq!(found, law, "{FLAW} {fault:?}");
            report
        });
        assert_eq!(alike.depth, apart.depth);
        assert!(alike.states * 10 < apart.states * 6, "{alike:?} {apart:?}");
    }
    assert_same::<SOUND>(Fault::None, None);
    assert_same::<SOUND>(Fault::Forgets, Some("tokens-grow"));
    assert_same::<DOES_NOT_WAIT>(Fault::None, Some("one-holder"));
}

#[test]
fn the_lock_is_safe_only_within_the_declared_drift() {
    let with = |drift| search::<Lock, Laws>(3, &Bounds::in_time(4, drift)).1;
    assert_eq!(with(50_000), None);
    assert_eq!(with(300_000), Some("one-holder"));
}

#[test]
fn the_model_includes_partial_crashes_and_failed_writes() {
    let with = |driver, crashes, failures| {
        let bounds = Bounds {
            wishes: vec![vec![()]],
            timers: Timers::Never,
            crashes,
            failures,
            driver,
            ..Default::default()
        };
        search::<Pair, Together>(1, &bounds).1
    };
    assert_eq!(with(Driver::Slow, 0, 1), None);
    assert_eq!(with(Driver::Slow, 1, 0), Some("first-alone"));
    // The only crash comes when both writes have ended.
    assert_eq!(with(Driver::Swift, 1, 0), None);
    assert_eq!(with(Driver::Lazy, 1, 0), Some("first-alone"));
}

#[test]
fn a_lazy_driver_runs_tasks_in_any_order() {
    let bounds = Bounds {
        wishes: vec![vec![()]],
        crashes: 1,
        driver: Driver::Lazy,
        only: Some("second-alone"),
        ..Default::default()
    };
    let found = search::<Pair, Together>(1, &bounds).1;
    assert_eq!(found, Some("second-alone"));
}
