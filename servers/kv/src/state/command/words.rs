//! A cursor over the arguments of a request, which the parsers call *words*.
//!
//! The command table passes a `Words` to each command's parser. Its methods consume and convert one
//! argument at a time, and fail with the error that Redis gives. The cursor is `Copy`, so methods
//! that take `self`, such as `rest`, leave the caller's cursor where it was.

use core::time::Duration;

use super::{Args, CommandError, integer, is, signed, unsigned};
use crate::state::answer::{limit_or_all, limited};
use crate::state::operation::{Strings, decimal};

/// How long a blocking command waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Block {
    /// At most this long.
    For(Duration),
    /// Without a timeout.
    Forever,
}

/// The arguments (words) of a request that have not been parsed yet.
#[derive(Clone, Copy)]
pub(crate) struct Words<'a> {
    args: Args<'a>,
    /// The index of the next word in `args`.
    next: usize,
}

impl<'a> Words<'a> {
    /// A cursor at the first argument after the command's name.
    pub(crate) fn after_name(args: Args<'a>) -> Self {
        Self { args, next: 1 }
    }

    /// The next word, if there is one.
    pub(crate) fn next(&mut self) -> Option<&'a [u8]> {
        let word = self.args.at(self.next)?;
        self.next += 1;
        Some(word)
    }

    /// The next word in upper case, to be matched against the names of options.
    pub(crate) fn option(&mut self) -> Option<Vec<u8>> {
        self.next().map(<[u8]>::to_ascii_uppercase)
    }

    /// The next word. A missing one is a syntax error.
    pub(crate) fn word(&mut self) -> Result<&'a [u8], CommandError> {
        self.next().ok_or(CommandError::Syntax)
    }

    /// The next `LEN` words.
    pub(crate) fn array<const LEN: usize>(&mut self) -> Result<[&'a [u8]; LEN], CommandError> {
        let mut words = [&[][..]; LEN];
        for word in &mut words {
            *word = self.word()?;
        }
        Ok(words)
    }

    /// Parses the next word as one of the keywords in `choices`, and returns that keyword's value.
    pub(crate) fn one_of<T: Copy>(&mut self, choices: &[(&str, T)]) -> Result<T, CommandError> {
        let word = self.word()?;
        let choice = choices.iter().find(|(keyword, _)| is(word, keyword));
        Ok(choice.ok_or(CommandError::Syntax)?.1)
    }

    /// Returns whether a word is left, and consumes it. It must be `keyword`.
    pub(crate) fn flag(&mut self, keyword: &str) -> Result<bool, CommandError> {
        match self.next() {
            Some(word) if !is(word, keyword) => Err(CommandError::Syntax),
            word => Ok(word.is_some()),
        }
    }

    /// Parses the next word as an integer.
    pub(crate) fn integer(&mut self) -> Result<i64, CommandError> {
        signed(self.word()?)
    }

    /// Parses the next word as a non-negative integer.
    pub(crate) fn unsigned(&mut self) -> Result<u64, CommandError> {
        unsigned(self.word()?)
    }

    /// The next word, which must be UTF-8.
    pub(crate) fn text(&mut self) -> Result<&'a str, CommandError> {
        core::str::from_utf8(self.word()?).map_err(|_| CommandError::Syntax)
    }

    /// Parses the next word as an integer of at least `min`. Any other word fails with the message
    /// `error`.
    pub(crate) fn at_least(&mut self, min: u64, error: &'static str) -> Result<u64, CommandError> {
        let number = integer(self.word()?).and_then(|number| u64::try_from(number).ok());
        number
            .filter(|number| *number >= min)
            .ok_or(CommandError::Other(error))
    }

    /// Parses the optional last word of a pop: the number of items.
    pub(crate) fn pop_count(mut self) -> Result<Option<u64>, CommandError> {
        match self.len() {
            0 => Ok(None),
            1 => self
                .at_least(0, "value is out of range, must be positive")
                .map(Some),
            _ => Err(CommandError::Syntax),
        }
    }

    /// Parses the arguments of `LMPOP` or `ZMPOP`. Returns the first key, the other keys, the one
    /// of `ends` to pop from, and the most items to pop.
    pub(crate) fn counted_pop<T: Copy>(
        mut self,
        ends: &[(&str, T)],
    ) -> Result<(&'a [u8], Strings<'a>, T, u64), CommandError> {
        let key_count = self.at_least(1, "numkeys should be greater than 0")?;
        let key = self.word()?;
        let others = self.take(limited(key_count - 1, usize::MAX)).into();
        let end = self.one_of(ends)?;
        let count = if self.flag("COUNT")? {
            self.at_least(1, "count should be greater than 0")?
        } else {
            1
        };
        self.end().map(|()| (key, others, end, count))
    }

    /// Parses the options of `SINTERCARD` or `ZINTERCARD`, and returns the most members to count.
    pub(crate) fn count_limit(mut self) -> Result<usize, CommandError> {
        let mut limit = 0;
        while self.flag("LIMIT")? {
            limit = self.at_least(0, "LIMIT can't be negative")?;
        }
        Ok(limit_or_all(limit))
    }

    /// Parses the next word as a timeout in milliseconds, where 0 means no timeout.
    pub(crate) fn timeout_millis(&mut self) -> Result<Block, CommandError> {
        let millis = integer(self.word()?).ok_or("timeout is not an integer or out of range")?;
        match millis.try_into() {
            Ok(0) => Ok(Block::Forever),
            Ok(millis) => Ok(Block::For(Duration::from_millis(millis))),
            Err(_) => Err("timeout is negative".into()),
        }
    }

    /// Parses the next word as the timeout of a blocking pop, in seconds. It is rounded up to whole
    /// milliseconds, and 0 means no timeout.
    pub(crate) fn timeout(&mut self) -> Result<Block, CommandError> {
        let invalid = "timeout is not a float or out of range";
        match (decimal(self.word()?).ok_or(invalid)? * 1000.0).ceil() {
            0.0 => Ok(Block::Forever),
            ..0.0 => Err("timeout is negative".into()),
            millis if millis < i64::MAX as f64 => {
                Ok(Block::For(Duration::from_millis(millis as u64)))
            }
            _ => Err("timeout is out of range".into()),
        }
    }

    /// Consumes the next `count` words, or all remaining words if there are fewer.
    pub(crate) fn take(&mut self, count: usize) -> Args<'a> {
        let taken = self.rest().first(count);
        self.next += taken.len();
        taken
    }

    /// The number of words that are left.
    pub(crate) fn len(self) -> usize {
        self.rest().len()
    }

    pub(crate) fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// All words that are left.
    pub(crate) fn rest(self) -> Args<'a> {
        self.args.skip(self.next)
    }

    /// Fails with a syntax error if any word is left.
    pub(crate) fn end(self) -> Result<(), CommandError> {
        if self.is_empty() {
            Ok(())
        } else {
            Err(CommandError::Syntax)
        }
    }
}
