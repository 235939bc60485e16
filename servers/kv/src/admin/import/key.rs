//! The import's record of a key: its names at both ends, and a summary of its value at the source.
//!
//! The import keeps a [`Key`] for each key of the source, but not the value. It verifies a copy by
//! comparing the [`Summary`] that it read at the source with the one that it reads at the target.
//! The module also has the `--rename` rules, and quotes key names for messages.

use core::str::FromStr;
use std::sync::LazyLock;
use std::time::Instant;

use super::client::End;
use super::marker::MARKER;
use crate::state::store::slot_of;

/// By how many milliseconds two expiry times may differ. A time to live is copied as a duration, so
/// the latency of the write extends it.
const EXPIRY_SLACK: u64 = 2000;
/// How many names a message quotes, and how many bytes of each.
const EXAMPLES_MAX: usize = 3;
const EXAMPLE_BYTES_MAX: usize = 80;

/// Milliseconds on the import's own clock. The servers' clocks may differ, and are not used.
pub(super) fn now() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_millis() as u64
}

/// A prefix of keys that is replaced during the import, written `OLD=NEW`.
#[derive(Clone, Debug)]
pub struct Rename {
    pub(super) old: String,
    pub(super) new: String,
}

impl FromStr for Rename {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.split_once('=');
        let (old, new) = parts.ok_or("it has to be OLD=NEW, such as 'bull:={bull}:'")?;
        Ok(Self {
            old: old.into(),
            new: new.into(),
        })
    }
}

/// Replaces the prefix of `name` by the first `(old, new)` pair that matches, if any does.
fn replace<'a>(
    name: &[u8],
    mut pairs: impl Iterator<Item = (&'a String, &'a String)>,
) -> Option<Box<[u8]>> {
    pairs.find_map(|(old, new)| {
        let rest = name.strip_prefix(old.as_bytes())?;
        Some([new.as_bytes(), rest].concat().into())
    })
}

/// Why a key cannot be imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Misfit {
    /// kv does not have its type.
    Type,
    /// It is a string above the target's limit.
    String,
    /// One of its items does not fit into a log entry.
    Item,
    /// It is a stream with a consumer whose name is too long.
    Consumer,
    /// It is a hash with a field that has a time to live.
    FieldExpiry,
    /// Its name at the target is the marker's, or could also be another key's.
    Name,
    /// It would be renamed, but belongs to a flow of the job queue library BullMQ. The jobs of a
    /// flow store each other's key names, which renaming would break.
    Flow,
}

/// The result of reading a key at one end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Content {
    /// The key does not exist.
    #[default]
    Absent,
    /// A digest of the type and all items.
    Digest(u64),
    /// The key changed while it was read, or a read was refused.
    Unknown,
    /// The target cannot take the key.
    Misfit(Misfit),
}

/// A summary of a key's value.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Summary {
    pub(super) content: Content,
    /// The earliest and the latest time at which the key can expire, on the clock of [`now`]. It is
    /// a range because of the latency of `PTTL`. `None` if the key has no expiry.
    pub(super) expiry: Option<(u64, u64)>,
    /// For a stream, the digest of its groups and its last id, which change without a notification.
    pub(super) groups: Option<u64>,
    /// An estimate of the bytes that the key counts towards kv's `--max-memory`.
    pub(super) memory: usize,
}

impl Summary {
    /// Whether two summaries describe the same value with about the same expiry, or both keys are
    /// absent or about to expire.
    pub(super) fn matches(&self, other: &Self, now: u64) -> bool {
        let is_gone = |summary: &Self| match (summary.content, summary.expiry) {
            (Content::Absent, _) => true,
            (_, expiry) => expiry.is_some_and(|(_, latest)| latest <= now + EXPIRY_SLACK),
        };
        let expires_alike = match (self.expiry, other.expiry) {
            // The two intervals overlap, or are at most the slack apart.
            (Some((start, end)), Some((other_start, other_end))) => {
                start.max(other_start) <= end.min(other_end) + EXPIRY_SLACK
            }
            (one, two) => one == two,
        };
        let is_equal = matches!(self.content, Content::Digest(_)) && self.content == other.content;
        (is_equal && expires_alike) || (is_gone(self) && is_gone(other))
    }
}

/// A key of the source.
#[derive(Debug)]
pub(super) struct Key {
    /// The name at the source.
    name: Box<[u8]>,
    /// The name at the target, if a `--rename` rule applies.
    renamed: Option<Box<[u8]>>,
    /// The slot at the source and the slot at the target.
    pub(super) slots: (u16, u16),
    /// Its approximate size at the source in bytes, once that has been measured.
    pub(super) size: Option<u32>,
    /// The result of the latest read at the source.
    pub(super) summary: Summary,
    /// Whether the target has been found to match `summary`.
    pub(super) is_verified: bool,
}

impl Key {
    /// Creates keys from names, without duplicates. They are sorted by their slot at the target, so
    /// that neighbours can share a command.
    pub(super) fn sorted(
        names: impl IntoIterator<Item = Box<[u8]>>,
        rules: &[Rename],
    ) -> Vec<Self> {
        // Each element is the slot at the target, the name at the source, and the new name, if any.
        let mut names = Vec::from_iter(names.into_iter().map(|name| {
            let renamed = replace(&name, rules.iter().map(|rule| (&rule.old, &rule.new)));
            (slot_of(renamed.as_ref().unwrap_or(&name)), name, renamed)
        }));

        // Sort by slot, and then by name within each slot, which brings duplicates together.
        names.sort_unstable_by_key(|(slot, ..)| *slot);
        let slots = names.chunk_by_mut(|one, two| one.0 == two.0);
        slots.for_each(<[_]>::sort_unstable);
        names.dedup();

        let key = |(slot, name, renamed): (u16, Box<[u8]>, Option<_>)| Self {
            slots: (renamed.as_ref().map_or(slot, |_| slot_of(&name)), slot),
            name,
            renamed,
            size: None,
            summary: Summary::default(),
            is_verified: false,
        };
        names.into_iter().map(key).collect()
    }

    pub(super) fn name(&self, end: End) -> &[u8] {
        match (end, &self.renamed) {
            (End::Target, Some(renamed)) => renamed,
            (End::Target | End::Source, _) => &self.name,
        }
    }

    pub(super) fn slot(&self, end: End) -> u16 {
        match end {
            End::Source => self.slots.0,
            End::Target => self.slots.1,
        }
    }

    /// Why the key cannot be imported, as far as its name and the latest read show.
    pub(super) fn misfit(&self, rules: &[Rename]) -> Option<Misfit> {
        let name = self.name(End::Target);
        // Apply the rules backwards. If that restores the name of every key, no two keys get the
        // same name at the target.
        let undone = replace(name, rules.iter().map(|rule| (&rule.new, &rule.old)));
        let flow_suffixes: [&[u8]; 2] = [b":dependencies", b":waiting-children"];
        if name == MARKER || undone.as_deref().unwrap_or(name) != &*self.name {
            Some(Misfit::Name)
        } else if self.renamed.is_some()
            && flow_suffixes.iter().any(|suffix| name.ends_with(suffix))
        {
            Some(Misfit::Flow)
        } else if let Content::Misfit(misfit) = self.summary.content {
            Some(misfit)
        } else {
            None
        }
    }
}

/// Quotes the first three names and counts the rest, for a message. Empty if there are none.
pub(super) fn examples<'a>(mut names: impl Iterator<Item = &'a [u8]>) -> String {
    let quote = |name: &[u8]| {
        format!(
            "\"{}\"",
            name[..name.len().min(EXAMPLE_BYTES_MAX)].escape_ascii()
        )
    };
    let first = Vec::from_iter(names.by_ref().take(EXAMPLES_MAX).map(quote)).join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Quotes names as [`examples`] does. If that leaves out or shortens a name, all names follow in
/// full, one on each line.
pub(super) fn listing(names: &[&[u8]]) -> String {
    let mut text = examples(names.iter().copied());
    if names.len() > EXAMPLES_MAX || names.iter().any(|name| name.len() > EXAMPLE_BYTES_MAX) {
        text.extend(
            names
                .iter()
                .map(|name| format!("\n  \"{}\"", name.escape_ascii())),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_has_every_name_in_full() {
        assert_eq!(listing(&[b"a", b"b"]), r#""a", "b""#);
        assert!(listing(&[b"a", b"b", b"c", b"d\n"]).ends_with("\n  \"d\\n\""));
        assert!(listing(&[&[b'x'; 99]]).contains(&"x".repeat(99)));
    }

    #[test]
    fn another_value_or_expiry_is_a_difference_unless_both_keys_are_about_to_expire() {
        let key = |digest, expiry: Option<u64>| Summary {
            content: Content::Digest(digest),
            expiry: expiry.map(|at| (at, at + 10)),
            ..Summary::default()
        };
        let absent = Summary::default();
        let mut unknown = key(1, None);
        unknown.content = Content::Unknown;
        for (one, two, is_match) in [
            (key(1, None), key(1, None), true),
            (key(1, None), key(2, None), false),
            (key(1, None), key(1, Some(60_000)), false),
            (key(1, Some(60_000)), key(1, Some(61_000)), true),
            (key(1, Some(60_000)), key(1, Some(63_000)), false),
            (key(1, Some(60_000)), absent, false),
            (key(1, Some(100)), absent, true),
            (key(1, Some(100)), key(1, None), false),
            (unknown, unknown, false),
        ] {
            assert_eq!(one.matches(&two, 0), is_match, "{one:?} {two:?}");
            assert_eq!(two.matches(&one, 0), is_match, "{one:?} {two:?}");
        }
    }
}
