//! `DUMP` and `RESTORE`: one value, encoded as in a [snapshot](super::snapshot).
//!
//! # Format
//!
//! The payload is not compatible with that of Redis. It consists of:
//!
//! - the magic `kv-value` and a version byte;
//! - the value's *footprint*, its size as `--max-memory` counts it (8 bytes);
//! - whether the value is a string (1 byte);
//! - the bytes of the string, or a collection as `Value::save` writes it;
//! - the CRC-32 of everything before (4 bytes).
//!
//! The footprint lets the memory quota count a payload without decoding it. A payload comes from a
//! client, so `RESTORE` encodes the decoded value again and requires the same bytes. That rules out
//! a false footprint, and items that are repeated or out of order. Every replica decodes the
//! payload from the log, so all releases must accept exactly the same payloads.
//!
//! A stream has the times of its consumers and deliveries. In a client's payload they go by the
//! wall clocks, which groups have in common. In the log they go by the group's time, so the leader
//! [converts](crate::state::command::Write::in_group_time) them first.

use resp::encode::Encoder;

use super::entry::Entry;
use super::{Estimate, Footprint, Input, Outcome, Store, VALUE_BYTES_MAX};
use crate::base::timestamp::{Now, Timestamp};
use crate::state::operation::{Layout, layout};
use crate::state::types::stream::saved_times;
use crate::state::types::{Collection, Value};

/// The magic and the version byte.
const HEAD: &[u8] = b"kv-value\x01";
/// The first byte of a saved stream.
const STREAM_TAG: u8 = 1;
const REFUSED: &str = "ERR DUMP payload version or checksum are wrong: RESTORE takes only what \
     kv's DUMP returned; to copy keys from Redis or Valkey, use `kv import`";
const TOO_LONG: &str = "ERR the payload would exceed the 1 MiB that RESTORE takes: use COPY, \
     `kv backup`, or read the value in parts";

/// `RESTORE`, without its key and its expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dump<'a> {
    /// The bytes that `DUMP` returned.
    pub(crate) payload: &'a [u8],
    /// Whether an existing key is overwritten (`REPLACE`).
    pub(crate) replaces: bool,
}

layout!(struct Dump<'a> { payload, replaces });

/// The `DUMP` payload of a value, or `None` if it would exceed `VALUE_BYTES_MAX`.
fn encode(value: Value<'_>) -> Option<Vec<u8>> {
    let mut out = HEAD.to_vec();
    (value.footprint() as u64, value.string().is_some()).put(&mut out);

    // `extend` writes a string, and `save` a collection; the other one writes nothing. Both
    // truncate their output to bound memory. The checksum then takes a truncated payload over the
    // limit, so that it is refused.
    let string = value.string().unwrap_or_default();
    out.extend(string.iter().take(VALUE_BYTES_MAX));
    value.save(&mut out, &mut |out| out.truncate(VALUE_BYTES_MAX));

    crc32fast::hash(&out).put(&mut out);
    (out.len() <= VALUE_BYTES_MAX).then_some(out)
}

impl<'a> Dump<'a> {
    /// Checks the magic and the checksum. Returns the claimed footprint, whether the value is a
    /// string, and the encoded value.
    fn open(self) -> Option<(u64, bool, &'a [u8])> {
        let (body, checksum) = self.payload.split_last_chunk()?;
        let mut rest = body.strip_prefix(HEAD)?;
        let (footprint, is_string) = Layout::take(&mut rest).ok()?;
        (crc32fast::hash(body).to_le_bytes() == *checksum).then_some((footprint, is_string, rest))
    }

    /// The times in the payload, as `saved_times` gives them. Only a stream with consumers has any.
    fn times(self) -> Vec<(usize, Timestamp)> {
        match self.open() {
            Some((_, false, [STREAM_TAG, saved @ ..])) => saved_times(saved).unwrap_or_default(),
            _ => Vec::new(),
        }
    }

    /// Whether the payload has times, which depend on the group's offset.
    pub(crate) fn has_times(self) -> bool {
        !self.times().is_empty()
    }

    /// The payload with `millis` added to its times, or `None` if that changes nothing.
    pub(crate) fn shifted(self, millis: i64) -> Option<Vec<u8>> {
        let times = (millis != 0).then(|| self.times());
        let times = times.filter(|times| !times.is_empty())?;
        let mut out = self.payload.split_last_chunk::<4>()?.0.to_vec();
        for (distance, time) in times {
            let start = out.len() - distance;
            *out[start..].first_chunk_mut()? = time.saturating_add(millis).0.to_le_bytes();
        }
        crc32fast::hash(&out).put(&mut out);
        Some(out)
    }

    /// Builds the map entry for `key` from the payload. `None` if the payload is invalid.
    fn decode(self, key: &[u8], expiry: Option<Timestamp>) -> Option<Entry> {
        let (_, is_string, mut rest) = self.open()?;
        let len = rest.len() as u64;
        let entry = if is_string {
            Entry::new(key, rest, expiry)
        } else {
            let collection = Collection::load(&mut Input::new(&[], &mut rest, len)).ok()?;
            Entry::with_collection(key, collection, expiry)
        };

        // Loading does not check all invariants of hashes and streams, and a client may break them.
        let is_valid = match entry.value() {
            Value::Hash(hash) => hash.is_valid(),
            Value::Stream(stream) => stream.entries().is_valid(),
            Value::String(_) | Value::List(_) | Value::Set(_) | Value::SortedSet(_) => true,
        };
        (is_valid && encode(entry.value())? == self.payload).then_some(entry)
    }

    /// Adds the cost of a `RESTORE` without decoding it. Replicas must agree on the cost, so these
    /// numbers are part of the log's format.
    pub(super) fn estimate(self, estimate: &mut Estimate<'a>, key: &'a [u8]) {
        let (footprint, is_string, rest) = self.open().unwrap_or_default();

        // The claimed footprint is not verified yet. No payload decodes to more than this cap,
        // which also keeps the sum of many from overflowing.
        let bytes = footprint.min(128 * self.payload.len() as u64) as usize;

        // A list item may take a single byte, so each byte of a collection is expensive.
        estimate.spend_on_key(self.payload.len() * if is_string { 1 } else { 48 });
        estimate.grow(key, bytes);
        estimate.replace(key, bytes, if is_string { rest.len() } else { 0 });
    }
}

impl Store {
    /// Writes the reply to `DUMP`.
    pub(crate) fn dump(&self, key: &[u8], now: Now, encoder: &mut Encoder<'_>) {
        match self.held(key, now.time) {
            None => encoder.null(),
            // The request exceeds its work budget, and gets an error instead.
            Some(value) if !encoder.spend(value.footprint()) => {}
            Some(value) => match encode(value) {
                Some(payload) => {
                    let dump = Dump {
                        payload: &payload,
                        replaces: false,
                    };
                    encoder.bulk(&dump.shifted(-now.ahead).unwrap_or(payload));
                }
                None => encoder.error(TOO_LONG),
            },
        }
    }

    /// Applies `RESTORE`. An expiry `at` that has already been reached deletes the key instead.
    pub(super) fn restore(&mut self, key: &[u8], at: Option<Timestamp>, dump: Dump<'_>) -> Outcome {
        if !dump.replaces && self.contains(key, self.clock) {
            return Outcome::Failed("BUSYKEY Target key name already exists.".into());
        }
        match dump.decode(key, at) {
            None => return Outcome::Failed(REFUSED.into()),
            Some(entry) if entry.is_live(self.clock) => self.put_entry(key, entry),
            Some(_) => _ = self.remove(key),
        }
        Outcome::Done
    }
}
