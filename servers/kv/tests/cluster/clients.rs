//! `redis-cli --cluster check` and `redis-benchmark --cluster`.

use std::process::Command;

use loopback::process::output_of;

use super::{add, audit, cluster, pair};
use crate::support::{Node, assert_says, group, wait_for};

#[test]
#[ignore = "cargo xtask clients: needs redis-cli and redis-benchmark"]
fn the_cluster_modes_of_the_redis_tools_work() {
    let root = tempfile::tempdir().unwrap();
    let [a, b] = pair(root.path());
    let mut replica = Node::new(&root.path().join("a"), 2);
    replica.join(&a);
    replica.start();
    let empty = group(root.path(), "c", "raft");
    cluster(&a, &add(&empty));
    cluster(&a, "move --slots 5,100-200 --to 2");
    audit([&a, &replica, &b, &empty]);
    let tool =
        |program: &str, line: String| output_of(Command::new(program).args(line.split(' '))).ok();
    // An election makes either tool fail.
    let said = wait_for("the check", || {
        tool("redis-cli", format!("--cluster check {}", b.client))
    });
    for line in [
        "60 keys in 3 masters",
        "All nodes agree",
        "All 16384 slots covered",
    ] {
        assert_says(&said, line);
    }
    let line = format!(
        "--cluster -p {} -q -c 6 -n 300 -r 1000 -t set,get,incr,hset,mset",
        b.client.port()
    );
    let said = wait_for("the benchmark", || tool("redis-benchmark", line.clone()));
    assert_eq!(said.matches("requests per second").count(), 5, "{said}");
}
