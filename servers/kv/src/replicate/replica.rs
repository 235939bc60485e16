//! The interface between the server and a replica, independent of the consensus protocol.
//!
//! A replica takes client requests, peer frames and storage completions, and the loop in
//! [`node`](crate::run::node) drives it. [`engine`](crate::replicate::engine) implements it with
//! Raft, and [`paxos`](crate::replicate::paxos) with Paxos.

use core::fmt::Debug;
use std::rc::Rc;
use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::{GroupId, Identity, LogIndex};

use crate::base::outbox::Outbox;
use crate::base::timestamp::Now;
use crate::base::version::Version;
use crate::io::pubsub::Hub;
use crate::io::script::Horizon;
use crate::io::settings::Settings;
use crate::io::slots::Topology;
use crate::io::slow_log::SlowLog;
use crate::io::storage::{Done, Storage};
use crate::io::transport::Links;
use crate::io::transport::handshake::Hello;
use crate::replicate::common::Common;
use crate::replicate::founding::Founding;
use crate::replicate::info::{Facts, RaftFacts};
use crate::replicate::metrics::Metrics;
use crate::state::answer::{Inquiry, Reply};
use crate::state::command::{Raft, Write};
use crate::state::store::{Mark, Store};
use resp::Protocol as Spelling;
use resp::encode::Encoder;

/// What became of a request that was handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// It is answered, or will be.
    Yes,
    /// There is no room for it now: hand it over again later.
    NoRoom,
}

/// Whether a node can predict its map once the whole log is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// It leads, and can [show](Replica::show_log) the entries that are on their way.
    Clear(Horizon),
    /// Not yet: ask again after a turn.
    Soon,
    /// It does not lead.
    Elsewhere,
}

/// One member of a group: its map, and the consensus state machine that replicates it.
pub trait Replica: Debug {
    // ----- what it is -----

    /// What does not depend on its protocol.
    fn common(&self) -> &Common;

    /// The same, to be changed.
    fn common_mut(&mut self) -> &mut Common;

    /// Whether a snapshot is taking the place of the map, which must not be read meanwhile.
    fn is_loading(&self) -> bool {
        self.common().is_loading
    }

    /// Whether reads that this node would answer alone get `LOADING`.
    fn lacks_data(&self) -> bool {
        self.is_loading() || self.common().is_unfilled()
    }

    /// Who it is in its group.
    fn identity(&self) -> Identity;

    /// Its group.
    fn group(&self) -> GroupId;

    /// What it was made with.
    fn settings(&self) -> &Settings {
        &self.common().settings
    }

    /// All members, this one included.
    fn members(&self) -> Vec<NodeId>;

    /// The map, as far as this node has applied it.
    fn store(&self) -> &Store {
        &self.common().store
    }

    /// The last entry that the map contains.
    fn applied(&self) -> LogIndex;

    /// Whether it has applied what the group had agreed on when it started.
    fn has_caught_up(&self) -> bool;

    /// The subscriptions of its clients.
    fn hub(&self) -> &Rc<Hub> {
        &self.common().pending.hub
    }

    /// What is queued for the other nodes.
    fn links(&mut self) -> &mut Links {
        &mut self.common_mut().links
    }

    /// What is counted.
    fn metrics(&self) -> &Rc<Metrics> {
        &self.common().metrics
    }

    /// How many clients are connected.
    fn clients(&self) -> usize {
        self.common().clients
    }

    /// A client has come or gone.
    fn count_clients(&mut self, clients: usize) {
        self.common_mut().clients = clients;
    }

    // ----- for clients -----

    /// Why an operation of this version must not enter the log now, if so. Only this check admits a
    /// version newer than any in the log.
    fn objection(&mut self, version: Version) -> Option<String> {
        if let Some(why) = Founding::obstacle(self) {
            return Some(format!("TRYAGAIN {why}"));
        }
        if version <= self.links().version() {
            return None;
        }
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

    /// What has kept this node busy for long.
    fn slow_log(&self) -> &SlowLog {
        &self.common().pending.slow_log
    }

    /// The latest version that the log has or can get, going by the members that are connected.
    fn readable(&self) -> Version {
        let (links, members) = (&self.common().links, self.members());
        let reads = members.iter().filter_map(|node| links.find(*node)?.reads());
        reads.fold(Version::LATEST, Ord::min).max(links.version())
    }

    /// Takes a write, whose client hears that reply once it is applied.
    fn write(
        &mut self,
        write: &Write<'_>,
        reply: Reply,
        outbox: &Rc<Outbox>,
        protocol: Spelling,
    ) -> Taken;

    /// Takes a read that has to see everything acknowledged before; `key` is the first one.
    fn read(
        &mut self,
        question: Inquiry,
        key: Option<&[u8]>,
        outbox: &Rc<Outbox>,
        protocol: Spelling,
    ) -> Taken;

    /// Whether scripts can run here now.
    fn outlook(&mut self) -> Outlook;

    /// Shows the operations behind an entry that is applied or on its way, while the outlook is clear.
    fn show_log(&self, after: LogIndex, show: &mut dyn FnMut(LogIndex, &[u8]));

    /// Sets the mark at the next change of a key.
    fn watch(&mut self, key: &[u8], mark: &Mark) {
        self.common_mut().store.watch(key, mark);
    }

    /// Whether this node leads, as far as it knows.
    fn leads(&self) -> bool;

    /// Whether it leads, and has not applied all entries of earlier leaders yet.
    fn is_taking_over(&self) -> bool;

    /// A number that is another one when another node has led.
    fn term_number(&self) -> u64;

    /// The time at which a write is accepted now.
    fn time(&self) -> Now {
        Now::read(self.store().clock())
    }

    /// Takes a command of an operator.
    fn operate(&mut self, command: &Raft<'_>, outbox: &Rc<Outbox>, protocol: Spelling);

    /// The same, unless the command would leave the group without a sound majority.
    fn operate_guarded(&mut self, command: &Raft<'_>, outbox: &Rc<Outbox>, protocol: Spelling) {
        if let Raft::Remove { id } | Raft::Demote { id } = *command
            && let Some(text) = self.common().health.objection_to_removal(id)
        {
            return outbox.reply(|out| Encoder::new(out, protocol).error(&text));
        }
        self.operate(command, outbox, protocol);
    }

    /// The group as clients see it.
    fn topology(&self) -> Topology;

    /// The node's part in the group.
    fn raft_facts(&self) -> RaftFacts;

    /// Facts about this node. It looks at each file of the data directory.
    fn facts(&self) -> Facts {
        self.common().facts(self.raft_facts())
    }

    /// Why no clients should be sent to this node now, if so.
    fn obstacle(&self) -> Option<String>;

    /// What this node says to a request that only the leader can serve.
    fn redirect(&self, key: Option<&[u8]>, out: &mut Vec<u8>, protocol: Spelling) {
        let slot = super::gate::own_slot(self.store().shard(), key);
        Encoder::new(out, protocol).error(&self.topology().redirection(slot));
    }

    /// The same for requests whose key is not at hand any more.
    fn redirection(&self) -> String {
        let mut out = Vec::new();
        self.redirect(None, &mut out, Spelling::Resp2);
        let text = String::from_utf8_lossy(&out);
        text.trim_start_matches('-').trim_end().to_owned()
    }

    // ----- for the transport -----

    /// A peer's frame arrived.
    ///
    /// # Errors
    /// The node cannot go on.
    fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()>;

    /// More of an unfinished frame has arrived.
    fn receive_part(&mut self, from: NodeId);

    /// The connection to a peer broke.
    ///
    /// # Errors
    /// The node cannot go on.
    fn unreachable(&mut self, peer: NodeId) -> anyhow::Result<()>;

    /// There is evidence, which may be false, that a peer's process has ended.
    fn peer_down(&mut self, peer: NodeId);

    /// A peer has connected and said where it listens.
    fn greet(&mut self, hello: &Hello) {
        self.links().hint(hello);
    }

    /// A peer's address, according to itself, the operator or the group. These may differ after it
    /// has moved, so attempts rotate through them.
    fn peer_address(&mut self, peer: NodeId, attempt: usize) -> Option<Box<str>> {
        let known = self.store().address(peer.value());
        let known = known.map(|address| address.peer.clone());
        let links = self.links();
        let mut all = vec![known, links.expected(peer), links.hinted(peer)];
        all.retain(Option::is_some);
        all.dedup();
        let turn = attempt.checked_rem(all.len())?;
        all.swap_remove(turn)
    }

    // ----- for the loop -----

    /// The storage thread has done something.
    ///
    /// # Errors
    /// The node cannot go on.
    fn report(&mut self, done: Done) -> anyhow::Result<()>;

    /// When to pump at the latest.
    fn deadline(&self) -> Option<Clock>;

    /// Lets everything happen that is due. Says whether clients that found no room should try again.
    ///
    /// # Errors
    /// The node cannot go on.
    fn pump(&mut self) -> anyhow::Result<bool>;

    /// Whether work is left for the next turn.
    fn is_behind(&self) -> bool {
        self.common().is_behind
    }

    /// Whether the members have changed since this was last asked.
    fn take_members_changed(&mut self) -> bool {
        core::mem::take(&mut self.common_mut().have_members_changed)
    }

    // ----- for the end -----

    /// Whether the group goes on without this node, for good.
    fn is_removed(&self) -> bool {
        self.common().is_removed
    }

    /// Begins to hand over to another member; says whether anybody will lead instead.
    fn hand_over(&mut self) -> bool;

    /// Who leads, if it is not this node.
    fn other_leader(&self) -> Option<NodeId>;

    /// Answers all who wait: there is no time to find out what becomes of their requests.
    fn give_up(&mut self);

    /// What finishes what is being stored.
    fn into_storage(self: Box<Self>) -> Storage;
}
