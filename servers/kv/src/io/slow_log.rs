//! `SLOWLOG`: the latest requests and log entries that kept this node's thread busy for a long
//! time.
//!
//! As in Redis, waiting for the network, the disk or other nodes does not count.
//!
//! There are two sources: the server times each client request, and the replication engine times
//! the application of committed entries. The log is in memory only, and each node has its own.

use core::cell::{Cell, RefCell};
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;

use resp::encode::Encoder;

use crate::base::watch::wall_clock;
use crate::state::command;

/// The number of entries that are kept. This and the following values are Redis's defaults and
/// limits.
pub(crate) const LEN_MAX: usize = 128;
/// The default for the shortest duration that counts as slow.
const THRESHOLD_MICROS: i64 = 10_000;
/// The most arguments that an entry records, including the command's name.
const WORDS_MAX: usize = 32;
/// A longer argument is truncated.
const WORD_BYTES_MAX: usize = 128;

/// The slow log of a node.
#[derive(Debug, Default)]
pub struct SlowLog {
    /// The entries, newest first.
    entries: RefCell<VecDeque<Entry>>,
    next_id: Cell<usize>,
    /// The threshold, if a client has set one.
    threshold_micros: Cell<Option<i64>>,
}

#[derive(Debug)]
struct Entry {
    id: usize,
    /// The wall-clock time at which the entry was added, since the Unix epoch.
    at: Duration,
    took: Duration,
    /// The command and its arguments, shortened.
    words: Vec<Vec<u8>>,
    /// The client's address; empty if the slow work was applying an entry of the replicated log.
    address: String,
    /// The client's name, which is empty in the same case.
    name: Vec<u8>,
}

impl SlowLog {
    pub(crate) fn threshold_micros(&self) -> i64 {
        self.threshold_micros.get().unwrap_or(THRESHOLD_MICROS)
    }

    /// Whether work that took this long belongs in the slow log. A negative threshold disables it.
    pub(crate) fn is_slow(&self, took: Duration) -> bool {
        u64::try_from(self.threshold_micros())
            .is_ok_and(|micros| took >= Duration::from_micros(micros))
    }

    /// Records a slow request of the `client` with this address and name, or a slow entry of the
    /// replicated log if there is no client.
    pub(crate) fn add(&self, took: Duration, words: &[&[u8]], client: Option<(SocketAddr, &[u8])>) {
        // If there are too many arguments, the last slot says how many were left out.
        let shown_len = if words.len() > WORDS_MAX {
            WORDS_MAX - 1
        } else {
            words.len()
        };
        let (shown, omitted) = words.split_at(shown_len);
        let more =
            (!omitted.is_empty()).then(|| format!("... ({} more arguments)", omitted.len()).into());

        let mut entries = self.entries.borrow_mut();
        entries.truncate(LEN_MAX - 1);
        entries.push_front(Entry {
            id: self.next_id.replace(self.next_id.get() + 1),
            at: wall_clock(),
            took,
            words: shown.iter().map(|word| shorten(word)).chain(more).collect(),
            address: client
                .map(|(address, _)| address.to_string())
                .unwrap_or_default(),
            name: client.map(|(_, name)| shorten(name)).unwrap_or_default(),
        });
    }

    /// Executes a `SLOWLOG` subcommand or a change of the threshold, and encodes the reply.
    pub(crate) fn answer(&self, command: command::SlowLog, encoder: &mut Encoder<'_>) {
        let mut entries = self.entries.borrow_mut();
        match command {
            command::SlowLog::Get(count) => {
                encoder.array(count.min(entries.len()));
                entries
                    .iter()
                    .take(count)
                    .for_each(|entry| entry.encode(encoder));
            }
            command::SlowLog::Length => encoder.count(entries.len()),
            command::SlowLog::Reset => {
                entries.clear();
                encoder.ok();
            }
            command::SlowLog::SetThreshold(micros) => {
                self.threshold_micros.set(Some(micros));
                encoder.ok();
            }
        }
    }
}

impl Entry {
    /// Encodes the six fields of an entry of `SLOWLOG GET`: id, Unix time in seconds, duration in
    /// microseconds, arguments, client address and client name.
    fn encode(&self, encoder: &mut Encoder<'_>) {
        encoder.array(6);
        encoder.count(self.id);
        encoder.integer(self.at.as_secs().cast_signed());
        encoder.integer(self.took.as_micros().try_into().unwrap_or(i64::MAX));
        encoder.array(self.words.len());
        self.words.iter().for_each(|word| encoder.bulk(word));
        encoder.bulk(self.address.as_bytes());
        encoder.bulk(&self.name);
    }
}

/// Truncates an argument to `WORD_BYTES_MAX`, and notes how many bytes were left out.
fn shorten(word: &[u8]) -> Vec<u8> {
    match word.split_at(word.len().min(WORD_BYTES_MAX)) {
        (whole, []) => whole.to_vec(),
        (start, more) => [start, format!("... ({} more bytes)", more.len()).as_bytes()].concat(),
    }
}
