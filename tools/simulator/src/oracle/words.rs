//! Formatting of violation messages.
//!
//! Violations are rare and formatting code is large. Keeping it off the hot path lets that path fit
//! in the instruction cache.

use core::fmt;

/// As `format!`, where it is not expected to be reached.
macro_rules! words {
    ($($part:tt)*) => {
        $crate::oracle::words::put(format_args!($($part)*))
    };
}

pub(crate) use words;

#[cold]
#[inline(never)]
pub(crate) fn put(parts: fmt::Arguments<'_>) -> String {
    parts.to_string()
}
