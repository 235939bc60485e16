//! The result of applying an operation.

use super::Effect;
use super::member::Member;
use crate::state::types::stream::{self, Claimed, Id};
use crate::state::types::zset::{Popped, Score};

/// What applying an operation came to; it says what the client is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is done.
    Done,
    /// The condition of a `Set` did not hold; nothing changed.
    Refused,
    /// How many keys changed, or the number a key now holds.
    Integer(i64),
    /// The value a key held before.
    Value(Option<Box<[u8]>>),
    /// The key holds no whole number; nothing changed.
    NotAnInteger,
    /// The sum does not fit 64 bits; nothing changed.
    Overflow,
    /// The string would exceed this number of bytes; nothing changed.
    TooLong(usize),
    /// The entry would exceed its [budget](crate::base::budget); nothing changed.
    TooCostly,
    /// The entry cannot take place here and now, as this error says; nothing changed.
    Diverted(Box<str>),
    /// The key holds another type; nothing changed.
    WrongType,
    /// The value does not allow the change, for this reason; nothing changed.
    Failed(Box<str>),
    /// There was nothing to pop.
    NullArray,
    /// An item of a collection.
    Shared(Member),
    /// Several results in order.
    Array(Vec<Outcome>),
    /// Several results in no order.
    Set(Vec<Outcome>),
    /// The new score of a member.
    Score(Score),
    /// What was taken from a sorted set.
    Popped(Box<Popped>),
    /// The id of a new entry of a stream.
    Added(Id),
    /// What a consumer was handed, from each stream that had something for it.
    Batches(Vec<(Box<[u8]>, Vec<stream::Item>)>),
    /// What a consumer has taken over from others.
    Claimed(Box<Claimed>),
}

impl Outcome {
    pub(crate) fn failure(text: &str) -> (Self, Effect) {
        (Self::Failed(text.into()), Effect::None)
    }
}
