//! Instruction counts of single calls.

use core::hint::black_box;
use core::num::{NonZeroU16, NonZeroU32};

use board::Counter;
use clocks::{Duration, WallTime, hybrid, lamport, vector};
use hashring::jump::JumpBack;
use hashring::rendezvous::Rendezvous;
use hashring::ring::{self, Point, Ring};
use hashring::{Key, Placement};
use quorum::{Majority, Member, MemberSet, Outcome};
use resilience_core::{Breaker, Bucket, Instant, Rate, breaker};

use crate::say;

const NODES: [u8; 5] = [1, 2, 3, 4, 5];
const POINTS: u16 = 16;
const SLOTS: usize = ring::slots(NODES.len() * POINTS as usize);

/// Counts and prints them all.
///
/// # Errors
///
/// A placement was refused.
pub(crate) fn report(counter: &Counter) -> Result<(), &'static str> {
    quorums(counter);
    stamps(counter);
    decisions(counter);
    owners(counter)
}

/// Prints what `work` takes. The compiler knows nothing of what comes in and goes out, so it can do nothing beforehand.
fn call<I, O>(
    counter: &Counter,
    package: &str,
    operation: &str,
    input: I,
    work: impl FnOnce(I) -> O,
) -> O {
    let (count, output) = counter.count(|| black_box(work(black_box(input))));
    say(package, operation, count);
    output
}

fn quorums(counter: &Counter) {
    let call = |operation, work: fn(&Majority) -> u64| {
        call(
            counter,
            "quorum",
            operation,
            &Majority::new(MemberSet::first(5)),
            work,
        );
    };
    call("the outcome of a vote among five", |voters| {
        let [granted, refused] = black_box([0b111, 0b1000]).map(MemberSet::from_bits);
        u64::from(voters.outcome(granted, refused) == Outcome::Won)
    });
    call("what a majority of five has stored", |voters| {
        let stored = black_box([12, 10, 11, 3, 0]);
        voters.committed(|member: Member| stored.get(member.index()).copied().unwrap_or(0))
    });
}

fn stamps(counter: &Counter) {
    let now = WallTime::from_micros(1_790_000_000_000_000);
    let mut clock = lamport::Clock::new(7);
    let _ = call(counter, "clocks", "a Lamport stamp", &mut clock, |clock| {
        clock.tick()
    });

    let limits = hybrid::Limits {
        accept_ahead: Duration::from_secs(1),
        mint_ahead: Duration::from_secs(1),
    };
    let mut clock = hybrid::Clock::<12>::new(limits);
    let _ = clock.tick(now);
    let input = (&mut clock, now);
    let stamp = call(
        counter,
        "clocks",
        "a hybrid stamp",
        input,
        |(clock, now)| clock.tick(now),
    );
    let input = (&mut clock, now, stamp.unwrap_or(hybrid::Time::ZERO));
    let _ = call(
        counter,
        "clocks",
        "a hybrid stamp for a message",
        input,
        |(clock, now, remote)| clock.observe(now, remote),
    );

    let vectors = [const { vector::Dense::<8>::new() }; 2];
    call(
        counter,
        "clocks",
        "two vectors of eight compared",
        &vectors,
        |[one, other]| one.causality(other),
    );
}

fn decisions(counter: &Counter) {
    let now = Instant::from_micros(1_000_000);
    let mut breaker = Breaker::new();
    let call = |operation, input, work: fn((&mut Breaker, Instant)) -> bool| {
        call(counter, "resilience-core", operation, input, work);
    };
    call(
        "whether to call, and that it went well",
        (&mut breaker, now),
        |(breaker, now)| {
            let permit = breaker.admit(now, &breaker::Rules::DEFAULT);
            permit.is_ok_and(|permit| {
                breaker.handle_success(now, permit, &breaker::Rules::DEFAULT);
                true
            })
        },
    );
    const RATE: Rate = Rate::per_second(10, 5);
    let input = (&mut Bucket::new(), now);
    let _ = self::call(
        counter,
        "resilience-core",
        "a token of a rate limit",
        input,
        |(bucket, now)| bucket.take(now, 1, &RATE),
    );
}

fn owners(counter: &Counter) -> Result<(), &'static str> {
    let key = call(
        counter,
        "hashring",
        "the key of 16 bytes",
        b"user/1234567890a",
        |name| Key::of(name),
    );
    let points = NonZeroU16::new(POINTS).ok_or("a ring has points")?;
    let ring = Ring::new([Point::default(); SLOTS], points, NODES);
    let ring = ring.map_err(|_| "the ring was refused")?;
    owner(counter, "who owns it, on a ring of 80 points", key, &ring);
    let rendezvous = Rendezvous::new(NODES).map_err(|_| "the nodes were refused")?;
    owner(
        counter,
        "the same, by rendezvous among five",
        key,
        &rendezvous,
    );
    let count = NonZeroU32::new(NODES.len() as u32).ok_or("there are nodes")?;
    owner(
        counter,
        "the same, by jumps among five",
        key,
        &JumpBack::new(count),
    );
    Ok(())
}

fn owner(counter: &Counter, operation: &str, key: Key, placement: &impl Placement) {
    call(
        counter,
        "hashring",
        operation,
        (key, placement),
        |(key, placement)| placement.owner(key),
    );
}
