//! Routing: this node executes an operation if it has the key, and otherwise forwards it.

use std::collections::BTreeMap;

use hashring::Key;
use node_io::Directory;
use replication_core::{Duration, Instant, MemberSet};
use tokio::sync::oneshot;

use super::{Link, Node, Protocol, reread};
use crate::frame::{Bytes, Message};
use crate::roster::{COPIES, Id};
use crate::scan::{Items, Scan};
use crate::value::{Answer, Operation, Slot};

/// While operations are in flight, this often those at silent nodes are looked for.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// What the reply to a forwarded read is taken to need, which bounds how many are in flight.
const READ_BYTES_GUESS: usize = 16 << 10;

/// An answer, or where it will arrive from another node.
#[derive(Debug)]
pub enum Outcome {
    /// Send it when the node is [synced](Node::is_dirty).
    Here(Answer),
    /// If the sender is dropped, the other node was lost, and the write may have taken place.
    Write(oneshot::Receiver<Answer>),
    /// If the other node is lost, the read goes to the next one.
    Read(oneshot::Receiver<Answer>),
}

impl Outcome {
    /// About how large its reply is.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Here(answer) => answer.bytes(),
            Self::Write(_) => 0,
            Self::Read(_) => READ_BYTES_GUESS,
        }
    }
}

/// The operations that are in flight at other nodes.
#[derive(Debug)]
pub(super) struct Forwards {
    pending: BTreeMap<u64, Pending>,
    last_number: u64,
    next_check: Option<Instant>,
}

#[derive(Debug)]
struct Pending {
    node: Id,
    client: oneshot::Sender<Answer>,
    /// The frame of a read, which can be repeated at another node.
    read: Option<Vec<u8>>,
}

/// What becomes of the writes at a node that does not answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Writes {
    Await,
    Abandon,
}

/// How well a node can answer for a key, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// An owner that has caught up.
    Current,
    /// An owner that has had the key, but may have missed writes.
    Behind,
    /// A node that has caught up once. It may be a former owner that still has the key.
    Established,
    /// Any of those that is slow to answer. Only a new node waits for it.
    Slow,
    /// A new node that owns the key.
    New,
}

impl Forwards {
    pub(super) fn new(last_number: u64) -> Self {
        Self {
            pending: BTreeMap::new(),
            last_number: last_number / 2,
            next_check: None,
        }
    }

    pub(super) fn handle_answer(&mut self, number: u64, answer: Answer) {
        if let Some(pending) = self.pending.remove(&number) {
            // The client may be gone.
            let _ = pending.client.send(answer);
        }
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

impl<D: Directory> Node<D> {
    /// Carries out a client's operation, here or at another node. It sees the writes that other
    /// nodes have acknowledged if the client has waited for the [`barrier`](Self::barrier).
    pub fn perform(&mut self, key: &[u8], operation: Operation<'_>) -> Outcome {
        let hash = Key::of(key);
        let node = match self.route(hash, self.view().known) {
            Some(node) if node == self.id => {
                return Outcome::Here(self.perform_here(hash, key, &operation));
            }
            Some(node) => node,
            None => return Outcome::Here(removed()),
        };
        let ((client, receiver), is_write) = (oneshot::channel(), operation.is_write());
        self.forward(node, (hash, key), operation, client);
        match is_write {
            true => Outcome::Write(receiver),
            false => Outcome::Read(receiver),
        }
    }

    /// Begins one step of a scan at all nodes that answer. See [`combine`](crate::scan::combine).
    ///
    /// # Errors
    /// The reply for the client, if keys could be missed.
    pub fn scan(
        &mut self,
        cursor: u64,
        count: u32,
        items: Items<'_>,
    ) -> Result<Vec<Outcome>, String> {
        let is_old = |(_, link): &(_, &Link)| link.protocol == Protocol::Released;
        if let Some((peer, _)) = self.links.iter().find(is_old) {
            return Err(format!(
                "ERR node {} is to be upgraded first",
                peer.number()
            ));
        }
        let peers: Vec<Id> = self
            .links
            .keys()
            .copied()
            .filter(|it| self.reaches(*it))
            .collect();
        let asked: MemberSet = peers
            .iter()
            .chain([&self.id])
            .map(|it| it.member())
            .collect();
        // A new node has not received its keys yet, so it cannot stand in for other owners.
        let is_new = |node: &&Id| self.standing(**node).0.is_empty();
        let new: MemberSet = peers
            .iter()
            .chain([&self.id])
            .filter(is_new)
            .map(|it| it.member())
            .collect();
        let members = self.view().members - new;
        if !(members - asked).is_empty() && (members - asked).len() >= COPIES.min(members.len()) {
            return Err("TRYAGAIN all owners of some keys are unreachable; see MESH.NODES".into());
        }
        let scan = Scan {
            cursor,
            count,
            items,
            asked,
        };
        let mut outcomes = vec![Outcome::Here(self.scan_here(&scan))];
        for node in peers {
            let (number, (client, receiver)) = (self.forwards.next_number(), oneshot::channel());
            let mut frame = Vec::new();
            Message::Scan(number, scan).write(&mut frame);
            if let Some(link) = self.links.get_mut(&node) {
                link.outbox.extend_from_slice(&frame);
            }
            let read = Some(frame);
            self.forwards
                .pending
                .insert(number, Pending { node, client, read });
            outcomes.push(Outcome::Read(receiver));
        }
        Ok(outcomes)
    }

    /// Answers the requests of peers whose barrier has passed, and repeats reads that are stuck.
    pub(super) fn advance_forwards(&mut self, now: Instant) {
        let waiting = self
            .links
            .iter()
            .filter(|(_, link)| !link.requests.is_empty());
        for peer in Vec::from_iter(waiting.map(|(peer, _)| *peer)) {
            while self.answer_next(peer).is_some() {}
        }
        if self.forwards.pending.is_empty() {
            self.forwards.next_check = None;
        } else if now
            >= *self
                .forwards
                .next_check
                .get_or_insert(now.saturating_add(CHECK_INTERVAL))
        {
            self.forwards.next_check = None;
            self.forwards.pending.retain(|_, it| !it.client.is_closed());
            let silent = self.links.keys().filter(|it| !self.reaches(**it));
            let silent: MemberSet = silent.map(|it| it.member()).collect();
            // A new node may have no other choice, and waits until the connection ends.
            if !self.is_new() {
                self.retry_forwards(|node| silent.contains(node.member()), Writes::Await);
            }
        }
    }

    pub(super) fn retry_forwards(&mut self, is_lost: impl Fn(Id) -> bool, writes: Writes) {
        let is_meant =
            |it: &Pending| is_lost(it.node) && (it.read.is_some() || writes == Writes::Abandon);
        let meant = self.forwards.pending.iter().filter(|(_, it)| is_meant(it));
        for number in Vec::from_iter(meant.map(|(number, _)| *number)) {
            let Some(Pending {
                client,
                read: Some(frame),
                ..
            }) = self.forwards.pending.remove(&number)
            else {
                continue;
            };
            // The part of a scan is not repeated, because the other parts depend on who was asked.
            let Some(Message::Forward(_, key, operation)) = reread(&frame) else {
                continue;
            };
            let hash = Key::of(key.0);
            match self.route(hash, self.view().known) {
                Some(node) if node == self.id => {
                    _ = client.send(self.perform_here(hash, key.0, &operation))
                }
                Some(node) => self.forward(node, (hash, key.0), operation, client),
                None => _ = client.send(removed()),
            }
        }
    }

    fn answer_next(&mut self, peer: Id) -> Option<()> {
        let is_batch_full = self.is_batch_full();
        let link = self.links.get_mut(&peer)?;
        if is_batch_full || link.is_busy() || !self.barrier.has_passed(link.requests.front()?.0) {
            return None;
        }
        let (_, frame) = link.requests.pop_front()?;
        let answer = match reread(&frame)? {
            Message::Forward(number, key, operation) => {
                Message::Answer(number, self.perform_here(Key::of(key.0), key.0, &operation))
            }
            Message::Scan(number, scan) => Message::Answer(number, self.scan_here(&scan)),
            _ => return None,
        };
        self.links.get_mut(&peer)?.send_answer(&answer);
        Some(())
    }

    fn perform_here(&mut self, hash: Key, key: &[u8], operation: &Operation<'_>) -> Answer {
        if self.storage.is_full() && operation.may_grow() {
            let id = self.id.number();
            return Answer::Error(format!(
                "OOM the disk of node {id} is full; free some space"
            ));
        }
        // It would say that the key does not exist, and a deletion would have no effect.
        if self.is_new() && !operation.may_grow() {
            return Answer::Error(
                "TRYAGAIN this node is new and reaches no node that has the key; use another node"
                    .into(),
            );
        }
        let slot = Slot {
            me: self.id.member(),
            floor: self.meta.floor,
            key,
            held: self.store.held(hash, key),
            out: &mut self.change,
        };
        let answer = slot.perform(operation);
        self.publish_change(hash);
        answer
    }

    /// Whether this node has yet to catch up for the first time.
    fn is_new(&self) -> bool {
        self.meta.settled.is_empty()
    }

    fn scan_here(&self, scan: &Scan<'_>) -> Answer {
        scan.run(&self.store, |hash| {
            self.route(hash, scan.asked) == Some(self.id)
        })
    }

    fn forward(
        &mut self,
        node: Id,
        (hash, key): (Key, &[u8]),
        operation: Operation<'_>,
        client: oneshot::Sender<Answer>,
    ) {
        let (number, is_write) = (self.forwards.next_number(), operation.is_write());
        let (message, mut frame) = (Message::Forward(number, Bytes(key), operation), Vec::new());
        message.write(&mut frame);
        let link = self.links.get_mut(&node).expect("it was reached");
        if link.repair.rounds > 0 {
            link.outbox.extend_from_slice(&frame);
        } else {
            // The other node may still lack what this one has acknowledged while they were apart.
            if self.owners.of(hash).contains(node.member()) && link.sent_ahead.insert(hash.hash()) {
                self.store
                    .sendable(hash.hash())
                    .for_each(|it| link.send_record(it));
            }
            link.send(&message);
        }
        let read = (!is_write).then_some(frame);
        self.forwards
            .pending
            .insert(number, Pending { node, client, read });
    }

    /// For which members a node has its keys, and whether it has caught up.
    fn standing(&self, node: Id) -> (MemberSet, bool) {
        match self.links.get(&node).map(|link| link.status) {
            None => (self.meta.settled, self.is_current),
            Some(Some(status)) => (status.settled, status.is_current),
            // A node of a278bbd8 does not say.
            Some(None) => (self.view().members, true),
        }
    }

    /// The best of the reachable `candidates` for a key. If no owner is reachable that is this
    /// node, which then keeps a write until it can hand it over, unless it is removed.
    fn route(&self, hash: Key, candidates: MemberSet) -> Option<Id> {
        let (owners, me) = (self.owners.of(hash), self.id.member());
        if self.is_caught_up() && owners.contains(me) {
            return Some(self.id);
        }
        let is_quick = |node: Id| node == self.id || self.reaches(node);
        let is_awaited =
            |node: &Id| self.is_new() && self.links.get(node).is_some_and(Link::is_open);
        let is_reachable =
            |node: &Id| candidates.contains(node.member()) && (is_quick(*node) || is_awaited(node));
        let (mut best, mut has_owner) = (None, false);
        for node in self.owners.in_order(hash).filter(is_reachable) {
            let ((settled, is_current), member) = (self.standing(node), node.member());
            let is_owner = owners.contains(member);
            let has_key = is_owner
                && (settled == self.view().members
                    || self.owners.among(hash, settled).contains(member));
            let rank = match has_key {
                _ if !is_quick(node) && settled.is_empty() => continue,
                _ if !is_quick(node) => Rank::Slow,
                true if is_current => Rank::Current,
                true => Rank::Behind,
                false if !settled.is_empty() => Rank::Established,
                false if is_owner => Rank::New,
                false => continue,
            };
            has_owner |= is_owner;
            // Only owners get each other's writes, so of the other nodes all must choose the same.
            let is_better = |(best, _)| rank < best || (rank == best && has_key && node == self.id);
            if best.is_none_or(is_better) {
                best = Some((rank, node));
            }
        }
        match has_owner {
            true => best.map(|(_, node)| node),
            false => self.view().members.contains(me).then_some(self.id),
        }
    }
}

fn removed() -> Answer {
    Answer::Error(
        "TRYAGAIN this node is removed and reaches no owner of the key; use another node".into(),
    )
}
