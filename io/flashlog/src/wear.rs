//! Worn flash: which pages are skipped, and when a failed call is attempted again.
//!
//! A *faulty* page has stored wrong bits, and is skipped for good. A *refusing* page has only
//! failed or ignored its writes or erases. It may be healthy behind a busy driver, so it is tested
//! again whenever the records move to a new *segment*, the run of pages that holds them.
//!
//! `Log` reports each failed attempt to `Attempts`, which decides whether to try again.

use crate::format::{Layout, Segment};

/// The most pages that a journal skips.
const BAD_PAGES_MAX: usize = 4;
/// A strike is a failure in a series of equal ones. After this many, a call skips the page or gives
/// up.
const STRIKES_MAX: u8 = 3;
/// The most attempts of one call: enough for two rounds of strikes on each page that can be
/// skipped.
const ATTEMPTS_MAX: u8 = 32;

/// How far the flash of a journal is worn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Wear {
    /// How often each page has been erased since the journal was created. It is an estimate: it
    /// misses most erases of interrupted calls, and some of those by earlier releases.
    pub erases: u32,
    /// The pages that are skipped as defective, at most four. The records must fit in half of the
    /// others. A page that has only met a busy driver does not count.
    pub bad_pages: u32,
}

impl Wear {
    /// The remaining endurance, given the erase cycles that the chip's data sheet guarantees.
    #[must_use]
    pub const fn erases_left(&self, cycles: u32) -> u32 {
        cycles.saturating_sub(self.erases)
    }
}

/// A bad page as it is stored: the kind of defect in the upper 16 bits, and the page's index in the
/// lower 16.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BadPage(pub(crate) u32);

impl BadPage {
    const REFUSING: u32 = 0xfffe_0000;
    const FAULTY: u32 = 0xffff_0000;

    /// A page on which the driver has failed, or an operation had no effect.
    pub(crate) fn refusing(page: u32) -> Self {
        Self(Self::REFUSING | page)
    }

    /// A page that holds other bits than it should.
    pub(crate) fn faulty(page: u32) -> Self {
        Self(Self::FAULTY | page)
    }

    /// Returns `None` if the number in a field does not describe a bad page.
    pub(crate) fn decode(number: u32) -> Option<Self> {
        (number >= Self::REFUSING).then_some(Self(number))
    }

    pub(crate) fn page(self) -> u32 {
        self.0 & 0xffff
    }

    pub(crate) fn is_faulty(self) -> bool {
        self.0 >= Self::FAULTY
    }
}

/// The pages that a segment skips.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BadPages {
    /// Only the first `count` are valid.
    pages: [BadPage; BAD_PAGES_MAX],
    pub(crate) count: u32,
}

impl BadPages {
    pub(crate) const NONE: Self = Self {
        pages: [BadPage(0); BAD_PAGES_MAX],
        count: 0,
    };

    pub(crate) fn as_slice(&self) -> &[BadPage] {
        self.pages.get(..self.count as usize).unwrap_or_default()
    }

    pub(crate) fn contains(&self, page: u32) -> bool {
        self.as_slice().iter().any(|bad| bad.page() == page)
    }

    /// Adds a page. Returns `false` if the list has the page already, or is full.
    pub(crate) fn add(&mut self, bad: BadPage) -> bool {
        let is_new = !self.contains(bad.page());
        let slot = self.pages.get_mut(self.count as usize).filter(|_| is_new);
        let is_added = slot.map(|slot| *slot = bad).is_some();
        self.count += u32::from(is_added);
        is_added
    }

    /// The list without the pages that have only refused.
    pub(crate) fn only_faulty(&self) -> Self {
        let mut faulty = Self::NONE;
        for bad in self.as_slice().iter().filter(|bad| bad.is_faulty()) {
            faulty.add(*bad);
        }
        faulty
    }
}

/// Why an attempt has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// A write or an erase of this page has failed.
    Page(BadPage),
    /// Stored data did not verify. An unstable bit may read correctly the next time.
    Damaged,
    /// The good pages cannot hold the records.
    Full,
}

/// The failures of the current call, and the pages that the next segment skips.
#[derive(Debug)]
pub(crate) struct Attempts {
    pub(crate) bad: BadPages,
    /// The pages that have refused in earlier calls are due for another test.
    pub(crate) is_retest_due: bool,
    /// The call has used its one retry after `Failure::Full`.
    has_been_full: bool,
    /// The number of failures in this call.
    failures: u8,
    /// The number of consecutive failures that were equal to `latest`.
    strikes: u8,
    latest: Option<Failure>,
}

impl Attempts {
    pub(crate) const fn new(bad: BadPages) -> Self {
        Self {
            bad,
            is_retest_due: true,
            has_been_full: false,
            failures: 0,
            strikes: 0,
            latest: None,
        }
    }

    /// Counts a failure, and returns whether to try again. It may add the page to `bad`, if the
    /// segment `live` can still have a successor without that page.
    pub(crate) fn fail(&mut self, failure: Failure, layout: &Layout, live: &Segment) -> bool {
        if self.latest.replace(failure) != Some(failure) {
            self.strikes = 0;
        }
        self.strikes += 1;
        self.failures += 1;

        match failure {
            Failure::Page(bad) if bad.is_faulty() || self.strikes == STRIKES_MAX => {
                // Skip the page from now on, if enough pages remain. The very first segment, which
                // is written while none is live, has a fixed position and cannot skip any.
                let mut extended = self.bad;
                if live.pages != 0 && extended.add(bad) && layout.can_skip(&extended, live) {
                    self.bad = extended;
                    self.strikes = 0;
                } else if bad.is_faulty() {
                    // A busy driver may have filled the list with healthy pages.
                    self.bad = self.bad.only_faulty();
                }
            }
            Failure::Page(_) | Failure::Damaged => {}
            // The pages that earlier attempts have skipped may be the reason. The driver works now,
            // so test them once more: a page that still refuses is really bad.
            Failure::Full if self.failures > 1 && !self.has_been_full => {
                self.has_been_full = true;
                self.is_retest_due = true;
            }
            Failure::Full => return false,
        }
        self.strikes < STRIKES_MAX && self.failures < ATTEMPTS_MAX
    }
}
