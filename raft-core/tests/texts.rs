//! The text of each error names its cause, and the values that an operator needs. Ids are
//! parsed as they are printed.

use std::error::Error;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::*;
use raft_core::{GroupId, Identity, Incarnation, LogIndex, Record, Term, session, wire};
use raft_core::{ReadFailure, Role};

use crate::support::past::Past;

const NODE: NodeId = NodeId::new(7);
const INDEX: LogIndex = LogIndex::new(8);

#[track_caller]
fn says(error: &dyn Error, phrase: &str) {
    let text = error.to_string();
    assert!(text.contains(phrase), "{text}");
}

#[test]
fn stopped_node_names_its_fault() {
    let fault = Fault::WindowDamaged;
    let text = "the node has stopped: the log window was changed from outside";
    says(&HandleError::from(fault), text);
    says(&CampaignError::from(fault), text);
    says(&FrameError::from(fault), text);
    says(&ProposeError::Faulted(fault), text);
    says(&ReadError::Faulted(fault), text);
    says(&ReadFailure::Faulted(fault), text);
    says(&TransferError::Faulted(fault), text);
    says(&ReconfigureError::Faulted(fault), text);
    says(&CompactError::Faulted(fault), text);
    says(&LendError::Faulted(fault), text);

    says(&Fault::CommitOverwritten, "committed entry");
    says(&Fault::Amnesia, "empty storage");
}

#[test]
fn refused_start_says_what_is_wrong() {
    says(&ConfigError::HeartbeatIntervalZero, "interval is zero");
    says(&ConfigError::HeartbeatTooSlow, "two heartbeat intervals");
    says(&ConfigError::ElectionRangeTooNarrow, "an eighth");
    says(&ConfigError::ElectionTimeoutTooLong, "too long");
    says(&ConfigError::PersistTimeoutZero, "persist timeout");
    says(&ConfigError::FrameTooSmall { needed: 72 }, "72 bytes");
    says(&ConfigError::DriftTooLarge, "1,000,000 ppm");
    says(&ConfigError::QuietTooSoon, "longest election timeout");
    says(&ConfigError::QuietTooLate, "255 heartbeat");
    says(&ConfigError::QuietLeftOut, "`quiet`");
    says(&ConfigError::PriorityTooHigh, "at most 3");
    says(&ConfigError::HoldPercentTooLarge, "100 percent");
    says(&ConfigError::InFlightTooSmall { needed: 72 }, "72 bytes");

    says(&RestoreError::WindowTooSmall { needed: 9 }, "9 bytes");
    says(&RestoreError::MembersOutOfRange, "1 to 64");
    says(&RestoreError::DamagedRecord, "damaged");
    says(&RestoreError::UnknownVersion(9), "version 9");
    says(
        &RestoreError::Gap {
            last: INDEX,
            after: INDEX.next(),
        },
        "entry 8 and entry 9",
    );
    says(&RestoreError::ForeignRecord, "another node");
    says(&RestoreError::TooManyMembers, "more members");
    says(&RestoreError::WitnessesLeftOut, "`witnesses`");
    says(&RestoreError::AppliedBeyondLog { last: INDEX }, "entry 8");

    says(&RecoverError::from(RestoreError::NoBeginning), "missing");
    says(&RecoverError::NothingToKeep, "no entry");
    says(&RecoverError::NotAMember, "not a member");
    says(&RecoverError::Witness, "witness");
    says(&RecoverError::TermsExhausted, "maximum");
}

#[test]
fn refused_request_says_why() {
    let leader = Some(NODE);
    says(&ProposeError::NotLeader { leader }, "node 7 is");
    says(&ProposeError::NotLeader { leader: None }, "no leader");
    says(&ProposeError::Transferring { to: NODE }, "to node 7");
    says(&ProposeError::Full, "compact");
    says(&ProposeError::Uncommitted { bytes: 9 }, "9 bytes");
    says(
        &ProposeError::TooLarge {
            payload_bytes_max: 9,
        },
        "9 bytes",
    );

    says(&ReadError::NoLeader, "no leader");
    says(&ReadError::Witness, "witness");
    says(&ReadError::Full, "too many reads");
    says(&ReadError::LeftOut, "`reads`");

    says(&TransferError::NotLeader { leader }, "node 7 is");
    says(&TransferError::NotLeader { leader: None }, "no leader");
    says(&TransferError::ToItself, "leads already");
    says(&TransferError::NotAVoter(NODE), "7 does not vote");
    says(&TransferError::Witness(NODE), "7 is a witness");
    says(&TransferError::UnderWay { to: NODE }, "7 is in progress");

    says(&CampaignError::Witness, "never leads");
    says(&CompactError::NotDelivered { delivered: INDEX }, "after 8");
    says(
        &CompactError::Held {
            member: NODE,
            until: Instant::ZERO,
        },
        "node 7",
    );
    says(&CompactError::AlreadyCompacted { base: INDEX }, "up to 8");

    says(&LendError::NotWanted, "no follower");
    says(&LendError::WrongPlace { after: INDEX }, "follow entry 8");
    says(&LendError::Empty, "no entries");
    says(&LendError::TooLong { bytes_max: 9 }, "9 bytes");
    says(&LendError::Malformed { index: INDEX }, "8 cannot be read");
    says(&LendError::Contradiction { index: INDEX }, "8 contradicts");
}

#[test]
fn refused_membership_change_says_why() {
    let leader = Some(NODE);
    says(&ReconfigureError::NotLeader { leader }, "node 7 is");
    says(&ReconfigureError::NotLeader { leader: None }, "no leader");
    says(&ReconfigureError::Transferring { to: NODE }, "to node 7");
    says(&ReconfigureError::NotEstablished, "not committed");
    says(&ReconfigureError::Pending, "previous change");
    says(&ReconfigureError::Malformed, "twice");
    says(&ReconfigureError::AlreadyMember(NODE), "7 is a member");
    says(&ReconfigureError::NotAMember(NODE), "7 is no member");
    says(
        &ReconfigureError::AlreadyVoter(NODE),
        "7 is already a voter",
    );
    says(&ReconfigureError::AlreadyLearner(NODE), "7 is a learner");
    says(&ReconfigureError::Witness(NODE), "7 is a witness");
    says(&ReconfigureError::NoVoters, "no voter");
    says(&ReconfigureError::WitnessQuorum, "half");
    says(&ReconfigureError::WitnessesLeftOut, "`witnesses`");
    says(
        &ReconfigureError::TooManyMembers { members_max: 9 },
        "most 9",
    );
    says(&ReconfigureError::FrameTooSmall { needed: 9 }, "9 bytes");

    says(&ChangeError::from(ReconfigureError::Full), "compact");
    says(
        &ChangeError::Unheard {
            heard: 1,
            needed: 2,
        },
        "1 have answered lately, and 2",
    );
    says(&ChangeError::Stranger(NODE), "7 has not answered");
    says(&ChangeError::SnapshotFrameTooSmall { needed: 9 }, "9 bytes");
    says(
        &ChangeError::StickinessTooShort {
            needed: Duration::from_millis(2),
        },
        "2000 us",
    );
}

#[test]
fn refused_bytes_are_described() {
    let newest = session::SessionId::new(9);
    assert_eq!(newest.value(), 9);
    says(&session::OutOfOrder { newest }, "session 9");
    says(
        &session::AnswerTooLong { len: 9, len_max: 8 },
        "9 bytes, but the limit is 8",
    );
    says(&session::BufferTooSmall { needed: 9 }, "9 bytes");
    says(&session::DecodeError::Truncated, "cut short");
    says(&session::DecodeError::TrailingBytes, "trailing");
    says(&session::DecodeError::UnknownVersion(9), "version 9");
    says(&session::DecodeError::NonceTwice(9), "nonce 9");
    says(&session::DecodeError::Malformed, "malformed");

    says(&wire::EncodeError::BufferTooSmall { needed: 9 }, "9 bytes");
    says(&wire::EncodeError::NoBroadcast, "must be an append");
    says(&wire::EncodeError::ChunkData { wanted: 9 }, "exactly 9");
    says(&wire::DecodeError::TrailingBytes, "trailing");
    says(&wire::DecodeError::UnknownVersion(9), "version 9");
    says(&wire::DecodeError::UnknownKind(15), "0x0f");
    says(&FrameError::from(wire::DecodeError::Truncated), "cut short");
    says(&HandleError::from(ForeignTicket), "predates a restart");
}

#[test]
fn ids_nodes_and_records_can_be_logged() {
    assert_eq!(GroupId::new(0xab).to_string(), "00000000000000ab");
    assert_eq!(Incarnation::new(0xab).to_string(), "000000ab");
    assert_eq!(Term::new(12).to_string(), "12");
    let past = Past::new(1).base(4, 1, b"state");
    let record = format!("{:?}", Record::decode(&past.record()).unwrap());
    assert!(record.starts_with("Record { after: LogIndex(4), snapshot: Some("));
    assert!(format!("{:?}", past.start().raft).contains("commit: LogIndex(4)"));
}

#[test]
fn failed_read_names_its_cause() {
    says(&ReadFailure::LeaderChanged, "leader changed");
    says(&ReadFailure::TimedOut, "timed out");
    says(&ReadFailure::Witness, "witness");
}

#[test]
fn roles_are_printed_in_lower_case_and_can_be_padded() {
    assert_eq!(format!("{:9}|", Role::Follower), "follower |");
    assert_eq!(Role::Candidate.to_string(), "candidate");
    assert_eq!(Role::Leader.to_string(), "leader");
}

#[test]
fn ids_are_parsed_as_they_are_printed() {
    #[track_caller]
    fn round_trips<T: ToString + std::str::FromStr + PartialEq + std::fmt::Debug>(id: T) {
        assert_eq!(id.to_string().parse().ok(), Some(id));
    }

    for number in [0, 10, 0x0123_4567_89ab_cdef, u64::MAX] {
        let (node, incarnation) = (NodeId::new(number), Incarnation::new(number as u32));
        round_trips(node);
        round_trips(incarnation);
        round_trips(Identity::new(node, incarnation));
        round_trips(GroupId::new(number));
        round_trips(LogIndex::new(number));
        round_trips(Term::new(number as u32));
        round_trips(session::SessionId::new(number));
    }
    assert_eq!("0000BEEF".parse(), Ok(Incarnation::new(0xbeef)));
}

#[test]
fn malformed_id_is_refused_with_the_expected_form() {
    for text in [
        "",
        "4660",
        "000000000001234",
        "00000000000001234",
        "+000000000001234",
        "0x00000000001234",
        "00000000000012é",
    ] {
        says(&text.parse::<GroupId>().unwrap_err(), "16 hexadecimal");
    }
    for text in ["", "000beef", "10000beef", "0000beeg"] {
        says(&text.parse::<Incarnation>().unwrap_err(), "8 hexadecimal");
    }
    for text in ["", "2", "2/", "/0000beef", "a/0000beef", "2/0000beef/"] {
        says(&text.parse::<Identity>().unwrap_err(), "NODE/INCARNATION");
    }
}
