//! Three nodes of openraft, with the cheapest storage and network that work.
//!
//! The log is a queue in memory, and a message is a call of its receiver. With `ENCODED`, postcard
//! also writes each entry into a buffer, and writes and reads each request and response. Timers are
//! off, and `tracing` has no subscriber.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::{self, Debug, Display};
use std::hint::black_box;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::{Stream, TryStreamExt as _};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{
    Config, EmptyNode, EntryPayload, LogState, Raft, RaftLogReader, RaftNetworkFactory,
    RaftNetworkV2, RaftSnapshotBuilder, SnapshotMeta,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::runtime::Builder;

use super::{Payload, Tally, command};
use crate::load::{Cluster, Load, client_runtime};
use crate::overload::{Database, offer};

openraft::declare_raft_types!(Types: D = Command, R = (), Node = EmptyNode);

type Stored<T> = io::Result<T>;
type Answered<T> = Result<T, RPCError<Types>>;
type Members = StoredMembershipOf<Types>;
type Snapshot = SnapshotOf<Types, Vec<u8>>;
type Node = Raft<Types, Machine>;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Command(Payload);

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Debug::fmt(self, f)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no task has panicked")
}

/// Writes into a buffer that is large enough for the largest batch.
fn encode<'a>(value: &impl Serialize, buffer: &'a mut Vec<u8>) -> &'a [u8] {
    buffer.resize(64 << 10, 0);
    postcard::to_slice(value, buffer).expect("the buffer is large enough")
}

#[derive(Default)]
struct Log {
    entries: VecDeque<EntryOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    vote: Option<VoteOf<Types>>,
    record: Vec<u8>,
}

impl Log {
    /// The number of entries before this index.
    fn position(&self, index: u64) -> usize {
        let first = self.purged.map_or(0, |id| id.index + 1);
        (index.saturating_sub(first) as usize).min(self.entries.len())
    }
}

#[derive(Clone, Default)]
struct Storage<const ENCODED: bool>(Arc<Mutex<Log>>);

impl<const ENCODED: bool> RaftLogReader<Types> for Storage<ENCODED> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Stored<Vec<EntryOf<Types>>> {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let log = lock(&self.0);
        let entries = log.entries.range(log.position(start)..log.position(end));
        Ok(entries.cloned().collect())
    }

    async fn read_vote(&mut self) -> Stored<Option<VoteOf<Types>>> {
        Ok(lock(&self.0).vote)
    }
}

impl<const ENCODED: bool> RaftLogStorage<Types> for Storage<ENCODED> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let log = lock(&self.0);
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.entries.back().map(|it| it.log_id).or(log.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Stored<()> {
        lock(&self.0).vote = Some(*vote);
        Ok(())
    }

    async fn append<I: IntoIterator<Item = EntryOf<Types>> + Send>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> Stored<()> {
        let mut log = lock(&self.0);
        for entry in entries {
            if ENCODED {
                black_box(encode(&entry, &mut log.record));
            }
            log.entries.push_back(entry);
        }
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last_kept: Option<LogIdOf<Types>>) -> Stored<()> {
        let mut log = lock(&self.0);
        let kept = log.position(last_kept.map_or(0, |id| id.index + 1));
        log.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, last_removed: LogIdOf<Types>) -> Stored<()> {
        let mut log = lock(&self.0);
        let removed = log.position(last_removed.index + 1);
        log.entries.drain(..removed);
        log.purged = Some(last_removed);
        Ok(())
    }
}

#[derive(Clone, Default)]
struct Machine {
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

#[derive(Clone, Default)]
struct Network<const ENCODED: bool> {
    nodes: Arc<[OnceLock<Node>; 3]>,
    to: u64,
    frame: Vec<u8>,
}

impl<const ENCODED: bool> Network<ENCODED> {
    fn node(&self, id: u64) -> &Node {
        self.nodes[id as usize].get().expect("all nodes run")
    }

    fn carry<T: Serialize + DeserializeOwned>(&mut self, message: T) -> T {
        match ENCODED {
            true => postcard::from_bytes(encode(&message, &mut self.frame)).expect("its own bytes"),
            false => message,
        }
    }
}

impl<const ENCODED: bool> RaftNetworkFactory<Types> for Network<ENCODED> {
    type Network = Self;

    async fn new_client(&mut self, to: u64, _: &EmptyNode) -> Self {
        Network { to, ..self.clone() }
    }
}

impl<const ENCODED: bool> RaftNetworkV2<Types> for Network<ENCODED> {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answered<AppendResult<Types>> {
        let request = self.carry(request);
        let response = self.node(self.to).append_entries(request).await;
        // A refusal has no encoding, and occurs only at the start.
        let response = response.expect("all nodes run");
        Ok(response.map(|matched| self.carry(matched)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Answered<VoteResponse<Types>> {
        let response = self.node(self.to).vote(request).await;
        Ok(response.expect("all nodes run"))
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let response = self.node(self.to).install_full_snapshot(vote, snapshot);
        Ok(response.await.expect("all nodes run"))
    }
}

/// Where the nodes and the clients run.
pub(super) enum Threads {
    /// All share one thread, so that no thread is ever woken.
    One,
    /// As in openraft's own benchmark, the nodes share a pool, and the clients another thread.
    Pool,
}

pub(super) fn start<const ENCODED: bool>(threads: Threads) -> Result<Cluster> {
    let (mut builder, clients) = match threads {
        Threads::One => (Builder::new_current_thread(), None),
        Threads::Pool => (Builder::new_multi_thread(), Some(client_runtime()?)),
    };
    let runtime = builder.enable_time().build()?;
    let (network, machines) = (Network::<ENCODED>::default(), Default::default());
    runtime.block_on(form(&network, &machines))?;
    Ok(Cluster::new(move |load: &Load| {
        load.run(clients.as_ref().unwrap_or(&runtime), |numbers| {
            let leader = network.node(0).clone();
            async move {
                for number in numbers {
                    leader.client_write(Command(command(number))).await?;
                }
                Ok(())
            }
        })?;
        runtime.block_on(wait_for_all(&network, load.numbers.end))?;
        let tallies = machines.each_ref().map(|it| *lock(&it.published));
        Tally::verify(&tallies, load.numbers.end)
    }))
}

/// Offers this many commands a second to a slow state, and returns how many a second succeed.
pub(crate) fn overload(rate: u32) -> Result<f64> {
    let runtime = Builder::new_multi_thread().enable_time().build()?;
    let network = Network::<false>::default();
    let machines = [(); 3].map(|()| Machine {
        database: Some(Database::default()),
        ..Machine::default()
    });
    runtime.block_on(form(&network, &machines))?;
    offer(rate, |number| {
        let leader = network.node(0).clone();
        async move {
            leader.client_write(Command(command(number))).await?;
            Ok(true)
        }
    })
}

/// Starts the nodes, of which the first leads.
async fn form<const ENCODED: bool>(
    network: &Network<ENCODED>,
    machines: &[Machine; 3],
) -> Result<()> {
    let config = Config {
        enable_tick: false,
        // This is also the timeout of a message, which callgrind would exceed.
        heartbeat_interval: 100_000,
        election_timeout_min: 200_000,
        election_timeout_max: 300_000,
        // These two are from openraft's own benchmark.
        max_payload_entries: 1024,
        purge_batch_size: 1024,
        ..Config::default()
    };
    let config = Arc::new(config.validate()?);
    for (id, machine) in (0..).zip(machines.clone()) {
        let storage = Storage::<ENCODED>::default();
        let node = Raft::new(id, config.clone(), network.clone(), storage, machine).await?;
        network.nodes[id as usize].get_or_init(|| node);
    }
    let members = BTreeSet::from([0, 1, 2]);
    network.node(0).initialize(members).await?;
    wait_for_all(network, 0).await
}

/// Waits until each node has applied this many commands, which follow the leader's first entry.
async fn wait_for_all<const ENCODED: bool>(
    network: &Network<ENCODED>,
    commands: usize,
) -> Result<()> {
    for id in 0..3 {
        let wait = network.node(id).wait(Some(Duration::from_secs(60)));
        let index = Some(1 + commands as u64);
        wait.applied_index_at_least(index, "applied").await?;
    }
    Ok(())
}
