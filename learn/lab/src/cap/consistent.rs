//! Runs the workload through a Raft log. Reads go through it too, so all operations are totally
//! ordered.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clocks::Duration;
use raft_core::{EntryId, LogIndex, Term};
use simulator::stage::Stage;

use super::workload::{self, End, Log, Phase, Request};
use super::{LATENCY, STEP};
use crate::raft;

const TIMEOUT: Duration = Duration::from_millis(150);

/// How long a client waits.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(600);

/// A request in the log of a leader.
struct Pending {
    request: Request,
    leader: usize,
    id: EntryId,
}

/// The clients' side of the group.
struct Service {
    stage: Stage,
    pending: Vec<Pending>,
    /// All that was ever proposed, by index and term.
    proposed: BTreeMap<(LogIndex, Term), Request>,
    log: Log,
}

/// Runs the workload; says also how many of the answered writes every node has in the end.
pub(super) fn run(hosts: usize, minority: &[usize], seed: u64) -> Result<(Log, usize)> {
    let setting = raft::setting(hosts, LATENCY, TIMEOUT);
    let mut service = Service {
        stage: Stage::settled(setting, seed)?,
        pending: Vec::new(),
        proposed: BTreeMap::new(),
        log: Log::new(hosts, seed),
    };
    let mut before = Phase::Before;
    for (now, phase) in workload::steps() {
        if phase != before {
            match phase {
                Phase::Cut => service.stage.split(minority),
                Phase::Before | Phase::Healing | Phase::After => service.stage.heal(),
            }
            before = phase;
        }
        for request in service.log.ask(now, phase) {
            service.ask(request, minority)?;
        }
        service.stage.advance(STEP)?;
        service.answer(now.saturating_add(STEP));
    }
    let mut now = workload::END;
    while !service.pending.is_empty() || !service.is_level(hosts) {
        now = now.saturating_add(STEP);
        service.stage.advance(STEP)?;
        service.answer(now);
        ensure!(
            now < workload::END.saturating_mul(10),
            "seed {seed}: the group does not converge"
        );
    }
    let kept = service.kept(hosts);
    Ok((service.log, kept))
}

impl Service {
    /// A client asks its own node, which passes the request on to the leader that it knows, if it reaches it.
    fn ask(&mut self, request: Request, minority: &[usize]) -> Result<()> {
        let Request { client, phase, .. } = request;
        let known = self.stage.machine(client).and_then(|raft| raft.leader());
        let leader = known.and_then(simulator::world::host::host_of);
        // The experiment itself keeps what a command means.
        let payload = [request.key, request.value.unwrap_or(0)].map(u64::to_le_bytes);
        if let Some(leader) = leader
            && (phase != Phase::Cut || minority.contains(&leader) == minority.contains(&client))
            && let Some(id) = self.stage.propose(leader, payload.as_flattened())?
        {
            self.proposed.insert((id.index, id.term), request);
            self.pending.push(Pending {
                request,
                leader,
                id,
            });
        } else {
            self.log.end(request, request.began, End::Refused);
        }
        Ok(())
    }

    /// Answers what the leader to which it was given has applied, and gives up on what takes too long.
    fn answer(&mut self, now: Duration) {
        for pending in std::mem::take(&mut self.pending) {
            let (request, applied) = (pending.request, self.stage.applied(pending.leader));
            let end = match applied.iter().rposition(|id| *id == pending.id) {
                Some(_) if request.value.is_some() => End::Written,
                Some(place) => {
                    let mut latest = self.requests(&applied[..place]).rev();
                    End::Read(latest.find_map(|it| it.value.filter(|_| it.key == request.key)))
                }
                None if now.saturating_sub(request.began) > REQUEST_TIMEOUT => End::NoAnswer,
                None => {
                    self.pending.push(pending);
                    continue;
                }
            };
            self.log.end(request, now, end);
        }
    }

    /// The requests in these entries.
    fn requests(&self, entries: &[EntryId]) -> impl DoubleEndedIterator<Item = &Request> {
        entries
            .iter()
            .filter_map(|id| self.proposed.get(&(id.index, id.term)))
    }

    /// Whether every node has applied everything, and has the same state.
    fn is_level(&self, hosts: usize) -> bool {
        let Some(leader) = self.stage.leader() else {
            return false;
        };
        let last = self.stage.machine(leader).map(|raft| raft.last().index);
        let app = self.stage.app(leader);
        last == Some(app.applied) && (0..hosts).all(|host| self.stage.app(host) == app)
    }

    /// Counts the acknowledged writes that survive. [`is_level`](Self::is_level) shows that all
    /// nodes have the same state, so it is enough to check the node that applied the most entries.
    /// The others caught up by snapshot.
    fn kept(&self, hosts: usize) -> usize {
        let applied = (0..hosts).map(|host| self.stage.applied(host));
        let applied = applied.max_by_key(|applied| applied.len());
        let written = self.requests(applied.unwrap_or_default());
        let written: Vec<_> = written.map(|it| it.value).collect();
        self.log
            .count(|it| it.end == End::Written && written.contains(&it.value))
    }
}
