//! Executes an operation on a key, as its owner.

use std::rc::Rc;

use hashring::Key;
use resp::decode::{Decoder, Limits};
use resp::encode;

use super::{Node, clock_is_wrong, count};
use crate::answer::Answer;
use crate::command::{Command, Peer, Task, parse};
use crate::link;
use crate::now;
use crate::operation::{Change, Operation, Outcome};
use crate::record::{Millis, Record};
use crate::store::Store;
use crate::wire;

const TOUCHED: u64 = 16;

impl Node {
    /// Executes a task locally, regardless of which node owns the key.
    pub(super) fn perform(self: &Rc<Self>, task: &Task<'_>, key: Key) -> Answer {
        let sources = self.sources(task.key, key);
        if sources.is_empty() || task.operation.is_blind() {
            return self.perform_here(task, key);
        }
        let node = Rc::clone(self);
        let (request, name) = (task.request(), task.key.to_vec());
        Answer::Later(Box::pin(async move {
            node.fetch(&name, &sources).await;
            node.repeat(&request).await
        }))
    }

    /// Does here what another node was asked for and did not answer.
    pub(super) async fn perform_request(self: &Rc<Self>, request: &[u8]) -> Outcome {
        let answer = with_task(request, |task| self.perform(task, Key::of(task.key)));
        match answer {
            Some(answer) => answer.wait().await,
            None => Outcome::Null,
        }
    }

    async fn repeat(self: &Rc<Self>, request: &[u8]) -> Outcome {
        let answer = with_task(request, |task| self.perform_here(task, Key::of(task.key)));
        match answer {
            Some(answer) => answer.wait().await,
            None => Outcome::Null,
        }
    }

    /// Who may know better than this node what the key holds: nobody, most of the time.
    pub(super) fn sources(&self, name: &[u8], key: Key) -> Vec<u16> {
        let id = self.settings.id;
        let owners = self.view().owners(key);
        if !owners.contains(id) {
            return owners.as_slice().to_vec();
        }
        let parts = self.parts.borrow();
        let part = parts.iter().find(|part| part.ranges.contains(key));
        let Some(part) = part else {
            return Vec::new();
        };
        let known = self
            .store
            .borrow()
            .peek(name)
            .map(|record| record.version.time);
        match known {
            // Written since this node holds the key: nobody has anything later.
            Some(time) if time >= part.since => Vec::new(),
            _ => part.sources.as_slice().to_vec(),
        }
    }

    /// Takes over what the first of these nodes that knows the key knows of it. If none does, what is here may be old: a value
    /// less is better than a wrong one.
    async fn fetch(&self, name: &[u8], sources: &[u16]) {
        let version = |store: &Store| store.peek(name).map(|record| record.version);
        let before = version(&self.store.borrow());
        let mut request = Vec::new();
        encode::request(&mut request, [b"CACHE.READ", name].into_iter());
        for node in sources {
            let asked = self.ask(*node, &request);
            let Ok(outcome) = link::answer(asked).await else {
                continue;
            };
            if let Some(record) = wire::answered(&outcome) {
                self.take(name, record, now());
                return;
            }
        }
        let mut store = self.store.borrow_mut();
        if version(&store) == before {
            store.forget(name);
        }
    }

    /// Takes a record from elsewhere unless a later one is here. Says whether its version can be believed.
    pub(super) fn take(&self, name: &[u8], record: Record, used_at: Millis) -> bool {
        let is_believed = self.observe(record.version);
        if is_believed {
            self.store.borrow_mut().put(name, record, used_at);
        }
        is_believed
    }

    fn perform_here(self: &Rc<Self>, task: &Task<'_>, key: Key) -> Answer {
        count(&self.counters.done);
        let now = now();
        let (outcome, change) = {
            let mut store = self.store.borrow_mut();
            let held = store.get(task.key, now);
            let held = held.and_then(|record| Some((record.value.as_ref()?, record.expires_at)));
            task.operation.apply(held, now)
        };
        let Some(change) = change else {
            if task.operation == Operation::Get {
                match outcome {
                    Outcome::Null => count(&self.counters.misses),
                    _ => self.count_hit(task.key, key),
                }
            }
            return Answer::Now(outcome);
        };
        let Some(version) = self.stamp() else {
            return Answer::Now(clock_is_wrong());
        };
        let record = match change {
            Change::Deleted => Record::deleted(version, now),
            Change::Value(value, expires_at) => Record {
                value: Some(value),
                version,
                expires_at,
            },
        };
        self.write(task.key, key, record, outcome, now)
    }

    /// The copies elsewhere are not read. So that they are still there when they are needed, their holders hear of one read in
    /// [`TOUCHED`].
    fn count_hit(&self, name: &[u8], key: Key) {
        count(&self.counters.hits);
        if !self.counters.hits.get().is_multiple_of(TOUCHED) {
            return;
        }
        let mut request = Vec::new();
        encode::request(&mut request, [b"CACHE.TOUCH", name].into_iter());
        let owners = self.view().owners(key);
        let others = owners
            .as_slice()
            .iter()
            .filter(|id| **id != self.settings.id);
        // Nobody waits for the answers.
        others.for_each(|id| drop(self.ask(*id, &request)));
    }

    /// Writes a record here and to all who may be asked for the key.
    fn write(
        &self,
        name: &[u8],
        key: Key,
        record: Record,
        outcome: Outcome,
        now: Millis,
    ) -> Answer {
        let id = self.settings.id;
        let owners = self.view().owners(key);
        let mut holders = owners.as_slice().to_vec();
        // Who held the key before is still asked for it, and must not answer with an old value.
        for part in self.parts.borrow().iter() {
            if part.ranges.contains(key) {
                holders.extend(part.sources.as_slice());
            }
        }
        holders.sort_unstable();
        holders.dedup();
        let told = self.tell_borrowers(name, &record);
        let put = put_request(name, &record);
        let others = holders.iter().filter(|holder| **holder != id);
        let asked: Vec<_> = others.map(|holder| self.ask(*holder, &put)).collect();
        if owners.contains(id) {
            self.store.borrow_mut().put(name, record, now);
        }
        if asked.is_empty() && told.is_none() {
            return Answer::Now(outcome);
        }
        Answer::Later(Box::pin(async move {
            for asked in asked {
                // Who does not answer is told that it has missed something, and asks for it.
                let _ = link::answer(asked).await;
            }
            if let Some(told) = told {
                told.wait().await;
            }
            outcome
        }))
    }
}

fn put_request(name: &[u8], record: &Record) -> Vec<u8> {
    let header = wire::header(record, 0);
    let value = record.value.as_deref().unwrap_or_default();
    let mut request = Vec::with_capacity(name.len() + value.len() + 100);
    let words = [b"CACHE.PUT", name, header.as_bytes(), value];
    encode::request(&mut request, words.into_iter());
    request
}

/// The task in a request that was made by [`Task::request`].
fn with_task<T>(request: &[u8], use_it: impl FnOnce(&Task<'_>) -> T) -> Option<T> {
    let mut decoder = Decoder::new(Limits::TRUSTED);
    let request = decoder.decode(request).ok()??;
    match parse(request.args).ok()? {
        Command::Peer(Peer::Do(task)) => Some(use_it(&task)),
        _ => None,
    }
}
