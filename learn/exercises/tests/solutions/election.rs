//! A majority elects the leader. Each member votes once per term, and stores its vote before
//! sending it.

use proof_kit::random::Stream;
use proof_kit::{Duration, Input, Instant, Out, Print, Process, Random, Seat, read, words};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, Debug)]
enum Say {
    Asking(u64),
    Voting(u64),
    Leading(u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Role {
    Follows,
    Asks,
    Leads,
}

#[derive(Clone)]
pub(crate) struct Member {
    me: usize,
    members: usize,
    role: Role,
    /// The term, and who has the vote in it.
    vote: (u64, usize),
    /// Writes of the vote that have not ended.
    writes: usize,
    /// Who votes for this member.
    voters: Vec<usize>,
    next: Instant,
    chance: Random,
}

const PAUSE: Duration = Duration::from_millis(20);
const ELECTION_TIMEOUT: Duration = Duration::from_millis(100);

impl Member {
    /// Waits so long that two seldom ask at once.
    fn wait(&mut self, now: Instant) {
        let patience = self
            .chance
            .duration(ELECTION_TIMEOUT, ELECTION_TIMEOUT.saturating_mul(2));
        self.next = now.saturating_add(patience);
    }

    fn vote_for(&mut self, who: usize, term: u64, out: &mut Out<u64>) {
        self.role = if who == self.me {
            Role::Asks
        } else {
            Role::Follows
        };
        self.vote = (term, who);
        self.voters.clear();
        self.store(out);
    }

    fn store(&mut self, out: &mut Out<u64>) {
        self.writes += 1;
        out.store(0, &self.vote);
    }

    /// The vote is stored: now it counts.
    fn cast(&mut self, now: Instant, out: &mut Out<u64>) {
        let (term, who) = self.vote;
        match self.role {
            Role::Follows if who != self.me => out.say(who, &Say::Voting(term)),
            Role::Asks => {
                self.tell_all(&Say::Asking(term), out);
                self.count(self.me, now, out);
            }
            _ => {}
        }
    }

    fn count(&mut self, voter: usize, now: Instant, out: &mut Out<u64>) {
        if !self.voters.contains(&voter) {
            self.voters.push(voter);
        }
        if self.voters.len() * 2 > self.members {
            self.role = Role::Leads;
            out.tell(self.vote.0);
            self.lead(now, out);
        }
    }

    fn lead(&mut self, now: Instant, out: &mut Out<u64>) {
        self.tell_all(&Say::Leading(self.vote.0), out);
        self.next = now.saturating_add(PAUSE);
    }

    fn tell_all(&self, what: &Say, out: &mut Out<u64>) {
        let others = (0..self.members).filter(|other| *other != self.me);
        others.for_each(|other| out.say(other, what));
    }
}

impl Process for Member {
    type Plan = ();
    type Wish = ();
    type Fact = u64;

    fn plan(_: &mut Random) -> (usize, ()) {
        (3, ())
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let mut member = Self {
            me: seat.me,
            members: seat.members,
            role: Role::Follows,
            vote: seat.disk.last(0).unwrap_or_default(),
            writes: 0,
            voters: Vec::new(),
            next: seat.now,
            chance: Random::new(seat.seed, Stream::Hosts),
        };
        member.wait(seat.now);
        member
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<u64>) {
        let term = self.vote.0;
        match input {
            Input::Packet(from, packet) => match read(packet) {
                Some(Say::Asking(asked)) if asked > term => {
                    self.vote_for(from, asked, out);
                    self.wait(now);
                }
                Some(Say::Voting(voted)) if voted == term && self.role == Role::Asks => {
                    self.count(from, now, out);
                }
                Some(Say::Leading(led))
                    if led >= term && self.role != Role::Leads || led > term =>
                {
                    if led > term {
                        self.vote_for(from, led, out);
                    }
                    self.role = Role::Follows;
                    self.wait(now);
                }
                _ => {}
            },
            Input::Written(_, is_stored) => {
                self.writes -= 1;
                match is_stored {
                    true if self.writes == 0 => self.cast(now, out),
                    true => {}
                    false => self.store(out),
                }
            }
            Input::Time if now >= self.next => match self.role {
                Role::Leads => self.lead(now, out),
                Role::Follows | Role::Asks => {
                    self.vote_for(self.me, term + 1, out);
                    self.wait(now);
                }
            },
            Input::Time | Input::Wish(()) => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.next)
    }

    fn is_leader(&self) -> bool {
        self.role == Role::Leads
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.role, self.vote, self.writes, &self.voters));
        print.time(self.next);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}
