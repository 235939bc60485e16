//! Client commands: proposed locally on the leader, or forwarded to it by a follower.
//!
//! A *client* is the application's value for one command or read. It waits in `clients.rs` until
//! the node hands it back with an outcome.
//!
//! The network can duplicate and delay messages, but a command must not take effect twice. So a
//! forwarded command carries a sequence number and the term of the leader that it is for (no node
//! becomes leader twice in one term). The leader remembers the last [`SPAN`] numbers of each
//! member, and the log indexes of their commands. A member can therefore retry, and a duplicate
//! that arrives up to ten seconds late is never mistaken for a new command.
//!
//! A forwarded command also names its group, and the leader drops any other. Otherwise a node of
//! another cluster with a member's id could get its commands committed.
//!
//! When the term ends, commands in flight have an unknown outcome: the old leader may have
//! replicated them.

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::NodeId;
use raft_core::error::ProposeError;
use raft_core::{EntryId, EntryKind, GroupId, LogIndex, Term};

use super::senders::{Arrival, REFUSED, SPAN, Senders};
use super::{MaybeMember, Node, Out};
use crate::admission::Name;
use crate::clients::Clients;
use crate::disk::low_half;
use crate::message::{BYTES_MAX, COMMAND_HEADER_BYTES, DriverMessage, Number};
use crate::protocol::{Protocol, Start};
use crate::{Disk, Outcome, Output, Place, State, Why};

/// The index reported for a command that is too old for the leader to remember.
const FORGOTTEN: LogIndex = LogIndex::new(u64::MAX);
/// The timeouts here derive from the *stickiness* period, for which a voter refuses to vote after
/// it has heard a leader. This is its lower bound, since a group without one also needs time.
const STICKINESS_MIN: Duration = Duration::from_millis(200);

/// The forwarding state of a node, both as a sender and as the leader.
#[derive(Clone, Debug)]
pub(super) struct Forward<const N: usize> {
    /// The number of the next command to forward.
    next: Number,
    /// The term in which the fields below are valid.
    term: Term,
    /// When to retransmit unanswered commands.
    retransmit_at: Option<Instant>,
    /// This node has woken a quiescent group, which sends no heartbeats, and no leader has answered
    /// since.
    is_waking: bool,
    /// On the leader: the recent commands of each member, for deduplication.
    senders: Senders<N>,
}

impl<const N: usize> Forward<N> {
    /// `start` distinguishes this run's sequence numbers from those before a restart.
    pub(super) const fn new(start: u32) -> Self {
        Forward {
            next: Number { start, count: 0 },
            term: Term::ZERO,
            retransmit_at: None,
            is_waking: false,
            senders: Senders::new(),
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.retransmit_at
    }

    /// Whether the next command to apply may be one that this node has forwarded, and whose index
    /// the leader has not reported yet. Applying it now would lose its result, so applying
    /// pauses until the leader answers, the term ends, or the client times out.
    #[inline]
    pub(super) fn awaits_index<C, W>(
        &self,
        raft: &impl Protocol,
        clients: &mut Clients<C, W>,
    ) -> bool
    where
        C: AsRef<[u8]>,
        W: AsMut<[Place<C>]>,
    {
        if self.retransmit_at.is_none() || self.term != raft.term() {
            return false;
        }

        // Only the first committed command matters, because commands are applied in order.
        let mut index = raft.delivered();
        while index < raft.commit() {
            index = index.next();
            let Some(entry) = raft.entry(index) else {
                break;
            };
            if entry.kind == EntryKind::Command {
                // The entry may be one of the last `SPAN` forwarded commands, unless a client
                // already waits for it by its index.
                let mut recent_counts = (1..)
                    .take(SPAN)
                    .map(|back| self.next.count.wrapping_sub(back));
                return entry.id.term == self.term
                    && !clients.is_awaited(entry.id)
                    && recent_counts.any(|count| clients.may_have_forwarded(count, &entry));
            }
        }
        false
    }

    /// After a clock correction, restarts the timers from `now`.
    pub(super) fn restart_waits(&mut self, now: Instant) {
        self.retransmit_at = self.retransmit_at.map(|_| now);
        self.senders.restart_waits(now);
    }
}

impl<S, D, C, B, W, const N: usize, const F: usize, P> Node<S, D, C, B, W, N, F, P>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    B: AsRef<[u8]> + AsMut<[u8]>,
    W: AsMut<[Place<C>]>,
    P: Start<B>,
{
    /// Proposes a client's command, or forwards it to the leader. `out` gets the client back with
    /// exactly one outcome: either now, or within a few seconds while the node is
    /// [served](Node::serve).
    pub fn execute(&mut self, now: Instant, client: C, out: &mut Out<'_, S, C>) {
        self.observe(now);
        self.wake(now, out);
        let now = self.latest.now();
        let MaybeMember::Member(raft) = &mut self.machine else {
            return answer(client, Outcome::Not(Why::NoLeader), out);
        };
        if self.admission.is_bootstrapping() {
            return answer(client, Outcome::Not(Why::Alone), out);
        }

        // Find the client's slot first: once the command is in the log, it cannot be refused.
        let slot = self.clients.available_slot(raft.last().index.next());
        if slot.is_none() && raft.is_leader() {
            return answer(client, Outcome::Not(Why::Busy), out);
        }
        let why = match raft.propose(client.as_ref()) {
            Ok(id) => {
                // A client that loses its slot can no longer learn its outcome.
                let displaced = match slot {
                    Some(slot) => slot.put(id, now, client),
                    None => Some(client),
                };
                return match displaced {
                    Some(displaced) => answer(displaced, Outcome::Unknown, out),
                    None => self.clients.note_waiting(now),
                };
            }
            Err(ProposeError::NotLeader {
                leader: Some(leader),
            }) => return self.forward_to(now, leader, client, out),
            Err(ProposeError::NotLeader { leader: None }) => Why::NoLeader,
            Err(ProposeError::TooLarge { .. }) => self.too_large(),
            Err(ProposeError::Faulted(_)) => Why::Stopped,
            Err(ProposeError::Full) => {
                self.snapshots.note_lack_of_room();
                Why::Busy
            }
            Err(_) => Why::Busy,
        };
        answer(client, Outcome::Not(why), out);
    }

    /// On a follower with a command: wakes a quiescent group, which would not notice that its
    /// leader is gone. A node that cannot campaign depends on a message that may be lost, so it
    /// tries again with each command.
    fn wake(&mut self, now: Instant, out: &mut Out<'_, S, C>) {
        if !crate::QUIESCENCE || self.raft().is_none_or(P::is_leader) {
            return;
        }
        self.enter_term(out);
        if let Some(raft) = self.machine.raft_mut() {
            self.forward.is_waking |= raft.is_quiet();
            if self.forward.is_waking || raft.leader().is_none() && !raft.is_voter() {
                // The next call of `serve` reports a fault.
                let _ = raft.wake(now);
            }
        }
    }

    /// The group and the term that a forwarded command names.
    fn addressee(&self) -> (GroupId, Term) {
        let group = self.raft().map(P::group);
        (group.unwrap_or_default(), self.forward.term)
    }

    /// How long to wait for the leader's answer before retransmitting: a quarter of the stickiness.
    #[inline(never)]
    pub(super) fn retry_interval(&self) -> Duration {
        let stickiness = self.raft().map_or(STICKINESS_MIN, P::stickiness);
        Duration::from_micros(stickiness.max(STICKINESS_MIN).as_micros() / 4)
    }

    /// The client timeout: four stickiness periods, which outlast an election plus a round trip.
    pub(super) fn client_timeout(&self) -> Duration {
        Duration::from_micros(self.retry_interval().as_micros().saturating_mul(16))
    }

    /// The longest command that both the log and a forwarded message can hold.
    fn command_bytes_max(&self) -> usize {
        // A witness holds no commands, so its own window says nothing about the group's limit.
        let log_limit = self.raft().map_or(0, |raft| {
            if raft.is_witness() {
                usize::MAX
            } else {
                raft.payload_bytes_max()
            }
        });
        log_limit.min(F.saturating_sub(COMMAND_HEADER_BYTES))
    }

    fn too_large(&self) -> Why {
        let command_bytes_max = self.command_bytes_max();
        Why::TooLarge { command_bytes_max }
    }

    /// Forwards a command to the leader `to`, and makes its client wait for the answer.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "`SPAN` is a small constant"
    )]
    fn forward_to(&mut self, now: Instant, to: NodeId, client: C, out: &mut Out<'_, S, C>) {
        self.enter_term(out);
        if client.as_ref().len() > self.command_bytes_max() {
            let why = self.too_large();
            return answer(client, Outcome::Not(why), out);
        }

        let number = self.forward.next;
        let addressee = self.addressee();
        // Every command that may be retransmitted must stay within the leader's deduplication
        // window.
        let oldest = number.count.wrapping_sub(SPAN as u32);
        if !self.clients.can_forward(number.count) || self.clients.is_forwarded(oldest) {
            return answer(client, Outcome::Not(Why::Busy), out);
        }

        self.forward.next.count = number.count.wrapping_add(1);
        let deadline = now.saturating_add(self.retry_interval());
        self.forward.retransmit_at.get_or_insert(deadline);
        send_command::<S, C, F>(to, addressee, number, client.as_ref(), out);
        let commit = self.raft().map_or(LogIndex::ZERO, P::commit);
        self.clients
            .put_forwarded(number.count, commit, now, client);
    }

    /// If the term has changed, resets forwarding and ends the commands in flight as unknown.
    fn enter_term(&mut self, out: &mut Out<'_, S, C>) {
        let term = self.raft().map_or(Term::ZERO, P::term);
        if term != self.forward.term {
            self.forward.term = term;
            self.forward.retransmit_at = None;
            self.forward.is_waking = false;
            self.forward.senders.clear();
            let forget = |client| answer(client, Outcome::Unknown, out);
            self.clients.drain_forwarded(forget);
        }
    }

    /// Retransmits the commands that the leader has not answered.
    pub(super) fn retransmit(&mut self, out: &mut Out<'_, S, C>) {
        self.enter_term(out);
        let now = self.latest.now();
        if self.forward.retransmit_at.is_none_or(|at| now < at) {
            return;
        }

        let leader = self.raft().and_then(P::leader);
        let addressee = self.addressee();
        let start = self.forward.next.start;
        let mut is_waiting = false;
        self.clients.each_forwarded(|count, client| {
            is_waiting = true;
            if let Some(to) = leader {
                let number = Number { start, count };
                send_command::<S, C, F>(to, addressee, number, client.as_ref(), out);
            }
        });
        let next = now.saturating_add(self.retry_interval());
        self.forward.retransmit_at = is_waiting.then_some(next);
    }

    /// On the leader: proposes a forwarded command unless it is a duplicate, and answers with its
    /// log index. Index zero means that the command was refused.
    pub(super) fn handle_forwarded(
        &mut self,
        from: NodeId,
        (group, term): (GroupId, Term),
        number: Number,
        command: &[u8],
        out: &mut Out<'_, S, C>,
    ) {
        self.enter_term(out);
        let now = self.latest.now();
        let timeout = self.client_timeout();
        let MaybeMember::Member(raft) = &mut self.machine else {
            return;
        };

        // Duplicates are detected only within one term, so a command for another term is dropped.
        let is_member = |node| raft.members().any(|seat| seat.identity.node == node);
        let is_our_group = group == raft.group();
        if term != raft.term() || !raft.is_leader() || !is_member(from) || !is_our_group {
            return;
        }

        let senders = &mut self.forward.senders;
        let Some(history) = senders.history_of((from, number), (now, timeout), is_member) else {
            return;
        };
        let index = match history.classify(now, timeout, number) {
            Arrival::First => {
                let accepts_commands = !self.admission.is_bootstrapping();
                let proposed = accepts_commands.then(|| raft.propose(command));
                if matches!(proposed, Some(Err(ProposeError::Full))) {
                    self.snapshots.note_lack_of_room();
                }
                // A refusal is remembered too, so that a duplicate cannot take effect after the
                // client was told that its command did not.
                let id = proposed.and_then(Result::ok);
                match id {
                    Some(id) => history.note_proposed(number.count, id.index),
                    None => history.set_state(number.count, REFUSED),
                }
                id.map_or(LogIndex::ZERO, |id| id.index)
            }
            Arrival::Refused => LogIndex::ZERO,
            Arrival::Proposed(low_bits) => {
                // Restore the high bits of the index from the end of the log.
                let last = raft.last().index.value();
                let distance = low_half(last).wrapping_sub(low_bits);
                LogIndex::new(last.saturating_sub(distance.into()))
            }
            Arrival::Late => FORGOTTEN,
            // The member may have restarted twice within the duplicate window. It retries until the
            // window has passed.
            Arrival::Doubtful => return,
        };

        let id = EntryId::new(index, term);
        send::<S, C>(from, DriverMessage::Taken { number, id }, out);
    }

    /// Handles the leader's answer, which has the log index of a forwarded command.
    pub(super) fn handle_leader_answer(
        &mut self,
        number: Number,
        id: EntryId,
        out: &mut Out<'_, S, C>,
    ) {
        // Ignore answers to commands from before a restart, or of another term.
        if number.start != self.forward.next.start || id.term != self.forward.term {
            return;
        }
        self.forward.is_waking = false;
        let Some((since, client)) = self.clients.take_forwarded(number.count) else {
            return;
        };
        let delivered = self.raft().map_or(LogIndex::ZERO, P::delivered);
        if id.index == LogIndex::ZERO {
            return answer(client, Outcome::Not(Why::Busy), out);
        }

        // The client can learn its result only if the entry is known and has yet to be applied.
        let is_pending = id.index > delivered && id.index != FORGOTTEN;
        let displaced = match self.clients.available_slot(id.index) {
            Some(slot) if is_pending => slot.put(id, since, client),
            _ => Some(client),
        };
        match displaced {
            Some(displaced) => answer(displaced, Outcome::Unknown, out),
            None => self.clients.note_waiting(since),
        }
    }

    /// Starts a linearizable read: the client sees everything acknowledged before this call. `out`
    /// gets the client back exactly once.
    pub fn read(&mut self, now: Instant, client: C, out: &mut Out<'_, S, C>) {
        self.observe(now);
        // This is the client, if its read cannot start.
        let refused = match &mut self.machine {
            MaybeMember::Member(raft) if self.clients.can_read() => match raft.read(now) {
                Ok(ticket) => self.clients.put_reader(ticket, self.latest.now(), client),
                Err(_) => Some(client),
            },
            _ => Some(client),
        };
        if let Some(client) = refused {
            answer_read::<S, C>(client, None, None, out);
        }
    }
}

/// Asks the leader to propose a command.
#[inline(never)]
fn send_command<S: State, C, const F: usize>(
    to: NodeId,
    (group, term): (GroupId, Term),
    number: Number,
    command: &[u8],
    out: &mut Out<'_, S, C>,
) {
    let message = DriverMessage::Command {
        group,
        term,
        number,
        command,
    };
    let mut bytes = Vec::<u8, F>::new();
    if message.write(&mut bytes).is_some() {
        let bytes = &bytes;
        out(Output::Send { to, bytes });
    }
}

/// Sends a driver message that carries no command.
pub(super) fn send<S: State, C>(to: NodeId, message: DriverMessage<'_>, out: &mut Out<'_, S, C>) {
    send_named(to, message, None, out);
}

/// Like [`send`], with the name of the installation behind the message.
#[inline(never)]
pub(super) fn send_named<S: State, C>(
    to: NodeId,
    message: DriverMessage<'_>,
    name: Option<Name>,
    out: &mut Out<'_, S, C>,
) {
    let mut bytes = Vec::<u8, BYTES_MAX>::new();
    if message.write(&mut bytes).is_some()
        && name.is_none_or(|name| bytes.extend_from_slice(&name.to_bytes()).is_ok())
    {
        let bytes = &bytes;
        out(Output::Send { to, bytes });
    }
}

/// Completes a read, with `None` if it has failed.
#[inline(never)]
pub(super) fn answer_read<S: State, C>(
    client: C,
    state: Option<&S>,
    valid_until: Option<Instant>,
    out: &mut Out<'_, S, C>,
) {
    out(Output::Read {
        client,
        state,
        valid_until,
    });
}

/// Completes a command. Not inlined, to save code size: it has many callers.
#[inline(never)]
pub(super) fn answer<S: State, C>(client: C, outcome: Outcome<S::Answer>, out: &mut Out<'_, S, C>) {
    out(Output::Answer { client, outcome });
}
