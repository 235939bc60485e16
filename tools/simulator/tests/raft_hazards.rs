//! What `raft-core` does about each of the hazards of `proof-kit`.

mod plain;

use std::collections::BTreeMap;

use proof_kit::storm::Options;
use proof_kit::{
    Court, Event, Fault, Group, Hazard, Judge, Law, Print, Random, hazard, law, laws, noticed,
    own_law,
};
use raft_core::{Change, GroupId, Raft, Standing};

use self::plain::{Plain, Report, Request, State, id};

const CLIENTS: usize = 32;
/// Counted in a run that has broken the duty to call `found` only once.
const FIRST_NODE_WIPED: &str = "first node wiped";

/// The clients, the operator, and the invariants of what they see.
#[derive(Clone, Default, Debug)]
struct Checker {
    group: Option<GroupId>,
    /// Whether all nodes have become voters. Before that, the cluster needs each of them.
    is_formed: bool,
    /// The state after each number of commands.
    states: BTreeMap<u32, State>,
    /// How many commands any client has seen.
    seen: u32,
    /// For each request: its client, and how many commands had been seen when it was made.
    requests: Vec<(usize, u32)>,
    answered: [u64; CLIENTS],
    /// The first request after the faults, and whether a write and a read have succeeded since.
    recovery_since: Option<u32>,
    has_written: bool,
    has_read: bool,
}

/// Half of the clients have long commands.
fn padding(client: usize) -> u8 {
    (client + 150 * (client % 2)) as u8
}

impl Checker {
    /// The operator's next step towards a cluster in which every node votes.
    fn operate(&self, group: &Group<'_, Plain>, me: usize) -> Option<(usize, Request)> {
        let mut nodes = group.members();
        let (leader, raft) = nodes.find_map(|(leader, node, _)| {
            let is_ours = |raft: &&Raft<_, _>| Some(raft.group()) == self.group;
            let raft = node.raft.as_ref().filter(is_ours)?;
            raft.is_established().then_some((leader, raft))
        })?;
        let node = group.member(me)?;
        let seat = raft.members().find(|seat| seat.identity.node == id(me));
        let changes = match (&node.raft, seat) {
            (None, None) if raft.configuration_index() <= raft.commit() => {
                return Some((me, Request::Join(raft.group())));
            }
            (own, Some(seat)) if own.as_ref().map(Raft::identity) != Some(seat.identity) => {
                vec![Change::Remove(id(me))]
            }
            (Some(own), None) if node.is_stored => vec![Change::AddLearner(own.identity())],
            // All at once: of two voters, the cluster could lose neither.
            (_, Some(_)) if raft.members().count() == group.len() => raft
                .members()
                .filter(|seat| seat.standing == Standing::Learner)
                .map(|seat| Change::Promote(seat.identity.node))
                .collect(),
            _ => return None,
        };
        (!changes.is_empty()).then_some((leader, Request::Change(changes)))
    }

    /// Notes an answer, and says whether its request came after the faults.
    fn answer(&mut self, number: u32, count: u32, court: &mut Court) -> bool {
        let (client, seen) = self.requests[number as usize];
        court.must("linearizable", count >= seen, || {
            format!("request {number} saw {count} commands, after a client had seen {seen}")
        });
        self.answered[client] += 1;
        self.seen = self.seen.max(count);
        self.recovery_since.is_some_and(|first| number >= first)
    }
}

fn is_complete(raft: &Raft<Vec<u8>, 5>, nodes: usize) -> bool {
    let is_voter = |seat: &raft_core::Seat| seat.standing == Standing::Voter;
    raft.members().filter(is_voter).count() == nodes && raft.configuration_index() <= raft.commit()
}

impl Judge<Plain> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "same-state",
                "all nodes apply the same commands in the same order",
                Fault::Forgets,
            ),
            law(
                "linearizable",
                "a request sees all that any client had seen before it",
                Fault::Own("reads-locally"),
            ),
            own_law(
                "no-error",
                "no call fails unless the documentation says how to go on",
                Fault::LosesWrites,
            ),
        ]
    }

    fn look(&mut self, group: &Group<'_, Plain>, event: &Event<'_, Plain>, court: &mut Court) {
        match event {
            Event::Asked(_, Request::Write(number, _) | Request::Read(number)) => {
                let client = match event {
                    Event::Asked(_, Request::Write(_, padding)) => usize::from(padding % 150),
                    _ => 0,
                };
                // A shrunk trace has gaps in its numbers.
                self.requests
                    .resize(*number as usize + 1, (client, self.seen));
                if group.is_calm() {
                    self.recovery_since.get_or_insert(*number);
                }
            }
            Event::Told(me, Report::Applied(state)) => {
                let known = *self.states.entry(state.0).or_insert(*state);
                let what = || format!("node {me} has {state:?}, another had {known:?}");
                court.must("same-state", known == *state, what);
            }
            Event::Told(_, Report::Written(number, count)) => {
                self.has_written |= self.answer(*number, *count, court);
            }
            Event::Told(_, Report::Read(number, count)) => {
                self.has_read |= self.answer(*number, *count, court);
            }
            Event::Told(me, Report::Failed(error)) => {
                court.must("no-error", false, || format!("node {me}: {error}"));
            }
            Event::Started(0) if group.struck() == Some((Hazard::WipedDisk, 0)) => {
                court.meet(FIRST_NODE_WIPED, 1);
            }
            Event::Served(me) => {
                let node = group.member(*me).filter(|node| node.is_stored);
                if let Some(raft) = node.and_then(|node| node.raft.as_ref()) {
                    self.group.get_or_insert(raft.group());
                    self.is_formed |= is_complete(raft, group.len());
                }
            }
            Event::Started(_) | Event::Crashed(_) | Event::Asked(..) | Event::Sent(..) => {}
        }
    }

    fn wish(&self, group: &Group<'_, Plain>, chance: &mut Random) -> Option<(usize, Request)> {
        let (me, number) = (chance.index(group.len()), self.requests.len() as u32);
        let step = self.operate(group, me).filter(|_| chance.chance(700));
        if step.is_some() || self.has_written && self.has_read {
            return step;
        }
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _))) && !group.is_calm();
        if !is_overload && chance.chance(400) {
            return Some((me, Request::Read(number)));
        }
        let mut nodes = (0..group.len()).map(|step| (me + step) % group.len());
        let leads = |node: &usize| {
            group
                .member(*node)
                .is_some_and(proof_kit::Process::is_leader)
        };
        let write = Request::Write(number, padding(chance.index(CLIENTS)));
        Some((nodes.find(leads)?, write))
    }

    fn answered(&self, _: &Group<'_, Plain>) -> Vec<u64> {
        self.answered.to_vec()
    }

    fn is_well(&self, group: &Group<'_, Plain>) -> bool {
        if !self.is_formed && (0..group.len()).any(|me| group.is_faulty(me)) {
            return true;
        }
        let applied = self.states.last_key_value().map(|(_, state)| *state);
        let mut nodes = group.members().filter(|(me, ..)| !group.is_faulty(*me));
        let has_caught_up = nodes.all(|(_, node, _)| {
            let raft = node.raft.as_ref();
            Some(node.state) == applied && raft.is_some_and(|raft| is_complete(raft, group.len()))
        });
        self.has_written && self.has_read && has_caught_up
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&format!("{self:?}"));
    }
}

#[slow]
#[test]
fn raft_core_responds_to_each_hazard_as_declared() {
    harness::fault_table::verify::<Plain, Checker>("`raft-core`: `Raft`", 60);
}

/// The kit accepts any violation for a duty, also a node that merely does not start.
#[slow]
#[test]
fn each_duty_of_the_caller_prevents_real_harm() {
    for (hazard, invariant) in [
        (Hazard::WipedDisk, "same-state"),
        (Hazard::RolledBackDisk, "same-state"),
        (Hazard::DamagedRecord, "same-state"),
        (Hazard::DuplicateId, "same-state"),
        (Hazard::Overload, "fair"),
    ] {
        let options = Options {
            only: Some(invariant),
            ..Options::default()
        };
        let mut runs = (1..=500).map(|seed| hazard::run::<Plain, Checker>(hazard, seed, options));
        assert!(runs.any(|run| run.breach.is_some()), "{hazard:?}");
    }
}

#[slow]
#[test]
fn node_that_lost_its_disk_and_joins_again_does_no_harm() {
    let mut checked = 0;
    for seed in 1..=60 {
        let run = hazard::run::<Plain, Checker>(Hazard::WipedDisk, seed, Options::default());
        let has_met = |case| run.court.met().iter().any(|(met, _)| *met == case);
        if has_met("hazard injected") && !has_met(FIRST_NODE_WIPED) {
            assert_eq!(run.breach, None, "seed {seed}");
            checked += 1;
        }
    }
    assert!(checked >= 10, "{checked} runs");
}

#[slow]
#[test]
fn each_invariant_catches_its_planted_bug() {
    for law in laws::<Plain, Checker>() {
        let is_noticed = law.name == "no-panic" || noticed::<Plain, Checker>(&law, 500).is_some();
        assert!(is_noticed, "{} does not notice {:?}", law.name, law.seeded);
    }
}
