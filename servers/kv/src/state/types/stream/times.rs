//! Finds the times in a saved stream, so that `DUMP` and `RESTORE` can convert them in place.
//!
//! Loading the stream and saving it again would cost many times the work that is budgeted for the
//! payload. This follows the layout of `Stream::save` and `Group::save`.

use super::Id;
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout, Strings};

/// Each time in a saved stream, with its distance in bytes from the end of `saved`.
pub(crate) fn saved_times(mut saved: &[u8]) -> Result<Vec<(usize, Timestamp)>, DecodeError> {
    let rest = &mut saved;
    let mut times = Vec::new();
    let mut take_time = |rest: &mut &[u8]| {
        let distance = rest.len();
        Timestamp::take(rest).map(|time| times.push((distance, time)))
    };

    let ((_digest, _last), (_deleted, _added)) = <((u64, Id), (Id, u64))>::take(rest)?;
    for _ in 0..u64::take(rest)? {
        let _entry = <(Id, Strings<'_>)>::take(rest)?;
    }
    for _ in 0..u64::take(rest)? {
        let (_group, (_last, _read)) = <(&[u8], (Id, Option<u64>))>::take(rest)?;
        for _ in 0..u64::take(rest)? {
            let _consumer = <&[u8]>::take(rest)?;
            take_time(rest)?;
            let was_active = bool::take(rest)?;
            if was_active {
                take_time(rest)?;
            }
            for _ in 0..u64::take(rest)? {
                let _pending = Id::take(rest)?;
                take_time(rest)?;
                let _deliveries = u64::take(rest)?;
            }
        }
    }
    Ok(times)
}
