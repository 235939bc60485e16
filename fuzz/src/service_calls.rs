//! Calls to a service with arbitrary outcomes and arbitrary clock readings.

use clocks::atomic::Words32;
use resilience_core::atomic::{AtomicBreaker, AtomicBucket, AtomicSteadyClock};
use resilience_core::breaker::{Breaker, Permit};
use resilience_core::client::{Attempt, Call, Client, Rules};
use resilience_core::{Bucket, Deadline, Duration, Instant, Rate, SteadyClock, breaker, retry};

use crate::Bytes;

const CALLS: usize = 3;
const OPERATIONS_MAX: usize = 400;
/// Later than this, places and waiting times end with time itself.
const LATE: u64 = 1 << 50;

/// A call in flight.
struct Errand {
    call: Call,
    deadline: Deadline,
    latest: Option<Attempt>,
}

/// Reads `data` as policies, then as events for a client and for a shared circuit breaker and token
/// bucket.
///
/// # Panics
///
/// If a request is sent too late, too many are in flight, a timer never ends, or the shared and
/// unshared variants disagree.
pub fn service_calls(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let rules = rules(&mut bytes);
    let mut client = Client::<CALLS>::new(rules, bytes.u16().into());
    let mut errands: Vec<Errand> = Vec::new();
    let mut pair = Pair::default();
    let mut now = 0_u64;
    let mut latest = now;
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        let index = bytes.below(errands.len().max(1));
        let time = Instant::from_micros(now);
        match operation % 9 {
            0 | 1 => {
                let deadline =
                    Deadline::new(Instant::from_micros(bytes.number(now.saturating_add(500))));
                let before = client.clone();
                let call = match operation % 9 {
                    0 => client.call(time, deadline),
                    _ => client.call_once(time, deadline),
                };
                match call {
                    Ok(call) => errands.push(Errand {
                        call,
                        deadline,
                        latest: None,
                    }),
                    // A reading far behind counts towards a correction of the clock.
                    Err(_) => assert!(client == before || now < latest),
                }
            }
            2 if !errands.is_empty() => {
                let errand = errands.swap_remove(index);
                client.handle_success(time, errand.call);
            }
            3 | 4 => {
                let least = Duration::from_micros(bytes.number(0));
                if let Some(errand) = errands.get_mut(index)
                    && let Some(attempt) = errand.latest
                {
                    client.handle_failure(time, &mut errand.call, attempt, least);
                }
            }
            5 if operation >= 128 && !errands.is_empty() => {
                client.cancel(time, errands.swap_remove(index).call);
            }
            // Nobody will report.
            5 if !errands.is_empty() => drop(errands.swap_remove(index)),
            6 | 7 => now = now.saturating_add(u64::from(bytes.u16()) * 32),
            _ => now = bytes.number(now),
        }
        latest = latest.max(now);
        let time = Instant::from_micros(now);
        errands.retain_mut(|errand| attempt(&mut client, time, errand));
        let open = errands.iter().filter(|it| !it.deadline.is_over(time));
        assert!(open.count() <= CALLS || latest > LATE);
        pair.operate(operation, time, &rules);
    }
}

/// Does all that there is to do for a call, and says whether it goes on.
fn attempt(client: &mut Client<CALLS>, now: Instant, errand: &mut Errand) -> bool {
    // No more often than there are retries, whatever their pauses are.
    for _ in 0..=u32::from(u8::MAX) + 1 {
        match client.poll_attempt(now, &mut errand.call) {
            Ok(Some(attempt)) => {
                assert!(!errand.deadline.is_over(now));
                errand.latest = Some(attempt);
            }
            Ok(None) => {
                let next = errand.call.poll_timeout().expect("it is not over");
                assert!(next > now || now.as_micros() > LATE);
                return true;
            }
            Err(why) => {
                assert_eq!(client.poll_attempt(now, &mut errand.call), Err(why));
                assert_eq!(errand.call.poll_timeout(), None);
                return false;
            }
        }
    }
    panic!("it tries for ever")
}

/// What one owner has, and what many share, with the same past.
struct Pair {
    breaker: Breaker,
    shared_breaker: AtomicBreaker<Words32>,
    permit: Option<Permit>,
    bucket: Bucket,
    shared_bucket: AtomicBucket,
    clock: SteadyClock,
    shared_clock: AtomicSteadyClock<Words32>,
}

impl Default for Pair {
    fn default() -> Self {
        Self {
            breaker: Breaker::new(),
            shared_breaker: AtomicBreaker::new(),
            permit: None,
            bucket: Bucket::new(),
            shared_bucket: AtomicBucket::new(),
            clock: SteadyClock::new(),
            shared_clock: AtomicSteadyClock::new(),
        }
    }
}

impl Pair {
    fn operate(&mut self, operation: u8, now: Instant, rules: &Rules) {
        let (count, rate, rules) = (u32::from(operation >> 5), &rules.rate, &rules.breaker);
        assert_eq!(self.shared_clock.observe(now), self.clock.observe(now));
        if operation % 16 == 15 {
            let old = Rate::within(
                Duration::from_micros(now.as_micros()),
                operation.into(),
                count,
            );
            self.bucket.change_rate(now, &old, rate);
            assert_eq!(self.shared_bucket.change_rate(now, &old, rate), Ok(()));
        }
        let taken = self.bucket.take(now, count, rate);
        assert_eq!(self.shared_bucket.take(now, count, rate), taken);
        match (operation >> 4, self.permit.take()) {
            (0..4, Some(permit)) => {
                self.breaker.handle_success(now, permit.clone(), rules);
                self.shared_breaker.handle_success(now, permit, rules);
            }
            (4..8, Some(permit)) => {
                self.breaker.handle_failure(now, permit.clone(), rules);
                self.shared_breaker.handle_failure(now, permit, rules);
            }
            (_, permit) => {
                let admitted = self.breaker.admit(now, rules);
                assert_eq!(self.shared_breaker.admit(now, rules), admitted);
                self.permit = admitted.ok().or(permit);
            }
        }
        let is_open = self.breaker.is_open(now, rules);
        assert_eq!(self.shared_breaker.is_open(now, rules), is_open);
    }
}

fn rules(bytes: &mut Bytes<'_>) -> Rules {
    let time = |bytes: &mut Bytes<'_>| Duration::from_micros(bytes.number(4_000));
    Rules {
        attempt_time: time(bytes),
        rate: match bytes.one_in(2) {
            true => Rate::every(time(bytes), bytes.u16().into()),
            false => Rate::per_second(bytes.u16().into(), bytes.u8().into()),
        },
        breaker: breaker::Rules {
            failures: bytes.u8() % 8,
            successes: bytes.u8(),
            open_min: time(bytes),
            open_max: time(bytes),
            probe_time: time(bytes),
            probes: bytes.u8() % 4,
        },
        retry: retry::Rules {
            wait_first: time(bytes),
            wait_max: time(bytes),
            retries_max: bytes.u8(),
            calls_per_retry: bytes.u8(),
            saved_max: bytes.u8(),
        },
    }
}
