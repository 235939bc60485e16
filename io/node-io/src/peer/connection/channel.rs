//! The byte buffers of a `Connection`, with TLS between them and the socket if it is configured.
//!
//! The connection reads and writes only plaintext here, and the transport only the bytes on the
//! wire. Without the feature `tls`, stubs replace the methods for TLS.

use quorum::NodeId;

use crate::peer::{Peers, Refusal};
#[cfg(feature = "tls")]
use crate::{peer::Security, tls::Session};

/// An emptied buffer keeps at most this much memory, unless it has needed more lately.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// Bytes that are added at the end and taken from the front.
#[derive(Debug, Default)]
pub(super) struct Queue {
    bytes: Vec<u8>,
    /// The number of bytes at the start of `bytes` that were taken, but are not removed yet.
    taken: usize,
    /// The greatest recent length of `bytes`, which halves with each tick. The memory for it is
    /// kept, because a buffer that shrinks and grows with each long frame causes page faults.
    peak: usize,
}

impl Queue {
    /// All bytes that were not taken yet.
    pub(super) fn front(&self) -> &[u8] {
        &self.bytes[self.taken..]
    }

    /// Removes up to `len` bytes from the front, and returns them.
    pub(super) fn take(&mut self, len: usize) -> &[u8] {
        let start = self.taken;
        self.taken = start.saturating_add(len).min(self.bytes.len());
        &self.bytes[start..self.taken]
    }

    /// Moves the contents of `bytes` to the end. An empty queue swaps buffers, to avoid a copy.
    pub(super) fn append(&mut self, bytes: &mut Vec<u8>) {
        match self.back() {
            back if back.is_empty() => std::mem::swap(back, bytes),
            back => back.append(bytes),
        }
    }

    /// The buffer, for appending to it.
    pub(super) fn back(&mut self) -> &mut Vec<u8> {
        // Compact only when half was taken, so that each byte is moved at most once on average.
        if self.taken > 0 && self.taken >= self.bytes.len() / 2 {
            self.peak = self.peak.max(self.bytes.len());
            self.bytes.drain(..std::mem::take(&mut self.taken));
            self.shrink();
        }
        &mut self.bytes
    }

    /// Passes all bytes to `take`, which may keep their buffer and leave another in its place.
    #[cfg(all(feature = "tcp", not(target_family = "wasm")))]
    pub(super) fn take_buffer(&mut self, take: impl FnOnce(&mut Vec<u8>)) {
        self.peak = self.peak.max(self.bytes.len());
        self.bytes.drain(..std::mem::take(&mut self.taken));
        take(&mut self.bytes);
        self.bytes.clear();
    }

    /// Gives back the memory that was not needed lately. Call it with each tick.
    pub(super) fn trim(&mut self) {
        self.back();
        self.peak /= 2;
        self.shrink();
    }

    fn shrink(&mut self) {
        let needed = self.peak.max(self.bytes.len());
        self.bytes.shrink_to(KEPT_BYTES_MAX.max(2 * needed));
    }
}

/// The input and output buffers of a connection, and its TLS session if it has one.
#[derive(Debug, Default)]
pub(super) struct Channel {
    /// The received bytes, after decryption.
    pub(super) input: Queue,
    /// The bytes to send, after encryption.
    pub(super) output: Queue,
    #[cfg(feature = "tls")]
    session: Option<Box<Session>>,
}

impl Channel {
    /// Adds bytes from the socket to `input`. With TLS they are decrypted, and may also cause
    /// output.
    pub(super) fn receive(&mut self, bytes: &[u8]) -> Result<(), Refusal> {
        #[cfg(feature = "tls")]
        if let Some(session) = &mut self.session {
            let received = session.receive(bytes, self.input.back(), self.output.back());
            return received.map_err(Refusal::Tls);
        }
        self.input.back().extend_from_slice(bytes);
        Ok(())
    }

    /// Adds plaintext to `output`. With TLS it is encrypted.
    pub(super) fn send(&mut self, bytes: &[u8]) {
        #[cfg(feature = "tls")]
        if let Some(session) = &mut self.session {
            return session.send(bytes, self.output.back());
        }
        self.output.back().extend_from_slice(bytes);
    }

    /// Sends and empties a buffer, without a copy where that is possible.
    pub(super) fn send_all(&mut self, bytes: &mut Vec<u8>) {
        if self.is_encrypted() {
            self.send(bytes);
        } else {
            self.output.append(bytes);
        }
        bytes.clear();
    }
}

#[cfg(feature = "tls")]
impl Channel {
    /// Turns TLS on if the settings ask for it. `to` is `None` for an acceptor, and `Some(None)`
    /// for a dialer that does not know which node it will reach.
    pub(super) fn secure(
        &mut self,
        peers: &Peers,
        to: Option<Option<NodeId>>,
    ) -> Result<(), Refusal> {
        if let Security::Tls(tls) = &peers.settings().security {
            let session = to.map_or_else(|| tls.accept(), |to| tls.dial(to));
            self.session = Some(Box::new(session.map_err(Refusal::Tls)?));
        }
        Ok(())
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.session.is_some()
    }

    /// Whether the TLS handshake is still in progress.
    pub(super) fn is_securing(&self) -> bool {
        self.session
            .as_ref()
            .is_some_and(|session| session.is_handshaking())
    }

    /// Checks that the other end's certificate, if TLS is on, belongs to `node`.
    pub(super) fn verify_node(&self, node: NodeId) -> Result<(), Refusal> {
        let verdict = self
            .session
            .as_ref()
            .map(|session| session.verify_node(node));
        verdict.unwrap_or(Ok(())).map_err(Refusal::Tls)
    }
}

#[cfg(not(feature = "tls"))]
impl Channel {
    pub(super) fn secure(&mut self, _: &Peers, _: Option<Option<NodeId>>) -> Result<(), Refusal> {
        Ok(())
    }

    pub(super) fn is_encrypted(&self) -> bool {
        false
    }

    pub(super) fn is_securing(&self) -> bool {
        false
    }

    pub(super) fn verify_node(&self, _: NodeId) -> Result<(), Refusal> {
        Ok(())
    }
}
