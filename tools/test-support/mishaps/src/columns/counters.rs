//! The column of service-counters, which is a host of many groups. A write is a counter that is
//! above zero.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::Result;
use mishaps::tls;
use serde_json::Value;

use super::{
    Bootstrap, Column, Contents, Port, Program, REQUEST_TIMEOUT, Recovery, Restore, Return, Signs,
    Write, examples, has_sample, monitor, quorate,
};
use crate::files::{self, Files};
use crate::node::{Contact, Entry, Node};

pub(super) const COLUMN: Column = Column {
    name: "service-counters",
    program: "service-counters",
    bootstrap: Bootstrap::Together,
    is_ordered: false,
    open: |path| Ok(Box::new(Counters(path))),
    ..examples::KV
};

struct Counters(PathBuf);

impl Program for Counters {
    fn start(&self, node: &Node) -> Result<()> {
        let mut command = examples::command(&self.0, node);
        // Counters are small, and spread over many logs.
        node.spawn(command.args(node.settings(&["--snapshot-log-bytes=1024"], self)))
    }

    fn add(&self, member: &Node, new: Contact) -> Result<()> {
        quorate::add(member, new)
    }

    fn bulk_prefix(&self) -> Option<&'static str> {
        Some("replica-")
    }

    fn write(&self, node: &Node, write: Write) -> Result<()> {
        let request = format!("POST /counters/{}-{}", write.cluster, write.number);
        let mut client = tls::connect(node.contact.client, REQUEST_TIMEOUT)?;
        let response = client.send(&request, &[], "")?;
        if response.status == 503 {
            // The shards may not exist yet.
            let mut admin = tls::connect(node.contact.metrics, REQUEST_TIMEOUT)?;
            admin.send("POST /shards", &[], "")?;
        }
        response.text().map(drop)
    }

    fn read(&self, node: &Node, cluster: &str, numbers: RangeInclusive<u32>) -> Result<Contents> {
        let mut client = tls::connect(node.contact.client, REQUEST_TIMEOUT)?;
        let names = client.send("GET /counters?local=true", &[], "")?.text()?;
        let names: BTreeSet<&str> = names.lines().collect();
        let held = numbers.filter(|number| names.contains(&*format!("{cluster}-{number}")));
        Ok(Contents {
            writes: held.map(|number| (number, None)).collect(),
            count: names.len(),
        })
    }

    /// Only once all shards have their members, and all of those here run.
    fn members(&self, node: &Node) -> Result<Vec<String>> {
        let is_sound = |it: &Value| it["is_settled"] == true && it["status"]["stop"].is_null();
        let is_whole = quorate::groups(node)?.iter().all(is_sound);
        let hosts = quorate::listed(node, "hosts")?.into_iter();
        let hosts = hosts.filter(|_| is_whole);
        Ok((hosts.map(|it| format!("{}/{}", it["id"], it["incarnation"]))).collect())
    }

    fn term(&self, node: &Node) -> Result<u64> {
        let groups = quorate::groups(node)?.into_iter();
        Ok(groups.filter_map(|it| it["status"]["term"].as_u64()).sum())
    }

    fn other_settings(&self) -> Option<&'static [&'static str]> {
        Some(&["--snapshot-log-bytes=16384"])
    }

    fn certificate_domain(&self) -> Option<&'static str> {
        Some("hosts-example")
    }

    fn metrics(&self, node: &Node) -> Option<Result<String>> {
        Some(monitor(node, "/metrics"))
    }

    fn signs(&self, node: &Node, peer: u64) -> Result<Signs> {
        let metrics = monitor(node, "/metrics")?;
        let hosts = quorate::listed(node, "hosts")?;
        Ok(Signs {
            in_status: (hosts.iter()).any(|it| it["id"] == peer && it["is_up"] == false),
            in_metrics: has_sample(&metrics, &format!("raft_host_up{{host=\"{peer}\"}} 0")),
        })
    }

    fn recovery(&self) -> Option<&dyn Recovery> {
        Some(self)
    }

    fn ports(&self, node: &Node) -> Result<Vec<Port>> {
        Ok(examples::ports(node))
    }
}

impl Counters {
    /// Salvages the groups of a stopped host, and restores them there alone. After a refusal the
    /// host gets its files back.
    fn recover_as(&self, node: &Node, choice: &str) -> Result<()> {
        let backup = node.directory.with_extension("salvaged");
        files::wipe(&backup)?;
        let salvage = || quorate::call(node, &["salvage", &backup.to_string_lossy()]).map(drop);
        quorate::in_maintenance(self, node, salvage)?;

        let before = Files::read(&node.directory)?;
        let from = Restore {
            backup: &backup,
            members: &[],
            choice,
        };
        quorate::restore(self, node, &from).or_else(|refusal| {
            before.write(&node.directory)?;
            Err(refusal)
        })
    }
}

impl Recovery for Counters {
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

    /// Groups that were restored on one host have one member.
    fn prepare_return(&self, _: &Node) -> Result<Return> {
        Ok(Return::StaysOff)
    }

    fn resume(&self, node: &Node) -> Result<()> {
        quorate::resume(self, node)
    }
}
