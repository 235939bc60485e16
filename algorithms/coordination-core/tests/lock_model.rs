//! Compares the lock table with a naive model.

use coordination_core::lock::{Mode, Owner, Stamp, Status, Table};
use coordination_core::{Duration, Instant};
use proptest::prelude::*;

const CLAIMS: usize = 5;

#[derive(Clone, Debug, PartialEq)]
struct Claim {
    lock: u8,
    owner: u64,
    limit: usize,
    time: u64,
    until: u64,
    grant: Option<u64>,
}

/// A direct, unoptimised statement of the rules.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    claims: Vec<Claim>,
    grants: u64,
    now: u64,
    stamp: (u64, u64),
}

impl Model {
    fn fits(&self, place: usize) -> bool {
        let claim = &self.claims[place];
        let of_lock = |it: &&Claim| it.lock == claim.lock;
        let overtakes = self.claims[..place]
            .iter()
            .filter(of_lock)
            .any(|it| it.grant.is_none());
        let holders = || {
            let held = |it: &&Claim| it.grant.is_some();
            self.claims.iter().filter(of_lock).filter(held)
        };
        let will_hold = holders().count() + 1;
        claim.grant.is_none()
            && !overtakes
            && will_hold <= claim.limit
            && holders().all(|it| will_hold <= it.limit)
    }

    /// Grants locks one at a time until no claim fits.
    fn settle(&mut self) {
        while let Some(place) = (0..self.claims.len()).find(|place| self.fits(*place)) {
            self.grants += 1;
            let claim = &mut self.claims[place];
            (claim.grant, claim.until) = (Some(self.grants), self.now + claim.time);
        }
    }

    fn pass(&mut self, term: u64, at: u64) {
        if term == self.stamp.0 {
            self.now += at.saturating_sub(self.stamp.1);
            self.stamp.1 = at.max(self.stamp.1);
        } else {
            self.stamp = (term, at);
        }
        self.claims.retain(|claim| claim.until > self.now);
        self.settle();
    }

    fn acquire(&mut self, lock: u8, owner: u64, limit: usize, time: u64) -> bool {
        let until = self.now + time;
        let is_full = self.claims.len() == CLAIMS;
        let mut claims = self.claims.iter_mut();
        match claims.find(|it| it.lock == lock && it.owner == owner) {
            Some(claim) if claim.limit != limit => return false,
            Some(claim) => (claim.time, claim.until) = (time, until),
            None if is_full => return false,
            None => self.claims.push(Claim {
                lock,
                owner,
                limit,
                time,
                until,
                grant: None,
            }),
        }
        self.settle();
        true
    }
}

proptest! {
    #[test]
    fn the_table_does_what_the_model_says(
        steps in prop::collection::vec((0..9u8, 0..2u8, 1..5u64, 0..4u16, 1..30u64), 0..80)
    ) {
        let (mut table, mut model) = (Table::<u8, CLAIMS>::new(), Model::default());
        let (mut term, mut clock) = (1, 0);
        for (kind, lock, owner, limit, time) in steps {
            let before = table.clone();
            let name = Owner(owner);
            let held = match table.status(lock, name) {
                Some(Status::Holding(token)) => Some(token),
                _ => None,
            };
            match kind {
                0..=3 => {
                    let mode = [Mode::Exclusive, Mode::Shared, Mode::Counted(2), Mode::Counted(3)];
                    let limits = [1, usize::from(u16::MAX), 2, 3];
                    let (mode, most) = (mode[usize::from(limit)], limits[usize::from(limit)]);
                    let answer = table.acquire(lock, name, mode, Duration::from_micros(time));
                    prop_assert_eq!(answer.is_ok(), model.acquire(lock, owner, most, time));
                    prop_assert!(answer.is_ok() || table == before, "no_change_on_error");
                }
                4 => {
                    if let Some(token) = held {
                        prop_assert!(table.release(token).is_ok());
                        prop_assert!(table.release(token).is_err());
                        model.claims.retain(|it| !(it.lock == lock && it.owner == owner));
                        model.settle();
                    }
                }
                5 => {
                    let is_held = held.is_some();
                    prop_assert_eq!(table.stop_waiting(lock, name).is_some(), is_held);
                    model.claims.retain(|it| is_held || !(it.lock == lock && it.owner == owner));
                    model.settle();
                }
                6 => {
                    table.handle_vanished(name);
                    model.claims.retain(|it| it.owner != owner);
                    model.settle();
                }
                7 => {
                    // Another leader, with another clock.
                    (term, clock) = (term + 1, time);
                    table.handle_time(Stamp { term, at: Instant::from_micros(clock) });
                    model.pass(term, clock);
                }
                _ => {
                    // Now and then a clock runs back.
                    clock = if time == 1 { clock / 2 } else { clock + time };
                    table.handle_time(Stamp { term, at: Instant::from_micros(clock) });
                    model.pass(term, clock);
                    let next = table.poll_timeout(term);
                    let is_later = next.is_none_or(|next| next.as_micros() > model.stamp.1);
                    prop_assert!(is_later, "no_spin: {:?}", next);
                    let mut again = table.clone();
                    again.handle_time(Stamp { term, at: Instant::from_micros(clock) });
                    prop_assert_eq!(&again, &table, "early_timeout_is_a_no_op");
                }
            }
            let mut tokens = Vec::new();
            for (lock, owner) in (0..2).flat_map(|lock| (1..5).map(move |owner| (lock, owner))) {
                let known = model.claims.iter().find(|it| it.lock == lock && it.owner == owner);
                let standing = table.status(lock, Owner(owner));
                prop_assert_eq!(standing.is_some(), known.is_some());
                let token = match standing {
                    Some(Status::Holding(token)) => Some(token),
                    _ => None,
                };
                prop_assert_eq!(token.is_some(), known.is_some_and(|it| it.grant.is_some()));
                tokens.extend(token);
                let ahead = |it: &&Claim| it.lock == lock;
                let before = known.and_then(|claim| {
                    let place = model.claims.iter().position(|it| it == claim)?;
                    model.claims[..place].iter().rfind(ahead).map(|it| Owner(it.owner))
                });
                prop_assert_eq!(table.predecessor(lock, Owner(owner)), before);
            }
            // The grants of one lock are in the model's order. Those of different locks may be
            // swapped when several leases end at once.
            for lock in 0..2 {
                let mut of_lock: Vec<&Claim> = model.claims.iter().filter(|it| it.lock == lock).collect();
                of_lock.sort_by_key(|it| it.grant);
                let tokens = of_lock.iter().filter_map(|it| match table.status(lock, Owner(it.owner)) {
                    Some(Status::Holding(token)) => Some(token),
                    _ => None,
                });
                prop_assert!(tokens.is_sorted());
            }
            // New holders are reported in the order of their grants.
            tokens.sort_unstable();
            let (mut told, mut after) = (Vec::new(), None);
            while let Some(grant) = table.next_holder(after) {
                told.push(grant.token);
                after = Some(grant.token);
            }
            prop_assert_eq!(told, tokens);
            let bytes = postcard::to_vec(&table).unwrap();
            let restored: Table<u8, CLAIMS> = postcard::from_bytes(&bytes).unwrap();
            prop_assert_eq!(&restored, &table);
        }
    }
}
