//! The two record stores that the tests compare: the journal, and a queue of the crate
//! `sequential-storage`.

pub(crate) mod inverted;
pub(crate) mod mild;
pub(crate) mod queue;
pub(crate) mod store;

use embedded_storage::nor_flash::NorFlash;
use flashlog::{Error, Journal, whole_flash};
use simulator::contract::{Failed, Refusal};

/// A store of records on flash. It returns those since the last rewrite, oldest first.
pub(crate) trait Backend<F>: Sized {
    const NAME: &str;

    fn open(flash: F, buffer: &mut [u8], each: impl FnMut(&[u8])) -> Result<Self, Refusal>;

    fn append(&mut self, parts: &[&[u8]], buffer: &mut [u8]) -> Result<(), Failed>;

    fn begin_anew(&mut self, records: &[&[&[u8]]]) -> Result<(), Failed>;
}

impl<F: NorFlash> Backend<F> for Journal<F> {
    const NAME: &str = "flashlog";

    fn open(flash: F, buffer: &mut [u8], each: impl FnMut(&[u8])) -> Result<Self, Refusal> {
        let range = whole_flash(&flash);
        let opened = Journal::open_range(flash, range, buffer, each).map_err(Error::from);
        opened.map_err(|error| match error {
            Error::Damaged => Refusal::Damaged(error.to_string()),
            Error::Flash(_) | Error::Full | Error::BufferTooShort(_) | Error::Unfit => {
                Refusal::Unusable(error.to_string())
            }
        })
    }

    fn append(&mut self, parts: &[&[u8]], buffer: &mut [u8]) -> Result<(), Failed> {
        Journal::append(self, parts, buffer).map_err(|_| Failed)
    }

    fn begin_anew(&mut self, records: &[&[&[u8]]]) -> Result<(), Failed> {
        Journal::begin_anew(self, records).map_err(|_| Failed)
    }
}
