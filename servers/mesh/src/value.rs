//! What a key holds: a string with siblings, a counter or a set, each a CRDT of `replication-core`.
//!
//! A key has one record for each kind that it has ever had. Two sides of a cut can give it different kinds; then it has both until
//! a `SET` or `DEL`, and nothing is lost. States are kept as bytes and borrow their strings from there while they are changed.

use replication_core::Member;
use replication_core::crdt::{AddWins, ChangeError, Counter, Crdt, ManyValues};
use serde::{Deserialize, Serialize};

use crate::frame::{Bytes, Damaged, Kind, Record};
use crate::roster::NODES_MAX;

/// How many members of one set each node can have added.
pub const QUOTA: usize = 256;

/// What a client wants of one key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation<'a> {
    /// One value.
    Get,
    /// All values.
    Siblings,
    /// Replaces all that this node has seen.
    Set(#[serde(borrow)] Bytes<'a>),
    /// Adds to a counter.
    Add(i64),
    /// Removes all that this node has seen.
    Delete,
    /// 1 if it holds anything.
    Exists,
    /// The name of its kind.
    Type,
    /// Adds members to a set.
    Insert(Vec<Bytes<'a>>),
    /// Removes members from a set.
    Remove(Vec<Bytes<'a>>),
    /// The members of a set.
    Members,
    /// How many there are.
    Count,
    /// 1 if this is one.
    Contains(Bytes<'a>),
}

/// What it is told.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// `OK`.
    Ok,
    /// A word.
    Status(String),
    /// A code in capitals, and a sentence. Nothing changed, unless the code is `UNCERTAIN`.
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

/// The records of one key, in the order of [`Kind`].
pub type Held<'a> = [Option<Record<'a>>; 3];

type Text<'a, const NODES: usize = NODES_MAX> = ManyValues<Bytes<'a>, NODES>;
/// The same bytes as long as only the first four ids have written, and much quicker to build.
type SmallText<'a> = Text<'a, 4>;
type Set<'a> = AddWins<Bytes<'a>, NODES_MAX, QUOTA>;

/// A counter that can be deleted. Changes that the deletion had not seen still count.
#[derive(Default, Serialize, Deserialize)]
struct Tally {
    all: Counter<NODES_MAX>,
    deleted: Counter<NODES_MAX>,
}

impl Tally {
    fn value(&self) -> i128 {
        self.all.value() - self.deleted.value()
    }
}

trait State<'a>: Default + Serialize + Deserialize<'a> {
    const KIND: Kind;

    fn is_live(&self) -> bool;
    fn merge(&mut self, other: &Self) -> bool;

    fn read(record: Option<Record<'a>>) -> Result<Self, Damaged> {
        record.map_or_else(
            || Ok(Self::default()),
            |it| postcard::from_bytes(it.state).map_err(|_| Damaged),
        )
    }

    fn of(held: &Held<'a>) -> Self {
        Self::read(held[Self::KIND as usize - 1]).expect("checked when it was stored")
    }

    fn put(&self, key: &[u8], out: &mut Vec<u8>) {
        Record::write(out, (Self::KIND, self.is_live()), key, self);
    }
}

impl<'a, const NODES: usize> State<'a> for Text<'a, NODES> {
    const KIND: Kind = Kind::Text;

    fn is_live(&self) -> bool {
        self.values().next().is_some()
    }

    fn merge(&mut self, other: &Self) -> bool {
        self.join(other)
    }
}

impl State<'_> for Tally {
    const KIND: Kind = Kind::Counter;

    fn is_live(&self) -> bool {
        self.all != self.deleted
    }

    fn merge(&mut self, other: &Self) -> bool {
        self.all.join(&other.all) | self.deleted.join(&other.deleted)
    }
}

impl<'a> State<'a> for Set<'a> {
    const KIND: Kind = Kind::Set;

    fn is_live(&self) -> bool {
        self.iter().next().is_some()
    }

    fn merge(&mut self, other: &Self) -> bool {
        self.join(other)
    }
}

/// Joins a peer's record with what is held, and appends the result to `out` if that is new.
pub fn join<'a>(held: &Held<'a>, theirs: Record<'a>, out: &mut Vec<u8>) -> Result<(), Damaged> {
    // Not inlined: a set takes 100 KiB of stack, which strings need not pay for.
    #[inline(never)]
    fn join<'a, S: State<'a>>(
        held: &Held<'a>,
        theirs: Record<'a>,
        out: &mut Vec<u8>,
    ) -> Result<(), Damaged> {
        let mut own = S::read(held[S::KIND as usize - 1])?;
        if own.merge(&S::read(Some(theirs))?) {
            own.put(theirs.key, out);
        }
        Ok(())
    }
    match theirs.kind {
        Kind::Text => join::<SmallText<'_>>(held, theirs, out)
            .or_else(|_| join::<Text<'_>>(held, theirs, out)),
        Kind::Counter => join::<Tally>(held, theirs, out),
        Kind::Set => join::<Set<'_>>(held, theirs, out),
    }
}

/// One key on one node. What changes is appended to `out`, as records.
#[derive(Debug)]
pub struct Slot<'a> {
    /// The node.
    pub me: Member,
    /// The key.
    pub key: &'a [u8],
    /// What it holds.
    pub held: Held<'a>,
    /// The new records.
    pub out: &'a mut Vec<u8>,
}

impl<'a> Slot<'a> {
    /// Carries an operation out. After an error `out` is empty.
    pub fn perform(mut self, operation: &Operation<'a>) -> Answer {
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

    fn has(&self, kind: Kind) -> bool {
        self.held[kind as usize - 1].is_some_and(|it| it.is_live)
    }

    fn siblings(&self) -> Vec<Vec<u8>> {
        let text: Text<'_> = State::of(&self.held);
        let count = self
            .has(Kind::Counter)
            .then(|| Tally::of(&self.held).value().to_string());
        let values = text.values().map(|it| it.0.to_vec());
        values.chain(count.map(String::into_bytes)).collect()
    }

    fn replace(&mut self, value: Option<Bytes<'a>>) -> Result<(), ChangeError> {
        if let Some(value) = value
            && let Ok(mut text) = SmallText::read(self.held[Kind::Text as usize - 1])
            && text.write(self.me, &value).is_ok()
        {
            text.put(self.key, self.out);
        } else if value.is_some() || self.has(Kind::Text) {
            let mut text: Text<'_> = State::of(&self.held);
            match value {
                Some(value) => text.write(self.me, &value)?,
                None => _ = text.clear(self.me)?,
            }
            text.put(self.key, self.out);
        }
        if self.has(Kind::Counter) {
            let mut tally = Tally::of(&self.held);
            tally.deleted.join(&tally.all);
            tally.put(self.key, self.out);
        }
        if self.has(Kind::Set) {
            self.on_set(&Operation::Delete)?;
        }
        Ok(())
    }

    fn add(&mut self, amount: i64) -> Result<Answer, ChangeError> {
        let mut tally = Tally::of(&self.held);
        tally.all.add(self.me, amount)?;
        let value = i64::try_from(tally.value()).map_err(|_| ChangeError::Overflow)?;
        if amount != 0 {
            tally.put(self.key, self.out);
        }
        Ok(Answer::Integer(value))
    }

    #[inline(never)]
    fn on_set(&mut self, operation: &Operation<'a>) -> Result<Answer, ChangeError> {
        let (mut set, mut count) = (Set::of(&self.held), 0);
        match operation {
            Operation::Members => {
                return Ok(Answer::Set(set.iter().map(|it| it.0.to_vec()).collect()));
            }
            Operation::Count => return Ok(Answer::Integer(set.iter().count() as i64)),
            Operation::Contains(member) => return Ok(Answer::Integer(set.contains(member).into())),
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
            _ => _ = set.clear(self.me)?,
        }
        set.put(self.key, self.out);
        Ok(Answer::Integer(count))
    }
}

fn wrong_type() -> Answer {
    Answer::Error(
        "WRONGTYPE the key holds another kind of value; strings, counters and sets do not mix"
            .into(),
    )
}
