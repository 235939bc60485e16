//! Commands about buckets, objects, uploads and the trash. Each checks first and changes afterwards.
//!
//! Every listed chunk belongs to exactly one object, part or entry of the trash, so chunks need no
//! count of references. A copy writes new ones. An append, a completion and an undelete move them.
//! A replaced or deleted object goes to the trash whole, and repair treats its chunks like any
//! others. Chunks are unlisted only when their part or entry of the trash ends; garbage collection
//! then finds their files. Headers and tags change in place, and their old values are not kept.

use std::sync::Arc;
use std::time::Duration;

use super::{
    Algorithm, Answer, Bucket, Completion, Condition, Content, Expected, Headers, Map, Name, Names,
    Object, PARTS_MAX, Scope, Setting, TAGS, Trashed, Upload, Written, refused,
};
use crate::chunk::ShiftId;
use crate::{Error, Result};

const BUCKETS_MAX: usize = 10_000;
/// One command stops emptying the trash after this many objects and chunks.
const EXPIRED_MAX: usize = 4096;

impl Names {
    pub(super) fn bucket(&self, bucket: &str) -> Result<&Bucket> {
        self.buckets.get(bucket).ok_or(Error::NoSuchBucket)
    }

    fn bucket_mut(&mut self, bucket: &str) -> Result<&mut Bucket> {
        self.buckets.get_mut(bucket).ok_or(Error::NoSuchBucket)
    }

    pub(super) fn object(&self, name: &Name) -> Result<Option<&Arc<Object>>> {
        Ok(self.bucket(&name.bucket)?.objects.get(&name.key))
    }

    pub(super) fn upload(&self, name: &Name, id: u64) -> Result<&Upload> {
        self.bucket(&name.bucket)?;
        self.uploads
            .get(&id)
            .filter(|it| it.name == *name)
            .ok_or(Error::NoSuchUpload)
    }

    pub(super) fn check(&self, name: &Name, condition: &Condition) -> Result<()> {
        condition.check(self.object(name)?.map(|it| &it.content))
    }

    pub(super) fn create_bucket(&mut self, name: String, location: Option<String>) -> Result<()> {
        if !self.buckets.contains_key(&name) {
            if self.buckets.size() >= BUCKETS_MAX {
                return refused(format!("a cluster has at most {BUCKETS_MAX} buckets"));
            }
            self.buckets.insert_mut(
                name,
                Bucket {
                    created: self.time,
                    settings: location
                        .map(|it| (Setting::Location, it))
                        .into_iter()
                        .collect(),
                    ..Bucket::default()
                },
            );
        }
        Ok(())
    }

    pub(super) fn configure(
        &mut self,
        bucket: &str,
        setting: Setting,
        value: Option<String>,
    ) -> Result<()> {
        let settings = &mut self.bucket_mut(bucket)?.settings;
        settings.remove(&setting);
        settings.extend(value.map(|it| (setting, it)));
        Ok(())
    }

    pub(super) fn delete_bucket(&mut self, name: &str) -> Result<()> {
        let bucket = self.bucket(name)?.clone();
        if !bucket.objects.is_empty() {
            return Err(Error::BucketNotEmpty);
        }
        for upload in bucket.uploads.values().flat_map(Map::keys) {
            self.end_upload(*upload, |_| false);
        }
        self.buckets.remove_mut(name);
        Ok(())
    }

    /// Sets an object whose predecessor is in the trash, or has passed its chunks on.
    fn set(&mut self, name: Name, object: Object) -> Result<Answer> {
        let summary = object.content.summary();
        self.bucket_mut(&name.bucket)?
            .objects
            .insert_mut(name.key, Arc::new(object));
        Ok(Answer::Stored(summary))
    }

    fn discard(&mut self, name: &Name) -> Result<()> {
        if let Some(object) = self.object(name)?.cloned() {
            self.bucket_mut(&name.bucket)?.objects.remove_mut(&name.key);
            self.last_trashed += 1;
            self.trash_by_name
                .insert_mut((name.clone(), self.last_trashed));
            let trashed = Trashed {
                name: name.clone(),
                object,
                since: self.elapsed,
            };
            self.trash.insert_mut(self.last_trashed, trashed);
        }
        Ok(())
    }

    pub(super) fn put(
        &mut self,
        shift: ShiftId,
        name: Name,
        written: Written,
        headers: Headers,
        offset: Option<u64>,
    ) -> Result<Answer> {
        match (offset, self.object(&name)?) {
            (None, _) | (Some(0), None) => {
                let content = self.list_chunks(shift, written)?;
                self.discard(&name)?;
                self.set(
                    name,
                    Object {
                        content,
                        headers,
                        ..Object::default()
                    },
                )
            }
            (Some(_), None) => Err(Error::NoSuchKey),
            (Some(offset), Some(old)) if offset != old.content.size => {
                Err(Error::InvalidWriteOffset)
            }
            (Some(_), Some(old)) if old.parts.len() >= PARTS_MAX => Err(Error::TooManyParts),
            // Many clients send a type with every request.
            (Some(_), Some(old))
                if headers.iter().any(|it| {
                    !old.headers.contains(it)
                        && (it.0 != "content-type" || !it.1.ends_with("/octet-stream"))
                }) =>
            {
                refused("an append cannot change the metadata or content headers")
            }
            (Some(_), Some(old)) => {
                let object = appended(Object::clone(old), self.list_chunks(shift, written)?);
                self.set(name, object)
            }
        }
    }

    pub(super) fn touch(&mut self, name: Name, index: u64, headers: Headers) -> Result<Answer> {
        let mut object = Object::clone(self.object(&name)?.ok_or(Error::NoSuchKey)?);
        if object.content.index != index {
            return Err(Error::unavailable(
                "the object has changed during the copy; try again",
            ));
        }
        (object.headers, object.content.modified) = (headers, self.time);
        self.set(name, object)
    }

    /// The ETag and the time stay. The new index fails a `Touch` that has read the old tags.
    pub(super) fn tag(&mut self, name: Name, tags: Option<String>) -> Result<Answer> {
        let mut object = Object::clone(self.object(&name)?.ok_or(Error::NoSuchKey)?);
        object.headers.retain(|it| it.0 != TAGS);
        object.headers.extend(tags.map(|it| (TAGS.to_owned(), it)));
        object.content.index = self.view.index;
        self.set(name, object)
    }

    pub(super) fn delete(
        &mut self,
        bucket: &str,
        keys: Vec<(String, Condition, Expected)>,
    ) -> Result<Answer> {
        self.bucket(bucket)?;
        let delete = |(key, condition, expected): (_, Condition, Expected)| {
            let name = Name {
                bucket: bucket.to_owned(),
                key,
            };
            if let Some(object) = self.object(&name)? {
                condition.check(Some(&object.content))?;
                expected.check(&object.content)?;
            }
            self.discard(&name)
        };
        Ok(Answer::Deleted(keys.into_iter().map(delete).collect()))
    }

    pub(super) fn begin(
        &mut self,
        name: Name,
        headers: Headers,
        checksum: Option<(Algorithm, Scope)>,
    ) -> Result<Answer> {
        let (id, time) = (self.view.index, self.time);
        let uploads = &mut self.bucket_mut(&name.bucket)?.uploads;
        let ids = uploads.get(&name.key).cloned().unwrap_or_default();
        uploads.insert_mut(name.key.clone(), ids.insert(id, time));
        let upload = Upload {
            name,
            headers,
            checksum,
            began: self.elapsed,
            parts: Map::default(),
        };
        self.uploads.insert_mut(id, upload);
        Ok(Answer::Id(id))
    }

    pub(super) fn add_part(
        &mut self,
        shift: ShiftId,
        upload: u64,
        number: u16,
        written: Written,
    ) -> Result<Answer> {
        let content = self.list_chunks(shift, written)?;
        let parts = &mut self
            .uploads
            .get_mut(&upload)
            .ok_or(Error::NoSuchUpload)?
            .parts;
        let (old, summary) = (parts.get(&number).cloned(), content.summary());
        parts.insert_mut(number, content);
        self.unlist_chunks(&old.unwrap_or_default());
        Ok(Answer::Stored(summary))
    }

    pub(super) fn complete(&mut self, completion: Completion) -> Result<Answer> {
        let Completion {
            name,
            upload: id,
            parts,
            seen,
            etag,
            checksum,
            condition,
        } = completion;
        if let Some(done) = self
            .object(&name)?
            .filter(|it| it.upload == Some(id) && it.content.etag == etag)
        {
            return Ok(Answer::Stored(done.content.summary()));
        }
        let upload = self.upload(&name, id)?;
        self.check(&name, &condition)?;
        let is_chosen = |number: u16| {
            parts
                .get(usize::from(number / 8))
                .is_some_and(|it| it >> (number % 8) & 1 == 1)
        };
        let chosen = upload
            .parts
            .iter()
            .filter(|(number, part)| is_chosen(**number) && part.index <= seen);
        let chosen: Vec<&Content> = chosen.map(|it| it.1).collect();
        if chosen.len()
            != parts
                .iter()
                .map(|it| it.count_ones() as usize)
                .sum::<usize>()
        {
            return Err(Error::InvalidPart);
        }
        let object = Object {
            content: Content {
                size: chosen.iter().map(|it| it.size).sum(),
                etag,
                checksum,
                chunks: chosen.iter().flat_map(|it| &it.chunks).copied().collect(),
                modified: self.time,
                index: self.view.index,
            },
            headers: upload.headers.clone(),
            parts: chosen
                .iter()
                .map(|it| (it.size, it.checksum.clone()))
                .collect(),
            upload: Some(id),
        };
        self.end_upload(id, is_chosen);
        self.discard(&name)?;
        self.set(name, object)
    }

    pub(super) fn end_upload(&mut self, id: u64, is_kept: impl Fn(u16) -> bool) {
        let Some(Upload { name, parts, .. }) = self.uploads.get(&id).cloned() else {
            return;
        };
        self.uploads.remove_mut(&id);
        for (_, part) in parts.iter().filter(|it| !is_kept(*it.0)) {
            self.unlist_chunks(part);
        }
        if let Ok(bucket) = self.bucket_mut(&name.bucket)
            && let Some(ids) = bucket.uploads.get_mut(&name.key)
        {
            ids.remove_mut(&id);
            if ids.is_empty() {
                bucket.uploads.remove_mut(&name.key);
            }
        }
    }

    /// Ends the oldest upload if it has this age, and says whether it did.
    pub(super) fn expire_upload(&mut self, age: Duration) -> bool {
        let oldest = self
            .uploads
            .first()
            .filter(|it| self.elapsed.saturating_sub(it.1.began) >= age);
        oldest
            .map(|it| *it.0)
            .map(|id| self.end_upload(id, |_| false))
            .is_some()
    }

    pub(super) fn take_from_trash(&mut self, entry: u64) -> Option<Arc<Object>> {
        let trashed = self.trash.get(&entry)?.clone();
        self.trash.remove_mut(&entry);
        self.trash_by_name.remove_mut(&(trashed.name, entry));
        Some(trashed.object)
    }

    pub(super) fn undelete(
        &mut self,
        name: Name,
        entry: Option<u64>,
        condition: &Condition,
    ) -> Result<Answer> {
        let entries =
            (name.clone(), entry.unwrap_or(0))..=(name.clone(), entry.unwrap_or(u64::MAX));
        let newest = self.trash_by_name.range(entries).next_back().map(|it| it.1);
        let Some((entry, trashed)) = newest.and_then(|it| Some((it, self.trash.get(&it)?))) else {
            return refused("the trash does not have it; see `files trash`");
        };
        self.check(&name, condition)?;
        let mut chunks = trashed
            .object
            .content
            .chunks
            .iter()
            .filter_map(|it| self.chunks.get(&it.0));
        if chunks.any(|it| crate::plan::live_copies(&self.view.servers, it) == 0) {
            return refused("no server that answers has all its data; see `files status`");
        }
        let object = self.take_from_trash(entry).unwrap_or_default();
        self.discard(&name)?;
        self.set(name, Arc::unwrap_or_clone(object))
    }

    pub(super) fn purge_key(&mut self, name: Name) -> Result<Answer> {
        let (trash, mut work) = (self.trash_by_name.clone(), 0);
        for (_, entry) in trash.range((name.clone(), 0)..=(name, u64::MAX)) {
            if work >= EXPIRED_MAX {
                return Ok(Answer::HasMore(true));
            }
            let object = self.take_from_trash(*entry).unwrap_or_default();
            work += 1 + object.content.chunks.len();
            self.unlist_chunks(&object.content);
            self.view.purged = self.view.index;
        }
        match work {
            0 => {
                refused("the trash does not have it; delete the object first, or see `files trash`")
            }
            _ => Ok(Answer::HasMore(false)),
        }
    }

    /// Says whether more of this age is left.
    pub(super) fn expire_trash(&mut self, age: Duration) -> bool {
        let mut work = 0;
        while let Some((&entry, oldest)) = self.trash.first()
            && self.elapsed.saturating_sub(oldest.since) >= age
        {
            if work >= EXPIRED_MAX {
                return true;
            }
            let object = self.take_from_trash(entry).unwrap_or_default();
            work += 1 + object.content.chunks.len();
            self.unlist_chunks(&object.content);
        }
        false
    }
}

fn appended(mut object: Object, tail: Content) -> Object {
    let mut old = object.content;
    if object.parts.is_empty() {
        object.parts.push((old.size, old.checksum));
    }
    object.parts.push((tail.size, tail.checksum));
    old.chunks.extend(tail.chunks);
    let content = Content {
        size: old.size + tail.size,
        // The hyphen tells clients that this is no MD5 of the bytes.
        etag: format!(
            "{:.16}{:016x}-{}",
            tail.etag,
            tail.index,
            object.parts.len()
        ),
        checksum: None,
        chunks: old.chunks,
        ..tail
    };
    Object {
        content,
        upload: None,
        ..object
    }
}
