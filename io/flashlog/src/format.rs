//! The stored format, and the address of each of its parts.
//!
//! ```text
//! page     label | prepared | committed | retired | the next bytes of its segment
//! segment  bad page, ..., rewrite, record, record, ..., rewrite, record, ...
//! record   length | payload | checksum | marker
//! ```
//!
//! Everything but a label and a payload is a *field*: eight bytes, padded to a write word and
//! programmed by an operation of its own. Integers are little-endian.
//!
//! The pages form a ring, and the records are in a *segment* of consecutive pages. A page's *label*
//! names its index, the number of pages, and its segment. The three *seals* after the label record
//! the segment's state; see `Seal`. A *rewrite* announces records that replace all earlier ones.
//! The *live* records are those from the last complete rewrite on.
//!
//! A page is an erase block of the driver. Small blocks would lose much of their space to page
//! headers. So they are grouped into three pages, each a third of the blocks, rounded down, if a
//! segment then holds more. With thirds, no page spans two areas of version 1.
//!
//! A segment starts with the list of the bad pages that it skips, which is empty on healthy flash.
//! Release 3 takes each item of the list for a rewrite that never completed, and ignores it. If the
//! segment continues after a skipped page, that release finds it cut short, and reports damage.
//!
//! A segment's number exceeds that of its predecessor by at least the number of pages between their
//! starts. So the number also counts the page erases, from which `Wear` is estimated.
//!
//! Version 1 has no page headers. It divides the flash into thirds, called *areas*, each of which
//! starts with two copies of its number, followed by records in the same encoding.

use core::ops::Range;

use crc::{CRC_32_ISO_HDLC, Crc};

use crate::Misfit;
use crate::wear::BadPages;

/// The content of a field.
pub(crate) type Field = [u8; 8];
/// A page's geometry and the number of its segment.
pub(crate) type Label = [Field; 3];

/// A field that has not been programmed since its page was erased.
pub(crate) const BLANK: Field = [0xff; 8];
/// The last field of a record. It is written once the rest of the record has read back.
pub(crate) const MARKER: Field = *b"is whole";
/// A flag in the field that otherwise holds a record's length. It starts a rewrite: the other bits
/// give a number of bytes, and the records in those bytes replace all earlier ones.
pub(crate) const REWRITE: u32 = 1 << 31;
pub(crate) static CRC: Crc<u32, Lookup> = Crc::<u32, Lookup>::new(&CRC_32_ISO_HDLC);

/// On a microcontroller, a CRC table would take 1 KB of flash, and save less time than programming
/// a byte takes.
#[cfg(target_os = "none")]
type Lookup = crc::NoTable;
#[cfg(not(target_os = "none"))]
type Lookup = crc::Table<1>;

const VERSION: u32 = 2;
const LABEL_BYTES: u32 = 24;
const WRITE_BYTES_MAX: usize = 32;
/// Erase blocks of this size or more are always pages of their own.
pub(crate) const UNGROUPED_BYTES_MIN: usize = 256;
/// The number of areas in version 1.
pub(crate) const AREAS: u32 = 3;
/// The bytes before the first record of an area.
pub(crate) const AREA_HEADER_BYTES: u32 = 16;

/// Encodes a number together with its complement. A torn write or erase moves bits in one direction
/// only, so it cannot turn the field into the encoding of another number.
pub(crate) fn encode(number: u32) -> Field {
    join(number, !number)
}

/// The number in a field, or `None` if the field is blank, torn or corrupt.
pub(crate) fn decode(field: Field) -> Option<u32> {
    let (number, _) = split(field);
    (field == encode(number)).then_some(number)
}

/// Encodes a segment's number for a seal. It is like [`encode`], but distinct from the lengths and
/// checksums that version 1 may have at the same addresses.
pub(crate) fn encode_seal(number: u32) -> Field {
    join(number, !number.rotate_left(8))
}

/// The segment number in a seal, or `None` if the seal is blank, torn or corrupt.
pub(crate) fn decode_seal(field: Field) -> Option<u32> {
    let (number, _) = split(field);
    (number != 0 && field == encode_seal(number)).then_some(number)
}

/// The bits that are programmed in `stored` but not in `expected`.
pub(crate) fn stray_zeros(expected: Field, stored: Field) -> u64 {
    u64::from_le_bytes(expected) & !u64::from_le_bytes(stored)
}

/// Whether a torn write of `expected` can leave `stored`. Error correction can flip one more bit.
pub(crate) fn is_part_of(expected: Field, stored: Field) -> bool {
    let stray = stray_zeros(expected, stored);
    // At most one bit is set.
    stray & stray.wrapping_sub(1) == 0
}

/// Packs two numbers into a field.
fn join(low: u32, high: u32) -> Field {
    (u64::from(low) | u64::from(high) << 32).to_le_bytes()
}

/// The low and the high half of a field.
fn split([a, b, c, d, high @ ..]: Field) -> (u32, u32) {
    (u32::from_le_bytes([a, b, c, d]), u32::from_le_bytes(high))
}

/// The fields that follow the label of a segment's first page, in the order in which they are
/// written. They record how far the segment has come in replacing its predecessor, or in being
/// replaced.
#[derive(Clone, Copy)]
pub(crate) enum Seal {
    /// The segment is complete. It is used if no committed segment is left.
    Prepared = 0,
    /// The segment replaces all earlier ones.
    Committed = 1,
    /// Holds the number of the segment that has replaced this one.
    Retired = 2,
}

/// The content of a valid label.
#[derive(Clone, Copy)]
pub(crate) struct Labelled {
    /// The page's position in the journal's range.
    pub(crate) index: u32,
    /// The number of pages in that range.
    pub(crate) pages: u32,
    /// The number of the page's segment, or zero if the page has never been part of one.
    pub(crate) number: u32,
}

/// The version of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Version {
    One,
    Two,
}

/// Consecutive good pages of the ring, or an area of version 1. An offset in a segment counts its
/// bytes without the page headers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub(crate) version: Version,
    pub(crate) number: u32,
    /// The index of its first page.
    pub(crate) first: u32,
    /// How many pages have been erased for it.
    pub(crate) pages: u32,
    /// The offset of the first live record.
    pub(crate) start: u32,
    /// The offset after the last live record, where the next one is written.
    pub(crate) end: u32,
    /// The pages that it skips.
    pub(crate) bad: BadPages,
}

impl Segment {
    /// An empty segment that will start at the page `first`.
    pub(crate) const fn new(number: u32, first: u32) -> Self {
        Self {
            version: Version::Two,
            number,
            first,
            pages: 0,
            start: 0,
            end: 0,
            bad: BadPages::NONE,
        }
    }

    /// A view of these pages as plain bytes, headers included. Version 1 is used because it has no
    /// page headers to skip.
    pub(crate) const fn raw(first: u32, pages: u32) -> Self {
        Self {
            version: Version::One,
            pages,
            ..Self::new(0, first)
        }
    }

    pub(crate) fn live_bytes(&self) -> u32 {
        self.end - self.start
    }
}

/// The journal's range of the flash, and its division into pages and fields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    /// The address of the first page.
    start: u32,
    pub(crate) pages: u32,
    pub(crate) page_bytes: u32,
    /// The length of a field with its padding: a power of two from 8 to 32.
    pub(crate) field_bytes: u32,
}

impl Layout {
    /// Checks a range against a driver's capacity and its sizes to read, write and erase.
    #[inline]
    pub(crate) fn new(
        range: Range<u32>,
        capacity: usize,
        [read, write, erase]: [usize; 3],
    ) -> Result<Self, Misfit> {
        if !size_of::<Field>().is_multiple_of(read) {
            return Err(Misfit::ReadSize);
        }
        if !WRITE_BYTES_MAX.is_multiple_of(write) {
            return Err(Misfit::WriteSize);
        }

        let page_bytes = saturate(erase);
        let bytes = range.end.saturating_sub(range.start);
        let mut layout = Self {
            start: range.start,
            pages: bytes.checked_div(page_bytes).unwrap_or(0),
            page_bytes,
            field_bytes: saturate(write.max(size_of::<Field>())),
        };

        // Group small blocks into three pages if a segment then holds more. It has one of the three
        // pages, or else half of the blocks.
        if erase < UNGROUPED_BYTES_MIN {
            let body = |bytes: u32| bytes.saturating_sub(layout.header_bytes());
            let third = layout.pages / AREAS * page_bytes;
            if body(third) > layout.pages / 2 * body(page_bytes) {
                layout.pages = AREAS;
                layout.page_bytes = third;
            }
        }

        // The local `page_bytes` is still the size of an erase block, even if blocks were grouped.
        if layout.page_bytes <= layout.header_bytes()
            || !page_bytes.is_multiple_of(layout.field_bytes)
        {
            Err(Misfit::PageSize)
        } else if range.end > saturate(capacity)
            || !range.start.is_multiple_of(page_bytes)
            || !range.end.is_multiple_of(page_bytes)
        {
            Err(Misfit::Range)
        } else if !(2..=u32::from(u16::MAX)).contains(&layout.pages) {
            // A segment needs a successor, and a label has 16 bits for the number of pages.
            Err(Misfit::Pages)
        } else {
            Ok(layout)
        }
    }

    /// The length of the shortest range with this [`capacity`](Self::capacity).
    #[inline]
    pub(crate) fn range_bytes_min(capacity: usize, write: usize, erase: usize) -> usize {
        let layout = Self {
            start: 0,
            pages: 0,
            page_bytes: saturate(erase),
            field_bytes: saturate(write.max(size_of::<Field>())),
        };
        let header = layout.header_bytes() as usize;
        // A segment starts with the field of a rewrite.
        let segment = capacity.saturating_add(layout.field_bytes as usize);
        let blocks = |bytes: usize, each: usize| match each {
            0 => usize::MAX,
            _ => bytes.div_ceil(each),
        };

        // A segment may take half of the pages, or a third of the blocks if those are grouped.
        let mut needed = blocks(segment, erase.saturating_sub(header)).saturating_mul(2);
        if erase < UNGROUPED_BYTES_MIN {
            let third = blocks(segment.saturating_add(header), erase);
            needed = needed.min(third.saturating_mul(AREAS as usize));
        }
        needed.saturating_mul(erase)
    }

    /// Rounds up to whole fields.
    pub(crate) fn pad(&self, bytes: u32) -> u32 {
        bytes.saturating_add(self.field_bytes - 1) & !(self.field_bytes - 1)
    }

    /// The stored size of a record: its padded payload, and the fields for the length, the checksum
    /// and the marker.
    pub(crate) fn record_bytes(&self, payload: u32) -> u32 {
        self.pad(payload).saturating_add(3 * self.field_bytes)
    }

    pub(crate) fn label_bytes(&self) -> u32 {
        self.pad(LABEL_BYTES)
    }

    /// The size of a page header: the label and the three seals.
    pub(crate) fn header_bytes(&self) -> u32 {
        self.label_bytes() + 3 * self.field_bytes
    }

    /// The most that a segment holds: half of the pages, so that its successor fits beside it.
    pub(crate) fn segment_bytes_max(&self) -> u32 {
        self.pages / 2 * (self.page_bytes - self.header_bytes())
    }

    /// The most that a segment holds if it skips the `bad` pages. A segment that skips any always
    /// ends with a blank field.
    #[inline(never)]
    pub(crate) fn usable_bytes(&self, bad: &BadPages) -> u32 {
        let pages = self.pages.saturating_sub(bad.count) / 2;
        let bytes = pages * (self.page_bytes - self.header_bytes());
        bytes.saturating_sub(bad.count.min(1) * self.field_bytes)
    }

    /// The most bytes of live records: the usable bytes, less one field for each bad page and one
    /// for the rewrite.
    pub(crate) fn capacity(&self, bad: &BadPages) -> u32 {
        let fields = (bad.count + 1) * self.field_bytes;
        self.usable_bytes(bad).saturating_sub(fields)
    }

    /// The bytes of the good pages outside a segment.
    pub(crate) fn spare_bytes(&self, bad: &BadPages, segment: &Segment) -> u32 {
        let others = self.other_pages(segment);
        let good = others.filter(|page| !bad.contains(self.wrap(*page)));
        saturate(good.count()) * (self.page_bytes - self.header_bytes())
    }

    /// Whether `live` can have a successor that skips the `bad` pages, and lists them all on its
    /// first page.
    pub(crate) fn can_skip(&self, bad: &BadPages, live: &Segment) -> bool {
        self.capacity(bad) != 0
            && self.spare_bytes(bad, live) != 0
            && self.header_bytes() + bad.count * self.field_bytes <= self.page_bytes
    }

    /// Whether a new segment with `bytes` of records fits beside `old`.
    pub(crate) fn has_room(&self, bad: &BadPages, old: &Segment, bytes: u32) -> bool {
        // One field for each bad page, one for the rewrite, and the blank one at the end.
        let fields = (bad.count + 2) * self.field_bytes;
        bytes <= self.capacity(bad)
            && (fields + bytes).min(self.segment_bytes_max()) <= self.spare_bytes(bad, old)
    }

    /// The bytes of a segment on each of its pages.
    fn body_bytes(&self, segment: &Segment) -> u32 {
        match segment.version {
            Version::One => self.page_bytes,
            Version::Two => self.page_bytes - self.header_bytes(),
        }
    }

    /// The offset at which the pages of a segment end.
    pub(crate) fn erased_bytes(&self, segment: &Segment) -> u32 {
        segment.pages * self.body_bytes(segment)
    }

    /// The index of a page, counted around the ring.
    pub(crate) fn wrap(&self, page: u32) -> u32 {
        page.checked_rem(self.pages).unwrap_or(0)
    }

    /// The position in the ring of a segment's page number `index`, before it is
    /// [wrapped](Self::wrap). Bad pages are skipped.
    pub(crate) fn page(&self, segment: &Segment, index: u32) -> u32 {
        let bad = segment.bad.as_slice();
        let mut distance = index;

        // Add the bad pages within `distance` of the first page. Each one that is skipped can bring
        // another into reach, so repeat that once for each bad page.
        for _ in bad {
            let distances = bad
                .iter()
                .map(|skipped| self.wrap(skipped.page() + self.pages - segment.first));
            distance = index + saturate(distances.filter(|to_bad| *to_bad <= distance).count());
        }
        segment.first + distance
    }

    /// The pages outside a segment, starting with the one that follows it. They are not wrapped.
    pub(crate) fn other_pages(&self, segment: &Segment) -> Range<u32> {
        self.page(segment, segment.pages.saturating_sub(1)) + 1..segment.first + self.pages
    }

    /// The first page of the segment that replaces this one. In version 1, the last area is
    /// followed by the first.
    pub(crate) fn successor_page(&self, segment: &Segment) -> u32 {
        let next = self.other_pages(segment).start;
        match segment.version {
            Version::One if next == AREAS * segment.pages => 0,
            Version::One | Version::Two => self.wrap(next),
        }
    }

    pub(crate) fn page_address(&self, page: u32) -> u32 {
        self.start + self.wrap(page) * self.page_bytes
    }

    /// The index of the page that contains `address`.
    pub(crate) fn page_at(&self, address: u32) -> u32 {
        let offset = address - self.start;
        offset.checked_div(self.page_bytes).unwrap_or(0)
    }

    pub(crate) fn seal_address(&self, page: u32, seal: Seal) -> u32 {
        self.page_address(page) + self.label_bytes() + seal as u32 * self.field_bytes
    }

    /// The addresses from an offset of a segment to the end of that page.
    pub(crate) fn locate(&self, segment: &Segment, offset: u32) -> Range<u32> {
        let body = self.body_bytes(segment);
        let page = offset.checked_div(body).unwrap_or(0);
        let end = self.page_address(self.page(segment, page)) + self.page_bytes;
        end - body + (offset - page * body)..end
    }

    /// Encodes a label so that it cannot be mistaken for other data.
    ///
    /// Code that knows only version 1 reads the second field as an area's number, lower than any of
    /// its own, and the third as an impossible length. So it reports damage and does not start
    /// empty. The checksum is first, so that other data does not pass for a torn label.
    pub(crate) fn encode_label(&self, label: Labelled) -> Label {
        // Bits 0 to 15: the page's index. Bits 16 to 31: the number of pages.
        let geometry = label.index | label.pages << 16;
        // The version and the sizes are not stored, but a label with other ones fails its checksum.
        let covered = [
            join(VERSION, geometry),
            join(self.page_bytes, self.field_bytes),
            encode(label.number),
        ];
        let checksum = CRC.checksum(covered.as_flattened());
        [
            join(checksum, geometry),
            encode(0),
            encode(label.number | REWRITE),
        ]
    }

    /// Decodes a label. Returns `None` if it is torn, corrupt, or made for other sizes.
    pub(crate) fn decode_label(&self, stored: Label) -> Option<Labelled> {
        let [(_, geometry), _, (number, _)] = stored.map(split);
        let label = Labelled {
            index: geometry & 0xffff,
            pages: geometry >> 16,
            number: number & !REWRITE,
        };
        // Encoding it again verifies the checksum and all other redundant bits.
        (stored == self.encode_label(label)).then_some(label)
    }

    /// The label of one of this journal's pages.
    pub(crate) fn label(&self, page: u32, number: u32) -> Label {
        self.encode_label(Labelled {
            index: self.wrap(page),
            pages: self.pages,
            number,
        })
    }
}

/// Converts a length to `u32`, or to `u32::MAX` if it is larger.
pub(crate) fn saturate(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

/// The length of a record that is given in parts.
pub(crate) fn payload_bytes(parts: &[&[u8]]) -> u32 {
    let add = |sum: u32, part: &&[u8]| sum.saturating_add(saturate(part.len()));
    parts.iter().fold(0, add)
}
