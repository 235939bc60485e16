//! The column of files. A write is an object, and a node holds it if it lists it and returns its bytes.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness::http::{Client, Response};
use mishaps::free_address;
use mishaps::tls;
use ring::hmac;

use super::{Bootstrap, Column, Contents, Port, Program, REQUEST_TIMEOUT, Signs, Write};
use super::{Recovery, Restore, Return, has_sample, monitor, output_of, request_timeout};
use crate::node::{Contact, Entry, Node};

pub(super) const COLUMN: Column = Column {
    name: "files",
    program: "files",
    nodes: 3,
    bootstrap: Bootstrap::Alone,
    is_ordered: true,
    has_snapshots: true,
    has_datagrams: false,
    has_monitoring: true,
    open: |path| {
        Ok(Box::new(Store {
            path,
            key: OnceLock::new(),
            chunk_ports: Mutex::default(),
        }))
    },
};

/// In 2100. A presigned URL of version 2 has no other time, so it works while a clock is wrong.
const EXPIRES: u64 = 4_102_444_800;

struct Store {
    path: PathBuf,
    /// The id and the secret that the first `init` has printed.
    key: OnceLock<(String, String)>,
    /// By the address for Raft.
    chunk_ports: Mutex<BTreeMap<SocketAddr, SocketAddr>>,
}

impl Store {
    fn chunk_port(&self, node: &Node) -> Result<SocketAddr> {
        let mut ports = self
            .chunk_ports
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        Ok(*ports.entry(node.contact.peer).or_insert(free_address()?))
    }

    fn command(&self, word: &str, node: &Node) -> Result<Command> {
        let mut command = Command::new(&self.path);
        command.args([word, "--dir"]).arg(&node.directory);
        command.arg(format!("--raft={}", node.contact.peer));
        command.arg(format!("--peer={}", self.chunk_port(node)?));
        Ok(command)
    }

    fn direct(&self, command: &mut Command, member: Contact) -> Result<()> {
        let (id, secret) = self.key.get().context("there is no key yet")?;
        command
            .env("AWS_ACCESS_KEY_ID", id)
            .env("AWS_SECRET_ACCESS_KEY", secret);
        let scheme = tls::client(member.client).map_or("http", |_| "https");
        command.arg(format!("--endpoint={scheme}://{}", member.client));
        Ok(())
    }

    fn send(
        &self,
        client: &mut Client,
        method: &str,
        target: &str,
        body: &str,
    ) -> Result<Response> {
        let (id, secret) = self.key.get().context("there is no key yet")?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        let signature = hmac::sign(&key, format!("{method}\n\n\n{EXPIRES}\n{path}").as_bytes());
        let signature: String = BASE64_STANDARD
            .encode(signature)
            .bytes()
            .map(|it| format!("%{it:02X}"))
            .collect();
        let line = format!(
            "{method} {path}?AWSAccessKeyId={id}&Expires={EXPIRES}&Signature={signature}&{query}"
        );
        client.send(&line, &[], body)
    }
}

fn value(number: u32, padding: usize) -> String {
    format!("{number:010}{}", "x".repeat(padding))
}

impl Program for Store {
    fn prepare(&self, node: &Node) -> Result<Option<Command>> {
        let member = match &node.entry {
            Entry::Listed(members) => Some(members[0]).filter(|it| it.id != node.contact.id),
            Entry::Alone => None,
            Entry::Joins(member) => Some(*member),
        };
        let mut command = self.command(member.map_or("init", |_| "join"), node)?;
        command.arg(format!("--id={}", node.contact.id));
        if let Some(identity) = &node.identity {
            command.env("AWS_CA_BUNDLE", &identity.authority);
        }
        member.map(|it| self.direct(&mut command, it)).transpose()?;
        Ok(Some(command))
    }

    fn start(&self, node: &Node) -> Result<()> {
        let printed = node.output().unwrap_or_default();
        let mut values = printed
            .lines()
            .filter_map(|it| Some(it.split_once('=')?.1.to_owned()));
        if let Some(key) = values.next().zip(values.next()) {
            self.key.get_or_init(|| key);
        }
        let mut command = self.command("serve", node)?;
        command.arg(format!("--listen={}", node.contact.client));
        command.arg(format!("--metrics={}", node.contact.metrics));
        if let Some(identity) = &node.identity {
            command.args(identity.flags());
        }
        command.args(node.settings(&["--snapshot-log-bytes=65536"], self));
        node.spawn(command.arg("--exit-with-stdin"))
    }

    fn nodes_min(&self) -> usize {
        2
    }

    fn bulk_prefix(&self) -> Option<&'static str> {
        Some("chunks/")
    }

    fn write(&self, node: &Node, write: Write) -> Result<()> {
        let client = &mut tls::connect(node.contact.client, request_timeout(write.padding))?;
        let path = format!("/bucket/{}-{}", write.cluster, write.number);
        let response = self.send(client, "PUT", &path, &value(write.number, write.padding))?;
        if response.body.contains("NoSuchBucket") {
            self.send(client, "PUT", "/bucket/", "")?;
        }
        response.text().map(drop)
    }

    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents> {
        let client = &mut tls::connect(node.contact.client, REQUEST_TIMEOUT)?;
        let (mut keys, mut writes) = (Vec::<String>::new(), BTreeMap::new());
        loop {
            let target = format!("/bucket/?marker={}", keys.last().map_or("", String::as_str));
            let page = self.send(client, "GET", &target, "")?.text()?;
            keys.extend(
                page.split('<')
                    .filter_map(|it| it.strip_prefix("Key>"))
                    .map(String::from),
            );
            if !page.contains("<IsTruncated>true") {
                break;
            }
        }
        let listed = keys
            .iter()
            .filter_map(|it| it.strip_prefix(cluster)?.strip_prefix('-')?.parse().ok());
        for number in listed.filter(|it| numbers.contains(it)) {
            let body = self
                .send(client, "GET", &format!("/bucket/{cluster}-{number}"), "")?
                .text()?;
            let padding = body.matches('x').count();
            ensure!(
                body == value(number, padding),
                "write {number} has other bytes"
            );
            writes.insert(number, Some(padding));
        }
        Ok(Contents {
            writes,
            count: keys.len(),
        })
    }

    fn members(&self, node: &Node) -> Result<Vec<String>> {
        let metrics = monitor(node, "/metrics")?;
        let voters = metrics
            .lines()
            .filter_map(|it| it.strip_circumfix("files_server_votes", " 1"));
        Ok(voters.map(String::from).collect())
    }

    fn term(&self, node: &Node) -> Result<u64> {
        let metrics = monitor(node, "/metrics")?;
        let line = metrics.lines().find(|it| it.starts_with("raft_term"));
        Ok(line
            .and_then(|it| it.rsplit(' ').next())
            .context("no term")?
            .parse()?)
    }

    fn release(&self, member: &Node, lost: u64) -> Result<u64> {
        let mut command = Command::new(&self.path);
        self.direct(command.args(["drain", &lost.to_string()]), member.contact)?;
        let output = command.output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(lost + 10)
    }

    fn other_settings(&self) -> Option<&'static [&'static str]> {
        Some(&["--trash-time=1h", "--scrub-time=1h", "--shift-time=1m"])
    }

    fn certificate_domain(&self) -> Option<&'static str> {
        Some("cluster-files")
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
        let status = self.status(node)?;
        let health = status["servers"][peer.to_string()]["health"].as_str();
        let metrics = monitor(node, "/metrics")?;
        let samples = [
            format!("files_server_up{{server=\"{peer}\"}} 0"),
            format!("raft_member_ready{{member=\"{peer}\"}} 0"),
        ];
        Ok(Signs {
            in_status: health.context("the status has no such server")? != "Up",
            in_metrics: samples.iter().any(|it| has_sample(&metrics, it)),
        })
    }

    fn recovery(&self) -> Option<&dyn Recovery> {
        Some(self)
    }

    fn ports(&self, node: &Node) -> Result<Vec<Port>> {
        let Contact {
            peer,
            client,
            metrics,
            ..
        } = node.contact;
        Ok(vec![
            Port::Tcp(peer),
            Port::Tcp(self.chunk_port(node)?),
            Port::Clients(client),
            Port::Tcp(metrics),
        ])
    }
}

impl Store {
    fn status(&self, node: &Node) -> Result<serde_json::Value> {
        let mut command = Command::new(&self.path);
        self.direct(command.args(["status", "--json"]), node.contact)?;
        Ok(serde_json::from_slice(&command.output()?.stdout)?)
    }

    fn offline(&self, words: &[&str], node: &Node) -> Command {
        let mut command = Command::new(&self.path);
        command.args(words).arg("--dir").arg(&node.directory);
        command
    }
}

impl Recovery for Store {
    fn cluster_id(&self, node: &Node) -> Result<String> {
        let id = self.status(node)?["cluster"].as_str().map(String::from);
        id.context("the status names no cluster")
    }

    fn back_up(&self, node: &Node) -> Result<PathBuf> {
        let (mut command, path) = (
            Command::new(&self.path),
            node.directory.with_extension("backup"),
        );
        self.direct(command.arg("backup").arg(&path), node.contact)?;
        // The clients of a copy need the key too.
        let key = serde_json::to_vec(&self.key.get())?;
        fs::write(path.with_extension("admin"), key)?;
        output_of(&mut command).map(|_| path)
    }

    /// It has the names and the list of servers, but no chunks.
    fn is_backup_complete(&self) -> bool {
        false
    }

    fn restore(&self, node: &mut Node, restore: &Restore<'_>) -> Result<()> {
        let key = serde_json::from_slice(&fs::read(restore.backup.with_extension("admin"))?)?;
        self.key.get_or_init(|| key);
        let mut command = self.offline(&["restore"], node);
        command.arg("--from").arg(restore.backup);
        if !restore.members.is_empty() {
            command.arg(format!("--peer={}", self.chunk_port(node)?));
        }
        for member in restore.members {
            command.arg(format!("--members={}={}", member.id, member.peer));
        }
        command.arg(restore.choice);
        output_of(&mut command).map(drop)
    }

    fn recover(&self, node: &mut Node) -> Result<()> {
        output_of(&mut self.offline(&["recover", "--as=successor"], node)).map(drop)
    }

    fn salvage(&self, copy: &mut Node) -> Result<()> {
        output_of(self.command("recover", copy)?.arg("--as=copy")).map(drop)
    }

    fn prepare_return(&self, node: &Node) -> Result<Return> {
        output_of(&mut self.offline(&["restore", "--follow"], node)).map(|_| Return::Follows)
    }

    fn resume(&self, node: &Node) -> Result<()> {
        output_of(&mut self.offline(&["resume"], node)).map(drop)
    }
}
