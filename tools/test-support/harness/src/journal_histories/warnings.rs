//! Collects what the calling thread logs through `tracing`.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::LazyLock;

use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, field::Field};

thread_local! {
    static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// While only one subscriber exists, `tracing` asks the first thread that reaches a log line whether
/// it is wanted, and that thread may have none. So there are two.
static DISPATCHERS: LazyLock<[Dispatch; 2]> =
    LazyLock::new(|| [Collector, Collector].map(Dispatch::new));

/// Returns the result of `work`, and the warnings and errors that it has logged.
pub fn warnings<T>(work: impl FnOnce() -> T) -> (T, Vec<String>) {
    let result = tracing::dispatcher::with_default(&DISPATCHERS[0], work);
    (result, LINES.take())
}

struct Collector;

impl Subscriber for Collector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &Field, value: &dyn Debug| {
            LINES.with_borrow_mut(|lines| lines.push(format!("{value:?}")));
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
