//! Logging that a subscriber's panic cannot interrupt.
//!
//! The default subscriber of `tracing-subscriber` panics when the log's disk is full or its reader
//! has ended. That tends to happen at all nodes together, so it must not end their threads.

/// `log!(warn, ...)` is `tracing::warn!(...)`, except that a panic only loses the line. It is for
/// this workspace's drivers, and is not a stable API.
#[doc(hidden)]
#[macro_export]
macro_rules! log {
    (trace, $($event:tt)+) => { $crate::log!(@TRACE, $($event)+) };
    (debug, $($event:tt)+) => { $crate::log!(@DEBUG, $($event)+) };
    (info, $($event:tt)+) => { $crate::log!(@INFO, $($event)+) };
    (warn, $($event:tt)+) => { $crate::log!(@WARN, $($event)+) };
    (error, $($event:tt)+) => { $crate::log!(@ERROR, $($event)+) };
    // Clippy rejects tracing's macros for the levels even here, so this takes `event!`.
    (@$level:ident, $($event:tt)+) => {{
        let log = ::std::panic::AssertUnwindSafe(|| {
            ::tracing::event!(::tracing::Level::$level, $($event)+)
        });
        let _ = ::std::panic::catch_unwind(log);
    }};
}
