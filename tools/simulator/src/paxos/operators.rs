//! Simulated operators, which send administrative requests and observe the members' status.

use core::fmt::Debug;

use proof_kit::{Court, Event, Fault, Group, Judge, Law, Print, Process, Random, law};

use super::{Fact, Plan, Wish};

/// No machine refuses a packet or a ticket of an honest member.
pub(super) const TRUST: Law = law(
    "trust",
    "messages of honest members are accepted",
    Fault::MixesUp,
);

/// Each protocol is checked against a prefix of these invariants.
const INVARIANTS: [Law; 3] = [
    TRUST,
    law(
        "same-state",
        "members that know of the same decisions are in the same state",
        Fault::Own("misses-commands"),
    ),
    law(
        "in-place",
        "a command that builds on others counts in the state that its leader had",
        Fault::Own("misses-commands"),
    ),
];

/// Members that operators give orders to.
pub(super) trait Obeys: Process<Plan = Plan, Wish = Wish> {
    const INVARIANTS: usize;
    const CASES: &'static [&'static str];

    /// Whether all that will come to be the same is.
    fn is_settled(group: &Group<'_, Self>) -> bool;
    /// Whether two members that know of the same decisions are in the same state.
    fn agrees(&self, other: &Self) -> bool;
    /// The leader that it follows, in a run with fast failover.
    fn followed(&self) -> Option<usize> {
        None
    }
}

/// Picks a follower that gets evidence against its leader: mostly if that leader is down, and
/// sometimes if it is not.
fn pick_for_evidence<P: Obeys>(group: &Group<'_, P>, chance: &mut Random) -> Option<usize> {
    if group.is_calm() || !group.plan.has_fast_failover {
        return None;
    }
    let members = group.members();
    let followers = members.filter_map(|(me, member, _)| Some((me, member.followed()?)));
    let followers: Vec<_> = followers.collect();
    let (me, leader) = (!followers.is_empty()).then(|| chance.pick(&followers))?;
    let is_down = group.member(leader).is_none();
    chance.chance(if is_down { 900 } else { 200 }).then_some(me)
}

/// They remember nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct Operators;

impl<D, P: Obeys<Fact = Fact<D>>> Judge<P> for Operators
where
    D: Clone + PartialEq + Debug,
{
    fn laws() -> Vec<Law> {
        INVARIANTS[..P::INVARIANTS].to_vec()
    }

    fn cases() -> &'static [&'static str] {
        P::CASES
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        match event {
            Event::Told(_, Fact::Met(case)) => court.meet(case, 1),
            Event::Told(me, Fact::Broken(law, what)) => {
                court.must(law, false, || format!("member {me}: {what}"));
            }
            Event::Asked(me, Wish::Resign) => {
                let leader = group.member(*me).and_then(P::followed);
                match leader.map(|leader| group.member(leader)) {
                    Some(None) => court.meet("true evidence against a leader", 1),
                    Some(Some(_)) => court.meet("false evidence against a leader", 1),
                    None => {}
                }
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, P>, chance: &mut Random) -> Option<(usize, Wish)> {
        if let Some(me) = pick_for_evidence(group, chance) {
            return Some((me, Wish::Resign));
        }
        if group.is_calm() || !chance.chance(group.plan.orders) {
            return None;
        }
        // Most requests go to the leader.
        let leader = group.members().find(|(_, member, _)| member.is_leader());
        let leader = leader.filter(|_| chance.chance(700));
        let me = leader.map_or_else(|| chance.index(group.len()), |(me, ..)| me);
        let regroup = match group.plan.may_regroup {
            true => Wish::Regroup(chance.next_u64()),
            false => Wish::Lead,
        };
        Some((me, chance.pick(&[Wish::Lead, Wish::Resign, regroup])))
    }

    fn is_well(&self, group: &Group<'_, P>) -> bool {
        P::is_settled(group)
    }

    fn close(&mut self, group: &Group<'_, P>, court: &mut Court) {
        for (one, this, _) in group.members() {
            for (other, that, _) in group.members().take(one) {
                court.must("same-state", this.agrees(that), || {
                    format!("members {other} and {one} made different states of the same decisions")
                });
            }
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}
