//! The real [`Host`]: this server's Raft node, its disk, and the network.
//!
//! The invariant: only a member of the Raft group answers for the names, and always linearizably.
//! So it is safe to ask any server, and to ask the next after a failure.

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
use crate::names::{Names, Profile};
use crate::stall::unless_stalled;
use crate::wire::{Reply, Request};
use crate::{Error, Result, lock};

pub(crate) const NAMES_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Io {
    pub(crate) id: ServerId,
    /// It is replaced when a drain is cancelled.
    pub(crate) raft: Mutex<Option<Handle<Names>>>,
    pub(crate) disk: Arc<Disk>,
    pub(crate) network: Arc<Network>,
    /// The other servers that hold the names, beginning with the one that answered last.
    pub(crate) holders: Mutex<Vec<ServerId>>,
    /// Whether it has asked the other servers for names that supersede its own.
    pub(crate) has_compared: tokio::sync::watch::Sender<bool>,
}

pub(crate) async fn within<T>(time: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let ended = tokio::time::timeout(time, work).await;
    ended.map_err(|_| Error::Unavailable(format!("no answer in {time:?}")))?
}

impl Io {
    pub(crate) fn meet(&self, servers: &[Profile]) {
        self.network
            .peers
            .set_members(servers.iter().map(|it| NodeId::new(it.id)));
        let others = servers.iter().filter(|it| it.id != self.id);
        for server in others.clone() {
            self.network.connect(server.id, &server.peer);
        }
        *lock(&self.holders) = others
            .filter(|it| it.raft.is_some())
            .map(|it| it.id)
            .collect();
    }

    pub(crate) fn raft(&self) -> Option<Handle<Names>> {
        lock(&self.raft).clone()
    }

    /// The Raft node, unless it has yet to join or was removed.
    pub(crate) fn member(&self) -> Result<Handle<Names>> {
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
                "server {} does not hold the names; ask one that does",
                self.id
            ))
        })
    }

    /// A linearizable copy of the names.
    pub(crate) async fn names(&self) -> Result<Names> {
        self.member()?
            .read(Names::clone)
            .await
            .map_err(Error::unavailable)
    }

    /// Fails unless every server that holds the names runs this version of them. A cluster commits
    /// its version shortly after it starts, so this waits a little.
    pub(crate) async fn require_version(&self, version: u8) -> Result<()> {
        if version == 0 {
            return Ok(());
        }
        let raft = self.member()?;
        let reached = async {
            let mut status = raft.status();
            while status.common_version < version {
                status = raft.changed(&status).await.map_err(Error::unavailable)?;
            }
            Ok(())
        };
        let Ok(reached) = tokio::time::timeout(NAMES_TIMEOUT / 2, reached).await else {
            // Without a majority the version is not known, and the caller should try again.
            raft.read(|_| ()).await.map_err(Error::unavailable)?;
            let why =
                "first upgrade every server that holds the names, or drain those that are lost";
            return (raft.status().common_version >= version)
                .then_some(())
                .ok_or_else(|| Error::Refused(why.into()));
        };
        reached
    }

    async fn await_comparison(&self) -> Result<()> {
        let mut has_compared = self.has_compared.subscribe();
        if *has_compared.borrow() {
            return Ok(());
        }
        // Without a majority there is no comparison, and this says why.
        let read = self.member()?.read(|_| ());
        read.await.map_err(Error::unavailable)?;
        let compared = async {
            let compared = has_compared.wait_for(|has| *has).await;
            compared.map(drop).map_err(Error::unavailable)
        };
        within(NAMES_TIMEOUT, compared).await
    }

    /// Answers a request without the help of another server's port for chunks.
    pub(crate) async fn answer(&self, request: Request, data: Bytes) -> Result<(Reply, Bytes)> {
        let reply = match request {
            Request::Execute(command) => {
                self.await_comparison().await?;
                self.require_version(command.version()).await?;
                let answer = self.member()?.execute(&command).await;
                Reply::Answer(answer.map_err(Error::unavailable)??)
            }
            Request::Query(query) => {
                let found = self.member()?.read(move |names| names.query(&query));
                Reply::Found(found.await.map_err(Error::unavailable)??)
            }
            Request::Store(file) => self.disk.store(file, data).await.map(|()| Reply::Done)?,
            Request::Read(file, range) => {
                return Ok((Reply::Done, self.disk.read(file, range).await?));
            }
            Request::Ping => Reply::Pong(self.disk.is_writable()),
            Request::Repair(..) => {
                return Err(Error::Refused("a repair needs other servers".into()));
            }
        };
        Ok((reply, Bytes::new()))
    }

    /// Every command may be sent twice, so the next holder is asked after any failure. The other
    /// servers come last: after a recovery, one of them may hold the names.
    async fn ask_holders(&self, request: Request) -> Result<Reply> {
        let (holders, mut reasons) = (lock(&self.holders).clone(), String::new());
        let mut others = self.network.reachable();
        others.retain(|it| !holders.contains(it));
        for holder in holders.iter().copied().chain(others) {
            let call = self.network.call(holder, request.clone(), Bytes::new());
            match within(NAMES_TIMEOUT + Duration::from_secs(1), call).await {
                Err(Error::Unavailable(_)) if !holders.contains(&holder) => {}
                Err(Error::Unavailable(why)) => reasons += &format!("; server {holder}: {why}"),
                answer => {
                    let mut holders = lock(&self.holders);
                    holders.retain(|it| *it != holder);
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
    fn ask_names(&self, request: Request) -> BoxFuture<'_, Result<Reply>> {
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
        match to == self.id {
            true => Box::pin(within(CALL_TIMEOUT, self.answer(request, data))),
            false if data.len() <= BLOCK_BYTES => {
                Box::pin(within(CALL_TIMEOUT, self.network.call(to, request, data)))
            }
            false => Box::pin(unless_stalled(
                CALL_TIMEOUT,
                move || self.network.sent_bytes(to),
                self.network.call(to, request, data),
            )),
        }
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(time))
    }
}
