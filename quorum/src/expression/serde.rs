//! `serde` for [`Expression`], as the list of its instructions (*steps*).
//!
//! Deserialization passes each step through a [`Builder`], so it accepts only valid expressions.

use core::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Builder, Expression, Step};

impl<const STEPS: usize, const WORDS: usize> Serialize for Expression<STEPS, WORDS> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // `Step::End` only pads the array, so leaving it out makes the list independent of `STEPS`.
        let used = || self.steps.iter().take_while(|step| **step != Step::End);
        let mut list = serializer.serialize_seq(Some(used().count()))?;
        used().try_for_each(|step| list.serialize_element(step))?;
        list.end()
    }
}

impl<'de, const STEPS: usize, const WORDS: usize> Deserialize<'de> for Expression<STEPS, WORDS> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(StepsVisitor)
    }
}

struct StepsVisitor<const STEPS: usize, const WORDS: usize>;

impl<'de, const STEPS: usize, const WORDS: usize> Visitor<'de> for StepsVisitor<STEPS, WORDS> {
    type Value = Expression<STEPS, WORDS>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an expression of at most {STEPS} steps")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut builder = Builder::wide();
        for _ in 0..STEPS {
            match list.next_element()? {
                Some(step) => builder = builder.step(step),
                None => return builder.build().map_err(A::Error::custom),
            }
        }

        // The expression is full, so the list must end here.
        match list.next_element::<Step>()? {
            Some(_) => Err(A::Error::invalid_length(STEPS.saturating_add(1), &self)),
            None => builder.build().map_err(A::Error::custom),
        }
    }
}
