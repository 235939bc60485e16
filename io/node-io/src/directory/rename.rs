//! The rename that gives every file its final name.
//!
//! On Windows a rename fails while another program has either file open, as virus scanners, search
//! indexers and backup programs do for a moment after each write. A failed rename changes nothing,
//! so it is repeated there for about two seconds.

#[cfg(not(windows))]
use std::fs::rename as rename_once;
use std::io::{Error, Result};
use std::path::Path;
use std::thread;
use std::time::Duration;

#[cfg(windows)]
use atomicwrites::replace_atomic as rename_once;

/// Windows' `ERROR_ACCESS_DENIED`, `ERROR_SHARING_VIOLATION` and `ERROR_LOCK_VIOLATION`.
const IN_USE: [i32; 3] = [5, 32, 33];
/// The pauses between the attempts double from 1 ms to 1,024 ms.
const PAUSES_MAX: u32 = 11;

/// Renames a file atomically, and replaces any file of the new name.
pub(super) fn rename(from: &Path, to: &Path) -> Result<()> {
    if cfg!(windows) {
        repeat_while_in_use(|| rename_once(from, to), thread::sleep)
    } else {
        rename_once(from, to)
    }
}

fn repeat_while_in_use(
    mut attempt: impl FnMut() -> Result<()>,
    mut sleep: impl FnMut(Duration),
) -> Result<()> {
    let is_in_use = |error: &Error| error.raw_os_error().is_some_and(|it| IN_USE.contains(&it));
    for pause in 0..PAUSES_MAX {
        match attempt() {
            Err(error) if is_in_use(&error) => sleep(Duration::from_millis(1 << pause)),
            result => return result,
        }
    }
    attempt()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error and the milliseconds of waiting, if the first attempts fail with `code`.
    fn outcome(code: i32, failures: usize) -> (Option<i32>, u128) {
        let mut errors = (0..failures).map(|_| Error::from_raw_os_error(code));
        let mut waited = Duration::ZERO;
        let result = repeat_while_in_use(|| errors.next().map_or(Ok(()), Err), |it| waited += it);
        let code = result.err().and_then(|error| error.raw_os_error());
        (code, waited.as_millis())
    }

    #[test]
    fn a_rename_is_repeated_for_two_seconds_while_another_program_holds_the_file() {
        const DISK_FULL: i32 = 112;
        for code in [5, 32, 33] {
            assert_eq!(outcome(code, 3), (None, 7));
            assert_eq!(outcome(code, 100), (Some(code), 2047));
        }
        assert_eq!(outcome(DISK_FULL, 1), (Some(DISK_FULL), 0));
    }
}
