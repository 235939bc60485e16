//! Helpers that the tests of the links share.

use std::assert_matches;
use std::cell::RefCell;
use std::rc::Rc;
use std::task::Poll;

use embassy_time::{Duration, with_timeout};
pub(crate) use harness::link_devices::executor::{Executor, poll_once};
use links::{Error, Link, NodeId};

/// The output of a future that does not wait.
pub(crate) fn at_once<T>(future: impl Future<Output = T>) -> T {
    match poll_once(future) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("the future waits"),
    }
}

pub(crate) fn id(node: u64) -> NodeId {
    NodeId::new(node)
}

/// The senders and the messages that a node has received.
pub(crate) type Inbox = Rc<RefCell<Vec<(u64, Vec<u8>)>>>;

/// Receives for some time, as a runner does between two timeouts. The last `receive` is cancelled.
pub(crate) async fn listen(link: &mut impl Link, inbox: &Inbox, micros: u64) {
    let listening = async {
        loop {
            let mut buffer = [0; 512];
            match link.receive(&mut buffer).await {
                Ok((from, len)) => inbox
                    .borrow_mut()
                    .push((from.value(), buffer[..len].to_vec())),
                Err(error) => assert_matches!(error, Error::Driver(_), "{error}"),
            }
        }
    };
    let _ = with_timeout(Duration::from_micros(micros), listening).await;
}

/// Runs `count` seeds, or the one in `SEED`.
pub(crate) fn each_seed(count: u64, mut test: impl FnMut(u64)) {
    let chosen = std::env::var("SEED").ok();
    let chosen = chosen.map(|seed| seed.parse::<u64>().expect("a number"));
    for seed in chosen.map_or(harness::soak::seeds(0..count), |seed| seed..seed + 1) {
        println!("replay: SEED={seed} cargo test-all -p quorate-links");
        test(seed);
    }
}
