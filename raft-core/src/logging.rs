//! One-line `defmt` output for the large types.

use defmt::{Format, Formatter, write};

use crate::{Raft, Record, Recovered, Write};

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Format for Raft<B, N> {
    fn format(&self, f: Formatter<'_>) {
        write!(
            f,
            "{} of {}: {}",
            self.identity(),
            self.group(),
            self.status()
        );
    }
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Format for Recovered<B, N> {
    fn format(&self, f: Formatter<'_>) {
        write!(f, "recovered after {}", self.snapshot());
    }
}

impl Format for Record<'_> {
    fn format(&self, f: Formatter<'_>) {
        write!(f, "{}, entries after {}", self.snapshot(), self.after());
    }
}

impl Format for Write<'_> {
    fn format(&self, f: Formatter<'_>) {
        let (after, last) = (self.after(), self.last());
        write!(
            f,
            "{}, entries after {} up to {}",
            self.hard_state(),
            after,
            last
        );
    }
}
