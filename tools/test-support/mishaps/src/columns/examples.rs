//! The columns of the three services in `examples/services`, which use `raft_driver::server`,
//! and that of `paxos-driver`, through one of them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use harness::http::Client;
use mishaps::tls;
use serde_json::Value;

use super::{Bootstrap, Column, Contents, Port, Program, REQUEST_TIMEOUT, Signs, Write};
use super::{Recovery, Restore, has_sample, monitor, quorate, request_timeout};
use crate::node::{Contact, Entry, Node};

/// A lock stands for a write, so its lease outlasts any cell. It is shorter than a clock's jump.
const LEASE_MS: u32 = 12 * 60 * 60 * 1000;

pub(super) const KV: Column = Column {
    name: "service-kv",
    program: "service-kv",
    nodes: 3,
    bootstrap: Bootstrap::Either,
    is_ordered: true,
    has_snapshots: true,
    has_datagrams: false,
    has_monitoring: true,
    open: |path| Ok(Box::new(Example(path, Data::Keys, &[]))),
};

pub(super) const REDB: Column = Column {
    name: "service-redb",
    program: "service-redb",
    ..KV
};

pub(super) const LOCKS: Column = Column {
    name: "service-locks",
    program: "service-locks",
    open: |path| Ok(Box::new(Example(path, Data::Locks, &[]))),
    ..KV
};

pub(super) const PAXOS: Column = Column {
    name: "paxos-driver",
    open: |path| Ok(Box::new(Example(path, Data::Keys, &["--protocol=paxos"]))),
    ..KV
};

#[derive(Clone, Copy)]
enum Data {
    /// A write is a key whose value is that key, followed by dots.
    Keys,
    /// A write is a lock that is granted.
    Locks,
}

/// A program, what it stores, and further flags.
struct Example(PathBuf, Data, &'static [&'static str]);

/// With the flags that all services have.
pub(super) fn command(program: &Path, node: &Node) -> Command {
    let own = node.contact;
    let mut command = Command::new(program);
    command.arg("--dir").arg(&node.directory);
    command.args([format!("--id={}", own.id), format!("--listen={}", own.peer)]);
    command.args([
        format!("--http={}", own.client),
        format!("--admin={}", own.metrics),
    ]);
    command.arg("--exit-with-stdin");
    if let Some(it) = &node.identity {
        command.arg("--tls");
        command.args([&it.certificate, &it.key, &it.authority]);
    }
    let (flag, members) = match &node.entry {
        Entry::Listed(members) => ("--bootstrap", members.clone()),
        Entry::Alone => ("--bootstrap", vec![own]),
        Entry::Joins(member) => ("--join", vec![*member]),
    };
    // A node that has moved lists its new address.
    let is_listed = matches!(node.entry, Entry::Listed(_));
    let moved = |it: Contact| {
        if is_listed && it.id == own.id {
            own
        } else {
            it
        }
    };
    let flag = |it: Contact| format!("{flag}={}={}", it.id, it.peer);
    command.args(members.into_iter().map(moved).map(flag));
    command
}

pub(super) fn ports(node: &Node) -> Vec<Port> {
    let own = node.contact;
    vec![
        Port::Tcp(own.peer),
        Port::Clients(own.client),
        Port::Clients(own.metrics),
    ]
}

impl Program for Example {
    fn start(&self, node: &Node) -> Result<()> {
        let mut command = command(&self.0, node);
        // A small log, so that even locks fill it soon.
        command.args(node.settings(&["--snapshot-log-bytes=1048576"], self));
        if let Data::Locks = self.1 {
            command.arg(format!("--lease-ms-max={LEASE_MS}"));
        }
        node.spawn(command.args(self.2))
    }

    fn add(&self, member: &Node, new: Contact) -> Result<()> {
        quorate::add(member, new)
    }

    fn write(&self, node: &Node, write: Write) -> Result<()> {
        let name = format!("{}-{}", write.cluster, write.number);
        let (request, body) = match self.1 {
            Data::Keys => (
                format!("PUT /keys/{name}"),
                name + &".".repeat(write.padding),
            ),
            Data::Locks => {
                let request = format!("POST /locks/{name}?owner=1&lease_ms={LEASE_MS}");
                (request, String::new())
            }
        };
        let mut client = tls::connect(node.contact.client, request_timeout(body.len()))?;
        client.send(&request, &[], &body)?.text().map(drop)
    }

    /// Items are only added. So a node that is catching up cannot seem to have foreign ones if they
    /// are counted first, nor to have a gap if the newest are read first.
    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents> {
        let mut client = tls::connect(node.contact.client, REQUEST_TIMEOUT)?;
        let names = self.names(&mut client)?;
        let mut writes = Vec::new();
        for number in numbers.rev() {
            let name = format!("{cluster}-{number}");
            if let Data::Locks = self.1 {
                writes.extend(names.contains(&name).then_some((number, None)));
                continue;
            }
            let response = client.send(&format!("GET /keys/{name}?local=true"), &[], "")?;
            if response.status != 404 {
                let value = response.text()?;
                let padding = value.strip_prefix(&name);
                let padding = padding.filter(|it| *it == ".".repeat(it.len()));
                writes.extend(padding.map(|it| (number, Some(it.len()))));
            }
        }
        Ok(Contents {
            writes: writes.into_iter().collect(),
            count: names.len(),
        })
    }

    fn members(&self, node: &Node) -> Result<Vec<String>> {
        let members = quorate::listed(node, "members")?;
        let voters = members.iter().filter(|it| it["is_voter"] == true);
        Ok((voters.map(|it| format!("{}/{}", it["id"], it["incarnation"]))).collect())
    }

    fn term(&self, node: &Node) -> Result<u64> {
        quorate::status(node)?["term"].as_u64().context("no term")
    }

    fn other_settings(&self) -> Option<&'static [&'static str]> {
        Some(&["--snapshot-log-bytes=16384"])
    }

    fn certificate_domain(&self) -> Option<&'static str> {
        Some(match self.2 {
            [] => "cluster-example",
            _ => "paxos-example",
        })
    }

    fn metrics(&self, node: &Node) -> Option<Result<String>> {
        Some(monitor(node, "/metrics"))
    }

    fn signs(&self, node: &Node, peer: u64) -> Result<Signs> {
        let members = quorate::listed(node, "members")?;
        let metrics = monitor(node, "/metrics")?;
        Ok(Signs {
            in_status: (members.iter()).any(|it| it["id"] == peer && it["is_ready"] == false),
            in_metrics: has_sample(
                &metrics,
                &format!("raft_member_ready{{member=\"{peer}\"}} 0"),
            ),
        })
    }

    /// A restored lock service grants nothing until the longest lease has passed.
    fn recovery(&self) -> Option<&dyn Recovery> {
        matches!(self.1, Data::Keys).then_some(self)
    }

    fn checks_commits(&self) -> bool {
        true
    }

    fn ports(&self, node: &Node) -> Result<Vec<Port>> {
        Ok(ports(node))
    }
}

impl Recovery for Example {
    fn cluster_id(&self, node: &Node) -> Result<String> {
        quorate::cluster_id(node)
    }

    fn back_up(&self, node: &Node) -> Result<PathBuf> {
        quorate::back_up(node)
    }

    fn restore(&self, node: &mut Node, from: &Restore<'_>) -> Result<()> {
        quorate::restore(self, node, from)
    }

    fn recover(&self, node: &mut Node) -> Result<()> {
        self.recover_as(node, "--as=successor")
    }

    fn salvage(&self, copy: &mut Node) -> Result<()> {
        copy.entry = Entry::Alone;
        self.recover_as(copy, "--as=copy")
    }

    fn resume(&self, node: &Node) -> Result<()> {
        quorate::resume(self, node)
    }
}

impl Example {
    fn recover_as(&self, node: &Node, choice: &str) -> Result<()> {
        quorate::in_maintenance(self, node, || {
            let found = quorate::call(node, &["inspect"])?;
            let cluster = found.split(' ').nth(1).context("no cluster is named")?;
            quorate::call(node, &["recover", cluster, choice]).map(drop)
        })
    }

    /// The names of all keys or locks that the node itself holds.
    fn names(&self, client: &mut Client) -> Result<BTreeSet<String>> {
        let (mut names, mut after) = (BTreeSet::new(), String::new());
        loop {
            let request = match self.1 {
                Data::Keys => format!("GET /keys?local=true{after}"),
                Data::Locks => format!("GET /locks?local=true{after}"),
            };
            let page = client.send(&request, &[], "")?.parse::<Value>()?;
            let page = page.as_array().context("a page is no list")?;
            if page.is_empty() {
                return Ok(names);
            }
            for item in page {
                let (name, cursor) = match self.1 {
                    Data::Keys => (item, item),
                    Data::Locks => (&item["lock"], &item["token"]),
                };
                names.insert(name.as_str().context("a name is no text")?.to_owned());
                after = format!("&after={}", cursor.to_string().trim_matches('"'));
            }
        }
    }
}
