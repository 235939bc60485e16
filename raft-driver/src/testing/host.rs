//! Runs replicas in one thread, on virtual time. It does for them what `server::runtime` does.

use std::io::{self, ErrorKind};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use clocks::Instant;
use node_io::peer::Contact;
use node_io::testing::{Fault, SimulatedDirectory};
use quorum::NodeId;

use super::network::{Network, micros};
use crate::protocol::Engine;
use crate::server::Machine;
use crate::server::job::Job;
use crate::server::prelude::*;
use crate::server::replica::Replica;
use crate::server::replica::open::{Found, Parts};
use crate::server::runtime::Running;
use crate::server::shared::{Mail, Shared};
use crate::server::storage::Storage;
use crate::server::{Handle, Settings, StateMachine, Stop};

/// The wall clock when a cluster begins: 2024-01-01 00:00:00 UTC.
pub(super) const WALL_CLOCK_START: Duration = Duration::from_secs(1_704_067_200);
/// A replica that asks this often in a row to be served at once would keep a real CPU busy.
pub(super) const SPINS_MAX: u32 = 10_000;

/// How long each kind of job takes at least, in microseconds.
type JobDelays = [u64; Job::KINDS.len()];

pub(super) fn handle_of<S: StateMachine>(shared: &Arc<Shared>, settings: &Settings) -> Handle<S> {
    let running = Running {
        shared: Arc::clone(shared),
        is_address: |_| true,
        thread: None,
        host: None,
    };
    Handle::new(running, settings)
}

/// A job that was given out, and is not back yet.
struct Away {
    job: Job,
    since: u64,
    due: u64,
    has_run: bool,
}

/// A node from one start until it stops. Times are those of the network.
struct Process {
    replica: Replica,
    shared: Arc<Shared>,
    has_mail: Arc<AtomicBool>,
    mail: Vec<Mail>,
    away: Vec<Away>,
    began: u64,
    /// When it needs its next turn.
    due: u64,
    spins: u32,
}

impl Process {
    fn clock(&self, now: u64) -> Instant {
        Instant::from_micros(now - self.began)
    }

    fn turn(&mut self, network: &mut Network, delays: &JobDelays) -> Result<(), Stop> {
        let now = self.clock(network.now);
        if self.has_mail.swap(false, Ordering::Relaxed) {
            self.shared.collect(&mut self.mail);
            self.has_mail
                .fetch_or(!self.shared.fall_asleep(), Ordering::Relaxed);
            // Every call has to reach the replica, which ends it.
            let handled = (self.mail.drain(..)).map(|mail| self.replica.handle_mail(now, mail));
            handled.fold(Ok(()), Result::and)?;
        }
        self.advance_jobs(network)?;
        network.is_congested = network.random.happens(network.chaos.congestion);
        let mut has_news = true;
        while mem::take(&mut has_news) {
            self.replica.serve(now, network)?;
            while let Some(mut job) = self.replica.poll_job() {
                let delay = delays[job.kind()];
                if delay == 0 && network.chaos.job_delay_max.is_zero() {
                    job.run();
                    self.replica.handle_mail(now, Mail::Done(job))?;
                    has_news = true;
                } else {
                    self.away.push(Away {
                        job,
                        since: network.now,
                        due: job_due(network).saturating_add(delay),
                        has_run: false,
                    });
                }
            }
        }
        let timeout = (self.replica.poll_timeout().as_micros()).saturating_add(self.began);
        self.spins = (self.spins + 1) * u32::from(timeout <= network.now);
        assert!(
            self.spins < SPINS_MAX,
            "node {} never waits, which is a bug of raft-driver: {:?}",
            network.sender,
            self.shared.status()
        );
        let jobs = self.away.iter().map(|away| away.due);
        self.due = jobs.fold(timeout, u64::min).max(network.now + 1);
        Ok(())
    }

    /// Runs the jobs whose time has come, and gives back those that ran earlier.
    fn advance_jobs(&mut self, network: &mut Network) -> Result<(), Stop> {
        while let Some(position) = self.away.iter().position(|away| away.due <= network.now) {
            let mut away = self.away.swap_remove(position);
            if mem::replace(&mut away.has_run, true) {
                away.job.took = Duration::from_micros(network.now - away.since);
                let now = self.clock(network.now);
                self.replica.handle_mail(now, Mail::Done(away.job))?;
            } else {
                away.job.run();
                away.due = job_due(network);
                self.away.push(away);
            }
        }
        Ok(())
    }
}

fn job_due(network: &mut Network) -> u64 {
    let delay = network.random.skewed(micros(network.chaos.job_delay_max));
    network.now.saturating_add(delay)
}

pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) directory: SimulatedDirectory,
    /// Whether it is started to join, and not to bootstrap.
    pub(super) joins: bool,
    job_delays: JobDelays,
    /// Why its last process has ended, unless one runs.
    pub(super) stop: Option<Stop>,
    /// A real node leaves a file that keeps it from starting again.
    has_amnesia: bool,
    process: Option<Box<Process>>,
}

impl Node {
    pub(super) fn raft(&self) -> Option<&Machine> {
        self.process.as_ref()?.replica.raft()
    }

    pub(super) const fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// A job that has hung, with an endless delay, goes on after the new one.
    pub(super) fn delay_jobs(&mut self, kind: usize, delay: u64, now: u64) {
        self.job_delays[kind] = delay;
        let Some(process) = &mut self.process else {
            return;
        };
        for away in &mut process.away {
            if away.job.kind() == kind && away.due == u64::MAX {
                away.due = now.saturating_add(delay);
                process.due = process.due.min(away.due);
            }
        }
    }

    pub(super) fn report_down(&mut self, peer: NodeId, now: u64) {
        if let Some(process) = &mut self.process {
            process.replica.handle_peer_down(process.clock(now), peer);
            process.due = now;
        }
    }

    fn end(&mut self, stop: Stop) {
        let Some(mut process) = self.process.take() else {
            return;
        };
        process.replica.halt(&stop);
        let Process {
            replica,
            shared,
            away,
            ..
        } = *process;
        if matches!(stop, Stop::Shutdown | Stop::Removed) {
            let jobs = away.into_iter().map(|mut away| {
                if !away.has_run {
                    away.job.run();
                }
                away.job
            });
            if let Err(error) = replica.close_journal(jobs) {
                tracing::warn!("the journal was not closed: {error}");
            }
        } else {
            drop((replica, away));
        }
        shared.finish();
        self.has_amnesia |= stop == Stop::Amnesia;
        self.stop = Some(stop);
    }

    pub(super) fn cut_power(&mut self, seed: u64) {
        self.directory.inject(0, Fault::PowerCut);
        let why = "the test has cut its power".into();
        self.end(Stop::Storage(ErrorKind::Other, why));
        self.directory.power_cycle(seed);
    }

    pub(super) fn wipe(&mut self) {
        self.cut_power(0);
        (self.directory, self.has_amnesia) = (SimulatedDirectory::new(), false);
    }

    pub(super) fn start(
        &mut self,
        engine: Engine,
        parts: Parts,
        network: &mut Network,
    ) -> io::Result<Arc<Shared>> {
        if self.has_amnesia {
            return Err(Stop::Amnesia.into());
        }
        let storage = Storage::new(self.directory.clone());
        let found = Found::read(engine, &storage, &parts.settings)?;
        let mut replica = Replica::open(parts, &storage, found, network.random.next())?;
        let wall = WALL_CLOCK_START + Duration::from_micros(network.now);
        replica.set_wall_clock(Instant::ZERO, SystemTime::UNIX_EPOCH + wall);
        let (shared, has_mail) = (replica.shared(), Arc::new(AtomicBool::new(true)));
        let flag = Arc::clone(&has_mail);
        shared.set_waker(Arc::new(move || flag.store(true, Ordering::Relaxed)));
        self.stop = None;
        self.process = Some(Box::new(Process {
            replica,
            shared: Arc::clone(&shared),
            has_mail,
            mail: Vec::new(),
            away: Vec::new(),
            began: network.now,
            due: network.now,
            spins: 0,
        }));
        Ok(shared)
    }
}

impl Drop for Node {
    /// Handles that outlive the cluster get errors, and do not wait for ever.
    fn drop(&mut self) {
        self.end(Stop::Network("the test cluster was dropped".into()));
    }
}

pub(super) struct Host {
    pub(super) nodes: Vec<Node>,
    pub(super) network: Network,
}

impl Host {
    pub(super) fn add(&mut self, id: NodeId) {
        self.nodes.push(Node {
            id,
            directory: SimulatedDirectory::new(),
            joins: false,
            job_delays: JobDelays::default(),
            stop: None,
            has_amnesia: false,
            process: None,
        });
    }

    /// Goes to the next moment at which something happens, and lets it happen. If that is after
    /// `until`, it goes there instead, and returns `false`.
    pub(super) fn step(&mut self, until: u64) -> bool {
        let network = &mut self.network;
        let mut next = network.next_arrival().min(network.next_contact);
        for process in self.nodes.iter_mut().filter_map(|it| it.process.as_mut()) {
            if process.has_mail.load(Ordering::Relaxed) {
                process.due = network.now;
            }
            next = next.min(process.due);
        }
        network.now = next.min(until).max(network.now);
        if next > until || next == u64::MAX {
            return false;
        }
        for (from, to) in network.poll_contacts() {
            let ends = [(to, from, Contact::Sending), (from, to, Contact::Receiving)];
            for (id, peer, contact) in ends {
                let node = self.nodes.iter_mut().find(|node| node.id == id);
                if let Some(process) = node.and_then(|node| node.process.as_mut()) {
                    process.due = network.now;
                    let now = process.clock(network.now);
                    process.replica.handle_contact(now, peer, contact);
                }
            }
        }
        while let Some(frame) = network.poll() {
            if let Some(node) = self.nodes.iter_mut().find(|node| node.id == frame.to)
                && let Some(process) = &mut node.process
            {
                (network.sender, process.due) = (node.id, network.now);
                let (now, replica) = (process.clock(network.now), &mut process.replica);
                if let Err(stop) = replica.handle_frame(now, frame.from, &frame.bytes, network) {
                    node.end(stop);
                }
            }
            network.recycle(frame);
        }
        for node in &mut self.nodes {
            if let Some(process) = node.process.as_mut().filter(|it| it.due <= network.now) {
                network.sender = node.id;
                if let Err(stop) = process.turn(network, &node.job_delays) {
                    node.end(stop);
                }
            }
        }
        true
    }
}
