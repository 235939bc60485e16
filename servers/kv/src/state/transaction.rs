//! A client's pending transaction: its watched keys, and the commands queued after `MULTI`.
//!
//! Each command is parsed on arrival, so that errors are reported at once. Its change is added to
//! the operation that `EXEC` will replicate, and the form of its reply to a [`TransactionReplies`].
//!
//! A watched key counts as modified if this node has applied a change to it, or if it has expired.
//! It also does if the term has changed, since this node may then lack writes that the client saw.
//! Changes still in flight in the log are caught by the
//! [operation](crate::state::operation::Transaction).

use crate::base::timestamp::{Now, Timestamp};
use crate::state::answer::TransactionReplies;
use crate::state::command::{self, Command, When, Write};
use crate::state::operation::{Draft, TimePlace};
use crate::state::store::{Mark, STRING_BYTES_MAX, Store};

/// The most bytes of requests in one transaction, besides the values of strings.
pub const QUEUED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The most keys that one client may watch.
pub const WATCHED_MAX: usize = 65_536;

/// A client's pending transaction.
#[derive(Debug, Default)]
pub struct Transaction {
    /// The commands since `MULTI`, if one is open.
    pub queue: Option<Queue>,
    /// The watched keys.
    pub watching: Watching,
    /// The hash slot of the first key that was watched or queued.
    pub slot: Option<u16>,
}

/// The commands between `MULTI` and `EXEC`.
#[derive(Debug, Default)]
pub struct Queue {
    /// The changes of the commands, as the operation that `EXEC` will replicate.
    pub draft: Draft,
    /// The form of each command's reply.
    pub plan: TransactionReplies,
    /// Each time as the client gave it, with its position in the draft. `set_times` fills them in.
    times: Vec<(TimePlace, When)>,
    /// The raw requests of the commands, concatenated.
    pub requests: Vec<u8>,
    /// The number of bytes in `requests` that are string values.
    string_bytes: usize,
    /// Whether a command runs a script or publishes a message. All commands are then
    /// [executed speculatively](crate::io::script::Attempt) first.
    pub is_speculative: bool,
    /// Whether a command [has a date](Write::has_delivery_date) that `set_times` cannot convert. In
    /// a group with an offset, the commands are then executed speculatively too.
    pub has_delivery_date: bool,
    /// Whether a command was refused, so that `EXEC` will abort.
    pub is_refused: bool,
}

/// The keys that a client watches.
#[derive(Debug, Default)]
pub struct Watching {
    /// The flag that the store sets when it modifies one of the keys.
    mark: Mark,
    /// Each key, and whether it existed when it was watched.
    keys: Vec<(Box<[u8]>, bool)>,
    /// The total length of the keys.
    size: usize,
    /// The term in which the first key was watched.
    term: u64,
}

impl Transaction {
    /// How many bytes of requests and watched keys wait for `EXEC`.
    pub fn queued(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.requests.len()) + self.watching.size
    }

    /// Records that a command was refused. After `MULTI`, that aborts the transaction.
    pub fn refuse(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.is_refused = true;
        }
    }
}

impl Queue {
    /// The number of queued commands.
    pub fn count(&self) -> i64 {
        i64::try_from(self.plan.len()).unwrap_or(i64::MAX)
    }

    /// Queues a command and the raw request that it was parsed from. Returns `false` if the queue
    /// has no room for it.
    pub fn push(&mut self, command: &Command<'_>, request: &[u8]) -> bool {
        if let Command::Write(write) = command {
            self.string_bytes += write.string_bytes();
        }

        // The values of strings have their own allowance, so that the longest string fits.
        let max = QUEUED_BYTES_MAX + self.string_bytes.min(STRING_BYTES_MAX);
        if self.requests.len() + request.len() > max {
            return false;
        }

        self.requests.extend_from_slice(request);
        self.is_speculative |= matches!(
            command,
            Command::Script(command::Script::Run(_)) | Command::Write(Write::Publish { .. })
        );
        self.plan.push(command, request);
        if let Command::Write(write) = command {
            // The real time is known only at `EXEC`, so a placeholder is used until `set_times`.
            let position = self.draft.add(&write.change(Now::default()));
            self.times.extend(position.zip(write.when()));
            self.has_delivery_date |= write.has_delivery_date();
        }
        true
    }

    /// Writes the absolute times into the queued changes. Relative times count from `now`, the time
    /// of `EXEC`.
    pub fn set_times(&mut self, now: Now) {
        self.plan.set_time(now);
        for (position, when) in &self.times {
            self.draft.set_time(*position, when.since(now));
        }
    }
}

impl Watching {
    /// The number of watched keys.
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// The total length of the watched keys, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// The work that [`require`](Self::require) takes, in the steps of the
    /// [budget](crate::base::budget).
    pub fn steps(&self, store: &Store, now: Timestamp) -> usize {
        self.keys()
            .map(|key| store.fingerprint_steps(key, now))
            .fold(0, usize::saturating_add)
    }

    /// The watched keys, in the order in which they were added.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|(key, _)| &**key)
    }

    /// Watches one more key. Returns the mark that the caller has to register with the store.
    pub fn add(&mut self, key: &[u8], exists: bool, term: u64) -> &Mark {
        if self.keys.is_empty() {
            self.term = term;
        }
        self.size += key.len();
        self.keys.push((key.into(), exists));
        &self.mark
    }

    /// Whether no watched key was modified, as far as this node has applied the log.
    pub fn is_unmodified(&self, store: &Store, now: Timestamp, term: u64) -> bool {
        let is_expired = |(key, existed): &(Box<[u8]>, bool)| *existed && !store.contains(key, now);
        self.keys.is_empty()
            || (self.term == term && !self.mark.is_touched() && !self.keys.iter().any(is_expired))
    }

    /// Makes the transaction conditional on the keys still holding their current values.
    pub fn require(&self, store: &Store, now: Timestamp, draft: &mut Draft) {
        draft.require_nothing();
        for (key, _) in &self.keys {
            draft.require(key, store.fingerprint(key, now));
        }
    }
}
