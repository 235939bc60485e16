//! The operations behind `Journal` and `AsyncJournal`, and the order of their writes. The `format`
//! module explains segments, seals, labels and areas, and `mode` explains `both!` and `wait!`.
//!
//! An append or a rewrite extends the active segment if it has room and is known to end in erased
//! flash. Otherwise `replace` first moves to a new segment. Each operation runs its `try_` method
//! in a loop, so that it can repeat a failed attempt, without the bad page if there is one.

use crate::device::Device;
use crate::format::{Layout, MARKER, REWRITE, Seal, Segment, encode, encode_seal, payload_bytes};
use crate::mode::both;
use crate::records::Item;
use crate::survey::{Active, FIRST_NUMBER};
use crate::wear::{Attempts, BadPages, Failure};
use crate::{Error, Misfit, OpenError, Wear};

/// The state of the flash after the acknowledged records. An operation leaves `Clean` before its
/// first write and returns to it after its last, so an error and a dropped future have the same
/// effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Tail {
    /// The rest of the active segment is erased.
    Clean,
    /// Words may be half programmed, and a copy of the records may be the active segment.
    Unknown,
    /// The active segment may also be that of a rewrite which was not acknowledged.
    UnknownRewrite,
}

/// The records that a rewrite stores.
#[derive(Clone, Copy)]
enum Content<'a> {
    /// The caller's records, each in parts.
    Given(&'a [&'a [&'a [u8]]]),
    /// A copy of the live records of this segment.
    LiveIn(&'a Segment),
}

impl Content<'_> {
    /// The stored size of the records.
    fn bytes(self, layout: &Layout) -> u32 {
        match self {
            Self::Given(records) => records.iter().fold(0, |sum: u32, parts| {
                sum.saturating_add(layout.record_bytes(payload_bytes(parts)))
            }),
            Self::LiveIn(segment) => segment.live_bytes(),
        }
    }
}

/// The state of an open journal. `Mode` selects the blocking or the async methods.
#[derive(Debug)]
pub(crate) struct Log<F, Mode> {
    pub(crate) device: Device<F, Mode>,
    /// The active segment, with the offsets of the acknowledged records.
    live: Segment,
    tail: Tail,
    /// The number of the last segment that was begun. Its labels may be temporarily unreadable.
    highest: u32,
    attempts: Attempts,
    /// The number of pages that `live` skips although they have passed their latest test.
    cleared: u8,
}

impl<F, Mode> Log<F, Mode> {
    pub(crate) fn new(flash: F, layout: Layout) -> Self {
        Self {
            device: Device::new(flash, layout),
            live: Segment::new(0, 0),
            tail: Tail::Unknown,
            highest: 0,
            attempts: Attempts::new(BadPages::NONE),
            cleared: 0,
        }
    }

    /// The bytes that are left for records.
    pub(crate) fn free(&self) -> u32 {
        let capacity = self.device.layout.capacity(&self.live.bad);
        capacity.saturating_sub(self.live.live_bytes())
    }

    pub(crate) fn wear(&self) -> Wear {
        let layout = &self.device.layout;
        let live = &self.live;
        let pages = layout.other_pages(live).start - live.first;
        // A segment's number counts the erases before it. A new journal is at number 2 with 1 page.
        let erased = live.number.saturating_add(pages).saturating_sub(3);
        Wear {
            // Add one for the current pass around the ring, and one for the first labels.
            erases: erased.checked_div(layout.pages).unwrap_or(0) + 2,
            bad_pages: live.bad.count.saturating_sub(self.cleared.into()),
        }
    }

    /// Forgets the failures of earlier calls, but not the bad pages that they have found.
    fn begin_call(&mut self) {
        self.attempts = Attempts::new(self.attempts.bad);
        self.device.suspect = None;
    }

    /// Whether to repeat the attempt that has just ended. `error` is its [`Error`], if it had one.
    fn should_retry<E>(&mut self, error: Option<&Error<E>>) -> bool {
        // If a write or an erase has failed, its page is blamed, whatever the error was.
        let failure = match (self.device.suspect.take(), error) {
            (Some(page), _) => Failure::Page(page),
            (None, Some(Error::Damaged)) => Failure::Damaged,
            (None, Some(Error::Full)) => Failure::Full,
            (None, None | Some(Error::Flash(_) | Error::BufferTooShort(_) | Error::Unfit)) => {
                return false;
            }
        };
        self.attempts.fail(failure, &self.device.layout, &self.live)
    }

    /// The empty segment that follows the active one, unless the numbers or the pages are used up.
    fn successor(&mut self, active: &Active) -> Option<Segment> {
        let old = &active.segment;
        let layout = &self.device.layout;
        // A busy driver can make every spare page look bad. Then skip only the faulty pages.
        if layout.spare_bytes(&self.attempts.bad, old) == 0 {
            self.attempts.bad = self.attempts.bad.only_faulty();
        }

        let mut new = Segment::new(active.next, layout.successor_page(old));
        new.bad = self.attempts.bad;
        // Start at the first good page.
        new.first = layout.wrap(layout.page(&new, 0));

        // The number must differ from that of every abandoned attempt, whose labels may remain. It
        // also grows by the distance between the segments, so that it counts the erases.
        if !old.is_area() {
            let distance = layout.wrap(new.first + layout.pages - old.first);
            let unused = new.number.max(self.highest.saturating_add(1));
            new.number = unused.max(old.number.saturating_add(distance));
        }
        self.highest = new.number;

        // A label has no room for a number that includes the `REWRITE` bit.
        (new.number < REWRITE && layout.spare_bytes(&new.bad, old) != 0).then_some(new)
    }

    /// Whether the active segment can take `bytes` more.
    fn can_extend(&self, bytes: u32) -> bool {
        let usable = self.device.layout.usable_bytes(&self.live.bad);
        self.tail == Tail::Clean && self.live.end + bytes <= usable
    }
}

both!(
    impl<F> Log<F, Mode> {
        /// Verifies the stored records and copies them to freshly erased pages.
        pub(crate) async fn open(
            &mut self,
            buffer_bytes: usize,
        ) -> Result<(), OpenError<F::Error>> {
            loop {
                let result = wait!(self.try_open(buffer_bytes));
                let error = match &result {
                    Err(OpenError::Journal(error)) => Some(error),
                    _ => None,
                };
                if !self.should_retry(error) {
                    // If the good pages cannot hold a copy, the records stay where they are until
                    // the next rewrite. They can still be replayed.
                    let is_readable = matches!(error, Some(Error::Full));
                    return if is_readable { Ok(()) } else { result };
                }
            }
        }

        /// Appends a record, and repeats failed attempts.
        pub(crate) async fn append(&mut self, parts: &[&[u8]]) -> Result<(), Error<F::Error>> {
            self.begin_call();
            loop {
                let result = wait!(self.try_append(parts));
                if !self.should_retry(result.as_ref().err()) {
                    return result;
                }
            }
        }

        /// Replaces all records, and repeats failed attempts.
        pub(crate) async fn rewrite(
            &mut self,
            records: &[&[&[u8]]],
        ) -> Result<(), Error<F::Error>> {
            self.begin_call();
            loop {
                let result = wait!(self.try_rewrite(records));
                if !self.should_retry(result.as_ref().err()) {
                    return result;
                }
            }
        }

        /// Finds or creates the active segment, verifies it, and moves its records to a new one.
        async fn try_open(&mut self, buffer_bytes: usize) -> Result<(), OpenError<F::Error>> {
            let mut active = match wait!(self.device.survey())? {
                Some(active) => active,
                None => {
                    // The range is unused, so create a journal. A bad page or a busy driver can
                    // make the probe fail. That is ignored, because `check_labels` runs later.
                    let probed = wait!(self.device.probe_geometry());
                    self.device.suspect = None;
                    if let Ok(Some(misfit)) = probed {
                        return Err(OpenError::Unsupported(misfit));
                    }

                    let mut segment = Segment::new(FIRST_NUMBER, 0);
                    match wait!(self.create(&mut segment, Content::Given(&[]))) {
                        // Unused flash that does not read back is taken for a chip that does not
                        // erase to `0xff`.
                        Err(Error::Damaged) => return Err(OpenError::Unsupported(Misfit::Erased)),
                        created => created?,
                    }
                    // The scan below starts at the beginning, as for a segment that was found.
                    segment.start = 0;
                    segment.end = 0;
                    Active::latest(segment)
                }
            };

            let longest = wait!(self.device.scan(&mut active.segment, None))? as usize;
            if longest > buffer_bytes {
                return Err(Error::BufferTooShort(longest).into());
            }
            self.live = active.segment;

            // Words at the end of the segment may be half programmed, so it is never extended. The
            // records move to freshly erased pages.
            let fits = self.live.live_bytes() <= self.device.layout.capacity(&BadPages::NONE);
            if fits || !self.live.is_area() {
                wait!(self.replace(&active, Content::LiveIn(&active.segment)))?;
                // All pages have just been labelled. A failed check erases the journal, so only an
                // empty one is checked.
                if self.live.live_bytes() == 0
                    && let Some(misfit) = wait!(self.device.check_labels(&self.live.bad))?
                {
                    return Err(OpenError::Unsupported(misfit));
                }
                return Ok(());
            }

            // The records of a nearly full area of version 1 do not fit in a segment, and stay
            // until the next rewrite. If such a rewrite was interrupted, its first page is erased,
            // because a half programmed seal there could become readable later.
            let next = self.device.layout.successor_page(&self.live);
            let label = wait!(self.device.read_label(next)).map_err(Error::Flash)?;
            if label.is_some_and(|label| label.number != 0) {
                wait!(self.device.erase(next, 0))?;
            }
            Ok(())
        }

        /// Gives the live records to `each`, oldest first. `buffer` holds the longest.
        pub(crate) async fn replay(
            &mut self,
            buffer: &mut [u8],
            mut each: impl FnMut(&[u8]),
        ) -> Result<(), Error<F::Error>> {
            let mut offset = self.live.start;
            while offset < self.live.end {
                let Item::Record(len) = wait!(self.device.item(&self.live, offset, buffer))? else {
                    return Err(Error::Damaged);
                };
                each(buffer.get(..len as usize).ok_or(Error::Damaged)?);
                offset += self.device.layout.record_bytes(len);
            }
            Ok(())
        }

        async fn try_append(&mut self, parts: &[&[u8]]) -> Result<(), Error<F::Error>> {
            let bytes = self.device.layout.record_bytes(payload_bytes(parts));
            if bytes > self.free() {
                return Err(Error::Full);
            }

            // The segment is used up, or its end is in doubt. Move the live records first.
            if !self.can_extend(bytes) {
                let active = wait!(self.active())?;
                // An unacknowledged rewrite has taken effect. The caller expects this record to
                // follow the acknowledged ones, which are gone, so it must repeat the rewrite.
                if self.tail == Tail::UnknownRewrite && active.segment.number != self.live.number {
                    return Err(Error::Full);
                }
                wait!(self.replace(&active, Content::LiveIn(&active.segment)))?;
                // If a page has gone bad meanwhile, the new segment has less room.
                if !self.can_extend(bytes) {
                    return Err(Error::Full);
                }
            }

            // Work on a copy, so that `live` never includes an unacknowledged record.
            let mut segment = self.live;
            self.tail = Tail::Unknown;
            wait!(self.device.reserve(&mut segment, bytes))?;
            wait!(self.device.push_record(&mut segment, parts))?;
            self.live = segment;
            self.tail = Tail::Clean;
            Ok(())
        }

        async fn try_rewrite(&mut self, records: &[&[&[u8]]]) -> Result<(), Error<F::Error>> {
            let content = Content::Given(records);
            let bytes = content.bytes(&self.device.layout);
            if bytes > self.device.layout.capacity(&BadPages::NONE) {
                return Err(Error::Full);
            }

            // The log will probably grow to its present size again. If that does not fit, it is
            // cheaper to move now than to copy it then.
            let expected = self.device.layout.field_bytes + bytes.max(self.live.live_bytes());
            // An empty rewrite always gets a new segment. It has no marker, so if it were appended
            // and then corrupted, it would pass for a torn write.
            if records.is_empty() || !self.can_extend(expected) {
                let active = wait!(self.active())?;
                self.tail = Tail::UnknownRewrite;
                return wait!(self.replace(&active, content));
            }

            let mut segment = self.live;
            self.tail = Tail::Unknown;
            wait!(self.push_rewrite(&mut segment, content))?;
            self.live = segment;
            self.tail = Tail::Clean;
            Ok(())
        }

        /// The segment that an `open` would find now, without the writes to it that failed.
        async fn active(&mut self) -> Result<Active, Error<F::Error>> {
            if self.tail == Tail::Clean {
                return Ok(Active::latest(self.live));
            }

            // A call was interrupted, so only the flash can tell which segment is active.
            let found = wait!(self.device.survey())?;
            // Finding a segment older than `live` means damage. The exception is an area that was
            // too full to be copied, whose number may have faded since.
            let is_area = self.live.is_area();
            let found = found.filter(|found| is_area || found.segment.number >= self.live.number);
            let mut active = found.ok_or(Error::Damaged)?;

            if active.segment.number == self.live.number {
                // Keep the acknowledged offsets, but count the pages that the failed call added.
                let pages = active.segment.pages.max(self.live.pages);
                active.segment = Segment { pages, ..self.live };
            } else {
                // The interrupted call has sealed a new segment, whose offsets are not known yet.
                wait!(self.device.scan(&mut active.segment, None))?;
            }
            Ok(active)
        }

        /// Writes `content` to a new segment, commits that segment, and retires the active one.
        async fn replace(
            &mut self,
            active: &Active,
            content: Content<'_>,
        ) -> Result<(), Error<F::Error>> {
            let old = &active.segment;
            let layout = self.device.layout;
            if self.tail == Tail::Clean {
                self.tail = Tail::Unknown;
            }

            // Decide which pages the new segment skips.
            if active.has_area {
                self.attempts.bad = BadPages::NONE;
            } else if core::mem::take(&mut self.attempts.is_retest_due) {
                self.attempts.bad = wait!(self.retest(old));
            }

            let mut new = self.successor(active).ok_or(Error::Damaged)?;
            if !layout.has_room(&new.bad, old, content.bytes(&layout)) {
                // The erase tells a full journal from a failing driver. It also removes an earlier
                // attempt, whose half programmed seal could become readable later.
                wait!(self.device.erase(new.first, 0))?;
                return Err(Error::Full);
            }

            if old.is_area() {
                wait!(self.device.begin_migration(old))?;
            } else {
                // Labels let any range that overlaps the journal find its geometry.
                wait!(self.device.label_pages(layout.other_pages(old), &new.bad))?;
            }
            wait!(self.create(&mut new, content))?;

            // The new segment is committed. Retire the old one, so that it cannot become active
            // again if the new one is lost.
            let retired = if old.is_area() {
                // The oldest area is erased first, so that the latest is never the one missing.
                wait!(self.device.erase_pages(layout.other_pages(&new)))
            } else {
                wait!(self.seal(old, Seal::Retired, new.number))
            };
            retired?;

            // The driver has just worked, so a page that still refuses is not merely busy.
            let still_bad = wait!(self.retest(&new)).count;
            self.cleared = u8::try_from(new.bad.count.saturating_sub(still_bad)).unwrap_or(0);
            self.live = new;
            self.tail = Tail::Clean;
            Ok(())
        }

        /// Tests the pages that `old` skips by erasing them. Returns those that still refuse, and
        /// all that are known to be faulty.
        async fn retest(&mut self, old: &Segment) -> BadPages {
            let mut still_bad = self.attempts.bad.only_faulty();
            for bad in old.bad.as_slice() {
                // The label of a later segment shows that the page works. It must not be erased,
                // because that segment's seal may still become readable.
                let label = wait!(self.device.read_label(bad.page()));
                let is_used = matches!(label, Ok(Some(label)) if label.number > old.number);
                if bad.is_faulty() || !is_used && wait!(self.device.erase(bad.page(), 0)).is_err() {
                    still_bad.add(*bad);
                }
            }
            // A failed test is not a failure of the current attempt.
            self.device.suspect = None;
            still_bad
        }

        /// Writes a new segment, verifies its records, and commits it.
        async fn create(
            &mut self,
            segment: &mut Segment,
            content: Content<'_>,
        ) -> Result<(), Error<F::Error>> {
            let bad = segment.bad;
            wait!(self.device.reserve(segment, 0))?;
            for bad in bad.as_slice() {
                wait!(self.device.push_field(segment, encode(bad.0)))?;
            }
            wait!(self.push_rewrite(segment, content))?;

            // An interrupted migration had the same number, and can have had more pages. Its next
            // page would pass for a part of this segment.
            if wait!(self.device.continues(segment)).map_err(Error::Flash)? {
                let next = self.device.layout.page(segment, segment.pages);
                wait!(self.device.erase(next, 0))?;
            }

            // Verify the whole segment before it is sealed.
            segment.start = 0;
            let known_end = Some(segment.end);
            wait!(self.device.scan(segment, known_end))?;
            wait!(self.seal(segment, Seal::Prepared, segment.number))?;
            wait!(self.seal(segment, Seal::Committed, segment.number))
        }

        /// Adds a rewrite to `segment`: a field with the size of the records, and then the records,
        /// which become the live ones.
        async fn push_rewrite(
            &mut self,
            segment: &mut Segment,
            content: Content<'_>,
        ) -> Result<(), Error<F::Error>> {
            let device = &mut self.device;
            let field = device.layout.field_bytes;
            let bytes = content.bytes(&device.layout);
            wait!(device.reserve(segment, field + bytes))?;
            wait!(device.push_field(segment, encode(REWRITE | bytes)))?;
            segment.start = segment.end;

            match content {
                Content::Given(records) => {
                    for parts in records {
                        wait!(device.push_record(segment, parts))?;
                    }
                }
                Content::LiveIn(_) if bytes == 0 => {}
                Content::LiveIn(source) => {
                    // The last marker is the only word of the source that can be half programmed,
                    // so it is written afresh instead of being copied.
                    wait!(device.copy(source, source.start..source.end - field, segment))?;
                    wait!(device.push_field(segment, MARKER))?;
                }
            }
            Ok(())
        }

        /// Writes one of the seals on the segment's first page.
        async fn seal(
            &mut self,
            segment: &Segment,
            seal: Seal,
            number: u32,
        ) -> Result<(), Error<F::Error>> {
            let address = self.device.layout.seal_address(segment.first, seal);
            wait!(self.device.write_field(address, encode_seal(number)))
        }
    }
);
