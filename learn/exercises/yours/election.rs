//! Yours: leader election. This member declares itself leader when it hears from none for a while.

use proof_kit::{Duration, Input, Instant, Out, Print, Process, Random, Seat, read, words};
use serde::{Deserialize, Serialize};

/// What members tell each other.
#[derive(Serialize, Deserialize, Debug)]
enum Say {
    /// I lead in this term.
    Leading(u64),
}

#[derive(Clone)]
pub(crate) struct Member {
    me: usize,
    members: usize,
    term: u64,
    is_leader: bool,
    /// When there is something to do if nothing happens before.
    next: Instant,
}

const PAUSE: Duration = Duration::from_millis(20);
const ELECTION_TIMEOUT: Duration = Duration::from_millis(100);

impl Process for Member {
    type Plan = ();
    type Wish = ();
    /// In which term it leads.
    type Fact = u64;

    /// Groups have three members.
    fn plan(_: &mut Random) -> (usize, ()) {
        (3, ())
    }

    /// Begins, or comes back after a crash: `seat.disk.last(0)` is the latest value that was stored with `out.store(0, &value)`.
    fn start(seat: Seat<'_, ()>) -> Self {
        Self {
            me: seat.me,
            members: seat.members,
            term: 0,
            is_leader: false,
            next: seat.now.saturating_add(ELECTION_TIMEOUT),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<u64>) {
        match input {
            Input::Packet(_, packet) => {
                if let Some(Say::Leading(term)) = read(packet)
                    && term >= self.term
                {
                    self.term = term;
                    self.is_leader = false;
                    self.next = now.saturating_add(ELECTION_TIMEOUT);
                }
            }
            Input::Time if now >= self.next => {
                if !self.is_leader {
                    self.term += 1;
                    self.is_leader = true;
                    out.tell(self.term);
                }
                for other in (0..self.members).filter(|other| *other != self.me) {
                    out.say(other, &Say::Leading(self.term));
                }
                self.next = now.saturating_add(PAUSE);
            }
            // What was stored is safe when `Input::Written(0, true)` comes.
            Input::Time | Input::Written(..) | Input::Wish(()) => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.next)
    }

    fn is_leader(&self) -> bool {
        self.is_leader
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.term, self.is_leader));
        print.time(self.next);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}
