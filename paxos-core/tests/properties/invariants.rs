//! The invariants that every state machine must keep.

use clocks::{Duration, Instant, Jitter};

use quorum::Member;

use crate::group::{Group, rules};
use crate::host::{Counter, Host, Leader, Log, OneValue, TIMEOUT, WithWitness};

/// Generates a test of each invariant for each state machine.
macro_rules! invariants {
    ($($(#[$mark:meta])* $invariant:ident)*) => {
        $(mod $invariant {
            $(#[$mark])*
            #[test]
            fn synod() {
                super::$invariant::<super::OneValue>();
            }
            $(#[$mark])*
            #[test]
            fn synod_with_witness() {
                super::$invariant::<super::WithWitness<super::OneValue>>();
            }
            $(#[$mark])*
            #[test]
            fn register() {
                super::$invariant::<super::Counter>();
            }
            $(#[$mark])*
            #[test]
            fn register_with_witness() {
                super::$invariant::<super::WithWitness<super::Counter>>();
            }
            $(#[$mark])*
            #[test]
            fn elect() {
                super::$invariant::<super::Leader>();
            }
            $(#[$mark])*
            #[test]
            fn multi() {
                super::$invariant::<super::Log>();
            }
        })*
    };
}

invariants! {
    no_change_on_error no_spin early_timeout_is_a_no_op late_timeout_is_safe time_never_runs_back deterministic bounded_work
    #[slow] no_panic_from_input persist_before_promise #[slow] progress
}

/// Runs groups with every kind of quorum rule under faults, and calls `visit` after each step.
fn busy<H: Host>(seeds: u64, steps: usize, mut visit: impl FnMut(&mut Group<H>)) {
    for seed in 0..seeds {
        for rule in rules() {
            let mut group = Group::new(rule, seed);
            group.loss = 10;
            for _ in 0..steps {
                group.step();
                visit(&mut group);
            }
        }
    }
}

/// Corrupts a message at random.
fn corrupt(random: &mut Jitter, bytes: &mut Vec<u8>) {
    for _ in 0..=random.below(3) {
        let position = random.below(bytes.len() as u64 + 1) as usize;
        match random.below(6) {
            0 => bytes.truncate(position),
            1 => bytes.push(random.next_u64() as u8),
            2 => bytes[position..].fill(0xff),
            3 => bytes[position..].fill(0),
            _ => {
                if let Some(byte) = bytes.get_mut(position) {
                    *byte = random.next_u64() as u8;
                }
            }
        }
    }
}

/// A message that could come from `liar`, with extreme and random field values.
fn invent(random: &mut Jitter, liar: Member) -> Vec<u8> {
    let kinds = [1, 2, 3, 4, 5, 6, 7, 8, 9, 0x41, 0x42];
    let mut bytes = vec![kinds[random.below(11) as usize]];
    for field in 0..=random.below(6) {
        let small = random.below(12);
        let rounds = 1 << random.below(20);
        let round = random.below(rounds);
        let member = random.below(64);
        let value = match random.below(8) {
            0 => 0,
            1 => u64::MAX,
            2 => u64::MAX - small,
            3 => random.next_u64(),
            4 => small,
            5 => round << 8 | member,
            _ if field == 0 => round << 8 | liar.index() as u64,
            _ => small,
        };
        let length = [1, 4, 8, 8, 8][random.below(5) as usize];
        let length = if field == 0 { 8 } else { length };
        bytes.extend(&value.to_be_bytes()[8 - length..]);
    }
    bytes
}

fn no_change_on_error<H: Host>() {
    let mut refused = 0;
    busy::<H>(2, 300, |group| {
        let Some(envelope) = group.network.last().cloned() else {
            return;
        };
        let (mut bytes, index) = (envelope.bytes, group.any());
        corrupt(&mut group.random, &mut bytes);
        let mut host = group.hosts[index].1.clone();
        let before = format!("{host:?}");
        if !host.receive(group.now, envelope.from, &bytes) {
            assert_eq!(format!("{host:?}"), before);
            refused += 1;
        }
    });
    assert!(refused > 300, "only {refused}");
}

fn no_spin<H: Host>() {
    for patience in [Duration::ZERO, Duration::from_micros(1), TIMEOUT] {
        for rule in rules() {
            let mut group = Group::<H>::with_timeout(rule, 1, patience);
            for _ in 0..500 {
                group.step();
                let mut group = group.clone();
                for index in 0..group.hosts.len() {
                    group.hosts[index].1.handle_timeout(group.now);
                    group.drain(index);
                    let timer = group.hosts[index].1.timer();
                    assert!(timer.is_none_or(|timer| timer > group.now), "{patience:?}");
                }
            }
        }
    }
}

fn early_timeout_is_a_no_op<H: Host>() {
    busy::<H>(2, 300, |group| {
        for (_, host) in &group.hosts {
            if host.timer().is_none_or(|timer| timer > group.now) {
                let mut later = host.clone();
                later.handle_timeout(group.now);
                assert_eq!(format!("{host:?}"), format!("{later:?}"));
            }
        }
    });
}

/// A member is paused for up to days.
fn late_timeout_is_safe<H: Host>() {
    for seed in 0..40 {
        for rule in rules() {
            let mut group = Group::<H>::new(rule, seed);
            for step in 0..600 {
                group.step();
                if step % 100 == 0 {
                    let index = group.any();
                    let late = group
                        .now
                        .saturating_add(Duration::from_secs(1 << (step / 20)));
                    group.hosts[index].1.handle_timeout(late);
                    group.now = late;
                }
            }
            assert!(group.work(), "seed {seed}: {}", group.summary());
        }
    }
}

/// The clock sometimes jumps back. Timers that were already set fire later, and nothing else
/// changes.
fn time_never_runs_back<H: Host>() {
    for seed in 0..40 {
        for rule in rules() {
            let mut group = Group::<H>::new(rule, seed);
            let mut latest = Instant::ZERO;
            for step in 0..600 {
                group.step();
                latest = latest.max(group.now);
                if step % 50 == 0 {
                    let back = group.random.below(group.now.as_micros() + 1);
                    group.now = Instant::from_micros(back);
                }
            }
            group.now = latest;
            assert!(group.work(), "seed {seed}: {}", group.summary());
        }
    }
}

fn deterministic<H: Host>() {
    for rule in rules() {
        let mut groups = [Group::<H>::new(rule, 5), Group::<H>::new(rule, 5)];
        for group in &mut groups {
            (0..2_000).for_each(|_| group.step());
        }
        let [one, other] = groups.map(|group| format!("{group:?}"));
        assert_eq!(one, other);
    }
}

/// However many messages arrive, the output is bounded by the number of members.
fn bounded_work<H: Host>() {
    busy::<H>(2, 300, |group| {
        let index = group.any();
        let mut group = group.clone();
        let now = group.now;
        for envelope in group.network.clone().iter().cycle().take(200) {
            if let Some(host) = group.host(envelope.to) {
                host.receive(now, envelope.from, &envelope.bytes);
            }
        }
        group.hosts[index].1.write();
        group.hosts[index].1.end_write(group.now, true);
        let sent = group.send(index);
        assert!(sent <= 4 * group.hosts.len(), "{sent}");
    });
}

/// One member sends arbitrary messages. When it stops, the others make progress again.
fn no_panic_from_input<H: Host>() {
    let mut taken = 0;
    for seed in 0..60 {
        for rule in rules() {
            let mut group = Group::<H>::new(rule, seed);
            let liar = group.hosts[0].0;
            let mut believed = Vec::new();
            group.has_byzantine_member = true;
            for _ in 0..600 {
                group.step();
                let lie = match group.network.last() {
                    Some(envelope) if group.random.below(3) == 0 => {
                        let mut bytes = envelope.bytes.clone();
                        corrupt(&mut group.random, &mut bytes);
                        bytes
                    }
                    Some(_) | None => invent(&mut group.random, liar),
                };
                let (now, index) = (group.now, group.any());
                if index > 0 && group.hosts[index].1.receive(now, liar, &lie) {
                    taken += 1;
                    believed.extend(H::proposals(&lie));
                }
            }
            // Earlier decisions may be garbage, but new ones must be possible, unless the Byzantine
            // member gave one of its ballots two values.
            let is_well = group.makes_progress() || group.contradicts(&believed);
            assert!(is_well, "seed {seed}: {}", group.summary());
        }
    }
    assert!(taken > 2_000, "only {taken} forged messages were accepted");
}

/// [`Group::send`] checks each message against the sender's storage.
fn persist_before_promise<H: Host>() {
    busy::<H>(40, 600, |_| {});
}

/// Once message loss stops, every pending request completes without a client retry.
fn progress<H: Host>() {
    let mut idle = 0;
    for seed in 0..400 {
        let rule = rules()[seed as usize % 5];
        let mut group = Group::<H>::new(rule, seed);
        group.loss = 10;
        for time in 0..400 {
            group.pass();
            if time % 8 == 0 {
                let index = group.any();
                group.hosts[index].1.submit(group.now);
            }
        }
        let has_begun = group
            .hosts
            .iter()
            .any(|(_, host)| !host.decided().is_empty());
        idle += u32::from(!has_begun);
        assert!(
            group.run_without_faults() || !has_begun,
            "seed {seed}: {}",
            group.summary()
        );
    }
    assert!(idle < 20, "{idle} of 400 did nothing");
}

/// Tests the checker: members that forget their promises eventually violate agreement.
fn detects_forgotten_promises<H: Host>() {
    let play = |seed| {
        let mut group = Group::<H>::new(rules()[seed as usize % 5], seed);
        group.is_forgetful = true;
        for _ in 0..4_000 {
            group.step();
        }
    };
    assert!((0..200).any(|seed| std::panic::catch_unwind(|| play(seed)).is_err()));
}

#[test]
fn the_checker_detects_forgotten_promises_of_a_synod() {
    detects_forgotten_promises::<OneValue>();
}

#[test]
fn the_checker_detects_forgotten_promises_of_a_log() {
    detects_forgotten_promises::<Log>();
}
