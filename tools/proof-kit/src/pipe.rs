//! Broken pipe handling, so that `PROGRAM | head` ends quietly.

use std::panic::{set_hook, take_hook};
use std::process::exit;

/// Makes the program exit quietly when its stdout is closed, where `println!` would panic.
pub fn end_with_reader() {
    let previous_hook = take_hook();
    set_hook(Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or_default();
        if message.starts_with("failed printing to stdout: Broken pipe") {
            exit(0);
        }
        previous_hook(panic);
    }));
}
