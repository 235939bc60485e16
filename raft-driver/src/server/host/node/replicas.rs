//! Opens, stops and removes a host's replicas, so that they are those of its copy of the catalog.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::mem;
use std::sync::Arc;

use clocks::Instant;

use super::{Node, fetched_for};
use crate::network::{Link, lock};
use crate::server::applier::{App, Format};
use crate::server::host::Replica;
use crate::server::host::backup::path_of;
use crate::server::host::board::Listing;
use crate::server::host::catalog::{CATALOG, Catalog, Group};
use crate::server::host::table::Entry;
use crate::server::host::task::Task;
use crate::server::host::view::{self, State};
use crate::server::job::Job;
use crate::server::prelude::*;
use crate::server::replica::hosted::Hosted;
use crate::server::replica::open::{Begin, Parts};
use crate::server::runtime::Running;
use crate::server::shared::{CATALOG_NAME, Hosting, Mail, Shared};
use crate::server::typed::Typed;
use crate::server::{Handle, Stop};

/// The calls that a group takes however full the host's queue is.
const OWN_QUEUE_BYTES: usize = 16 << 10;
const CATALOG_QUEUE_BYTES: usize = 4 << 20;

type MakeState = Box<dyn FnOnce() -> io::Result<(Box<dyn App>, Format)> + Send>;

/// A replica knows its snapshots without the prefix that they have in the host's directory.
fn with_paths(error: &io::Error, seat: u32) -> String {
    (error.to_string()).replace(" snapshot-", &format!(" replica-{seat}.snapshot-"))
}

impl Node {
    /// Refuses the directory of another host, whose replicas this one would remove. Usually the file
    /// `identity` does that, but it may be lost.
    pub(super) fn check_owner(&self) -> Result<(), node_io::Error> {
        let mut hosts = self.view.catalog.iter().flat_map(|it| &it.hosts);
        match hosts.find(|(_, host)| host.disk == Some(self.view.disk)) {
            Some((id, _)) if *id != self.setup.id.value() => Err(node_io::Error::Foreign {
                found: format!("host {id}"),
                wanted: format!("host {}", self.setup.id.value()),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Removes the data of replicas that the catalog does not have, and that are not in the table.
    fn sweep(&mut self) {
        let streams = self.journal.iter().flat_map(|it| it.stream_ids());
        let mut left: BTreeSet<u32> = streams.chain(self.files.seats()).collect();
        left.extend(self.setup.seats_with_directories());
        left.retain(|seat| *seat != view::STREAM && !self.table.entries.contains_key(seat));
        for seat in left {
            let (files, setup) = (self.files.clone(), Arc::clone(&self.setup));
            self.commit.closed.push(seat);
            let remove = move || {
                files.remove(seat);
                setup.remove_directory(seat);
            };
            self.tasks.push_back(Task::Close(seat, Box::new(remove)));
        }
    }

    /// Acts on a durable change of these groups. The journal is not being written.
    pub(super) fn follow_catalog(&mut self, changed: Vec<u32>) {
        let (me, catalog) = (self.setup.id.value(), self.view.catalog.as_ref());
        // Until the catalog knows this directory, its seats are another one's. It may also return
        // the seats of this one, so nothing is opened or removed.
        let is_unlisted = catalog.is_some_and(|it| !it.hosts.contains_key(&me));
        let is_in_step = is_unlisted || self.view.own(me).is_some();
        match (mem::replace(&mut self.is_in_step, is_in_step), is_in_step) {
            (_, false) => {}
            (true, true) => self.reconcile(changed),
            (false, true) => {
                let mut all: Vec<u32> = lock(&self.board.groups).values().map(|it| it.id).collect();
                all.extend(catalog.iter().flat_map(|it| it.groups.keys()));
                self.reconcile(all);
                self.sweep();
            }
        }
        self.table.links.cluster = self.view.cluster();
        self.has_new_hosts = true;
        // The others learn from the heartbeat that there is a later version.
        let soon = self.now.saturating_add(clocks::Duration::from_millis(5));
        self.timers.heartbeat = self.timers.heartbeat.min(soon);
        self.publish();
        if let Some(catalog) = &self.view.catalog {
            self.requests.review(catalog);
        }
    }

    fn reconcile(&mut self, mut changed: Vec<u32>) {
        let me = self.setup.id.value();
        changed.sort_unstable();
        changed.dedup();
        let mut unlisted = BTreeSet::new();
        for id in changed {
            let group = self.view.catalog.as_ref().and_then(|it| it.groups.get(&id));
            let group = group.cloned();
            let seat = group.as_ref().and_then(|it| it.seat(me));
            let seat = seat.map(|it| it.number);
            match (self.table.seats.get(&id).copied(), seat.zip(group.as_ref())) {
                (Some(old), Some((new, _))) if old == new => {
                    // It may be of a second group, and then must not take another call.
                    (self.table.entries.entry(old)).and_modify(|it| it.next_steering = self.now);
                    self.waking.push_back((old, None));
                }
                (old, new) => {
                    old.into_iter().for_each(|old| self.remove(id, old));
                    new.into_iter()
                        .for_each(|(seat, it)| self.open_replica(id, seat, it));
                }
            }
            match group {
                Some(group) => self.list(id, group),
                None => drop(unlisted.insert(id)),
            }
        }
        if !unlisted.is_empty() {
            lock(&self.board.groups).retain(|_, listing| !unlisted.contains(&listing.id));
        }
    }

    fn list(&self, id: u32, group: Group) {
        let listing = Listing {
            id,
            hosts: group.hosts().map(|it| it.value()).collect(),
            is_formed: group.is_formed(),
            is_settled: group.is_settled,
            shared: (self.table.of_group(id)).map(|(_, entry)| Arc::clone(&entry.shared)),
            kind: group.kind,
        };
        if id != CATALOG {
            lock(&self.board.groups).insert(group.name, listing);
        }
    }

    fn state_of(&self, id: u32, seat: u32, group: &Group) -> MakeState {
        if let Some(catalog) = self.view.catalog.as_ref().filter(|_| id == CATALOG) {
            let initial = Catalog::new(catalog.cluster, catalog.genesis.clone());
            let state = Typed::new(State(initial, Arc::clone(&self.feed)));
            return Box::new(|| Ok((Box::new(state), Typed::<State>::FORMAT)));
        }
        let (setup, kind) = (Arc::clone(&self.setup), group.kind.clone());
        let replica = Replica {
            group: group.name.clone(),
            host: setup.id.value(),
            number: seat,
            directory: setup.directory_of(seat),
        };
        Box::new(move || {
            let Some(known) = setup.kinds.iter().find(|it| it.name == kind) else {
                let why = format!("this program has no kind {kind:?}; start the host with it");
                return Err(Stop::State(why).into());
            };
            let failed = |error| Stop::State(format!("the state cannot be opened: {error}"));
            Ok(((known.open)(&replica).map_err(failed)?, known.format))
        })
    }

    fn open_replica(&mut self, id: u32, seat: u32, group: &Group) {
        let Some(stream) = self.journal.as_mut().map(|it| it.stream(seat)) else {
            return;
        };
        let (settings, queue_bytes) = match id {
            CATALOG => (self.setup.catalog_settings(), CATALOG_QUEUE_BYTES),
            _ => (self.setup.settings.clone(), OWN_QUEUE_BYTES),
        };
        let me = self.setup.id;
        let mut shared = Shared::new(me, queue_bytes);
        shared.hosting = Some(Hosting {
            group: if id == CATALOG {
                CATALOG_NAME
            } else {
                &group.name
            }
            .into(),
            queue: (Arc::clone(&self.queued_bytes), settings.queue_bytes_max),
        });
        shared.set_waker(self.board.waker_for(Some(seat)));
        let shared = Arc::new(shared);
        self.table.insert(seat, id, Arc::clone(&shared));
        if id == CATALOG {
            let running = Running::hosted(Arc::clone(&shared), Arc::new(()));
            self.requests.catalog = Some(Handle::new(running, &settings));
        }
        // A replica founds its group only if it is its own only seed.
        let is_founder = group.founder == Some(seat) && !self.setup.is_offline;
        let founds = is_founder && stream.numbers().is_empty();
        let seeds = group.hosts().filter(|host| (*host == me) == founds);
        let listed = seeds.map(|host| (host, String::new())).collect();
        let backup = group.backup.as_deref().filter(|_| founds).map(path_of);
        let begin = match backup {
            _ if self.setup.is_offline => Begin::Salvage,
            Some(backup) => Begin::Restore(backup),
            None => Begin::Seeds,
        };
        let (state, storage) = (self.state_of(id, seat, group), self.files.of(seat));
        let (frame_bytes, seed) = (Self::frame_bytes(&self.setup), self.random.next_u64());
        let is_real_time = self.setup.directory.is_some();
        let first = group.staying().next().filter(|_| group.is_settled);
        let open = move || {
            let open = || {
                let (app, format) = state()?;
                let parts = Parts {
                    id: me,
                    settings,
                    listed,
                    frame_bytes,
                    begin,
                    app,
                    format,
                };
                Hosted::open(parts, (stream.clone(), &storage), shared, (seat, seed))
            };
            let mut opened = open().map_err(|error| match error.kind() {
                kind @ (ErrorKind::InvalidData | ErrorKind::Unsupported) => {
                    io::Error::new(kind, with_paths(&error, seat))
                }
                _ => error,
            });
            stream.table().cached = Default::default();
            (opened.iter_mut().filter(|_| is_real_time)).for_each(|it| it.limit_run_time());
            opened.iter_mut().for_each(|it| it.prefer(first));
            opened
        };
        self.tasks.push_back(Task::Open(seat, Box::new(open)));
    }

    /// The durable catalog no longer has this seat, so no start will look for its data.
    fn remove(&mut self, id: u32, seat: u32) {
        self.table.seats.remove(&id);
        self.table.stop(seat, Stop::Gone);
        (self.table.entries.entry(seat)).and_modify(|entry| entry.is_gone = true);
        self.commit.closed.push(seat);
        self.requests.catalog.take_if(|_| id == CATALOG);
        self.clean_up(seat);
    }

    /// Passes a job that has run to its replica.
    pub(super) fn give_back(&mut self, seat: u32, job: Job, link: &mut dyn Link) {
        match self.table.entries.get_mut(&seat) {
            Some(entry) if entry.replica.is_some() => {
                let (now, has_only_applied) = (self.now, job.has_only_applied());
                let needs_turn = self.table.call(seat, (now, link), |replica, _| {
                    replica.handle_mail(now, Mail::Done(job))?;
                    Ok(!has_only_applied || !replica.has_applied_all())
                });
                if let Some((true, _)) = needs_turn {
                    self.table.schedule(seat);
                }
            }
            Some(entry) => entry.remains.push(Box::new(job)),
            None => {}
        }
    }

    pub(super) fn handle_done(&mut self, task: Task, link: &mut dyn Link) {
        let Some(seat) = task.seat() else {
            return;
        };
        let Some(entry) = self.table.entries.get_mut(&seat) else {
            return;
        };
        entry.away -= 1;
        if let Task::Opened(..) = task {
            self.table.opening.remove(&seat);
        }
        match task {
            Task::Job(_, job) => {
                if let Some(fetches) = fetched_for(&job).and_then(|to| self.fetches.get_mut(&to)) {
                    fetches.running -= 1;
                }
                self.give_back(seat, job, link);
            }
            Task::Opened(_, Ok(replica)) if entry.stop.is_some() => entry.remains.push(replica),
            Task::Opened(_, Ok(mut replica)) => {
                replica.begin(self.now, self.table.pace.lag(), &mut self.table.budget);
                entry.replica = Some(replica);
                self.table.schedule(seat);
            }
            Task::Opened(_, Err(stop)) => self.table.stop(seat, stop),
            Task::Journal(..) | Task::Open(..) | Task::Close(..) | Task::Closed(_) => {}
        }
        self.clean_up(seat);
    }

    /// Tells the other hosts, whose quiet members would go on trusting a stopped leader.
    pub(super) fn handle_stopped(&mut self, seat: u32) -> Result<(), Stop> {
        let Some(entry) = self.table.entries.get(&seat) else {
            return Ok(());
        };
        // The lost writes had the votes and entries of other groups too, which may never notice.
        if entry.stop == Some(Stop::Amnesia) {
            self.files.note_amnesia();
            return Err(Stop::Amnesia);
        }
        if let Some(stop) = entry.stop.as_ref().filter(|it| **it != Stop::Gone) {
            self.peers.note_stopped(self.now, entry.group);
            (self.removed).extend((*stop == Stop::Removed).then_some((entry.group, seat)));
            let group = self.view.catalog.as_ref();
            let group = group.and_then(|it| it.groups.get(&entry.group));
            if let Some(group) = group.filter(|it| !it.is_formed() && self.closing.is_none()) {
                self.requests.fail(Some(&group.name), stop);
            }
        }
        self.clean_up(seat);
        Ok(())
    }

    /// Drops the state of a stopped replica when no task has it, and removes its data if it is gone.
    fn clean_up(&mut self, seat: u32) {
        let is_due = |it: &&mut Entry| it.stop.is_some() && it.away == 0;
        let Some(entry) = self.table.entries.get_mut(&seat).filter(is_due) else {
            return;
        };
        if entry.remains.is_empty() && !entry.is_gone {
            return;
        }
        let (remains, shared) = (mem::take(&mut entry.remains), Arc::clone(&entry.shared));
        let (files, setup) = (self.files.clone(), Arc::clone(&self.setup));
        let is_gone = entry.is_gone;
        entry.away += 1;
        if is_gone {
            self.table.entries.remove(&seat);
        }
        let close = move || {
            Task::discard(remains);
            if is_gone {
                files.remove(seat);
                setup.remove_directory(seat);
            }
            shared.finish();
        };
        self.tasks.push_back(Task::Close(seat, Box::new(close)));
    }

    /// Makes the replicas with the longest logs drop them, while all logs together are too long.
    /// Logs that cannot be dropped do not count, or the other groups would save snapshots in vain.
    pub(super) fn shed_logs(&mut self, link: &mut dyn Link) {
        let (bytes_max, entries) = (self.setup.log_bytes_max, &self.table.entries);
        if self.usage.needed_bytes <= bytes_max || self.now < self.timers.shedding {
            return;
        }
        let pause = self.setup.settings.election_timeout_min.into();
        self.timers.shedding = Instant::saturating_add(self.now, pause);
        let bytes =
            |(seat, it): (&u32, &Entry)| Some((it.replica.as_ref()?.sheddable_bytes(), *seat));
        let mut logs: Vec<(u64, u32)> = entries.iter().filter_map(bytes).collect();
        let total: u64 = logs.iter().map(|(bytes, _)| bytes).sum();
        // A snapshot costs several syncs and a block, which a shorter log is not worth.
        let bytes_min = (bytes_max / 2 / (entries.len() as u64 + 1)).max(4 << 10);
        logs.retain(|(bytes, _)| *bytes >= bytes_min);
        logs.sort_unstable();
        let mut excess = total.saturating_sub(bytes_max / 4 * 3);
        while let Some((bytes, seat)) = logs.pop().filter(|_| excess > 0) {
            excess = excess.saturating_sub(bytes);
            self.table.call(seat, (self.now, link), |replica, _| {
                replica.shed_log();
                Ok(())
            });
            self.table.schedule(seat);
        }
    }
}
