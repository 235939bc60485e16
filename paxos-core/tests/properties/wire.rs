//! The encodings match docs/WIRE.md exactly, and each message has only one.

use std::collections::BTreeMap;
use std::fmt::Debug;

use clocks::{Canonical, Jitter};
use paxos_core::multi::{Chain, Link, Multi, Recovered, Slot, Survey};
use paxos_core::register::{Floor, State};
use paxos_core::synod::{Memory, Message, Vote};
use paxos_core::{Ballot, Epoch, elect};

use crate::table::{Node, PATIENCE, Table, WINDOW, config, member};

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
        assert!(earlier.is_none(), "{name} stands twice in the document");
    }
    vectors
}

fn bytes_of(value: &impl Canonical) -> Vec<u8> {
    let mut buffer = [0; 64];
    value.to_bytes(&mut buffer).expect("room").to_vec()
}

/// The encodings that the code produces, by name.
#[derive(Default)]
struct Made(Vec<(&'static str, Vec<u8>)>);

impl Made {
    fn value<T: Canonical + PartialEq + Debug>(&mut self, name: &'static str, value: T) {
        let bytes = bytes_of(&value);
        assert_eq!(T::from_bytes(&bytes), Ok(value));
        self.0.push((name, bytes));
    }

    /// Records a member's first frame of this kind, and delivers all of its frames.
    fn frame(&mut self, name: &'static str, kind: u8, table: &mut Table, from: usize) {
        table.persist(from);
        let letters = table.letters(from);
        let is_it = |letter: &&(_, _, Vec<u8>)| letter.2[0] == kind;
        let (_, _, bytes) = letters.iter().find(is_it).expect(name);
        self.0.push((name, bytes.clone()));
        table.deliver(letters);
    }
}

fn messages(made: &mut Made) {
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let later = Ballot::first(Epoch::new(3).expect("an epoch"), member(2));
    let vote = Vote {
        ballot,
        value: 42_u16,
    };
    made.value("ballot", later.next(member(5)).expect("another round"));
    made.value("prepare", Message::<u16>::Prepare { ballot: later });
    let promise = |vote| Message::Promise {
        ballot: later,
        vote,
    };
    made.value("promise", promise(None));
    made.value("promise-with-vote", promise(Some(vote)));
    made.value("accept", Message::Accept(vote));
    made.value("accepted", Message::<u16>::Accepted { ballot });
    made.value("refused", Message::<u16>::Refused { promised: later });
    made.value("chosen", Message::Chosen { value: 42_u16 });
    let next = ballot.next(member(1)).expect("another round");
    let unseen = Message::<u16>::AcceptUnseen { ballot, next };
    made.value("accept-unseen", unseen);
    let unseen = Message::<u16>::PromiseUnseen {
        ballot: later,
        voted: ballot,
    };
    made.value("promise-unseen", unseen);
    made.value("ask", elect::Message::Ask { round: 7 });
    let answer = |leader| elect::Message::Answer {
        round: 7,
        leader,
        is_content: leader.is_some(),
    };
    made.value("answer", answer(Some(later)));
    made.value("answer-nobody", answer(None));
}

fn facts(made: &mut Made) {
    let ballot = Ballot::first(Epoch::FIRST, member(1));
    let mut acceptor = paxos_core::synod::Acceptor::restore(Memory::<u16>::BLANK, 1);
    made.value("memory-blank", *acceptor.memory());
    acceptor.handle_prepare(ballot);
    made.value("memory-promise", *acceptor.memory());
    let vote = Vote { ballot, value: 42 };
    acceptor.handle_accept(vote).expect("the first value");
    made.value("memory-vote", *acceptor.memory());
    let mut witness = paxos_core::synod::Acceptor::restore(Memory::<[u8; 0]>::BLANK, 1);
    let vote = Vote { ballot, value: [] };
    witness.handle_accept(vote).expect("the first value");
    made.value("memory-witness", *witness.memory());
    let state = |kind, value| {
        let bytes = [&bytes_of(&ballot)[..], &[0, 0, 0, 9, kind, 0, value]].concat();
        State::<u16>::from_bytes(&bytes).expect("a state")
    };
    made.value("state", state(1, 42));
    made.value("state-deleted", state(0, 0));
    let mut acceptor = paxos_core::synod::Acceptor::restore(Memory::<State<u16>>::BLANK, 1);
    let floor = |memory: &Memory<_>| memory.forget().expect("it has no vote");
    made.value("floor-none", floor(acceptor.memory()));
    acceptor.handle_prepare(ballot);
    made.value("floor", floor(acceptor.memory()));
}

fn frames(made: &mut Made) {
    let mut table = Table::new(3);
    assert!(table.nodes[0].campaign(table.now));
    made.frame("log-prepare", 1, &mut table, 0);
    made.frame("log-promise", 2, &mut table, 1);
    table.nodes[0].propose(7).expect("it leads");
    table.nodes[0].propose(8).expect("it leads");
    made.frame("log-accept-and-answer", 6, &mut table, 0);
    made.frame("log-accepted", 4, &mut table, 1);
    table.nodes[0].propose(9).expect("it leads");
    made.frame("log-accept", 3, &mut table, 0);
    table.persist(1);
    table.away.insert(member(0));
    assert!(table.nodes[2].campaign(table.now));
    made.frame("log-prepare-later", 1, &mut table, 2);
    made.frame("log-promise-with-votes", 2, &mut table, 1);
    table.away.remove(member(0));
    table.nodes[0].propose(10).expect("it thinks that it leads");
    table.persist(0);
    let letters = table.letters(0);
    table.deliver(letters);
    made.frame("log-refused", 5, &mut table, 1);
    made.0.push(("log-record", table.journals[1][1].clone()));
}

/// The frames for quorum reads and leases, and the encodings of chains.
fn extras(made: &mut Made) {
    let mut table = Table::new(3);
    let now = table.now;
    let lend = |node: Node| node.with_lease(now, PATIENCE.saturating_mul(4), 100);
    table.nodes = std::mem::take(&mut table.nodes)
        .into_iter()
        .map(lend)
        .collect();
    table.lead(0);
    table.nodes[0].propose(7).expect("it leads");
    table.settle();
    let mut survey = Survey::new(6);
    let _ = survey.read(now, &table.nodes[2]);
    let mut buffer = [0; Survey::FRAME_BYTES_MIN];
    let ask = survey
        .poll_frame(&mut buffer, &table.nodes[2])
        .expect("room");
    let ask = ask.expect("a question").bytes.to_vec();
    table.deliver(vec![(member(2), member(0), ask.clone())]);
    made.0.push(("log-ask", ask));
    made.frame("log-held", 8, &mut table, 0);
    table.nodes[0].resign();
    made.frame("log-resigned", 9, &mut table, 0);

    let config = config(0, 1, Epoch::FIRST);
    let restored = Multi::restore(config, Recovered::blank(), Slot::ZERO, 0, 1, now);
    let mut node: Multi<Link<u16>, _, _, 1, WINDOW> = restored.expect("sound");
    let mut chain = Chain::default();
    made.value("log-chain-new", chain);
    let persist = |node: &mut Multi<_, _, _, 1, WINDOW>| {
        let ticket = node.poll_persist().expect("something new").into_ticket();
        node.handle_persisted(now, &ticket).expect("its own ticket");
    };
    assert!(node.campaign(now));
    persist(&mut node);
    chain.propose(&mut node, 42).expect("it leads alone");
    persist(&mut node);
    let chosen = node.poll_chosen().expect("it decides alone");
    made.value("log-link", *chosen.entry);
    assert_eq!(chain.admit(&chosen), Some(&42));
    made.0.push(("log-chain", bytes_of(&chain)));
}

#[test]
fn the_document_has_what_the_code_makes() {
    let (mut vectors, mut made) = (vectors(), Made::default());
    messages(&mut made);
    facts(&mut made);
    frames(&mut made);
    extras(&mut made);
    let mut differing = String::new();
    for (name, bytes) in made.0 {
        if vectors.remove(name).as_ref() != Some(&bytes) {
            let hex = bytes.iter().map(|byte| format!("{byte:02x} "));
            differing += &format!("```paxos {name}\n{}\n", hex.collect::<String>());
        }
    }
    assert!(differing.is_empty(), "the code makes\n{differing}");
    assert!(vectors.is_empty(), "nobody makes {vectors:?}");
}

/// Checks that bytes which decode are exactly what encoding the result gives.
fn check<T: Canonical>(bytes: &[u8]) -> bool {
    let read = T::take(bytes);
    if let Ok((value, rest)) = &read {
        assert_eq!(bytes_of(value), bytes[..bytes.len() - rest.len()]);
    }
    read.is_ok()
}

#[test]
fn each_message_has_one_form() {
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
