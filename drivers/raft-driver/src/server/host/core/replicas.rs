//! Opens, stops and removes a host's replicas, so that they match its copy of the catalog.
//!
//! Opening a replica and dropping its state may block and run the application's code, so tasks do
//! both.
//!
//! The [catalog](crate::server::host::catalog) assigns each replica a *slot*, whose number names
//! its stream of journal records and its files. In this file, `id` is the id of a group.

use std::collections::BTreeSet;
use std::io;
use std::mem;
use std::sync::Arc;

use clocks::Instant;

use super::{Core, fetched_for};
use crate::server::apply::applier::{App, Format};
use crate::server::apply::state_wrapper::Typed;
use crate::server::channels::mailbox::{CATALOG_NAME, Hosting, Mail, Shared};
use crate::server::host::Replica;
use crate::server::host::backup::path_of;
use crate::server::host::catalog::{CATALOG, Catalog, Group};
use crate::server::host::channels::Listing;
use crate::server::host::table::Entry;
use crate::server::host::task::Task;
use crate::server::host::view::{self, State};
use crate::server::jobs::Job;
use crate::server::link::Link;
use crate::server::replica::hosted::Hosted;
use crate::server::replica::start::open::{Parts, StartMode};
use crate::server::report::advice;
use crate::server::runtime::Running;
use crate::server::sync::lock;
use crate::server::{Handle, Stop};

/// The size of a group's own queue of calls, which it can use however full the host's queue is.
const OWN_QUEUE_BYTES: usize = 16 << 10;
/// The size of that queue for the catalog's group.
const CATALOG_QUEUE_BYTES: usize = 4 << 20;

/// Creates a replica's state machine, and returns it with its snapshot format.
type MakeState = Box<dyn FnOnce() -> io::Result<(Box<dyn App>, Format)> + Send>;

impl Core {
    /// Refuses the directory of another host, whose replicas this one would remove. Usually the
    /// file `identity` already prevents that mistake, but the file may be lost.
    pub(super) fn check_owner(&self) -> Result<(), node_io::Error> {
        let mut hosts = self.view.catalog.iter().flat_map(|catalog| &catalog.hosts);
        match hosts.find(|(_, host)| host.disk == Some(self.view.disk)) {
            Some((id, _)) if *id != self.setup.id.value() => Err(node_io::Error::Foreign {
                found: format!("host {id}"),
                wanted: format!("host {}", self.setup.id.value()),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Removes the streams, files and directories of slots that are in neither the catalog nor the
    /// table, such as those that a crash has left behind.
    fn sweep(&mut self) {
        let streams = self.journal.iter().flat_map(|journal| journal.stream_ids());
        let mut leftovers: BTreeSet<u32> = streams.chain(self.files.slots()).collect();
        leftovers.extend(self.setup.slots_with_directories());
        leftovers.retain(|slot| *slot != view::STREAM && !self.table.entries.contains_key(slot));

        for slot in leftovers {
            let files = self.files.clone();
            let setup = Arc::clone(&self.setup);
            self.commit.closed.push(slot);
            let remove = move || {
                files.remove(slot);
                setup.remove_directory(slot);
            };
            self.tasks.push_back(Task::Close(slot, Box::new(remove)));
        }
    }

    /// Acts on a durable change of the catalog. `changed` has the ids of the affected groups. Call
    /// it only while the journal is not being written.
    pub(super) fn follow_catalog(&mut self, changed: Vec<u32>) {
        let me = self.setup.id.value();
        let catalog = self.view.catalog.as_ref();
        // Until the catalog knows this directory, the host's slots belong to another directory. The
        // catalog may also give this one its old slots back, so nothing is opened or removed. A
        // host that is not listed at all has no slots, and removes its replicas.
        let is_unlisted = catalog.is_some_and(|catalog| !catalog.hosts.contains_key(&me));
        let follows_catalog = is_unlisted || self.view.is_listed(me);
        let followed_catalog = mem::replace(&mut self.follows_catalog, follows_catalog);
        match (followed_catalog, follows_catalog) {
            (_, false) => {}
            (true, true) => self.reconcile(changed),
            (false, true) => {
                // Earlier changes were skipped, so go through all groups, old and new.
                let mut all: Vec<u32> = lock(&self.channels.groups)
                    .values()
                    .map(|listing| listing.id)
                    .collect();
                all.extend(catalog.iter().flat_map(|catalog| catalog.groups.keys()));
                self.reconcile(all);
                self.sweep();
            }
        }

        self.table.links.cluster = self.view.cluster();
        self.has_new_hosts = true;
        // The other hosts learn of the new version from a heartbeat, so send one soon.
        let soon = self.now.saturating_add(clocks::Duration::from_millis(5));
        self.timers.heartbeat = self.timers.heartbeat.min(soon);
        // A host that has just started or joined must not be ready before it hears the others.
        self.review_reach();
        self.publish();
        if let Some(catalog) = &self.view.catalog {
            self.requests.review(catalog);
        }
    }

    /// Opens and removes the replicas of the `changed` groups as the catalog says, and updates
    /// their listings.
    fn reconcile(&mut self, mut changed: Vec<u32>) {
        let me = self.setup.id.value();
        changed.sort_unstable();
        changed.dedup();

        let mut unlisted = BTreeSet::new();
        for id in changed {
            let group = self.view.group(id).cloned();
            let slot = group.as_ref().and_then(|group| group.slot_on(me));
            let slot = slot.map(|slot| slot.number);
            match (self.table.slots.get(&id).copied(), slot.zip(group.as_ref())) {
                (Some(old), Some((new, _))) if old == new => {
                    // The replica keeps its slot. Compare it with the catalog at once: the catalog
                    // may now show that it belongs to a second Raft group, and then it must not
                    // take another call.
                    if let Some(entry) = self.table.entries.get_mut(&old) {
                        entry.next_steering = self.now;
                    }
                    self.waking.push_back((old, None));
                }
                (old, new) => {
                    if let Some(old) = old {
                        self.remove(id, old);
                    }
                    if let Some((slot, group)) = new {
                        self.open_replica(id, slot, group);
                    }
                }
            }

            if let Some(group) = group {
                self.list(id, group);
            } else {
                unlisted.insert(id);
            }
        }
        if !unlisted.is_empty() {
            lock(&self.channels.groups).retain(|_, listing| !unlisted.contains(&listing.id));
        }
    }

    /// Publishes a group for `Host::group` and `Host::groups`. The catalog's own is not listed.
    fn list(&self, id: u32, group: Group) {
        let listing = Listing {
            id,
            hosts: group.hosts().map(|host| host.value()).collect(),
            is_formed: group.is_formed(),
            is_settled: group.is_settled,
            shared: self
                .table
                .of_group(id)
                .map(|entry| Arc::clone(&entry.shared)),
            kind: group.kind,
        };
        if id != CATALOG {
            let mut groups = lock(&self.channels.groups);
            if listing.is_formed {
                let completeness = &mut lock(&self.channels.restore).completeness;
                completeness.note_formed(&group.name);
            }
            groups.insert(group.name, listing);
        }
    }

    /// Returns the constructor of a replica's state machine: the initial catalog, or a state of the
    /// group's kind.
    fn state_of(&self, id: u32, slot: u32, group: &Group) -> MakeState {
        if let Some(catalog) = self.view.catalog.as_ref().filter(|_| id == CATALOG) {
            let initial = Catalog::new(catalog.cluster, catalog.genesis.clone());
            let state = Typed::new(State(initial, Arc::clone(&self.feed)));
            return Box::new(|| Ok((Box::new(state), Typed::<State>::FORMAT)));
        }

        let setup = Arc::clone(&self.setup);
        let kind = group.kind.clone();
        let replica = Replica {
            group: group.name.clone(),
            host: setup.id.value(),
            number: slot,
            directory: setup.directory_of(slot),
        };
        Box::new(move || {
            let Some(known) = setup.kinds.iter().find(|known| known.name == kind) else {
                let why = format!("this program has no kind {kind:?}; start the host with it");
                return Err(Stop::State(why).into());
            };
            let failed = |error| Stop::State(format!("the state cannot be opened: {error}"));
            Ok(((known.open)(&replica).map_err(failed)?, known.format))
        })
    }

    /// Adds a replica to the table, so that calls can queue for it, and starts the task that opens
    /// it.
    fn open_replica(&mut self, id: u32, slot: u32, group: &Group) {
        let Some(stream) = self.journal.as_mut().map(|journal| journal.stream(slot)) else {
            return;
        };

        // Create the replica's mailbox.
        let (settings, queue_bytes) = match id {
            CATALOG => (self.setup.catalog_settings(), CATALOG_QUEUE_BYTES),
            _ => (self.setup.settings.clone(), OWN_QUEUE_BYTES),
        };
        let me = self.setup.id;
        let mut shared = Shared::new(me, queue_bytes);
        let name = if id == CATALOG {
            CATALOG_NAME
        } else {
            group.name.as_str()
        };
        shared.hosting = Some(Hosting {
            group: name.into(),
            host: Arc::clone(&self.channels.lifecycle),
            queue: (Arc::clone(&self.queued_bytes), settings.queue_bytes_max),
        });
        shared.set_waker(self.channels.waker_for(Some(slot)));
        let shared = Arc::new(shared);
        self.table.insert(slot, id, Arc::clone(&shared));
        if id == CATALOG {
            let running = Running::hosted(Arc::clone(&shared), Arc::new(()));
            self.requests.catalog = Some(Handle::new(running, &settings));
        }

        // A replica bootstraps its group only if its sole seed node is itself. So the founder (the
        // slot that may bootstrap) lists itself if it has no records, and every other replica lists
        // the other hosts.
        let is_founder = group.founder == Some(slot) && !self.setup.is_offline;
        let bootstraps = is_founder && stream.numbers().is_empty();
        let seeds = group.hosts().filter(|host| (*host == me) == bootstraps);
        let listed = seeds.map(|host| (host, String::new())).collect();
        let backup = group.backup.as_deref().filter(|_| bootstraps).map(path_of);
        let mode = match backup {
            _ if self.setup.is_offline => StartMode::Salvage,
            Some(backup) => {
                let own = self.setup.directory.clone().unwrap_or_default();
                StartMode::Restore(own.join(backup))
            }
            None => StartMode::Seeds,
        };

        let make_state = self.state_of(id, slot, group);
        let storage = self.files.of(slot);
        let frame_bytes = Self::frame_bytes(&self.setup);
        let seed = self.random.next_u64();
        // Only a simulated host has no directory.
        let is_real_time = self.setup.directory.is_some();
        let preferred_leader = group.staying().next().filter(|_| group.is_settled);
        let open = move || {
            let try_open = || {
                let (app, format) = make_state()?;
                let parts = Parts {
                    id: me,
                    settings,
                    listed,
                    frame_bytes,
                    mode,
                    app,
                    format,
                };
                Hosted::open(parts, (stream.clone(), &storage), shared, (slot, seed))
            };
            let mut opened = try_open().map_err(advice::for_host);
            // The records that the host has cached at its start are no longer needed.
            stream.table().cached = Default::default();
            if let Ok(replica) = &mut opened {
                if is_real_time {
                    replica.limit_run_time();
                }
                replica.prefer(preferred_leader);
            }
            opened
        };
        self.tasks.push_back(Task::Open(slot, Box::new(open)));
    }

    /// Stops a replica and deletes its data. That is safe because the durable catalog no longer has
    /// the slot, so no restart will look for the data.
    fn remove(&mut self, id: u32, slot: u32) {
        self.table.slots.remove(&id);
        self.table.stop(slot, Stop::Gone);
        self.table
            .entries
            .entry(slot)
            .and_modify(|entry| entry.is_gone = true);
        self.commit.closed.push(slot);
        self.requests.catalog.take_if(|_| id == CATALOG);
        self.clean_up(slot);
    }

    /// Returns a finished job to its replica. If the replica has stopped, the job is kept until its
    /// state is dropped.
    pub(super) fn give_back(&mut self, slot: u32, job: Job, link: &mut dyn Link) {
        match self.table.entries.get_mut(&slot) {
            Some(entry) if entry.replica.is_some() => {
                let now = self.now;
                let has_only_applied = job.has_only_applied();
                let needs_turn = self.table.call(slot, (now, link), |replica, _| {
                    replica.handle_mail(now, Mail::Done(job))?;
                    // Save a turn if the job has only applied commands, and none are left.
                    Ok(!has_only_applied || !replica.has_applied_all())
                });
                if let Some((true, _)) = needs_turn {
                    self.table.schedule(slot);
                }
            }
            Some(entry) => entry.to_drop.push(Box::new(job)),
            None => {}
        }
    }

    /// Handles a finished task of a replica.
    pub(super) fn handle_done(&mut self, task: Task, link: &mut dyn Link) {
        let Some(slot) = task.slot() else {
            return;
        };
        let Some(entry) = self.table.entries.get_mut(&slot) else {
            return;
        };
        entry.tasks_in_flight -= 1;
        if let Task::Opened(..) = task {
            self.table.opening.remove(&slot);
        }

        match task {
            Task::Job(_, job) => {
                if let Some(fetches) = fetched_for(&job).and_then(|to| self.fetches.get_mut(&to)) {
                    fetches.running -= 1;
                }
                if job.has_only_applied() {
                    entry.probation.record(job.took);
                }
                self.give_back(slot, job, link);
            }
            // The replica was stopped while it was being opened.
            Task::Opened(_, Ok(replica)) if entry.stop.is_some() => entry.to_drop.push(replica),
            Task::Opened(_, Ok(mut replica)) => {
                replica.begin(self.now, self.table.slowdown.lag(), &mut self.table.budget);
                entry.replica = Some(replica);
                self.table.schedule(slot);
            }
            Task::Opened(_, Err(stop)) => self.table.stop(slot, stop),
            Task::Journal(..) | Task::Open(..) | Task::Close(..) | Task::Closed(_) => {}
        }
        self.clean_up(slot);
    }

    /// Handles a replica that has stopped. Fails if the whole host has to stop with it.
    pub(super) fn handle_stopped(&mut self, slot: u32) -> Result<(), Stop> {
        let Some(entry) = self.table.entries.get(&slot) else {
            return Ok(());
        };

        // The replica has lost acknowledged writes. The journal is shared, so those writes also had
        // votes and entries of other groups, which may never notice.
        if entry.stop == Some(Stop::Amnesia) {
            self.files.note_amnesia();
            return Err(Stop::Amnesia);
        }

        if let Some(stop) = entry.stop.as_ref().filter(|stop| **stop != Stop::Gone) {
            // Tell the other hosts, whose quiescent members would go on trusting a stopped leader.
            self.peers.note_stopped(self.now, entry.group);
            if *stop == Stop::Removed {
                self.removed.push((entry.group, slot));
            }

            // Fail the calls that wait for this group to form.
            if let Some(group) = self.view.group(entry.group)
                && !group.is_formed()
                && self.shutdown_deadline.is_none()
            {
                self.requests.fail(Some(&group.name), stop);
            }
        }
        self.clean_up(slot);
        Ok(())
    }

    /// Once all tasks of a stopped replica are back, starts a task that drops its state. If the
    /// catalog no longer has its slot, that task also removes its files.
    fn clean_up(&mut self, slot: u32) {
        let is_due = |entry: &&mut Entry| entry.stop.is_some() && entry.tasks_in_flight == 0;
        let Some(entry) = self.table.entries.get_mut(&slot).filter(is_due) else {
            return;
        };
        // The state has been dropped before, and the files have to stay.
        if entry.to_drop.is_empty() && !entry.is_gone {
            return;
        }

        let to_drop = mem::take(&mut entry.to_drop);
        let shared = Arc::clone(&entry.shared);
        let files = self.files.clone();
        let setup = Arc::clone(&self.setup);
        let is_gone = entry.is_gone;
        entry.tasks_in_flight += 1;
        if is_gone {
            self.table.entries.remove(&slot);
        }

        let close = move || {
            // Drop the state first, since it may have files open in its directory.
            Task::discard(to_drop);
            if is_gone {
                files.remove(slot);
                setup.remove_directory(slot);
            }
            shared.finish();
        };
        self.tasks.push_back(Task::Close(slot, Box::new(close)));
    }

    /// Makes the replicas with the longest logs replace them with snapshots, while all logs
    /// together are too long. Logs that cannot be dropped do not count, or the other groups would
    /// save snapshots in vain.
    pub(super) fn shed_logs(&mut self, link: &mut dyn Link) {
        let bytes_max = self.setup.log_bytes_max;
        let entries = &self.table.entries;
        if self.usage.needed_bytes <= bytes_max || self.now < self.timers.shedding {
            return;
        }
        let pause = self.setup.settings.election_timeout_min.into();
        self.timers.shedding = Instant::saturating_add(self.now, pause);

        let sheddable = |(slot, entry): (&u32, &Entry)| {
            Some((entry.replica.as_ref()?.sheddable_bytes(), *slot))
        };
        let mut logs: Vec<(u64, u32)> = entries.iter().filter_map(sheddable).collect();
        let total: u64 = logs.iter().map(|(bytes, _)| bytes).sum();
        // A snapshot costs several syncs and a disk block, so skip the logs below 4 KiB or below
        // half of a fair share of the limit.
        let bytes_min = (bytes_max / 2 / (entries.len() as u64 + 1)).max(4 << 10);
        logs.retain(|(bytes, _)| *bytes >= bytes_min);
        logs.sort_unstable();

        // Shed the longest logs first, down to three quarters of the limit.
        let mut excess = total.saturating_sub(bytes_max / 4 * 3);
        while let Some((bytes, slot)) = logs.pop().filter(|_| excess > 0) {
            excess = excess.saturating_sub(bytes);
            self.table.call(slot, (self.now, link), |replica, _| {
                replica.shed_log();
                Ok(())
            });
            self.table.schedule(slot);
        }
    }
}
