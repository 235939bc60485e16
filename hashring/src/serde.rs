//! `serde` for placements that are a list of nodes. Each has the form of its memory `M`, and is
//! read through a constructor.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::plan::Holders;
use crate::{Identifier, Maglev, Partitions, Rendezvous, Weighted, WeightedRendezvous};

impl<I, M: Serialize> Serialize for Rendezvous<I, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.nodes.serialize(serializer)
    }
}

impl<'de, I, M> Deserialize<'de> for Rendezvous<I, M>
where
    I: Identifier,
    M: AsRef<[I]> + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(M::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl<I, M: Serialize> Serialize for WeightedRendezvous<I, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.nodes.serialize(serializer)
    }
}

impl<'de, I, M> Deserialize<'de> for WeightedRendezvous<I, M>
where
    I: Identifier,
    M: AsRef<[Weighted<I>]> + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(M::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl<I, M: Serialize> Serialize for Maglev<I, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.table.serialize(serializer)
    }
}

impl<'de, I, M> Deserialize<'de> for Maglev<I, M>
where
    I: Identifier,
    M: AsRef<[I]> + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::stored(M::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl<I, M: Serialize, B> Serialize for Partitions<I, M, B> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.owners.serialize(serializer)
    }
}

/// As [`Partitions::stored`]. The basis is `History`, because a deserialized table need not follow
/// from its members.
impl<'de, I, M> Deserialize<'de> for Partitions<I, M, crate::basis::History>
where
    I: Identifier,
    M: AsRef<[I]> + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::stored(M::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl<I: Copy + PartialEq + Serialize, const K: usize> Serialize for Holders<I, K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.nodes().serialize(serializer)
    }
}
