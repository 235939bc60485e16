//! Rate-limited warnings, so that refused peers cannot flood the log.
//!
//! The peer connections log refusals and failures through `Complaints`, and so do the drivers and
//! servers. A suppressed warning is still logged at the debug level.

use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::sorted::SortedMap;

/// The minimum interval between two identical warnings.
const QUIET_TIME: Duration = Duration::from_secs(60);
/// The maximum number of warnings about remote addresses in that interval.
const LINES_MAX: usize = 64;

/// Logs each warning at most once a minute, and at most 64 a minute about remote addresses.
///
/// A refused node retries twice a second, and other programs may retry faster. Logging every
/// attempt would hide other messages and fill the disk.
#[derive(Debug, Default)]
pub struct Complaints(
    /// When each recent warning was logged, by its remote address, if any, and its text.
    Mutex<SortedMap<(Option<IpAddr>, String), Instant>>,
);

impl Complaints {
    /// Warns that a connection from `address` was refused.
    pub fn warn(&self, now: Instant, address: IpAddr, text: &str) {
        if self.should_warn(now, Some(address), text) {
            crate::log!(warn, "refused {address}: {text}");
        } else {
            crate::log!(debug, "refused {address}: {text}");
        }
    }

    /// Warns of a local problem. These warnings are not capped, so a remote sender must not be able
    /// to vary `text`.
    pub fn report(&self, now: Instant, text: &str) {
        if self.should_warn(now, None, text) {
            crate::log!(warn, "{text}");
        } else {
            crate::log!(debug, "{text}");
        }
    }

    /// Whether the rate limits allow this warning. If so, it is recorded as logged.
    fn should_warn(&self, now: Instant, address: Option<IpAddr>, text: &str) -> bool {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|_, at| now.saturating_duration_since(*at) < QUIET_TIME);

        let line = (address, text.to_owned());
        // Local warnings are exempt from the cap, so remote senders cannot suppress them.
        let is_capped = address.is_some() && logged.len() >= LINES_MAX;
        if logged.contains_key(&line) || is_capped {
            return false;
        }
        logged.insert(line, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn a_warning_repeats_only_after_a_minute_and_remote_ones_are_capped() {
        let complaints = Complaints::default();
        let here = Some(IpAddr::from(Ipv4Addr::LOCALHOST));
        let start = Instant::now();
        assert!(complaints.should_warn(start, here, "a"));
        assert!(!complaints.should_warn(start, here, "a"));
        assert!(complaints.should_warn(start, here, "b"));
        assert!(complaints.should_warn(start, Some(Ipv4Addr::BROADCAST.into()), "a"));
        let later = start + QUIET_TIME;
        assert!(!complaints.should_warn(later - Duration::from_millis(1), here, "a"));
        assert!(complaints.should_warn(later, here, "a"));
        let warnings =
            (0..1000).filter(|number| complaints.should_warn(later, here, &number.to_string()));
        assert_eq!(warnings.count(), LINES_MAX - 1);
        assert!(complaints.should_warn(later, None, "a"));
        assert!(!complaints.should_warn(later, None, "a"));
    }
}
