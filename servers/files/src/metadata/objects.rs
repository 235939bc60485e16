//! Applies the commands about buckets, objects, multipart uploads and the trash. Each command makes
//! all its checks before it changes anything.
//!
//! A chunk is *listed* while the metadata records it. Every listed chunk belongs to exactly one
//! object, part or entry of the trash, so chunks need no reference count. Copying an object writes
//! new chunks. An append, a completion and an undelete move existing ones.
//!
//! A replaced or deleted object goes to the trash whole, and repair treats its chunks like any
//! others. Chunks are unlisted only when their part or trash entry is dropped; garbage collection
//! then finds their files. Headers and tags change in place, and their old values are not kept.

use std::sync::Arc;
use std::time::Duration;

use super::{
    Algorithm, Answer, Bucket, Completion, Condition, Content, Expected, Headers, Map, Metadata,
    Name, Object, PARTS_MAX, Scope, Setting, TAGS, Trashed, Upload, Written, refused,
};
use crate::chunk::SessionId;
use crate::{Error, Result};

const BUCKETS_MAX: usize = 10_000;
/// One command stops emptying the trash once it has dropped this many objects and chunks together,
/// so that it does not hold up other commands.
const EXPIRED_MAX: usize = 4096;

impl Metadata {
    pub(super) fn bucket(&self, bucket: &str) -> Result<&Bucket> {
        self.buckets.get(bucket).ok_or(Error::NoSuchBucket)
    }

    fn bucket_mut(&mut self, bucket: &str) -> Result<&mut Bucket> {
        self.buckets.get_mut(bucket).ok_or(Error::NoSuchBucket)
    }

    /// Looks up an object. A missing key gives `None`, and a missing bucket an error.
    pub(super) fn object(&self, name: &Name) -> Result<Option<&Arc<Object>>> {
        Ok(self.bucket(&name.bucket)?.objects.get(&name.key))
    }

    pub(super) fn upload(&self, name: &Name, id: u64) -> Result<&Upload> {
        self.bucket(&name.bucket)?;
        self.uploads
            .get(&id)
            .filter(|upload| upload.name == *name)
            .ok_or(Error::NoSuchUpload)
    }

    /// Checks a precondition against the current object of this name.
    pub(super) fn check(&self, name: &Name, condition: &Condition) -> Result<()> {
        condition.check(self.object(name)?.map(|object| &object.content))
    }

    /// Creates a bucket. If it exists, this succeeds and changes nothing.
    pub(super) fn create_bucket(&mut self, name: String, location: Option<String>) -> Result<()> {
        if !self.buckets.contains_key(&name) {
            if self.buckets.size() >= BUCKETS_MAX {
                return refused(format!("a cluster has at most {BUCKETS_MAX} buckets"));
            }
            let location = location.map(|region| (Setting::Location, region));
            let bucket = Bucket {
                created: self.time,
                settings: location.into_iter().collect(),
                ..Bucket::default()
            };
            self.buckets.insert_mut(name, bucket);
        }
        Ok(())
    }

    /// Replaces a setting of a bucket, or removes it if `value` is `None`.
    pub(super) fn configure(
        &mut self,
        bucket: &str,
        setting: Setting,
        value: Option<String>,
    ) -> Result<()> {
        let settings = &mut self.bucket_mut(bucket)?.settings;
        settings.remove(&setting);
        settings.extend(value.map(|value| (setting, value)));
        Ok(())
    }

    /// Deletes an empty bucket, and aborts its uploads.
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

    /// Inserts or replaces an object. To leak no chunks, the caller must have moved the old object
    /// to the trash, or its chunks into `object`.
    fn store_object(&mut self, name: Name, object: Object) -> Result<Answer> {
        let summary = object.content.summary();
        self.bucket_mut(&name.bucket)?
            .objects
            .insert_mut(name.key, Arc::new(object));
        Ok(Answer::Stored(summary))
    }

    /// Moves the object of this name to the trash, if there is one.
    fn move_to_trash(&mut self, name: &Name) -> Result<()> {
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

    /// Creates or replaces an object, or appends to it if there is an `offset`.
    pub(super) fn put(
        &mut self,
        session: SessionId,
        name: Name,
        written: Written,
        headers: Headers,
        offset: Option<u64>,
    ) -> Result<Answer> {
        match (offset, self.object(&name)?) {
            // An append at offset 0 creates a missing object.
            (None, _) | (Some(0), None) => {
                let content = self.list_chunks(session, written)?;
                self.move_to_trash(&name)?;
                let object = Object {
                    content,
                    headers,
                    ..Object::default()
                };
                self.store_object(name, object)
            }
            (Some(_), None) => Err(Error::NoSuchKey),
            (Some(offset), Some(old)) if offset != old.content.size => {
                Err(Error::InvalidWriteOffset)
            }
            (Some(_), Some(old)) if old.parts.len() >= PARTS_MAX => Err(Error::TooManyParts),
            // An append may only repeat the object's headers. The exception is a default content
            // type, which many clients send with every request.
            (Some(_), Some(old))
                if headers.iter().any(|header| {
                    let (name, value) = header;
                    !old.headers.contains(header)
                        && (name != "content-type" || !value.ends_with("/octet-stream"))
                }) =>
            {
                refused("an append cannot change the metadata or content headers")
            }
            (Some(_), Some(old)) => {
                let object = appended(Object::clone(old), self.list_chunks(session, written)?);
                self.store_object(name, object)
            }
        }
    }

    /// Replaces an object's headers, unless the object has changed since log index `index`.
    pub(super) fn touch(&mut self, name: Name, index: u64, headers: Headers) -> Result<Answer> {
        let mut object = Object::clone(self.object(&name)?.ok_or(Error::NoSuchKey)?);
        if object.content.index != index {
            return Err(Error::unavailable(
                "the object has changed during the copy; try again",
            ));
        }
        object.headers = headers;
        object.content.modified = self.time;
        self.store_object(name, object)
    }

    /// Replaces an object's tags. Its ETag and modification time stay, but its index changes, so
    /// that a `Touch` that has read the old tags fails.
    pub(super) fn tag(&mut self, name: Name, tags: Option<String>) -> Result<Answer> {
        let mut object = Object::clone(self.object(&name)?.ok_or(Error::NoSuchKey)?);
        object.headers.retain(|(header, _)| header != TAGS);
        object
            .headers
            .extend(tags.map(|tags| (TAGS.to_owned(), tags)));
        object.content.index = self.view.index;
        self.store_object(name, object)
    }

    /// Moves each key's object to the trash if its conditions hold, and answers with a result for
    /// each key.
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
            // Deleting a missing object succeeds, whatever the conditions.
            if let Some(object) = self.object(&name)? {
                condition.check(Some(&object.content))?;
                expected.check(&object.content)?;
            }
            self.move_to_trash(&name)
        };
        Ok(Answer::Deleted(keys.into_iter().map(delete).collect()))
    }

    /// Begins a multipart upload, whose id is the log index of this command.
    pub(super) fn begin(
        &mut self,
        name: Name,
        headers: Headers,
        checksum: Option<(Algorithm, Scope)>,
    ) -> Result<Answer> {
        let id = self.view.index;
        let time = self.time;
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

    /// Adds a part to an upload. An earlier part with this number is dropped.
    pub(super) fn add_part(
        &mut self,
        session: SessionId,
        upload: u64,
        number: u16,
        written: Written,
    ) -> Result<Answer> {
        let content = self.list_chunks(session, written)?;
        let upload = self.uploads.get_mut(&upload).ok_or(Error::NoSuchUpload)?;
        let old = upload.parts.get(&number).cloned();
        let summary = content.summary();
        upload.parts.insert_mut(number, content);
        self.unlist_chunks(&old.unwrap_or_default());
        Ok(Answer::Stored(summary))
    }

    /// Turns the chosen parts of an upload into an object, and drops its other parts.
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
        // A repeated completion finds the object that the first one made.
        if let Some(done) = self
            .object(&name)?
            .filter(|object| object.upload == Some(id) && object.content.etag == etag)
        {
            return Ok(Answer::Stored(done.content.summary()));
        }

        let upload = self.upload(&name, id)?;
        self.check(&name, &condition)?;

        // `parts` is a bitmap of part numbers.
        let is_chosen = |number: u16| {
            parts
                .get(usize::from(number / 8))
                .is_some_and(|byte| byte >> (number % 8) & 1 == 1)
        };
        // A part that was replaced after the sender compared its ETag counts as missing.
        let chosen = upload
            .parts
            .iter()
            .filter(|(number, part)| is_chosen(**number) && part.index <= seen);
        let chosen: Vec<&Content> = chosen.map(|(_, part)| part).collect();
        let requested: usize = parts.iter().map(|byte| byte.count_ones() as usize).sum();
        if chosen.len() != requested {
            return Err(Error::InvalidPart);
        }

        let object = Object {
            content: Content {
                size: chosen.iter().map(|part| part.size).sum(),
                etag,
                checksum,
                chunks: chosen
                    .iter()
                    .flat_map(|part| &part.chunks)
                    .copied()
                    .collect(),
                modified: self.time,
                index: self.view.index,
            },
            headers: upload.headers.clone(),
            parts: chosen
                .iter()
                .map(|part| (part.size, part.checksum.clone()))
                .collect(),
            upload: Some(id),
        };
        self.end_upload(id, is_chosen);
        self.move_to_trash(&name)?;
        self.store_object(name, object)
    }

    /// Removes an upload, and unlists the chunks of its parts. `is_kept` selects by number the
    /// parts whose chunks stay, because they have moved into an object.
    pub(super) fn end_upload(&mut self, id: u64, is_kept: impl Fn(u16) -> bool) {
        let Some(Upload { name, parts, .. }) = self.uploads.get(&id).cloned() else {
            return;
        };
        self.uploads.remove_mut(&id);
        for (_, part) in parts.iter().filter(|(number, _)| !is_kept(**number)) {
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

    /// Aborts the oldest upload if it is at least `age` old, and returns whether it did.
    pub(super) fn expire_upload(&mut self, age: Duration) -> bool {
        let oldest = self
            .uploads
            .first()
            .filter(|(_, upload)| self.elapsed.saturating_sub(upload.began) >= age);
        let Some((&id, _)) = oldest else {
            return false;
        };
        self.end_upload(id, |_| false);
        true
    }

    /// Removes an entry from the trash and returns its object, whose chunks are still listed.
    fn take_from_trash(&mut self, entry: u64) -> Option<Arc<Object>> {
        let trashed = self.trash.get(&entry)?.clone();
        self.trash.remove_mut(&entry);
        self.trash_by_name.remove_mut(&(trashed.name, entry));
        Some(trashed.object)
    }

    /// Drops an entry of the trash for good. Returns the work that counts towards `EXPIRED_MAX`.
    pub(super) fn drop_from_trash(&mut self, entry: u64) -> usize {
        let object = self.take_from_trash(entry).unwrap_or_default();
        self.unlist_chunks(&object.content);
        1 + object.content.chunks.len()
    }

    /// Brings back the given trash entry of this name, or else the newest one.
    pub(super) fn undelete(
        &mut self,
        name: Name,
        entry: Option<u64>,
        condition: &Condition,
    ) -> Result<Answer> {
        let entries =
            (name.clone(), entry.unwrap_or(0))..=(name.clone(), entry.unwrap_or(u64::MAX));
        let newest = self
            .trash_by_name
            .range(entries)
            .next_back()
            .map(|(_, entry)| *entry);
        let Some((entry, trashed)) =
            newest.and_then(|entry| Some((entry, self.trash.get(&entry)?)))
        else {
            return refused("the trash does not have it; see `files trash`");
        };
        self.check(&name, condition)?;

        // An object that cannot be read must not replace the current one.
        let mut chunks = trashed
            .object
            .content
            .chunks
            .iter()
            .filter_map(|(id, _)| self.chunks.get(id));
        if chunks.any(|chunk| self.view.live_copies(chunk) == 0) {
            return refused("no server that answers has all its data; see `files status`");
        }

        let object = self.take_from_trash(entry).unwrap_or_default();
        self.move_to_trash(&name)?;
        self.store_object(name, Arc::unwrap_or_clone(object))
    }

    /// Drops the trash entries of one name, up to `EXPIRED_MAX`, and answers whether more are left.
    pub(super) fn purge_key(&mut self, name: Name) -> Result<Answer> {
        // The loop changes `trash_by_name`, so it iterates over a cheap clone.
        let trash = self.trash_by_name.clone();
        let mut work = 0;
        for (_, entry) in trash.range((name.clone(), 0)..=(name, u64::MAX)) {
            if work >= EXPIRED_MAX {
                return Ok(Answer::HasMore(true));
            }
            work += self.drop_from_trash(*entry);
            self.view.purged = self.view.index;
        }

        if work == 0 {
            refused("the trash does not have it; delete the object first, or see `files trash`")
        } else {
            Ok(Answer::HasMore(false))
        }
    }

    /// Drops trash that is at least `age` old, up to `EXPIRED_MAX`. Returns whether more is left.
    pub(super) fn expire_trash(&mut self, age: Duration) -> bool {
        let mut work = 0;
        while let Some((&entry, oldest)) = self.trash.first()
            && self.elapsed.saturating_sub(oldest.since) >= age
        {
            if work >= EXPIRED_MAX {
                return true;
            }
            work += self.drop_from_trash(entry);
        }
        false
    }
}

/// Returns the object with `tail` added as its last part.
fn appended(mut object: Object, tail: Content) -> Object {
    let mut old = object.content;
    if object.parts.is_empty() {
        // After a plain put, the existing bytes become the first part.
        object.parts.push((old.size, old.checksum));
    }
    object.parts.push((tail.size, tail.checksum));
    old.chunks.extend(tail.chunks);
    let content = Content {
        size: old.size + tail.size,
        // Half of the tail's MD5 and the log index make the ETag unique without reading the old
        // bytes. The hyphen tells clients that it is no MD5 of the object.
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
