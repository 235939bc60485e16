//! What the tests with real threads and sockets share.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

/// The ids from 1, each with a free address.
pub(crate) fn addresses(count: u64) -> Vec<(u64, String)> {
    let address = |id| (id, harness::ports::free_address().to_string());
    (1..=count).map(address).collect()
}

#[track_caller]
pub(crate) fn wait_for<T>(mut get: impl FnMut() -> Option<T>) -> T {
    let pause = || sleep(Duration::from_millis(10));
    let found = (0..6000).find_map(|_| get().ok_or_else(pause).ok());
    found.expect("it does not come to that")
}

#[track_caller]
pub(crate) fn assert_says(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

/// The number in an environment variable, if that is set.
pub(crate) fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name} is no number")),
    )
}

/// The folder into which the ignored tests write fixtures.
pub(crate) fn new_fixtures() -> PathBuf {
    std::env::var_os("SPECIMENS")
        .expect("where to write them")
        .into()
}
