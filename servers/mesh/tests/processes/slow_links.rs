//! Values that take longer to cross a link than the failure detector waits.

use std::time::Duration;

use harness::ports::free_address;
use loopback::proxy::{Link, Proxy};
use tokio::time::{sleep, timeout};

use super::Process;

const VALUE_BYTES: usize = 1_000_000;
const BYTES_PER_SECOND: u32 = 200_000;

/// Writes at one node, and waits until the other's key count is `keys`.
async fn copy([from, to]: &[Process; 2], (key, value): (&str, &str), keys: &str) {
    let copied = async {
        while from.ask(&["SET", key, value]).await != "+OK" {
            sleep(Duration::from_millis(50)).await;
        }
        while !to.ask(&["INFO"]).await.contains(keys) {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(60), copied).await.unwrap();
}

/// The new connections and the bytes on the link to the second node.
async fn write_slowly() -> (usize, usize) {
    let root = tempfile::tempdir().unwrap();
    let [announced, listen] = [(); 2].map(|()| free_address());
    let link = Link::default();
    let _proxy = Proxy::start(announced, listen, &link).unwrap();
    let first = Process::found(root.path(), "1", "").await;
    let options = format!(
        "--dir 2 --id 2 --peer-announce {announced} --join {}",
        first.peers
    );
    let second = Process::serve_at(root.path(), &listen.to_string(), &options).await;
    let nodes = [first, second.unwrap()];
    copy(&nodes, ("short", "x"), "mesh_keys:1").await;
    link.limit(BYTES_PER_SECOND);
    copy(&nodes, ("long", &"x".repeat(VALUE_BYTES)), "mesh_keys:2").await;
    (link.dials(), link.bytes())
}

/// A loaded machine can make a node look dead, so one of three attempts has to succeed.
#[tokio::test]
async fn probes_waited_behind_a_long_value_until_the_peer_was_given_up() {
    let mut outcomes = Vec::new();
    for _ in 0..3 {
        let (connections, bytes) = write_slowly().await;
        if connections == 0 && (VALUE_BYTES..=VALUE_BYTES * 13 / 10).contains(&bytes) {
            return;
        }
        outcomes.push((connections, bytes));
    }
    panic!("new connections, and bytes: {outcomes:?}");
}
