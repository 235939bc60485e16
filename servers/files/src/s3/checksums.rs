//! `Content-MD5` and the five `x-amz-checksum-*`, which `s3s` passes on without comparing them.
//!
//! Every checksum that a request states is compared before its write is published. A trailer that
//! was announced and is missing counts as wrong.

use base64_simd::STANDARD as BASE64;
use crc_fast::CrcAlgorithm;
use hyper::HeaderMap;
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Md5};
use s3s::{S3Request, S3Result, s3_error};

use super::headers::{set, text};
use super::intake::Intake;
use super::unsupported;
use crate::client::hex;
use crate::names::{Algorithm, Checksum, Content, Scope};

const ALL: [Algorithm; 5] = [
    Algorithm::Crc32,
    Algorithm::Crc32c,
    Algorithm::Crc64Nvme,
    Algorithm::Sha1,
    Algorithm::Sha256,
];

/// The five fields that many types of `s3s` have, by algorithm.
macro_rules! fields {
    ($value:expr) => {{
        use $crate::names::Algorithm::*;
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

type Fields<'a> = [(Algorithm, &'a mut Option<String>); 5];

pub(super) fn fill(fields: Fields<'_>, checksum: Option<&Checksum>) {
    for (algorithm, field) in fields {
        *field = checksum
            .filter(|it| it.0 == algorithm)
            .map(|it| it.1.clone());
    }
}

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
    pub(super) fn scope(&self) -> Scope {
        if self.1.contains('-') {
            Scope::Composite
        } else {
            Scope::FullObject
        }
    }

    pub(super) fn show(&self, headers: &mut HeaderMap, scope: Scope) -> S3Result {
        set(headers, &self.0.header(), &self.1)?;
        set(headers, "x-amz-checksum-type", scope.name())
    }
}

fn by_name(name: &str) -> Option<Algorithm> {
    ALL.into_iter()
        .find(|it| it.name().eq_ignore_ascii_case(name))
}

pub(super) fn by_header(header: &str) -> Option<Algorithm> {
    by_name(
        header
            .to_ascii_lowercase()
            .strip_prefix("x-amz-checksum-")?,
    )
}

/// The XML of a request, after comparing its checksums.
pub(super) fn document<T>(request: &S3Request<T>) -> S3Result<Vec<u8>> {
    let (claims, document) = (Claims::of(request)?, Intake::document(request)?);
    claims.check(&Hashes::new(claims.algorithm).with(&document).finish())?;
    Ok(document)
}

/// What a request says of its body.
pub(super) struct Claims {
    pub(super) algorithm: Option<Algorithm>,
    md5: Option<String>,
    value: Option<String>,
    trailers: Option<Intake>,
}

impl Claims {
    pub(super) fn of<T>(request: &S3Request<T>) -> S3Result<Self> {
        let headers = &request.headers;
        let mut named: Vec<_> = headers
            .keys()
            .filter_map(|it| by_header(it.as_str()))
            .collect();
        let value = named
            .first()
            .and_then(|it| text(headers, &it.header()))
            .map(str::to_owned);
        for header in [
            "x-amz-checksum-algorithm",
            "x-amz-sdk-checksum-algorithm",
            "x-amz-trailer",
        ] {
            if let Some(name) = text(headers, header) {
                named.push(
                    by_name(name)
                        .or(by_header(name))
                        .ok_or_else(|| unsupported(format_args!("the checksum {name:?}")))?,
                );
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
        // `s3s` would pass the framing on as data.
        if request.trailing_headers.is_none()
            && (has_trailer || headers.contains_key("x-amz-decoded-content-length"))
        {
            return Err(s3_error!(
                InvalidRequest,
                "an aws-chunked body needs x-amz-content-sha256: STREAMING-..."
            ));
        }
        let md5 = text(headers, "content-md5").map(|it| match BASE64.decode_to_vec(it) {
            Ok(digest) if digest.len() == 16 => Ok(hex(&digest)),
            _ => Err(s3_error!(
                InvalidDigest,
                "Content-MD5 is 16 bytes in base64"
            )),
        });
        let trailers = has_trailer.then_some(Intake::of(request)?);
        Ok(Self {
            algorithm: named.pop(),
            md5: md5.transpose()?,
            value,
            trailers,
        })
    }

    /// For bytes that are copied, and not sent.
    pub(super) fn none(algorithm: Option<Algorithm>) -> Self {
        Self {
            algorithm,
            md5: None,
            value: None,
            trailers: None,
        }
    }

    /// Call it after the end of the body.
    pub(super) fn check(&self, (etag, checksum): &(String, Option<Checksum>)) -> S3Result {
        if self.md5.as_ref().is_some_and(|it| it != etag) {
            return Err(s3_error!(
                BadDigest,
                "the body does not have this Content-MD5"
            ));
        }
        let Some(Checksum(algorithm, found)) = checksum else {
            return Ok(());
        };
        let trailer = (self.trailers.as_ref()).map(|it| it.trailer(&algorithm.header()));
        match trailer.iter().chain(&self.value).all(|it| it == found) {
            true => Ok(()),
            false => Err(s3_error!(
                BadDigest,
                "the body does not have this {}",
                algorithm.name()
            )),
        }
    }
}

pub(super) struct Hashes(Md5, ChecksumHasher);

impl Hashes {
    pub(super) fn new(algorithm: Option<Algorithm>) -> Box<Self> {
        let is = |it| algorithm == Some(it);
        let others = ChecksumHasher {
            crc32: is(Algorithm::Crc32).then(Default::default),
            crc32c: is(Algorithm::Crc32c).then(Default::default),
            crc64nvme: is(Algorithm::Crc64Nvme).then(Default::default),
            sha1: is(Algorithm::Sha1).then(Default::default),
            sha256: is(Algorithm::Sha256).then(Default::default),
        };
        Box::new(Self(Md5::new(), others))
    }

    pub(super) fn with(mut self: Box<Self>, bytes: &[u8]) -> Box<Self> {
        self.0.update(bytes);
        self.1.update(bytes);
        self
    }

    /// The ETag and the checksum.
    pub(super) fn finish(self) -> (String, Option<Checksum>) {
        let mut others = self.1.finalize();
        let checksum = stated(fields!(others)).next();
        (hex(&self.0.finalize()), checksum)
    }
}

pub(super) fn etag_of_parts(etags: &[&str]) -> String {
    let digests = hex_simd::decode_to_vec(etags.concat()).unwrap_or_default();
    format!("{}-{}", hex(&Md5::checksum(&digests)), etags.len())
}

/// `None` if a part has no checksum of this kind.
pub(super) fn of_parts(parts: &[&Content], algorithm: Algorithm, scope: Scope) -> Option<Checksum> {
    let digest = |part: &&Content| {
        BASE64
            .decode_to_vec(&part.checksum.as_ref().filter(|it| it.0 == algorithm)?.1)
            .ok()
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
            let (kind, mut whole) = (algorithm.crc()?, 0);
            for (digest, part) in digests.iter().zip(parts) {
                let crc = digest
                    .iter()
                    .fold(0, |crc, byte| crc << 8 | u64::from(*byte));
                whole = crc_fast::checksum_combine(kind, whole, crc, part.size);
            }
            BASE64.encode_to_string(whole.to_be_bytes().rchunks(digests.first()?.len()).next()?)
        }
    };
    Some(Checksum(algorithm, value))
}
