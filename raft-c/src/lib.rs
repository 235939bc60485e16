#![doc = include_str!("../README.md")]
#![no_std]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![expect(unsafe_code, reason = "C gives raw memory and callbacks")]
#![deny(clippy::undocumented_unsafe_blocks)]
#![cfg_attr(
    not(test),
    deny(
        clippy::allow_attributes_without_reason,
        clippy::cast_possible_truncation,
        clippy::cast_possible_wrap,
        clippy::cast_sign_loss,
        clippy::expect_used,
        clippy::float_arithmetic,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::string_slice,
        clippy::todo,
        clippy::unimplemented,
        clippy::unreachable,
        clippy::unwrap_used
    )
)]

#[cfg(any(test, all(feature = "standalone", any(unix, windows))))]
extern crate std;

mod api;
mod error;
mod host;
mod node;
pub mod sizes;
mod state;
#[cfg(test)]
mod tests;
mod types;

pub use state::{Command, Resources, State};
pub use {raft_driver, serde};

/// Every `no_std` program needs a panic handler. The size report checks that only polling a
/// finished future leads here, and this crate never does that.
#[cfg(all(feature = "standalone", target_os = "none"))]
#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    loop {
        core::hint::spin_loop();
    }
}
