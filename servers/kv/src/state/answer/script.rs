//! The reply to a transaction: one reply per command, in order.
//!
//! The log holds only the writes. Other commands between `MULTI` and `EXEC` concern only the
//! serving node, which answers them as it applies the entry: a read sees the writes before it and
//! none after.

use core::ops::Range;
use std::sync::Arc;

use super::{read, write};
use crate::base::budget::VISIT;
use crate::base::timestamp::Now;
use crate::state::command::{self, Command};
use crate::state::operation::{Change, Operation};
use crate::state::store::{Observer, Outcome, Store};
use resp::decode::{Args, Decoder, Limits};
use resp::encode::Encoder;

/// Requests that were accepted before.
const ACCEPTED: Limits = Limits {
    args_max: usize::MAX,
    bulk_len_max: usize::MAX,
    request_len_max: usize::MAX,
};

/// How to answer the commands of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script {
    /// The number of leading changes, each answered by its outcome. Most transactions have nothing
    /// else.
    changes: usize,
    rest: Option<Arc<Rest>>,
}

/// What follows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Rest {
    /// The requests that are looked at again, one after the other.
    requests: Vec<u8>,
    /// A step for each command.
    steps: Vec<Step>,
    /// The time from which the transaction's TTLs count, and so that of its reads.
    now: Option<Now>,
}

/// How to answer one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// By what the next change comes to.
    Change,
    /// By what the map holds; the request is the one that lies there.
    Read(Range<usize>),
    /// By what this node knows; the request is the one that lies there.
    Ask(Range<usize>),
    /// By this reply.
    Known(Box<[u8]>),
}

impl Script {
    /// Fixes the time of the transaction, if it has more than changes.
    pub fn set_time(&mut self, now: Now) {
        if let Some(rest) = &mut self.rest {
            Arc::make_mut(rest).now = Some(now);
        }
    }

    /// The time that was fixed.
    pub fn time(&self) -> Option<Now> {
        self.rest.as_ref()?.now
    }

    /// Adds a command, which came as this request.
    pub fn push(&mut self, command: &Command<'_>, request: &[u8]) {
        if matches!(command, Command::Write(_)) && self.rest.is_none() {
            self.changes += 1;
            return;
        }
        let rest = Arc::make_mut(self.rest.get_or_insert_default());
        let step = match command {
            Command::Write(_) => Step::Change,
            Command::Read(_) => Step::Read(rest.keep(request)),
            _ => Step::Ask(rest.keep(request)),
        };
        rest.steps.push(step);
    }

    /// Lets `answer` answer what does not depend on the map.
    pub fn ask(&mut self, mut answer: impl FnMut(&Command<'_>, &mut Vec<u8>)) {
        let Some(rest) = &mut self.rest else {
            return;
        };
        let Rest {
            requests, steps, ..
        } = Arc::make_mut(rest);
        for step in steps {
            if let Step::Ask(place) = step {
                let mut reply = Vec::new();
                understand(requests, place, |command| answer(command, &mut reply));
                *step = Step::Known(reply.into());
            }
        }
    }

    /// How many commands there are.
    pub fn len(&self) -> usize {
        self.changes + self.steps().len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many bytes it keeps.
    pub fn size(&self) -> usize {
        let requests = self.rest.as_ref().map_or(0, |rest| rest.requests.len());
        let known = self.steps().iter().map(|step| match step {
            Step::Known(reply) => reply.len(),
            Step::Change | Step::Read(_) | Step::Ask(_) => 0,
        });
        requests + size_of_val(self.steps()) + known.sum::<usize>()
    }

    /// Whether the map has to be looked at.
    pub fn has_reads(&self) -> bool {
        let mut steps = self.steps().iter();
        steps.any(|step| matches!(step, Step::Read(_)))
    }

    /// Shows each key that its reads name.
    pub fn keys_read(&self, show: &mut dyn FnMut(&[u8])) {
        let requests = self.rest.as_ref().map_or(&[][..], |rest| &rest.requests);
        accepted(requests, |args| {
            if let Ok(Command::Read(read)) = command::parse(args) {
                read.keys(&mut |key| show(key));
            }
        });
    }

    fn steps(&self) -> &[Step] {
        self.rest.as_ref().map_or(&[], |rest| &rest.steps)
    }

    /// Answers the commands that change nothing, from the map as it is at `now`.
    pub fn answer(&self, store: &Store, now: Now, encoder: &mut Encoder<'_>) {
        let mut teller = Teller::new(self, now, encoder);
        while teller.steps.len() > 0 {
            teller.go_on(store);
        }
    }

    /// Applies the transaction's operation. The replies are whole only if it comes to [`Outcome::Done`].
    pub(super) fn apply(
        &self,
        operation: &Operation<'_>,
        store: &mut Store,
        encoder: &mut Encoder<'_>,
    ) -> Outcome {
        let mut now = Now::from(operation.stamp);
        if self.has_reads() {
            now.ahead = Now::read(store.clock()).ahead;
        }
        let mut teller = Teller::new(self, now, encoder);
        let outcome = store.apply_before(operation, &mut teller);
        if outcome == Outcome::Done {
            teller.go_on(store);
        }
        outcome
    }
}

impl Rest {
    fn keep(&mut self, request: &[u8]) -> Range<usize> {
        let start = self.requests.len();
        self.requests.extend_from_slice(request);
        start..self.requests.len()
    }
}

/// Understands the request that lies there; it was accepted before.
fn understand(requests: &[u8], place: &Range<usize>, mut take: impl FnMut(&Command<'_>)) {
    let request = requests.get(place.clone()).unwrap_or_default();
    accepted(request, |args| {
        command::parse(args).iter().for_each(&mut take)
    });
}

/// Shows the words of requests that were accepted before, one after the other.
pub fn accepted(mut requests: &[u8], mut show: impl FnMut(Args<'_>)) {
    let mut decoder = Decoder::new(ACCEPTED);
    while let Ok(Some(request)) = decoder.decode(requests) {
        show(request.args);
        requests = requests.get(request.consumed..).unwrap_or_default();
    }
}

/// Encodes the replies while the changes take place.
struct Teller<'a, 'out> {
    /// How many changes come first.
    changes: usize,
    requests: &'a [u8],
    steps: core::slice::Iter<'a, Step>,
    now: Now,
    encoder: &'a mut Encoder<'out>,
}

impl<'a, 'out> Teller<'a, 'out> {
    fn new(script: &'a Script, now: Now, encoder: &'a mut Encoder<'out>) -> Self {
        encoder.array(script.len());
        Self {
            changes: script.changes,
            requests: script.rest.as_ref().map_or(&[], |rest| &rest.requests),
            steps: script.steps().iter(),
            now,
            encoder,
        }
    }

    /// Answers what stands before the next change.
    fn go_on(&mut self, store: &Store) {
        if let Some(left) = self.changes.checked_sub(1) {
            self.changes = left;
            return;
        }
        for step in self.steps.by_ref() {
            match step {
                Step::Change => return,
                Step::Known(reply) => self.encoder.encoded(reply),
                // It was asked before.
                Step::Ask(_) => {}
                Step::Read(_) if !self.encoder.spend(VISIT) => {}
                Step::Read(place) => {
                    understand(self.requests, place, |command| {
                        if let Command::Read(question) = command {
                            read(store, question, self.now, self.encoder);
                        }
                    });
                }
            }
        }
    }
}

impl Observer for Teller<'_, '_> {
    fn before(&mut self, store: &Store, _: &Change<'_>) {
        self.go_on(store);
    }

    fn after(&mut self, outcome: &Outcome) {
        write(outcome, self.encoder);
    }
}
