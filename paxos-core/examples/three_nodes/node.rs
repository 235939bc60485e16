//! One node: the order of the calls around [`Multi`].
//!
//! Your event loop waits for a packet, a client's command or the time [`Node::deadline`]. It passes
//! in all that has arrived, and then calls [`Node::turn`]. If `handle` or `turn` fails, drop the
//! node and start it again from its storage.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::net::SocketAddr;

use paxos_core::clocks::{Duration, Instant, Jitter};
use paxos_core::multi::{Multi, ReadState, ReadTicket, Recovered, Role, Slot, SlotVote};
use paxos_core::quorum::systems::{Sizes, Threshold};
use paxos_core::quorum::{Member, MemberSet};
use paxos_core::{Ballot, Config, Epoch};

use super::catch_up::{History, Snapshot};
use super::fetch::{Fetch, Fetched};
use super::interface::{Event, Id, Output, Packet, Refusal, Storage};
use super::state::{Decision, Identity, Result, State, StateMachine, Value, encode};

const MEMBERS_MAX: usize = 5;
/// A snapshot is due after half of these slots, so a large state needs a large window.
pub(crate) const WINDOW: usize = 1_024;
/// The payload of a packet. It must be at least `Log::FRAME_BYTES_MIN`.
pub(crate) const PACKET_BYTES: usize = 1_400;
/// The timeout of `Multi`, and the time between two statuses. The other timeouts are multiples.
const TIMEOUT: Duration = Duration::from_millis(50);
/// A node that has sent no status for this long counts as down.
pub(crate) const SILENCE_MAX: Duration = TIMEOUT.saturating_mul(10);
/// How long a leader refuses commands while it hands over.
const HANDOVER_MAX: Duration = TIMEOUT.saturating_mul(10);

type Log = Multi<Value, Threshold, Threshold, MEMBERS_MAX, WINDOW, Vec<SlotVote<Value>>>;

/// The latest status of another node.
struct Heard {
    at: Instant,
    applied: u64,
}

pub(crate) struct Node<S> {
    pub(crate) me: Identity,
    /// It may be stale. For a linearizable read, call [`Node::read`].
    pub(crate) state: State<S>,
    /// Only a member has a log.
    pub(crate) log: Option<Log>,
    /// The epoch for which `log` was opened, and its members. Within a turn, `state` may be ahead.
    epoch: Epoch,
    members: Vec<Identity>,
    history: History,
    fetch: Option<Fetch>,
    /// The nodes that respond, including those that are about to join or have left.
    heard: BTreeMap<Identity, Heard>,
    /// Until this time a silent member does not count as down, because the epoch is new here.
    grace_until: Instant,
    /// The members that respond, with this one, are no majority.
    is_cut_off: bool,
    /// This node's proposals that have no outcome yet, oldest first.
    proposals: VecDeque<(Id, Ballot, Slot)>,
    reads: Vec<(Id, ReadTicket)>,
    next_id: u64,
    /// The member that is asked to take over once all proposals have an outcome.
    successor: Option<Identity>,
    handover_until: Instant,
    /// This node has led the previous epoch, and has not campaigned in this one yet.
    has_led: bool,
    outbox: Vec<(Identity, Packet)>,
    events: Vec<Event>,
    reported_leader: Option<SocketAddr>,
    next_tick: Instant,
    seeds: Jitter,
    buffer: Vec<u8>,
}

impl<S: StateMachine> Node<S> {
    /// Starts from the disk alone. Take `seed` from an entropy source.
    pub(crate) fn start(
        me: Identity,
        disk: &impl Storage,
        seed: u64,
        now: Instant,
    ) -> Result<Self> {
        let (state, history) = load(&disk.snapshot()?)?;
        let mut node = Self {
            me,
            epoch: state.epoch()?,
            members: Vec::new(),
            state,
            log: None,
            history,
            fetch: None,
            heard: BTreeMap::new(),
            grace_until: now,
            is_cut_off: false,
            proposals: VecDeque::new(),
            reads: Vec::new(),
            next_id: 0,
            successor: None,
            handover_until: now,
            has_led: false,
            outbox: Vec::new(),
            events: Vec::new(),
            reported_leader: None,
            next_tick: now,
            seeds: Jitter::new(seed),
            buffer: vec![0; Recovered::<Value, WINDOW>::RECORD_BYTES_MAX],
        };
        node.open_log(disk, now)?;
        Ok(node)
    }

    /// Opens the log in the epoch of the state, which must be durable.
    fn open_log(&mut self, disk: &impl Storage, now: Instant) -> Result {
        self.epoch = self.state.epoch()?;
        self.members = self.state.members.clone();
        self.grace_until = now.saturating_add(SILENCE_MAX);
        self.log = None;
        let me = self.member(self.me);
        self.events.push(Event::EpochBegan {
            epoch: self.epoch.number(),
            is_member: me.is_some(),
        });
        let Some(me) = me else {
            return Ok(());
        };

        let mut recovered = Recovered::blank_in(vec![SlotVote::EMPTY; WINDOW])?;
        for record in disk.records()? {
            recovered.replay(&record)?;
        }
        let majority = self.members.len() / 2 + 1;
        let sizes = Sizes {
            read: majority,
            write: majority,
        };
        let rule = sizes.among(MemberSet::first(self.members.len()))?;
        let config = Config::new(me, self.epoch, rule, MemberSet::EMPTY, TIMEOUT)?;
        let applied = Slot::new(self.state.applied);
        let seed = self.seeds.next_u64();
        // `restore` ignores the records of earlier epochs.
        self.log = Some(Log::restore(config, recovered, applied, 0, seed, now)?);
        Ok(())
    }

    fn member(&self, node: Identity) -> Option<Member> {
        Member::new(self.members.iter().position(|member| *member == node)?)
    }

    fn leader(&self) -> Option<Identity> {
        let leader = self.log.as_ref()?.leader()?;
        self.members.get(leader.index()).copied()
    }

    /// The log and its ballot, if this node leads and hears a majority. `Multi` goes on leading
    /// without one, and its clients would wait until the others return.
    pub(crate) fn leading(&mut self) -> Result<(&mut Log, Ballot), Refusal> {
        if self.is_cut_off {
            return Err(Refusal::CutOff);
        }
        let other = self.leader().filter(|leader| *leader != self.me);
        let log = self.log.as_mut().filter(|log| log.role() == Role::Leader);
        let leading = log.and_then(|log| log.ballot().map(|ballot| (log, ballot)));
        leading.ok_or(Refusal::NotLeader(other.map(|leader| leader.address)))
    }

    /// Proposes a command. A later turn reports the outcome, under the returned id.
    pub(crate) fn propose(&mut self, now: Instant, command: &[u8]) -> Result<Id, Refusal> {
        let command = Value::new(command).map_err(|_| Refusal::TooLarge)?;
        let is_handing_over = now < self.handover_until;
        let (log, ballot) = self.leading()?;
        if is_handing_over {
            return Err(Refusal::Busy);
        }
        let slot = log.propose(command).map_err(|_| Refusal::Busy)?;
        self.next_id += 1;
        self.proposals.push_back((Id(self.next_id), ballot, slot));
        Ok(Id(self.next_id))
    }

    /// Starts a linearizable read. A later turn reports the outcome, under the returned id.
    pub(crate) fn read(&mut self) -> Result<Id, Refusal> {
        let ticket = self.leading()?.0.read().map_err(|_| Refusal::Busy)?;
        self.next_id += 1;
        self.reads.push((Id(self.next_id), ticket));
        Ok(Id(self.next_id))
    }

    /// Takes the next step to add a node. Call it at the current leader until it returns `true`.
    pub(crate) fn add(&mut self, node: Identity) -> Result<bool, Refusal> {
        let window_start = self.leading()?.0.window().start.number();
        if self.members.contains(&node) {
            return Ok(true);
        }
        if self.members.iter().any(|it| it.address == node.address) {
            return Err(Refusal::AddressTaken);
        }
        let members = [&self.members[..], &[node]].concat();
        match self.heard.get(&node) {
            // A status makes the node fetch the state, and send its own status from then on.
            None => self.outbox.push((node, self.status())),
            // A member that still needs the snapshot would hold up the group.
            Some(heard) if heard.applied < window_start => {}
            Some(_) => {
                self.check_members(&members)?;
                self.stop(&members)?;
            }
        }
        Ok(false)
    }

    /// Takes the next step to remove a member, as `add` does. Keep that member running until the
    /// result is `true`: the next epoch then has a leader, so a majority has stored the state.
    ///
    /// A leader does not remove itself, because the group would then wait for an election. It hands
    /// over, and the calls go on at its successor.
    pub(crate) fn remove(&mut self, now: Instant, node: Identity) -> Result<bool, Refusal> {
        self.leading()?;
        let others = Vec::from_iter(self.members.iter().copied().filter(|it| *it != node));
        if others.len() == self.members.len() {
            return Ok(true);
        }
        self.check_members(&others)?;
        if node != self.me {
            return self.stop(&others).map(|()| false);
        }
        // In an idle group a dead member holds every slot too, so the latest status breaks a tie.
        let rank = |other| {
            let held = self.log.as_ref()?.held(self.member(other)?)?;
            Some((held, self.heard.get(&other)?.at, other))
        };
        let (.., successor) = others
            .into_iter()
            .filter_map(rank)
            .max()
            .ok_or(Refusal::NoMajority)?;
        self.successor = Some(successor);
        self.handover_until = now.saturating_add(HANDOVER_MAX);
        Ok(false)
    }

    /// An epoch that cannot elect a leader could never be ended.
    fn check_members(&self, members: &[Identity]) -> Result<(), Refusal> {
        if !(1..=MEMBERS_MAX).contains(&members.len()) {
            return Err(Refusal::MemberCount);
        }
        if !self.hears_majority(members) {
            return Err(Refusal::NoMajority);
        }
        Ok(())
    }

    fn hears_majority(&self, members: &[Identity]) -> bool {
        let responds = |it: &&Identity| **it == self.me || self.heard.contains_key(it);
        members.iter().filter(responds).count() > members.len() / 2
    }

    /// Proposes to end the epoch. The stop names the next members, with their addresses.
    fn stop(&mut self, members: &[Identity]) -> Result<(), Refusal> {
        let value = encode(&members).ok().and_then(|it| Value::new(&it).ok());
        let stopped = self.leading()?.0.stop(value.ok_or(Refusal::TooLarge)?);
        stopped.map(drop).map_err(|_| Refusal::Busy)
    }

    /// The time of the next turn, if nothing arrives before.
    pub(crate) fn deadline(&self) -> Instant {
        let timeout = self.log.as_ref().map_or(self.next_tick, Log::poll_timeout);
        timeout.min(self.next_tick)
    }

    /// Handles a packet. The transport must have checked that it is intact and comes from `from`.
    pub(crate) fn handle(
        &mut self,
        disk: &mut impl Storage,
        now: Instant,
        from: Identity,
        packet: Packet,
    ) -> Result {
        if from.group != self.me.group {
            self.events.push(Event::WrongGroup(from.address));
            return Ok(());
        }
        match packet {
            Packet::Frame(epoch, bytes) => {
                // In another epoch, the sender may have another position.
                let sender = self.member(from).filter(|_| epoch == self.epoch.number());
                if let (Some(log), Some(sender)) = (&mut self.log, sender) {
                    // A frame that is refused changes nothing.
                    _ = log.handle_frame(now, sender, &bytes);
                }
            }
            Packet::Status {
                epoch,
                window_start,
                applied,
            } => {
                self.heard.insert(from, Heard { at: now, applied });
                // A follower compacts sooner than its leader, which may still repeat those slots.
                let leader = self.leader().filter(|it| self.heard.contains_key(it));
                let is_compacted =
                    window_start > self.state.applied && leader.is_none_or(|it| it == from);
                let is_behind = epoch > self.epoch.number() || is_compacted;
                if is_behind && self.fetch.is_none() {
                    self.request(Fetch::new(from, self.state.applied));
                }
                // The last leader campaigns as soon as another member has entered the new epoch.
                // That is sooner than an election would begin.
                if epoch == self.epoch.number()
                    && self.member(from).is_some()
                    && mem::take(&mut self.has_led)
                    && let Some(log) = self.log.as_mut().filter(|log| log.leader().is_none())
                {
                    log.campaign(now);
                }
            }
            Packet::Request(request) => {
                let reply = self.history.answer(from, request);
                self.outbox.push((from, Packet::Reply(request, reply)));
            }
            Packet::Reply(request, reply) => {
                if let Some(fetch) = self.fetch.take_if(|it| it.awaits(from, request)) {
                    let fetched = fetch.handle_reply(reply, self.state.applied);
                    self.handle_fetched(disk, from, fetched)?;
                    self.checkpoint(disk, now)?;
                }
            }
            Packet::TakeOver => {
                if self.leader() == Some(from)
                    && let Some(log) = &mut self.log
                {
                    log.campaign(now);
                }
            }
        }
        Ok(())
    }

    /// Does all pending work.
    pub(crate) fn turn(
        &mut self,
        disk: &mut impl Storage,
        now: Instant,
        output: &mut impl FnMut(Output<'_, S>),
    ) -> Result {
        if now >= self.next_tick {
            self.next_tick = now.saturating_add(TIMEOUT);
            self.heard
                .retain(|_, it| now.saturating_since(it.at) < SILENCE_MAX);
            self.history
                .retain_transfers(|it| self.heard.contains_key(it));
            self.send_status();
            if let Some(fetch) = self.fetch.take().and_then(Fetch::retry) {
                self.request(fetch);
            }
        }
        self.is_cut_off =
            self.log.is_some() && now >= self.grace_until && !self.hears_majority(&self.members);
        if let Some(log) = &mut self.log {
            log.handle_timeout(now);
        }
        loop {
            // Nothing waits for the sync unless it has to, so a leader stores its votes while its
            // followers do. `Multi` holds back each promise and vote until it is durable.
            self.apply_chosen(output)?;
            self.report(output);
            self.send(output)?;
            if !self.persist(disk, now)? && !self.checkpoint(disk, now)? {
                return Ok(());
            }
        }
    }

    /// Stores all that is not durable yet, with one sync. Returns whether there was anything.
    fn persist(&mut self, disk: &mut impl Storage, now: Instant) -> Result<bool> {
        if let Some(log) = &mut self.log
            && let Some(write) = log.poll_persist()
        {
            disk.append_record(write.record(&mut self.buffer)?)?;
            let ticket = write.into_ticket();
            log.handle_persisted(now, &ticket)?;
            return Ok(true);
        }
        Ok(false)
    }

    fn send(&mut self, output: &mut impl FnMut(Output<'_, S>)) -> Result {
        while let Some(log) = &mut self.log
            && let Some(frame) = log.poll_frame(&mut self.buffer[..PACKET_BYTES])?
        {
            let packet = Packet::Frame(self.epoch.number(), frame.bytes.to_vec());
            output(Output::Send(self.members[frame.to.index()].address, packet));
        }
        if let Some(successor) = self.successor.take_if(|_| self.proposals.is_empty()) {
            self.outbox.push((successor, Packet::TakeOver));
        }
        for (to, packet) in self.outbox.drain(..) {
            output(Output::Send(to.address, packet));
        }
        Ok(())
    }

    fn apply_chosen(&mut self, output: &mut impl FnMut(Output<'_, S>)) -> Result {
        // A slot holds this node's proposal only if it is chosen in the ballot of that proposal. An
        // entry from a peer does not say in which ballot it was chosen.
        let ballot = self.leading().ok().map(|(_, ballot)| ballot);
        while let Some(&(id, own, slot)) = self.proposals.front()
            && (Some(own) != ballot || slot.number() < self.state.applied)
        {
            self.proposals.pop_front();
            output(Output::Unknown(id));
        }

        while let Some(chosen) = self.log.as_mut().and_then(Log::poll_chosen) {
            let (slot, decision) = (chosen.slot, Decision::from(chosen.entry));
            if let Some(answer) = self.apply(slot.number(), decision)?
                && let Some(&(id, _, own)) = self.proposals.front()
                && own == slot
            {
                self.proposals.pop_front();
                output(Output::Applied(id, answer));
            }
        }
        Ok(())
    }

    fn apply(&mut self, slot: u64, decision: Decision) -> Result<Option<S::Answer>> {
        // An entry may arrive both from the log and from a peer.
        if slot != self.state.applied {
            return Ok(None);
        }
        let answer = self.state.apply(&decision)?;
        self.history.push(decision);
        Ok(answer)
    }

    fn report(&mut self, output: &mut impl FnMut(Output<'_, S>)) {
        self.reads.retain(|(id, ticket)| {
            match self.log.as_ref().map(|log| log.read_state(ticket)) {
                Some(ReadState::Pending) if !self.is_cut_off => return true,
                Some(ReadState::Ready) => output(Output::Read(*id, Some(&self.state.machine))),
                Some(ReadState::Pending | ReadState::Lost) | None => {
                    output(Output::Read(*id, None))
                }
            }
            false
        });
        let leader = self.leader().map(|leader| leader.address);
        if leader != self.reported_leader {
            self.reported_leader = leader;
            self.events.push(Event::LeaderChanged(leader));
        }
        self.events.drain(..).map(Output::Event).for_each(output);
    }

    /// Stores a snapshot if one is due, or compacts up to the last one. Returns whether it has.
    fn checkpoint(&mut self, disk: &mut impl Storage, now: Instant) -> Result<bool> {
        let applied = Slot::new(self.state.applied);
        let is_new_epoch = self.state.epoch()? > self.epoch;
        let is_log_behind = self.log.as_ref().is_some_and(|log| log.applied() < applied);
        let is_due = if self.fetch.is_some() && is_log_behind {
            // One snapshot at the end of the fetch covers all its entries.
            false
        } else {
            is_log_behind || self.is_snapshot_due()
        };
        if !is_due && !is_new_epoch {
            return self.compact(disk, now);
        }

        // The state is durable before the window moves, and before the next epoch begins. This
        // blocks the node, so write a copy on another thread if it takes as long as a timeout.
        let bytes = self.state.snapshot()?;
        disk.replace_snapshot(&bytes)?;
        self.history.snapshot = Snapshot {
            end: applied.number(),
            bytes: bytes.into(),
        };
        if is_new_epoch {
            self.has_led = self.leading().is_ok();
            self.open_log(disk, now)?;
            self.send_status();
        } else if is_log_behind && let Some(log) = &mut self.log {
            log.install(applied);
            self.replace_records(disk, now)?;
        }
        Ok(true)
    }

    fn is_snapshot_due(&self) -> bool {
        let stored = Slot::new(self.history.snapshot.end);
        match &self.log {
            // The last snapshot may still wait for its compaction.
            Some(log) => stored <= log.window().start && log.snapshot_due() > Some(stored),
            None => self.state.applied - stored.number() >= WINDOW as u64 / 2,
        }
    }

    /// Moves the log up to the stored snapshot, unless that should wait. Returns whether it has.
    fn compact(&mut self, disk: &mut impl Storage, now: Instant) -> Result<bool> {
        let stored = Slot::new(self.history.snapshot.end);
        let Some(log) = self.log.as_mut().filter(|log| log.can_compact(stored)) else {
            return Ok(false);
        };
        let start = log.window().start;
        if log.compact(stored) == start {
            return Ok(false);
        }
        self.replace_records(disk, now)?;
        Ok(true)
    }

    /// Replaces the stored records with one that has no compacted slots.
    fn replace_records(&mut self, disk: &mut impl Storage, now: Instant) -> Result {
        if let Some(log) = &mut self.log
            && let Some(write) = log.persist_everything()
        {
            disk.replace_records(write.record(&mut self.buffer)?)?;
            let ticket = write.into_ticket();
            log.handle_persisted(now, &ticket)?;
        }
        Ok(())
    }

    fn status(&self) -> Packet {
        let window = self.log.as_ref().map(Log::window);
        Packet::Status {
            epoch: self.epoch.number(),
            window_start: window.map_or(0, |window| window.start.number()),
            applied: self.state.applied,
        }
    }

    fn send_status(&mut self) {
        let status = self.status();
        let others = self.heard.keys().filter(|it| !self.members.contains(it));
        for to in self
            .members
            .iter()
            .chain(others)
            .filter(|it| **it != self.me)
        {
            self.outbox.push((*to, status.clone()));
        }
    }

    fn request(&mut self, fetch: Fetch) {
        self.outbox.push(fetch.packet());
        self.fetch = Some(fetch);
    }

    fn handle_fetched(
        &mut self,
        disk: &mut impl Storage,
        source: Identity,
        fetched: Fetched,
    ) -> Result {
        match fetched {
            Fetched::Entries {
                first,
                entries,
                is_last,
            } => {
                for (slot, entry) in (first..).zip(entries) {
                    self.apply(slot, entry)?;
                }
                if !is_last {
                    self.request(Fetch::new(source, self.state.applied));
                }
            }
            Fetched::Chunk(next) => self.request(next),
            Fetched::Snapshot(bytes) => {
                (self.state, self.history) = load(&bytes)?;
                disk.replace_snapshot(&bytes)?;
                self.request(Fetch::new(source, self.state.applied));
            }
            Fetched::Overtaken => {}
        }
        Ok(())
    }
}

fn load<S: StateMachine>(bytes: &[u8]) -> Result<(State<S>, History)> {
    let state = State::restore(bytes)?;
    let history = History::new(Snapshot {
        end: state.applied,
        bytes: bytes.into(),
    });
    Ok((state, history))
}
