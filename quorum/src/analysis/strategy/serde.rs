//! `serde` for [`Distribution`], as a list of pairs of a quorum and its weight.
//!
//! The weights that are written are the probabilities in parts per billion. Deserialization accepts
//! any weights, and normalises them with [`Distribution::new`].

use core::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Distribution;

impl Serialize for Distribution {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.len() as usize))?;
        for (quorum, ppb) in self.iter() {
            list.serialize_element(&(quorum, u64::from(ppb)))?;
        }
        list.end()
    }
}

impl<'de> Deserialize<'de> for Distribution {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(WeightsVisitor)
    }
}

/// Deserialises the list of quorums and weights.
struct WeightsVisitor;

impl<'de> Visitor<'de> for WeightsVisitor {
    type Value = Distribution;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of quorums, each with a weight")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Distribution, A::Error> {
        // `Distribution::new` takes an iterator that cannot fail. So an error ends the iteration,
        // and is kept in `failure`.
        let mut failure = None;
        let distribution = Distribution::new(core::iter::from_fn(|| {
            list.next_element().unwrap_or_else(|error| {
                failure = Some(error);
                None
            })
        }));
        match failure {
            Some(error) => Err(error),
            None => distribution.map_err(A::Error::custom),
        }
    }
}
