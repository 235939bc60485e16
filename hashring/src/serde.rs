//! `serde` support for placements that consist of a list of nodes. Each is serialised as that list.
//! Deserialisation goes through a constructor, which validates the list.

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

/// As [`Partitions::stored`]. The basis is `History`, because a deserialised table may have been
/// edited, so the set of nodes does not determine it.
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
