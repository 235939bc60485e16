//! Parses `SUBSCRIBE`, `PUBLISH` and the related commands.
//!
//! The command table calls each parser with `Words`, a cursor over the arguments after the
//! command's name. A subscription concerns only the node that the client is connected to. `PUBLISH`
//! is a write: it goes through the log, so that the subscribers on all nodes get the message.

use super::{Args, Command, CommandError, Parsed, Words, Write, help_or_unknown};

/// The three kinds of subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionKind {
    /// `SUBSCRIBE`.
    Channel,
    /// `PSUBSCRIBE`.
    Pattern,
    /// `SSUBSCRIBE`: a sharded channel, which belongs to a hash slot as a key does.
    Shard,
}

/// A command about subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PubSub<'a> {
    /// Subscribes to these channels or patterns.
    Subscribe(SubscriptionKind, Args<'a>),
    /// Ends these subscriptions, or all of the kind if none is named.
    Unsubscribe(SubscriptionKind, Args<'a>),
    /// `PUBSUB CHANNELS`, `PUBSUB SHARDCHANNELS`: lists the channels that have subscribers and
    /// match the pattern.
    Channels(SubscriptionKind, &'a [u8]),
    /// `PUBSUB NUMSUB`, `PUBSUB SHARDNUMSUB`: counts the subscribers of each of these channels.
    Count(SubscriptionKind, Args<'a>),
    /// `PUBSUB NUMPAT`.
    CountPatterns,
}

pub(super) fn unsubscribe_channels(words: Words<'_>) -> Parsed<'_> {
    unsubscribe(words, SubscriptionKind::Channel)
}

pub(super) fn unsubscribe_patterns(words: Words<'_>) -> Parsed<'_> {
    unsubscribe(words, SubscriptionKind::Pattern)
}

pub(super) fn unsubscribe_sharded(words: Words<'_>) -> Parsed<'_> {
    unsubscribe(words, SubscriptionKind::Shard)
}

/// Parses `UNSUBSCRIBE`, `PUNSUBSCRIBE` or `SUNSUBSCRIBE`.
fn unsubscribe(words: Words<'_>, kind: SubscriptionKind) -> Parsed<'_> {
    Ok(Command::PubSub(PubSub::Unsubscribe(kind, words.rest())))
}

pub(super) fn subscribe_channels(words: Words<'_>) -> Parsed<'_> {
    subscribe(words, SubscriptionKind::Channel)
}

pub(super) fn subscribe_patterns(words: Words<'_>) -> Parsed<'_> {
    subscribe(words, SubscriptionKind::Pattern)
}

pub(super) fn subscribe_sharded(words: Words<'_>) -> Parsed<'_> {
    subscribe(words, SubscriptionKind::Shard)
}

/// Parses `SUBSCRIBE`, `PSUBSCRIBE` or `SSUBSCRIBE`. Refuses patterns that would be too costly to
/// match.
fn subscribe(words: Words<'_>, kind: SubscriptionKind) -> Parsed<'_> {
    // Patterns are matched while an entry is applied, so their cost must be bounded. The tail, from
    // the first `*` on, is tried at each byte of a channel's name.
    const TAIL_BYTES_MAX: usize = 256;
    const TOO_LONG: &str = "a pattern may have at most 256 bytes from its first * on";

    let is_costly = |pattern: &[u8]| {
        memchr::memchr(b'*', pattern).is_some_and(|star| pattern.len() - star > TAIL_BYTES_MAX)
    };
    if kind == SubscriptionKind::Pattern && words.rest().iter().any(is_costly) {
        return Err(TOO_LONG.into());
    }
    Ok(Command::PubSub(PubSub::Subscribe(kind, words.rest())))
}

/// Parses `PUBLISH`, or `SPUBLISH` if `IS_SHARDED`.
pub(super) fn publish<const IS_SHARDED: bool>(mut words: Words<'_>) -> Parsed<'_> {
    Ok(Command::Write(Write::Publish {
        channel: words.word()?,
        message: words.word()?,
        is_sharded: IS_SHARDED,
    }))
}

/// Parses `PUBSUB`. The prefix `SHARD` on a subcommand selects the sharded channels.
pub(super) fn pubsub(mut words: Words<'_>) -> Parsed<'_> {
    let word = words.word()?;
    let name = word.to_ascii_uppercase();
    let (kind, verb) = match name.strip_prefix(b"SHARD") {
        Some(verb) => (SubscriptionKind::Shard, verb),
        None => (SubscriptionKind::Channel, &name[..]),
    };
    let command = match (kind, verb) {
        (_, b"CHANNELS") => PubSub::Channels(kind, words.next().unwrap_or(b"*")),
        (_, b"NUMSUB") => return Ok(Command::PubSub(PubSub::Count(kind, words.rest()))),
        (SubscriptionKind::Channel, b"NUMPAT") => PubSub::CountPatterns,
        _ => return help_or_unknown("PUBSUB", word),
    };
    words
        .end()
        .map_err(|_| CommandError::arity_of("pubsub", word))?;
    Ok(Command::PubSub(command))
}
