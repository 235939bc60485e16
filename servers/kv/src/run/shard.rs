//! A node's part in a sharded cluster: the tasks that talk to other shards.
//!
//! A *shard* is a replication group that owns some of Redis Cluster's hash slots. A *plan* is an
//! operator's instruction to move slots to another shard, which is done in *batches*. A *view* is
//! one shard's knowledge of the cluster's members and of the owners of all slots.
//!
//! `gossip` exchanges views of the cluster, `mover` moves slots, `relay` passes on published
//! messages, `host` serves the requests of other shards, and `operate` runs the operator's `SHARD`
//! commands.
//!
//! The tasks use the *engine* (the node's replica) as a client does, so they work with Raft and
//! with Paxos. All state that must survive a failover is in the log; nothing here is stored.

mod arrivals;
mod caller;
mod gossip;
mod host;
mod link;
mod mover;
pub(super) mod operate;
mod relay;
mod request;
pub(super) mod status;
mod troubles;

use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::task::Poll;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use node_io::Complaints;
use resp::Protocol;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Notify, mpsc, watch};
use tokio::task::spawn_local;

use crate::base::outbox::Outbox;
use crate::base::version::Version;
use crate::replicate::replica::{Replica, Taken};
use crate::run::node::Node;
use crate::state::answer::Reply;
use crate::state::command::Write;
use crate::state::operation::{ShardChange, Strings};
use crate::state::store::{Shard, View};

/// How often the tasks check the leadership and the plans.
const TICK: Duration = Duration::from_millis(100);

/// The result of a step. The error is the text of a RESP error without its dash, and begins with
/// `ERR` if a retry will not help.
type Answer<T = ()> = Result<T, String>;

/// The state that the shard tasks of one node share.
#[derive(Debug, Default)]
pub(crate) struct Sharding {
    /// Requests that were redirected or refused on arrival because of their slot.
    pub(super) refusals: Cell<u64>,
    /// The encoded bytes of the batches that this node has moved to other shards.
    moved_bytes: Cell<u64>,
    /// The moves that were aborted (thawed) because their copy did not complete.
    thaws: Cell<u64>,
    /// The published messages that another shard may have missed.
    lost_messages: Cell<u64>,
    /// Makes the gossip tasks exchange views now, without waiting for their interval.
    view_changed: watch::Sender<()>,
    /// The other shards that do not answer this node, or at whose addresses another cluster does.
    missing: RefCell<BTreeSet<u16>>,
    /// Wakes the mover after a `SHARD` command.
    planned: Notify,
    /// The reasons why moves make no progress, for `SHARD STATUS`.
    troubles: RefCell<troubles::Troubles>,
    /// For each group that relays published messages without sequence numbers, the index of its
    /// latest message in that group's log.
    relayed: Mutex<BTreeMap<u64, u64>>,
    /// The `SHARD` commands that wait to be run.
    commands: operate::CommandQueue,
    /// Logs repeated failures without flooding the log.
    complaints: Complaints,
    /// Lets tests stop the mover at a step.
    #[cfg(feature = "trial")]
    hold: mover::Hold,
}

/// Starts the tasks. `streams` yields the connections that other shards open to the peer port.
pub(super) fn start(node: &Rc<Node>, streams: mpsc::Receiver<TcpStream>) {
    spawn_local(host::listen(Rc::clone(node), streams));
    spawn_local(operate::run(Rc::clone(node)));
    spawn_local(gossip::run(Rc::clone(node)));
}

/// Whether this node leads, hears a majority, and has applied the entries of its predecessors.
fn is_in_charge(engine: &dyn Replica) -> bool {
    engine.leads()
        && !engine.is_taking_over()
        && !engine.is_loading()
        && !engine.common().gate.is_cut_off.get()
}

/// Calls `look` with this shard's replicated state. Returns `None` if the group is no shard.
fn with_shard<T>(node: &Node, look: impl FnOnce(&Shard) -> T) -> Option<T> {
    node.look(|engine| engine.store().shard().map(look))
}

/// This shard's current view of itself and its cluster. Fails if the group is no shard.
fn view(node: &Node) -> Answer<View> {
    let view = node.look(|engine| engine.store().view(engine.topology().leader));
    view.ok_or_else(|| "ERR this group is no shard; see `kv cluster create` and `add`".into())
}

/// Puts a change into the log, and waits until it is applied.
async fn propose(node: &Node, change: ShardChange<'_>) -> Answer {
    commit(node, Write::Shard(change)).await
}

/// Raises the log to [`Version::SEVENTH`].
async fn raise_version(node: &Node) -> Answer {
    if node.look(|engine| engine.store().version()) >= Version::SEVENTH {
        return Ok(());
    }
    commit(node, Write::RaiseBounds).await
}

/// Commits a no-op, which proves that this node leads and has applied all earlier commits.
async fn barrier(node: &Node) -> Answer {
    commit(node, Write::Delete(Strings::from(&[][..]))).await
}

/// Submits a write, and waits for its outcome.
async fn commit(node: &Node, write: Write<'_>) -> Answer {
    outcome(&*submit(node, |_| write).await).await
}

/// Passes a write to the engine as soon as there is room. Returns the outbox for its reply.
/// Each attempt calls `write` again.
async fn submit<'a>(node: &Node, write: impl Fn(&mut dyn Replica) -> Write<'a>) -> Rc<Outbox> {
    let outbox = &Rc::default();
    poll_fn(|context| {
        let taken = node.with_engine(|engine| {
            let write = write(engine);
            engine.write(&write, Reply::Outcome, outbox, Protocol::Resp2)
        });
        if taken == Taken::NoRoom {
            node.stall(context.waker());
            return Poll::Pending;
        }
        Poll::Ready(Rc::clone(outbox))
    })
    .await
}

/// Waits for the reply to a submitted write, and turns an error reply into `Err`.
async fn outcome(outbox: &Outbox) -> Answer {
    let reply = poll_fn(|context| outbox.poll_take(context)).await;
    match reply.strip_prefix(b"-") {
        Some(error) => Err(String::from_utf8_lossy(error).trim_end().into()),
        None => Ok(()),
    }
}
