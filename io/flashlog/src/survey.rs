//! Finds the *active* segment, the run of pages that holds the current records, or proves that the
//! range is unused. It runs when a journal is opened, and after a failed call. Nothing here writes.
//!
//! The survey reads the label and the seals of every page, and ignores segments that are known to
//! be replaced. The active segment is the latest committed one, unless an area of version 1 is at
//! least as recent. If there is neither, it is the latest prepared one.
//!
//! A *label* is the header that names a page's segment. The *seals* mark a segment as prepared,
//! committed or retired. An *area* is the old format's counterpart of a segment. The `format`
//! module has the details. `both!` generates blocking and async methods, and `wait!` stands for
//! `.await`.

use crate::device::Device;
use crate::format::{
    BLANK, Field, Layout, REWRITE, Seal, Segment, decode, decode_seal, encode, encode_seal,
    is_part_of, stray_zeros,
};
use crate::geometry::PROBE;
use crate::legacy::MIGRATES;
use crate::mode::both;
use crate::wear::BadPage;
use crate::{Error, OpenError};

/// The number of a new journal's first segment, which stays empty.
pub(crate) const FIRST_NUMBER: u32 = 1;
/// How often a word must read the same to count as stable.
const STABLE_READS: u32 = 4;

/// The active segment, before its records are scanned.
pub(crate) struct Active {
    pub(crate) segment: Segment,
    /// The number for its successor.
    pub(crate) next: u32,
    /// An area of version 1 is left. While it is, the seals on the inner pages of areas are
    /// ignored, so a new segment must not skip any page.
    pub(crate) has_area: bool,
}

impl Active {
    /// For a segment that is known to have no abandoned successor.
    pub(crate) fn latest(segment: Segment) -> Self {
        Self {
            segment,
            next: segment.number.saturating_add(1),
            has_area: segment.is_area(),
        }
    }
}

/// The number and the first page of a segment with a seal. It is smaller than a [`Segment`], which
/// saves RAM in an async caller's future.
#[derive(Clone, Copy)]
struct Sealed {
    number: u32,
    page: u32,
}

/// A summary of all page headers.
#[derive(Default)]
struct Headers {
    /// Some page has a label that matches this range.
    has_labels: bool,
    /// The highest number in use, by abandoned segments too.
    highest: u32,
    /// The latest segment with a `Prepared` seal.
    prepared: Option<Sealed>,
    /// The latest segment with a `Committed` seal.
    committed: Option<Sealed>,
    /// The latest area of version 1.
    area: Option<Segment>,
    /// Segments with a lower number are known to be replaced.
    current_min: u32,
}

impl Headers {
    /// Records a valid seal that was found on `page`.
    fn note(&mut self, seal: Seal, number: u32, page: u32) {
        self.highest = self.highest.max(number);
        let latest = match seal {
            Seal::Prepared => &mut self.prepared,
            Seal::Committed => &mut self.committed,
            Seal::Retired => {
                self.current_min = self.current_min.max(number);
                return;
            }
        };
        if latest.is_none_or(|latest| latest.number < number) {
            *latest = Some(Sealed { number, page });
        }
    }
}

/// Whether the field `stored`, at this offset of the first page, can have been left by an
/// interrupted creation of the journal.
fn is_part_of_first_open(layout: &Layout, offset: u32, stored: Field) -> bool {
    let label = layout.label(0, FIRST_NUMBER);
    let seals = layout.label_bytes();

    // That `open` writes the label, two seals and an empty rewrite, and nothing after them.
    let expected = match label.get(offset as usize / size_of::<Field>()) {
        // Version 1 starts with the number of its first area.
        _ if offset == 0 && stray_zeros(encode(FIRST_NUMBER), stored) == 0 => return true,
        Some(field) => *field,
        None if offset == seals || offset == seals + layout.field_bytes => {
            encode_seal(FIRST_NUMBER)
        }
        None if offset == layout.header_bytes() => encode(REWRITE),
        None if offset < layout.header_bytes() + layout.field_bytes => BLANK,
        None => return false,
    };
    is_part_of(expected, stored)
}

both!(
    impl<F> Device<F, Mode> {
        /// Finds the active segment. Returns `None` if the range is unused.
        pub(crate) async fn survey(&mut self) -> Result<Option<Active>, OpenError<F::Error>> {
            let mut headers = Headers::default();
            wait!(self.read_headers(&mut headers))?;

            let is_current = |sealed: &Sealed| sealed.number >= headers.current_min;
            let committed = headers.committed.filter(is_current);
            let prepared = headers.prepared.filter(is_current);
            if committed.is_none() && wait!(self.is_unused(&headers)).map_err(Error::Flash)? {
                return Ok(None);
            }

            // The area wins a tie: firmware that was rolled back during a migration has used it.
            if let Some(area) = headers
                .area
                .filter(|area| area.number >= headers.current_min)
                && committed.is_none_or(|sealed| sealed.number <= area.number)
            {
                if !MIGRATES {
                    return Err(OpenError::NeedsMigration);
                }
                // A label proves that an earlier attempt has checked the range.
                if !headers.has_labels && !wait!(self.fits_range(&area)).map_err(Error::Flash)? {
                    return Err(OpenError::Foreign);
                }
                return Ok(Some(Active::latest(area)));
            }

            let Some(Sealed { number, page }) = committed.or(prepared) else {
                if !headers.has_labels {
                    return Err(OpenError::Foreign);
                }
                // The range is this journal's, but has no current segment. That is damage, unless a
                // migration was interrupted and its source can be found.
                let area = wait!(self.faded_area(headers.highest)).map_err(Error::Flash)?;
                if !MIGRATES && area.is_some() {
                    return Err(OpenError::NeedsMigration);
                }
                return Ok(Some(Active::latest(area.ok_or(Error::Damaged)?)));
            };

            let mut segment = Segment::new(number, page);
            // Even a torn `Retired` seal proves that there was a later segment, which is lost.
            let retired = self.layout.seal_address(segment.first, Seal::Retired);
            if wait!(self.read_field(retired)).map_err(Error::Flash)? != BLANK {
                return Err(Error::Damaged.into());
            }

            // Read the list of bad pages at the start of the segment.
            loop {
                let room = self
                    .layout
                    .locate(&segment, segment.bad.count * self.layout.field_bytes);
                let field = wait!(self.probe_field(room.start)).map_err(Error::Flash)?;
                let bad = field.and_then(decode).and_then(BadPage::decode);
                if !bad.is_some_and(|bad| segment.bad.add(bad)) {
                    break;
                }
            }

            // The segment extends as far as the labels have its number.
            segment.pages = 1;
            while wait!(self.continues(&segment)).map_err(Error::Flash)? {
                segment.pages += 1;
            }

            // Skip the numbers of abandoned segments, whose labels may remain.
            let next = headers.highest.saturating_add(1);
            Ok(Some(Active {
                segment,
                next,
                has_area: headers.area.is_some(),
            }))
        }

        /// Whether the next good page after those of `segment` is labelled as a part of it.
        pub(crate) async fn continues(&mut self, segment: &Segment) -> Result<bool, F::Error> {
            Ok(segment.pages < self.layout.pages / 2
                && wait!(self.read_label(self.layout.page(segment, segment.pages)))?
                    .is_some_and(|label| label.number == segment.number))
        }

        /// Summarises the headers of all pages. Fails if a label belongs to another range.
        async fn read_headers(&mut self, headers: &mut Headers) -> Result<(), OpenError<F::Error>> {
            let layout = self.layout;
            headers.area = wait!(self.latest_area()).map_err(Error::Flash)?;
            for page in 0..layout.pages {
                // Without a label, the bytes in the place of the seals can be any payload.
                let Some(label) = wait!(self.read_label(page)).map_err(Error::Flash)? else {
                    continue;
                };
                let is_ours = (label.index, label.pages) == (page, layout.pages);
                headers.has_labels |= is_ours;
                headers.highest = headers.highest.max(label.number);

                // Inside an area of version 1, even a valid label can be a record's payload. No
                // migration starts on such a page, so it has no seals.
                if headers.area.is_some() && layout.is_inside_area(page) {
                    continue;
                }
                if !is_ours {
                    // The label's index tells where the other journal starts.
                    let before = i64::from(label.index) * i64::from(layout.page_bytes);
                    return Err(OpenError::Geometry {
                        start: i64::from(layout.page_address(page)) - before,
                        pages: label.pages,
                    });
                }

                for seal in [Seal::Prepared, Seal::Committed, Seal::Retired] {
                    let field = wait!(self.probe_field(layout.seal_address(page, seal)));
                    if let Some(number) = field.map_err(Error::Flash)?.and_then(decode_seal) {
                        headers.note(seal, number, page);
                    }
                }
            }
            Ok(())
        }

        /// Whether the range is blank, except for the traces that a power cut in the very first
        /// `open` can leave on the first page and on the pages of the geometry probe.
        async fn is_unused(&mut self, headers: &Headers) -> Result<bool, F::Error> {
            // The pattern proves that the range was unused when the probe began. On a page that has
            // gone bad it can outlast the first `open`, so it never outweighs a later header.
            let is_claimed = headers.highest <= FIRST_NUMBER
                && headers.area.is_none()
                && wait!(self.has_pattern())?;

            let layout = self.layout;
            let middle = layout.middle_page();
            let mut fill = None;
            let mut page = 0;
            while page < layout.pages {
                let is_expected = |offset: u32, stored| {
                    // This covers the padding of the probe's fields too.
                    let is_probed = page == middle && offset < 2 * layout.field_bytes;
                    is_probed && is_part_of(PROBE, stored)
                        || page == 0 && is_part_of_first_open(&layout, offset, stored)
                };
                let is_blank = if page == 0 || page.abs_diff(middle) <= 1 {
                    is_claimed && page != middle || wait!(self.is_blank_but_for(page, is_expected))?
                } else {
                    // The first `open` has not touched the other pages, so they must all be filled
                    // with the same byte.
                    let own = wait!(self.fill_of(page))?;
                    let fill = *fill.get_or_insert(own);
                    wait!(self.is_filled(&Segment::raw(page, 1), 0, fill))?
                };
                if !is_blank {
                    return Ok(false);
                }
                page += 1;
            }
            Ok(true)
        }

        /// Whether a page holds nothing but the expected fields and the unstable bits that a torn
        /// erase leaves. `is_expected` gets the offset and the content of a field.
        pub(crate) async fn is_blank_but_for(
            &mut self,
            page: u32,
            is_expected: impl Fn(u32, Field) -> bool,
        ) -> Result<bool, F::Error> {
            let fill = wait!(self.fill_of(page))?;
            let mut offset = 0;
            while offset < self.layout.page_bytes {
                let address = self.layout.page_address(page) + offset;
                if let Some(field) = wait!(self.probe_field(address))?
                    && field != BLANK
                    && field != [fill; 8]
                    && !is_expected(offset, field)
                {
                    // A field that reads the same every time is taken for real data.
                    let mut reads = 1;
                    while wait!(self.probe_field(address))? == Some(field) {
                        reads += 1;
                        if reads == STABLE_READS {
                            return Ok(false);
                        }
                    }
                }
                offset += 8;
            }
            Ok(true)
        }

        /// The byte that fills this page if it is unused: `0xff`, or zero, because an emulator's
        /// flash starts as zeros.
        async fn fill_of(&mut self, page: u32) -> Result<u8, F::Error> {
            let last = self.layout.page_address(page) + self.layout.page_bytes - 8;
            let is_zero = wait!(self.probe_field(last))? == Some([0; 8]);
            Ok(if is_zero { 0 } else { 0xff })
        }
    }
);
