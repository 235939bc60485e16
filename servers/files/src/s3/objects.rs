//! The S3 handlers for objects: put, append, get, head, copy and delete.
//!
//! A write first stores its chunks. Then a single metadata command checks the request's conditions
//! and publishes the chunks. Until then readers do not see the chunks, and the write's lease keeps
//! garbage collection from deleting them (see [`crate::metadata`]).
//!
//! A read or a copy uses the chunks of the one version that it found. If that version is purged
//! from the trash meanwhile, the request fails. It never mixes versions.

use std::sync::Arc;

use hyper::HeaderMap;
use s3s::dto::{self, CopySource, Range, TimestampFormat};
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

use super::bodies::{self, SMALL_BYTES, Source};
use super::checksums::{self, Claims, fields, fill};
use super::headers::{self, check_read_conditions, condition, http_date, set, text};
use super::{Reply, access, etag, lists, name, tags, timestamp, unsupported};
use crate::Error;
use crate::agent::Reader;
use crate::metadata::{
    Answer, Change, Checksum, Condition, Expected, Located, Name, Object, Query, QueryResult,
    Scope, TAGS,
};
use crate::server::Node;
use crate::wire::take;

/// The most keys that one `DeleteObjects` request may name.
const DELETED_MAX: usize = 1000;
/// The most keys in one metadata command. A larger request is split.
const DELETED_PER_COMMAND: usize = 100;

/// Looks up an object, and the locations of its first chunks.
pub(super) async fn find(node: &Node, name: Name) -> crate::Result<(Arc<Object>, Located)> {
    Ok(take!(
        QueryResult::Object,
        node.agent.query(Query::Object(name)).await?
    ))
}

/// Replaces an object, or appends to it if the request has a write offset.
pub(super) async fn put_object(
    node: &Node,
    mut request: S3Request<dto::PutObjectInput>,
) -> Reply<dto::PutObjectOutput> {
    let source = Source::from_request(request.input.body.take(), &request)?;
    let name = name!(request.input);
    let claims = Claims::of(&request)?;
    let headers = headers::to_store(&request.headers)?;
    let condition = condition(&request.headers, "");
    let offset = request
        .input
        .write_offset_bytes
        .map(u64::try_from)
        .transpose();
    let offset = offset.map_err(|_| Error::InvalidWriteOffset)?;

    // Fail before a large body is stored in vain. A small write saves this query, because the
    // command checks the bucket in any case.
    if source.len.is_none_or(|len| len > SMALL_BYTES) {
        lists::check_bucket(node, &name.bucket).await?;
    }

    let (lease, written) = bodies::write(node, source, &claims).await?;
    if offset > Some(0) && written.chunks.is_empty() {
        return Err(s3_error!(EntityTooSmall, "an append has at least one byte"));
    }

    let mut output = dto::PutObjectOutput::default();
    fill(fields!(output), written.checksum.as_ref());
    let put = Change::Put {
        name,
        written,
        headers,
        condition,
        offset,
    };
    let stored = take!(Answer::Stored, node.agent.commit(&lease, put).await?);
    output.e_tag = etag(&stored.etag);
    output.size = offset.map(|_| stored.size as i64);
    Ok(S3Response::new(output))
}

/// Returns the byte range and the checksum of a part, or `None` if it does not exist. Parts are
/// numbered from 1. An object from a single put is its own first part.
fn part_of(object: &Object, number: i32) -> Option<(std::ops::Range<u64>, Option<&Checksum>)> {
    if object.parts.is_empty() && number == 1 {
        return Some((0..object.content.size, object.content.checksum.as_ref()));
    }

    let ((size, checksum), before) = object
        .parts
        .get(..usize::try_from(number).ok()?)?
        .split_last()?;
    let start = before.iter().map(|part| part.0).sum();
    Some((start..start + size, checksum.as_ref()))
}

/// The common part of get and head: finds the object, evaluates the conditions, and selects the
/// range or part. Returns the response headers, and a function that creates the reader.
async fn open<T>(
    node: &Node,
    request: &S3Request<T>,
    name: Name,
    range: Option<Range>,
    part: Option<i32>,
) -> S3Result<(HeaderMap, impl FnOnce() -> Reader + use<T>)> {
    let (object, located) = find(node, name).await?;
    let content = &object.content;
    let size = object.content.size;
    let mut headers = headers::of_object(content, &object.headers, &request.uri)?;
    if !check_read_conditions(&request.headers, "", content)? {
        let mut unchanged = s3_error!(NotModified);
        unchanged.set_headers(headers);
        return Err(unchanged);
    }

    // `If-Range` holds an ETag or a date. If the object has changed since, it is sent whole.
    let is_current = |validator: &str| {
        validator.trim_matches('"') == content.etag || validator == http_date(content.modified)
    };
    let range = range.filter(|_| text(&request.headers, "if-range").is_none_or(is_current));
    let (bytes, checksum) = match (range, part) {
        (None, None) => (0..size, content.checksum.as_ref()),
        (Some(range), None) => (
            range
                .check(size)
                .map_err(|_| s3_error!(InvalidRange, "the object has {size} bytes"))?,
            None,
        ),
        (None, Some(number)) => part_of(&object, number).ok_or(Error::InvalidPart)?,
        (Some(_), Some(_)) => {
            return Err(s3_error!(InvalidRequest, "ask for a range or for a part"));
        }
    };

    let len = bytes.end - bytes.start;
    set(&mut headers, "content-length", &len.to_string())?;
    // `S3Handler` turns the status into 206 when it sees this header.
    if (range.is_some() || part.is_some()) && !bytes.is_empty() {
        let content_range = format!("bytes {}-{}/{size}", bytes.start, bytes.end - 1);
        set(&mut headers, "content-range", &content_range)?;
    }
    if part.is_some() && !object.parts.is_empty() {
        let count = object.parts.len().to_string();
        set(&mut headers, "x-amz-mp-parts-count", &count)?;
    }

    let wants_checksum = request.headers.contains_key("x-amz-checksum-mode");
    if let Some(checksum) = checksum.filter(|_| wants_checksum) {
        // The type describes the whole object's checksum, even if the value is that of a part.
        let scope = content
            .checksum
            .as_ref()
            .map_or(Scope::Composite, Checksum::scope);
        checksum.add_to(&mut headers, scope)?;
    }
    Ok((headers, move || {
        Reader::new(&object.content.chunks, bytes, located)
    }))
}

pub(super) async fn get_object(
    node: &Arc<Node>,
    request: S3Request<dto::GetObjectInput>,
) -> Reply<dto::GetObjectOutput> {
    let input = &request.input;
    let (headers, reader) =
        open(node, &request, name!(input), input.range, input.part_number).await?;
    let output = dto::GetObjectOutput {
        body: Some(bodies::read(node, reader()).await?),
        ..Default::default()
    };
    Ok(S3Response::with_headers(output, headers))
}

pub(super) async fn head_object(
    node: &Node,
    request: S3Request<dto::HeadObjectInput>,
) -> Reply<dto::HeadObjectOutput> {
    let input = &request.input;
    let (headers, _) = open(node, &request, name!(input), input.range, input.part_number).await?;
    Ok(S3Response::with_headers(Default::default(), headers))
}

/// Looks up the source of a copy, and checks the key's right to read it and the
/// `x-amz-copy-source-if-*` conditions. Returns its name, the object, and the locations of its
/// first chunks.
pub(super) async fn find_copy_source<T>(
    node: &Node,
    request: &S3Request<T>,
    source: &CopySource,
) -> S3Result<(Name, Arc<Object>, Located)> {
    let name = match source {
        CopySource::Bucket {
            bucket,
            key,
            version_id,
        } if version_id.as_deref().is_none_or(|id| id == "null") => Name {
            bucket: bucket.to_string(),
            key: key.to_string(),
        },
        _ => return Err(unsupported("a copy from a version or an access point")),
    };

    // The general access check has covered only the destination bucket.
    if !access::rights(node, request.credentials.as_ref())?.can_read(&name.bucket) {
        return Err(s3_error!(
            AccessDenied,
            "this key may not read the bucket {}",
            name.bucket
        ));
    }

    let (object, located) = find(node, name.clone()).await?;
    if check_read_conditions(&request.headers, "x-amz-copy-source-", &object.content)? {
        Ok((name, object, located))
    } else {
        Err(Error::PreconditionFailed.into())
    }
}

/// Copies an object, or replaces its headers if it is copied onto itself.
pub(super) async fn copy_object(
    node: &Arc<Node>,
    request: S3Request<dto::CopyObjectInput>,
) -> Reply<dto::CopyObjectOutput> {
    let (from, object, located) =
        find_copy_source(node, &request, &request.input.copy_source).await?;
    let name = name!(request.input);
    let content = &object.content;
    let mut condition = condition(&request.headers, "");

    // Tags are stored among the headers, but S3 has one directive for the tags and one for the
    // rest.
    let replaces_headers = text(&request.headers, "x-amz-metadata-directive") == Some("REPLACE");
    let mut headers = if replaces_headers {
        headers::to_store(&request.headers)?
    } else {
        object.headers.clone()
    };
    headers.retain(|(header, _)| header != TAGS);
    headers.extend(match text(&request.headers, "x-amz-tagging-directive") {
        Some("REPLACE") => tags::from_headers(&request.headers)?,
        _ => tags::stored(&object.headers).cloned(),
    });

    let algorithm = Claims::of(&request)?.algorithm;
    let mut result = dto::CopyObjectResult::default();
    if from == name {
        condition.check(Some(content))?;
        // The old bytes must not replace a write that is acknowledged during the copy.
        condition.matches = Some(content.etag.clone());
    }

    // A copy onto itself that asks for no new checksum changes only the headers. Any other copy
    // writes the bytes again, because a chunk belongs to exactly one object.
    let answer = if from == name && algorithm.is_none() {
        if !replaces_headers {
            return Err(s3_error!(
                InvalidRequest,
                "a copy onto itself must replace the metadata"
            ));
        }

        let touch = Change::Touch {
            name,
            index: content.index,
            headers,
        };
        node.agent.change(touch).await?
    } else {
        lists::check_bucket(node, &name.bucket).await?;
        let reader = Reader::new(&content.chunks, 0..content.size, located);
        let source = Source::from_object(node, reader, content.size);
        let claims =
            Claims::none(algorithm.or(content.checksum.as_ref().map(|checksum| checksum.0)));
        let (lease, written) = bodies::write(node, source, &claims).await?;
        fill(fields!(result), written.checksum.as_ref());
        let put = Change::Put {
            name,
            written,
            headers,
            condition,
            offset: None,
        };
        node.agent.commit(&lease, put).await?
    };

    let stored = take!(Answer::Stored, answer);
    result.e_tag = etag(&stored.etag);
    result.last_modified = timestamp(stored.modified);
    Ok(S3Response::new(dto::CopyObjectOutput {
        copy_object_result: Some(result),
        ..Default::default()
    }))
}

/// Converts the conditions of a delete on the object's size and modification time.
fn expected(size: Option<i64>, modified: Option<dto::Timestamp>) -> S3Result<Expected> {
    let seconds = |time: dto::Timestamp| {
        let mut text = Vec::new();
        time.format(TimestampFormat::EpochSeconds, &mut text).ok()?;
        str::from_utf8(&text).ok()?.parse().ok()
    };
    let wrong = || s3_error!(InvalidArgument, "give the time as in Last-Modified");
    let modified = modified
        .map(|time| seconds(time).ok_or_else(wrong))
        .transpose()?;
    Ok(Expected { size, modified })
}

/// Deletes keys in one command, and returns a result for each. If no key has a condition on its
/// size or time, this uses the older command, which also works during a rolling upgrade.
async fn delete(
    node: &Node,
    bucket: String,
    keys: Vec<(String, Condition, Expected)>,
) -> S3Result<Vec<crate::Result<()>>> {
    let change = if keys
        .iter()
        .all(|(_, _, expected)| *expected == Expected::default())
    {
        let keys = keys
            .into_iter()
            .map(|(key, condition, _)| (key, condition))
            .collect();
        Change::Delete { bucket, keys }
    } else {
        Change::DeleteExpected { bucket, keys }
    };
    Ok(take!(Answer::Deleted, node.agent.change(change).await?))
}

pub(super) async fn delete_object(
    node: &Node,
    request: S3Request<dto::DeleteObjectInput>,
) -> Reply<dto::DeleteObjectOutput> {
    let input = request.input;
    let expected = expected(input.if_match_size, input.if_match_last_modified_time)?;
    let keys = vec![(input.key, condition(&request.headers, ""), expected)];
    delete(node, input.bucket, keys).await?.pop().transpose()?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn delete_objects(
    node: &Node,
    request: S3Request<dto::DeleteObjectsInput>,
) -> Reply<dto::DeleteObjectsOutput> {
    // Verify the checksum of the XML, and all keys, before deleting anything.
    checksums::document(&request)?;
    let dto::Delete { objects, quiet } = request.input.delete;
    if !(1..=DELETED_MAX).contains(&objects.len())
        || objects.iter().any(|object| object.key.is_empty())
    {
        return Err(s3_error!(
            MalformedXML,
            "one request deletes 1 to {DELETED_MAX} keys"
        ));
    }
    for object in &objects {
        if object.version_id.as_ref().is_some_and(|id| id != "null") {
            return Err(unsupported("a delete by version"));
        }
        if !s3s::path::check_key(&object.key) {
            return Err(s3_error!(KeyTooLongError, "a key has at most 1,024 bytes"));
        }
    }

    // Each batch is a command of its own, so the request as a whole is not atomic.
    let mut deleted = Vec::new();
    let mut errors = Vec::new();
    for batch in objects.chunks(DELETED_PER_COMMAND) {
        let keys = batch.iter().map(|object| {
            let matches = object.e_tag.as_ref().map(|tag| tag.value().to_owned());
            let condition = Condition {
                matches,
                none_matches: None,
            };
            let expected = expected(object.size, object.last_modified_time.clone())?;
            Ok((object.key.clone(), condition, expected))
        });
        let keys = keys.collect::<S3Result<_>>()?;
        let results = delete(node, request.input.bucket.clone(), keys).await?;

        for (object, result) in batch.iter().zip(results) {
            let key = super::uploads::key_for_xml(object.key.clone());
            let version_id = object.version_id.clone();
            match result.map_err(S3Error::from) {
                Ok(()) if quiet == Some(true) => {}
                Ok(()) => deleted.push(dto::DeletedObject {
                    key,
                    version_id,
                    ..Default::default()
                }),
                Err(error) => {
                    let code = Some(error.code().as_str().into());
                    let message = error.message().map(Into::into);
                    errors.push(dto::Error {
                        code,
                        key,
                        message,
                        version_id,
                    });
                }
            }
        }
    }
    Ok(S3Response::new(dto::DeleteObjectsOutput {
        deleted: Some(deleted),
        errors: Some(errors),
        ..Default::default()
    }))
}
