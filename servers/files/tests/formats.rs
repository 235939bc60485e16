//! The stored formats and the frames, compared with their fixtures.

use files::Status;
use files::metadata::{Command, Metadata};
use files::wire::{Frame, Message, Request};
use raft_driver::server::{Frozen, SnapshotReader};
use serde::de::DeserializeOwned;

use crate::chunk_files::chunk_file;
use crate::metadata::{HOUR, apply, sample, with_trash_time};

#[test]
fn the_first_formats_are_still_read() {
    let specimen = |name| {
        std::fs::read(format!(
            "{}/tests/specimens/{name}",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    };
    assert_eq!(specimen("chunk-1"), chunk_file(b"specimen").1);
    assert_eq!(
        Metadata::read(SnapshotReader::from_bytes(0, specimen("names-0"))).unwrap(),
        sample().0
    );
}

#[test]
fn the_formats_of_version_2_are_still_read() {
    let command = Command::TrashTime(4, HOUR);
    assert_eq!(command.version(), 2);
    let frame = Frame::Whole(Message::Request(1, Request::Execute(Box::new(command))));
    assert_eq!(frame.encode(), include_bytes!("specimens/commands-2"));
    let saved = include_bytes!("specimens/names-2").to_vec();
    let saved = Metadata::read(SnapshotReader::from_bytes(2, saved));
    assert_eq!(saved.unwrap(), with_trash_time());
}

/// Requests, each behind one byte with its length.
#[test]
fn the_first_frames_still_mean_the_same() {
    let (mut rest, mut metadata) = (
        &include_bytes!("specimens/frames-1")[..],
        Metadata::default(),
    );
    while let Some(len) = rest.split_off_first() {
        let bytes = rest.split_off(..usize::from(*len)).unwrap();
        let frame = Frame::decode(bytes).unwrap().0;
        assert_eq!(frame.encode(), bytes);
        if let Frame::Whole(Message::Request(_, Request::Execute(command))) = frame {
            apply(&mut metadata, *command).unwrap();
        }
    }
    assert_eq!(metadata.buckets["b"].objects["a/b"].content.size, 8);
}

#[test]
fn a_report_with_an_alarm_keeps_its_bytes() {
    // The type of a report is public only as a part of a status, so a field stands for it.
    fn parse<T: DeserializeOwned>(_field: fn(Status) -> T, text: &str) -> T {
        serde_json::from_str(text).unwrap()
    }
    let fixture = concat!(
        r#"{"space":null,"scrub_age_seconds":3,"is_scrub_overdue":false,"#,
        r#""last_shift":5,"release":6,"conflict":"two clusters"}"#
    );
    let report = parse(|mut status| status.reports.remove(&1).unwrap(), fixture);
    assert_eq!(report.conflict.as_deref(), Some("two clusters"));
    assert_eq!(serde_json::to_string(&report).unwrap(), fixture);
}
