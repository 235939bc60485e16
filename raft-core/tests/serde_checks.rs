//! Values survive `serde`, and what a constructor refuses cannot be read.

use clocks::Duration;
use quorum::NodeId;
use raft_core::message::{Append, Body, Hollow, HollowEntries, Round};
use raft_core::{
    Config, ConfigBuilder, Entries, EntryId, GroupId, Incarnation, LogIndex, Message, Term,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writes a value with postcard and reads the bytes as a `T`.
fn reread<T: DeserializeOwned>(value: &impl Serialize) -> Option<T> {
    let mut buffer = [0; 512];
    postcard::from_bytes(postcard::to_slice(value, &mut buffer).unwrap()).ok()
}

fn builder() -> ConfigBuilder {
    Config::builder(NodeId::new(1))
}

/// Reads the bytes of a valid configuration in which one value has been replaced by another.
fn edited<T: Serialize>(builder: ConfigBuilder, from: T, to: T) -> Option<Config> {
    fn bytes(value: &impl Serialize) -> Vec<u8> {
        postcard::to_slice(value, &mut [0; 256]).unwrap().to_vec()
    }
    let (mut config, from) = (bytes(&builder.build().unwrap()), bytes(&from));
    let at = config
        .windows(from.len())
        .rposition(|part| part == from)
        .unwrap();
    config.splice(at..at + from.len(), bytes(&to));
    postcard::from_bytes(&config).ok()
}

#[test]
fn config_round_trips_with_every_setting() {
    let ms = Duration::from_millis;
    let full = builder()
        .election_timeout(ms(300), ms(700))
        .heartbeat_interval(ms(40))
        .persist_timeout(ms(900))
        .frame_bytes_max(2000)
        .lease(0)
        .in_flight(5, 9000)
        .uncommitted_bytes_max(8000)
        .lending()
        .hold_compaction(ms(600), 70)
        .priority(1)
        .commands_version(6)
        .members_alike();
    #[cfg(feature = "quiet")]
    let full = full.quiet_after(ms(710));
    for config in [builder(), full].map(|builder| builder.build().unwrap()) {
        assert_eq!(reread(&config), Some(config));
    }
}

#[test]
fn config_that_the_builder_refuses_is_not_read() {
    let heartbeat = |millis| {
        edited(
            builder(),
            Duration::from_millis(100),
            Duration::from_millis(millis),
        )
    };
    assert!(heartbeat(250).is_some());
    assert_eq!(heartbeat(251), None);
    assert_eq!(heartbeat(0), None);
}

#[test]
fn lease_longer_than_without_drift_is_not_read() {
    let share = |share| edited(builder().lease(0), 1_u64 << 32, share);
    assert!(share(1 << 31).is_some());
    assert_eq!(share((1 << 32) + 1), None);
    assert_eq!(share(0), None);
}

#[test]
#[cfg(feature = "quiet")]
fn quiescence_before_the_election_timeout_is_not_read() {
    let quiet = builder().quiet_after(Duration::from_millis(7700));
    assert!(edited(quiet.clone(), Some(77_u8), Some(10)).is_some());
    assert_eq!(edited(quiet, Some(77_u8), Some(9)), None);
}

#[test]
fn messages_with_entries_round_trip() {
    // One command of term 2, with a payload of three bytes.
    let entries = Entries::from_bytes(&[2, 0, 0, 0, 3, 0, 0, 0, b'a', b'b', b'c']);
    let (commit, term, round) = (LogIndex::new(4), Term::new(2), Round::new(3));
    let prev = EntryId::new(commit, term);
    let (group, incarnation) = (GroupId::new(9), Incarnation::new(1));
    let mut buffer = [0; 128];
    for body in [
        Body::Append(Append {
            prev,
            commit,
            round,
            entries,
        }),
        Body::Hollow(Hollow {
            prev,
            commit,
            round,
            entries: HollowEntries::of(entries),
        }),
    ] {
        let message = Message {
            group,
            incarnation,
            term,
            body,
        };
        let bytes = postcard::to_slice(&message, &mut buffer).unwrap();
        assert_eq!(postcard::from_bytes(bytes), Ok(message));
    }
    let entry = entries.iter(commit.next()).next().unwrap();
    let bytes = postcard::to_slice(&entry, &mut buffer).unwrap();
    assert_eq!(postcard::from_bytes(bytes), Ok(entry));
}
