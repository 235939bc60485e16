//! The S3 handlers for multipart uploads: create, upload or copy a part, list the parts, complete
//! and abort.
//!
//! The metadata records a part's chunks as soon as the part is stored. So they are repaired like an
//! object's chunks, and garbage collection spares them. Completing the upload moves them into the
//! object without copying. The completion command carries the log index of the newest part that was
//! compared with the client's list, so a part that is replaced meanwhile is never published.

use std::sync::Arc;

use s3s::dto::{self, ChecksumAlgorithm, ChecksumType, Range};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::bodies::{self, Source};
use super::checksums::{self, Claims, Hashes, fields, fill, stated};
use super::headers::{self, condition, text};
use super::request_body::RequestBody;
use super::{Reply, etag, lists, name, objects, timestamp, unsupported};
use crate::agent::Reader;
use crate::metadata::{
    Algorithm, Answer, Change, Checksum, Completion, Content, Name, PARTS_MAX, Query, QueryResult,
    Scope, Summary, Upload,
};
use crate::server::{Node, blocking};
use crate::wire::take;
use crate::{Error, Result};

/// S3's least size of a part, other than the last.
const PART_BYTES_MIN: u64 = 5 << 20;
const OBJECT_BYTES_MAX: u64 = 5 << 40;

/// Formats an upload id. The fixed width makes ids sort as text in the order of their creation.
pub(super) fn format_id(id: u64) -> String {
    format!("{id:016x}")
}

/// Parses an upload id. Accepts only the exact form that `format_id` produces.
pub(super) fn parse_id(text: &str) -> Result<u64> {
    u64::from_str_radix(text, 16)
        .ok()
        .filter(|id| format_id(*id) == text)
        .ok_or(Error::NoSuchUpload)
}

fn part_number(number: i32) -> S3Result<u16> {
    let number = u16::try_from(number)
        .ok()
        .filter(|number| (1..=PARTS_MAX).contains(&usize::from(*number)));
    number.ok_or_else(|| s3_error!(InvalidArgument, "parts are numbered from 1 to {PARTS_MAX}"))
}

/// Looks up an upload, with at most `parts` of its parts, beginning after part number `after`.
async fn find(node: &Node, name: &Name, id: u64, after: u16, parts: usize) -> Result<Box<Upload>> {
    let query = Query::Upload(name.clone(), id, after, parts);
    Ok(take!(QueryResult::Upload, node.agent.query(query).await?))
}

pub(super) async fn create_multipart_upload(
    node: &Node,
    request: S3Request<dto::CreateMultipartUploadInput>,
) -> Reply<dto::CreateMultipartUploadOutput> {
    let checksum = match (
        Claims::of(&request)?.algorithm,
        text(&request.headers, "x-amz-checksum-type"),
    ) {
        (None, None) => None,
        // As in S3, CRC64NVME defaults to a full-object checksum, and the others to a composite
        // one.
        (Some(algorithm @ Algorithm::Crc64Nvme), None) => Some((algorithm, Scope::FullObject)),
        // Only CRCs of parts can be combined into a checksum of the full object.
        (Some(algorithm), Some("FULL_OBJECT")) if algorithm.crc().is_some() => {
            Some((algorithm, Scope::FullObject))
        }
        (Some(algorithm), None | Some("COMPOSITE")) => Some((algorithm, Scope::Composite)),
        _ => {
            return Err(s3_error!(
                InvalidRequest,
                "x-amz-checksum-type does not suit the algorithm"
            ));
        }
    };

    let begin = Change::Begin {
        name: name!(request.input),
        headers: headers::to_store(&request.headers)?,
        checksum,
    };
    let id = take!(Answer::Id, node.agent.change(begin).await?);
    Ok(S3Response::new(dto::CreateMultipartUploadOutput {
        bucket: Some(request.input.bucket),
        key: key_for_xml(request.input.key),
        upload_id: Some(format_id(id)),
        checksum_algorithm: checksum
            .map(|(algorithm, _)| ChecksumAlgorithm::from_static(algorithm.name())),
        checksum_type: checksum.map(|(_, scope)| ChecksumType::from_static(scope.name())),
        ..Default::default()
    }))
}

/// Stores an uploaded or copied part, and adds it to the upload. Returns the part's summary and its
/// checksum.
async fn write_part(
    node: &Node,
    name: Name,
    upload: &str,
    number: i32,
    source: Source,
    mut claims: Claims,
) -> S3Result<(Summary, Option<Checksum>)> {
    let upload = parse_id(upload)?;
    let number = part_number(number)?;

    // If the upload has a checksum algorithm, every part uses it, even one that names none.
    if let Some((algorithm, _)) = find(node, &name, upload, 0, 0).await?.checksum
        && *claims.algorithm.get_or_insert(algorithm) != algorithm
    {
        return Err(s3_error!(
            InvalidRequest,
            "the parts of this upload have the checksum {}",
            algorithm.name()
        ));
    }

    let (lease, written) = bodies::write(node, source, &claims).await?;
    let checksum = written.checksum.clone();
    let part = Change::Part {
        name,
        upload,
        number,
        written,
    };
    let answer = node.agent.commit(&lease, part).await?;
    Ok((take!(Answer::Stored, answer), checksum))
}

pub(super) async fn upload_part(
    node: &Node,
    mut request: S3Request<dto::UploadPartInput>,
) -> Reply<dto::UploadPartOutput> {
    let source = Source::from_request(request.input.body.take(), &request)?;
    let input = &request.input;
    let claims = Claims::of(&request)?;
    let (stored, checksum) = write_part(
        node,
        name!(input),
        &input.upload_id,
        input.part_number,
        source,
        claims,
    )
    .await?;

    let mut output = dto::UploadPartOutput {
        e_tag: etag(&stored.etag),
        ..Default::default()
    };
    fill(fields!(output), checksum.as_ref());
    Ok(S3Response::new(output))
}

pub(super) async fn upload_part_copy(
    node: &Arc<Node>,
    request: S3Request<dto::UploadPartCopyInput>,
) -> Reply<dto::UploadPartCopyOutput> {
    let input = &request.input;
    let (_, object, located) =
        objects::find_copy_source(node, &request, &input.copy_source).await?;
    let size = object.content.size;
    let (start, end) = match input.copy_source_range.as_deref().map(Range::parse) {
        None => (0, size),
        Some(Ok(Range::Int {
            first,
            last: Some(last),
        })) if last < size => (first, last + 1),
        Some(Ok(Range::Int { last: Some(_), .. })) => {
            return Err(s3_error!(InvalidRange, "the source has {size} bytes"));
        }
        Some(_) => {
            return Err(s3_error!(
                InvalidArgument,
                "the range of a copy is bytes=FIRST-LAST"
            ));
        }
    };

    let reader = Reader::new(&object.content.chunks, start..end, located);
    let source = Source::from_object(node, reader, end - start);
    let (stored, checksum) = write_part(
        node,
        name!(input),
        &input.upload_id,
        input.part_number,
        source,
        Claims::none(None),
    )
    .await?;

    let mut result = dto::CopyPartResult {
        e_tag: etag(&stored.etag),
        last_modified: timestamp(stored.modified),
        ..Default::default()
    };
    fill(fields!(result), checksum.as_ref());
    Ok(S3Response::new(dto::UploadPartCopyOutput {
        copy_part_result: Some(result),
        ..Default::default()
    }))
}

/// Checks the client's list against the stored parts, and returns the parts that it selects.
/// Records their numbers, and the log index of the newest one, in `completion`.
fn select_parts<'a>(
    upload: &'a Upload,
    listed: Vec<dto::CompletedPart>,
    completion: &mut Completion,
) -> S3Result<Vec<&'a Content>> {
    if !listed.is_sorted_by(|a, b| a.part_number < b.part_number) {
        return Err(s3_error!(
            InvalidPartOrder,
            "list the parts by rising numbers"
        ));
    }

    let mut parts = Vec::new();
    for mut listed in listed {
        let number = part_number(listed.part_number.unwrap_or(0))?;
        let part = upload.parts.get(&number).ok_or(Error::InvalidPart)?;
        let others = [
            &listed.checksum_md5,
            &listed.checksum_sha512,
            &listed.checksum_xxhash3,
            &listed.checksum_xxhash64,
            &listed.checksum_xxhash128,
        ];
        if others.into_iter().flatten().any(|it| !it.is_empty()) {
            return Err(unsupported("a part's checksum by MD5, SHA-512 or XXHash"));
        }
        // The ETag must match, and so must any checksum that the client lists.
        if listed.e_tag != etag(&part.etag)
            || stated(fields!(listed))
                .any(|claimed| !claimed.1.is_empty() && Some(&claimed) != part.checksum.as_ref())
        {
            return Err(Error::InvalidPart.into());
        }

        // Set the part's bit in the bitmap. The numbers rise, so `resize` never truncates it.
        completion.parts.resize(usize::from(number / 8) + 1, 0);
        completion.parts[usize::from(number / 8)] |= 1 << (number % 8);
        completion.seen = completion.seen.max(part.index);
        parts.push(part);
    }

    let are_large_enough = parts
        .iter()
        .rev()
        .skip(1)
        .all(|part| part.size >= PART_BYTES_MIN);
    if are_large_enough {
        Ok(parts)
    } else {
        Err(s3_error!(
            EntityTooSmall,
            "each part but the last has at least 5 MiB"
        ))
    }
}

/// Checks the size and checksum that the client states for the whole object, and returns the
/// object's checksum, if it has one.
fn check_whole(
    upload: &Upload,
    parts: &[&Content],
    mut input: dto::CompleteMultipartUploadInput,
) -> S3Result<Option<Checksum>> {
    let size: u64 = parts.iter().map(|part| part.size).sum();
    if size > OBJECT_BYTES_MAX {
        return Err(s3_error!(EntityTooLarge, "an object has at most 5 TiB"));
    }
    if input
        .mpu_object_size
        .is_some_and(|claimed| claimed != size as i64)
    {
        return Err(s3_error!(InvalidRequest, "the parts have {size} bytes"));
    }

    // An upload that began without an algorithm takes it from the checksum that is stated now.
    let claimed: Vec<_> = stated(fields!(input)).collect();
    let kind = upload
        .checksum
        .or(claimed.first().map(|first| (first.0, first.scope())));
    if kind
        .zip(input.checksum_type)
        .is_some_and(|((_, scope), claimed)| scope.name() != claimed.as_str())
    {
        return Err(s3_error!(
            BadDigest,
            "the upload has another x-amz-checksum-type"
        ));
    }

    let found = kind.and_then(|(algorithm, scope)| checksums::of_parts(parts, algorithm, scope));
    // A composite checksum ends with `-N`, the number of parts, which a client may leave out.
    let without_count =
        |checksum: &Checksum| (checksum.0, checksum.1.split('-').next().map(str::to_owned));
    if claimed
        .iter()
        .all(|checksum| Some(without_count(checksum)) == found.as_ref().map(without_count))
    {
        Ok(found)
    } else {
        Err(s3_error!(BadDigest, "the parts do not have this checksum"))
    }
}

pub(super) async fn complete_multipart_upload(
    node: &Node,
    request: S3Request<dto::CompleteMultipartUploadInput>,
) -> Reply<dto::CompleteMultipartUploadOutput> {
    // Only Content-MD5 is about the XML; the other checksums are about the object.
    Claims::of(&request)?.check(
        &Hashes::new(None)
            .with(&RequestBody::document(&request)?)
            .finish(),
    )?;

    let mut input = request.input;
    let name = name!(input);
    let id = parse_id(&input.upload_id)?;
    let listed = input
        .multipart_upload
        .take()
        .and_then(|list| list.parts)
        .filter(|parts| !parts.is_empty());
    let listed = listed.ok_or_else(|| s3_error!(MalformedXML, "list at least one part"))?;
    let etags: Vec<_> = listed
        .iter()
        .map(|part| part.e_tag.as_ref().map_or("", |tag| tag.value()))
        .collect();
    let object_etag = checksums::etag_of_parts(&etags);

    let checksum = match find(node, &name, id, 0, PARTS_MAX).await {
        // The client may have missed the first response. Its retry succeeds if the object still is
        // the result of this upload.
        Err(Error::NoSuchUpload) => match objects::find(node, name.clone()).await {
            Ok((done, _)) if done.upload == Some(id) && done.content.etag == object_etag => {
                done.content.checksum.clone()
            }
            Ok(_) | Err(Error::NoSuchKey) => return Err(Error::NoSuchUpload.into()),
            Err(error) => return Err(error.into()),
        },
        upload => {
            let upload = upload?;
            let condition = condition(&request.headers, "");
            let mut completion = Completion {
                name: name.clone(),
                upload: id,
                parts: Vec::new(),
                seen: 0,
                etag: object_etag.clone(),
                checksum: None,
                condition,
            };

            // Checking up to 10,000 parts would hold up the server's only async thread.
            let completion = blocking(move || {
                let parts = select_parts(&upload, listed, &mut completion)?;
                completion.checksum = check_whole(&upload, &parts, input)?;
                S3Result::<_>::Ok(completion)
            });
            let completion = completion.await?;
            let checksum = completion.checksum.clone();
            node.agent.change(Change::Complete(completion)).await?;
            checksum
        }
    };

    let mut output = dto::CompleteMultipartUploadOutput {
        location: Some(request.uri.path().to_owned()),
        bucket: Some(name.bucket),
        key: key_for_xml(name.key),
        e_tag: etag(&object_etag),
        checksum_type: checksum
            .as_ref()
            .map(|checksum| ChecksumType::from_static(checksum.scope().name())),
        ..Default::default()
    };
    fill(fields!(output), checksum.as_ref());
    Ok(S3Response::new(output))
}

/// The key to repeat in a response, or `None` if XML 1.0 cannot hold it, which is true of most
/// control characters.
pub(super) fn key_for_xml(key: String) -> Option<String> {
    let is_allowed = |c| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    key.chars().all(is_allowed).then_some(key)
}

pub(super) async fn abort_multipart_upload(
    node: &Node,
    request: S3Request<dto::AbortMultipartUploadInput>,
) -> Reply<dto::AbortMultipartUploadOutput> {
    let name = name!(request.input);
    let upload = parse_id(&request.input.upload_id)?;
    node.agent.change(Change::Abort { name, upload }).await?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn list_parts(
    node: &Node,
    request: S3Request<dto::ListPartsInput>,
) -> Reply<dto::ListPartsOutput> {
    let input = request.input;
    let limit = lists::limit(input.max_parts)?;
    let after = input.part_number_marker.unwrap_or(0);
    let first = u16::try_from(after.max(0)).unwrap_or(u16::MAX);

    // Ask for one extra part, to learn whether the list is truncated.
    let upload = find(
        node,
        &name!(input),
        parse_id(&input.upload_id)?,
        first,
        limit + 1,
    )
    .await?;

    let parts = upload.parts.iter().take(limit).map(|(number, content)| {
        let mut part = dto::Part {
            part_number: Some((*number).into()),
            e_tag: etag(&content.etag),
            size: Some(content.size as i64),
            last_modified: timestamp(content.modified),
            ..Default::default()
        };
        fill(fields!(part), content.checksum.as_ref());
        part
    });
    let parts: Vec<_> = parts.collect();
    Ok(S3Response::new(dto::ListPartsOutput {
        bucket: Some(input.bucket),
        key: key_for_xml(input.key),
        upload_id: Some(input.upload_id),
        max_parts: Some(limit as i32),
        part_number_marker: Some(after),
        next_part_number_marker: parts.last().and_then(|part| part.part_number),
        is_truncated: Some(limit > 0 && upload.parts.size() > limit),
        parts: Some(parts),
        checksum_algorithm: upload
            .checksum
            .map(|(algorithm, _)| ChecksumAlgorithm::from_static(algorithm.name())),
        checksum_type: upload
            .checksum
            .map(|(_, scope)| ChecksumType::from_static(scope.name())),
        ..Default::default()
    }))
}
