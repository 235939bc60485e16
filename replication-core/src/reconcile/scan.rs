//! One pass over a range of the store. All reads go through here, so the loop is compiled once.

use super::key::{Key, Range, is_before, shared_len};
use super::summary::{Summary, digest};
use super::{Error, Side, Store};

/// Where a pass ends, if the range does not end first.
#[derive(Clone, Copy)]
pub(super) enum Stop<'a> {
    /// At the first key after the beginning of the range.
    Next,
    /// After this many keys, at the shortest bound before the next one.
    After(usize),
    /// At the key that alone accounts for this difference of two summaries.
    Named(&'a Summary),
}

/// The result of a pass.
pub(super) struct Part<const KEY: usize> {
    /// The summary of the keys before the stop.
    pub(super) summary: Summary,
    /// The number of those keys.
    pub(super) len: usize,
    /// The digest of the last of those keys, or of the key at which `Stop::Named` has stopped.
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
        let (whole, value) = item.map_err(Error::Store)?;
        let key = whole.as_ref();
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
        let weight = digest(key);
        let stop_len = match stop {
            Stop::Next if is_before(&range.from, Some(key)) => Some(key.len()),
            Stop::After(len) if part.len == len => {
                Some(shared_len(previous.unwrap_or(&[]), key) + 1)
            }
            Stop::Named(difference) if difference.is_explained_by(weight) => {
                part.digest = Some(value);
                Some(key.len())
            }
            Stop::Next | Stop::After(_) | Stop::Named(_) => None,
        };
        if let Some(len) = stop_len {
            let bound = key.get(..len).unwrap_or(key);
            part.stop = Some(Key::new(bound).ok_or(Error::KeyTooLong)?);
            break;
        }

        part.summary = part.summary.plus(Summary::from_weight(weight, value));
        part.len = part.len.wrapping_add(1);
        part.digest = Some(value);
        last = Some(whole);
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

/// How a range of this store relates to the summary that the peer has of it.
pub(super) enum Verdict<const KEY: usize> {
    Same,
    /// Only this key differs, and this store has it.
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

    let part = scan(store, range, Stop::Named(&difference))?;
    let (Some(key), Some(value)) = (part.stop, part.digest) else {
        return Ok(Verdict::Unknown(part.summary, part.len));
    };

    // If the key's whole contribution is the difference, the peer lacks the key. Otherwise the peer
    // has it with another digest.
    if Summary::of(&key, value).sum == difference.sum {
        return Ok(Verdict::One(key, Side::OnlyHere));
    }
    Ok(Verdict::One(key, Side::Both))
}
