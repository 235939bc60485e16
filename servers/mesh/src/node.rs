//! One node, without sockets: its records, its journal, and what it owes to its peers.
//!
//! One rule keeps the CRDTs sound across crashes: **nothing leaves while a change of this node is not durable**, neither an answer
//! nor a frame. Otherwise a restarted node could give the number of a forgotten change to another one. What peers send is
//! durable where it came from, so it is synced a little later.

mod link;

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use anyhow::{Context, ensure};
use hashring::Key;
use membership_core::swim::{self, Swim};
use replication_core::{Duration, Instant};
use tokio::sync::oneshot;

use crate::frame::{self, Bytes, Damaged, Frame, Message, Record, VERSION};
use crate::journal::Journal;
use crate::roster::{Entry, Id, NODES_MAX, Owners, Roster};
use crate::store::{SEGMENTS, Store};
use crate::value::{self, Answer, Operation, Slot};

pub use link::{Link, Wake};

/// How often the failure detector asks one other node.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
/// The journal is rewritten when it holds this much more than twice the records.
const JOURNAL_SLACK: u64 = 64 << 20;

/// An answer, or where it will arrive from an owner of the key.
#[derive(Debug)]
pub enum Outcome {
    /// Send it when the node is [synced](Node::is_dirty).
    Here(Answer),
    /// If the sender is dropped, the owner was lost before it answered.
    Forwarded(oneshot::Receiver<Answer>),
}

impl Outcome {
    /// About how large its reply is, as far as that is known.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Here(Answer::Value(Some(value))) => value.len(),
            Self::Here(Answer::List(values) | Answer::Set(values)) => {
                values.iter().map(Vec::len).sum()
            }
            Self::Here(_) | Self::Forwarded(_) => 0,
        }
    }
}

/// The state of a node.
#[derive(Debug)]
pub struct Node {
    /// Its number.
    pub id: Id,
    /// All nodes.
    pub roster: Roster,
    /// Its records.
    pub store: Store,
    /// The connections on which it sends.
    pub links: BTreeMap<Id, Link>,
    owners: Owners,
    journal: Journal,
    is_dirty: bool,
    /// The next segment to write again, while the journal is rewritten.
    rewriting: Option<usize>,
    swim: Box<Swim<u8, NODES_MAX>>,
    /// Operations at other nodes, by number.
    forwarded: HashMap<u64, (Id, oneshot::Sender<Answer>)>,
    forwards: u64,
    /// The records that one operation or join has made.
    changed: Vec<u8>,
}

impl Node {
    /// The node in this directory, or a new one. Other nodes reach it at `address`.
    ///
    /// # Errors
    /// The directory cannot be used, is damaged, or belongs to a node with another id.
    pub fn open(directory: &Path, id: Id, address: &str) -> anyhow::Result<Self> {
        let (mut roster, mut store) = (Roster::default(), Store::new(id.member()));
        let mut owner = id;
        let journal = Journal::open(directory, |mut frames| {
            while let Some(frame) = frame::take(&mut frames)? {
                match frame {
                    Frame::Record(record) => {
                        store.put(Key::of(record.key), Default::default(), record)
                    }
                    Frame::Message(Message::Hello {
                        from,
                        roster: stored,
                        ..
                    }) => {
                        (owner, roster) = (from, stored);
                    }
                    Frame::Message(_) => return Err(Damaged.into()),
                }
            }
            Ok(())
        });
        let journal = journal.with_context(|| format!("cannot use {}", directory.display()))?;
        if owner != id {
            // A node whose id was refused has only made its directory, and may try another.
            let is_blank = roster.0.len() == 1 && store.bytes() == 0;
            ensure!(
                is_blank,
                "{} belongs to node {}",
                directory.display(),
                owner.number()
            );
            roster = Roster::default();
        }
        let random = |salt: u8| RandomState::new().hash_one(salt);
        let own = roster.0.entry(id).or_insert_with(|| Entry {
            incarnation: random(0),
            address: (0, address.into()),
            is_removed: false,
        });
        if own.address.1 != address {
            own.address = (own.address.0 + 1, address.into());
        }
        let config = swim::Config {
            group: 0,
            interval: PROBE_INTERVAL,
        };
        let mut node = Self {
            id,
            owners: roster.owners(),
            roster,
            store,
            links: BTreeMap::new(),
            journal,
            is_dirty: false,
            rewriting: None,
            swim: Box::new(Swim::new(Instant::ZERO, id.number(), [], config, random(1))),
            forwarded: HashMap::new(),
            // A late answer to an earlier life must not fit.
            forwards: random(2),
            changed: Vec::new(),
        };
        node.on_roster_changed();
        node.sync()?;
        Ok(node)
    }

    /// Carries out a client's operation: here if this node owns the key or reaches no owner, otherwise at an owner.
    pub fn perform(&mut self, key: &[u8], operation: Operation<'_>) -> Outcome {
        let hash = Key::of(key);
        let is_owner = self.owners.of(hash).contains(self.id.member());
        let owner = || self.owners.in_order(hash).find(|it| self.reaches(*it));
        let Some(owner) = (!is_owner).then(owner).flatten() else {
            return Outcome::Here(self.perform_here(hash, key, &operation));
        };
        let (sender, receiver) = oneshot::channel();
        self.forwards = self.forwards.wrapping_add(1);
        self.forwarded.insert(self.forwards, (owner, sender));
        self.send(
            owner,
            &Message::Forward(self.forwards, Bytes(key), operation),
        );
        Outcome::Forwarded(receiver)
    }

    /// Takes a node's keys from it, for good.
    ///
    /// # Errors
    /// There is no such node, or it is the last one.
    pub fn remove(&mut self, id: Id) -> Result<(), &'static str> {
        if self.owners.all.iter().eq([id.member()]) {
            return Err("this is the last node");
        }
        self.roster
            .0
            .get_mut(&id)
            .ok_or("there is no such node")?
            .is_removed = true;
        self.on_roster_changed();
        Ok(())
    }

    /// Whether a change of this node is not durable yet. Answers wait for [`sync`](Self::sync) then.
    pub fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// Makes everything durable, and lets the frames go that have waited for it.
    pub fn sync(&mut self) -> anyhow::Result<()> {
        self.journal.sync().context("cannot write the journal")?;
        self.is_dirty = false;
        self.release();
        Ok(())
    }

    /// Syncs what peers have sent, and takes one step in rewriting the journal if that is due.
    pub fn tidy(&mut self) -> anyhow::Result<()> {
        if self.journal.written() > 2 * self.store.bytes() as u64 + JOURNAL_SLACK
            && self.rewriting.is_none()
        {
            self.journal.begin_file()?;
            self.journal.push(&self.hello(None));
            self.rewriting = Some(0);
        }
        // At least one segment, and several if they are small.
        while let Some(segment) = self.rewriting {
            self.store
                .segment(segment)
                .for_each(|it| self.journal.push(&it.frame));
            self.rewriting = Some(segment + 1).filter(|next| *next < SEGMENTS);
            if self.rewriting.is_none() {
                self.journal.drop_older_files()?;
            } else if self.journal.unsynced() > 4 << 20 {
                break;
            }
        }
        self.sync()
    }

    /// The frame that begins a connection to the node with this incarnation.
    pub fn hello(&self, to: Option<u64>) -> Vec<u8> {
        let (mut frame, roster) = (Vec::new(), self.roster.clone());
        Message::Hello {
            version: VERSION,
            from: self.id,
            to,
            roster,
        }
        .write(&mut frame);
        frame
    }

    fn perform_here(&mut self, hash: Key, key: &[u8], operation: &Operation<'_>) -> Answer {
        let slot = Slot {
            me: self.id.member(),
            key,
            held: self.store.held(hash, key),
            out: &mut self.changed,
        };
        let answer = slot.perform(operation);
        if !self.changed.is_empty() {
            self.is_dirty = true;
            let owners = self.owners.of(hash);
            for (_, link) in self
                .links
                .iter_mut()
                .filter(|(id, _)| owners.contains(id.member()))
            {
                link.staged.extend_from_slice(&self.changed);
            }
            self.keep_changed(hash);
        }
        answer
    }

    fn on_record(&mut self, record: Record<'_>) -> Result<(), Damaged> {
        let hash = Key::of(record.key);
        value::join(
            &self.store.held(hash, record.key),
            record,
            &mut self.changed,
        )?;
        self.keep_changed(hash);
        Ok(())
    }

    fn keep_changed(&mut self, hash: Key) {
        let mut frames = &self.changed[..];
        while let Ok(Some(Frame::Record(record))) = frame::take(&mut frames) {
            self.store.put(hash, self.owners.of(hash), record);
        }
        self.journal.push(&self.changed);
        self.changed.clear();
    }

    fn on_roster_changed(&mut self) {
        self.owners = self.roster.owners();
        self.store.place(&self.owners);
        self.journal.push(&self.hello(None));
        self.is_dirty = true;
        for link in self.links.values_mut() {
            link.begin_again(&self.roster);
        }
    }
}
