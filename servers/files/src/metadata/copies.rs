//! Applies the commands about servers, and about the copies of chunks that they hold.
//!
//! A copy is *listed* while the metadata records it. A server that is *draining* has its copies
//! moved away, and is then removed. A server *answers* if the leader has recorded it as up or
//! read-only. [`super`] explains write sessions.
//!
//! The invariants:
//!
//! 1. A write lists at least two copies of each chunk, all of its own write session.
//! 2. A copy is unlisted only with its chunk, or while three other good ones are on servers that
//!    answer.
//! 3. A server leaves only when it is drained and no copy on it is listed. Its id is not given out
//!    again.

use std::time::Duration;

use super::{
    Ages, COPIES, COPIES_MIN, Content, Health, Metadata, Profile, Replica, Server, VOTERS_MAX,
    Written, refused,
};
use crate::chunk::{ChunkId, FileId, ServerId, SessionId};
use crate::{Error, Result};

const SERVERS_MAX: usize = 64;

impl Metadata {
    /// Returns the record of a server, or refuses an unknown id.
    pub(super) fn server(&mut self, id: ServerId) -> Result<&mut Server> {
        let unknown = || Error::Refused(format!("there is no server {id}; see `files status`"));
        self.view.servers.get_mut(&id).ok_or_else(unknown)
    }

    /// The servers other than `id` that are not draining.
    fn staying_besides(&self, id: ServerId) -> impl Iterator<Item = &Server> {
        self.view
            .staying()
            .filter(move |server| server.profile.id != id)
    }

    /// Adds a server, or updates a known one. Every server sends this each time it starts.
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
            // Another incarnation has another directory, which lacks the listed copies.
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
        // After a recovery, a server that seems new may have joined after the backup was taken, and
        // have files.
        if self.unheard.is_some() {
            self.view.unswept.push(id);
        }
        self.view
            .servers
            .insert(id, Server::new(profile, self.elapsed));
        Ok(())
    }

    /// Keeps a draining server in the cluster. Fails if it has already been removed.
    pub(super) fn cancel_drain(&mut self, id: ServerId) -> Result<()> {
        if self.retired.contains(&id) {
            return refused(format!(
                "server {id} has left already; join with an empty directory and a new --id"
            ));
        }
        let server = self.server(id)?.clone();
        if server.is_draining {
            // While it was draining, another server may have taken its address or its place.
            self.ensure_room(&server.profile)?;
            self.server(id)?.is_draining = false;
        }
        Ok(())
    }

    /// Fails if this server's addresses are taken, or if the cluster or the Raft group is full.
    /// Servers that are draining, or have not joined again since a recovery, do not count.
    fn ensure_room(&self, profile: &Profile) -> Result<()> {
        let has_rejoined = |id| {
            self.unheard
                .as_ref()
                .is_none_or(|unheard| !unheard.contains(&id))
        };
        let staying = || {
            self.staying_besides(profile.id)
                .map(|server| &server.profile)
        };
        let others = || staying().filter(|other| has_rejoined(other.id));
        let is_requested =
            |address: &String| *address == profile.peer || Some(address) == profile.raft.as_ref();

        if let Some(other) =
            others().find(|other| other.raft.iter().chain([&other.peer]).any(is_requested))
        {
            return refused(format!(
                "server {0} has that address; choose another, or run `files drain {0}` first",
                other.id
            ));
        }
        if profile.raft.is_some()
            && others().filter(|other| other.raft.is_some()).count() >= VOTERS_MAX
        {
            return refused(format!(
                "{VOTERS_MAX} servers hold the names; join with --chunks-only"
            ));
        }
        if others().count() >= SERVERS_MAX {
            return refused(format!("a cluster has at most {SERVERS_MAX} servers"));
        }
        Ok(())
    }

    /// Marks a server as draining, unless the cluster cannot do without it.
    pub(super) fn drain(&mut self, id: ServerId) -> Result<()> {
        if self.server(id)?.answers() && self.staying_besides(id).count() < COPIES {
            return refused(format!(
                "server {id} counts as running, and fewer than {COPIES} would remain; let another \
                 join first, or if it is lost, wait some seconds until `files status` suspects it"
            ));
        }
        if !self
            .staying_besides(id)
            .any(|server| server.profile.raft.is_some() && server.answers())
        {
            return refused("no other running server holds the names; let one join first");
        }
        self.server(id)?.is_draining = true;
        Ok(())
    }

    /// Marks long-suspected servers as down, removes drained ones, and closes the write sessions
    /// that have timed out or whose server was removed.
    pub(super) fn expire_servers(&mut self, ages: Ages) {
        let age = |since: Duration| self.elapsed.saturating_sub(since);
        self.view.servers.retain(|id, server| {
            if server.health == Health::Suspect && age(server.since) >= ages.suspicion {
                server.health = Health::Down;
            }
            // After a recovery, a running server may have copies that are not listed yet.
            let is_sweeping = server.answers() && self.view.unswept.contains(id);
            let may_find_copies = is_sweeping && self.unheard.is_some();
            let is_drained = server.is_draining && server.copies == 0 && !may_find_copies;
            if is_drained {
                self.retired.insert(*id);
                self.trash_times.remove(id);
            }
            !is_drained
        });

        self.sessions.retain(|_, session| {
            age(session.renewed) < ages.session && !self.retired.contains(&session.server)
        });
    }

    /// Adds `copies` copies of `len` bytes to a server's totals. A negative number subtracts.
    fn adjust_totals(&mut self, server: ServerId, len: u32, copies: i64) {
        if let Some(server) = self.view.servers.get_mut(&server) {
            server.copies = server.copies.saturating_add_signed(copies);
            server.bytes = server.bytes.saturating_add_signed(copies * i64::from(len));
        }
    }

    /// Lists newly written chunks, and returns the content that they form. A command must do its
    /// other checks first, because nothing may fail after this has succeeded.
    pub(super) fn list_chunks(
        &mut self,
        session: SessionId,
        mut written: Written,
    ) -> Result<Content> {
        // Validate all chunks before listing any.
        let mut last = None;
        for (id, chunk) in &mut written.chunks {
            // The ids must ascend, which also rules out a chunk that occurs twice.
            if id.0 != session || last.replace(*id) >= Some(*id) || self.chunks.contains_key(id) {
                return refused("a chunk has an owner already, or is of another shift");
            }
            // Keep only copies of this session on servers that still exist, at most one each.
            chunk.copies.retain(|copy| {
                copy.session == session && self.view.servers.contains_key(&copy.server)
            });
            chunk.copies.sort_by_key(|copy| copy.server);
            chunk.copies.dedup_by_key(|copy| copy.server);
            if chunk.copies.len() < COPIES_MIN {
                return Err(Error::unavailable(
                    "servers were drained during the write; try again",
                ));
            }
        }

        let content = Content {
            size: written
                .chunks
                .iter()
                .map(|(_, chunk)| u64::from(chunk.len))
                .sum(),
            etag: written.etag,
            checksum: written.checksum,
            chunks: written
                .chunks
                .iter()
                .map(|(id, chunk)| (*id, chunk.len))
                .collect(),
            modified: self.time,
            index: self.view.index,
        };

        for (id, chunk) in written.chunks {
            for copy in &chunk.copies {
                self.adjust_totals(copy.server, chunk.len, 1);
            }
            self.chunks.insert_mut(id, chunk);
        }
        Ok(content)
    }

    /// Removes the chunks of `content` from the metadata. Garbage collection later deletes their
    /// files.
    pub(super) fn unlist_chunks(&mut self, content: &Content) {
        for (id, len) in &content.chunks {
            let copies = self.chunks.get(id).map(|chunk| chunk.copies.clone());
            for copy in copies.into_iter().flatten() {
                self.adjust_totals(copy.server, *len, -1);
            }
            self.chunks.remove_mut(id);
        }
    }

    /// Lists a good copy on `server`, in place of any that it had. Does nothing if the chunk is
    /// gone.
    pub(super) fn list_copy(&mut self, id: ChunkId, server: ServerId, session: SessionId) {
        if let Some(chunk) = self.chunks.get_mut(&id) {
            let len = chunk.len;
            let is_new = chunk.copy_on(server).is_none();
            chunk.copies.retain(|copy| copy.server != server);
            chunk.copies.push(Replica {
                server,
                session,
                is_good: true,
            });
            self.adjust_totals(server, len, is_new.into());
        }
    }

    /// Unlists the copy on `server`, if three other good ones are on servers that answer.
    pub(super) fn unlist_copy(&mut self, id: ChunkId, server: ServerId) -> Result<()> {
        let Some(chunk) = self
            .chunks
            .get_mut(&id)
            .filter(|chunk| chunk.copy_on(server).is_some())
        else {
            return Ok(());
        };

        // The plan that asked for this may be stale, so count the other copies again.
        let others = chunk.copies.iter().filter(|copy| copy.server != server);
        let live = others.filter(|copy| copy.is_good && self.view.answers(copy.server));
        if live.count() < COPIES {
            return refused("too few good copies would remain");
        }

        chunk.copies.retain(|copy| copy.server != server);
        let len = chunk.len;
        self.adjust_totals(server, len, -1);
        Ok(())
    }

    /// Marks copies as damaged. Each stays listed until it is replaced, because its other blocks
    /// may be the last good ones.
    pub(super) fn mark_damaged(&mut self, server: ServerId, files: &[FileId]) {
        for FileId(id, session) in files {
            let Some(chunk) = self.chunks.get_mut(id) else {
                continue;
            };
            for copy in &mut chunk.copies {
                // A report about a file that has since been replaced matches no copy.
                if (copy.server, copy.session) == (server, *session) {
                    self.bad_copies += u64::from(std::mem::take(&mut copy.is_good));
                }
            }
        }
    }
}
