//! Waits for a free file descriptor, and for what else a socket needs.
//!
//! Clients can use up a process's descriptors, at all nodes at once. An `open` that fails for that
//! reason has changed nothing, so it can be repeated. That does not hold for a write or a sync.

use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::Complaints;

const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// `ENFILE` and `EMFILE`, which have these numbers on Linux, macOS and the BSDs.
const EXHAUSTED: [i32; 2] = [23, 24];
/// `ENOBUFS`, and on Windows also `WSAEMFILE`. They have no [`io::ErrorKind`].
const NO_SOCKET: &[i32] = if cfg!(windows) {
    &[10_055, 10_024]
} else if cfg!(any(target_os = "linux", target_os = "android")) {
    &[105]
} else {
    &[55]
};

static COMPLAINTS: LazyLock<Complaints> = LazyLock::new(Complaints::default);

fn is_exhausted(code: i32) -> bool {
    cfg!(unix) && EXHAUSTED.contains(&code)
}

/// Whether this machine lacks descriptors, buffers or memory. That says nothing about a peer.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    let is_lacking = |code| is_exhausted(code) || NO_SOCKET.contains(&code);
    error.kind() == io::ErrorKind::OutOfMemory || error.raw_os_error().is_some_and(is_lacking)
}

/// Repeats a connect or a lookup during a [shortage](is_shortage), while it `is_wanted`.
pub(crate) fn wait_for_socket<T>(
    attempt: impl FnMut() -> io::Result<T>,
    is_wanted: impl Fn() -> bool,
) -> io::Result<T> {
    let waiting = "the search for old members waits for a socket";
    let may_pass = |error: &io::Error| is_shortage(error) && is_wanted();
    repeat(attempt, may_pass, waiting, "free some memory")
}

/// Repeats `open` for as long as the process or the system has no free descriptor.
pub(crate) fn wait<T>(open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let waiting = "storage waits for a file descriptor";
    let may_pass = |error: &io::Error| error.raw_os_error().is_some_and(is_exhausted);
    repeat(open, may_pass, waiting, "accept fewer connections")
}

fn repeat<T>(
    mut attempt: impl FnMut() -> io::Result<T>,
    may_pass: impl Fn(&io::Error) -> bool,
    waiting: &str,
    advice: &str,
) -> io::Result<T> {
    loop {
        match attempt() {
            Err(error) if may_pass(&error) => {
                let text = format!("{waiting}: {error}; {advice}, or raise `ulimit -n`");
                COMPLAINTS.report(Instant::now(), &text);
                std::thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_local_shortage_is_not_taken_for_an_absent_peer() {
        let connects_after = |code, is_wanted| {
            let mut error = Some(io::Error::from_raw_os_error(code));
            wait_for_socket(|| error.take().map_or(Ok(()), Err), || is_wanted).is_ok()
        };
        // ENOMEM, ENFILE, EMFILE and ENOBUFS.
        for code in [12, 23, 24, 105] {
            assert!(connects_after(code, true), "{code}");
            assert!(!connects_after(code, false), "{code}");
        }
        // EAFNOSUPPORT, EADDRNOTAVAIL, ENETUNREACH, ETIMEDOUT, ECONNREFUSED and EHOSTUNREACH.
        for code in [97, 99, 101, 110, 111, 113] {
            assert!(!connects_after(code, true), "{code}");
        }
    }

    #[test]
    fn only_a_lack_of_descriptors_is_waited_out() {
        const EIO: i32 = 5;
        let mut codes = [24, 23, EIO].into_iter();
        let open = || {
            codes
                .next()
                .map(io::Error::from_raw_os_error)
                .map_or(Ok(()), Err)
        };
        assert_eq!(wait(open).unwrap_err().raw_os_error(), Some(EIO));
    }
}
