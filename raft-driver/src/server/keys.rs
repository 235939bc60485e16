//! The idempotency keys of recent commands, and their answers.
//!
//! Which keys it holds follows from the log alone, so all members skip the same commands. No key is
//! dropped before its time: a full table refuses new ones instead. Answers are only a cache.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::sync::Arc;

use super::prelude::*;

/// These two decide which commands are applied, so they are part of the format.
const KEYS_BYTES_MAX: usize = 256 << 20;
const OVERHEAD_BYTES: usize = 128;
const ANSWERS_BYTES_MAX: usize = 64 << 20;

#[derive(Clone)]
pub(super) struct Record {
    key: Arc<[u8]>,
    /// On the cluster's clock, in microseconds.
    until: u64,
    answer: Option<Arc<[u8]>>,
}

#[derive(Default)]
pub(super) struct Keys {
    /// The oldest first. They are numbered from `first` on.
    records: VecDeque<Record>,
    first: u64,
    numbers: HashMap<Arc<[u8]>, u64>,
    /// The number of oldest records whose answers have been evicted.
    forgotten: usize,
    keys_bytes: usize,
    answers_bytes: usize,
}

pub(super) enum Seen<'a> {
    New,
    Applied(Option<&'a [u8]>),
    NoRoom,
}

fn len(answer: Option<Arc<[u8]>>) -> usize {
    answer.map_or(0, |answer| answer.len())
}

impl Keys {
    #[inline]
    pub(super) fn expire(&mut self, now: u64) {
        if !self.records.is_empty() {
            self.drop_expired(now);
        }
    }

    fn drop_expired(&mut self, now: u64) {
        while let Some(record) = self.records.pop_front_if(|record| record.until < now) {
            self.numbers.remove(&record.key);
            self.first += 1;
            self.forgotten = self.forgotten.saturating_sub(1);
            self.keys_bytes -= record.key.len() + OVERHEAD_BYTES;
            self.answers_bytes -= len(record.answer);
        }
    }

    pub(super) fn look_up(&self, key: &[u8]) -> Seen<'_> {
        let record = |number: &u64| self.records.get(usize::try_from(number - self.first).ok()?);
        match self.numbers.get(key).and_then(record) {
            Some(record) => Seen::Applied(record.answer.as_deref()),
            None if self.keys_bytes >= KEYS_BYTES_MAX => Seen::NoRoom,
            None => Seen::New,
        }
    }

    /// The key is [new](Seen::New). Returns the number of its record, which has no answer yet.
    pub(super) fn insert(&mut self, key: &[u8], until: u64) -> u64 {
        let (key, number) = (Arc::from(key), self.first + self.records.len() as u64);
        self.numbers.insert(Arc::clone(&key), number);
        self.keys_bytes += key.len() + OVERHEAD_BYTES;
        let answer = None;
        self.records.push_back(Record { key, until, answer });
        number
    }

    /// Records get their answers in order, and once. This one may have expired since its insertion.
    pub(super) fn keep_answer(&mut self, number: u64, answer: &[u8]) {
        let position = (number.checked_sub(self.first)).and_then(|it| usize::try_from(it).ok());
        if let Some(record) = position.and_then(|it| self.records.get_mut(it))
            && (1..=ANSWERS_BYTES_MAX / 2).contains(&answer.len())
        {
            self.answers_bytes += answer.len();
            record.answer = Some(Arc::from(answer));
        }
        while self.answers_bytes > ANSWERS_BYTES_MAX
            && let Some(oldest) = self.records.get_mut(self.forgotten)
        {
            self.answers_bytes -= len(oldest.answer.take());
            self.forgotten += 1;
        }
    }

    pub(super) fn freeze(&self) -> Vec<Record> {
        self.records.iter().cloned().collect()
    }

    /// Their number, and for each its time, its key and its answer, which is empty if it is lost.
    pub(super) fn write(records: &[Record], out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&(records.len() as u64).to_le_bytes())?;
        records.iter().try_for_each(|record| {
            out.write_all(&record.until.to_le_bytes())?;
            write_section(out, &record.key)?;
            write_section(out, record.answer.as_deref().unwrap_or_default())
        })
    }

    pub(super) fn read(from: &mut dyn Read) -> io::Result<Self> {
        let mut keys = Keys::default();
        for _ in 0..u64::from_le_bytes(read_array(from)?) {
            let until = u64::from_le_bytes(read_array(from)?);
            let (key, answer) = (read_section(from)?, read_section(from)?);
            if let Seen::New = keys.look_up(&key) {
                let number = keys.insert(&key, until);
                keys.keep_answer(number, &answer);
            }
        }
        Ok(keys)
    }
}

pub(super) fn read_array<const N: usize>(from: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes).map(|()| bytes)
}

/// Reads a byte string with a four-byte length prefix.
pub(super) fn write_section(out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    out.write_all(&len.to_le_bytes())?;
    out.write_all(bytes)
}

pub(super) fn read_section(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let (len, mut bytes) = (u32::from_le_bytes(read_array(from)?), Vec::new());
    match from.take(len.into()).read_to_end(&mut bytes)? as u64 == u64::from(len) {
        true => Ok(bytes),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
