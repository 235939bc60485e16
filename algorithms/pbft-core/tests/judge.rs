//! The invariants among honest members, whatever the Byzantine ones do. The checker re-executes the
//! agreed order with a naive model.

use std::collections::{BTreeMap, BTreeSet};

use harness::pbft_keys::{CHECKS_NOTHING, WEAK_HASH, digest};
use pbft_core::{Digest, Frame, Message, Sequence, Service, View};
use proof_kit::{Court, Event, Fault, Group, Hazard, Judge, Law, Print, Random, law, own_law};

use crate::liar::LYING_CLIENT;
use crate::member::{Executed, Fact, HONEST_CLIENTS, Member, Role, TOO_MANY, Wish, command};
use crate::{Log, W};

/// The honest members that have voted, by slot, view and digest.
type Voters = BTreeMap<(Sequence, View, Digest), BTreeSet<usize>>;

#[derive(Clone, Default)]
pub(crate) struct Laws {
    liars: BTreeSet<usize>,
    /// A member that has lost votes with its disk, or has a duplicate. Its votes count as those of
    /// a Byzantine member. It must still execute the agreed order.
    forgetful: Option<usize>,
    prepares: Voters,
    commits: Voters,
    /// For each slot its requests, and the service and the sessions after it.
    order: Vec<(Vec<Executed>, Log, [u64; 3])>,
    results: BTreeMap<(u16, u64), Log>,
    requested: [u64; HONEST_CLIENTS],
    /// The number of requests that each client has made in the recovery phase.
    requested_in_recovery: [u64; HONEST_CLIENTS],
    answered: [u64; HONEST_CLIENTS],
    executed: BTreeMap<usize, Sequence>,
}

fn of_slot(
    voters: &Voters,
    sequence: Sequence,
) -> impl Iterator<Item = (View, Digest, &BTreeSet<usize>)> {
    let slot = voters.range((sequence, 0, Digest::NULL)..(sequence + 1, 0, Digest::NULL));
    slot.map(|((_, view, digest), voters)| (*view, *digest, voters))
}

impl Laws {
    fn is_faulty(&self, me: usize) -> bool {
        self.liars.contains(&me) || self.forgetful == Some(me)
    }

    fn on_sent(&mut self, me: usize, message: &Message<'_>, quorum: usize, court: &mut Court) {
        let (is_commit, view, sequence, digest) = match *message {
            Message::PrePrepare {
                view,
                sequence,
                request,
                prepared,
                ..
            } => {
                court.meet("requests proposed again", u64::from(prepared.is_some()));
                (false, view, sequence, digest(request))
            }
            Message::Prepare {
                view,
                sequence,
                digest,
                vote,
            } if usize::from(vote.signer) == me => (false, view, sequence, digest),
            Message::Commit {
                view,
                sequence,
                digest,
            } => (true, view, sequence, digest),
            Message::NewView(_) => return court.meet("pieces of new views", 1),
            Message::Decided { .. } => return court.meet("decisions passed on", 1),
            _ => return,
        };
        let voters = if is_commit {
            &mut self.commits
        } else {
            &mut self.prepares
        };
        if !voters
            .entry((sequence, view, digest))
            .or_default()
            .insert(me)
        {
            return;
        }
        let is_second = |(of, other, voters): (View, Digest, &BTreeSet<usize>)| {
            of == view && other != digest && voters.contains(&me)
        };
        let has_two = of_slot(&self.prepares, sequence).any(is_second);
        court.must("one-vote", !has_two, || {
            format!("{me} votes twice in slot {sequence} of view {view}")
        });
        let is_split = of_slot(&self.prepares, sequence).any(|it| it.0 == view && it.1 != digest);
        court.meet("honest members told different things", u64::from(is_split));
        // Byzantine members can add their commits at any time, so those count as sent.
        let faulty = self.liars.len() + usize::from(self.forgetful.is_some());
        let is_committed = |it: &(View, Digest, &BTreeSet<usize>)| {
            it.2.iter().filter(|me| !self.is_faulty(**me)).count() + faulty >= quorum
        };
        for (view, digest, _) in of_slot(&self.commits, sequence).filter(is_committed) {
            let holds = of_slot(&self.prepares, sequence).all(|it| it.0 <= view || it.1 == digest)
                && of_slot(&self.commits, sequence).all(|it| it.0 < view || it.1 == digest);
            court.must("committed-stays", holds, || {
                format!("slot {sequence} of view {view} is given away")
            });
        }
    }

    fn on_executed(&mut self, sequence: Sequence, requests: &[Executed], court: &mut Court) {
        if let Some((known, ..)) = self.order.get(sequence as usize - 1) {
            return court.must("one-order", known == requests, || {
                format!("slot {sequence} has two requests")
            });
        }
        court.must(
            "one-order",
            self.order.len() + 1 == sequence as usize,
            || format!("a gap before {sequence}"),
        );
        let before = self.order.last().map(|(_, log, numbers)| (*log, *numbers));
        let (mut log, mut numbers) = before.unwrap_or_default();
        court.meet("null requests", u64::from(requests.is_empty()));
        court.meet("batches", u64::from(requests.len() > 1));
        for (_, client, number, bytes) in requests {
            let place = usize::from(*client);
            let is_true = *client == LYING_CLIENT
                || (*number <= self.requested[place] && *bytes == command(*client, *number));
            court.must("requested", is_true, || {
                format!("client {client} has not made request {number}")
            });
            court.meet(
                "requests ordered twice",
                u64::from(*number <= numbers[place]),
            );
            if *number > numbers[place] {
                numbers[place] = *number;
                log.execute(*client, bytes, &mut [0; 16]);
                self.results.insert((*client, *number), log);
            }
        }
        self.order.push((requests.to_vec(), log, numbers));
    }

    fn on_fact(&mut self, group: &Group<'_, Member>, me: usize, fact: &Fact, court: &mut Court) {
        match fact {
            Fact::Lies => _ = self.liars.insert(me),
            Fact::Executed(sequence, requests) => {
                self.executed.insert(me, *sequence);
                self.on_executed(*sequence, requests, court);
            }
            Fact::Has(0, ..) => {}
            Fact::Has(sequence, log, numbers) => {
                let holds = self
                    .order
                    .get(*sequence as usize - 1)
                    .is_some_and(|it| (it.1, it.2) == (*log, *numbers));
                court.must("one-state", holds, || {
                    format!("{me} has another state after slot {sequence}")
                });
                let before = self.executed.insert(me, *sequence).unwrap_or(0);
                court.meet("states fetched", u64::from(before < *sequence));
                court.meet("windows gone round", u64::from(*sequence == 2 * W as u64));
            }
            Fact::Accuses(liar) => {
                court.meet("liars exposed", 1);
                let lies = self.is_faulty(usize::from(*liar));
                court.must("fair-evidence", lies, || format!("{me} accuses {liar}"));
            }
            Fact::Promised(is_stored) => court.must("stored-first", *is_stored, || {
                format!("{me} speaks too early")
            }),
            Fact::Requested(client, number) => {
                self.requested[usize::from(*client)] = *number;
                self.requested_in_recovery[usize::from(*client)] += u64::from(group.is_calm());
            }
            Fact::Answered(client, number, result) => {
                court.meet("requests answered", 1);
                self.answered[usize::from(*client)] += 1;
                let holds = self
                    .results
                    .get(&(*client, *number))
                    .is_some_and(|log| log.to_bytes()[..] == *result);
                court.must("true-result", holds, || {
                    format!("client {client} believes a lie about {number}")
                });
            }
        }
    }
}

impl Judge<Member> for Laws {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-order",
                "honest members execute one request in each slot",
                Fault::Own(TOO_MANY),
            ),
            law(
                "committed-stays",
                "no honest member votes against what may be committed",
                Fault::Forgets,
            ),
            law(
                "one-state",
                "a state is what the order makes it, sessions included",
                Fault::Own(WEAK_HASH),
            ),
            law(
                "requested",
                "a request of an honest client was made by it",
                Fault::Own(CHECKS_NOTHING),
            ),
            law(
                "true-result",
                "a client believes only the result of its request",
                Fault::Own(TOO_MANY),
            ),
            law(
                "fair-evidence",
                "no honest member is accused",
                Fault::Own(CHECKS_NOTHING),
            ),
            own_law(
                "one-vote",
                "a member votes for one request in a slot and view",
                Fault::Forgets,
            ),
            own_law(
                "stored-first",
                "votes and view changes are stored before they leave",
                Fault::ReportsEarly,
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "requests answered",
            "honest members told different things",
            "liars exposed",
            "pieces of new views",
            "requests proposed again",
            "null requests",
            "batches",
            "requests ordered twice",
            "decisions passed on",
            "states fetched",
            "windows gone round",
        ]
    }

    fn look(&mut self, group: &Group<'_, Member>, event: &Event<'_, Member>, court: &mut Court) {
        if let Some((Hazard::WipedDisk | Hazard::RolledBackDisk | Hazard::DuplicateId, me)) =
            group.struck()
        {
            self.forgetful = Some(me);
        }
        match *event {
            Event::Told(me, fact) => self.on_fact(group, me, fact, court),
            Event::Sent(me, _, frame) if !self.is_faulty(me) => {
                let quorum = group.plan.config.group.quorum();
                self.on_sent(me, Frame::decode(frame).unwrap().message(), quorum, court);
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Member>, chance: &mut Random) -> Option<(usize, Wish)> {
        let members = group.plan.order.len();
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _)));
        if !group.is_calm()
            && !is_overload
            && group.plan.character.is_multiple_of(3)
            && chance.chance(100)
        {
            return Some((chance.index(members), Wish::Suspect));
        }
        let client = chance.index(HONEST_CLIENTS);
        (self.requested_in_recovery[client] < 2).then_some((members + client, Wish::Request))
    }

    fn answered(&self, _: &Group<'_, Member>) -> Vec<u64> {
        self.answered.to_vec()
    }

    /// Each client has the results of two more requests, and all honest members have the same
    /// state.
    fn is_well(&self, group: &Group<'_, Member>) -> bool {
        let members = group.plan.order.len();
        let is_answered = |client: usize| {
            let is_idle = |it: &Member| matches!(&it.role, Role::Client(it, _) if it.poll_timeout().is_none());
            self.requested_in_recovery[client] >= 2
                && group.member(members + client).is_some_and(is_idle)
        };
        let latest = self.order.last().map(|(_, log, _)| log);
        let is_caught_up = |me: usize| {
            group
                .member(me)
                .and_then(Member::node)
                .map(|it| it.state().service())
                == latest
        };
        (0..HONEST_CLIENTS).all(is_answered)
            && (0..members)
                .filter(|me| !self.liars.contains(me) && !group.is_faulty(*me))
                .filter(|me| {
                    !group
                        .member(*me)
                        .is_some_and(|it| matches!(it.role, Role::Refused))
                })
                .all(is_caught_up)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.liars, &self.prepares, &self.commits, &self.order));
    }
}
