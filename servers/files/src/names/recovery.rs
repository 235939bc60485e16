//! Recovery of the metadata from a backup or from one survivor, either of which may be stale.
//!
//! The invariants, from `Restored` or `Recovered` until the operator allows deletion:
//!
//! 1. No file is deleted. Only for that reason may a file of a closed shift be listed again.
//! 2. A listed copy counts only once its server has swept. So a server lists every other copy that
//!    it finds, unless three are confirmed, and gets no new copy before it has swept.
//! 3. No object is called lost, and deletion is not allowed, while a server is
//!    [awaited](View::awaited). Only the operator declares a server lost, by draining it.
//! 4. A server that is present is not refused for the sake of one that is only remembered.

use std::ops::Bound::{Excluded, Included, Unbounded};

use serde::{Deserialize, Serialize};

use super::{Chunk, Health, Name, Names, Profile, Server, View, refused};
use crate::Result;
use crate::chunk::{FileId, ServerId, ShiftId};
use crate::plan::live_copies;

/// What the directory of the first survivor knows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Recovery {
    pub cluster: u64,
    pub own: Profile,
    /// The servers that it has last seen. The names may be older than some of them.
    pub others: Vec<Profile>,
    /// Shifts go on `gap` above those in the names, and above `seen`.
    pub seen: ShiftId,
    pub gap: u64,
}

impl View {
    /// The servers that may have copies which the restored names do not list.
    pub fn awaited(&self) -> impl Iterator<Item = &Server> {
        let unswept = self.unswept.iter().filter_map(|id| self.servers.get(id));
        unswept.filter(|it| it.answers() || !it.is_draining)
    }

    /// Whether this server runs, and still compares its files with the restored names.
    pub fn is_sweeping(&self, id: ServerId) -> bool {
        self.unswept.contains(&id) && self.servers.get(&id).is_some_and(Server::answers)
    }

    /// The good copies on servers that answer and have swept.
    pub(super) fn confirmed_copies(&self, chunk: &Chunk) -> usize {
        let unconfirmed = chunk.copies.iter().filter(|it| it.is_good);
        let unconfirmed = unconfirmed.filter(|it| self.is_sweeping(it.server));
        live_copies(&self.servers, chunk) - unconfirmed.count()
    }

    /// Fails while a server may yet bring copies, so that no intact object is called lost.
    pub fn ensure_all_counted(&self) -> Result<()> {
        let mut servers = self.servers.values();
        match servers.find(|it| !it.answers() && !it.is_draining) {
            Some(silent) => refused(format!(
                "server {} does not answer, and may have copies; start it, or drain it if it is lost",
                silent.profile.id
            )),
            None => self.ensure_swept(),
        }
    }

    fn ensure_swept(&self) -> Result<()> {
        self.awaited().next().map_or(Ok(()), |server| {
            refused(format!(
                "server {} has not compared its files with the restored names yet; wait for it, \
                 start it, or drain it if it is lost",
                server.profile.id
            ))
        })
    }
}

impl Names {
    pub(super) fn note_restore(&mut self, seen: ShiftId, gap: u64) {
        self.shifts.clear();
        self.last_shift = self.last_shift.max(seen).saturating_add(gap);
        self.view.is_restored = true;
        self.view.unswept = self.view.servers.keys().copied().collect();
    }

    /// Health and drains are of the past too: a server that was leaving may have the last copies.
    pub(super) fn recover(&mut self, recovery: Recovery) {
        let (own, now) = (recovery.own, self.elapsed);
        self.retired.remove(&own.id);
        let others = recovery.others.iter().filter(|it| it.id != own.id);
        for profile in others.chain([&own]) {
            if !self.retired.contains(&profile.id) {
                let new = || Server::new(profile.clone(), now);
                let server = self.view.servers.entry(profile.id).or_insert_with(new);
                server.profile.clone_from(profile);
            }
        }
        for (id, server) in &mut self.view.servers {
            (server.since, server.is_draining) = (now, false);
            server.health = match *id == own.id {
                true => Health::Up,
                false => Health::Suspect,
            };
        }
        let others = self.view.servers.keys().filter(|id| **id != own.id);
        (self.unheard, self.cluster) = (Some(others.copied().collect()), Some(recovery.cluster));
        self.note_restore(recovery.seen, recovery.gap);
    }

    /// The sender has read these files of its own, and found them intact.
    pub(super) fn adopt(&mut self, sender: ServerId, files: &[FileId]) -> Result<()> {
        if !self.view.is_restored {
            return refused("files may be deleted again, so none is listed in place");
        }
        for &FileId(chunk, shift) in files {
            self.list_copy(chunk, sender, shift);
        }
        Ok(())
    }

    /// Until every server has said what it lacks, a stray copy may be the last without seeming so.
    pub(super) fn allow_deletion(&mut self) -> Result<()> {
        self.view.ensure_swept()?;
        (self.view.is_restored, self.unheard) = (false, None);
        Ok(())
    }

    /// The objects after this one with a chunk that has no good copy on a server that answers.
    pub fn unreadable(&self, after: &Name) -> impl Iterator<Item = Name> {
        let is_gone = |id| {
            let chunk = self.chunks.get(id);
            chunk.is_none_or(|it| live_copies(&self.view.servers, it) == 0)
        };
        let first = Included(after.bucket.clone());
        let buckets = self.buckets.range::<String, _>((first, Unbounded));
        buckets.flat_map(move |(bucket, it)| {
            let first = match *bucket == after.bucket {
                true => Excluded(after.key.clone()),
                false => Unbounded,
            };
            let objects = it.objects.range::<String, _>((first, Unbounded));
            let gone =
                objects.filter(move |it| it.1.content.chunks.iter().any(|it| is_gone(&it.0)));
            gone.map(|(key, _)| Name {
                bucket: bucket.clone(),
                key: key.clone(),
            })
        })
    }
}
