//! Parses channel names and patterns into what they subscribe to.

use super::Place;
use crate::state::command::Audience;

/// The channels on which Redis tells what happens to a key, and to which keys something happens.
pub(super) const KEYSPACE: &[u8] = b"__keyspace@0__:";
pub(super) const KEYEVENT: &[u8] = b"__keyevent@0__:";

/// A group becomes shard one, and its earlier places stay valid there.
const UNSHARDED: u16 = 1;

/// The tables in which subscriptions are looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Table {
    Channels,
    Patterns,
    Shards,
    /// Those that begin with `__key`. Only these hear notifications, so that `PSUBSCRIBE *` hears what it hears from a Redis without
    /// any.
    NoticeChannels,
    NoticePatterns,
    /// `__changes@PLACE__:KEY`, by their keys.
    Keys,
    KeyPatterns,
}

impl Table {
    pub(super) const COUNT: usize = 7;

    /// Those that have the subscriptions of a kind.
    pub(super) fn of(audience: Audience) -> &'static [Self] {
        match audience {
            Audience::Channel => &[Self::Channels, Self::NoticeChannels, Self::Keys],
            Audience::Pattern => &[Self::Patterns, Self::NoticePatterns, Self::KeyPatterns],
            Audience::Shard => &[Self::Shards],
        }
    }

    pub(super) fn has_patterns(self) -> bool {
        Self::of(Audience::Pattern).contains(&self)
    }

    pub(super) fn has_watchers(self) -> bool {
        matches!(self, Self::Keys | Self::KeyPatterns)
    }
}

/// A parsed channel name or pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name<'a> {
    pub(super) table: Table,
    /// All of it.
    pub(super) text: &'a [u8],
    /// Its end, by which it is looked up: the key of a watcher, otherwise all of it.
    pub(super) target: &'a [u8],
    /// The position after which a watcher resumes; `None` if it starts now.
    pub after: Option<Place>,
    /// The shard of that place.
    shard: u16,
}

impl<'a> Name<'a> {
    /// Parses a name. Returns `None` for a watcher's name without a valid position.
    pub fn new(audience: Audience, text: &'a [u8]) -> Option<Self> {
        let (mut target, mut after, mut shard) = (text, None, UNSHARDED);
        let table = match (Table::of(audience), text.strip_prefix(b"__changes@")) {
            ([_, _, watchers], Some(rest)) => {
                let (place, rest) = rest.split_at(memchr::memmem::find(rest, b"__:")?);
                target = rest.get(3..)?;
                if !place.eq_ignore_ascii_case(b"now") {
                    let mut parts = str::from_utf8(place).ok()?.splitn(2, '@');
                    after = Some(Place::parse(parts.next()?.as_bytes())?);
                    shard = parts.next().map_or(Ok(shard), str::parse).ok()?;
                }
                *watchers
            }
            ([_, notices, _], None) if text.starts_with(b"__key") => *notices,
            (tables, _) => *tables.first()?,
        };
        Some(Self {
            table,
            text,
            target,
            after,
            shard,
        })
    }

    /// The name as a shard takes it: the place of another shard lies before its whole history.
    pub fn at(mut self, shard: Option<u16>) -> Self {
        if self.shard != shard.unwrap_or(UNSHARDED) {
            self.after = self.after.map(|_| Place::default());
        }
        self
    }

    /// The key, if it watches one.
    pub fn key(&self) -> Option<&'a [u8]> {
        (self.table == Table::Keys).then_some(self.target)
    }
}
