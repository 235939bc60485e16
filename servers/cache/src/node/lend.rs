//! Hot keys: serving a key that another node owns, under a lease.
//!
//! Each key has one deciding owner, so a key that half of the clients want sends half of all
//! requests to one node. Every node therefore counts its clients' requests. When one key exceeds a
//! node's fair share of the load, the node leases it from the owner for [`LOAN`] and answers
//! locally.
//!
//! The owner tracks the leases, and acknowledges a write only when every holder has the new value
//! or its lease has expired. The holder times the lease from before its request and the owner from
//! after it, so it expires for the holder first.

use core::time::Duration;
use std::collections::HashMap;
use std::time::Instant;

use hashring::Key;
use hashring::hot::HotKeys;
use resp::encode;
use tokio::time::sleep_until;

use super::{Node, count};
use crate::link::{self, Asked};
use crate::now;
use crate::operation::Outcome;
use crate::record::{Bytes, Millis, Record};
use crate::wire;

/// How long a loan lasts.
const LOAN: Duration = Duration::from_secs(1);
/// How often old requests lose half of their weight.
const FADE_INTERVAL: Duration = Duration::from_secs(1);
/// With fewer requests for a key it is not worth the trouble.
const BUSY_MIN: u64 = 200;
/// The longest value that is lent, and how many a node borrows or lends.
const LENT_BYTES_MAX: usize = 16 * 1024;
const LOANS_MAX: usize = 256;

#[derive(Debug)]
struct Borrowed {
    record: Record,
    end: Instant,
}

/// What is lent, in both directions.
#[derive(Debug)]
pub(super) struct Loans {
    wanted: HotKeys<64>,
    faded_at: Instant,
    borrowed: HashMap<Bytes, Borrowed>,
    /// To whom each key is lent, and until when.
    given: HashMap<Bytes, HashMap<u16, Instant>>,
}

impl Default for Loans {
    fn default() -> Self {
        Self {
            wanted: HotKeys::new(),
            faded_at: Instant::now(),
            borrowed: HashMap::new(),
            given: HashMap::new(),
        }
    }
}

impl Loans {
    /// Counts that a client wants this key.
    pub(super) fn count(&mut self, key: Key) {
        self.wanted.count(key);
    }

    /// The value of a key that is lent to this node.
    pub(super) fn value(&self, name: &[u8], now: Millis) -> Option<Bytes> {
        let borrowed = self.borrowed.get(name)?;
        let is_valid = borrowed.end > Instant::now();
        borrowed.record.value_at(now).filter(|_| is_valid).cloned()
    }

    /// Whether this key is hot enough for `nodes` nodes to serve it.
    pub(super) fn is_busy(&self, key: Key, nodes: usize) -> bool {
        self.wanted.requests(key).requests_min >= BUSY_MIN && self.wanted.width(key, nodes, 1) > 1
    }

    /// Keeps what is later. An answer can be overtaken by a newer value, which then is here first.
    fn keep(&mut self, name: &[u8], record: Record, end: Instant) {
        if let Some(known) = self.borrowed.get_mut(name) {
            known.end = known.end.max(end);
            if record.version > known.record.version {
                known.record = record;
            }
        } else if self.borrowed.len() < LOANS_MAX {
            self.borrowed.insert(name.into(), Borrowed { record, end });
        }
    }

    /// Answers for no key of others any more.
    pub(super) fn return_all(&mut self) {
        self.borrowed.clear();
    }
}

/// Borrowers who are being told of a write.
pub(super) struct Told {
    asked: Vec<Asked>,
    end: Instant,
}

impl Told {
    /// Waits until none of them answers with the old value.
    pub(super) async fn wait(self) {
        for asked in self.asked {
            if link::answer(asked).await.is_err() {
                return sleep_until(self.end.into()).await;
            }
        }
    }
}

impl Node {
    /// Asks the owner of a busy key to lend it. The value, or `None` if it does not.
    pub(super) async fn borrow_key(&self, owner: u16, name: &[u8]) -> Option<Bytes> {
        let end = Instant::now() + LOAN;
        let mut request = Vec::new();
        let id = self.settings.id.to_string();
        let words = [b"CACHE.BORROW", name, id.as_bytes()];
        encode::request(&mut request, words.into_iter());
        let view = self.view();
        let outcome = link::answer(self.ask(owner, &request)).await.ok()?;
        let record = wire::answered(&outcome)?;
        let value = record.value_at(now()).cloned();
        // Unless there is another owner by now, or everything was removed.
        if view.is_same(&self.view()) && record.version > self.flushed.get() {
            self.loans.borrow_mut().keep(name, record, end);
        }
        value
    }

    /// Lends a key, if this node decides about it and knows its value.
    pub(super) fn lend(&self, name: &[u8], by: u16) -> Outcome {
        let key = Key::of(name);
        let is_owner = self.view().owners(key).first() == Some(self.settings.id);
        if !is_owner || !self.sources(name, key).is_empty() {
            return Outcome::Null;
        }
        let mut store = self.store.borrow_mut();
        let record = store.get(name, now()).filter(|record| {
            let value = record.value.as_ref();
            value.is_some_and(|value| value.len() <= LENT_BYTES_MAX)
        });
        let mut loans = self.loans.borrow_mut();
        if record.is_none() || loans.given.len() >= LOANS_MAX {
            return Outcome::Null;
        }
        count(&self.counters.hits);
        let borrowers = loans.given.entry(name.into()).or_default();
        borrowers.insert(by, Instant::now() + LOAN);
        wire::known(record)
    }

    /// Tells those who have borrowed the key what it holds now.
    pub(super) fn tell_borrowers(&self, name: &[u8], record: &Record) -> Option<Told> {
        let loans = self.loans.borrow();
        let now = Instant::now();
        let borrowers = loans.given.get(name)?.iter().filter(|(_, end)| **end > now);
        let end = borrowers.clone().map(|(_, end)| *end).max()?;
        let header = wire::header(record, 0);
        let value = record.value.as_deref().unwrap_or_default();
        let mut request = Vec::new();
        let words = [b"CACHE.LEND", name, header.as_bytes(), value];
        encode::request(&mut request, words.into_iter());
        let asked = borrowers.map(|(id, _)| self.ask(*id, &request)).collect();
        Some(Told { asked, end })
    }

    /// Hears what a borrowed key holds now.
    pub(super) fn renew(&self, name: &[u8], record: Record) -> Outcome {
        // If the loan is still on its way, this is no loan yet but has to be remembered.
        let now = Instant::now();
        self.loans.borrow_mut().keep(name, record, now);
        Outcome::Ok
    }

    /// Forgets what is over.
    pub(super) fn end_loans(&self) {
        let now = Instant::now();
        let mut loans = self.loans.borrow_mut();
        if now - loans.faded_at < FADE_INTERVAL {
            return;
        }
        loans.faded_at = now;
        loans.wanted.fade();
        loans
            .borrowed
            .retain(|_, borrowed| borrowed.end + 2 * LOAN > now);
        loans.given.retain(|_, borrowers| {
            borrowers.retain(|_, end| *end > now);
            !borrowers.is_empty()
        });
    }

    /// The number of keys that are leased to other nodes.
    pub fn lent_len(&self) -> usize {
        self.loans.borrow().given.len()
    }
}
