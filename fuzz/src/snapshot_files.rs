//! node-io's snapshot files: written in chunks, damaged, and read at any offset.

use std::assert_matches;

use harness::journal_histories::Damage;
use node_io::Error;
use node_io::snapshot::{Reader, Writer};
use node_io::testing::SimulatedDirectory;

use crate::Bytes;

const BLOCK: usize = 64 << 10;
const NAME: &str = "snapshot";

/// A length that is often close to a multiple of the block size.
fn length(bytes: &mut Bytes<'_>, blocks: usize) -> usize {
    let near = bytes.below(blocks) * BLOCK;
    match bytes.one_in(4) {
        true => near + usize::from(bytes.u16()),
        false => (near + bytes.below(16)).saturating_sub(8),
    }
}

/// Reads `data` as the chunks of a snapshot, damage to its file, and ranges to read.
///
/// # Panics
///
/// When a read gives other bytes than were written, a whole file is refused, or a damaged one can be
/// read to its end.
pub fn snapshot_files(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mut directory = SimulatedDirectory::new();
    let (mut writer, mut written) = (Writer::new("draft"), Vec::new());
    for _ in 0..bytes.below(5) {
        let len = length(&mut bytes, 3);
        let mut chunk = [bytes.take(6), &[0]].concat();
        chunk = chunk.repeat(len / chunk.len() + 1);
        chunk.truncate(len);
        writer
            .write(&mut directory, &chunk)
            .expect("a healthy disk");
        written.append(&mut chunk);
    }
    writer.finish(&mut directory, NAME).expect("a healthy disk");
    let file = directory.files().remove(NAME).expect("a snapshot");
    let damage = match bytes.below(5) {
        0 => Damage::Truncate(file.len()),
        1 => Damage::Truncate(length(&mut bytes, 10) + bytes.below(80)),
        2 => Damage::Older([&file[..bytes.below(28)], bytes.take(12)].concat()),
        3 => Damage::Older([&file, &vec![0; length(&mut bytes, 2)][..]].concat()),
        _ => Damage::any(&mut bytes, file.len()),
    };
    let is_damaged = damage.inflict(&directory, NAME);
    let check = |error: Error| {
        let is_refusal = matches!(error, Error::Damaged { .. } | Error::NewerFormat { .. });
        assert!(is_damaged && is_refusal, "{error}");
    };
    let mut reader = match Reader::open(&mut directory, NAME) {
        Ok(reader) => reader,
        Err(error) => return check(error),
    };
    assert_eq!(reader.size(), written.len() as u64);
    for _ in 0..bytes.below(8) {
        let (offset, mut part) = (length(&mut bytes, 10), vec![0; length(&mut bytes, 6)]);
        let read = reader.read_at(&mut directory, offset as u64, &mut part);
        match (written.get(offset..offset + part.len()), read) {
            (Some(expected), Ok(())) => assert!(part == expected),
            (Some(_), Err(error)) => check(error),
            (None, read) => assert_matches!(read, Err(Error::Misuse(_))),
        }
    }
    let mut all = vec![0; written.len()];
    match reader.read_at(&mut directory, 0, &mut all) {
        Ok(()) => assert!(all == written && !is_damaged),
        Err(error) => check(error),
    }
}
