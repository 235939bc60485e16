//! Flash with ECC, which can lose power in any write or erase.

use std::collections::BTreeMap;

use embedded_storage::nor_flash::{ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash};

pub const PAGE: usize = 512;
type Outcome = Result<(), NorFlashErrorKind>;

/// How a torn word or page reads.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Look {
    Untouched,
    Half,
    Unreadable,
    Finished,
}

/// The looks at the next start, and at all later ones.
pub type Tear = [Look; 2];

#[derive(Clone)]
pub struct Flash {
    pub bytes: Vec<u8>,
    /// After this many more calls, one is torn.
    pub cut: Option<(usize, Tear)>,
    pub is_off: bool,
    /// Torn words take their later look after this many reads of one, without a restart.
    pub steady_reads: usize,
    /// By its offset: how a torn word looks now and later, and its previous content.
    pub torn: BTreeMap<usize, (Vec<Look>, Vec<u8>)>,
}

impl Flash {
    pub fn new(pages: usize) -> Self {
        Self {
            bytes: vec![0xff; pages * PAGE],
            cut: None,
            is_off: false,
            steady_reads: usize::MAX,
            torn: BTreeMap::new(),
        }
    }

    pub fn restart(&mut self) {
        self.is_off = false;
        for (looks, _) in self.torn.values_mut().filter(|(looks, _)| looks.len() > 1) {
            looks.remove(0);
        }
    }

    fn change(&mut self, at: usize, bytes: &[u8]) -> Outcome {
        let range = at..at + bytes.len();
        self.torn.retain(|word, _| !range.contains(word));
        match self.cut.take() {
            Some((0, [next, later])) => {
                self.is_off = true;
                for word in range.clone().step_by(8) {
                    let before = self.bytes[word..word + 8].to_vec();
                    self.torn.insert(word, (vec![next, next, later], before));
                }
            }
            cut => self.cut = cut.map(|(calls, tear)| (calls - 1, tear)),
        }
        self.bytes[range].copy_from_slice(bytes);
        (!self.is_off).then_some(()).ok_or(NorFlashErrorKind::Other)
    }
}

impl ErrorType for Flash {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Flash {
    const READ_SIZE: usize = 1;

    fn read(&mut self, at: u32, bytes: &mut [u8]) -> Outcome {
        let range = at as usize..at as usize + bytes.len();
        bytes.copy_from_slice(&self.bytes[range.clone()]);
        for (word, (looks, before)) in self.torn.range(range.start / 8 * 8..range.end) {
            let look = looks[if self.steady_reads > 0 {
                0
            } else {
                looks.len() - 1
            }];
            self.steady_reads = self.steady_reads.saturating_sub(1);
            let unchanged = match look {
                Look::Untouched => 8,
                Look::Half => 4,
                Look::Finished => 0,
                Look::Unreadable => return Err(NorFlashErrorKind::Other),
            };
            for at in (*word..word + unchanged).filter(|at| range.contains(at)) {
                bytes[at - range.start] = before[at - word];
            }
        }
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.bytes.len()
    }
}

impl NorFlash for Flash {
    const WRITE_SIZE: usize = 8;
    const ERASE_SIZE: usize = PAGE;

    fn erase(&mut self, from: u32, to: u32) -> Outcome {
        let mut pages = (from as usize..to as usize).step_by(PAGE);
        pages.try_for_each(|page| self.change(page, &[0xff; PAGE]))
    }

    fn write(&mut self, at: u32, bytes: &[u8]) -> Outcome {
        let range = at as usize..at as usize + bytes.len();
        let is_erased = self.bytes[range.clone()] == [0xff; PAGE][..bytes.len()]
            && self.torn.range(range).next().is_none();
        assert!(is_erased || bytes == [0; 8], "{at} is programmed twice");
        self.change(at as usize, bytes)
    }
}
