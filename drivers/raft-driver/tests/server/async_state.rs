//! A state that blocks on an async runtime, as one with an async database does.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_driver::server::{Context, Inbox, StateMachine, Transport};
use raft_driver::{GroupId, NodeId};
use tokio::runtime::{self, Runtime};
use tokio::sync::Semaphore;

use super::cluster::{SHORT, Site, assert_says, wait_for};

/// Each method blocks on the runtime, which panics on a thread that runs async code.
struct Database {
    runtime: runtime::Handle,
    /// Each command takes a permit, and holds a clone of this while it waits for one.
    permits: Arc<Semaphore>,
    value: u64,
}

impl Database {
    fn new(permits: usize) -> Self {
        Database {
            runtime: runtime::Handle::current(),
            permits: Arc::new(Semaphore::new(permits)),
            value: 0,
        }
    }

    fn query<T>(&self, result: T) -> T {
        let sleep = async { tokio::time::sleep(Duration::from_micros(1)).await };
        self.runtime.block_on(sleep);
        result
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.runtime.block_on(async {});
    }
}

impl StateMachine for Database {
    type Command = u64;
    type Answer = ();
    type Snapshot = u64;

    fn apply(&mut self, value: u64, _: &Context) {
        let permits = Arc::clone(&self.permits);
        let permit = self.runtime.block_on(permits.acquire_owned());
        permit.unwrap().forget();
        self.value = value;
    }

    fn freeze(&self) -> u64 {
        self.query(self.value)
    }

    fn restore(&mut self, value: u64) -> io::Result<()> {
        self.value = self.query(value);
        Ok(())
    }

    fn size_bytes(&self) -> Option<u64> {
        self.query(None)
    }

    fn applied_index(&self) -> Option<u64> {
        self.query(None)
    }

    fn owner(&self) -> Option<GroupId> {
        self.query(None)
    }
}

#[test]
fn a_node_restarts_from_a_snapshot_in_an_async_task() {
    let site = Site::tcp();
    Runtime::new().unwrap().block_on(async {
        for value in [1, 2] {
            let node = site.builder(1).bootstrap(&site.all[..1], Database::new(9));
            let node = node.unwrap();
            assert_eq!(node.read(|it| it.value).await, Ok(value - 1));
            node.execute(&value).await.unwrap();
            node.snapshot().await.unwrap();
            node.shutdown().await.unwrap();
        }
    });
}

#[test]
fn a_start_that_fails_drops_the_state_on_another_thread() {
    let site = Site::tcp();
    Runtime::new().unwrap().block_on(async {
        let unlisted = site.builder(1).bootstrap(&site.all[1..2], Database::new(0));
        assert_says(unlisted.unwrap_err(), "no address for node 1");
        let _taken = std::net::TcpListener::bind(site.address(1)).unwrap();
        let deaf = site.builder(1).start(Database::new(0));
        assert_says(deaf.unwrap_err(), "cannot listen");
    });
}

#[test]
fn a_transport_starts_on_the_runtime_of_the_caller() {
    struct Spawning;

    impl Transport for Spawning {
        fn start(&mut self, _: Inbox) -> io::Result<()> {
            let runtime = runtime::Handle::try_current();
            runtime.map(drop).map_err(io::Error::other)
        }

        fn send(&mut self, _: NodeId, _: Option<&str>, _: &[u8]) {}
    }

    let site = Site::switched();
    Runtime::new().unwrap().block_on(async {
        let node = site.builder(1).transport(Spawning).start(Database::new(0));
        assert_eq!(node.unwrap().shutdown().await, Ok(()));
    });
}

#[slow]
#[test]
fn a_drop_gives_up_on_a_job_that_hangs_and_the_directory_stays_locked() {
    let (site, runtime) = (Site::tcp(), Runtime::new().unwrap());
    let _context = runtime.enter();
    let start = |state| site.builder(1).bootstrap(&site.all[..1], state);
    let state = Database::new(1);
    let permits = Arc::clone(&state.permits);
    let node = start(state).unwrap();
    node.execute(&1).wait().unwrap();
    let _hanging = node.execute(&2);
    wait_for(|| (Arc::strong_count(&permits) == 3).then_some(()));

    let last = node.with_timeout(SHORT);
    drop(node);
    let dropping = std::thread::spawn(move || drop(last));
    wait_for(|| dropping.is_finished().then_some(()));
    assert_says(start(Database::new(9)).unwrap_err(), "in use");

    permits.add_permits(1);
    let node = wait_for(|| start(Database::new(9)).ok());
    assert_eq!(node.read(|it| it.value).wait(), Ok(2));
}
