//! A flash without torn operations: after a power cut or an error, each word is either programmed
//! or not, and each page is either erased or not.

use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};
use simulator::contract::{Fate, Fault, Flash, Medium};

#[derive(Clone)]
pub(crate) struct Mild<const WORD: usize, const PAGE: usize>(pub(crate) Flash<WORD, PAGE>);

impl<const WORD: usize, const PAGE: usize> ErrorType for Mild<WORD, PAGE> {
    type Error = <Flash<WORD, PAGE> as ErrorType>::Error;
}

impl<const WORD: usize, const PAGE: usize> ReadNorFlash for Mild<WORD, PAGE> {
    const READ_SIZE: usize = Flash::<WORD, PAGE>::READ_SIZE;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Self::Error> {
        self.0.read(offset, bytes)
    }

    fn capacity(&self) -> usize {
        self.0.capacity()
    }
}

impl<const WORD: usize, const PAGE: usize> NorFlash for Mild<WORD, PAGE> {
    const WRITE_SIZE: usize = WORD;
    const ERASE_SIZE: usize = PAGE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        self.0.erase(from, to)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Self::Error> {
        self.0.write(offset, bytes)
    }
}

impl<const WORD: usize, const PAGE: usize> Medium for Mild<WORD, PAGE> {
    fn settle(&mut self, fate: &Fate) {
        let is_erase = self.0.unsynced() == [PAGE];
        let torn = fate.torn.filter(|_| !is_erase).map(|mut torn| {
            torn.bytes -= torn.bytes % WORD;
            torn
        });
        self.0.settle(&Fate { torn, ..*fate });
    }

    fn operations(&self) -> u64 {
        self.0.operations()
    }

    fn strike(&mut self, at: u64, fault: Fault) {
        let fault = match fault {
            Fault::Broken => Fault::Refused,
            Fault::Refused | Fault::PowerCut => fault,
        };
        self.0.strike(at, fault);
    }

    fn is_powered(&self) -> bool {
        self.0.is_powered()
    }

    fn unsynced(&self) -> Vec<usize> {
        self.0.unsynced()
    }

    fn reorders(&self) -> bool {
        self.0.reorders()
    }

    fn decaying_bits(&self) -> u64 {
        self.0.decaying_bits()
    }

    fn flip(&mut self, bit: u64) {
        self.0.flip(bit);
    }

    fn wipe(&mut self) {
        self.0.wipe();
    }

    fn misuse(&self) -> Option<String> {
        self.0.misuse()
    }
}
