//! Timestamps for the leader's commands, protected against wrong clock readings.
//!
//! The leader of the replicated log puts a [`Stamp`], its clock reading, on each lock command, and
//! leases expire by these stamps. The lock [`Table`] trusts them: a stamp that is a day ahead ends
//! every lease, and then no time passes for a day. The table cannot correct that itself, because
//! replicas of all releases must compute the same state from the same log. So the leader corrects
//! its clock before it stamps.
//!
//! A lease may safely last too long, but never too short. A [`Stamper`] therefore counts only steps
//! of at most [`Latest::FAR`] between two readings, and asks to be called more often than that.

use clocks::{Duration, Instant, Latest};

use super::{Stamp, Table};

/// The longest wait between two stamps while there are claims. It is half the largest step that
/// counts, so a driver may be late by the same amount.
const TICK: Duration = Duration::from_micros(Latest::FAR.as_micros() / 2);

/// Makes the [`Stamp`]s of a leader. Each server has one, which is neither stored nor replicated.
///
/// A reading that is more than ten seconds ahead neither ends a lease nor keeps one from ending. A
/// smaller error looks like time that has passed; the fencing token protects the resource then.
/// While any lock is held or awaited, stamp at least every five seconds, whatever `poll_timeout`
/// says.
///
/// ```
/// use coordination_core::lock::{Mode, Owner, Stamper, Table};
/// use coordination_core::{Duration, Instant};
///
/// let at = |seconds: u64| Instant::from_micros(seconds * 1_000_000);
/// let (mut table, mut stamper, term) = (Table::<&str, 8>::new(), Stamper::new(at(0)), 1);
/// table.handle_time(stamper.stamp(&table, term, at(0)));
/// let _granted = table.acquire("file", Owner(1), Mode::Exclusive, Duration::from_secs(3))?;
///
/// for now in [86_400, 1, 2, 4] {
///     table.handle_time(stamper.stamp(&table, term, at(now)));
///     assert!(table.next_holder(None).is_some());
/// }
/// assert_eq!(stamper.poll_timeout(&table, term), Some(at(5)));
/// table.handle_time(stamper.stamp(&table, term, at(5)));
/// assert_eq!(table.next_holder(None), None);
/// # Ok::<(), coordination_core::lock::AcquireError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamper {
    /// The latest reading of the leader's clock.
    latest: Latest,
    /// The time in the latest stamp. It is a sum of accepted steps, not a clock reading.
    at: Instant,
}

impl Stamper {
    /// Starts at `now`.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            latest: Latest::new(now),
            at: Instant::ZERO,
        }
    }

    /// The stamp for a command that the leader of `term` proposes now. `table` is the leader's own
    /// replica, which may lag behind the log.
    #[must_use]
    pub fn stamp<K, const CLAIMS: usize>(
        &mut self,
        table: &Table<K, CLAIMS>,
        term: u64,
        now: Instant,
    ) -> Stamp {
        let step = now.saturating_since(self.latest.now());
        // A reading that is behind, corrected or not, has a step of zero.
        let _reading = self.latest.observe(now);

        if self.lags(table, term) {
            self.at = table.latest.at;
        } else if step <= Latest::FAR {
            // A longer step may come from a wrong reading, so it adds no time.
            self.at = self.at.saturating_add(step);
        }
        Stamp { term, at: self.at }
    }

    /// When the leader of `term` should propose a command that carries only a stamp. One such
    /// command in flight is enough. While there are claims, this is at most five seconds away.
    #[must_use]
    pub fn poll_timeout<K: Copy + Eq, const CLAIMS: usize>(
        &self,
        table: &Table<K, CLAIMS>,
        term: u64,
    ) -> Option<Instant> {
        let due = table.poll_timeout(term)?;
        let left = if self.lags(table, term) {
            Duration::ZERO
        } else {
            due.saturating_since(self.at).min(TICK)
        };
        let due = self.latest.now().saturating_add(left);
        // After a reading that is far behind, `due` may be wrong, so read the clock again first.
        Some(self.latest.poll_timeout().unwrap_or(due))
    }

    /// Whether the table has applied a stamp of this term that is ahead of this stamper. Time would
    /// stand still unless the next stamps continued from there.
    fn lags<K, const CLAIMS: usize>(&self, table: &Table<K, CLAIMS>, term: u64) -> bool {
        table.latest.term == term && table.latest.at > self.at
    }
}
