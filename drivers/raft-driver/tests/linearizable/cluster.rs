//! The three processes, and the proxies between them.

use std::env;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use loopback::network::Network;
use loopback::{Node, Wait, free_address};
use tempfile::TempDir;

use super::client::{Connection, Reply};
use super::node::{Arguments, VARIABLE};

pub(super) const IDS: [u64; 3] = [1, 2, 3];

pub(super) struct Cluster {
    nodes: loopback::Cluster<TempDir>,
    pub(super) network: Network,
    /// The test that turns the test program into a node.
    test: String,
    proxies: Vec<SocketAddr>,
    for_peers: [(u64, SocketAddr); 3],
    for_clients: [SocketAddr; 3],
}

impl Cluster {
    pub(super) fn new(test: &str) -> Self {
        let mut nodes = loopback::Cluster::new(tempfile::tempdir().unwrap());
        IDS.iter().for_each(|_| nodes.add());
        let for_peers = IDS.map(|id| (id, free_address().unwrap()));
        let (network, proxies) = Network::between(&for_peers).unwrap();
        let cluster = Cluster {
            nodes,
            network,
            test: test.into(),
            proxies,
            for_peers,
            for_clients: IDS.map(|_| free_address().unwrap()),
        };
        IDS.iter().for_each(|id| cluster.start(*id));
        cluster
    }

    pub(super) fn node(&self, id: u64) -> &Node {
        &self.nodes[id as usize - 1]
    }

    pub(super) fn start(&self, id: u64) {
        let index = id as usize - 1;
        let arguments = Arguments {
            id,
            directory: self.nodes.directory(index),
            members: IDS.into_iter().zip(self.proxies.clone()).collect(),
            for_peers: self.for_peers[index].1,
            for_clients: self.for_clients[index],
        };
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args(["--exact", "--nocapture", &self.test])
            .env(VARIABLE, serde_json::to_string(&arguments).unwrap())
            .stdout(Stdio::null());
        self.node(id).start(&mut command).unwrap();
    }

    pub(super) fn connection(&self, id: u64) -> Connection {
        Connection::to(self.for_clients[id as usize - 1])
    }

    /// Waits for a value. No node may end by itself meanwhile.
    #[track_caller]
    pub(super) fn wait<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        Wait::TEST.expect(what, || {
            self.nodes.iter().for_each(|node| node.check().unwrap());
            look()
        })
    }

    /// The leader that all three nodes name.
    pub(super) fn leader(&self) -> u64 {
        self.wait("a leader", || {
            let named = IDS.map(|id| self.connection(id).request("leader"));
            IDS.into_iter().find(|id| named == [Reply::Done(*id); 3])
        })
    }

    /// Waits until one of the other nodes leads.
    pub(super) fn await_successor(&self, old: u64) {
        self.wait("a new leader", || {
            let leads = |id: &u64| self.connection(*id).request("leader") == Reply::Done(*id);
            IDS.into_iter().filter(|id| *id != old).find(leads)
        });
    }

    pub(super) fn hand_over(&self, leader: u64) {
        self.wait("a transfer of the leadership", || {
            let reply = self.connection(leader).request("transfer");
            (reply == Reply::Done(0)).then_some(())
        });
    }
}
