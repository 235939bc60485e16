//! Writes and verifies the records of one *segment*, the run of pages that holds the log.
//!
//! A record is `length | payload | checksum | marker`. All but the payload are *fields* of eight
//! bytes, and the *marker* is a constant. A *rewrite* is a field that announces records which
//! replace all earlier ones. The `format` module has the details.
//!
//! A record's marker is written last, so it tells a torn record from a corrupt one. A record
//! without a marker was never acknowledged, and ends the segment if only blank flash follows. Any
//! other invalid record is damage.
//!
//! `both!` generates blocking and async methods, and `wait!` stands for `.await`.

use crate::Error;
use crate::device::Device;
use crate::format::{
    BLANK, CRC, Field, MARKER, REWRITE, Segment, Version, decode, encode, payload_bytes, saturate,
};
use crate::mode::both;

/// The content of a segment at some offset.
pub(crate) enum Item {
    /// A record with a payload of this length.
    Record(u32),
    /// The records in the given number of bytes replace all earlier ones, if they are all there.
    Rewrite(u32),
    /// Nothing, or a write that was interrupted.
    End,
}

both!(
    impl<F> Device<F, Mode> {
        /// Erases enough pages for `bytes` more, and for the blank field that ends the segment.
        pub(crate) async fn reserve(
            &mut self,
            segment: &mut Segment,
            bytes: u32,
        ) -> Result<(), Error<F::Error>> {
            let end = segment.end + bytes + self.layout.field_bytes;
            while self.layout.erased_bytes(segment) < end.min(self.layout.segment_bytes_max()) {
                wait!(self.erase(self.layout.page(segment, segment.pages), segment.number))?;
                segment.pages += 1;
            }
            Ok(())
        }

        /// Appends one field, for which pages are reserved.
        pub(crate) async fn push_field(
            &mut self,
            segment: &mut Segment,
            field: Field,
        ) -> Result<(), Error<F::Error>> {
            let address = self.layout.locate(segment, segment.end).start;
            segment.end += self.layout.field_bytes;
            wait!(self.write_field(address, field))
        }

        /// Appends a record, for which pages are reserved. The marker is written only after the
        /// rest has read back.
        pub(crate) async fn push_record(
            &mut self,
            segment: &mut Segment,
            parts: &[&[u8]],
        ) -> Result<(), Error<F::Error>> {
            let len = payload_bytes(parts);
            let mut digest = CRC.digest();
            parts.iter().for_each(|part| digest.update(part));
            let checksum = digest.finalize();

            wait!(self.push_field(segment, encode(len)))?;
            wait!(self.write(segment, parts, self.layout.pad(len)))?;
            wait!(self.push_field(segment, encode(checksum)))?;
            wait!(self.push_field(segment, MARKER))
        }

        /// Verifies a segment from `segment.start` on, and sets the offsets of its live records:
        /// those from the last complete rewrite on. Returns the length of the longest live record.
        ///
        /// The scan stops at `known_end`. Without one, the flash after the records must be blank.
        pub(crate) async fn scan(
            &mut self,
            segment: &mut Segment,
            known_end: Option<u32>,
        ) -> Result<u32, Error<F::Error>> {
            // `start`, `rewrite_end` and `longest` describe the latest rewrite, which may turn out
            // to be incomplete. `segment` and `longest_live` describe the latest complete one.
            let mut start = segment.start;
            let mut offset = segment.start;
            let mut rewrite_end = 0;
            let mut longest = 0;
            let mut longest_live = 0;
            loop {
                match wait!(self.item(segment, offset, &mut []))? {
                    Item::Record(len) => {
                        offset += self.layout.record_bytes(len);
                        longest = longest.max(len);
                    }
                    Item::Rewrite(bytes) => {
                        offset += self.layout.field_bytes;
                        start = offset;
                        rewrite_end = offset.saturating_add(bytes);
                        longest = 0;
                    }
                    // A segment starts with a rewrite, which was complete before it was sealed.
                    Item::End if segment.start == 0 => return Err(Error::Damaged),
                    Item::End => return Ok(longest_live),
                }

                // A rewrite takes effect only when all of its records are there.
                if offset >= rewrite_end {
                    segment.start = start;
                    segment.end = offset;
                    longest_live = longest;
                    if known_end == Some(offset) {
                        return Ok(longest_live);
                    }
                }
            }
        }

        /// Verifies the item at `offset`, and copies as much of a record as fits into `buffer`.
        pub(crate) async fn item(
            &mut self,
            segment: &Segment,
            offset: u32,
            buffer: &mut [u8],
        ) -> Result<Item, Error<F::Error>> {
            let field = self.layout.field_bytes;
            let limit = self.layout.erased_bytes(segment);
            if offset >= limit {
                // Only a full segment ends without a blank field. Any other has lost a page.
                let is_full =
                    segment.version == Version::One || limit == self.layout.segment_bytes_max();
                return is_full.then_some(Item::End).ok_or(Error::Damaged);
            }

            let head = wait!(self.probe_field(self.layout.locate(segment, offset).start));
            let Some(len) = head.map_err(Error::Flash)?.and_then(decode) else {
                // The length is blank, torn or unreadable.
                return wait!(self.end(segment, offset + field));
            };
            if len & REWRITE != 0 && segment.version == Version::Two {
                return Ok(Item::Rewrite(len & !REWRITE));
            }

            let end = offset.saturating_add(self.layout.record_bytes(len));
            if end > limit {
                return Err(Error::Damaged);
            }
            // Any trace of the marker, even an unreadable one, proves that the rest of the record
            // was completely written. From then on, a wrong checksum is corruption.
            let marker = self.layout.locate(segment, end - field).start;
            if wait!(self.probe_field(marker)).map_err(Error::Flash)? == Some(BLANK) {
                return wait!(self.end(segment, end));
            }

            let read = wait!(self.read_payload(segment, offset + field, len, buffer));
            let checksum = read.map_err(Error::Flash)?;
            let stored = self.layout.locate(segment, end - 2 * field).start;
            if wait!(self.read_field(stored)).map_err(Error::Flash)? != encode(checksum) {
                return Err(Error::Damaged);
            }
            Ok(Item::Record(len))
        }

        /// Classifies an incomplete item that ends at `offset`. It is a torn write, and
        /// the end of the segment, only if nothing follows it.
        async fn end(&mut self, segment: &Segment, offset: u32) -> Result<Item, Error<F::Error>> {
            let is_last = wait!(self.is_filled(segment, offset, 0xff)).map_err(Error::Flash)?;
            is_last.then_some(Item::End).ok_or(Error::Damaged)
        }

        /// Returns the checksum of `len` bytes, and copies as many as fit into `buffer`.
        async fn read_payload(
            &mut self,
            segment: &Segment,
            offset: u32,
            len: u32,
            buffer: &mut [u8],
        ) -> Result<u32, F::Error> {
            let mut digest = CRC.digest();
            let mut done = 0;
            while done < len {
                let room = self.layout.locate(segment, offset + done);
                // The driver reads whole words, so read the padding too, and then cut it off.
                let words = wait!(self.read(room, self.layout.pad(len - done)))?;
                let bytes = words.get(..(len - done) as usize).unwrap_or(words);
                digest.update(bytes);
                let slots = buffer.iter_mut().skip(done as usize);
                slots.zip(bytes).for_each(|(slot, byte)| *slot = *byte);
                done += saturate(bytes.len());
            }
            Ok(digest.finalize())
        }
    }
);
