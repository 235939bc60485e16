//! Simulation of clients that write to a resource under a lock.
//!
//! Member 0 has the lock table. Its log is a synchronous disk, and each restart is a new leader
//! with a new clock. The last member is the resource. The others acquire the lock, write while they
//! believe that they hold it, and sometimes release it.

use std::collections::BTreeMap;

use coordination_core::fence::{Fence, Mark, Refused, Token};
use coordination_core::lock::{
    AcquireError, Grant, Lease, Mode, Owner, Stale, Stamper, Standing, Table,
};
use proof_kit::storm::{self, Options};
use proof_kit::*;
use serde::{Deserialize, Serialize};

use crate::hazard_checks::{self, Timely, timeout_with};
use crate::ms;

const TIME: Duration = ms(100);
/// From one request of a client to its next.
const PAUSE: Duration = ms(30);
/// The kit's maximum clock drift, in ppm.
const DRIFT: u32 = 50_000;
/// An owner encodes a member and its incarnation, so that late requests from before a restart do
/// not count.
const PLACES: usize = 16;
/// A planted bug: the resource accepts every token.
const UNFENCED: &str = "unfenced";
/// A planted bug: a client writes with the token of the next grant.
const GUESSES: &str = "guesses";

#[derive(Serialize, Deserialize, Debug)]
enum Say {
    /// The owner, and the request's number.
    Acquire(Owner, u64),
    Granted(u64, Grant<u8>),
    /// Tells a waiting client to ask again.
    Turn,
    Release(Token),
    Write(Token),
}

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    /// The table grants the lock.
    Lent(Token, Owner),
    /// A client believes that it has the lock, and writes.
    Wrote,
    /// The resource has accepted a write with this token.
    Taken(Token),
    /// The resource has rejected a stale write.
    TooLate,
}

#[derive(Clone)]
enum Role {
    Server {
        table: Table<u8, 4>,
        stamper: Stamper,
        term: u64,
        told: Option<Token>,
    },
    Client {
        asked: (u64, Instant),
        lease: Option<Lease>,
        writes: u8,
        /// An acquire can overtake this token's release, and then gets the old grant.
        released: Option<Token>,
    },
    Resource {
        fence: Fence,
        /// Writes that wait for the fence's mark to be stored.
        waits: Vec<(Token, Mark)>,
    },
}

#[derive(Clone)]
struct Peer {
    fault: &'static str,
    me: Owner,
    members: usize,
    role: Role,
}

impl Peer {
    fn keep(&mut self, now: Instant, input: &Input<'_, ()>, out: &mut Out<Fact>) {
        let Role::Server {
            table,
            stamper,
            term,
            told,
        } = &mut self.role
        else {
            return;
        };
        table.handle_time(stamper.stamp(table, *term, now));
        let mut answer = None;
        if let Input::Packet(from, packet) = input {
            match read(packet) {
                Some(Say::Acquire(owner, question)) => {
                    match table.acquire(0, owner, Mode::Exclusive, TIME) {
                        Ok(Standing::Granted(grant)) => {
                            answer = Some((*from, Say::Granted(question, grant)))
                        }
                        // The client asks again.
                        Ok(Standing::Waits) | Err(AcquireError::Full) => {}
                        Err(AcquireError::OtherMode) => panic!("all claims are exclusive"),
                    }
                }
                Some(Say::Release(token)) => match table.release(token) {
                    // A late copy is stale.
                    Ok(()) | Err(Stale) => {}
                },
                _ => {}
            }
        }
        out.keep(0, table);
        while let Some(grant) = table.next_holder(*told) {
            *told = Some(grant.token);
            out.tell(Fact::Lent(grant.token, grant.owner));
            out.say(grant.owner.0 as usize % PLACES, &Say::Turn);
        }
        if let Some((to, answer)) = answer {
            out.say(to, &answer);
        }
    }

    fn use_lock(&mut self, now: Instant, input: &Input<'_, ()>, out: &mut Out<Fact>) {
        let resource = self.members - 1;
        let Role::Client {
            asked,
            lease,
            writes,
            released,
        } = &mut self.role
        else {
            return;
        };
        let mut asks = !(asked.1..asked.1.saturating_add(PAUSE)).contains(&now);
        if let Input::Packet(_, packet) = input {
            match read(packet) {
                // The release was lost, or comes later.
                Some(Say::Granted(_, grant)) if Some(grant.token) <= *released => {
                    out.say(0, &Say::Release(grant.token));
                }
                Some(Say::Granted(question, grant)) if question == asked.0 => {
                    *lease = Some(Lease::new(&grant, asked.1, DRIFT));
                }
                Some(Say::Turn) => asks = lease.is_none(),
                _ => {}
            }
        }
        let token = lease.as_mut().and_then(|lease| lease.token(now));
        if let Some(token) = token {
            out.tell(Fact::Wrote);
            let guess = Token::new(token.value() + 2).filter(|_| self.fault == GUESSES);
            out.say(resource, &Say::Write(guess.unwrap_or(token)));
            *writes += 1;
            if *writes == 3 {
                (*writes, *lease, *released) = (0, None, Some(token));
                out.say(0, &Say::Release(token));
                // The others have their turn.
                *asked = (asked.0 + 1, now);
                return;
            }
        } else {
            *lease = None;
        }
        if asks {
            if now != asked.1 {
                *asked = (asked.0 + 1, now);
            }
            out.say(0, &Say::Acquire(self.me, asked.0));
        }
    }

    fn guard(&mut self, input: &Input<'_, ()>, out: &mut Out<Fact>) {
        let is_open = self.fault == UNFENCED;
        let Role::Resource { fence, waits } = &mut self.role else {
            return;
        };
        let token = match input {
            Input::Packet(_, packet) => match read(packet) {
                Some(Say::Write(token)) => token,
                _ => return,
            },
            Input::Written(_, is_stored) if !waits.is_empty() => {
                let (token, mark) = waits.remove(0);
                if !is_stored {
                    return;
                }
                fence.handle_persisted(mark);
                token
            }
            _ => return,
        };
        match fence.admit(token) {
            Ok(()) => out.tell(Fact::Taken(token)),
            Err(_) if is_open => out.tell(Fact::Taken(token)),
            Err(Refused::Unstored(mark)) => {
                out.store(0, &mark);
                waits.push((token, mark));
            }
            Err(Refused::Stale { .. }) => out.tell(Fact::TooLate),
        }
    }
}

impl Process for Peer {
    type Plan = ();
    type Wish = ();
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, ()) {
        (4 + chance.index(2), ())
    }

    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, ()) {
        match hazard {
            Hazard::Overload => (PLACES, ()),
            _ => Self::plan(chance),
        }
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::SlowMember => Response::CallersDuty(
                "All wait for a lock's holder, so keep a slow client away from a contended lock.",
            ),
            Hazard::Slowdown => Response::CallersDuty(
                "Ask for a lease that is longer than a round trip with its writes.",
            ),
            Hazard::WipedDisk | Hazard::RolledBackDisk => Response::CallersDuty(
                "Call `Table::skip_past`, and show a restored fence a new token.",
            ),
            Hazard::DamagedRecord => {
                Response::CallersDuty("Checksum each record, and do not start from a damaged one.")
            }
            Hazard::DuplicateId => {
                Response::CallersDuty("Run one table per cluster and one fence per resource.")
            }
            Hazard::ForeignCluster => {
                Response::CallersDuty("Keep other clusters off the transport.")
            }
            Hazard::Overload => {
                Response::CallersDuty("Give the table room for a claim of every client.")
            }
            Hazard::HungDisk | Hazard::ClockJump => Response::Survives,
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let role = match seat.me {
            0 => Role::Server {
                table: seat.disk.last(0).unwrap_or_default(),
                stamper: Stamper::new(seat.now),
                term: seat.seed,
                told: None,
            },
            me if me == seat.members - 1 => Role::Resource {
                fence: Fence::restore(seat.disk.last(0).unwrap_or_default()),
                waits: Vec::new(),
            },
            _ => Role::Client {
                asked: (seat.seed, seat.now.saturating_sub(PAUSE)),
                lease: None,
                writes: 0,
                released: None,
            },
        };
        Peer {
            fault: seat.fault,
            me: Owner(seat.seed.wrapping_mul(PLACES as u64) + seat.me as u64),
            members: seat.members,
            role,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<Fact>) {
        self.keep(now, &input, out);
        self.use_lock(now, &input, out);
        self.guard(&input, out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let timeout = match &self.role {
            Role::Server {
                table,
                stamper,
                term,
                ..
            } => stamper.poll_timeout(table, *term),
            Role::Client { asked, .. } => Some(asked.1.saturating_add(PAUSE)),
            Role::Resource { .. } => None,
        };
        timeout_with(self.fault, timeout)
    }

    fn print(&self, print: &mut Print<'_>) {
        match &self.role {
            Role::Server {
                table,
                stamper,
                term,
                told,
            } => print.value(&(table, stamper, term, told)),
            Role::Client {
                asked,
                lease,
                writes,
                released,
            } => print.value(&(asked, lease, writes, released)),
            Role::Resource { fence, waits } => print.value(&(fence, waits)),
        }
        // All their times are absolute.
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}

#[derive(Clone, Default, Hash)]
struct Checker {
    lent: BTreeMap<Token, Owner>,
    taken: Option<Token>,
    /// The members that have held the lock since the faults stopped.
    served: u64,
    /// How often each member has written under the lock.
    writes: [u64; PLACES],
}

impl Judge<Peer> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-holder",
                "one client at a time believes that it has the lock",
                Fault::ClocksRunAway,
            ),
            law(
                "tokens-grow",
                "each grant has a token greater than all before",
                Fault::Forgets,
            ),
            law(
                "fenced",
                "after a holder has written, no earlier holder writes",
                Fault::Own(UNFENCED),
            ),
            law(
                "issued",
                "the resource takes only tokens that its table has issued",
                Fault::Own(GUESSES),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["writes that came too late"]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        let Event::Told(me, fact) = event else {
            return;
        };
        match fact {
            Fact::Lent(token, owner) => {
                let latest = self.lent.last_key_value().map(|(token, _)| *token);
                let is_known = self.lent.get(token) == Some(owner);
                let what = || format!("{token:?} for {owner:?}, after {latest:?}");
                court.must("tokens-grow", is_known || Some(*token) > latest, what);
                self.lent.insert(*token, *owner);
            }
            Fact::Wrote => {
                self.writes[*me] += 1;
                self.served |= u64::from(group.is_calm()) << me;
                let holders = group.members().filter(|(_, member, now)| {
                    let Role::Client {
                        lease: Some(lease), ..
                    } = &member.role
                    else {
                        return false;
                    };
                    lease.clone().token(*now).is_some()
                });
                let holders: Vec<usize> = holders.map(|(holder, ..)| holder).collect();
                let is_alone = holders.iter().all(|holder| holder == me);
                court.must("one-holder", is_alone, || {
                    format!("{holders:?} have it, and {me}")
                });
            }
            Fact::Taken(token) => {
                court.must("issued", self.lent.contains_key(token), || {
                    format!("{token:?}")
                });
                let latest = self.taken;
                let what = || format!("{token:?} after {latest:?}");
                court.must("fenced", Some(*token) >= latest, what);
                self.taken = latest.max(Some(*token));
            }
            Fact::TooLate => court.meet("writes that came too late", 1),
        }
    }

    fn answered(&self, group: &Group<'_, Peer>) -> Vec<u64> {
        self.writes[1..group.len() - 1].to_vec()
    }

    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        self.served.count_ones() as usize == group.len() - 2
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

#[slow]
#[test]
fn locks_keep_their_invariants_in_simulation() {
    crate::simulate::<Peer, (Checker, Timely)>(1_000);
}

#[slow]
#[test]
fn each_lock_invariant_detects_its_fault_alone() {
    crate::faults::<Peer, (Checker, Timely)>();
}

#[slow]
#[test]
fn locks_respond_to_hazards_as_declared() {
    hazard_checks::check::<Peer, (Checker, Timely)>("locks (with `Stamper`) and fences", 150);
}

/// The table's own violations come first in most runs, so this looks at the fence alone.
#[slow]
#[test]
fn a_fence_needs_its_mark_too() {
    let options = Options {
        only: Some("fenced"),
        ..Options::default()
    };
    for hazard in [
        Hazard::WipedDisk,
        Hazard::RolledBackDisk,
        Hazard::DuplicateId,
    ] {
        let run = |seed| hazard::run::<Peer, (Checker, Timely)>(hazard, seed, options).breach;
        assert!((1..2_000).find_map(run).is_some(), "{hazard:?}");
    }
}

/// Checks all invariants with clocks within their bound, and fencing with arbitrary clocks.
#[test]
#[ignore = "200 million events: cargo test --release -p quorate-coordination-core --all-features million -- --ignored"]
fn no_two_use_the_resource_in_a_hundred_million_events() {
    let any_clocks = Options {
        fault: Fault::ClocksRunAway,
        only: Some("fenced"),
        ..Options::default()
    };
    for options in [Options::default(), any_clocks] {
        let (mut events, mut seed) = (0, 0);
        while events < 100_000_000 {
            let history = storm::run::<Peer, (Checker, Timely)>(seed, options);
            assert!(
                history.breach.is_none(),
                "seed {seed}: {:?}",
                history.breach
            );
            events += history.events;
            seed += 1;
        }
    }
}
