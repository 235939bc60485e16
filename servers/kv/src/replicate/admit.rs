//! Admission control for client reads and writes: checks and reserves their
//! [budget](crate::base::budget) and the [quota](super::quota).

use std::collections::HashSet;
use std::rc::Rc;

use resp::Protocol;
use resp::encode::Encoder;

use super::long;
use super::quota::{OUT_OF_MEMORY, Quota, Verdict};
use super::replica::{Replica, Taken};
use crate::base::budget::{EXCEEDED, ITEM, STEPS_MAX};
use crate::base::outbox::{Cause, Outbox};
use crate::base::timestamp::Now;
use crate::base::version::Version;
use crate::state::answer::{Inquiry, Reply};
use crate::state::command::Write;
use crate::state::operation::{Change, Strings};
use crate::state::store::Cost;
use crate::state::types::stream::BATCH_LEN_MAX;

/// An entry with so few variable parts stays near its budget whatever its keys come to hold.
const HARMLESS_PARTS_MAX: usize = 16;
/// Names are compared for each entry that is delivered, which the cost of an item has to cover.
const CONSUMER_BYTES_MAX: usize = 4096;

/// An engine, and where the reply to a request goes.
pub(crate) struct Admission<'a> {
    pub(crate) engine: &'a mut dyn Replica,
    pub(crate) quota: &'a Quota,
    pub(crate) outbox: &'a Rc<Outbox>,
    pub(crate) protocol: Protocol,
}

impl Admission<'_> {
    /// Hands over a read, or refuses it. `key` is its first one.
    pub(crate) fn read(self, question: Inquiry, key: Option<&[u8]>) -> Taken {
        if !self.engine.leads() {
            return self.engine.read(question, key, self.outbox, self.protocol);
        }
        let measured =
            self.measure(|encoder| question.preview(self.engine.store(), self.now(), encoder));
        match measured {
            Ok(steps) => self.outbox.promise(steps, || {
                self.engine.read(question, key, self.outbox, self.protocol)
            }),
            Err(text) => self.refuse(text),
        }
    }

    /// Hands over a write, or refuses it before it enters the log.
    pub(crate) fn write(mut self, write: &Write<'_>, reply: Reply) -> Taken {
        if self.engine.other_leader().is_some() {
            return self.engine.write(write, reply, self.outbox, self.protocol);
        }
        if self.engine.store().shard().is_some() && self.must_wait_for_relay(write) {
            return Taken::NoRoom;
        }
        let (ref write, cost) = self.fit(*write);
        if long::must_raise_bounds_for(&cost, self.engine) {
            return Taken::NoRoom;
        }
        if cost.consumer_len > CONSUMER_BYTES_MAX {
            return self.refuse(&format!(
                "ERR the name of a consumer may have at most {CONSUMER_BYTES_MAX} bytes"
            ));
        }
        let measured = self.measure(|encoder| {
            if encoder.spend(cost.steps) {
                reply.preview(self.engine.store(), self.now(), encoder);
            }
        });
        let steps = match measured {
            Ok(steps) => steps,
            Err(_) if cost.steps > STEPS_MAX => return self.refuse(EXCEEDED),
            Err(text) => return self.refuse(text),
        };
        match self.quota.judge(&cost, self.engine) {
            Verdict::Pass => {}
            Verdict::Refuse => return self.refuse(OUT_OF_MEMORY),
            Verdict::Wait => return Taken::NoRoom,
        }
        // A script is exempt: it takes place only if its keys hold what it has paid for.
        let is_script = matches!(reply, Reply::Foreseen(_));
        let may_exceed = cost.variable_parts > HARMLESS_PARTS_MAX && !is_script;
        if may_exceed && self.enforce_budget() == Taken::NoRoom {
            return Taken::NoRoom;
        }
        let place = self.outbox.waiting();
        let taken = self.outbox.promise(steps, || {
            long::write(self.engine, write, reply, self.outbox, self.protocol)
        });
        if self.outbox.is_reserved(place) {
            self.quota.reserve(&cost, self.engine);
        }
        taken
    }

    /// A write and its cost. A consumer with a long backlog in many streams is given shorter
    /// batches, because no retry of its request could pass otherwise.
    fn fit<'w>(&self, mut write: Write<'w>) -> (Write<'w>, Cost) {
        loop {
            let cost = self.engine.store().cost(&write.operation(self.now()));
            match &mut write {
                // The rest of the budget is left for entries in flight.
                Write::ReadGroup(read, _)
                    if cost.steps > STEPS_MAX / 2 && read.count > 1 && are_distinct(read.keys) =>
                {
                    self.outbox.spend(cost.steps);
                    let share = STEPS_MAX / 4 / ITEM / read.keys.len().max(1);
                    read.count = (read.count / 8)
                        .min(share.min(BATCH_LEN_MAX / 8) as u64)
                        .max(1);
                }
                _ => return (write, cost),
            }
        }
    }

    /// Makes the replicas check the budget of all later entries. The engine refuses that while a
    /// member may run an earlier release, and then the leader's own check has to do.
    fn enforce_budget(&mut self) -> Taken {
        if self.engine.store().version() >= Version::FOURTH {
            return Taken::Yes;
        }
        self.engine.write(
            &Write::EnforceBudget,
            Reply::Outcome,
            &Rc::default(),
            self.protocol,
        )
    }

    /// A write that publishes waits for slow shards, and for the version that numbers messages.
    fn must_wait_for_relay(&mut self, write: &Write<'_>) -> bool {
        let is_full = self.engine.hub().outgoing().is_full();
        if !is_full && self.engine.store().version() >= Version::SEVENTH {
            return false;
        }
        let is_relayed = |it| {
            matches!(
                it,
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

    fn measure(&self, write: impl FnOnce(&mut Encoder<'_>)) -> Result<usize, &'static str> {
        let budget = self.outbox.budget();
        Encoder::measure(self.protocol, budget, write).ok_or_else(|| {
            self.outbox.spend(budget);
            Cause::Read.refusal(budget)
        })
    }

    fn refuse(&self, text: &str) -> Taken {
        self.outbox
            .answer(self.protocol, |encoder| encoder.error(text));
        Taken::Yes
    }
}

/// A request that names a stream many times is a mistake, and has no backlog to shorten.
fn are_distinct(keys: Strings<'_>) -> bool {
    let mut seen = HashSet::new();
    keys.iter().all(|key| seen.insert(key))
}
