//! Controls the coordinator and bank processes: starts, kills and partitions them, and tells them
//! each other's addresses.

use core::net::SocketAddr;
use core::time::Duration;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;
use loopback::Node;
use node_io::ClusterId;

use crate::link::Addresses;
use crate::process::MEMBERS;

/// The three processes, as far as they run.
pub(super) struct Cast {
    program: PathBuf,
    pub(super) cluster: ClusterId,
    /// The servers that each of them stores in.
    stores: [Vec<SocketAddr>; MEMBERS],
    nodes: [Node; MEMBERS],
    /// Where the running ones listen.
    addresses: [Option<SocketAddr>; MEMBERS],
    /// Nothing passes between this one and the others.
    cut: Option<usize>,
    /// Where clients reach the coordinator, as it changes.
    pub(super) coordinator: Addresses,
}

impl Cast {
    pub(super) fn new(
        program: PathBuf,
        cluster: ClusterId,
        stores: [Vec<SocketAddr>; MEMBERS],
    ) -> Self {
        Self {
            program,
            cluster,
            stores,
            nodes: [0, 1, 2].map(|member| Node::new(format!("process {member}"), None)),
            addresses: [None; MEMBERS],
            cut: None,
            coordinator: Addresses::default(),
        }
    }

    /// Starts a process, and returns when it listens and all know where it is.
    pub(super) async fn start(&mut self, member: usize) -> anyhow::Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["take-part", "--member", &member.to_string()]);
        command.args(["--cluster", &self.cluster.value().to_string()]);
        for node in &self.stores[member] {
            command.args(["--node", &node.to_string()]);
        }
        let line = self.nodes[member].start_and_read_line(&mut command, Duration::MAX);
        let address = line
            .await?
            .context("a process has ended before it was ready")?;
        self.addresses[member] = Some(address.parse()?);
        self.introduce()
    }

    fn introduce(&self) -> anyhow::Result<()> {
        for me in (0..MEMBERS).filter(|me| self.nodes[*me].is_started()) {
            let lines = [0, 1, 2].map(|member| {
                let is_cut = self.cut.is_some_and(|cut| (cut == me) != (cut == member));
                match self.addresses[member].filter(|_| !is_cut) {
                    Some(address) => format!("{member} {address}"),
                    None => format!("{member} -"),
                }
            });
            self.nodes[me].with(|process| process.tell(&lines.join("\n")))?;
        }
        self.coordinator.set(0, self.addresses[0]);
        Ok(())
    }

    /// Cuts one off from the others, or nobody any more.
    pub(super) fn cut(&mut self, member: Option<usize>) -> anyhow::Result<()> {
        self.cut = member;
        self.introduce()
    }

    pub(super) async fn kill(&mut self, member: usize) -> anyhow::Result<()> {
        self.check()?;
        self.addresses[member] = None;
        Ok(self.nodes[member].kill_async().await?)
    }

    /// Makes sure that no process has ended by itself.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        Ok(self.nodes.iter().try_for_each(Node::check)?)
    }
}
