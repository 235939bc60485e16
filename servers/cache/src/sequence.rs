//! Sequences: several operations on one key that take effect together.
//!
//! The key's owner calls [`apply`], and writes one record for the whole sequence. So no other
//! client's command comes between the operations, and no node sees a value from between them.
//!
//! The reply is an array with an outcome for each operation. A sequence may read a large value many
//! times, so an empty array stands for the value that was read last.

use core::iter;

use crate::operation::{Change, Held, Operation, Outcome};
use crate::record::Millis;

/// Applies the operations in order to a key's current value and expiry, `held`. Returns the reply,
/// and the last change. As in Redis, an operation that fails does not stop the others.
pub fn apply(
    operations: &[Operation<'_>],
    held: Held<'_>,
    now: Millis,
) -> (Outcome, Option<Change>) {
    let mut change = None;
    let mut last_read = None;
    let mut outcomes = Vec::with_capacity(operations.len());
    for operation in operations {
        let held = match &change {
            None => held,
            Some(Change::Value(value, expires_at)) => Some((value, *expires_at)),
            Some(Change::Deleted) => None,
        };
        let (outcome, next) = operation.apply(held, now);
        change = next.or(change);
        outcomes.push(match outcome {
            Outcome::Value(value) if last_read.as_ref() == Some(&value) => {
                Outcome::Array(Vec::new())
            }
            Outcome::Value(value) => Outcome::Value(last_read.insert(value).clone()),
            other => other,
        });
    }
    (Outcome::Array(outcomes), change)
}

/// The outcome of each of `len` operations, from the reply to their sequence. If the sequence has
/// failed as a whole, each gets that error.
pub fn outcomes(reply: Outcome, len: usize) -> impl Iterator<Item = Outcome> {
    let items = match reply {
        Outcome::Array(items) => items,
        failure => iter::repeat_n(failure, len).collect(),
    };
    let mut last_read = Outcome::Null;
    items.into_iter().map(move |item| match item {
        Outcome::Array(_) => last_read.clone(),
        Outcome::Value(_) => {
            last_read = item.clone();
            item
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Bytes;

    #[test]
    fn a_sequence_makes_one_change_and_sends_a_value_that_it_reads_twice_once() {
        use Operation::{Add, Delete, Get};
        let value = |text: &str| Outcome::Value(text.as_bytes().into());
        let held = Bytes::from(b"7".as_slice());
        let operations = [Get, Get, Delete, Get, Add(2), Get];
        let (reply, change) = apply(&operations, Some((&held, Some(9))), 0);
        assert_eq!(change, Some(Change::Value(b"2".as_slice().into(), None)));
        assert_eq!(reply.items()[..2], [value("7"), Outcome::Array(Vec::new())]);

        let (one, two) = (Outcome::Integer(1), Outcome::Integer(2));
        let expected = [value("7"), value("7"), one, Outcome::Null, two, value("2")];
        assert_eq!(Vec::from_iter(outcomes(reply, 6)), expected);
    }
}
