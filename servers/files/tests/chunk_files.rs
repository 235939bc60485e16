//! The checksums and the head of a chunk file, without processes.

use files::chunk::{self, BLOCK_BYTES, ChunkId, File, FileId};

pub(crate) fn chunk_file(data: &[u8]) -> (File, Vec<u8>) {
    let file = File {
        id: FileId(ChunkId(1, 2), 3),
        len: data.len() as u32,
        crc: chunk::crc(data),
    };
    (file, [&file.head(7, data).unwrap(), data].concat())
}

#[test]
fn a_changed_byte_spoils_its_block_or_the_head() {
    let data = crate::support::random(BLOCK_BYTES + 10);
    let (file, bytes) = chunk_file(&data);
    let (head, tail) = (bytes.len() - data.len(), bytes.len() - 10);
    for at in (0..head + 3).chain(tail - 3..bytes.len()) {
        let mut bytes = bytes.clone();
        bytes[at] ^= 1;
        let read = |range| file.read(7, range, |it| Ok(bytes[it].to_vec())).ok();
        assert_eq!(read(5..9), (at >= tail).then(|| data.slice(5..9)));
        assert_eq!(
            read(BLOCK_BYTES..data.len()).is_some(),
            (head..tail).contains(&at)
        );
    }
    assert_eq!(
        [7, 8].map(|it| chunk::is_foreign(bytes.first_chunk().unwrap(), it)),
        [false, true]
    );
}
