//! `serde` support for values of `paxos-core`, as the bytes of their own encoding.

use clocks::Canonical;
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The longest value here.
const BYTES_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Hash, Debug, Default)]
pub(super) struct Plain<T>(pub(super) T);

impl<T: Canonical> Serialize for Plain<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        const { assert!(T::LEN_MAX <= BYTES_MAX) };
        let mut buffer = [0; BYTES_MAX];
        let bytes = self.0.to_bytes(&mut buffer).map_err(S::Error::custom)?;
        to.serialize_bytes(bytes)
    }
}

impl<'de, T: Canonical> Deserialize<'de> for Plain<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let value = T::from_bytes(<&[u8]>::deserialize(from)?);
        value.map(Plain).map_err(D::Error::custom)
    }
}
