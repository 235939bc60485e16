//! One member of a group: `Raft`, its storage and a state machine.
//!
//! Your event loop waits for a frame, a client's command or the time [`Node::wake_at`]. It passes
//! in all that has arrived, and then calls [`Node::turn`]. If `handle_frame` or `turn` fails, drop
//! the node and start it again from its storage.

use std::collections::VecDeque;
use std::error::Error;
use std::{fmt, mem};

use node_io::Directory;
use raft_core::clocks::{Duration, Instant};
use raft_core::error::{ChangeError, FrameError, ProposeError};
use raft_core::quorum::NodeId;
use raft_core::{
    Change, Committed, Config, DropReason, EntryId, Event, GroupId, Identity, LogIndex, Piece,
    Raft, ReadFailure, ReadOutcome, ReadTicket, Ready, Recovered, Standing,
};

use super::storage::Storage;

pub(crate) type Result<T = (), E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

const MEMBERS_MAX: usize = 5;
const FRAME_BYTES_MAX: usize = 1_400;
const COMMAND_BYTES_MAX: usize = 1_000;
/// The memory for entries that are not compacted yet. `docs/sizing.md` says how to choose it.
const WINDOW_BYTES: usize = 64 << 10;
/// The shortest election timeout. The other timeouts are multiples of it.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(500);
/// The longest wait between two turns, in case the clock was wrong when a timeout was set.
const SLEEP_MAX: Duration = TIMEOUT.saturating_mul(2);
const CONTRADICTED: &str = "the leader lacks committed commands, because a member has started from \
    an older copy of its storage; keep this storage, which may have the only copy of them, and \
    replace this member";

/// The replicated state. The same commands must lead to the same state on every member.
pub(crate) trait StateMachine: Default {
    /// What the client of a command is told. A command that your rules reject gets an answer too.
    type Answer;

    /// An error stops this member. Return one for a command that this program cannot read: a newer
    /// program may apply it, so to skip it would let the states diverge.
    fn apply(&mut self, command: &[u8]) -> Result<Self::Answer>;
    fn snapshot(&self) -> Vec<u8>;
    fn restore(snapshot: &[u8]) -> Result<Self>;
}

/// How a node gets its group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// Creates a group, at the first start of the first node. A restart refuses it: left in the
    /// settings, it would create a second group after the loss of that node's disk.
    Bootstrap,
    /// A node with empty storage waits until the leader of this group calls [`Node::add_voter`] for
    /// it. Any other node restarts, if its storage belongs to this group.
    Join(GroupId),
    /// Takes the group from the storage, and fails with [`EmptyStorage`] if there is none.
    Restart,
}

#[derive(Debug)]
pub(crate) struct EmptyStorage;

impl fmt::Display for EmptyStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the storage is empty: join a group, or bootstrap one if none exists yet")
    }
}

impl Error for EmptyStorage {}

/// What a turn asks of your event loop.
#[derive(Debug)]
pub(crate) enum Output<'a, S: StateMachine> {
    /// Send this frame now, because the turn may go on with a sync. It may be lost, repeated or
    /// reordered.
    Send(NodeId, &'a [u8]),
    /// This proposal is committed and applied, so give its client the answer.
    Applied(EntryId, S::Answer),
    /// This node has lost the leadership, and the proposal may or may not take effect. Retry it only
    /// if it is idempotent, or use `raft_core::session`.
    Unknown(EntryId),
    /// The outcome of `raft.read`: a state with every write that was acknowledged before that call.
    Read(ReadTicket, Result<&'a S, ReadFailure>),
    /// Log it. Some mistakes show only here, such as a peer that belongs to another group.
    Event(Event),
    /// Raise an alarm: at this rate of writes, the window is too small for this member to catch up.
    Stranded(NodeId),
}

pub(crate) struct Node<S, D: Directory> {
    pub(crate) raft: Raft<Vec<u8>, MEMBERS_MAX>,
    /// It may be stale. For a linearizable read, call `raft.read` and wait for [`Output::Read`].
    pub(crate) state: S,
    storage: Storage<D>,
    /// The data of `raft.snapshot()`, which precedes the log.
    snapshot: Vec<u8>,
    /// A newer snapshot and its index, until the log can be compacted up to there.
    next_snapshot: Option<(LogIndex, Vec<u8>)>,
    /// The chunks received so far of a leader's snapshot.
    incoming: Vec<u8>,
    /// This node's proposals that have no outcome yet, oldest first.
    proposals: VecDeque<EntryId>,
}

impl<S: StateMachine, D: Directory> Node<S, D> {
    /// Starts or restarts a node. Take a new `seed` each time, such as `node_io::random()?`.
    pub(crate) fn start(
        id: NodeId,
        origin: Origin,
        directory: D,
        seed: u64,
        now: Instant,
    ) -> Result<Self> {
        let config = Config::builder(id)
            .election_timeout(TIMEOUT, TIMEOUT.saturating_mul(2))
            .heartbeat_interval(TIMEOUT.saturating_div(5))
            .persist_timeout(TIMEOUT.saturating_mul(20))
            .frame_bytes_max(FRAME_BYTES_MAX)
            .build()?;
        let window = vec![0; WINDOW_BYTES];
        let (storage, contents) = Storage::open(directory)?;

        let raft = if contents.records.is_empty() {
            match origin {
                Origin::Bootstrap => Raft::found(config, window, seed, now)?,
                Origin::Join(group) => Raft::join(config, group, window, seed, now)?,
                Origin::Restart => return Err(EmptyStorage.into()),
            }
        } else {
            let mut recovered = Recovered::new(window)?;
            for record in &contents.records {
                recovered.replay(record)?;
            }
            // The state starts empty, so the snapshot and all later commands are delivered again.
            let raft = Raft::restore(config, recovered, LogIndex::ZERO, seed, now)?;
            let group = raft.group();
            if ![Origin::Restart, Origin::Join(group)].contains(&origin) {
                let cure = "restart the node without bootstrapping or joining another";
                return Err(format!("the storage belongs to group {group}: {cure}").into());
            }
            raft
        };

        let mut node = Self {
            raft,
            state: S::default(),
            storage,
            snapshot: contents.snapshot,
            next_snapshot: None,
            incoming: Vec::new(),
            proposals: VecDeque::new(),
        };
        // A new node's identity must be durable before a leader learns it.
        node.persist(now)?;
        Ok(node)
    }

    /// The time of the next turn, if nothing arrives before.
    pub(crate) fn wake_at(&self, now: Instant) -> Instant {
        let latest = now.saturating_add(SLEEP_MAX);
        self.raft.poll_timeout().map_or(latest, |at| at.min(latest))
    }

    /// Proposes a command. A later turn reports the outcome, under the returned id.
    pub(crate) fn propose(&mut self, command: &[u8]) -> Result<EntryId, ProposeError> {
        if command.len() > COMMAND_BYTES_MAX {
            return Err(ProposeError::TooLarge {
                payload_bytes_max: COMMAND_BYTES_MAX,
            });
        }
        let id = self.raft.propose(command)?;
        self.proposals.push_back(id);
        Ok(id)
    }

    /// Handles a frame. The transport must have checked that it is intact and comes from `from`.
    pub(crate) fn handle_frame(&mut self, now: Instant, from: NodeId, frame: &[u8]) -> Result {
        match self.raft.handle_frame(now, from, frame) {
            Ok(Some(chunk)) => self.handle_chunk(now, chunk),
            Ok(None) | Err(FrameError::Malformed(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Collects the leader's snapshot in memory. It becomes durable with the next record.
    fn handle_chunk(&mut self, now: Instant, chunk: Piece<'_>) -> Result {
        let snapshot = chunk.snapshot();
        self.incoming.truncate(usize::try_from(chunk.offset())?);
        self.incoming.extend_from_slice(chunk.data());
        if chunk.is_last() && crc32fast::hash(&self.incoming) != snapshot.checksum {
            return Ok(self.raft.handle_store_failed(now, chunk.into_receipt())?);
        }

        self.raft.handle_stored(now, chunk.into_receipt())?;
        if self.raft.snapshot() == snapshot {
            // That was the last chunk, and the snapshot has replaced the log.
            self.snapshot = mem::take(&mut self.incoming);
            self.next_snapshot = None;
        }
        Ok(())
    }

    /// Does all pending work.
    pub(crate) fn turn(&mut self, now: Instant, output: &mut impl FnMut(Output<'_, S>)) -> Result {
        self.raft.handle_timeout(now)?;
        loop {
            // Nothing waits for the sync unless it has to, so a leader stores its entries while its
            // followers do. `Raft` holds back each vote and acknowledgement until it is durable.
            self.send(now, output)?;
            self.apply(output)?;
            self.report(output)?;
            if self.persist(now)? {
                continue;
            }
            // A compaction leaves a new record to store.
            if !self.compact()? {
                return Ok(());
            }
            if let Some(member) = self.raft.stranded_member() {
                output(Output::Stranded(member));
            }
        }
    }

    /// Stores all that is not durable yet, with one sync. Returns whether there was anything.
    fn persist(&mut self, now: Instant) -> Result<bool> {
        let Some(write) = self.raft.poll_persist() else {
            return Ok(false);
        };
        let ticket = self.storage.store(write, &self.snapshot)?;
        self.raft.handle_persisted(now, ticket)?;
        Ok(true)
    }

    fn send(&mut self, now: Instant, output: &mut impl FnMut(Output<'_, S>)) -> Result {
        let mut buffer = [0; FRAME_BYTES_MAX];
        while let Some(draft) = self.raft.poll_draft(now, Ready::All, &mut buffer)? {
            let frame = draft.fill(0, &self.snapshot);
            let frame = frame.ok_or("the snapshot is shorter than its record says")?;
            output(Output::Send(frame.to, frame.bytes));
        }
        Ok(())
    }

    fn apply(&mut self, output: &mut impl FnMut(Output<'_, S>)) -> Result {
        while let Some(committed) = self.raft.poll_committed() {
            match committed {
                Committed::Snapshot(_) => {
                    self.state = S::restore(&self.snapshot)
                        .map_err(|error| format!("cannot restore the snapshot: {error}"))?;
                }
                Committed::Command(entry) => {
                    let answer = self.state.apply(entry.payload).map_err(|error| {
                        format!("cannot apply a command, so upgrade this program: {error}")
                    })?;
                    // The id includes the term, because another leader may have reused the index.
                    if self.proposals.front() == Some(&entry.id) {
                        self.proposals.pop_front();
                        output(Output::Applied(entry.id, answer));
                    }
                }
            }
        }

        if !self.raft.is_leader() {
            self.proposals
                .drain(..)
                .map(Output::Unknown)
                .for_each(output);
        }
        Ok(())
    }

    fn report(&mut self, output: &mut impl FnMut(Output<'_, S>)) -> Result {
        while let Some(event) = self.raft.poll_event() {
            // This node's history differs from the leader's, so its reads would be wrong.
            if let Event::Dropped { reason, .. } = event
                && reason == DropReason::ConflictBelowCommit
            {
                return Err(CONTRADICTED.into());
            }
            output(Output::Event(event));
        }
        while let Some(outcome) = self.raft.poll_read() {
            output(match outcome {
                ReadOutcome::Ready { ticket, .. } => Output::Read(ticket, Ok(&self.state)),
                ReadOutcome::Failed { ticket, reason } => Output::Read(ticket, Err(reason)),
            });
        }
        Ok(())
    }

    /// Takes a snapshot when one is due, and compacts the log once no member needs its entries.
    /// Returns whether it has compacted.
    fn compact(&mut self) -> Result<bool> {
        if self.next_snapshot.is_none()
            && let Some(index) = self.raft.snapshot_due(COMMAND_BYTES_MAX)
        {
            self.next_snapshot = Some((index, self.state.snapshot()));
        }

        let ready = self
            .next_snapshot
            .take_if(|(index, _)| self.raft.can_compact(*index, COMMAND_BYTES_MAX));
        let Some((index, snapshot)) = ready else {
            return Ok(false);
        };
        let checksum = crc32fast::hash(&snapshot);
        self.raft.compact(index, snapshot.len() as u64, checksum)?;
        self.snapshot = snapshot;
        Ok(true)
    }

    /// Takes the next step to make a node a voter. Call it at the current leader until it returns
    /// `true`. An error says why the step is not possible now. `AlreadyMember` means that the node
    /// has lost its storage, so `remove` it first.
    pub(crate) fn add_voter(&mut self, now: Instant, node: Identity) -> Result<bool, ChangeError> {
        let member = self.raft.members().find(|member| member.identity == node);
        let change = match member.map(|member| member.standing) {
            None => Change::AddLearner(node),
            // A voter that still needs the snapshot would hold up commits.
            Some(Standing::Learner) if !self.follows_log(node.node) => return Ok(false),
            Some(Standing::Learner) => Change::Promote(node.node),
            Some(_) => return Ok(self.is_membership_committed()),
        };
        self.raft.change(now, &[change])?;
        Ok(false)
    }

    /// Takes the next step to remove a member, as `add_voter` does. Remove a member that has lost
    /// its storage before it joins again.
    ///
    /// A leader does not remove itself, because the group would then wait for an election timeout.
    /// It transfers its leadership, and the calls go on at its successor.
    pub(crate) fn remove(&mut self, now: Instant, id: NodeId) -> Result<bool, ChangeError> {
        if self.raft.members().all(|member| member.identity.node != id) {
            return Ok(self.is_membership_committed());
        }
        match self.successor().filter(|_| id == self.raft.identity().node) {
            // This is refused only if the transfer is already in progress.
            Some(successor) => _ = self.raft.transfer(now, successor),
            None => _ = self.raft.change(now, &[Change::Remove(id)])?,
        }
        Ok(false)
    }

    /// On a leader: the other voter with the longest log. Among equals it is the one that has
    /// responded last, because in an idle group a dead voter has the whole log too.
    fn successor(&self) -> Option<NodeId> {
        let others = self.raft.members().filter(|member| {
            member.standing == Standing::Voter && member.identity != self.raft.identity()
        });
        let ranked = others.filter_map(|member| {
            let progress = self.raft.progress(member.identity.node)?;
            Some((progress.matched, progress.contact, member.identity.node))
        });
        ranked.max().map(|(.., id)| id)
    }

    fn follows_log(&self, id: NodeId) -> bool {
        let needed = self.raft.base().index.max(self.raft.configuration_index());
        self.raft.matched(id).is_some_and(|index| index >= needed)
    }

    /// Whether this node leads, and no change of members is in progress.
    pub(crate) fn is_membership_committed(&self) -> bool {
        self.raft.is_established()
            && !self.raft.is_joint()
            && self.raft.configuration_index() <= self.raft.commit()
    }
}
