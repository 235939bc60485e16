//! The interface between the server and a replica, independent of the consensus protocol.
//!
//! A replica takes client requests, peer frames and storage completions, and the loop in
//! [`node`](crate::run::node) drives it. [`engine`](crate::replicate::engine) implements it with
//! Raft, and [`paxos`](crate::replicate::paxos) with Paxos.
//!
//! The *map* is the replicated key-value state. Input methods only queue work; a *turn*
//! ([`Replica::pump`]) then does all that is due. A client's replies go to its [`Outbox`], at once
//! or in a later turn. Each write is an *operation* with a [`Version`], which keeps entries that
//! older releases cannot decode out of the log during a rolling upgrade.

use core::fmt::Debug;
use std::rc::Rc;

use quorum::NodeId;
use raft_core::{GroupId, Identity, Incarnation, LogIndex, Term};

use super::engine::newcomer::Newcomer;
use super::engine::status::encode_status;
use super::orders::{Order, Request};
use crate::base::outbox::{Outbox, ReplyHandle};
use crate::base::timestamp::Now;
use crate::base::version::Version;
use crate::base::watch::Instant as Clock;
use crate::io::pubsub::Hub;
use crate::io::script::Horizon;
use crate::io::settings::Settings;
use crate::io::slots::Topology;
use crate::io::slow_log::SlowLog;
use crate::io::storage::{Done, Storage};
use crate::io::transport::Links;
use crate::replicate::common::Common;
use crate::replicate::founding::Founding;
use crate::replicate::info::{Facts, RaftFacts};
use crate::replicate::metrics::Metrics;
use crate::state::answer::{PendingRead, Reply};
use crate::state::command::{Raft, Write};
use crate::state::store::{Mark, Store};
use resp::Protocol;
use resp::encode::Encoder;

/// Whether a replica has accepted a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// The request is answered, or will be.
    Yes,
    /// The request cannot be accepted now. Submit it again later.
    NoRoom,
}

/// Whether a node can predict the state of its map once the whole log is applied. Scripts run
/// against that prediction.
#[derive(Debug)]
pub enum Outlook {
    /// The node leads, and can [show](Replica::show_log) the entries in flight. The horizon says
    /// where they begin and end.
    Clear(Horizon),
    /// Not yet: ask again after a turn.
    Soon,
    /// The node does not lead.
    NotLeader,
}

/// One member of a group: its map, and the consensus state machine that replicates it.
pub trait Replica: Debug {
    // ----- state -----

    /// The state that does not depend on the protocol.
    fn common(&self) -> &Common;

    /// Mutable access to the state that does not depend on the protocol.
    fn common_mut(&mut self) -> &mut Common;

    /// Whether a snapshot is replacing the map, which must not be read meanwhile.
    fn is_loading(&self) -> bool {
        self.common().is_loading
    }

    /// Whether the map is loading or may be incomplete, so that local reads get the error
    /// `LOADING`.
    fn lacks_data(&self) -> bool {
        self.is_loading() || self.common().may_lack_data()
    }

    /// The node's id and incarnation.
    fn identity(&self) -> Identity;

    /// The id of the node's group.
    fn group(&self) -> GroupId;

    /// The node's id and addresses.
    fn settings(&self) -> &Settings {
        &self.common().settings
    }

    /// All members, including this node.
    fn members(&self) -> Vec<NodeId>;

    /// Each member with the name of its standing, such as `Voter`.
    fn standings(&self) -> Vec<(Identity, String)>;

    /// The map, as far as this node has applied it.
    fn store(&self) -> &Store {
        &self.common().store
    }

    /// The last entry that the map contains.
    fn applied(&self) -> LogIndex;

    /// Whether the node has applied all that the group had committed when the process started.
    fn has_caught_up(&self) -> bool;

    /// The clients' subscriptions.
    fn hub(&self) -> &Rc<Hub> {
        &self.common().pending.hub
    }

    /// The connections to the other nodes, with their send queues.
    fn links(&mut self) -> &mut Links {
        &mut self.common_mut().peers.links
    }

    /// The node's counters and histograms.
    fn metrics(&self) -> &Rc<Metrics> {
        &self.common().metrics
    }

    /// The number of connected clients.
    fn clients(&self) -> usize {
        self.common().clients
    }

    /// Sets the number of connected clients.
    fn count_clients(&mut self, clients: usize) {
        self.common_mut().clients = clients;
    }

    // ----- for clients -----

    /// Returns the error text if an operation of this version must not enter the log now. Otherwise
    /// raises the version that peers must support to `version`, and returns `None`. Only this check
    /// admits a version newer than any in the log.
    fn objection(&mut self, version: Version) -> Option<String> {
        if let Some(why) = Founding::obstacle(self) {
            return Some(format!("TRYAGAIN {why}"));
        }
        if version <= self.links().version().max(Version::READ_BY_ALL) {
            self.links().require(version);
            return None;
        }

        // Every other member must be connected, and support the version.
        let own = self.identity().node;
        let others = self.members().into_iter().filter(|node| *node != own);
        for node in others {
            match self.links().find(node).and_then(|link| link.reads()) {
                Some(reads) if reads >= version => {}
                Some(_) => {
                    return Some(format!("ERR node {node} is to be upgraded first"));
                }
                None => {
                    return Some(format!(
                        "TRYAGAIN node {node} is not connected, and has to say first that it reads this"
                    ));
                }
            }
        }

        self.links().require(version);
        None
    }

    /// The operations that have kept this node busy for a long time.
    fn slow_log(&self) -> &SlowLog {
        &self.common().pending.slow_log
    }

    /// Submits a write. Once it is applied, the client is answered as `reply` describes.
    fn write(
        &mut self,
        write: &Write<'_>,
        reply: Reply,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken;

    /// Submits a linearizable read, which sees every write acknowledged before it. `key` is its
    /// first key, for a redirection.
    fn read(
        &mut self,
        question: PendingRead,
        key: Option<&[u8]>,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken;

    /// Whether this node can predict its map, as it must to run scripts.
    fn outlook(&mut self) -> Outlook;

    /// Calls `show` with each operation that follows the entry `after`, which is applied or in
    /// flight. Only valid while the outlook is clear.
    fn show_log(&self, after: LogIndex, show: &mut dyn FnMut(LogIndex, &[u8]));

    /// Sets `mark` when `key` next changes.
    fn watch(&mut self, key: &[u8], mark: &Mark) {
        self.common_mut().store.watch(key, mark);
    }

    /// Whether this node leads, as far as it knows.
    fn leads(&self) -> bool;

    /// Whether this node leads, and has not applied all entries of earlier leaders yet.
    fn is_taking_over(&self) -> bool;

    /// A number that changes whenever another node has led.
    fn term_number(&self) -> u64;

    /// Whether this node leads, and cannot stamp requests yet, so that they have to wait.
    fn awaits_time(&self) -> bool {
        self.leads() && !self.common().time.is_source_in(self.term_number())
    }

    /// The time with which a write that is accepted now is stamped.
    fn time(&self) -> Now {
        self.common().time.read(self.store().clock())
    }

    /// Executes an operator's `RAFT.*` command. Any node answers queries, and the other commands
    /// become [orders](Self::take_order).
    fn operate(&mut self, command: &Raft<'_>, outbox: &Rc<Outbox>, protocol: Protocol) {
        let order = match *command {
            Raft::Info => {
                let text = self.raft_facts().text();
                return outbox.reply(|out| Encoder::new(out, protocol).text(&text));
            }
            Raft::Status => {
                return outbox.reply(|out| encode_status(self, &mut Encoder::new(out, protocol)));
            }
            Raft::Backup(request) => {
                let facts = self.raft_facts();
                let common = self.common_mut();
                return outbox.reply(|out| {
                    common
                        .disk
                        .back_up(request, &facts, &mut Encoder::new(out, protocol))
                });
            }
            Raft::Add {
                id,
                incarnation,
                peer,
                client,
            } => {
                let Ok(incarnation) = u32::try_from(incarnation) else {
                    refuse(outbox, protocol, "ERR an incarnation has 32 bits");
                    return;
                };
                Order::Change(Request::Add(Newcomer {
                    identity: Identity::new(NodeId::new(id), Incarnation::new(incarnation)),
                    peer: peer.into(),
                    client: client.into(),
                }))
            }
            Raft::Remove { id } => Order::Change(Request::Remove(NodeId::new(id))),
            Raft::Demote { id } => Order::Change(Request::Demote(NodeId::new(id))),
            Raft::Promote { id } => Order::Change(Request::Promote(NodeId::new(id))),
            Raft::Transfer { to } => Order::Transfer(to.map(NodeId::new)),
        };
        self.take_order(order, ReplyHandle::reserve(outbox, 0, protocol));
    }

    /// Starts a change of the members or of the leader, which only the leader accepts. The operator
    /// is answered when it has succeeded, failed or timed out.
    fn take_order(&mut self, order: Order, reply_to: ReplyHandle);

    /// Like `operate`, but refuses to remove or demote a voter if the remaining voters that are
    /// healthy and caught up would be no majority.
    fn operate_guarded(&mut self, command: &Raft<'_>, outbox: &Rc<Outbox>, protocol: Protocol) {
        if let Raft::Remove { id } | Raft::Demote { id } = *command
            && let Some(text) = self.common().health.monitor.objection_to_removal(id)
        {
            refuse(outbox, protocol, &text);
        } else {
            self.operate(command, outbox, protocol);
        }
    }

    /// The group as clients see it.
    fn topology(&self) -> Topology;

    /// The node's replication state.
    fn raft_facts(&self) -> RaftFacts;

    /// The node's state for `INFO` and the metrics. This looks at each file of the data directory.
    fn facts(&self) -> Facts {
        self.common().facts(self.raft_facts())
    }

    /// The reason why no clients should be sent to this node now, or `None` if it is ready.
    fn obstacle(&self) -> Option<String>;

    /// Answers a request that only the leader can serve with the [redirection](Self::redirection).
    fn redirect(&self, key: Option<&[u8]>, outbox: &Outbox, protocol: Protocol) -> Taken {
        refuse(outbox, protocol, &self.redirection(key))
    }

    /// The error for a request that only the leader can serve: a redirection that names the hash
    /// slot of `key`, if a leader is known.
    fn redirection(&self, key: Option<&[u8]>) -> String {
        let slot = super::gate::own_slot(self.store().shard(), key);
        let mut text = self.topology().redirection(slot);
        if text.starts_with("CLUSTERDOWN")
            && let Some(loopback) = self.common().peers.loopback()
        {
            text += &format!("; {loopback}");
        }
        text
    }

    // ----- for the transport -----

    /// Handles a peer's frame.
    ///
    /// # Errors
    /// The node cannot go on.
    fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()>;

    /// Reports that more of a peer's unfinished frame has arrived.
    fn receive_part(&mut self, from: NodeId);

    /// Reports that the connection to a peer has broken.
    ///
    /// # Errors
    /// The node cannot go on.
    fn unreachable(&mut self, peer: NodeId) -> anyhow::Result<()>;

    /// Reports evidence, which may be false, that a peer's process has ended.
    fn peer_down(&mut self, peer: NodeId);

    /// The address at which to dial a peer in this `attempt`, or `None` if none is known. The
    /// group, the operator and the peer itself may name different addresses after the peer has
    /// moved, so attempts rotate through them.
    fn peer_address(&mut self, peer: NodeId, attempt: usize) -> Option<Box<str>> {
        let known = self.store().address(peer.value());
        let known = known.map(|address| address.peer.clone());
        let links = self.links();
        let mut addresses = vec![known, links.expected(peer), links.hinted(peer)];
        addresses.retain(Option::is_some);
        addresses.dedup();
        let position = attempt.checked_rem(addresses.len())?;
        addresses.swap_remove(position)
    }

    // ----- for the event loop -----

    /// Handles a job that the storage threads have finished.
    ///
    /// # Errors
    /// The node cannot go on.
    fn report(&mut self, done: Done) -> anyhow::Result<()>;

    /// The latest time at which to call `pump`.
    fn deadline(&self) -> Option<Clock>;

    /// Runs one turn, which does all work that is due. Returns whether clients that found no room
    /// should try again.
    ///
    /// # Errors
    /// The node cannot go on.
    fn pump(&mut self) -> anyhow::Result<bool>;

    /// Whether work is left for the next turn.
    fn is_behind(&self) -> bool {
        self.common().is_behind
    }

    /// Whether the members have changed since the last call.
    fn take_members_changed(&mut self) -> bool {
        core::mem::take(&mut self.common_mut().have_members_changed)
    }

    // ----- for shutdown -----

    /// Whether the group has removed this node for good.
    fn is_removed(&self) -> bool {
        self.common().is_removed
    }

    /// Begins to transfer the leadership. Returns whether another member was asked to take over.
    fn hand_over(&mut self) -> bool;

    /// The leader, if it is known and is not this node.
    fn other_leader(&self) -> Option<NodeId>;

    /// Answers all waiting clients, because there is no time left to learn the outcome of their
    /// requests.
    fn give_up(&mut self);

    /// Drops the replica and returns its storage, so that the writes in flight can finish.
    fn into_storage(self: Box<Self>) -> Storage;
}

/// Answers a request with an error.
pub(super) fn refuse(outbox: &Outbox, protocol: Protocol, text: &str) -> Taken {
    outbox.reply(|out| Encoder::new(out, protocol).error(text));
    Taken::Yes
}

/// Answers the writes that this node can no longer complete. `leader_term` is the term in which it
/// leads, if any.
pub(super) fn settle_writes(engine: &mut impl Replica, leader_term: Option<Term>) {
    // These writes never take effect, so their clients can safely retry them at the leader.
    if let Some(overwritten) = engine.common_mut().pending.take_overwritten() {
        let text = engine.redirection(None);
        for reply_to in overwritten {
            reply_to.refuse(&text);
        }
    }

    // A follower that cannot store entries applies no more until its disk has room, so it will not
    // learn the outcomes of its pending writes.
    let Common { pending, disk, .. } = engine.common_mut();
    if disk.has_failed() && leader_term.is_none() {
        pending.give_up_from(LogIndex::ZERO);
    }
    pending.settle(leader_term, Clock::now());
}
