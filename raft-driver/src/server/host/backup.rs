//! Backups of all groups on a host: a directory with a file `GROUP.KIND.backup` for each.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io, mem};

use super::checks::Order;
use super::{Host, Placement};
use crate::network::lock;
use crate::server::applier::Look;
use crate::server::call::{Reply, Slot};
use crate::server::handle::failed;
use crate::server::prelude::*;
use crate::server::replica::backup::inspect;
use crate::server::roster::Roster;
use crate::server::shared::{Mail, Request, Shared};
use crate::server::storage::backup::Backup;
use crate::server::{Call, Error, Waiting};

const ENDING: &str = ".backup";
/// The start of a backup has the index and the time of its last command, so it identifies the file.
const HEAD_BYTES: u64 = 64 << 10;

/// One call for many groups. It ends when the last of them has dropped it.
struct Tally {
    slot: Arc<Slot<Vec<String>>>,
    /// The groups that have succeeded, and the first that has failed.
    results: Mutex<(Vec<String>, Option<Error>)>,
    /// It is called when the first group has succeeded.
    on_success: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl Tally {
    fn new() -> (Arc<Self>, Call<Vec<String>>) {
        let (slot, results) = (Slot::new(None), Mutex::default());
        let call = slot.call();
        let on_success = Mutex::default();
        (
            Arc::new(Tally {
                slot,
                results,
                on_success,
            }),
            call,
        )
    }

    /// The reply for one group. It calls `then` when that has ended.
    fn reply(self: &Arc<Self>, name: String, then: impl FnOnce() + Send + 'static) -> Reply {
        let tally = Arc::clone(self);
        let note = move |result: Result<(), Error>| {
            tally.note(name, result);
            then();
        };
        Slot::with_callback(None, Box::new(note))
    }

    fn note(&self, name: String, result: Result<(), Error>) {
        let on_success = lock(&self.on_success).take_if(|_| result.is_ok());
        if let Some(on_success) = on_success {
            on_success();
        }
        let mut results = lock(&self.results);
        let error = match result {
            Ok(()) => return results.0.push(name),
            Err(Error::Stopped(stop)) => {
                Error::Invalid(format!("the group {name:?} has stopped: {stop}"))
            }
            Err(error) => error,
        };
        // The call has room for only one error.
        tracing::warn!("the backup of the group {name:?} was not written or restored: {error}");
        results.1.get_or_insert(error);
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        let (mut names, error) = mem::take(&mut *lock(&self.results));
        names.sort_unstable();
        self.slot.finish(error.map_or(Ok(names), Err));
    }
}

/// Backs the groups up in turn, so that only one state is frozen.
fn back_up(tally: &Arc<Tally>, mut left: Vec<(String, Request, Arc<Shared>)>, timeout: Duration) {
    while let Some((name, request, shared)) = left.pop() {
        // Its call would fail at once, and the recursion must not get deep.
        if shared.is_closed() {
            let stop = shared.stop().unwrap_or(crate::server::Stop::Shutdown);
            tally.note(name, Err(Error::Stopped(stop)));
            continue;
        }
        let next = Arc::clone(tally);
        let reply = tally.reply(name, move || back_up(&next, left, timeout));
        return shared.post(Mail::Call(request, reply, timeout));
    }
}

/// The path of a backup that the catalog names as `LENGTH-CHECKSUM PATH`. By those two a repeated
/// call, at any host, differs from one for another backup under the same path. Commit 639d299d has
/// the file's time in place of the checksum.
pub(super) fn path_of(backup: &str) -> PathBuf {
    backup.split_once(' ').map_or(backup, |it| it.1).into()
}

/// The group and the kind of each backup in a directory, and how the catalog names it.
fn list(directory: &Path) -> io::Result<Vec<(String, String, String)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(std::path::absolute(directory)?)? {
        let path = entry?.path();
        let stem = path
            .file_name()
            .and_then(|it| it.to_str()?.strip_suffix(ENDING));
        if let Some((name, kind)) = stem.and_then(|it| it.split_once('.')) {
            let (file, mut head) = (fs::File::open(&path)?, Vec::new());
            let len = file.metadata()?.len();
            file.take(HEAD_BYTES).read_to_end(&mut head)?;
            let path = path.to_str().ok_or(io::ErrorKind::InvalidFilename)?;
            let backup = format!("{len}-{} {path}", crc32fast::hash(&head));
            found.push((name.into(), kind.into(), backup));
        }
    }
    found.sort_unstable();
    Ok(found)
}

impl Host {
    /// Writes a [backup](crate::server::Handle::backup) of each group that has a member here into an
    /// existing directory, as `GROUP.KIND.backup`, and returns their names. If one fails, the others
    /// are still written. With more hosts than a group has members, call it on each host. It removes
    /// no file, so a directory that is used again keeps those of destroyed groups.
    ///
    /// **The files are not of one moment.** Each has all that its group had acknowledged before the
    /// call, but a later command may be in one file while an earlier one is missing from another.
    pub fn backup(&self, directory: impl AsRef<Path>) -> Call<Vec<String>> {
        self.back_up_all(directory.as_ref(), Request::Read)
    }

    /// Like [`backup`](Self::backup), for groups that have lost their majority: it writes all that each
    /// member here has in its log, and asks no other. **Acknowledged commands that the member lacks
    /// are lost**, and commands that were never committed take effect. Take a group's file from the
    /// host where its [status](crate::server::Status) has the highest `last_term`, and among those
    /// the highest `last_index`. [`Builder::salvage`](super::Builder::salvage) is for a stopped host.
    #[doc(alias = "recover")]
    pub fn salvage(&self, directory: impl AsRef<Path>) -> Call<Vec<String>> {
        self.back_up_all(directory.as_ref(), Request::LocalRead)
    }

    fn back_up_all(&self, directory: &Path, read: fn(Look) -> Request) -> Call<Vec<String>> {
        // Until then it lists no groups, and an empty backup would look like a success.
        let status = self.status();
        let Some(cluster) = status.cluster.filter(|_| status.has_joined) else {
            return failed(Error::Unavailable(Waiting::Admission));
        };
        // A restore replaces the cluster of hosts, and not the group.
        let hosts = status.hosts.iter().map(|host| (host.id, &host.address));
        let roster = Roster::for_backup(cluster, hosts);
        let (tally, call) = Tally::new();
        let groups = lock(&self.board.groups);
        let formed = groups.iter().rev().filter(|(_, it)| it.is_formed);
        let here = formed.filter_map(|(name, it)| {
            let path = directory.join(format!("{name}.{}{ENDING}", it.kind));
            let backup = Look::Backup(Backup::new(path, Some(roster.clone())));
            Some((name.clone(), read(backup), it.shared.clone()?))
        });
        let here = here.collect();
        drop(groups);
        back_up(&tally, here, self.timeout);
        call
    }

    /// Creates a group from each file `GROUP.KIND.backup` in a directory on this machine, and returns
    /// their names. Each gets a new id and a member on this host, so a [`rebalance`](Self::rebalance)
    /// may follow. A group that exists is an error, unless it has begun with the very same file.
    /// If one fails, the others are still created. Keep the files until the call has succeeded.
    ///
    /// Every host may make the same call, with the same files under the same path. If the backups
    /// are of another cluster, and this one runs at its addresses, this one replaces it: an old
    /// host that comes back stops. See also [`Builder::replacing`](super::Builder::replacing).
    pub fn restore(&self, directory: impl AsRef<Path>, placement: &Placement) -> Call<Vec<String>> {
        let (directory, (tally, call)) = (directory.as_ref(), Tally::new());
        let found = match list(directory) {
            Ok(found) if found.is_empty() => Err(format!("it has no file GROUP.KIND{ENDING}")),
            found => found.map_err(|error| error.to_string()),
        };
        let found = match found {
            Ok(found) => found,
            Err(why) => return failed(Error::Invalid(format!("{directory:?}: {why}"))),
        };
        let predecessor = found.iter().find_map(|(_, kind, backup)| {
            let kind = self.setup.kinds.iter().find(|it| it.name == *kind)?;
            let header = inspect(&path_of(backup), kind.format).ok()?;
            header.roster.predecessor(header.last)
        });
        let cluster = predecessor.as_ref().map(|it| it.cluster);
        let is_own = cluster.map(|it| it.value()) == self.status().cluster.map(|it| it.value());
        if let (false, Err(error)) = (is_own, self.setup.succession.names(cluster)) {
            return failed(Error::Invalid(error.to_string()));
        }
        // A restore that has failed must not stop the old cluster.
        let board = Arc::clone(&self.board);
        let take_over = predecessor.map(|it| move || board.post_predecessor(it));
        *lock(&tally.on_success) = take_over.map(|it| Box::new(it) as _);
        for (name, kind, backup) in found {
            let command = match self.setup.kinds.iter().any(|it| it.name == kind) {
                true => self.creation(&name, &kind, placement.clone(), Some(backup)),
                false => Err(format!(
                    "the backup of {name:?} is of the kind {kind:?}, which this host does not have"
                )),
            };
            self.post(command.map(Order::Change), tally.reply(name, || {}));
        }
        call
    }
}
