//! Signed client requests.
//!
//! A request is signed rather than only MACed. Otherwise a client could craft one that the primary
//! accepts and the backups reject, and so cause repeated view changes, `[Clement09]`.
//!
//! A *batch* is several requests that share one sequence number. It has the form of a request whose
//! command is a list of signed requests. So frames, records and certificates carry it like any
//! other, and their sizes do not depend on batching.

use crate::bytes::{Reader, Writer, copy};
use crate::keys::domain;
use crate::{Digest, Group, Keys, Party, Signature, Statement, Verifier};

/// The client id that marks a batch. Real clients are below 32,768.
const BATCH: u16 = u16::MAX;

/// A command of a client. Where a request is optional, `None` is the null request, which fills a
/// gap and does nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Request<'a> {
    /// The id of the client that signed the request.
    pub client: u16,
    /// The request's number: larger than that of every earlier request of this client, and not 0.
    pub number: u64,
    /// The command for the service.
    pub command: &'a [u8],
    /// The client's signature.
    pub signature: Signature,
}

impl<'a> Request<'a> {
    /// A request, signed with the keys of its client.
    pub fn new(
        group: Group,
        keys: &impl Keys,
        client: u16,
        number: u64,
        command: &'a [u8],
    ) -> Self {
        let mut request = Request {
            client,
            number,
            command,
            signature: Signature([0; 64]),
        };
        let digest = Request::digest(Some(&request), keys);
        request.signature = Statement::Request(digest).sign(group, keys);
        request
    }

    /// The digest that members vote on. It covers everything but the signature.
    pub fn digest(request: Option<&Self>, verifier: &impl Verifier) -> Digest {
        request.map_or(Digest::NULL, |request| {
            let client = request.client.to_le_bytes();
            let number = request.number.to_le_bytes();
            verifier.digest(&[domain::REQUEST, &client, &number, request.command])
        })
    }

    /// Whether this is a batch of several [`requests`](Request::requests) in one slot. Only
    /// messages between members hold batches; [`Committed`](crate::Committed) delivers their
    /// requests one by one.
    #[must_use]
    pub const fn is_batch(&self) -> bool {
        self.client == BATCH
    }

    /// The requests of a batch in order, or else this request alone.
    pub fn requests(&self) -> impl Iterator<Item = Request<'a>> + use<'a> {
        // Only one of the two sources yields anything.
        let mut single = (!self.is_batch()).then_some(*self);
        let mut rest = Reader(if self.is_batch() { self.command } else { &[] });
        core::iter::from_fn(move || single.take().or_else(|| Request::read(&mut rest)))
    }

    /// A batch of `count` concatenated requests. Its `number` is that count, and it has no
    /// signature of its own.
    pub(crate) const fn batch(count: u64, requests: &'a [u8]) -> Self {
        Request {
            client: BATCH,
            number: count,
            command: requests,
            signature: Signature([0; 64]),
        }
    }

    /// Whether the request, or each request of a batch, is signed by its client. `digest` is the
    /// digest of `self`. Requests for which `is_checked` holds are not checked again.
    pub(crate) fn is_signed(
        &self,
        digest: Digest,
        group: Group,
        verifier: &impl Verifier,
        is_checked: &impl Fn(&Request<'_>) -> bool,
    ) -> bool {
        self.requests()
            .filter(|request| !is_checked(request))
            .all(|request| {
                let digest = if self.is_batch() {
                    Request::digest(Some(&request), verifier)
                } else {
                    digest
                };
                let statement = Statement::Request(digest).to_bytes(group);
                verifier.verify(
                    Party::Client(request.client),
                    &statement,
                    &request.signature,
                )
            })
    }

    #[inline(never)]
    pub(crate) fn read(from: &mut Reader<'a>) -> Option<Self> {
        Some(Request {
            client: from.u16()?,
            // Number 0 is reserved: in an `OwnedRequest` it marks the null request.
            number: from.u64().filter(|number| *number > 0)?,
            command: from.bytes()?,
            signature: Signature(*from.array()?),
        })
    }

    pub(crate) fn write(&self, out: &mut Writer<'_>) -> Option<()> {
        out.u16(self.client)?;
        out.u64(self.number)?;
        out.bytes(self.command)?;
        out.array(&self.signature.0)
    }
}

/// An owned request of at most `B` bytes, or the null request. The number is stored as bytes to
/// avoid padding.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct OwnedRequest<const B: usize> {
    client: u16,
    /// The number of bytes of `command` that are in use.
    len: u16,
    /// Little-endian, and 0 for the null request.
    number: [u8; 8],
    command: [u8; B],
    signature: Signature,
}

impl<const B: usize> OwnedRequest<B> {
    pub(crate) const NULL: Self = OwnedRequest {
        client: 0,
        len: 0,
        number: [0; 8],
        command: [0; B],
        signature: Signature([0; 64]),
    };

    /// Copies a request. The caller has checked that the command fits.
    pub(crate) fn new(request: Option<&Request<'_>>) -> Self {
        let mut held = Self::NULL;
        if let Some(request) = request {
            held.client = request.client;
            held.len = u16::try_from(request.command.len()).unwrap_or(0);
            held.number = request.number.to_le_bytes();
            copy(&mut held.command, request.command);
            held.signature = request.signature;
        }
        held
    }

    /// The request's number, or 0 for the null request.
    pub(crate) const fn number(&self) -> u64 {
        u64::from_le_bytes(self.number)
    }

    /// Borrows the request, or returns `None` for the null request.
    pub(crate) fn get(&self) -> Option<Request<'_>> {
        (self.number() > 0).then_some(Request {
            client: self.client,
            number: self.number(),
            command: self.command.get(..usize::from(self.len))?,
            signature: self.signature,
        })
    }

    /// Whether `other` is the same request. Like the digest, this ignores the signature.
    pub(crate) fn is_same(&self, other: Option<&Request<'_>>) -> bool {
        other.map_or(self.number() == 0, |other| {
            (self.client, self.number()) == (other.client, other.number)
                && self.command.get(..usize::from(self.len)) == Some(other.command)
        })
    }
}
