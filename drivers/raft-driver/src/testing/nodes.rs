//! The event loop of a simulated cluster, in place of the threads and sockets of `server::runtime`.
//!
//! `Nodes` owns all nodes and the network. Each step advances virtual time to the next event,
//! delivers the frames that have arrived, and gives a turn to each node that is due. In its turn a
//! replica handles its mail, sends frames and issues jobs, such as a journal write. The jobs run on
//! this thread too: at once, or after a simulated delay.
//!
//! *Mail* is the calls and finished jobs that wait for a replica. Plain `u64` times are in
//! microseconds.

use std::io::{self, ErrorKind};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use clocks::Instant;
use node_io::testing::{Fault, SimulatedDirectory};
use quorum::NodeId;

use super::network::{Network, micros};
use super::stepping::Costs;
use crate::protocol::Engine;
use crate::server::Consensus;
use crate::server::builder::start_thread;
use crate::server::channels::mailbox::{Mail, Shared};
use crate::server::jobs::Job;
use crate::server::replica::Replica;
use crate::server::replica::start::open::{Parts, ReplayedJournal};
use crate::server::runtime::Running;
use crate::server::storage::Storage;
use crate::server::{Handle, Settings, StateMachine, Stop};

/// The wall clock when a cluster begins: 2024-01-01 00:00:00 UTC.
pub(super) const WALL_CLOCK_START: Duration = Duration::from_secs(1_704_067_200);
/// A replica whose timeout is already due after this many turns in a row is in a busy loop.
pub(super) const SPINS_MAX: u32 = 10_000;

/// The microseconds that a clock without drift counts in a second.
const EXACT_RATE: u64 = 1_000_000;

/// How slow a machine is, in microseconds.
#[derive(Default)]
pub(super) struct Delays {
    /// The minimum duration of each kind of job.
    jobs: [u64; Job::KINDS.len()],
    pub(super) costs: Costs,
}

/// A handle for a simulated replica, which has no thread and accepts any text as an address.
pub(super) fn handle_of<S: StateMachine>(shared: &Arc<Shared>, settings: &Settings) -> Handle<S> {
    let running = Running::new(Arc::clone(shared), |_| true, None);
    Handle::new(running, settings)
}

/// A delayed job whose result has not reached the replica yet.
///
/// It waits twice, before it runs and before its result is delivered, so a power cut can come on
/// either side of its effect.
struct PendingJob {
    job: Job,
    issued_at: u64,
    /// When the job runs, or, once it has run, when its result is delivered.
    due: u64,
    has_run: bool,
}

/// A node from one start until it stops. Times are in microseconds, on the network's clock.
struct Process {
    replica: Replica,
    shared: Arc<Shared>,
    /// Set by the waker of `shared` when mail arrives, such as a call from a handle.
    has_mail: Arc<AtomicBool>,
    /// A buffer for the collected mail. It is empty between turns.
    mail: Vec<Mail>,
    pending_jobs: Vec<PendingJob>,
    /// When its clock was at zero. A suspension moves that forward.
    started_at: u64,
    /// The microseconds that its clock counts in a second.
    clock_rate: u64,
    /// When it needs its next turn.
    due: u64,
    /// The number of turns in a row after which the replica's timeout was already due.
    spins: u32,
}

impl Process {
    /// Converts network time to the replica's own clock, which is zero at its start.
    fn clock(&self, now: u64) -> Instant {
        let elapsed = u128::from(now - self.started_at);
        let shown = elapsed * u128::from(self.clock_rate) / u128::from(EXACT_RATE);
        Instant::from_micros(shown.try_into().unwrap_or(u64::MAX))
    }

    /// The network time at which the replica's clock shows `at`.
    fn network_time(&self, at: Instant) -> u64 {
        let scaled = u128::from(at.as_micros()) * u128::from(EXACT_RATE);
        let elapsed = scaled.div_ceil(self.clock_rate.into());
        self.started_at
            .saturating_add(elapsed.try_into().unwrap_or(u64::MAX))
    }

    fn set_wall_clock(&mut self, now: u64) {
        let wall = SystemTime::UNIX_EPOCH + WALL_CLOCK_START + Duration::from_micros(now);
        self.replica.set_wall_clock(self.clock(now), wall);
    }

    /// Lets the replica handle its mail, timeouts and finished jobs, and schedules its next turn.
    fn turn(&mut self, network: &mut Network, delays: &Delays) -> Result<(), Stop> {
        let now = self.clock(network.now);
        if self.has_mail.swap(false, Ordering::Relaxed) {
            self.shared.collect(&mut self.mail);
            // New mail calls the waker only while the mailbox is marked as asleep.
            self.has_mail
                .fetch_or(!self.shared.fall_asleep(), Ordering::Relaxed);
            self.replica.register_calls(now, &self.mail);
            // `fold` goes on after an error: each call must reach the replica, which completes it.
            let handled = self
                .mail
                .drain(..)
                .map(|mail| self.replica.handle_mail(now, mail));
            handled.fold(Ok(()), Result::and)?;
        }
        self.advance_jobs(network, delays.costs)?;
        network.is_congested = network.random.happens(network.chaos.congestion);

        // A job without a delay completes within this turn, and its result may cause more work.
        let mut needs_serving = true;
        while mem::take(&mut needs_serving) {
            self.replica.serve(now, network)?;
            while let Some(mut job) = self.replica.poll_job() {
                let delay = delays.jobs[job.kind()].saturating_add(job.step_time(delays.costs));
                if delay == 0 && network.chaos.job_delay_max.is_zero() {
                    job.run();
                    self.replica.handle_mail(now, Mail::Done(job))?;
                    needs_serving = true;
                } else {
                    self.pending_jobs.push(PendingJob {
                        job,
                        issued_at: network.now,
                        due: job_due(network).saturating_add(delay),
                        has_run: false,
                    });
                }
            }
        }

        let timeout = self.network_time(self.replica.poll_timeout());
        let is_overdue = timeout <= network.now;
        self.spins = if is_overdue { self.spins + 1 } else { 0 };
        assert!(
            self.spins < SPINS_MAX,
            "node {} never waits, which is a bug of raft-driver: {:?}",
            network.sender,
            self.shared.status()
        );
        // The next turn is at least a microsecond later, so that virtual time always advances.
        let jobs = self.pending_jobs.iter().map(|pending| pending.due);
        self.due = jobs.fold(timeout, u64::min).max(network.now + 1);
        Ok(())
    }

    /// Advances each job that is due by one stage: runs it, or delivers its result to the replica.
    /// If commands or reads take time, each is a stage of its own.
    fn advance_jobs(&mut self, network: &mut Network, costs: Costs) -> Result<(), Stop> {
        while let Some(position) = self
            .pending_jobs
            .iter()
            .position(|pending| pending.due <= network.now)
        {
            let mut pending = self.pending_jobs.swap_remove(position);
            if pending.has_run {
                pending.job.took = Duration::from_micros(network.now - pending.issued_at);
                let now = self.clock(network.now);
                self.replica.handle_mail(now, Mail::Done(pending.job))?;
                continue;
            }

            pending.has_run = pending.job.run_step(costs);
            pending.due = if pending.has_run {
                job_due(network)
            } else {
                network.now + pending.job.step_time(costs)
            };
            self.pending_jobs.push(pending);
        }
        Ok(())
    }
}

/// Returns the current time plus a random delay of at most `Chaos::job_delay_max`.
fn job_due(network: &mut Network) -> u64 {
    let delay = network.random.skewed(micros(network.chaos.job_delay_max));
    network.now.saturating_add(delay)
}

/// A simulated machine. Its directory outlives the processes that run on it.
pub(super) struct SimulatedNode {
    pub(super) id: NodeId,
    pub(super) directory: SimulatedDirectory,
    /// Whether it is started to join, and not to bootstrap.
    pub(super) joins: bool,
    pub(super) delays: Delays,
    /// Why its last process has ended, unless one runs.
    pub(super) stop: Option<Stop>,
    /// Whether the node has stopped because it lost acknowledged entries. This flag stands in for
    /// the file that keeps a real node from starting again after that.
    has_amnesia: bool,
    process: Option<Box<Process>>,
    /// The process of a suspended machine, and since when it has been suspended.
    suspended: Option<(Box<Process>, u64)>,
    /// The [`Process::clock_rate`] from its next start on.
    pub(super) clock_rate: u64,
}

impl SimulatedNode {
    pub(super) fn replica(&self) -> Option<&Replica> {
        Some(&self.process.as_ref()?.replica)
    }

    pub(super) fn raft(&self) -> Option<&Consensus> {
        self.replica()?.raft()
    }

    pub(super) const fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Sets the delay of one kind of job. Jobs that hang under an endless delay resume after the
    /// new delay.
    pub(super) fn delay_jobs(&mut self, kind: usize, delay: u64, now: u64) {
        self.delays.jobs[kind] = delay;
        let Some(process) = &mut self.process else {
            return;
        };
        for pending in &mut process.pending_jobs {
            if pending.job.kind() == kind && pending.due == u64::MAX {
                pending.due = now.saturating_add(delay);
                process.due = process.due.min(pending.due);
            }
        }
    }

    /// Tells the replica, if it runs, that the process of `peer` has ended.
    pub(super) fn report_down(&mut self, peer: NodeId, now: u64) {
        if let Some(process) = &mut self.process {
            process.replica.handle_peer_down(process.clock(now), peer);
            process.due = now;
        }
    }

    /// Sets the process aside, so that it gets no turns and no frames.
    pub(super) fn suspend(&mut self, now: u64) {
        if let Some(mut process) = self.process.take() {
            process.set_wall_clock(now);
            self.suspended = Some((process, now));
        }
    }

    /// Resumes a suspended process. Its monotonic clock has stood still, and its wall clock jumps.
    pub(super) fn resume(&mut self, now: u64) {
        if let Some((mut process, since)) = self.suspended.take() {
            process.started_at += now - since;
            process.due = now;
            process.set_wall_clock(now);
            self.process = Some(process);
        }
    }

    /// Ends the node's process, if it runs, and fails its open calls.
    fn end(&mut self, stop: Stop) {
        let suspended = self.suspended.take().map(|(process, _)| process);
        let Some(mut process) = self.process.take().or(suspended) else {
            return;
        };
        process.replica.halt(&stop);
        let Process {
            replica,
            shared,
            pending_jobs,
            ..
        } = *process;

        // An orderly stop finishes the pending jobs and closes the journal. Any other is a crash.
        if matches!(stop, Stop::Shutdown | Stop::Removed) {
            let jobs = pending_jobs.into_iter().map(|mut pending| {
                if !pending.has_run {
                    pending.job.run();
                }
                pending.job
            });
            if let Err(error) = replica.close_journal(jobs) {
                node_io::log!(warn, "the journal was not closed: {error}");
            }
        } else {
            drop((replica, pending_jobs));
        }

        shared.finish();
        self.has_amnesia |= stop == Stop::Amnesia;
        self.stop = Some(stop);
    }

    /// Crashes the node. `seed` decides which unsynced writes survive.
    pub(super) fn cut_power(&mut self, seed: u64) {
        // The disk fails first, so that nothing is synced while the replica is torn down.
        self.directory.inject(0, Fault::PowerCut);
        let why = "the test has cut its power".into();
        self.end(Stop::Storage(ErrorKind::Other, why));
        self.directory.power_cycle(seed);
    }

    /// Crashes the node, and gives it an empty directory.
    pub(super) fn wipe(&mut self) {
        self.cut_power(0);
        self.directory = SimulatedDirectory::new();
        self.has_amnesia = false;
    }

    /// Opens a replica from the node's directory. It gets its first turn in the next step.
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
        let seed = network.random.next();
        let is_listed_alone = parts.is_listed_alone();
        // Without optimisation, a start of Paxos takes most of the stack of a test's thread.
        let mut replica = start_thread::run(move |_| {
            let replayed = ReplayedJournal::read(engine, &storage, &parts.settings)?;
            Replica::open(parts, &storage, replayed, seed)
        })?;
        if is_listed_alone {
            replica.resume_alone();
        }

        let shared = replica.shared();
        let has_mail = Arc::new(AtomicBool::new(true));
        let flag = Arc::clone(&has_mail);
        shared.set_waker(Arc::new(move || flag.store(true, Ordering::Relaxed)));

        self.stop = None;
        let process = self.process.insert(Box::new(Process {
            replica,
            shared: Arc::clone(&shared),
            has_mail,
            mail: Vec::new(),
            pending_jobs: Vec::new(),
            started_at: network.now,
            clock_rate: self.clock_rate,
            due: network.now,
            spins: 0,
        }));
        process.set_wall_clock(network.now);
        Ok(shared)
    }
}

impl Drop for SimulatedNode {
    /// Handles that outlive the cluster get errors, and do not wait for ever.
    fn drop(&mut self) {
        self.end(Stop::Transport("the test cluster was dropped".into()));
    }
}

/// All nodes of a cluster, and the network between them.
pub(super) struct Nodes {
    pub(super) all: Vec<SimulatedNode>,
    pub(super) network: Network,
}

impl Nodes {
    /// Adds a node that is down and has an empty directory.
    pub(super) fn add(&mut self, id: NodeId) {
        self.all.push(SimulatedNode {
            id,
            directory: SimulatedDirectory::new(),
            joins: false,
            delays: Delays::default(),
            stop: None,
            has_amnesia: false,
            process: None,
            suspended: None,
            clock_rate: EXACT_RATE,
        });
    }

    /// Advances virtual time to the next event, and handles all that is due then. If there is no
    /// event up to `until`, it advances to `until` and returns `false`.
    pub(super) fn step(&mut self, until: u64) -> bool {
        let network = &mut self.network;
        let mut next = network.next_arrival().min(network.next_contact);
        for process in self.all.iter_mut().filter_map(|node| node.process.as_mut()) {
            if process.has_mail.load(Ordering::Relaxed) {
                process.due = network.now;
            }
            next = next.min(process.due);
        }
        network.now = next.min(until).max(network.now);
        if next > until || next == u64::MAX {
            return false;
        }

        // Tell both ends of each long transfer that it advances, as the TCP transport does.
        for (id, peer, contact) in network.poll_contacts() {
            let node = self.all.iter_mut().find(|node| node.id == id);
            if let Some(process) = node.and_then(|node| node.process.as_mut()) {
                process.due = network.now;
                let now = process.clock(network.now);
                process.replica.handle_contact(now, peer, contact);
            }
        }

        // A frame for a node that is down is lost.
        while let Some(frame) = network.poll() {
            if let Some(node) = self.all.iter_mut().find(|node| node.id == frame.to)
                && let Some(process) = &mut node.process
            {
                // The replica may reply at once, so the network has to know who is sending.
                network.sender = node.id;
                process.due = network.now;
                let now = process.clock(network.now);
                let replica = &mut process.replica;
                if let Err(stop) = replica.handle_frame(now, frame.from, &frame.bytes, network) {
                    node.end(stop);
                }
            }
            network.recycle(frame);
        }

        for node in &mut self.all {
            if let Some(process) = &mut node.process
                && process.due <= network.now
            {
                network.sender = node.id;
                if let Err(stop) = process.turn(network, &node.delays) {
                    node.end(stop);
                }
            }
        }
        true
    }
}
