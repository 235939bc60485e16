//! `Record`: stored records read back and encoded again.

use raft_core::error::RestoreError;
use raft_core::{LogIndex, RECORD_HEADER_BYTES_MAX, Record, Recovered, Snapshot};

use crate::support::msg::entry_id;
use crate::support::past::Past;
use crate::support::{MEMBERS, WINDOW};

fn renamed(record: &[u8], snapshot: Option<Snapshot>) -> Vec<u8> {
    let scratch = &mut [0; RECORD_HEADER_BYTES_MAX];
    let record = Record::decode(record).unwrap();
    record.with_snapshot(snapshot, scratch).concat()
}

fn replay(records: &[&[u8]]) -> Result<Recovered<Vec<u8>, MEMBERS>, RestoreError> {
    let mut recovered = Recovered::new(vec![0; WINDOW])?;
    records
        .iter()
        .try_for_each(|bytes| recovered.replay(bytes))?;
    Ok(recovered)
}

#[test]
fn record_shows_what_its_write_showed() {
    let mut solo = Past::new(1).log(&[1, 1]).establish();
    for is_full in [false, true] {
        solo.raft.propose(b"one").unwrap();
        solo.raft.propose(b"two").unwrap();
        if is_full {
            solo.raft.compact(LogIndex::new(2), 9, 7).unwrap();
        }
        let write = solo.raft.poll_persist().unwrap();
        let scratch = &mut [0; RECORD_HEADER_BYTES_MAX];
        let parts = write.record(scratch);
        let bytes = parts.concat();
        let record = Record::decode(&bytes).unwrap();
        assert_eq!(record.after(), write.after());
        assert_eq!(record.snapshot(), write.snapshot());
        assert_eq!(record.snapshot().is_some(), is_full);
        assert_eq!(record.configuration(), parts[1]);
        assert_eq!(record.encoded_entries(), parts[2..].concat());
        assert!(record.entries().eq(write.entries()) && record.entries().count() >= 2);
        assert_eq!(renamed(&bytes, record.snapshot()), bytes);
    }
}

#[test]
fn only_exactly_one_whole_record_is_decoded() {
    let bytes = Past::new(1).base(4, 1, b"x").log(&[1, 2]).record();
    for len in 0..bytes.len() {
        assert_eq!(Record::decode(&bytes[..len]), None);
    }
    assert_eq!(Record::decode(&[&bytes[..], &[0]].concat()), None);
    assert_eq!(Record::decode(&[&[2], &bytes[1..]].concat()), None);
    let mut broken = bytes.clone();
    let entries = bytes.len() - Record::decode(&bytes).unwrap().encoded_entries().len();
    broken[entries..].fill(0x7f);
    assert_eq!(Record::decode(&broken), None);
}

#[test]
fn full_record_can_be_renamed_or_made_ordinary() {
    let earlier = Past::new(1).log(&[1; 5]).record();
    let full = Past::new(1).base(4, 1, b"x").log(&[1, 2]).record();
    let original = replay(&[&full]).unwrap();
    let name = Snapshot {
        size: 1 << 40,
        checksum: 7,
        ..original.snapshot()
    };
    let named = replay(&[&renamed(&full, Some(name))]).unwrap();
    assert_eq!(named.snapshot(), name);
    assert_eq!(named.survivor(), original.survivor());

    let ordinary = renamed(&full, None);
    assert_eq!(replay(&[&ordinary]).err(), Some(RestoreError::NoBeginning));
    let continued = replay(&[&earlier, &ordinary]).unwrap();
    assert_eq!(continued.snapshot(), Snapshot::default());
    assert_eq!(continued.survivor(), original.survivor());
    assert_eq!(renamed(&ordinary, Some(name)), ordinary);

    for last in [(3, 1), (4, 0)].map(entry_id) {
        let wrong = renamed(&full, Some(Snapshot { last, ..name }));
        assert_eq!(replay(&[&wrong]).err(), Some(RestoreError::DamagedRecord));
    }
}

#[test]
fn configuration_beyond_the_member_limit_is_refused() {
    let past = Past::new(1).voters(&[1, 2, 3, 4, 5, 6]);
    let refused = replay(&[&past.record()]).err();
    assert_eq!(refused, Some(RestoreError::TooManyMembers));
}
