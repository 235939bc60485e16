//! Snapshots for backups: taken on request, and served in chunks.
//!
//! The only state kept for clients is the open file of the last snapshot served, which stays
//! readable when a newer one replaces it in the directory.

use raft_core::{LogIndex, Snapshot};

use crate::io::storage::{Source, Storage};
use crate::state::archive::Origin;
use crate::state::command::Backup;
use resp::encode::Encoder;

const PIECE_BYTES_MAX: u64 = 256 * 1024;

/// Who wants which map.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// The entry that the next map has to have.
    wanted: LogIndex,
    source: Option<Source>,
}

impl Backups {
    /// Whether the map has to be saved for somebody, as the latest one lacks something.
    pub(crate) fn is_wanted(&self, latest: &Snapshot) -> bool {
        self.wanted > latest.last.index
    }

    /// Answers a node's question; `applied` is what this one has now, `latest` the last map that it saved.
    pub(crate) fn answer(
        &mut self,
        question: Backup,
        applied: LogIndex,
        latest: Origin,
        storage: &Storage,
        encoder: &mut Encoder<'_>,
    ) {
        match question {
            Backup::Begin => {
                self.wanted = applied;
                encoder.text(&applied.to_string());
            }
            Backup::Find { place } if place > applied.value() => {
                encoder.error(&format!("ERR this node has only applied entry {applied}"));
            }
            Backup::Find { place } if place > latest.snapshot.last.index.value() => {
                self.wanted = self.wanted.max(LogIndex::new(place));
                encoder.error("TRYAGAIN the map is being saved");
            }
            Backup::Find { .. } => match storage.snapshots().open(&latest.snapshot) {
                Ok(source) => {
                    self.source
                        .replace(source)
                        .into_iter()
                        .for_each(Source::close);
                    encoder.text(&latest.to_string());
                }
                Err(failure) => encoder.error(&format!("ERR the map cannot be read: {failure}")),
            },
            Backup::Piece {
                place,
                checksum,
                offset,
            } => {
                let is_it = |source: &&mut Source| {
                    let Snapshot {
                        last,
                        checksum: sum,
                        ..
                    } = source.snapshot();
                    (last.index.value(), u64::from(sum)) == (place, checksum)
                };
                match self.source.as_mut().filter(is_it) {
                    Some(source) => lend(source, offset, encoder),
                    None => encoder.error("ERR another backup has replaced this one"),
                }
            }
        }
    }
}

fn lend(source: &mut Source, offset: u64, encoder: &mut Encoder<'_>) {
    let rest = source.snapshot().size.saturating_sub(offset);
    let len = usize::try_from(rest.min(PIECE_BYTES_MAX)).unwrap_or(0);
    let mut piece = vec![0; len];
    match source.read(offset, &mut piece) {
        Ok(()) => encoder.bulk(&piece),
        Err(failure) => encoder.error(&format!("ERR the map cannot be read: {failure}")),
    }
}
