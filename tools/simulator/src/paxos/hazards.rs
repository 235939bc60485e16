//! What the Paxos machines declare about each [`Hazard`], and the clients of those simulations.
//!
//! The declarations describe `paxos-core` itself. The simulated drivers therefore check neither
//! checksums nor cluster ids.

use paxos_core::multi::Chain;
use proof_kit::clients::{Answer, Asks, Clients, Decisions, Request, Tells, Want};
use proof_kit::hazard::{self, Verdict};
use proof_kit::{
    Court, Event, Group, Hazard, Judge, Law, Print, Process, Random, Response, Seeds, determinism,
    restarts,
};

use super::decree::{Decree, Proposers};
use super::election::{Elected, Voter};
use super::log::{Alone, Log};
use super::registers::Registers;
use super::{Judges, Plan, Wish, group};

/// Checks immediate restarts, determinism and the declared response to each hazard, with these
/// seeds. An error is a finding, with its trace.
pub type Check = fn(&Seeds) -> Result<Vec<Verdict>, String>;

/// The check of each state machine, under its name in the table of faults.
pub static MACHINES: [(&str, Check); 5] = [
    ("`paxos-core`: `Election`", check::<Voter, Elected>),
    (
        "`paxos-core`: `Multi`, `Survey` (lease reads need a sound clock)",
        check::<Log<Alone>, Judges<_>>,
    ),
    ("`paxos-core`: `Chain`", check::<Log<Chain>, Judges<_>>),
    ("`paxos-core`: `Register`", check::<Registers, Judges<_>>),
    (
        "`paxos-core`: `Synod`, `Witness` (with witnesses, only their disks hang)",
        check::<Decree, (Decisions<_>, Proposers)>,
    ),
];

/// The clients of an overload: three times as many as the window of a log has slots.
const CROWD: usize = 24;
/// The number of timeouts after which such a client retries a request that is safe to retry.
const RETRY: u64 = 4;

/// The response of every machine that has an acceptor.
pub(super) const fn response(hazard: Hazard) -> Option<Response> {
    Some(Response::CallersDuty(match hazard {
        Hazard::WipedDisk => "Do not restart a member with empty storage in the same epoch.",
        Hazard::RolledBackDisk => "Do not restart a member from a backup in the same epoch.",
        Hazard::DamagedRecord => "Checksum each record, and do not start from a damaged one.",
        Hazard::DuplicateId => "Run one process for each member.",
        Hazard::ForeignCluster => "Keep the messages of other groups out of the transport.",
        Hazard::HungDisk
        | Hazard::ClockJump
        | Hazard::Overload
        | Hazard::SlowMember
        | Hazard::Slowdown => return Some(Response::Survives),
        _ => return None,
    }))
}

/// Checks the second schedule, determinism and every declaration.
fn check<P: Process, J: Judge<P>>(seeds: &Seeds) -> Result<Vec<Verdict>, String> {
    restarts::check::<P, J>(seeds)?;
    determinism::check::<P, J>(&Seeds::first(2))?;
    let check = |hazard| hazard::check_one::<P, J>(hazard, seeds);
    Hazard::every().map(check).collect()
}

impl Plan {
    /// The same cluster, as far as it can be expected to survive the hazard.
    pub(super) fn facing(mut self, hazard: Hazard, chance: &mut Random) -> Self {
        self.persist_timeout = chance.pick(&[None, Some(4), Some(10)]);
        // False evidence causes elections, which would be blamed on the hazard.
        self.has_fast_failover = false;
        match hazard {
            // The other members have to be a quorum.
            Hazard::HungDisk => {
                (self.group, self.may_regroup) = (group::Group::draw_majority(chance), false);
            }
            Hazard::SlowMember => {
                (self.group, self.orders) = (group::Group::draw_majority(chance), 0)
            }
            // A jump breaks the declared drift. Leases are still granted, and must end again.
            Hazard::ClockJump => self.has_lease_reads = false,
            Hazard::Overload => self.orders = 0,
            _ => {}
        }
        self
    }
}

/// A client of an overload, which has one write open at a time.
#[derive(Clone, Copy, Hash, Debug, Default)]
struct Writer {
    /// Its writes that have ended, and those of them that are known to have taken effect.
    ended: u32,
    done: u64,
    /// When it last sent the open one, in microseconds.
    asked: Option<u64>,
}

/// The usual [`Clients`], which give up on a member whose disk hangs. In an overload a crowd of
/// writers takes their place, whose history is too long to check for linearizability.
#[derive(Clone, Debug, Default)]
pub(super) struct Users {
    clients: Clients,
    crowd: [Writer; CROWD],
}

fn is_overload<P: Process>(group: &Group<'_, P>) -> bool {
    matches!(group.struck(), Some((Hazard::Overload, _)))
}

impl Users {
    fn hear(&mut self, number: u32, answer: Answer) {
        let writer = &mut self.crowd[number as usize % CROWD];
        if number / CROWD as u32 == writer.ended {
            writer.asked = None;
            writer.ended += u32::from(answer != Answer::Elsewhere);
            writer.done += u64::from(matches!(answer, Answer::Done(_)));
        }
    }

    /// All write to one key: at the leader if there is one, and otherwise each at its own member.
    fn write<P: Process<Plan = Plan>>(
        &self,
        group: &Group<'_, P>,
        client: usize,
    ) -> Option<(usize, Wish)> {
        let (writer, plan) = (self.crowd[client], group.plan);
        let retry = RETRY * P::patience(plan).as_micros();
        let is_due = writer.asked.map_or(!group.is_calm(), |asked| {
            plan.habits.is_repeatable && group.now().as_micros() >= asked + retry
        });
        let leader = group.members().find(|(_, member, _)| member.is_leader());
        // Every group has these three, so that each has as many clients as the others.
        let member = leader.map_or(client % 3, |(me, ..)| me);
        let number = writer.ended * CROWD as u32 + client as u32;
        let (key, want) = (0, Want::Write(number + 1));
        is_due.then_some((member, Wish::Client(Request { number, key, want })))
    }
}

impl<P: Process<Plan = Plan, Wish = Wish, Fact: Tells>> Judge<P> for Users {
    fn laws() -> Vec<Law> {
        <Clients as Judge<P>>::laws()
    }

    fn cases() -> &'static [&'static str] {
        <Clients as Judge<P>>::cases()
    }

    fn look(&mut self, group: &Group<'_, P>, event: &Event<'_, P>, court: &mut Court) {
        match (group.struck(), event) {
            (Some((Hazard::Overload, _)), Event::Asked(_, wish)) => {
                if let Some(request) = wish.asked() {
                    let now = group.now().as_micros();
                    self.crowd[request.number as usize % CROWD].asked = Some(now);
                }
            }
            (Some((Hazard::Overload, _)), Event::Told(_, fact)) => {
                if let Some((number, answer)) = fact.answer() {
                    self.hear(number, answer);
                }
            }
            (struck, _) => {
                self.clients.look(group, event, court);
                if let Some((Hazard::HungDisk, me)) = struck
                    && group.is_faulty(me)
                    && group.is_calm()
                    && !group.plan.habits.is_repeatable
                {
                    self.clients.look(group, &Event::Crashed(me), court);
                }
            }
        }
    }

    fn wish(&self, group: &Group<'_, P>, chance: &mut Random) -> Option<(usize, Wish)> {
        if is_overload(group) {
            // Some clients are quicker than others to try again.
            return self.write(group, chance.index(CROWD).min(chance.index(CROWD)));
        }
        let (me, wish) = self.clients.wish(group, chance)?;
        // A request that cannot be repeated would be lost there, and so would show no progress.
        let is_lost = group.is_faulty(me) && !group.plan.habits.is_repeatable;
        let is_avoided = group.is_calm() && is_lost;
        Some(((me + usize::from(is_avoided)) % group.len(), wish))
    }

    fn is_well(&self, group: &Group<'_, P>) -> bool {
        match is_overload(group) {
            true => self.crowd.iter().all(|writer| writer.asked.is_none()),
            false => self.clients.is_well(group),
        }
    }

    fn answered(&self, _: &Group<'_, P>) -> Vec<u64> {
        self.crowd.iter().map(|writer| writer.done).collect()
    }

    fn close(&mut self, group: &Group<'_, P>, court: &mut Court) {
        self.clients.close(group, court);
    }

    fn print(&self, print: &mut Print<'_>) {
        <Clients as Judge<P>>::print(&self.clients, print);
        print.value(&self.crowd);
    }
}
