//! The example's lock, and four variants with planted bugs.

use proof_kit::draw::State;
use proof_kit::search::small::Bounds;
use proof_kit::*;

use crate::lock::{Laws, Lock, Say};

pub(crate) const SOUND: u8 = 0;
/// A client accepts the response to an old request.
pub(crate) const TAKES_ANY_ANSWER: u8 = 1;
/// The server grants the lock right after a restart.
pub(crate) const DOES_NOT_WAIT: u8 = 2;
/// The server allows no margin for clock drift.
pub(crate) const TRUSTS_CLOCKS: u8 = 3;
/// The server grants the lock before the token is stored.
pub(crate) const LENDS_EARLY: u8 = 4;

/// The lock with one of the bugs above.
#[derive(Clone)]
pub(crate) struct Flawed<const FLAW: u8> {
    lock: Lock,
    /// The number of the latest request.
    question: u64,
}

impl<const FLAW: u8> Process for Flawed<FLAW> {
    type Plan = ();
    type Wish = ();
    type Fact = u64;

    fn plan(chance: &mut Random) -> (usize, ()) {
        Lock::plan(chance)
    }

    fn start(mut seat: Seat<'_, ()>) -> Self {
        if FLAW == DOES_NOT_WAIT && seat.me == 0 {
            seat.now = seat.now.saturating_sub(Duration::from_millis(112));
        }
        Flawed {
            question: seat.seed,
            lock: Lock::start(seat),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<u64>) {
        let before = self.lock.poll_timeout();
        match input {
            Input::Packet(from, packet) if FLAW == TAKES_ANY_ANSWER => {
                let mut packet = packet.to_vec();
                if let Some(Say::Lend(_, token)) = read(&packet) {
                    packet = write(&Say::Lend(self.question, token));
                }
                self.lock.handle(now, Input::Packet(from, &packet), out);
            }
            Input::Packet(..) if FLAW == TRUSTS_CLOCKS && before.is_none() => {
                let later = now.saturating_add(Duration::from_millis(12));
                self.lock.handle(later, input, out);
            }
            Input::Packet(..) if FLAW == LENDS_EARLY => {
                self.lock.handle(now, input, out);
                self.lock.handle(now, Input::Written(0, true), out);
            }
            _ => self.lock.handle(now, input, out),
        }
        // Each request restarts the timer.
        let has_asked = self.lock.poll_timeout() != before;
        self.question = self.question.wrapping_add(has_asked.into());
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.lock.poll_timeout()
    }

    fn print(&self, print: &mut Print<'_>) {
        self.lock.print(print);
    }

    fn words(packet: &[u8]) -> String {
        Lock::words(packet)
    }

    fn show(&self, now: Instant) -> Option<State> {
        self.lock.show(now)
    }
}

/// The trace of the first simulation that violates an invariant.
pub(crate) fn storm<const FLAW: u8>(seeds: u64) -> Option<Story<()>> {
    let options = storm::Options {
        keeps_story: true,
        ..Default::default()
    };
    let histories = (1..=seeds).map(|seed| storm::run::<Flawed<FLAW>, Laws>(seed, options));
    histories
        .filter_map(|history| history.story)
        .find(|story| story.expect.is_some())
}

/// Model-checks three members with four timeouts and one crash. The error is the counterexample.
pub(crate) fn search<const FLAW: u8>() -> Result<String, Story<()>> {
    let mut bounds = Bounds::in_time(4, 50_000);
    (bounds.crashes, bounds.alike) = (1, Members(0b110));
    let small = [("one-crash", (3, ()), bounds)];
    let report = run::<Flawed<FLAW>, Laws>(&Word::Search { world: None }, &small);
    report.map_err(|finding| {
        let (_, story) = finding.split_once("\n\n").expect("a trace");
        story.parse().expect("the model checker prints a trace")
    })
}
