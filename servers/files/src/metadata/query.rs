//! Read-only queries of the metadata, for S3 requests and for the servers' background tasks.
//! `Agent::query` sends a [`Query`], and a member of the Raft group answers it with
//! [`Metadata::query`]. Commands wait while a query runs, so each query reads at most one page.
//!
//! [`super`] explains the terms: listed files, write sessions, trash and sweep.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    COPIES, Chunk, Horizon, Map, Metadata, Name, Object, Setting, Summary, TrashUsage, Upload, View,
};
use crate::chunk::{ChunkId, File, FileId, ServerId};
use crate::{Error, Result};

/// The most entries in one page.
pub const PAGE_MAX: usize = 1000;

/// A read of the metadata. Its result is the variant of [`QueryResult`] with the same name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Query {
    View,
    Buckets,
    Object(Name),
    /// The locations of the first `LOCATED_MAX` of these chunks.
    Chunks(Vec<ChunkId>),
    Objects(Listing),
    /// A page of a bucket's uploads. With an upload id, the page starts with the later uploads of
    /// the key `after`.
    Uploads(Listing, Option<u64>),
    /// The upload with this id, and a page of its parts: those after a part number, up to a limit.
    Upload(Name, u64, u16, usize),
    /// A page of the trash, after this name and entry number.
    Trash(Name, u64),
    /// The good copies that a server holds, among a page of the chunks after this id.
    Held(ServerId, ChunkId),
    /// Which of these files on a server are garbage, and which should be listed as copies.
    Sweep(ServerId, Vec<FileId>),
    /// A setting of a bucket.
    Setting(String, Setting),
    /// The end of a pass over the chunks that starts now.
    Horizon,
    /// A page of the trash entries that occupy space on a server, after this entry number.
    Occupants(ServerId, u64),
}

/// The parameters of an S3 listing.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Listing {
    pub bucket: String,
    pub prefix: String,
    /// Keys that have this after the prefix are grouped into common prefixes. Empty for none.
    pub delimiter: String,
    /// The listing starts after this key or common prefix.
    pub after: String,
    pub limit: usize,
}

/// One page of a listing, with keys in byte order. An entry without a value is a common prefix.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Page<T> {
    pub entries: Vec<(String, Option<T>)>,
    pub is_truncated: bool,
}

/// Chunks with the locations of their copies. Chunks that no longer exist are left out.
pub type Located = Vec<(ChunkId, Chunk)>;

/// The result of garbage collection for some files of one server: the files that it has to act on.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Sweep {
    /// Files that can never be listed again, and so can be deleted.
    pub garbage: Vec<FileId>,
    /// Unlisted copies of chunks that lack copies, as after a restore.
    pub strays: Vec<File>,
}

/// The result of a [`Query`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum QueryResult {
    View(View),
    /// The name and creation time of each bucket.
    Buckets(Vec<(String, u64)>),
    /// The object, and the locations of its first chunks.
    Object((Arc<Object>, Located)),
    Chunks(Located),
    Objects(Page<Summary>),
    /// The id and start time of each upload.
    Uploads(Page<(u64, u64)>),
    Upload(Box<Upload>),
    /// The name, entry number and summary of each object.
    Trash(Vec<(Name, u64, Summary)>),
    /// The files, and the cursor for the next page. The cursor is `None` if no chunk was left.
    Held((Vec<File>, Option<ChunkId>)),
    Sweep(Sweep),
    Setting(Option<String>),
    Horizon(Horizon),
    /// The entries, and the cursor for the next page. The cursor is `None` if no entry was left.
    Occupants((Vec<TrashUsage>, Option<u64>)),
}

/// How many chunks a reader locates at a time.
pub const LOCATED_MAX: usize = 16;

impl Metadata {
    pub fn query(&self, query: &Query) -> Result<QueryResult> {
        Ok(match query {
            Query::View => QueryResult::View(self.view.clone()),
            Query::Buckets => QueryResult::Buckets(
                self.buckets
                    .iter()
                    .map(|(name, bucket)| (name.clone(), bucket.created))
                    .collect(),
            ),
            Query::Setting(bucket, setting) => {
                QueryResult::Setting(self.bucket(bucket)?.settings.get(setting).cloned())
            }
            Query::Object(name) => {
                let object = self.object(name)?.ok_or(Error::NoSuchKey)?;
                let located = self.locate(object.content.chunks.iter().map(|(id, _)| *id));
                QueryResult::Object((Arc::clone(object), located))
            }
            Query::Chunks(ids) => QueryResult::Chunks(self.locate(ids.iter().copied())),
            Query::Objects(listing) => {
                let entries = listing.walk(&self.bucket(&listing.bucket)?.objects);
                let summaries = entries
                    .map(|(key, object)| (key, object.map(|object| object.content.summary())));
                QueryResult::Objects(listing.page(summaries))
            }
            Query::Uploads(listing, after) => {
                QueryResult::Uploads(self.list_uploads(listing, *after)?)
            }
            Query::Upload(name, id, after, limit) => {
                let mut upload = self.upload(name, *id)?.clone();
                // Cloning the map of parts is cheap, so rebuild it only for a partial page.
                if *after > 0 || *limit < upload.parts.size() {
                    let parts = upload
                        .parts
                        .range((Excluded(*after), Unbounded))
                        .take(*limit);
                    upload.parts = parts
                        .map(|(number, part)| (*number, part.clone()))
                        .collect();
                }
                QueryResult::Upload(Box::new(upload))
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
                QueryResult::Trash(entries.collect())
            }
            Query::Held(server, after) => {
                let mut files = Vec::new();
                let mut last = None;
                for (id, chunk) in self
                    .chunks
                    .range((Excluded(*after), Unbounded))
                    .take(PAGE_MAX)
                {
                    let copy = chunk.copy_on(*server).filter(|copy| copy.is_good);
                    files.extend(copy.map(|copy| chunk.file(*id, copy.session)));
                    last = Some(*id);
                }
                QueryResult::Held((files, last))
            }
            Query::Sweep(server, files) => QueryResult::Sweep(self.sweep(*server, files)),
            Query::Horizon => QueryResult::Horizon(self.horizon()),
            Query::Occupants(server, after) => {
                QueryResult::Occupants(self.occupants(*server, *after))
            }
        })
    }

    /// Looks up the copies of the first `LOCATED_MAX` of these chunks.
    fn locate(&self, ids: impl Iterator<Item = ChunkId>) -> Located {
        ids.take(LOCATED_MAX)
            .filter_map(|id| Some((id, self.chunks.get(&id)?.clone())))
            .collect()
    }

    /// Sorts a server's files into garbage and strays. A file that is neither is left alone.
    fn sweep(&self, server: ServerId, files: &[FileId]) -> Sweep {
        let mut sweep = Sweep::default();
        for &FileId(id, session) in files {
            let chunk = self.chunks.get(&id);
            let copy = chunk.and_then(|chunk| chunk.copy_on(server));
            // The file is listed, or its write session is open and may still list it.
            if copy.is_some_and(|copy| copy.session == session)
                || self.sessions.contains_key(&session)
            {
                continue;
            }

            // The file is worth listing if its chunk lacks copies, and this server has no good one.
            let needed = chunk.filter(|chunk| self.view.confirmed_copies(chunk) < COPIES);
            if let Some(chunk) = needed.filter(|_| copy.is_none_or(|copy| !copy.is_good)) {
                sweep.strays.push(chunk.file(id, session));
            } else if session <= self.last_session && !self.view.is_restored {
                // The session is known to be closed only if this metadata has given out its id.
                // Restored metadata may be stale, so it declares nothing garbage.
                sweep.garbage.push(FileId(id, session));
            }
        }
        sweep
    }

    /// Returns a page of a bucket's uploads, each with its id and start time. If `after` is given,
    /// the page begins with the uploads of the key `listing.after` whose ids are higher.
    fn list_uploads(&self, listing: &Listing, after: Option<u64>) -> Result<Page<(u64, u64)>> {
        let uploads = &self.bucket(&listing.bucket)?.uploads;
        let marker = listing.after.as_str();

        // The previous page may have ended among the uploads of the key `marker`.
        let is_in_listing =
            marker.starts_with(&listing.prefix) && listing.common_prefix(marker).is_none();
        let rest = after.filter(|_| is_in_listing).zip(uploads.get(marker));
        let rest = rest.map(|(id, ids)| (marker, Some(ids), Excluded(id)));
        let keys = listing
            .walk(uploads)
            .map(|(key, ids)| (key, ids, Unbounded));

        // A key yields one entry for each upload. A common prefix has no ids, and yields one entry.
        let entries = rest.into_iter().chain(keys).flat_map(|(key, ids, from)| {
            let per_upload = ids
                .into_iter()
                .flat_map(move |ids| ids.range((from, Unbounded)));
            let per_upload = per_upload.map(move |(id, began)| (key, Some((*id, *began))));
            per_upload.chain(ids.is_none().then_some((key, None)))
        });
        Ok(listing.page(entries))
    }
}

impl Listing {
    /// The start of `key` up to and including the first delimiter after the prefix, if there is
    /// one.
    fn common_prefix<'a>(&self, key: &'a str) -> Option<&'a str> {
        let rest = key
            .strip_prefix(&self.prefix)
            .filter(|_| !self.delimiter.is_empty())?;
        key.get(..self.prefix.len() + rest.find(&self.delimiter)? + self.delimiter.len())
    }

    /// The keys and common prefixes of this listing, in order. A common prefix has no value.
    ///
    /// The walk jumps over the keys of a common prefix, so a page costs the same however many there
    /// are.
    fn walk<'a, V>(
        &'a self,
        map: &'a Map<String, V>,
    ) -> impl Iterator<Item = (&'a str, Option<&'a V>)> {
        let from = |bound: Bound<String>| map.range::<String, _>((bound, Unbounded));
        let start = if self.after < self.prefix {
            Included(self.prefix.clone())
        } else {
            Excluded(self.after.clone())
        };
        let mut rest = Some(from(start));

        std::iter::from_fn(move || {
            loop {
                let (key, value) = rest
                    .as_mut()?
                    .next()
                    .filter(|(key, _)| key.starts_with(&self.prefix))?;
                let Some(common) = self.common_prefix(key) else {
                    return Some((key.as_str(), Some(value)));
                };
                rest = beyond(common).map(|next_key| from(Included(next_key)));
                // A common prefix up to `after` belongs to an earlier page.
                if *common > *self.after {
                    return Some((common, None));
                }
            }
        })
    }

    /// Collects one page, and looks one entry ahead to see whether it is truncated.
    fn page<'a, T>(&self, entries: impl Iterator<Item = (&'a str, Option<T>)>) -> Page<T> {
        let mut rest = entries.map(|(key, value)| (key.to_owned(), value)).fuse();
        let entries = rest.by_ref().take(self.limit.min(PAGE_MAX)).collect();
        Page {
            entries,
            is_truncated: self.limit > 0 && rest.next().is_some(),
        }
    }
}

/// Returns the smallest string above all strings that begin with `prefix`, if there is one.
fn beyond(prefix: &str) -> Option<String> {
    let mut text = prefix.trim_end_matches(char::MAX).to_owned();
    let next = (text.pop()?..=char::MAX).nth(1)?;
    text.push(next);
    Some(text)
}
