//! Generates the code for blocking and for async drivers from one source.
//!
//! [`both`] compiles an `impl` block twice: as it is written, and without `async`. Polling the
//! async code would serve blocking drivers too, but their firmware would then pay for the state
//! machines, and for the panic that the compiler adds for polling a finished future.

/// The flash implements the traits of `embedded-storage`.
#[derive(Debug)]
pub(crate) struct Blocking;

/// The flash implements the traits of `embedded-storage-async`.
#[derive(Debug)]
pub(crate) struct Async;

/// The blocking form of `wait!`.
macro_rules! call {
    ($call:expr) => {
        $call
    };
}

/// The async form of `wait!`.
macro_rules! call_and_await {
    ($call:expr) => {
        $call.await
    };
}

/// Implements these functions for `Type<F, Blocking>` and `Type<F, Async>`, where `F` is the flash.
/// In them, `wait!(call)` stands for `call.await`.
macro_rules! both {
    (impl<$flash:ident> $type:ident<F, Mode> {$(
        $(#[$meta:meta])*
        $vis:vis async fn $name:ident($($parameters:tt)*) -> $output:ty $body:block
    )*}) => {
        const _: () = {
            use $crate::mode::{Blocking, call as wait};
            impl<$flash: embedded_storage::nor_flash::NorFlash> $type<$flash, Blocking> {
                $($(#[$meta])* $vis fn $name($($parameters)*) -> $output $body)*
            }
        };
        const _: () = {
            use $crate::mode::{Async, call_and_await as wait};
            #[allow(clippy::manual_async_fn, reason = "it would store each argument twice")]
            impl<$flash: embedded_storage_async::nor_flash::NorFlash> $type<$flash, Async> {$(
                $(#[$meta])*
                $vis fn $name($($parameters)*) -> impl Future<Output = $output> {
                    async move { $body }
                }
            )*}
        };
    };
}

pub(crate) use {both, call, call_and_await};
