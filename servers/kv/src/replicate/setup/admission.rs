//! A new node's request to join a group.

use core::time::Duration;
use std::io;
use std::time::Instant as Clock;

use anyhow::{Context, anyhow};
use raft_core::GroupId;
use tokio::time::sleep;
use tracing::info;

use crate::base::endpoint::Endpoint;
use crate::base::protocol::Protocol;
use crate::io::access::Access;
use crate::io::settings::Settings;
use resp::reply::Reply;

/// How long a new node keeps trying to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why a join was refused.
pub(super) enum Denied {
    Refused(String),
    Unknown(String),
}

/// What a member answers, as far as joining goes.
enum Said {
    Ok,
    Moved(Endpoint),
    NotNow(String),
    No(String),
    Unknown(String),
}

impl Said {
    fn of(reply: &Reply<'_>) -> Self {
        let text = match reply {
            Reply::Simple(_) => return Self::Ok,
            Reply::Error(text) => String::from_utf8_lossy(text).into_owned(),
            other => return Self::Unknown(format!("{other:?}")),
        };
        let mut words = text.split(' ');
        match words.next().unwrap_or_default() {
            "MOVED" => match words.nth(1).and_then(|address| address.parse().ok()) {
                Some(address) => Self::Moved(address),
                None => Self::NotNow(text),
            },
            "CLUSTERDOWN" | "TRYAGAIN" | "LOADING" | "BUSY" => Self::NotNow(text),
            "UNCERTAIN" => Self::Unknown(text),
            _ => Self::No(text),
        }
    }
}

/// Asks a member for the name of its group, and by what that agrees.
pub(super) async fn ask_group(
    member: &Endpoint,
    access: &Access,
) -> anyhow::Result<(GroupId, Protocol)> {
    let end = Clock::now() + JOIN_TIMEOUT;
    let mut is_told = false;
    let mut connection = loop {
        match access.open(member).await {
            Err(error) if is_absence(&error) && Clock::now() < end => {
                if !core::mem::replace(&mut is_told, true) {
                    info!("nothing listens at {member} yet: retrying for {JOIN_TIMEOUT:?}");
                }
                sleep(RETRY_DELAY).await;
            }
            opened => break opened?,
        }
    };
    let group = |reply: &Reply<'_>| match reply {
        Reply::Array(fields) => {
            let find = |name: &[u8]| {
                let name = fields
                    .iter()
                    .position(|field| *field == Reply::Bulk(name))?;
                match fields.get(name + 1)? {
                    Reply::Bulk(text) => Some(String::from_utf8_lossy(text).into_owned()),
                    _ => None,
                }
            };
            let protocol = find(b"protocol").map_or(Some(Protocol::Raft), |it| Protocol::find(&it));
            match (find(b"group"), protocol) {
                (Some(group), Some(protocol)) => Ok((group, protocol)),
                (Some(_), None) => Err("it uses an unknown consensus protocol".to_owned()),
                (None, _) => Err("it names no group".to_owned()),
            }
        }
        Reply::Error(text) => Err(String::from_utf8_lossy(text).into_owned()),
        _ => Err("it is not a kv node".to_owned()),
    };
    let answer = connection.call(&[b"RAFT.STATUS"], group).await?;
    let (text, protocol) =
        answer.map_err(|text| anyhow!("{member} does not tell its group: {text}"))?;
    let number = u64::from_str_radix(&text, 16);
    let number = number.with_context(|| format!("{member} does not tell its group"))?;
    Ok((GroupId::new(number), protocol))
}

/// Whether nobody listens there, or not yet: a member may have been started just now.
fn is_absence(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Asks the leader to let a node in, starting with any member.
pub(super) async fn ask_admission(
    member: &Endpoint,
    settings: &Settings,
    incarnation: u32,
    access: &Access,
) -> Result<(), Denied> {
    let (mut member, end) = (member.clone(), Clock::now() + JOIN_TIMEOUT);
    let (id, incarnation) = (settings.id.to_string(), incarnation.to_string());
    let (peer, client) = (settings.peer(), settings.client());
    let words = ["RAFT.NODE", "ADD", &id, &incarnation, &peer, &client];
    let request = words.map(str::as_bytes);
    // Once a request may have reached the leader, a later silence proves nothing.
    let mut is_unknown = false;
    loop {
        let text = match access.open(&member).await {
            Err(error) => error.to_string(),
            Ok(mut connection) => match connection.call(&request, Said::of).await {
                Ok(Said::Ok) => return Ok(()),
                Ok(Said::Moved(leader)) => {
                    member = leader;
                    continue_after(end)?.await;
                    continue;
                }
                Ok(Said::No(text)) => return Err(Denied::Refused(text)),
                Ok(Said::NotNow(text)) => text,
                Ok(Said::Unknown(text)) => {
                    is_unknown = true;
                    text
                }
                Err(lost) => {
                    is_unknown = true;
                    lost.to_string()
                }
            },
        };
        if Clock::now() > end {
            return Err(match is_unknown {
                true => Denied::Unknown(text),
                false => Denied::Refused(text),
            });
        }
        sleep(RETRY_DELAY).await;
    }
}

/// A short pause, so that two nodes that name each other leader are not asked without end.
fn continue_after(end: Clock) -> Result<impl Future<Output = ()>, Denied> {
    match Clock::now() > end {
        true => Err(Denied::Refused(
            "the members disagree about the leader".into(),
        )),
        false => Ok(sleep(RETRY_DELAY / 10)),
    }
}
