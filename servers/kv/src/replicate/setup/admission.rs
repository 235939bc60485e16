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
use crate::replicate::founding::Founding;
use resp::reply::Reply;

/// How long a new node keeps trying to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why a join did not succeed.
#[derive(Debug, PartialEq)]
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

/// What a new node has to know of its group.
pub(super) struct Group {
    pub(super) id: GroupId,
    pub(super) protocol: Protocol,
    pub(super) phase: Founding,
}

pub(super) async fn ask_group(member: &Endpoint, access: &Access) -> anyhow::Result<Group> {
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
            let phase = find(b"founding").and_then(|text| text.parse().ok());
            match (find(b"group"), protocol) {
                (Some(group), Some(protocol)) => Ok((group, protocol, phase.unwrap_or_default())),
                (Some(_), None) => Err("it uses an unknown consensus protocol".to_owned()),
                (None, _) => Err("it names no group".to_owned()),
            }
        }
        Reply::Error(text) => Err(String::from_utf8_lossy(text).into_owned()),
        _ => Err("it is not a kv node".to_owned()),
    };
    let answer = connection.call(&[b"RAFT.STATUS"], group).await?;
    let (text, protocol, phase) =
        answer.map_err(|text| anyhow!("{member} does not tell its group: {text}"))?;
    let number = u64::from_str_radix(&text, 16);
    let number = number.with_context(|| format!("{member} does not tell its group"))?;
    Ok(Group {
        id: GroupId::new(number),
        protocol,
        phase,
    })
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
    let (id, incarnation) = (settings.id.to_string(), incarnation.to_string());
    let (peer, client) = (settings.peer(), settings.client());
    let words = ["RAFT.NODE", "ADD", &id, &incarnation, &peer, &client];
    insist(member, &words.map(str::as_bytes), access, JOIN_TIMEOUT).await
}

/// Repeats a request until it is granted or refused. That is safe, because the group grants the
/// request of an incarnation that it has already added.
///
/// The first uncertain answer may itself take most of the retry period, so it starts a new one.
async fn insist(
    member: &Endpoint,
    request: &[&[u8]],
    access: &Access,
    retry_period: Duration,
) -> Result<(), Denied> {
    // The given member and the last known leader take turns, since either may be gone.
    let (mut asked, mut spare) = (member.clone(), member.clone());
    let mut end = Clock::now() + retry_period;
    // Once a request may have reached the leader, a later silence proves nothing.
    let mut is_unknown = false;
    loop {
        let said = match access.open(&asked).await {
            Err(error) => Said::NotNow(error.to_string()),
            Ok(mut connection) => {
                let said = connection.call(request, Said::of).await;
                said.unwrap_or_else(|lost| Said::Unknown(lost.to_string()))
            }
        };
        core::mem::swap(&mut asked, &mut spare);
        let (text, delay) = match said {
            Said::Ok => return Ok(()),
            Said::No(text) => return Err(Denied::Refused(text)),
            Said::Moved(leader) => {
                (asked, spare) = (leader, member.clone());
                let text = "the members disagree about the leader";
                (text.to_owned(), RETRY_DELAY / 10)
            }
            Said::Unknown(text) if !is_unknown => {
                info!("the outcome is unknown ({text}): asking again");
                (is_unknown, end) = (true, Clock::now() + retry_period);
                continue;
            }
            Said::NotNow(text) | Said::Unknown(text) => (text, RETRY_DELAY),
        };
        if Clock::now() >= end {
            return Err(match is_unknown {
                true => Denied::Unknown(text),
                false => Denied::Refused(text),
            });
        }
        sleep(delay).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const UNCERTAIN: &str = "-UNCERTAIN the leadership was lost during the change";

    /// A member that gives one reply per connection, and then hangs up on every request.
    async fn member(replies: &[&str]) -> Endpoint {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut replies = Vec::from_iter(replies.iter().map(|it| format!("{it}\r\n"))).into_iter();
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 13];
                stream.read_exact(&mut request).await.unwrap();
                assert_eq!(&request, b"*1\r\n$3\r\nADD\r\n");
                let reply = replies.next().unwrap_or_default();
                stream.write_all(reply.as_bytes()).await.unwrap();
            }
        });
        address.into()
    }

    async fn join(replies: &[&str], retry_period: Duration) -> Result<(), Denied> {
        let member = member(replies).await;
        insist(&member, &[b"ADD"], &Access::default(), retry_period).await
    }

    #[tokio::test]
    async fn an_uncertain_answer_at_the_end_of_the_retry_period_was_final() {
        assert_eq!(join(&[UNCERTAIN, "+OK"], Duration::ZERO).await, Ok(()));
    }

    /// A refusal deletes the directory, whose incarnation may be a member.
    #[tokio::test]
    async fn a_last_redirection_turned_an_uncertain_join_into_a_refused_one() {
        let moved = format!("-MOVED 0 {}", member(&[]).await);
        let outcome = join(&[UNCERTAIN, &moved], Duration::ZERO).await;
        assert!(matches!(outcome, Err(Denied::Unknown(_))), "{outcome:?}");
        let outcome = join(&[&moved], Duration::ZERO).await;
        assert!(matches!(outcome, Err(Denied::Refused(_))), "{outcome:?}");
    }

    #[tokio::test]
    async fn only_the_lost_leader_was_asked_after_a_redirection() {
        let moved = format!("-MOVED 0 {}", member(&[UNCERTAIN]).await);
        assert_eq!(join(&[&moved, "+OK"], 8 * JOIN_TIMEOUT).await, Ok(()));
    }
}
