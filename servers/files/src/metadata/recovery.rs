//! The state machine's part of disaster recovery. `files recover` and `files restore` rebuild the
//! metadata from a backup or from one surviving server. Either may be stale, so the disks may hold
//! copies that the metadata does not *list* (record), and lack some that it does.
//!
//! A server *has swept* once it has compared all its files with the restored metadata. These
//! invariants hold from the command `Restored` or `Recovered` until the operator allows deletion:
//!
//! 1. No file is deleted. That makes it safe to list a file whose write session (see [`super`]) is
//!    closed, which is otherwise forbidden.
//! 2. A listed copy counts as *confirmed* only once its server has swept. So a server lists each
//!    unlisted copy that it finds, unless three are confirmed, and the repair sends it no new copy
//!    before it has swept.
//! 3. No object is reported as lost, and deletion is not allowed, while a server is
//!    [awaited](View::awaited). Only the operator declares a server lost, by draining it.
//! 4. A server is not refused because its address, or its place in the cluster, belongs to a server
//!    that has not joined again since the recovery.

use std::ops::Bound::{Excluded, Included, Unbounded};

use serde::{Deserialize, Serialize};

use super::{Chunk, Health, Metadata, Name, Profile, Server, View, refused};
use crate::Result;
use crate::chunk::{FileId, ServerId, SessionId};

/// The facts that a recovery takes from the directory of the first surviving server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Recovery {
    pub cluster: u64,
    /// The survivor itself.
    pub own: Profile,
    /// The servers that the survivor has last seen. Some may have joined after the metadata was
    /// saved.
    pub others: Vec<Profile>,
    /// The highest write session among the survivor's files.
    pub seen: SessionId,
    /// Session ids continue this far above the metadata's last one or `seen`, whichever is higher.
    pub gap: u64,
}

impl View {
    /// The servers that may have copies which the restored metadata does not list. A silent server
    /// that is draining has been declared lost, and is left out.
    pub fn awaited(&self) -> impl Iterator<Item = &Server> {
        let unswept = self.unswept.iter().filter_map(|id| self.servers.get(id));
        unswept.filter(|server| server.answers() || !server.is_draining)
    }

    /// Whether this server answers, and is still comparing its files with the restored metadata.
    pub fn is_sweeping(&self, id: ServerId) -> bool {
        self.unswept.contains(&id) && self.answers(id)
    }

    /// The number of good copies on servers that answer and have swept.
    pub(super) fn confirmed_copies(&self, chunk: &Chunk) -> usize {
        let unconfirmed = chunk.copies.iter().filter(|copy| copy.is_good);
        let unconfirmed = unconfirmed.filter(|copy| self.is_sweeping(copy.server));
        self.live_copies(chunk) - unconfirmed.count()
    }

    /// Fails while a server is silent or has not swept, and so may have copies that are not
    /// counted. This keeps an intact object from being reported as lost.
    pub fn ensure_all_counted(&self) -> Result<()> {
        let mut servers = self.servers.values();
        match servers.find(|server| !server.answers() && !server.is_draining) {
            Some(silent) => refused(format!(
                "server {} does not answer, and may have copies; start it, or drain it if it is lost",
                silent.profile.id
            )),
            None => self.ensure_swept(),
        }
    }

    /// Fails while a server is awaited.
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

impl Metadata {
    /// Closes all write sessions, suspends deletion, and requires a sweep from every server. `seen`
    /// and `gap` are as in [`Recovery`].
    pub(super) fn note_restore(&mut self, seen: SessionId, gap: u64) {
        self.sessions.clear();
        // Files on the disks may be newer than the metadata, so their session ids must not be
        // reused.
        self.last_session = self.last_session.max(seen).saturating_add(gap);
        self.view.is_restored = true;
        self.view.unswept = self.view.servers.keys().copied().collect();
    }

    /// Merges the survivor's knowledge of the servers into the metadata, and records the restore.
    pub(super) fn recover(&mut self, recovery: Recovery) {
        let own = recovery.own;
        let now = self.elapsed;

        // The survivor's profiles replace the saved ones. Drained servers stay removed, except for
        // the survivor itself.
        self.retired.remove(&own.id);
        let others = recovery
            .others
            .iter()
            .filter(|profile| profile.id != own.id);
        for profile in others.chain([&own]) {
            if !self.retired.contains(&profile.id) {
                let new = || Server::new(profile.clone(), now);
                let server = self.view.servers.entry(profile.id).or_insert_with(new);
                server.profile.clone_from(profile);
            }
        }

        // The recorded health and drains are stale too: a server that was leaving may now have the
        // last copies.
        for (id, server) in &mut self.view.servers {
            server.since = now;
            server.is_draining = false;
            server.health = if *id == own.id {
                Health::Up
            } else {
                Health::Suspect
            };
        }

        let others = self.view.servers.keys().filter(|id| **id != own.id);
        self.unheard = Some(others.copied().collect());
        self.cluster = Some(recovery.cluster);
        self.note_restore(recovery.seen, recovery.gap);
    }

    /// Lists files that the sender has found intact on its own disk, under their existing names.
    pub(super) fn adopt(&mut self, sender: ServerId, files: &[FileId]) -> Result<()> {
        if !self.view.is_restored {
            return refused("files may be deleted again, so none is listed in place");
        }
        for &FileId(chunk, session) in files {
            self.list_copy(chunk, sender, session);
        }
        Ok(())
    }

    /// Ends a restore, unless a server is still awaited. Until every server has reported the copies
    /// that it lacks, an unlisted copy that seems surplus may be the last one.
    pub(super) fn allow_deletion(&mut self) -> Result<()> {
        self.view.ensure_swept()?;
        self.view.is_restored = false;
        self.unheard = None;
        Ok(())
    }

    /// Returns, in order, the names after `after` of the objects that cannot be read: one of their
    /// chunks has no good copy on a server that answers.
    pub fn unreadable(&self, after: &Name) -> impl Iterator<Item = Name> {
        let is_gone = |id| {
            let chunk = self.chunks.get(id);
            chunk.is_none_or(|chunk| self.view.live_copies(chunk) == 0)
        };

        let first = Included(after.bucket.clone());
        let buckets = self.buckets.range::<String, _>((first, Unbounded));
        buckets.flat_map(move |(bucket, contents)| {
            let first = if *bucket == after.bucket {
                Excluded(after.key.clone())
            } else {
                Unbounded
            };
            let objects = contents.objects.range::<String, _>((first, Unbounded));
            let gone = objects.filter(move |(_, object)| {
                object.content.chunks.iter().any(|chunk| is_gone(&chunk.0))
            });
            gone.map(|(key, _)| Name {
                bucket: bucket.clone(),
                key: key.clone(),
            })
        })
    }
}
