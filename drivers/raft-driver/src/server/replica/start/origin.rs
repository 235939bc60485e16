//! The file `origin`, which records how this node came into its cluster: by bootstrapping, joining,
//! restoring a backup, or recovering from a lost cluster. At a restart, the file takes precedence
//! over the arguments that the node is started with. `open` loads it, and `transitions` updates it.
//!
//! The file is stored before the first journal record of that cluster, and is valid only if the
//! journal has the same cluster id. Earlier releases neither write nor read the file.
//!
//! A node that restores a backup may only have lost its disk, while its cluster still runs. The
//! backup cannot show that, because the running cluster may have overwritten the backup since it
//! was restored. So the node *listens* for a while before it serves, and stops if any running
//! cluster knows it. A node that was given a list of members need not stop: it creates the cluster
//! only if all of them have empty directories, and otherwise rejoins.

mod transitions;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use node_io::peer::{History, Lineage};
use node_io::sorted::SortedMap;
use node_io::{ClusterId, Directory as _, file};
use quorum::NodeId;
use raft_core::{EntryId, GroupId, Snapshot};
use serde::{Deserialize, Serialize};

use super::backup;
use super::open::StartMode;
use crate::admission::Admission;
use crate::disk::low_half;
use crate::message::DriverMessage;
use crate::protocol::Replay;
use crate::server::apply::applier::{App, Format};
use crate::server::format::roster::Roster;
use crate::server::intent::Decide;
use crate::server::intent::backup_id;
use crate::server::report::error::invalid_input;
use crate::server::settings::INITIAL_MEMBERS_MAX;
use crate::server::storage::Storage;
use crate::server::{Consensus, RestoreOutcome, Stop};
use crate::state::fnv1a;

const FILE: &str = "origin";
/// The file with the id of the cluster that this directory was recovered from.
const RECOVERED: &str = "recovered";
/// The file that identifies the backup with which the node was first started.
const RESTORED: &str = "restored";

/// The index, the size and the checksum of a backup.
type Backup = (u64, u64, u32);

/// How the node came into a cluster. The order of the variants is part of the stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Began {
    /// An earlier release has created the directory, and has recorded nothing.
    Unknown,
    /// The node has joined an existing cluster.
    Joined,
    /// The node has bootstrapped the cluster for these members and addresses, and not all of them
    /// are voters yet.
    Founding(BTreeMap<u64, String>),
    /// The cluster's bootstrap has ended.
    Formed,
    /// The node has restored a backup, and has not finished listening for a running cluster.
    Restoring(Backup),
    /// The node has restored a backup, and no running cluster has contacted it.
    Restored(Backup),
    /// The node has restored a backup, but the running cluster with this id knows the node. The
    /// node must not start again.
    Superseded(u64),
    /// The node has created the cluster from its log of a lost one.
    Recovered,
}

/// One record of the file: a cluster's id, and how the node came into that cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Fact {
    cluster: u64,
    began: Began,
}

/// The contents of the file, and the state of a restore that is in progress.
pub(in crate::server::replica) struct Origin {
    /// `None` on a host of many groups, which keeps these facts in its catalog of groups.
    storage: Option<Storage>,
    /// The contents of the file. The last fact is the current one. During a recovery, the lost
    /// cluster's fact precedes it until the journal and the state have moved to the new cluster.
    facts: Vec<Fact>,
    /// The addresses in this start's list, and those of the initial members.
    pub(super) addresses: SortedMap<NodeId, String>,
    /// The protocol instance of a restored cluster, held back while the node listens.
    held: Option<Box<Consensus>>,
    /// The protocol instance of a restored cluster, held back until all listed members have said
    /// that they are empty.
    pub(super) prepared: Option<Box<Consensus>>,
    /// Whether the state holds the backup, but the node has joined a running cluster, whose
    /// snapshot must replace that state. A log that begins at index 1 must not be applied to it.
    /// That can happen on a transport without a handshake, where the backups were never compared.
    pub(in crate::server::replica) needs_snapshot: bool,
    /// The backup that the node was first started with.
    backup: Option<Backup>,
    /// Whether this start has a backup and an empty directory, and its outcome is still open.
    is_restore_open: bool,
    /// That outcome, once it is known.
    pub(in crate::server::replica) restore_outcome: Option<RestoreOutcome>,
}

/// The identity of the backup with this snapshot metadata.
fn identify(name: Snapshot) -> Backup {
    (name.last.index.value(), name.size, name.checksum)
}

/// Hashes the identity of a backup into one number, which nodes compare.
fn fingerprint((index, size, checksum): Backup) -> u64 {
    let words = [index, size, checksum.into()].map(u64::to_le_bytes);
    fnv1a(None, words.as_flattened())
}

/// Formats a cluster id for an error message.
fn describe(cluster: u64) -> String {
    format!("{cluster} ({})", ClusterId::new(cluster))
}

/// The error for [`Began::Superseded`].
fn superseded(cluster: u64) -> io::Error {
    Stop::RestoredAgain(GroupId::new(cluster)).into_error(ErrorKind::InvalidInput)
}

/// Decides the lineage of a cluster that is to begin with the backup at `path`.
pub(crate) fn decide_restore(
    path: &Path,
    format: Format,
    decide: Decide<'_>,
) -> io::Result<Lineage> {
    let header = backup::inspect(path, format).map_err(|error| backup::within(path, &error))?;
    let predecessor = header.roster.predecessor(header.last);
    decide(
        Lineage::propose(predecessor),
        &header.roster.known_addresses(),
    )
}

/// Whether this start creates a cluster, from a backup or from the directory. `records` is `None`
/// if the journal is empty. Nothing is written.
pub(super) fn is_new_cluster(
    mode: &StartMode,
    records: Option<&dyn Replay>,
    storage: &mut Storage,
) -> io::Result<bool> {
    let lost = match mode {
        StartMode::Seeds | StartMode::Salvage => return Ok(false),
        StartMode::Restore(_) => return Ok(records.is_none()),
        StartMode::Recover(lost) => lost.value(),
    };

    let empty = "it is empty, so it cannot be recovered from; start the node with `join`";
    let survivor = records.ok_or_else(|| invalid_input(empty))?.survivor();
    let is_recovered =
        file::load(storage, RECOVERED)?.is_some_and(|stored| stored == lost.to_le_bytes());
    match survivor.map(|survivor| survivor.group.value()) {
        Ok(group) if group == lost => Ok(true),
        // The node was restarted with the same arguments after its recovery.
        _ if is_recovered => Ok(false),
        Ok(group) => Err(invalid_input(format!(
            "it belongs to cluster {}, and not to {}",
            describe(group),
            describe(lost)
        ))),
        Err(error) => Err(invalid_input(format!(
            "it cannot be recovered from: {error}"
        ))),
    }
}

impl Origin {
    /// Reads the file. Fails if a running cluster has superseded this node's restore.
    pub(super) fn load(
        mut storage: Option<Storage>,
        records: Option<&dyn Replay>,
        addresses: SortedMap<NodeId, String>,
    ) -> io::Result<Self> {
        // Without a journal, the file is left over from an interrupted start, and is ignored.
        let source = records.and(storage.as_mut());
        let bytes = source.map_or(Ok(None), |storage| file::load(storage, FILE))?;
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
            is_restore_open: false,
            restore_outcome: None,
        };

        if let Some(survivor) = records.and_then(|records| records.survivor().ok()) {
            origin.select(survivor.group);
        }
        origin.backup = match origin.began() {
            Some(Began::Superseded(cluster)) => return Err(superseded(*cluster)),
            Some(Began::Restoring(backup) | Began::Restored(backup)) => Some(*backup),
            Some(Began::Joined | Began::Founding(_) | Began::Formed) => {
                let storage = origin.storage.as_mut();
                let bytes = storage.map_or(Ok(None), |storage| file::load(storage, RESTORED))?;
                bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok())
            }
            None | Some(Began::Unknown | Began::Recovered) => None,
        };
        Ok(origin)
    }

    /// Makes the fact about `group`, the cluster that the journal names, the current one. Later
    /// facts are from an interrupted start, and are dropped.
    fn select(&mut self, group: GroupId) {
        let cluster = group.value();
        match self.facts.iter().position(|fact| fact.cluster == cluster) {
            Some(position) => self.facts.truncate(position + 1),
            None => {
                let began = Began::Unknown;
                self.facts = vec![Fact { cluster, began }];
            }
        }
    }

    /// How the node came into its current cluster, or `None` if nothing is recorded yet.
    fn began(&self) -> Option<&Began> {
        self.facts.last().map(|fact| &fact.began)
    }

    /// Whether the node has restored a backup, and still listens for a running cluster.
    pub(in crate::server::replica) const fn is_listening(&self) -> bool {
        self.held.is_some()
    }

    /// Whether a recovery has created a new cluster, but the lost cluster's fact is not removed
    /// yet.
    pub(super) const fn is_recovering(&self) -> bool {
        self.facts.len() > 1
    }

    /// Mixes the backup's fingerprint into the stamp of a `BlankToo` answer, by which a node says
    /// that its directory is empty. Other messages are returned unchanged.
    ///
    /// The sender and the receiver both apply this XOR, so the stamp is valid only if their backups
    /// match. The bootstrap node therefore ignores a node with another backup, even on a transport
    /// without a handshake.
    pub(in crate::server::replica) fn salt<'a>(
        &self,
        message: DriverMessage<'a>,
    ) -> DriverMessage<'a> {
        match (message, self.backup) {
            (DriverMessage::BlankToo { stamp }, Some(backup)) => DriverMessage::BlankToo {
                stamp: stamp ^ low_half(fingerprint(backup)),
            },
            _ => message,
        }
    }

    /// Durably writes all facts to the file.
    fn store(&mut self) -> io::Result<()> {
        let bytes = postcard::to_vec(&self.facts).map_err(io::Error::other)?;
        self.store_file(FILE, &bytes)
    }

    /// Durably replaces a file. It does nothing on a host of many groups.
    fn store_file(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let storage = self.storage.as_mut();
        Ok(storage.map_or(Ok(()), |storage| file::store(storage, name, bytes))?)
    }

    /// Durably replaces all facts with one about `group`.
    fn replace(&mut self, group: GroupId, began: Began) -> io::Result<()> {
        let cluster = group.value();
        self.facts = vec![Fact { cluster, began }];
        self.store()
    }

    /// Fails if the state belongs to another cluster. A state without commands fits any cluster.
    pub(super) fn check_owner(&self, app: &dyn App) -> io::Result<()> {
        let owner = app.owner().filter(|_| app.applied_index() != Some(0));
        match owner.map(GroupId::value).zip(self.facts.last()) {
            Some((owner, own)) if self.facts.iter().all(|fact| fact.cluster != owner) => {
                let why = format!(
                    "the state belongs to cluster {}, and this directory to cluster {}",
                    describe(owner),
                    describe(own.cluster)
                );
                Err(Stop::Mismatched(why).into_error(ErrorKind::InvalidData))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks a directory that has data and is started with `restore`. Fails unless the data came
    /// from the backup at `path`. It only warns if the origin is unknown, the backup is missing, or
    /// a later backup of this cluster has taken its place.
    pub(super) fn check_backup(&self, path: &Path, format: Format) -> io::Result<()> {
        const GO_BACK: &str = "to go back to it, stop all members and move their directories aside";
        if let None | Some(Began::Unknown) = self.began() {
            node_io::log!(
                warn,
                "the backup {path:?} is not used, because the directory has data; {GO_BACK}"
            );
            return Ok(());
        }

        let is_own = |fact: &Fact| {
            let header = backup::inspect(path, format);
            header.is_ok_and(|header| header.roster.is_of(GroupId::new(fact.cluster)))
        };
        if self.backup.is_some() && self.facts.last().is_some_and(is_own) {
            node_io::log!(
                warn,
                "{path:?} is now a backup of this cluster, and is not used; {GO_BACK}"
            );
            return Ok(());
        }

        let compared = self
            .backup
            .map(|stored| (stored, backup::read(path, format, |_| Ok(()))));
        let is_same = match compared {
            Some((stored, Ok(name))) => identify(name) == stored,
            Some((_, Err(error))) if error.kind() == ErrorKind::NotFound => {
                node_io::log!(
                    warn,
                    "there is no backup {path:?}; going on with the directory's data"
                );
                true
            }
            Some((_, Err(error))) => return Err(backup::within(path, &error)),
            None => false,
        };
        let why = format!(
            "the directory has other data; {GO_BACK}, or to keep the data, start the node with \
             `bootstrap` or `join`"
        );
        if is_same {
            Ok(())
        } else {
            Err(backup::within(path, &invalid_input(why)))
        }
    }

    /// Records which backup the node starts from, if any. Call it at each start with an empty
    /// directory.
    pub(super) fn note_backup(&mut self, name: Option<Snapshot>) -> io::Result<()> {
        let Some(storage) = &mut self.storage else {
            return Ok(());
        };
        self.backup = name.map(identify);
        self.is_restore_open = name.is_some();
        if let Some(backup) = &self.backup {
            let bytes = postcard::to_vec(backup).map_err(io::Error::other)?;
            file::store(storage, RESTORED, &bytes)?;
        } else if storage.len(RESTORED)?.is_some() {
            storage.remove(RESTORED)?;
        }
        Ok(())
    }

    /// Records where the data comes from. Call it before the first record of a restored or
    /// recovered cluster.
    pub(super) fn note_lineage(&mut self, raft: &Consensus, lineage: Lineage) -> io::Result<()> {
        let Some(storage) = &mut self.storage else {
            return Ok(());
        };
        let cluster = raft.group();
        let stated = lineage.succession().map(|succession| succession.intent);
        let backup = self
            .backup
            .map(|backup| backup_id(fingerprint(backup), stated));
        Ok(lineage.assign(cluster, backup).store(storage)?)
    }

    /// Records a restore. Call it before the first record of a cluster that is restored with one
    /// member.
    pub(super) fn note_restore(&mut self, raft: &Consensus, name: Snapshot) -> io::Result<()> {
        self.replace(raft.group(), Began::Restoring(identify(name)))
    }

    /// Decides the lineage of a recovery from the directory of the node `own`, whose log ends at
    /// `last`.
    pub(super) fn decide_recovery(
        &mut self,
        own: NodeId,
        lost: GroupId,
        roster: &Roster,
        last: EntryId,
        decide: Decide<'_>,
    ) -> io::Result<Lineage> {
        let mut roster = roster.for_successor_of(lost);
        let listed = roster.iter().map(|(_, listing)| listing.address.clone());
        let members: Vec<String> = listed.collect();
        // A damaged file must not prevent a recovery.
        if let Some(storage) = &mut self.storage
            && let Some(history) = History::load_if_intact(storage)
        {
            roster.note_moves(own, &history);
        }

        let mut proposal = Lineage::propose(roster.predecessor(last));
        if let Some(storage) = &mut self.storage {
            proposal.inherit_with_members(storage, &members);
        }
        decide(proposal, &roster.known_addresses())
    }

    /// Records a recovery. Call it before the first record of the new cluster.
    pub(super) fn note_recovery(
        &mut self,
        raft: &Consensus,
        lost: GroupId,
        lineage: Lineage,
    ) -> io::Result<()> {
        self.backup = None;
        self.note_lineage(raft, lineage)?;
        self.store_file(RECOVERED, &lost.value().to_le_bytes())?;

        // Keep the lost cluster's fact: after a crash, the journal or the state may still name it.
        self.facts.push(Fact {
            cluster: raft.group().value(),
            began: Began::Recovered,
        });
        self.store()
    }

    /// After a restart: selects the fact about the node's cluster, and tells `admission` whether
    /// the bootstrap is still in progress.
    pub(super) fn recall(
        &mut self,
        raft: &Consensus,
        admission: &mut Admission<INITIAL_MEMBERS_MAX>,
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
            // An earlier release has stored nothing, so `admission` has guessed from the log. The
            // guess is reliable, because a formed cluster has a list of members in its log.
            Some(Began::Unknown) if is_bootstrapping => {
                let founders = admission.founders().to_vec();
                admission.resume_founding(&founders);
                self.replace(raft.group(), self.founding(admission))?;
            }
            None | Some(Began::Unknown | Began::Joined) => {}
            Some(_) => admission.note_formed(),
        }
        Ok(())
    }

    /// The fact for a bootstrap in progress, with the initial members and their addresses.
    fn founding(&self, admission: &Admission<INITIAL_MEMBERS_MAX>) -> Began {
        let address = |node| self.addresses.get(node).cloned().unwrap_or_default();
        let founders = admission.founders().iter();
        Began::Founding(founders.map(|node| (node.value(), address(node))).collect())
    }
}
