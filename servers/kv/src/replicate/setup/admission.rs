//! A new node's requests to a group: for the group's id, and to be added as a member.
//!
//! The node connects to a member as an ordinary client. `ask_group` sends `RAFT.STATUS`, and
//! `ask_admission` sends `RAFT.NODE ADD`. Between the two, the caller (`setup::join` or `Joining`)
//! creates the data directory, and with it the node's *incarnation*: a random number that tells it
//! from earlier nodes with the same id.
//!
//! A certain refusal is kept apart from an unknown outcome, because the caller may delete the
//! directory only if the node was certainly not added.

use core::time::Duration;
use std::io;

use anyhow::{Context, anyhow};
use raft_core::GroupId;
use tokio::time::sleep;
use tracing::info;

use crate::base::endpoint::Endpoint;
use crate::base::protocol::Protocol;
use crate::base::watch::Instant as Clock;
use crate::io::access::Access;
use crate::io::settings::Settings;
use crate::io::status::Status;
use crate::replicate::founding::Founding;
use resp::reply::Reply;

/// How long a new node keeps trying to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why a join did not succeed.
#[derive(Debug, PartialEq)]
pub(super) enum Denied {
    /// The node was certainly not added.
    Refused(String),
    /// The node may have been added.
    Unknown(String),
}

/// A member's answer to the request to add a node.
#[derive(Debug)]
enum Answer {
    Ok,
    /// Ask the leader at this address.
    Moved(Endpoint),
    /// The request had no effect, and may succeed later.
    NotNow(String),
    /// The request is refused for good.
    No(String),
    /// The request may have taken effect.
    Unknown(String),
}

impl Answer {
    /// Classifies a reply by its error code.
    fn of(reply: &Reply<'_>) -> Self {
        let text = match reply {
            Reply::Simple(_) => return Self::Ok,
            Reply::Error(text) => String::from_utf8_lossy(text).into_owned(),
            other => return Self::Unknown(format!("{other:?}")),
        };
        let mut words = text.split(' ');
        match words.next().unwrap_or_default() {
            // The error is `MOVED slot address`.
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

/// The facts about its group that a new node needs to create its directory.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) id: GroupId,
    pub(super) protocol: Protocol,
    /// The phase of the group's bootstrap.
    pub(super) phase: Founding,
}

/// Asks a member for the facts about its group, waiting for it to listen if need be.
pub(super) async fn ask_group(member: &Endpoint, access: &Access) -> anyhow::Result<Group> {
    let end = Clock::now() + JOIN_TIMEOUT;
    let mut has_logged = false;
    let mut connection = loop {
        match access.open(member).await {
            Err(error) if is_connection_refused(&error) && Clock::now() < end => {
                if !core::mem::replace(&mut has_logged, true) {
                    info!("nothing listens at {member} yet: retrying for {JOIN_TIMEOUT:?}");
                }
                sleep(RETRY_DELAY).await;
            }
            opened => break opened?,
        }
    };

    let untold = |text: &str| anyhow!("{member} does not tell its group: {text}");
    let status = connection.call(&[b"RAFT.STATUS"], Status::parse).await?;
    let status = status.map_err(|error| untold(&error.to_string()))?;

    let group = status
        .field("group")
        .ok_or_else(|| untold("it names no group"))?;
    // A reply that names no protocol means Raft.
    let protocol = status
        .field("protocol")
        .map_or(Some(Protocol::Raft), Protocol::find);
    let protocol = protocol.ok_or_else(|| untold("it uses an unknown consensus protocol"))?;
    let phase = status.field("founding").and_then(|text| text.parse().ok());
    let number = u64::from_str_radix(group, 16);
    let number = number.with_context(|| format!("{member} does not tell its group"))?;
    Ok(Group {
        id: GroupId::new(number),
        protocol,
        phase: phase.unwrap_or_default(),
    })
}

/// Whether nothing listens at the address. The member may have been started just now.
fn is_connection_refused(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Asks the leader to add a node to the group, starting with any member.
pub(super) async fn ask_admission(
    member: &Endpoint,
    settings: &Settings,
    incarnation: u32,
    access: &Access,
) -> Result<(), Denied> {
    let id = settings.id.to_string();
    let incarnation = incarnation.to_string();
    let peer = settings.peer();
    let client = settings.client();
    let request = ["RAFT.NODE", "ADD", &id, &incarnation, &peer, &client];
    request_with_retries(member, &request.map(str::as_bytes), access, JOIN_TIMEOUT).await
}

/// Repeats a request until it is granted or refused, or `retry_period` has passed. Repeating is
/// safe, because the group grants the request of an incarnation that it has already added.
///
/// The first uncertain answer may itself take most of the retry period, so it starts a new period.
async fn request_with_retries(
    member: &Endpoint,
    request: &[&[u8]],
    access: &Access,
    retry_period: Duration,
) -> Result<(), Denied> {
    // The given member and the last known leader take turns, since either may be gone.
    let mut asked = member.clone();
    let mut alternate = member.clone();
    let mut end = Clock::now() + retry_period;
    // Once a request may have reached the leader, a timeout no longer proves that the node was not
    // added.
    let mut is_unknown = false;
    loop {
        let answer = match access.open(&asked).await {
            Err(error) => Answer::NotNow(error.to_string()),
            Ok(mut connection) => {
                let answer = connection.call(request, Answer::of).await;
                answer.unwrap_or_else(|lost| Answer::Unknown(lost.to_string()))
            }
        };
        core::mem::swap(&mut asked, &mut alternate);

        let (text, delay) = match answer {
            Answer::Ok => return Ok(()),
            Answer::No(text) => return Err(Denied::Refused(text)),
            Answer::Moved(leader) => {
                asked = leader;
                alternate = member.clone();
                let text = "the members disagree about the leader";
                (text.to_owned(), RETRY_DELAY / 10)
            }
            Answer::Unknown(text) if !is_unknown => {
                info!("the outcome is unknown ({text}): asking again");
                is_unknown = true;
                end = Clock::now() + retry_period;
                continue;
            }
            Answer::NotNow(text) | Answer::Unknown(text) => (text, RETRY_DELAY),
        };

        if Clock::now() >= end {
            return Err(if is_unknown {
                Denied::Unknown(text)
            } else {
                Denied::Refused(text)
            });
        }
        sleep(delay).await;
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const UNCERTAIN: &str = "-UNCERTAIN the leadership was lost during the change";

    /// A member that gives one reply per connection, and then hangs up on every request.
    async fn member(replies: &[&str]) -> Endpoint {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut replies =
            Vec::from_iter(replies.iter().map(|reply| format!("{reply}\r\n"))).into_iter();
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
        request_with_retries(&member, &[b"ADD"], &Access::default(), retry_period).await
    }

    #[tokio::test]
    async fn an_uncertain_answer_starts_a_new_retry_period() {
        assert_eq!(join(&[UNCERTAIN, "+OK"], Duration::ZERO).await, Ok(()));
    }

    /// A refusal deletes the directory, whose incarnation may be a member.
    #[tokio::test]
    async fn an_uncertain_join_stays_uncertain_after_a_redirection() {
        let moved = format!("-MOVED 0 {}", member(&[]).await);
        let outcome = join(&[UNCERTAIN, &moved], Duration::ZERO).await;
        assert_matches!(outcome, Err(Denied::Unknown(_)));
        let outcome = join(&[&moved], Duration::ZERO).await;
        assert_matches!(outcome, Err(Denied::Refused(_)));
    }

    #[tokio::test]
    async fn the_given_member_is_asked_again_if_the_leader_is_lost() {
        let moved = format!("-MOVED 0 {}", member(&[UNCERTAIN]).await);
        assert_eq!(join(&[&moved, "+OK"], 8 * JOIN_TIMEOUT).await, Ok(()));
    }
}
