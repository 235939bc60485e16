//! A lock with leases. Member 0 grants it, each time with a higher fencing token.

use proof_kit::{draw::State, search::small::Bounds, *};
const TERM: Duration = Duration::from_millis(100);
const LENT: Duration = Duration::from_millis(112); // longer, because two clocks may each be wrong by 5 %

#[derive(serde::Serialize, serde::Deserialize, Debug)]
pub(crate) enum Say {
    Want(u64),
    Lend(u64, u64),
}

#[derive(Clone)]
pub(crate) struct Lock {
    me: usize,
    token: u64,
    /// When the lease ends: a holder has the lock until then, and the server grants none before.
    until: Instant,
    /// The client that gets the lock once the token is stored.
    next: Option<(usize, u64)>,
    /// The latest request, and until when its response is valid.
    asked: (u64, Instant),
}

impl Process for Lock {
    type Plan = ();
    type Wish = ();
    type Fact = u64;

    fn plan(chance: &mut Random) -> (usize, ()) {
        (3 + chance.index(2), ())
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        // A restart forgets the current holder, so wait for the longest possible lease.
        let wait = if seat.me == 0 { LENT } else { Duration::ZERO };
        Lock {
            me: seat.me,
            token: seat.disk.last(0).unwrap_or(0),
            until: seat.now.saturating_add(wait),
            next: None,
            asked: (seat.seed, seat.now),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<u64>) {
        let can_lend = self.me == 0 && self.next.is_none() && now >= self.until;
        match input {
            Input::Packet(from, packet) => match read(packet) {
                Some(Say::Want(question)) if can_lend => {
                    (self.token, self.next) = (self.token + 1, Some((from, question)));
                    out.store(0, &self.token);
                }
                Some(Say::Lend(question, token))
                    if question == self.asked.0 && token > self.token && now < self.asked.1 =>
                {
                    (self.token, self.until) = (token, self.asked.1);
                    out.tell(token);
                }
                _ => {}
            },
            Input::Written(_, true) => {
                if let Some((to, question)) = self.next.take() {
                    self.until = now.saturating_add(LENT);
                    out.say(to, &Say::Lend(question, self.token));
                }
            }
            Input::Written(_, false) => out.store(0, &self.token),
            Input::Time if self.me > 0 && now >= self.asked.1 => {
                self.asked = (self.asked.0.wrapping_add(1), now.saturating_add(TERM));
                out.say(0, &Say::Want(self.asked.0));
            }
            Input::Time | Input::Wish(()) => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        (self.me > 0).then_some(self.asked.1)
    }

    fn print(&self, print: &mut Print<'_>) {
        let (to, question) = self.next.unzip();
        print.value(&(self.token, question, self.asked.0));
        // The clients are symmetric, so the model checker may permute their ids.
        print.member(to.unwrap_or(self.me));
        print.time(self.until);
        print.time(self.asked.1);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }

    fn show(&self, now: Instant) -> Option<State> {
        let holds = self.me > 0 && now < self.until;
        holds.then(|| State::leads("holder", ("token", self.token)))
    }
}

#[derive(Clone, Default)]
pub(crate) struct Laws(u64);

impl<P: Process<Fact = u64>> Judge<P> for Laws {
    fn laws() -> Vec<Law> {
        vec![
            law("one-holder", "one has it at a time", Fault::ClocksRunAway),
            law("tokens-grow", "later tokens are higher", Fault::Forgets),
        ]
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        if let Event::Told(_, token) = event {
            court.must("one-holder", group.leaders() == 1, || "two have it".into());
            court.must("tokens-grow", **token > self.0, || format!("{token} again"));
            self.0 = self.0.max(**token);
        }
    }

    fn is_well(&self, group: &Group<'_, P>) -> bool {
        let can_get_it = |me| group.is_linked(me, 0) && group.is_linked(0, me);
        group.leaders() == 1 || !(1..group.len()).any(can_get_it)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.0);
    }
}

fn main() -> std::process::ExitCode {
    let mut small = Bounds::in_time(4, 50_000);
    small.crashes = 1;
    prove::<Lock, Laws>(vec![("one-crash", (3, ()), small)])
}
