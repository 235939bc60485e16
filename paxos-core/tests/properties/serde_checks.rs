//! Values survive `serde`, and what a constructor refuses cannot be read.

use clocks::Duration;
use paxos_core::multi::Chain;
use paxos_core::synod::{Acceptor, Memory, Message, Vote};
use paxos_core::{Ballot, Bytes, Config, Epoch, HeapBytes};
use quorum::systems::{ReadWrite, Threshold};
use quorum::{Member, MemberSet};
use serde::de::DeserializeOwned;
use serde::de::value::{Error, SeqDeserializer};
use serde::{Deserialize, Serialize};

/// Writes a value with postcard and reads the bytes as a `T`.
fn reread<T: DeserializeOwned>(value: &impl Serialize) -> Option<T> {
    let mut buffer = [0; 512];
    postcard::from_bytes(postcard::to_slice(value, &mut buffer).unwrap()).ok()
}

fn ballot(member: usize) -> Ballot {
    Ballot::first(Epoch::FIRST, Member::new(member).unwrap())
}

#[test]
fn epoch_beyond_the_last_is_refused() {
    assert_eq!(reread(&Epoch::LAST), Some(Epoch::LAST));
    assert_eq!(reread::<Epoch>(&(Epoch::LAST.number() + 1)), None);
}

#[test]
fn ballot_needs_a_round_and_a_member() {
    let last = Ballot::first(Epoch::LAST, Member::new(63).unwrap());
    assert_eq!(reread(&last), Some(last));
    assert_eq!(reread(&0x102_u64), Some(ballot(2)));
    for word in [0_u64, 0x002, 0x140] {
        assert_eq!(reread::<Ballot>(&word), None, "{word:#x}");
    }
}

#[test]
fn memory_round_trips_unless_its_vote_is_above_its_promise() {
    let vote = Vote {
        ballot: ballot(1),
        value: 7_u32,
    };
    assert_eq!(reread(&Message::Accept(vote)), Some(Message::Accept(vote)));
    let mut acceptor = Acceptor::restore(Memory::BLANK, 1);
    assert_eq!(reread(acceptor.memory()), Some(Memory::<u32>::BLANK));
    acceptor.handle_accept(vote).unwrap();
    assert_eq!(reread(acceptor.memory()), Some(*acceptor.memory()));

    let read = |promised: Option<Ballot>| reread::<Memory<u32>>(&(promised, Some(vote)));
    assert!(read(Some(ballot(2))).is_some());
    assert_eq!(read(Some(ballot(0))), None);
    assert_eq!(read(None), None);
}

#[test]
fn config_round_trips_unless_it_is_of_a_non_member() {
    let majority = Threshold::new(MemberSet::from_bits(0b111), 2).unwrap();
    let rule = ReadWrite::new(majority, majority).unwrap();
    let timeout = Duration::from_millis(50);
    let config = Config::new(Member::FIRST, Epoch::FIRST, rule, MemberSet::EMPTY, timeout).unwrap();
    assert_eq!(reread(&config), Some(config));
    let me = Member::new(3).unwrap();
    assert_eq!(
        reread::<Config<Threshold, Threshold>>(&Config { me, ..config }),
        None
    );
}

/// What a leader has proposed is local state, and must not reach others in a snapshot.
#[test]
fn chain_holds_only_its_replicated_part() {
    let chain: Chain = reread(&Some(ballot(1))).unwrap();
    assert_ne!(chain, Chain::default());
    let mut buffer = [0; 32];
    assert_eq!(
        postcard::to_slice(&chain, &mut buffer).unwrap(),
        [1, 0x81, 2]
    );
}

#[test]
fn bytes_are_length_prefixed_and_round_trip_unless_too_long() {
    let bytes = Bytes::<64>::new(b"abc").unwrap();
    assert_eq!(postcard::to_slice(&bytes, &mut [0; 8]).unwrap(), b"\x03abc");
    assert_eq!(reread(&bytes), Bytes::<3>::new(b"abc").ok());
    assert_eq!(reread::<Bytes<2>>(&bytes), None);

    let heap: HeapBytes<Box<[u8]>, 3> = reread(&bytes).unwrap();
    assert_eq!(reread(&heap), Some(bytes));
    assert_eq!(reread::<HeapBytes<Box<[u8]>, 2>>(&heap), None);

    let list = || SeqDeserializer::<_, Error>::new(b"abc".iter().copied());
    assert_eq!(Bytes::deserialize(list()), Ok(bytes));
    assert!(Bytes::<2>::deserialize(list()).is_err());
}
