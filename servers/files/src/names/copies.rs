//! Commands about servers, and about the copies that they hold.
//!
//! The invariants: a write lists at least two copies of each chunk, all of its own shift. A copy is
//! unlisted only with its chunk, or while three other good ones are on servers that answer. A server
//! leaves only when it is drained and no copy on it is listed, and its id is not given out again.

use std::time::Duration;

use super::{
    Ages, COPIES, COPIES_MIN, Content, Health, Names, Profile, Replica, Server, Written, refused,
};
use crate::chunk::{ChunkId, FileId, ServerId, ShiftId};
use crate::{Error, Result};

const SERVERS_MAX: usize = 64;
/// The members of a cluster of `raft-driver`.
const VOTERS_MAX: usize = 7;

impl Names {
    pub(super) fn server(&mut self, id: ServerId) -> Result<&mut Server> {
        let unknown = || Error::Refused(format!("there is no server {id}; see `files status`"));
        self.view.servers.get_mut(&id).ok_or_else(unknown)
    }

    fn staying_besides(&self, id: ServerId) -> impl Iterator<Item = &Server> {
        self.view
            .servers
            .values()
            .filter(move |it| !it.is_draining && it.profile.id != id)
    }

    pub(super) fn join(&mut self, profile: Profile) -> Result<()> {
        let id = profile.id;
        let known = self.view.servers.get_mut(&id);
        match known {
            Some(known) if known.profile.incarnation == profile.incarnation => {
                known.profile = profile;
                if let Some(unheard) = &mut self.unheard {
                    unheard.remove(&id);
                }
                return Ok(());
            }
            Some(_) => {
                return refused(format!(
                    "the id {id} is taken; join with a new --id, and if that server's disk was \
                     lost, run `files drain {id}`"
                ));
            }
            None if self.retired.contains(&id) => {
                return refused(format!(
                    "server {id} was drained; join with an empty directory and a new --id"
                ));
            }
            None => {}
        }
        self.ensure_room(&profile)?;
        // It may have been a member since the backup, and have files.
        if self.unheard.is_some() {
            self.view.unswept.push(id);
        }
        self.view
            .servers
            .insert(id, Server::new(profile, self.elapsed));
        Ok(())
    }

    pub(super) fn cancel_drain(&mut self, id: ServerId) -> Result<()> {
        if self.retired.contains(&id) {
            return refused(format!(
                "server {id} has left already; join with an empty directory and a new --id"
            ));
        }
        let server = self.server(id)?.clone();
        if server.is_draining {
            self.ensure_room(&server.profile)?;
            self.server(id)?.is_draining = false;
        }
        Ok(())
    }

    /// A server that has not been heard since a recovery keeps neither its addresses nor its seat.
    fn ensure_room(&self, profile: &Profile) -> Result<()> {
        let is_heard = |id| self.unheard.as_ref().is_none_or(|it| !it.contains(&id));
        let staying = || self.staying_besides(profile.id).map(|it| &it.profile);
        let others = || staying().filter(|it| is_heard(it.id));
        let is_ours = |it: &String| *it == profile.peer || Some(it) == profile.raft.as_ref();
        if let Some(other) = others().find(|it| it.raft.iter().chain([&it.peer]).any(is_ours)) {
            return refused(format!(
                "server {0} has that address; choose another, or run `files drain {0}` first",
                other.id
            ));
        }
        if profile.raft.is_some() && others().filter(|it| it.raft.is_some()).count() >= VOTERS_MAX {
            return refused(format!(
                "{VOTERS_MAX} servers hold the names; join with --chunks-only"
            ));
        }
        if others().count() >= SERVERS_MAX {
            return refused(format!("a cluster has at most {SERVERS_MAX} servers"));
        }
        Ok(())
    }

    pub(super) fn drain(&mut self, id: ServerId) -> Result<()> {
        if self.server(id)?.answers() && self.staying_besides(id).count() < COPIES {
            return refused(format!(
                "server {id} counts as running, and fewer than {COPIES} would remain; let another \
                 join first, or if it is lost, wait some seconds until `files status` suspects it"
            ));
        }
        if !self
            .staying_besides(id)
            .any(|it| it.profile.raft.is_some() && it.answers())
        {
            return refused("no other running server holds the names; let one join first");
        }
        self.server(id)?.is_draining = true;
        Ok(())
    }

    pub(super) fn expire_servers(&mut self, ages: Ages) {
        let age = |since: Duration| self.elapsed.saturating_sub(since);
        self.view.servers.retain(|id, server| {
            if server.health == Health::Suspect && age(server.since) >= ages.suspicion {
                server.health = Health::Down;
            }
            // After a recovery, a running server may have copies that are not listed yet.
            let is_sweeping = server.answers() && self.view.unswept.contains(id);
            let is_uncounted = is_sweeping && self.unheard.is_some();
            let is_empty = server.is_draining && server.copies == 0 && !is_uncounted;
            if is_empty {
                self.retired.insert(*id);
            }
            !is_empty
        });
        self.shifts
            .retain(|_, it| age(it.renewed) < ages.shift && !self.retired.contains(&it.server));
    }

    fn count(&mut self, server: ServerId, len: u32, copies: i64) {
        if let Some(server) = self.view.servers.get_mut(&server) {
            server.copies = server.copies.saturating_add_signed(copies);
            server.bytes = server.bytes.saturating_add_signed(copies * i64::from(len));
        }
    }

    /// Lists new chunks. This is the last step of a command that can fail.
    pub(super) fn list_chunks(&mut self, shift: ShiftId, mut written: Written) -> Result<Content> {
        let mut last = None;
        for (id, chunk) in &mut written.chunks {
            if id.0 != shift || last.replace(*id) >= Some(*id) || self.chunks.contains_key(id) {
                return refused("a chunk has an owner already, or is of another shift");
            }
            chunk
                .copies
                .retain(|it| it.shift == shift && self.view.servers.contains_key(&it.server));
            chunk.copies.sort_by_key(|it| it.server);
            chunk.copies.dedup_by_key(|it| it.server);
            if chunk.copies.len() < COPIES_MIN {
                return Err(Error::unavailable(
                    "servers were drained during the write; try again",
                ));
            }
        }
        let content = Content {
            size: written.chunks.iter().map(|it| u64::from(it.1.len)).sum(),
            etag: written.etag,
            checksum: written.checksum,
            chunks: written.chunks.iter().map(|it| (it.0, it.1.len)).collect(),
            modified: self.time,
            index: self.view.index,
        };
        for (id, chunk) in written.chunks {
            for copy in &chunk.copies {
                self.count(copy.server, chunk.len, 1);
            }
            self.chunks.insert_mut(id, chunk);
        }
        Ok(content)
    }

    pub(super) fn unlist_chunks(&mut self, content: &Content) {
        for (id, len) in &content.chunks {
            let copies = self.chunks.get(id).map(|it| it.copies.clone());
            for copy in copies.into_iter().flatten() {
                self.count(copy.server, *len, -1);
            }
            self.chunks.remove_mut(id);
        }
    }

    pub(super) fn list_copy(&mut self, id: ChunkId, server: ServerId, shift: ShiftId) {
        if let Some(chunk) = self.chunks.get_mut(&id) {
            let (len, is_new) = (chunk.len, chunk.copy_on(server).is_none());
            chunk.copies.retain(|it| it.server != server);
            chunk.copies.push(Replica {
                server,
                shift,
                is_good: true,
            });
            self.count(server, len, is_new.into());
        }
    }

    pub(super) fn unlist_copy(&mut self, id: ChunkId, server: ServerId) -> Result<()> {
        let Some(chunk) = self
            .chunks
            .get_mut(&id)
            .filter(|it| it.copy_on(server).is_some())
        else {
            return Ok(());
        };
        let answers = |id| self.view.servers.get(&id).is_some_and(Server::answers);
        let others = chunk.copies.iter().filter(|it| it.server != server);
        if others.filter(|it| it.is_good && answers(it.server)).count() < COPIES {
            return refused("too few good copies would remain");
        }
        chunk.copies.retain(|it| it.server != server);
        let len = chunk.len;
        self.count(server, len, -1);
        Ok(())
    }

    /// A damaged copy stays listed until it is replaced: its other blocks may be the last good ones.
    pub(super) fn mark_damaged(&mut self, server: ServerId, files: &[FileId]) {
        for FileId(id, shift) in files {
            for copy in self
                .chunks
                .get_mut(id)
                .into_iter()
                .flat_map(|it| &mut it.copies)
            {
                if (copy.server, copy.shift) == (server, *shift) {
                    self.bad_copies += u64::from(std::mem::take(&mut copy.is_good));
                }
            }
        }
    }
}
