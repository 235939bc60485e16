//! Observation of a scripted cluster: frames in flight, deadlines, disks and oracle results.

use raft_core::message::Body;
use raft_core::{EntryId, Message, wire};

use crate::oracle::Oracle;
use crate::stage::Stage;
use crate::world::clients::Asked;
use crate::world::clock::Moment;
use crate::world::decision::{FrameKind, FrameName};
use crate::world::network::FrameId;
use crate::world::queue::{Due, Queue};
use crate::world::trace::Verbosity;

/// A frame that was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flight {
    /// When it left.
    pub sent: Moment,
    /// When it arrives, or `None` if its link is cut.
    pub arrives: Option<Moment>,
    /// Its sender, its receiver, and what it carries.
    pub name: FrameName,
    /// Whether it is a rejection.
    pub is_refusal: bool,
}

impl Flight {
    /// Whether it carries entries.
    pub fn has_entries(&self) -> bool {
        self.name.kind == FrameKind::Append && self.name.detail.1 > 0
    }
}

/// What was seen of the frames so far.
#[derive(Debug, Default)]
pub(super) struct Watch {
    is_on: bool,
    flights: Vec<Flight>,
    /// The frames in flight at the last observation, with their arrival times.
    known: Vec<(FrameId, Moment)>,
    /// A copy of the queue: only from it one can take what lies ahead.
    ahead: Queue,
}

impl Stage {
    /// When the next thing happens.
    pub fn next(&self) -> Option<Moment> {
        self.world.queue.next()
    }

    /// From now on the frames that are sent are kept for [`take_flights`](Stage::take_flights).
    pub fn watch(&mut self) {
        self.watch.is_on = true;
        self.world.trace.name_frames();
    }

    /// The frames that were sent since the last call.
    pub fn take_flights(&mut self) -> Vec<Flight> {
        self.look_at_frames();
        core::mem::take(&mut self.watch.flights)
    }

    /// Notes the frames that were sent at this moment. Nothing, unless somebody watches.
    ///
    /// The trace has the names of all that were sent, and the queue those that will arrive. What
    /// stands in the one and not in the other is lost.
    pub(super) fn look_at_frames(&mut self) {
        let Stage { world, watch, .. } = self;
        let names = world.trace.names().map_or(&[][..], |names| names.all());
        if !watch.is_on || names.is_empty() {
            return;
        }
        let mut sent = names.to_vec();
        // Names are kept for ever otherwise.
        world.trace.reset(Verbosity::Silent);
        world.trace.name_frames();
        watch.ahead.clone_from(&world.queue);
        let mut known = Vec::with_capacity(watch.known.len());
        while let Some((at, due)) = watch.ahead.pop() {
            let Due::Deliver(frame) = due else { continue };
            known.push((frame, at));
            if watch.known.contains(&(frame, at)) {
                continue;
            }
            let Some(frame) = world.network.get(frame) else {
                continue;
            };
            let Ok(message) = wire::decode(&frame.bytes) else {
                continue;
            };
            let name = FrameName::of(frame.from, frame.to, &message);
            let number = |other: &FrameName| FrameName {
                number: name.number,
                ..*other
            };
            let Some(place) = sent.iter().position(|other| number(other) == name) else {
                // It was already in flight, and is waiting for a paused host.
                continue;
            };
            sent.remove(place);
            watch.flights.push(Flight {
                sent: world.now,
                arrives: Some(at.max(world.hosts[frame.to].paused_until)),
                name,
                is_refusal: is_refusal(&message),
            });
        }
        watch.known = known;
        watch.flights.extend(sent.into_iter().map(|name| Flight {
            sent: world.now,
            arrives: None,
            name,
            is_refusal: false,
        }));
    }

    /// When a host next needs to wake, for a heartbeat or an election timeout.
    pub fn deadline(&self, host: usize) -> Option<Moment> {
        let host = &self.world.hosts[host];
        let deadline = host.raft.as_ref()?.poll_timeout()?;
        Some(host.clock.when(deadline))
    }

    /// The last entry on the disk of a host, up or not.
    pub fn stored(&self, host: usize) -> EntryId {
        self.world.hosts[host].disk.last()
    }

    /// The end of a host's pause.
    pub fn paused_until(&self, host: usize) -> Moment {
        self.world.hosts[host].paused_until
    }

    /// Whether what `from` sends reaches `to`.
    pub fn reaches(&self, from: usize, to: usize) -> bool {
        self.world.network.reaches(from, to)
    }

    /// Whether a host is a member according to the leader, or else to the latest configuration on
    /// any host.
    pub fn is_member(&self, host: usize) -> bool {
        let leader = self.leader().and_then(|leader| self.machine(leader));
        let machines = (0..self.world.hosts.len()).filter_map(|host| self.machine(host));
        let judge = leader.or_else(|| machines.max_by_key(|raft| raft.configuration_index()));
        let node = crate::world::host::node(host);
        judge.is_some_and(|raft| raft.members().any(|seat| seat.identity.node == node))
    }

    /// What became of a [read](Stage::read).
    pub fn asked(&self, number: u64) -> Option<&Asked> {
        self.world.oracles.clients.asked(number)
    }

    /// The total number of oracle checks.
    pub fn judged(&self) -> u64 {
        let judged = self.world.judged();
        Oracle::ALL.iter().map(|oracle| judged.count(*oracle)).sum()
    }
}

fn is_refusal(message: &Message<'_>) -> bool {
    match &message.body {
        Body::PreVoteReply(reply) => !reply.is_granted,
        Body::VoteReply(reply) => !reply.is_granted,
        Body::Ack(ack) => ack.reject.is_some(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use clocks::Duration;

    use super::*;
    use crate::stage::tests::SETTING;

    #[test]
    fn every_frame_is_seen_once_and_arrives_when_it_says() {
        let mut stage = Stage::settled(SETTING, 4).unwrap();
        let leader = stage.leader().unwrap();
        let other = (leader + 1) % 3;
        stage.watch();
        stage.cut(leader, other);
        let before = stage.stats().count(crate::world::stats::Count::FrameSent);
        let id = stage.propose(leader, b"command").unwrap().unwrap();
        stage.advance(Duration::from_millis(400)).unwrap();
        let flights = stage.take_flights();
        let sent = stage.stats().count(crate::world::stats::Count::FrameSent) - before;
        assert_eq!(flights.len() as u64, sent);
        let carries = |flight: &&Flight| {
            let (prev, count) = flight.name.detail;
            flight.has_entries() && (prev + 1..=prev + count).contains(&id.index.value())
        };
        for flight in flights.iter().filter(carries) {
            let is_cut = (flight.name.from, flight.name.to) == (leader as u8, other as u8);
            assert_eq!(flight.arrives.is_none(), is_cut, "{flight:?}");
            let took = flight.arrives.map(|at| at.since(flight.sent));
            assert!(took.is_none_or(|took| took >= SETTING.latency.0 && took <= SETTING.latency.1));
        }
        assert!(flights.iter().filter(carries).count() >= 2);
        assert_eq!(stage.take_flights(), []);
    }
}
