//! Exhaustive search of two clients, a lock table and a resource, with arbitrary delays of
//! requests, responses and writes.

use coordination_core::fence::{Fence, Mark, Refused, Token};
use coordination_core::lock::{Grant, Lease, Mode, Owner, Stamp, Standing, Table};
use coordination_core::{Duration, Instant};

use crate::{at, explore, ms};

/// The lease's duration. All times here are in milliseconds.
const TIME: Duration = ms(3);
const LAST: u64 = 6;

#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    None,
    /// The lease counts from the response instead of the request.
    CountsFromAnswer,
    Unfenced,
}

/// A client and its messages in flight.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
struct Client {
    /// When it asked.
    asked: Option<u64>,
    answer: Option<(u64, Grant<u8>)>,
    lease: Option<Lease>,
    write: Option<Token>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    now: u64,
    table: Table<u8, 2>,
    clients: [Client; 2],
    fence: Fence,
    taken: Option<Token>,
}

impl State {
    fn judge(&self) -> Result<(), String> {
        let holds = |client: &Client| {
            let token = |mut lease: Lease| lease.token(at(self.now));
            client.lease.and_then(token).is_some()
        };
        if self.clients.iter().all(holds) {
            return Err("two believe that they have the lock".into());
        }
        Ok(())
    }

    /// A write arrives.
    fn take(&mut self, token: Token, flaw: Flaw) -> Result<(), String> {
        if let Err(Refused::Unstored(mark)) = self.fence.admit(token) {
            self.fence.handle_persisted(mark);
        }
        if flaw == Flaw::Unfenced || self.fence.admit(token).is_ok() {
            if Some(token) < self.taken {
                return Err("an earlier holder writes after a later one".into());
            }
            self.taken = Some(token);
        }
        Ok(())
    }
}

fn next(state: &State, flaw: Flaw) -> Result<Vec<State>, String> {
    let mut states = Vec::new();
    let mut then = |change: &dyn Fn(&mut State) -> Result<(), String>| {
        let mut next = state.clone();
        change(&mut next)?;
        next.judge()?;
        states.push(next);
        Ok::<(), String>(())
    };
    if state.now < LAST {
        then(&|next| {
            next.now += 1;
            let at = at(next.now);
            next.table.handle_time(Stamp { term: 0, at });
            Ok(())
        })?;
    }
    for (me, client) in state.clients.iter().enumerate() {
        let owner = Owner(me as u64);
        if client.asked.is_none() && client.answer.is_none() {
            then(&|next| {
                next.clients[me].asked = Some(next.now);
                Ok(())
            })?;
        }
        if let Some(sent) = client.asked {
            then(&|next| {
                next.clients[me].asked = None;
                let standing = next.table.acquire(0, owner, Mode::Exclusive, TIME);
                if let Ok(Standing::Granted(grant)) = standing {
                    next.clients[me].answer = Some((sent, grant));
                }
                Ok(())
            })?;
        }
        if let Some((sent, grant)) = client.answer {
            then(&|next| {
                let from = if flaw == Flaw::CountsFromAnswer {
                    next.now
                } else {
                    sent
                };
                next.clients[me].answer = None;
                next.clients[me].lease = Some(Lease::new(&grant, at(from), 0));
                Ok(())
            })?;
        }
        if let Some(mut lease) = client.lease
            && let Some(token) = lease.token(at(state.now))
            && client.write.is_none()
        {
            then(&|next| {
                next.clients[me].write = Some(token);
                Ok(())
            })?;
        }
        if let Some(token) = client.write {
            then(&|next| {
                next.clients[me].write = None;
                next.take(token, flaw)
            })?;
        }
    }
    Ok(states)
}

fn visit(flaw: Flaw) -> Result<usize, String> {
    let mut table = Table::new();
    table.handle_time(Stamp {
        term: 0,
        at: Instant::ZERO,
    });
    let first = State {
        now: 0,
        table,
        clients: Default::default(),
        fence: Fence::restore(Mark::BLANK),
        taken: None,
    };
    explore(first, |state| next(state, flaw))
}

#[slow]
#[test]
fn one_has_the_lock_and_no_one_writes_after_a_successor() {
    let states = visit(Flaw::None).unwrap();
    println!("{states} states");
    assert!(states > 10_000, "{states}");
}

#[test]
fn a_lease_that_counts_from_the_answer_is_found() {
    let found = visit(Flaw::CountsFromAnswer).unwrap_err();
    assert_eq!(found, "two believe that they have the lock");
}

#[test]
fn a_lock_without_a_fence_is_found() {
    let found = visit(Flaw::Unfenced).unwrap_err();
    assert_eq!(found, "an earlier holder writes after a later one");
}
