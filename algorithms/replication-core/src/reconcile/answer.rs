//! The responder of range-based set reconciliation.
//!
//! A *question* from the initiating `Session` lists key ranges, each with the initiator's summary
//! (a fingerprint of its keys). The responder compares each range with its own store, and replies
//! with *claims*: the range is the same, one key differs, or these are its sub-ranges (*parts*)
//! with their summaries or their single keys. `frame.rs` defines the claims.
//!
//! The responder keeps no state, so it serves any number of peers and may restart at any time.

use super::frame::{ANSWER, Claim, QUESTION, Reader, Writer, check, len_min};
use super::key::Range;
use super::scan::{Stop, Verdict, compare, scan};
use super::{Error, Side, Store};

/// A range with up to this many keys is listed key by key, which takes about as many bytes as
/// splitting it.
pub(super) const LISTED_MAX: u8 = 16;
/// A larger range is split into up to `2^3` parts. More parts need more bytes, fewer need more
/// round trips.
const HALVINGS_MAX: u32 = 3;
/// The approximate encoded size of a part, in bytes.
const PART_LEN: usize = 21;

/// Answers a question of a [`Session`](super::Session) from `store`, and returns the frame to send
/// back.
///
/// Ranges that do not fit into `buffer` are left out, and the session asks for them again. `KEY` is
/// the length of the longest key, as in the session.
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

    let mut header = check::<KEY>(question, QUESTION).map_err(|_| Error::Malformed)?;
    header.kind = ANSWER;
    let mut question = Reader::<KEY>::new(question);
    let mut out = Writer::new(buffer, header, &question.range.from);

    while !out.is_full
        && let Some(claim) = question.next()
    {
        let range = &question.range;
        // An arm may write leading parts of the range. It returns the claim for the last part.
        let last = match claim {
            // The initiator has no keys here, so all local keys differ: list them.
            Claim::Empty => describe(&mut store, range, Stop::Next, header.room, &mut out)?,
            Claim::Summary(theirs) => match compare(&mut store, range, &theirs)? {
                Verdict::Same => Claim::Same,
                Verdict::One(key, side) => {
                    // End a part just before the key, so that it is the first key of the last part.
                    out.push(&Claim::Same, Some(&key));
                    if side == Side::Both {
                        Claim::Changed
                    } else {
                        Claim::Missing
                    }
                }
                Verdict::Unknown(_, len) => {
                    describe(&mut store, range, split(len, out.room()), 0, &mut out)?
                }
            },
            // `Open` only bridges a gap between ranges. `check` has rejected the other claims.
            Claim::Open | Claim::Only(_) | Claim::Same | Claim::Missing | Claim::Changed => {
                Claim::Open
            }
        };
        out.push(&last, range.until.as_ref());
    }
    Ok(out.finish())
}

/// Chooses how to split a range with `len` keys: into single keys if they are few, and otherwise
/// into as many parts as fit into `room` bytes, at least two and at most `2^HALVINGS_MAX`.
fn split(len: usize, room: usize) -> Stop<'static> {
    if len <= usize::from(LISTED_MAX) {
        return Stop::Next;
    }
    let fits = |halvings: &u32| PART_LEN << halvings <= room;
    let halvings = (2..=HALVINGS_MAX).rfind(fits).unwrap_or(1);
    // The extra key per part keeps a remainder from becoming one more part.
    Stop::After((len >> halvings) + 1)
}

/// Splits `range` at each `stop`, writes the claims for all parts but the last, and returns the
/// claim for the last part.
///
/// `room` is the number of listed keys that the initiator can hold, and counts as at least
/// `LISTED_MAX`. If the parts exceed that or fill the frame, the returned claim is `Open`, and the
/// initiator asks about the rest again.
fn describe<S: Store, const KEY: usize>(
    store: &mut S,
    range: &Range<KEY>,
    stop: Stop<'_>,
    room: u8,
    out: &mut Writer<'_, KEY>,
) -> Result<Claim, Error<S::Error>> {
    let mut rest = *range;
    for _ in 0..=usize::from(room.max(LISTED_MAX)) {
        let part = scan(store, &rest, stop)?;
        let claim = match (stop, part.digest) {
            (Stop::Next, Some(digest)) => Claim::Only(digest),
            _ => Claim::of(part.summary),
        };
        // A scan that reaches the end of the range has found the last part.
        let Some(bound) = part.stop else {
            return Ok(claim);
        };
        out.push(&claim, Some(&bound));
        if out.is_full {
            break;
        }
        rest.from = bound;
    }
    Ok(Claim::Open)
}
