//! Simulation of clients with `proof-kit`, against a server that fails, crashes and is cut off.

mod invariants;

use std::assert_matches;
use std::collections::VecDeque;

use proof_kit::law::{ENDS, laws};
use proof_kit::storm::{self, Options};
use proof_kit::*;
use resilience_core::client::{Attempt, Call, Client, NoAnswer, Rules};
use resilience_core::{Deadline, Rate};
use serde::{Deserialize, Serialize};

use self::invariants::Laws;
use crate::client::RULES as PATIENT;
use crate::ms;

const CALLS: usize = 2;
const INTERVAL: Duration = ms(15);
const BURST: u64 = 3;
const RULES: Rules = Rules {
    rate: Rate::every(INTERVAL, BURST as u32),
    ..PATIENT
};
/// Injected fault: a probe's lease never ends. Only the final recovery check detects it.
const WEDGED: &str = "wedged";

#[derive(Serialize, Deserialize, Debug)]
enum Say {
    /// The number of a call, and that of the attempt.
    Ask(u64, u8),
    Answer(u64),
    Fail(u64, u8),
}

#[derive(Serialize, Deserialize, Clone, Debug)]
enum Want {
    /// A call of this caller.
    Call(usize),
    CallWithoutDeadline,
    /// The call is dropped without a report.
    Drop,
    Cancel,
    GetSick,
    GetWell,
}

/// The time that a clock has shown to pass, for the checkers. Steps back do not count, nor do steps
/// that are longer than a limit.
#[derive(Clone)]
pub(crate) struct Elapsed {
    reading: Instant,
    sum: Instant,
    step_max: Duration,
}

impl Elapsed {
    pub(crate) fn new(reading: Instant, step_max: Duration) -> Self {
        Self {
            reading,
            sum: reading,
            step_max,
        }
    }

    pub(crate) fn pass(&mut self, reading: Instant) -> Instant {
        let step = reading.saturating_since(std::mem::replace(&mut self.reading, reading));
        if step <= self.step_max {
            self.sum = self.sum.saturating_add(step);
        }
        self.sum
    }
}

/// All times are [`Elapsed`].
#[derive(Clone, PartialEq, Debug)]
enum Fact {
    Began {
        now: Instant,
        deadline: Deadline,
    },
    Tried {
        now: Instant,
        deadline: Deadline,
        is_retry: bool,
        /// Its deadline leaves it less than the time of an attempt, so it may not count as a
        /// failure.
        is_short: bool,
    },
    Answered(usize),
    /// The breaker has refused a call.
    Open,
    Ended {
        deadline: Deadline,
    },
    Dropped,
    Cancelled,
}

/// A server, which is member 0, or a client of it. The checker of a `STRICT` one does not count a
/// jump of the clock as time that has passed.
#[derive(Clone)]
struct Peer<const STRICT: bool = false> {
    elapsed: Elapsed,
    fault: &'static str,
    is_sick: bool,
    client: Client<CALLS>,
    calls: VecDeque<Errand>,
    next: u64,
}

#[derive(Clone, Hash)]
struct Errand {
    number: u64,
    caller: usize,
    deadline: Deadline,
    call: Call,
    latest: Option<Attempt>,
}

impl<const STRICT: bool> Peer<STRICT> {
    fn call(&mut self, reading: Instant, (caller, time): (usize, Duration), out: &mut Out<Fact>) {
        let now = self.elapsed.pass(reading);
        let deadline = Deadline::after(now, time);
        match self.client.call(reading, Deadline::after(reading, time)) {
            Ok(call) => {
                self.next += 1;
                self.calls.push_back(Errand {
                    number: self.next,
                    caller,
                    deadline,
                    call,
                    latest: None,
                });
                out.tell(Fact::Began { now, deadline });
            }
            Err(_) if self.fault == "crowded" => out.tell(Fact::Began { now, deadline }),
            Err(why) => assert_matches!(why, NoAnswer::Full(_), "{why}"),
        }
    }

    /// Does all that there is to do.
    fn work(&mut self, reading: Instant, out: &mut Out<Fact>) {
        let now = self.elapsed.pass(reading);
        let (client, fault) = (&mut self.client, self.fault);
        self.calls.retain_mut(|errand| {
            let deadline = errand.deadline;
            let tried = |is_retry| Fact::Tried {
                now,
                deadline,
                is_retry,
                is_short: !deadline.is_over(now)
                    && deadline < Deadline::after(now, RULES.attempt_time),
            };
            loop {
                match client.poll_attempt(reading, &mut errand.call) {
                    Ok(None) => return true,
                    Ok(Some(attempt)) => {
                        errand.latest = Some(attempt);
                        out.say(0, &Say::Ask(errand.number, attempt.number));
                        let times = if fault == "fast" { 2 } else { 1 };
                        (0..times).for_each(|_| out.tell(tried(attempt.number > 0)));
                    }
                    Err(why) => {
                        let goes_on = match why {
                            NoAnswer::Late => fault == "late",
                            NoAnswer::Failed => fault == "eager",
                            NoAnswer::Open(_) => ["eager", "restless"].contains(&fault),
                            NoAnswer::Full(_) => false,
                        };
                        if matches!(why, NoAnswer::Open(_)) {
                            out.tell(Fact::Open);
                        }
                        if goes_on {
                            out.tell(tried(fault == "eager"));
                        }
                        out.tell(Fact::Ended { deadline });
                        return false;
                    }
                }
            }
        });
    }

    fn find(&mut self, number: u64) -> Option<usize> {
        self.calls.iter().position(|errand| errand.number == number)
    }
}

impl<const STRICT: bool> Process for Peer<STRICT> {
    type Plan = Duration; // the interval of the rate
    type Wish = Want;
    type Fact = Fact;
    const FAULTS: &'static [&'static str] = &[WEDGED];

    fn plan(chance: &mut Random) -> (usize, Duration) {
        (2 + chance.index(3), INTERVAL)
    }

    /// Under overload, calls wait for the rate limit until their deadlines are near.
    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Duration) {
        match hazard {
            Hazard::Overload | Hazard::SlowMember => (2, ms(chance.between(40, 55))),
            _ => Self::plan(chance),
        }
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::ClockJump if STRICT => Response::CallersDuty(
                "Allow for one more burst and one early probe after each jump, which looks like a pause.",
            ),
            Hazard::Slowdown => {
                Response::CallersDuty("Give attempts and calls more time than a round trip takes.")
            }
            _ => Response::Survives,
        })
    }

    /// A client has no id and reads no packets, and the server is only a model.
    fn is_exposed(_: &Duration, hazard: Hazard, node: usize) -> bool {
        node > 0 && !matches!(hazard, Hazard::DuplicateId | Hazard::ForeignCluster)
    }

    fn start(seat: Seat<'_, Duration>) -> Self {
        let mut rules = RULES;
        rules.rate = Rate::every(*seat.plan, BURST as u32);
        if seat.fault == "blames" {
            rules.attempt_time = ms(1);
        }
        if seat.fault == WEDGED {
            rules.breaker.probe_time = Duration::MAX;
        }
        let step_max = if STRICT { ms(3_600_000) } else { Duration::MAX };
        Peer {
            elapsed: Elapsed::new(seat.now, step_max),
            fault: seat.fault,
            is_sick: false,
            client: Client::new(rules, seat.seed),
            calls: VecDeque::new(),
            next: seat.seed,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Want>, out: &mut Out<Fact>) {
        match input {
            Input::Packet(from, packet) => match read(packet) {
                Some(Say::Ask(number, attempt)) if self.is_sick => {
                    out.say(from, &Say::Fail(number, attempt));
                }
                Some(Say::Ask(number, _)) => out.say(from, &Say::Answer(number)),
                Some(Say::Answer(number)) => {
                    if let Some(errand) = self.find(number).and_then(|at| self.calls.remove(at)) {
                        self.client.handle_success(now, errand.call);
                        out.tell(Fact::Answered(errand.caller));
                        out.tell(Fact::Ended {
                            deadline: errand.deadline,
                        });
                    }
                }
                Some(Say::Fail(number, attempt)) => {
                    if let Some(at) = self.find(number)
                        && let Some(errand) = self.calls.get_mut(at)
                        && let Some(latest) = errand.latest
                    {
                        let attempt = Attempt {
                            number: attempt,
                            ..latest
                        };
                        let least = Duration::ZERO;
                        self.client
                            .handle_failure(now, &mut errand.call, attempt, least);
                    }
                }
                None => {}
            },
            Input::Wish(Want::Call(caller)) => self.call(now, (*caller, ms(100)), out),
            Input::Wish(Want::CallWithoutDeadline) => self.call(now, (0, Duration::MAX), out),
            Input::Wish(want @ (Want::Drop | Want::Cancel)) => {
                if let Some(Errand { call, deadline, .. }) = self.calls.pop_front() {
                    if matches!(want, Want::Cancel) {
                        self.client.cancel(now, call);
                        out.tell(Fact::Cancelled);
                    }
                    out.tell(Fact::Dropped);
                    out.tell(Fact::Ended { deadline });
                }
            }
            Input::Wish(Want::GetSick) => self.is_sick = true,
            Input::Wish(Want::GetWell) => self.is_sick = false,
            Input::Time | Input::Written(..) => {}
        }
        self.work(now, out);
        let next = self.poll_timeout();
        assert!(next.is_none_or(|next| next > now), "it spins");
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let timeouts = self.calls.iter();
        timeouts
            .filter_map(|errand| errand.call.poll_timeout())
            .min()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.is_sick, &self.client, &self.calls));
        // All their times are absolute, so the fingerprint includes the current time.
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}

#[slow]
#[test]
fn invariants_hold_in_simulation() {
    let seeds = harness::fault_table::seeds(900);
    let report = run::<Peer, Laws>(&Word::Storms(seeds), &[]).unwrap();
    for case in <Laws as Judge<Peer>>::cases() {
        let is_met = |line: &&str| line.ends_with(case) && !line.trim().starts_with("0 ");
        assert!(report.lines().find(is_met).is_some(), "{report}");
    }
}

/// Model-checks three calls to a failing server, under every order of delivered, duplicated and
/// lost packets.
fn search(moments: u8, fault: Fault) -> Result<String, String> {
    let bounds = search::small::Bounds {
        wishes: vec![vec![Want::GetSick], vec![Want::Call(0); 3]],
        fault,
        ..search::small::Bounds::in_time(moments, 0)
    };
    run::<Peer, Laws>(
        &Word::Search { world: None },
        &[("three-calls", (2, INTERVAL), bounds)],
    )
}

#[slow]
#[test]
fn invariants_hold_in_model_checking() {
    let report = search(4, Fault::None).unwrap();
    assert!(report.contains("all 173091 states"), "{report}");
    // Model checking has no overload.
    let laws = <Laws as Judge<Peer>>::laws().into_iter();
    for law in laws.filter(|law| law.name != "blames") {
        let found = search(5, law.seeded).expect_err(law.name);
        assert!(found.contains(law.name), "{found}");
    }
}

#[test]
fn each_invariant_detects_its_fault_alone() {
    for law in laws::<Peer, Laws>() {
        let is_seeded = law.seeded != Fault::None && law.name != "blames";
        assert!(
            !is_seeded || noticed::<Peer, Laws>(&law, 300).is_some(),
            "{law:?}"
        );
    }
}

#[test]
fn a_probe_that_is_never_given_up_is_noticed() {
    let options = Options {
        fault: Fault::Own(WEDGED),
        ..Options::default()
    };
    let mut breaches = (1..=300).filter_map(|seed| storm::run::<Peer, Laws>(seed, options).breach);
    assert_eq!(breaches.next().map(|breach| breach.law), Some(ENDS.name));
}

/// Runs the schedule of restarts and every hazard, and compares the rows with the manual.
pub(crate) fn check_hazards<P: Process, J: Judge<P>>(name: &str, seeds: u64) {
    harness::fault_table::verify::<P, J>(&format!("`resilience-core`: {name}"), seeds);
}

#[slow]
#[test]
fn client_responds_to_hazards_as_declared() {
    check_hazards::<Peer, Laws>("`Client`", 100);
    check_hazards::<Peer<true>, Laws>("`Client`, limits in real time", 10);
}

#[test]
fn a_breaker_that_blames_a_healthy_service_is_noticed() {
    let options = Options {
        fault: Fault::Own("blames"),
        only: Some("blames"),
        ..Options::default()
    };
    let breach = hazard::run::<Peer, Laws>(Hazard::Overload, 1, options).breach;
    assert_eq!(breach.map(|breach| breach.law), Some("blames"));
}
