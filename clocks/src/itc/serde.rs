//! `serde` support for interval tree clocks. A tree is a sequence of leaves, each a pair
//! `(opens, value)`. `opens` is the number of inner nodes whose leftmost leaf it is, which
//! determines the tree's shape.
//!
//! For example, `((a, b), c)` is `[(2, a), (0, b), (0, c)]`. The input is untrusted, so [`Decoder`]
//! checks that the leaves form a complete tree, and that it is in *normal form*: no node has two
//! equal leaves as children.

use core::fmt;
use core::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use super::tree::{Decoder, Tree};
use super::{Events, Stamp};

impl<V, const LEAVES: usize> Serialize for Tree<V, LEAVES>
where
    V: Copy + Default + PartialEq + Serialize,
{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.leaves())
    }
}

impl<'de, V, const LEAVES: usize> Deserialize<'de> for Tree<V, LEAVES>
where
    V: Copy + Default + PartialEq + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(TreeVisitor(PhantomData))
    }
}

struct TreeVisitor<V, const LEAVES: usize>(PhantomData<V>);

impl<'de, V, const LEAVES: usize> Visitor<'de> for TreeVisitor<V, LEAVES>
where
    V: Copy + Default + PartialEq + Deserialize<'de>,
{
    type Value = Tree<V, LEAVES>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at most {LEAVES} leaves of a tree in normal form")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut leaves: A) -> Result<Self::Value, A::Error> {
        let mut tree = Decoder::new();
        while let Some((opens, value)) = leaves.next_element()? {
            tree.push(opens, value).map_err(A::Error::custom)?;
        }
        tree.finish().map_err(A::Error::custom)
    }
}

impl<const LEAVES: usize> Serialize for Events<LEAVES> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, const LEAVES: usize> Deserialize<'de> for Events<LEAVES> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Tree::deserialize(deserializer).map(Self)
    }
}

/// Serialises as a pair of the id tree and the event tree.
impl<const LEAVES: usize> Serialize for Stamp<LEAVES> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.id, &self.events).serialize(serializer)
    }
}

impl<'de, const LEAVES: usize> Deserialize<'de> for Stamp<LEAVES> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (id, events) = Deserialize::deserialize(deserializer)?;
        Self::from_parts(id, events)
            .ok_or_else(|| D::Error::custom("a stamp's id must not be empty"))
    }
}
