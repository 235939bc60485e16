//! Invariants over what clients and operators observe.

use std::collections::BTreeMap;

use proof_kit::{
    Court, Event, Fault, Group, Hazard, Judge, Law, Print, Process as _, Random, law, own_law,
};
use raft_core::{Change, GroupId, Seat, Standing};
use raft_driver::Outcome;

use super::driven::{Drivable, Driven, Fact, HAS_HAZARD, HAS_ONE_SEED, SEEDS, Wish, client};
use super::state::Asked;

/// The number of clients in an overload. Each stays with one member.
const CLIENTS: usize = 60;

/// The invariant checker for clusters of `raft-driver` nodes.
#[doc(alias = "Invariants")]
#[derive(Clone, Default, Debug)]
pub struct Laws {
    group: Option<GroupId>,
    /// Whose command the group has applied at each place, and what came of it.
    applied: Vec<(u32, String)>,
    /// How many clients there were, which member owes an answer to whom, and what the others were
    /// told.
    asked: u32,
    unanswered: BTreeMap<u32, usize>,
    told: BTreeMap<u32, Outcome<u32>>,
    has_lost_disk: bool,
    /// Whether a configuration in which all members vote has been committed.
    is_formed: bool,
    /// The number of clients during the fault phase.
    storm: Option<u32>,
    /// How many commands were done for each client of an overload.
    done: BTreeMap<usize, u64>,
}

/// The last byte of some frames is another one: that of a command, if they carry any.
#[expect(clippy::ptr_arg, reason = "the kit bends packets of any length")]
fn scribble(frame: &mut Vec<u8>) -> bool {
    let sum: usize = frame.iter().map(|byte| usize::from(*byte)).sum();
    let last = frame.get_mut(60..).and_then(<[u8]>::last_mut);
    last.filter(|_| sum.is_multiple_of(32))
        .into_iter()
        .for_each(|last| *last ^= 1);
    true
}

impl Laws {
    fn note_applied(&mut self, place: u32, id: u32, what: &str, court: &mut Court) {
        let new = (id, what.to_owned());
        let Some(known) = self.applied.get(place as usize - 1) else {
            let is_first = self.applied.iter().all(|(other, _)| *other != id);
            court.must("one-effect", is_first, || format!("client {id}: twice"));
            self.applied.push(new);
            return self.compare(id, court);
        };
        let words = || format!("at {place} one has {known:?}, another {new:?}");
        court.must("same-state", *known == new, words);
        let was_done = matches!(self.told.get(&known.0), Some(Outcome::Done(_)));
        court.must("true-outcome", known.0 == id || !was_done, words);
    }

    /// What a client was told, and what became of its command.
    fn compare(&self, id: u32, court: &mut Court) {
        let place = self.applied.iter().position(|(other, _)| *other == id);
        let is_true = match (self.told.get(&id), place) {
            (Some(Outcome::Done(told)), Some(place)) => *told as usize == place + 1,
            (Some(Outcome::Not(_)), Some(_)) => false,
            _ => true,
        };
        let words = || {
            format!(
                "client {id} was told {:?}, and it is {place:?}",
                self.told[&id]
            )
        };
        court.must("true-outcome", is_true, words);
    }

    /// Whether the latest command was submitted after the fault phase.
    fn is_serving(&self) -> bool {
        let latest = self.applied.last().map(|(id, _)| *id);
        self.storm.is_some() && latest > self.storm
    }
}

/// What the operator does for a member, because it has a bare loop or the leader has: lets it in.
fn let_in<S: Asked, P: Drivable>(
    me: usize,
    group: &Group<'_, Driven<S, P>>,
) -> Option<(usize, Wish)> {
    let leads = |member: &Driven<S, P>| member.raft().is_some_and(P::is_established);
    let (leader, its, _) = group.members().find(|(_, member, _)| leads(member))?;
    let (member, raft) = (group.member(me)?, its.raft()?);
    if !group.plan.contains(leader) && !group.plan.contains(me) {
        return None;
    }
    let Some(own) = member.raft() else {
        return Some((me, Wish::Join(raft.group())));
    };
    if own.group() != raft.group() {
        // An edited trace gave it a different cluster.
        return Some((me, Wish::LoseDisk));
    }
    let identity = own.identity();
    let mut seats = raft.members();
    let change = match seats.find(|seat| seat.identity.node == identity.node) {
        None => Change::AddLearner(identity),
        Some(seat) if seat.identity != identity => Change::Remove(identity.node),
        Some(seat) if seat.standing == Standing::Learner => Change::Promote(identity.node),
        Some(_) => return None,
    };
    Some((leader, Wish::Change(change)))
}

impl<S: Asked, P: Drivable> Judge<Driven<S, P>> for Laws {
    fn laws() -> Vec<Law> {
        let scribbles = Fault::Bends("scribbles", scribble);
        vec![
            own_law(
                "one-outcome",
                "each client is answered once",
                Fault::Own("asks-twice"),
            ),
            law(
                "true-outcome",
                "a command that is done stands where its answer says, and one that was refused never takes effect",
                Fault::Own("founds-alone"),
            ),
            law(
                "one-effect",
                "no command takes effect twice",
                Fault::MixesUp,
            ),
            law(
                "one-group",
                "lost disks lead to no second group",
                Fault::Forgets,
            ),
            law(
                "early-loss",
                "once anything was acknowledged, the group survives the loss of one disk",
                Fault::Own("founds-alone"),
            ),
            law(
                "same-state",
                "members that applied the same commands gave the same answers and have the same state",
                scribbles,
            ),
            law(
                "no-alarm",
                "no member finds that its state differs from another's",
                Fault::Bends("scribbles", scribble),
            ),
            // A forged notice or acknowledgement can break it, so it is not a member's own.
            law(
                "true-amnesia",
                "a member is stopped for lost entries only if it has lost some",
                Fault::LosesWrites,
            ),
            own_law(
                "comes-back",
                "a member stops only if its disk fails, and starts again with what it has stored",
                Fault::LosesWrites,
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "commands done",
            "commands refused",
            "commands of which nobody knows",
            "disks lost",
        ]
    }

    fn look(
        &mut self,
        group: &Group<'_, Driven<S, P>>,
        event: &Event<'_, Driven<S, P>>,
        court: &mut Court,
    ) {
        match event {
            Event::Asked(me, Wish::Execute(command)) => {
                self.asked = self.asked.max(client(command));
                let has_halted = group.member(*me).is_some_and(Driven::has_halted);
                if !group.plan.contains(*me) && !has_halted {
                    self.unanswered.insert(client(command), *me);
                }
            }
            Event::Asked(me, Wish::LoseDisk) => {
                let is_lost = group.member(*me).is_some_and(|member| member.applied() > 0);
                court.meet("disks lost", u64::from(is_lost));
                self.has_lost_disk |= is_lost;
            }
            Event::Told(_, Fact::Applied(place, id, what)) => {
                self.note_applied(*place, *id, what, court)
            }
            Event::Told(_, Fact::Answered(id, outcome)) => {
                court.meet(
                    match outcome {
                        Outcome::Done(_) => "commands done",
                        Outcome::Not(_) => "commands refused",
                        Outcome::Unknown => "commands of which nobody knows",
                    },
                    1,
                );
                if matches!(outcome, Outcome::Done(_)) {
                    *self.done.entry(*id as usize % CLIENTS).or_default() += 1;
                }
                self.unanswered.remove(id);
                let before = self.told.insert(*id, *outcome);
                let words = || format!("client {id}: {before:?}, then {outcome:?}");
                court.must("one-outcome", before.is_none(), words);
                self.compare(*id, court);
            }
            Event::Told(me, Fact::Stopped(why)) => {
                let is_amnesia = *why == raft_driver::Failure::<()>::Amnesia.to_string();
                let law = if is_amnesia {
                    "true-amnesia"
                } else {
                    "comes-back"
                };
                court.must(law, false, || format!("member {me}: {why}"));
            }
            Event::Told(me, Fact::Diverged(notice)) => {
                court.must("no-alarm", false, || format!("member {me}: {notice}"));
            }
            Event::Crashed(me) => self.unanswered.retain(|_, member| member != me),
            Event::Served(me) => {
                let member = group.member(*me);
                if member.is_some_and(Driven::is_waiting_to_compact) {
                    court.meet("turns in which a compaction waits", 1);
                }
                // A bootstrap counts only once it is stored, since a crash before that undoes it.
                if let Some(raft) = member.filter(|it| it.has_stored()).and_then(Driven::raft) {
                    let (own, first) = (raft.group(), *self.group.get_or_insert(raft.group()));
                    let words = || format!("member {me} is in {own}, others in {first}");
                    court.must("one-group", own == first, words);
                    let votes = |seat: &Seat| seat.standing == Standing::Voter;
                    self.is_formed |= raft.members().filter(votes).count() == group.len()
                        && raft.configuration_index() <= raft.commit();
                }
                if group.is_calm() {
                    self.storm.get_or_insert(self.asked);
                }
            }
            Event::Started(_) if matches!(group.struck(), Some((Hazard::WipedDisk, _))) => {
                if !self.is_formed || group.plan.contains(HAS_ONE_SEED) {
                    court.meet("disks lost too early", 1);
                }
            }
            Event::Started(_) | Event::Asked(..) | Event::Sent(..) => {}
        }
    }

    fn wish(&self, group: &Group<'_, Driven<S, P>>, chance: &mut Random) -> Option<(usize, Wish)> {
        let me = chance.index(group.len());
        let change = let_in(me, group).filter(|_| chance.chance(500));
        if change.is_some() || self.is_serving() {
            return change;
        }
        // One of the founders loses its disk now and then, in half of the histories as soon as
        // anything was done.
        let may_lose = !group.is_calm() && !group.plan.contains(HAS_HAZARD);
        if let Some((first, _)) = self.applied.first().filter(|_| may_lose) {
            let is_early = !self.has_lost_disk && first % 2 == 0;
            if is_early || chance.chance(10) {
                return Some((*first as usize / 2 % SEEDS, Wish::LoseDisk));
            }
        }
        let (me, id) = match group.struck() {
            Some((Hazard::Overload, _)) => {
                let id = self.asked + 1 + chance.index(CLIENTS) as u32;
                (id as usize % CLIENTS % group.len(), id)
            }
            _ => (me, self.asked + 1),
        };
        let command = [id.to_le_bytes().as_slice(), &S::command(chance)].concat();
        Some((me, Wish::Execute(command)))
    }

    fn answered(&self, _: &Group<'_, Driven<S, P>>) -> Vec<u64> {
        let done = |client| self.done.get(&client).copied().unwrap_or(0);
        (0..CLIENTS).map(done).collect()
    }

    /// While a link is cut nothing has to come: `simulator topologies` says what the machine
    /// promises then.
    fn is_well(&self, group: &Group<'_, Driven<S, P>>) -> bool {
        let is_linked = |from| (0..group.len()).all(|to| group.is_linked(from, to));
        let has_faulty = (0..group.len()).any(|me| group.is_faulty(me));
        // A bootstrap needs every seed.
        let lacks_seed = self.applied.is_empty() && (0..SEEDS).any(|me| group.is_faulty(me));
        !(0..group.len()).all(is_linked)
            || lacks_seed
            || self.is_serving()
                && self.unanswered.is_empty()
                && group.members().all(|(me, member, _)| {
                    let has_vote = |raft: &P| raft.is_voter() && !raft.is_joint();
                    match member.raft().is_some_and(has_vote) {
                        _ if group.is_faulty(me) => true,
                        true => member.applied() as usize == self.applied.len(),
                        // A voter that the leader has never heard from keeps newcomers out.
                        false => has_faulty && me >= SEEDS,
                    }
                })
    }

    fn close(&mut self, group: &Group<'_, Driven<S, P>>, court: &mut Court) {
        let is_fine = !group.is_calm() || !self.has_lost_disk || self.is_well(group);
        court.must("early-loss", is_fine, || {
            "the group makes no progress".into()
        });
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&format!("{self:?}"));
    }
}
