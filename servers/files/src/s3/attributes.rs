//! The S3 handlers for `GetObjectAttributes`, and for reading and writing access control lists
//! (ACLs).
//!
//! No ACL is stored, because rights belong to access keys. Every bucket and object reports the ACL
//! `private`. A request to set that ACL succeeds and changes nothing, and a request to grant more
//! is refused.

use s3s::dto::{self, ChecksumType};
use s3s::{S3Request, S3Response, S3Result};

use super::checksums::{self, fields, fill};
use super::lists::{check_bucket, limit, owner};
use super::objects::find;
use super::{Reply, etag, name, timestamp, unsupported};
use crate::metadata::Object;
use crate::server::Node;

/// Returns a page of an object's parts: up to `limit` of those whose numbers are above `after`.
fn parts(object: &Object, after: i32, limit: usize) -> dto::GetObjectAttributesParts {
    let mut rest = (1..)
        .zip(&object.parts)
        .filter(|(number, _)| *number > after);
    let parts = rest.by_ref().take(limit).map(|(number, (size, checksum))| {
        let mut part = dto::ObjectPart {
            part_number: Some(number),
            size: Some(*size as i64),
            ..Default::default()
        };
        fill(fields!(part), checksum.as_ref());
        part
    });
    let parts: Vec<_> = parts.collect();
    dto::GetObjectAttributesParts {
        is_truncated: Some(rest.next().is_some()),
        max_parts: Some(limit as i32),
        next_part_number_marker: parts.last().and_then(|part| part.part_number),
        part_number_marker: Some(after),
        parts: Some(parts),
        total_parts_count: Some(object.parts.len() as i32),
    }
}

pub(super) async fn get_object_attributes(
    node: &Node,
    request: S3Request<dto::GetObjectAttributesInput>,
) -> Reply<dto::GetObjectAttributesOutput> {
    let input = request.input;
    let object = find(node, name!(input)).await?.0;
    let limit = limit(input.max_parts)?;
    let content = &object.content;
    let mut output = dto::GetObjectAttributesOutput {
        last_modified: timestamp(content.modified),
        ..Default::default()
    };

    for attribute in input
        .object_attributes
        .iter()
        .flat_map(|list| list.as_str().split(','))
    {
        match (attribute.trim(), &content.checksum) {
            ("ETag", _) => output.e_tag = etag(&content.etag),
            ("ObjectSize", _) => output.object_size = Some(content.size as i64),
            ("StorageClass", _) => {
                output.storage_class = Some(dto::StorageClass::from_static("STANDARD"))
            }
            ("ObjectParts", _) if !object.parts.is_empty() => {
                output.object_parts =
                    Some(parts(&object, input.part_number_marker.unwrap_or(0), limit));
            }
            ("Checksum", Some(checksum)) => {
                let reported = output.checksum.get_or_insert_default();
                fill(fields!(reported), Some(checksum));
                reported.checksum_type = Some(ChecksumType::from_static(checksum.scope().name()));
            }
            // The object has no such attribute, so it is left out.
            ("ObjectParts" | "Checksum", _) => {}
            (other, _) => return Err(unsupported(format_args!("the attribute {other:?}"))),
        }
    }
    Ok(S3Response::new(output))
}

/// The grants of the ACL `private`: full control for the owner.
fn grants() -> Option<Vec<dto::Grant>> {
    let dto::Owner { display_name, id } = owner()?;
    let type_ = dto::Type::from_static("CanonicalUser");
    let grantee = Some(dto::Grantee {
        display_name,
        id,
        type_,
        email_address: None,
        uri: None,
    });
    Some(vec![dto::Grant {
        grantee,
        permission: Some(dto::Permission::from_static("FULL_CONTROL")),
    }])
}

/// Refuses an ACL in a request's body unless it equals `private`. `support::check` has already
/// refused an `x-amz-acl` header that grants more.
fn check_private(policy: Option<&dto::AccessControlPolicy>) -> S3Result {
    if policy.is_none_or(|policy| policy.grants == grants() && policy.owner == owner()) {
        Ok(())
    } else {
        Err(unsupported("an ACL other than private"))
    }
}

pub(super) async fn get_bucket_acl(
    node: &Node,
    request: S3Request<dto::GetBucketAclInput>,
) -> Reply<dto::GetBucketAclOutput> {
    check_bucket(node, &request.input.bucket).await?;
    Ok(S3Response::new(dto::GetBucketAclOutput {
        grants: grants(),
        owner: owner(),
    }))
}

pub(super) async fn get_object_acl(
    node: &Node,
    request: S3Request<dto::GetObjectAclInput>,
) -> Reply<dto::GetObjectAclOutput> {
    // The lookup only checks that the object exists.
    find(node, name!(request.input)).await?;
    Ok(S3Response::new(dto::GetObjectAclOutput {
        grants: grants(),
        owner: owner(),
        request_charged: None,
    }))
}

pub(super) async fn put_bucket_acl(
    node: &Node,
    request: S3Request<dto::PutBucketAclInput>,
) -> Reply<dto::PutBucketAclOutput> {
    checksums::document(&request)?;
    check_private(request.input.access_control_policy.as_ref())?;
    check_bucket(node, &request.input.bucket).await?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn put_object_acl(
    node: &Node,
    request: S3Request<dto::PutObjectAclInput>,
) -> Reply<dto::PutObjectAclOutput> {
    checksums::document(&request)?;
    check_private(request.input.access_control_policy.as_ref())?;
    find(node, name!(request.input)).await?;
    Ok(S3Response::new(Default::default()))
}
