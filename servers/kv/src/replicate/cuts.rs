//! Decides when to compact (cut) the in-memory log window. Earlier entries stay in the journal.

use std::time::{Duration, Instant as Clock};

use raft_core::EntryId;

/// How long a cut waits for followers that are just behind, and would have to be served from the disk.
const FOLLOWER_DELAY: Duration = Duration::from_millis(100);
/// How long a cut waits that would write more entries again than it frees.
const BACKLOG_DELAY: Duration = Duration::from_millis(500);

/// A protocol's window. Indexes are those of the journal's [`Index`](crate::io::storage::Index).
#[derive(Clone, Copy, Debug)]
pub(super) struct Window<'a> {
    /// The entry before it.
    pub(super) base: u64,
    /// The last entry that the map contains.
    pub(super) applied: EntryId,
    pub(super) last: u64,
    pub(super) is_half_full: bool,
    /// On a leader, the last entry that each connected member holds.
    pub(super) matched: &'a [u64],
}

/// The next cut.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    /// Its index, and when it stops waiting for followers.
    planned: Option<(u64, Clock)>,
    /// When it is planned although little is applied.
    overdue: Option<Clock>,
    is_cramped: bool,
}

impl Cuts {
    /// An entry has found no room in the window.
    pub(super) fn run_short(&mut self) {
        self.is_cramped = true;
    }

    pub(super) fn is_planned(&self) -> bool {
        self.planned.is_some()
    }

    /// The next cut is to be at this index.
    pub(super) fn plan(&mut self, index: u64, now: Clock) {
        (self.planned, self.overdue) = (Some((index, now + FOLLOWER_DELAY)), None);
    }

    /// Where to cut now, if anywhere.
    pub(super) fn poll(&mut self, window: Window<'_>, now: Clock) -> Option<u64> {
        let Window { base, last, .. } = window;
        let applied = window.applied.index.value();
        if self.is_planned() || applied <= base || !(window.is_half_full || self.is_cramped) {
            self.overdue = None;
        } else if last - applied <= applied - base
            || now >= *self.overdue.get_or_insert(now + BACKLOG_DELAY)
        {
            self.plan(applied, now);
        }
        let (index, until) = self.planned?;
        let is_awaited = window.matched.iter().any(|it| (base..index).contains(it));
        if is_awaited && now < until && !self.is_cramped {
            return None;
        }
        *self = Self::default();
        (index > base).then_some(index)
    }

    pub(super) fn deadline(&self) -> Option<Clock> {
        let at = self.planned.map(|(_, until)| until).or(self.overdue);
        // A cut that is late waits for the storage, whose report causes a turn.
        at.filter(|at| *at > Clock::now())
    }
}

#[test]
fn a_cut_waits_briefly_for_a_backlog_and_for_followers_within_the_window() {
    let window = |applied, matched| Window {
        base: 100,
        applied: EntryId::new(raft_core::LogIndex::new(applied), raft_core::Term::ZERO),
        last: 200,
        is_half_full: true,
        matched,
    };
    let (mut cuts, now) = (Cuts::default(), Clock::now());
    assert_eq!(cuts.poll(window(110, &[]), now), None);
    assert_eq!(cuts.poll(window(110, &[]), now + BACKLOG_DELAY), Some(110));
    assert_eq!(cuts.poll(window(180, &[170]), now), None);
    assert_eq!(cuts.poll(window(190, &[180, 99]), now), Some(180));
    assert_eq!(cuts.poll(window(180, &[170]), now), None);
    assert_eq!(
        cuts.poll(window(180, &[170]), now + FOLLOWER_DELAY),
        Some(180)
    );
    let roomy = Window {
        is_half_full: false,
        ..window(180, &[170])
    };
    assert_eq!(cuts.poll(roomy, now), None);
    cuts.run_short();
    assert_eq!(cuts.poll(roomy, now), Some(180));
}
