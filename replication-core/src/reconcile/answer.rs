//! The side that answers. It keeps no state, so it serves any number of peers and may restart at any time.

use super::frame::{ANSWER, Claim, Header, QUESTION, Reader, Writer, len_min};
use super::key::{Range, shared_len};
use super::store::{Store, Verdict, compare, copy, within};
use super::{Error, Side, Summary};

/// A range with up to this many keys is listed: that takes about as many bytes as to split it.
pub(super) const LISTED_MAX: usize = 16;
/// A larger one is split into up to `2^3` parts. More parts need more bytes, fewer need more round trips.
const HALVINGS_MAX: u32 = 3;
/// What a part takes in a frame, roughly.
const PART_LEN: usize = 21;

/// Answers a question of a [`Session`](super::Session) from `store`, and returns the frame to send back.
///
/// What does not fit into `buffer` is left out, and the session asks for it again. `KEY` is the length of the longest key, as in the
/// session.
///
/// # Errors
///
/// [`Error`]. Send nothing: the session repeats its question.
pub fn answer<'a, const KEY: usize, S: Store>(
    mut store: S,
    question: &[u8],
    buffer: &'a mut [u8],
) -> Result<&'a [u8], Error<S::Error>> {
    if buffer.len() < len_min(KEY) {
        return Err(Error::BufferTooSmall);
    }
    let mut question = Reader::<KEY>::new(question, QUESTION).map_err(|_| Error::Malformed)?;
    let header = Header {
        kind: ANSWER,
        ..question.header
    };
    let mut out = Writer::new(buffer, header, &question.range.from);
    while !out.is_full
        && let Some(claim) = question.next()
    {
        let range = &question.range;
        let until = range.until.as_ref();
        // How many keys to list, and how many of them make one part.
        let (len, part_len) = match claim {
            Claim::Empty => (usize::from(header.room).max(LISTED_MAX), 1),
            Claim::Summary(theirs) => match compare(&mut store, range, theirs)? {
                Verdict::Same => {
                    out.push(&Claim::Same, until)?;
                    continue;
                }
                Verdict::One(key, side) => {
                    let is_changed = side == Side::Both;
                    let claim = if is_changed {
                        Claim::Changed
                    } else {
                        Claim::Missing
                    };
                    out.push(&Claim::Same, Some(&key))?;
                    out.push(&claim, until)?;
                    continue;
                }
                Verdict::Unknown(_, count) => (usize::MAX, part_len(count, out.room())),
            },
            Claim::Open | Claim::Only(_) | Claim::Same | Claim::Missing | Claim::Changed => {
                out.push(&Claim::Open, until)?;
                continue;
            }
        };
        describe(&mut store, range, len, part_len, &mut out)?;
    }
    Ok(out.finish())
}

/// How many of `count` keys make a part, so that all parts fit into `room` bytes if two do.
fn part_len(count: usize, room: usize) -> usize {
    if count <= LISTED_MAX {
        return 1;
    }
    let fits = |halvings: &u32| PART_LEN << halvings <= room;
    let halvings = (2..=HALVINGS_MAX).rfind(fits).unwrap_or(1);
    (count >> halvings) + 1
}

/// Describes the first `len` keys of a range, in parts of `part_len` keys. A part of one key is given as that key and its digest.
fn describe<S: Store, const KEY: usize>(
    store: &mut S,
    range: &Range<KEY>,
    mut len: usize,
    part_len: usize,
    out: &mut Writer<'_, KEY>,
) -> Result<(), Error<S::Error>> {
    let is_list = part_len == 1;
    // A list begins with the empty range before its first key.
    let (mut part, mut left) = (Claim::Empty, if is_list { 0 } else { part_len });
    let mut summary = Summary::EMPTY;
    let mut last = None;
    for item in within(store, range) {
        let (whole, digest) = item?;
        let key = whole.as_ref();
        if left == 0 {
            // Between two parts, the shortest beginning of the key that is after the last one will do.
            let last = last.as_ref().map(AsRef::as_ref).filter(|_| !is_list);
            let short = last.and_then(|last| key.get(..=shared_len(last, key)));
            let bound = copy(short.unwrap_or(key))?;
            if part != Claim::Empty && bound == out.at {
                return Err(Error::Unsorted);
            }
            out.push(&part, Some(&bound))?;
            if out.is_full || len == 0 {
                return out.push(&Claim::Open, range.until.as_ref());
            }
            (summary, left) = (Summary::EMPTY, part_len);
        }
        part = if is_list {
            Claim::Only(digest)
        } else {
            summary = summary.plus(Summary::of(key, digest));
            Claim::Summary(summary)
        };
        (last, left, len) = (Some(whole), left - 1, len.saturating_sub(1));
    }
    out.push(&part, range.until.as_ref())
}
