//! An immutable byte string that needs no allocation while it is short.

use std::ops::Deref;
use std::sync::Arc;

/// This many bytes fit into the room that a shared string takes anyway.
const INLINE_BYTES_MAX: usize = 22;

/// A clone copies a short string, and shares a long one.
#[derive(Clone)]
pub(super) enum Bytes {
    Inline {
        len: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    Shared(Arc<[u8]>),
}

impl Bytes {
    #[inline]
    pub(super) fn new(source: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES_MAX];
        match (u8::try_from(source.len()), bytes.get_mut(..source.len())) {
            (Ok(len), Some(used)) => {
                used.copy_from_slice(source);
                Bytes::Inline { len, bytes }
            }
            _ => Bytes::Shared(Arc::from(source)),
        }
    }
}

impl Default for Bytes {
    fn default() -> Self {
        Bytes::new(&[])
    }
}

impl Deref for Bytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Bytes::Inline { len, bytes } => bytes.get(..usize::from(*len)).unwrap_or_default(),
            Bytes::Shared(bytes) => bytes,
        }
    }
}
