//! Checks that no acknowledged press is lost, and that none is applied twice.
//!
//! The brightness counts the applied presses, modulo 256. The checker keeps bounds on that count. An
//! answer or a lamp raises the lower one, and a press raises the upper one. They differ by the
//! presses whose outcome is unknown.

use std::fmt;

/// A broken invariant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Violation {
    Lost,
    AppliedTwice,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lost => "an acknowledged press is lost",
            Self::AppliedTwice => "a press was applied twice",
        })
    }
}

impl std::error::Error for Violation {}

#[derive(Default, Debug)]
pub(super) struct Checker {
    pub(super) applied_min: u64,
    pub(super) applied_max: u64,
    /// `applied_min` at the latest press of each board.
    before: [u64; 3],
    /// The count that each answer stood for.
    pub(super) answers: Vec<u64>,
}

impl Checker {
    pub(super) fn press(&mut self, board: usize) {
        self.applied_max += 1;
        self.before[board] = self.applied_min;
    }

    /// A lamp may be stale, but it shows only what is committed.
    pub(super) fn lamp(&mut self, brightness: u8) -> Result<(), Violation> {
        self.reach(brightness.into())
    }

    /// An answer is above all that was known before the press, and no other press has the same.
    pub(super) fn answer(&mut self, board: usize, brightness: u8) -> Result<(), Violation> {
        let least = self.before[board] + 1;
        let ahead = brightness.wrapping_sub(least as u8);
        let count = least + u64::from(ahead);
        let is_behind = count > self.applied_max && ahead.cast_signed() < 0;
        if is_behind || self.answers.contains(&count) {
            return Err(Violation::Lost);
        }
        self.reach(count)?;
        self.answers.push(count);
        Ok(())
    }

    /// No press of unknown outcome can take effect any more.
    pub(super) fn close(&mut self) {
        self.applied_max = self.applied_min;
    }

    fn reach(&mut self, count: u64) -> Result<(), Violation> {
        if count > self.applied_max {
            return Err(Violation::AppliedTwice);
        }
        self.applied_min = self.applied_min.max(count);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(presses: u64) -> Checker {
        let mut checker = Checker::default();
        for count in 1..=presses {
            checker.press(0);
            checker.answer(0, count as u8).unwrap();
        }
        checker
    }

    #[test]
    fn only_the_next_brightness_answers_a_press_even_where_it_wraps() {
        for presses in [1, 254, 255, 256, 600] {
            let answer = |count: u64| {
                let mut checker = after(presses);
                checker.press(1);
                checker.answer(1, count as u8)
            };
            assert_eq!(answer(presses), Err(Violation::Lost));
            assert_eq!(answer(presses + 1), Ok(()));
            assert_eq!(answer(presses + 2), Err(Violation::AppliedTwice));
        }
    }

    #[test]
    fn concurrent_presses_cannot_share_an_answer() {
        let mut checker = after(5);
        checker.press(0);
        checker.press(1);
        assert_eq!(checker.answer(1, 7), Ok(()));
        assert_eq!(checker.answer(0, 7), Err(Violation::Lost));
        assert_eq!(checker.answer(0, 6), Ok(()));
    }

    #[test]
    fn press_of_unknown_outcome_may_show_until_it_is_closed() {
        let mut checker = after(5);
        checker.press(0);
        checker.press(0);
        assert_eq!((checker.lamp(0), checker.lamp(6)), (Ok(()), Ok(())));
        checker.close();
        assert_eq!(checker.lamp(7), Err(Violation::AppliedTwice));
    }
}
