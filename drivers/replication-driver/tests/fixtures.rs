//! Version 1 of the formats, against fixtures that another implementation wrote from `WIRE.md`.

use harness::settings_histories::snapshot;
use replication_driver::{Config, Instant, NodeId, Replica, RestoreError};

const NOW: Instant = Instant::ZERO;
const IDS: [NodeId; 2] = [NodeId::new(1), NodeId::new(2)];

pub(crate) fn lines(text: &str) -> Vec<Vec<u8>> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
    let line = |line: &str| line.as_bytes().chunks(2).map(byte).collect();
    text.lines().map(line).collect()
}

fn records() -> Vec<Vec<u8>> {
    lines(include_str!("specimens/records-1.hex"))
}

fn messages() -> Vec<Vec<u8>> {
    lines(include_str!("specimens/messages-1.hex"))
}

fn replica(node: NodeId, records: &[Vec<u8>]) -> Replica<8, 12, 1> {
    let mut config = Config::new(0x0a0b_0c0d, node, &IDS);
    config.message_bytes_max = 40;
    let mut replica = Replica::new(&config, NOW).unwrap();
    records.iter().for_each(|it| replica.restore(it).unwrap());
    replica
}

#[test]
fn records_are_those_of_the_fixture() {
    let records = records();
    let mut replica = replica(IDS[0], &records[..1]);
    assert_eq!(replica.get(5).unwrap(), b"Hello, board");
    assert!(replica.get(0).unwrap().is_empty() && replica.get(2).is_none());
    assert_eq!(snapshot(&replica), records[0]);
    replica.set(7, b"on").unwrap();
    assert_eq!(replica.poll_persist(), Some(&records[1][..]));
}

#[test]
fn messages_are_those_of_the_fixture() {
    let mut replicas = [replica(IDS[0], &records()), replica(IDS[1], &[])];
    for (index, expected) in messages().iter().enumerate() {
        let (from, to) = ((index + 1) % 2, index % 2);
        let (_, message) = replicas[from].poll_transmit().unwrap();
        assert_eq!(message, expected, "message {index}");
        let receiver = &mut replicas[to];
        receiver.handle_message(NOW, IDS[from], expected).unwrap();
        receiver.handle_persisted(NOW);
    }
    assert_eq!(snapshot(&replicas[0]), snapshot(&replicas[1]));
}

#[test]
fn another_version_or_group_and_a_cut_entry_are_refused_whole() {
    let mut replica = replica(IDS[1], &[]);
    replica.poll_transmit().unwrap();
    let changed = |bytes: &[u8], at: usize| [&bytes[..at], &[99], &bytes[at + 1..]].concat();
    let (delta, record) = (&messages()[1], &records()[0]);
    let cut = delta[..delta.len() - 1].to_vec();
    for message in [changed(delta, 0), changed(delta, 1), changed(delta, 2), cut] {
        replica.handle_message(NOW, IDS[0], &message).unwrap();
    }
    assert!(replica.status().foreign_messages == 4 && replica.poll_persist().is_none());
    for record in [&changed(record, 1), &record[..record.len() - 1]] {
        assert_eq!(replica.restore(record), Err(RestoreError::Unreadable));
    }
    assert_eq!(replica.changed_after(0), None);
}
