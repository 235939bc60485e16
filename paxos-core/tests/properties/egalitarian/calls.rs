//! The rules that all state machines of the project share, and mistakes of a driver.

use std::assert_matches;

use paxos_core::ForeignTicket;
use paxos_core::clocks::{BufferTooSmall, Canonical, DecodeError, Duration, Instant};
use paxos_core::egalitarian::{
    Access, Config, Egalitarian, InputError, Outcome, ProposeError, Recovered,
};

use super::group::{Group, TIMEOUT, config};
use super::machine::{BUFFER_BYTES, Op, PARTS, instance, restore};
use crate::canonical::hash;

type Node = Egalitarian<Op, 3, 4, PARTS>;

fn node(me: usize, seed: u64) -> Node {
    Node::restore(config(me), Recovered::blank(), seed, Instant::ZERO).unwrap()
}

const fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

#[test]
fn no_change_on_error() {
    let mut group = Group::new((3, 4));
    group.hosts[0].is_disk_slow = true;
    (0..3).for_each(|key| _ = group.write(0, key));
    group.hosts[0].is_disk_slow = false;
    group.serve(0);
    // Three messages in one frame.
    let frame = group.network[0].bytes.clone();
    assert_eq!(frame.len(), 8 + 3 * 53);
    let with = |position: usize, byte| {
        let mut frame = frame.clone();
        frame[position] = byte;
        frame
    };
    let node = &mut group.hosts[1].machine;
    let before = format!("{node:?}");
    let mut refusal = |from, frame: &[u8]| node.handle_frame(at(5), from, frame).unwrap_err();
    assert_eq!(refusal(3, &frame), InputError::NonMember);
    assert_eq!(refusal(1, &frame), InputError::OtherMember);
    assert_eq!(refusal(2, &frame), InputError::OtherMember);
    assert_eq!(refusal(0, &with(0, 0xe2)), InputError::UnknownFormat);
    assert_eq!(refusal(0, &with(2, 8)), InputError::OtherCapacities);
    assert_eq!(refusal(0, &with(7, 8)), InputError::OtherCluster);
    for len in (0..frame.len()).filter(|len| ![8 + 53, 8 + 2 * 53].contains(len)) {
        assert_matches!(refusal(0, &frame[..len]), InputError::Malformed(_));
    }
    let op = Op::write(3, 1);
    assert_eq!(node.propose(op), Err(ProposeError::NoSuchPart(op)));
    assert!(!node.recover(instance(0, 5)) && !node.recover(instance(3, 1)));
    assert_eq!(format!("{node:?}"), before);
}

#[test]
fn an_instance_needs_a_member_as_its_owner_and_a_number_from_one() {
    let mut group = Group::new((3, 4));
    let x = group.write(0, 0);
    group.tell(0, x, &[1]);
    // An agreement has no dependencies, whose own check would refuse the same instances.
    let mut frame = group.network.pop().unwrap().bytes;
    let malformed = Err(InputError::Malformed(DecodeError::NotCanonical));
    for (owner, number, expected) in [
        (0, 0, malformed),
        (0, 1, Ok(())),
        (0, u64::MAX, Ok(())),
        (2, 1, Ok(())),
        (3, 1, malformed),
        (4, 1, malformed),
    ] {
        frame[9] = owner;
        frame[10..18].copy_from_slice(&number.to_be_bytes());
        let result = group.hosts[0].machine.handle_frame(at(0), 1, &frame);
        assert_eq!(result, expected, "{owner} {number}");
    }
}

#[test]
fn a_status_gets_a_snapshot_only_if_more_than_a_window_of_commits_is_missing() {
    // The tags in `docs/WIRE.md`. The highest bit says that the commit has a value.
    const COMMIT: u8 = 0x86;
    const SNAPSHOT: u8 = 13;
    for (missed, expected) in [
        (0, None),
        (1, Some((COMMIT, 8 + 53))),
        (4, Some((COMMIT, 8 + 4 * 53))),
        (5, Some((SNAPSHOT, Node::FRAME_BYTES_MIN))),
    ] {
        let mut group = Group::new((3, 4));
        (0..2).for_each(|_| _ = group.commit(0, 0, &[1, 2]));
        (0..missed).for_each(|_| _ = group.commit(0, 0, &[1]));
        // Member 2 asks for commits after a whole timeout without progress, if it hears member 0.
        group.tick(&[2, 0]);
        let heartbeat = group.network.drain(..).rfind(|it| it.to == 2).unwrap();
        group.deliver(&heartbeat);
        group.tick(&[2]);
        let status = group.network.drain(..).rfind(|it| it.to == 0).unwrap();
        group.deliver(&status);
        let frames = group.network.iter().map(|it| (it.bytes[8], it.bytes.len()));
        assert_eq!(frames.collect::<Vec<_>>(), expected.as_slice(), "{missed}");
        group.flush();
        assert_eq!(group.hosts[2].machine.executed(), [2 + missed, 0, 0]);
    }
}

#[test]
fn a_full_window_refuses_commands() {
    let mut node = node(0, 1);
    let op = Op::write(0, 1);
    (1..=4).for_each(|number| assert_eq!(node.propose(op), Ok(instance(0, number))));
    let before = format!("{node:?}");
    assert_eq!(node.propose(op), Err(ProposeError::WindowFull(op)));
    assert_eq!(format!("{node:?}"), before);
}

#[test]
fn a_window_that_was_full_before_a_restart_is_still_full() {
    let mut group = Group::new((3, 1));
    group.write(0, 0);
    group.restart(0);
    assert_eq!(group.try_propose(0, |id| Op::write(0, id)), None);
    group.settle();
    assert!(group.try_propose(0, |id| Op::write(0, id)).is_some());
}

#[test]
fn a_commit_is_sent_before_its_slot_is_reused() {
    let mut group = Group::new((3, 1));
    let x = group.write(0, 0);
    group.hosts[0].is_disk_slow = true;
    group.ask(0, x, &[1]);
    let (node, buffer) = (&mut group.hosts[0].machine, &mut [0; BUFFER_BYTES]);
    let ticket = node.take_write(buffer).unwrap().ticket;
    node.handle_persisted(at(0), &ticket).unwrap();
    assert_eq!(node.poll_outcome(), Some((x, Outcome::Executed(1))));
    assert!(node.propose(Op::write(0, 2)).is_err());
    assert_eq!(
        std::iter::from_fn(|| node.poll_frame(buffer).map(|_| ())).count(),
        2
    );
    assert!(node.propose(Op::write(0, 2)).is_ok());
}

#[test]
fn nothing_is_sent_or_executed_before_its_write() {
    let mut group = Group::new((3, 1));
    let release = |group: &mut Group, me: usize| {
        group.hosts[me].is_disk_slow = false;
        group.serve(me);
        group.hosts[me].is_disk_slow = true;
    };
    group
        .hosts
        .iter_mut()
        .for_each(|host| host.is_disk_slow = true);
    let x = group.write(0, 0);
    // The proposal, the agreement and the commit.
    for writer in [0, 1, 0] {
        assert_eq!((group.network.len(), group.outcome(x)), (0, None));
        release(&mut group, writer);
        assert!(!group.network.is_empty());
        group.flush();
    }
    assert_eq!(group.outcome(x), Some(Outcome::Executed(1)));
}

#[test]
fn a_failed_or_abandoned_write_is_offered_again_in_full() {
    let mut group = Group::new((3, 4));
    group.write(0, 0);
    let (node, buffer) = (&mut group.hosts[0].machine, &mut [0; BUFFER_BYTES]);
    node.propose(Op::write(0, 2)).unwrap();
    let failed = node.take_write(buffer).unwrap();
    assert!(!failed.is_full && node.take_write(buffer).is_none());
    node.handle_persist_failed(&failed.ticket).unwrap();
    let abandoned = node.take_write(buffer).unwrap();
    node.handle_persist_abandoned();
    let last = node.take_write(buffer).unwrap();
    assert!(abandoned.is_full && last.record == abandoned.record);
    for stale in [failed, abandoned] {
        node.handle_persisted(at(0), &stale.ticket).unwrap();
        assert_eq!(node.poll_frame(buffer), None);
    }
    node.handle_persisted(at(0), &last.ticket).unwrap();
    assert!(node.poll_frame(buffer).is_some());
}

#[test]
fn tickets_of_another_incarnation_and_short_buffers_are_refused() {
    let (mut earlier, mut later) = (node(0, 1), node(0, 1 << 33));
    earlier.propose(Op::write(0, 1)).unwrap();
    let write = earlier.poll_persist().unwrap();
    assert_eq!(write.record(&mut [0; 100]), Err(BufferTooSmall));
    let ticket = write.into_ticket();
    assert_eq!(later.handle_persisted(at(0), &ticket), Err(ForeignTicket));
    assert_eq!(later.handle_persist_failed(&ticket), Err(ForeignTicket));
    let short = &mut [0; Node::FRAME_BYTES_MIN - 1];
    assert_eq!(later.poll_frame(short), Err(BufferTooSmall));
    later.propose(Op::write(0, 1)).unwrap();
    let ticket = later.poll_persist().unwrap().into_ticket();
    later.handle_persisted(at(0), &ticket).unwrap();
    later.propose(Op::write(0, 2)).unwrap();
    assert!(!later.poll_persist().unwrap().is_everything());
    assert!(later.poll_persist().unwrap().everything().is_everything());
}

#[test]
fn a_journal_that_is_not_this_members_whole_journal_is_refused() {
    let mut group = Group::new((3, 4));
    (0..2).for_each(|_| _ = group.write(0, 0));
    let [full, appended] = [0, 1].map(|index| &group.hosts[0].journal[index][..]);
    let refusal =
        |shape, config, journal: &[&[u8]]| restore(shape, config, journal, (1, at(0))).err();
    let (own, both) = (config(0), &[full, appended]);
    let foreign = Config { cluster: 8, ..own };
    assert_eq!(refusal((3, 4), own, both), None);
    assert_eq!(
        refusal((3, 4), own, &[appended, full]),
        Some(InputError::MissingRecords)
    );
    assert_eq!(
        refusal((3, 4), config(1), both),
        Some(InputError::OtherMember)
    );
    assert_eq!(refusal((3, 4), config(3), &[]), Some(InputError::NonMember));
    assert_eq!(
        refusal((3, 4), foreign, both),
        Some(InputError::OtherCluster)
    );
    assert_eq!(
        refusal((3, 1), own, both),
        Some(InputError::OtherCapacities)
    );
    let torn = refusal((3, 4), own, &[full, &appended[..30], full]);
    assert_matches!(torn, Some(InputError::Malformed(_)));
}

#[test]
fn bounded_work() {
    // A member that is cut off recovers its instances again and again.
    let mut group = Group::new((3, 4));
    (0..4).for_each(|_| _ = group.write(0, 0));
    let mut longest = 0;
    for _ in 0..2_000 {
        group.network.clear();
        group.tick(&[0]);
        // A status and a frame of requests for each of the others.
        assert!(group.network.len() <= 4);
        longest = longest.max(group.hosts[0].journal.len());
    }
    assert_eq!(longest, 1 + Node::APPENDS_MAX);
    group.settle();
}

#[test]
fn no_spin() {
    let impatient = Config {
        timeout: Duration::ZERO,
        ..config(0)
    };
    let mut node = Node::restore(impatient, Recovered::blank(), 1, at(0)).unwrap();
    for now in [at(0), at(1), at(86_400_000), Instant::MAX] {
        node.handle_timeout(now);
        assert!(node.poll_timeout().is_none_or(|next| next > now));
    }
}

#[test]
fn early_timeout_is_a_no_op() {
    let mut group = Group::new((3, 4));
    group.write(0, 0);
    let node = &mut group.hosts[0].machine;
    let before = (node.fingerprint(), node.poll_timeout());
    node.handle_timeout(at(99));
    assert_eq!((node.fingerprint(), node.poll_timeout()), before);
    node.handle_timeout(at(100));
    assert_ne!((node.fingerprint(), node.poll_timeout()), before);
}

#[test]
fn late_timeout_is_safe() {
    let mut group = Group::new((3, 4));
    let x = group.write(0, 0);
    group.now = at(3 * 86_400_000);
    group.tick(&[0, 1, 2]);
    group.flush();
    assert_eq!(group.outcome(x), Some(Outcome::Executed(1)));
}

#[test]
fn time_never_runs_back() {
    let mut node = node(0, 1);
    node.handle_timeout(at(5_000));
    node.handle_timeout(at(10));
    assert_eq!(node.poll_timeout(), at(5_000).checked_add(TIMEOUT));
    // That holds until two readings show that the latest one was wrong.
    for now in [at(86_400_000), at(6_000), at(6_001)] {
        node.handle_timeout(now);
    }
    assert_eq!(node.poll_timeout(), at(6_001).checked_add(TIMEOUT));
}

#[test]
fn a_silent_member_does_not_delay_the_slow_path() {
    let mut group = Group::new((3, 4));
    group.hosts[2].is_down = true;
    for _ in 0..2 {
        group.tick(&[0, 1]);
        group.flush();
    }
    let (x, y) = (group.write(0, 0), group.write(1, 0));
    group.flush();
    assert!(group.outcome(x).is_some() && group.outcome(y).is_some());
}

#[test]
fn only_a_write_makes_a_conflict() {
    let (reads, writes) = (Access::NONE.read(1), Access::NONE.write(1));
    assert!(reads.conflicts_with(writes) && writes.conflicts_with(reads));
    assert!(writes.conflicts_with(writes) && !reads.conflicts_with(reads));
    assert!(!writes.conflicts_with(Access::NONE.read(0).write(usize::MAX)));
}

#[test]
fn buffer_sizes_are_those_of_the_format() {
    // A vector of three members takes 24 bytes, and each of the three parts 12.
    let snapshot = 8 * 24 + 3 * 12;
    let slot = 21 + 2 * 24 + Op::LEN_MAX;
    assert_eq!(Node::FRAME_BYTES_MIN, 9 + snapshot);
    assert_eq!(Node::RECORD_BYTES_MAX, 10 + snapshot + 12 * slot);
    assert_eq!(Node::APPENDS_MAX, 48);
    assert!(
        node(0, 1)
            .poll_frame(&mut [0; Node::FRAME_BYTES_MIN])
            .is_ok()
    );
}

#[test]
fn hash_covers_the_proposals_and_the_journal_but_not_the_seed() {
    let [mut one, mut other] = [node(0, 1), node(0, 2)];
    one.propose(Op::write(0, 1)).unwrap();
    assert_ne!(hash(&one), hash(&other));
    other.propose(Op::write(0, 1)).unwrap();
    assert_eq!(hash(&one), hash(&other));

    // After a failure, only the kind of the next record differs.
    let ticket = one.poll_persist().unwrap().into_ticket();
    one.handle_persisted(at(0), &ticket).unwrap();
    one.propose(Op::write(0, 2)).unwrap();
    let before = hash(&one);
    let write = one.poll_persist().unwrap();
    assert!(format!("{write:?}").contains("needs_full: false"));
    let ticket = write.into_ticket();
    one.handle_persist_failed(&ticket).unwrap();
    assert_ne!(hash(&one), before);
}

#[test]
fn both_halves_of_the_seed_distinguish_incarnations() {
    let mut issuer = node(0, 1);
    issuer.propose(Op::write(0, 1)).unwrap();
    let ticket = issuer.poll_persist().unwrap().into_ticket();
    for seed in [2, 0x1_0000_0001] {
        assert_eq!(
            node(0, seed).handle_persisted(at(0), &ticket),
            Err(ForeignTicket)
        );
    }
}

#[test]
fn stored_slot_with_contradictory_fields_is_refused() {
    let mut writer = node(0, 1);
    writer.propose(Op::write(0, 1)).unwrap();
    let mut buffer = [0; BUFFER_BYTES];
    let record = writer.poll_persist().unwrap().record(&mut buffer).unwrap();
    // The record ends with two ballots, four flags, two vectors and the command.
    let (head, tail) = record.split_at(record.len() - (12 + 48 + Op::LEN_MAX));
    let (vector, command) = (&tail[12..36], &tail[60..]);
    // The flags are the phase, is_noop, has_proposed and has_command.
    for (voted, flags, is_sound) in [
        (8, [0, 0, 0, 0], true),
        (9, [0, 0, 0, 0], false),
        (0, [0, 1, 0, 0], false),
        (0, [1, 0, 1, 1], true),
        (0, [1, 1, 1, 1], false),
        (0, [1, 0, 0, 1], false),
        (0, [1, 0, 1, 0], false),
        (0, [2, 1, 0, 0], true),
        (0, [2, 2, 0, 0], false),
        (0, [3, 0, 0, 1], true),
        (0, [3, 0, 0, 0], false),
        (0, [4, 0, 1, 1], false),
    ] {
        let ballots = [0, 0, 0, 8, 0, 0, 0, voted];
        let vectors = vector.repeat(1 + usize::from(flags[2]));
        let command = command.repeat(flags[3].into());
        let changed = [head, &ballots, &flags, &vectors, &command].concat();
        let restored = restore((3, 4), config(0), &[&changed], (1, Instant::ZERO));
        assert_eq!(restored.is_ok(), is_sound, "{voted} {flags:?}");
    }
}
