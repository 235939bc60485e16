//! The operations on a key, which holds a string with siblings, a counter or a set. Each of these
//! is a CRDT of `replication-core`.
//!
//! A key has one record for each kind that it has ever had. The two sides of a partition can give
//! it different kinds; it then has both until a `SET` or `DEL`, and nothing is lost. States are
//! stored encoded. While a state is being changed, it borrows its strings from the encoded record.
//!
//! The node builds a [`KeyContext`] from its stored records of the key, and [`KeyContext::perform`]
//! returns the [`Answer`] and writes the new records into a [`Change`]. Nothing here touches the
//! store or the disk. The [crate documentation](crate#terms) defines record, sibling, floor and
//! residue.

use replication_core::Member;
use replication_core::crdt::{ChangeError, Crdt};
use serde::{Deserialize, Serialize};

use crate::frame::{Bytes, Kind, Record, SetDelta};
use crate::slots::Floor;
use crate::state::{QUOTA, Set, SmallText, State, Tally, Text};

/// A client's operation on one key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation<'a> {
    /// Reads the first of the siblings.
    Get,
    /// Reads all siblings.
    Siblings,
    /// Writes a string, which replaces all values that this node has seen.
    Set(#[serde(borrow)] Bytes<'a>),
    /// Adds to a counter.
    Add(i64),
    /// Removes all values that this node has seen.
    Delete,
    /// Answers 1 if the key holds a value, and otherwise 0.
    Exists,
    /// Reads the name of the key's type.
    Type,
    /// Adds members to a set.
    Insert(Vec<Bytes<'a>>),
    /// Removes members from a set.
    Remove(Vec<Bytes<'a>>),
    /// Reads the members of a set.
    Members,
    /// Counts the members of a set.
    Count,
    /// Answers 1 if the set has this member, and otherwise 0.
    Contains(Bytes<'a>),
}

/// The result of an operation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// `OK`.
    Ok,
    /// A simple string.
    Status(String),
    /// An error: a code in capitals, and a sentence. Nothing changed, unless the code is
    /// `UNCERTAIN`.
    Error(String),
    /// A number.
    Integer(i64),
    /// A string, or none.
    Value(Option<Vec<u8>>),
    /// Strings in order.
    List(Vec<Vec<u8>>),
    /// Strings in no order.
    Set(Vec<Vec<u8>>),
}

impl Answer {
    /// The approximate size of the reply.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Value(Some(value)) => value.len(),
            Self::List(values) | Self::Set(values) => values.iter().map(Vec::len).sum(),
            Self::Ok | Self::Status(_) | Self::Error(_) | Self::Integer(_) | Self::Value(None) => 0,
        }
    }
}

/// The stored records of one key: its string, its counter and its set. The index of a [`Kind`] is
/// `kind as usize - 1`.
pub type Held<'a> = [Option<Record<'a>>; 3];

impl Operation<'_> {
    /// Whether the operation can change the key.
    pub fn is_write(&self) -> bool {
        self.may_grow() || matches!(self, Self::Delete | Self::Remove(_))
    }

    /// Whether the operation can make the stored data larger.
    pub fn may_grow(&self) -> bool {
        matches!(self, Self::Set(_) | Self::Add(_) | Self::Insert(_))
    }
}

/// The new state of a key after an operation or a join.
#[derive(Debug, Default)]
pub struct Change {
    /// The frames of the new records. The record of a set comes last.
    pub records: Vec<u8>,
    /// The frame of a delta that can be sent and journaled instead of the set's record, or empty.
    delta: Vec<u8>,
    /// Where the set's record begins in `records`, if there is a delta.
    set_start: usize,
}

impl Change {
    /// Returns the short form of the change, for the journal and for peers: the frames of the
    /// records that no delta replaces, and the frame of the delta. Either may be empty.
    pub fn compact(&self) -> [&[u8]; 2] {
        if self.delta.is_empty() {
            [&self.records, &[]]
        } else {
            [&self.records[..self.set_start], &self.delta]
        }
    }

    /// Empties the change, and keeps its buffers.
    pub fn clear(&mut self) {
        self.records.clear();
        self.delta.clear();
    }
}

/// The context of an operation: one key on one node. The changed records are appended to `out`.
#[derive(Debug)]
pub struct KeyContext<'a> {
    /// The node that executes the operation.
    pub me: Member,
    /// The lower bound for the sequence numbers of that node's new changes.
    pub floor: Floor,
    /// The key to operate on.
    pub key: &'a [u8],
    /// The stored records of the key.
    pub held: Held<'a>,
    /// Receives the new records.
    pub out: &'a mut Change,
}

impl<'a> KeyContext<'a> {
    /// Executes an operation. After an error, `out` is empty.
    pub fn perform(mut self, operation: &Operation<'a>) -> Answer {
        // Clients see a counter as a string.
        let is_text = self.has(Kind::Text) || self.has(Kind::Counter);
        let exists = is_text || self.has(Kind::Set);
        let answer = match operation {
            Operation::Get | Operation::Siblings if exists && !is_text => Ok(wrong_type()),
            Operation::Get => Ok(Answer::Value(self.siblings().into_iter().next())),
            Operation::Siblings => Ok(Answer::List(self.siblings())),
            Operation::Set(value) => self.replace(Some(*value)).map(|()| Answer::Ok),
            Operation::Delete => self.replace(None).map(|()| Answer::Integer(exists.into())),
            Operation::Exists => Ok(Answer::Integer(exists.into())),
            Operation::Type if is_text => Ok(Answer::Status("string".into())),
            Operation::Type => Ok(Answer::Status(if exists { "set" } else { "none" }.into())),
            Operation::Add(_) if exists && !self.has(Kind::Counter) => Ok(wrong_type()),
            Operation::Add(amount) => self.add(*amount),
            // Only the operations on sets are left.
            _ if exists && !self.has(Kind::Set) => Ok(wrong_type()),
            operation => self.on_set(operation),
        };

        answer.unwrap_or_else(|error| {
            self.out.clear();
            Answer::Error(match error {
                ChangeError::Quota => format!("ERR a node can add at most {QUOTA} members to one set; remove some, or use another key"),
                ChangeError::Overflow | ChangeError::NoPlace => "ERR increment or decrement would overflow".into(),
            })
        })
    }

    /// Whether the key holds a value of this kind.
    fn has(&self, kind: Kind) -> bool {
        self.held[kind as usize - 1].is_some_and(|record| record.is_live())
    }

    /// The values of the string, followed by the value of the counter if there is one.
    fn siblings(&self) -> Vec<Vec<u8>> {
        let text: Text<'_> = State::of(&self.held);
        let count = self
            .has(Kind::Counter)
            .then(|| Tally::of(&self.held).value().to_string());
        let values = text.values().map(|value| value.0.to_vec());
        values.chain(count.map(String::into_bytes)).collect()
    }

    /// Writes the string `value`, or deletes the string for `None`. Deletes any counter and set
    /// too.
    fn replace(&mut self, value: Option<Bytes<'a>>) -> Result<(), ChangeError> {
        // The fast path uses the small form of the CRDT. It fails if this node, or a node that has
        // written the string, has an id above 4.
        if let Some(value) = value
            && let Ok(mut text) = SmallText::read(self.held[Kind::Text as usize - 1])
            && text.raise(self.me, self.floor).is_ok()
            && text.write(self.me, &value).is_ok()
        {
            text.put(self.key, &mut self.out.records);
        } else if value.is_some() || self.has(Kind::Text) {
            let mut text: Text<'_> = State::of(&self.held);
            text.raise(self.me, self.floor)?;
            match value {
                Some(value) => text.write(self.me, &value)?,
                None => _ = text.clear(self.me)?,
            }
            text.put(self.key, &mut self.out.records);
        }

        if self.has(Kind::Counter) {
            let mut tally = Tally::of(&self.held);
            // Marks all changes seen so far as deleted. Concurrent ones will still count.
            tally.deleted.join(&tally.all);
            tally.put(self.key, &mut self.out.records);
        }
        if self.has(Kind::Set) {
            self.on_set(&Operation::Delete)?;
        }
        Ok(())
    }

    /// Adds `amount` to the key's counter, and answers with the new value.
    fn add(&mut self, amount: i64) -> Result<Answer, ChangeError> {
        let mut tally = Tally::of(&self.held);
        tally.raise(self.me, self.floor)?;
        tally.all.add(self.me, amount)?;

        // A counter exists while it has changes that no deletion has seen. So creating one with the
        // value 0 takes two changes that cancel out.
        let creates_zero = amount == 0 && !self.has(Kind::Counter);
        if creates_zero {
            tally.all.add(self.me, 1)?;
            tally.all.add(self.me, -1)?;
        }

        let value = i64::try_from(tally.value()).map_err(|_| ChangeError::Overflow)?;
        if amount != 0 || creates_zero {
            tally.put(self.key, &mut self.out.records);
        }
        Ok(Answer::Integer(value))
    }

    /// Executes an operation on the key's set. It is not inlined, because a decoded set takes much
    /// stack, which operations on strings need not pay for.
    #[inline(never)]
    fn on_set(&mut self, operation: &Operation<'a>) -> Result<Answer, ChangeError> {
        // Only an addition builds on a tombstone or a residue. Other operations see an empty set.
        let before = if self.has(Kind::Set) || operation.may_grow() {
            Set::of(&self.held)
        } else {
            Set::new()
        };
        Ok(match operation {
            Operation::Members => {
                Answer::Set(before.iter().map(|member| member.0.to_vec()).collect())
            }
            Operation::Count => Answer::Integer(before.iter().count() as i64),
            Operation::Contains(member) => Answer::Integer(before.contains(member).into()),
            _ => self.change_set(&before, operation)?,
        })
    }

    /// Adds or removes members, or clears the set. Writes both the new record and the delta.
    /// Answers with the number of members that `Insert` has added or `Remove` has removed.
    #[inline(never)]
    fn change_set(
        &mut self,
        before: &Set<'a>,
        operation: &Operation<'a>,
    ) -> Result<Answer, ChangeError> {
        let mut set = before.clone();
        let mut count = 0;
        set.raise(self.me, self.floor)?;
        match operation {
            Operation::Insert(members) => {
                for member in members {
                    count += i64::from(!set.contains(member));
                    set.insert(self.me, member)?;
                }
            }
            Operation::Remove(members) => {
                for member in members {
                    count += i64::from(set.remove(self.me, member)?);
                }
                if count == 0 {
                    return Ok(Answer::Integer(0));
                }
            }
            // The operation is `Delete`.
            _ => _ = set.clear(self.me)?,
        }

        self.out.set_start = self.out.records.len();
        set.put(self.key, &mut self.out.records);
        SetDelta::write(&mut self.out.delta, self.key, &set.since(before));
        Ok(Answer::Integer(count))
    }
}

fn wrong_type() -> Answer {
    Answer::Error(
        "WRONGTYPE the key holds another kind of value; strings, counters and sets do not mix"
            .into(),
    )
}
