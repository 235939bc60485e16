//! Peers of other releases. Only the previous release is admitted, and the refusal comes last.

use std::assert_matches;

use node_io::RELEASE;
use node_io::peer::{Closed, Phase, Refusal, Stop};

use super::handshake::{fed, hello};
use super::succession::{parse, successor};
use super::*;

/// Changes the release that a greeting states. Without one, it is a greeting of release 8.
fn stating(release: Option<u16>, greeting: &[u8]) -> Vec<u8> {
    let Some(release) = release else {
        // The bit for the number stays set, and a decoder takes the missing number for none.
        let mut bytes = greeting
            .strip_suffix(&RELEASE.to_le_bytes())
            .unwrap()
            .to_vec();
        let len = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) - 2;
        bytes[12..16].copy_from_slice(&len.to_le_bytes());
        return bytes;
    };
    [&greeting[..greeting.len() - 2], &release.to_le_bytes()].concat()
}

/// Returns the acceptor's end, after `from` has dialled as a node of this release.
fn dialled_by(release: Option<u16>, from: &Peers, to: &Peers) -> Connection {
    let hello = hello(from, to.identity().node.value());
    let mut acceptor = fed(to, &stating(release, &hello));
    acceptor.accept(Instant::now(), b"");
    acceptor
}

/// Returns the dialer's end, after `to` has answered as a node of this release.
fn answered_by(release: Option<u16>, from: &Peers, to: &Peers) -> Connection {
    let now = Instant::now();
    let mut dialer = Dialer::new(from, Some(to.identity().node)).connect(now, remote(), b"");
    let mut acceptor = fed(to, dialer.poll_output());
    acceptor.accept(now, b"");
    dialer.handle_sent(dialer.poll_output().len());
    dialer.handle_input(now, &stating(release, acceptor.poll_output()));
    dialer
}

#[test]
fn a_peer_before_the_previous_release_is_refused_at_both_ends_and_told_of_the_full_stop() {
    for release in [None, Some(0), Some(RELEASE - 2)] {
        let (own, old) = (node(1, 1), node(1, 2));
        let acceptor = dialled_by(release, &old, &own);
        let dialer = answered_by(release, &own, &old);
        for end in [&acceptor, &dialer] {
            assert_eq!(end.closed(), Some(&Refusal::Outdated(release).into()));
        }
        assert!(String::from_utf8_lossy(acceptor.poll_output()).contains("full stop"));
        assert!(dialer.poll_output().is_empty(), "a ping would accept it");
        assert_eq!((own.refusals(), own.stop()), (2, None));
        assert_eq!(own.history().address_of(id(2)), None);

        // Its id is free for the upgraded process.
        assert!(Pair::connect(&node(1, 2), &own).carries(b"a"));
    }
}

#[test]
fn a_peer_of_the_previous_or_a_later_release_is_admitted() {
    for release in [RELEASE - 1, RELEASE, RELEASE + 1].map(Some) {
        for meet in [dialled_by, answered_by] {
            assert_eq!(meet(release, &node(1, 1), &node(1, 2)).phase(), Phase::Open);
        }
    }
}

/// Node 2 of cluster 1, which has met node 1.
fn acquaintance() -> Peers {
    let peers = node(1, 2);
    assert!(Pair::connect(&node(1, 1), &peers).carries(b"a"));
    peers
}

#[test]
fn the_program_sees_that_an_old_peer_remembers_its_wiped_node() {
    let wiped = node(0, 1);
    let acceptor = fed(&wiped, &stating(None, &hello(&acquaintance(), 1)));
    assert_eq!(acceptor.phase(), Phase::Asked);
    let old = acceptor.peer().unwrap();
    assert_eq!(old.release, None);
    assert_eq!(old.remembers.as_ref().unwrap().address, "host-1:1");
}

#[test]
fn an_old_peer_stops_a_node_that_was_rolled_back_or_has_founded_a_second_cluster() {
    let (rolled_back, founder) = (node(1, 1), node(2, 1));
    dialled_by(None, &acquaintance(), &rolled_back);
    dialled_by(None, &acquaintance(), &founder);
    assert_matches!(rolled_back.stop(), Some(Stop::RolledBack { .. }));
    assert_matches!(founder.stop(), Some(Stop::Displaced { .. }));

    let rolled_back = node(1, 1);
    answered_by(None, &rolled_back, &acquaintance());
    assert_matches!(rolled_back.stop(), Some(Stop::RolledBack { .. }));
}

#[test]
fn an_old_peer_stops_a_restore_at_an_address_of_its_running_cluster() {
    let mut settings = settings(1);
    settings.backup = Some(7);
    let restoring = node_with(0, 1, settings);
    dialled_by(None, &acquaintance(), &restoring);
    assert_matches!(restoring.stop(), Some(Stop::StillRunning { .. }));
}

#[test]
fn an_old_successor_stops_the_cluster_that_it_has_replaced() {
    let old = successor(2, (2, 2), parse("cluster 2\nreplaces 1\nas successor"));
    let (dialled, dialling) = (node(1, 1), node(1, 1));
    dialled_by(None, &old, &dialled);
    answered_by(None, &dialling, &old);
    for replaced in [dialled, dialling] {
        assert_matches!(replaced.stop(), Some(Stop::Replaced { .. }));
    }
}

#[test]
fn a_probe_is_answered_by_an_old_peer_and_for_one() {
    let now = Instant::now();
    let mut probe = Connection::probe(now, &node(2, 9), remote());
    let acceptor = fed(&node(1, 1), &stating(None, probe.poll_output()));
    probe.handle_input(now, &stating(None, acceptor.poll_output()));
    assert_eq!(probe.closed(), Some(&Closed::Replaced));
    assert_eq!(probe.peer().unwrap().identity, identity(1, 1));
}
