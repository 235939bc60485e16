//! Clients of a server that gets sick, crashes and is cut off, in storms of the proof kit.

use std::collections::VecDeque;

use proof_kit::law::{ENDS, laws};
use proof_kit::storm::{self, Options};
use proof_kit::*;
use resilience_core::client::{Attempt, Call, Client, NoAnswer, Rules};
use resilience_core::{Deadline, Rate};
use serde::{Deserialize, Serialize};

use crate::client::RULES as PATIENT;
use crate::ms;

const CALLS: usize = 2;
const INTERVAL: Duration = ms(15);
const BURST: u64 = 3;
const RULES: Rules = Rules {
    rate: Rate::every(INTERVAL, BURST as u32),
    ..PATIENT
};
/// The lease of a probe never ends: the only flaw that no law names, but that all is well at last.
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
    Call,
    /// The user has left: nobody will report.
    Cancel,
    GetSick,
    GetWell,
}

/// All times are those of the own clock.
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
        /// Its deadline leaves it less than the time of an attempt, so it may not count as a failure.
        is_short: bool,
    },
    Answered,
    Ended {
        deadline: Deadline,
    },
    Cancelled,
}

/// A server, which is member 0, or a client of it.
#[derive(Clone)]
struct Peer {
    fault: &'static str,
    is_sick: bool,
    client: Client<CALLS>,
    calls: VecDeque<Errand>,
    next: u64,
}

#[derive(Clone, Hash)]
struct Errand {
    number: u64,
    deadline: Deadline,
    call: Call,
    latest: Option<Attempt>,
}

impl Peer {
    fn call(&mut self, now: Instant, out: &mut Out<Fact>) {
        let deadline = Deadline::after(now, ms(100));
        match self.client.call(now, deadline) {
            Ok(call) => {
                self.next += 1;
                self.calls.push_back(Errand {
                    number: self.next,
                    deadline,
                    call,
                    latest: None,
                });
                out.tell(Fact::Began { now, deadline });
            }
            Err(_) if self.fault == "crowded" => out.tell(Fact::Began { now, deadline }),
            Err(_) => {}
        }
    }

    /// Does all that there is to do.
    fn work(&mut self, now: Instant, out: &mut Out<Fact>) {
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
                match client.poll_attempt(now, &mut errand.call) {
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

impl Process for Peer {
    type Plan = ();
    type Wish = Want;
    type Fact = Fact;
    const FAULTS: &'static [&'static str] = &[WEDGED];

    fn plan(chance: &mut Random) -> (usize, ()) {
        (2 + chance.index(3), ())
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let mut rules = RULES;
        if seat.fault == WEDGED {
            rules.breaker.probe_time = Duration::MAX;
        }
        Peer {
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
                        out.tell(Fact::Answered);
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
            Input::Wish(Want::Call) => self.call(now, out),
            Input::Wish(Want::Cancel) => {
                if self.calls.pop_front().is_some() {
                    out.tell(Fact::Cancelled);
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
        // All their times are absolute, so it matters what time it is.
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}

/// What one client did since it started.
#[derive(Clone, Default, Hash)]
struct Record {
    calls: u64,
    retries: u64,
    /// Deadlines of calls that have not ended.
    open: Vec<Deadline>,
    tried: VecDeque<Instant>,
    /// Attempts since the last answer, but for those that were cancelled.
    unanswered: u64,
    /// When the latest of those began.
    unanswered_at: Option<Instant>,
    is_served: bool,
}

#[derive(Clone, Default, Hash)]
struct Laws(Vec<Record>);

impl Record {
    fn tried(&mut self, now: Instant, is_short: bool, court: &mut Court) {
        self.tried.push_back(now);
        if self.tried.len() > 40 {
            self.tried.pop_front();
        }
        let all = self.tried.len() as u64;
        let within = |(before, from): (u64, &Instant)| {
            let passed = now.saturating_since(*from).as_micros();
            (all - before) * INTERVAL.as_micros() <= BURST * INTERVAL.as_micros() + passed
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

impl Judge<Peer> for Laws {
    fn laws() -> Vec<Law> {
        [
            ("late", "nothing is sent after the deadline"),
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

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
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
                record.tried(*now, *is_short, court);
            }
            Fact::Answered => {
                record.unanswered = 0;
                record.is_served |= group.is_calm();
            }
            Fact::Ended { deadline } => {
                let ended = record.open.iter().position(|open| open == deadline);
                ended.map(|at| record.open.swap_remove(at));
            }
            Fact::Cancelled => {
                court.meet("cancelled", 1);
                record.unanswered = record.unanswered.saturating_sub(1);
            }
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Want)> {
        let is_sick = group.member(0).is_some_and(|server| server.is_sick);
        let client = 1 + chance.index(group.len() - 1);
        if group.is_calm() {
            return Some(match is_sick {
                true => (0, Want::GetWell),
                false => (client, Want::Call),
            });
        }
        Some(match chance.below(20) {
            0 if is_sick => (0, Want::GetWell),
            0 => (0, Want::GetSick),
            1..4 => (client, Want::Cancel),
            _ => (client, Want::Call),
        })
    }

    /// Whatever the storm has left behind, everybody is served again.
    fn is_well(&self, _: &Group<'_, Peer>) -> bool {
        self.0.iter().skip(1).all(|record| record.is_served)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

#[test]
fn laws_hold_in_storms() {
    let seeds = Seeds {
        seeds: Some(900),
        first: 1,
        seconds: None,
    };
    let report = run::<Peer, Laws>(&Word::Storms(seeds), &[]).unwrap();
    for case in <Laws as Judge<Peer>>::cases() {
        let is_met = |line: &&str| line.ends_with(case) && !line.trim().starts_with("0 ");
        assert!(report.lines().find(is_met).is_some(), "{report}");
    }
}

/// A server that gets sick, and a client that wants three calls: every order of packets that arrive, come twice or get lost.
fn search(moments: u8, fault: Fault) -> Result<String, String> {
    let bounds = search::small::Bounds {
        wishes: vec![
            vec![Want::GetSick],
            vec![Want::Call, Want::Call, Want::Call],
        ],
        fault,
        ..search::small::Bounds::in_time(moments, 0)
    };
    run::<Peer, Laws>(
        &Word::Search { world: None },
        &[("three-calls", (2, ()), bounds)],
    )
}

#[test]
fn laws_hold_in_every_state_of_a_small_world() {
    let report = search(4, Fault::None).unwrap();
    assert!(report.contains("all 173090 states"), "{report}");
    for law in <Laws as Judge<Peer>>::laws() {
        let found = search(5, law.seeded).expect_err(law.name);
        assert!(found.contains(law.name), "{found}");
    }
}

#[test]
fn each_law_notices_its_fault_alone() {
    for law in laws::<Peer, Laws>() {
        let is_seeded = law.seeded != Fault::None;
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
