//! Reads a key range of the caller's store, and compares it with the peer's summary.
//!
//! Both the initiator (`session.rs`) and the responder (`answer.rs`) use these functions. A
//! *summary* is the fingerprint of a range, and `summary.rs` explains how the difference of two
//! summaries identifies a single differing key. All reads go through `scan`, so that its loop is
//! compiled only once.

use super::key::{Key, Range, is_before, shared_len};
use super::summary::{Summary, digest};
use super::{Error, Side, Store};

/// Where a pass ends, if the range does not end first.
#[derive(Clone, Copy)]
pub(super) enum Stop<'a> {
    /// At the first key that is greater than the start of the range. The pass covers at most one
    /// key.
    Next,
    /// After this many keys. The bound is the shortest prefix of the next key that separates it
    /// from them.
    After(usize),
    /// At the key that alone accounts for this difference of two summaries.
    Explains(&'a Summary),
}

/// The result of a pass.
pub(super) struct Part<const KEY: usize> {
    /// The summary of the keys before the stop.
    pub(super) summary: Summary,
    /// The number of those keys.
    pub(super) len: usize,
    /// The digest of the last of those keys, or of the key at which `Stop::Explains` has stopped.
    pub(super) digest: Option<u64>,
    /// Where the pass has stopped; `None` at the end of the range.
    pub(super) stop: Option<Key<KEY>>,
}

/// Reads and summarises the keys of `range` up to `stop`, and checks that they are sorted.
pub(super) fn scan<S: Store, const KEY: usize>(
    store: &mut S,
    range: &Range<KEY>,
    stop: Stop<'_>,
) -> Result<Part<KEY>, Error<S::Error>> {
    let mut part = Part {
        summary: Summary::EMPTY,
        len: 0,
        digest: None,
        stop: None,
    };
    let end = range.end();
    let mut last = None;
    for item in store.items(&range.from) {
        let (owned_key, value_digest) = item.map_err(Error::Store)?;
        let key = owned_key.as_ref();
        if !is_before(key, end) {
            break;
        }

        let previous = last.as_ref().map(AsRef::as_ref);
        let is_in_order = match previous {
            Some(previous) => is_before(previous, Some(key)),
            None => !is_before(key, Some(&range.from)),
        };
        if !is_in_order {
            return Err(Error::Unsorted);
        }

        // If the pass stops at this key, `stop_len` is the length of its prefix that serves as the
        // bound. A shorter bound makes a smaller frame.
        let key_hash = digest(key);
        let stop_len = match stop {
            Stop::Next if is_before(&range.from, Some(key)) => Some(key.len()),
            Stop::After(len) if part.len == len => {
                Some(shared_len(previous.unwrap_or(&[]), key) + 1)
            }
            Stop::Explains(difference) if difference.is_explained_by(key_hash) => {
                part.digest = Some(value_digest);
                Some(key.len())
            }
            Stop::Next | Stop::After(_) | Stop::Explains(_) => None,
        };
        if let Some(len) = stop_len {
            let bound = key.get(..len).unwrap_or(key);
            part.stop = Some(Key::new(bound).ok_or(Error::KeyTooLong)?);
            break;
        }

        part.summary = part
            .summary
            .plus(Summary::from_weight(key_hash, value_digest));
        part.len = part.len.wrapping_add(1);
        part.digest = Some(value_digest);
        last = Some(owned_key);
    }
    Ok(part)
}

/// The summary of a range. The keys are read only if the store does not know it.
pub(super) fn summarise<S: Store, const KEY: usize>(
    store: &mut S,
    range: &Range<KEY>,
) -> Result<Summary, Error<S::Error>> {
    match store.summary(&range.from, range.end()) {
        Some(known) => Ok(known),
        None => Ok(scan(store, range, Stop::After(usize::MAX))?.summary),
    }
}

/// The result of comparing a range of this store with the peer's summary of it.
pub(super) enum Verdict<const KEY: usize> {
    /// The summaries are equal.
    Same,
    /// Only this key differs, and this store has it. The side tells whether the peer has it too.
    One(Key<KEY>, Side),
    /// Several keys differ, or a single key that only the peer has. The fields are the local
    /// summary and key count.
    Unknown(Summary, usize),
}

/// Compares a range with the peer's summary of it, and identifies the key if only one differs and
/// this store has it.
pub(super) fn compare<S: Store, const KEY: usize>(
    store: &mut S,
    range: &Range<KEY>,
    theirs: &Summary,
) -> Result<Verdict<KEY>, Error<S::Error>> {
    let difference = summarise(store, range)?.minus(*theirs);
    if difference == Summary::EMPTY {
        return Ok(Verdict::Same);
    }

    // Look for a key that alone explains the difference. If there is none, the pass reaches the end
    // of the range, and has summarised all of it.
    let part = scan(store, range, Stop::Explains(&difference))?;
    let (Some(key), Some(value_digest)) = (part.stop, part.digest) else {
        return Ok(Verdict::Unknown(part.summary, part.len));
    };

    // If the key's whole contribution is the difference, the peer lacks the key. Otherwise the peer
    // has it with another digest.
    if Summary::of(&key, value_digest).sum == difference.sum {
        return Ok(Verdict::One(key, Side::OnlyHere));
    }
    Ok(Verdict::One(key, Side::Both))
}
