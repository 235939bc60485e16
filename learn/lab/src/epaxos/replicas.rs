//! The state machines of `raft-core` and `paxos-core` behind one interface.

use anyhow::{Context as _, Result, bail, ensure};
use clocks::{BufferTooSmall, Canonical, DecodeError, Duration, Instant};
use paxos_core::Ticket;
use paxos_core::egalitarian::{self, Access, Command, Egalitarian, Outcome, Parts, ProposeError};
use paxos_core::multi::{self, Entry, Multi, Role, Slot};
use quorum::{Majority, NodeId};
use raft_core::{Change, Committed, Raft, Ready, Standing};

use super::sites::SITES;
use crate::nodes::{member, paxos_config};

/// One key for each site, and one that all sites share.
const KEYS: usize = SITES + 1;
pub(super) const SHARED_KEY: u8 = SITES as u8;
/// Several of the longest round trips, so that nothing is repeated and no leader is replaced.
const TIMEOUT: Duration = Duration::from_millis(2_000);
const FRAME_BYTES: usize = 1_400;
const LOG_WINDOW: usize = 1_024;

/// For each key, a hash of the requests that wrote it, in their order.
pub(super) type State = [u64; KEYS];

/// A write to one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Request {
    pub(super) id: u32,
    pub(super) key: u8,
}

impl Request {
    fn write(self, value: &mut u64) -> u32 {
        *value = value.wrapping_mul(31).wrapping_add(u64::from(self.id) + 1);
        self.id
    }
}

impl Command for Request {
    type Part = u64;
    type Output = Option<u32>;

    fn access(&self) -> Access {
        Access::NONE.write(self.key.into())
    }

    fn apply(&self, parts: &mut Parts<'_, u64>) -> Option<u32> {
        Some(self.write(parts.get_mut(self.key.into())?))
    }
}

impl Canonical for Request {
    const LEN_MAX: usize = u32::LEN_MAX + u8::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.key.put(self.id.put(buffer)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (id, rest) = u32::take(bytes)?;
        u8::take(rest).map(|(key, rest)| (Self { id, key }, rest))
    }
}

/// What a member has produced since it was last asked.
#[derive(Default)]
pub(super) struct Outputs {
    pub(super) frames: Vec<(usize, Vec<u8>)>,
    /// The requests that it has executed. EPaxos reports only the member's own.
    pub(super) executed: Vec<u32>,
}

/// A member of any of the three protocols.
pub(super) trait Replica: Sized {
    type Ticket;
    /// Whether clients have to go to the leader.
    const HAS_LEADER: bool;

    /// One member for each site, with room for a run of `requests`.
    fn group(leader: usize, requests: usize) -> Result<Vec<Self>>;
    /// Whether the group has formed, and this member takes requests.
    fn is_ready(&self) -> bool;
    /// Returns `false` if the request has to wait, because the window is full.
    fn submit(&mut self, request: Request) -> Result<bool>;
    fn receive(&mut self, now: Instant, from: usize, frame: &[u8]) -> Result<()>;
    fn wake(&mut self, now: Instant) -> Result<()>;
    fn deadline(&self) -> Option<Instant>;
    fn begin_write(&mut self) -> Option<Self::Ticket>;
    fn end_write(&mut self, now: Instant, ticket: Self::Ticket) -> Result<()>;
    fn drain(&mut self, now: Instant, outputs: &mut Outputs) -> Result<()>;
    fn state(&self) -> State;
    /// How many of its commands took EPaxos's fast path.
    fn fast_commits(&self) -> u32 {
        0
    }
}

pub(super) type EPaxos = Box<Egalitarian<Request, SITES, 64, KEYS>>;

impl Replica for EPaxos {
    type Ticket = Ticket;
    const HAS_LEADER: bool = false;

    fn group(_: usize, _: usize) -> Result<Vec<Self>> {
        let start = |site| {
            let config = egalitarian::Config {
                me: member(site),
                cluster: 1,
                timeout: TIMEOUT,
            };
            let recovered = egalitarian::Recovered::blank();
            let node = Egalitarian::restore(config, recovered, 1, Instant::ZERO)?;
            Ok(Box::new(node))
        };
        (0..SITES).map(start).collect()
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn submit(&mut self, request: Request) -> Result<bool> {
        match self.propose(request) {
            Ok(_) => Ok(true),
            Err(ProposeError::WindowFull(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn receive(&mut self, now: Instant, from: usize, frame: &[u8]) -> Result<()> {
        Ok(self.handle_frame(now, member(from), frame)?)
    }

    fn wake(&mut self, now: Instant) -> Result<()> {
        self.handle_timeout(now);
        Ok(())
    }

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn begin_write(&mut self) -> Option<Ticket> {
        Some(self.poll_persist()?.into_ticket())
    }

    fn end_write(&mut self, now: Instant, ticket: Ticket) -> Result<()> {
        Ok(self.handle_persisted(now, &ticket)?)
    }

    fn drain(&mut self, _: Instant, outputs: &mut Outputs) -> Result<()> {
        let mut buffer = [0; FRAME_BYTES];
        while let Some(frame) = self.poll_frame(&mut buffer)? {
            outputs.frames.push((frame.to.index(), frame.bytes.into()));
        }
        while let Some((_, outcome)) = self.poll_outcome() {
            let Outcome::Executed(Some(id)) = outcome else {
                bail!("EPaxos is overloaded, and a command ended as {outcome:?}: lower --rate");
            };
            outputs.executed.push(id);
        }
        Ok(())
    }

    fn state(&self) -> State {
        *self.parts()
    }

    fn fast_commits(&self) -> u32 {
        self.counters().fast_commits
    }
}

/// A member of a Multi-Paxos log, with its application's state.
pub(super) struct MultiPaxos {
    node: Box<Multi<Request, Majority, Majority, SITES, LOG_WINDOW>>,
    state: State,
}

impl Replica for MultiPaxos {
    type Ticket = Ticket;
    const HAS_LEADER: bool = true;

    fn group(leader: usize, _: usize) -> Result<Vec<Self>> {
        let start = |site| {
            let config = paxos_config(site, SITES, TIMEOUT);
            let (recovered, reluctance) = (multi::Recovered::blank(), 4 * u8::from(site != leader));
            let mut node =
                Multi::restore(config, recovered, Slot::ZERO, reluctance, 1, Instant::ZERO)?;
            ensure!(site != leader || node.campaign(Instant::ZERO), "no ballot");
            Ok(Self {
                node: Box::new(node),
                state: State::default(),
            })
        };
        (0..SITES).map(start).collect()
    }

    fn is_ready(&self) -> bool {
        self.node.role() == Role::Leader
    }

    fn submit(&mut self, request: Request) -> Result<bool> {
        ensure!(self.is_ready(), "the Multi-Paxos leader has stepped down");
        Ok(self.node.propose(request).is_ok())
    }

    fn receive(&mut self, now: Instant, from: usize, frame: &[u8]) -> Result<()> {
        Ok(self.node.handle_frame(now, member(from), frame)?)
    }

    fn wake(&mut self, now: Instant) -> Result<()> {
        self.node.handle_timeout(now);
        Ok(())
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.node.poll_timeout())
    }

    fn begin_write(&mut self) -> Option<Ticket> {
        Some(self.node.poll_persist()?.into_ticket())
    }

    fn end_write(&mut self, now: Instant, ticket: Ticket) -> Result<()> {
        Ok(self.node.handle_persisted(now, &ticket)?)
    }

    fn drain(&mut self, _: Instant, outputs: &mut Outputs) -> Result<()> {
        let mut buffer = [0; FRAME_BYTES];
        while let Some(frame) = self.node.poll_frame(&mut buffer)? {
            outputs.frames.push((frame.to.index(), frame.bytes.into()));
        }
        while let Some(chosen) = self.node.poll_chosen() {
            if let Entry::Command(request) = chosen.entry {
                let value = &mut self.state[usize::from(request.key)];
                outputs.executed.push(request.write(value));
            }
        }
        // Half of the window stays for members that lag.
        let old = self.node.applied().since(Slot::new(LOG_WINDOW as u64 / 2));
        self.node.compact(Slot::new(old));
        Ok(())
    }

    fn state(&self) -> State {
        self.state
    }
}

/// Its members have the ids 1 to 5, and its window holds the whole run.
pub(super) struct RaftLog {
    node: Box<Raft<Vec<u8>, SITES>>,
    state: State,
    /// The voters that the bootstrap node adds once it leads.
    joining: Vec<Change>,
}

fn node_id(site: usize) -> NodeId {
    NodeId::new(site as u64 + 1)
}

impl Replica for RaftLog {
    type Ticket = raft_core::Ticket;
    const HAS_LEADER: bool = true;

    fn group(leader: usize, requests: usize) -> Result<Vec<Self>> {
        let config = |site| {
            raft_core::Config::builder(node_id(site))
                .election_timeout(TIMEOUT, TIMEOUT.saturating_mul(2))
                .heartbeat_interval(TIMEOUT.saturating_div(4))
                .frame_bytes_max(FRAME_BYTES)
                .build()
        };
        let window = || vec![0; 64 * requests + (64 << 10)];
        let replica = |node, joining| Self {
            node: Box::new(node),
            state: State::default(),
            joining,
        };
        let first = Raft::found(config(leader)?, window(), 1, Instant::ZERO)?;
        let (mut group, mut joining) = (Vec::new(), Vec::new());
        for site in (0..SITES).filter(|site| *site != leader) {
            let seed = site as u64 + 2;
            let node = Raft::join(config(site)?, first.group(), window(), seed, Instant::ZERO)?;
            joining.push(Change::AddVoter(node.identity()));
            group.push(replica(node, Vec::new()));
        }
        group.insert(leader, replica(first, joining));
        Ok(group)
    }

    fn is_ready(&self) -> bool {
        let members = self.node.members();
        let voters = members.filter(|seat| seat.standing == Standing::Voter);
        self.node.is_established() && voters.count() == SITES
    }

    fn submit(&mut self, request: Request) -> Result<bool> {
        let mut buffer = [0; Request::LEN_MAX];
        self.node.propose(request.to_bytes(&mut buffer)?)?;
        Ok(true)
    }

    fn receive(&mut self, now: Instant, from: usize, frame: &[u8]) -> Result<()> {
        let chunk = self.node.handle_frame(now, node_id(from), frame)?;
        ensure!(chunk.is_none(), "a Raft follower has received a snapshot");
        Ok(())
    }

    fn wake(&mut self, now: Instant) -> Result<()> {
        Ok(self.node.handle_timeout(now)?)
    }

    fn deadline(&self) -> Option<Instant> {
        self.node.poll_timeout()
    }

    fn begin_write(&mut self) -> Option<raft_core::Ticket> {
        Some(self.node.poll_persist()?.into_ticket())
    }

    fn end_write(&mut self, now: Instant, ticket: raft_core::Ticket) -> Result<()> {
        Ok(self.node.handle_persisted(now, ticket)?)
    }

    fn drain(&mut self, now: Instant, outputs: &mut Outputs) -> Result<()> {
        let (node, mut buffer) = (&mut self.node, [0; FRAME_BYTES]);
        if !self.joining.is_empty() && node.is_established() {
            node.force_change(&std::mem::take(&mut self.joining))?;
        }
        while let Some(draft) = node.poll_draft(now, Ready::All, &mut buffer)? {
            let frame = draft.fill(0, &[]);
            let frame = frame.context("a Raft follower needs a snapshot")?;
            let to = frame.to.value() as usize - 1;
            outputs.frames.push((to, frame.bytes.into()));
        }
        while let Some(committed) = node.poll_committed() {
            let entry = match committed {
                Committed::Command(entry) => entry,
                Committed::Snapshot(_) => bail!("a Raft follower has received a snapshot"),
            };
            let request = Request::from_bytes(entry.payload)?;
            let value = &mut self.state[usize::from(request.key)];
            outputs.executed.push(request.write(value));
        }
        while node.poll_event().is_some() {}
        Ok(())
    }

    fn state(&self) -> State {
        self.state
    }
}
