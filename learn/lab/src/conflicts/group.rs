//! Replicas, and people who have the document open.

use anyhow::Result;
use clocks::{Duration, WallTime};

use super::document::Document;
use super::replica::{Replica, Stamp};

/// Something that happens, whichever way the document is kept.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// A user reads the document again.
    Read { person: usize },
    /// Somebody adds a line to what they saw last, and is shown what is there now.
    Edit { person: usize, line: u32 },
    /// Two replicas tell each other all they know.
    Meet(usize, usize),
}

/// Somebody who uses one of the replicas.
struct Person<C> {
    replica: usize,
    /// What they saw last, and the context that came with it.
    document: Document,
    context: C,
}

/// What somebody is shown.
pub(super) struct Answer {
    /// What they had just saved; nothing if they only read.
    saved: Document,
    versions: Vec<Document>,
}

impl Answer {
    /// Whether one of the versions has replaced another one: there is less to decide than it seems.
    pub(super) fn has_false_conflict(&self) -> bool {
        self.versions
            .iter()
            .any(|version| is_replaced(*version, &self.versions))
    }

    /// Whether what was saved is gone already, and an older version stands there that its author had read.
    pub(super) fn is_ignored(&self) -> bool {
        let had_read = |version: &Document| self.saved.replaces(*version);
        !self.versions.contains(&self.saved) && self.versions.iter().any(had_read)
    }
}

/// Whether the author of another one of these versions had read this one.
pub(super) fn is_replaced(version: Document, versions: &[Document]) -> bool {
    versions.iter().any(|other| other.replaces(version))
}

/// All replicas and people.
pub(super) struct Group<R: Replica> {
    replicas: Vec<R>,
    /// How far the clock of each replica is ahead.
    ahead: Vec<Duration>,
    people: Vec<Person<R::Context>>,
    written: Document,
}

impl<R: Replica> Group<R> {
    /// One replica for each clock; `homes` says which one each person uses.
    pub(super) fn new(ahead: &[Duration], homes: &[usize]) -> Self {
        let person = |home: &usize| Person {
            replica: *home,
            document: Document::default(),
            context: R::Context::default(),
        };
        Group {
            replicas: vec![R::default(); ahead.len()],
            ahead: ahead.to_vec(),
            people: homes.iter().map(person).collect(),
            written: Document::default(),
        }
    }

    /// Says what the person is shown, if it is somebody's step.
    pub(super) fn step(&mut self, now: Duration, step: Step) -> Result<Option<Answer>> {
        match step {
            Step::Read { person } => Ok(Some(self.show(person, Document::default()))),
            Step::Edit { person, line } => self.edit(now, person, line).map(Some),
            Step::Meet(left, right) => {
                let before = [left, right].map(|replica| self.replicas[replica].clone());
                self.replicas[left].merge(&before[1])?;
                self.replicas[right].merge(&before[0])?;
                Ok(None)
            }
        }
    }

    fn edit(&mut self, now: Duration, person: usize, line: u32) -> Result<Answer> {
        let author = &self.people[person];
        let saved = author.document.with(line);
        let time = WallTime::EPOCH.saturating_add(now);
        let stamp = Stamp {
            time: time.saturating_add(self.ahead[author.replica]),
            replica: author.replica as u8,
        };
        self.replicas[author.replica].save(&author.context, stamp, saved)?;
        self.written = self.written.with(line);
        Ok(self.show(person, saved))
    }

    fn show(&mut self, person: usize, saved: Document) -> Answer {
        let person = &mut self.people[person];
        let replica = &self.replicas[person.replica];
        let versions = replica.versions();
        person.document = Document::union(versions.iter().copied());
        person.context = replica.context();
        Answer { saved, versions }
    }

    pub(super) fn versions(&self, replica: usize) -> Vec<Document> {
        self.replicas[replica].versions()
    }

    /// Edits that are lost: no replica has them, neither as a version nor in the past of one.
    pub(super) fn lost(&self) -> Document {
        let versions = self.replicas.iter().flat_map(Replica::versions);
        self.written.without(Document::union(versions))
    }
}
