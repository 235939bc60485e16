//! Upgrades of `Host`: three processes of service-counters, with sixteen groups, are replaced one
//! at a time under writes, or after a full stop.
//!
//! The steps `upgrade` and `full-stop` of xtask build the release and run these tests.

use std::env;
use std::fs;
use std::thread;

use serde_json::Value;

use crate::cluster::{Node, list, nodes, until};

const TODAY: &str = env!("CARGO_BIN_EXE_service-counters");
const SHARDS: usize = 16;
/// Enough for every shard to have some.
const COUNTERS: usize = 64;

fn variable(name: &str) -> &'static str {
    let value = env::var(name).unwrap_or_else(|_| panic!("xtask sets {name}"));
    value.leak()
}

/// The number of groups that are settled, and whose member at this host knows a leader.
fn whole_groups(node: &Node) -> usize {
    // Releases up to 8 have a route in place of the socket.
    let route = node.operate("GET /groups", "");
    let (groups, leader) = match route.status {
        404 => (node.quorate("groups --json"), "/status/leader"),
        _ => (route.body, "/leader"),
    };
    let groups: Vec<Value> = serde_json::from_str(&groups).unwrap();
    let has_leader = |group: &Value| group.pointer(leader).is_some_and(|it| !it.is_null());
    let is_whole = |group: &&Value| group["is_settled"] == true && has_leader(group);
    groups.iter().filter(is_whole).count()
}

struct Hosts {
    nodes: [Node; 3],
    /// The acknowledged value of every counter.
    count: u64,
}

impl Hosts {
    fn start(program: &'static str) -> Self {
        let mut nodes = nodes(program, "raft", &["--snapshot-log-bytes=1024"]);
        let list = list(&nodes);
        (nodes.iter_mut()).for_each(|it| it.start("--bootstrap", &list));
        nodes[0].operate("POST /shards", "").text().unwrap();
        let mut hosts = Hosts { nodes, count: 0 };
        hosts.check();
        hosts
    }

    /// Adds one to every counter through the two other hosts, and meanwhile acts on this one. A
    /// write that is lost or applied twice shows in the next answer for its counter.
    fn write_during(&mut self, index: usize, act: impl FnOnce(&mut Node)) {
        self.count += 1;
        let count = self.count;
        let mut others = Vec::from_iter(&mut self.nodes);
        let node = others.remove(index);
        let add = |counter: usize| {
            let request = format!("POST /counters/{counter}");
            let key = format!("Idempotency-Key: {counter}-{count}");
            let answer = others[counter % 2].call_with(&request, &key, "").text();
            assert_eq!(answer.unwrap(), format!("{count}\n"), "counter {counter}");
        };
        thread::scope(|scope| {
            for first in 1..=3 {
                scope.spawn(move || (first..COUNTERS).step_by(3).for_each(add));
            }
            add(0);
            act(node);
        });
    }

    /// Kills a host under writes, and starts this program on its directory.
    fn replace(&mut self, index: usize, program: &'static str) {
        self.write_during(index, Node::kill);
        self.restart(index, program);
    }

    /// The same with an empty directory, so it needs a snapshot.
    fn replace_disk(&mut self, index: usize, program: &'static str) {
        self.write_during(index, Node::kill);
        fs::remove_dir_all(self.nodes[index].directory()).unwrap();
        self.restart(index, program);
        let log = self.nodes[index].log();
        assert!(log.contains("installed the leader's snapshot"), "{log}");
    }

    fn restart(&mut self, index: usize, program: &'static str) {
        let list = list(&self.nodes);
        self.nodes[index].program = program;
        self.write_during(index, |node| node.start("--bootstrap", &list));
        self.check();
    }

    /// Waits until all members vote, and checks that each host's copy has all acknowledged writes.
    fn check(&mut self) {
        for node in &self.nodes {
            until(|| (whole_groups(node) == SHARDS).then_some(()));
            for counter in 0..COUNTERS {
                let count = node.call(&format!("GET /counters/{counter}"), "").text();
                let expected = format!("{}\n", self.count);
                assert_eq!(count.unwrap(), expected, "{counter} at host {}", node.id);
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn hosts_exchange_snapshots_and_lose_no_acknowledged_write() {
    let released = variable("SERVICE_COUNTERS_RELEASED");
    for order in variable("UPGRADE_ORDERS").split_whitespace() {
        let [first, second, last] = [0, 1, 2].map(|at| usize::from(order.as_bytes()[at] - b'1'));
        let mut hosts = Hosts::start(released);
        hosts.replace(first, TODAY);
        // Both other hosts run the release.
        hosts.replace_disk(first, TODAY);
        // The upgraded host answers for the groups that the others lead.
        hosts.nodes[first].quorate(&format!("ok-to-stop {}", hosts.nodes[second].id));
        hosts.replace(second, TODAY);
        // Both other hosts run today's program. The release follows them from its own directory,
        // and then from an empty one, as a host does that is rolled back.
        hosts.replace(last, released);
        hosts.replace_disk(last, released);
        hosts.replace(last, TODAY);
    }
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn full_stop_of_hosts_loses_no_acknowledged_write() {
    let released = variable("SERVICE_COUNTERS_RELEASED");
    let mut hosts = Hosts::start(released);
    // The groups make snapshots meanwhile, and the last host misses some of the last writes.
    hosts.replace(0, released);
    hosts.write_during(2, Node::kill);
    hosts.nodes[..2].iter_mut().for_each(Node::kill);

    let list = list(&hosts.nodes);
    for node in &mut hosts.nodes {
        node.program = TODAY;
        node.start("--bootstrap", &list);
    }
    hosts.check();
    hosts.replace(0, TODAY);
}
