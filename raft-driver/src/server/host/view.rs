//! A host's own copy of the catalog, which it keeps in the first stream of its journal.
//!
//! Committed commands reach it from the catalog's replica, if the host has one, or from any host
//! with a later copy. The host acts on a change only once that is durable. So the copy is the
//! tombstone of each replica that it no longer lists, and groups start without the catalog's group.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::mem;
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, Command};
use super::journal::{Commit, Journal};
use crate::network::lock;
use crate::server::prelude::*;
use crate::server::{Context, StateMachine};

/// No seat has this number.
pub(super) const STREAM: u32 = 0;
/// A host that lacks more commands gets the whole catalog.
const RECENT_MAX: usize = 1024;
/// The commands in the stream are replaced by the whole catalog when they are as long, or this long.
const COMMANDS_BYTES_MIN: usize = 16 << 10;

/// The order of the variants is stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Update {
    Whole(Box<Catalog>),
    /// The accepted commands after a version.
    Commands(u64, Vec<Command>),
}

/// A record of the stream: the id of the host's directory, and a change of the copy.
type Record = (u64, Option<Update>);

/// The version after a command, or why it was refused.
pub(super) type Answer = Result<u64, String>;

/// What the catalog's replica has applied, on its way to the host's loop.
pub(super) type Feed = Arc<Mutex<Vec<Update>>>;

/// The state machine of the catalog's group.
pub(super) struct State(pub(super) Catalog, pub(super) Feed);

impl StateMachine for State {
    type Command = Command;
    type Answer = Answer;
    type Snapshot = Catalog;

    fn apply(&mut self, command: Command, _: &Context) -> Answer {
        let before = self.0.version;
        self.0.apply(&command)?;
        lock(&self.1).push(Update::Commands(before, vec![command]));
        Ok(self.0.version)
    }

    fn freeze(&self) -> Catalog {
        self.0.clone()
    }

    fn restore(&mut self, snapshot: Catalog) -> io::Result<()> {
        *lock(&self.1) = vec![Update::Whole(Box::new(snapshot.clone()))];
        self.0 = snapshot;
        Ok(())
    }
}

pub(super) struct View {
    pub(super) disk: u64,
    /// As far as it is durable.
    pub(super) catalog: Option<Catalog>,
    /// The commands that have led to it.
    recent: VecDeque<Command>,
    /// The cluster and the version that it has once all updates are applied.
    pub(super) received: Option<(u64, u64)>,
    waiting: Vec<Update>,
    writing: Vec<Update>,
    /// Of the last record with the whole catalog, and of those after it.
    stored_bytes: (usize, usize),
}

fn invalid(why: impl ToString) -> io::Error {
    let why = format!("the host's catalog is unreadable: {}", why.to_string());
    io::Error::new(ErrorKind::InvalidData, why)
}

impl View {
    /// A new directory gets the id `disk`, durably.
    pub(super) fn open(journal: &mut Journal, disk: u64) -> io::Result<Self> {
        let mut view = View {
            disk,
            catalog: None,
            recent: VecDeque::new(),
            received: None,
            waiting: Vec::new(),
            writing: Vec::new(),
            stored_bytes: (0, 0),
        };
        let stream = journal.stream(STREAM);
        if stream.numbers().is_empty() {
            view.push(&mut journal.commit, None);
            journal.run()?;
        }
        for number in stream.numbers() {
            let bytes = stream.read(number)?;
            let (disk, update): Record = postcard::from_bytes(&bytes).map_err(invalid)?;
            (view.disk, view.writing) = (disk, update.into_iter().collect());
            view.stored_bytes.1 += bytes.len();
            view.handle_written()?;
        }
        stream.table().cached.clear();
        view.received = view.catalog.as_ref().map(|it| (it.cluster, it.version));
        Ok(view)
    }

    pub(super) fn cluster(&self) -> Option<u64> {
        self.catalog.as_ref().map(|it| it.cluster)
    }

    pub(super) fn version(&self) -> u64 {
        self.catalog.as_ref().map_or(0, |it| it.version)
    }

    /// The catalog, if it knows this host's directory. An earlier one may let the host found groups
    /// that it has founded before.
    pub(super) fn own(&self, host: u64) -> Option<&Catalog> {
        let knows = |it: &&Catalog| it.hosts.get(&host).and_then(|it| it.disk) == Some(self.disk);
        self.catalog.as_ref().filter(knows)
    }

    /// Takes what is new of an update.
    pub(super) fn receive(&mut self, update: Update) {
        match (update, &mut self.received) {
            (Update::Whole(it), Some((cluster, known)))
                if it.cluster != *cluster || it.version <= *known => {}
            (Update::Whole(catalog), received) => {
                *received = Some((catalog.cluster, catalog.version));
                self.waiting = vec![Update::Whole(catalog)];
            }
            (Update::Commands(after, mut commands), Some((_, known))) => {
                let old = known.checked_sub(after).map(usize::try_from);
                if let Some(Ok(old)) = old
                    && old < commands.len()
                {
                    commands.drain(..old);
                    let after = mem::replace(known, *known + commands.len() as u64);
                    self.waiting.push(Update::Commands(after, commands));
                }
            }
            (Update::Commands(..), None) => {}
        }
    }

    /// What a host with this version lacks.
    pub(super) fn since(&self, version: u64) -> Option<Update> {
        let catalog = self.catalog.as_ref().filter(|it| it.version > version)?;
        let lacking = usize::try_from(catalog.version - version).ok();
        Some(
            match lacking.and_then(|it| self.recent.len().checked_sub(it)) {
                Some(old) => Update::Commands(version, self.recent.range(old..).cloned().collect()),
                None => Update::Whole(Box::new(catalog.clone())),
            },
        )
    }

    fn push(&mut self, commit: &mut Commit, update: Option<&Update>) {
        // A record has no part that postcard cannot write.
        let bytes = postcard::to_stdvec(&(self.disk, update)).unwrap_or_default();
        let replaces = !matches!(update, Some(Update::Commands(..)));
        match replaces {
            true => self.stored_bytes = (bytes.len(), 0),
            false => self.stored_bytes.1 += bytes.len(),
        }
        commit.records.push((STREAM, bytes, replaces));
    }

    /// Adds the waiting updates to the next write. Call it only while no write is in flight.
    pub(super) fn write(&mut self, commit: &mut Commit) {
        let (waiting, (whole, commands)) = (mem::take(&mut self.waiting), self.stored_bytes);
        if !waiting.is_empty() && commands > whole.max(COMMANDS_BYTES_MIN) {
            let whole = self.catalog.clone().map(Box::new).map(Update::Whole);
            self.push(commit, whole.as_ref());
        }
        waiting.iter().for_each(|it| self.push(commit, Some(it)));
        self.writing = waiting;
    }

    /// Applies the updates that have become durable. Returns the groups that they may have changed,
    /// unless there were no updates.
    pub(super) fn handle_written(&mut self) -> io::Result<Option<Vec<u32>>> {
        let (mut changed, has_news) = (Vec::new(), !self.writing.is_empty());
        for update in mem::take(&mut self.writing) {
            match (update, &mut self.catalog) {
                (Update::Whole(new), old) => {
                    changed.extend(old.iter().chain([&*new]).flat_map(|it| it.groups.keys()));
                    (*old, self.recent) = (Some(*new), VecDeque::new());
                }
                (Update::Commands(after, commands), Some(catalog)) if catalog.version == after => {
                    for command in commands {
                        changed.extend(catalog.apply(&command).map_err(invalid)?);
                        self.recent.push_back(command);
                    }
                }
                (Update::Commands(..), _) => return Err(invalid("a change of it is missing")),
            }
        }
        let excess = self.recent.len().saturating_sub(RECENT_MAX);
        self.recent.drain(..excess);
        Ok(has_news.then_some(changed))
    }
}
