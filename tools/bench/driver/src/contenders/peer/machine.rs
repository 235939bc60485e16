//! openraft's state machine: a tally, whose snapshots stay in memory.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures_util::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, SnapshotMeta};

use super::{Command, Snapshot, Stored, Types, lock};
use crate::contenders::Tally;
use crate::overload::Database;

type Members = StoredMembershipOf<Types>;

#[derive(Clone, Default)]
pub(super) struct Machine {
    applied: Option<LogIdOf<Types>>,
    members: Members,
    tally: Tally,
    /// What each command waits for, in a slow state machine.
    database: Option<Database>,
    /// A copy for the final check, updated once for each batch.
    published: Arc<Mutex<Tally>>,
    /// The newest snapshot, for a follower that has fallen behind the leader's log.
    snapshot: Arc<Mutex<Option<Snapshot>>>,
}

impl Machine {
    pub(super) fn slow() -> Self {
        Machine {
            database: Some(Database::default()),
            ..Machine::default()
        }
    }

    /// The state of the node that has a clone of this machine.
    pub(super) fn tally(&self) -> Tally {
        *lock(&self.published)
    }
}

async fn wait_for(database: &mut Database) {
    let began = Instant::now();
    if let Some(wait) = database.next_wait() {
        tokio::time::sleep(wait).await;
    }
    database.note_wait(began.elapsed());
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Stored<Snapshot> {
        let bytes = postcard::to_vec(&self.tally).expect("three numbers");
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.members.clone(),
            },
            snapshot: bytes,
        };
        Ok(lock(&self.snapshot).insert(snapshot).clone())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Stored<(Option<LogIdOf<Types>>, Members)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<S: Stream<Item = Stored<EntryResponder<Types>>> + Unpin + Send>(
        &mut self,
        mut entries: S,
    ) -> Stored<()> {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Normal(Command(command)) => {
                    if let Some(database) = &mut self.database {
                        wait_for(database).await;
                    }
                    self.tally.add(command);
                }
                EntryPayload::Membership(it) => self.members = Members::new(self.applied, it),
                EntryPayload::Blank => {}
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        *lock(&self.published) = self.tally;
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        bytes: Vec<u8>,
    ) -> Stored<()> {
        self.applied = meta.last_log_id;
        self.members = meta.last_membership.clone();
        self.tally = postcard::from_bytes(&bytes).expect("its own bytes");
        *lock(&self.published) = self.tally;
        self.build_snapshot().await.map(drop)
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot>> {
        Ok(lock(&self.snapshot).clone())
    }
}
