//! Step-by-step tests of the lock table, and of known pitfalls.

use std::assert_matches;

use coordination_core::Instant;
use coordination_core::fence::{Fence, Mark, Refused, Token};
use coordination_core::lock::{
    AcquireError, Grant, Lease, Mode, Owner, Stale, Stamp, Standing, Table,
};

use crate::{at, ms};

const TIME: coordination_core::Duration = ms(100);
const ANNA: Owner = Owner(1);
const BEN: Owner = Owner(2);
const CARL: Owner = Owner(3);

fn stamp_in(term: u64, millis: u64) -> Stamp {
    let at = at(millis);
    Stamp { term, at }
}

fn stamp(millis: u64) -> Stamp {
    stamp_in(1, millis)
}

fn granted(standing: Standing<u8>) -> Grant<u8> {
    match standing {
        Standing::Granted(grant) => grant,
        Standing::Waits => panic!("it waits"),
    }
}

#[test]
fn a_lock_without_a_fence_lets_two_write() {
    let mut table = Table::<u8, 4>::new();
    table.handle_time(stamp(0));
    let anna = granted(table.acquire(0, ANNA, Mode::Exclusive, TIME).unwrap());
    let mut lease = Lease::new(&anna, at(0), 0);
    let token = lease
        .token(at(99))
        .expect("it is hers for another millisecond");
    // She is paused right after checking her lease. Meanwhile:
    table.handle_time(stamp(100));
    let ben = granted(table.acquire(0, BEN, Mode::Exclusive, TIME).unwrap());
    let mut writes = vec![(BEN, ben.token)];
    // She wakes up and writes. No earlier check could have warned her.
    writes.push((ANNA, token));

    let unguarded: Vec<Owner> = writes.iter().map(|(owner, _)| *owner).collect();
    assert_eq!(unguarded, [BEN, ANNA], "her old value is the last one");

    let mut fence = Fence::restore(Mark::BLANK);
    let mut guarded = Vec::new();
    for (owner, token) in writes {
        if let Err(Refused::Unstored(mark)) = fence.admit(token) {
            fence.handle_persisted(mark);
        }
        guarded.extend(fence.admit(token).is_ok().then_some(owner));
    }
    assert_eq!(guarded, [BEN]);
}

#[test]
fn clocks_of_two_leaders_are_never_compared() {
    let mut table = Table::<u8, 4>::new();
    table.handle_time(stamp(1_000));
    let anna = granted(table.acquire(0, ANNA, Mode::Exclusive, TIME).unwrap());
    assert_eq!(
        table.acquire(0, BEN, Mode::Exclusive, ms(1_000)),
        Ok(Standing::Waits)
    );
    table.handle_time(stamp(1_040));
    // The next leader's clock is years ahead, the one after it years behind.
    for (term, millis) in [(2, 900_000_000_000), (3, 5)] {
        assert_eq!(table.poll_timeout(term), Some(Instant::ZERO), "at once");
        table.handle_time(stamp_in(term, millis));
        assert!(table.renew(anna.token).is_ok());
        table.handle_time(stamp_in(term, millis + 99));
        assert_eq!(table.poll_timeout(term), Some(at(millis + 100)));
        assert_eq!(table.next_holder(Some(anna.token)), None);
    }
    table.handle_time(stamp_in(3, 105));
    let next = table
        .next_holder(Some(anna.token))
        .expect("her time is over");
    assert_eq!(next.owner, BEN);
}

#[test]
fn an_expired_waiter_is_not_granted_the_lock() {
    let mut table = Table::<u8, 4>::new();
    table.handle_time(stamp(0));
    let _ = table.acquire(0, ANNA, Mode::Exclusive, TIME);
    let _ = table.acquire(0, BEN, Mode::Exclusive, TIME);
    table.handle_time(stamp(50));
    assert_eq!(
        table.acquire(0, CARL, Mode::Exclusive, TIME),
        Ok(Standing::Waits)
    );
    assert_eq!(table.predecessor(0, CARL), Some(BEN));
    // Anna and Ben are gone.
    table.handle_time(stamp(100));
    let next = table.next_holder(None).expect("it is free");
    assert_eq!((next.owner, table.predecessor(0, CARL)), (CARL, None));
}

#[test]
fn writers_are_not_starved_by_readers() {
    let mut table = Table::<u8, 4>::new();
    let reader = granted(table.acquire(0, ANNA, Mode::Shared, TIME).unwrap());
    assert_eq!(
        table.acquire(0, BEN, Mode::Exclusive, TIME),
        Ok(Standing::Waits)
    );
    assert_eq!(
        table.acquire(0, CARL, Mode::Shared, TIME),
        Ok(Standing::Waits)
    );
    assert_eq!(table.release(reader.token), Ok(()));
    let writer = table.next_holder(Some(reader.token)).expect("his turn");
    assert_eq!(writer.owner, BEN);
    assert!(reader.token.is_shared() && !writer.token.is_shared());
    assert_eq!(table.next_holder(Some(writer.token)), None);
}

#[test]
fn a_counted_lock_keeps_its_limit() {
    let mut table = Table::<u8, 8>::new();
    let claims = [4, 5, 6, 7].map(|owner| {
        let standing = table.acquire(0, Owner(owner), Mode::Counted(3), TIME);
        matches!(standing, Ok(Standing::Granted(_)))
    });
    assert_eq!(claims, [true, true, true, false]);
    // Other locks are independent.
    assert_matches!(
        table.acquire(1, ANNA, Mode::Counted(0), TIME),
        Ok(Standing::Granted(_))
    );
    assert_eq!(
        table.acquire(1, BEN, Mode::Counted(2), TIME),
        Ok(Standing::Waits)
    );
}

#[test]
fn a_late_release_does_not_free_the_next_grant() {
    let mut table = Table::<u8, 4>::new();
    let first = granted(table.acquire(0, ANNA, Mode::Exclusive, TIME).unwrap());
    assert_eq!(table.release(first.token), Ok(()));
    let second = granted(table.acquire(0, ANNA, Mode::Exclusive, TIME).unwrap());
    assert!(second.token > first.token);
    let before = table.clone();
    // The network has kept a copy.
    assert_eq!(table.release(first.token), Err(Stale));
    assert_eq!(table.renew(first.token), Err(Stale));
    assert_eq!(table, before);
}

#[test]
fn a_late_withdrawal_returns_the_token_to_release() {
    let mut table = Table::<u8, 4>::new();
    let anna = granted(table.acquire(0, ANNA, Mode::Exclusive, TIME).unwrap());
    let _ = table.acquire(0, BEN, Mode::Exclusive, TIME);
    assert_eq!(table.stop_waiting(0, ANNA), Some(anna.token));
    assert_eq!(table.stop_waiting(0, BEN), None);
    assert_eq!(table.status(0, BEN), None);
    assert_eq!(table.stop_waiting(0, BEN), None);
}

#[test]
fn a_refused_claim_changes_nothing() {
    let mut table = Table::<u8, 2>::new();
    let _ = table.acquire(0, ANNA, Mode::Shared, TIME);
    let _ = table.acquire(0, BEN, Mode::Shared, TIME);
    let before = table.clone();
    assert_eq!(
        table.acquire(1, CARL, Mode::Shared, TIME),
        Err(AcquireError::Full)
    );
    // Two holders that both waited for an upgrade would deadlock.
    assert_eq!(
        table.acquire(0, ANNA, Mode::Exclusive, TIME),
        Err(AcquireError::OtherMode)
    );
    assert_eq!(table, before);
    table.handle_vanished(ANNA);
    assert!(table.acquire(1, CARL, Mode::Shared, TIME).is_ok());
}

#[test]
fn a_lease_ends_before_the_table_grants_again() {
    let grant = |time| Grant {
        lock: 0,
        owner: ANNA,
        token: Token::new(2).unwrap(),
        time,
    };
    for (time, drift) in [(100, 50_000), (7, 1), (86_400_000, 200), (1, 499_999)] {
        let lease = Lease::new(&grant(ms(time)), at(0), drift);
        // The holder's clock is slow, and the leader's fast.
        let drift = u128::from(drift);
        let shown = u128::from(lease.until().as_micros());
        let holder_ends = shown * 1_000_000 * (1_000_000 + drift);
        let table_ends = u128::from(time) * 1_000 * 1_000_000 * (1_000_000 - drift);
        assert!(holder_ends <= table_ends, "{time} ms, {drift} ppm");
    }
    let mut lease = Lease::new(&grant(ms(100)), at(50), 0);
    assert_eq!(lease.until(), Instant::from_micros(149_999));
    assert!(lease.token(at(149)).is_some());
    assert_eq!(lease.token(at(150)), None);
    assert_eq!(
        lease.token(at(60)),
        None,
        "a clock that runs back brings nothing back"
    );
    assert_eq!(
        Lease::new(&grant(coordination_core::Duration::MAX), at(0), u32::MAX).until(),
        at(0)
    );
}

#[allow(dead_code, reason = "its main function")]
#[path = "../examples/leader.rs"]
mod leader;

#[test]
fn a_leader_that_was_paused_writes_nothing_more() {
    assert_eq!(leader::run().lines, ["anna: begin", "ben: go on"]);
}
