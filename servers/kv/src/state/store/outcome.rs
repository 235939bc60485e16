//! The result of applying an operation.
//!
//! `Store::apply` returns an [`Outcome`], which is independent of the client's protocol version.
//! `state::answer` encodes it as a RESP2 or RESP3 reply.

use super::Effect;
use super::member::Member;
use crate::state::types::stream::{self, Claimed, Id};
use crate::state::types::zset::{Popped, Score};

/// The result of applying an operation, from which the client's reply is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded, and has no value to return.
    Done,
    /// A condition did not hold, such as that of a `Set`; nothing changed.
    Refused,
    /// An integer reply, such as a count, a length, or the number that a key now holds.
    Integer(i64),
    /// A string reply, such as a key's previous value. `None` is a null reply.
    Value(Option<Box<[u8]>>),
    /// The key's value is not an integer; nothing changed.
    NotAnInteger,
    /// The sum does not fit 64 bits; nothing changed.
    Overflow,
    /// The string would exceed this number of bytes; nothing changed.
    TooLong(usize),
    /// The entry would exceed its [budget](crate::base::budget); nothing changed.
    TooCostly,
    /// The entry cannot be applied here and now, for example because its slot has moved. The text
    /// is the error for the client; nothing changed.
    Diverted(Box<str>),
    /// The key holds another type; nothing changed.
    WrongType,
    /// The change failed, and this is the error for the client; nothing changed.
    Failed(Box<str>),
    /// There was nothing to pop.
    NullArray,
    /// A string reply that shares its memory with a collection, such as a popped item.
    Shared(Member),
    /// Several results in order.
    Array(Vec<Outcome>),
    /// Several results in no order.
    Set(Vec<Outcome>),
    /// The new score of a member.
    Score(Score),
    /// The members that were popped from a sorted set.
    Popped(Box<Popped>),
    /// The id of a new entry of a stream.
    Added(Id),
    /// The result of `XREADGROUP`: the key of each stream, with the entries delivered from it.
    Batches(Vec<(Box<[u8]>, Vec<stream::Item>)>),
    /// The entries that a consumer has claimed from other consumers.
    Claimed(Box<Claimed>),
}

impl Outcome {
    /// The result for `Store::edit` of a change that fails with the error `text`, and leaves its
    /// collection as it was.
    pub(crate) fn failure(text: &str) -> (Self, Effect) {
        (Self::Failed(text.into()), Effect::None)
    }
}
