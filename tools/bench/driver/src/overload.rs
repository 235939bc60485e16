//! The rate of successful answers when a slow `apply` is offered more than it can take.
//!
//! The load is an open loop: commands arrive at a fixed rate, whatever happens to earlier ones. The
//! state machines wait and do not compute, so all clusters run at once.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use bench_floor::figure;
use tokio::time::timeout;

use crate::contenders::{peer, server};
use crate::load::client_runtime;

/// How long `apply` waits for each command.
const APPLY_TIME: Duration = Duration::from_millis(2);
/// Commands a second: 0.5, 1, 1.5, 3 and 10 times the capacity.
const RATES: [u32; 5] = [250, 500, 750, 1500, 5000];
/// A client gives up after this long, which is the default timeout of `server`.
const DEADLINE: Duration = Duration::from_secs(10);
/// Answers count once the load has lasted this long.
const WARM_UP: Duration = Duration::from_secs(20);
const COUNTED: Duration = Duration::from_secs(30);
/// The commands that have become due are sent this often.
const TICK: Duration = Duration::from_millis(20);

/// The waits of a state machine. One that lasts too long shortens the next ones, so that neither
/// the kind of timer nor a busy machine changes the capacity.
#[derive(Clone, Default)]
pub(crate) struct Database {
    overslept: Duration,
}

impl Database {
    /// How long the next command has to wait, if at all.
    pub(crate) fn next_wait(&self) -> Option<Duration> {
        APPLY_TIME.checked_sub(self.overslept)
    }

    /// Records how long that command has waited.
    pub(crate) fn note_wait(&mut self, waited: Duration) {
        self.overslept = (self.overslept + waited).saturating_sub(APPLY_TIME);
    }
}

/// Calls `write` with the number of each command, `rate` times a second. Its future says whether
/// the command has succeeded. Returns the successful answers a second.
pub(crate) fn offer<F>(rate: u32, write: impl Fn(usize) -> F) -> Result<f64>
where
    F: Future<Output = Result<bool>> + Send + 'static,
{
    let (clients, answers) = (client_runtime()?, Arc::new(AtomicU32::new(0)));
    let (began, counted, mut calls) = (Instant::now(), WARM_UP..WARM_UP + COUNTED, Vec::new());
    while began.elapsed() < counted.end {
        let due = (began.elapsed().as_secs_f64() * f64::from(rate)) as usize;
        for number in calls.len()..due {
            let (call, answers, counted) = (write(number), Arc::clone(&answers), counted.clone());
            let deadline = DEADLINE + Duration::from_secs(number as u64) / rate;
            calls.push(clients.spawn(async move {
                let has_succeeded = timeout(DEADLINE, call).await.unwrap_or(Ok(false))?;
                // On a busy machine this task may begin late, or see its timer late.
                let now = began.elapsed();
                if has_succeeded && now <= deadline && counted.contains(&now) {
                    answers.fetch_add(1, Ordering::Relaxed);
                }
                anyhow::Ok(())
            }));
        }
        thread::sleep(TICK);
    }
    for call in calls.into_iter().filter(|call| call.is_finished()) {
        clients.block_on(call)??;
    }
    Ok(f64::from(answers.load(Ordering::Relaxed)) / COUNTED.as_secs_f64())
}

pub(crate) fn measure(directory: &Path) -> Result<()> {
    println!("### Successful answers a second, by the commands offered\n");
    println!("| offered a second | `server` | openraft |\n|--:|--:|--:|");
    thread::scope(|scope| {
        let rows = RATES.map(|rate| {
            let ours = scope.spawn(move || server::overload(directory, rate));
            (
                rate,
                [ours, scope.spawn(move || peer::overload(directory, rate))],
            )
        });
        for (rate, runs) in rows {
            let [ours, peer] = runs.map(|run| run.join().map_err(|_| anyhow!("a run panicked"))?);
            println!("| {} | {:.0} | {:.0} |", figure(rate.into()), ours?, peer?);
        }
        println!();
        Ok(())
    })
}

#[test]
fn a_wait_that_lasts_too_long_shortens_the_next_ones() {
    let mut database = Database::default();
    assert_eq!(database.next_wait(), Some(APPLY_TIME));
    database.note_wait(APPLY_TIME * 5 / 2);
    assert_eq!(database.next_wait(), None);
    database.note_wait(Duration::ZERO);
    assert_eq!(database.next_wait(), Some(APPLY_TIME / 2));
}
