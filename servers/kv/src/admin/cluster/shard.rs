//! A client of one shard, or of a group that is about to become one.
//!
//! The `kv cluster` commands use it to read a shard's [`Status`] and to send `SHARD` commands to
//! its leader. It keeps no connection. For each command it probes all members to find the current
//! leader.

use core::time::Duration;
use std::time::Instant;

use anyhow::{Context, anyhow, bail, ensure};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::status::{Number, State, Status};
use super::{POLL_INTERVAL, TIMEOUT, list};
use crate::admin::overview;
use crate::base::endpoint::Endpoint;
use crate::io::access::Access;
use crate::io::client::Connection;

/// How long a member may take to prove that it is the leader.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The error codes after which a `SHARD` command is repeated.
const TRANSIENT: [&str; 5] = ["MOVED", "CLUSTERDOWN", "TRYAGAIN", "UNCERTAIN", "LOADING"];

/// A client of one group: the addresses of its members, and the credentials for them.
#[derive(Clone)]
pub struct Shard {
    /// The cluster id and shard number that a leader must report, because another group may have
    /// taken over an address. `None` for a group that is not a shard yet.
    identity: Option<(u64, Number)>,
    /// The known client addresses.
    pub(super) members: Vec<Endpoint>,
    access: Access,
}

impl Shard {
    pub(super) fn new(identity: (u64, Number), access: &Access) -> Self {
        Self {
            identity: Some(identity),
            members: Vec::new(),
            access: access.clone(),
        }
    }

    /// Creates a client of the group that `member` belongs to, and asks `member` for the voters.
    ///
    /// # Errors
    /// The member does not answer, or does not support sharding.
    pub async fn of(member: &Endpoint, access: &Access) -> anyhow::Result<Self> {
        let identity = Status::of(member, access).await?.identity;
        let mut shard = Self {
            identity,
            members: vec![member.clone()],
            access: access.clone(),
        };
        let status = overview::Status::of(member, access).await?;
        shard.learn(&Vec::from_iter(status.voters().map(|(_, address)| address)));
        Ok(shard)
    }

    /// Adds the addresses that are not known yet.
    pub(super) fn learn(&mut self, members: &[Endpoint]) {
        for member in members {
            if !self.members.contains(member) {
                self.members.push(member.clone());
            }
        }
    }

    /// How messages refer to the group.
    fn name(&self) -> String {
        match self.identity {
            Some((_, number)) => format!("shard {number}"),
            None => format!("the group of {}", list(self.members.first())),
        }
    }

    /// Asks all members once. Returns a connection to the leader, and its linearizable status.
    ///
    /// # Errors
    /// No member is the leader. The error lists each member's answer.
    pub async fn find_leader(&self) -> anyhow::Result<(Connection, Status)> {
        ensure!(
            !self.members.is_empty(),
            "its address is unknown: give it with `kv cluster add`, or undo a failed `add` with `kv cluster remove`"
        );

        let mut probes = JoinSet::new();
        for member in self.members.clone() {
            let shard = self.clone();
            probes.spawn(async move {
                let answer = timeout(PROBE_TIMEOUT, shard.probe(&member)).await;
                answer.map_err(|_| anyhow!("{member} does not answer"))?
            });
        }

        // Return at the first success, so that a hung member does not delay the command.
        let mut reasons = Vec::new();
        while let Some(answer) = probes.join_next().await {
            match answer? {
                Ok(leader) => return Ok(leader),
                Err(error) => reasons.push(format!("{error:#}")),
            }
        }
        // The answers arrive in any order, but the message should not vary.
        reasons.sort();
        bail!("{}", reasons.join("; "))
    }

    /// Returns a connection to `member` and its status, if it is the leader.
    async fn probe(&self, member: &Endpoint) -> anyhow::Result<(Connection, Status)> {
        let mut connection = self.access.open(member).await?;
        let mut status = self.leader_status(member, &mut connection).await?;
        if status.state == State::Serving {
            // A deposed leader may not know it yet. It answers a read only after a majority has
            // confirmed its leadership, so the status after the read is up to date.
            let reply = connection.ask(&["DBSIZE"]).await?;
            // `:` marks an integer reply.
            ensure!(reply.starts_with(':'), "{member} answers {reply}");
            status = self.leader_status(member, &mut connection).await?;
        }
        Ok((connection, status))
    }

    /// The local status of `member`, if it considers itself the leader of the expected group.
    async fn leader_status(
        &self,
        member: &Endpoint,
        connection: &mut Connection,
    ) -> anyhow::Result<Status> {
        let text = connection.ask(&["SHARD", "STATUS"]).await;
        let status: Status = text
            .map_err(anyhow::Error::from)
            .and_then(|text| text.parse())
            .with_context(|| member.clone())?;
        ensure!(status.leads, "{member} is not the leader");
        let is_expected = self.identity.is_none() || self.identity == status.identity;
        ensure!(is_expected, "{member} belongs to another group");
        Ok(status)
    }

    /// As [`Self::find_leader`], but waits for an election.
    ///
    /// # Errors
    /// No leader was found in time.
    pub async fn leader(&self) -> anyhow::Result<(Connection, Status)> {
        let start = Instant::now();
        loop {
            match self.find_leader().await {
                Err(_) if start.elapsed() < TIMEOUT => sleep(POLL_INTERVAL).await,
                found => return found.with_context(|| format!("{} is unavailable", self.name())),
            }
        }
    }

    /// Sends a command to the leader until it is answered. The command must be idempotent, because
    /// it is repeated when its outcome is unknown.
    ///
    /// # Errors
    /// The leader refuses the command, or no leader answered in time.
    pub async fn submit(&self, words: &[&str]) -> anyhow::Result<()> {
        let start = Instant::now();
        loop {
            let (mut leader, _) = self.leader().await?;
            let reason = match leader.ask(words).await {
                Ok(reply) => match reply.strip_prefix('-') {
                    None => return Ok(()),
                    Some(error) if TRANSIENT.iter().any(|code| error.starts_with(code)) => {
                        error.to_owned()
                    }
                    Some(error) => bail!(
                        "{} refuses: {}",
                        self.name(),
                        error.trim_start_matches("ERR ")
                    ),
                },
                Err(error) => error.to_string(),
            };
            ensure!(
                start.elapsed() < TIMEOUT,
                "{} did not confirm the command, which is safe to repeat: {reason}",
                self.name()
            );
            sleep(POLL_INTERVAL).await;
        }
    }
}
