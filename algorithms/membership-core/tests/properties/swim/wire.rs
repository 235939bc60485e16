//! Golden bytes for every kind of frame of release 2, both sent and received.
//!
//! The fields are those of docs/WIRE.md: version and kind, group, number, sender, its status, the
//! receiver's status, the other member, the sender's note, and then records.

use clocks::Instant;
use membership_core::swim::{Config, Event, Swim};

type Member = Swim<u16, 8, u8>;

const NOW: Instant = Instant::ZERO;
/// A buffer of this length leaves no room for gossip.
const HEAD_BYTES: usize = 18;

fn bytes(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn receive(member: &mut Member, frame: &str) {
    member.handle_frame(NOW, &bytes(frame)).unwrap();
}

fn sent(member: &mut Member, capacity: usize) -> Vec<(u16, Vec<u8>)> {
    let mut buffer = vec![0; capacity];
    let next = || {
        member
            .poll_transmit(&mut buffer)
            .map(|(to, frame)| (to, frame.to_vec()))
    };
    let mut frames: Vec<_> = std::iter::from_fn(next).collect();
    frames.sort();
    frames
}

fn events(member: &mut Member) -> Vec<Event<u16>> {
    std::iter::from_fn(|| member.poll_event()).collect()
}

/// Member 1, which member 2 has pinged with gossip about member 3.
fn member() -> Member {
    let config = Config {
        group: 0x0102,
        ..Config::new(0)
    };
    let mut member = Member::new(NOW, 1, 0xa1, config, 1);
    receive(
        &mut member,
        "10 0102 0304 0002 00000008 00000000 0002 a2  0003 00000010 a3",
    );
    let pong = bytes("11 0102 0304 0001 00000008 00000008 0002 a1  0003 00000010 a3");
    assert_eq!(sent(&mut member, 100), [(2, pong)]);
    assert_eq!(events(&mut member), [Event::Joined(2), Event::Joined(3)]);
    member
}

#[test]
fn indirect_probe_is_relayed_with_the_released_bytes() {
    let mut member = member();
    receive(&mut member, "12 0102 0506 0002 00000008 00000008 0003 a2");
    let heard = bytes("13 0102 0506 0001 00000008 00000008 0001 a1");
    let ping = bytes("10 0102 0506 0001 00000008 00000010 0002 a1");
    assert_eq!(sent(&mut member, HEAD_BYTES), [(2, heard), (3, ping)]);
    receive(&mut member, "11 0102 0506 0003 00000010 00000008 0002 a3");
    let passed = bytes("13 0102 0506 0001 00000008 00000008 0003 a1");
    assert_eq!(sent(&mut member, HEAD_BYTES), [(2, passed)]);
}

#[test]
fn indirect_probe_is_requested_with_the_released_bytes() {
    let mut member = member();
    let (helper, ask) = (0..10)
        .find_map(|_| {
            member.handle_timeout(member.poll_timeout().unwrap());
            let mut frames = sent(&mut member, HEAD_BYTES).into_iter();
            frames.find(|(_, frame)| frame[0] == 0x12)
        })
        .expect("an unanswered ping leads to a request for help");
    let (status, target) = if helper == 2 { (8, 3) } else { (16, 2) };
    let expected = format!("12 0102 0001 0001 00000008 {status:08x} {target:04x} a1");
    assert_eq!(ask, bytes(&expected));

    let is_suspected_in_the_end = |mut member: Member| {
        member.handle_timeout(member.poll_timeout().unwrap());
        member.member(target).unwrap().is_suspected()
    };
    assert!(is_suspected_in_the_end(member.clone()));
    let passed = format!("13 0102 0001 {helper:04x} {status:08x} 00000008 {target:04x} a{helper}");
    receive(&mut member, &passed);
    assert!(!is_suspected_in_the_end(member));
}

#[test]
fn table_is_exchanged_with_the_released_bytes() {
    let mut member = member();
    let head = "15 0102 0000 0002 00000008 00000008 0001 a2";
    receive(
        &mut member,
        &format!("{head}  0004 00000009 a4  0005 00000008 a5  0006 00000008 a6"),
    );
    let pull = bytes("14 0102 0001 0001 00000008 00000008 0006 a1");
    assert_eq!(sent(&mut member, HEAD_BYTES), [(2, pull)]);
    let known = member
        .members()
        .map(|it| (it.name(), *it.note(), it.is_suspected()));
    let known: Vec<_> = known.filter(|it| it.0 > 3).collect();
    assert_eq!(known, [(4, 0xa4, true), (5, 0xa5, false), (6, 0xa6, false)]);
    assert_eq!(events(&mut member), [4, 5, 6].map(Event::Joined));

    receive(&mut member, "14 0102 0001 0002 00000008 00000008 0003 a2");
    let head = "15 0102 0001 0001 00000008 00000008 0003 a1";
    let table = format!("{head}  0004 00000009 a4  0005 00000008 a5  0006 00000008 a6");
    assert_eq!(sent(&mut member, 100), [(2, bytes(&table))]);
}

#[test]
fn statuses_have_the_released_bytes() {
    // Member 3 leaves, and member 2 says that this one has failed: it refutes that.
    let mut member = member();
    receive(
        &mut member,
        "10 0102 0708 0002 00000008 0000000e 0002 a2  0003 00000017 a3",
    );
    assert_eq!(events(&mut member), [Event::Left(3)]);
    let pong = bytes("11 0102 0708 0001 00000010 00000008 0002 a1  0003 00000017 a3");
    assert!(sent(&mut member, 100).contains(&(2, pong)));

    // Member 2 stays silent until it counts as failed.
    let has_failed = |_| {
        member.handle_timeout(member.poll_timeout().unwrap());
        sent(&mut member, HEAD_BYTES);
        events(&mut member) == [Event::Failed(2)]
    };
    assert!((0..1_000).any(has_failed));
    receive(&mut member, "14 0102 0000 0004 00000008 00000010 0004 a4");
    let table =
        bytes("15 0102 0000 0001 00000010 00000008 0004 a1  0002 0000000e a2  0003 00000017 a3");
    assert!(sent(&mut member, 100).contains(&(4, table)));
}

/// Members of release 2 read such a frame as the end of the table.
#[test]
fn table_without_room_for_a_record_names_the_next_member() {
    let fixture = include_str!("../../specimens/table-names-next.hex").trim();
    let mut sender = member();
    receive(&mut sender, "14 0102 0000 0002 00000008 00000008 0002 a2");
    assert_eq!(sent(&mut sender, HEAD_BYTES + 6), [(2, bytes(fixture))]);
    receive(&mut sender, "14 0102 0001 0002 00000008 00000008 0003 a2");
    let end = bytes("15 0102 0001 0001 00000008 00000008 0003 a1");
    assert_eq!(sent(&mut sender, HEAD_BYTES), [(2, end)]);

    let config = Config {
        group: 0x0102,
        ..Config::new(0)
    };
    let mut receiver = Member::new(NOW, 2, 0xa2, config, 1);
    receive(&mut receiver, fixture);
    let pull = bytes("14 0102 0001 0002 00000008 00000008 0003 a2");
    let ping = bytes("10 0102 0000 0002 00000008 00000000 0002 a2");
    assert_eq!(sent(&mut receiver, HEAD_BYTES), [(1, pull), (3, ping)]);
}

#[test]
fn duplicated_part_of_a_table_causes_no_further_pull() {
    let mut member = member();
    let first = "15 0102 0000 0002 00000008 00000008 0001 a2  0004 00000008 a4";
    let second = "15 0102 0001 0002 00000008 00000008 0004 a2  0005 00000008 a5";
    let third = "15 0102 0001 0002 00000008 00000008 0005 a2  0006 00000008 a6";
    let end = "15 0102 0001 0002 00000008 00000008 0006 a2";
    // After the end of one table, the next part of a longer one still counts.
    let frames = [first, first, second, first, end, third, end, second];
    let pulls = frames.map(|frame| {
        receive(&mut member, frame);
        sent(&mut member, HEAD_BYTES).len()
    });
    assert_eq!(pulls, [1, 0, 1, 0, 0, 1, 0, 0]);
}
