//! Manual `serde` implementations, for the types on which a derive does not work: [`Group`] must be
//! validated, [`Signature`] is longer than serde's arrays, and [`Quorum`] and the claims of a view
//! change borrow from the input.

use core::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::{SerializeSeq, SerializeTuple};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::proof::RawVote;
use crate::{Group, Quorum, Signature};

/// The serialised form of a group: the arguments of [`Group::new`].
#[derive(Serialize, Deserialize)]
#[serde(rename = "Group")]
struct Arguments {
    id: u64,
    members: u8,
}

impl Serialize for Group {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The identifier is the last eight bytes of the name.
        let [_, _, _, _, _, _, id @ ..] = *self.name();
        let id = u64::from_le_bytes(id);
        let members = self.members();
        Arguments { id, members }.serialize(serializer)
    }
}

/// Validates the group with [`Group::new`]. The size of a quorum is computed, not read.
impl<'de> Deserialize<'de> for Group {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Arguments { id, members } = Arguments::deserialize(deserializer)?;
        Self::new(id, members).map_err(D::Error::custom)
    }
}

/// Writes a tuple of 64 bytes, as serde does for arrays. Its own implementations stop at 32
/// elements.
impl Serialize for Signature {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(self.0.len())?;
        for byte in &self.0 {
            tuple.serialize_element(byte)?;
        }
        tuple.end()
    }
}

impl<'de> Deserialize<'de> for Signature {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(size_of::<Signature>(), SignatureBytes)
    }
}

/// The visitor that reads a [`Signature`].
struct SignatureBytes;

impl<'de> Visitor<'de> for SignatureBytes {
    type Value = Signature;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the 64 bytes of a signature")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut tuple: A) -> Result<Signature, A::Error> {
        let mut signature = Signature([0; 64]);
        for (index, byte) in signature.0.iter_mut().enumerate() {
            let next = tuple.next_element()?;
            *byte = next.ok_or_else(|| A::Error::invalid_length(index, &self))?;
        }
        Ok(signature)
    }
}

/// Writes the bytes of all votes as one list.
impl Serialize for Quorum<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let len = self.votes().count() * size_of::<RawVote>();
        let mut bytes = serializer.serialize_seq(Some(len))?;
        for byte in self.votes().flat_map(|vote| vote.to_bytes()) {
            bytes.serialize_element(&byte)?;
        }
        bytes.end()
    }
}

/// Borrows from the input, as `&[u8]` does. That works in postcard, but not in JSON. As after
/// [`Quorum::new`], the votes prove nothing until [`Quorum::proves`] has checked them.
impl<'de: 'a, 'a> Deserialize<'de> for Quorum<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Quorum::new(rows::deserialize(deserializer)?)
            .ok_or_else(|| D::Error::invalid_length(0, &"at least one vote"))
    }
}

/// Serialises a slice of arrays as one list of bytes, so that it can be borrowed from the input.
pub(crate) mod rows {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer, const N: usize>(
        rows: &[[u8; N]],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        rows.as_flattened().serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, const N: usize>(
        deserializer: D,
    ) -> Result<&'de [[u8; N]], D::Error> {
        let bytes = <&[u8]>::deserialize(deserializer)?;
        match bytes.as_chunks() {
            (rows, []) => Ok(rows),
            _ => Err(D::Error::invalid_length(
                bytes.len(),
                &"whole votes or claims",
            )),
        }
    }
}
