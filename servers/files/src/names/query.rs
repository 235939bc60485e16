//! Queries of the metadata. Commands wait while a query runs, so each reads at most one page.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    COPIES, Chunk, Horizon, Map, Name, Names, Object, Occupant, Setting, Summary, Upload, View,
};
use crate::chunk::{ChunkId, File, FileId, ServerId};
use crate::{Error, Result};

pub const PAGE_MAX: usize = 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Query {
    View,
    Buckets,
    Object(Name),
    Chunks(Vec<ChunkId>),
    Objects(Listing),
    /// With an id, the later uploads of the key `after` come first.
    Uploads(Listing, Option<u64>),
    /// An upload with a page of its parts: those after a part number, up to a limit.
    Upload(Name, u64, u16, usize),
    /// The trash after this name and entry.
    Trash(Name, u64),
    /// The good copies on a server, among the chunks after this one.
    Held(ServerId, ChunkId),
    /// Which of the files on a server are not needed.
    Sweep(ServerId, Vec<FileId>),
    /// A setting of a bucket.
    Setting(String, Setting),
    Horizon,
    /// The entries of the trash after this one that have copies on a server.
    Occupants(ServerId, u64),
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Listing {
    pub bucket: String,
    pub prefix: String,
    /// Empty for none.
    pub delimiter: String,
    pub after: String,
    pub limit: usize,
}

/// Keys in byte order. One without a value is a common prefix.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Page<T> {
    pub entries: Vec<(String, Option<T>)>,
    pub is_truncated: bool,
}

/// Chunks by id; those that no longer exist are left out.
pub type Located = Vec<(ChunkId, Chunk)>;

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Sweep {
    /// They can never be listed again.
    pub garbage: Vec<FileId>,
    /// Unlisted copies of chunks that lack copies, as after a restore.
    pub strays: Vec<File>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Found {
    View(View),
    Buckets(Vec<(String, u64)>),
    /// With its first chunks.
    Object((Arc<Object>, Located)),
    Chunks(Located),
    Objects(Page<Summary>),
    /// Ids, and when they began.
    Uploads(Page<(u64, u64)>),
    Upload(Box<Upload>),
    Trash(Vec<(Name, u64, Summary)>),
    /// With the chunk after which to go on.
    Held((Vec<File>, Option<ChunkId>)),
    Sweep(Sweep),
    Setting(Option<String>),
    Horizon(Horizon),
    /// With the entry after which to go on.
    Occupants((Vec<Occupant>, Option<u64>)),
}

/// How many chunks a reader locates at a time.
pub const LOCATED_MAX: usize = 16;

impl Names {
    pub fn query(&self, query: &Query) -> Result<Found> {
        Ok(match query {
            Query::View => Found::View(self.view.clone()),
            Query::Buckets => Found::Buckets(
                self.buckets
                    .iter()
                    .map(|(name, it)| (name.clone(), it.created))
                    .collect(),
            ),
            Query::Setting(bucket, setting) => {
                Found::Setting(self.bucket(bucket)?.settings.get(setting).cloned())
            }
            Query::Object(name) => {
                let object = self.object(name)?.ok_or(Error::NoSuchKey)?;
                let located = self.locate(object.content.chunks.iter().map(|it| it.0));
                Found::Object((Arc::clone(object), located))
            }
            Query::Chunks(ids) => Found::Chunks(self.locate(ids.iter().copied())),
            Query::Objects(listing) => {
                let entries = listing.walk(&self.bucket(&listing.bucket)?.objects);
                Found::Objects(
                    listing.page(entries.map(|(key, it)| (key, it.map(|it| it.content.summary())))),
                )
            }
            Query::Uploads(listing, after) => Found::Uploads(self.list_uploads(listing, *after)?),
            Query::Upload(name, id, after, limit) => {
                let mut upload = self.upload(name, *id)?.clone();
                if *after > 0 || *limit < upload.parts.size() {
                    let parts = upload
                        .parts
                        .range((Excluded(*after), Unbounded))
                        .take(*limit);
                    upload.parts = parts.map(|(number, it)| (*number, it.clone())).collect();
                }
                Found::Upload(Box::new(upload))
            }
            Query::Trash(name, entry) => {
                let entries = self
                    .trash_by_name
                    .range((Excluded((name.clone(), *entry)), Unbounded));
                let entries = entries.take(PAGE_MAX).filter_map(|(name, entry)| {
                    Some((
                        name.clone(),
                        *entry,
                        self.trash.get(entry)?.object.content.summary(),
                    ))
                });
                Found::Trash(entries.collect())
            }
            Query::Held(server, after) => {
                let (mut files, mut last) = (Vec::new(), None);
                for (id, chunk) in self
                    .chunks
                    .range((Excluded(*after), Unbounded))
                    .take(PAGE_MAX)
                {
                    let copy = chunk.copy_on(*server).filter(|it| it.is_good);
                    files.extend(copy.map(|it| chunk.file(*id, it.shift)));
                    last = Some(*id);
                }
                Found::Held((files, last))
            }
            Query::Sweep(server, files) => Found::Sweep(self.sweep(*server, files)),
            Query::Horizon => Found::Horizon(self.horizon()),
            Query::Occupants(server, after) => Found::Occupants(self.occupants(*server, *after)),
        })
    }

    fn locate(&self, ids: impl Iterator<Item = ChunkId>) -> Located {
        ids.take(LOCATED_MAX)
            .filter_map(|id| Some((id, self.chunks.get(&id)?.clone())))
            .collect()
    }

    fn sweep(&self, server: ServerId, files: &[FileId]) -> Sweep {
        let mut sweep = Sweep::default();
        for &FileId(id, shift) in files {
            let chunk = self.chunks.get(&id);
            let copy = chunk.and_then(|it| it.copy_on(server));
            if copy.is_some_and(|it| it.shift == shift) || self.shifts.contains_key(&shift) {
                continue;
            }
            let needed = chunk.filter(|it| self.view.confirmed_copies(it) < COPIES);
            if let Some(chunk) = needed.filter(|_| copy.is_none_or(|it| !it.is_good)) {
                sweep.strays.push(chunk.file(id, shift));
            } else if shift <= self.last_shift && !self.view.is_restored {
                sweep.garbage.push(FileId(id, shift));
            }
        }
        sweep
    }

    fn list_uploads(&self, listing: &Listing, after: Option<u64>) -> Result<Page<(u64, u64)>> {
        let (uploads, marker) = (
            &self.bucket(&listing.bucket)?.uploads,
            listing.after.as_str(),
        );
        let is_listed =
            marker.starts_with(&listing.prefix) && listing.common_prefix(marker).is_none();
        let rest = after.filter(|_| is_listed).zip(uploads.get(marker));
        let rest = rest.map(|(id, ids)| (marker, Some(ids), Excluded(id)));
        let keys = listing
            .walk(uploads)
            .map(|(key, ids)| (key, ids, Unbounded));
        Ok(
            listing.page(rest.into_iter().chain(keys).flat_map(|(key, ids, from)| {
                let each = ids
                    .into_iter()
                    .flat_map(move |it| it.range((from, Unbounded)));
                let each = each.map(move |(id, began)| (key, Some((*id, *began))));
                each.chain(ids.is_none().then_some((key, None)))
            })),
        )
    }
}

impl Listing {
    fn common_prefix<'a>(&self, key: &'a str) -> Option<&'a str> {
        let rest = key
            .strip_prefix(&self.prefix)
            .filter(|_| !self.delimiter.is_empty())?;
        key.get(..self.prefix.len() + rest.find(&self.delimiter)? + self.delimiter.len())
    }

    /// It jumps over the keys of a common prefix, so a page costs the same however many there are.
    fn walk<'a, V>(
        &'a self,
        map: &'a Map<String, V>,
    ) -> impl Iterator<Item = (&'a str, Option<&'a V>)> {
        let from = |bound: Bound<String>| map.range::<String, _>((bound, Unbounded));
        let mut rest = Some(from(match self.after < self.prefix {
            true => Included(self.prefix.clone()),
            false => Excluded(self.after.clone()),
        }));
        std::iter::from_fn(move || {
            loop {
                let (key, value) = rest
                    .as_mut()?
                    .next()
                    .filter(|it| it.0.starts_with(&self.prefix))?;
                let Some(common) = self.common_prefix(key) else {
                    return Some((key.as_str(), Some(value)));
                };
                rest = beyond(common).map(|it| from(Included(it)));
                if *common > *self.after {
                    return Some((common, None));
                }
            }
        })
    }

    fn page<'a, T>(&self, entries: impl Iterator<Item = (&'a str, Option<T>)>) -> Page<T> {
        let mut rest = entries.map(|(key, value)| (key.to_owned(), value)).fuse();
        let entries = rest.by_ref().take(self.limit.min(PAGE_MAX)).collect();
        Page {
            entries,
            is_truncated: self.limit > 0 && rest.next().is_some(),
        }
    }
}

/// The first string after all that begin with `prefix`.
fn beyond(prefix: &str) -> Option<String> {
    let mut text = prefix.trim_end_matches(char::MAX).to_owned();
    let next = (text.pop()?..=char::MAX).nth(1)?;
    text.push(next);
    Some(text)
}
