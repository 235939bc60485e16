//! Records the clients' histories for the linearizability check.
//!
//! Some commands and all transactions change several keys, and the check gets slower as a history
//! grows. So keys are grouped into objects of three, and only a few objects are active at a time.
//! After `DEEDS_MAX` operations an object is retired. Much later it is read once more in full and
//! deleted, and its history is checked. This catches late losses of acknowledged writes, keeps
//! histories short, and bounds memory however long the run lasts.

use std::collections::BTreeMap;

use proof_kit::Random;
use proof_kit::linear::Timed;

use super::model::{EXPIRED, Request, Together, is_read};
use super::requests::{Names, Wish};
use super::shards::TAGS;

/// The number of objects that are active at a time.
const LIVE: usize = 4;
/// The number of operations started on each object.
const DEEDS_MAX: usize = 60;
/// An object is retired after this many operations of unknown outcome: each doubles the work of the
/// check.
const UNKNOWN_MAX: usize = 6;
/// The number of retired objects at which the oldest is read again.
const RESTING_MAX: usize = 1000;
/// Clocks of servers count milliseconds, so a time may be over a little early.
const EARLY: u64 = 2_000_000;

/// One transaction or request, timed in nanoseconds since the run began.
pub type Done = Timed<Together>;

/// A client's next request or transaction.
#[derive(Debug)]
pub struct Errand {
    /// With which object.
    pub object: u64,
    /// A key to watch and read before.
    pub watched: Option<String>,
    /// The requests. Several form a transaction.
    pub wishes: Vec<Wish>,
    /// Nothing follows, and the history is complete.
    is_last: bool,
}

impl Errand {
    /// Whether it takes place whole or not at all.
    pub fn is_transaction(&self) -> bool {
        self.watched.is_some() || self.wishes.len() > 1
    }

    /// Whether it only reads, so that any node would answer it.
    pub fn is_read(&self) -> bool {
        self.watched.is_none() && self.wishes.iter().all(|wish| is_read(&wish.words))
    }
}

#[derive(Debug)]
struct Object {
    /// Nothing was asked for before.
    born: u64,
    names: Names,
    history: Vec<Done>,
    begun: usize,
    open: usize,
    unknown: usize,
}

/// A `FLUSHALL`, which is part of the history of every object.
#[derive(Debug)]
struct Clear {
    done: Done,
    /// From then on it takes no effect any more.
    over: u64,
    /// With shards, the hash tags whose keys it removed, once that is known.
    tags: Option<Vec<usize>>,
}

/// All histories that are not checked yet.
#[derive(Debug, Default)]
pub struct Histories {
    objects: BTreeMap<u64, Object>,
    live: Vec<u64>,
    next: u64,
    clears: Vec<Clear>,
    is_over: bool,
    /// Objects are read again as soon as they are out of use.
    is_restless: bool,
    is_sharded: bool,
}

impl Histories {
    /// Histories that are checked at once: wrong replies are found sooner, but later losses are
    /// missed.
    pub fn restless() -> Self {
        Self {
            is_restless: true,
            ..Self::default()
        }
    }

    /// Gives the keys of each later object one of [`TAGS`] hash tags.
    pub fn shard(&mut self) {
        self.is_sharded = true;
    }

    /// The hash tag of an object's keys, if there are shards.
    pub fn tag(&self, object: u64) -> Option<usize> {
        usize::try_from(object % TAGS as u64)
            .ok()
            .filter(|_| self.is_sharded)
    }

    /// A client's next request, or `None` once the run is over and all objects were read again.
    pub fn begin(&mut self, now: u64, chance: &mut Random) -> Option<Errand> {
        if self.is_over || self.is_restless || self.objects.len() > RESTING_MAX + LIVE {
            let rests =
                |(id, object): &(&u64, &mut Object)| object.open == 0 && !self.live.contains(id);
            if let Some((id, object)) = self.objects.iter_mut().find(rests) {
                object.open += 1;
                return Some(farewell(*id, &object.names));
            }
        }
        if self.is_over {
            return None;
        }
        let place = chance.index(LIVE);
        let in_use = self.live.get(place).copied();
        let is_fresh = |id: &u64| {
            let object = self.objects.get(id);
            object.is_some_and(|object| object.begun < DEEDS_MAX && object.unknown < UNKNOWN_MAX)
        };
        let id = in_use.filter(is_fresh).unwrap_or_else(|| {
            self.next += 1;
            match self.live.get_mut(place) {
                Some(live) => *live = self.next,
                None => self.live.push(self.next),
            }
            self.next
        });
        let tag = self.tag(id);
        let object = self.objects.entry(id).or_insert_with(|| Object {
            born: now,
            names: Names::new(id).tagged(tag),
            history: Vec::new(),
            begun: 0,
            open: 0,
            unknown: 0,
        });
        object.begun += 1;
        object.open += 1;
        let is_transaction = chance.chance(200);
        let count = if is_transaction {
            chance.between(1, 4)
        } else {
            1
        };
        let wishes = (0..count).map(|_| object.names.wish(chance));
        let wishes = wishes.collect();
        let watched = object.names.keys()[chance.index(3)].clone();
        Some(Errand {
            object: id,
            watched: (is_transaction && chance.chance(500)).then_some(watched),
            wishes,
            is_last: false,
        })
    }

    /// Records an operation that took effect, or may have.
    pub fn note(&mut self, object: u64, done: Done) {
        if let Some(object) = self.objects.get_mut(&object) {
            object.unknown += usize::from(done.end.is_none());
            object.history.push(done);
        }
    }

    /// Records the end of a client's request. Returns the object's history if that is now complete.
    pub fn end(&mut self, errand: &Errand, done: Option<Done>) -> Option<Vec<Done>> {
        let is_last = errand.is_last && done.as_ref().is_some_and(|done| done.end.is_some());
        if let Some(done) = done {
            let call = done.call;
            self.note(errand.object, done);
            let object = self.objects.get_mut(&errand.object)?;
            let ends = errand.wishes.iter().filter_map(|wish| expiry(wish, call));
            object.history.extend(ends);
        }
        self.objects.get_mut(&errand.object)?.open -= 1;
        if !is_last {
            return None;
        }
        let Object {
            born, mut history, ..
        } = self.objects.remove(&errand.object)?;
        let clears = self.clears.iter().filter(|clear| clear.over > born);
        history.extend(clears.filter_map(|clear| {
            let done = clear.done.clone();
            match (self.tag(errand.object), &clear.tags) {
                (None, _) => Some(done),
                (Some(_), None) => Some(Timed { end: None, ..done }),
                (Some(tag), Some(tags)) => tags.contains(&tag).then_some(done),
            }
        }));
        Some(history)
    }

    /// Notes a `FLUSHALL` before it is sent: a history that is checked meanwhile may show it already.
    pub fn begin_clear(&mut self, call: u64) {
        let (deed, end) = (together(&["FLUSHALL"], "+OK"), None);
        let (done, over) = (Timed { deed, call, end }, u64::MAX);
        self.clears.push(Clear {
            done,
            over,
            tags: None,
        });
    }

    /// The latest `FLUSHALL` was answered, or will not be.
    pub fn end_clear(&mut self, now: u64, answer: Option<&str>) {
        match (answer, self.clears.last_mut()) {
            (Some("OK"), Some(clear)) => (clear.done.end, clear.over) = (Some(now), now),
            (Some(refusal), _) if !refusal.starts_with("UNCERTAIN") => drop(self.clears.pop()),
            _ => {}
        }
    }

    /// With shards, the effect of one `FLUSHALL` has to be known before the next is sent.
    pub fn can_clear(&self) -> bool {
        !self.is_sharded || self.clears.iter().all(|clear| clear.tags.is_some())
    }

    /// Notes the hash tags that the pending `FLUSHALL` has emptied. Returns whether there is one.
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
        let oldest = self.objects.values().map(|object| object.born).min();
        self.clears
            .retain(|clear| clear.over > oldest.unwrap_or(now));
    }

    /// Whether the run is ending.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Ends the run: only the final reads are still started.
    pub fn finish(&mut self) {
        self.is_over = true;
        self.live.clear();
    }
}

/// Reads and removes all keys of an object.
fn farewell(object: u64, names: &Names) -> Errand {
    let mut wishes = names.looks();
    wishes.push(Wish {
        words: ["DEL".to_owned()].into_iter().chain(names.keys()).collect(),
        lifetime: None,
    });
    Errand {
        object,
        watched: None,
        wishes,
        is_last: true,
    }
}

/// A request alone.
pub fn together(words: &[&str], answer: &str) -> Together {
    Together(vec![Request {
        words: words.iter().map(|word| (*word).to_owned()).collect(),
        answer: Some(answer.to_owned()),
    }])
}

/// The key of a request goes away after its time, if it was given that; nobody knows when exactly.
fn expiry(wish: &Wish, call: u64) -> Option<Done> {
    let millis = wish.lifetime?;
    Some(Timed {
        deed: together(&[EXPIRED, &wish.words[1], &millis.to_string()], ":1"),
        call: (call + millis * 1_000_000).saturating_sub(EARLY),
        end: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::fault_test::verdict::{Judgement, judge, told};

    #[test]
    fn a_lock_is_not_given_away_before_its_time_is_over() {
        let mut histories = Histories::default();
        let mut chance = Random::new(1, proof_kit::random::Stream::Workload);
        let errand = histories.begin(0, &mut chance).unwrap();
        let lock = Wish {
            words: ["SET", "a", "1", "NX", "PX", "50"]
                .map(str::to_owned)
                .into(),
            lifetime: Some(50),
        };
        let errand = Errand {
            wishes: vec![lock],
            ..errand
        };
        let [done] = <[Done; 1]>::try_from(told(&[("SET a 1 NX PX 50", "+OK", 0, 1)])).unwrap();
        assert_eq!(histories.end(&errand, Some(done)), None);
        let object = &histories.objects[&errand.object];
        let taken_at = |time| {
            let again = told(&[("SET a 2 NX PX 51", "+OK", time, time + 1)]);
            judge(&[object.history.clone(), again].concat())
        };
        assert_eq!(taken_at(60), Judgement::Explained);
        assert!(matches!(taken_at(20), Judgement::Contradiction(_)));
    }

    #[test]
    fn a_flushall_on_its_way_explains_a_missing_key_and_a_refused_one_does_not() {
        const MILLISECOND: u64 = 1_000_000;
        // What became of it, if that is known when the history is checked.
        let is_explained = |outcome: Option<(u64, Option<&str>)>| {
            let mut histories = Histories::default();
            let mut chance = Random::new(1, proof_kit::random::Stream::Workload);
            let errand = Errand {
                wishes: Vec::new(),
                is_last: true,
                ..histories.begin(0, &mut chance).unwrap()
            };
            let deeds = told(&[("SET a 1", "+OK", 10, 11), ("EXISTS a", ":0", 20, 21)]);
            let [set, look] = <[Done; 2]>::try_from(deeds).unwrap();
            histories.note(errand.object, set);
            histories.begin_clear(5 * MILLISECOND);
            if let Some((now, answer)) = outcome {
                histories.end_clear(now * MILLISECOND, answer);
            }
            judge(&histories.end(&errand, Some(look)).unwrap()) == Judgement::Explained
        };
        assert!(is_explained(None));
        for answer in [None, Some("OK"), Some("UNCERTAIN whether")] {
            assert!(is_explained(Some((15, answer))), "{answer:?}");
        }
        assert!(!is_explained(Some((15, Some("MOVED 0 elsewhere:1")))));
        assert!(!is_explained(Some((6, Some("OK")))), "over before the SET");
    }
}
