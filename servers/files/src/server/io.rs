//! The production [`Host`], through which the `Agent` does all its I/O. It routes each request to
//! this server's Raft node or disk, or over the network to another server.
//!
//! Only a member of the Raft group answers requests for the metadata, and always linearizably. So
//! it is safe to ask any server, and to ask the next one after a failure. Messages call the
//! metadata "the names".

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use node_io::NodeId;
use raft_driver::server::{Handle, Waiting};

use super::disk::Disk;
use super::network::Network;
use crate::agent::Host;
use crate::chunk::{BLOCK_BYTES, ServerId};
use crate::metadata::{Metadata, Profile};
use crate::stall::unless_stalled;
use crate::wire::{Reply, Request};
use crate::{Error, Result, lock};

/// The timeout of a command or a query in the Raft group.
pub(crate) const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of other requests, such as storing or reading a copy.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Io {
    pub(crate) id: ServerId,
    /// `None` on a server that stores only chunks. The node is replaced when a drain is cancelled.
    pub(crate) raft: Mutex<Option<Handle<Metadata>>>,
    pub(crate) disk: Arc<Disk>,
    pub(crate) network: Arc<Network>,
    /// The other servers that hold the metadata, beginning with the one that answered last.
    pub(crate) holders: Mutex<Vec<ServerId>>,
    /// Whether the task in `split` has checked that no other server has newer metadata from a
    /// disaster recovery. Commands wait until it is true.
    pub(crate) has_compared: tokio::sync::watch::Sender<bool>,
}

/// A call to the Raft group that has failed may succeed later.
impl From<raft_driver::server::Error> for Error {
    fn from(error: raft_driver::server::Error) -> Self {
        match error {
            // Its text may advise an empty directory. The server exits with advice of its own.
            raft_driver::server::Error::Stopped(_) => {
                Self::unavailable("the Raft node has stopped")
            }
            // Not `Refused`, because an earlier attempt of the command may have taken effect.
            raft_driver::server::Error::StateFull => Self::unavailable(
                "the metadata is full; delete objects and run `files purge`, or give the servers \
                 more memory or a higher --max-metadata",
            ),
            error => Self::unavailable(error),
        }
    }
}

/// Runs `work` with a timeout, which becomes `Error::Unavailable`.
pub(crate) async fn within<T>(time: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let ended = tokio::time::timeout(time, work).await;
    ended.map_err(|_| Error::Unavailable(format!("no answer in {time:?}")))?
}

impl Io {
    /// Sets the cluster's servers: connects to them, and notes which of them hold the metadata.
    pub(crate) fn set_servers(&self, servers: &[Profile]) {
        self.network
            .peers
            .set_members(servers.iter().map(|server| NodeId::new(server.id)));
        let others = servers.iter().filter(|server| server.id != self.id);
        for server in others.clone().filter(|server| !server.peer.is_empty()) {
            self.network.connect(server.id, &server.peer);
        }
        *lock(&self.holders) = others
            .filter(|server| server.raft.is_some())
            .map(|server| server.id)
            .collect();
    }

    pub(crate) fn raft(&self) -> Option<Handle<Metadata>> {
        lock(&self.raft).clone()
    }

    /// Returns the Raft node if it is a running member of the group. Fails with `Unavailable` if
    /// this server has none, has yet to join, or was removed.
    pub(crate) fn member(&self) -> Result<Handle<Metadata>> {
        let member = self.raft().filter(|raft| {
            use Waiting::{Admission, AdmissionBlocked, Discovery, NotAdded, Removed};
            let status = raft.status();
            let is_outside = matches!(
                status.waiting,
                Some(Discovery { .. } | Admission | AdmissionBlocked | NotAdded | Removed)
            );
            status.stop.is_none() && !is_outside
        });
        member.ok_or_else(|| {
            Error::Unavailable(format!(
                "server {} does not hold the names; ask one that does, or after a restore start \
                 all listed servers",
                self.id
            ))
        })
    }

    /// This server's own metadata, if the members' copies differ without a majority. No read works
    /// then, and no command changes it.
    pub(crate) async fn disputed_metadata(&self) -> Option<Metadata> {
        let is_split = |raft: &Handle<_>| raft.status().waiting == Some(Waiting::StatesDiffer);
        let raft = self.raft().filter(is_split)?;
        raft.inspect(Metadata::clone).await.ok()
    }

    /// The metadata for an operator's question, which needs an answer during a dispute too.
    pub(crate) async fn metadata_for_operator(&self) -> Result<Metadata> {
        match self.disputed_metadata().await {
            Some(metadata) => Ok(metadata),
            None => self.metadata().await,
        }
    }

    /// A linearizable snapshot of the metadata. It is cheap, because the large maps are shared.
    pub(crate) async fn metadata(&self) -> Result<Metadata> {
        Ok(self.member()?.read(Metadata::clone).await?)
    }

    /// Pings a server, which may be this one, and waits at most `time` for its reply.
    pub(crate) async fn ping(&self, to: ServerId, time: Duration) -> Result<(Reply, Bytes)> {
        within(time, self.call(to, Request::Ping, Bytes::new())).await
    }

    /// Fails unless every member of the Raft group can apply commands of this version. The group
    /// commits its common version shortly after it starts, so this waits a little.
    pub(crate) async fn require_version(&self, version: u8) -> Result<()> {
        if version == 0 {
            return Ok(());
        }

        let raft = self.member()?;
        let reached = async {
            let mut status = raft.status();
            while status.common_version < version {
                status = raft.changed(&status).await?;
            }
            Ok(())
        };

        let Ok(reached) = tokio::time::timeout(METADATA_TIMEOUT / 2, reached).await else {
            // Without a majority the version is unknown. This read then fails with `Unavailable`,
            // so that the caller retries instead of being told to upgrade.
            raft.read(|_| ()).await?;
            let why =
                "first upgrade every server that holds the names, or drain those that are lost";
            return (raft.status().common_version >= version)
                .ok_or_else(|| Error::Refused(why.into()));
        };
        reached
    }

    /// Waits until `has_compared` is true, so that no command is executed on superseded metadata.
    async fn await_comparison(&self) -> Result<()> {
        let mut has_compared = self.has_compared.subscribe();
        if *has_compared.borrow() {
            return Ok(());
        }

        // The comparison needs a majority. Without one, this read gives a better error than a
        // timeout.
        self.member()?.read(|_| ()).await?;

        let compared = async {
            let compared = has_compared.wait_for(|has| *has).await;
            compared.map(drop).map_err(Error::unavailable)
        };
        within(METADATA_TIMEOUT, compared).await
    }

    /// Answers a request with this server's own Raft node or disk. It never calls another server's
    /// port for chunks.
    pub(crate) async fn answer(&self, request: Request, data: Bytes) -> Result<(Reply, Bytes)> {
        let reply = match request {
            Request::Execute(command) => {
                self.await_comparison().await?;
                self.require_version(command.version()).await?;
                Reply::Answer(self.member()?.execute(&command).await??)
            }
            Request::Query(query) => {
                let found = self.member()?.read(move |metadata| metadata.query(&query));
                Reply::Found(found.await??)
            }
            Request::Store(file) => self.disk.store(file, data).await.map(|()| Reply::Done)?,
            Request::Read(file, range) => {
                return Ok((Reply::Done, self.disk.read(file, range).await?));
            }
            Request::Ping => Reply::Pong(self.disk.is_writable()),
            // `Node::answer` handles repairs, because they need the `Agent`.
            Request::Repair(..) => {
                return Err(Error::Refused("a repair needs other servers".into()));
            }
        };
        Ok((reply, Bytes::new()))
    }

    /// Forwards a command or a query to the servers that hold the metadata, until one is available.
    /// That is safe because every command may be sent twice. All other reachable servers are tried
    /// last: after a recovery, one of them may hold the metadata.
    async fn ask_holders(&self, request: Request) -> Result<Reply> {
        let holders = lock(&self.holders).clone();
        let mut reasons = String::new();
        let mut others = self.network.reachable();
        others.retain(|id| !holders.contains(id));

        for holder in holders.iter().copied().chain(others) {
            let call = self.network.call(holder, request.clone(), Bytes::new());
            match within(METADATA_TIMEOUT + Duration::from_secs(1), call).await {
                // A server that is not known to hold the metadata is expected to fail.
                Err(Error::Unavailable(_)) if !holders.contains(&holder) => {}
                Err(Error::Unavailable(why)) => reasons += &format!("; server {holder}: {why}"),
                answer => {
                    // Ask this server first next time.
                    let mut holders = lock(&self.holders);
                    holders.retain(|id| *id != holder);
                    holders.insert(0, holder);
                    return Ok(answer?.0);
                }
            }
        }
        Err(Error::Unavailable(format!(
            "no server that holds the names answers{reasons}"
        )))
    }
}

impl Host for Io {
    fn ask_metadata(&self, request: Request) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            match self.member() {
                Ok(_) => Ok(self.answer(request, Bytes::new()).await?.0),
                Err(_) => self.ask_holders(request).await,
            }
        })
    }

    fn call(
        &self,
        to: ServerId,
        request: Request,
        data: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes)>> {
        if to == self.id {
            Box::pin(within(CALL_TIMEOUT, self.answer(request, data)))
        } else if data.len() <= BLOCK_BYTES {
            Box::pin(within(CALL_TIMEOUT, self.network.call(to, request, data)))
        } else {
            // Large data may queue behind other chunks on a slow link, so the call times out only
            // if the link makes no progress.
            Box::pin(unless_stalled(
                CALL_TIMEOUT,
                move || self.network.sent_bytes(to),
                self.network.call(to, request, data),
            ))
        }
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(time))
    }
}
