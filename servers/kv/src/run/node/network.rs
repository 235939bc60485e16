//! Sets up a node's side of the peer protocol, and reports the error when a peer stops the node.
//!
//! [`node_io::peer`] implements the protocol. Its handshake can show that this node must not run:
//! another process has its id, its directory is an old copy, or its group was replaced. That is a
//! [`Stop`], and the node exits with advice for the operator.
//!
//! A new group also waits before it serves clients. Its directory may have been created in place of
//! a wiped member's, and the members of that *earlier group* need time to dial it and stop it.

use anyhow::{Context, anyhow};
use node_io::Identity;
use node_io::peer::{self, History, Peers, Security, Stop};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::io::settings::Settings;
use crate::io::storage::Disk;
use crate::io::storage::history::{self, Start};
use crate::io::transport::FRAME_BYTES_MAX;

/// The number of sleeps for each redial interval in `wait_for_earlier_group`. With one long sleep,
/// a process that was suspended would end the wait without having listened.
const STEPS_PER_REDIAL: u32 = 10;

/// The state that all peer connections of a node share.
#[derive(Debug)]
pub struct Network {
    /// The node's knowledge of itself and its peers.
    pub(crate) peers: Peers,
    /// The node's data directory.
    folder: Disk,
    /// Whether this is the first start on the directory, and which command created it.
    start: Start,
    /// In a simulation, takes each new link in place of a task that dials.
    #[cfg(test)]
    pub(super) simulated_dials: Option<Dials>,
}

impl Network {
    /// Loads the node's records of its peers from its directory, for a new start of the process.
    /// `announce` is the address at which peers reach this node.
    ///
    /// # Errors
    /// The records are damaged, or cannot be migrated.
    pub fn open(
        mut folder: Disk,
        identity: Identity,
        announce: &str,
        security: Security,
    ) -> anyhow::Result<Self> {
        let unusable = format!("cannot use {}", folder.path().display());
        let start = history::prepare(&mut folder).context(unusable.clone())?;
        if start == Start::First {
            // A node that is killed right away must still count as a newcomer. If this fails,
            // `Peers::open` warns, and retries.
            let mut history = History::default();
            history.settle(announce);
            let _ = history.store(&mut folder);
        }
        // The group that a restore or a recovery has replaced with this one, if any.
        let predecessor = history::predecessor(&mut folder).context(unusable.clone())?;

        let mut settings = peer::Settings::new(announce);
        settings.security = security;
        settings.frame_bytes_max = FRAME_BYTES_MAX;
        let peers = Peers::open(folder.clone(), identity, settings).context(unusable)?;
        if let Some(group) = predecessor {
            peers.set_predecessor(group);
        }
        match start {
            // The directory may replace a wiped member's. If so, that member's group must be able
            // to stop this node.
            Start::Bootstrap => peers.begin_bootstrap(),
            // The operator has just given this node its address, whichever group had it before.
            Start::First => peers.settle(),
            Start::Later => {}
        }

        Ok(Self {
            peers,
            folder,
            start,
            #[cfg(test)]
            simulated_dials: None,
        })
    }

    /// At the first start after `kv init` or `kv restore`, waits long enough for every running
    /// member of an earlier group with this node's address to dial it. Returns early if such a
    /// member has stopped the node.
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

        // No earlier group has appeared, so later starts need not wait.
        self.peers.end_bootstrap();
        let mut folder = self.folder.clone();
        if let Ok(Err(error)) = spawn_blocking(move || history::end_bootstrap(&mut folder)).await {
            warn!("the next start will wait again: {error}");
        }
    }

    /// The error with which the node exits after a peer has stopped it. The text names the commands
    /// that repair the situation.
    pub(crate) fn stop_error(&self, stop: Stop, settings: &Settings) -> anyhow::Error {
        let id = settings.id;
        let directory = self.folder.path().display();
        // Build a `kv join` command line with this node's addresses.
        let mut addresses = format!(
            "--listen {} --peer-listen {}",
            settings.listen, settings.peer_listen
        );
        for (flag, address) in [
            ("announce", &settings.announce),
            ("peer-announce", &settings.peer_announce),
        ] {
            addresses.extend(address.iter().map(|address| format!(" --{flag} {address}")));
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
                // A supervisor will restart the node. It must then wait for that cluster again, and
                // not serve clients until it is next dialled.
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

#[cfg(test)]
type Dials =
    tokio::sync::mpsc::UnboundedSender<(quorum::NodeId, std::rc::Rc<crate::io::transport::Link>)>;

#[cfg(test)]
impl Network {
    /// A network without sockets, threads or handshakes.
    pub(crate) fn simulated(
        folder: Disk,
        identity: Identity,
        announce: &str,
        dials: Dials,
    ) -> anyhow::Result<Self> {
        let settings = peer::Settings::new(announce);
        Ok(Self {
            peers: Peers::new(identity, settings, History::default(), 0)?,
            folder,
            start: Start::Later,
            simulated_dials: Some(dials),
        })
    }
}
