//! Computes and verifies `Content-MD5` and the five `x-amz-checksum-*` headers, which the crate
//! `s3s` passes on unchecked. [`Claims`] are the checksums that a request states, and [`Hashes`]
//! computes the actual ones.
//!
//! Every claim is verified before the write becomes visible. A checksum may also follow the body,
//! as a trailer. A trailer that was announced and is missing counts as wrong.

use base64_simd::STANDARD as BASE64;
use crc_fast::CrcAlgorithm;
use hyper::HeaderMap;
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Md5};
use s3s::{S3Request, S3Result, s3_error};

use super::headers::{set, text};
use super::request_body::RequestBody;
use super::unsupported;
use crate::client::hex;
use crate::metadata::{Algorithm, Checksum, Content, Scope};

const ALL: [Algorithm; 5] = [
    Algorithm::Crc32,
    Algorithm::Crc32c,
    Algorithm::Crc64Nvme,
    Algorithm::Sha1,
    Algorithm::Sha256,
];

/// Borrows the five `checksum_*` fields that many types of `s3s` have, each with its algorithm.
macro_rules! fields {
    ($value:expr) => {{
        use $crate::metadata::Algorithm::*;
        [
            (Crc32, &mut $value.checksum_crc32),
            (Crc32c, &mut $value.checksum_crc32c),
            (Crc64Nvme, &mut $value.checksum_crc64nvme),
            (Sha1, &mut $value.checksum_sha1),
            (Sha256, &mut $value.checksum_sha256),
        ]
    }};
}
pub(super) use fields;

/// The result of `fields!`.
type Fields<'a> = [(Algorithm, &'a mut Option<String>); 5];

/// Sets the field of the checksum's algorithm, and clears the others.
pub(super) fn fill(fields: Fields<'_>, checksum: Option<&Checksum>) {
    for (algorithm, field) in fields {
        *field = checksum
            .filter(|checksum| checksum.0 == algorithm)
            .map(|checksum| checksum.1.clone());
    }
}

/// Takes the checksums out of the fields that are set.
pub(super) fn stated(fields: Fields<'_>) -> impl Iterator<Item = Checksum> {
    fields
        .into_iter()
        .filter_map(|(algorithm, field)| Some(Checksum(algorithm, field.take()?)))
}

impl Algorithm {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "CRC32",
            Self::Crc32c => "CRC32C",
            Self::Crc64Nvme => "CRC64NVME",
            Self::Sha1 => "SHA1",
            Self::Sha256 => "SHA256",
        }
    }

    fn header(self) -> String {
        format!("x-amz-checksum-{}", self.name())
    }

    /// The CRC algorithm, or `None` for a hash. Only CRCs of parts can be combined into a checksum
    /// of the whole object.
    pub(super) fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Self::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Self::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Self::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            Self::Sha1 | Self::Sha256 => None,
        }
    }
}

impl Scope {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Composite => "COMPOSITE",
            Self::FullObject => "FULL_OBJECT",
        }
    }
}

impl Checksum {
    /// Returns whether this is a composite or a full-object checksum. A composite one ends with
    /// `-N`, and base64 has no hyphen.
    pub(super) fn scope(&self) -> Scope {
        if self.1.contains('-') {
            Scope::Composite
        } else {
            Scope::FullObject
        }
    }

    /// Adds this checksum and its type to the headers of a response.
    pub(super) fn add_to(&self, headers: &mut HeaderMap, scope: Scope) -> S3Result {
        set(headers, &self.0.header(), &self.1)?;
        set(headers, "x-amz-checksum-type", scope.name())
    }
}

fn by_name(name: &str) -> Option<Algorithm> {
    ALL.into_iter()
        .find(|algorithm| algorithm.name().eq_ignore_ascii_case(name))
}

/// The algorithm that a header name such as `x-amz-checksum-crc32` refers to.
pub(super) fn by_header(header: &str) -> Option<Algorithm> {
    by_name(
        header
            .to_ascii_lowercase()
            .strip_prefix("x-amz-checksum-")?,
    )
}

/// Takes the XML body of a request, and fails unless it has the checksums that the request claims.
pub(super) fn document<T>(request: &S3Request<T>) -> S3Result<Vec<u8>> {
    let claims = Claims::of(request)?;
    let document = RequestBody::document(request)?;
    claims.check(&Hashes::new(claims.algorithm).with(&document).finish())?;
    Ok(document)
}

/// The checksums that a request states for its body.
pub(super) struct Claims {
    /// The algorithm to compute besides MD5.
    pub(super) algorithm: Option<Algorithm>,
    /// `Content-MD5`, converted to hex like an ETag.
    md5: Option<String>,
    /// The checksum in an `x-amz-checksum-*` header.
    value: Option<String>,
    /// The body, if a trailer was announced. The trailer can be read only after the body has ended.
    trailers: Option<RequestBody>,
}

impl Claims {
    /// Reads the claims from a request's headers, and refuses contradictory or malformed ones.
    pub(super) fn of<T>(request: &S3Request<T>) -> S3Result<Self> {
        let headers = &request.headers;

        // Several headers can name the algorithm, and all of them must agree.
        let mut named: Vec<_> = headers
            .keys()
            .filter_map(|name| by_header(name.as_str()))
            .collect();
        let value = named
            .first()
            .and_then(|algorithm| text(headers, &algorithm.header()))
            .map(str::to_owned);
        for header in [
            "x-amz-checksum-algorithm",
            "x-amz-sdk-checksum-algorithm",
            "x-amz-trailer",
        ] {
            if let Some(name) = text(headers, header) {
                let algorithm = by_name(name)
                    .or(by_header(name))
                    .ok_or_else(|| unsupported(format_args!("the checksum {name:?}")))?;
                named.push(algorithm);
            }
        }
        named.dedup();
        if named.len() > 1 {
            return Err(s3_error!(
                InvalidRequest,
                "a request has one kind of x-amz-checksum"
            ));
        }

        let has_trailer = headers.contains_key("x-amz-trailer");
        // These headers announce an `aws-chunked` body. If `s3s` has not recognized it as one, it
        // would pass the framing on as data.
        if request.trailing_headers.is_none()
            && (has_trailer || headers.contains_key("x-amz-decoded-content-length"))
        {
            return Err(s3_error!(
                InvalidRequest,
                "an aws-chunked body needs x-amz-content-sha256: STREAMING-..."
            ));
        }

        let md5 = text(headers, "content-md5").map(|encoded| match BASE64.decode_to_vec(encoded) {
            Ok(digest) if digest.len() == 16 => Ok(hex(&digest)),
            _ => Err(s3_error!(
                InvalidDigest,
                "Content-MD5 is 16 bytes in base64"
            )),
        });
        let trailers = has_trailer.then_some(RequestBody::of(request)?);
        Ok(Self {
            algorithm: named.pop(),
            md5: md5.transpose()?,
            value,
            trailers,
        })
    }

    /// No claims, for bytes that are copied from another object. A checksum with `algorithm` is
    /// still computed.
    pub(super) fn none(algorithm: Option<Algorithm>) -> Self {
        Self {
            algorithm,
            md5: None,
            value: None,
            trailers: None,
        }
    }

    /// Compares the claims with the result of `Hashes::finish`. Call it after the end of the body.
    pub(super) fn check(&self, (etag, checksum): &(String, Option<Checksum>)) -> S3Result {
        if self.md5.as_ref().is_some_and(|md5| md5 != etag) {
            return Err(s3_error!(
                BadDigest,
                "the body does not have this Content-MD5"
            ));
        }

        let Some(Checksum(algorithm, found)) = checksum else {
            return Ok(());
        };

        // The checksum may be claimed in a header, in a trailer, in both, or not at all.
        let trailer = self
            .trailers
            .as_ref()
            .map(|request_body| request_body.trailer(&algorithm.header()));
        if trailer
            .iter()
            .chain(&self.value)
            .all(|claimed| claimed == found)
        {
            Ok(())
        } else {
            Err(s3_error!(
                BadDigest,
                "the body does not have this {}",
                algorithm.name()
            ))
        }
    }
}

/// The running hashes of a body: MD5 for the ETag, and at most one other checksum.
pub(super) struct Hashes {
    md5: Md5,
    others: ChecksumHasher,
}

impl Hashes {
    pub(super) fn new(algorithm: Option<Algorithm>) -> Box<Self> {
        let is = |candidate| algorithm == Some(candidate);
        let others = ChecksumHasher {
            crc32: is(Algorithm::Crc32).then(Default::default),
            crc32c: is(Algorithm::Crc32c).then(Default::default),
            crc64nvme: is(Algorithm::Crc64Nvme).then(Default::default),
            sha1: is(Algorithm::Sha1).then(Default::default),
            sha256: is(Algorithm::Sha256).then(Default::default),
            ..ChecksumHasher::default()
        };
        Box::new(Self {
            md5: Md5::new(),
            others,
        })
    }

    /// Hashes `bytes`. It takes and returns the box, so that the state can move to a blocking
    /// thread and back.
    pub(super) fn with(mut self: Box<Self>, bytes: &[u8]) -> Box<Self> {
        self.md5.update(bytes);
        self.others.update(bytes);
        self
    }

    /// Returns the ETag, which is the MD5 in hex, and the other checksum if one was computed.
    pub(super) fn finish(self) -> (String, Option<Checksum>) {
        let mut others = self.others.finalize();
        let checksum = stated(fields!(others)).next();
        (hex(&self.md5.finalize()), checksum)
    }
}

/// The ETag of a multipart object, as in S3: the MD5 of its parts' MD5s, and their number.
pub(super) fn etag_of_parts(etags: &[&str]) -> String {
    let digests = hex_simd::decode_to_vec(etags.concat()).unwrap_or_default();
    format!("{}-{}", hex(&Md5::checksum(&digests)), etags.len())
}

/// The checksum of an object, computed from those of its parts. `None` if a part has no checksum of
/// this kind.
pub(super) fn of_parts(parts: &[&Content], algorithm: Algorithm, scope: Scope) -> Option<Checksum> {
    let digest = |part: &&Content| {
        let checksum = part.checksum.as_ref();
        let Checksum(_, value) = checksum.filter(|checksum| checksum.0 == algorithm)?;
        BASE64.decode_to_vec(value).ok()
    };
    let digests: Vec<Vec<u8>> = parts.iter().map(digest).collect::<Option<_>>()?;

    let value = match scope {
        Scope::Composite => {
            let Checksum(_, value) = Hashes::new(Some(algorithm))
                .with(&digests.concat())
                .finish()
                .1?;
            format!("{value}-{}", parts.len())
        }
        Scope::FullObject => {
            let kind = algorithm.crc()?;
            let mut whole = 0;
            for (digest, part) in digests.iter().zip(parts) {
                // The digest is a big-endian number of 4 or 8 bytes.
                let crc = digest
                    .iter()
                    .fold(0, |crc, byte| crc << 8 | u64::from(*byte));
                whole = crc_fast::checksum_combine(kind, whole, crc, part.size);
            }
            // Keep as many low bytes as a CRC of this kind has.
            BASE64.encode_to_string(whole.to_be_bytes().rchunks(digests.first()?.len()).next()?)
        }
    };
    Some(Checksum(algorithm, value))
}
