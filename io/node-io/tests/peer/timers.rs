//! The timeouts of a connection, and the backoff between dials.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use node_io::peer::{Closed, Connection, Dialer, Refusal};

use super::bulk::queue;
use super::{Pair, id, node, pass, remote};

/// An eighth of the default timeout.
pub(super) const TICK: Duration = Duration::from_millis(250);

/// The tick at which a connection without input ends, if it does.
fn last_tick(connection: &mut Connection) -> Option<u32> {
    (1..1000).find(|_| {
        connection.handle_sent(connection.poll_output().len());
        connection.handle_timeout(connection.poll_timeout());
        connection.closed() == Some(&Closed::Silent)
    })
}

#[test]
fn an_idle_end_pings_every_eighth_of_the_timeout_and_no_sooner() {
    let mut pair = Pair::of_members();
    for ticks in 1..4 {
        let due = pair.now + ticks * TICK;
        assert_eq!(pair.dialer.poll_timeout(), due);
        pair.dialer.handle_timeout(due - Duration::from_millis(1));
        assert!(pair.dialer.poll_output().is_empty());
        pair.dialer.handle_timeout(due);
        assert!(!pair.dialer.poll_output().is_empty());
        pair.exchange();
    }
}

#[test]
fn a_dialer_waits_two_timeouts_for_the_answer_and_one_for_a_ping() {
    let mut unanswered = Dialer::new(&node(1, 1), None).connect(Instant::now(), remote(), &[]);
    assert_eq!(last_tick(&mut unanswered), Some(2 * 8 + 1));
    assert_eq!(last_tick(&mut Pair::of_members().dialer), Some(8 + 1));
}

#[test]
fn a_peer_that_pings_and_reads_nothing_is_given_up_after_four_timeouts() {
    let mut pair = Pair::of_members();
    pair.dialer.send(pair.now, &mut queue(&[b"unread"]));
    let last = (1..100).find(|_| {
        let now = pair.dialer.poll_timeout();
        pair.acceptor
            .handle_input(now, &queue(&[b"keeps this end open"]));
        pair.acceptor.handle_timeout(now);
        pass(now, &mut pair.acceptor, &mut pair.dialer);
        pair.dialer.handle_sent(0);
        pair.dialer.handle_timeout(now);
        pair.dialer.closed() == Some(&Closed::Silent)
    });
    assert_eq!(last, Some(4 * 8 + 1));
}

#[test]
fn the_backoff_doubles_up_to_a_quarter_of_the_timeout_until_a_handshake_succeeds() {
    let longest = Duration::from_millis(500);
    let lost = Closed::Lost(ErrorKind::ConnectionReset);
    let mut dialer = Dialer::new(&node(1, 1), Some(id(2)));
    for closed in [
        &lost,
        &Closed::Silent,
        &Closed::Deferred,
        &Closed::Unanswered,
    ] {
        for divisor in [32, 16, 8, 4, 2, 1, 1] {
            assert_eq!(dialer.handle_closed(closed), longest / divisor);
        }
        dialer.handle_open();
    }
    assert_eq!(dialer.handle_closed(&Refusal::OwnId.into()), longest);
}
