//! Audits both banks' books together: whether the guarantees held, and how long money was in
//! transit.

use std::collections::BTreeMap;

use coordination_core::Instant;

use crate::book::{ACCOUNTS, Book, OPENING, Stage, is_saga};
use crate::packet::{Way, Work};

/// The sum of all accounts, at the start and at the end.
pub const TOTAL: i64 = 2 * ACCOUNTS as i64 * OPENING;

/// What both banks have in their accounts.
#[must_use]
pub fn total(books: &[Book; 2]) -> i64 {
    books.iter().flat_map(|book| book.accounts).sum()
}

/// Whether a bank has a reserved debit or credit.
#[must_use]
pub fn is_reserved(book: &Book) -> bool {
    let mut entries = book.entries.values();
    entries.any(|entry| entry.stage == Stage::Reserved)
}

/// Describes each violated guarantee in a sentence. `told` has the outcomes that the clients were
/// given.
#[must_use]
pub fn faults(books: &[Book; 2], told: &BTreeMap<u32, bool>) -> Vec<String> {
    let mut faults = Vec::new();
    let total = total(books);
    if total != TOTAL {
        faults.push(format!(
            "All accounts hold {total}, and should hold {TOTAL}."
        ));
    }
    let mut done: BTreeMap<u32, [Vec<Work>; 2]> = BTreeMap::new();
    for (bank, book) in books.iter().enumerate() {
        let mut accounts = [OPENING; ACCOUNTS];
        for entry in book.entries.values() {
            let work = entry.work;
            match entry.stage {
                Stage::Reserved => faults.push(format!(
                    "Bank {} still has {} reserved for order {}.",
                    bank + 1,
                    work.change.abs(),
                    work.order
                )),
                Stage::Done => {
                    accounts[work.account] += work.change;
                    done.entry(work.order).or_default()[bank].push(work);
                }
                Stage::Undone => {}
            }
        }
        if accounts != book.accounts {
            let bank = bank + 1;
            faults.push(format!(
                "The accounts of bank {bank} do not follow from its entries."
            ));
        }
    }
    for order in told.keys() {
        done.entry(*order).or_default();
    }
    for (order, works) in &done {
        let is_done = match [works[0].as_slice(), works[1].as_slice()] {
            [[], []] => false,
            [[one], [other]] if one.change == -other.change => true,
            _ => {
                faults.push(format!("Order {order} is half done, or done twice."));
                continue;
            }
        };
        if told.get(order) != Some(&is_done) {
            faults.push(format!("The client of order {order} was told otherwise."));
        }
    }
    faults
}

/// Money in transit, which belonged to neither the payer nor the payee.
#[derive(Clone, Copy, Debug)]
pub struct Journey {
    /// The amount.
    pub amount: i64,
    /// When it left the payer's account.
    pub from: Instant,
    /// When it reached the payee or returned to the payer, unless it is still in transit.
    pub to: Option<Instant>,
}

/// All money that has left an account by transfers of one kind.
#[must_use]
pub fn journeys(books: &[Book; 2], way: Way) -> Vec<Journey> {
    let mut journeys = Vec::new();
    for (payer, payee) in [(&books[0], &books[1]), (&books[1], &books[0])] {
        for (number, entry) in &payer.entries {
            // What was refused has never left.
            let is_refused = entry.stage == Stage::Undone && entry.changed == entry.begun;
            if is_saga(*number) != (way == Way::Saga) || entry.work.change >= 0 || is_refused {
                continue;
            }
            let arrival = payee.entries.get(number);
            let arrival = arrival.filter(|arrival| arrival.stage == Stage::Done);
            let to = match entry.stage {
                Stage::Reserved => None,
                Stage::Done => arrival.map(|arrival| arrival.changed.max(entry.changed)),
                Stage::Undone => Some(entry.changed),
            };
            journeys.push(Journey {
                amount: -entry.work.change,
                from: entry.begun,
                to,
            });
        }
    }
    journeys
}
