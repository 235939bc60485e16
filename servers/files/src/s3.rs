//! The S3 API: translates S3 requests into reads and writes of chunks and of the metadata.
//!
//! The crate `s3s` checks signatures, and reads and writes XML; everything else is here. A request
//! enters at `gate`, passes through `s3s` and the checks in `access`, and reaches the handler that
//! the table below names for its operation. The handlers do their work through the server's
//! `Agent`.

mod access;
mod attributes;
mod bodies;
mod checksums;
mod chunked;
mod controls;
mod cors;
mod gate;
mod headers;
mod hosts;
mod lists;
mod objects;
mod request_body;
mod rewrite;
mod support;
mod tags;
mod uploads;

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use hyper::StatusCode;
use s3s::dto::{self, ETag, Timestamp};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

use crate::Error;
use crate::server::Node;
pub(crate) use gate::{S3Handler, Signed, StallTimer};
pub(crate) use hosts::MissingBuckets;

/// The result of a handler.
type Reply<T> = S3Result<S3Response<T>>;

/// The server, as the implementer of the traits through which `s3s` calls it.
#[derive(Clone)]
struct Api(Arc<Node>);

/// Routes each operation to the function of its name. `s3s` answers all others with 501.
macro_rules! operations {
    ($($module:ident::$name:ident($input:ident) -> $output:ident;)*) => {
        #[async_trait::async_trait]
        impl s3s::S3 for Api {
            $(async fn $name(&self, request: S3Request<dto::$input>) -> Reply<dto::$output> {
                $module::$name(&self.0, request).await
            })*
        }
    };
}

operations! {
    attributes::get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput;
    attributes::get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput;
    attributes::get_object_acl(GetObjectAclInput) -> GetObjectAclOutput;
    attributes::put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput;
    attributes::put_object_acl(PutObjectAclInput) -> PutObjectAclOutput;
    cors::get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput;
    cors::put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput;
    cors::delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput;
    lists::create_bucket(CreateBucketInput) -> CreateBucketOutput;
    lists::head_bucket(HeadBucketInput) -> HeadBucketOutput;
    lists::delete_bucket(DeleteBucketInput) -> DeleteBucketOutput;
    lists::get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput;
    lists::get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput;
    lists::list_buckets(ListBucketsInput) -> ListBucketsOutput;
    lists::list_objects(ListObjectsInput) -> ListObjectsOutput;
    lists::list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output;
    lists::list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput;
    lists::list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput;
    objects::put_object(PutObjectInput) -> PutObjectOutput;
    objects::get_object(GetObjectInput) -> GetObjectOutput;
    objects::head_object(HeadObjectInput) -> HeadObjectOutput;
    objects::copy_object(CopyObjectInput) -> CopyObjectOutput;
    objects::delete_object(DeleteObjectInput) -> DeleteObjectOutput;
    objects::delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput;
    tags::get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput;
    tags::put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput;
    tags::delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput;
    tags::get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput;
    tags::put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput;
    tags::delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput;
    uploads::create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput;
    uploads::upload_part(UploadPartInput) -> UploadPartOutput;
    uploads::upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput;
    uploads::complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput;
    uploads::abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput;
    uploads::list_parts(ListPartsInput) -> ListPartsOutput;
}

/// An error with the status 400, and a code that `s3s` does not know.
fn bad_request(code: &'static str, message: impl ToString) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message.to_string());
    error.set_status_code(StatusCode::BAD_REQUEST);
    error
}

/// The error `NotImplemented`, for a feature of S3 that this server lacks.
fn unsupported(what: impl std::fmt::Display) -> S3Error {
    s3_error!(NotImplemented, "{what} is not implemented")
}

impl From<Error> for S3Error {
    fn from(error: Error) -> Self {
        let code = match error {
            Error::NoSuchBucket => S3ErrorCode::NoSuchBucket,
            Error::NoSuchKey => S3ErrorCode::NoSuchKey,
            Error::NoSuchUpload => S3ErrorCode::NoSuchUpload,
            Error::BucketNotEmpty => S3ErrorCode::BucketNotEmpty,
            Error::PreconditionFailed => S3ErrorCode::PreconditionFailed,
            Error::InvalidPart => S3ErrorCode::InvalidPart,
            Error::InvalidWriteOffset => return bad_request("InvalidWriteOffset", error),
            Error::TooManyParts => return bad_request("TooManyParts", error),
            Error::Refused(_) => S3ErrorCode::InvalidRequest,
            Error::Busy => S3ErrorCode::SlowDown,
            Error::SessionClosed | Error::Damaged | Error::Unavailable(_) => {
                S3ErrorCode::ServiceUnavailable
            }
        };
        S3Error::with_message(code, error.to_string())
    }
}

/// Converts milliseconds since 1970 for the optional field of a response, and so is always `Some`.
/// The time is truncated to whole seconds, so that listings, headers and conditions agree.
fn timestamp(millis: u64) -> Option<Timestamp> {
    Some((UNIX_EPOCH + Duration::from_secs(millis / 1000)).into())
}

/// Converts an ETag for the optional field of a response, and so is always `Some`.
fn etag(text: &str) -> Option<ETag> {
    Some(ETag::Strong(text.to_owned()))
}

/// Builds the `Name` of an object from the `bucket` and `key` of any operation's input.
macro_rules! name {
    ($input:expr) => {
        $crate::metadata::Name {
            bucket: $input.bucket.clone(),
            key: $input.key.clone(),
        }
    };
}
use name;
