//! The check before an import: finds data and commands of the source that the target cannot take.
//!
//! A finding is either an obstacle, which stops the import, or a warning, which does not.
//! `Import::check` collects the [`Findings`] once before the first write. The checks of
//! keys and of databases are repeated later, because the source keeps changing.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use hashring::interop::redis::hash_tag;

use super::client::{Client, End};
use super::key::{Key, Misfit, Rename, examples, listing};
use super::reply::{field, figure, number};
use super::workers::Clients;

/// Commands of replication and administration, and `HPTTL`, which the check itself sends.
/// Applications do not miss them, so they get no warning.
const IGNORED: &str = "acl bgrewriteaof bgsave commandlog debug failover hpttl lastsave latency \
    memory module monitor psync replconf replicaof save shutdown slaveof slowlog sync";
/// Commands that can name several keys.
const MULTI_KEY: &str = "blmove brpoplpush eval evalsha exec lmove mset rename rpoplpush smove \
    sunionstore zunionstore";

/// The lines of the report.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) obstacles: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// The length of the longest string that all shards of the target accept. Fails if the target is
/// not kv.
pub(super) fn string_bytes_max(target: &mut Client) -> Result<usize> {
    for (info, node) in target
        .ask_all("INFO server")?
        .iter()
        .zip(&target.map.masters)
    {
        let is_kv = field(info, "kv_version").is_some();
        ensure!(
            is_kv,
            "{node} is not a kv: --member names the target, and --from the source"
        );
    }

    let bounds = target.ask_all("CONFIG GET proto-max-bulk-len")?;
    let bound = |text: &String| text.lines().nth(1)?.parse().ok();
    let bounds: Option<Vec<usize>> = bounds.iter().map(bound).collect();
    let lowest = bounds.and_then(|bounds| bounds.into_iter().min());
    lowest.context("the target does not report its proto-max-bulk-len")
}

impl Findings {
    /// Adds an obstacle for each reason why keys cannot be imported (a [`Misfit`]), with the names
    /// of all affected keys.
    pub(super) fn keys(&mut self, keys: &[Key], rules: &[Rename], string_bytes_max: usize) {
        let mut misfits: BTreeMap<Misfit, Vec<&[u8]>> = BTreeMap::new();
        for key in keys {
            if let Some(misfit) = key.misfit(rules) {
                misfits
                    .entry(misfit)
                    .or_default()
                    .push(key.name(End::Source));
            }
        }

        for (misfit, names) in misfits {
            // Each text is followed by the names of the keys.
            let reason = match misfit {
                Misfit::Type => "kv lacks the type of",
                Misfit::String => &format!("strings may have {string_bytes_max} bytes, unlike"),
                Misfit::Item => "an item and its key may have 1023 KiB together, unlike one in",
                Misfit::Consumer => "a consumer's name may have 4096 bytes, unlike one in",
                Misfit::FieldExpiry => &format!(
                    "kv has no time to live for fields, which {} hashes use:",
                    names.len()
                ),
                Misfit::Name => "the import's marker or a new prefix of --rename collides with",
                Misfit::Flow => {
                    "--rename would break BullMQ's flows, whose jobs hold each other's keys; let \
                     them finish first. They are in"
                }
            };
            let names = listing(&names);
            self.obstacles.push(format!("{reason} {names}"));
        }
    }

    /// Reports the source's other databases, which the import would leave behind. They are
    /// obstacles unless the operator has chosen a database, `db`.
    pub(super) fn keyspace(&mut self, source: &mut Client, db: Option<u32>) -> Result<()> {
        let infos = source.ask_all("INFO keyspace")?;
        let lines = infos.iter().flat_map(|info| info.lines());
        for (number, figures) in lines.filter_map(|line| line.strip_prefix("db")?.split_once(':')) {
            if number.parse() == Ok(db.unwrap_or(0)) {
                continue;
            }

            let line = format!("database {number} has {} keys", figure(figures, "keys"));
            match db {
                Some(_) => self.warnings.push(format!("{line}, which stay behind")),
                None => self.obstacles.push(format!(
                    "{line}, and kv has one database: choose it with --db"
                )),
            }
        }
        Ok(())
    }

    /// Adds an obstacle for each shard whose keys would reach its `--max-memory`.
    pub(super) fn quotas(&mut self, target: &mut Client, keys: &[Key]) -> Result<()> {
        // The estimated bytes for each master of the target.
        let mut needs = vec![0; target.map.masters.len()];
        for key in keys {
            needs[target.owner(key.slot(End::Target))] += key.summary.memory;
        }

        let infos = target.ask_all("INFO memory")?;
        for ((need, info), node) in needs.into_iter().zip(&infos).zip(&target.map.masters) {
            let quota = field(info, "maxmemory").and_then(|bytes| bytes.parse().ok());
            // A quota of 0 means no limit.
            if let Some(quota) = quota.filter(|quota| (1..=need).contains(quota)) {
                self.obstacles.push(format!(
                    "the keys for {node} take about {need} bytes, and its --max-memory is {quota}"
                ));
            }
        }
        Ok(())
    }

    /// Warns of commands and settings that the source's applications use and the target lacks.
    pub(super) fn usage(&mut self, clients: &mut Clients, keys: &[Key]) -> Result<()> {
        let Clients { source, target } = clients;

        // The commands that the source has served. A subcommand is listed as `command|subcommand`.
        let stats = source.ask_all("INFO commandstats")?;
        let lines = stats.iter().flat_map(|info| info.lines());
        let served = lines.filter_map(|line| line.strip_prefix("cmdstat_")?.split_once(':'));
        let served = served.filter(|(_, figures)| figure(figures, "calls") > 0);
        let served: BTreeSet<&str> = served
            .filter_map(|(name, _)| name.split('|').next())
            .collect();

        // Adds one warning that lists all served commands for which `is_affected` holds, if there
        // are any.
        let mut warn = |is_affected: &dyn Fn(&str) -> bool, rest: &str| {
            let names = Vec::from_iter(served.iter().copied().filter(|name| is_affected(name)));
            let line = format!(
                "the source has served {}, {rest}",
                names.join(", ").to_uppercase()
            );
            self.warnings.extend((!names.is_empty()).then_some(line));
        };
        let is_listed = |list: &str, name: &str| list.split_whitespace().any(|word| word == name);

        let known = target.call(0, &[b"COMMAND", b"LIST"], |reply| reply.to_string())?;
        let known = known.to_lowercase();
        warn(
            &|name| !is_listed(&known, name) && !is_listed(IGNORED, name),
            "which kv lacks",
        );

        // Only a shard answers `CLUSTER COUNTKEYSINSLOT` with a number; an unsharded group does
        // not.
        let mut is_sharded = false;
        target.push(0, &[b"CLUSTER", b"COUNTKEYSINSLOT", b"0"]);
        target.flush(|_, reply| is_sharded = number(reply).is_some())?;
        // The applications of a source with several masters already keep to one slot per command.
        if is_sharded && source.map.masters.len() == 1 {
            warn(
                &|name| is_listed(MULTI_KEY, name),
                "whose keys need a common hash tag on shards",
            );
            self.queues(keys);
        }

        let policies = source.ask_all("INFO memory")?;
        let evicts = |info: &String| {
            field(info, "maxmemory").is_some_and(|bytes| bytes != "0")
                && field(info, "maxmemory_policy") != Some("noeviction")
        };
        if policies.iter().any(evicts) {
            let line = "the source evicts keys when it is full, and kv refuses writes";
            self.warnings.push(line.into());
        }
        Ok(())
    }

    /// Warns of queues of BullMQ, a job queue library, that have no hash tag. Its scripts use
    /// several keys of a queue at once, so on shards these keys must share a slot.
    ///
    /// A queue is recognised by its keys `PREFIX:QUEUE:meta` and `PREFIX:QUEUE:id`.
    fn queues(&mut self, keys: &[Key]) {
        let stems = |suffix: &'static [u8]| {
            let names = keys.iter().map(|key| key.name(End::Target));
            BTreeSet::from_iter(names.filter_map(|name| name.strip_suffix(suffix)))
        };
        let metas = stems(b":meta");
        let ids = stems(b":id");
        let untagged = metas
            .intersection(&ids)
            .filter(|stem| hash_tag(stem).is_none());
        let untagged = examples(untagged.copied());
        if !untagged.is_empty() {
            self.warnings.push(format!(
                "BullMQ cannot use {untagged} on shards, for lack of a hash tag: give --rename \
                 'bull:={{bull}}:', and the application the prefix {{bull}}"
            ));
        }
    }
}
