//! What a status claims, which of its changes count, and its metrics.

use super::*;

type Edit = fn(&mut Status);

const OWN: NodeId = NodeId::new(1);

/// A ready leader with one learner.
fn leading() -> Status {
    let learner = MemberStatus {
        id: NodeId::new(2),
        address: None,
        incarnation: None,
        has_joined: true,
        is_voter: false,
        lag: Some(7),
        silence: Some(Duration::from_millis(3900)),
        is_ready: Some(true),
        snapshot_transfer: None,
    };
    Status {
        role: Role::Leader,
        leader: Some(OWN),
        waiting: None,
        health: Health::new([(OWN, true)]),
        members: vec![learner],
        ..Status::new(OWN)
    }
}

#[test]
fn an_expired_status_claims_nothing_and_a_final_one_does_not_expire() {
    let mut status = leading();
    assert!(status.is_ready() && status.is_leader() && status.health.can_commit());
    status.expire();
    assert!(!status.is_ready() && !status.is_leader() && !status.health.can_commit());
    assert_eq!(
        (status.leader, status.members[0].is_ready),
        (None, Some(false))
    );

    let mut status = leading();
    status.stop = Some(Stop::Removed);
    status.expire();
    assert!(!status.is_expired && !status.is_ready() && !status.is_leader());
}

#[test]
fn everything_but_indexes_and_counters_is_a_change() {
    let edits: [(Edit, bool); 14] = [
        (|status| status.applied_index += 1, false),
        (|status| status.counters.reads += 1, false),
        (|status| status.members[0].lag = None, false),
        (|status| status.cluster = Some(GroupId::new(1)), true),
        (|status| status.role = Role::Follower, true),
        (|status| status.term += 1, true),
        (|status| status.leader = None, true),
        (|status| status.common_version += 1, true),
        (|status| status.waiting = Some(Waiting::Storage), true),
        (|status| status.stop = Some(Stop::Removed), true),
        (|status| status.alarms.push(Alarm::StatesDiffer), true),
        (|status| status.health = Health::default(), true),
        (|status| status.members[0].is_voter = true, true),
        (
            |status| status.members[0].address = Some("a:1".into()),
            true,
        ),
    ];
    for (edit, is_change) in edits {
        let mut status = leading();
        edit(&mut status);
        assert_eq!(status.is_like(&leading()), !is_change, "{status:?}");
    }
}

#[test]
fn an_alarm_raises_only_its_own_metric() {
    for (alarm, label) in [
        (Alarm::ApplyStalled, "apply_stalled"),
        (Alarm::StateTooLarge, "state_too_large"),
        (Alarm::StatesDiffer, "states_differ"),
        (Alarm::WindowTooSmall(OWN), "window_too_small"),
        (Alarm::FirstStateDiffers(OWN), "first_state_differs"),
        (
            Alarm::Network(NetworkAlarm::CertificateExpired),
            "certificate_expired",
        ),
        (Alarm::SnapshotNotSaved, "snapshot_not_saved"),
        (Alarm::SnapshotUnreadable, "snapshot_unreadable"),
        (Alarm::CommitStalled, "commit_stalled"),
        (Alarm::BootstrapStalled, "bootstrap_stalled"),
        (Alarm::ListedAlone, "listed_alone"),
    ] {
        let mut status = leading();
        status.alarms.push(alarm);
        let text = status.to_prometheus();
        let (raised, others): (Vec<_>, Vec<_>) = text
            .lines()
            .filter(|line| line.starts_with("raft_alarm"))
            .partition(|line| line.ends_with(" 1"));
        assert_eq!(raised, [format!("raft_alarm{{alarm=\"{label}\"}} 1")]);
        assert_eq!(others.len(), 14);
    }
}

#[test]
fn each_member_has_its_own_samples() {
    let text = leading().to_prometheus();
    for (name, value) in [
        ("lag", 7),
        ("voter", 0),
        ("ready", 1),
        ("silence_seconds", 3),
    ] {
        let sample = format!("\nraft_member_{name}{{member=\"2\"}} {value}\n");
        assert!(text.contains(&sample), "{sample} is not in {text}");
    }
}
