//! The file `origin`: how this node came into its cluster. A start trusts it over its arguments.
//!
//! It is stored before the first record of that cluster, and counts only if the journal names the
//! same cluster. Directories of earlier releases have none, and those releases ignore it.
//!
//! A node that restores a backup may only have lost its disk, while its cluster still runs. The
//! backup does not tell: the file may have been written by that cluster since. So the node listens
//! before it serves, and stops if any running cluster knows it. With a list of members it need not
//! stop: it creates the cluster only if all of them are empty, and otherwise rejoins.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use clocks::{Duration, Instant};
use node_io::peer::{History, Lineage, Predecessor};
use node_io::{ClusterId, Directory as _, file};
use quorum::NodeId;
use raft_core::{EntryId, GroupId, LogIndex, Snapshot};
use serde::{Deserialize, Serialize};

use super::open::Begin;
use super::{Replica, backup};
use crate::admission::{self, Admission};
use crate::data::REJOIN;
use crate::disk::low_half;
use crate::member::MEMBERS_MAX;
use crate::message::DriverMessage;
use crate::protocol::Replay;
use crate::server::applier::{App, Format, Item};
use crate::server::prelude::*;
use crate::server::roster::Roster;
use crate::server::storage::Storage;
use crate::server::{Machine, Stop};
use crate::state::fnv1a;

const FILE: &str = "origin";
/// Holds the id of the cluster that this directory was recovered from.
const RECOVERED: &str = "recovered";
/// Identifies the backup that the node was first started with.
const RESTORED: &str = "restored";
/// How long a restored node listens, in multiples of the longest election timeout. In that time the
/// members elect a leader, which finds this node silent and invites it.
const LISTENING_TIMEOUTS: u32 = 4;
/// The members may have the default timeouts, even if this node has shorter ones.
const LISTENING_TIME_MIN: Duration = Duration::from_secs(4);

/// The index, the size and the checksum of a backup.
type Backup = (u64, u64, u32);

/// The order of the variants is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Began {
    /// Under an earlier release.
    Unknown,
    Joined,
    /// It has created the cluster for these members and addresses, and not all of them vote yet.
    Founding(BTreeMap<u64, String>),
    Formed,
    /// It has restored a backup, and has not listened for members to the end.
    Restoring(Backup),
    Restored(Backup),
    /// It has restored a backup, and has heard this cluster, which knows it.
    Superseded(u64),
    Recovered,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Fact {
    cluster: u64,
    began: Began,
}

pub(super) struct Origin {
    /// `None` on a host of many groups, whose catalog has these facts.
    storage: Option<Storage>,
    /// The last is the current one. During a recovery the lost cluster's comes before it, until the
    /// journal and the state have moved to the new cluster.
    facts: Vec<Fact>,
    /// The addresses in this start's list, and those of the initial members.
    pub(super) addresses: BTreeMap<NodeId, String>,
    /// The restored cluster, while the node listens.
    held: Option<Box<Machine>>,
    /// The restored cluster, until all listed members have said that they are empty.
    pub(super) prepared: Option<Box<Machine>>,
    /// The state has the backup, but the node has joined a running cluster. No handshake has compared
    /// their backups if the transport is custom, and a whole log must not be applied to this state.
    needs_snapshot: bool,
    /// The backup that the node was first started with.
    backup: Option<Backup>,
}

fn wrong(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, why)
}

fn identify(name: Snapshot) -> Backup {
    (name.last.index.value(), name.size, name.checksum)
}

/// The same in one number, which nodes compare.
fn fingerprint((index, size, checksum): Backup) -> u64 {
    let words = [index, size, checksum.into()].map(u64::to_le_bytes);
    fnv1a(None, words.as_flattened())
}

fn describe(cluster: u64) -> String {
    format!("{cluster} ({})", ClusterId::new(cluster))
}

fn superseded(cluster: u64) -> String {
    format!(
        "the running cluster {} knows this node, which must not create a second cluster from a \
         backup; start it with `join`, an empty directory and an empty state, or to go back to \
         the backup, stop all members first",
        describe(cluster)
    )
}

/// Whether this start creates a cluster from a backup or from the directory. `records` are those of
/// a journal that has any. It writes nothing.
pub(super) fn is_new_cluster(
    begin: &Begin,
    records: Option<&dyn Replay>,
    storage: &mut Storage,
) -> io::Result<bool> {
    let lost = match begin {
        Begin::Seeds | Begin::Salvage => return Ok(false),
        Begin::Restore(_) => return Ok(records.is_none()),
        Begin::Recover(lost) => lost.value(),
    };
    let empty = "it is empty, so it cannot be recovered from; start the node with `join`";
    let survivor = records.ok_or_else(|| wrong(empty.into()))?.survivor();
    let is_done = file::load(storage, RECOVERED)?.is_some_and(|it| it == lost.to_le_bytes());
    match survivor.map(|it| it.group.value()) {
        Ok(group) if group == lost => Ok(true),
        _ if is_done => Ok(false),
        Ok(group) => Err(wrong(format!(
            "it belongs to cluster {}, and not to {}",
            describe(group),
            describe(lost)
        ))),
        Err(error) => Err(wrong(format!("it cannot be recovered from: {error}"))),
    }
}

impl Origin {
    /// The file of a directory without a journal is left over from an interrupted start.
    pub(super) fn load(
        mut storage: Option<Storage>,
        records: Option<&dyn Replay>,
        addresses: BTreeMap<NodeId, String>,
    ) -> io::Result<Self> {
        let bytes = records.and(storage.as_mut());
        let bytes = bytes.map_or(Ok(None), |storage| file::load(storage, FILE))?;
        let facts = bytes.map_or(Ok(Vec::new()), |bytes| postcard::from_bytes(&bytes));
        let unknown = |_| node_io::Error::damaged(FILE, 0, "it is unknown; upgrade this node");
        let mut origin = Origin {
            storage,
            facts: facts.map_err(unknown)?,
            addresses,
            held: None,
            prepared: None,
            needs_snapshot: false,
            backup: None,
        };
        if let Some(survivor) = records.and_then(|it| it.survivor().ok()) {
            origin.select(survivor.group);
        }
        origin.backup = match origin.began() {
            Some(Began::Superseded(cluster)) => return Err(wrong(superseded(*cluster))),
            Some(Began::Restoring(backup) | Began::Restored(backup)) => Some(*backup),
            Some(Began::Joined | Began::Founding(_) | Began::Formed) => {
                let storage = origin.storage.as_mut();
                let bytes = storage.map_or(Ok(None), |it| file::load(it, RESTORED))?;
                bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok())
            }
            None | Some(Began::Unknown | Began::Recovered) => None,
        };
        Ok(origin)
    }

    /// Forgets what is not about the cluster that the journal names.
    fn select(&mut self, group: GroupId) {
        let cluster = group.value();
        match self.facts.iter().position(|it| it.cluster == cluster) {
            Some(position) => self.facts.truncate(position + 1),
            None => {
                let began = Began::Unknown;
                self.facts = vec![Fact { cluster, began }];
            }
        }
    }

    fn began(&self) -> Option<&Began> {
        self.facts.last().map(|fact| &fact.began)
    }

    pub(super) const fn is_listening(&self) -> bool {
        self.held.is_some()
    }

    /// Whether the journal names a recovered cluster, and the start that created it has not ended.
    pub(super) const fn is_recovering(&self) -> bool {
        self.facts.len() > 1
    }

    /// Mixes the backup into the answer "I am empty too", and out of it again. So the first member
    /// counts no node with another backup, even on a transport without a handshake.
    pub(super) fn salt<'a>(&self, message: DriverMessage<'a>) -> DriverMessage<'a> {
        match (message, self.backup) {
            (DriverMessage::BlankToo { stamp }, Some(backup)) => DriverMessage::BlankToo {
                stamp: stamp ^ low_half(fingerprint(backup)),
            },
            _ => message,
        }
    }

    fn store(&mut self) -> io::Result<()> {
        let bytes = postcard::to_stdvec(&self.facts).map_err(io::Error::other)?;
        self.store_file(FILE, &bytes)
    }

    fn store_file(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let storage = self.storage.as_mut();
        Ok(storage.map_or(Ok(()), |it| file::store(it, name, bytes))?)
    }

    fn replace(&mut self, group: GroupId, began: Began) -> io::Result<()> {
        let cluster = group.value();
        self.facts = vec![Fact { cluster, began }];
        self.store()
    }

    /// Refuses the state of another cluster. A state without commands fits any cluster.
    pub(super) fn check_owner(&self, app: &dyn App) -> io::Result<()> {
        let owner = app.owner().filter(|_| app.applied_index() != Some(0));
        match owner.map(GroupId::value).zip(self.facts.last()) {
            Some((owner, own)) if self.facts.iter().all(|it| it.cluster != owner) => {
                let why = format!(
                    "the state belongs to cluster {}, and this directory to cluster {}; put the \
                     right state back, or {REJOIN}",
                    describe(owner),
                    describe(own.cluster)
                );
                Err(io::Error::new(ErrorKind::InvalidData, why))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// A directory with data may be started with `restore` only if it came from that backup.
    pub(super) fn check_backup(&self, path: &Path, format: Format) -> io::Result<()> {
        const GO_BACK: &str = "to go back to it, stop all members and move their directories aside";
        if let None | Some(Began::Unknown) = self.began() {
            tracing::warn!(
                "the backup {path:?} is not used, because the directory has data; {GO_BACK}"
            );
            return Ok(());
        }
        let is_same = match self
            .backup
            .map(|it| (it, backup::read(path, format, |_| Ok(()))))
        {
            Some((stored, Ok(name))) => identify(name) == stored,
            Some((_, Err(error))) if error.kind() == ErrorKind::NotFound => {
                tracing::warn!("there is no backup {path:?}; going on with the directory's data");
                true
            }
            Some((_, Err(error))) => return Err(backup::within(path, &error)),
            None => false,
        };
        let why = format!(
            "the directory has other data; {GO_BACK}, or to keep the data, start the node with \
             `bootstrap` or `join`"
        );
        (is_same.then_some(())).ok_or_else(|| backup::within(path, &wrong(why)))
    }

    /// Call it at each start with an empty directory.
    pub(super) fn note_backup(&mut self, name: Option<Snapshot>) -> io::Result<()> {
        let Some(storage) = &mut self.storage else {
            return Ok(());
        };
        self.backup = name.map(identify);
        if let Some(backup) = &self.backup {
            let bytes = postcard::to_stdvec(backup).map_err(io::Error::other)?;
            file::store(storage, RESTORED, &bytes)?;
        } else if storage.len(RESTORED)?.is_some() {
            storage.remove(RESTORED)?;
        }
        Ok(())
    }

    /// Call it before the first record of a restored or recovered cluster.
    pub(super) fn note_lineage(
        &mut self,
        raft: &Machine,
        predecessor: Option<Predecessor>,
    ) -> io::Result<()> {
        let Some(storage) = &mut self.storage else {
            return Ok(());
        };
        if let Some(Predecessor { cluster, .. }) = &predecessor {
            tracing::info!("this node begins with the data of cluster {cluster}");
        }
        let cluster = ClusterId::new(raft.group().value());
        let lineage = Lineage::new(cluster, self.backup.map(fingerprint), predecessor);
        Ok(lineage.store(storage)?)
    }

    /// Call it before the first record of a cluster that is restored with one member.
    pub(super) fn note_restore(&mut self, raft: &Machine, name: Snapshot) -> io::Result<()> {
        self.replace(raft.group(), Began::Restoring(identify(name)))
    }

    /// Call it before the first record of a recovered cluster. The survivor's log ends at `last`.
    pub(super) fn note_recovery(
        &mut self,
        raft: &Machine,
        lost: GroupId,
        roster: &Roster,
        last: EntryId,
    ) -> io::Result<()> {
        let members = roster.iter().filter(|_| roster.is_of(lost));
        let mut addresses: Vec<_> = members.map(|(_, it)| it.address.clone()).collect();
        // The survivor may have moved since it was added.
        let history = self.storage.as_mut().and_then(|it| History::load(it).ok()?);
        addresses.extend(history.and_then(|it| it.own_address().map(String::from)));
        let predecessor = Predecessor {
            cluster: ClusterId::new(lost.value()),
            addresses,
            last: (last.term.value().into(), last.index.value()),
        };
        self.backup = None;
        self.note_lineage(raft, Some(predecessor))?;
        self.store_file(RECOVERED, &lost.value().to_le_bytes())?;
        let (cluster, began) = (raft.group().value(), Began::Recovered);
        self.facts.push(Fact { cluster, began });
        self.store()
    }

    /// Takes the cluster of a restarted node, and gives `admission` what is stored of it.
    pub(super) fn recall(
        &mut self,
        raft: &Machine,
        admission: &mut Admission<MEMBERS_MAX>,
        format: Format,
    ) -> io::Result<()> {
        self.select(raft.group());
        let is_bootstrapping = admission.is_bootstrapping() && raft.is_voter();
        match self.began().cloned() {
            Some(Began::Founding(members)) => {
                let founders: Vec<_> = members.keys().copied().map(NodeId::new).collect();
                admission.resume_founding(&founders);
                for (node, address) in founders.into_iter().zip(members.into_values()) {
                    self.addresses.entry(node).or_insert(address);
                }
            }
            // A formed cluster has a list of members in its log. Without lists, it may as well
            // have shrunk before its first command, and the guess must not become permanent.
            Some(Began::Unknown) if is_bootstrapping && format.has_envelopes => {
                let founders = admission.founders().to_vec();
                admission.resume_founding(&founders);
                self.replace(raft.group(), self.founding(admission))?;
            }
            None | Some(Began::Unknown | Began::Joined) => {}
            Some(_) => admission.note_formed(),
        }
        Ok(())
    }

    fn founding(&self, admission: &Admission<MEMBERS_MAX>) -> Began {
        let address = |node| self.addresses.get(node).cloned().unwrap_or_default();
        let founders = admission.founders().iter();
        Began::Founding(founders.map(|it| (it.value(), address(it))).collect())
    }
}

impl Replica {
    /// Stores what admission has decided, before the journal gets a record that depends on it. That
    /// happens only twice for a directory, so the event loop may block on it.
    pub(super) fn review_origin(&mut self) -> Result<(), Stop> {
        let has_begun = self.raft().is_some();
        if let Some(restored) = self.origin.prepared.take_if(|_| has_begun) {
            self.origin.needs_snapshot = !self.admission.is_founding();
            if self.admission.is_founding() {
                // Admission has just created an empty cluster, of which nothing is stored or sent.
                self.machine = admission::Machine::Member(restored);
            }
        }
        let has_first_entry = |raft: &Machine| raft.entry(LogIndex::new(1)).is_some();
        if self.origin.needs_snapshot && self.raft().is_some_and(has_first_entry) {
            let why = "the running cluster has not begun with this node's backup; to join it, start \
                       with an empty state and without the backup";
            return Err(Stop::State(why.into()));
        }
        let (origin, Some(raft)) = (&mut self.origin, self.machine.raft()) else {
            return match self.env.now >= self.listening_end() {
                true => self.end_listening(),
                false => Ok(()),
            };
        };
        let began = match (origin.began(), self.admission.is_founding()) {
            (None, true) => origin.founding(&self.admission),
            (None, false) if !raft.is_voter() => Began::Joined,
            (None | Some(Began::Founding(_)), false) => Began::Formed,
            (Some(_), _) => return Ok(()),
        };
        if origin.began().is_none() {
            self.applying.batch.push(Item::Bind(raft.group()));
        }
        origin.replace(raft.group(), began).map_err(Stop::storage)
    }

    /// Ends a start, once the journal names its cluster. Binding the state completes a recovery.
    /// A restored node is then in no cluster, as far as others can tell, until it has listened.
    pub(super) fn finish_origin(&mut self) -> io::Result<()> {
        let (origin, Some(raft)) = (&mut self.origin, self.machine.raft()) else {
            return Ok(());
        };
        self.applying.bind(raft.group())?;
        if origin.is_recovering() {
            self.verifier.divergence.forget()?;
            origin.facts.drain(..origin.facts.len() - 1);
            origin.store()?;
        }
        if let (Some(Began::Restoring(_)), Some(_)) = (origin.began(), &origin.storage) {
            origin.held = self.machine.take();
        }
        Ok(())
    }

    fn listening_end(&self) -> Instant {
        let time = self
            .env
            .election_max
            .saturating_mul(LISTENING_TIMEOUTS.into());
        Instant::ZERO.saturating_add(time.max(LISTENING_TIME_MIN))
    }

    pub(crate) const fn is_listening(&self) -> bool {
        self.origin.is_listening()
    }

    /// The backup from which this node, which is in no cluster yet, is to restore one.
    pub(crate) fn restoring(&self) -> Option<u64> {
        let backup = self.origin.backup.filter(|_| self.raft().is_none());
        backup.map(fingerprint)
    }

    /// Takes a message that arrives while the node listens.
    pub(super) fn overhear(&mut self, message: DriverMessage<'_>) -> Result<(), Stop> {
        match message {
            DriverMessage::Member { group, .. } | DriverMessage::Newcomer { group, .. } => {
                self.note_known(group)
            }
            _ => Ok(()),
        }
    }

    /// A member of this cluster knows the node.
    pub(crate) fn note_known(&mut self, cluster: GroupId) -> Result<(), Stop> {
        let own = self.origin.held.as_ref().map(|raft| raft.group());
        let Some(own) = own.filter(|own| *own != cluster) else {
            return Ok(());
        };
        let stored = self.origin.replace(own, Began::Superseded(cluster.value()));
        stored.map_err(Stop::storage)?;
        Err(Stop::Network(superseded(cluster.value())))
    }

    /// No member of a running cluster has been heard. A host whose transport has a handshake knows
    /// that before the replica does.
    pub(crate) fn end_listening(&mut self) -> Result<(), Stop> {
        let origin = &mut self.origin;
        if let Some(&Began::Restoring(backup)) = origin.began()
            && let Some(raft) = origin.held.take()
        {
            let stored = origin.replace(raft.group(), Began::Restored(backup));
            stored.map_err(Stop::storage)?;
            self.machine = admission::Machine::Member(raft);
        }
        Ok(())
    }
}
