//! How a node notices that it comes from the past.
//!
//! A data directory that is put back from a copy has forgotten what the node promised since. With such a node the others
//! would find a majority that lacks what was acknowledged. It cannot see that by itself, but they can tell.
//!
//! Each start of a node is a life with a number of its own, drawn at random. The node keeps the numbers of all its
//! lives in its data directory, and each other node keeps that of the latest one it has met. When the node dials
//! another, it is told that number. If it does not know it, the directory is older than that life: the node ends before
//! it has said anything. Else it confirms its new number, and only then is that remembered. Nobody is heard but over a
//! connection that it has dialed itself, so nobody gets past this.
//!
//! A node that runs for long begins another life every [hour](LIFE_TIME), and connects anew to tell the others. So what this
//! does not see is a copy that was made of a running node in the hour in which it was lost. Only `kv backup` copies those.

use core::fmt::Write as _;
use core::time::Duration;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, bail};
use quorum::NodeId;
use raft_core::Identity;
use tokio::sync::oneshot;
use tracing::warn;

use crate::io::storage::notes;

/// The file in the data directory.
const FILE_NAME: &str = "lives";
/// More lives than these are not remembered: those of a year at least.
const OWN_MAX: usize = 10_000;
/// How long a life lasts while the node runs.
pub const LIFE_TIME: Duration = Duration::from_secs(3600);

/// The lives of this node, and the latest ones of others.
#[derive(Debug)]
pub struct Lives {
    own: RefCell<Vec<u64>>,
    /// The one that others are told; 0 if there is none.
    current: Cell<u64>,
    others: RefCell<Others>,
    /// What the file is to say: written by a thread, because a sync takes its time.
    notes: mpsc::Sender<Note>,
}

/// What the file is to say, and who wants to know whether it does.
type Note = (String, Option<oneshot::Sender<bool>>);

impl Lives {
    /// Begins another life of the node in this directory.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn begin(directory: &Path, life: u64) -> anyhow::Result<Self> {
        let shown = directory.join(FILE_NAME);
        let text = notes::read(directory, FILE_NAME);
        let text = text.with_context(|| format!("cannot read {}", shown.display()))?;
        let (mut own, others) =
            parse(&text).with_context(|| format!("{} is damaged", shown.display()))?;
        own.push(life.max(1));
        own.drain(..own.len().saturating_sub(OWN_MAX));
        if let Err(failure) = notes::write(directory, FILE_NAME, &describe(&own, &others)) {
            // Nobody may hear of a life that is not remembered here.
            own.pop();
            warn!("cannot write {}: {failure}", shown.display());
        }
        let (notes, queue) = mpsc::channel();
        let place = directory.to_owned();
        thread::Builder::new()
            .name("lives".into())
            .spawn(move || keep(&place, &queue))?;
        Ok(Self {
            current: Cell::new(own.last().copied().unwrap_or(0)),
            own: RefCell::new(own),
            others: RefCell::new(others),
            notes,
        })
    }

    /// Begins another life while the node runs. Says whether it did, so that the others are to be told.
    pub async fn renew(&self, life: u64) -> bool {
        self.own.borrow_mut().push(life.max(1));
        let (written, is_written) = oneshot::channel();
        self.note(Some(written));
        let is_written = is_written.await.unwrap_or(false);
        if is_written {
            self.current.set(life.max(1));
        }
        is_written
    }

    fn note(&self, written: Option<oneshot::Sender<bool>>) {
        let text = describe(&self.own.borrow(), &self.others.borrow());
        // The thread ends only when this sender does.
        let _ = self.notes.send((text, written));
    }

    /// The number of this life; 0 if there is none.
    pub fn current(&self) -> u64 {
        self.current.get()
    }

    /// The latest life of another node that this one has met; 0 if none.
    pub fn known(&self, node: Identity) -> u64 {
        match self.others.borrow().get(&node.node) {
            Some((incarnation, life)) if *incarnation == node.incarnation.value() => *life,
            Some(_) | None => 0,
        }
    }

    /// Whether a life that another node has met is one of this node's. If not, this one comes from the past.
    pub fn is_own(&self, life: u64) -> bool {
        life == 0 || self.own.borrow().contains(&life)
    }

    /// Another node has confirmed that it goes on from the life that was known here. Those that are no members are
    /// forgotten.
    pub fn meet(&self, node: Identity, life: u64, members: &[NodeId]) {
        if life == 0 || self.known(node) == life {
            return;
        }
        let mut others = self.others.borrow_mut();
        others.retain(|node, _| members.contains(node));
        others.insert(node.node, (node.incarnation.value(), life));
        drop(others);
        self.note(None);
    }
}

fn keep(directory: &Path, queue: &mpsc::Receiver<Note>) {
    while let Ok((mut text, written)) = queue.recv() {
        let mut waiting: Vec<_> = written.into_iter().collect();
        for (later, written) in queue.try_iter() {
            text = later;
            waiting.extend(written);
        }
        let done = notes::write(directory, FILE_NAME, &text);
        if let Err(failure) = &done {
            warn!("cannot write {FILE_NAME}: {failure}");
        }
        for written in waiting {
            // Nobody has to wait for it.
            let _ = written.send(done.is_ok());
        }
    }
}

type Others = BTreeMap<NodeId, (u32, u64)>;

fn describe(own: &[u64], others: &Others) -> String {
    let mut text = String::new();
    // Writing into a string cannot fail.
    for life in own {
        let _ = writeln!(text, "own {life:x}");
    }
    for (node, (incarnation, life)) in others {
        let _ = writeln!(text, "node {node} {incarnation} {life:x}");
    }
    text
}

fn parse(text: &str) -> anyhow::Result<(Vec<u64>, Others)> {
    let (mut own, mut others) = (Vec::new(), Others::new());
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        match words.as_slice() {
            ["own", life] => own.push(u64::from_str_radix(life, 16)?),
            ["node", node, incarnation, life] => {
                let life = u64::from_str_radix(life, 16)?;
                others.insert(NodeId::new(node.parse()?), (incarnation.parse()?, life));
            }
            _ => bail!("{line:?} makes no sense"),
        }
    }
    Ok((own, others))
}

/// What a node says before it ends.
pub fn verdict(peer: NodeId, own: NodeId) -> io::Error {
    io::Error::other(format!(
        "this node comes from the past: node {peer} has met it after the time from which its data directory is, so it has \
         forgotten what it promised; RAFT.NODE REMOVE {own}, and let it join with an empty directory"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::Incarnation;

    #[test]
    fn a_directory_that_was_put_back_does_not_know_the_life_that_others_have_met() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let node = Identity::new(NodeId::new(3), Incarnation::new(7));
        let first = Lives::begin(here.path(), 11).unwrap();
        let copy = notes::read(here.path(), FILE_NAME).unwrap();
        let other = Lives::begin(there.path(), 99).unwrap();
        assert!(first.is_own(other.known(node)), "they have never met");
        other.meet(node, first.current(), &[node.node]);

        let second = Lives::begin(here.path(), 12).unwrap();
        assert!(second.is_own(other.known(node)));
        other.meet(node, second.current(), &[node.node]);

        // However often it is started.
        notes::write(here.path(), FILE_NAME, &copy).unwrap();
        for life in 13..16 {
            let old = Lives::begin(here.path(), life).unwrap();
            assert!(!old.is_own(other.known(node)));
        }
        // Another life of the id has nothing to do with that.
        let newcomer = Identity::new(node.node, Incarnation::new(8));
        assert_eq!(other.known(newcomer), 0);
    }

    #[tokio::test]
    async fn a_copy_of_a_node_that_went_on_running_is_noticed_too() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let node = Identity::new(NodeId::new(3), Incarnation::new(7));
        let running = Lives::begin(here.path(), 11).unwrap();
        let other = Lives::begin(there.path(), 99).unwrap();
        other.meet(node, running.current(), &[]);
        let copy = notes::read(here.path(), FILE_NAME).unwrap();
        assert!(running.renew(12).await);
        assert_eq!(running.current(), 12);
        other.meet(node, running.current(), &[]);
        let whole = notes::read(here.path(), FILE_NAME).unwrap();
        for (text, is_noticed) in [(copy, true), (whole, false)] {
            notes::write(here.path(), FILE_NAME, &text).unwrap();
            let put_back = Lives::begin(here.path(), 13).unwrap();
            assert_eq!(put_back.is_own(other.known(node)), !is_noticed);
        }
    }

    #[test]
    fn the_file_says_what_is_known_and_forgets_who_left() {
        let root = tempfile::tempdir().unwrap();
        let lives = Lives::begin(root.path(), 0xa).unwrap();
        let node = |node| Identity::new(NodeId::new(node), Incarnation::new(7));
        lives.meet(node(3), 0xb, &[]);
        lives.meet(node(2), 0xc, &[NodeId::new(1)]);
        let text = describe(&lives.own.borrow(), &lives.others.borrow());
        assert_eq!(text, "own a\nnode 2 7 c\n");
        let (own, others) = parse(&text).unwrap();
        assert_eq!((own, others), (lives.own.take(), lives.others.take()));
        assert!(parse("own a\nown").is_err() && parse("own x").is_err());
    }
}
