//! Rate-limited warnings, so that refused peers cannot flood the log.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The minimum interval between two identical warnings.
const QUIET_TIME: Duration = Duration::from_secs(60);
/// The maximum number of warnings about remote addresses in that interval.
const LINES_MAX: usize = 64;

/// Logs each warning at most once a minute, and at most 64 a minute about remote addresses.
///
/// A refused node retries twice a second, and other programs may retry faster. Logging every
/// attempt would hide other messages and fill the disk.
#[derive(Debug, Default)]
pub struct Complaints(Mutex<BTreeMap<(Option<IpAddr>, String), Instant>>);

impl Complaints {
    /// Warns that a connection from `address` was refused.
    pub fn warn(&self, now: Instant, address: IpAddr, text: &str) {
        match self.is_news(now, Some(address), text) {
            true => tracing::warn!("refused {address}: {text}"),
            false => tracing::debug!("refused {address}: {text}"),
        }
    }

    /// Warns of a local problem, whose text remote senders cannot vary.
    pub fn report(&self, now: Instant, text: &str) {
        match self.is_news(now, None, text) {
            true => tracing::warn!("{text}"),
            false => tracing::debug!("{text}"),
        }
    }

    fn is_news(&self, now: Instant, address: Option<IpAddr>, text: &str) -> bool {
        let mut said = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        said.retain(|_, at| now.saturating_duration_since(*at) < QUIET_TIME);
        let line = (address, text.to_owned());
        // Local warnings are exempt from the cap, so remote senders cannot suppress them.
        let is_too_much = address.is_some() && said.len() >= LINES_MAX;
        if said.contains_key(&line) || is_too_much {
            return false;
        }
        said.insert(line, now);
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
        assert!(complaints.is_news(start, here, "a"));
        assert!(!complaints.is_news(start, here, "a"));
        assert!(complaints.is_news(start, here, "b"));
        assert!(complaints.is_news(start, Some(Ipv4Addr::BROADCAST.into()), "a"));
        let later = start + QUIET_TIME;
        assert!(!complaints.is_news(later - Duration::from_millis(1), here, "a"));
        assert!(complaints.is_news(later, here, "a"));
        let news = (0..1000).filter(|number| complaints.is_news(later, here, &number.to_string()));
        assert_eq!(news.count(), LINES_MAX - 1);
        assert!(complaints.is_news(later, None, "a"));
        assert!(!complaints.is_news(later, None, "a"));
    }
}
