//! The metadata and the planner, without processes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use files::chunk::{ChunkId, FileId};
use files::metadata::*;
use files::plan::{Step, plan, preferred};
use files::wire::{Reply, Request};
use files::{Error, Result};
use proof_kit::{Random, random::Stream};
use raft_driver::server::{Context, Frozen, InMemory, SnapshotReader};

pub(crate) const NEVER: Ages = Ages {
    trash: Duration::MAX,
    upload: Duration::MAX,
    session: Duration::MAX,
    suspicion: Duration::MAX,
};

/// Each command takes a second.
pub(crate) fn apply(metadata: &mut Metadata, command: Command) -> Result<Answer> {
    let index = metadata.view.index + 1;
    metadata.apply(command, &Context::new(index, Duration::from_secs(index)))
}

/// Answers a command or a query, as a server with the metadata does.
pub(crate) fn reply(metadata: &mut Metadata, request: Request) -> Result<Reply> {
    match request {
        Request::Execute(command) => apply(metadata, *command).map(Reply::Answer),
        Request::Query(query) => metadata.query(&query).map(Reply::Found),
        other => panic!("{other:?}"),
    }
}

pub(crate) fn change(metadata: &mut Metadata, change: Change) -> Result<Answer> {
    let number = metadata.view.index;
    apply(
        metadata,
        Command::Change {
            session: 1,
            number,
            settled: number,
            change,
        },
    )
}

/// Servers that are up in three zones, a bucket, and the write session 1 of server 1.
pub(crate) fn founded(servers: u64) -> Metadata {
    let mut metadata = Metadata::default();
    for id in 1..=servers {
        let (zone, peer, raft) = (
            (id % 3).to_string(),
            format!("peer:{id}"),
            Some(format!("raft:{id}")),
        );
        apply(
            &mut metadata,
            Command::Join(Profile {
                id,
                zone,
                peer,
                raft,
                ..Profile::default()
            }),
        )
        .unwrap();
    }
    apply(&mut metadata, Command::Open(1)).unwrap();
    for id in 1..=servers {
        change(&mut metadata, Change::Health(id, Health::Up)).unwrap();
    }
    change(&mut metadata, Change::CreateBucket("bucket".into())).unwrap();
    metadata
}

pub(crate) fn name(key: &str) -> Name {
    Name {
        bucket: "bucket".into(),
        key: key.into(),
    }
}

pub(crate) fn listing() -> Listing {
    Listing {
        bucket: "bucket".into(),
        limit: 1000,
        ..Listing::default()
    }
}

fn written(metadata: &Metadata, numbers: &[u64]) -> Written {
    let chunks = numbers.iter().map(|it| ChunkId(1, *it)).map(|id| {
        let servers = preferred(&metadata.view.servers, id, |_| true).into_iter();
        (
            id,
            Chunk {
                len: 10,
                crc: 0,
                copies: servers
                    .map(|server| Replica {
                        server,
                        session: 1,
                        is_good: true,
                    })
                    .collect(),
            },
        )
    });
    Written {
        chunks: chunks.collect(),
        etag: "e".repeat(32),
        checksum: None,
    }
}

pub(crate) fn put(metadata: &mut Metadata, key: &str, chunks: &[u64]) -> Result<Answer> {
    let (written, condition) = (written(metadata, chunks), Condition::default());
    change(
        metadata,
        Change::Put {
            name: name(key),
            written,
            headers: Vec::new(),
            condition,
            offset: None,
        },
    )
}

fn garbage(metadata: &Metadata, file: FileId) -> bool {
    let Ok(QueryResult::Sweep(sweep)) = metadata.query(&Query::Sweep(1, vec![file])) else {
        panic!()
    };
    sweep.garbage == [file]
}

#[test]
fn pages_of_a_list_equal_a_naive_filter() {
    let mut chance = Random::new(1, Stream::Workload);
    let mut text = |most| -> String {
        (0..chance.between(0, most))
            .map(|_| chance.pick(&['a', '/', '0', '\u{d7ff}', char::MAX]))
            .collect()
    };
    let (mut metadata, keys) = (
        founded(3),
        (0..150)
            .map(|_| text(4))
            .filter(|it| !it.is_empty())
            .collect::<BTreeSet<_>>(),
    );
    for key in &keys {
        put(&mut metadata, key, &[]).unwrap();
    }
    for round in 0..500 {
        let mut asked = Listing {
            prefix: text(2),
            delimiter: text(2),
            after: text(2),
            limit: round % 7 + 1,
            ..listing()
        };
        let shown = keys.iter().filter_map(|key| {
            Some(
                match key
                    .strip_prefix(&asked.prefix)?
                    .split_once(&asked.delimiter)
                {
                    Some((head, _)) if !asked.delimiter.is_empty() => {
                        ([&asked.prefix, head, &asked.delimiter].concat(), false)
                    }
                    _ => (key.clone(), true),
                },
            )
        });
        let (wanted, mut found) = (
            shown
                .filter(|it| it.0 > asked.after)
                .collect::<BTreeSet<_>>(),
            Vec::new(),
        );
        while let Ok(QueryResult::Objects(page)) = metadata.query(&Query::Objects(asked.clone())) {
            found.extend(page.entries.into_iter().map(|it| (it.0, it.1.is_some())));
            if !page.is_truncated {
                break;
            }
            asked.after = found.last().unwrap().0.clone();
        }
        assert_eq!(found, Vec::from_iter(wanted), "{asked:?}");
    }
}

#[test]
fn only_an_unlisted_file_of_a_closed_session_is_garbage() {
    let mut metadata = founded(3);
    put(&mut metadata, "a", &[1]).unwrap();
    let [listed, unlisted, unknown] =
        [(1, 1), (2, 1), (2, 99)].map(|(number, session)| FileId(ChunkId(1, number), session));
    assert!(!garbage(&metadata, unlisted));
    change(
        &mut metadata,
        Change::Expire(Ages {
            session: Duration::ZERO,
            ..NEVER
        }),
    )
    .unwrap();
    assert_eq!(
        [listed, unlisted, unknown].map(|it| garbage(&metadata, it)),
        [false, true, false]
    );
    assert_eq!(put(&mut metadata, "b", &[2]), Err(Error::SessionClosed));
    apply(
        &mut metadata,
        Command::Restored {
            seen: 99,
            gap: 1000,
        },
    )
    .unwrap();
    assert!(!garbage(&metadata, unlisted));
    assert_eq!(apply(&mut metadata, Command::Open(1)), Ok(Answer::Id(1100)));
}

#[test]
fn a_copy_that_moved_after_the_backup_is_kept_while_it_is_needed() {
    let (mut metadata, id) = (founded(3), ChunkId(1, 1));
    put(&mut metadata, "a", &[1]).unwrap();
    apply(&mut metadata, Command::Restored { seen: 0, gap: 9 }).unwrap();
    for server in 1..=3 {
        apply(&mut metadata, Command::Open(server)).unwrap();
        let mut send = |number, change| {
            apply(
                &mut metadata,
                Command::Change {
                    session: 10 + server,
                    number,
                    settled: 0,
                    change,
                },
            )
        };
        send(1, Change::Damaged(server, vec![FileId(id, 1)])).unwrap();
        send(2, Change::Swept).unwrap();
        assert_eq!(send(3, Change::AllowDeletion).is_ok(), server == 3);
    }
    assert!(!garbage(&metadata, FileId(id, 5)) && garbage(&metadata, FileId(ChunkId(1, 2), 5)));
}

#[test]
fn a_suspect_is_waited_for_unless_one_copy_is_left_and_the_fewest_copies_come_first() {
    let mut metadata = founded(6);
    put(&mut metadata, "a", &Vec::from_iter(1..=40)).unwrap();
    change(&mut metadata, Change::Health(1, Health::Suspect)).unwrap();
    assert_eq!(plan(&metadata).0, []);
    change(&mut metadata, Change::Health(2, Health::Suspect)).unwrap();
    let (urgent, census) = plan(&metadata);
    assert!(!urgent.is_empty() && urgent.len() as u64 == census.by_copies[1]);
    change(
        &mut metadata,
        Change::Expire(Ages {
            suspicion: Duration::ZERO,
            ..NEVER
        }),
    )
    .unwrap();
    let all = plan(&metadata).0;
    assert!(all.starts_with(&urgent) && all.len() as u64 == census.lacking() && all != urgent);
    assert!(
        all.iter()
            .all(|it| matches!(it, Step::Copy { to: 4 | 5, .. })),
        "zones stay apart"
    );
}

#[test]
fn without_zones_copies_go_to_different_machines_and_the_repair_moves_those_that_did_not() {
    let mut metadata = founded(7);
    let set_machines = |metadata: &mut Metadata, machine: fn(u64) -> u64| {
        for (id, server) in &mut metadata.view.servers {
            server.profile.zone = "default".into();
            server.profile.peer = format!("machine-{}:910{id}", machine(*id));
        }
    };
    // The servers 4 to 7 share a machine.
    let machine = |id: u64| id.min(4);
    let count_crowded = |metadata: &Metadata| {
        let machines = |chunk: &Chunk| {
            BTreeSet::from_iter(chunk.copies.iter().map(|copy| machine(copy.server))).len()
        };
        let chunks = metadata.chunks.values();
        chunks.filter(|chunk| machines(chunk) < COPIES).count()
    };

    // This places the copies as if each server had a machine of its own.
    set_machines(&mut metadata, |id| id);
    put(&mut metadata, "old", &Vec::from_iter(1..=40)).unwrap();
    let crowded = count_crowded(&metadata);
    assert!(crowded > 0);

    set_machines(&mut metadata, machine);
    put(&mut metadata, "new", &Vec::from_iter(41..=80)).unwrap();
    assert_eq!(count_crowded(&metadata), crowded);

    while let Some(&step) = plan(&metadata).0.first() {
        let (sender, change) = match step {
            Step::Copy { chunk, to, .. } => (to, Change::Copied(chunk)),
            Step::Unlist(chunk, server) => (1, Change::Unlist(chunk, server)),
        };
        let Ok(Answer::Id(session)) = apply(&mut metadata, Command::Open(sender)) else {
            panic!("server {sender} has no write session");
        };
        let command = Command::Change {
            session,
            number: 0,
            settled: 0,
            change,
        };
        apply(&mut metadata, command).unwrap();
    }
    assert_eq!(count_crowded(&metadata), 0);
    assert!(metadata.chunks.values().all(|it| it.copies.len() == COPIES));
}

#[test]
fn localhost_is_the_same_machine_as_its_address() {
    let mut profile = founded(1).view.servers[&1].profile.clone();
    for peer in ["localhost:9101", "127.0.0.1:9102"] {
        profile.peer = peer.into();
        assert_eq!(profile.machine(), "127.0.0.1");
    }
}

pub(crate) const HOUR: Duration = Duration::from_secs(3600);

/// Four servers, of which server 4 has no copies and wants an hour, and an object in the trash.
pub(crate) fn with_trash_time() -> Metadata {
    let mut metadata = founded(4);
    apply(&mut metadata, Command::TrashTime(4, HOUR)).unwrap();
    put(&mut metadata, "a", &[]).unwrap();
    put(&mut metadata, "a", &[]).unwrap();
    metadata
}

#[test]
fn the_longest_trash_time_counts_until_its_server_changes_it_or_has_left() {
    let is_kept = |metadata: &mut Metadata| {
        let ages = Ages {
            trash: Duration::ZERO,
            ..NEVER
        };
        change(metadata, Change::Expire(ages)).unwrap();
        !metadata.trash.is_empty()
    };
    let mut metadata = with_trash_time();
    apply(&mut metadata, Command::TrashTime(1, Duration::ZERO)).unwrap();
    change(&mut metadata, Change::Health(4, Health::Down)).unwrap();
    assert!(is_kept(&mut metadata));

    let mut drained = metadata.clone();
    change(&mut drained, Change::Drain(4)).unwrap();
    assert!(!is_kept(&mut drained));

    apply(&mut metadata, Command::TrashTime(4, Duration::ZERO)).unwrap();
    assert!(!is_kept(&mut metadata));
}

#[test]
fn a_copy_is_not_unlisted_before_its_replacement_even_if_it_is_damaged() {
    let (mut metadata, id) = (founded(3), ChunkId(1, 1));
    put(&mut metadata, "a", &[1]).unwrap();
    for server in 1..=3 {
        change(&mut metadata, Change::Damaged(server, vec![FileId(id, 1)])).unwrap();
        assert!(change(&mut metadata, Change::Unlist(id, server)).is_err());
    }
    assert_eq!(metadata.chunks[&id].copies.len(), 3);
}

/// Stores one chunk as the first part of an upload to the key "b".
fn put_part(metadata: &mut Metadata, upload: u64, chunk: u64) {
    let part = Change::Part {
        name: name("b"),
        upload,
        number: 1,
        written: written(metadata, &[chunk]),
    };
    change(metadata, part).unwrap();
}

/// An object, one in the trash, and an upload with a part.
pub(crate) fn sample() -> (Metadata, u64) {
    let mut metadata = founded(3);
    put(&mut metadata, "a", &[1]).unwrap();
    put(&mut metadata, "a", &[2, 3]).unwrap();
    let rights = Rights {
        is_admin: true,
        ..Rights::default()
    };
    change(
        &mut metadata,
        Change::Key(
            "id".into(),
            Some(AccessKey {
                secret: "secret".into(),
                rights,
            }),
        ),
    )
    .unwrap();
    let begin = Change::Begin {
        name: name("b"),
        headers: vec![("content-type".into(), "text/plain".into())],
        checksum: Some((Algorithm::Crc32, Scope::Composite)),
    };
    let Ok(Answer::Id(upload)) = change(&mut metadata, begin) else {
        panic!()
    };
    put_part(&mut metadata, upload, 4);
    (metadata, upload)
}

#[test]
fn an_object_without_data_is_not_undeleted() {
    let (mut metadata, _) = sample();
    for server in [1, 2, 3, 3] {
        change(
            &mut metadata,
            Change::Damaged(server, vec![FileId(ChunkId(1, 1), 1)]),
        )
        .unwrap();
    }
    let undelete = Change::Undelete {
        name: name("a"),
        entry: None,
        condition: Condition::default(),
    };
    assert!(change(&mut metadata, undelete).is_err());
    assert_eq!((metadata.bad_copies, metadata.trash.size()), (3, 1));
}

#[test]
fn the_trash_and_uploads_end_at_their_age() {
    let (mut metadata, _) = sample();
    for (seconds, chunks) in [(60, 4), (1, 2)] {
        let age = Duration::from_secs(seconds);
        change(
            &mut metadata,
            Change::Expire(Ages {
                trash: age,
                upload: age,
                ..NEVER
            }),
        )
        .unwrap();
        assert_eq!(
            (
                metadata.chunks.size() as u64,
                metadata.view.servers[&1].copies
            ),
            (chunks, chunks)
        );
    }
}

#[test]
fn a_part_that_is_replaced_after_its_etag_was_compared_is_not_published() {
    let (mut metadata, upload) = sample();
    let seen = metadata.view.index;
    put_part(&mut metadata, upload, 5);
    let complete = |seen| {
        Change::Complete(Completion {
            name: name("b"),
            upload,
            parts: vec![2],
            seen,
            etag: "e-1".into(),
            checksum: None,
            condition: Condition::default(),
        })
    };
    assert_eq!(
        change(&mut metadata, complete(seen)),
        Err(Error::InvalidPart)
    );
    assert!(change(&mut metadata, complete(seen + 1)).is_ok());
}

#[test]
#[ignore = "takes gigabytes: cargo test --release -p files a_million -- --ignored --nocapture"]
fn a_million_objects_with_two_million_chunks_are_planned_saved_and_loaded() {
    let (mut metadata, mut began) = (founded(4), Instant::now());
    let mut lap = |what: &str| {
        println!(
            "{what}: {:.1?}",
            std::mem::replace(&mut began, Instant::now()).elapsed()
        )
    };
    for number in 1..=1_000_000 {
        put(
            &mut metadata,
            &format!("photos/2026/{number:07}.jpeg"),
            &[2 * number, 2 * number + 1],
        )
        .unwrap();
    }
    lap(&format!(
        "applied, with {} MiB of memory",
        crate::support::peak_mib(std::process::id())
    ));
    assert_eq!(plan(&metadata).1.by_copies, [0, 0, 0, 2_000_000]);
    lap("planned");
    let mut snapshot = Vec::new();
    metadata.clone().write(&mut snapshot).unwrap();
    lap(&format!("saved {} MiB", snapshot.len() >> 20));
    let loaded = Metadata::read(SnapshotReader::from_bytes(0, snapshot)).unwrap();
    lap("loaded");
    assert!(loaded == metadata);
}
