//! Single decisions between successor and copy, and their formats.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::time::Instant;

use node_io::peer::{
    Answer, Claim, Closed, Conflict, Connection, Dialer, History, Inquiry, Intent, Lineage,
    Objection, Peers, Predecessor, Security, TcpInquiry,
};
use node_io::testing::SimulatedDirectory;
use node_io::{ClusterId, file};

use super::super::restarted;
use super::{Pair, id, member, node, pass, probe, remote, successor};

/// The nodes that can be reached. Only `host-1:1` and `alias:1` have a socket address, the same.
pub(super) struct Reachable<'a>(pub(super) &'a [Peers]);

impl Inquiry for Reachable<'_> {
    fn look_up(&mut self, name: &str) -> Vec<SocketAddr> {
        Vec::from_iter(["host-1:1", "alias:1"].contains(&name).then(remote))
    }

    fn ask(&mut self, addresses: &[String]) -> Vec<(String, Answer)> {
        let ask = |peers: &Peers| {
            let now = Instant::now();
            let mut dialer = Connection::probe(now, &node(0, 9), remote());
            let mut acceptor = Connection::incoming(now, peers, remote());
            pass(now, &mut dialer, &mut acceptor);
            pass(now, &mut acceptor, &mut dialer);
            let greeting = dialer
                .peer()
                .filter(|peer| addresses.contains(&peer.address))?;
            Some((
                greeting.address.clone(),
                Answer::Node(Box::new(greeting.clone())),
            ))
        };
        self.0.iter().filter_map(ask).collect()
    }
}

pub(super) fn text_of(lineage: &Lineage) -> String {
    let mut directory = SimulatedDirectory::new();
    lineage.clone().store(&mut directory).unwrap();
    String::from_utf8(file::load(&mut directory, "lineage").unwrap().unwrap()).unwrap()
}

pub(crate) fn parse(text: &str) -> Lineage {
    let mut directory = SimulatedDirectory::new();
    file::store(&mut directory, "lineage", text.as_bytes()).unwrap();
    Lineage::load(&mut directory).unwrap().unwrap()
}

pub(super) fn proposal(cluster: u64, old: &str) -> Lineage {
    let predecessor = Predecessor {
        cluster: ClusterId::new(1),
        addresses: vec![old.into()],
        last: (1, 5),
    };
    Lineage::propose(Some(predecessor)).assign(ClusterId::new(cluster), None)
}

/// Stores a lineage, and returns it as the next start leaves it.
pub(super) fn reviewed(
    lineage: &Lineage,
    claim: &Claim,
    inquiry: &mut dyn Inquiry,
) -> std::io::Result<Lineage> {
    let mut directory = SimulatedDirectory::new();
    lineage.clone().store(&mut directory).unwrap();
    Lineage::review(&mut directory, lineage.cluster(), claim, inquiry)?;
    Ok(Lineage::load(&mut directory).unwrap().unwrap())
}

pub(super) fn decide(lineage: &Lineage, intent: Option<Intent>, address: &str) -> Lineage {
    let claim = Claim::new(intent, [address.into()]);
    match intent {
        Some(_) => lineage.decide(&claim, &mut Reachable(&[])).unwrap(),
        None => reviewed(lineage, &claim, &mut Reachable(&[])).unwrap(),
    }
}

#[test]
fn a_new_cluster_needs_its_intent_at_any_address() {
    for address in ["old:1", "new:1"] {
        let (mut lineage, claim) = (proposal(2, "old:1"), Claim::new(None, [address.into()]));
        let decided = lineage.decide(&claim, &mut Reachable(&[]));
        assert_eq!(decided, Err(Objection::Unstated));
        assert_eq!(lineage.postpone(&claim), Err(Objection::Unstated));
    }
}

#[test]
fn names_match_as_text_or_after_a_lookup_and_wildcards_never() {
    for (old, new, intent) in [
        ("gone:1", "gone:1", Intent::Successor),
        ("host-1:1", "alias:1", Intent::Successor),
        ("gone:1", "lost:1", Intent::Copy),
        ("0.0.0.0:1", "0.0.0.0:1", Intent::Copy),
        ("", "", Intent::Copy),
    ] {
        let found = decide(&proposal(2, old), None, new).succession().unwrap();
        assert_eq!(
            (found.intent, found.is_inferred),
            (intent, true),
            "{old} {new}"
        );
    }
}

#[test]
fn an_inferred_copy_raises_an_alarm_until_it_learns_of_its_promotion() {
    let copy = decide(&proposal(2, "host-1:1"), None, "host-8:1");
    let dialled = successor(2, (2, 8), copy.clone());
    let pair = Pair::connect(&member(1, 1), &dialled);
    assert_eq!(
        pair.dialer.closed().unwrap().other_cluster(),
        Some(ClusterId::new(2))
    );
    assert_eq!(
        dialled.succession().unwrap().conflict,
        Some(Conflict::DialledByOriginal(ClusterId::new(1)))
    );

    let promoted = decide(&copy, Some(Intent::Successor), "host-9:1");
    Pair::connect(&successor(2, (3, 9), promoted.clone()), &dialled);
    assert_eq!(dialled.succession(), promoted.succession());
}

#[test]
fn two_grown_successors_that_meet_both_raise_an_alarm() {
    let both = [2, 3].map(|cluster| {
        let lineage = decide(&proposal(cluster, "host-1:1"), Some(Intent::Successor), "");
        successor(cluster, (1, cluster), lineage)
    });
    probe(&both[0], &both[1]);
    let expected = [3, 2].map(|other| Some(Conflict::SecondSuccessor(ClusterId::new(other))));
    assert_eq!(
        both.map(|peers| peers.succession().unwrap().conflict),
        expected
    );
}

#[test]
fn an_upgraded_cluster_at_an_old_address_is_a_copy_if_the_original_answers() {
    let released = parse("cluster 2\nreplaces 1\naddress host-1:1\naddress host-2:1\ngrown\n");
    let claim = Claim::new(None, ["host-2:1".into()]);
    for (running, intent) in [
        (vec![member(1, 1)], Intent::Copy),
        (vec![], Intent::Successor),
    ] {
        let decided = released.decide(&claim, &mut Reachable(&running)).unwrap();
        assert_eq!(decided.succession().unwrap().intent, intent);
    }
}

#[slow]
#[test]
fn a_listener_that_hangs_prevents_a_new_successor_and_demotes_no_upgraded_one() {
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = hanging.local_addr().unwrap().to_string();
    let mut inquiry = TcpInquiry::new("test", id(1), Security::Loopback).unwrap();
    let decided =
        proposal(2, &address).decide(&Claim::new(Some(Intent::Successor), []), &mut inquiry);
    let released = parse(&format!(
        "cluster 2\nreplaces 1\naddress {address}\ngrown\n"
    ));
    let mut in_place = Claim::default();
    in_place.is_in_place = true;
    let upgraded = released.decide(&in_place, &mut inquiry).unwrap();
    assert_eq!(upgraded.succession().unwrap().intent, Intent::Successor);
    assert_eq!(decided, Err(Objection::Unidentified { address }));
}

#[test]
fn a_proposal_a_successor_and_a_copy_keep_their_lines() {
    let text = |relation: &str, place: &str, rest: &str| {
        format!(
            "cluster 0000000000000002\n{relation} 0000000000000001\n{place} old:1\nlast 3 1f\n\
             created 0000000000000064\n{rest}"
        )
    };
    let stored = text(
        "replaces",
        "address",
        "proposed\nplace old:2\nlisted new:2\n",
    );
    let proposal = parse(&stored);
    assert_eq!(text_of(&proposal), stored);
    for (address, stored) in [
        (
            "old:2",
            text("replaces", "address", "as successor\ninferred\n"),
        ),
        ("new:1", text("copies", "original", "as copy\ninferred\n")),
    ] {
        let decided = decide(&proposal, None, address);
        assert_eq!((parse(&stored), text_of(&decided)), (decided, stored));
    }
}

#[test]
fn the_greeting_of_a_learner_of_a_copy_keeps_its_bytes() {
    let text = "cluster 0000000000000002\nlast 0 0\ncreated 0000000000000064\nas copy\n";
    let peers = restarted(2, 1, History::parse("node 2 7 9 new:2").unwrap());
    peers.set_lineage(parse(text));
    peers.set_learner(true);
    let hello = Dialer::new(&peers, Some(id(2))).connect(Instant::now(), remote(), b"");

    let sighting = [7, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0];
    let (no_address, no_application, features, no_backup) = ([0], [0; 2], [11], [0; 9]);
    let end = [
        &sighting[..],
        &no_address,
        &no_application,
        &features,
        &no_backup,
        &[67, 0],
        text.as_bytes(),
        b"\x05new:2",
        &node_io::RELEASE.to_le_bytes(),
    ];
    let bytes = hello.poll_output();
    assert!(bytes.ends_with(&end.concat()), "{bytes:?}");
}

#[test]
fn a_recovery_that_is_repeated_before_its_first_start_is_decided_like_the_first() {
    let mut directory = SimulatedDirectory::new();
    proposal(2, "old:1").store(&mut directory).unwrap();
    let between = Predecessor {
        cluster: ClusterId::new(2),
        addresses: vec!["new:1".into()],
        last: (2, 6),
    };
    let mut again = Lineage::propose(Some(between));
    again.inherit(&mut directory);
    for address in ["old:1", "new:1"] {
        assert_eq!(
            decide(&again, None, address).succession(),
            decide(&proposal(2, "old:1"), None, address).succession()
        );
    }
}

#[test]
fn a_stated_copy_is_not_promoted_at_its_first_start() {
    let (mut directory, mut copy) = (SimulatedDirectory::new(), proposal(2, "old:1"));
    copy.postpone(&Claim::new(Some(Intent::Copy), [])).unwrap();
    copy.store(&mut directory).unwrap();
    let claim = Claim::new(Some(Intent::Successor), []);
    let error = Lineage::review(
        &mut directory,
        ClusterId::new(2),
        &claim,
        &mut Reachable(&[]),
    )
    .unwrap_err();
    assert_eq!(
        Objection::of(&error),
        Some(&Objection::Contradicts(Intent::Copy))
    );
}

#[test]
fn a_listener_that_refuses_the_question_prevents_a_successor() {
    // A refusal with a text, and an answer in a later version of the protocol.
    for answer in [
        b"node-io\n\x01\xff\xff\xff\x03\0\0\0\x01no",
        b"node-io\n\x02\xff\xff\xff\x03\0\0\0\x01no",
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            stream.write_all(answer)?;
            stream.read_to_end(&mut Vec::new())
        });
        let mut inquiry = TcpInquiry::new("test", id(1), Security::Loopback).unwrap();
        let decided =
            proposal(2, &address).decide(&Claim::new(Some(Intent::Successor), []), &mut inquiry);
        assert_eq!(decided, Err(Objection::Unidentified { address }));
    }
}

#[test]
fn the_refusal_of_a_nodes_own_id_keeps_its_released_text() {
    let released = Closed::RefusedByPeer("both have the same id; give one of them another".into());
    let pair = Pair::connect(&member(1, 1), &member(1, 1));
    assert_eq!(pair.dialer.closed(), Some(&released));
    assert!(released.is_own_id() && pair.acceptor.closed().unwrap().is_own_id());
}
