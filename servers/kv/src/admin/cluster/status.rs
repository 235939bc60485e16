//! Requests and parses a node's reply to `SHARD STATUS`, which has one `name:value` line for each
//! field.
//!
//! The `kv cluster` commands base their decisions on this [`Status`]. A shard's *plan* lists the
//! hash slots that it is to move to other shards, and a *batch* is a set of those slots that moves
//! as one unit. See the [parent module](super).

use core::str::FromStr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

use anyhow::{Context, bail};
use tokio::time::sleep;

use super::slots::SlotSet;
use super::{POLL_INTERVAL, TIMEOUT};
use crate::base::endpoint::Endpoint;
use crate::io::access::Access;

/// How long to retry a failed connection. A script may run a command right after `kv serve &`.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of a shard, from 1.
pub type Number = u16;

/// A node's view of its own shard, and its hints about the others.
#[derive(Debug, Default)]
pub struct Status {
    /// The cluster's id and the shard's number, unless the group is unsharded.
    pub identity: Option<(u64, Number)>,
    /// Whether the node considers itself the leader.
    pub leads: bool,
    /// The number of keys.
    pub keys: u64,
    /// The memory that the keys and values take, in bytes.
    pub bytes: u64,
    /// How other shards reach the node: `ID@HOST:PORT`.
    pub node: String,
    /// If a recent request at this node used keys of different slots, the seconds since then.
    pub crossed: Option<u64>,
    /// Whether the shard serves.
    pub state: State,
    /// The slots that the shard owns.
    pub slots: SlotSet,
    /// The slots that the shard plans to move away.
    pub planned: SlotSet,
    /// The slots that the shard left out of its plan because of their size.
    pub skipped: SlotSet,
    /// Whether the shard's plan is paused for a backup.
    pub is_paused: bool,
    /// The target and the slots of the outgoing batch in flight.
    pub batch: Option<(Number, SlotSet)>,
    /// The slots of outgoing batches whose outcome is decided, but which were set aside because
    /// their targets cannot be reached.
    pub parked: SlotSet,
    /// The number of incoming batches in flight.
    pub arriving: usize,
    /// The slots of the incoming batches that have arrived completely, by their source.
    pub copies: BTreeMap<Number, SlotSet>,
    /// Why the latest move failed. Empty if it did not.
    pub trouble: String,
    /// Whether a move has failed for a long time without any progress.
    pub is_stuck: bool,
    /// Which plans have ended because their targets refused them, and why. Empty if none has.
    pub refused: String,
    /// The node's hints about all shards, including its own.
    pub shards: BTreeMap<Number, Hint>,
}

/// Whether a shard serves.
#[derive(Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The shard answers requests for its slots.
    #[default]
    Serving,
    /// The shard was restored or recovered, and has yet to hear from all other shards.
    Recovering,
    /// The shard has left the cluster, and only redirects.
    Removed,
}

/// A node's information about a shard, which may be out of date.
#[derive(Debug)]
pub struct Hint {
    /// The client address of the shard's leader.
    pub leader: Option<Endpoint>,
    /// The client addresses of all its members.
    pub members: Vec<Endpoint>,
    /// The slots that it is believed to own.
    pub slots: SlotSet,
}

impl Status {
    /// Asks a node, which answers from its own state. Waits for a node that is starting.
    ///
    /// # Errors
    /// The node does not answer, or does not support sharding.
    pub async fn of(member: &Endpoint, access: &Access) -> anyhow::Result<Self> {
        let start = Instant::now();
        let text = loop {
            let text = access
                .ask(member, &[b"SHARD", b"STATUS"], |reply| reply.to_string())
                .await;
            match text {
                // The node is loading a snapshot, or catching up.
                Ok(text) if text.starts_with("-TRYAGAIN") && start.elapsed() < TIMEOUT => {}
                // The node may not be listening yet.
                Err(error) if error.is::<io::Error>() && start.elapsed() < LISTEN_TIMEOUT => {}
                text => break text,
            }
            sleep(POLL_INTERVAL).await;
        };
        let status = text.and_then(|text| text.parse());
        status.with_context(|| format!("cannot get the status of {member}"))
    }

    /// Whether a slot is in an outgoing batch.
    pub fn is_sending(&self, slot: u16) -> bool {
        self.batch
            .as_ref()
            .is_some_and(|(_, slots)| slots.contains(slot))
            || self.parked.contains(slot)
    }

    /// Whether nothing is planned or in flight.
    pub fn is_idle(&self) -> bool {
        self.planned.is_empty() && self.batch.is_none()
    }

    /// Describes what the shard is doing, for the operator. Empty if there is nothing to report.
    pub fn activity(&self) -> String {
        let planned = self.planned.len();
        let skipped = &self.skipped;
        let parts = [
            (self.state == State::Recovering)
                .then(|| "waiting to hear from all other shards".into()),
            self.batch
                .as_ref()
                .map(|(target, slots)| format!("moving {slots} to shard {target}")),
            (planned > 0).then(|| format!("{planned} slots to go")),
            self.is_paused.then(|| "paused for a backup".into()),
            (self.arriving > 0).then(|| "receiving slots".into()),
            (!skipped.is_empty()).then(|| format!("too large to move: {skipped}")),
            (!self.trouble.is_empty()).then(|| self.trouble.clone()),
            (!self.refused.is_empty()).then(|| self.refused.clone()),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join("; ")
    }

    /// Stores one field of the reply, and ignores unknown names. Returns `None` if the value is
    /// malformed.
    fn set(&mut self, name: &str, value: &str) -> Option<()> {
        match name {
            "leads" => self.leads = value == "1",
            "keys" => self.keys = value.parse().ok()?,
            "bytes" => self.bytes = value.parse().ok()?,
            "node" => self.node = value.into(),
            "crossed" => self.crossed = Some(value.parse().ok()?),
            "state" if value == "recovering" => self.state = State::Recovering,
            "state" if value == "removed" => self.state = State::Removed,
            "slots" => self.slots = value.parse().ok()?,
            "planned" => self.planned = value.parse().ok()?,
            "skipped" => self.skipped = value.parse().ok()?,
            "paused" => self.is_paused = value == "1",
            "move" => {
                // The words are the batch's number, its phase, its target and its slots.
                let mut words = value.split(' ').skip(2);
                self.batch = Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?));
            }
            "parked" => self.parked = value.parse().ok()?,
            "stuck" => self.is_stuck = value == "1",
            "refused" => self.refused = value.into(),
            "copies" => {
                for copy in value.split(' ') {
                    let (source, slots) = copy.split_once('=')?;
                    self.copies
                        .insert(source.parse().ok()?, slots.parse().ok()?);
                }
            }
            "arriving" => self.arriving = value.parse().ok()?,
            "trouble" => self.trouble = value.trim_start_matches("TRYAGAIN ").into(),
            // Each known shard has a field `shard_NUMBER`.
            _ => {
                if let Some(Ok(number)) = name.strip_prefix("shard_").map(str::parse) {
                    self.shards.insert(number, Hint::parse(value)?);
                }
            }
        }
        Some(())
    }
}

impl FromStr for Status {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        match text.strip_prefix('-') {
            Some(error) if error.starts_with("NOAUTH") => {
                bail!("it needs a password: give --password-file")
            }
            Some(error) if error.starts_with("ERR unknown command") => {
                bail!("it does not support sharding: upgrade it to this release of kv")
            }
            Some(error) => bail!("{error}"),
            None => {}
        }

        // A field with an empty value keeps its default.
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        let fields: BTreeMap<_, _> = fields.filter(|(_, value)| !value.is_empty()).collect();
        fields.get("leads").context("it is not a kv node")?;

        let mut status = Self::default();
        if let (Some(cluster), Some(shard)) = (fields.get("cluster"), fields.get("shard")) {
            status.identity = Some((u64::from_str_radix(cluster, 16)?, shard.parse()?));
        }
        for (name, value) in fields {
            status
                .set(name, value)
                .with_context(|| format!("its {name:?} is {value:?}"))?;
        }
        Ok(status)
    }
}

impl Hint {
    /// Parses `leader=ADDRESS members=ADDRESS,ADDRESS slots=RANGES`. Each value may be empty.
    fn parse(text: &str) -> Option<Self> {
        let field = |name| text.split(' ').find_map(|word| word.strip_prefix(name));
        Some(Self {
            leader: field("leader=")?.parse().ok(),
            members: field("members=")?.split(',').flat_map(str::parse).collect(),
            slots: match field("slots=")? {
                "" => SlotSet::default(),
                slots => slots.parse().ok()?,
            },
        })
    }
}
