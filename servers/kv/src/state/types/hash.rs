//! A hash: fields with values, in the order in which the fields were added.
//!
//! Most hashes are small. Their fields are packed into one allocation, which is searched linearly.
//! In a large hash each field gets a sequence number when it is added. The numbers are the same on
//! all replicas, so an `HSCAN` cursor survives a change of leader.
//!
//! This file has the storage and applies the changes. The child modules parse the commands, answer
//! the reads and estimate the costs. The *digest* is a hash of the value that every change updates,
//! so that `WATCH` can compare values in constant time.

mod answer;
mod command;
mod cost;
mod operation;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use hashring::hash::xx64;

use super::{CollectionChange, Context, EmitCommand, Flush, ValueType};
use crate::base::budget;
use crate::base::version::Version;
use crate::state::operation::{Decimal, DecodeError, Layout, decimal_sum, integer};
use crate::state::store::{
    Effect, Estimate, Footprint, Input, Outcome, Sorted, Store, WrongType, count,
};

pub(super) use command::COMMANDS;
pub use command::{HashRead, Shown};
pub use operation::HashChange;

/// A hash becomes large once its packed fields take more bytes, and then stays large. The limit
/// never changes, as all replicas have to agree on it.
const SMALL_BYTES_MAX: usize = 2048;

/// Fields with values.
#[derive(Clone, Debug, PartialEq)]
pub struct Hash(Form);

#[derive(Clone, Debug, PartialEq)]
enum Form {
    /// Alternating fields and values, each prefixed with its length.
    Small(Box<[u8]>),
    Large(Box<Large>),
}

/// A field or a value of a large hash. The two trees share the fields.
type Bytes = Arc<[u8]>;

/// A large hash, as two copy-on-write trees.
#[derive(Clone, Debug, Default, PartialEq)]
struct Large {
    /// The sequence number of each field.
    numbers: Sorted<Bytes, u64>,
    /// The fields and their values, by sequence number.
    pairs: Sorted<u64, (Bytes, Bytes)>,
    /// The number of the field that was added last. Numbers start at 1.
    last: u64,
    /// The sum of the digests of all fields.
    digest: u64,
}

impl Default for Hash {
    fn default() -> Self {
        Self(Form::Small(Box::default()))
    }
}

impl Footprint for Hash {
    /// The size that counts against `--max-memory`. The constants are fixed overheads in bytes.
    fn footprint(&self) -> usize {
        match &self.0 {
            Form::Small(bytes) => 96 + bytes.len(),
            // `numbers` shares the fields with `pairs`.
            Form::Large(large) => 384 + large.pairs.footprint() + 32 * large.numbers.len(),
        }
    }
}

impl Hash {
    /// The most work that it takes to find a field, in the steps of the request
    /// [budget].
    fn search_steps(&self) -> usize {
        match &self.0 {
            Form::Small(bytes) => bytes.len() / 2,
            Form::Large(_) => budget::ITEM,
        }
    }

    /// The number of fields. For a small hash this takes linear time.
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Small(bytes) => unpack(bytes).count(),
            Form::Large(large) => large.pairs.len(),
        }
    }

    /// Whether the hash has no fields.
    pub fn is_empty(&self) -> bool {
        self.nth(0).is_none()
    }

    /// The value of a field.
    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        match &self.0 {
            Form::Small(bytes) => {
                unpack(bytes).find_map(|(name, value)| (name == field).then_some(value))
            }
            Form::Large(large) => Some(&large.pairs.get(large.numbers.get(field)?)?.1),
        }
    }

    /// The field at the zero-based `rank`, and its value.
    pub fn nth(&self, rank: usize) -> Option<(&[u8], &[u8])> {
        match &self.0 {
            Form::Small(bytes) => unpack(bytes).nth(rank),
            Form::Large(large) => large.pairs.nth(rank).map(|(_, pair)| (&*pair.0, &*pair.1)),
        }
    }

    /// All fields and their values.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.numbered(0).map(|(_, field, value)| (field, value))
    }

    /// The sequence number, field and value of each field from number `start` on. A small hash
    /// yields all its fields, with the number 0.
    pub fn numbered(&self, start: u64) -> impl Iterator<Item = (u64, &[u8], &[u8])> {
        // One of the two is empty. Chaining them gives both forms the same iterator type.
        let (small, large) = match &self.0 {
            Form::Small(bytes) => (&**bytes, None),
            Form::Large(large) => (&[][..], Some(large.pairs.up_from(start))),
        };
        let large = large.into_iter().flatten();
        let large = large.map(|(number, (field, value))| (*number, &**field, &**value));
        let small = unpack(small).map(|(field, value)| (0, field, value));
        small.chain(large)
    }

    /// Whether commands could have produced this hash. Loading does not check that, so `RESTORE`
    /// does.
    pub(crate) fn is_valid(&self) -> bool {
        let is_well_formed = match &self.0 {
            Form::Small(bytes) => bytes.len() <= SMALL_BYTES_MAX,
            Form::Large(large) => {
                let is_assigned = |(number, _): &(u64, _)| (1..=large.last).contains(number);
                large.last < u64::MAX / 2 && large.pairs.iter().all(is_assigned)
            }
        };
        let fields = BTreeSet::from_iter(self.iter().map(|(field, _)| field));
        is_well_formed && !fields.is_empty() && fields.len() == self.len()
    }

    /// Sets a field, and returns whether it is new.
    fn insert(&mut self, field: &[u8], value: &[u8]) -> bool {
        let bytes = match &mut self.0 {
            Form::Small(bytes) => bytes,
            Form::Large(large) => return large.insert(field, value),
        };

        // An existing field keeps its position, and a new one goes to the end.
        let (before, after) = split_around(bytes, field).unwrap_or((bytes, &[]));
        let is_new = before.len() == bytes.len();
        let mut pair = Vec::with_capacity(field.len() + value.len() + 2);
        field.put(&mut pair);
        value.put(&mut pair);
        *bytes = [before, &pair, after].concat().into();

        if bytes.len() > SMALL_BYTES_MAX {
            let mut large = Box::<Large>::default();
            for (field, value) in unpack(bytes) {
                large.insert(field, value);
            }
            self.0 = Form::Large(large);
        }
        is_new
    }

    /// Removes a field, and returns whether it existed.
    fn remove(&mut self, field: &[u8]) -> bool {
        match &mut self.0 {
            Form::Small(bytes) => {
                let rest =
                    split_around(bytes, field).map(|(before, after)| [before, after].concat());
                let Some(rest) = rest else { return false };
                *bytes = rest.into();
                true
            }
            Form::Large(large) => large.remove(field).is_some(),
        }
    }

    /// Applies a change in a log of this version. Returns the outcome for the client, and the
    /// effect on the key.
    fn change(&mut self, change: &HashChange<'_>, version: Version) -> (Outcome, Effect) {
        match *change {
            HashChange::Set { pairs, is_counted } => {
                let new = pairs
                    .pairs()
                    .filter(|(field, value)| self.insert(field, value))
                    .count();
                let outcome = if is_counted {
                    count(new)
                } else {
                    Outcome::Done
                };
                (outcome, Effect::changed_if(pairs.len() > 1))
            }
            HashChange::SetNew { field, value } => {
                let is_new = self.get(field).is_none() && self.insert(field, value);
                (count(is_new.into()), Effect::changed_if(is_new))
            }
            HashChange::Delete { fields } => {
                let removed = fields.iter().filter(|field| self.remove(field)).count();
                if removed > 0 && self.is_empty() {
                    (count(removed), Effect::Emptied)
                } else {
                    (count(removed), Effect::changed_if(removed > 0))
                }
            }
            HashChange::Add { field, by } => {
                let Some(current) = self.get(field).map_or(Some(0), integer) else {
                    return Outcome::failure("ERR hash value is not an integer");
                };
                let Some(sum) = current.checked_add(by) else {
                    return (Outcome::Overflow, Effect::None);
                };
                self.insert(field, sum.to_string().as_bytes());
                (Outcome::Integer(sum), Effect::Changed)
            }
            HashChange::AddDecimal { field, by } => {
                let current = Decimal::parse(self.get(field).unwrap_or(b"0"));
                let Some((current, by)) = current.zip(Decimal::parse(by)) else {
                    return Outcome::failure("ERR hash value is not a float");
                };
                let Some(sum) = decimal_sum(current, by, version) else {
                    return Outcome::failure("ERR increment would produce NaN or Infinity");
                };
                self.insert(field, sum.as_bytes());
                (Outcome::Value(Some(sum.as_bytes().into())), Effect::Changed)
            }
        }
    }
}

impl Large {
    /// Sets a field, and returns whether it is new. An existing field keeps its number.
    fn insert(&mut self, field: &[u8], value: &[u8]) -> bool {
        let known = self.remove(field);
        self.last = self.last.saturating_add(known.is_none().into());
        self.add(known.unwrap_or(self.last), field, value);
        known.is_none()
    }

    /// Stores a field, which must not be in the hash, under the sequence number `number`.
    fn add(&mut self, number: u64, field: &[u8], value: &[u8]) {
        self.digest = self.digest.wrapping_add(digest(number, field, value));
        let field = Bytes::from(field);
        self.numbers.insert(Arc::clone(&field), number);
        self.pairs.insert(number, (field, value.into()));
    }

    /// Removes a field, and returns the number that it had.
    fn remove(&mut self, field: &[u8]) -> Option<u64> {
        let number = self.numbers.remove(field)?;
        let (_, value) = self.pairs.remove(&number)?;
        self.digest = self.digest.wrapping_sub(digest(number, field, &value));
        Some(number)
    }
}

impl ValueType for Hash {
    const NAME: &str = "hash";

    fn digest(&self) -> u64 {
        match &self.0 {
            Form::Small(bytes) => xx64(0, bytes),
            Form::Large(large) => large.digest,
        }
    }

    fn save(&self, out: &mut Vec<u8>, flush: &mut Flush<'_>) {
        matches!(self.0, Form::Large(_)).put(out);
        match &self.0 {
            Form::Small(bytes) => (&**bytes).put(out),
            Form::Large(large) => {
                large.last.put(out);
                (large.pairs.len() as u64).put(out);
                for (number, field, value) in self.numbered(0) {
                    number.put(out);
                    field.put(out);
                    value.put(out);
                    flush(out);
                }
            }
        }
    }

    fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        // The flag says whether the hash is large.
        if !input.take::<bool>()? {
            let bytes = input.item(|rest| <&[u8]>::take(rest).map(Vec::from))?;

            // Validate the pairs here, because `unpack` silently stops at a malformed one.
            let mut pairs = &bytes[..];
            while !pairs.is_empty() {
                take_pair(&mut pairs)?;
            }
            return Ok(Self(Form::Small(bytes.into())));
        }

        let mut large = Box::<Large>::default();
        large.last = input.take()?;
        for _ in 0..input.take::<u64>()? {
            input.item(|rest| {
                let number = u64::take(rest)?;
                let (field, value) = take_pair(rest)?;
                large.add(number, field, value);
                Ok(())
            })?;
        }
        Ok(Self(Form::Large(large)))
    }

    fn export(&self, key: &[u8], emit: &mut EmitCommand<'_>) -> io::Result<()> {
        self.iter()
            .try_for_each(|(field, value)| emit(&[b"HSET", key, field, value]))
    }
}

impl<'a> CollectionChange<'a> for HashChange<'a> {
    fn event(&self) -> &'static str {
        match self {
            Self::Set { .. } | Self::SetNew { .. } => "hset",
            Self::Delete { .. } => "hdel",
            Self::Add { .. } => "hincrby",
            Self::AddDecimal { .. } => "hincrbyfloat",
        }
    }

    fn only_deletes(&self) -> bool {
        matches!(self, Self::Delete { .. })
    }

    fn estimate(&self, estimate: &mut Estimate<'a>, key: &'a [u8]) {
        estimate.hash(key, *self);
    }

    fn apply(&self, store: &mut Store, key: &[u8], _: Context) -> Result<Outcome, WrongType> {
        let version = store.version();
        Ok(store.edit::<Hash>(key, |hash| hash.change(self, version)))
    }
}

/// The hash of one field of a large hash. The digest is the sum of these, so a field can be
/// subtracted again.
fn digest(number: u64, field: &[u8], value: &[u8]) -> u64 {
    xx64(xx64(number, field), value)
}

fn take_pair<'a>(rest: &mut &'a [u8]) -> Result<(&'a [u8], &'a [u8]), DecodeError> {
    Layout::take(rest)
}

/// The fields and values of a small hash.
fn unpack(mut bytes: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    core::iter::from_fn(move || take_pair(&mut bytes).ok())
}

/// The packed bytes of a small hash before `field`, and those after its value. `None` if the field
/// is missing.
fn split_around<'a>(bytes: &'a [u8], field: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut rest = bytes;
    loop {
        let before = bytes.get(..bytes.len() - rest.len())?;
        if take_pair(&mut rest).ok()?.0 == field {
            return Some((before, rest));
        }
    }
}
