//! The mutation-testing checkers find nothing in the unmutated code.

use std::time::Duration;

use simulator::Bench;
use simulator::museum::{CHECKERS, Trial};

/// The control: with sound code nobody finds anything.
#[slow]
#[test]
fn sound_code_is_not_accused() {
    for checker in CHECKERS {
        let hunt = checker.hunt(&Trial {
            number: 0,
            budget: Duration::from_millis(300),
            bench: Bench::ALL,
        });
        assert_eq!(hunt.caught, None, "{}", checker.name());
        assert!(hunt.tries > 0, "{}", checker.name());
    }
}
