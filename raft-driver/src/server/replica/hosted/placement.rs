//! Brings the group's members and its leadership in line with the hosts' catalog.
//!
//! Each placement has an *epoch*, and is carried out in two revisions of the list of members: first
//! with the members that leave, and without them once the others have caught up. The list ignores
//! an earlier revision, so a leader whose host has an old catalog cannot bring back a member that
//! has deleted its replica.
//!
//! Raft knows incarnations, and the catalog seats. A member may still be the incarnation of an earlier
//! seat, which its host is about to delete. So until the group has settled, each follower sends its
//! leader a *claim*: the byte 12, and by postcard its incarnation and its seat.

use clocks::Instant;
use postcard::from_bytes;
use quorum::NodeId;
use raft_core::{Identity, Incarnation, LogIndex};

use super::Hosted;
use crate::network::Link;
use crate::server::Stop;
use crate::server::call::{Reply, Slot};
use crate::server::envelope;
use crate::server::host::catalog::{Group, Seat};
use crate::server::prelude::*;
use crate::server::replica::membership::is_settled;
use crate::server::replica::soundness::Placement;
use crate::server::roster::Change;

/// Begins a claim. Only a runner has another message of this kind.
const CLAIM: u8 = 12;

/// What the catalog is to learn of a group: a majority of its placement votes, the hosts of the
/// others are down, and it has no further members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Progress {
    /// Raft's id of the group.
    pub(crate) group: u64,
    /// All of the placement vote.
    pub(crate) is_settled: bool,
}

#[derive(Default)]
pub(super) struct Steering {
    seat: u32,
    proposal: Option<Reply>,
    /// The list's revision, and an index from its entry on, which a member that votes has reached.
    revision: (u64, LogIndex),
    next_transfer: Instant,
    /// The seats that the other members have claimed.
    claims: Vec<(Identity, u32)>,
    next_claim: Instant,
    /// The group has not settled, so its progress may have to be reported again.
    pub(super) is_busy: bool,
}

impl Steering {
    pub(super) fn new(seat: u32) -> Self {
        Steering {
            seat,
            ..Self::default()
        }
    }
}

impl Hosted {
    /// Says whether the frame is a claim.
    pub(super) fn handle_claim(&mut self, from: NodeId, frame: &[u8]) -> bool {
        let Some((&CLAIM, rest)) = frame.split_first() else {
            return false;
        };
        if let (Some(raft), Ok((incarnation, seat))) = (self.replica.raft(), from_bytes(rest)) {
            let is_member = |it: Identity| raft.members().any(|member| member.identity == it);
            let (claims, sender) = (
                &mut self.steering.claims,
                Identity::new(from, Incarnation::new(incarnation)),
            );
            claims.retain(|(it, _)| *it != sender && is_member(*it));
            claims.extend(is_member(sender).then_some((sender, seat)));
        }
        true
    }

    /// At a follower: tells the leader its seat, once in each heartbeat interval.
    fn claim(&mut self, link: &mut dyn Link) {
        let (env, steering) = (&mut self.replica.env, &mut self.steering);
        if let Some(raft) = self.replica.machine.raft()
            && let Some(leader) = raft.leader().filter(|_| env.now >= steering.next_claim)
        {
            steering.next_claim = env.now.saturating_add(env.heartbeat);
            let claim = (CLAIM, raft.identity().incarnation.value(), steering.seat);
            // Postcard can write all numbers.
            link.send(leader, &postcard::to_stdvec(&claim).unwrap_or_default());
        }
    }

    /// Tells the probes which members the catalog has. Only a leader gets claims, so a follower
    /// doubts every member that has a new seat.
    fn place_probes(&mut self, group: &Group) {
        let (steering, replica) = (&self.steering, &mut self.replica);
        let Some(raft) = replica
            .machine
            .raft()
            .filter(|_| !replica.probes.is_empty())
        else {
            return;
        };
        let holds_seat = |member: Identity| match group.seat(member.node.value()) {
            Some(seat) if member == raft.identity() => seat.number == steering.seat,
            Some(seat) => !seat.is_new || steering.claims.contains(&(member, seat.number)),
            None => false,
        };
        let members = raft.members().map(|member| member.identity);
        let doubtful = members.filter(|member| !holds_seat(*member));
        let placement = Placement {
            voters: group.staying().collect(),
            doubtful: doubtful.map(|member| member.node).collect(),
        };
        for probe in &mut replica.probes {
            probe.placement = Some(placement.clone());
        }
    }

    /// Takes the next step, before a turn. Returns progress that the catalog may not have yet.
    pub(crate) fn steer(
        &mut self,
        now: Instant,
        link: &mut dyn Link,
        group: &Group,
        is_down: &dyn Fn(NodeId) -> bool,
    ) -> Result<Option<Progress>, Stop> {
        let Some((id, leads)) = self.raft().map(|it| (it.group().value(), it.is_leader())) else {
            return Ok(None);
        };
        self.steering.is_busy = !group.is_settled;
        self.place_probes(group);
        // An old directory that has got its seat back may have been replaced meanwhile.
        let (replica, own) = (&mut self.replica, self.steering.seat);
        replica.membership.is_in_doubt = !leads
            && (group.seats.iter()).any(|it| it.number == own && it.is_new)
            && replica.reads.is_behind(&replica.env);
        if group.formed_as.is_some_and(|it| it != id) {
            return Err(Stop::Removed);
        } else if group.is_settled {
            self.steering.claims = Vec::new();
            if leads {
                self.prepare(now);
                self.balance(group, is_down)?;
            }
            return Ok(None);
        }
        // Followers stay awake too, since their leader may be deleted without notice.
        self.wake(now)?;
        if !leads {
            self.claim(link);
            return Ok(None);
        }
        let (replica, steering) = (&mut self.replica, &mut self.steering);
        let Some(raft) = replica.machine.raft() else {
            return Ok(None);
        };
        let Some(list) = replica.membership.current_list(raft) else {
            return Ok(None);
        };
        if steering.revision.0 != list.revision {
            steering.revision = (list.revision, raft.delivered());
        }
        let (me, (revision, index)) = (raft.identity().node, steering.revision);
        let votes = |seat: &Seat| {
            let node = NodeId::new(seat.host);
            let is_seated = |it: raft_core::Seat| match node == me {
                true => steering.seat == seat.number,
                false => {
                    steering.claims.contains(&(it.identity, seat.number))
                        && raft.matched(node) >= Some(index)
                }
            };
            let mut voters = raft.members().filter(|it| it.standing.is_in_incoming());
            voters
                .find(|it| it.identity.node == node)
                .is_some_and(is_seated)
        };
        let hosts: Vec<NodeId> = group.staying().collect();
        let seats = |is_leaving| {
            group
                .seats
                .iter()
                .filter(move |it| it.is_leaving == is_leaving)
        };
        let (absent, is_away) = (
            || seats(false).filter(|it| !votes(it)),
            |it: &Seat| is_down(NodeId::new(it.host)),
        );
        let is_enough =
            is_settled(raft) && 2 * absent().count() < hosts.len() && absent().all(is_away);
        // A member is not given up for one that is down, unless it is down too and takes the room
        // of a better one.
        let may_narrow = is_enough
            && (absent().all(|it| !it.is_new) || (group.is_full() && seats(true).all(is_away)));
        let (wide, narrow) = (2 * group.epoch, 2 * group.epoch + 1);
        let (revision, hosts) = match revision {
            _ if revision < wide && group.is_moving() => (wide, group.hosts().collect()),
            _ if revision < wide => (narrow, hosts),
            _ if revision == wide && may_narrow && hosts.contains(&me) => (narrow, hosts),
            _ if revision == wide && may_narrow => {
                self.balance(group, is_down)?;
                return Ok(None);
            }
            _ => {
                let is_narrow = revision == narrow
                    && raft.members().all(|it| hosts.contains(&it.identity.node));
                return Ok((is_narrow && is_enough).then(|| Progress {
                    group: id,
                    is_settled: absent().next().is_none(),
                }));
            }
        };
        if steering.proposal.as_ref().is_none_or(|it| it.is_done()) {
            let change = Change::Place(revision, hosts.iter().map(|it| it.value()).collect());
            let reply = steering.proposal.insert(Slot::<()>::new(None)).clone();
            replica.proposals.push(envelope::change(&change), reply);
        }
        Ok(None)
    }

    /// Hands the leadership to the first member of the placement that is ready, and stays awake
    /// until then.
    fn balance(&mut self, group: &Group, is_down: &dyn Fn(NodeId) -> bool) -> Result<(), Stop> {
        let (env, Some(raft)) = (&self.replica.env, self.replica.machine.raft_mut()) else {
            return Ok(());
        };
        let me = raft.identity().node;
        let is_able = |node: &NodeId| {
            *node == me
                || (env.summary(*node).is_some_and(|it| it.is_ready)
                    && env.is_heard(raft, *node)
                    && !is_down(*node)
                    && raft.matched(*node) >= Some(raft.commit()))
        };
        let Some(to) = group.staying().find(is_able).filter(|it| *it != me) else {
            return Ok(());
        };
        if env.now >= self.steering.next_transfer
            && raft.is_established()
            && raft.transfer(env.now, to).is_ok()
        {
            // A transfer holds up commands, so one that fails is not repeated at once.
            self.steering.next_transfer = env.now.saturating_add(env.stall_timeout());
        }
        Ok(raft.wake(env.now)?)
    }
}
