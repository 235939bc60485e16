//! Checks that the chip has the pages, the words and the addresses that its driver claims.
//!
//! Reading back a write or an erase does not show what it has done to its neighbours. Many drivers
//! erase every sector that a range touches, so a journal with too small a page would work until the
//! first reset, and then lose everything.
//!
//! Opening a new journal therefore runs two checks before the first record is stored. The *probe*
//! writes a pattern, and tests whether it survives operations next to it. The second check reads
//! the *label*, the header with the page's index, of every page.
//!
//! The pattern also marks the range as this journal's until the first segment is committed, because
//! an interrupted erase can leave any bits. Only the erase before the pattern has no such cover: a
//! page that merely looks blank must not be written.
//!
//! `both!` generates blocking and async methods, and `wait!` stands for `.await`.

use crate::device::{Device, UNLABELLED};
use crate::format::{BLANK, Field, Layout};
use crate::mode::both;
use crate::wear::BadPages;
use crate::{Error, Misfit};

/// The pattern that the probe writes to the first two fields of the middle page. Even if it is
/// torn, it does not decode as a number.
pub(crate) const PROBE: Field = [0x55; 8];

impl Layout {
    /// The page where the probe starts, because an erase that is too large is furthest from other
    /// data there. The probe also erases the two pages next to it.
    pub(crate) fn middle_page(&self) -> u32 {
        self.pages / 2
    }
}

both!(
    impl<F> Device<F, Mode> {
        /// Whether the middle page starts with the probe's whole pattern.
        pub(crate) async fn has_pattern(&mut self) -> Result<bool, F::Error> {
            let address = self.layout.page_address(self.layout.middle_page());
            Ok(wait!(self.probe_field(address))? == Some(PROBE)
                && wait!(self.probe_field(address + self.layout.field_bytes))? == Some(PROBE))
        }

        /// Tests whether a write or an erase changes its neighbour. Returns the size that the
        /// driver has wrong, or `None` if both are right. The range must be unused.
        pub(crate) async fn probe_geometry(&mut self) -> Result<Option<Misfit>, Error<F::Error>> {
            let layout = self.layout;
            let middle = self.layout.middle_page();
            let address = layout.page_address(middle);

            // The pattern of an interrupted probe stays, because it may cover a torn erase.
            if !wait!(self.has_pattern()).map_err(Error::Flash)? {
                // If the chip's words exceed a field, the second write can damage the first.
                wait!(self.erase(middle, UNLABELLED))?;
                wait!(self.write_field(address, PROBE))?;
                wait!(self.write_field(address + layout.field_bytes, PROBE))?;
                if !wait!(self.has_pattern()).map_err(Error::Flash)? {
                    wait!(self.erase(middle, UNLABELLED))?;
                    return Ok(Some(Misfit::WriteSize));
                }
            }

            // If the chip's sectors are larger than a page, erasing a neighbour erases the pattern.
            // A sector can end on one side of the middle page, but not on both.
            for page in [middle - 1, middle + 1] {
                if page < layout.pages {
                    wait!(self.erase(page, UNLABELLED))?;
                }
                if wait!(self.read_field(address)).map_err(Error::Flash)? == BLANK {
                    return Ok(Some(Misfit::PageSize));
                }
            }
            Ok(None)
        }

        /// Checks that every good page still has its own label, just after all were labelled. That
        /// finds a large sector away from the middle, and addresses that wrap around the chip.
        /// Returns the fault, if there is one.
        ///
        /// The journal must have no records. If the check fails, the journal is erased, so that a
        /// corrected driver finds an unused range.
        pub(crate) async fn check_labels(
            &mut self,
            bad: &BadPages,
        ) -> Result<Option<Misfit>, Error<F::Error>> {
            let mut misfit = None;
            let mut page = 0;
            while page < self.layout.pages && misfit.is_none() {
                if !bad.contains(page) {
                    let label = wait!(self.read_label(page)).map_err(Error::Flash)?;
                    let first = wait!(self.probe_field(self.layout.page_address(page)));
                    // Another page's label shows that two addresses reach the same page. A blank
                    // label shows that erasing another page has erased this one too.
                    if label.is_some_and(|label| label.index != page) {
                        misfit = Some(Misfit::Range);
                    } else if first.map_err(Error::Flash)? == Some(BLANK) {
                        misfit = Some(Misfit::PageSize);
                    }
                }
                page += 1;
            }

            page = 0;
            while page < self.layout.pages && misfit.is_some() {
                let _ = wait!(self.erase(page, UNLABELLED));
                page += 1;
            }
            Ok(misfit)
        }
    }
);
