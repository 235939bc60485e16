//! Clients and a payment service on the simulator's Raft cluster. Times are microseconds.
//!
//! All replicas apply the same log, so one copy of the state machine stands for them.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use clocks::Duration;
use raft_core::session::{Outcome, Request, SessionId, Sessions};
use raft_core::{EntryId, LogIndex, Term};
use resilience_core::retry::{Retries, Rules};
use simulator::stage::Stage;
use simulator::world::random::{Random, Stream};

use super::Arguments;
use crate::agenda::Agenda;
use crate::raft;

pub(super) const CLIENTS: usize = 8;
pub(super) const TIMEOUT: u64 = 50_000;
const HOSTS: usize = 3;
/// How often committed entries are applied.
const TICK: u64 = 2_000;
/// For how long a leader is cut off, and how long the cluster may settle at the end.
const OUTAGE: u64 = 400_000;
const BACKOFF: Rules = Rules {
    wait_first: Duration::from_millis(10),
    wait_max: Duration::from_millis(200),
    ..Rules::DEFAULT
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Design {
    NoRetry,
    Retry,
    LeaderMemory,
    Sessions,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) requests: u64,
    /// Payments, by how often they were charged.
    pub(super) never: u64,
    pub(super) once: u64,
    pub(super) repeated: u64,
    /// Payments whose client got no reply.
    pub(super) abandoned: u64,
}

/// An idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Payment {
    client: usize,
    number: u64,
}

#[derive(Debug)]
enum Event {
    /// The second field counts the retries so far.
    Send(Payment, u8),
    Timeout(Payment, u8),
    Request(Payment),
    Reply(Payment),
    Tick,
    Heal,
}

/// The replicated state machine.
#[derive(Default)]
struct Accounts {
    sessions: Sessions<CLIENTS, 1, 1>,
    ids: Vec<SessionId>,
    charges: BTreeMap<Payment, u64>,
}

impl Accounts {
    fn apply(&mut self, design: Design, index: LogIndex, payment: Payment) -> Result<()> {
        if design == Design::Sessions {
            let request = Request {
                session: self.ids[payment.client],
                nonce: payment.client as u64,
                number: payment.number,
                first_unacknowledged: payment.number,
            };
            match self.sessions.begin(index, request) {
                Outcome::Fresh(_) => {}
                Outcome::Repeated(_) | Outcome::Forgotten => return Ok(()),
                Outcome::Ahead | Outcome::Expired | Outcome::Contradictory => {
                    bail!("a session refused a request")
                }
            }
        }
        *self.charges.entry(payment).or_default() += 1;
        Ok(())
    }
}

struct Service<'a> {
    arguments: &'a Arguments,
    design: Design,
    stage: Stage,
    accounts: Accounts,
    /// Entries that are not applied yet, with the host that proposed each.
    pending: BTreeMap<(LogIndex, Term), (usize, Payment)>,
    /// How many of each host's applied entries were seen.
    seen: [usize; HOSTS],
    /// The keys that the leader of a term has proposed, and whether they have committed.
    memory: BTreeMap<(Term, Payment), bool>,
    /// The number of each client's current payment.
    current: [u64; CLIENTS],
    backoff: Retries,
    failovers: u64,
    is_cut: bool,
    agenda: Agenda<Event>,
    random: Random,
    tally: Tally,
}

pub(super) fn run(arguments: &Arguments, design: Design) -> Result<Tally> {
    let mut service = Service::new(arguments, design)?;
    let mut end = OUTAGE;
    while let Some(event) = service.agenda.next_before(end) {
        service.handle(event)?;
        if service.current != [arguments.payments; CLIENTS] {
            end = service.agenda.now() + OUTAGE;
        }
    }
    let (charges, mut tally) = (service.accounts.charges, service.tally);
    tally.once = charges.values().filter(|count| **count == 1).count() as u64;
    tally.repeated = charges.len() as u64 - tally.once;
    tally.never = CLIENTS as u64 * arguments.payments - charges.len() as u64;
    Ok(tally)
}

impl<'a> Service<'a> {
    fn new(arguments: &'a Arguments, design: Design) -> Result<Self> {
        let (millis, micros) = (Duration::from_millis, Duration::from_micros);
        let setting = raft::setting(HOSTS, (micros(500), millis(2)), millis(100));
        let mut stage = Stage::settled(setting, arguments.seed)?;
        let (mut accounts, mut agenda) = (Accounts::default(), Agenda::new());
        for client in 0..CLIENTS {
            let Some(entry) = stage.propose(stage.leader().unwrap_or(0), b"register")? else {
                bail!("a settled cluster refused a registration");
            };
            stage.advance(millis(10))?;
            accounts.ids.push(
                accounts
                    .sessions
                    .register(entry.index, client as u64)?
                    .session,
            );
            agenda.add(0, Event::Send(Payment { client, number: 0 }, 0));
        }
        agenda.add(TICK, Event::Tick);
        Ok(Self {
            arguments,
            design,
            stage,
            accounts,
            pending: BTreeMap::new(),
            seen: [0; HOSTS],
            memory: BTreeMap::new(),
            current: [0; CLIENTS],
            backoff: Retries::new(arguments.seed),
            failovers: 0,
            is_cut: false,
            agenda,
            random: Random::new(arguments.seed, Stream::Workload),
            tally: Tally::default(),
        })
    }

    fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Send(payment, _) | Event::Timeout(payment, _) | Event::Reply(payment)
                if payment.number != self.current[payment.client] => {}
            Event::Send(payment, retries) => {
                self.tally.requests += 1;
                self.send(Event::Request(payment));
                self.agenda.add(TIMEOUT, Event::Timeout(payment, retries));
            }
            Event::Timeout(payment, retries)
                if self.design != Design::NoRetry
                    && u64::from(retries) < self.arguments.retries =>
            {
                let pause = self.backoff.pause(retries, Duration::ZERO, &BACKOFF);
                self.agenda
                    .add(pause.as_micros(), Event::Send(payment, retries + 1));
            }
            Event::Timeout(payment, _) => {
                self.tally.abandoned += 1;
                self.finish(payment);
            }
            Event::Reply(payment) => {
                ensure!(
                    self.accounts.charges.contains_key(&payment),
                    "an acknowledged payment was lost"
                );
                self.finish(payment);
            }
            Event::Request(payment) => self.propose(payment)?,
            Event::Tick => self.tick()?,
            Event::Heal => {
                self.stage.heal();
                self.is_cut = false;
            }
        }
        Ok(())
    }

    fn send(&mut self, event: Event) {
        if !self.random.chance(self.arguments.loss) {
            self.agenda.add(self.random.between(1_000, 5_000), event);
        }
    }

    fn finish(&mut self, mut payment: Payment) {
        payment.number += 1;
        self.current[payment.client] = payment.number;
        if payment.number < self.arguments.payments {
            self.agenda.add(0, Event::Send(payment, 0));
        }
        // Failovers are spread evenly over the payments.
        let done = self.current.iter().sum::<u64>() - 1;
        let due =
            done * (self.arguments.failovers + 1) / (CLIENTS as u64 * self.arguments.payments);
        if self.failovers < due
            && !self.is_cut
            && let Some(leader) = self.stage.leader()
        {
            (self.failovers, self.is_cut) = (self.failovers + 1, true);
            self.stage.split(&[leader]);
            self.agenda.add(OUTAGE, Event::Heal);
        }
    }

    fn propose(&mut self, payment: Payment) -> Result<()> {
        let leader = self.stage.leader();
        let Some((host, term)) = leader.and_then(|it| Some((it, self.stage.machine(it)?.term())))
        else {
            return Ok(());
        };
        if self.design == Design::LeaderMemory
            && let Some(has_committed) = self.memory.get(&(term, payment))
        {
            if *has_committed {
                self.send(Event::Reply(payment));
            }
        } else if let Some(entry) = self.stage.propose(host, b"payment")? {
            self.pending.insert((entry.index, term), (host, payment));
            self.memory.insert((term, payment), false);
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<()> {
        self.agenda.add(TICK, Event::Tick);
        self.stage.advance(Duration::from_micros(TICK))?;
        let mut applied = Vec::new();
        for (host, seen) in self.seen.iter_mut().enumerate() {
            let all = self.stage.applied(host);
            applied.extend_from_slice(&all[std::mem::replace(seen, all.len())..]);
        }
        applied.sort_by_key(|entry| entry.index);
        for EntryId { index, term } in applied {
            let Some((host, payment)) = self.pending.remove(&(index, term)) else {
                continue;
            };
            self.accounts.apply(self.design, index, payment)?;
            self.memory.insert((term, payment), true);
            // A successor that commits the entry has no connection to its client.
            if self.stage.leader() == Some(host) {
                self.send(Event::Reply(payment));
            }
        }
        Ok(())
    }
}
