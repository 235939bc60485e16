//! What a node, its writes and its settings report about themselves.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use clocks::Duration;
use quorum::NodeId;
use raft_core::error::ConfigError;
use raft_core::message::{HollowEntries, Round};
use raft_core::{Config, Entries, LogIndex, Recovered, wire};

use crate::support::msg::{Msg, append};
use crate::support::past::{Item, Past, commands, encode_entries, identity};
use crate::support::{MEMBERS, Machine, WINDOW};

fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[test]
fn grants_are_listed_only_during_a_campaign() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4, 5]).start();
    solo.become_candidate();
    solo.say(4, 1, Msg::VoteReply(true));
    solo.say(3, 1, Msg::VoteReply(false));
    assert!(solo.raft.grants().eq([identity(1), identity(4)]));
    solo.say(2, 1, Msg::VoteReply(true));
    assert_eq!(solo.raft.grants().count(), 0);
    assert_eq!(solo.raft.verified(), None);
}

#[test]
fn follower_tells_what_it_has_received_from_what_is_durable() {
    let mut solo = Past::new(2).log(&[1, 1]).start();
    assert_eq!(solo.raft.verified(), None);
    solo.hear(1, 2, &append((2, 1), 2, 1, &commands(3, &[2])));
    assert_eq!(solo.raft.verified(), Some(LogIndex::new(3)));
    assert_eq!(solo.raft.durable_hard_state().term.value(), 1);
    assert_eq!(solo.raft.progress(NodeId::new(1)), None);

    let hard = solo.raft.hard_state();
    let write = solo.raft.poll_persist().unwrap();
    assert_eq!(write.hard_state(), hard);
    assert_eq!((write.commit().value(), write.last().value()), (2, 3));
    assert_eq!(write.encoded_entries().len(), 11);
    assert!(format!("{write:?}").contains("after: LogIndex(2), last: LogIndex(3)"));
    solo.store();
    assert_eq!(solo.raft.durable_hard_state(), hard);
}

#[test]
fn equality_and_hash_cover_the_state_and_the_payloads() {
    let past = |byte| Past::new(1).items(&[(1, Item::Command(vec![byte]))]);
    let original = past(1).start().raft;
    for other in [past(2), past(1).term(2)] {
        let mut other = other.start().raft;
        assert_ne!(other, original);
        assert_ne!(hash(&other), hash(&original));
        other.clone_from(&original);
        assert_eq!(other, original);
        assert_eq!(hash(&other), hash(&original));
    }
}

#[test]
fn restart_in_place_equals_an_ordinary_restart() {
    let past = Past::new(2).log(&[1, 2]).vote(3);
    let unused = Recovered::<_, MEMBERS>::new(vec![0; WINDOW]).unwrap();
    let mut recovered = Recovered::new(unused.into_memory()).unwrap();
    recovered.replay(&past.record()).unwrap();
    let mut raft = Machine::vacant(Vec::new());
    let now = clocks::Instant::ZERO;
    raft.restore_in(past.config(), recovered, LogIndex::ZERO, 7, now)
        .unwrap();
    assert_eq!(raft, past.restore(7, now));
}

#[test]
fn hollow_entries_of_a_log_equal_those_of_a_frame() {
    let log = encode_entries(&commands(1, &[7, 7]));
    let sent = HollowEntries::of(Entries::from_bytes(&log));
    let bytes = [7, 0, 0, 0, 2, 0, 0, 0x30, 0];
    let received = HollowEntries::from_bytes(&bytes[..8]);
    assert_eq!(sent, received);
    assert_eq!(hash(&sent), hash(&received));
    assert_ne!(sent, HollowEntries::from_bytes(&bytes), "a trailing byte");
    for entries in [sent, received] {
        assert_eq!((entries.is_empty(), entries.wire_len()), (false, 8));
    }
    for empty in [HollowEntries::EMPTY, HollowEntries::of(Entries::EMPTY)] {
        assert!(empty.is_empty());
        assert_ne!(empty, sent);
        assert_ne!(hash(&empty), hash(&sent));
    }
}

#[test]
fn builder_reports_its_settings_and_checks_timeouts_at_their_limits() {
    let builder = || Config::builder(NodeId::new(1));
    assert!(!builder().are_members_alike());
    assert!(builder().members_alike().are_members_alike());
    assert_eq!(builder().election_timeout_min(), Duration::from_millis(500));
    assert_eq!(
        builder().persist_timeout(Duration::ZERO).build(),
        Err(ConfigError::PersistTimeoutZero)
    );
    assert_eq!(
        builder().heartbeat_interval(Duration::ZERO).build(),
        Err(ConfigError::HeartbeatIntervalZero)
    );
    for (max, error) in [
        (899_999, Some(ConfigError::ElectionRangeTooNarrow)),
        (900_000, None),
        ((1 << 60) - 1, None),
        (1 << 60, Some(ConfigError::ElectionTimeoutTooLong)),
    ] {
        let (min, max) = (Duration::from_millis(800), Duration::from_micros(max));
        assert_eq!(builder().election_timeout(min, max).build().err(), error);
    }
}

#[test]
fn rounds_saturate_at_48_bits() {
    assert_eq!(Round::new(u64::MAX).next().value(), 0xffff_ffff_ffff);
}

#[test]
fn first_byte_of_a_frame_gives_its_version_and_whether_it_may_overtake() {
    assert_eq!(
        [&[][..], &[0x15], &[0x2f, 0]].map(wire::version),
        [None, Some(1), Some(2)]
    );
    let overtaking = (0..=u8::MAX).filter(|first| wire::may_overtake(&[*first]));
    assert!(overtaking.eq([0x11, 0x12, 0x13, 0x14, 0x16, 0x18, 0x19]));
}
