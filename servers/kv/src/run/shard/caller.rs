//! An RPC client for the leader of another shard.
//!
//! The gossip, the mover, the relay and the `SHARD` commands each use their own `Caller`. It tries
//! the other shard's members in turn, follows their redirections to the leader, and keeps that
//! connection (a `Link`) for the next call. `host` is the server side.
//!
//! A *view* is one shard's knowledge of the cluster. An error is the text of a RESP error.

use core::net::SocketAddr;

use tokio::time::timeout;

use super::Answer;
use super::link::Link;
use super::request::{Envelope, FULL_STOP, Request, Response, UNREADABLE, encode, unreadable};
use crate::replicate::gate::WAITING_TIME_MAX;
use crate::run::node::Node;
use crate::state::operation::Layout;
use crate::state::store::{Peer, Shard, View};

/// Why a call has failed. The text is that of a RESP error.
#[derive(Debug)]
pub(super) enum Failure {
    /// No leader was found. A `Publish` has then certainly not arrived.
    Unreachable(String),
    /// One of the two nodes cannot read the other's message.
    Unreadable(String),
    /// The leader has refused the request, and a retry will not help.
    Refused(String),
    /// The request may succeed later, or may have arrived.
    Other(String),
}

impl Failure {
    /// Classifies the error in another shard's reply, whose text is a released format.
    fn parse(text: String) -> Self {
        if text.starts_with(UNREADABLE) {
            Self::Unreadable(text)
        } else if text.starts_with("ERR") {
            Self::Refused(text)
        } else {
            Self::Other(text)
        }
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Unreadable(text) => format!("{text}; {FULL_STOP}"),
            Failure::Unreachable(text) | Failure::Refused(text) | Failure::Other(text) => text,
        }
    }
}

/// A node's id and peer address.
type Contact = (u64, String);

/// Sends requests to the leader of one other shard.
pub(super) struct Caller<'a> {
    node: &'a Node,
    /// The id of the cluster that the other shard must belong to.
    cluster: u64,
    /// The other shard's id, or `None` if it is known only by its addresses.
    pub(super) shard: Option<u16>,
    contacts: Vec<Contact>,
    /// The index of the next contact to dial. It rotates, so that a hung node is not always tried
    /// first.
    next_contact: usize,
    /// The connection to the node that has answered the last call.
    link: Option<Link>,
    /// The name and the address of the latest link, until its first response.
    dialled: Option<(String, SocketAddr)>,
    /// A member has answered that it does not lead, so the shard is running.
    has_met_follower: bool,
}

/// Returns the members of another shard, its last known leader first.
pub(super) fn contacts(peer: &Peer) -> Vec<Contact> {
    let mut all: Vec<_> = peer
        .members
        .iter()
        .map(|(id, at)| (*id, at.peer.to_string()))
        .collect();
    all.sort_by_key(|(id, _)| Some(*id) != peer.leader);
    all
}

impl<'a> Caller<'a> {
    /// Creates a caller for the shard that has these members, whatever its id.
    pub(super) fn at(node: &'a Node, cluster: u64, contacts: Vec<Contact>) -> Self {
        Self {
            node,
            cluster,
            shard: None,
            contacts,
            next_contact: 0,
            link: None,
            dialled: None,
            has_met_follower: false,
        }
    }

    /// Creates a caller for a shard by its id. Each call takes the cluster's id and the shard's
    /// members from this shard's replicated state.
    pub(super) fn of(node: &'a Node, shard: u16) -> Self {
        Self {
            shard: Some(shard),
            ..Self::at(node, 0, Vec::new())
        }
    }

    /// Makes a request that is answered with a view.
    pub(super) async fn view(&mut self, request: Request<'_>) -> Answer<View> {
        View::from_bytes(&self.call(request).await?).map_err(unreadable)
    }

    /// Whether any member answers, leader or not.
    pub(super) async fn is_running(&mut self) -> bool {
        self.call(Request::Exchange { view: None }).await.is_ok() || self.has_met_follower
    }

    /// Sends a request to the shard's leader, and returns the body of the reply. It tries each
    /// member at most about once, and is safe to cancel.
    pub(super) async fn call(&mut self, request: Request<'_>) -> Result<Vec<u8>, Failure> {
        self.node
            .look(|engine| self.refresh(engine.store().shard()?));
        let cluster = self.cluster;
        let shard = self.shard;
        let frame = encode(&Envelope {
            cluster,
            shard,
            request,
        });

        let mut leader = None;
        // The latest failure, which is reported if all attempts fail.
        let mut why = "its members are not known".to_owned();
        // One attempt for each member, one for the open link, and one to follow a redirection.
        let attempts = self.contacts.len() + usize::from(self.link.is_some()) + 1;
        for _ in 0..attempts {
            // The link is put back only after a complete reply, so a cancelled call cannot leave
            // its reply for the next one.
            let mut link = match self.connect(leader.take()).await {
                Some(Ok(link)) => link,
                Some(Err(error)) => {
                    why = error;
                    continue;
                }
                None => break,
            };
            let asking = async {
                link.send(&frame).await?;
                link.receive().await
            };
            let reply = match with_timeout(asking).await {
                Ok(reply) => reply,
                Err(error) => {
                    why = error;
                    match request {
                        // The request may have arrived, and only `Publish` is unsafe to repeat.
                        Request::Publish { .. } => {
                            return Err(Failure::Other(format!("UNCERTAIN {why}")));
                        }
                        _ => continue,
                    }
                }
            };

            let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
            let response = Response::take(&mut &reply[..])
                .map_err(unreadable)
                .map_err(Failure::Unreadable)?;
            self.verify_address(&response);
            match response {
                Response::Done { body } => {
                    self.link = Some(link);
                    return Ok(body.into());
                }
                Response::NotLeader { leader: named } => {
                    leader = named.map(|(id, address)| (id, text(address)));
                    self.has_met_follower = true;
                    why = "it has no leader".into();
                }
                Response::Failed { error } => {
                    let failure = Failure::parse(text(error).replace(char::is_control, " "));
                    // Keep the link only if the node merely does not know this request.
                    self.link = matches!(failure, Failure::Unreadable(_)).then_some(link);
                    return Err(failure);
                }
            }
        }

        let name = shard.map_or("the other shard".into(), |id| format!("shard {id}"));
        let why = why.replace(char::is_control, " ");
        Err(Failure::Unreachable(format!(
            "TRYAGAIN cannot reach {name}: {why}"
        )))
    }

    /// Updates the contacts from this shard's state, and drops the link if they have changed.
    /// Returns `None` if the other shard is not known by its id.
    fn refresh(&mut self, own: &Shard) -> Option<()> {
        let known = contacts(own.peer(self.shard?)?);
        self.cluster = own.cluster();
        if known != self.contacts {
            self.contacts = known;
            self.next_contact = 0;
            self.link = None;
        }
        Some(())
    }

    /// Returns the open link, or dials `leader`, or else the next contact. `None` if there is no
    /// node to dial.
    async fn connect(&mut self, leader: Option<Contact>) -> Option<Answer<Link>> {
        self.link.take_if(Link::is_closed);
        if let Some(link) = self.link.take() {
            return Some(Ok(link));
        }
        let (id, address) = leader.or_else(|| {
            let next = self.next_contact.checked_rem(self.contacts.len())?;
            self.next_contact = next + 1;
            self.contacts.get(next).cloned()
        })?;

        let dialing = self.dial(id, &address);
        Some(
            with_timeout(dialing)
                .await
                .map_err(|error| format!("{address}: {error}")),
        )
    }

    /// Connects to the node with this id and peer address.
    async fn dial(&mut self, id: u64, address: &str) -> anyhow::Result<Link> {
        let routes = &self.node.routes;
        let stream = routes.dial_shard(address).await?;
        self.dialled = Some((address.to_owned(), stream.peer_addr()?));
        Link::dial(stream, self.node.id.value(), id, self.node.tls()).await
    }

    /// Takes the first response on a link as evidence about its address. A node of another cluster
    /// or shard never carries out a request.
    fn verify_address(&mut self, response: &Response<'_>) {
        let Some((name, address)) = self.dialled.take() else {
            return;
        };
        let resolver = &self.node.routes.resolver;
        match response {
            Response::Done { .. } => resolver.remember(&name, address),
            // A node that does not know its cluster yet answers this to any caller.
            Response::NotLeader { .. } => {}
            Response::Failed { .. } => resolver.forget(&name, address),
        }
    }
}

/// Runs `work` for at most `WAITING_TIME_MAX`, and turns its error into text.
pub(super) async fn with_timeout<T>(work: impl Future<Output = anyhow::Result<T>>) -> Answer<T> {
    let done = timeout(WAITING_TIME_MAX, work)
        .await
        .map_err(|_| "it does not answer")?;
    done.map_err(|error| format!("{error:#}"))
}
