//! The format of a sealed frame, and its encryption.
//!
//! A frame is the encrypted message, a trailer in plain text, and the tag. Every field of the
//! trailer is part of the nonce, which also authenticates it. A handshake frame has no message, so
//! two of them with the same nonce are the same frame, and they need no counter of their own.
//!
//! A *start number* counts the restarts of a node. The module `sessions` decides what goes into a
//! trailer, and explains challenges and incarnations.

use chacha20::XChaCha20;
use chacha20::cipher::consts::{U24, U32};
use chacha20::cipher::{
    InOutBuf, IvSizeUser, KeyIvInit, KeySizeUser, OverflowError, SeekNum, StreamCipher,
    StreamCipherError, StreamCipherSeek,
};
use chacha20poly1305::{AeadInOut, ChaChaPoly1305, Key, KeyInit, XNonce};

use crate::link::copy;

/// Two start numbers of four bytes each, a number of five bytes, and the kind.
const TRAILER_BYTES: usize = 14;
/// The length of the Poly1305 authentication tag.
const TAG_BYTES: usize = 16;
/// The bytes that sealing adds to a message. A handshake frame has this length.
pub const OVERHEAD_BYTES: usize = TRAILER_BYTES + TAG_BYTES;
/// The largest number that a trailer can hold.
pub(super) const NUMBER_MAX: u64 = (1 << 40) - 1;

/// The kind of a frame. The upper four bits of each value are the version of the format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A frame with a message.
    Data = 0x10,
    /// A handshake frame that asks for an answer.
    Hello = 0x11,
    /// A handshake frame that is never answered.
    Welcome = 0x12,
    /// Answers a challenge, and gives the fields other meanings: `from_start` is an incarnation of
    /// the receiver, `to_start` is the latest start number of that incarnation, and `number`
    /// repeats the challenge.
    Objection = 0x13,
}

/// The ids of the sender and the receiver.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub(super) from: u32,
    pub(super) to: u32,
}

/// The unencrypted fields between a frame's message and its tag.
#[derive(Clone, Copy)]
pub(super) struct Trailer {
    /// The sender's start number.
    pub(super) from_start: u32,
    /// The receiver's start number, or zero while the sender has not heard from the receiver.
    pub(super) to_start: u32,
    /// In a data frame, the message number. In a handshake frame, one more than the highest number
    /// that the sender has accepted, or, if `to_start` is zero, a challenge or an incarnation.
    pub(super) number: u64,
    pub(super) kind: Kind,
}

impl Trailer {
    fn encode(&self) -> [u8; TRAILER_BYTES] {
        let [a, b, c, d] = self.from_start.to_le_bytes();
        let [e, f, g, h] = self.to_start.to_le_bytes();
        let [i, j, k, l, m, ..] = self.number.to_le_bytes();
        [a, b, c, d, e, f, g, h, i, j, k, l, m, self.kind as u8]
    }

    fn decode(bytes: &[u8; TRAILER_BYTES]) -> Option<Self> {
        let [a, b, c, d, e, f, g, h, i, j, k, l, m, kind] = *bytes;
        let mut kinds = [Kind::Data, Kind::Hello, Kind::Welcome, Kind::Objection].into_iter();
        Some(Self {
            from_start: u32::from_le_bytes([a, b, c, d]),
            to_start: u32::from_le_bytes([e, f, g, h]),
            number: u64::from_le_bytes([i, j, k, l, m, 0, 0, 0]),
            kind: kinds.find(|known| *known as u8 == kind)?,
        })
    }
}

/// XChaCha20-Poly1305 with the group's key.
pub(super) struct Cipher(ChaChaPoly1305<Keystream, U24>);

impl Cipher {
    pub(super) fn new(key: &[u8; 32]) -> Self {
        Self(ChaChaPoly1305::new(key.into()))
    }

    /// Encrypts the message at the front of `frame` in place, and writes the trailer and the tag
    /// into its last [`OVERHEAD_BYTES`]. Returns `None` if the frame is shorter than that.
    pub(super) fn seal(&self, route: Route, trailer: &Trailer, frame: &mut [u8]) -> Option<()> {
        let (rest, tag) = frame.split_last_chunk_mut::<TAG_BYTES>()?;
        let (message, encoded) = rest.split_last_chunk_mut()?;
        *encoded = trailer.encode();
        let nonce = nonce(route, encoded);
        let sealed = self.0.encrypt_inout_detached(&nonce, &[], message.into());
        *tag = sealed.ok()?.into();
        Some(())
    }

    /// Decrypts a frame in place. Returns its trailer and message, or `None` if it is not
    /// authentic.
    pub(super) fn open<'f>(
        &self,
        route: Route,
        frame: &'f mut [u8],
    ) -> Option<(Trailer, &'f [u8])> {
        let (rest, tag) = frame.split_last_chunk_mut::<TAG_BYTES>()?;
        let (message, encoded) = rest.split_last_chunk_mut()?;
        let trailer = Trailer::decode(encoded)?;
        let nonce = nonce(route, encoded);
        let tag = (*tag).into();
        let opened = self
            .0
            .decrypt_inout_detached(&nonce, &[], message.into(), &tag);
        opened.ok().map(|()| (trailer, &*message))
    }
}

/// Builds a frame's nonce from the two ids, the trailer and two zero bytes. The ids are not in the
/// frame, so a frame that is delivered with another sender or receiver fails authentication.
fn nonce(route: Route, trailer: &[u8; TRAILER_BYTES]) -> XNonce {
    let mut nonce = [0; 24];
    let (ids, rest) = nonce.split_at_mut(8);
    let both = u64::from(route.from) | u64::from(route.to) << 32;
    copy(&both.to_le_bytes(), ids);
    copy(trailer, rest);
    nonce.into()
}

/// XChaCha20 without the check for the end of its keystream, which would link a panic.
///
/// The check cannot fail: `ChaChaPoly1305` begins a new keystream for each message, and refuses one
/// that is longer than the keystream's 256 GiB.
struct Keystream(XChaCha20);

impl KeySizeUser for Keystream {
    type KeySize = U32;
}

impl IvSizeUser for Keystream {
    type IvSize = U24;
}

impl KeyIvInit for Keystream {
    fn new(key: &Key, nonce: &XNonce) -> Self {
        Self(XChaCha20::new(key, nonce))
    }
}

impl StreamCipher for Keystream {
    fn check_remaining(&self, _: usize) -> Result<(), StreamCipherError> {
        Ok(())
    }

    fn unchecked_apply_keystream_inout(&mut self, buffer: InOutBuf<'_, '_, u8>) {
        self.0.unchecked_apply_keystream_inout(buffer);
    }

    fn unchecked_write_keystream(&mut self, buffer: &mut [u8]) {
        self.0.unchecked_write_keystream(buffer);
    }
}

impl StreamCipherSeek for Keystream {
    fn try_current_pos<T: SeekNum>(&self) -> Result<T, OverflowError> {
        self.0.try_current_pos()
    }

    fn try_seek<T: SeekNum>(&mut self, position: T) -> Result<(), StreamCipherError> {
        self.0.try_seek(position)
    }
}
