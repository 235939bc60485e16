//! Parses channel names and patterns into what they subscribe to.
//!
//! Besides ordinary channels there are Redis's keyspace notifications (*notices*), whose names
//! begin with `__key`, and *watchers*. A watcher subscribes to `__changes@PLACE__:KEY`, and
//! receives each change of the key after that position in the log (a [`Place`]). The
//! [`Hub`](super::Hub) keeps each kind in a table of its own.

use super::Place;
use crate::state::command::SubscriptionKind;

/// The prefix of Redis's notification channel for a key, whose messages are events.
pub(super) const KEYSPACE: &[u8] = b"__keyspace@0__:";
/// The prefix of Redis's notification channel for an event, whose messages are keys.
pub(super) const KEYEVENT: &[u8] = b"__keyevent@0__:";
/// The length of either prefix without its database.
pub(super) const KIND_LEN: usize = "__keyspace@".len();

/// The shard that is assumed if a position has no `@SHARD`. An unsharded group becomes shard 1 when
/// it is sharded, so its earlier positions stay valid there.
const UNSHARDED: u16 = 1;

/// The kinds of subscription. Each kind is looked up in a table of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Table {
    /// Ordinary channels of `SUBSCRIBE`.
    Channels,
    /// Ordinary patterns of `PSUBSCRIBE`.
    Patterns,
    /// Sharded channels of `SSUBSCRIBE`.
    Shards,
    /// Channels that begin with `__key`, which receive keyspace notifications.
    NoticeChannels,
    /// Patterns that begin with `__key`. Other patterns receive notifications only after a client
    /// has selected some, so that `PSUBSCRIBE *` behaves as on a Redis with its default settings.
    NoticePatterns,
    /// Watchers of `__changes@PLACE__:KEY`, by their keys.
    Keys,
    /// Watchers whose key is a pattern.
    KeyPatterns,
}

impl Table {
    /// The number of variants.
    pub(super) const COUNT: usize = 7;

    /// The tables of one subscribe command. `Name::new` relies on their order: ordinary
    /// subscriptions, notifications, watchers.
    pub(super) fn of(kind: SubscriptionKind) -> &'static [Self] {
        match kind {
            SubscriptionKind::Channel => &[Self::Channels, Self::NoticeChannels, Self::Keys],
            SubscriptionKind::Pattern => &[Self::Patterns, Self::NoticePatterns, Self::KeyPatterns],
            SubscriptionKind::Shard => &[Self::Shards],
        }
    }

    pub(super) fn has_patterns(self) -> bool {
        Self::of(SubscriptionKind::Pattern).contains(&self)
    }

    pub(super) fn has_watchers(self) -> bool {
        matches!(self, Self::Keys | Self::KeyPatterns)
    }
}

/// A parsed channel name or pattern.
#[derive(Clone, Copy, Debug)]
pub struct Name<'a> {
    pub(super) table: Table,
    /// The whole name, as the client sent it.
    pub(super) text: &'a [u8],
    /// The suffix by which the name is looked up: a watcher's key, or else the whole name.
    pub(super) target: &'a [u8],
    /// The position after which a watcher resumes; `None` if it starts now.
    pub after: Option<Place>,
    /// The shard whose log `after` refers to.
    shard: u16,
}

impl<'a> Name<'a> {
    /// Parses a name. Returns `None` for a watcher's name without a valid position.
    pub fn new(kind: SubscriptionKind, text: &'a [u8]) -> Option<Self> {
        let mut target = text;
        let mut after = None;
        let mut shard = UNSHARDED;
        let table = match (Table::of(kind), text.strip_prefix(b"__changes@")) {
            ([_, _, watchers], Some(rest)) => {
                let (place, rest) = rest.split_at(memchr::memmem::find(rest, b"__:")?);
                // Skip the separator `__:`.
                target = rest.get(3..)?;
                // The position is `now`, `INDEX-NUMBER` or `INDEX-NUMBER@SHARD`.
                if !place.eq_ignore_ascii_case(b"now") {
                    let mut parts = str::from_utf8(place).ok()?.splitn(2, '@');
                    after = Some(Place::parse(parts.next()?.as_bytes())?);
                    shard = parts.next().map_or(Ok(shard), str::parse).ok()?;
                }
                *watchers
            }
            ([_, notices, _], None) if text.starts_with(b"__key") => *notices,
            // An ordinary name, or any sharded channel.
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

    /// Returns the name as `shard` interprets it. A position in another shard's log means nothing
    /// here, so it is replaced by one that precedes the whole history.
    pub fn at(mut self, shard: Option<u16>) -> Self {
        if self.shard != shard.unwrap_or(UNSHARDED) {
            self.after = self.after.map(|_| Place::default());
        }
        self
    }

    /// The watched key, if this is the name of a watcher of a single key.
    pub fn key(&self) -> Option<&'a [u8]> {
        (self.table == Table::Keys).then_some(self.target)
    }
}
