//! Records the clients' histories for the linearizability check.
//!
//! Some commands and all transactions change several keys, and the check gets slower as a history
//! grows. So keys are grouped into *objects* of three, and only a few objects are active at a time.
//! After `OPERATIONS_MAX` operations an object is retired. Much later it is read once more in full
//! and deleted, and its history is checked. This catches late losses of acknowledged writes, keeps
//! histories short, and bounds memory however long the run lasts.
//!
//! All clients share one [`Histories`]. A client gets its next operation from [`Histories::begin`],
//! and reports the outcome to [`Histories::end`]. Times are nanoseconds since the run began. A
//! *clear* is a `FLUSHALL`.

use std::collections::BTreeMap;

use proof_kit::Random;
use proof_kit::linear::Timed;

use super::model::{EXPIRED, Request, Transaction, is_read};
use super::requests::{Command, Names};
use super::shards::TAGS;

/// The number of objects that are active at a time.
const ACTIVE: usize = 4;
/// The number of operations started on each object.
const OPERATIONS_MAX: usize = 60;
/// An object is retired after this many operations of unknown outcome: each doubles the work of the
/// check.
const UNKNOWN_MAX: usize = 6;
/// The number of retired objects at which the oldest is read again.
const RETIRED_MAX: usize = 1000;
/// The nanoseconds by which a key may expire early, because servers count whole milliseconds.
const EXPIRY_TOLERANCE: u64 = 2_000_000;

/// One entry of a history: an operation with its replies, timed in nanoseconds since the run began.
pub type Record = Timed<Transaction>;

/// A client's next operation: a single command or a transaction.
#[derive(Debug)]
pub struct Operation {
    /// The object whose keys it uses.
    pub object: u64,
    /// A key to watch and read before the transaction.
    pub watched: Option<String>,
    /// The commands. Several form a transaction.
    pub commands: Vec<Command>,
    /// Whether this is the object's final read, which completes its history.
    is_last: bool,
}

impl Operation {
    /// Whether the operation is sent inside `MULTI` and `EXEC`.
    pub fn is_transaction(&self) -> bool {
        self.watched.is_some() || self.commands.len() > 1
    }

    /// Whether the operation only reads, so that a follower can serve it.
    pub fn is_read(&self) -> bool {
        self.watched.is_none() && self.commands.iter().all(|command| is_read(&command.words))
    }
}

/// Three keys whose history is checked as a whole.
#[derive(Debug)]
struct Object {
    /// When the object's first operation began.
    created: u64,
    /// Generates the object's key names and commands.
    names: Names,
    history: Vec<Record>,
    /// The number of operations started.
    begun: usize,
    /// The number of operations in flight.
    in_flight: usize,
    /// The number of operations that ended with an unknown outcome.
    unknown: usize,
}

/// A `FLUSHALL`, which is part of the history of every object.
#[derive(Debug)]
struct Clear {
    record: Record,
    /// The time after which the `FLUSHALL` can no longer take effect, or `u64::MAX` while that is
    /// unknown.
    over: u64,
    /// With shards, the hash tags whose keys it removed, once that is known.
    tags: Option<Vec<usize>>,
}

/// All histories that are not checked yet.
#[derive(Debug, Default)]
pub struct Histories {
    objects: BTreeMap<u64, Object>,
    /// The ids of the active objects. All others are retired.
    active: Vec<u64>,
    /// The id of the newest object.
    newest: u64,
    /// The `FLUSHALL` commands that may belong to a remaining history.
    clears: Vec<Clear>,
    /// Whether the run is ending.
    pub(super) is_over: bool,
    /// Whether objects get their final read as soon as they are retired. Wrong replies are then
    /// found sooner, but later losses are missed.
    pub(super) checks_early: bool,
    /// With shards, the keys of each object get one of [`TAGS`] hash tags, so that they share a
    /// slot.
    pub(super) is_sharded: bool,
}

impl Histories {
    /// The hash tag of an object's keys, if there are shards.
    pub fn tag(&self, object: u64) -> Option<usize> {
        self.is_sharded.then_some((object % TAGS as u64) as usize)
    }

    /// Generates a client's next operation. Returns `None` once the run is over and no final read
    /// is left to start.
    pub fn begin(&mut self, now: u64, rng: &mut Random) -> Option<Operation> {
        // A final read goes to the oldest retired object that has no operation in flight.
        if self.is_over || self.checks_early || self.objects.len() > RETIRED_MAX + ACTIVE {
            let is_retired = |(id, object): &(&u64, &mut Object)| {
                object.in_flight == 0 && !self.active.contains(id)
            };
            if let Some((id, object)) = self.objects.iter_mut().find(is_retired) {
                object.in_flight += 1;
                return Some(final_read(*id, &object.names));
            }
        }
        if self.is_over {
            return None;
        }

        // Choose an active object. If it has reached a limit, a new one takes its place.
        let slot = rng.index(ACTIVE);
        let in_use = self.active.get(slot).copied();
        let is_within_limits = |id: &u64| {
            let object = self.objects.get(id);
            object
                .is_some_and(|object| object.begun < OPERATIONS_MAX && object.unknown < UNKNOWN_MAX)
        };
        let id = in_use.filter(is_within_limits).unwrap_or_else(|| {
            self.newest += 1;
            match self.active.get_mut(slot) {
                Some(active) => *active = self.newest,
                None => self.active.push(self.newest),
            }
            self.newest
        });
        let tag = self.tag(id);
        let object = self.objects.entry(id).or_insert_with(|| Object {
            created: now,
            names: Names::new(id, tag),
            history: Vec::new(),
            begun: 0,
            in_flight: 0,
            unknown: 0,
        });
        object.begun += 1;
        object.in_flight += 1;

        // One operation in five is a transaction, and half of those watch a key. `chance` takes a
        // probability in thousandths.
        let is_transaction = rng.chance(200);
        let count = if is_transaction { rng.between(1, 4) } else { 1 };
        let commands = (0..count).map(|_| object.names.random_command(rng));
        let commands = commands.collect();
        let watched = object.names.keys()[rng.index(3)].clone();
        Some(Operation {
            object: id,
            watched: (is_transaction && rng.chance(500)).then_some(watched),
            commands,
            is_last: false,
        })
    }

    /// Records an operation that took effect, or may have.
    pub fn note(&mut self, object: u64, record: Record) {
        if let Some(object) = self.objects.get_mut(&object) {
            object.unknown += usize::from(record.end.is_none());
            object.history.push(record);
        }
    }

    /// Records the end of an operation. `record` is `None` if it certainly had no effect. Returns
    /// the object's history if that is now complete.
    pub fn end(&mut self, operation: &Operation, record: Option<Record>) -> Option<Vec<Record>> {
        // A final read without a reply leaves the object in place, so that it is read again.
        let is_last =
            operation.is_last && record.as_ref().is_some_and(|record| record.end.is_some());
        if let Some(record) = record {
            let call = record.call;
            self.note(operation.object, record);
            let object = self.objects.get_mut(&operation.object)?;
            let expiries = operation
                .commands
                .iter()
                .filter_map(|command| expiry(command, call));
            object.history.extend(expiries);
        }
        self.objects.get_mut(&operation.object)?.in_flight -= 1;
        if !is_last {
            return None;
        }

        // Add each `FLUSHALL` that could have taken effect during the object's lifetime.
        let Object {
            created,
            mut history,
            ..
        } = self.objects.remove(&operation.object)?;
        let clears = self.clears.iter().filter(|clear| clear.over > created);
        history.extend(clears.filter_map(|clear| {
            let record = clear.record.clone();
            match (self.tag(operation.object), &clear.tags) {
                // Without shards, a `FLUSHALL` removes all keys.
                (None, _) => Some(record),
                // It is not known yet which slots were emptied, so it may have missed this object.
                (Some(_), None) => Some(Timed {
                    end: None,
                    ..record
                }),
                (Some(tag), Some(tags)) => tags.contains(&tag).then_some(record),
            }
        }));
        Some(history)
    }

    /// Records a `FLUSHALL` before it is sent, because a history that is checked before the reply
    /// may already show its effect.
    pub fn begin_clear(&mut self, call: u64) {
        let deed = single_request(&["FLUSHALL"], "+OK");
        self.clears.push(Clear {
            record: Timed {
                deed,
                call,
                end: None,
            },
            over: u64::MAX,
            tags: None,
        });
    }

    /// Records the reply to the latest `FLUSHALL`, or `None` if there was none.
    pub fn end_clear(&mut self, now: u64, answer: Option<&str>) {
        match (answer, self.clears.last_mut()) {
            (Some("OK"), Some(clear)) => {
                clear.record.end = Some(now);
                clear.over = now;
            }
            // A refused `FLUSHALL` had no effect.
            (Some(refusal), _) if !refusal.starts_with("UNCERTAIN") => drop(self.clears.pop()),
            _ => {}
        }
    }

    /// Whether a `FLUSHALL` may be sent. With shards, the effect of the previous one must be known.
    pub fn can_clear(&self) -> bool {
        !self.is_sharded || self.clears.iter().all(|clear| clear.tags.is_some())
    }

    /// Records the hash tags that the pending `FLUSHALL` has emptied. Returns whether one was
    /// pending.
    pub fn locate_clear(&mut self, tags: &[usize]) -> bool {
        let pending = self.clears.last_mut().filter(|clear| clear.tags.is_none());
        pending
            .map(|clear| clear.tags = Some(tags.to_vec()))
            .is_some()
    }

    /// Declares that all requests in flight have taken effect or are lost by `now`.
    pub fn settle(&mut self, now: u64) {
        for clear in &mut self.clears {
            clear.over = clear.over.min(now);
        }

        // A `FLUSHALL` that was over before the oldest object began is in no remaining history.
        let oldest = self.objects.values().map(|object| object.created).min();
        self.clears
            .retain(|clear| clear.over > oldest.unwrap_or(now));
    }

    /// Ends the run: only the final reads are still started.
    pub fn finish(&mut self) {
        self.is_over = true;
        self.active.clear();
    }
}

/// The transaction that reads and deletes all keys of an object.
fn final_read(object: u64, names: &Names) -> Operation {
    Operation {
        object,
        watched: None,
        commands: names.final_commands(),
        is_last: true,
    }
}

/// A transaction of one request with a known reply.
pub fn single_request(words: &[&str], answer: &str) -> Transaction {
    Transaction(vec![Request::new(words, Some(answer))])
}

/// Returns the record of the expiry that a command may cause, or `None` if it sets no short TTL.
/// `call` is when the command was sent.
///
/// The record has an unknown outcome: the expiry happens at any time after the TTL has passed, or
/// never.
fn expiry(command: &Command, call: u64) -> Option<Record> {
    let millis = command.ttl?;
    Some(Timed {
        deed: single_request(&[EXPIRED, &command.words[1], &millis.to_string()], ":1"),
        call: (call + millis * 1_000_000).saturating_sub(EXPIRY_TOLERANCE),
        end: None,
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::chaos::fault_test::verdict::{Verdict, check_history, history_of};

    #[test]
    fn a_lock_is_not_given_away_before_its_time_is_over() {
        let mut histories = Histories::default();
        let mut rng = Random::new(1, proof_kit::random::Stream::Workload);
        let operation = histories.begin(0, &mut rng).unwrap();
        let lock = Command {
            words: ["SET", "a", "1", "NX", "PX", "50"]
                .map(str::to_owned)
                .into(),
            ttl: Some(50),
        };
        let operation = Operation {
            commands: vec![lock],
            ..operation
        };
        let [record] =
            <[Record; 1]>::try_from(history_of(&[("SET a 1 NX PX 50", "+OK", 0, 1)])).unwrap();
        assert_eq!(histories.end(&operation, Some(record)), None);
        let object = &histories.objects[&operation.object];
        let taken_at = |time| {
            let again = history_of(&[("SET a 2 NX PX 51", "+OK", time, time + 1)]);
            check_history(&[object.history.clone(), again].concat())
        };
        assert_eq!(taken_at(60), Verdict::Linearizable);
        assert_matches!(taken_at(20), Verdict::Violation(_));
    }

    #[test]
    fn a_flushall_on_its_way_explains_a_missing_key_and_a_refused_one_does_not() {
        const MILLISECOND: u64 = 1_000_000;
        // `outcome` is the time and reply of the `FLUSHALL`, if it has ended before the check.
        let is_linearizable = |outcome: Option<(u64, Option<&str>)>| {
            let mut histories = Histories::default();
            let mut rng = Random::new(1, proof_kit::random::Stream::Workload);
            let operation = Operation {
                commands: Vec::new(),
                is_last: true,
                ..histories.begin(0, &mut rng).unwrap()
            };
            let records = history_of(&[("SET a 1", "+OK", 10, 11), ("EXISTS a", ":0", 20, 21)]);
            let [set, read] = <[Record; 2]>::try_from(records).unwrap();
            histories.note(operation.object, set);
            histories.begin_clear(5 * MILLISECOND);
            if let Some((now, answer)) = outcome {
                histories.end_clear(now * MILLISECOND, answer);
            }
            check_history(&histories.end(&operation, Some(read)).unwrap()) == Verdict::Linearizable
        };
        assert!(is_linearizable(None));
        for answer in [None, Some("OK"), Some("UNCERTAIN whether")] {
            assert!(is_linearizable(Some((15, answer))), "{answer:?}");
        }
        assert!(!is_linearizable(Some((15, Some("MOVED 0 elsewhere:1")))));
        assert!(
            !is_linearizable(Some((6, Some("OK")))),
            "over before the SET"
        );
    }
}
