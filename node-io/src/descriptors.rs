//! Waits for a free file descriptor.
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

/// Repeats `open` for as long as the process or the system has no free descriptor.
pub(crate) fn wait<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    static COMPLAINTS: LazyLock<Complaints> = LazyLock::new(Complaints::default);
    let is_exhausted = |code| cfg!(unix) && EXHAUSTED.contains(&code);
    loop {
        match open() {
            Err(error) if error.raw_os_error().is_some_and(is_exhausted) => {
                let text = format!(
                    "storage waits for a file descriptor: {error}; accept fewer connections, or \
                     raise `ulimit -n`"
                );
                COMPLAINTS.report(Instant::now(), &text);
                std::thread::sleep(RETRY_INTERVAL);
            }
            opened => return opened,
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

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
