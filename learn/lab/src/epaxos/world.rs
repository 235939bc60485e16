//! Clients, disks and the network around five members. Times are microseconds.

use std::collections::VecDeque;

use anyhow::{Result, ensure};
use clocks::Instant;
use simulator::world::random::{Random, Stream};

use super::replicas::{Outputs, Replica, Request, SHARED_KEY};
use super::sites::{SITES, one_way};
use crate::agenda::Agenda;
use crate::summary::Summary;

/// How long a write takes.
pub(super) const WRITE: u64 = 1_000;
/// The time for a group to form before the first request, and to catch up after the last answer.
const SETTLE: u64 = 20_000_000;
/// A group that answers no request for this long has failed.
const STALL: u64 = 120_000_000;

/// What the clients ask for. The same workload gives every protocol the same requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    /// Commands of each site, and how many of them begin in a second.
    pub(super) commands: u64,
    pub(super) rate: u64,
    /// The percentage that writes the shared key.
    pub(super) conflicts: u64,
    pub(super) leader: usize,
    pub(super) seed: u64,
}

/// What the clients have seen.
#[derive(Debug)]
pub(super) struct Latencies {
    pub(super) by_site: [Vec<u64>; SITES],
    pub(super) fast_commits: u64,
}

impl Latencies {
    pub(super) fn all(&self) -> Summary {
        Summary::of(self.by_site.iter().flatten().copied())
    }

    pub(super) fn at(&self, site: usize) -> Summary {
        Summary::of(self.by_site[site].iter().copied())
    }
}

#[derive(Debug)]
enum Event<T> {
    Request(Request),
    Frame(usize, Vec<u8>),
    Stored(T),
    Wake,
}

struct World<R: Replica> {
    replicas: Vec<R>,
    leader: usize,
    /// Each event, with the site at which it happens.
    agenda: Agenda<(usize, Event<R::Ticket>)>,
    alarms: [Option<Instant>; SITES],
    /// Requests that wait for room in a member's window.
    waiting: [VecDeque<Request>; SITES],
    /// By id, the site and the start of each request that has no answer yet.
    pending: Vec<Option<(usize, u64)>>,
    latencies: [Vec<u64>; SITES],
    answered_at: u64,
}

/// Runs a workload to its end.
///
/// # Errors
///
/// The group does not form, leaves a request unanswered, or ends with different states.
pub(super) fn run<R: Replica>(workload: Workload) -> Result<Latencies> {
    let requests = SITES * workload.commands as usize;
    let mut world = World {
        replicas: R::group(workload.leader, requests)?,
        leader: workload.leader,
        agenda: Agenda::new(),
        alarms: [None; SITES],
        waiting: Default::default(),
        pending: Vec::new(),
        latencies: Default::default(),
        answered_at: 0,
    };
    (0..SITES).try_for_each(|site| world.serve(site))?;
    world.advance(SETTLE)?;
    ensure!(world.replicas[workload.leader].is_ready(), "no leader");
    world.schedule(workload);
    while world.pending.iter().any(Option::is_some) {
        world.advance(SETTLE)?;
        let silence = world.agenda.now() - world.answered_at;
        ensure!(silence < STALL, "a request has no answer");
    }
    world.advance(SETTLE)?;
    let state = world.replicas[0].state();
    let is_agreed = world.replicas.iter().all(|it| it.state() == state);
    ensure!(is_agreed, "the members have different states");
    let fast_commits = world.replicas.iter().map(|it| u64::from(it.fast_commits()));
    Ok(Latencies {
        fast_commits: fast_commits.sum(),
        by_site: world.latencies,
    })
}

impl<R: Replica> World<R> {
    /// The member to which the clients of a site send.
    fn server(&self, site: usize) -> usize {
        if R::HAS_LEADER { self.leader } else { site }
    }

    /// Requests begin at independent, random times, and do not wait for earlier answers.
    fn schedule(&mut self, workload: Workload) {
        let mut random = Random::new(workload.seed, Stream::Workload);
        let span = workload.commands * 1_000_000 / workload.rate;
        for site in 0..SITES {
            for _ in 0..workload.commands {
                let start = random.below(span);
                let is_shared = random.below(100) < workload.conflicts;
                let key = if is_shared { SHARED_KEY } else { site as u8 };
                let (id, server) = (self.pending.len() as u32, self.server(site));
                self.pending.push(Some((site, self.agenda.now() + start)));
                let event = (server, Event::Request(Request { id, key }));
                self.agenda.add(start + one_way(site, server), event);
            }
        }
    }

    fn advance(&mut self, time: u64) -> Result<()> {
        let end = self.agenda.now() + time;
        while let Some((site, event)) = self.agenda.next_before(end) {
            let now = self.agenda.instant();
            let replica = &mut self.replicas[site];
            match event {
                Event::Request(request) => self.waiting[site].push_back(request),
                Event::Frame(from, frame) => replica.receive(now, from, &frame)?,
                Event::Stored(ticket) => replica.end_write(now, ticket)?,
                Event::Wake => replica.wake(now)?,
            }
            self.serve(site)?;
        }
        Ok(())
    }

    /// Proposes, sends, answers and stores for one member.
    fn serve(&mut self, site: usize) -> Result<()> {
        let (now, mut outputs) = (self.agenda.now(), Outputs::default());
        let replica = &mut self.replicas[site];
        replica.drain(self.agenda.instant(), &mut outputs)?;
        while let Some(request) = self.waiting[site].front()
            && replica.submit(*request)?
        {
            self.waiting[site].pop_front();
            replica.drain(self.agenda.instant(), &mut outputs)?;
        }
        if let Some(ticket) = replica.begin_write() {
            self.agenda.add(WRITE, (site, Event::Stored(ticket)));
        }
        self.agenda.set_alarm(
            &mut self.alarms[site],
            replica.deadline(),
            (site, Event::Wake),
        );
        for (to, frame) in outputs.frames {
            let event = (to, Event::Frame(site, frame));
            self.agenda.add(one_way(site, to), event);
        }
        for id in outputs.executed {
            if let Some((client, start)) = self.pending[id as usize]
                && self.server(client) == site
            {
                self.latencies[client].push(now + one_way(site, client) - start);
                (self.pending[id as usize], self.answered_at) = (None, now);
            }
        }
        Ok(())
    }
}
