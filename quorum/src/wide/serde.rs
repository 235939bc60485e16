//! `serde` for [`WideSet`], as a tuple of its words. `serde` cannot derive arrays of generic
//! length.

use core::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::WideSet;

impl<const WORDS: usize> Serialize for WideSet<WORDS> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut words = serializer.serialize_tuple(WORDS)?;
        self.0
            .iter()
            .try_for_each(|word| words.serialize_element(word))?;
        words.end()
    }
}

impl<'de, const WORDS: usize> Deserialize<'de> for WideSet<WORDS> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(WORDS, WordsVisitor)
    }
}

struct WordsVisitor<const WORDS: usize>;

impl<'de, const WORDS: usize> Visitor<'de> for WordsVisitor<WORDS> {
    type Value = WideSet<WORDS>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{WORDS} words of members")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut words: A) -> Result<Self::Value, A::Error> {
        let mut set = WideSet::EMPTY;
        for (index, word) in set.0.iter_mut().enumerate() {
            *word = words
                .next_element()?
                .ok_or_else(|| A::Error::invalid_length(index, &self))?;
        }
        Ok(set)
    }
}
