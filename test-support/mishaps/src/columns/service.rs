//! The column of `raft-driver`, through the service in `bin/service.rs`.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::{Bootstrap, Column, Contents, Port, Program, Signs, Write, is_behind, redis};
use crate::node::{Contact, Entry, Node};

pub(super) const COLUMN: Column = Column {
    name: "raft-driver",
    program: "mishaps-service",
    nodes: 3,
    bootstrap: Bootstrap::Either,
    is_ordered: true,
    has_snapshots: true,
    has_datagrams: false,
    has_monitoring: true,
    open: |path| Ok(Box::new(Service(path))),
};

struct Service(PathBuf);

impl Program for Service {
    fn start(&self, node: &Node) -> Result<()> {
        let Contact {
            id, client, peer, ..
        } = node.contact;
        let mut command = Command::new(&self.0);
        command.arg("--dir").arg(&node.directory);
        command.args([format!("--id={id}"), format!("--listen={client}")]);
        if let Some(it) = &node.identity {
            command.arg("--tls");
            command.args([&it.certificate, &it.key, &it.authority]);
        }
        let members = match &node.entry {
            Entry::Listed(members) => members.clone(),
            Entry::Alone => vec![node.contact],
            Entry::Joins(member) => {
                command.arg(format!("--join={peer}"));
                vec![*member]
            }
        };
        let flag = |it: &Contact| format!("--member={}={}", it.id, it.peer);
        node.spawn(command.args(members.iter().map(flag)))
    }

    fn write(&self, node: &Node, write: Write) -> Result<()> {
        redis::write(node.contact.client, write, &[])
    }

    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents> {
        redis::read(node.contact.client, &[], cluster, numbers)
    }

    fn members(&self, node: &Node) -> Result<Vec<String>> {
        let voters = redis::call(node.contact.client, &["VOTERS"])?;
        Ok(voters.lines().map(String::from).collect())
    }

    fn term(&self, node: &Node) -> Result<u64> {
        Ok(redis::call(node.contact.client, &["TERM"])?.parse()?)
    }

    /// Its only setting is the list of members.
    fn other_settings(&self) -> Option<&'static [&'static str]> {
        Some(&[])
    }

    fn certificate_domain(&self) -> Option<&'static str> {
        Some("raft-driver")
    }

    fn metrics(&self, node: &Node) -> Option<Result<String>> {
        Some(redis::call(node.contact.client, &["METRICS"]))
    }

    /// A `Member` has no entries of its own with which it could ask.
    fn ok_to_stop(&self, _: &Node) -> Option<Result<()>> {
        None
    }

    fn signs(&self, node: &Node, peer: u64) -> Result<Signs> {
        let lag = |command, name: String| -> Result<bool> {
            let text = redis::call(node.contact.client, &[command])?;
            Ok(is_behind(
                text.lines().find_map(|it| it.strip_prefix(&name)),
            ))
        };
        Ok(Signs {
            in_status: lag("LAG", format!("{peer} "))?,
            in_metrics: lag("METRICS", format!("raft_member_lag{{member=\"{peer}\"}} "))?,
        })
    }

    /// A frame of `tcp` has 64 KiB.
    fn large_padding(&self) -> usize {
        64_000
    }

    /// The port for clients belongs to the harness, not to the library.
    fn ports(&self, node: &Node) -> Result<Vec<Port>> {
        Ok(vec![Port::Tcp(node.contact.peer)])
    }
}
