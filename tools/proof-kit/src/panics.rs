//! Turns a panic of a node or a checker into a violation ([`Breach`]) of the built-in invariant
//! `no-panic`.
//!
//! A panic is then reported, shrunk and replayed like any other violation, instead of aborting the
//! check.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::law::{Breach, NO_PANIC};

thread_local! {
    /// The source location of the latest panic, if [`record_locations`] was called.
    static LOCATION: Cell<Option<String>> = const { Cell::new(None) };
}

/// Installs a panic hook that prints nothing, and records the file and the line for the violation.
pub(crate) fn record_locations() {
    std::panic::set_hook(Box::new(|panic| {
        LOCATION.set(panic.location().map(ToString::to_string));
    }));
}

/// Runs `work`, and returns its result, or its panic as a violation.
pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Breach> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        // The payload is a `String` if the message was formatted, and otherwise a `&str`.
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
        let message = message.unwrap_or("something panicked");

        let what = match LOCATION.take() {
            Some(location) => format!("{message}, at {location}"),
            None => message.into(),
        };
        Breach {
            law: NO_PANIC.name,
            what,
        }
    })
}
