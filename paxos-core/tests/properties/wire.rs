//! The encodings match docs/WIRE.md exactly, and each message has only one.

use std::collections::BTreeMap;
use std::fmt::Debug;

use clocks::{Canonical, Jitter};
use paxos_core::multi::{Chain, Link, Multi, Recovered, Slot, Survey};
use paxos_core::register::{Floor, State};
use paxos_core::synod::{Memory, Message, Vote};
use paxos_core::{Ballot, Epoch, elect};

use crate::cluster::{Cluster, Node, TIMEOUT, WINDOW, config, member};
use crate::host::bytes_of;

const DOCUMENT: &str = include_str!("../../../docs/WIRE.md");

/// The document's test vectors: the code blocks tagged `paxos NAME`. Each line has hexadecimal
/// bytes, a bar and a description.
fn vectors() -> BTreeMap<&'static str, Vec<u8>> {
    let mut vectors = BTreeMap::new();
    for block in DOCUMENT.split("```paxos ").skip(1) {
        let block = block.split("```").next().expect("a part before the end");
        let (name, lines) = block.split_once('\n').expect("a name");
        let digits = |line: &'static str| line.split('|').next().expect("a part before the bar");
        let bytes = lines
            .lines()
            .flat_map(|line| digits(line).split_whitespace());
        let bytes = bytes.map(|byte| u8::from_str_radix(byte, 16).expect("two hexadecimal digits"));
        let earlier = vectors.insert(name.trim(), bytes.collect());
        assert!(earlier.is_none(), "{name} appears twice in the document");
    }
    vectors
}

/// The encodings that the code produces, by name.
#[derive(Default)]
struct Encodings(Vec<(&'static str, Vec<u8>)>);

impl Encodings {
    fn value<T: Canonical + PartialEq + Debug>(&mut self, name: &'static str, value: T) {
        let bytes = bytes_of(&value);
        assert_eq!(T::from_bytes(&bytes), Ok(value));
        self.0.push((name, bytes));
    }

    /// Records a member's first frame of this kind, and delivers all of its frames.
    fn frame(&mut self, name: &'static str, kind: u8, cluster: &mut Cluster, from: usize) {
        cluster.persist(from);
        let envelopes = cluster.outbox(from);
        let is_it = |envelope: &&(_, _, Vec<u8>)| envelope.2[0] == kind;
        let (_, _, bytes) = envelopes.iter().find(is_it).expect(name);
        self.0.push((name, bytes.clone()));
        cluster.deliver(envelopes);
    }
}

fn messages(encodings: &mut Encodings) {
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let later = Ballot::first(Epoch::new(3).expect("an epoch"), member(2));
    let vote = Vote {
        ballot,
        value: 42_u16,
    };
    encodings.value("ballot", later.next(member(5)).expect("another round"));
    encodings.value("prepare", Message::<u16>::Prepare { ballot: later });
    let promise = |vote| Message::Promise {
        ballot: later,
        vote,
    };
    encodings.value("promise", promise(None));
    encodings.value("promise-with-vote", promise(Some(vote)));
    encodings.value("accept", Message::Accept(vote));
    encodings.value("accepted", Message::<u16>::Accepted { ballot });
    encodings.value("refused", Message::<u16>::Refused { promised: later });
    encodings.value("chosen", Message::Chosen { value: 42_u16 });
    let next = ballot.next(member(1)).expect("another round");
    let unseen = Message::<u16>::AcceptUnseen { ballot, next };
    encodings.value("accept-unseen", unseen);
    let unseen = Message::<u16>::PromiseUnseen {
        ballot: later,
        voted: ballot,
    };
    encodings.value("promise-unseen", unseen);
    encodings.value("ask", elect::Message::Ask { round: 7 });
    let answer = |leader| elect::Message::Answer {
        round: 7,
        leader,
        is_content: leader.is_some(),
    };
    encodings.value("answer", answer(Some(later)));
    encodings.value("answer-nobody", answer(None));
}

fn facts(encodings: &mut Encodings) {
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let mut acceptor = paxos_core::synod::Acceptor::restore(Memory::<u16>::BLANK, 1);
    encodings.value("memory-blank", *acceptor.memory());
    acceptor.handle_prepare(ballot);
    encodings.value("memory-promise", *acceptor.memory());
    let vote = Vote { ballot, value: 42 };
    acceptor.handle_accept(vote).expect("the first value");
    encodings.value("memory-vote", *acceptor.memory());
    let mut witness = paxos_core::synod::Acceptor::restore(Memory::<[u8; 0]>::BLANK, 1);
    let vote = Vote { ballot, value: [] };
    witness.handle_accept(vote).expect("the first value");
    encodings.value("memory-witness", *witness.memory());
    let state = |kind, value| {
        let bytes = [&bytes_of(&ballot)[..], &[0, 0, 0, 9, kind, 0, value]].concat();
        State::<u16>::from_bytes(&bytes).expect("a state")
    };
    encodings.value("state", state(1, 42));
    encodings.value("state-deleted", state(0, 0));
    let mut acceptor = paxos_core::synod::Acceptor::restore(Memory::<State<u16>>::BLANK, 1);
    let floor = |memory: &Memory<_>| memory.forget().expect("it has no vote");
    encodings.value("floor-none", floor(acceptor.memory()));
    acceptor.handle_prepare(ballot);
    encodings.value("floor", floor(acceptor.memory()));
}

fn frames(encodings: &mut Encodings) {
    let mut cluster = Cluster::new(3);
    assert!(cluster.nodes[0].campaign(cluster.now));
    encodings.frame("log-prepare", 1, &mut cluster, 0);
    encodings.frame("log-promise", 2, &mut cluster, 1);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.nodes[0].propose(8).expect("it leads");
    encodings.frame("log-accept-and-answer", 6, &mut cluster, 0);
    encodings.frame("log-accepted", 4, &mut cluster, 1);
    cluster.nodes[0].propose(9).expect("it leads");
    encodings.frame("log-accept", 3, &mut cluster, 0);
    cluster.persist(1);
    cluster.down.insert(member(0));
    assert!(cluster.nodes[2].campaign(cluster.now));
    encodings.frame("log-prepare-later", 1, &mut cluster, 2);
    encodings.frame("log-promise-with-votes", 2, &mut cluster, 1);
    cluster.down.remove(member(0));
    cluster.nodes[0]
        .propose(10)
        .expect("it thinks that it leads");
    cluster.persist(0);
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    encodings.frame("log-refused", 5, &mut cluster, 1);
    encodings
        .0
        .push(("log-record", cluster.journals[1][1].clone()));
}

/// The frames for quorum reads and leases, and the encodings of chains.
fn extras(encodings: &mut Encodings) {
    let mut cluster = Cluster::new(3);
    let now = cluster.now;
    let enable_lease = |node: Node| node.with_lease(now, TIMEOUT.saturating_mul(4), 100);
    cluster.nodes = std::mem::take(&mut cluster.nodes)
        .into_iter()
        .map(enable_lease)
        .collect();
    cluster.lead(0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.settle();
    let mut survey = Survey::new(6);
    let _ = survey.read(now, &cluster.nodes[2]);
    let mut buffer = [0; Survey::FRAME_BYTES_MIN];
    let ask = survey
        .poll_frame(&mut buffer, &cluster.nodes[2])
        .expect("room");
    let ask = ask.expect("a question").bytes.to_vec();
    cluster.deliver(vec![(member(2), member(0), ask.clone())]);
    encodings.0.push(("log-ask", ask));
    encodings.frame("log-held", 8, &mut cluster, 0);
    cluster.nodes[0].resign();
    encodings.frame("log-resigned", 9, &mut cluster, 0);

    let config = config(0, 1, Epoch::FIRST);
    let restored = Multi::restore(config, Recovered::blank(), Slot::ZERO, 0, 1, now);
    let mut node: Multi<Link<u16>, _, _, 1, WINDOW> = restored.expect("a valid state");
    let mut chain = Chain::default();
    encodings.value("log-chain-new", chain);
    let persist = |node: &mut Multi<_, _, _, 1, WINDOW>| {
        let ticket = node.poll_persist().expect("something new").into_ticket();
        node.handle_persisted(now, &ticket).expect("its own ticket");
    };
    assert!(node.campaign(now));
    persist(&mut node);
    chain.propose(&mut node, 42).expect("it leads alone");
    persist(&mut node);
    let chosen = node.poll_chosen().expect("it decides alone");
    encodings.value("log-link", *chosen.entry);
    assert_eq!(chain.admit(&chosen), Some(&42));
    encodings.0.push(("log-chain", bytes_of(&chain)));
}

#[test]
fn the_documented_bytes_match_the_encodings() {
    let (mut vectors, mut encodings) = (vectors(), Encodings::default());
    messages(&mut encodings);
    facts(&mut encodings);
    frames(&mut encodings);
    extras(&mut encodings);
    let mut differing = String::new();
    for (name, bytes) in encodings.0 {
        if vectors.remove(name).as_ref() != Some(&bytes) {
            let hex = bytes.iter().map(|byte| format!("{byte:02x} "));
            differing += &format!("```paxos {name}\n{}\n", hex.collect::<String>());
        }
    }
    assert!(differing.is_empty(), "the code makes\n{differing}");
    assert!(vectors.is_empty(), "no test produces {vectors:?}");
}

/// Checks that bytes which decode are exactly what encoding the result gives.
fn check<T: Canonical>(bytes: &[u8]) -> bool {
    let read = T::take(bytes);
    if let Ok((value, rest)) = &read {
        assert_eq!(bytes_of(value), bytes[..bytes.len() - rest.len()]);
    }
    read.is_ok()
}

#[slow]
#[test]
fn each_message_has_one_encoding() {
    let mut random = Jitter::new(3);
    let mut read = [0; 6];
    for _ in 0..200_000 {
        let mut bytes = [0; 32];
        for byte in &mut bytes {
            *byte = match random.below(4) {
                0 => random.next_u64() as u8,
                _ => random.below(3) as u8,
            };
        }
        bytes[0] = [random.below(11) as u8, 0x41, 0x42][random.below(3) as usize];
        let bytes = &bytes[..random.below(33) as usize];
        read[0] += u32::from(check::<Message<u16>>(bytes));
        read[1] += u32::from(check::<elect::Message>(bytes));
        read[2] += u32::from(check::<Memory<u16>>(bytes));
        read[3] += u32::from(check::<State<u16>>(bytes));
        read[4] += u32::from(check::<paxos_core::multi::Entry<u16>>(bytes));
        read[5] += u32::from(check::<Floor>(bytes));
    }
    assert!(read.iter().all(|read| *read > 1_000), "{read:?}");
}

#[test]
fn longest_encodings_have_the_declared_lengths() {
    let vectors = vectors();
    for (name, len) in [
        ("promise-with-vote", Message::<u16>::LEN_MAX),
        ("answer", elect::Message::LEN_MAX),
        ("memory-vote", Memory::<u16>::LEN_MAX),
        ("state", State::<u16>::LEN_MAX),
        ("log-link", paxos_core::multi::Entry::<Link<u16>>::LEN_MAX),
        ("log-promise", Survey::FRAME_BYTES_MIN),
    ] {
        assert_eq!(vectors[name].len(), len, "{name}");
    }
    assert_eq!(paxos_core::Bytes::<8>::LEN_MAX, 10);
}

#[test]
fn only_frames_without_values_may_overtake() {
    let tags = |test: fn(&[u8]) -> bool| Vec::from_iter((0..=u8::MAX).filter(|tag| test(&[*tag])));
    assert_eq!(
        tags(paxos_core::multi::may_overtake),
        [1, 4, 5, 7, 8, 0x41, 0x42]
    );
    assert_eq!(tags(paxos_core::multi::is_read_query), [7]);
}

#[test]
fn flag_of_a_link_is_zero_or_one() {
    let mut link = vectors()["log-link"][1..].to_vec();
    for flag in 0..3 {
        link[8] = flag;
        assert_eq!(check::<Link<u16>>(&link), flag < 2);
    }
}

#[test]
fn ballots_and_epochs_end_where_their_bits_do() {
    let ballot = |bits: u64| Ballot::from_bytes(&bits.to_be_bytes());
    let last = ballot(0xffff_ffff_ffff_ff3f).unwrap();
    assert_eq!(format!("{last:?}"), "65535.1099511627775.63");
    assert_eq!((last.next(member(0)), last.epoch().next()), (None, None));
    assert_eq!(Epoch::new(65_535), Some(Epoch::LAST));
    assert!(ballot(0x140).is_err(), "member 64");
    assert!(ballot(0x001).is_err(), "round 0");
}
