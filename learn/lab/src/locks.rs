//! What happens to a file when the holder of its lock is paused past the end of its lease?
//!
//! Several clients read, modify and write a file. The lock gives mutual exclusion as long as no
//! client is paused. A holder that is paused between its last clock check and its write can write
//! after the lease has expired, whatever it checks, `[Burrows06]`. So the file checks fencing
//! tokens. Where it cannot, STONITH ("shoot the other node in the head") powers the old holder off
//! instead.

use anyhow::{Result, ensure};
use clap::Args;
use clocks::{Duration, Instant};
use coordination_core::fence::{Fence, Mark, Refused, Token};
use coordination_core::lock::{Lease, Mode, Owner, Stamp, Standing, Table as Locks};
use simulator::world::random::{Random, Stream};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::seeds;
use crate::time;

/// Options of `locks`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Histories for each row.
    #[arg(long, default_value_t = 20, value_parser = crate::within(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Clients that want the lock: 2 to 8.
    #[arg(long, default_value_t = 4, value_parser = crate::within(2..=8))]
    clients: u64,
    /// The lock's lease. A bare number is milliseconds.
    #[arg(long, default_value = "100ms", value_parser = time::millis(1..=60_000))]
    lease: Duration,
    /// The longest pause of a client. A bare number is milliseconds.
    #[arg(long, default_value = "300ms", value_parser = time::millis(1..=60_000))]
    pause: Duration,
}

/// The rates of paused turns, per thousand.
const PAUSED: [u64; 5] = [0, 10, 50, 100, 200];
/// How often a client writes in a history.
const TURNS: u32 = 250;
/// How often a client asks that waits.
const ASKS: Duration = Duration::from_millis(5);
/// How long a client that was powered off takes to return.
const REBOOT: Duration = Duration::from_secs(5);
/// A history fails after this many steps without a write.
const IDLE_STEPS_MAX: u32 = 1_000_000;

/// What keeps the clients apart.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Guard {
    Nothing,
    Lock,
    LockAndFence,
    Stonith,
}

const GUARDS: [(Guard, &str); 4] = [
    (Guard::Nothing, "no lock"),
    (Guard::Lock, "a lock"),
    (Guard::LockAndFence, "a lock and a fence"),
    (Guard::Stonith, "a lock and STONITH"),
];

/// What came of all writes.
#[derive(Clone, Copy, Debug, Default)]
struct Figures {
    written: u64,
    /// Writes over something that the writer had not read.
    lost: u64,
    refused: u64,
    reboots: u64,
}

impl Figures {
    fn lost_permille(self) -> f64 {
        self.lost as f64 * 1000.0 / self.written.max(1) as f64
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "{} clients change one file {TURNS} times each. A lease lasts {}; some turns have a pause of up to {}.\n",
        arguments.clients,
        time::text(arguments.lease),
        time::text(arguments.pause)
    );
    let mut rows = [[Figures::default(); GUARDS.len()]; PAUSED.len()];
    for (row, paused) in rows.iter_mut().zip(PAUSED) {
        for (figures, (guard, _)) in row.iter_mut().zip(GUARDS) {
            *figures = total(arguments, guard, paused)?;
        }
    }
    let mut table = Table::new([
        "turns with a pause, %",
        "lost of 1,000, no lock",
        "lost of 1,000, a lock",
        "lost of 1,000, lock and fence",
        "refused by the fence",
        "lost of 1,000, STONITH",
        "reboots",
    ]);
    for (paused, row) in PAUSED.iter().zip(&rows) {
        let [nothing, lock, fence, stonith] =
            row.map(|figures| format!("{:.1}", figures.lost_permille()));
        table.add([
            &(paused / 10),
            &nothing,
            &lock,
            &fence,
            &row[2].refused,
            &stonith,
            &row[3].reboots,
        ]);
    }
    table.print();
    ensure!(
        rows.iter()
            .all(|[.., fenced, stonith]| fenced.lost + stonith.lost == 0),
        "a write was lost despite fencing"
    );
    let ([unlocked, calm, ..], [paused, lock, fenced, stonith]) = (rows[0], rows[PAUSED.len() - 1]);
    conclude(
        [
            (
                "Is a lock enough?",
                format!(
                    "Of {} changes under the lock {} were lost without pauses, and {} of {} with a pause in every fifth turn{}.",
                    calm.written,
                    calm.lost,
                    lock.lost,
                    lock.written,
                    only_if(
                        lock.lost > 0,
                        ": a holder wrote after its lease had expired"
                    )
                ),
            ),
            (
                "What do fencing tokens do?",
                format!(
                    "The file refused {} late writes, and {} changes were lost. It needs no clock, \
                     because it only compares tokens.",
                    fenced.refused, fenced.lost
                ),
            ),
            (
                "And STONITH, which powers an expired holder off?",
                format!(
                    "It lost {} changes, at the price of {} reboots of {} each. The file checks \
                     nothing, so the power must be off, and no write in flight, before the next \
                     holder starts. This simulation assumes both.",
                    stonith.lost,
                    stonith.reboots,
                    time::text(REBOOT)
                ),
            ),
            (
                "What happens without a lock?",
                format!(
                    "Of 1,000 writes, {:.0} overwrote unread changes without pauses, and {:.0} \
                     with the most pauses.{}",
                    unlocked.lost_permille(),
                    paused.lost_permille(),
                    only_if(
                        paused.lost < unlocked.lost,
                        " Pauses lower the count because fewer clients are active at once, and \
                         a late write counts as one loss however much it overwrites."
                    )
                ),
            ),
        ],
        [
            "--lease 1s: is the fence of use if the lease outlasts every pause?",
            "--clients 2: does the lock lose more or less?",
        ],
    );
    draw(arguments, &rows)
}

fn total(arguments: &Arguments, guard: Guard, paused: u64) -> Result<Figures> {
    let mut all = Figures::default();
    for seed in seeds(arguments.seed, arguments.seeds) {
        all = File::new(arguments, guard, paused, seed, all).run()?;
    }
    Ok(all)
}

/// What a client does next.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Wants the lock.
    Ask,
    /// Has it, and reads the file.
    Read,
    /// Writes back what it has read, with the token that it had then.
    Write(u64, Option<Token>),
}

struct Client {
    at: Instant,
    step: Step,
    lease: Option<Lease>,
    turns: u32,
}

/// The file, its lock, and those who write to it.
struct File<'a> {
    arguments: &'a Arguments,
    guard: Guard,
    paused: u64,
    chance: Random,
    clients: Vec<Client>,
    locks: Locks<(), 8>,
    fence: Fence,
    /// How often it was written.
    version: u64,
    figures: Figures,
}

impl<'a> File<'a> {
    /// Its counts are added to `figures`.
    fn new(
        arguments: &'a Arguments,
        guard: Guard,
        paused: u64,
        seed: u64,
        figures: Figures,
    ) -> Self {
        let client = |_| Client {
            at: Instant::ZERO,
            step: Step::Ask,
            lease: None,
            turns: TURNS,
        };
        Self {
            arguments,
            guard,
            paused,
            chance: Random::new(seed, Stream::Workload),
            clients: (0..arguments.clients).map(client).collect(),
            locks: Locks::new(),
            fence: Fence::restore(Mark::BLANK),
            version: 0,
            figures,
        }
    }

    fn run(mut self) -> Result<Figures> {
        let mut idle = 0;
        loop {
            let busy = (0..self.clients.len()).filter(|me| self.clients[*me].turns > 0);
            let Some(me) = busy.min_by_key(|me| self.clients[*me].at) else {
                return Ok(self.figures);
            };
            let written = self.figures.written;
            let (wait, step) = self.perform(me);
            idle = if self.figures.written == written {
                idle + 1
            } else {
                0
            };
            ensure!(
                idle < IDLE_STEPS_MAX,
                "leases expire before any client can write: raise --lease"
            );
            let client = &mut self.clients[me];
            client.at = client.at.saturating_add(wait);
            client.step = step;
        }
    }

    /// Does one step, and says when the next one comes.
    fn perform(&mut self, me: usize) -> (Duration, Step) {
        let millis = Duration::from_millis;
        let way = self.chance.duration(millis(1), millis(3));
        let client = &mut self.clients[me];
        let now = client.at;
        self.locks.handle_time(Stamp { term: 1, at: now });
        match client.step {
            Step::Ask if self.guard == Guard::Nothing => (way, Step::Read),
            Step::Ask => {
                let time = self.arguments.lease;
                let asked = self
                    .locks
                    .acquire((), Owner(me as u64), Mode::Exclusive, time);
                let Ok(Standing::Granted(grant)) = asked else {
                    return (ASKS, Step::Ask);
                };
                client.lease = Some(Lease::new(&grant, now, 0));
                if self.guard == Guard::Stonith {
                    self.power_off_holders(now);
                }
                (way, Step::Read)
            }
            Step::Read => {
                let token = client.lease.as_mut().and_then(|lease| lease.token(now));
                // Who reads shows the token as well. Otherwise a late write can fall between this and the own one.
                let may_read = match self.guard {
                    Guard::Nothing => true,
                    Guard::Lock | Guard::Stonith => token.is_some(),
                    Guard::LockAndFence => self.admits(token),
                };
                if !may_read {
                    return (way, Step::Ask);
                }
                let step = Step::Write(self.version, token);
                let pause = match self.chance.chance(self.paused) {
                    true => self.chance.duration(millis(1), self.arguments.pause),
                    false => Duration::ZERO,
                };
                (way.saturating_add(pause), step)
            }
            Step::Write(read, token) => {
                self.write(me, read, token);
                if let Some(token) = token {
                    // It may have lost the lock by now; then there is nothing to give back.
                    let _ = self.locks.release(token);
                }
                (way, Step::Ask)
            }
        }
    }

    /// Reboots every client that has not released its grant. It forgets what it was about to write.
    fn power_off_holders(&mut self, now: Instant) {
        for client in &mut self.clients {
            if !matches!(client.step, Step::Ask) {
                (client.at, client.step) = (now.saturating_add(REBOOT), Step::Ask);
                self.figures.reboots += 1;
            }
        }
    }

    fn write(&mut self, me: usize, read: u64, token: Option<Token>) {
        if self.guard == Guard::LockAndFence && !self.admits(token) {
            self.figures.refused += 1;
            return;
        }
        self.clients[me].turns -= 1;
        self.figures.written += 1;
        self.figures.lost += u64::from(self.version != read);
        self.version += 1;
    }

    fn admits(&mut self, token: Option<Token>) -> bool {
        let Some(token) = token else { return false };
        if let Err(Refused::Unstored(mark)) = self.fence.admit(token) {
            self.fence.handle_persisted(mark);
        }
        self.fence.admit(token).is_ok()
    }
}

fn draw(arguments: &Arguments, rows: &[[Figures; 4]; PAUSED.len()]) -> Result<()> {
    let lines = GUARDS.into_iter().enumerate().map(|(index, (_, name))| {
        let lost = rows.map(|row| row[index].lost_permille());
        Line::new(
            name,
            PAUSED.map(|it| it as f64 / 10.0).into_iter().zip(lost),
        )
    });
    let title = format!("{} clients change one file", arguments.clients);
    Chart::new(
        title,
        ["turns with a pause, %", "changes lost, of 1,000"],
        lines,
    )
    .write()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(lease: u64) -> Arguments {
        Arguments {
            seeds: 5,
            seed: 1,
            clients: 4,
            lease: Duration::from_millis(lease),
            pause: Duration::from_millis(300),
        }
    }

    #[test]
    fn a_lease_too_short_for_a_write_is_an_error_and_no_endless_run() {
        assert!(total(&arguments(1), Guard::Lock, 0).is_err());
    }

    #[test]
    fn a_paused_holder_does_harm_unless_the_file_compares_tokens() {
        let lent = arguments(100);
        assert!(total(&lent, Guard::Nothing, 0).unwrap().lost > 0);
        assert_eq!(total(&lent, Guard::Lock, 0).unwrap().lost, 0);
        assert!(total(&lent, Guard::Lock, 100).unwrap().lost > 0);
        let fenced = total(&lent, Guard::LockAndFence, 100).unwrap();
        assert!(fenced.lost == 0 && fenced.refused > 0);
        assert_eq!(total(&arguments(1_000), Guard::Lock, 100).unwrap().lost, 0);
    }
}
