//! What errors and events say, and how callers tell them apart.

use std::error::Error as _;
use std::fmt::Display;
use std::io::{self, ErrorKind};

use raft_driver::error::{ConfigError, HandleError, RestoreError};
use raft_driver::runner::{self, CallError};
use raft_driver::server::host::GroupError;
use raft_driver::server::{Alarm, Error, Event, Objection, Position, Refusal, Stop, Waiting};
use raft_driver::{Failure, GroupId, LogIndex, NodeId, Notice, Term, Why, links};

use crate::common::assert_says;

const NODE: NodeId = NodeId::new(7);

/// Each text has its own part, and that of no other row.
#[track_caller]
fn assert_texts(rows: &[(impl Display, &str)]) {
    for (value, own) in rows {
        let text = value.to_string();
        for (_, part) in rows {
            assert_eq!(text.contains(part), part == own, "{part:?} and {text:?}");
        }
    }
}

#[test]
fn the_error_of_a_call_says_whether_it_may_be_repeated() {
    let not_reached = Error::NotReached {
        position: Position {
            cluster: GroupId::new(0xab),
            index: 9,
        },
        applied_index: 4,
    };
    let temporary = [
        (Error::Busy, "slow down"),
        (
            Error::Unavailable(Waiting::Leader),
            "without effect: no leader",
        ),
        (
            not_reached,
            "index 4, and has not reached the position 00000000000000ab-9",
        ),
    ];
    let maybe_applied = [
        (Error::Unknown, "only with an idempotency key"),
        (Error::AnswerLost, "may have succeeded or failed"),
        (Error::KeyExpired, "do not retry it with this key"),
        (Error::Incomplete, "recorded but not finished"),
    ];
    let lasting = [
        (Error::TooLarge { bytes_max: 9 }, "at most 9 bytes"),
        (
            Error::Refused(Refusal::NotAMember(NODE)),
            "node 7 is not a member",
        ),
        (
            Error::Refused(Refusal::NotAVoter(NODE)),
            "node 7 has no vote",
        ),
        (
            Error::Refused(Refusal::TooManyMembers),
            "at most 40 members; remove one",
        ),
        (Error::Refused(Refusal::LastVoter), "no other voter"),
        (Error::Refused(Refusal::NoQuorum), "does not answer"),
        (Error::Backup("why".into()), "not written: why"),
        (Error::Snapshot("why".into()), "not saved or hashed: why"),
        (Error::NotOkToStop("why".into()), "leave it running: why"),
        (
            Error::Stopped(Stop::Gone),
            "stopped: its group was destroyed",
        ),
        (Error::StateFull, "`state_bytes_max`"),
    ];
    for (rows, expected) in [
        (&temporary[..], (true, false)),
        (&maybe_applied, (false, true)),
        (&lasting, (false, false)),
    ] {
        assert_texts(rows);
        for (error, _) in rows {
            assert_eq!(
                (error.is_temporary(), error.may_have_applied()),
                expected,
                "{error}"
            );
            let stop = matches!(error, Error::Stopped(_)).then_some(&Stop::Gone);
            assert_eq!(
                error.source().and_then(|source| source.downcast_ref()),
                stop
            );
        }
    }
}

#[test]
fn a_stop_keeps_its_kind() {
    let full = Stop::Storage(ErrorKind::StorageFull, "full; free space; restart".into());
    let (foreign, damaged) = (HandleError::ForeignTicket, RestoreError::DamagedRecord);
    assert_eq!(Stop::Internal(foreign.to_string()), foreign.into());
    assert_eq!(Stop::Internal(damaged.to_string()), damaged.into());
    for (stop, kind) in [
        (full, ErrorKind::StorageFull),
        (Stop::Amnesia, ErrorKind::InvalidData),
        (Stop::Removed, ErrorKind::Other),
    ] {
        let error = io::Error::from(stop.clone());
        assert_eq!((error.kind(), error.to_string()), (kind, stop.to_string()));
    }
}

#[test]
fn a_stop_has_its_advice_apart_from_its_cause() {
    let objection = Objection::NotRestored;
    let cluster = GroupId::new(5);
    for (stop, cause, advice) in [
        (Stop::Removed, "was removed", "add it again"),
        (Stop::Amnesia, "lost entries", "move its data aside"),
        (
            Stop::Refused(objection.clone()),
            &*objection.cause(),
            objection.advice(),
        ),
        (
            Stop::Wiped {
                peer: NODE,
                cluster,
            },
            "wiped: node 7",
            "`join`",
        ),
        (
            Stop::RestoredAgain(cluster),
            "from a backup",
            "stop all members",
        ),
        (Stop::Damaged("why".into()), "why", "move its data aside"),
        (
            Stop::Unreadable("why".into()),
            "why",
            "the one that wrote it",
        ),
        (
            Stop::Mismatched("why".into()),
            "why",
            "or the right directory",
        ),
        (Stop::Outvoted, "differs", "keep a copy"),
        (Stop::Contradicted, "the others have lost", "recover a copy"),
    ] {
        assert_says(stop.cause(), cause);
        assert_says(stop.advice().unwrap(), advice);
        assert!(!stop.cause().contains(advice), "{stop}");
        let both = format!("{}; {}", stop.cause(), stop.advice().unwrap());
        assert_eq!(stop.to_string(), both);
        assert_eq!(Stop::of(&stop.clone().into()), Some(stop));
    }
    let failed = Stop::Transport("why".into());
    assert_eq!((failed.to_string(), failed.advice()), ("why".into(), None));
    assert_eq!(Stop::of(&io::Error::other("of the system")), None);
}

#[test]
fn events_alarms_and_waits_name_what_they_are_about() {
    assert_texts(&[
        (Event::MemberUnreachable(NODE), "node 7 does not answer"),
        (Event::MemberReachable(NODE), "node 7 answers again"),
        (
            Event::SnapshotSaved { index: 3, bytes: 9 },
            "9 bytes at index 3",
        ),
        (Event::Missed(3), "3 events were missed"),
    ]);
    assert_texts(&[
        (
            Waiting::Discovery { silent: vec![] },
            "no peer knows a cluster",
        ),
        (Waiting::Discovery { silent: vec![NODE] }, "from nodes 7;"),
        (Waiting::Quorum { silent: vec![] }, "from nodes none;"),
        (Waiting::Comparison, "empty directory"),
        (Waiting::StatesDiffer, "back up the member that you trust"),
        (Waiting::AdmissionBlocked, "restart or remove a member"),
        (
            Waiting::FirstStatesDiffer { peers: vec![NODE] },
            "nodes 7 have another first state",
        ),
    ]);
    assert_texts(&[
        (Alarm::ApplyStalled, "hangs"),
        (Alarm::StateTooLarge, "`state_bytes_max`"),
        (Alarm::StatesDiffer, "different digests"),
        (Alarm::WindowTooSmall(NODE), "too long for node 7"),
        (Alarm::FirstStateDiffers(NODE), "node 7 has another first"),
        (Alarm::CommitStalled, "nothing is committed"),
        (Alarm::BootstrapStalled, "the same list"),
        (Alarm::ListedAlone, "`start`"),
    ]);
    assert_texts(&[
        (GroupError::Unknown, "no such group"),
        (GroupError::NotHere { hosts: vec![3, 1] }, "hosts [3, 1]"),
        (GroupError::WrongKind { kind: "map".into() }, "kind \"map\""),
    ]);
}

#[test]
fn the_refusals_and_failures_of_a_node_say_what_to_do() {
    let temporary = [
        (Why::Busy, "too many requests"),
        (Why::NoLeader, "no leader"),
        (Why::Alone, "other initial members"),
        (Why::Overwritten, "overwrote"),
    ];
    let lasting = [
        (
            Why::TooLarge {
                command_bytes_max: 9,
            },
            "at most 9 bytes",
        ),
        (Why::Stopped, "start it again"),
    ];
    assert_texts(&[&temporary[..], &lasting].concat());
    assert!(temporary.iter().all(|(why, _)| why.is_temporary()));
    assert!(!lasting.iter().any(|(why, _)| why.is_temporary()));
    assert_texts(&[
        (
            Failure::Config(ConfigError::HeartbeatTooSlow),
            "the settings: ",
        ),
        (Failure::Disk(5), "the disk: 5"),
        (Failure::Full, "shrink the window"),
        (
            Failure::Restore(RestoreError::TooManyMembers),
            "the limit `N`",
        ),
        (
            Failure::Restore(RestoreError::DamagedRecord),
            "what was stored: ",
        ),
        (Failure::Snapshot, "`State::load`"),
        (HandleError::ForeignTicket.into(), "the machine: "),
        (Failure::Amnesia, "erase its storage"),
    ]);
}

#[test]
fn the_errors_of_a_runner_say_what_to_do() {
    type Stop = runner::Error<u8, ()>;
    assert_texts(&[
        (CallError::Unknown, "may or may not"),
        (CallError::TooLarge, "raise FRAME"),
        (CallError::Unencodable, "simplify its type"),
        (CallError::Stopped, "the error of `run`"),
        (CallError::NotAMember, "not a member"),
        (CallError::NoOtherVoter, "let another node join"),
        (CallError::OnTrial, "confirm the update"),
        (CallError::StateTooLarge, "raise SNAPSHOT"),
    ]);
    assert_texts(&[
        (Stop::Storage(5), "the storage: 5"),
        (Stop::ForeignJournal, "`migrate`"),
        (Stop::Stopped, "`stop` was called"),
        (
            Stop::Link(links::Error::StartExhausted),
            "nonces are used up",
        ),
        (Stop::Link(links::Error::NotConnected), "the link: "),
        (
            Stop::UnreadableCommand {
                index: LogIndex::new(9),
            },
            "at index 9",
        ),
        (Failure::Disk(()).into(), "`downgrade`"),
        (Failure::Snapshot.into(), "check VERSION"),
        (Failure::Full.into(), "erase and enlarge it"),
        (
            Failure::Restore(RestoreError::ForeignRecord).into(),
            "erase the journal, which a new id needs",
        ),
        (Failure::Amnesia.into(), "lost acknowledged entries"),
    ]);
}

#[test]
fn the_events_of_a_runner_name_what_they_are_about() {
    use runner::Event;
    let term = Term::new(3);
    let led_by = |leader| Event::Raft(raft_core::Event::LeaderChanged { leader, term });
    assert_texts(&[
        (led_by(Some(NODE)), "node 7 leads in term 3"),
        (led_by(None), "no leader is known in term 3"),
        (Event::Raft(raft_core::Event::Removed), "Raft: Removed"),
        (
            Event::Notice(Notice::SnapshotUnreadable),
            "update the firmware",
        ),
        (Event::Notice(Notice::SnapshotDamaged), "wrong checksum"),
        (
            Event::Notice(Notice::SnapshotTooLarge { bytes: 9 }),
            "9 bytes; raise SNAPSHOT",
        ),
        (Event::SnapshotTooLarge, "shrink it"),
        (Event::Link(links::Error::NotConnected), "the link: "),
        (Event::CannotRevert, "do not revert"),
        (Event::FlashFailed, "keeps failing"),
        (Event::NotCurrent, "out of date"),
    ]);
}
