//! The inputs that the `files` server decodes itself: peer frames, and chunk files with their
//! names.

use std::time::Duration;

use files::Error;
use files::chunk::{self, File, FileId};
use files::metadata::Metadata;
use files::wire::{Frame, Message, Request};
use raft_driver::server::{Context, InMemory as _};

/// The input is frames, each behind one byte with its length. Commands and queries go to the
/// metadata.
///
/// # Panics
///
/// If the server's code panics, or an invariant is violated.
pub fn files_frames(mut data: &[u8]) {
    let mut metadata = Metadata::default();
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
                let (before, index) = (metadata.clone(), metadata.view.index + 1);
                if metadata
                    .apply(*command, &Context::new(index, Duration::from_secs(index)))
                    .is_err()
                {
                    assert!(metadata.buckets == before.buckets && metadata.chunks == before.chunks);
                }
                check(&metadata);
            }
            Request::Query(query) => drop(metadata.query(&query)),
            Request::Read(file, range) => drop(read(file, range, rest)),
            Request::Store(file) => change_a_byte(file, rest),
            Request::Repair(..) | Request::Ping => drop(files::plan::plan(&metadata)),
        }
    }
}

fn check(metadata: &Metadata) {
    let objects = metadata.buckets.values().flat_map(|it| it.objects.values());
    let objects = objects.chain(metadata.trash.values().map(|it| &it.object));
    let parts = metadata.uploads.values().flat_map(|it| it.parts.values());
    let contents = objects.map(|it| &it.content).chain(parts);
    let mut owned: Vec<_> = contents.flat_map(|it| &it.chunks).map(|it| it.0).collect();
    owned.sort();
    assert!(
        metadata.chunks.keys().eq(&owned),
        "each chunk has one owner"
    );
    for (id, server) in &metadata.view.servers {
        let copies = metadata.chunks.values().filter_map(|it| it.copy_on(*id));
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
