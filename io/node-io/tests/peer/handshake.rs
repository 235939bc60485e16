//! Each rule of the handshake, without sockets.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use harness::journal_histories::warnings;
use node_io::peer::{Closed, Connection, Dialer, History, Peers, Phase, Refusal, Security, Stop};
use node_io::testing::SimulatedDirectory;
use node_io::{ClusterId, file};

use super::{Pair, id, identity, node, node_with, remote, restarted, settings, start};

/// Node 1 of a cluster with the members 1 to 3.
pub(super) fn first_of_three(history: History) -> Peers {
    let peers = restarted(1, 1, history);
    peers.set_members([1, 2, 3].map(id));
    peers
}

pub(super) fn fed(to: &Peers, bytes: &[u8]) -> Connection {
    let mut connection = Connection::incoming(Instant::now(), to, remote());
    connection.handle_input(Instant::now(), bytes);
    connection
}

pub(super) fn hello(from: &Peers, to: u64) -> Vec<u8> {
    let dialled = Dialer::new(from, Some(id(to))).connect(Instant::now(), remote(), b"hi");
    dialled.poll_output().to_vec()
}

#[test]
fn both_ends_learn_who_the_other_is_and_frames_pass() {
    let mut pair = Pair::of_members();
    let (dialer, acceptor) = (pair.acceptor.peer().unwrap(), pair.dialer.peer().unwrap());
    assert_eq!(
        (&dialer.identity, &*dialer.address),
        (&identity(1, 1), "host-1:1")
    );
    assert_eq!(
        (&*dialer.application, &*acceptor.application),
        (&b"hello"[..], &b"welcome"[..])
    );
    assert_eq!(
        [dialer.release, acceptor.release],
        [Some(node_io::RELEASE); 2]
    );
    assert!(pair.carries(b"") && pair.carries(&vec![7; 1 << 20]));
    assert!(!pair.carries(&vec![7; (1 << 20) + 1]));
    assert_eq!(pair.acceptor.closed(), Some(&Refusal::Frame.into()));
}

#[test]
fn another_cluster_is_refused_logged_once_and_counted_on_both_sides() {
    let (staging, production) = (node(2, 2), node(1, 1));
    let attempts = || (0..5).all(|_| !Pair::connect(&staging, &production).carries(b"command"));
    let (is_refused, lines) = warnings(attempts);
    assert!(is_refused);
    assert_eq!(lines.len(), 2, "{lines:?}");
    let names_both =
        |line: &String| line.contains("0000000000000001") && line.contains("0000000000000002");
    assert!(lines.iter().all(names_both), "{lines:?}");
    assert_eq!((staging.refusals(), production.refusals()), (5, 5));
    assert_eq!((staging.stop(), production.stop()), (None, None));
}

#[test]
fn a_connection_from_before_either_end_had_a_cluster_carries_no_frame_of_another() {
    for [first, second] in [[0, 0], [2, 0], [0, 1]] {
        let (dialer, acceptor) = (node(first, 2), node(second, 1));
        let mut pair = Pair::connect(&dialer, &acceptor);
        assert!(pair.carries(b"may I join"));
        dialer.set_cluster(ClusterId::new(2));
        acceptor.set_cluster(ClusterId::new(1));
        assert!(!pair.carries(b"command"), "{first} {second}");
    }
    let joiner = node(0, 2);
    let mut pair = Pair::connect(&joiner, &node(1, 1));
    joiner.set_cluster(ClusterId::new(1));
    assert!(pair.carries(b"command"));
}

#[test]
fn a_wrong_address_program_id_or_version_is_refused_with_its_cure() {
    let refusal = |from: &Peers, to| Pair::dial(&mut Dialer::new(from, to), &node(1, 1)).reasons();
    let says = |reasons: [String; 2], text| {
        assert!(reasons.iter().all(|it| it.contains(text)), "{reasons:?}")
    };
    says(
        refusal(&node(1, 2), Some(id(3))),
        "node 3 was dialled, and node 1 is there; correct",
    );
    says(refusal(&node(1, 1), None), "both have the same id");
    let mut other = identity(1, 2);
    other.program = "other".into();
    says(
        refusal(&start(other, settings(2), History::default()), None),
        "another program, other",
    );
    let mut other = identity(1, 2);
    other.program = "cluster-staging".into();
    says(
        refusal(&start(other, settings(2), History::default()), None),
        "another cluster, named staging; correct the cluster name",
    );
    let mut newer = hello(&node(1, 2), 1);
    newer[8] = 2;
    assert_eq!(
        fed(&node(1, 1), &newer).closed(),
        Some(&Refusal::Version(2).into())
    );
    let http = fed(&node(1, 1), b"GET / HTTP/1.1\r\n\r\n");
    assert_eq!(
        (http.closed(), http.poll_output()),
        (Some(&Refusal::NotAPeer.into()), &[][..])
    );
}

#[test]
fn the_reason_of_a_program_reaches_the_dialer_and_forges_no_line() {
    let now = Instant::now();
    let mut dialer = Dialer::new(&node(1, 2), None).connect(now, remote(), &[]);
    let mut acceptor = fed(&node(1, 1), dialer.poll_output());
    assert_eq!(acceptor.phase(), Phase::Asked);
    acceptor.refuse(now, "no\nERROR forged");
    dialer.handle_input(now, acceptor.poll_output());
    assert_eq!(
        dialer.closed(),
        Some(&Closed::RefusedByPeer("no\\nERROR forged".into()))
    );
}

#[test]
fn an_older_copy_stops_whichever_end_dials_and_however_often_it_starts() {
    let (first, peer) = (node(1, 1), node(1, 2));
    let copy = first.history();
    assert!(Pair::connect(&first, &peer).carries(b"a"));
    let second = restarted(1, 1, first.history());
    assert!(Pair::connect(&second, &peer).carries(b"b"));
    let mut old = restarted(1, 1, copy.clone());
    for round in 0..4 {
        let (from, to) = if round % 2 == 0 {
            (&old, &peer)
        } else {
            (&peer, &old)
        };
        assert!(!Pair::connect(from, to).carries(b"vote"));
        assert_eq!(old.stop(), Some(Stop::RolledBack { peer: id(2) }));
        assert!(
            !Pair::connect(&old, &node(1, 3)).carries(b"vote"),
            "it has stopped for all"
        );
        old = restarted(1, 1, copy.clone());
    }
    // A wiped node is another incarnation, and does not make the peer forget the first.
    let mut wiped = identity(1, 1);
    wiped.incarnation += 1;
    assert!(Pair::connect(&start(wiped, settings(1), History::default()), &peer).carries(b"c"));
    assert!(!Pair::connect(&old, &peer).carries(b"vote"));
    assert_eq!(peer.stop(), None);
}

#[test]
fn a_second_process_stops_only_after_the_first_has_answered() {
    let (first, peer) = (node(1, 1), node(1, 2));
    let mut link = Pair::connect(&first, &peer);
    let second = restarted(1, 1, first.history());
    let is_deferred = || Pair::connect(&second, &peer).dialer.closed() == Some(&Closed::Deferred);
    assert!(is_deferred());
    // Frames that were already in flight prove nothing.
    assert!(link.carries(b"a") && is_deferred());
    link.tick();
    assert!(!is_deferred());
    assert_eq!(
        (first.stop(), second.stop()),
        (None, Some(Stop::Duplicate { peer: id(2) }))
    );
    assert!(link.carries(b"b"));
}

#[test]
fn a_restart_after_a_power_cut_waits_for_the_silent_connection() {
    let (first, peer) = (node(1, 1), node(1, 2));
    let mut half_open = Pair::connect(&first, &peer).acceptor;
    let second = restarted(1, 1, first.history());
    let mut ticks = 0;
    while !Pair::connect(&second, &peer).carries(b"a") {
        // However long this node was stalled, it counts as one tick.
        half_open.handle_timeout(half_open.poll_timeout() + Duration::from_secs(3600));
        ticks += 1;
        assert_eq!(second.stop(), None);
    }
    assert_eq!((ticks, half_open.closed()), (9, Some(&Closed::Silent)));
}

#[test]
fn pings_keep_an_idle_connection_and_a_slow_handshake_ends() {
    let mut pair = Pair::of_members();
    (0..100).for_each(|_| pair.tick());
    assert!(pair.carries(b"a"));
    let mut slow = fed(&node(1, 1), &[]);
    for byte in &hello(&node(1, 2), 1)[..17] {
        assert_eq!(slow.phase(), Phase::Handshake);
        slow.handle_input(slow.poll_timeout(), &[*byte]);
        slow.handle_timeout(slow.poll_timeout());
    }
    assert_eq!(slow.closed(), Some(&Refusal::Slow.into()));
}

#[test]
fn a_wiped_founder_stops_when_its_old_cluster_dials_and_no_other_node_does() {
    let member = node(1, 2);
    assert!(Pair::connect(&node(1, 1), &member).carries(b"a"));
    let stop_of = |founder: Peers| {
        assert!(!Pair::connect(&member, &founder).carries(b"b"));
        founder.stop()
    };
    let (peer, cluster) = (id(2), ClusterId::new(1));
    assert_eq!(stop_of(node(7, 1)), Some(Stop::Displaced { peer, cluster }));
    let elsewhere = node_with(7, 1, settings(9));
    assert_eq!(
        stop_of(elsewhere),
        None,
        "the member merely has a wrong address"
    );
    let restored = node(7, 1);
    restored.settle();
    assert_eq!(stop_of(restored), None);
    let established = node(7, 1);
    assert!(Pair::connect(&node(7, 3), &established).carries(b"c"));
    assert_eq!(stop_of(restarted(7, 1, established.history())), None);
}

#[test]
fn non_members_cannot_evict_a_member() {
    let peer = node(1, 1);
    peer.set_members([1, 2].map(id));
    let mut pairs: Vec<_> = (2..100)
        .map(|from| Pair::connect(&node(1, from), &peer))
        .collect();
    let open: Vec<bool> = pairs.iter_mut().map(|pair| pair.carries(b"a")).collect();
    assert!(open[0] && open[97]);
    assert_eq!(open.iter().filter(|it| **it).count(), 1 + 32);
}

#[test]
fn a_peer_of_release_2_is_refused_in_both_directions_and_the_log_names_the_full_stop() {
    let peers = node(1, 1);
    // raft-driver sent its id and its address, and then frames without waiting for an answer.
    let old_hello = b"\x02\0\0\0\0\0\0\0\x03\0\0\0a:1\x01\0\0\0\x09";
    let (mut accepted, lines) = warnings(|| fed(&peers, old_hello));
    assert_eq!(accepted.closed(), Some(&Refusal::NotAPeer.into()));
    assert_eq!(accepted.poll_frames(Instant::now()), None);
    assert!(lines[0].contains("full stop"), "{lines:?}");

    // Such a peer hangs up on a hello.
    let mut dialled = Dialer::new(&peers, Some(id(2))).connect(Instant::now(), remote(), &[]);
    let ((), lines) = warnings(|| dialled.handle_lost(Instant::now(), ErrorKind::UnexpectedEof));
    assert_eq!(dialled.closed(), Some(&Closed::Unanswered));
    assert!(lines[0].contains("full stop"), "{lines:?}");
}

#[test]
fn a_start_number_is_announced_only_when_it_is_stored() {
    let directory = SimulatedDirectory::new();
    let open = || Peers::open(directory.clone(), identity(1, 1), settings(1)).unwrap();
    let peer = node(1, 2);
    for round in 0..6 {
        // Every other start finds the disk full.
        let used = directory.files().values().map(|it| it.len() as u64).sum();
        directory.set_capacity((round % 2 == 1).then_some(used));
        assert!(Pair::connect(&open(), &peer).carries(b"a"), "start {round}");
        directory.power_cycle(round);
    }
}

#[test]
fn what_a_node_has_seen_of_a_peer_is_stored() {
    let directory = SimulatedDirectory::new();
    let open = || Peers::open(directory.clone(), identity(1, 1), settings(1)).unwrap();
    assert!(Pair::connect(&node(1, 2), &open()).carries(b"a"));
    directory.power_cycle(1);
    let forgetful = node(1, 2);
    assert!(!Pair::connect(&forgetful, &open()).carries(b"b"));
    assert_eq!(forgetful.stop(), Some(Stop::RolledBack { peer: id(1) }));
}

#[test]
fn outside_loopback_a_node_needs_tls_or_an_opt_out() {
    let (mut settings, anywhere) = (settings(1), ([0, 0, 0, 0], 1).into());
    assert!(settings.check_listen(remote()).is_ok());
    assert!(
        settings
            .check_listen(anywhere)
            .unwrap_err()
            .to_string()
            .contains("configure TLS")
    );
    settings.security = Security::Insecure;
    let (checked, lines) = warnings(|| settings.check_listen(anywhere));
    assert!(checked.is_ok() && lines[0].contains("without TLS"));
}

/// Converts the handshake of an ordinary cluster to that of release 3, which ends before the
/// features. Keeps the data after it.
fn without_features(bytes: &[u8]) -> Vec<u8> {
    let end = [&[9][..], &[0; 11], &node_io::RELEASE.to_le_bytes()].concat();
    let len = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) - end.len() as u32;
    let (greeting, rest) = bytes[16..].split_at(len as usize);
    let rest = rest.strip_prefix(&end[..]).unwrap();
    [&bytes[..12], &len.to_le_bytes(), greeting, rest].concat()
}

#[test]
fn version_1_of_the_handshake_and_of_the_file_keeps_its_bytes() {
    let mut directory = SimulatedDirectory::new();
    directory.put("peers", include_bytes!("../specimens/peers-1/peers"));
    let history = History::load(&mut directory).unwrap().unwrap();
    let mut stored = SimulatedDirectory::new();
    history.store(&mut stored).unwrap();
    let [written, fixture] =
        [&mut stored, &mut directory].map(|it| file::load(it, "peers").unwrap());
    assert_eq!(
        written.as_deref(),
        fixture.unwrap().strip_suffix(b"upgraded\n")
    );

    let dialer = Peers::new(identity(1, 1), settings(1), history, 0x77).unwrap();
    let other = Peers::new(
        identity(1, 2),
        settings(2),
        History::parse("own c").unwrap(),
        0x88,
    )
    .unwrap();
    let now = Instant::now();
    let mut dialled = Dialer::new(&dialer, Some(id(2))).connect(now, remote(), b"hi");
    let mut accepted = fed(&other, dialled.poll_output());
    accepted.accept(now, b"ho");
    dialled.handle_input(now, accepted.poll_output());
    dialled.send(now, &mut vec![1, 0, 0, 0, 9]);
    let hex = |it: &Connection| {
        without_features(it.poll_output())
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<String>()
    };
    let text = format!("{}\n{}\n", hex(&dialled), hex(&accepted));
    assert_eq!(text, include_str!("../specimens/peers-1/handshake.hex"));
}

#[test]
fn a_node_without_a_cluster_stops_no_member_over_a_contested_id() {
    let (wiped, stranger, member) = (node(0, 1), node(2, 2), node(1, 2));
    let mut link = Pair::connect(&stranger, &wiped);
    Pair::connect(&member, &wiped);
    link.tick();
    let refused = Pair::connect(&member, &wiped);
    assert_eq!(refused.acceptor.closed(), Some(&Refusal::Contested.into()));
    assert_eq!(member.stop(), None);
}

#[test]
fn a_restart_loop_keeps_the_start_that_a_member_remembers() {
    let (first, peer) = (first_of_three(History::default()), node(1, 2));
    let mut pair = Pair::connect(&first, &peer);
    pair.tick();
    let (mut directory, mut history) = (SimulatedDirectory::new(), first.history());
    (1..=20_000).for_each(|start| history.add_start(start));
    history.store(&mut directory).unwrap();
    assert!(directory.files()["peers"].len() < 100_000);
    drop(pair);
    let history = History::load(&mut directory).unwrap().unwrap();
    assert!(Pair::connect(&first_of_three(history), &peer).carries(b"a"));
}

#[test]
fn an_older_copy_stays_stopped_after_a_restart() {
    let (directory, peer) = (SimulatedDirectory::new(), node(1, 2));
    assert!(Pair::connect(&node(1, 1), &peer).carries(b"a"));
    let open = || Peers::open(directory.clone(), identity(1, 1), settings(1)).unwrap();
    assert!(!Pair::connect(&open(), &peer).carries(b"b"));
    assert_eq!(open().stop(), Some(Stop::RolledBack { peer: id(2) }));
    assert!(!Pair::connect(&open(), &node(1, 3)).carries(b"c"));
    let recovered = Peers::open(directory.clone(), identity(2, 1), settings(1));
    assert_eq!(recovered.unwrap().stop(), None);
}

#[test]
fn only_the_latest_eight_contenders_for_an_id_are_remembered() {
    let peer = node(1, 2);
    let mut link = Pair::connect(&node(1, 1), &peer);
    let contenders = [(); 9].map(|()| node(1, 1));
    let contend = |from| Pair::connect(from, &peer).acceptor.closed().cloned();
    for contender in &contenders {
        assert_eq!(contend(contender), Some(Refusal::Busy.into()));
    }
    assert_eq!(peer.refusals(), 0, "a wait is normal after a restart");

    link.tick();
    assert_eq!(contend(&contenders[1]), Some(Refusal::Duplicate.into()));
    assert_eq!(contend(&contenders[0]), Some(Refusal::Busy.into()));
}

#[test]
fn a_restored_node_is_displaced_by_any_cluster_but_its_predecessor() {
    let member = node(1, 2);
    assert!(Pair::connect(&node(1, 1), &member).carries(b"a"));
    for (predecessor, text) in [(1, "another cluster"), (5, "node 1 has stopped")] {
        let restored = node(7, 1);
        restored.set_predecessor(ClusterId::new(predecessor));
        assert!(Pair::connect(&member, &restored).reasons()[0].contains(text));
        assert_eq!(restored.stop().is_some(), predecessor != 1);
    }
}
