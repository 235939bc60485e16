//! The S3 handlers for buckets, and for listing buckets, objects and multipart uploads. The
//! metadata does the paging and the grouping by delimiter (`metadata::query`), and this module
//! translates to and from the types of the crate `s3s`. Most of their fields are optional, which is
//! why many helpers here always return `Some`.
//!
//! Each page of a listing is one linearizable query. Successive pages are separate queries, so
//! together they are not a snapshot.

use base64_simd::URL_SAFE_NO_PAD as TOKEN;
use s3s::dto::{self, CommonPrefix, EncodingType};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::uploads::{format_id, parse_id};
use super::{Reply, access, checksums, controls, etag, tags, timestamp, unsupported};
use crate::client::encode_path;
use crate::metadata::{Change, Listing, PAGE_MAX, Page, Query, QueryResult, Setting, Summary};
use crate::server::Node;
use crate::wire::take;

/// The single owner of all buckets and objects. Access keys have rights, but own nothing.
pub(super) fn owner() -> Option<dto::Owner> {
    Some(dto::Owner {
        display_name: Some("files".into()),
        id: Some("files".into()),
    })
}

/// Queries one page of a bucket's objects.
async fn objects(node: &Node, listing: Listing) -> S3Result<Page<Summary>> {
    Ok(take!(
        QueryResult::Objects,
        node.agent.query(Query::Objects(listing)).await?
    ))
}

/// Fails unless the bucket exists. It asks for an empty page of the bucket's objects.
pub(super) async fn check_bucket(node: &Node, bucket: &str) -> S3Result {
    let listing = Listing {
        bucket: bucket.to_owned(),
        ..Listing::default()
    };
    objects(node, listing).await?;
    Ok(())
}

/// Reads a setting of a bucket. Returns `None` if it is not set.
pub(super) async fn setting(
    node: &Node,
    bucket: &str,
    setting: Setting,
) -> crate::Result<Option<String>> {
    let query = Query::Setting(bucket.to_owned(), setting);
    Ok(take!(QueryResult::Setting, node.agent.query(query).await?))
}

/// Replaces a setting of a bucket, or removes it if `value` is `None`.
pub(super) async fn configure<T: Default>(
    node: &Node,
    bucket: String,
    setting: Setting,
    value: Option<String>,
) -> Reply<T> {
    let change = Change::Configure(bucket, setting, value);
    node.agent.change(change).await?;
    Ok(S3Response::new(T::default()))
}

/// Returns the region to store for a new bucket, if any. Clients read it back and sign their
/// requests with it, so an invalid name is refused.
fn region(constraint: Option<dto::BucketLocationConstraint>) -> S3Result<Option<String>> {
    match constraint.as_ref().map_or("", |name| name.as_str()) {
        // S3 reports us-east-1 as no location. `US` and `EU` are the former names of two regions.
        "" | "US" | "us-east-1" => Ok(None),
        "EU" => Ok(Some("eu-west-1".into())),
        name if name.len() < 64 && name.parse::<s3s::region::Region>().is_ok() => {
            Ok(Some(name.into()))
        }
        _ => Err(s3_error!(
            InvalidLocationConstraint,
            "a location has up to 63 lower-case letters, digits and hyphens"
        )),
    }
}

/// Creates a bucket. Creating it again succeeds, as in S3's region us-east-1. The region is only
/// stored, and has no effect on where the data is. A bucket that has tags keeps them.
pub(super) async fn create_bucket(
    node: &Node,
    request: S3Request<dto::CreateBucketInput>,
) -> Reply<dto::CreateBucketOutput> {
    let tags = tags::of_new_bucket(&checksums::document(&request)?)?;
    let input = request.input;
    let configuration = input.create_bucket_configuration.unwrap_or_default();
    if configuration.bucket.is_some() || configuration.location.is_some() {
        return Err(unsupported("a directory bucket"));
    }
    if input.bucket.contains(".-") || input.bucket.contains("-.") {
        return Err(s3_error!(
            InvalidBucketName,
            "a bucket's name has no hyphen beside a dot"
        ));
    }

    let location = Some(format!("/{}", input.bucket));
    let create = match region(configuration.location_constraint)? {
        None => Change::CreateBucket(input.bucket.clone()),
        Some(region) => Change::CreateBucketIn(input.bucket.clone(), region),
    };
    node.agent.change(create).await?;
    // If this fails, the client gets an error, and its retry sets the tags.
    if tags.is_some() && setting(node, &input.bucket, Setting::Tags).await?.is_none() {
        let tag = Change::Configure(input.bucket, Setting::Tags, tags);
        node.agent.change(tag).await?;
    }
    Ok(S3Response::new(dto::CreateBucketOutput {
        location,
        bucket_arn: None,
    }))
}

pub(super) async fn delete_bucket(
    node: &Node,
    request: S3Request<dto::DeleteBucketInput>,
) -> Reply<dto::DeleteBucketOutput> {
    node.agent
        .change(Change::DeleteBucket(request.input.bucket))
        .await?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn head_bucket(
    node: &Node,
    request: S3Request<dto::HeadBucketInput>,
) -> Reply<dto::HeadBucketOutput> {
    check_bucket(node, &request.input.bucket).await?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn get_bucket_location(
    node: &Node,
    request: S3Request<dto::GetBucketLocationInput>,
) -> Reply<dto::GetBucketLocationOutput> {
    let location = setting(node, &request.input.bucket, Setting::Location).await?;
    Ok(S3Response::new(dto::GetBucketLocationOutput {
        location_constraint: location.map(Into::into),
    }))
}

/// Answers with an empty configuration, which means that versioning was never enabled.
pub(super) async fn get_bucket_versioning(
    node: &Node,
    request: S3Request<dto::GetBucketVersioningInput>,
) -> Reply<dto::GetBucketVersioningOutput> {
    check_bucket(node, &request.input.bucket).await?;
    Ok(S3Response::new(Default::default()))
}

pub(super) async fn list_buckets(
    node: &Node,
    request: S3Request<dto::ListBucketsInput>,
) -> Reply<dto::ListBucketsOutput> {
    let rights = access::rights(node, request.credentials.as_ref())?;
    let input = request.input;
    let prefix = input.prefix.as_deref().unwrap_or("");
    let after = input.continuation_token.unwrap_or_default();

    let mut buckets = take!(
        QueryResult::Buckets,
        node.agent.query(Query::Buckets).await?
    );
    buckets.retain(|(name, _)| rights.can_read(name) && name.starts_with(prefix) && *name > after);

    let limit = match input.max_buckets {
        Some(..=0) => return Err(s3_error!(InvalidArgument, "max-buckets is at least 1")),
        asked => asked.map_or(usize::MAX, |max| max as usize),
    };

    // The buckets are sorted by name, so the last name of this page serves as the token.
    let continuation_token = (buckets.len() > limit).then(|| buckets[limit - 1].0.clone());

    let to_dto = |(name, created)| dto::Bucket {
        name: Some(name),
        creation_date: timestamp(created),
        bucket_region: None,
        bucket_arn: None,
    };
    let buckets = Some(buckets.into_iter().take(limit).map(to_dto).collect());
    Ok(S3Response::new(dto::ListBucketsOutput {
        buckets,
        continuation_token,
        owner: owner(),
        prefix: input.prefix,
    }))
}

/// The size of a page: the requested size, capped at `PAGE_MAX`, which is also the default.
pub(super) fn limit(asked: Option<i32>) -> S3Result<usize> {
    let limit = asked.map_or(Ok(PAGE_MAX), usize::try_from);
    Ok(limit
        .map_err(|_| s3_error!(InvalidArgument, "the size of a page cannot be negative"))?
        .min(PAGE_MAX))
}

/// Extracts the `Listing` and the `Encoding` from the input of any list operation. The fields for
/// the start of the page and for its size differ by operation, so they are passed in.
macro_rules! listing {
    ($input:ident, $after:expr, $limit:expr) => {{
        let listing = Listing {
            bucket: $input.bucket.clone(),
            prefix: $input.prefix.clone().unwrap_or_default(),
            delimiter: $input.delimiter.clone().unwrap_or_default(),
            after: $after.clone().unwrap_or_default(),
            limit: limit($limit)?,
        };
        (listing, Encoding::new($input.encoding_type.as_ref())?)
    }};
}

/// How keys appear in a response. Clients ask for URL encoding because XML cannot hold every key.
#[derive(Clone, Copy)]
enum Encoding {
    Plain,
    Url,
}

impl Encoding {
    fn new(asked: Option<&EncodingType>) -> S3Result<Self> {
        match asked.map(EncodingType::as_str) {
            None => Ok(Self::Plain),
            Some("url") => Ok(Self::Url),
            Some(_) => Err(s3_error!(InvalidArgument, "the only encoding-type is url")),
        }
    }

    fn encode(self, text: &str) -> Option<String> {
        Some(match self {
            Self::Plain => controls::mark(text),
            Self::Url => encode_path(text),
        })
    }

    /// Like `encode`, but omits an empty text.
    fn unless_empty(self, text: &str) -> Option<String> {
        self.encode(text).filter(|encoded| !encoded.is_empty())
    }

    /// The common prefixes of a page, which are its entries without a value.
    fn prefixes<T>(self, page: &Page<T>) -> Option<Vec<CommonPrefix>> {
        let prefixes = page.entries.iter().filter(|(_, value)| value.is_none());
        let prefixes = prefixes.map(|(prefix, _)| CommonPrefix {
            prefix: self.encode(prefix),
        });
        Some(prefixes.collect())
    }

    /// Converts the entries that have a value. `convert` gets the encoded key and the value.
    fn entries<T, Entry>(
        self,
        page: &Page<T>,
        convert: impl Fn(Option<String>, &T) -> Entry,
    ) -> Option<Vec<Entry>> {
        Some(
            page.entries
                .iter()
                .filter_map(|(key, value)| Some(convert(self.encode(key), value.as_ref()?)))
                .collect(),
        )
    }

    fn objects(self, page: &Page<Summary>, owner: Option<dto::Owner>) -> Option<Vec<dto::Object>> {
        self.entries(page, |key, summary| dto::Object {
            key,
            size: Some(summary.size as i64),
            e_tag: etag(&summary.etag),
            last_modified: timestamp(summary.modified),
            owner: owner.clone(),
            storage_class: Some(dto::ObjectStorageClass::from_static("STANDARD")),
            ..Default::default()
        })
    }
}

/// The entry after which the next page begins, or `None` on the last page.
fn next_marker<T>(page: &Page<T>) -> Option<&(String, Option<T>)> {
    page.entries.last().filter(|_| page.is_truncated)
}

pub(super) async fn list_objects(
    node: &Node,
    request: S3Request<dto::ListObjectsInput>,
) -> Reply<dto::ListObjectsOutput> {
    let input = request.input;
    let (listing, encoding) = listing!(input, input.marker, input.max_keys);
    let page = objects(node, listing.clone()).await?;
    Ok(S3Response::new(dto::ListObjectsOutput {
        name: Some(input.bucket),
        prefix: encoding.encode(&listing.prefix),
        delimiter: encoding.unless_empty(&listing.delimiter),
        marker: encoding.encode(&listing.after),
        max_keys: Some(listing.limit as i32),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.is_truncated),
        next_marker: next_marker(&page).and_then(|(key, _)| encoding.encode(key)),
        common_prefixes: encoding.prefixes(&page),
        contents: encoding.objects(&page, owner()),
        ..Default::default()
    }))
}

pub(super) async fn list_objects_v2(
    node: &Node,
    request: S3Request<dto::ListObjectsV2Input>,
) -> Reply<dto::ListObjectsV2Output> {
    let input = request.input;
    let (mut listing, encoding) = listing!(input, input.start_after, input.max_keys);

    // A token is the last key of the previous page in base64. It overrides `start_after`.
    if let Some(token) = input
        .continuation_token
        .as_ref()
        .filter(|token| !token.is_empty())
    {
        let after = TOKEN
            .decode_to_vec(token)
            .ok()
            .and_then(|bytes| String::from_utf8(bytes).ok());
        listing.after =
            after.ok_or_else(|| s3_error!(InvalidArgument, "this is no continuation token"))?;
    }

    let page = objects(node, listing.clone()).await?;
    Ok(S3Response::new(dto::ListObjectsV2Output {
        name: Some(input.bucket),
        prefix: encoding.encode(&listing.prefix),
        delimiter: encoding.unless_empty(&listing.delimiter),
        start_after: input.start_after.and_then(|key| encoding.encode(&key)),
        continuation_token: input.continuation_token,
        max_keys: Some(listing.limit as i32),
        key_count: Some(page.entries.len() as i32),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.is_truncated),
        next_continuation_token: next_marker(&page).map(|(key, _)| TOKEN.encode_to_string(key)),
        common_prefixes: encoding.prefixes(&page),
        contents: encoding.objects(&page, owner().filter(|_| input.fetch_owner == Some(true))),
        ..Default::default()
    }))
}

/// Lists each object once, with the version `null`, because there is no versioning.
pub(super) async fn list_object_versions(
    node: &Node,
    request: S3Request<dto::ListObjectVersionsInput>,
) -> Reply<dto::ListObjectVersionsOutput> {
    let input = request.input;
    let (listing, encoding) = listing!(input, input.key_marker, input.max_keys);
    let page = objects(node, listing.clone()).await?;
    Ok(S3Response::new(dto::ListObjectVersionsOutput {
        name: Some(input.bucket),
        prefix: encoding.encode(&listing.prefix),
        delimiter: encoding.unless_empty(&listing.delimiter),
        key_marker: encoding.encode(&listing.after),
        version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
        max_keys: Some(listing.limit as i32),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.is_truncated),
        next_key_marker: next_marker(&page).and_then(|(key, _)| encoding.encode(key)),
        next_version_id_marker: next_marker(&page).map(|_| "null".into()),
        common_prefixes: encoding.prefixes(&page),
        versions: encoding.entries(&page, |key, summary| dto::ObjectVersion {
            key,
            version_id: Some("null".into()),
            is_latest: Some(true),
            size: Some(summary.size as i64),
            e_tag: etag(&summary.etag),
            last_modified: timestamp(summary.modified),
            owner: owner(),
            storage_class: Some(dto::ObjectVersionStorageClass::from_static("STANDARD")),
            ..Default::default()
        }),
        ..Default::default()
    }))
}

pub(super) async fn list_multipart_uploads(
    node: &Node,
    request: S3Request<dto::ListMultipartUploadsInput>,
) -> Reply<dto::ListMultipartUploadsOutput> {
    let input = request.input;
    let (listing, encoding) = listing!(input, input.key_marker, input.max_uploads);
    let after = input
        .upload_id_marker
        .as_deref()
        .filter(|marker| !marker.is_empty())
        .map(parse_id)
        .transpose();
    let after =
        after.map_err(|_| s3_error!(InvalidArgument, "upload-id-marker is no id of an upload"))?;

    let query = Query::Uploads(listing.clone(), after);
    let page = take!(QueryResult::Uploads, node.agent.query(query).await?);
    Ok(S3Response::new(dto::ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        prefix: encoding.encode(&listing.prefix),
        delimiter: encoding.unless_empty(&listing.delimiter),
        key_marker: encoding.encode(&listing.after),
        upload_id_marker: input.upload_id_marker,
        max_uploads: Some(listing.limit as i32),
        encoding_type: input.encoding_type,
        is_truncated: Some(page.is_truncated),
        next_key_marker: next_marker(&page).and_then(|(key, _)| encoding.encode(key)),
        next_upload_id_marker: next_marker(&page)
            .and_then(|(_, upload)| upload.map(|(id, _)| format_id(id))),
        common_prefixes: encoding.prefixes(&page),
        uploads: encoding.entries(&page, |key, (id, began)| dto::MultipartUpload {
            key,
            upload_id: Some(format_id(*id)),
            initiated: timestamp(*began),
            owner: owner(),
            storage_class: Some(dto::StorageClass::from_static("STANDARD")),
            ..Default::default()
        }),
        ..Default::default()
    }))
}
