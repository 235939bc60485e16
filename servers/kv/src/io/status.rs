//! Requests and parses another node's reply to `RAFT.STATUS`.
//!
//! `RAFT.STATUS` is kv's own command, which nodes of both protocols answer. The administration
//! commands, such as `kv status`, `kv ok-to-stop` and `kv cluster`, use this module as their
//! client. `replicate::engine::status::encode_status` writes the reply, and lists its fields.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail};
use resp::reply::Reply;

use super::access::Access;
use crate::base::endpoint::Endpoint;

/// A node's parsed reply to `RAFT.STATUS`.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The replying node's own state by field name, such as `role`, `term` and `commit`.
    pub(crate) fields: BTreeMap<String, String>,
    pub(crate) members: Vec<Member>,
}

/// A member of the group, as the replying node sees it.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: String,
    /// The member's role in the configuration, such as `Voter`.
    pub(crate) standing: String,
    /// The member's other details by name, such as `client`, `match` and `lag`.
    pub(crate) fields: BTreeMap<String, String>,
}

impl Status {
    /// Requests the status of the node at `address`.
    ///
    /// # Errors
    /// The node does not answer, or is not a kv node.
    pub async fn of(address: &Endpoint, access: &Access) -> anyhow::Result<Self> {
        let answer = access.ask(address, &[b"RAFT.STATUS"], Self::parse).await?;
        answer.with_context(|| format!("{address} does not report its status"))
    }

    /// The member with this id.
    pub(crate) fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Parses a flat array of names and values. The one value that is an array lists the members.
    pub(crate) fn parse(reply: &Reply<'_>) -> anyhow::Result<Self> {
        let text = |reply: &Reply<'_>| match reply {
            Reply::Bulk(text) => Ok(String::from_utf8_lossy(text).into_owned()),
            other => Err(anyhow!("{other:?} is not text")),
        };
        let pairs = match reply {
            Reply::Array(fields) => fields.as_chunks::<2>().0,
            Reply::Error(text) => bail!("{}", String::from_utf8_lossy(text)),
            _ => bail!("it is not a kv node"),
        };

        let mut status = Self::default();
        for [name, value] in pairs {
            match value {
                Reply::Array(lines) => {
                    let lines = lines.iter().map(|line| Member::parse(&text(line)?));
                    status.members = lines.collect::<anyhow::Result<_>>()?;
                }
                value => {
                    status.fields.insert(text(name)?, text(value)?);
                }
            }
        }
        Ok(status)
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    /// The id and the client address of each voter.
    pub(crate) fn voters(&self) -> impl Iterator<Item = (&str, Endpoint)> {
        let voters = self
            .members
            .iter()
            .filter(|member| member.standing == "Voter");
        voters.filter_map(|member| Some((&*member.id, member.field("client")?.parse().ok()?)))
    }

    /// A field's value, if it is present and a number.
    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }
}

impl Member {
    /// Parses a member's line: its id, its role, and then pairs of a name and a value.
    pub(crate) fn parse(line: &str) -> anyhow::Result<Self> {
        let mut words = line.split(' ').map(str::to_owned);
        let (Some(id), Some(standing)) = (words.next(), words.next()) else {
            bail!("{line:?} is not a member");
        };
        let mut fields = BTreeMap::new();
        while let (Some(name), Some(value)) = (words.next(), words.next()) {
            fields.insert(name, value);
        }
        Ok(Self {
            id,
            standing,
            fields,
        })
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }
}
