//! Golden runs of the lock service and of payments.

use coordination_core::commit::{
    Coordinator, Decision, Participant, Parties, Presumption, Transaction, Vote, paxos,
};
use coordination_core::lock::{Mode, Owner, Stamp, Table};
use coordination_core::{Duration, Instant, Member, MemberSet};

/// Grants, and a sum of their tokens and times; messages until three coordinators agree; payments that were committed, and messages for
/// all of them.
const EXPECTED: [u64; 5] = [207, 11_697_956_269_031_822_694, 11, 5, 55];

/// Checks the run, and fails with the number of the first wrong figure. `spoiled` corrupts the last
/// one.
pub fn check(spoiled: bool) -> Result<(), i32> {
    let ((grants, times), (commits, messages)) = (locks(), payments());
    let found = [
        grants,
        times,
        agreement().unwrap_or(0),
        commits,
        messages + u64::from(spoiled),
    ];
    for (number, (found, expected)) in (1..).zip(found.iter().zip(EXPECTED)) {
        if *found != expected {
            return Err(number);
        }
    }
    Ok(())
}

/// Five owners want three locks, forget some of them, and are told by two leaders what time it is.
fn locks() -> (u64, u64) {
    let mut table = Table::<u8, 8>::new();
    let (mut grants, mut times, mut chance, mut told) = (0, 0_u64, 1_u32, None);
    for round in 0..500_u64 {
        chance = chance.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let [choice, lock, owner, _] = chance.to_be_bytes();
        let at = Instant::from_micros(round * 1_000);
        let term = round / 100;
        table.handle_time(Stamp { term, at });
        let (lock, owner) = (lock % 3, Owner(u64::from(owner % 5)));
        let mode = [Mode::Exclusive, Mode::Shared, Mode::Counted(2)][usize::from(lock)];
        if choice < 200 {
            let time = Duration::from_micros(u64::from(choice) * 100);
            let _ = table.acquire(lock, owner, mode, time);
        } else {
            table.handle_vanished(owner);
        }
        while let Some(grant) = table.next_holder(told) {
            told = Some(grant.token);
            grants += 1;
            let next = table.poll_timeout(term).unwrap_or(Instant::ZERO);
            times = times
                .wrapping_mul(31)
                .wrapping_add(grant.token.value() ^ next.as_micros());
        }
    }
    (grants, times)
}

/// Eight payments between two banks, one of which refuses every third one.
fn payments() -> (u64, u64) {
    let (now, patience) = (Instant::ZERO, Duration::from_millis(100));
    let until = now.saturating_add(patience);
    let mut coordinator = Coordinator::<2>::new(Presumption::Abort, patience);
    let mut banks = [const { Participant::<2>::new(Duration::from_millis(100)) }; 2];
    let both = MemberSet::first(2);
    let parties = Parties {
        coordinators: MemberSet::single(Member::FIRST),
        participants: both,
    };
    let (mut commits, mut messages) = (0, 0);
    for number in 0..8 {
        let payment = Transaction(number);
        let _ = coordinator.begin(now, payment, both, until);
        for (bank, no) in banks.iter_mut().zip([9, 0]) {
            let _ = bank.join(payment, parties, until);
            let vote = if number % 3 == no {
                Vote::No
            } else {
                Vote::Yes
            };
            let _ = bank.vote(payment, vote);
        }
        loop {
            let mut is_idle = true;
            while let Some(record) = coordinator.poll_persist() {
                coordinator.handle_persisted(now, record);
            }
            while let Some(it) = coordinator.poll_transmit() {
                (is_idle, messages) = (false, messages + 1);
                if let Some(bank) = banks.get_mut(it.to.index()) {
                    let _ = bank.handle_message(Member::FIRST, it.transaction, it.message);
                }
            }
            for (bank, me) in banks.iter_mut().zip(both) {
                while let Some(promise) = bank.poll_persist() {
                    bank.handle_persisted(now, promise);
                }
                while let Some(it) = bank.poll_transmit() {
                    (is_idle, messages) = (false, messages + 1);
                    coordinator.handle_message(now, me, it.transaction, it.message);
                }
            }
            if is_idle {
                break;
            }
        }
        commits += u64::from(coordinator.decision(payment) == Some(Decision::Commit));
    }
    (commits, messages)
}

/// Three coordinators agree to give up a payment. Returns how many messages that takes.
fn agreement() -> Option<u64> {
    let (now, payment, all) = (Instant::ZERO, Transaction(1), MemberSet::first(3));
    let chair = |me| {
        paxos::Coordinator::<1>::new(Member::new(me)?, all, Duration::from_millis(100), 7).ok()
    };
    let mut chairs = [chair(0)?, chair(1)?, chair(2)?];
    let bank = MemberSet::single(Member::new(3)?);
    chairs[0].begin(now, payment, bank, Instant::MAX).ok()?;
    chairs[0].abort(now, payment).ok()?;
    let mut messages = 0;
    for me in (0..10).flat_map(|_| all) {
        let chair = chairs.get_mut(me.index())?;
        if let Some(payment) = chair.poll_fetch() {
            chair.handle_fetched(now, payment, None);
        }
        while let Some(record) = chair.poll_persist() {
            chair.handle_persisted(now, record);
        }
        while let Some(it) = chairs.get_mut(me.index())?.poll_transmit() {
            messages += 1;
            if let Some(other) = chairs.get_mut(it.to.index()) {
                other.handle_message(now, me, it.transaction, it.message);
            }
        }
    }
    (chairs[0].decision(payment)? == Decision::Abort).then_some(messages)
}
