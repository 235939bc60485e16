//! What the tests with real threads and sockets share.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use raft_driver::server::{Context, Handle, InMemory};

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

/// Counts its commands.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct Count(pub(crate) u64);

impl InMemory for Count {
    type Command = ();
    type Answer = ();
    fn apply(&mut self, (): (), _: &Context) {
        self.0 += 1;
    }
}

/// Checks that a slow watch runs for at most a tenth of the time, and yet sees the last command.
pub(crate) fn check_slow_watch(node: &Handle<Count>) {
    const LOOK_TIME: Duration = Duration::from_millis(10);
    const COMMANDS: u64 = 20;
    let (began, mut looks) = (Instant::now(), 0);
    let watch = node.watch(move |count| {
        sleep(LOOK_TIME);
        looks += 1;
        (count.0 == COMMANDS).then_some(looks)
    });
    (0..COMMANDS).for_each(|_| node.execute(&()).wait().unwrap());
    wait_for(|| watch.is_finished().then_some(()));

    // No pause follows the first look and the last one, and one pause may be a little short.
    let (looks, time): (u32, _) = (watch.wait().unwrap(), began.elapsed());
    let pauses = looks.saturating_sub(3);
    assert!(pauses * 10 * LOOK_TIME <= time, "{looks} looks in {time:?}");
}
