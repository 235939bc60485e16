//! Decides when to compact the *window*, the tail of the log that is kept in memory.
//!
//! Such a compaction is called a *cut*. It needs no snapshot, because the earlier entries stay in
//! the journal (the write-ahead log). `Common::compact` polls this schedule in every turn of the
//! engine.
//!
//! A cut is planned at the applied index once the window is half full, or an entry does not fit.
//! Two things delay it briefly. A cut writes all later entries to the journal again, so it waits
//! while they outnumber the entries that it frees. It also waits for followers that still need the
//! entries that it drops.

use std::time::Duration;

use raft_core::EntryId;

use crate::base::watch::Instant;

/// How long a cut waits for followers that lag slightly, and would afterwards have to be served
/// from the disk.
const FOLLOWER_DELAY: Duration = Duration::from_millis(100);
/// How long a cut is put off if it would rewrite more entries than it frees.
const BACKLOG_DELAY: Duration = Duration::from_millis(500);

/// A protocol's window. Indexes are those of the journal's [`Index`](crate::io::storage::Index).
#[derive(Clone, Copy, Debug)]
pub(super) struct Window<'a> {
    /// The last entry before the window.
    pub(super) base: u64,
    /// The last applied entry.
    pub(super) applied: EntryId,
    /// The last entry of the log.
    pub(super) last: u64,
    pub(super) is_half_full: bool,
    /// On a leader, the last entry that each connected member holds.
    pub(super) matched: &'a [u64],
}

/// The schedule of the next cut.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    /// The index of the cut, and the time when it stops waiting for followers.
    planned: Option<(u64, Instant)>,
    /// When a cut is planned even if most of the window is still unapplied.
    overdue: Option<Instant>,
    /// An entry did not fit into the window, so the cut does not wait for followers.
    is_window_full: bool,
}

impl Cuts {
    /// Notes that an entry did not fit into the window.
    pub(super) fn note_window_full(&mut self) {
        self.is_window_full = true;
    }

    pub(super) fn is_planned(&self) -> bool {
        self.planned.is_some()
    }

    /// Plans the next cut at `index`, and starts its wait for followers.
    pub(super) fn plan(&mut self, index: u64, now: Instant) {
        self.planned = Some((index, now + FOLLOWER_DELAY));
        self.overdue = None;
    }

    /// Plans a cut if one is needed. Returns the index at which to cut now, if any.
    pub(super) fn poll(&mut self, window: Window<'_>, now: Instant) -> Option<u64> {
        let Window { base, last, .. } = window;
        let applied = window.applied.index.value();

        // Plan a cut if the window needs room, and the cut frees at least as many entries as it
        // rewrites, or is overdue.
        let needs_room = window.is_half_full || self.is_window_full;
        if self.is_planned() || applied <= base || !needs_room {
            self.overdue = None;
        } else if last - applied <= applied - base
            || now >= *self.overdue.get_or_insert(now + BACKLOG_DELAY)
        {
            self.plan(applied, now);
        }

        // A follower that is already behind the window gains nothing from waiting.
        let (index, until) = self.planned?;
        let is_still_needed = window
            .matched
            .iter()
            .any(|matched| (base..index).contains(matched));
        if is_still_needed && now < until && !self.is_window_full {
            return None;
        }

        *self = Self::default();
        (index > base).then_some(index)
    }

    /// When `poll` must be called again because a delay ends.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let at = self.planned.map(|(_, until)| until).or(self.overdue);

        // A cut that is past its time waits for a disk write, whose completion causes a turn.
        at.filter(|at| *at > Instant::now())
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
    let mut cuts = Cuts::default();
    let now = Instant::now();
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
    cuts.note_window_full();
    assert_eq!(cuts.poll(roomy, now), Some(180));
}
