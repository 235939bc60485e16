//! The timeouts of a connection, and the backoff between dials.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use node_io::peer::{Closed, Connection, Dialer, History, Phase, Refusal};

use super::bulk::queue;
use super::handshake::{fed, with_legacy};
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
fn a_silent_legacy_connection_ends_only_if_a_non_member_has_dialled_it() {
    for (other, expected) in [(2_u64, None), (9, Some(16 * 8 + 1))] {
        let peers = with_legacy(1, 1, History::default());
        let now = Instant::now();
        // The hello arrives in two parts.
        let mut accepted = fed(&peers, b"OLD");
        accepted.handle_input(now, &other.to_le_bytes());
        accepted.accept(now, &[]);
        assert_eq!(last_tick(&mut accepted), expected);

        let mut dialer = Dialer::new(&peers, Some(id(other)));
        dialer.connect(now, remote(), &[]);
        dialer.handle_closed(&Closed::Unanswered);
        let mut dialled = dialer.connect(now, remote(), &[]);
        dialled.handle_input(now, &[&b"OLD"[..], &other.to_le_bytes()].concat());
        assert_eq!(
            (last_tick(&mut dialled), dialled.phase()),
            (None, Phase::Open)
        );

        // Once the peer dials with the current handshake, this node has to do so too.
        let _upgraded = Pair::connect(&node(1, other), &peers);
        dialled.handle_timeout(dialled.poll_timeout());
        assert_eq!(dialled.closed(), Some(&Closed::Replaced));
    }
}

#[test]
fn the_backoff_doubles_up_to_a_quarter_of_the_timeout_until_a_handshake_succeeds() {
    let longest = Duration::from_millis(500);
    let lost = Closed::Lost(ErrorKind::ConnectionReset);
    let mut dialer = Dialer::new(&with_legacy(1, 1, History::default()), Some(id(2)));
    for closed in [&lost, &Closed::Silent, &Closed::Deferred] {
        for divisor in [32, 16, 8, 4, 2, 1, 1] {
            assert_eq!(dialer.handle_closed(closed), longest / divisor);
        }
        dialer.handle_open();
    }
    assert_eq!(dialer.handle_closed(&Refusal::OwnId.into()), longest);

    // A legacy handshake may succeed although the peer hangs up each time.
    dialer.connect(Instant::now(), remote(), &[]);
    assert_eq!(dialer.handle_closed(&Closed::Unanswered), Duration::ZERO);
    dialer.connect(Instant::now(), remote(), &[]);
    dialer.handle_open();
    assert_eq!(dialer.handle_closed(&lost), longest / 4);
}
