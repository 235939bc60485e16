//! Lets the callers that were answered together share their next sync too.
//!
//! Many callers wait for an answer, and then call again. If the loop proposed the first of these
//! commands at once, the others would wait behind its sync, and need a second one. The two batches
//! would never meet again. So the loop answers its callers before it takes new calls, and then
//! waits briefly for as many calls as it has answered. If they stay away, it tries less often.
//!
//! [`Gathering`] has these rules, over plain numbers. The wait itself is `Shared::gather`.

use std::time::Duration;

use super::Loop;
use crate::server::calls::call::Reply;

/// The loop handles no frame or timer while it waits, so this is less than a quick job may take.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// Callers that never return cause one wait in this many batches.
const PAUSE_MAX: u32 = 128;

/// Decides whether the loop waits for callers, and for how long.
#[derive(Default)]
pub(super) struct Gathering {
    /// How many batches do without a wait, the next time that the callers stay away.
    pause: u32,
    /// How many batches are left of the current pause.
    pause_left: u32,
    has_left_mail: bool,
}

impl Gathering {
    /// Whether the mail waits for one turn, in which callers are answered.
    pub(super) const fn leaves_mail(&mut self, has_answers_due: bool) -> bool {
        self.has_left_mail = has_answers_due && self.pause_left == 0 && !self.has_left_mail;
        self.has_left_mail
    }

    /// A batch is about to answer this many callers. Returns whether the loop waits for them.
    const fn on_answering(&mut self, answers: u64, has_other_mail: bool) -> bool {
        if self.pause_left > 0 {
            self.pause_left -= 1;
            return false;
        }
        // A lone caller has nobody to share a sync with.
        answers > 1 || has_other_mail
    }

    /// The longest wait. Those that miss it need another commit, which takes `commit_time`.
    fn wait_max(commit_time: Duration) -> Duration {
        (commit_time / 2).min(WAIT_MAX)
    }

    /// The wait for this many callers has ended, and `missing` of them have not called.
    fn on_waited(&mut self, answers: u64, missing: u64) {
        if missing > answers / 4 {
            self.pause_left = self.pause;
            self.pause = (2 * self.pause + 1).min(PAUSE_MAX - 1);
        } else {
            self.pause /= 2;
        }
    }
}

/// The callers of one batch, for which the loop will wait.
pub(super) struct Awaited {
    /// The first of their calls. A job on another thread shows by it that the answers have begun.
    first: Reply,
    answers: u64,
    /// How many calls were ever posted before their answers.
    posted: u64,
}

impl Loop {
    /// Notes that a job is about to answer these calls.
    pub(super) fn await_callers(&mut self, replies: &[(u64, Reply)]) {
        let Some((_, first)) = replies.first() else {
            return;
        };
        let (answers, (posted, has_mail)) = (replies.len() as u64, self.shared.posted());
        let is_awaited = self.gathering.on_answering(answers, has_mail);
        self.awaited = is_awaited.then(|| Awaited {
            first: Reply::clone(first),
            answers,
            posted,
        });
    }

    /// Waits for the next calls of the awaited callers, if their answers have begun.
    pub(super) fn gather(&mut self) {
        if let Some(awaited) = self.awaited.take_if(|awaited| awaited.first.is_done()) {
            let wait_max = Gathering::wait_max(self.replica.commit_time().into());
            let until = awaited.posted + awaited.answers;
            let missing = self.shared.gather(until, wait_max);
            self.gathering.on_waited(awaited.answers, missing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers this many batches of 64 callers, and returns how many waits have followed.
    fn waits(gathering: &mut Gathering, batches: u32, missing: u64) -> u32 {
        let mut waits = 0;
        for _ in 0..batches {
            if gathering.on_answering(64, false) {
                gathering.on_waited(64, missing);
                waits += 1;
            }
        }
        waits
    }

    #[test]
    fn a_lone_caller_is_awaited_only_if_another_call_waits() {
        let mut gathering = Gathering::default();
        assert!(!gathering.on_answering(1, false));
        assert!(gathering.on_answering(1, true));
        assert!(gathering.on_answering(2, false));
    }

    #[test]
    fn a_wait_takes_half_a_commit_and_at_most_a_millisecond() {
        let wait_max = |micros| Gathering::wait_max(Duration::from_micros(micros)).as_micros();
        assert_eq!([0, 600, 80_000].map(wait_max), [0, 300, 1000]);
    }

    #[test]
    fn callers_are_always_awaited_if_three_quarters_return() {
        assert_eq!(waits(&mut Gathering::default(), 1000, 16), 1000);
    }

    #[test]
    fn callers_that_stay_away_are_rarely_awaited_until_they_return() {
        let mut gathering = Gathering::default();
        waits(&mut gathering, 1000, 17);
        assert_eq!(waits(&mut gathering, 10 * PAUSE_MAX, 17), 10);
        waits(&mut gathering, PAUSE_MAX + 7, 0);
        // One late batch now causes no pause.
        assert_eq!(waits(&mut gathering, 1, 64), 1);
        assert_eq!(waits(&mut gathering, 10, 0), 10);
    }

    #[test]
    fn mail_never_waits_for_two_turns_nor_during_a_pause() {
        let mut gathering = Gathering::default();
        let left = [false, true, true, true].map(|is_due| gathering.leaves_mail(is_due));
        assert_eq!(left, [false, true, false, true]);
        waits(&mut gathering, 2, 64);
        assert_eq!([(); 2].map(|()| gathering.leaves_mail(true)), [false; 2]);
    }
}
