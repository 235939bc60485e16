//! `Deserialize` for the types that have invariants. Each rejects the values that its constructor
//! or its binary decoder ([`Canonical`]) rejects.

use core::fmt;

use clocks::{Canonical, Duration};
use quorum::systems::ReadWrite;
use quorum::{Member, MemberSet, System};
use serde::de::{Error, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::synod::{Memory, Vote};
use crate::{Ballot, Bytes, Config, Epoch, HeapBytes};

impl<'de> Deserialize<'de> for Epoch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = u32::deserialize(deserializer)?;
        Self::new(number).ok_or_else(|| {
            D::Error::invalid_value(Unexpected::Unsigned(number.into()), &"an epoch below 65536")
        })
    }
}

impl<'de> Deserialize<'de> for Ballot {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bits = u64::deserialize(deserializer)?;
        let mut bytes = [0; Self::LEN_MAX];
        bits.put(&mut bytes).map_err(D::Error::custom)?;
        let ballot = Self::take(&bytes).ok().map(|(ballot, _)| ballot);
        ballot.ok_or_else(|| D::Error::invalid_value(Unexpected::Unsigned(bits), &"a ballot"))
    }
}

/// The fields of a [`Config`] before validation. `rule` is the quorum system, and `patience` the
/// timeout.
#[derive(Deserialize)]
#[serde(rename = "Config")]
#[serde(bound = "ReadWrite<P, A>: Deserialize<'de>")]
struct UncheckedConfig<P, A> {
    me: Member,
    epoch: Epoch,
    rule: ReadWrite<P, A>,
    learners: MemberSet,
    patience: Duration,
}

impl<'de, P: System, A: System> Deserialize<'de> for Config<P, A>
where
    ReadWrite<P, A>: Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let read = UncheckedConfig::deserialize(deserializer)?;
        Self::new(read.me, read.epoch, read.rule, read.learners, read.patience)
            .map_err(D::Error::custom)
    }
}

/// The fields of a [`Memory`], an acceptor's stable storage, before validation.
#[derive(Deserialize)]
#[serde(rename = "Memory")]
struct UncheckedMemory<V> {
    promised: Option<Ballot>,
    vote: Option<Vote<V>>,
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Memory<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let UncheckedMemory { promised, vote } = UncheckedMemory::deserialize(deserializer)?;
        if vote.as_ref().map(|vote| vote.ballot) > promised {
            return Err(D::Error::custom("the vote is above the promised ballot"));
        }
        Ok(Self::new(promised, vote))
    }
}

impl<const L: usize> Serialize for Bytes<L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de, const L: usize> Deserialize<'de> for Bytes<L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(BytesVisitor)
    }
}

impl<H: AsRef<[u8]>, const L: usize> Serialize for HeapBytes<H, L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

/// Unlike [`Canonical::take`], this collects the contents in `L` bytes on the stack.
impl<'de, H: for<'a> From<&'a [u8]>, const L: usize> Deserialize<'de> for HeapBytes<H, L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&Bytes::<L>::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

struct BytesVisitor<const L: usize>;

impl<'de, const L: usize> Visitor<'de> for BytesVisitor<L> {
    type Value = Bytes<L>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at most {L} bytes")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes<L>, E> {
        Bytes::new(bytes).map_err(|_| E::invalid_length(bytes.len(), &self))
    }

    /// Formats such as JSON write bytes as a list of numbers.
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Bytes<L>, A::Error> {
        let mut bytes = Bytes::EMPTY;
        while let Some(byte) = items.next_element()? {
            let extended = bytes.extend(&[byte]);
            extended.map_err(|_| A::Error::invalid_length(L.saturating_add(1), &self))?;
        }
        Ok(bytes)
    }
}
