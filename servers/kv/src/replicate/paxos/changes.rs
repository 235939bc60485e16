//! The leader's side of membership changes, and the members' addresses.

use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::Identity;

use super::Engine;
use super::members::{PROMOTION_LAG_MAX, Task, Wish, identity, wanted};
use super::state::{Seat, Seats, Standing};
use crate::base::version::Version;
use crate::replicate::engine::newcomer::{Newcomer, answers};
use crate::replicate::replica::Replica as _;
use crate::state::operation::{Change, Operation};

impl Engine {
    /// Why a request is impossible or unwise right now, if it is.
    pub(super) fn objection_to(&self, wish: &Wish) -> Option<String> {
        let seats = &self.state.seats;
        if let Wish::Add(seat, peer, client) = wish {
            let newcomer = Newcomer {
                identity: identity(seat),
                peer,
                client,
            };
            let members: Vec<Identity> = seats.iter().map(identity).collect();
            let objection = newcomer.objection(&members, &self.common.links, &self.common.store);
            if objection.is_some() {
                return objection;
            }
        }
        match wanted(seats, wish) {
            Err(text) => Some(text),
            Ok(next) => self.danger(&next),
        }
    }

    /// Why the group could stand still once others vote than now, if so.
    fn danger(&self, next: &Seats) -> Option<String> {
        let voters = |seats: &Seats| -> Vec<NodeId> {
            let voters = seats.iter().filter(|seat| seat.standing == Standing::Voter);
            voters.map(|seat| seat.node).collect()
        };
        let (now, voters) = (voters(&self.state.seats), voters(next));
        let is_there =
            |node: &&NodeId| **node == self.own.node || answers(&self.common.links, **node);
        let (heard, needed) = (voters.iter().filter(is_there).count(), voters.len() / 2 + 1);
        (voters != now && heard < needed).then(|| {
            format!("ERR of the voters after this change {heard} have answered lately, and {needed} are a majority")
        })
    }

    /// The leader makes known where it listens, and forgets who left.
    pub(super) fn tell_addresses(&mut self) {
        if self.leadership.is_some() && !self.is_vacant() {
            let (peer, client) = (self.common.settings.peer(), self.common.settings.client());
            let node = self.own.node;
            if self.announce(node, &peer, &client) {
                self.forget_strangers();
            }
            let members: Vec<Identity> = self.state.seats.iter().map(identity).collect();
            for member in members {
                if let Some((peer, client)) = self.common.links.moved(member) {
                    self.announce(member.node, &peer, &client);
                }
            }
        }
    }

    /// Does what is possible now for operators and newcomers. A change of members comes after all that was gathered.
    pub(super) fn tend_members(&mut self) {
        if self.leadership.is_some()
            && !self.is_vacant()
            && self.gathering.is_empty()
            && let Some(next) = self.next_members()
        {
            self.stop(&next);
        }
        let tasks = core::mem::take(&mut self.members.tasks);
        let waiting = tasks.into_iter().filter(|task| !self.conclude(task));
        self.members.tasks = waiting.collect();
    }

    /// The members of the next epoch, if there is reason for one.
    fn next_members(&mut self) -> Option<Seats> {
        let seats = self.state.seats.clone();
        let wishes: Vec<Wish> = self
            .members
            .tasks
            .iter()
            .map(|it| it.wish.clone())
            .collect();
        for wish in wishes {
            if let Wish::Add(seat, peer, client) = &wish
                && !self.announce(seat.node, peer, client)
            {
                // Everybody has to know where it is before it belongs to them.
                return None;
            }
            match wanted(&seats, &wish) {
                Ok(next) if next != seats => return Some(next),
                Ok(_) | Err(_) => {}
            }
        }
        let decided = self.machine.chosen().number();
        let caught_up = seats.iter().find(|seat| {
            let there = self.heard.get(&seat.node);
            let is_near = there.is_some_and(|there| {
                there.epoch == seats.epoch() && decided <= there.decided + PROMOTION_LAG_MAX
            });
            seat.standing == Standing::Newcomer && is_near && answers(&self.common.links, seat.node)
        })?;
        Some(seats.with(Seat {
            standing: Standing::Voter,
            ..*caught_up
        }))
    }

    /// Replies to the operator if the request has succeeded or failed. Returns whether it replied.
    fn conclude(&mut self, task: &Task) -> bool {
        let Task { wish, asker, end } = task;
        let seats = &self.state.seats;
        let is_true = match wish {
            Wish::Lead(node) => self.leader() == Some(*node),
            Wish::Remove(node) => seats.find(*node).is_none(),
            Wish::Add(seat, ..) => seats.find(seat.node).is_some_and(|known| {
                known.incarnation == seat.incarnation
                    && self.common.store.address(seat.node.value()).is_some()
            }),
            Wish::Demote(_) | Wish::Promote(_) => wanted(seats, wish).as_ref() == Ok(seats),
        };
        if is_true {
            let ok = |encoder: &mut resp::encode::Encoder<'_>| encoder.ok();
            asker.outbox.fill(asker.place, asker.protocol, ok);
            return true;
        }
        let text = match wanted(seats, wish) {
            Err(text) => text,
            Ok(_) if Clock::now() >= *end => "UNCERTAIN that was not possible in time".into(),
            Ok(_) if self.leadership.is_none() && !self.is_vacant() && self.leader().is_some() => {
                "UNCERTAIN the leadership was lost during the change".into()
            }
            Ok(_) => return false,
        };
        asker.refuse(&text);
        true
    }

    /// Makes known where a node listens. Says whether everybody knows.
    fn announce(&mut self, node: NodeId, peer: &str, client: &str) -> bool {
        let node = node.value();
        let known = self.common.store.address(node);
        if known.is_some_and(|known| *known.peer == *peer && *known.client == *client) {
            return true;
        }
        self.gather(Change::Address { node, peer, client });
        false
    }

    /// Forgets where those listen who are no members.
    fn forget_strangers(&mut self) {
        let known = self.common.store.addresses().map(|(node, _)| node);
        let is_awaited = |node: u64| {
            let mut tasks = self.members.tasks.iter();
            tasks.any(|task| matches!(&task.wish, Wish::Add(seat, ..) if seat.node.value() == node))
        };
        let strangers = known.filter(|node| {
            self.state.seats.find(NodeId::new(*node)).is_none() && !is_awaited(*node)
        });
        let strangers: Vec<u64> = strangers.collect();
        for node in strangers {
            self.gather(Change::Forget { node });
        }
    }

    /// Batches one change of the leader's own; the next is looked for once this one is applied. All
    /// releases can decode it, so there is no version check.
    fn gather(&mut self, change: Change<'_>) {
        debug_assert_eq!(change.version(), Version::FIRST);
        if self.members.said.is_some_and(|slot| self.applied <= slot) {
            return;
        }
        let stamp = self.time().time;
        // If there is no room for it there will be.
        if self.gathering.add(&Operation { stamp, change }).is_ok() {
            self.members.said = Some(self.machine.window().end);
        }
    }
}
