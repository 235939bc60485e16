//! The text of each error names its cause.

use std::error::Error;

use clocks::DecodeError;
use paxos_core::{ConfigError, EnterError, ForeignTicket, elect, multi, register, synod};

use crate::cluster::member;
use crate::roles::ballot;

#[track_caller]
fn says(error: &dyn Error, phrase: &str) {
    let text = error.to_string();
    assert!(text.contains(phrase), "{text}");
}

#[test]
fn errors_say_what_is_wrong() {
    says(&ConfigError::Stranger, "nor a learner");
    says(&ForeignTicket, "before a restart");
    says(&EnterError::Entered, "already entered");
    says(&EnterError::NotLast, "not the final state");
    says(&EnterError::NoEpoch, "no later epoch");
    says(&elect::RestoreError::MembersOutOfRange, "below N");
    says(&register::Busy, "in flight");

    says(
        &synod::Contradiction {
            ballot: ballot(3, 1),
        },
        "ballot 0.3.1",
    );
    says(&synod::Dropped::Stranger, "not a member");
    says(&synod::Dropped::ForeignBallot, "another member");
    says(&synod::Dropped::LaterEpoch, "fetch its state");
    says(&synod::Dropped::Contradiction, "two values");
    says(&synod::ProposeError::Chosen, "chosen");
    says(&synod::ProposeError::Proposing, "proposing");
    says(&synod::WitnessError::Proposer, "proposer");
    says(&synod::WitnessError::Stranger, "voting member");
    says(&synod::WitnessError::Quorum, "witnesses alone");

    says(
        &multi::FrameError::from(DecodeError::TooShort),
        "no frame: ",
    );
    says(
        &multi::FrameError::Refused(multi::Refused::Stranger),
        "not a member",
    );
    says(&multi::Refused::ForeignBallot, "another member");
    says(&multi::Refused::LaterEpoch, "fetch its state");
    says(&multi::RestoreError::MembersOutOfRange, "below N");
    says(
        &multi::RestoreError::StateTooOld {
            base: multi::Slot::new(9),
        },
        "slot 9",
    );
    says(
        &multi::ProposeError::NotLeader((), Some(member(2))),
        "2 leads",
    );
    says(&multi::ProposeError::NotLeader((), None), "no leader");
    says(&multi::ProposeError::WindowFull(()), "compact");
    says(&multi::ProposeError::Stopping(()), "epoch ends");
    says(&multi::MemoryTooSmall, "W elements");
}

#[cfg(feature = "egalitarian")]
#[test]
fn egalitarian_errors_say_what_is_wrong_and_keep_their_source() {
    use paxos_core::egalitarian::{InputError, ProposeError};
    says(&ProposeError::WindowFull(()), "try again");
    says(&ProposeError::NoSuchPart(()), "below K");

    says(&InputError::UnknownFormat, "format 1");
    says(&InputError::OtherCapacities, "N, W or K");
    says(&InputError::OtherCluster, "another cluster");
    says(&InputError::OtherMember, "another member");
    says(&InputError::NonMember, "below N");
    says(&InputError::MissingRecords, "whole journal");

    let malformed = InputError::from(DecodeError::TooShort);
    says(&malformed, "corrupt");
    assert_eq!(
        malformed.source().unwrap().downcast_ref(),
        Some(&DecodeError::TooShort)
    );
    assert!(InputError::NonMember.source().is_none());
}
