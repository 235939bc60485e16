//! Three nodes of openraft on one tokio thread, with the cheapest storage and network that work.
//!
//! The log is a queue in memory, and a message is a call of its receiver. With `ENCODED`, postcard
//! also writes each entry into a buffer, and writes and reads each request and response. Timers are
//! off, and `tracing` has no subscriber.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hint::black_box;
use std::io::Cursor;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use anyhow::Result;
use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    Config, EmptyNode, Entry, EntryPayload, LogId, LogState, Raft, RaftLogReader, RaftNetwork,
    RaftNetworkFactory, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError,
    StoredMembership, Vote,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Payload, Tally, command};

openraft::declare_raft_types!(Types: D = Payload, R = (), Node = EmptyNode);

type Stored<T> = Result<T, StorageError<u64>>;
type Answered<T, E = RaftError<u64>> = Result<T, RPCError<u64, EmptyNode, E>>;
type Members = StoredMembership<u64, EmptyNode>;
type Bytes = Box<Cursor<Vec<u8>>>;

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
    entries: VecDeque<Entry<Types>>,
    purged: Option<LogId<u64>>,
    vote: Option<Vote<u64>>,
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
    ) -> Stored<Vec<Entry<Types>>> {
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

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        lock(&self.0).vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(lock(&self.0).vote)
    }

    async fn append<I: IntoIterator<Item = Entry<Types>> + Send>(
        &mut self,
        entries: I,
        flushed: LogFlushed<Types>,
    ) -> Stored<()> {
        let mut log = lock(&self.0);
        for entry in entries {
            if ENCODED {
                black_box(encode(&entry, &mut log.record));
            }
            log.entries.push_back(entry);
        }
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first_removed: LogId<u64>) -> Stored<()> {
        let mut log = lock(&self.0);
        let kept = log.position(first_removed.index);
        log.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, last_removed: LogId<u64>) -> Stored<()> {
        let mut log = lock(&self.0);
        let removed = log.position(last_removed.index + 1);
        log.entries.drain(..removed);
        log.purged = Some(last_removed);
        Ok(())
    }
}

#[derive(Clone, Default)]
struct Machine {
    applied: Option<LogId<u64>>,
    members: Members,
    tally: Tally,
    /// A copy for the final check, updated once for each batch.
    published: Arc<Mutex<Tally>>,
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        let bytes = postcard::to_stdvec(&self.tally).expect("three numbers");
        Ok(Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.members.clone(),
                snapshot_id: self.tally.commands.to_string(),
            },
            snapshot: Box::new(Cursor::new(bytes)),
        })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Stored<(Option<LogId<u64>>, Members)> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry<Types>> + Send>(
        &mut self,
        entries: I,
    ) -> Stored<Vec<()>> {
        let answers = entries.into_iter().map(|entry| {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Normal(command) => self.tally.add(command),
                EntryPayload::Membership(it) => self.members = Members::new(self.applied, it),
                EntryPayload::Blank => {}
            }
        });
        let answers = vec![(); answers.fold(0, |count, ()| count + 1)];
        *lock(&self.published) = self.tally;
        Ok(answers)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Bytes> {
        unreachable!("no node falls behind")
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta<u64, EmptyNode>, _: Bytes) -> Stored<()> {
        unreachable!("no node falls behind")
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(None)
    }
}

#[derive(Clone, Default)]
struct Network<const ENCODED: bool> {
    nodes: Arc<[OnceLock<Raft<Types>>; 3]>,
    to: u64,
    frame: Vec<u8>,
}

impl<const ENCODED: bool> Network<ENCODED> {
    fn node(&self, id: u64) -> &Raft<Types> {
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

impl<const ENCODED: bool> RaftNetwork<Types> for Network<ENCODED> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answered<AppendEntriesResponse<u64>> {
        let request = self.carry(request);
        let response = self.node(self.to).append_entries(request).await;
        Ok(self.carry(response.map_err(|error| RemoteError::new(self.to, error))?))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Answered<VoteResponse<u64>> {
        let response = self.node(self.to).vote(request).await;
        Ok(response.map_err(|error| RemoteError::new(self.to, error))?)
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Answered<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        unreachable!("no node falls behind")
    }
}

pub(super) fn run<const ENCODED: bool>(in_flight: usize, commands: usize) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    (runtime.enable_time().build()?).block_on(execute::<ENCODED>(in_flight, commands))
}

async fn execute<const ENCODED: bool>(in_flight: usize, commands: usize) -> Result<()> {
    // The heartbeat interval is also the timeout of a message, which callgrind would exceed.
    let config = Config {
        enable_tick: false,
        heartbeat_interval: 100_000,
        election_timeout_min: 200_000,
        election_timeout_max: 300_000,
        ..Config::default()
    };
    let (config, network) = (Arc::new(config.validate()?), Network::<ENCODED>::default());
    let machines: [Machine; 3] = Default::default();
    for (id, machine) in (0..).zip(machines.clone()) {
        let storage = Storage::<ENCODED>::default();
        let node = Raft::new(id, config.clone(), network.clone(), storage, machine).await?;
        network.nodes[id as usize].get_or_init(|| node);
    }
    let applied = async |id, index| {
        let wait = network.node(id).wait(Some(Duration::from_secs(60)));
        wait.applied_index_at_least(Some(index), "applied").await
    };
    network
        .node(0)
        .initialize(BTreeSet::from([0, 1, 2]))
        .await?;
    applied(0, 1).await?;
    let client = |first| {
        let leader = network.node(0).clone();
        tokio::spawn(async move {
            for number in (first..commands).step_by(in_flight) {
                leader.client_write(command(number)).await?;
            }
            anyhow::Ok(())
        })
    };
    for client in (0..in_flight).map(client).collect::<Vec<_>>() {
        client.await??;
    }
    for id in 0..3 {
        applied(id, 1 + commands as u64).await?;
    }
    Tally::verify(&machines.map(|it| *lock(&it.published)), commands)
}
