//! Reads that bypass the log, on hosts of any role, and leadership transfers.

use raft_core::{LogIndex, ReadOutcome};

use crate::model::Input;
use crate::oracle::words::words;
use crate::oracle::{Oracle, Violation};
use crate::world::World;
use crate::world::app::Command;
use crate::world::clients::Reading;
use crate::world::decision::Decision;
use crate::world::host::node;
use crate::world::sabotage::Sabotage;
use crate::world::stats::Count;

impl World {
    /// Starts a read at a leader, follower or learner.
    pub(crate) fn read_somewhere(&mut self) -> Result<(), Violation> {
        let number = if self.swarm.reads_at_leaders {
            self.some_leader()
        } else if self.swarm.reads_at_followers {
            self.some_follower()
        } else {
            self.work_random.index(self.hosts.len())
        };
        let count = self.work_random.between(1, 3);
        if self.hosts[number].paused_until > self.now {
            return Ok(());
        }
        self.read_at(number, count)
    }

    /// Any host that believes to lead, or any host.
    fn some_leader(&mut self) -> usize {
        let count = self.leaders().count();
        if count == 0 {
            return self.work_random.index(self.hosts.len());
        }
        let place = self.work_random.index(count);
        self.leaders().nth(place).unwrap_or_default()
    }

    /// Any host that knows a leader and is not it, or any host.
    fn some_follower(&mut self) -> usize {
        let first = self.work_random.index(self.hosts.len());
        let mut all = (first..self.hosts.len()).chain(0..first);
        let follows = |number: &usize| {
            let raft = self.hosts[*number].raft.as_ref();
            raft.is_some_and(|raft| raft.leader().is_some() && !raft.is_leader())
        };
        all.find(follows).unwrap_or(first)
    }

    /// Starts `count` reads at a host.
    pub(crate) fn read_at(&mut self, number: usize, count: u64) -> Result<(), Violation> {
        let (now, host) = (self.now, &mut self.hosts[number]);
        let local = host.tell(now);
        let Some(raft) = host.raft.as_mut() else {
            return Ok(());
        };
        let backoff = u64::from(raft.backoff_factor() - 1);
        let since = (host.told).saturating_add(host.waits.election_max.saturating_mul(backoff));
        self.stats.add(Count::Event);
        let decision = || Decision::Read(number as u8, count as u32);
        self.trace.decide(now, number, decision);
        for _ in 0..count {
            let clients = &mut self.oracles.clients;
            let asked = clients.ask_to_read(now);
            match raft.read(local) {
                Ok(ticket) => {
                    let reading = Reading {
                        ticket,
                        number: asked,
                        since,
                    };
                    clients.on_reading(number, reading);
                    if let Some(tracer) = &mut self.oracles.tracer {
                        tracer.on_read(raft.identity(), asked);
                    }
                }
                Err(_) => clients.on_refused(asked),
            }
        }
        self.oracles
            .on_step(number, || Input::Nothing, &self.hosts)?;
        self.observe(number)?;
        self.drain(number)
    }

    /// Answers the reads that have ended, from the state as it is.
    pub(crate) fn answer_reads(&mut self, number: usize) -> Result<(), Violation> {
        let host = &mut self.hosts[number];
        let Some(raft) = host.raft.as_mut() else {
            return Ok(());
        };
        let begun = self.oracles.clients.reading(number);
        if begun == 0 && raft.reads() == 0 {
            return Ok(());
        }
        while let Some(outcome) = raft.poll_read() {
            let clients = &mut self.oracles.clients;
            let Some(asked) = clients.on_read(number, outcome.ticket()) else {
                // A host rolled back to a memory image may complete the same read again.
                if self.sabotage == Sabotage::None {
                    let what = words!("host {} ends a read that no client waits for", number + 1);
                    self.judge(Oracle::Invariants, Err(what))?;
                }
                return self.answer_reads(number);
            };
            let is_ready = match outcome {
                ReadOutcome::Ready { valid_until, .. } => {
                    valid_until.is_none_or(|until| host.clock.show(self.now) < until)
                }
                ReadOutcome::Failed { .. } => false,
            };
            if !is_ready {
                clients.on_refused(asked);
                self.stats.add(Count::ReadFailed);
                continue;
            }
            if let (Some(tracer), ReadOutcome::Ready { index, .. }) =
                (&mut self.oracles.tracer, outcome)
            {
                tracer.on_ready(raft.identity(), asked, index);
            }
            let floor = clients
                .asked(asked)
                .map_or(LogIndex::ZERO, |asked| asked.floor);
            if let ReadOutcome::Ready { index, .. } = outcome
                && index < floor
            {
                let what = words!(
                    "host {} reads at {index}, and {floor} was answered before",
                    number + 1
                );
                return self.judge(Oracle::Linearizability, Err(what));
            }
            let is_leased = matches!(
                outcome,
                ReadOutcome::Ready {
                    valid_until: Some(_),
                    ..
                }
            );
            self.stats.add(match is_leased {
                true => Count::ReadByLease,
                false if raft.is_leader() => Count::ReadByRound,
                false => Count::ReadElsewhere,
            });
            let value = host.app.registers[Command::new(asked).register];
            // The application sees only commands, but internal entries count too.
            clients.answer(asked, raft.delivered(), false, value, self.now);
            self.oracles.on_answered(asked)?;
        }
        let (known, begun) = (raft.reads(), self.oracles.clients.reading(number));
        if known != begun as u64 && self.sabotage == Sabotage::None {
            let what = words!(
                "host {} has {begun} reads to answer, its machine knows of {known}",
                number + 1
            );
            self.judge(Oracle::Invariants, Err(what))?;
        }
        Ok(())
    }

    /// After a host wakes, checks that no read has been pending for longer than its timeout.
    pub(crate) fn look_at_reads(&mut self, number: usize) -> Result<(), Violation> {
        let host = &self.hosts[number];
        let patience = host.waits.election_max.saturating_mul(2);
        let oldest = self.oracles.clients.oldest_read(number);
        let Some(reading) = oldest.filter(|reading| {
            host.raft.is_some() && host.told.saturating_since(reading.since) > patience
        }) else {
            return Ok(());
        };
        let command = reading.number;
        let what = words!("host {} forgot the read of command {command}", number + 1);
        self.judge(Oracle::Invariants, Err(what))
    }

    /// Occasionally asks a leader to transfer leadership.
    pub(crate) fn transfer_somewhere(&mut self) -> Result<(), Violation> {
        let to = self.work_random.index(self.hosts.len());
        match self.leader() {
            Some(leader) if self.hosts[leader].paused_until <= self.now => {
                self.transfer_at(leader, to)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Asks a host to transfer leadership to another.
    pub(crate) fn transfer_at(&mut self, number: usize, to: usize) -> Result<(), Violation> {
        let host = &mut self.hosts[number];
        let local = host.tell(self.now);
        let Some(raft) = host.raft.as_mut() else {
            return Ok(());
        };
        self.stats.add(Count::Event);
        let decision = || Decision::Transfer(number as u8, to as u8);
        self.trace.decide(self.now, number, decision);
        if raft.transfer(local, node(to)).is_ok() {
            self.stats.add(Count::Transfer);
        }
        self.oracles
            .on_step(number, || Input::Nothing, &self.hosts)?;
        self.observe(number)?;
        self.drain(number)
    }
}
