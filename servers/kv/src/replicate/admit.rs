//! Admission control for client reads and writes.
//!
//! Before a request reaches the engine, its cost is estimated from the applied map. The request is
//! refused if it exceeds its [budget](crate::base::budget) or the memory [quota](super::quota).
//! Otherwise its cost is reserved until it is answered.
//!
//! The server and the blocked clients call `Admission` for each request. The *map* is the
//! replicated key-value state, costs are counted in *steps* (about one byte of a reply each), and
//! the *outbox* is the client's reply buffer. `Taken::Yes` means that the request is or will be
//! answered, perhaps with an error; `Taken::NoRoom` means that the caller must submit it again
//! later.

use std::collections::HashSet;
use std::rc::Rc;

use resp::Protocol;
use resp::encode::Encoder;

use super::long;
use super::quota::{OUT_OF_MEMORY, Quota, Verdict};
use super::replica::{Replica, Taken};
use crate::base::budget::{EXCEEDED, ITEM, NO_ROOM, STEPS_MAX};
use crate::base::outbox::{Cause, Outbox};
use crate::base::timestamp::Now;
use crate::base::version::Version;
use crate::state::answer::{PendingRead, Reply};
use crate::state::command::Write;
use crate::state::operation::{Change, Strings};
use crate::state::store::Cost;
use crate::state::types::stream::BATCH_LEN_MAX;

/// A part of an entry's cost is *variable* if it depends on the size of a key's value. An entry
/// with at most this many such parts stays near its budget, however much its keys grow before it is
/// applied.
const HARMLESS_PARTS_MAX: usize = 16;
/// The longest name of a stream consumer. The name is compared for each delivered entry, and the
/// fixed cost of an item must cover that.
const CONSUMER_BYTES_MAX: usize = 4096;

/// The context for admitting one request: the engine, its quota, and the destination of the reply.
pub(crate) struct Admission<'a> {
    pub(crate) engine: &'a mut dyn Replica,
    pub(crate) quota: &'a Quota,
    pub(crate) outbox: &'a Rc<Outbox>,
    pub(crate) protocol: Protocol,
}

impl Admission<'_> {
    /// Passes a read to the engine, or refuses it. `key` is the read's first key.
    pub(crate) fn read(self, pending_read: PendingRead, key: Option<&[u8]>) -> Taken {
        // Only the leader builds the reply, so other nodes have nothing to measure.
        if !self.engine.leads() {
            return self
                .engine
                .read(pending_read, key, self.outbox, self.protocol);
        }

        let measured =
            self.measure(|encoder| pending_read.preview(self.engine.store(), self.now(), encoder));
        match measured {
            Ok(steps) => self.outbox.with_reservation(steps, || {
                self.engine
                    .read(pending_read, key, self.outbox, self.protocol)
            }),
            Err(text) => self.refuse(text),
        }
    }

    /// Passes a write to the engine, or refuses it before it enters the log.
    pub(crate) fn write(mut self, write: &Write<'_>, reply: Reply) -> Taken {
        self.try_write(write, reply)
            .unwrap_or_else(|error| self.refuse(&error))
    }

    /// Like [`write`](Self::write), but leaves it to the caller to refuse a write that exceeds its
    /// budget or a bound on its size.
    ///
    /// # Errors
    /// The text for the client.
    pub(crate) fn try_write(&mut self, write: &Write<'_>, reply: Reply) -> Result<Taken, String> {
        // The client will be redirected, and the leader does the checks.
        if self.engine.other_leader().is_some() {
            return Ok(self.engine.write(write, reply, self.outbox, self.protocol));
        }
        if self.engine.store().shard().is_some() && self.must_wait_for_relay(write) {
            return Ok(Taken::NoRoom);
        }

        let mut payload = Vec::new();
        let write = write.in_group_time(|| self.engine.time(), &mut payload);
        let (write, cost) = self.shrink_to_budget(write);
        // A large write or a decimal sum waits until the log has the version for it.
        if long::must_raise_bounds_for(&cost, self.engine)
            || (cost.adds_decimals && long::must_make_sums_exact(self.engine))
        {
            return Ok(Taken::NoRoom);
        }
        if cost.consumer_len > CONSUMER_BYTES_MAX {
            return Err(format!(
                "ERR the name of a consumer may have at most {CONSUMER_BYTES_MAX} bytes"
            ));
        }

        // The work of applying the write and the size of its reply share one budget.
        let measured = self.measure(|encoder| {
            if encoder.spend(cost.steps) {
                reply.preview(self.engine.store(), self.now(), encoder);
            }
        });
        let steps = match measured {
            Ok(steps) => steps,
            Err(_) if cost.steps > STEPS_MAX => return Err(EXCEEDED.into()),
            // A retry may succeed once other clients have read their replies.
            Err(NO_ROOM) => return Ok(self.refuse(NO_ROOM)),
            Err(text) => return Err(text.into()),
        };

        match self.quota.judge(&cost, self.engine) {
            Verdict::Pass => {}
            Verdict::Refuse => return Ok(self.refuse(OUT_OF_MEMORY)),
            Verdict::Wait => return Ok(Taken::NoRoom),
        }

        // Writes in flight may enlarge the keys after this estimate, so the replicas must check the
        // budget again. A script is exempt: it takes effect only if its keys still hold the values
        // that its cost was computed from.
        let is_script = matches!(reply, Reply::Precomputed(_));
        let may_exceed = cost.variable_parts > HARMLESS_PARTS_MAX && !is_script;
        if may_exceed && self.enforce_budget() == Taken::NoRoom {
            return Ok(Taken::NoRoom);
        }

        // A write that is refused or redirected at once leaves no pending reply, and must not count
        // against the quota.
        let replies_ahead = self.outbox.waiting();
        let taken = self.outbox.with_reservation(steps, || {
            long::write(self.engine, &write, reply, self.outbox, self.protocol)
        });
        if self.outbox.is_reserved(replies_ahead) {
            self.quota.reserve(&cost, self.engine);
        }
        taken
    }

    /// Returns the write with its cost, after lowering the `COUNT` of an `XREADGROUP` that is too
    /// expensive. Otherwise a consumer with a long backlog in many streams would be refused on
    /// every retry.
    fn shrink_to_budget<'w>(&self, mut write: Write<'w>) -> (Write<'w>, Cost) {
        loop {
            let cost = self.engine.store().cost(&write.operation(self.now()));
            match &mut write {
                // Use at most half of the budget, because entries in flight may add to the cost.
                Write::ReadGroup(read, _)
                    if cost.steps > STEPS_MAX / 2 && read.count > 1 && are_distinct(read.keys) =>
                {
                    // The discarded estimate was work too.
                    self.outbox.spend(cost.steps);

                    // Divide the count by at least eight, so that few rounds are needed. The
                    // streams share a quarter of the budget.
                    let share = STEPS_MAX / 4 / ITEM / read.keys.len().max(1);
                    let count_max = share.min(BATCH_LEN_MAX / 8) as u64;
                    read.count = (read.count / 8).min(count_max).max(1);
                }
                _ => return (write, cost),
            }
        }
    }

    /// Proposes the entry that makes the replicas check the budget of all later entries.
    fn enforce_budget(&mut self) -> Taken {
        // From this version of the log on, every entry is checked already.
        if self.engine.store().version() >= Version::FOURTH {
            return Taken::Yes;
        }

        // No client waits for this entry, so its reply goes to an outbox that is never read.
        self.engine.write(
            &Write::EnforceBudget,
            Reply::Outcome,
            &Rc::default(),
            self.protocol,
        )
    }

    /// Whether the write publishes a message that cannot be relayed to the other shards yet. It
    /// waits while slow shards keep the relay queue full, and until the log has the version (7)
    /// that numbers messages.
    fn must_wait_for_relay(&mut self, write: &Write<'_>) -> bool {
        let is_full = self.engine.hub().outgoing().is_full();
        if !is_full && self.engine.store().version() >= Version::SEVENTH {
            return false;
        }

        let is_relayed = |change| {
            matches!(
                change,
                Change::Publish {
                    is_sharded: false,
                    ..
                }
            )
        };
        let publishes = match *write {
            Write::Publish { is_sharded, .. } => !is_sharded,
            Write::Transaction(transaction) => transaction.changes().any(is_relayed),
            _ => false,
        };
        publishes && (is_full || long::must_raise_bounds(self.engine))
    }

    /// The time of the applied map, which is good enough for an estimate.
    fn now(&self) -> Now {
        self.engine.store().clock().into()
    }

    /// Returns the steps that `encode` takes, or the error for the client if they exceed its
    /// budget. A failed measurement is charged in full.
    fn measure(&self, encode: impl FnOnce(&mut Encoder<'_>)) -> Result<usize, &'static str> {
        let budget = self.outbox.budget();
        Encoder::measure(self.protocol, budget, encode).ok_or_else(|| {
            self.outbox.spend(budget);
            Cause::Read.refusal(budget)
        })
    }

    /// Answers the request with an error.
    fn refuse(&self, text: &str) -> Taken {
        self.outbox
            .answer(self.protocol, |encoder| encoder.error(text));
        Taken::Yes
    }
}

/// Whether no stream is named twice. A request that repeats a stream is expensive by mistake, not
/// because of a backlog, so its batches are not shortened.
fn are_distinct(keys: Strings<'_>) -> bool {
    let mut seen = HashSet::new();
    keys.iter().all(|key| seen.insert(key))
}
