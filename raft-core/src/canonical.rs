//! Canonical forms for model checking: equivalent states map to the same sequence of `u64` words.
//!
//! A model checker reaches the same situation many times, with different clock values, counters and
//! node ids. `Eq` on nodes is too strict to merge those states. Dropping the times would be too
//! lax, because a vote depends on how recently the leader was heard from. A canonical form keeps
//! only what can affect the protocol, and lets the caller rename ids for symmetry reduction.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - *Hollow* means without payloads, as sent to a witness (a voter that stores none).
//! - A *quiet* node is quiescent: its idle group has stopped heartbeats.
//! - *Room* is free space in the in-memory log (the *window*).
//!
//! # Contents
//!
//! - Times are relative to now. A leader's deadlines are written as durations. So is the time since
//!   each follower last responded, capped at the check-quorum timeout. Other times are only "past"
//!   or "future", unless [`Names::is_timed`] is set.
//! - Random timeouts and write versions are omitted. So is state that is reset before its next use:
//!   follower progress on a non-leader, the attempt number outside a pre-vote, unfetched events,
//!   and the round-robin cursor.
//! - The counts of unanswered handshakes are omitted. They matter only to a driver that polls for
//!   frames, and not for messages.
//! - Read numbers are omitted, except for whether batches are consecutive. The nonce and number of
//!   a ReadIndex request are renamed by [`Names::own_question`].
//! - Members are written in the order of their new ids, so groups that differ only by a renaming
//!   have the same form.
//!
//! # Guarantee
//!
//! Two nodes with equal forms respond to the same input with messages of equal forms, and have
//! equal forms afterwards, provided that time stands still or advances to a deadline that both
//! have. The distance to a deadline is part of the form only on a leader. A timed form includes all
//! distances except the random part of an election timeout, which may expire anywhere in its range.
//!
//! Computing a form takes O(members² + log window) and does not allocate.

use clocks::{Duration, Instant};
use quorum::NodeId;

use crate::configuration::{Encoded, Seat};
use crate::entry::{Entries, Entry, EntryKind};
use crate::hollow::{HollowEntries, HollowRun};
use crate::message::{Body, ChunkData, Message};
use crate::types::{
    EntryId, GroupId, HardState, Identity, Incarnation, LogIndex, Round, Snapshot, Term,
};

/// How a canonical form renames arbitrary values, such as node ids, nonces and heartbeat [`Round`]
/// numbers.
///
/// The default methods suit a single node with no messages in flight, and keep most values as they
/// are.
pub trait Names {
    /// Renames a node. Different nodes must get different ids.
    fn node(&self, node: NodeId) -> NodeId {
        node
    }

    /// Renames this node's latest pre-vote attempt, which is compared only with replies in flight.
    /// `is_open` says whether a reply to it would still count.
    fn own_attempt(&self, attempt: u32, is_open: bool) -> u32 {
        let _ = (attempt, is_open);
        0
    }

    /// Renames a pre-vote attempt of `node`, as found in a request or a reply.
    fn attempt(&self, node: NodeId, attempt: u32) -> u32 {
        let _ = node;
        attempt
    }

    /// Renames the nonce and number of this node's pending or next ReadIndex request. They are
    /// compared only with this node's requests and replies in flight.
    #[doc(alias = "own_read_request")]
    fn own_question(&self, nonce: u64, number: u64) -> (u64, u64) {
        let _ = (nonce, number);
        (0, 0)
    }

    /// Renames a ReadIndex request of `node`, as found in a message or on the leader.
    #[doc(alias = "read_request")]
    fn question(&self, node: NodeId, nonce: u64, number: u64) -> (u64, u64) {
        let _ = node;
        (nonce, number)
    }

    /// Whether to write all nodes' times as durations, not only a leader's. Use it in a model that
    /// advances clocks step by step.
    fn is_timed(&self) -> bool {
        false
    }

    /// Renames a leader's round.
    fn round(&self, round: Round) -> Round {
        round
    }

    /// Renames a term, for example to compare groups that started at different terms.
    fn term(&self, term: Term) -> Term {
        term
    }

    /// Renames a log index, for example to compare groups that started at different indexes.
    fn index(&self, index: LogIndex) -> LogIndex {
        index
    }

    /// Renames a randomly chosen id: a group id or an incarnation.
    #[doc(alias = "random_id")]
    fn drawn(&self, number: u64) -> u64 {
        number
    }

    /// Renames a snapshot's size or checksum.
    fn contents(&self, number: u64) -> u64 {
        number
    }

    /// Renames a duration, such as a configured timeout or the time to a deadline.
    fn time(&self, time: Duration) -> Duration {
        time
    }

    /// Renames an amount of free space in a log window. A caller can merge all amounts that are
    /// larger than its model will ever use.
    fn room(&self, bytes: u32) -> u32 {
        bytes
    }

    /// Whether a detail can still affect the protocol. A node cannot know that no request or reply
    /// will reach it, but a caller that sees the whole group can.
    fn keeps(&self, detail: Detail) -> bool {
        let _ = detail;
        true
    }
}

/// A detail that a canonical form can omit, see [`Names::keeps`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Detail {
    /// The node's vote. Only a vote request in the same term can observe it.
    Vote,
    /// The node's campaign: that it is a candidate or pre-candidate, and the replies that it has
    /// received. If omitted, the node is written as a follower without a leader.
    #[doc(alias = "Campaign")]
    Asking,
}

/// The default [`Names`], which renames no nodes, terms or indexes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[doc(alias = "NoRenaming")]
pub struct AsTheyAre;

impl Names for AsTheyAre {}

/// The writer of a canonical form. Each method renames a value through `names`, and passes it to
/// `word`.
pub(crate) struct Form<'a> {
    pub(crate) names: &'a dyn Names,
    pub(crate) word: &'a mut dyn FnMut(u64),
}

impl Form<'_> {
    pub(crate) fn put(&mut self, word: u64) {
        (self.word)(word);
    }

    pub(crate) fn flag(&mut self, flag: bool) {
        self.put(u64::from(flag));
    }

    pub(crate) fn index(&mut self, index: LogIndex) {
        self.put(self.names.index(index).value());
    }

    pub(crate) fn term(&mut self, term: Term) {
        self.put(u64::from(self.names.term(term).value()));
    }

    pub(crate) fn time(&mut self, time: Duration) {
        self.put(self.names.time(time).as_micros());
    }

    /// Writes the time until a deadline in a timed form, and otherwise whether it is in the future.
    pub(crate) fn deadline(&mut self, deadline: Instant, now: Instant) {
        if self.names.is_timed() {
            self.time(deadline.saturating_since(now));
        } else {
            self.flag(now < deadline);
        }
    }

    pub(crate) fn own_read_request(&mut self, nonce: u64, number: u64) {
        let (nonce, number) = self.names.own_question(nonce, number);
        self.put(nonce);
        self.put(number);
    }

    pub(crate) fn read_request(&mut self, of: NodeId, nonce: u64, number: u64) {
        let (nonce, number) = self.names.question(of, nonce, number);
        self.put(nonce);
        self.put(number);
    }

    pub(crate) fn group(&mut self, group: GroupId) {
        self.put(self.names.drawn(group.value()));
    }

    fn incarnation(&mut self, incarnation: Incarnation) {
        self.put(self.names.drawn(incarnation.value().into()));
    }

    pub(crate) fn entry_id(&mut self, id: EntryId) {
        self.index(id.index);
        self.term(id.term);
    }

    pub(crate) fn round(&mut self, round: Round) {
        self.put(self.names.round(round).value());
    }

    pub(crate) fn room(&mut self, bytes: u32) {
        self.put(u64::from(self.names.room(bytes)));
    }

    pub(crate) fn node(&mut self, node: NodeId) {
        self.put(self.names.node(node).value());
    }

    pub(crate) fn identity(&mut self, identity: Identity) {
        self.node(identity.node);
        self.incarnation(identity.incarnation);
    }

    /// Writes a presence flag and then the value, so that `None` differs from every `Some`.
    pub(crate) fn option<T>(&mut self, value: Option<T>, put: impl FnOnce(&mut Self, T)) {
        self.flag(value.is_some());
        if let Some(value) = value {
            put(self, value);
        }
    }

    pub(crate) fn hard_state(&mut self, hard: HardState) {
        self.term(hard.term);
        let is_kept = self.names.keeps(Detail::Vote);
        self.option(hard.vote.filter(|_| is_kept), Form::identity);
    }

    pub(crate) fn snapshot(&mut self, snapshot: Snapshot) {
        self.entry_id(snapshot.last);
        self.put(self.names.contents(snapshot.size));
        self.put(self.names.contents(snapshot.checksum.into()));
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.put(bytes.len() as u64);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            for (to, from) in word.iter_mut().zip(chunk) {
                *to = *from;
            }
            self.put(u64::from_le_bytes(word));
        }
    }

    /// Writes a configuration with its members sorted by their renamed ids. Invalid bytes are
    /// written as they are.
    pub(crate) fn configuration(&mut self, bytes: &[u8]) {
        let Ok(encoded) = Encoded::decode(bytes, usize::from(u16::MAX)) else {
            self.put(u64::MAX);
            return self.bytes(bytes);
        };
        self.put(encoded.count as u64);
        self.time(encoded.stickiness);
        let mut previous = None;
        while let Some(Seat { identity, standing }) =
            next_by_renamed_id(self.names, previous, encoded.members(), |seat| {
                seat.identity.node
            })
        {
            previous = Some(self.names.node(identity.node));
            self.identity(identity);
            self.put(standing as u64);
        }
    }

    pub(crate) fn entry(&mut self, entry: &Entry<'_>) {
        self.term(entry.id.term);
        self.put(entry.kind as u64);
        match entry.kind {
            EntryKind::Configuration => self.configuration(entry.payload),
            EntryKind::Command | EntryKind::NoOp | EntryKind::Hollow => self.bytes(entry.payload),
        }
    }

    fn entries(&mut self, first: LogIndex, entries: Entries<'_>) {
        let mut non_payload_bytes = entries.len() as u64;
        for entry in entries.iter(first) {
            non_payload_bytes = non_payload_bytes.saturating_sub(entry.payload.len() as u64);
            self.entry(&entry);
        }
        // The top bit marks the end of the list. The byte count distinguishes lists that differ
        // only in trailing bytes after the last whole entry.
        self.put(non_payload_bytes | 1 << 63);
    }

    /// Writes entries without payloads, and the same end marker as `entries`.
    fn hollow(&mut self, entries: &HollowEntries<'_>) {
        let mut runs = entries.iter();
        for run in runs.by_ref() {
            self.term(run.term());
            match run {
                HollowRun::Entries { count, .. } => self.put(u64::from(count)),
                HollowRun::Configuration { payload, .. } => self.configuration(payload),
            }
        }
        self.put(runs.remainder() as u64 | 1 << 63);
    }

    /// Writes the header, a tag for the type of the body, and the body's fields.
    fn message(&mut self, from: NodeId, to: NodeId, message: &Message<'_>) {
        self.node(from);
        self.node(to);
        self.group(message.group);
        self.incarnation(message.incarnation);
        self.term(message.term);
        match &message.body {
            Body::PreVote(request) => {
                self.put(1);
                self.entry_id(request.last);
                self.put(u64::from(self.names.attempt(from, request.attempt)));
            }
            Body::PreVoteReply(reply) => {
                match reply.removed_at {
                    None => self.put(2),
                    Some(entry) => {
                        self.put(14);
                        self.entry_id(entry);
                    }
                }
                self.put(u64::from(self.names.attempt(to, reply.attempt)));
                self.flag(reply.is_granted);
            }
            Body::Vote(request) => {
                self.put(3);
                self.entry_id(request.last);
                self.flag(request.is_transfer);
            }
            Body::VoteReply(reply) => {
                self.put(4);
                self.flag(reply.is_granted);
            }
            Body::Append(append) => {
                self.put(5);
                self.entry_id(append.prev);
                self.index(append.commit);
                self.round(append.round);
                self.entries(append.prev.index.next(), append.entries);
            }
            Body::Ack(ack) => {
                self.put(6);
                self.index(ack.verified);
                self.round(ack.round);
                self.room(ack.room);
                self.option(ack.reject, |form, reject| {
                    form.index(reject.prev);
                    form.entry_id(reject.hint);
                });
                self.option(ack.chunk, |form, chunk| {
                    form.index(chunk.index);
                    form.put(chunk.stored);
                });
            }
            Body::Chunk(chunk) => {
                self.put(7);
                self.snapshot(chunk.snapshot);
                self.configuration(chunk.configuration);
                self.round(chunk.round);
                self.put(chunk.offset);
                match chunk.data {
                    ChunkData::Received(bytes) => self.bytes(bytes),
                    ChunkData::Wanted(len) => self.put(u64::from(len) | 1 << 63),
                    ChunkData::Hollow => self.put(u64::MAX),
                }
            }
            Body::ReadRequest(request) => {
                self.put(8);
                self.read_request(from, request.nonce, request.number);
            }
            Body::ReadReply(reply) => {
                self.put(9);
                self.read_request(to, reply.nonce, reply.number);
                self.index(reply.index);
            }
            Body::TimeoutNow => self.put(10),
            Body::Quiet(quiet) => {
                self.put(11);
                self.index(quiet.commit);
                self.round(quiet.round);
            }
            Body::QuietReply(reply) => {
                self.put(12);
                self.round(reply.round);
                self.flag(reply.is_quiet);
            }
            Body::Hollow(hollow) => {
                self.put(13);
                self.entry_id(hollow.prev);
                self.index(hollow.commit);
                self.round(hollow.round);
                self.hollow(&hollow.entries);
            }
        }
    }
}

/// The item with the smallest renamed id above `previous`.
pub(crate) fn next_by_renamed_id<T>(
    names: &dyn Names,
    previous: Option<NodeId>,
    items: impl Iterator<Item = T>,
    node: impl Fn(&T) -> NodeId,
) -> Option<T> {
    items
        .filter(|item| Some(names.node(node(item))) > previous)
        .min_by_key(|item| names.node(node(item)))
}

impl Entry<'_> {
    /// Writes the canonical form of this entry without its index, see [`Names`].
    #[doc(hidden)]
    pub fn canonical(&self, names: &dyn Names, word: &mut dyn FnMut(u64)) {
        Form { names, word }.entry(self);
    }
}

impl Message<'_> {
    /// Writes the canonical form of this message, in flight from `from` to `to`. See [`Names`] and
    /// [`Raft::canonical`](crate::Raft::canonical).
    #[doc(hidden)]
    pub fn canonical(
        &self,
        from: NodeId,
        to: NodeId,
        names: &dyn Names,
        word: &mut dyn FnMut(u64),
    ) {
        Form { names, word }.message(from, to, self);
    }
}
