//! Recognises a journal of version 1, and prepares its migration to the current format.
//!
//! Version 1 divides the range into three *areas*, and uses them in turn. An area starts with two
//! copies of its number. The geometry is not stored, so the positions of the areas are the only
//! evidence that the range is still the same.
//!
//! Only the first page of an area starts with a header. Its other pages can start with any payload.
//! The migration copies the latest area to a *segment*, the run of pages that holds the records in
//! the current format. That segment starts where the next area would.
//!
//! The `format` module describes fields, labels and grouped pages. A word has *faded* if a power
//! cut left it half programmed, and it no longer reads as it first did. `both!` generates blocking
//! and async methods, and `wait!` stands for `.await`.

use crate::Error;
use crate::device::Device;
use crate::format::{
    AREA_HEADER_BYTES, AREAS, BLANK, Field, Label, Layout, Segment, UNGROUPED_BYTES_MIN, Version,
    decode, encode, is_part_of, saturate,
};
use crate::mode::both;
use crate::wear::BadPages;

/// Whether this build migrates. The small build, made with `QUORATE_SMALL=1` in the compiler's
/// environment, only recognises an area, and refuses to open it.
pub(crate) const MIGRATES: bool =
    !matches!(option_env!("QUORATE_SMALL"), Some(value) if matches!(value.as_bytes(), b"1"));

impl Segment {
    /// Whether this active segment is an area of version 1. `MIGRATES` lets the optimiser drop the
    /// migration.
    pub(crate) fn is_area(&self) -> bool {
        MIGRATES && self.version == Version::One
    }
}

impl Layout {
    /// The number of pages in each area, or zero if version 1 did not support this flash.
    pub(crate) fn area_pages(&self) -> u32 {
        if self.field_bytes as usize == size_of::<Field>() {
            self.pages / AREAS
        } else {
            0
        }
    }

    /// The first page of the area with this number. The areas are used in turn, and the first has
    /// the number 1.
    fn area_start(&self, number: u32) -> u32 {
        number.wrapping_sub(1) % AREAS * self.area_pages()
    }

    /// The area that starts at the page `first`, before its records are scanned.
    fn area(&self, number: u32, first: u32) -> Segment {
        Segment {
            number,
            start: AREA_HEADER_BYTES,
            end: AREA_HEADER_BYTES,
            ..Segment::raw(first, self.area_pages())
        }
    }

    /// Whether `label` is valid for any page size that is a multiple of `block`, up to the whole
    /// range.
    fn is_label_of_any_grouping(mut self, label: Label, block: u32) -> bool {
        self.page_bytes *= self.pages;
        while self.page_bytes != 0 && self.decode_label(label).is_none() {
            self.page_bytes = self.page_bytes.saturating_sub(block);
        }
        self.page_bytes != 0
    }

    /// Whether version 1 can have stored a payload at the start of this page.
    pub(crate) fn is_inside_area(&self, page: u32) -> bool {
        page < AREAS * self.area_pages() && !page.is_multiple_of(self.area_pages())
    }
}

both!(
    impl<F> Device<F, Mode> {
        /// The area with the highest number.
        pub(crate) async fn latest_area(&mut self) -> Result<Option<Segment>, F::Error> {
            let mut latest: Option<Segment> = None;
            let mut first = 0;
            while first < AREAS * self.layout.area_pages() {
                if let Some(number) = wait!(self.area_number(first))?
                    && number > latest.map_or(0, |latest| latest.number)
                {
                    latest = Some(self.layout.area(number, first));
                }
                first += self.layout.area_pages();
            }
            Ok(latest)
        }

        /// Finds an area that has records but has lost its number, and gives it `number`.
        ///
        /// An interrupted migration can leave one: it has erased the other areas, and the number of
        /// its source was half programmed and has faded since.
        pub(crate) async fn faded_area(
            &mut self,
            number: u32,
        ) -> Result<Option<Segment>, F::Error> {
            let mut first = 0;
            while first < AREAS * self.layout.area_pages() {
                if wait!(self.is_unfinished_area(first))? && wait!(self.has_record(first))? {
                    return Ok(Some(self.layout.area(number, first)));
                }
                first += self.layout.area_pages();
            }
            Ok(None)
        }

        /// Whether version 1 wrote `area` with the same division into thirds, and the pages after
        /// the last third, which it never used, hold no other data.
        pub(crate) async fn fits_range(&mut self, area: &Segment) -> Result<bool, F::Error> {
            let layout = self.layout;
            if area.first != layout.area_start(area.number) {
                return Ok(false);
            }
            if F::ERASE_SIZE < UNGROUPED_BYTES_MIN && wait!(self.has_label_within_page())? {
                return Ok(false);
            }

            for page in AREAS * layout.area_pages()..layout.pages {
                // An interrupted migration can leave part of a label.
                let is_label = |offset: u32, stored| {
                    [0, area.number.wrapping_add(1)].into_iter().any(|number| {
                        let label = layout.label(page, number);
                        let field = label.get(offset as usize / 8);
                        field.is_some_and(|field| is_part_of(*field, stored))
                    })
                };
                if !wait!(self.is_blank_but_for(page, is_label))? {
                    return Ok(false);
                }
            }

            // The previous or the next area, at its expected position, confirms the size of the
            // thirds.
            for number in [area.number - 1, area.number.wrapping_add(1)] {
                if number != 0 && wait!(self.has_area_at(layout.area_start(number), number))? {
                    return Ok(true);
                }
            }
            // A journal that has used all three areas must have left a second one.
            if area.number > 2 {
                return Ok(false);
            }

            // A new journal may have no second area yet. But if the next area's header is at some
            // other position, the range has changed.
            let successor = Some(encode(area.number + 1));
            for page in layout.other_pages(area) {
                // Any erase block of a grouped page can start an area.
                let mut field = 0;
                while field < layout.page_bytes / 8 - 1 {
                    if wait!(self.header_field(page, field))? == successor
                        && wait!(self.header_field(page, field + 1))? == successor
                    {
                        return Ok(false);
                    }
                    field += saturate(F::ERASE_SIZE) / 8;
                }
            }
            Ok(true)
        }

        /// Whether any erase block within a grouped page starts with a label.
        ///
        /// Grouped pages move when the range changes. Their labels are then not where they are
        /// expected, and the length of a record could pass for the number of an area.
        async fn has_label_within_page(&mut self) -> Result<bool, F::Error> {
            let layout = self.layout;
            let block = saturate(F::ERASE_SIZE);
            let mut offset = block;
            while offset + layout.label_bytes() <= layout.pages * layout.page_bytes {
                // The second field of every label encodes zero, so test that one first.
                if !offset.is_multiple_of(layout.page_bytes)
                    && wait!(self.header_field(0, offset / 8 + 1))? == Some(encode(0))
                    && let Some(first) = wait!(self.header_field(0, offset / 8))?
                    && let Some(last) = wait!(self.header_field(0, offset / 8 + 2))?
                    && layout.is_label_of_any_grouping([first, encode(0), last], block)
                {
                    return Ok(true);
                }
                offset += block;
            }
            Ok(false)
        }

        /// Writes the labels that keep the range recognisable if the migration is interrupted.
        pub(crate) async fn begin_migration(
            &mut self,
            area: &Segment,
        ) -> Result<(), Error<F::Error>> {
            // The next area is about to be erased, and may be the only evidence of the size of the
            // thirds. If the previous area is no such evidence, write a label in its place.
            let previous = area.first.checked_sub(area.pages).unwrap_or(2 * area.pages);
            if !wait!(self.has_area_at(previous, area.number.wrapping_sub(1)))
                .map_err(Error::Flash)?
            {
                wait!(self.label_pages(previous..previous + 1, &BadPages::NONE))?;
            }

            // A torn erase can have left garbage in the pages after the last third. `fits_range`
            // would refuse that once no page has a label.
            wait!(self.label_pages(AREAS * area.pages..self.layout.pages, &BadPages::NONE))
        }

        /// Whether an area starts at the page `first`. That is either an area whose own number puts
        /// it there, or an unfinished area whose torn number could be `number`.
        async fn has_area_at(&mut self, first: u32, number: u32) -> Result<bool, F::Error> {
            if let Some(found @ 1..) = wait!(self.area_number(first))? {
                return Ok(self.layout.area_start(found) == first);
            }

            // In an unfinished area, the first copy of the number may be torn. If it is blank, only
            // a record shows that there is an area at all.
            let copy = wait!(self.header_field(first, 0))?;
            Ok(copy.is_none_or(|copy| is_part_of(encode(number), copy))
                && wait!(self.is_unfinished_area(first))?
                && (copy != Some(BLANK) || wait!(self.has_record(first))?))
        }

        /// The number at the start of a page, from either copy. A label reads as zero.
        async fn area_number(&mut self, page: u32) -> Result<Option<u32>, F::Error> {
            match wait!(self.header_field(page, 1))?.and_then(decode) {
                None => Ok(wait!(self.header_field(page, 0))?.and_then(decode)),
                number => Ok(number),
            }
        }

        /// Whether the second copy of the number is blank. It is the last word that is written for
        /// a new area.
        async fn is_unfinished_area(&mut self, page: u32) -> Result<bool, F::Error> {
            Ok(wait!(self.header_field(page, 1))? == Some(BLANK))
        }

        /// Whether a valid length follows the header of the area at `page`.
        async fn has_record(&mut self, page: u32) -> Result<bool, F::Error> {
            let length = wait!(self.header_field(page, 2))?;
            Ok(length.and_then(decode).is_some())
        }

        /// The field with this index, counted from the start of `page`, or `None` if it is
        /// unreadable.
        async fn header_field(&mut self, page: u32, index: u32) -> Result<Option<Field>, F::Error> {
            wait!(self.probe_field(self.layout.page_address(page) + 8 * index))
        }
    }
);
