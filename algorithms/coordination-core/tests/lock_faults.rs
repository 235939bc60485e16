//! Locks under a wrong clock, after a restore, and as seen by a client that polls.

use std::assert_matches;

use coordination_core::fence::{Fence, Mark, Refused, Token};
use coordination_core::lock::{Grant, Lease, Mode, Owner, Stamp, Stamper, Standing, Status, Table};
use coordination_core::{Duration, Instant};

use crate::{at, ms};

const DAY: u64 = 86_400_000;
const TIME: Duration = ms(10_000);

type Locks = Table<u8, 4>;

fn pass(table: &mut Locks, millis: u64) {
    let at = at(millis);
    table.handle_time(Stamp { term: 1, at });
}

fn acquire(table: &mut Locks, owner: u64) -> Option<Grant<u8>> {
    match table
        .acquire(0, Owner(owner), Mode::Exclusive, TIME)
        .unwrap()
    {
        Standing::Granted(grant) => Some(grant),
        Standing::Waits => None,
    }
}

/// Owner 2 got the lock at time 0 and has not heard of it. Owner 3 waits since second 4.
fn handed_over() -> Locks {
    let mut table = Locks::new();
    pass(&mut table, 0);
    let first = acquire(&mut table, 1).unwrap();
    assert_eq!(acquire(&mut table, 2), None);
    table.release(first.token).unwrap();
    pass(&mut table, 4_000);
    assert_eq!(acquire(&mut table, 3), None);
    table
}

#[test]
fn a_client_that_polls_gets_its_lease_from_renew() {
    let mut table = handed_over();
    assert_eq!(table.status(0, Owner(3)), Some(Status::Waiting));
    let Some(Status::Holding(token)) = table.status(0, Owner(2)) else {
        panic!("it is granted");
    };
    let lease = Lease::new(&table.renew(token).unwrap(), at(4_000), 200);
    pass(&mut table, lease.until().as_micros() / 1_000);
    assert_eq!(acquire(&mut table, 3), None, "not before the lease ends");
    pass(&mut table, 14_000);
    assert!(acquire(&mut table, 3).is_some());
}

#[test]
fn stop_waiting_removes_a_waiting_claim_and_keeps_a_granted_one() {
    let mut table = handed_over();
    let holder = table.next_holder(None).unwrap();
    assert_eq!(holder.owner, Owner(2));
    assert_eq!(table.stop_waiting(0, Owner(2)), Some(holder.token));
    assert_eq!(
        table.status(0, Owner(2)),
        Some(Status::Holding(holder.token))
    );
    assert_eq!(table.stop_waiting(0, Owner(3)), None);
    assert_eq!(table.status(0, Owner(3)), None);
}

#[test]
fn a_restored_table_skips_the_tokens_that_it_has_issued() {
    let (mut table, mut mark) = (Locks::new(), Mark::BLANK);
    let backup = table.clone();
    for _ in 0..100 {
        let token = acquire(&mut table, 1).unwrap().token;
        let Err(Refused::Unstored(next)) = Fence::restore(mark).admit(token) else {
            panic!("each token is new");
        };
        mark = next;
        table.release(token).unwrap();
    }
    let latest = mark.latest().unwrap();
    for skipped in [latest, Token::new(latest.value() + 1).unwrap()] {
        table = backup.clone();
        table.skip_past(skipped).unwrap();
        // A late command with a smaller token takes nothing back.
        table.skip_past(Token::new(2).unwrap()).unwrap();
        let token = acquire(&mut table, 2).unwrap().token;
        assert_eq!(token.value(), latest.value() + 2);
    }
}

#[test]
fn a_damaged_token_cannot_use_up_all_tokens() {
    let mut table = Locks::new();
    assert!(table.skip_past(Token::new(1 << 63).unwrap()).is_err());
    assert_eq!(table, Locks::new());
    table.skip_past(Token::new((1 << 63) - 1).unwrap()).unwrap();
    assert!(acquire(&mut table, 1).is_some());
}

/// Stamps a command whenever the stamper asks, from `now` on, and says when the lock is free.
fn time_of_expiry(table: &mut Locks, stamper: &mut Stamper, mut now: Instant) -> Instant {
    for _ in 0..10 {
        table.handle_time(stamper.stamp(table, 1, now));
        match stamper.poll_timeout(table, 1) {
            Some(next) => now = next,
            None => return now,
        }
    }
    panic!("the lease does not end");
}

#[test]
fn a_reading_far_ahead_neither_ends_a_lease_nor_stops_the_time() {
    for wrong in [at(DAY), Instant::MAX] {
        let (mut table, mut stamper) = (Locks::new(), Stamper::new(at(0)));
        table.handle_time(stamper.stamp(&table, 1, at(0)));
        acquire(&mut table, 1).unwrap();
        table.handle_time(stamper.stamp(&table, 1, wrong));
        // The first second is not counted, and the correction takes a millisecond.
        assert_eq!(
            time_of_expiry(&mut table, &mut stamper, at(1_000)),
            at(11_001)
        );
    }
}

#[test]
fn time_goes_on_after_a_stamp_a_day_ahead_has_reached_the_table() {
    let (mut table, mut stamper) = (Locks::new(), Stamper::new(at(0)));
    pass(&mut table, 0);
    pass(&mut table, DAY);
    acquire(&mut table, 1).unwrap();
    assert_eq!(stamper.poll_timeout(&table, 1), Some(at(0)), "at once");
    assert_eq!(
        time_of_expiry(&mut table, &mut stamper, at(1_000)),
        at(11_000)
    );
}

#[test]
fn a_stamper_counts_steps_of_up_to_ten_seconds_of_its_own_term() {
    let (mut table, mut stamper) = (Locks::new(), Stamper::new(at(500)));
    pass(&mut table, DAY);
    let stamps = [10_500, 20_501, 20_400, 20_502].map(|now| stamper.stamp(&table, 2, at(now)).at);
    assert_eq!(stamps, [10_000, 10_000, 10_000, 10_001].map(at));
}

#[test]
fn a_long_lease_ends_although_no_client_sends_anything() {
    let (mut table, mut stamper) = (Locks::new(), Stamper::new(at(0)));
    table.handle_time(stamper.stamp(&table, 1, at(0)));
    let claim = table.acquire(0, Owner(1), Mode::Exclusive, ms(33_000));
    assert_matches!(claim, Ok(Standing::Granted(_)));
    assert_eq!(time_of_expiry(&mut table, &mut stamper, at(0)), at(33_000));
}

#[test]
fn a_lease_that_was_requested_at_a_reading_far_ahead_is_over() {
    let grant = acquire(&mut Locks::new(), 1).unwrap();
    let mut lease = Lease::new(&grant, at(DAY), 200);
    assert_eq!(lease.token(at(DAY)), Some(grant.token));
    assert_eq!(lease.token(at(20_000)), None);
    assert_eq!(lease.token(at(DAY)), None);
}

#[test]
fn a_token_shows_its_grant_and_kind_in_logs() {
    let tokens = [6, 7].map(|value| Token::new(value).unwrap());
    assert_eq!(format!("{tokens:?}"), "[Token(3), Token(3 shared)]");
}
