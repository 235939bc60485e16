//! The sliding window that refuses replays, as in RFC 4303 §3.4.3.
//!
//! A sealed link keeps one window for each peer. It accepts each message number at most once, and
//! tolerates reordering within the latest 64 numbers.

/// Which of the latest 64 message numbers were accepted.
#[derive(Clone, Copy)]
pub(super) struct Window {
    /// One more than the highest accepted number.
    next: u64,
    /// Bit `n` stands for the number `next - 1 - n`.
    accepted: u64,
}

impl Window {
    pub(super) const EMPTY: Self = Self {
        next: 0,
        accepted: 0,
    };

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// Records a number. Returns false if it was accepted before, or is too old to tell.
    pub(super) fn accept(&mut self, number: u64) -> bool {
        let next = number.saturating_add(1);
        // A new highest number slides the window forward.
        if next > self.next {
            self.accepted = shifted(self.accepted, next - self.next);
            self.next = next;
        }

        // A number that is older than the window gets no bit, and so is not new.
        let bit = shifted(1, self.next - next);
        let is_new = bit & !self.accepted != 0;
        self.accepted |= bit;
        is_new
    }
}

/// `bits << by`, or zero if all bits are shifted out.
fn shifted(bits: u64, by: u64) -> u64 {
    if by < 64 { bits << by } else { 0 }
}
