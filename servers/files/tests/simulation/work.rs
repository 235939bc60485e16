//! What clients and background tasks ask of a simulated server's agent.

use std::sync::Arc;
use std::time::Duration;

use files::agent::{Agent, Reader};
use files::chunk::{ChunkId, FileId};
use files::metadata::{Ages, Change, Condition, Health, Query, QueryResult, Written};
use files::plan::{Step, plan};
use files::{Error, Result};
use serde::{Deserialize, Serialize};

use super::node::Outside;
use crate::metadata::{NEVER, listing, name};
use crate::model::{Operation, Write};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Wish {
    Write(String, Write),
    Read(String),
    List,
    Flip(usize),
    Health(u64, Health),
    /// As if every server had been silent for too long.
    CloseShifts,
    NewShift,
    Sweep,
    Repair,
    /// All background work once.
    Tidy,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Fact {
    Began(u64, Option<Operation>),
    Ended(u64, Operation),
    /// The metadata has applied a write, which its client may never hear.
    Applied(u64),
    Read(Vec<ChunkId>, Vec<u8>),
    Stored(ChunkId, Vec<u64>),
    Met(&'static str),
}

pub(super) struct Worker {
    pub(super) agent: Agent,
    pub(super) outside: Arc<Outside>,
}

impl Worker {
    pub(super) async fn run(&self, wish: Wish) -> Result<()> {
        let (agent, id) = (&self.agent, self.outside.world().next_id());
        self.outside.tell(Fact::Began(id, None));
        match wish {
            Wish::Write(key, write) => self.write(id, key, write).await?,
            Wish::Read(key) => self.outside.tell(Fact::Ended(
                id,
                Operation::Read(key.clone(), self.read(&key).await?),
            )),
            Wish::List => {
                let QueryResult::Objects(page) = agent.query(Query::Objects(listing())).await?
                else {
                    unreachable!()
                };
                let sizes = page
                    .entries
                    .into_iter()
                    .map(|(key, it)| (key, it.unwrap().size));
                self.outside
                    .tell(Fact::Ended(id, Operation::List(sizes.collect())));
            }
            Wish::Flip(which) => self.flip(which),
            Wish::Health(server, health) => {
                drop(agent.change(Change::Health(server, health)).await)
            }
            Wish::CloseShifts => drop(
                agent
                    .change(Change::Expire(Ages {
                        session: Duration::ZERO,
                        ..NEVER
                    }))
                    .await,
            ),
            Wish::NewShift => self.change_session().await?,
            Wish::Sweep => self.sweep().await?,
            Wish::Repair => self.repair().await?,
            Wish::Tidy => {
                self.change_session().await?;
                agent.change(Change::Health(agent.id, Health::Up)).await?;
                agent.change(Change::Purge).await?;
                self.scrub().await?;
                self.repair().await?;
                self.sweep().await?;
            }
        }
        Ok(())
    }

    async fn write(&self, id: u64, key: String, write: Write) -> Result<()> {
        let (lease, mut written) = (self.agent.lease().await?, Written::default());
        for data in write.bytes().chunks(4) {
            let (id, chunk) = self.agent.store(&lease, data.to_vec().into()).await?;
            self.outside.world().written.insert(id, data.to_vec());
            self.outside.tell(Fact::Stored(
                id,
                chunk.copies.iter().map(|it| it.server).collect(),
            ));
            written.chunks.push((id, chunk));
        }
        // No object has this ETag, so it only tells the checker which operation a command is.
        let tag = |more| Condition {
            matches: None,
            none_matches: Some(format!("{id},{more}")),
        };
        written.etag = "etag".into();
        let put = |condition, offset| Change::Put {
            name: name(&key),
            written,
            headers: Vec::new(),
            condition,
            offset,
        };
        let change = match write {
            Write::Put(_) => put(tag(""), None),
            Write::Create(_) => put(tag("*"), None),
            Write::Append(offset, _) => put(tag(""), Some(offset)),
            Write::Delete => Change::Delete {
                bucket: "bucket".into(),
                keys: vec![(key.clone(), tag(""))],
            },
        };
        self.outside.tell(Fact::Began(
            id,
            Some(Operation::Write(key.clone(), write.clone(), None)),
        ));
        match self.agent.commit(&lease, change).await {
            Err(Error::Unavailable(_) | Error::SessionClosed) => {}
            answer => self.outside.tell(Fact::Ended(
                id,
                Operation::Write(key, write, Some(answer.is_ok())),
            )),
        }
        Ok(())
    }

    async fn read(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let found = match self.agent.query(Query::Object(name(key))).await {
            Err(Error::NoSuchKey) => return Ok(None),
            found => found?,
        };
        let QueryResult::Object((object, located)) = found else {
            unreachable!()
        };
        let (chunks, mut bytes) = (&object.content.chunks, Vec::new());
        let mut reader = Reader::new(chunks, 0..object.content.size, located);
        while let Some(piece) = reader.next(&self.agent).await? {
            bytes.extend(piece);
        }
        self.outside.tell(Fact::Read(
            chunks.iter().map(|it| it.0).collect(),
            bytes.clone(),
        ));
        Ok(Some(bytes))
    }

    /// Only while two other copies are intact: no store survives the loss of all.
    fn flip(&self, which: usize) {
        let mut world = self.outside.world();
        let files: Vec<_> = world
            .listed()
            .filter(|it| world.intact(it.1.id.0).count() >= 3)
            .collect();
        if let Some((server, file)) = files.iter().cycle().nth(which)
            && let Some(bytes) = world.files.get_mut(&(*server, file.id))
        {
            *bytes.last_mut().unwrap() ^= 1;
            self.outside.tell(Fact::Met("flips"));
        }
    }

    async fn change_session(&self) -> Result<()> {
        self.agent.end_session();
        self.agent.renew().await?;
        self.agent.refresh().await.map(drop)
    }

    async fn scrub(&self) -> Result<()> {
        let me = self.agent.id;
        let QueryResult::Held((mut files, _)) = self
            .agent
            .query(Query::Held(me, ChunkId::default()))
            .await?
        else {
            unreachable!()
        };
        files.retain(|it| {
            self.outside
                .world()
                .read(me, *it, 0..it.len as usize)
                .is_err()
        });
        self.agent
            .change(Change::Damaged(me, files.iter().map(|it| it.id).collect()))
            .await
            .map(drop)
    }

    /// Every server plans for itself, so steps are as stale as those of a deposed leader.
    async fn repair(&self) -> Result<()> {
        let (steps, _) = plan(&self.outside.world().metadata);
        for step in steps {
            self.outside.tell(Fact::Met(match step {
                Step::Copy { chunk, to, .. } if to == self.agent.id => self
                    .agent
                    .repair(chunk, Some(FileId(chunk, chunk.0)))
                    .await
                    .map(|()| "repairs")?,
                Step::Copy { .. } => continue,
                Step::Unlist(chunk, server) => self
                    .agent
                    .change(Change::Unlist(chunk, server))
                    .await
                    .map(|_| "unlisted")?,
            }));
        }
        Ok(())
    }

    async fn sweep(&self) -> Result<()> {
        let me = self.agent.id;
        let files = self
            .outside
            .world()
            .files
            .keys()
            .filter(|it| it.0 == me)
            .map(|it| it.1)
            .collect();
        for file in self.agent.sweep(files).await? {
            if self.outside.bug != "never-deletes" {
                self.outside.world().files.remove(&(me, file));
                self.outside.tell(Fact::Met("deleted"));
            }
        }
        Ok(())
    }
}
