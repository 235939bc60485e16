//! A `serde(with)` adapter that serializes values of `paxos-core` as their canonical bytes.

use clocks::Canonical;
use heapless::Vec;
use paxos_core::synod::Message;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::commit::Decision;

/// A `Memory` encodes to no more bytes than a `Message`.
const LEN_MAX: usize = Message::<Decision>::LEN_MAX;

pub(super) fn serialize<S: Serializer>(value: &impl Canonical, to: S) -> Result<S::Ok, S::Error> {
    let mut buffer = [0; LEN_MAX];
    let bytes = value.to_bytes(&mut buffer).map_err(ser::Error::custom)?;
    bytes.serialize(to)
}

pub(super) fn deserialize<'de, T: Canonical, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    let bytes = Vec::<u8, LEN_MAX>::deserialize(from)?;
    T::from_bytes(&bytes).map_err(de::Error::custom)
}
