//! Polls for a condition, with a timeout.

use std::convert::Infallible;
use std::thread;
use std::time::{Duration, Instant};

/// How long to wait for a condition, and how often to look.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    timeout: Duration,
    first_pause: Duration,
    interval: Duration,
}

impl Wait {
    /// Two minutes, which only a test that fails ever reaches.
    pub const TEST: Self = Self::new(Duration::from_secs(120), Duration::from_millis(20));

    /// Pauses for `interval` between two looks.
    pub const fn new(timeout: Duration, interval: Duration) -> Self {
        Self {
            timeout,
            first_pause: interval,
            interval,
        }
    }

    /// Begins with a shorter pause, and doubles it up to the interval.
    pub const fn backing_off_from(mut self, first_pause: Duration) -> Self {
        self.first_pause = first_pause;
        self
    }

    /// The pauses from now until the timeout.
    fn pauses(self) -> impl Iterator<Item = Duration> {
        let start = Instant::now();
        let double = move |pause: &Duration| Some(self.interval.min(2 * *pause));
        let pauses = std::iter::successors(Some(self.first_pause), double);
        pauses.take_while(move |_| start.elapsed() <= self.timeout)
    }

    /// Looks until there is a value, or returns `None` after the timeout. An error of `look` ends
    /// the wait at once.
    pub fn poll<T, E>(
        self,
        mut look: impl FnMut() -> Result<Option<T>, E>,
    ) -> Result<Option<T>, E> {
        let mut pauses = self.pauses();
        loop {
            match (look()?, pauses.next()) {
                (None, Some(pause)) => thread::sleep(pause),
                (found, _) => return Ok(found),
            }
        }
    }

    /// Like [`Self::poll`], without blocking the runtime.
    #[cfg(feature = "tokio")]
    pub async fn poll_async<T, E>(
        self,
        mut look: impl AsyncFnMut() -> Result<Option<T>, E>,
    ) -> Result<Option<T>, E> {
        let mut pauses = self.pauses();
        loop {
            match (look().await?, pauses.next()) {
                (None, Some(pause)) => tokio::time::sleep(pause).await,
                (found, _) => return Ok(found),
            }
        }
    }

    /// Repeats an attempt until it succeeds, or returns its last error after the timeout.
    #[cfg(feature = "tokio")]
    pub async fn retry<T, E>(self, mut attempt: impl AsyncFnMut() -> Result<T, E>) -> Result<T, E> {
        let mut pauses = self.pauses();
        loop {
            match (attempt().await, pauses.next()) {
                (Err(_), Some(pause)) => tokio::time::sleep(pause).await,
                (result, _) => return result,
            }
        }
    }

    /// Looks until there is a value. After the timeout it panics, and says `what` it waited for.
    #[track_caller]
    pub fn expect<T>(self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        let Ok(Some(found)) = self.poll(|| Ok::<_, Infallible>(look())) else {
            panic!("timed out waiting for {what}");
        };
        found
    }
}
