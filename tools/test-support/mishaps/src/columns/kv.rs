//! The columns of kv.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context as _, Result};

use super::{
    Bootstrap, Column, Contents, Port, Program, Recovery, Restore, Signs, Write, is_behind,
    monitor, output_of, redis, shard,
};
use crate::cell::Cell;
use crate::files;
use crate::node::{Contact, Entry, Node};

pub(super) const RAFT: Column = Column {
    name: "kv-raft",
    program: "kv",
    nodes: 3,
    bootstrap: Bootstrap::Alone,
    is_ordered: true,
    has_snapshots: true,
    has_datagrams: false,
    has_monitoring: true,
    open: |path| Ok(Box::new(Kv::new(path, "raft"))),
};

pub(super) const PAXOS: Column = Column {
    name: "kv-paxos",
    open: |path| Ok(Box::new(Kv::new(path, "paxos"))),
    ..RAFT
};

pub(super) const SHARD: Column = Column {
    name: "kv-shard",
    open: |path| {
        Ok(Box::new(Kv {
            second_shard: Some(OnceLock::new()),
            ..Kv::new(path, "raft")
        }))
    },
    ..RAFT
};

struct Kv {
    path: PathBuf,
    protocol: &'static str,
    /// `None` for a group that is no shard.
    second_shard: Option<OnceLock<Node>>,
}

impl Kv {
    fn new(path: PathBuf, protocol: &'static str) -> Self {
        Self {
            path,
            protocol,
            second_shard: None,
        }
    }

    fn command(&self, subcommand: &str, node: &Node) -> Command {
        let mut command = Command::new(&self.path);
        command.args([subcommand, "--dir"]).arg(&node.directory);
        command.arg(format!("--listen={}", node.contact.client));
        command.arg(format!("--peer-listen={}", node.contact.peer));
        if let Some(identity) = &node.identity {
            command.args(identity.flags());
        }
        command
    }
}

fn status_field(node: &Node, name: &str) -> Result<String> {
    let status = redis::call(node.contact.client, &["RAFT.STATUS"])?;
    let value = status.lines().skip_while(|line| *line != name).nth(1);
    Ok(value
        .with_context(|| format!("the status has no {name}"))?
        .to_owned())
}

impl Program for Kv {
    fn prepare(&self, node: &Node) -> Result<Option<Command>> {
        let first = match &node.entry {
            Entry::Listed(members) => members[0],
            Entry::Alone => node.contact,
            Entry::Joins(member) => *member,
        };
        let (subcommand, flag) = match first.client == node.contact.client {
            true => ("init", format!("--protocol={}", self.protocol)),
            false => ("join", format!("--member={}", first.client)),
        };
        let mut command = self.command(subcommand, node);
        command.args([flag, format!("--id={}", node.contact.id)]);
        Ok(Some(command))
    }

    fn start(&self, node: &Node) -> Result<()> {
        let mut command = self.command("serve", node);
        command.arg(format!("--metrics={}", node.contact.metrics));
        command.args(node.settings(&["--window=4"], self));
        node.spawn(command.arg("--exit-with-stdin"))
    }

    /// Keys live for twelve hours, so a node that trusts a wall clock a day ahead loses them.
    fn write(&self, node: &Node, write: Write) -> Result<()> {
        redis::write(node.contact.client, write, &["EX", "43200"])
    }

    fn move_data(&self, cell: &Cell, member: &Node) -> Result<bool> {
        let Some(second) = &self.second_shard else {
            return Ok(false);
        };
        let second = match second.get() {
            Some(node) => node,
            None => {
                let node = shard::add_second(cell, self, member)?;
                second.get_or_init(|| node)
            }
        };
        shard::move_there_and_back(cell, member, second).map(|()| true)
    }

    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents> {
        redis::read(node.contact.client, &["READONLY"], cluster, numbers)
    }

    fn members(&self, node: &Node) -> Result<Vec<String>> {
        let status = redis::call(node.contact.client, &["RAFT.STATUS"])?;
        let voter = |line: &str| {
            let (id, rest) = line.split_once(" Voter incarnation ")?;
            Some(format!("{id} {}", rest.split(' ').next()?))
        };
        Ok(status.lines().filter_map(voter).collect())
    }

    fn term(&self, node: &Node) -> Result<u64> {
        Ok(status_field(node, "term")?.parse()?)
    }

    fn release(&self, member: &Node, lost: u64) -> Result<u64> {
        let id = lost.to_string();
        let is_lost = |it: &String| it.split(' ').next() == Some(&id);
        if self.members(member)?.iter().any(is_lost) {
            redis::call(member.contact.client, &["RAFT.NODE", "REMOVE", &id])?;
        }
        Ok(lost)
    }

    fn other_settings(&self) -> Option<&'static [&'static str]> {
        Some(&["--window=16", "--max-memory=1gb", "--forward"])
    }

    fn certificate_domain(&self) -> Option<&'static str> {
        Some("kv")
    }

    fn tls_ports(&self, node: &Node) -> Vec<SocketAddr> {
        vec![node.contact.client, node.contact.metrics]
    }

    fn metrics(&self, node: &Node) -> Option<Result<String>> {
        Some(monitor(node, "/metrics"))
    }

    fn check_ready(&self, node: &Node, _: &str) -> Result<()> {
        monitor(node, "/readyz").map(drop)
    }

    fn signs(&self, node: &Node, peer: u64) -> Result<Signs> {
        let status = redis::call(node.contact.client, &["RAFT.STATUS"])?;
        let mut members = status.lines();
        let member = members.find(|it| it.starts_with(&format!("{peer} Voter ")));
        let lag = member.and_then(|it| it.split(" lag ").nth(1)?.split(' ').next());
        let metrics = monitor(node, "/metrics")?;
        let name = format!("raft_peer_lag_entries{{peer=\"{peer}\"}} ");
        let metric = metrics.lines().find_map(|it| it.strip_prefix(&name));
        Ok(Signs {
            in_status: is_behind(lag),
            in_metrics: is_behind(metric),
        })
    }

    fn recovery(&self) -> Option<&dyn Recovery> {
        Some(self)
    }

    fn ports(&self, node: &Node) -> Result<Vec<Port>> {
        let it = node.contact;
        Ok(vec![
            Port::Tcp(it.peer),
            Port::Tcp(it.metrics),
            Port::Clients(it.client),
        ])
    }
}

impl Kv {
    /// `kv WORD`, or `kv cluster WORD` for a shard.
    fn admin(&self, word: &str) -> Command {
        let mut command = Command::new(&self.path);
        command.args(self.second_shard.as_ref().map(|_| "cluster"));
        command.arg(word);
        command
    }

    fn restore_command(&self, node: &Node, backup: &Path, shard: u8) -> Result<Command> {
        files::wipe(&node.directory)?;
        let (mut command, own) = (self.admin("restore"), node.contact);
        command.arg("--dir").arg(&node.directory);
        command.arg("--from").arg(backup);
        command.args([
            format!("--id={}", own.id),
            format!("--protocol={}", self.protocol),
        ]);
        command.args([
            format!("--listen={}", own.client),
            format!("--peer-listen={}", own.peer),
        ]);
        if self.second_shard.is_some() {
            command.args([format!("--shard={shard}"), "--name=mishap".to_owned()]);
        }
        Ok(command)
    }
}

impl Recovery for Kv {
    fn cluster_id(&self, node: &Node) -> Result<String> {
        status_field(node, "group")
    }

    fn back_up(&self, node: &Node) -> Result<PathBuf> {
        let (mut command, path) = (
            self.admin("backup"),
            node.directory.with_extension("backup"),
        );
        command.arg(format!("--member={}", node.contact.client));
        output_of(command.arg("--to").arg(&path)).map(|_| path)
    }

    fn restore(&self, node: &mut Node, restore: &Restore<'_>) -> Result<()> {
        if let Some(second) = self.second_shard.as_ref().and_then(OnceLock::get)
            && node.contact.id == 1
        {
            second.kill();
        }
        let mut command = self.restore_command(node, restore.backup, 1)?;
        let member = |it: &Contact| format!("--members={}={}", it.id, it.client);
        command.args(restore.members.iter().map(member));
        command.arg(restore.choice);
        output_of(&mut command)?;
        let Some(second) = self.second_shard.as_ref().filter(|_| node.contact.id == 1) else {
            return Ok(());
        };
        let planned = shard::plan_second(node)?;
        let second = second.get_or_init(|| planned);
        let mut command = self.restore_command(second, restore.backup, 2)?;
        if restore.choice.starts_with("--as") {
            command.arg(restore.choice);
        } else {
            // `--replace` names the first shard, and the id of the cluster stands for any.
            let manifest = std::fs::read_to_string(restore.backup.join("manifest"))?;
            let cluster = manifest.split_whitespace().nth(2);
            command.args(["--replace", cluster.context("no cluster is named")?]);
        }
        output_of(&mut command)?;
        self.start(second)
    }

    fn finish_restore(&self, cell: &Cell, node: &Node) -> Result<()> {
        let Some(second) = self.second_shard.as_ref().and_then(OnceLock::get) else {
            return Ok(());
        };
        cell.until("the restored shards are connected", || {
            let mut add = self.admin("add");
            add.arg(format!("--member={}", node.contact.client));
            add.arg(format!("--group={}", second.contact.client));
            Ok(output_of(&mut add).map(drop).into())
        })
    }

    fn recover(&self, node: &mut Node) -> Result<()> {
        let mut command = Command::new(&self.path);
        command.args(["recover", "--accept-data-loss", "--as=successor", "--dir"]);
        output_of(command.arg(&node.directory)).map(drop)
    }

    fn salvage(&self, copy: &mut Node) -> Result<()> {
        let backup = copy.directory.with_extension("salvaged");
        let mut command = Command::new(&self.path);
        command.args(["recover", "--dir"]).arg(&copy.directory);
        output_of(command.arg("--to").arg(&backup))?;
        files::wipe(&copy.directory)?;

        // A shard's keys come out as a plain group.
        let mut command = Command::new(&self.path);
        command
            .args(["restore", "--as=copy", "--id=1", "--dir"])
            .arg(&copy.directory);
        command.arg(format!("--listen={}", copy.contact.client));
        command.arg(format!("--peer-listen={}", copy.contact.peer));
        output_of(command.arg("--from").arg(&backup)).map(drop)
    }

    fn resume(&self, node: &Node) -> Result<()> {
        let resume = |node: &Node| {
            let mut command = Command::new(&self.path);
            output_of(command.args(["resume", "--dir"]).arg(&node.directory)).map(drop)
        };
        if let Some(second) = self.second_shard.as_ref().and_then(OnceLock::get)
            && node.contact.id == 1
        {
            second.kill();
            resume(second)?;
            self.start(second)?;
        }
        resume(node)
    }
}
