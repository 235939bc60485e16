//! A `serde(with)` adapter for the arrays in which a CRDT keeps one *slot* of state per replica.
//!
//! An array is written as a list without its trailing unused slots. The encoding therefore does not
//! depend on the capacity `N`, and a type with a larger `N` reads what a smaller one wrote.

use core::fmt;
use core::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

pub(super) fn serialize<T, S, const N: usize>(slots: &[T; N], to: S) -> Result<S::Ok, S::Error>
where
    T: Serialize + Slot,
    S: Serializer,
{
    let mut used = slots.as_slice();
    while let [rest @ .., last] = used
        && last.is_unused()
    {
        used = rest;
    }
    used.serialize(to)
}

pub(super) fn deserialize<'de, T, D, const N: usize>(from: D) -> Result<[T; N], D::Error>
where
    T: Deserialize<'de> + Slot,
    D: Deserializer<'de>,
{
    from.deserialize_seq(Slots(PhantomData))
}

/// The part of a CRDT's state that belongs to one replica.
pub(super) trait Slot {
    /// The value that fills the slots that the list leaves out.
    const UNUSED: Self;

    fn is_unused(&self) -> bool;
}

impl Slot for u64 {
    const UNUSED: Self = 0;

    fn is_unused(&self) -> bool {
        *self == 0
    }
}

/// Reads a list of at most `N` slots, and fills the rest of the array with unused ones.
struct Slots<T, const N: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de> + Slot, const N: usize> Visitor<'de> for Slots<T, N> {
    type Value = [T; N];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the slots of at most {N} replicas")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<[T; N], A::Error> {
        let mut slots = [T::UNUSED; N];
        let mut len = 0;
        while let Some(next) = list.next_element()? {
            let too_many = || A::Error::invalid_length(len + 1, &self);
            *slots.get_mut(len).ok_or_else(too_many)? = next;
            len += 1;
        }
        Ok(slots)
    }
}
