//! Sets up a node's side of the peer protocol, and reports the error when a peer stops the node.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use node_io::peer::{self, Peers, Security, Stop};
use node_io::{Folder, Identity};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::io::settings::Settings;
use crate::io::storage::history::{self, Start};
use crate::io::transport::FRAME_BYTES_MAX;
use crate::io::transport::released::Released;
use crate::replicate::founding::Founding;

/// The wait of a new group is counted in steps, so that a stalled process does not sleep through it.
const STEPS_PER_REDIAL: u32 = 10;

/// What all peer connections of a node share.
#[derive(Debug)]
pub struct Network {
    peers: Peers,
    released: Arc<Released>,
    folder: Folder,
    start: Start,
}

impl Network {
    /// Begins a start of the node in this directory.
    ///
    /// # Errors
    /// What it remembers of its peers is damaged, or cannot be migrated.
    pub fn open(
        mut folder: Folder,
        identity: Identity,
        announce: &str,
        security: Security,
    ) -> anyhow::Result<Self> {
        let unusable = format!("cannot use {}", folder.path().display());
        let start = history::prepare(&mut folder).context(unusable.clone())?;
        let predecessor = history::predecessor(&mut folder).context(unusable.clone())?;
        let released = Arc::new(Released::default());
        let mut settings = peer::Settings::new(announce);
        settings.security = security;
        settings.frame_bytes_max = FRAME_BYTES_MAX;
        settings.legacy = Some(Arc::clone(&released) as _);
        let peers = Peers::open(folder.clone(), identity, settings).context(unusable)?;
        if let Some(group) = predecessor {
            peers.set_predecessor(group);
        }
        match start {
            Start::Bootstrap => released.presume_met_at(Some(announce)),
            Start::First => peers.settle(),
            Start::Later => {}
        }
        Ok(Self {
            peers,
            released,
            folder,
            start,
        })
    }

    /// What the node knows of itself and its peers.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// At the first start after `kv init` or `kv restore`, waits until each running member of a
    /// group that had this node's address must have dialled it. Returns early if that has stopped it.
    pub async fn wait_for_earlier_group(&self) {
        if self.start != Start::Bootstrap {
            return;
        }
        let redial_time = self.peers.settings().redial_time_max();
        info!(
            "waiting {:?} for members of an earlier group that had this address",
            2 * redial_time
        );
        for _ in 0..2 * STEPS_PER_REDIAL {
            sleep(redial_time / STEPS_PER_REDIAL).await;
            if self.peers.stop().is_some() {
                return;
            }
        }
        self.released.presume_met_at(None);
        let mut folder = self.folder.clone();
        if let Ok(Err(error)) = spawn_blocking(move || history::end_bootstrap(&mut folder)).await {
            warn!("the next start will wait again: {error}");
        }
    }

    pub(super) async fn store_phase(&self, phase: Founding) {
        let mut folder = self.folder.clone();
        if let Ok(Err(error)) = spawn_blocking(move || phase.store(&mut folder)).await {
            warn!("the next start will learn the group's phase from its peers: {error}");
        }
    }

    /// The error with which a node ends that a peer has stopped. It names the commands of the cure.
    pub(crate) fn conclude(&self, stop: Stop, settings: &Settings) -> anyhow::Error {
        let (id, directory) = (settings.id, self.folder.path().display());
        let mut addresses = format!(
            "--listen {} --peer-listen {}",
            settings.listen, settings.peer_listen
        );
        for (flag, address) in [
            ("announce", &settings.announce),
            ("peer-announce", &settings.peer_announce),
        ] {
            addresses.extend(address.iter().map(|it| format!(" --{flag} {it}")));
        }
        let join = |id: &str| {
            format!(
                "move {directory} aside, run `kv join --dir {directory} --id {id} {addresses} --member \
                 HOST:PORT` with this node's options for security, and start it again"
            )
        };
        let rejoin = format!(
            "send `RAFT.NODE REMOVE {id}` to the leader, {}",
            join(&id.to_string())
        );
        match stop {
            Stop::Duplicate { .. } => anyhow!(
                "{stop}. `kv status --member HOST:PORT` shows where node {id} runs. To make this \
                 process another member, {}",
                join("NEW_ID")
            ),
            Stop::Displaced { .. } => {
                // A supervisor restarts the node, which must not serve until the next dial then.
                if let Err(error) = history::begin_bootstrap(&mut self.folder.clone()) {
                    warn!("the next start will not wait for that cluster: {error}");
                }
                anyhow!(
                    "{stop}. To join it, {rejoin}. To keep this directory instead, stop all nodes of \
                     that cluster first"
                )
            }
            Stop::Replaced { cluster, .. } => anyhow!(
                "this node's cluster was replaced by group {cluster}, from a restore or a recovery. \
                 Keep this directory: `kv recover --dir {directory} --to FILE` gets out the writes \
                 that only it has. To join the new group, {}. If the replacement was a mistake, stop \
                 that group, and run `kv resume --dir {directory}`",
                join(&id.to_string())
            ),
            _ => anyhow!("{stop}. To do so, {rejoin}"),
        }
    }
}
