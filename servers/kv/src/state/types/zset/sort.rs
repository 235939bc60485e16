//! `SORT` and `SORT_RO` of a list, a set or a sorted set: their parser, their cost and their
//! result. `SORT` with `STORE` is a write that every replica applies. Without it, it is a read.
//!
//! Scripts and sharding have to know all keys of a command in advance. So, as in Redis Cluster,
//! `BY` and `GET` cannot look up other keys. `ALPHA` compares bytes, whatever a replica's locale.

use core::iter::repeat_n;

use resp::encode::Encoder;

use super::{End, Score, Size, SortedSet, SortedSetChange, SortedSetRead};
use crate::state::answer::{bulks, limited};
use crate::state::command::{CommandError, Parsed, Words};
use crate::state::operation::layout;
use crate::state::store::{Outcome, Store, Value, WrongType};
use crate::state::types::Registered;
use crate::state::types::list::List;

const NOT_A_NUMBER: &str = "ERR One or more scores can't be converted into double";
const PATTERN: CommandError =
    CommandError::Other("BY and GET of SORT cannot look up other keys: read them in a script");

/// The options of `SORT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sort {
    /// `ALPHA`: the items are compared as bytes, rather than as numbers.
    is_alphabetic: bool,
    /// `BY` with a pattern that has no `*`, such as `BY nosort`: the items are not sorted.
    keeps_order: bool,
    /// `Front` for `ASC`, and `Back` for `DESC`.
    from: End,
    /// The number of items that `LIMIT` skips.
    offset: u64,
    /// The most items that `LIMIT` returns, or `u64::MAX` for no limit.
    count: u64,
    /// How often `GET #` was given. Each one returns the item itself.
    gets: u64,
}

layout!(struct Sort { is_alphabetic, keeps_order, from, offset, count, gets });

/// Parses `SORT`, or, without `MAY_STORE`, `SORT_RO`.
pub(super) fn parse<const MAY_STORE: bool>(mut words: Words<'_>) -> Parsed<'_> {
    let key = words.word()?;
    let mut destination = None;
    let mut sort = Sort {
        is_alphabetic: false,
        keeps_order: false,
        from: End::Front,
        offset: 0,
        count: u64::MAX,
        gets: 0,
    };

    while let Some(option) = words.option() {
        match option.as_slice() {
            b"ASC" => sort.from = End::Front,
            b"DESC" => sort.from = End::Back,
            b"ALPHA" => sort.is_alphabetic = true,
            b"LIMIT" if words.len() >= 2 => {
                // A negative offset counts as 0, and a negative count means no limit.
                sort.offset = words.integer()?.try_into().unwrap_or(0);
                sort.count = words.integer()?.try_into().unwrap_or(u64::MAX);
            }
            b"STORE" if MAY_STORE => destination = Some(words.word()?),
            // These two guards consume the pattern. Any pattern that they do not accept would look
            // up other keys.
            b"BY" if !words.word()?.contains(&b'*') => sort.keeps_order = true,
            b"GET" if words.word()? == b"#" => sort.gets += 1,
            b"BY" | b"GET" => return Err(PATTERN),
            _ => return Err(CommandError::Syntax),
        }
    }

    match destination {
        Some(destination) => {
            SortedSet::write(key, SortedSetChange::StoreSorted { destination, sort })
        }
        None => SortedSet::read(key, SortedSetRead::Sort(sort)),
    }
}

impl Sort {
    /// Returns upper bounds on the work, in the steps of the request [budget](crate::base::budget),
    /// and on the size of the result, for a value of at most this size.
    pub(super) fn bounds(self, size: Size) -> (usize, Size) {
        let result = size
            .at_most(limited(self.count, size.len))
            .times(self.copies());
        (size.steps().max(result.steps()), result)
    }

    /// Answers `SORT` without `STORE`. `value` is `None` if the key is missing.
    pub(super) fn answer(
        self,
        value: Option<Value<'_>>,
        encoder: &mut Encoder<'_>,
    ) -> Result<(), WrongType> {
        let (steps, _) = self.bounds(Size::of(value));
        if encoder.spend(steps) {
            match self.sorted(value)? {
                Some(items) => bulks(&items, encoder),
                None => encoder.error(NOT_A_NUMBER),
            }
        }
        Ok(())
    }

    /// Applies `SORT STORE`, which saves the result as a list. An empty result removes the
    /// destination.
    pub(super) fn store(
        self,
        store: &mut Store,
        key: &[u8],
        destination: &[u8],
    ) -> Result<Outcome, WrongType> {
        let Some(items) = self.sorted(store.held(key, store.clock()))? else {
            return Ok(Outcome::Failed(NOT_A_NUMBER.into()));
        };
        let list = List::from_iter(items);
        Ok(store.put_collection(destination, list.len(), list))
    }

    /// How often each item appears in the result.
    fn copies(self) -> usize {
        limited(self.gets, usize::MAX).max(1)
    }

    /// The items of the result, or `None` if the sort is numeric and an item is not a number.
    fn sorted(self, value: Option<Value<'_>>) -> Result<Option<Vec<&[u8]>>, WrongType> {
        // With equal scores, pairs compare by their bytes, which is the order of `ALPHA`.
        let scored = |item| {
            if self.is_alphabetic || self.keeps_order {
                Some((Score::ZERO, item))
            } else {
                Some((Score::parse_leniently(item)?, item))
            }
        };
        let pairs: Option<Vec<_>> = match value {
            None => Some(Vec::new()),
            Some(Value::List(list)) => list.iter().map(scored).collect(),
            Some(Value::Set(set)) => set.iter().map(scored).collect(),
            Some(Value::SortedSet(set)) => set.iter().map(|(_, member)| scored(member)).collect(),
            Some(_) => return Err(WrongType),
        };

        Ok(pairs.map(|mut pairs| {
            // A set has no order to keep.
            if !self.keeps_order || matches!(value, Some(Value::Set(_))) {
                pairs.sort_unstable();
            }
            let ranks = self.from.part(0..pairs.len(), self.offset, self.count);
            let wanted = self.from.walk(pairs[ranks].iter());
            wanted
                .flat_map(|(_, item)| repeat_n(*item, self.copies()))
                .collect()
        }))
    }
}
