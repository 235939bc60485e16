//! Cuts the chunks of an unsigned `aws-chunked` body into the pieces in which they arrive.
//!
//! `s3s` collects each chunk before it yields a byte, and the Go SDK sends a whole object as one.
//! No signature covers this framing. The data and the trailer with its checksum pass unchanged.

use std::collections::VecDeque;

use bytes::Bytes;
use s3s::{S3Result, s3_error};

/// The bound of `s3s`.
const LINE_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, Default)]
enum Expected {
    #[default]
    Size,
    /// So many more bytes of a chunk.
    Data(u64),
    EndOfData,
    Trailer,
}

#[derive(Default)]
pub(super) struct Cutter {
    expected: Expected,
    /// What has arrived and is not cut yet.
    pub(super) input: Bytes,
    line: Vec<u8>,
    output: VecDeque<Bytes>,
}

impl Cutter {
    /// The next piece for `s3s`, or `None` once the input is used up.
    pub(super) fn next_piece(&mut self) -> S3Result<Option<Bytes>> {
        while self.output.is_empty() && !self.input.is_empty() {
            self.expected = self.step()?;
        }
        Ok(self.output.pop_front())
    }

    fn step(&mut self) -> S3Result<Expected> {
        let malformed = || s3_error!(IncompleteBody, "the aws-chunked framing is malformed");
        match self.expected {
            Expected::Trailer => {
                self.output.push_back(std::mem::take(&mut self.input));
                Ok(Expected::Trailer)
            }
            Expected::Data(left) => {
                let len = left.min(self.input.len() as u64);
                let (size, data) = (format!("{len:x}\r\n"), self.input.split_to(len as usize));
                self.output.extend([size.into(), data, "\r\n".into()]);
                Ok(match left - len {
                    0 => Expected::EndOfData,
                    left => Expected::Data(left),
                })
            }
            Expected::Size | Expected::EndOfData => {
                let end = self.input.iter().position(|it| *it == b'\n');
                let len = end.map_or(self.input.len(), |it| it + 1);
                if self.line.len() + len > LINE_BYTES_MAX {
                    return Err(malformed());
                }
                self.line.extend_from_slice(&self.input.split_to(len));
                if end.is_none() {
                    return Ok(self.expected);
                }
                let line = String::from_utf8(std::mem::take(&mut self.line)).unwrap_or_default();
                let line = line.strip_suffix("\r\n").ok_or_else(malformed)?;
                let digits = line.split(';').next().unwrap_or_default();
                match (self.expected, u64::from_str_radix(digits, 16)) {
                    (Expected::EndOfData, _) if line.is_empty() => Ok(Expected::Size),
                    (Expected::Size, Ok(0)) => {
                        self.output.push_back("0\r\n".into());
                        Ok(Expected::Trailer)
                    }
                    (Expected::Size, Ok(size)) => Ok(Expected::Data(size)),
                    _ => Err(malformed()),
                }
            }
        }
    }
}
