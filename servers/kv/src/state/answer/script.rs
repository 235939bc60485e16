//! The reply to a transaction: one reply per command, in order.
//!
//! The log holds only the writes. Other commands between `MULTI` and `EXEC` concern only the
//! serving node, which answers them as it applies the entry: a read sees the writes before it and
//! none after.
//!
//! [`TransactionReplies`] is that node's plan for those replies. The client's session adds to it as
//! commands are queued. A *change* is one write within the entry, and the *map* is the replicated
//! key-value state. Transactions that contain a Lua script use `PrecomputedReply` instead.

use core::ops::Range;
use std::sync::Arc;

use super::{read, write};
use crate::base::budget::VISIT;
use crate::base::timestamp::Now;
use crate::state::command::{self, Command};
use crate::state::operation::Operation;
use crate::state::store::{Observer, Outcome, Store};
use resp::decode::{Args, Decoder, Limits};
use resp::encode::Encoder;

/// No limits, for decoding requests that already passed the limits of their connection.
const ACCEPTED: Limits = Limits {
    args_max: usize::MAX,
    bulk_len_max: usize::MAX,
    request_len_max: usize::MAX,
};

/// How to answer the commands of a transaction.
#[derive(Clone, Debug, Default)]
pub struct TransactionReplies {
    /// The number of leading changes, each answered by its outcome. Most transactions have nothing
    /// else.
    changes: usize,
    /// The commands from the first one that is not a write.
    rest: Option<Arc<Rest>>,
}

/// The commands that follow the leading changes of a transaction.
#[derive(Clone, Debug, Default)]
struct Rest {
    /// The encoded requests that have to be parsed again, concatenated.
    requests: Vec<u8>,
    /// A step for each command.
    steps: Vec<Step>,
    /// The time from which the transaction's TTLs count. Its reads use the same time.
    now: Option<Now>,
}

/// How to answer one command of a transaction.
#[derive(Clone, Debug)]
enum Step {
    /// With the outcome of the next change.
    Change,
    /// From the map. The range locates the request in `Rest::requests`.
    Read(Range<usize>),
    /// From this node's local state. The range locates the request in `Rest::requests`.
    /// [`TransactionReplies::answer_local`] turns this step into `Known`.
    Local(Range<usize>),
    /// With this encoded reply.
    Known(Box<[u8]>),
}

impl TransactionReplies {
    /// Fixes the time of the transaction, unless all its commands are writes.
    pub fn set_time(&mut self, now: Now) {
        if let Some(rest) = &mut self.rest {
            Arc::make_mut(rest).now = Some(now);
        }
    }

    /// The time that [`set_time`](Self::set_time) fixed, if any.
    pub fn time(&self) -> Option<Now> {
        self.rest.as_ref()?.now
    }

    /// Appends a command. `request` is its encoded form, which is kept unless the command is a
    /// write.
    pub fn push(&mut self, command: &Command<'_>, request: &[u8]) {
        // Leading writes are only counted, so a transaction of writes alone allocates nothing here.
        if matches!(command, Command::Write(_)) && self.rest.is_none() {
            self.changes += 1;
            return;
        }

        let rest = Arc::make_mut(self.rest.get_or_insert_default());
        let step = match command {
            Command::Write(_) => Step::Change,
            Command::Read(_) => Step::Read(rest.keep(request)),
            _ => Step::Local(rest.keep(request)),
        };
        rest.steps.push(step);
    }

    /// Calls `answer` for each command that does not depend on the map, and stores its reply.
    pub fn answer_local(&mut self, mut answer: impl FnMut(&Command<'_>, &mut Vec<u8>)) {
        let Some(rest) = &mut self.rest else {
            return;
        };
        let Rest {
            requests, steps, ..
        } = Arc::make_mut(rest);

        for step in steps {
            if let Step::Local(range) = step {
                let mut reply = Vec::new();
                parse_stored(requests, range, |command| answer(command, &mut reply));
                *step = Step::Known(reply.into());
            }
        }
    }

    /// The number of commands.
    pub(crate) fn len(&self) -> usize {
        self.changes + self.steps().len()
    }

    /// The bytes of memory that its requests, steps and stored replies hold.
    pub fn size(&self) -> usize {
        let requests = self.rest.as_ref().map_or(0, |rest| rest.requests.len());
        let known = self.steps().iter().map(|step| match step {
            Step::Known(reply) => reply.len(),
            Step::Change | Step::Read(_) | Step::Local(_) => 0,
        });
        requests + size_of_val(self.steps()) + known.sum::<usize>()
    }

    /// Whether any command reads the map.
    pub fn has_reads(&self) -> bool {
        let mut steps = self.steps().iter();
        steps.any(|step| matches!(step, Step::Read(_)))
    }

    /// Calls `visit` with each key that the transaction's reads name.
    pub fn keys_read(&self, visit: &mut dyn FnMut(&[u8])) {
        let requests = self.rest.as_ref().map_or(&[][..], |rest| &rest.requests);
        for_each_request(requests, |args| {
            if let Ok(Command::Read(read)) = command::parse(args) {
                read.keys(&mut |key| visit(key));
            }
        });
    }

    fn steps(&self) -> &[Step] {
        self.rest.as_ref().map_or(&[], |rest| &rest.steps)
    }

    /// Encodes the replies of the commands that change nothing, from the map as it is at `now`.
    /// Writes are skipped, so the result is a complete reply only if the transaction has none.
    pub fn answer(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        let mut writer = ReplyWriter::new(self, now, encoder);
        while writer.steps.len() > 0 {
            writer.answer_until_change(store);
        }
    }

    /// Applies the transaction's operation, and encodes the replies. They are complete only if the
    /// result is [`Outcome::Done`].
    pub(super) fn apply(
        &self,
        operation: &Operation<'_>,
        store: &mut Store,
        encoder: &mut Encoder<'_>,
    ) -> Outcome {
        let mut now = Now::from(operation.stamp);
        // `EXPIRETIME` needs this node's offset from the wall clock, which the log does not hold.
        now.ahead = self.time().map_or(0, |fixed| fixed.ahead);

        let mut writer = ReplyWriter::new(self, now, encoder);
        let outcome = store.apply_observed(operation, &mut writer);
        if outcome == Outcome::Done {
            // Answer the commands that follow the last change.
            writer.answer_until_change(store);
        }
        outcome
    }
}

impl Rest {
    /// Stores a request, and returns its range in `requests`.
    fn keep(&mut self, request: &[u8]) -> Range<usize> {
        let start = self.requests.len();
        self.requests.extend_from_slice(request);
        start..self.requests.len()
    }
}

/// Parses the stored request in `range`, which was accepted before, and passes it to `visit`.
fn parse_stored(requests: &[u8], range: &Range<usize>, mut visit: impl FnMut(&Command<'_>)) {
    let request = requests.get(range.clone()).unwrap_or_default();
    for_each_request(request, |args| {
        command::parse(args).iter().for_each(&mut visit)
    });
}

/// Decodes concatenated requests that were accepted before, and calls `visit` with the arguments of
/// each.
pub fn for_each_request(mut requests: &[u8], mut visit: impl FnMut(Args<'_>)) {
    let mut decoder = Decoder::new(ACCEPTED);
    while let Ok(Some(request)) = decoder.decode(requests) {
        visit(request.args);
        requests = requests.get(request.consumed..).unwrap_or_default();
    }
}

/// Encodes the replies of a transaction while the store applies its changes.
struct ReplyWriter<'a, 'out> {
    /// The number of leading changes that have not been reached yet.
    changes: usize,
    requests: &'a [u8],
    steps: core::slice::Iter<'a, Step>,
    now: Now,
    encoder: &'a mut Encoder<'out>,
}

impl<'a, 'out> ReplyWriter<'a, 'out> {
    fn new(plan: &'a TransactionReplies, now: Now, encoder: &'a mut Encoder<'out>) -> Self {
        encoder.array(plan.len());
        Self {
            changes: plan.changes,
            requests: plan.rest.as_ref().map_or(&[], |rest| &rest.requests),
            steps: plan.steps().iter(),
            now,
            encoder,
        }
    }

    /// Answers the commands before the next change, and consumes that change's step.
    fn answer_until_change(&mut self, store: &Store) {
        if let Some(left) = self.changes.checked_sub(1) {
            self.changes = left;
            return;
        }
        for step in self.steps.by_ref() {
            match step {
                Step::Change => return,
                Step::Known(reply) => self.encoder.encoded(reply),
                // `TransactionReplies::answer_local` has already replaced these steps.
                Step::Local(_) => {}
                // Once the budget is exceeded the reply is dropped, so skip the work.
                Step::Read(_) if !self.encoder.spend(VISIT) => {}
                Step::Read(range) => {
                    parse_stored(self.requests, range, |command| {
                        if let Command::Read(request) = command {
                            read(store, request, self.now, self.encoder);
                        }
                    });
                }
            }
        }
    }
}

impl Observer for ReplyWriter<'_, '_> {
    fn before(&mut self, store: &Store) {
        self.answer_until_change(store);
    }

    fn after(&mut self, outcome: &Outcome) {
        write(outcome, self.encoder);
    }
}
