//! The golden times, to the microsecond, at which a client calls a service during an outage.

use resilience_core::client::{Client, NoAnswer, Rules};
use resilience_core::{Deadline, Duration, Instant, Rate};

/// One call a second, of a service that answers from the 20th second on.
const RULES: Rules = Rules {
    rate: Rate::per_second(3, 2),
    ..Rules::DEFAULT
};
const DOWN_UNTIL: Instant = Instant::from_micros(20_000_000);
const SEED: u64 = 4_711;

/// Calls without an answer because of the breaker, attempts, and a sum of the times of all attempts.
const EXPECTED: (u32, u32, u64) = (19, 28, 4_828_592_098_400_579_482);

/// Checks 40 calls, and fails with the number of the first wrong figure. `spoiled` corrupts the
/// last one.
pub fn check(spoiled: bool) -> Result<(), i32> {
    let (open, attempts, times) = run();
    let (known_open, known_attempts, known_times) = EXPECTED;
    if open != known_open {
        return Err(1);
    }
    if attempts != known_attempts {
        return Err(2);
    }
    match times.wrapping_add(u64::from(spoiled)) == known_times {
        true => Ok(()),
        false => Err(3),
    }
}

fn run() -> (u32, u32, u64) {
    let mut client = Client::<2>::new(RULES, SEED);
    let (mut open, mut attempts, mut times) = (0, 0, 0_u64);
    for second in 0..40 {
        let mut now = Instant::from_micros(second * 1_000_000);
        let deadline = Deadline::after(now, Duration::from_millis(900));
        let Ok(mut call) = client.call(now, deadline) else {
            return (0, 0, 0);
        };
        loop {
            now = call.poll_timeout().unwrap_or(now).max(now);
            match client.poll_attempt(now, &mut call) {
                Ok(None) => {}
                Ok(Some(attempt)) => {
                    attempts += 1;
                    times = times.wrapping_mul(31).wrapping_add(now.as_micros());
                    if now >= DOWN_UNTIL {
                        client.handle_success(now, call);
                        break;
                    }
                    client.handle_failure(now, &mut call, attempt, Duration::ZERO);
                }
                Err(why) => {
                    open += u32::from(matches!(why, NoAnswer::Open(_)));
                    break;
                }
            }
        }
    }
    (open, attempts, times)
}
