//! The books of a bank: its accounts, and its part in every transfer.

use std::collections::BTreeMap;

use coordination_core::Instant;
use serde::{Deserialize, Serialize};

use crate::packet::Work;

/// How many accounts a bank has.
pub const ACCOUNTS: usize = 8;
/// The opening balance of each account.
pub const OPENING: i64 = 1_000;

/// Whether an entry number belongs to a saga. A saga has its order's number, and transactions have
/// greater ones.
#[must_use]
pub const fn is_saga(number: u64) -> bool {
    number <= u32::MAX as u64
}

/// The status of a bank's part in a transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Stage {
    /// Prepared: a debit is set aside, and a credit is not applied yet.
    Reserved,
    /// Committed.
    Done,
    /// Aborted or compensated. It has no effect, and must not be executed later.
    Undone,
}

/// A bank's part in a transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The account and the amount.
    pub work: Work,
    /// Its status.
    pub stage: Stage,
    /// When it was reserved or done, by the clock that all processes share.
    pub begun: Instant,
    /// When its stage has changed last.
    pub changed: Instant,
}

/// The persistent state of a bank.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Book {
    /// What each account can spend.
    pub accounts: [i64; ACCOUNTS],
    /// Keyed by transaction or saga number. Entries are never removed, so repeated requests are
    /// detected.
    pub entries: BTreeMap<u64, Entry>,
}

impl Default for Book {
    fn default() -> Self {
        Self {
            accounts: [OPENING; ACCOUNTS],
            entries: BTreeMap::new(),
        }
    }
}

impl Book {
    /// Whether the account exists and has sufficient funds.
    #[must_use]
    pub fn can(&self, work: &Work) -> bool {
        let account = self.accounts.get(work.account);
        account.is_some_and(|money| work.change >= 0 || *money + work.change >= 0)
    }

    /// Records a new part. A debit takes effect at once, and a credit when it is done.
    pub fn enter(&mut self, now: Instant, number: u64, work: Work, stage: Stage) {
        self.entries.entry(number).or_insert(Entry {
            work,
            stage,
            begun: now,
            changed: now,
        });
        if stage == Stage::Done || (stage == Stage::Reserved && work.change < 0) {
            self.add(work.account, work.change);
        }
    }

    /// Commits or undoes a reservation. A completed part can still be compensated, even if that
    /// overdraws the account.
    pub fn settle(&mut self, now: Instant, number: u64, stage: Stage) {
        let Some(entry) = self.entries.get_mut(&number) else {
            return;
        };
        let Work {
            account, change, ..
        } = entry.work;
        let difference = match (entry.stage, stage) {
            (Stage::Reserved, Stage::Done) => change.max(0),
            (Stage::Reserved, Stage::Undone) => -change.min(0),
            (Stage::Done, Stage::Undone) => -change,
            _ => return,
        };
        (entry.stage, entry.changed) = (stage, now);
        self.add(account, difference);
    }

    fn add(&mut self, account: usize, difference: i64) {
        if let Some(money) = self.accounts.get_mut(account) {
            *money += difference;
        }
    }
}
