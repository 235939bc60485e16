//! The encoding of requests and records between nodes.
//!
//! A record travels as two RESP strings: a header of five decimal numbers that are separated by
//! spaces, and the value, which is empty for a tombstone. The numbers are:
//!
//! - the hybrid logical time of the version,
//! - the id of the node that wrote the record,
//! - the expiry in milliseconds since 1970, or 0 for none,
//! - the *idle time*: the milliseconds since the record was last used, which eviction goes by,
//! - 1 for a value, or 0 for a tombstone.
//!
//! Earlier releases use the same format, so it must not change.

use core::str;

use clocks::hybrid::Time;
use resp::decode::Limits;

use crate::batch_budget::BATCH_BYTES_MAX;
use crate::operation::Outcome;
use crate::record::{Bytes, Millis, Record, Version};

/// The limits on a request from another node. A sequence may be as long as a batch with its last
/// command, and grows on the way, because `MGET k k` becomes `2 GET k 2 GET k`.
pub const LIMITS: Limits = Limits {
    args_max: BATCH_BYTES_MAX / 4,
    request_len_max: 3 * BATCH_BYTES_MAX,
    ..Limits::TRUSTED
};

/// Encodes a request to another node.
pub fn request(args: &[&[u8]]) -> Vec<u8> {
    let len: usize = args.iter().map(|arg| arg.len()).sum();
    // The extra 100 bytes are for the framing.
    let mut request = Vec::with_capacity(len + 100);
    resp::encode::request(&mut request, args.iter().copied());
    request
}

/// Encodes `CACHE.PUT` or `CACHE.LEND`, which carry the record of a key.
pub fn record_request(command: &[u8], key: &[u8], record: &Record) -> Vec<u8> {
    let value = record.value.as_deref().unwrap_or_default();
    request(&[command, key, header(record, 0).as_bytes(), value])
}

/// Encodes a record's header. `idle` is the time since its last use.
pub fn header(record: &Record, idle: Millis) -> String {
    let Version { time, id } = record.version;
    let expires_at = record.expires_at.unwrap_or(0);
    let has_value = u8::from(record.value.is_some());
    format!("{} {id} {expires_at} {idle} {has_value}", time.bits())
}

/// Decodes a record and its idle time from its header and value. Returns `None` if the header is
/// malformed.
pub fn record(header: &[u8], value: &[u8]) -> Option<(Record, Millis)> {
    let mut numbers = str::from_utf8(header).ok()?.split(' ');
    let mut next = || numbers.next()?.parse::<u64>().ok();
    let time = next()?;
    let id = next()?;
    let expires_at = next()?;
    let idle = next()?;
    let has_value = next()?;

    let record = Record {
        value: (has_value == 1).then(|| value.into()),
        version: version(time, u16::try_from(id).ok()?),
        expires_at: Some(expires_at).filter(|at| *at != 0),
    };
    Some((record, idle))
}

/// Builds a version from its time and node id.
pub fn version(time: u64, id: u16) -> Version {
    Version {
        time: Time::from_bits(time),
        id,
    }
}

/// Encodes the answer to a request for one record, which is null if there is none.
pub fn encode_record(record: Option<&Record>) -> Outcome {
    let Some(record) = record else {
        return Outcome::Null;
    };
    Outcome::Array(vec![
        Outcome::Value(header(record, 0).into_bytes().into()),
        Outcome::Value(record.value.clone().unwrap_or_default()),
    ])
}

/// Decodes the output of [`encode_record`]. Returns `None` if there is no record, or it is
/// malformed.
pub fn decode_record(outcome: &Outcome) -> Option<Record> {
    let [Outcome::Value(header), Outcome::Value(value)] = outcome.items() else {
        return None;
    };
    Some(record(header, value)?.0)
}

/// One item of the answer to `CACHE.PULL`: a key, its record, and its idle time.
pub type Moved = (Bytes, Record, Millis);

/// Encodes the answer to `CACHE.PULL` as a flat array: the next cursor, or 0 at the end, and then
/// the key, the header and the value of each record.
pub fn encode_batch(next: u32, moved: &[Moved]) -> Outcome {
    let mut items = Vec::with_capacity(1 + 3 * moved.len());
    items.push(Outcome::Integer(next.into()));
    for (key, record, idle) in moved {
        items.push(Outcome::Value(key.clone()));
        items.push(Outcome::Value(header(record, *idle).into_bytes().into()));
        items.push(Outcome::Value(record.value.clone().unwrap_or_default()));
    }
    Outcome::Array(items)
}

/// Decodes the output of [`encode_batch`] into the next cursor and the records.
pub fn decode_batch(outcome: Outcome) -> Option<(u32, Vec<Moved>)> {
    let [Outcome::Integer(next), rest @ ..] = outcome.items() else {
        return None;
    };
    let (triples, []) = rest.as_chunks::<3>() else {
        return None;
    };

    let moved = triples.iter().map(|triple| match triple {
        [
            Outcome::Value(key),
            Outcome::Value(header),
            Outcome::Value(value),
        ] => {
            let (record, idle) = record(header, value)?;
            Some((key.clone(), record, idle))
        }
        _ => None,
    });
    Some((u32::try_from(*next).ok()?, moved.collect::<Option<_>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_as_they_were_sent() {
        for value in [None, Some(Bytes::from(b"a\r\n".as_slice()))] {
            for expires_at in [None, Some(1234)] {
                let version = version(77, 3);
                let sent = Record {
                    value: value.clone(),
                    version,
                    expires_at,
                };
                assert_eq!(
                    decode_record(&encode_record(Some(&sent))),
                    Some(sent.clone())
                );
                let moved = vec![(Bytes::from(b"key".as_slice()), sent, 5)];
                assert_eq!(decode_batch(encode_batch(9, &moved)), Some((9, moved)));
            }
        }
    }

    #[test]
    fn records_have_their_released_form() {
        let text = |text: &str| Bytes::from(text.as_bytes());
        let record = Record {
            value: Some(text("value")),
            version: version(77, 3),
            expires_at: Some(1234),
        };
        let answer = ["77 3 1234 0 1", "value"].map(|item| Outcome::Value(text(item)));
        assert_eq!(encode_record(Some(&record)), Outcome::Array(answer.into()));
        let mut items = vec![Outcome::Integer(9)];
        items.extend(["key", "77 3 1234 5 1", "value"].map(|item| Outcome::Value(text(item))));
        assert_eq!(
            encode_batch(9, &[(text("key"), record, 5)]),
            Outcome::Array(items)
        );
    }

    proptest::proptest! {
        #[test]
        fn any_header_is_read_or_refused(header in proptest::collection::vec(0u8..=255, 0..40)) {
            let _ = record(&header, b"");
        }
    }
}
