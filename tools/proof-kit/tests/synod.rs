//! Single-decree Paxos with six planted bugs, each of which the simulation must find.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proof_kit::*;
use serde::{Deserialize, Serialize};

const SOUND: u8 = 0;
/// A packet leaves before its write has ended.
pub(crate) const ANSWERS_EARLY: u8 = 1;
/// A promise for an earlier ballot counts.
const COUNTS_OLD_PROMISES: u8 = 2;
/// Accepting a ballot does not raise the promise.
const KEEPS_LOW_PROMISE: u8 = 3;
/// The promise is not read back after a restart.
const FORGETS_PROMISE: u8 = 4;
/// A packet leaves although its write has failed.
const ANSWERS_FAILED_WRITE: u8 = 5;
/// A restarted proposer continues with its old ballot.
const REUSES_BALLOT: u8 = 6;
/// A late packet fails an assertion.
pub(crate) const PANICS: u8 = 7;
/// The timer is never moved.
pub(crate) const SPINS: u8 = 8;

thread_local! {
    /// The planted bug. As a const parameter, it would compile the whole kit once for each bug.
    pub(crate) static BUG: Cell<u8> = const { Cell::new(SOUND) };
}

type Vote = (u64, u8);

#[derive(Serialize, Deserialize, Clone, Hash, Debug)]
enum Message {
    Prepare(u64),
    Promise(u64, Option<Vote>),
    Accept(Vote),
    Accepted(Vote),
}

#[derive(Serialize, Deserialize, Clone, Copy, Hash, Default)]
struct Stored {
    promised: u64,
    accepted: Option<Vote>,
    ballot: u64,
}

/// Three acceptors, of which 0 and 1 propose their own id.
#[derive(Clone)]
pub(crate) struct Synod {
    me: usize,
    stored: Stored,
    /// The promises for the ballot, while they are being collected.
    promises: Option<BTreeMap<usize, Option<Vote>>>,
    acceptors: BTreeSet<usize>,
    retry: Option<Instant>,
    /// One packet for each pending write.
    held: VecDeque<(usize, Message)>,
}

impl Synod {
    fn store_and_send(&mut self, to: usize, message: Message, out: &mut Out<u8>) {
        out.store(0, &self.stored);
        match BUG.get() {
            ANSWERS_EARLY => out.say(to, &message),
            _ => self.held.push_back((to, message)),
        }
    }

    fn receive(&mut self, from: usize, message: Message, out: &mut Out<u8>) {
        let Stored {
            promised, ballot, ..
        } = self.stored;
        match message {
            Message::Prepare(asked) if asked >= promised => {
                self.stored.promised = asked;
                self.store_and_send(from, Message::Promise(asked, self.stored.accepted), out);
            }
            Message::Promise(of, vote) if of == ballot || BUG.get() == COUNTS_OLD_PROMISES => {
                if let Some(promises) = &mut self.promises {
                    promises.insert(from, vote);
                }
                if let Some(promises) = self.promises.take_if(|promises| promises.len() == 2) {
                    let latest = promises.into_values().flatten().max();
                    let value = latest.map_or(self.me as u8, |(_, value)| value);
                    (0..3).for_each(|to| out.say(to, &Message::Accept((ballot, value))));
                }
            }
            Message::Accept(vote) if vote.0 >= promised => {
                if BUG.get() != KEEPS_LOW_PROMISE {
                    self.stored.promised = vote.0;
                }
                self.stored.accepted = Some(vote);
                self.store_and_send(from, Message::Accepted(vote), out);
            }
            Message::Accepted((of, value)) if of == ballot => {
                self.acceptors.insert(from);
                if self.acceptors.len() == 2 && self.retry.take().is_some() {
                    out.tell(value);
                }
            }
            Message::Accepted(_) => assert!(BUG.get() != PANICS, "accepted for another ballot"),
            _ => {}
        }
    }
}

impl Process for Synod {
    type Plan = ();
    type Wish = ();
    type Fact = u8;

    fn plan(_: &mut Random) -> (usize, ()) {
        (3, ())
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let mut stored: Stored = seat.disk.last(0).unwrap_or_default();
        if BUG.get() == FORGETS_PROMISE {
            stored.promised = stored.accepted.map_or(0, |(ballot, _)| ballot);
        }
        Synod {
            me: seat.me,
            stored,
            promises: (BUG.get() == REUSES_BALLOT).then(BTreeMap::new),
            acceptors: BTreeSet::new(),
            retry: (seat.me < 2).then_some(seat.now),
            held: VecDeque::new(),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<u8>) {
        match input {
            Input::Time if self.retry.is_some_and(|retry| retry <= now) => {
                if BUG.get() != SPINS {
                    let wait = Duration::from_millis(100 + 70 * self.me as u64);
                    self.retry = Some(now.saturating_add(wait));
                }
                let round = self.stored.ballot.max(self.stored.promised) / 3 + 1;
                self.stored.ballot = 3 * round + self.me as u64;
                self.promises = Some(BTreeMap::new());
                self.acceptors.clear();
                for to in 0..3 {
                    self.store_and_send(to, Message::Prepare(self.stored.ballot), out);
                }
            }
            Input::Written(_, is_stored) => {
                let held = self.held.pop_front();
                if let Some((to, message)) =
                    held.filter(|_| is_stored || BUG.get() == ANSWERS_FAILED_WRITE)
                {
                    out.say(to, &message);
                }
            }
            Input::Packet(from, packet) => {
                if let Some(message) = read(packet) {
                    self.receive(from, message, out);
                }
            }
            _ => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.retry
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.stored, &self.promises, &self.acceptors, &self.held));
        self.retry.inspect(|retry| print.time(*retry));
    }

    fn words(packet: &[u8]) -> String {
        words::<Message>(packet)
    }
}

/// A value is chosen once two acceptors have said that they accept it in one ballot.
#[derive(Clone, Default)]
pub(crate) struct Agreement {
    votes: BTreeMap<Vote, BTreeSet<usize>>,
    chosen: BTreeSet<u8>,
    is_learned: bool,
}

impl Judge<Synod> for Agreement {
    fn laws() -> Vec<Law> {
        vec![law("agreement", "One value is chosen", Fault::Forgets)]
    }

    fn look(&mut self, _: &Group<'_, Synod>, event: &Event<'_, Synod>, court: &mut Court) {
        match event {
            Event::Sent(me, _, packet) => {
                if let Some(Message::Accepted(vote)) = read(packet) {
                    let acceptors = self.votes.entry(vote).or_default();
                    acceptors.insert(*me);
                    self.chosen.extend((acceptors.len() >= 2).then_some(vote.1));
                }
            }
            Event::Told(_, value) => {
                self.is_learned = true;
                self.chosen.insert(**value);
            }
            _ => return,
        }
        let what = || format!("the votes are {:?}", self.votes);
        court.must("agreement", self.chosen.len() < 2, what);
    }

    fn is_well(&self, _: &Group<'_, Synod>) -> bool {
        self.is_learned
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.votes, &self.chosen, self.is_learned));
    }
}

/// What a subcommand does without arguments.
pub(crate) const DEFAULT: Seeds = Seeds {
    seeds: None,
    first: 1,
    seconds: None,
};

/// The default run finds the bug, and its output is a trace that the sound protocol passes.
fn assert_found(bug: u8) {
    BUG.set(bug);
    let report = restarts::check::<Synod, Agreement>(&DEFAULT).unwrap_err();
    let trace: Story<()> = report.parse().unwrap();
    let breach = trace.play::<Synod, Agreement>((3, ())).unwrap();
    assert_eq!(breach.map(|breach| breach.law), Some("agreement"));
    BUG.set(SOUND);
    assert_eq!(trace.play::<Synod, Agreement>((3, ())), Ok(None));
}

#[slow]
#[test]
fn sound_paxos_passes() {
    restarts::check::<Synod, Agreement>(&Seeds::first(3_000)).unwrap();
}

#[slow]
#[test]
fn an_answer_before_its_write_is_found() {
    assert_found(ANSWERS_EARLY);
}

#[slow]
#[test]
fn counting_old_promises_is_found() {
    assert_found(COUNTS_OLD_PROMISES);
}

#[slow]
#[test]
fn an_accept_that_does_not_raise_the_promise_is_found() {
    assert_found(KEEPS_LOW_PROMISE);
}

#[slow]
#[test]
fn a_promise_forgotten_in_a_restart_is_found() {
    assert_found(FORGETS_PROMISE);
}

#[slow]
#[test]
fn an_answer_after_a_failed_write_is_found() {
    assert_found(ANSWERS_FAILED_WRITE);
}

#[slow]
#[test]
fn a_ballot_reused_after_a_restart_is_found() {
    assert_found(REUSES_BALLOT);
}

#[slow]
#[test]
fn the_restart_schedule_injects_each_of_its_faults() {
    let runs = (1..=200).map(|seed| restarts::run::<Synod, Agreement>(seed, Default::default()));
    let met: BTreeSet<&str> = runs
        .flat_map(|run| run.court.met().to_vec())
        .map(|(case, _)| case)
        .collect();
    for case in [
        "immediate restarts",
        "pauses",
        "crashes of all",
        "partitions",
    ] {
        assert!(met.contains(case), "{case}");
    }
}
