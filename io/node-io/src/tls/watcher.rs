//! The thread that reloads a node's certificate files after a renewal, and warns before a
//! certificate expires. `Tls::load` starts it, and it publishes each valid version in `Shared`.
//!
//! It compares contents, because copies and swapped symbolic links make modification times
//! unreliable. Only this thread reads the files, so handshakes never wait for a disk.

use std::io::{ErrorKind, Result};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, SystemTime};

use super::Shared;
use super::loaded::{Contents, Loaded};

const READ_INTERVAL: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(60 * 60);
const DAY: Duration = HOUR.saturating_mul(24);
/// How long before the expiry the warnings begin. Tools renew a 90-day certificate when 30 days are
/// left, so by then renewal has long been failing.
const WARNING_TIME: Duration = DAY.saturating_mul(14);

/// Starts the thread. A message on `woken` makes it reload the files at once.
pub(super) fn start(shared: &Arc<Shared>, woken: Receiver<()>) -> Result<()> {
    let mut watcher = Watcher::default();
    watcher.warn_of_expiry(shared, SystemTime::now());

    // The thread holds only a weak reference, so that it ends when the last user is dropped.
    let shared = Arc::downgrade(shared);
    let watch = move || {
        loop {
            let signal = woken.recv_timeout(READ_INTERVAL);
            let Some(shared) = shared.upgrade() else {
                return;
            };
            match signal {
                Ok(()) => watcher.reload(&shared),
                Err(RecvTimeoutError::Timeout) => watcher.poll(&shared),
                Err(RecvTimeoutError::Disconnected) => return,
            }
            watcher.warn_of_expiry(&shared, SystemTime::now());
        }
    };
    let thread = std::thread::Builder::new().name("certificates".into());
    thread.spawn(watch).map(drop)
}

/// The contents of the files, or why they cannot be read.
type Reading = std::result::Result<Contents, (ErrorKind, String)>;

/// The state that the thread keeps between two polls.
#[derive(Default)]
struct Watcher {
    /// The result of the previous poll.
    previous: Option<Reading>,
    /// Why the files were last refused, so that each reason is logged only once.
    refusal: Option<String>,
    /// When the last warning of the expiry was logged.
    warned_at: Option<SystemTime>,
}

impl Watcher {
    /// Reads the files, and loads them if they differ from those in use and have stopped changing.
    fn poll(&mut self, shared: &Shared) {
        let reading = read(shared);
        // Two polls have to agree, because a file that is still being written may be valid and yet
        // lack its second authority.
        let is_settled = self.previous.as_ref() == Some(&reading);
        if reading.as_ref() == Ok(&shared.loaded().contents) {
            self.refusal = None;
            shared.has_unusable_files.store(false, Ordering::Relaxed);
        } else if is_settled {
            // Refused files are tried again, because a certificate may not have been valid yet.
            self.try_load(shared, reading.clone());
        }
        self.previous = Some(reading);
    }

    /// Loads the files on request. The outcome is logged even if it is the same as before.
    fn reload(&mut self, shared: &Shared) {
        self.refusal = None;
        self.try_load(shared, read(shared));
    }

    /// Puts the files into use if they pass the checks, and otherwise keeps the old ones.
    fn try_load(&mut self, shared: &Shared, reading: Reading) {
        let checked = reading.and_then(|contents| {
            let loaded = Loaded::new(&shared.source, contents);
            loaded.map_err(|error| (ErrorKind::InvalidData, error.to_string()))
        });
        let is_unusable = matches!(checked, Err((ErrorKind::InvalidData, _)));
        shared
            .has_unusable_files
            .store(is_unusable, Ordering::Relaxed);

        match checked.map_err(|(_, why)| why) {
            Ok(loaded) => {
                let expiry = describe(loaded.expiry(), SystemTime::now());
                *shared
                    .loaded
                    .write()
                    .unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
                let shown = shared.source.certificate.display();
                crate::log!(info, "read the certificates again; {shown} {expiry}");
                self.refusal = None;
                self.warned_at = None;
            }
            Err(why) if self.refusal.as_ref() == Some(&why) => {}
            Err(why) => {
                crate::log!(
                    warn,
                    "the certificates that were read before stay in use: {why}"
                );
                self.refusal = Some(why);
            }
        }
    }

    /// Logs a warning if one is due, and names the file whose certificate expires first.
    fn warn_of_expiry(&mut self, shared: &Shared, now: SystemTime) {
        let loaded = shared.loaded();
        let source = &shared.source;
        if !is_warning_due(loaded.expiry(), self.warned_at, now) {
            return;
        }
        self.warned_at = Some(now);

        let file = if loaded.expiry() == loaded.chain_expiry {
            source.certificate.display()
        } else {
            source.authority.display()
        };
        let expiry = describe(loaded.expiry(), now);
        match &self.refusal {
            None => crate::log!(
                warn,
                "a certificate in {file} {expiry}; replace the file, without a restart"
            ),
            Some(why) => crate::log!(
                warn,
                "a certificate from {file} {expiry}, and its renewal fails: {why}"
            ),
        }
    }
}

/// Reads the three files, unless one of them is not a regular file.
fn read(shared: &Shared) -> Reading {
    let source = &shared.source;
    // Opening a pipe again would block this thread, and with it the warnings.
    let paths = [&source.certificate, &source.key, &source.authority];
    match paths.iter().find(|path| path.exists() && !path.is_file()) {
        Some(path) => Err((
            ErrorKind::Unsupported,
            format!("{} is not a regular file", path.display()),
        )),
        None => source
            .read()
            .map_err(|error| (error.kind(), error.to_string())),
    }
}

/// Whether to warn now: daily from `WARNING_TIME` before the expiry, and hourly from the last day.
fn is_warning_due(expiry: SystemTime, warned_at: Option<SystemTime>, now: SystemTime) -> bool {
    let left = expiry.duration_since(now).unwrap_or_default();
    let interval = if left < DAY { HOUR } else { DAY };
    let is_recent = |at| now.duration_since(at).is_ok_and(|age| age < interval);
    left <= WARNING_TIME && !warned_at.is_some_and(is_recent)
}

/// The time until `expiry`, as the end of a sentence.
fn describe(expiry: SystemTime, now: SystemTime) -> String {
    match expiry.duration_since(now).map(|left| left.as_secs() / 60) {
        Err(_) => "has expired".into(),
        Ok(minutes @ ..120) => format!("expires in {minutes} min"),
        Ok(minutes @ ..2880) => format!("expires in {} hours", minutes / 60),
        Ok(minutes) => format!("expires in {} days", minutes / 1440),
    }
}

#[cfg(test)]
mod tests {
    use harness::certificates::{Authority, new_year};
    use harness::journal_histories::warnings;

    use super::*;
    use crate::tls::Source;

    /// Loads a certificate that expires when `year` begins, without starting the thread.
    fn load(authority: &Authority, year: i32) -> Shared {
        let files = authority.issue("node", &["host"], new_year(year));
        let source = Source {
            certificate: files.certificate,
            key: files.key,
            authority: files.authority,
            program: String::new(),
            node: None,
        };
        let loaded = Loaded::new(&source, source.read().unwrap()).unwrap();
        Shared {
            source,
            loaded: Arc::new(loaded).into(),
            has_unusable_files: false.into(),
            wake: std::sync::mpsc::sync_channel(1).0,
        }
    }

    #[test]
    fn warnings_come_daily_for_two_weeks_and_hourly_from_the_last_day_on() {
        let expiry = SystemTime::UNIX_EPOCH + 90 * DAY;
        let mut warned_at = None;
        let mut warnings = Vec::new();
        for now in (0..90 * 24 + 2).map(|hours| SystemTime::UNIX_EPOCH + hours * HOUR) {
            if is_warning_due(expiry, warned_at, now) {
                warned_at = Some(now);
                warnings.push(describe(expiry, now));
            }
        }
        assert_eq!(warnings[..2], ["expires in 14 days", "expires in 13 days"]);
        assert_eq!(
            warnings[13..15],
            ["expires in 24 hours", "expires in 23 hours"]
        );
        assert_eq!(
            warnings[36..],
            ["expires in 60 min", "expires in 0 min", "has expired"]
        );
    }

    #[test]
    fn new_files_are_used_after_two_equal_readings_or_on_request() {
        let root = tempfile::tempdir().unwrap();
        let authority = Authority::new(root.path(), "ours");
        let shared = load(&authority, 3000);
        let mut watcher = Watcher::default();
        authority.issue("node", &["host"], new_year(3001));
        for year in [3000, 3001] {
            watcher.poll(&shared);
            assert_eq!(shared.loaded().expiry(), new_year(year));
        }

        authority.issue("node", &["host"], new_year(3002));
        watcher.reload(&shared);
        assert_eq!(shared.loaded().expiry(), new_year(3002));
    }

    #[test]
    fn a_refused_renewal_is_logged_once_and_again_on_request_and_near_the_expiry() {
        let root = tempfile::tempdir().unwrap();
        let shared = load(&Authority::new(root.path(), "ours"), 3000);
        let mut watcher = Watcher::default();
        let ((), lines) = warnings(|| {
            std::fs::remove_file(&shared.source.key).unwrap();
            (0..4).for_each(|_| watcher.poll(&shared));
            std::fs::create_dir(&shared.source.key).unwrap();
            (0..4).for_each(|_| watcher.poll(&shared));
            watcher.reload(&shared);
            watcher.warn_of_expiry(&shared, new_year(3000) - DAY);
        });
        let causes = [
            "stay in use: cannot read",
            "node.key is not a regular file",
            "node.key is not a regular file",
            "expires in 24 hours, and its renewal fails",
        ];
        assert_eq!(lines.len(), causes.len(), "{lines:?}");
        for (line, cause) in lines.iter().zip(causes) {
            assert!(line.contains(cause), "{line}");
        }
    }

    #[test]
    fn the_warning_names_the_file_that_expires_first() {
        let root = tempfile::tempdir().unwrap();
        let authority = Authority::until(root.path(), "ours", new_year(3000));
        for (year, file) in [(2999, "node.pem"), (3001, "ca.pem")] {
            let shared = load(&authority, year);
            let mut watcher = Watcher::default();
            let times = [15, 3, 3].map(|days| new_year(year.min(3000)) - days * DAY);
            let (_, lines) = warnings(|| times.map(|now| watcher.warn_of_expiry(&shared, now)));
            assert_eq!(lines.len(), 1, "{lines:?}");
            assert!(lines[0].contains(&format!("{file} expires in 3 days; replace")));
        }
    }
}
