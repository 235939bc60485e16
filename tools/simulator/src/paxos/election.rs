//! A simulated member of a cluster that only elects a leader. It stores nothing.

use clocks::{Canonical, Instant};
use paxos_core::elect::{Election, Message};
use proof_kit::{
    Court, Event, Group, Hazard, Input, Judge, Law, Out, Print, Process, Random, Response, Seat,
};
use quorum::Member;

use super::Fact;
use super::group::{self, HOSTS, Quorums};
use super::operators::TRUST;

/// The member.
#[derive(Clone)]
pub(super) struct Voter {
    me: Member,
    node: Election<Quorums, Quorums, HOSTS>,
}

impl Process for Voter {
    type Plan = group::Group;
    type Wish = ();
    type Fact = Fact<()>;

    fn plan(chance: &mut Random) -> (usize, group::Group) {
        let group = group::Group::draw_majority(chance);
        (group.voters().len(), group)
    }

    /// An election promises no safety, so it only has to recover.
    fn response(_: Hazard) -> Option<Response> {
        Some(Response::Survives)
    }

    fn start(seat: Seat<'_, group::Group>) -> Self {
        let config = seat.plan.first_config(seat.me, Self::patience(seat.plan));
        let node = Election::restore(config, None, 0, seat.seed, seat.now);
        Voter {
            me: config.me,
            node: node.expect("room for all"),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<Fact<()>>) {
        self.node.handle_timeout(now);
        if let Input::Packet(from, packet) = input {
            let from = Member::new(from).expect("few hosts");
            let message = Message::from_bytes(packet).expect("a message of an election");
            if let Err(dropped) = self.node.handle_message(from, message) {
                out.tell(Fact::refused(&dropped));
            }
        }
        while let Some(transmit) = self.node.poll_transmit() {
            let mut buffer = [0; Message::LEN_MAX];
            let bytes = transmit.message.to_bytes(&mut buffer);
            out.send(transmit.to.index(), bytes.expect("room for a message"));
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.node.poll_timeout())
    }

    fn is_leader(&self) -> bool {
        let leader = self.node.leader();
        leader.is_some_and(|leader| leader.member() == self.me)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.node);
    }

    fn words(packet: &[u8]) -> String {
        Message::from_bytes(packet).map_or("nonsense".into(), |message| format!("{message:?}"))
    }
}

/// In the end all members are content with the same leader, and their rounds go on.
#[derive(Clone, Debug, Default)]
pub(super) struct Elected;

impl Judge<Voter> for Elected {
    fn laws() -> Vec<Law> {
        vec![TRUST]
    }

    fn look(&mut self, _: &Group<'_, Voter>, event: &Event<'_, Voter>, court: &mut Court) {
        if let Event::Told(me, Fact::Broken(law, what)) = event {
            court.must(law, false, || format!("member {me}: {what}"));
        }
    }

    fn is_well(&self, group: &Group<'_, Voter>) -> bool {
        let round_max = Voter::patience(group.plan).saturating_mul(2);
        let leader = group.members().find(|(_, member, _)| member.is_leader());
        let leader = leader.and_then(|(_, member, _)| member.node.leader());
        group.members().all(|(_, Voter { node, .. }, now)| {
            let is_running = node.poll_timeout() <= now.saturating_add(round_max);
            leader.is_some() && node.leader() == leader && node.is_content() && is_running
        })
    }

    fn print(&self, _: &mut Print<'_>) {}
}
