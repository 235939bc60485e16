//! The replicated state: the user's service and the client sessions.
//!
//! A *session* holds the number and the result of a client's latest request, so that no request is
//! executed twice. The sessions are part of every snapshot and of its digest. Otherwise a member
//! that has fetched a snapshot would execute an old request again, and a Byzantine member could
//! serve forged sessions with a correct state.

use crate::bytes::copy;
use crate::keys::domain;
use crate::{Checkpoint, Digest, Request, Sequence, Verifier};

/// The block size of the snapshot's hash chain, which lets chunks be hashed without keeping earlier
/// ones in memory.
pub(crate) const BLOCK_BYTES: usize = 128;

/// The replicated state machine. A result must follow from the state and the command alone: no
/// clock, no randomness, no iteration order of a `HashMap`.
#[doc(alias = "StateMachine")]
pub trait Service: Default {
    /// Executes a command, writes its result to the front of `result`, and returns its length.
    /// Clients may be Byzantine, so the command can be any bytes.
    fn execute(&mut self, client: u16, command: &[u8], result: &mut [u8]) -> usize;

    /// Writes the whole state to `out`, in chunks of any length. Equal states must produce equal
    /// bytes.
    fn save(&self, out: &mut impl FnMut(&[u8]));

    /// Reads the state that [`save`](Service::save) wrote. `read` fills a buffer with the next
    /// bytes, or gives `None` at the end.
    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self>;
}

/// A service with a session for each of `C` clients. A session has the latest number and its result
/// of at most `B` bytes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Replicated<S, const C: usize, const B: usize> {
    sessions: [Session<B>; C],
    service: S,
}

/// A client's latest executed request and its result, kept to answer retransmissions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Session<const B: usize> {
    /// The request's number, or 0 before the client's first request.
    number: u64,
    /// The number of bytes of `result` that are in use.
    len: u16,
    result: [u8; B],
}

impl<const B: usize> Session<B> {
    const NEW: Self = Session {
        number: 0,
        len: 0,
        result: [0; B],
    };

    fn result(&self) -> &[u8] {
        self.result.get(..usize::from(self.len)).unwrap_or_default()
    }
}

impl<S: Default, const C: usize, const B: usize> Default for Replicated<S, C, B> {
    fn default() -> Self {
        Replicated {
            sessions: [Session::NEW; C],
            service: S::default(),
        }
    }
}

impl<S: Service, const C: usize, const B: usize> Replicated<S, C, B> {
    /// Executes a committed request, unless its client's session already has this number or a later
    /// one. Returns whether it did.
    pub fn execute(&mut self, request: &Request<'_>) -> bool {
        let Request {
            client,
            number,
            command,
            ..
        } = *request;
        let session = self.sessions.get_mut(usize::from(client));
        let Some(session) = session.filter(|session| session.number < number) else {
            return false;
        };

        let mut result = [0; B];
        let len = self.service.execute(client, command, &mut result).min(B);

        // Copy only the reported length into a cleared session, so that the unused bytes are zero,
        // as they are in a session that was loaded from a snapshot.
        *session = Session::NEW;
        session.number = number;
        session.len = u16::try_from(len).unwrap_or(0);
        copy(&mut session.result, result.get(..len).unwrap_or_default());
        true
    }

    /// The application's state machine, without the sessions.
    pub const fn service(&self) -> &S {
        &self.service
    }

    /// Returns the number and the result of a client's latest executed request, or `None` if there
    /// is none.
    pub fn latest(&self, client: u16) -> Option<(u64, &[u8])> {
        let session = self.sessions.get(usize::from(client))?;
        (session.number > 0).then(|| (session.number, session.result()))
    }

    /// Writes the snapshot to `out`: the sessions, then the service.
    pub fn save(&self, out: &mut impl FnMut(&[u8])) {
        for session in &self.sessions {
            out(&session.number.to_le_bytes());
            out(&session.len.to_le_bytes());
            out(session.result());
        }
        self.service.save(out);
    }

    /// Reads a snapshot, as [`Service::load`] does.
    pub fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut sessions = [Session::NEW; C];
        for session in &mut sessions {
            let mut number = [0; 8];
            let mut len = [0; 2];
            read(&mut number).and(read(&mut len))?;
            session.number = u64::from_le_bytes(number);
            session.len = u16::from_le_bytes(len);
            read(session.result.get_mut(..usize::from(session.len))?)?;
        }

        let service = S::load(read)?;
        Some(Replicated { sessions, service })
    }

    /// Computes the checkpoint of this state, given that `sequence` is the last executed slot. This
    /// hashes the whole snapshot.
    pub fn checkpoint(&self, sequence: Sequence, verifier: &impl Verifier) -> Checkpoint {
        let mut block = [0; BLOCK_BYTES];
        let mut filled = 0;
        let mut digest = Digest::NULL;
        let mut size = 0u64;

        // The service writes chunks of any length. Regroup them into blocks, so that the digest
        // depends only on the bytes.
        self.save(&mut |mut bytes: &[u8]| {
            size = size.saturating_add(bytes.len() as u64);
            while !bytes.is_empty() {
                let room = block.get_mut(filled..).unwrap_or_default();
                let len = room.len().min(bytes.len());
                copy(room, bytes);
                filled += len;
                bytes = bytes.get(len..).unwrap_or_default();
                if filled == BLOCK_BYTES {
                    digest = chain(digest, &block, verifier);
                    filled = 0;
                }
            }
        });

        // Hash the last, partial block, if there is one.
        let digest = chain(digest, block.get(..filled).unwrap_or_default(), verifier);
        Checkpoint {
            sequence,
            size,
            digest,
        }
    }
}

/// Extends a snapshot's hash chain by `bytes`. All earlier input must have been whole blocks.
pub(crate) fn chain(before: Digest, bytes: &[u8], verifier: &impl Verifier) -> Digest {
    let link = |digest: Digest, block| verifier.digest(&[domain::STATE, &digest.0, block]);
    bytes.chunks(BLOCK_BYTES).fold(before, link)
}
