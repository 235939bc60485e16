//! A build without the default features: what it refuses, and how it works with peers that have
//! them.
#![cfg(not(any(feature = "reads", feature = "quiet", feature = "witnesses")))]

use clocks::Duration;
use quorum::NodeId;
use raft_core::error::{ConfigError, ReadError, ReconfigureError, RestoreError};
use raft_core::{Change, Config, DropReason, Recovered, Role};

use crate::support::past::{Item, Past, identity, seats};
use crate::support::solo::{Msg, append, hollow};
use crate::support::witnesses::{V, W};

#[test]
fn what_is_left_out_is_refused_by_name() {
    let mut solo = Past::new(1).log(&[1]).establish();
    assert_eq!(solo.raft.read(solo.now), Err(ReadError::LeftOut));
    let witness = [Change::AddWitness(identity(4))];
    let added = solo.raft.force_change(&witness);
    assert_eq!(added, Err(ReconfigureError::WitnessesLeftOut.into()));
    let quiet = Config::builder(NodeId::new(1)).quiet_after(Duration::from_millis(60_000));
    assert_eq!(quiet.build(), Err(ConfigError::QuietLeftOut));
}

#[test]
fn request_to_quiesce_counts_as_a_heartbeat() {
    let mut solo = Past::new(1).log(&[1]).start();
    solo.say(2, 1, append((1, 1), 1, 1, &[]));
    for round in 2..40 {
        solo.tick(50);
        let outcome = solo.say(2, 1, Msg::Quiet { commit: 1, round });
        assert_eq!(solo.raft.role(), Role::Follower);
        assert_eq!(outcome.to(2), [], "it neither agrees nor objects");
    }
    solo.tick(200);
    assert_eq!(solo.raft.role(), Role::PreCandidate);
}

#[test]
fn reader_at_another_member_gets_no_answer() {
    let mut solo = Past::new(1).log(&[1]).establish();
    let (term, nonce, number) = (solo.term(), 7, 1);
    let asked = solo.say(2, term, Msg::ReadRequest { nonce, number });
    assert!(asked.is_silent(), "{asked:?}");
}

#[test]
fn configuration_with_a_witness_is_not_taken() {
    let mut solo = Past::new(1).log(&[1]).start();
    let group = seats(&[(1, V), (2, V), (3, W)]);
    let entries = [
        (1, Item::Seats(group)),
        (1, Item::Command(b"next".to_vec())),
    ];
    let outcome = solo.say(2, 1, append((1, 1), 1, 1, &entries));
    assert_eq!(outcome.dropped(), Some(DropReason::WitnessesLeftOut));
    assert_eq!(solo.last(), (1, 1));
    let outcome = solo.say(2, 1, hollow((0, 0), 1, 2, &[]));
    assert_eq!(outcome.dropped(), Some(DropReason::IsNoWitness));
}

#[test]
fn log_of_a_group_with_witnesses_is_not_restored() {
    let member = Past::new(1).members(seats(&[(1, V), (2, V), (3, W)]));
    for past in [member, Past::new(3).witness(&[1])] {
        let mut recovered: Recovered<_, 5> = Recovered::new(vec![0; past.window]).unwrap();
        let replayed = recovered.replay(&past.record());
        assert_eq!(replayed, Err(RestoreError::WitnessesLeftOut));
    }
}
