//! The inputs that the `files` server decodes itself: peer frames, and chunk files with their
//! names.

use std::time::Duration;

use files::Error;
use files::chunk::{self, File, FileId};
use files::names::Names;
use files::wire::{Frame, Message, Request};
use raft_driver::server::{Context, InMemory as _};

/// The input is frames, each behind one byte with its length. Commands and queries go to the names.
///
/// # Panics
///
/// If the server's code panics, or an invariant is violated.
pub fn files_frames(mut data: &[u8]) {
    let mut names = Names::default();
    while let Some(len) = data.split_off_first()
        && let Some(frame) = data.split_off(..usize::from(*len))
    {
        if let Some(id) = str::from_utf8(frame).ok().and_then(FileId::parse) {
            assert_eq!(id.to_string().as_bytes(), frame);
        }
        let Some((Frame::Whole(Message::Request(_, request)), rest)) = Frame::decode(frame) else {
            continue;
        };
        match request {
            Request::Execute(command) => {
                let (before, index) = (names.clone(), names.view.index + 1);
                if names
                    .apply(*command, &Context::new(index, Duration::from_secs(index)))
                    .is_err()
                {
                    assert!(names.buckets == before.buckets && names.chunks == before.chunks);
                }
                check(&names);
            }
            Request::Query(query) => drop(names.query(&query)),
            Request::Read(file, range) => drop(read(file, range, rest)),
            Request::Store(file) => change_a_byte(file, rest),
            Request::Repair(..) | Request::Ping => drop(files::plan::plan(&names)),
        }
    }
}

fn check(names: &Names) {
    let objects = names.buckets.values().flat_map(|it| it.objects.values());
    let objects = objects.chain(names.trash.values().map(|it| &it.object));
    let parts = names.uploads.values().flat_map(|it| it.parts.values());
    let contents = objects.map(|it| &it.content).chain(parts);
    let mut owned: Vec<_> = contents.flat_map(|it| &it.chunks).map(|it| it.0).collect();
    owned.sort();
    assert!(names.chunks.keys().eq(&owned), "each chunk has one owner");
    for (id, server) in &names.view.servers {
        let copies = names.chunks.values().filter_map(|it| it.copy_on(*id));
        assert_eq!(copies.count() as u64, server.copies);
    }
}

fn read(file: File, range: std::ops::Range<usize>, bytes: &[u8]) -> files::Result<Vec<u8>> {
    let read = file.read(1, range, |it| {
        Ok(bytes.get(it).ok_or(Error::Damaged)?.to_vec())
    });
    read.map(Vec::from)
}

/// The length in the request says which byte.
fn change_a_byte(asked: File, data: &[u8]) {
    let file = File {
        len: data.len() as u32,
        crc: chunk::crc(data),
        ..asked
    };
    assert_eq!(asked.head(1, data).is_ok(), asked == file);
    let mut bytes = [&file.head(1, data).expect("its own CRC"), data].concat();
    assert_eq!(read(file, 0..data.len(), &bytes).unwrap_or_default(), data);
    let at = asked.len as usize % bytes.len();
    bytes[at] ^= 1;
    assert!(read(file, 0..data.len(), &bytes).is_err());
}
