//! Controls the coordinator and bank processes: starts, kills and partitions them, and tells them
//! each other's addresses.

use core::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, bail};
use node_io::ClusterId;
use server_kit::process::spawn_and_read_line;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};

use crate::link::Addresses;
use crate::process::MEMBERS;

struct Actor {
    child: Child,
    /// It ends when this closes.
    stdin: ChildStdin,
    address: SocketAddr,
}

/// The three processes, as far as they run.
pub(super) struct Cast {
    program: PathBuf,
    pub(super) cluster: ClusterId,
    /// The servers that each of them stores in.
    stores: [Vec<SocketAddr>; MEMBERS],
    actors: [Option<Actor>; MEMBERS],
    /// Nothing passes between this one and the others.
    cut: Option<usize>,
    coordinator: Addresses,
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
            actors: [None, None, None],
            cut: None,
            coordinator: Addresses::default(),
        }
    }

    /// Where clients reach the coordinator, as it changes.
    pub(super) fn coordinator(&self) -> Addresses {
        self.coordinator.clone()
    }

    /// Starts a process, and returns when it listens and all know where it is.
    pub(super) async fn start(&mut self, member: usize) -> anyhow::Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["take-part", "--member", &member.to_string()]);
        command.args(["--cluster", &self.cluster.value().to_string()]);
        for node in &self.stores[member] {
            command.args(["--node", &node.to_string()]);
        }
        let (mut child, line) = spawn_and_read_line(&mut command).await?;
        let stdin = child.stdin.take().context("a process without input")?;
        let address = line.context("a process has ended before it was ready")?;
        self.actors[member] = Some(Actor {
            child,
            stdin,
            address: address.parse()?,
        });
        self.introduce().await
    }

    async fn introduce(&mut self) -> anyhow::Result<()> {
        let addresses = [0, 1, 2].map(|member: usize| Some(self.actors[member].as_ref()?.address));
        for (me, actor) in self.actors.iter_mut().enumerate() {
            let Some(actor) = actor else { continue };
            let mut lines = String::new();
            for (member, address) in addresses.iter().enumerate() {
                let is_cut = self.cut.is_some_and(|cut| (cut == me) != (cut == member));
                match address.filter(|_| !is_cut) {
                    Some(address) => lines += &format!("{member} {address}\n"),
                    None => lines += &format!("{member} -\n"),
                }
            }
            actor.stdin.write_all(lines.as_bytes()).await?;
        }
        let coordinator = self.actors[0].as_ref().map(|actor| actor.address);
        self.coordinator.set(0, coordinator);
        Ok(())
    }

    /// Cuts one off from the others, or nobody any more.
    pub(super) async fn cut(&mut self, member: Option<usize>) -> anyhow::Result<()> {
        self.cut = member;
        self.introduce().await
    }

    pub(super) async fn kill(&mut self, member: usize) -> anyhow::Result<()> {
        self.check()?;
        let mut actor = self.actors[member].take().context("it does not run")?;
        actor.child.kill().await.context("cannot kill a process")
    }

    /// Makes sure that no process has ended by itself.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        for actor in self.actors.iter_mut().flatten() {
            if let Some(status) = actor.child.try_wait()? {
                bail!("a process has ended by itself: {status}");
            }
        }
        Ok(())
    }
}
