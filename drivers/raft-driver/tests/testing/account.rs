//! Releases of a program whose rule changes, for the tests of upgrades.

use raft_driver::server::{Context, InMemory};
use serde::{Deserialize, Serialize};

/// Version 0 refuses a withdrawal above 100, and later versions one above 1,000. A program that
/// does not ask for the committed version applies its own limit to old commands too.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Account<const VERSION: u8, const ASKS_VERSION: bool = true> {
    pub(crate) balance: i64,
}

impl<const VERSION: u8, const ASKS_VERSION: bool> InMemory for Account<VERSION, ASKS_VERSION> {
    type Command = i64;
    /// Whether the amount was accepted, and the committed version.
    type Answer = (bool, u8);
    const VERSION: u8 = VERSION;

    fn apply(&mut self, amount: i64, context: &Context) -> (bool, u8) {
        let version = if ASKS_VERSION {
            context.version
        } else {
            VERSION
        };
        let is_accepted = -amount <= if version >= 1 { 1000 } else { 100 };
        if is_accepted {
            self.balance += amount;
        }
        (is_accepted, context.version)
    }
}
