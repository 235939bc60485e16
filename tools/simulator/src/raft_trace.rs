//! Writes what simulated Raft nodes do, for the checker that is built from the proved model.
//!
//! The checker is `tools/proof/Raft/Check.lean` in the repository. The trace holds only what a
//! driver sees: a node's inputs, its messages and writes, and its public accessors.
//!
//! A run begins with `seed S`, and the trace ends with `end`. Every other line is one step: a word,
//! the node, and numbers. Each incarnation is a node, numbered from 1, and 0 means none. A set of
//! voters is a bit set. An entry is its term, a hash, and its incoming and outgoing voters if it is
//! a configuration.
//!
//! | word | numbers |
//! |---|---|
//! | `request` | term, last index, last term |
//! | `vote` | term, candidate |
//! | `append` | term, round, previous index and term, commit index, entries |
//! | `chunk` | term, round, the snapshot's index and term |
//! | `ack` | term, round, verified index |
//! | `write` | term, vote, last index |
//! | `read` | |
//! | `ready` | the step of the `read`, the read index |
//! | `got-request`, `got-append`, `got-chunk`, `got-ack` | the sender, then as it was sent |
//! | `got-vote`, `got-read` | the sender, term |
//! | `stored` | the index of a snapshot, of which a chunk is stored |
//! | `start`, `synced`, `call` | |
//!
//! The last four rows are calls into the node. They go on with `|` and its state: term, vote, role,
//! the commit, durable and verified indexes, incoming and outgoing voters, and the log as an index,
//! its term and the entries after it. Entries up to that index are compacted or unchanged.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;

use raft_core::message::Body;
use raft_core::{Entry, EntryId, EntryKind, Identity, LogIndex, Message, Role, Standing, Write};

use crate::model::{Configuration, Input};
use crate::oracle::{Bench, Violation};
use crate::world::chain::hash_bytes;
use crate::world::host::{Host, Machine, node};
use crate::world::stats::Stats;
use crate::world::swarm::{HOSTS_MAX, Swarm};
use crate::world::{Options, Progress, Share, World};

/// The checker's time for a step grows with the log, so a run is cut off after this many steps.
const RUN_STEPS_MAX: u64 = 20_000;

/// A run is also cut off before its incarnations outgrow a bit set.
const NODES_MAX: usize = 60;

/// An oracle ended a trace.
#[derive(Clone, Debug)]
pub struct Stopped {
    /// The seed of the last run.
    pub seed: u64,
    /// The number of steps in all runs.
    pub steps: u64,
    /// What the oracle found.
    pub violation: Violation,
}

/// Writes the runs of `first_seed` and the following seeds, until there are at least `steps` steps
/// or one of the `oracles` fails.
///
/// # Errors
///
/// If `out` fails.
pub fn write(
    first_seed: u64,
    steps: u64,
    oracles: Bench,
    out: &mut impl io::Write,
) -> io::Result<Option<Stopped>> {
    write_and_count(first_seed, steps, oracles, out, &mut Stats::default())
}

/// As [`write()`], and adds the counters of the runs to `stats`.
///
/// # Errors
///
/// If `out` fails.
#[doc(hidden)]
pub fn write_and_count(
    first_seed: u64,
    steps: u64,
    oracles: Bench,
    out: &mut impl io::Write,
    stats: &mut Stats,
) -> io::Result<Option<Stopped>> {
    let options = Options {
        bench: oracles,
        reference: Share::Every,
        ..Options::default()
    };
    let (mut world, mut seed, mut written) = (World::blank(), first_seed, 0);
    let mut stopped = None;
    while written < steps && stopped.is_none() {
        writeln!(out, "seed {seed}")?;
        // The model has neither leases nor witnesses.
        let swarm = Swarm {
            lease_drift_ppm: None,
            witnesses: 0,
            ..options.swarm(seed)
        };
        world.oracles.tracer = Some(Box::default());
        let mut result = world
            .reset_as(swarm, seed, options)
            .map(|()| Progress::Goes);
        while let Some(tracer) = &mut world.oracles.tracer {
            out.write_all(tracer.text.as_bytes())?;
            tracer.text.clear();
            let is_long = tracer.steps >= RUN_STEPS_MAX.min(steps - written);
            if result != Ok(Progress::Goes) || is_long || tracer.nodes.len() >= NODES_MAX {
                written += tracer.steps;
                break;
            }
            result = world.step();
        }
        stats.merge(world.stats());
        stopped = result.err().map(|violation| Stopped {
            seed,
            steps: written,
            violation,
        });
        seed = seed.wrapping_add(1);
    }
    writeln!(out, "end")?;
    out.flush()?;
    Ok(stopped)
}

/// Collects the lines of one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tracer {
    text: String,
    steps: u64,
    nodes: Vec<Identity>,
    /// The entries of each host as they were last written, with their hashes.
    logs: [Vec<(EntryId, u64)>; HOSTS_MAX],
    /// The step at which each client's read began.
    reads: BTreeMap<u64, u64>,
}

impl Tracer {
    /// A host came up.
    pub(crate) fn on_start(&mut self, host: usize, raft: &Machine) {
        self.logs[host].clear();
        self.begin("start", raft.identity());
        self.end_with_state(host, raft);
    }

    /// A call into a node has returned.
    pub(crate) fn on_step(&mut self, host: usize, input: &Input<'_>, raft: &Machine) {
        let me = raft.identity();
        match input {
            // Delivery changes nothing that the model has.
            Input::Deliver => return,
            Input::Message(from, message) => match word(&message.body) {
                Some(word) => {
                    self.begin(&format!("got-{word}"), me);
                    let sender = self.number(Identity::new(*from, message.incarnation));
                    self.put([sender]);
                    self.put_message(message);
                }
                None => self.begin("call", me),
            },
            Input::Persisted(_) => self.begin("synced", me),
            Input::Stored(snapshot) => {
                self.begin("stored", me);
                self.put([snapshot.last.index.value()]);
            }
            Input::Nothing
            | Input::Timeout
            | Input::Campaign
            | Input::Propose
            | Input::Reconfigure
            | Input::Compact(_)
            | Input::PersistFailed
            | Input::Unreachable => self.begin("call", me),
        }
        self.end_with_state(host, raft);
    }

    /// A message leaves a host.
    pub(crate) fn on_frame(&mut self, sender: &Host, to: usize, message: &Message<'_>) {
        let (Some(raft), Some(word)) = (&sender.raft, word(&message.body)) else {
            return;
        };
        if matches!(message.body, Body::ReadRequest(_)) {
            return;
        }
        self.begin(word, raft.identity());
        self.put_message(message);
        if matches!(message.body, Body::VoteReply(_)) {
            // A reply does not name the incarnation that it is for.
            let candidate = raft.hard_state().vote.filter(|vote| vote.node == node(to));
            let candidate = candidate.map_or(0, |candidate| self.number(candidate));
            self.put([candidate]);
        }
        self.text.push('\n');
    }

    /// A node hands a write to its driver.
    pub(crate) fn on_write(&mut self, me: Identity, write: &Write<'_>) {
        let hard = write.hard_state();
        self.begin("write", me);
        let vote = hard.vote.map_or(0, |vote| self.number(vote));
        self.put([hard.term.value().into(), vote, write.last().value()]);
        self.text.push('\n');
    }

    /// A client's read begins.
    pub(crate) fn on_read(&mut self, me: Identity, request: u64) {
        self.begin("read", me);
        self.reads.insert(request, self.steps);
        self.text.push('\n');
    }

    /// That read may be served.
    pub(crate) fn on_ready(&mut self, me: Identity, request: u64, index: LogIndex) {
        self.begin("ready", me);
        let began = self.reads.remove(&request).unwrap_or(self.steps);
        self.put([began, index.value()]);
        self.text.push('\n');
    }

    fn number(&mut self, identity: Identity) -> u64 {
        let known = self.nodes.iter().position(|other| *other == identity);
        let position = known.unwrap_or_else(|| {
            self.nodes.push(identity);
            self.nodes.len() - 1
        });
        position as u64 + 1
    }

    fn begin(&mut self, word: &str, me: Identity) {
        self.steps += 1;
        self.text.push_str(word);
        let me = self.number(me);
        self.put([me]);
    }

    fn put<const N: usize>(&mut self, numbers: [u64; N]) {
        for number in numbers {
            let _ = write!(self.text, " {number}");
        }
    }

    fn put_id(&mut self, id: EntryId) {
        self.put([id.index.value(), id.term.value().into()]);
    }

    fn put_voters(&mut self, seats: impl Iterator<Item = (Identity, Standing)>) {
        let (mut incoming, mut outgoing, mut is_joint) = (0, 0, false);
        for (identity, standing) in seats {
            let number = self.number(identity);
            incoming |= u64::from(standing.is_in_incoming()) << number;
            outgoing |= u64::from(standing.is_in_outgoing()) << number;
            is_joint |= standing.is_transitional();
        }
        self.put([incoming, if is_joint { outgoing } else { 0 }]);
    }

    fn put_entry(&mut self, entry: &Entry<'_>) {
        self.put([entry.id.term.value().into(), hash(entry)]);
        let is_configuration = entry.kind == EntryKind::Configuration;
        let decoded = is_configuration.then(|| Configuration::decode(entry.payload));
        self.put_voters(decoded.iter().flatten().flat_map(Configuration::seats));
    }

    fn put_message(&mut self, message: &Message<'_>) {
        self.put([message.term.value().into()]);
        if let Body::Vote(request) = &message.body {
            self.put_id(request.last);
        } else if let Body::Append(append) = &message.body {
            self.put([append.round.value()]);
            self.put_id(append.prev);
            self.put([append.commit.value()]);
            for entry in append.entries.iter(append.prev.index.next()) {
                self.put_entry(&entry);
            }
        } else if let Body::Chunk(chunk) = &message.body {
            self.put([chunk.round.value()]);
            self.put_id(chunk.snapshot.last);
        } else if let Body::Ack(ack) = &message.body {
            self.put([ack.round.value(), ack.verified.value()]);
        }
    }

    fn end_with_state(&mut self, host: usize, raft: &Machine) {
        self.text.push_str(" |");
        let hard = raft.hard_state();
        let vote = hard.vote.map_or(0, |vote| self.number(vote));
        let role = match raft.role() {
            Role::Follower | Role::PreCandidate => u64::from(raft.verified().is_some()),
            Role::Candidate => 2,
            Role::Leader => 3,
        };
        self.put([hard.term.value().into(), vote, role]);
        let verified = raft.verified().unwrap_or_default();
        self.put([raft.commit(), raft.durable(), verified].map(LogIndex::value));
        self.put_voters(raft.members().map(|seat| (seat.identity, seat.standing)));

        // The whole window is read each time, so that a change of an old entry shows too.
        let base = raft.base();
        let indexes = base.index.value() + 1..=raft.last().index.value();
        let entries = indexes.filter_map(|index| raft.entry(LogIndex::new(index)));
        let log: Vec<_> = entries.clone().map(|e| (e.id, hash(&e))).collect();
        let before = self.logs[host].iter();
        let before = before.skip_while(|(id, _)| id.index <= base.index);
        let same = before.zip(&log).take_while(|(old, new)| old == new).count();
        self.put_id(log[..same].last().map_or(base, |(id, _)| *id));
        for entry in entries.skip(same) {
            self.put_entry(&entry);
        }
        self.logs[host] = log;
        self.text.push('\n');
    }
}

/// The word for a message, if the model has a use for more than its term.
fn word(body: &Body<'_>) -> Option<&'static str> {
    match body {
        Body::Vote(_) => Some("request"),
        Body::VoteReply(reply) => reply.is_granted.then_some("vote"),
        Body::Append(_) => Some("append"),
        Body::Chunk(_) => Some("chunk"),
        Body::Ack(_) => Some("ack"),
        Body::ReadRequest(_) => Some("read"),
        Body::PreVote(_)
        | Body::PreVoteReply(_)
        | Body::ReadReply(_)
        | Body::Hollow(_)
        | Body::TimeoutNow
        | Body::Quiet(_)
        | Body::QuietReply(_) => None,
    }
}

/// 32 bits that stand for an entry's kind and payload.
fn hash(entry: &Entry<'_>) -> u64 {
    (hash_bytes(entry.payload) >> 32) ^ entry.kind as u64
}
