//! The outcomes that stand for the server's errors.

use super::*;

#[test]
fn each_error_becomes_a_released_reason() {
    use server::Error::{AnswerLost, Busy, Stopped, Unavailable};
    assert_eq!(outcome::<()>(Err(AnswerLost)), Outcome::Unknown);
    for (error, why) in [
        (Busy, Why::Busy),
        (Unavailable(Waiting::Backlog), Why::Busy),
        (Unavailable(Waiting::Storage), Why::Busy),
        (Unavailable(Waiting::Bootstrap), Why::Alone),
        (Unavailable(Waiting::Leader), Why::NoLeader),
        (Unavailable(Waiting::Removed), Why::Stopped),
        (Stopped(server::Stop::Shutdown), Why::Stopped),
    ] {
        assert_eq!(outcome::<()>(Err(error)), Outcome::Not(why));
    }
}
