//! Thrifty replication: a single client's entries go at once to a quick majority, and in batches to
//! the other members.
//!
//! A member pays nearly as much for one entry as for ten: a message, a sync and their wake-ups. So
//! while one entry is in flight at a time, the members that the last commit did not wait for get
//! messages only once per [`DELAY`]. That delay also bounds the time that a write loses if the
//! quick majority stalls; the next write then goes to all members. To Raft, deferral looks like a
//! slower link, so it cannot affect safety.
//!
//! `transmit` calls `Thrift::update` in each turn of the engine, and then skips the members that
//! `Thrift::defers` names.

use std::time::Duration;

use quorum::NodeId;

use crate::base::watch::Instant;

/// The longest that a member's messages are deferred. Nothing is deferred if commits take longer
/// than this.
const DELAY: Duration = Duration::from_millis(2);
/// At this interval one entry goes to all members at once (a *race*), to find out which are the
/// quickest.
const RACE_INTERVAL: Duration = Duration::from_millis(100);
/// A member that lacks more entries is catching up, and is never deferred.
const LAG_MAX: u64 = 256;

/// Decides to which members a leader defers its messages.
#[derive(Debug, Default)]
pub(super) struct Thrift {
    /// The commit index at the last update.
    commit: u64,
    /// When the entry in flight was appended.
    appended: Option<Instant>,
    /// The members that the last commit did not wait for.
    unneeded: Vec<NodeId>,
    /// When the deferred messages must be sent.
    deferred_until: Option<Instant>,
    /// When an entry next goes to all members.
    next_race: Option<Instant>,
}

impl Thrift {
    /// Updates the state in each turn of the engine. Returns whether deferred messages must be sent
    /// in this turn.
    ///
    /// `log` is the commit index and the last index of a leader that has nothing but entries to
    /// send, and otherwise `None`. `matched` has each member's match index.
    pub(super) fn update(
        &mut self,
        log: Option<(u64, u64)>,
        matched: impl Iterator<Item = (NodeId, u64)>,
        now: Instant,
    ) -> bool {
        // Nothing is deferred while several entries are in flight.
        let Some((commit, last)) = log.filter(|(commit, last)| *last <= commit + 1) else {
            self.unneeded.clear();
            self.appended = None;
            return self.deferred_until.take().is_some();
        };

        // An entry has committed. The members that lack it were not needed for the quorum.
        if core::mem::replace(&mut self.commit, commit) != commit {
            self.unneeded.clear();
            let was_quick = self.appended.take().is_some_and(|at| now < at + DELAY);
            if self.next_race.is_none_or(|at| now >= at) {
                // `unneeded` stays empty, so the next entry goes to all members.
                self.next_race = Some(now + RACE_INTERVAL);
            } else if was_quick {
                let near = commit.saturating_sub(LAG_MAX)..commit;
                let behind = matched.filter(|(_, index)| near.contains(index));
                self.unneeded.extend(behind.map(|(node, _)| node));
            }
        }

        // A new entry was appended.
        if last > commit && self.appended.is_none() {
            self.appended = Some(now);
            if !self.unneeded.is_empty() {
                self.deferred_until.get_or_insert(now + DELAY);
            }
        }

        self.deferred_until.take_if(|until| now >= *until).is_some()
    }

    /// Whether this member is sent nothing in this turn.
    pub(super) fn defers(&self, node: NodeId) -> bool {
        self.deferred_until.is_some() && self.unneeded.contains(&node)
    }

    /// When the deferred messages must be sent.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deferred_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWERS: [NodeId; 2] = [NodeId::new(2), NodeId::new(3)];

    /// A leader whose own disk takes no time, in steps of 100 µs.
    struct Leader {
        thrift: Thrift,
        now: Instant,
        last: u64,
        matched: [u64; 2],
        /// For each follower, when the append in flight is answered, and its last entry.
        in_flight: [Option<(Instant, u64)>; 2],
        appends: [u64; 2],
    }

    impl Leader {
        fn new() -> Self {
            Self {
                thrift: Thrift::default(),
                now: Instant::now(),
                last: 0,
                matched: [0; 2],
                in_flight: [None; 2],
                appends: [0; 2],
            }
        }

        /// Advances by one step, takes the followers' answers, and sends. `micros` has their
        /// round-trip times. Returns whether the whole log is committed.
        fn step(&mut self, micros: [u64; 2]) -> bool {
            self.now += Duration::from_micros(100);
            for (matched, append) in self.matched.iter_mut().zip(&mut self.in_flight) {
                let answered = append.take_if(|(at, _)| self.now >= *at);
                *matched = answered.map_or(*matched, |(_, index)| index);
            }

            let commit = self.matched[0].max(self.matched[1]);
            let matched = FOLLOWERS.into_iter().zip(self.matched);
            self.thrift
                .update(Some((commit, self.last)), matched, self.now);

            for (follower, node) in FOLLOWERS.into_iter().enumerate() {
                let is_due =
                    self.matched[follower] < self.last && self.in_flight[follower].is_none();
                if is_due && !self.thrift.defers(node) {
                    let answer = self.now + Duration::from_micros(micros[follower]);
                    self.in_flight[follower] = Some((answer, self.last));
                    self.appends[follower] += 1;
                }
            }
            commit == self.last
        }

        /// Writes one entry after the other to followers that take this long, and returns the
        /// microseconds of each write.
        fn write(&mut self, count: usize, micros: [u64; 2]) -> Vec<u64> {
            let write = |_| {
                self.last += 1;
                100 * (0..100).find(|_| self.step(micros)).expect("no commit")
            };
            (0..count).map(write).collect()
        }
    }

    #[test]
    fn the_slower_follower_gets_batches_and_lacks_nothing_after_the_delay() {
        let mut leader = Leader::new();
        let micros = [200, 300];
        assert_eq!(leader.write(1000, micros), [200; 1000]);
        assert!(leader.appends[1] < 200, "{:?}", leader.appends);
        assert!((0..25).all(|_| leader.step(micros)));
        assert_eq!(leader.matched, [1000; 2]);
    }

    #[test]
    fn a_follower_that_stalls_delays_one_write_by_at_most_the_delay() {
        for before in 1..30 {
            let mut leader = Leader::new();
            leader.write(before, [200, 300]);
            let times = leader.write(100, [60_000_000, 300]);
            assert!(times[0] <= 2_300 && times[1..] == [300; 99], "{times:?}");
        }
    }

    #[test]
    fn a_follower_that_has_become_the_quickest_is_found() {
        let mut leader = Leader::new();
        leader.write(10, [200, 300]);
        let times = leader.write(300, [900, 300]);
        assert_eq!(times[200..], [300; 100]);
    }

    #[test]
    fn nothing_is_deferred_for_slow_commits_several_writes_or_reads() {
        let mut leader = Leader::new();
        leader.write(20, [2_500, 2_600]);
        assert_eq!(leader.appends, [20; 2]);
        for log in [Some((3, 5)), None] {
            let mut leader = Leader::new();
            leader.write(3, [200, 300]);
            let thrift = &mut leader.thrift;
            assert!(thrift.defers(FOLLOWERS[1]));
            assert!(thrift.update(log, core::iter::empty(), leader.now));
            assert!(!thrift.defers(FOLLOWERS[1]));
        }
    }
}
