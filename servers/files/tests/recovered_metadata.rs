//! The rules for recovered metadata, without processes.

use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use files::agent::{Agent, Host};
use files::chunk::{ChunkId, FileId};
use files::metadata::*;
use files::plan::{Step, plan};
use files::wire::{Frame, Message, Reply, Request};
use files::{Error, Result};
use futures::future::{BoxFuture, ready};
use raft_driver::server::{Frozen as _, SnapshotReader};

use crate::metadata::{apply, change, founded, name, put, reply};

const CHUNK: ChunkId = ChunkId(1, 1);
/// A copy that was made after the backup.
const MOVED: FileId = FileId(CHUNK, 5);

fn profile(id: u64) -> Profile {
    let peer = format!("peer:{id}");
    Profile {
        id,
        peer,
        ..Profile::default()
    }
}

/// The servers 1 to 3 are listed with a chunk. Server 1 recovers, and also knows of server 4.
fn recovered() -> Metadata {
    let mut metadata = founded(3);
    put(&mut metadata, "a", &[1]).unwrap();
    let recovery = Recovery {
        cluster: 7,
        own: metadata.view.servers[&1].profile.clone(),
        others: vec![profile(4)],
        seen: MOVED.1,
        gap: 100,
    };
    apply(&mut metadata, Command::Recovered(recovery)).unwrap();
    metadata
}

fn send(metadata: &mut Metadata, server: u64, change: Change) -> Result<Answer> {
    let Answer::Id(session) = apply(metadata, Command::Open(server))? else {
        panic!()
    };
    let command = Command::Change {
        session,
        number: 1,
        settled: 1,
        change,
    };
    apply(metadata, command)
}

fn start(metadata: &mut Metadata, servers: &[u64]) {
    for &id in servers {
        let profile = metadata.view.servers[&id].profile.clone();
        apply(metadata, Command::Join(profile)).unwrap();
        send(metadata, 1, Change::Health(id, Health::Up)).unwrap();
    }
}

/// Every read gives the same answer, and nothing may be stored.
struct Survivor(Mutex<Metadata>, Result<()>);

impl Host for Survivor {
    fn ask_metadata(&self, request: Request) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(ready(reply(&mut self.0.lock().unwrap(), request)))
    }

    fn call(&self, _: u64, request: Request, data: Bytes) -> BoxFuture<'_, Result<(Reply, Bytes)>> {
        assert_matches!(request, Request::Read(..));
        Box::pin(ready(self.1.clone().map(|()| (Reply::Done, data))))
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
}

#[tokio::test]
async fn a_sweep_lists_a_copy_in_place_beside_three_unconfirmed_ones_or_fails() {
    let busy = Err(Error::unavailable("too many open files"));
    for (read, counts) in [(Ok(()), true), (Err(Error::Damaged), true), (busy, false)] {
        let mut metadata = recovered();
        start(&mut metadata, &[2, 3, 4]);
        let host = Arc::new(Survivor(Mutex::new(metadata), read.clone()));
        let swept = Agent::new(4, host.clone()).sweep(vec![MOVED]).await;
        assert_eq!(swept.ok(), counts.then(Vec::new));
        let listed = host.0.lock().unwrap().chunks[&CHUNK].copy_on(4).copied();
        assert_eq!(listed.map(|it| it.session), read.ok().map(|()| MOVED.1));
    }
}

#[test]
fn no_copy_is_made_or_unlisted_on_the_word_of_a_server_that_has_not_swept() {
    let mut metadata = recovered();
    start(&mut metadata, &[4]);
    assert_eq!(plan(&metadata).0, []);
    send(&mut metadata, 4, Change::Swept).unwrap();
    assert_matches!(plan(&metadata).0[..], [Step::Copy { to: 4, .. }]);

    send(&mut metadata, 4, Change::Adopt(vec![MOVED])).unwrap();
    start(&mut metadata, &[2, 3]);
    for server in 1..=3 {
        assert_eq!(plan(&metadata).0, []);
        send(&mut metadata, server, Change::Swept).unwrap();
    }
    assert_matches!(plan(&metadata).0[..], [Step::Unlist(..)]);
}

#[test]
fn servers_that_the_backup_does_not_know_are_awaited_too() {
    let mut metadata = recovered();
    apply(&mut metadata, Command::Join(profile(5))).unwrap();
    start(&mut metadata, &[4, 5]);
    for lost in [2, 3] {
        send(&mut metadata, 1, Change::Drain(lost)).unwrap();
    }
    for server in [1, 4, 5] {
        assert!(metadata.view.ensure_all_counted().is_err());
        assert!(send(&mut metadata, 1, Change::AllowDeletion).is_err());
        send(&mut metadata, server, Change::Swept).unwrap();
    }
    assert_eq!(metadata.view.ensure_all_counted(), Ok(()));
    send(&mut metadata, 1, Change::AllowDeletion).unwrap();
    // By now a sweep may have been told to delete the file.
    assert!(send(&mut metadata, 4, Change::Adopt(vec![MOVED])).is_err());
}

#[test]
fn a_server_that_is_drained_before_its_sweep_stays_until_its_copies_are_listed() {
    let mut metadata = recovered();
    start(&mut metadata, &[2, 3, 4]);
    send(&mut metadata, 1, Change::Drain(4)).unwrap();
    for stays in [true, false] {
        let (hour, day) = (Duration::from_secs(3600), Duration::from_secs(86_400));
        let ages = Ages {
            suspicion: hour,
            session: hour,
            trash: day,
            upload: day,
        };
        send(&mut metadata, 1, Change::Expire(ages)).unwrap();
        assert_eq!(metadata.view.servers.contains_key(&4), stays);
        assert_eq!(send(&mut metadata, 4, Change::Swept).is_ok(), stays);
    }
}

#[test]
fn an_address_is_free_until_its_server_is_heard_or_its_drain_is_cancelled() {
    let mut metadata = recovered();
    start(&mut metadata, &[3]);
    let at = |id, other| {
        Command::Join(Profile {
            id,
            ..profile(other)
        })
    };
    assert!(apply(&mut metadata, at(5, 2)).is_ok());
    assert!(apply(&mut metadata, at(6, 3)).is_err());
    send(&mut metadata, 1, Change::Drain(3)).unwrap();
    assert!(apply(&mut metadata, at(6, 3)).is_ok());
    assert!(send(&mut metadata, 1, Change::CancelDrain(3)).is_err());
}

#[test]
fn lost_objects_are_listed_beyond_a_page_and_a_long_trash_is_purged_in_steps() {
    let mut metadata = founded(3);
    for number in 1..=2100 {
        put(&mut metadata, &format!("{number:04}"), &[2 * number]).unwrap();
        put(&mut metadata, "busy", &[2 * number + 1]).unwrap();
    }
    for more in [true, false] {
        let purged = change(&mut metadata, Change::PurgeKey(name("busy")));
        assert_eq!(purged, Ok(Answer::HasMore(more)));
    }
    assert_eq!((metadata.trash.size(), metadata.chunks.size()), (0, 2101));
    for server in 1..=3 {
        change(&mut metadata, Change::Health(server, Health::Down)).unwrap();
    }
    assert_eq!(metadata.unreadable(&Name::default()).count(), 2101);
    let rest: Vec<_> = metadata.unreadable(&name("2099")).collect();
    assert_eq!(rest, [name("2100"), name("busy")]);
}

/// Every command of version 1, as frames that are each behind one byte with their length, and the
/// metadata that they make.
#[test]
fn the_formats_of_version_1_are_still_read() {
    let (bucket, text) = (|| name("a").bucket, |it: &str| Some(it.to_owned()));
    let expected = Expected {
        size: Some(1),
        modified: Some(2),
    };
    let changes = [
        Change::Tag(name("a"), text("k=v")),
        Change::Configure(bucket(), Setting::Tags, text("l=w")),
        Change::Configure(bucket(), Setting::Cors, text("<CORSConfiguration/>")),
        Change::CreateBucketIn("other".into(), "north".into()),
        Change::DeleteExpected {
            bucket: bucket(),
            keys: vec![("a".into(), Condition::default(), expected)],
        },
        Change::Identify(8),
        Change::Adopt(vec![MOVED]),
        Change::CancelDrain(2),
        Change::PurgeKey(name("a")),
        Change::Evict(vec![1]),
    ];
    let mut metadata = recovered();
    let Ok(Answer::Id(session)) = apply(&mut metadata, Command::Open(4)) else {
        panic!()
    };
    let changes = changes.into_iter().zip(1..);
    let changes = changes.map(|(change, number)| Command::Change {
        session,
        number,
        settled: 0,
        change,
    });
    let mut frames = Vec::new();
    for command in changes {
        assert_eq!(command.version(), 1);
        let _ = apply(&mut metadata, command.clone());
        let request = Request::Execute(Box::new(command));
        let frame = Frame::Whole(Message::Request(1, request)).encode();
        frames.push(u8::try_from(frame.len()).unwrap());
        frames.extend(frame);
    }
    assert_eq!(frames, include_bytes!("specimens/commands-1"));
    let saved = include_bytes!("specimens/names-1").to_vec();
    let saved = Metadata::read(SnapshotReader::from_bytes(1, saved));
    assert_eq!(saved.unwrap(), metadata);
}
