//! The column of mesh.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::{Bootstrap, Column, Contents, Port, Program, Signs, Write, redis};
use crate::node::{Contact, Entry, Node};

pub(super) const COLUMN: Column = Column {
    name: "mesh",
    program: "mesh",
    nodes: 3,
    bootstrap: Bootstrap::Alone,
    is_ordered: false,
    has_snapshots: false,
    has_datagrams: false,
    has_monitoring: true,
    open: |path| Ok(Box::new(Mesh(path))),
};

struct Mesh(PathBuf);

impl Program for Mesh {
    fn prepare(&self, node: &Node) -> Result<Option<Command>> {
        let is_first = match &node.entry {
            Entry::Listed(members) => members[0].id == node.contact.id,
            Entry::Alone => true,
            Entry::Joins(_) => false,
        };
        let mut command = Command::new(&self.0);
        command.args(["init", "--dir"]).arg(&node.directory);
        command.arg(format!("--id={}", node.contact.id));
        Ok(is_first.then_some(command))
    }

    fn start(&self, node: &Node) -> Result<()> {
        let Contact {
            id, client, peer, ..
        } = node.contact;
        let mut command = Command::new(&self.0);
        command.args(["serve", "--exit-with-stdin", "--dir"]);
        command.arg(&node.directory).arg(format!("--id={id}"));
        command.args([
            format!("--listen={client}"),
            format!("--peer-listen={peer}"),
        ]);
        command.args(node.settings(&[], self));
        if let Some(identity) = &node.identity {
            command.args(identity.flags());
        }
        let contact = match &node.entry {
            Entry::Listed(members) => members.first(),
            Entry::Alone => None,
            Entry::Joins(member) => Some(member),
        };
        node.spawn(command.args(contact.map(|it| format!("--join={}", it.peer))))
    }

    fn write(&self, node: &Node, write: Write) -> Result<()> {
        redis::write(node.contact.client, write, &[])
    }

    /// Each of three nodes owns every key. A node may forward reads, but counts only its own keys.
    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents> {
        redis::read(node.contact.client, &[], cluster, numbers)
    }

    fn members(&self, node: &Node) -> Result<Vec<String>> {
        let nodes = redis::call(node.contact.client, &["MESH.NODES"])?;
        let members = nodes.lines().filter(|line| !line.contains("removed"));
        let ids = members.filter_map(|line| line.split(' ').next());
        Ok(ids.map(String::from).collect())
    }

    /// An id is never used again.
    fn release(&self, member: &Node, lost: u64) -> Result<u64> {
        redis::call(member.contact.client, &["MESH.REMOVE", &lost.to_string()])?;
        Ok(lost + COLUMN.nodes as u64)
    }

    fn other_settings(&self) -> Option<&'static [&'static str]> {
        Some(&["--peer-wait=500", "--max-clients=100"])
    }

    fn certificate_domain(&self) -> Option<&'static str> {
        Some("mesh")
    }

    fn tls_ports(&self, node: &Node) -> Vec<SocketAddr> {
        vec![node.contact.client]
    }

    fn signs(&self, node: &Node, peer: u64) -> Result<Signs> {
        let nodes = redis::call(node.contact.client, &["MESH.NODES"])?;
        let mut lines = nodes.lines();
        let line = lines.find(|it| it.starts_with(&format!("{peer} ")));
        let info = redis::call(node.contact.client, &["INFO"])?;
        Ok(Signs {
            in_status: line.is_some_and(|it| it.contains("suspected") || it.contains("unreach")),
            in_metrics: !info.contains("mesh_peers_reached:2"),
        })
    }

    fn ports(&self, node: &Node) -> Result<Vec<Port>> {
        Ok(vec![
            Port::Tcp(node.contact.peer),
            Port::Clients(node.contact.client),
        ])
    }
}
