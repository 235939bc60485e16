//! The S3 handlers for the tags of objects and buckets. Tags are stored as a URL query string with
//! sorted keys, such as `owner=ann&stage=test`.
//!
//! An object keeps its tags among its headers, under [`TAGS`]. So they are published by the same
//! command as its bytes, and follow it through uploads, the trash and backups.

use std::collections::BTreeMap;

use hyper::HeaderMap;
use s3s::dto;
use s3s::{S3Request, S3Response, S3Result, s3_error};
use serde::Deserialize;

use super::headers::{pairs, text};
use super::lists::{configure, setting};
use super::objects::find;
use super::{Reply, checksums, name};
use crate::metadata::{Change, Headers, Setting, TAGS};
use crate::server::Node;

const OBJECT_TAGS_MAX: usize = 10;
const BUCKET_TAGS_MAX: usize = 50;
/// As in S3, the lengths of keys and values are counted in UTF-16 code units.
const KEY_LEN_MAX: usize = 128;
const VALUE_LEN_MAX: usize = 256;

/// Checks tags against the limits of S3, and encodes them for storage. An empty set becomes `None`.
fn encode(tags: Vec<(String, String)>, count_max: usize) -> S3Result<Option<String>> {
    if tags.len() > count_max {
        return Err(s3_error!(InvalidTag, "give at most {count_max} tags"));
    }

    let is_valid = |text: &str, len_max| {
        let is_space = |c: char| c.is_whitespace() && !c.is_control();
        let is_allowed = |c: char| c.is_alphanumeric() || is_space(c) || "+-=._:/@".contains(c);
        text.encode_utf16().count() <= len_max && text.chars().all(is_allowed)
    };

    let mut sorted = BTreeMap::new();
    for (key, value) in &tags {
        if key.is_empty() || !is_valid(key, KEY_LEN_MAX) || !is_valid(value, VALUE_LEN_MAX) {
            return Err(s3_error!(
                InvalidTag,
                "a tag's key has 1 to {KEY_LEN_MAX}, and its value up to {VALUE_LEN_MAX}, \
                 letters, digits, spaces and + - = . _ : / @"
            ));
        }
        if key.starts_with("aws:") {
            return Err(s3_error!(InvalidTag, "the prefix aws: is reserved"));
        }
        let pair = [key, value].map(|text| urlencoding::encode(text)).join("=");
        if sorted.insert(key, pair).is_some() {
            return Err(s3_error!(InvalidTag, "the key {key:?} occurs twice"));
        }
    }

    Ok((!tags.is_empty()).then(|| Vec::from_iter(sorted.into_values()).join("&")))
}

/// Validates the tags in a request's XML, and encodes them for storage.
fn from_xml(tagging: &dto::Tagging, count_max: usize) -> S3Result<Option<String>> {
    let tags = tagging.tag_set.iter();
    let tags: Option<_> = tags
        .map(|tag| tag.key.clone().zip(tag.value.clone()))
        .collect();
    let tags = tags.ok_or_else(|| s3_error!(MalformedXML, "a tag has a key and a value"))?;
    encode(tags, count_max)
}

/// The part of a `CreateBucketConfiguration` that `s3s` does not read.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NewBucket {
    #[serde(default)]
    tags: TagList,
}

#[derive(Default, Deserialize)]
struct TagList {
    #[serde(default, rename = "Tag")]
    tags: Vec<Tag>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tag {
    key: String,
    value: String,
}

/// Validates the tags in the body of a `CreateBucket`, and encodes them for storage.
pub(super) fn of_new_bucket(document: &[u8]) -> S3Result<Option<String>> {
    if document.is_empty() {
        return Ok(None);
    }
    let bucket: NewBucket = quick_xml::de::from_reader(document)
        .map_err(|_| s3_error!(MalformedXML, "a tag has a key and a value"))?;
    let tags = bucket.tags.tags.into_iter().map(|tag| (tag.key, tag.value));
    encode(tags.collect(), BUCKET_TAGS_MAX)
}

/// Decodes stored tags for a response.
fn to_xml(stored: &str) -> dto::TagSet {
    let tag = |(key, value)| dto::Tag {
        key: Some(key),
        value: Some(value),
    };
    pairs(stored).into_iter().map(tag).collect()
}

/// The tags that a request sends in `x-amz-tagging`, as an entry for an object's stored headers.
pub(super) fn from_headers(headers: &HeaderMap) -> S3Result<Option<(String, String)>> {
    let tags = pairs(text(headers, TAGS).unwrap_or_default());
    Ok(encode(tags, OBJECT_TAGS_MAX)?.map(|encoded| (TAGS.to_owned(), encoded)))
}

/// The entry among an object's stored headers that holds its tags.
pub(super) fn stored(headers: &Headers) -> Option<&(String, String)> {
    headers.iter().find(|(name, _)| name == TAGS)
}

pub(super) async fn get_object_tagging(
    node: &Node,
    request: S3Request<dto::GetObjectTaggingInput>,
) -> Reply<dto::GetObjectTaggingOutput> {
    let (object, _) = find(node, name!(request.input)).await?;
    Ok(S3Response::new(dto::GetObjectTaggingOutput {
        tag_set: to_xml(stored(&object.headers).map_or("", |header| &header.1)),
        version_id: None,
    }))
}

pub(super) async fn put_object_tagging(
    node: &Node,
    request: S3Request<dto::PutObjectTaggingInput>,
) -> Reply<dto::PutObjectTaggingOutput> {
    // Verify the checksum of the XML.
    checksums::document(&request)?;
    let tags = from_xml(&request.input.tagging, OBJECT_TAGS_MAX)?;
    let change = Change::Tag(name!(request.input), tags);
    node.agent.change(change).await?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn delete_object_tagging(
    node: &Node,
    request: S3Request<dto::DeleteObjectTaggingInput>,
) -> Reply<dto::DeleteObjectTaggingOutput> {
    let change = Change::Tag(name!(request.input), None);
    node.agent.change(change).await?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn get_bucket_tagging(
    node: &Node,
    request: S3Request<dto::GetBucketTaggingInput>,
) -> Reply<dto::GetBucketTaggingOutput> {
    let tags = setting(node, &request.input.bucket, Setting::Tags).await?;
    let tags = tags.ok_or_else(|| s3_error!(NoSuchTagSet, "the bucket has no tags"))?;
    let tag_set = to_xml(&tags);
    Ok(S3Response::new(dto::GetBucketTaggingOutput { tag_set }))
}

pub(super) async fn put_bucket_tagging(
    node: &Node,
    request: S3Request<dto::PutBucketTaggingInput>,
) -> Reply<dto::PutBucketTaggingOutput> {
    // Verify the checksum of the XML.
    checksums::document(&request)?;
    let tags = from_xml(&request.input.tagging, BUCKET_TAGS_MAX)?;
    configure(node, request.input.bucket, Setting::Tags, tags).await
}

pub(super) async fn delete_bucket_tagging(
    node: &Node,
    request: S3Request<dto::DeleteBucketTaggingInput>,
) -> Reply<dto::DeleteBucketTaggingOutput> {
    configure(node, request.input.bucket, Setting::Tags, None).await
}
