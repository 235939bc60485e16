//! Accesses a file of the host through semihosting.

use embedded_storage::nor_flash::NorFlashErrorKind;
use semihosting::fs::File;
use semihosting::io::{Read as _, Seek as _, SeekFrom, Write as _};

#[derive(Debug)]
pub(super) struct Cells(File);

fn other<E>(_: E) -> NorFlashErrorKind {
    NorFlashErrorKind::Other
}

impl Cells {
    pub(super) fn start() -> Result<Self, NorFlashErrorKind> {
        let mut options = File::options();
        options.read(true).write(true);
        let file = match options.open(c"flash") {
            Ok(file) => Cells(file),
            // There is none yet.
            Err(_) => {
                let file = options.create(true).truncate(true).open(c"flash");
                let mut cells = Cells(file.map_err(other)?);
                for place in (0..super::PAGES * super::PAGE).step_by(super::CHUNK) {
                    cells.write(place, &[0xff; super::CHUNK])?;
                }
                cells
            }
        };
        Ok(file)
    }

    pub(super) fn read(&mut self, place: usize, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        self.0.seek(SeekFrom::Start(place as u64)).map_err(other)?;
        self.0.read_exact(bytes).map_err(other)
    }

    pub(super) fn write(&mut self, place: usize, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        self.0.seek(SeekFrom::Start(place as u64)).map_err(other)?;
        self.0.write_all(bytes).map_err(other)
    }
}
