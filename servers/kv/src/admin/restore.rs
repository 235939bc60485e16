//! `kv restore`: bootstraps a new group with the map of a backup.
//!
//! The new group has a new id, and replaces the group that was backed up: see [`node_io::peer`].
//! Further members are added with `kv join`. Members that `--members` lists
//! [join by themselves](Joining) when they start.
//!
//! Two groups must never serve the same clients. So, as after `kv init`, the restored node stops if
//! another group knows it at its address: the node may have lost its disk, and a script may have
//! restored the same backup again. The group that was backed up cannot stop it in this way, so
//! `ensure_stopped` first checks that this group no longer runs.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use clocks::Instant;
use hashring::Key;
use node_io::peer::tokio::handshake_failures;
use node_io::peer::{self, Closed, Predecessor, Security};
use node_io::{ClusterId, Identity};
use quorum::NodeId;
use raft_core::{EntryId, LogIndex, Raft, Term};

use crate::base::PROGRAM;
use crate::base::endpoint::Endpoint;
use crate::base::protocol::Protocol;
use crate::io::settings::{Settings, Timing, seed};
use crate::io::storage::NewDirectory;
use crate::io::storage::history::Succession;
use crate::replicate::engine::machine::{MEMBERS_MAX, Machine};
use crate::replicate::founding::Founding;
use crate::replicate::paxos;
use crate::replicate::setup::{self, Joining};
use crate::state::archive::{self, Origin};
use crate::state::operation::{Change, Operation};
use crate::state::store::Store;

/// The members of the restored group, and its relation to the group of the backup.
#[derive(clap::Args)]
pub struct Plan {
    /// All members of the new group with their client addresses. Run the command at each of them,
    /// with the same file and list. The group takes no write until all of them have joined.
    #[arg(long, value_name = "ID=HOST:PORT,...", value_delimiter = ',', value_parser = parse_member)]
    pub members: Vec<(u64, Endpoint)>,
    /// Stop the members of this group, whose backup it is, although the new group has other
    /// addresses. Never use it for a drill or for staging.
    #[arg(long, value_name = "GROUP", value_parser = parse_group)]
    pub replace: Option<u64>,
}

/// Parses `ID=HOST:PORT`.
///
/// # Errors
/// The text has another form. The message shows the expected one.
pub fn parse_member(text: &str) -> Result<(u64, Endpoint), String> {
    let parts = text.split_once('=');
    let member = parts.and_then(|(id, address)| Some((id.parse().ok()?, address)));
    let (id, address) = member.ok_or("it has to be ID=HOST:PORT, as 2=10.0.0.2:8001")?;
    Ok((id, address.parse()?))
}

/// Parses the hexadecimal id of a group.
///
/// # Errors
/// The text has another form. The message names the expected one.
pub fn parse_group(text: &str) -> Result<u64, &'static str> {
    u64::from_str_radix(text, 16).map_err(|_| "it has to be a group's 16 hexadecimal digits")
}

impl Plan {
    /// Checks the member list, and returns the bootstrap phase in which the group begins. `own` is
    /// this node's id, and `backup` is a fingerprint of the backup.
    fn phase(&self, own: u64, backup: u64) -> anyhow::Result<Founding> {
        if self.members.is_empty() {
            return Ok(Founding::New);
        }
        let members: BTreeSet<u64> = self.members.iter().map(|(id, _)| *id).collect();
        ensure!(
            members.len() == self.members.len(),
            "--members names an id twice"
        );
        ensure!(
            members.len() <= MEMBERS_MAX,
            "a group has at most {MEMBERS_MAX} members"
        );
        ensure!(
            members.contains(&own),
            "--members has to name this node, {own}, too"
        );
        let members = members.into_iter().collect();
        Ok(Founding::Restoring { backup, members })
    }
}

/// Whether the operator has asked to replace `group` from new addresses. Fails if `--replace` names
/// another group.
pub(super) fn is_replaced_explicitly(replace: Option<u64>, group: u64) -> anyhow::Result<bool> {
    if let Some(named) = replace.filter(|named| *named != group) {
        bail!("--replace names group {named:016x}, but the data is of group {group:016x}");
    }
    Ok(replace.is_some())
}

/// Describes the group that is being replaced. `store` is its map, and `last` the term and the
/// index of the map's last entry.
pub(super) fn predecessor(group: u64, store: &Store, last: (u64, u64)) -> Predecessor {
    let addresses = store
        .addresses()
        .map(|(_, address)| address.peer.to_string());
    Predecessor {
        cluster: ClusterId::new(group),
        addresses: addresses.collect(),
        last,
    }
}

/// A node that is to be restored.
pub struct Target<'a> {
    /// Its data directory.
    pub directory: &'a Path,
    /// Its id and addresses.
    pub settings: Settings,
    /// How it secures its connections to peers.
    pub security: Security,
    /// The protocol of the new group.
    pub protocol: Protocol,
    /// The members of the new group, and the group that it replaces.
    pub plan: &'a Plan,
}

/// Creates the data directory of a node of a new group, with the map in the file `from`. Returns a
/// summary line.
///
/// # Errors
/// The reason, in one line. Nothing was changed.
pub async fn restore(target: &Target<'_>, from: &Path) -> anyhow::Result<String> {
    let (origin, mut store) = archive::read(from)?;
    let warning = store.shard().map_or(String::new(), |shard| {
        format!("\nThis backup has only shard {} of a cluster; `kv cluster restore` restores all shards.", shard.id())
    });
    store.unshard();
    let keys = store.len();
    bootstrap(target, &origin, "", &mut store).await?;

    let shown = target.directory.display();
    let group = origin.group;
    let last = origin.snapshot.last.index;
    let others = match target.plan.members.len() {
        0 => "let the others join it",
        _ => "do the same at the other listed members",
    };
    Ok(format!(
        "node {} bootstraps a new group with {keys} keys, those of group {group:016x} as of entry {last}: run it with \
         `kv serve --dir {shown}`, and {others}{warning}",
        target.settings.id
    ))
}

/// Fails if the restored node takes an address of `group`, whose map is `store`, while a member of
/// that group runs. Clients would reach both groups, and each would acknowledge their writes.
///
/// It dials each member while posing as a node of another group. The member changes nothing, and
/// refuses with a message that names its own group. A node that hangs, or that wants another
/// certificate, does not name its group, and counts as running.
async fn ensure_stopped(
    settings: &Settings,
    security: Security,
    group: u64,
    store: &Store,
) -> anyhow::Result<()> {
    let client = settings.client();
    let peer = settings.peer();
    let mut members = store.addresses();
    let Some((replaced, _)) =
        members.find(|(_, address)| *address.client == *client || *address.peer == *peer)
    else {
        // With addresses of its own, the new group is a copy that may run beside the old one.
        return Ok(());
    };

    // The complement of the group's id is sure to differ from it, so every member refuses.
    let mut outsider = Identity::new(PROGRAM, NodeId::new(settings.id))?;
    outsider.cluster = Some(ClusterId::new(!group));
    let mut options = peer::Settings::new(&peer);
    options.security = security;

    let group = ClusterId::new(group).to_string();
    for (node, address) in store.addresses() {
        let failures = handshake_failures(&outsider, &options, None, &*address.peer).await?;
        let state = failures.iter().find_map(|failure| match failure {
            Closed::RefusedByPeer(why) if why.contains(&group) => Some("is still running"),
            _ => failure.hides_peer().then_some("seems to be running"),
        });
        let Some(state) = state else { continue };
        bail!(
            "node {node} of group {group} {state} at {}, and this node has an address of its node \
             {replaced}, so clients would write to two groups. To go back to the backup, stop all \
             nodes of that group first. To replace one member, use `kv join`. For a copy, choose \
             other addresses",
            address.peer
        );
    }
    Ok(())
}

/// Creates the data directory of a node of a new group that holds this map. `name` is the `--name`
/// of a restored cluster of shards, which must be the same at all members, and is otherwise empty.
pub(super) async fn bootstrap(
    target: &Target<'_>,
    origin: &Origin,
    name: &str,
    store: &mut Store,
) -> anyhow::Result<()> {
    let Target { settings, plan, .. } = target;
    // This fingerprint is equal at members that were given the same backup, name and protocol.
    let backup = Key::of(format!("{origin} {name} {}", target.protocol.name()).as_bytes()).hash();
    let phase = plan.phase(settings.id, backup)?;
    let is_peer_address = |(_, address): &(u64, Endpoint)| address.as_str() == &*settings.peer();
    ensure!(
        !plan.members.iter().any(is_peer_address),
        "--members has this node's address for peers; it needs the members' addresses for clients"
    );
    let is_explicit = is_replaced_explicitly(plan.replace, origin.group)?;
    ensure_stopped(settings, target.security.clone(), origin.group, store).await?;

    // The listed member with the lowest id bootstraps the group. The others only record that they
    // have to join it, and get the map from it.
    let founder = plan.members.iter().min_by_key(|(id, _)| *id);
    if let Some((_, founder)) = founder.filter(|(id, _)| *id != settings.id) {
        let joining = Joining {
            phase,
            founder: founder.clone(),
            settings: settings.clone(),
        };
        return joining.store(target.directory);
    }

    // This node bootstraps the group, and records which group the new one replaces.
    let last = origin.snapshot.last;
    let succession = Succession {
        predecessor: predecessor(
            origin.group,
            store,
            (last.term.value().into(), last.index.value()),
        ),
        is_explicit,
    };
    forget_members(store);

    let directory = NewDirectory::open(target.directory)?;
    let mut create = || {
        directory.begin_bootstrap()?;
        directory.store(|folder| phase.store(folder))?;
        match target.protocol {
            Protocol::Raft => bootstrap_raft(&directory, settings, &succession, store),
            Protocol::Paxos => bootstrap_paxos(&directory, settings, &succession, store),
        }
    };
    // After a failure, remove the files that were created.
    create().inspect_err(|_| directory.undo())
}

/// Removes the old group's member addresses from the map, since they mean nothing to the new group.
pub(super) fn forget_members(store: &mut Store) {
    let nodes: Vec<u64> = store.addresses().map(|(node, _)| node).collect();
    for node in nodes {
        let change = Change::Forget { node };
        let stamp = store.clock();
        store.apply(&Operation { stamp, change });
    }
}

/// Creates a Raft group of one node, whose first snapshot is `store`.
fn bootstrap_raft(
    directory: &NewDirectory,
    settings: &Settings,
    succession: &Succession,
    store: &mut Store,
) -> anyhow::Result<()> {
    let window = vec![0; setup::SMALL_WINDOW_BYTES];
    let mut now = Instant::ZERO;
    let mut raft: Machine = Raft::found(settings.config(Timing::DEFAULT)?, window, seed(), now)?;

    // A snapshot must end at a committed entry. So run the node in memory, on simulated time, until
    // it has elected itself and committed its first entry.
    while !raft.is_established() {
        if let Some(write) = raft.poll_persist() {
            let ticket = write.into_ticket();
            raft.handle_persisted(now, ticket)?;
        } else {
            now = raft
                .poll_timeout()
                .context("the bootstrap node has no timer")?;
            raft.handle_timeout(now)?;
        }
    }

    // Save the map as the snapshot at that entry, and compact the log up to it.
    while raft.poll_committed().is_some() {}
    let last = raft
        .entry(raft.delivered())
        .context("the bootstrap node has no entry")?
        .id;
    let saved = directory.snapshots().save(&store.freeze(), last)?;
    raft.compact(last.index, saved.size, saved.checksum)?;
    directory.store(|folder| succession.store(folder, raft.group().value()))?;
    setup::create(directory, settings, raft)
}

/// Creates a Paxos group of one node, whose first snapshot is `store`.
fn bootstrap_paxos(
    directory: &NewDirectory,
    settings: &Settings,
    succession: &Succession,
    store: &mut Store,
) -> anyhow::Result<()> {
    // The snapshot gets index 1, as if the first slot of the Paxos log had been decided.
    let last = EntryId::new(LogIndex::new(1), Term::new(0));
    let saved = directory.snapshots().save(&store.freeze(), last)?;
    let group = seed();
    directory.store(|folder| succession.store(folder, group))?;
    paxos::setup::bootstrap(directory, settings, group, saved)
}
