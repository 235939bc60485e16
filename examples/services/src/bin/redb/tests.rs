//! Batches give the same results as single commands, and cost less.

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use raft_driver::GroupId;
use raft_driver::server::{Builder, Context, StateMachine, Streamed};
use redb::ReadableTable as _;

use crate::store::{Command, Store};

fn put(key: u64, value: Vec<u8>) -> Command {
    let (key, value) = (format!("{key:016x}"), value.into());
    Command::Put { key, value }
}

#[test]
fn batches_and_snapshots_agree_with_single_commands() {
    let (directory, count) = (tempfile::tempdir().unwrap(), Cell::new(0));
    let make = || {
        let path = (directory.path()).join(count.replace(count.get() + 1).to_string());
        fs::create_dir(&path).unwrap();
        Store::open(&path).unwrap()
    };
    let rows = |store: &Store| -> Vec<_> {
        let view = store.view().unwrap();
        let rows = view.iter().unwrap().map(Result::unwrap);
        rows.map(|(key, value)| (key.value().to_owned(), value.value().to_vec()))
            .collect()
    };
    let key = format!("{:016x}", 1);
    let commands = [
        put(1, vec![1]),
        put(1, vec![2]),
        Command::Delete { key },
        put(1, vec![3]),
    ];
    raft_driver::testing::check_state_by(make, &commands, rows).unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn a_snapshot_that_finds_the_disk_full_keeps_that_error() {
    use raft_driver::server::Frozen as _;
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path()).unwrap();
    let mut full = fs::File::options().write(true).open("/dev/full").unwrap();
    let error = store.freeze().write(&mut full).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}");
}

/// The store without its `apply_batch`.
struct Single(Store);

impl StateMachine for Single {
    type Command = Command;
    type Answer = bool;
    type Snapshot = Streamed;

    fn apply(&mut self, command: Command, context: &Context) -> bool {
        self.0.apply(command, context)
    }

    fn freeze(&self) -> Streamed {
        self.0.freeze()
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        self.0.restore(snapshot)
    }

    fn applied_index(&self) -> Option<u64> {
        self.0.applied_index()
    }

    fn owner(&self) -> Option<GroupId> {
        self.0.owner()
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.0.set_owner(cluster)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }
}

/// The user and system time of this process. Linux counts them in hundredths of a second.
fn cpu_time() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").expect("Linux");
    let fields = stat
        .rsplit_once(") ")
        .unwrap()
        .1
        .split(' ')
        .skip(11)
        .take(2);
    Duration::from_millis(10 * fields.map(|it| it.parse::<u64>().unwrap()).sum::<u64>())
}

/// For three nodes over TCP, with 256 commands in flight at the leader.
fn cost<S: StateMachine<Command = Command>>(count: u32, open: fn(&Path) -> S) -> Duration {
    let addresses = [(); 3].map(|()| loopback::free_address().unwrap().to_string());
    let members: Vec<_> = (1..).zip(addresses.iter().map(String::as_str)).collect();
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let start = |(id, directory): (u64, &tempfile::TempDir)| {
        let builder = Builder::new("cost", id, directory);
        let node = builder.bootstrap(&members, open(directory.path())).unwrap();
        node.with_timeout(Duration::from_secs(60))
    };
    let nodes: Vec<_> = (1..).zip(&directories).map(start).collect();
    let catch_up = || nodes.iter().for_each(|it| it.read(|_| ()).wait().unwrap());
    nodes[0].execute(&put(0, Vec::new())).wait().unwrap();
    catch_up();
    let leader = nodes.iter().find(|it| it.status().is_leader());
    let (leader, began, mut calls) = (leader.unwrap_or(&nodes[0]), cpu_time(), VecDeque::new());
    for number in 0..u64::from(count) {
        if calls.len() == 256 {
            calls
                .pop_front()
                .map(raft_driver::server::Call::wait)
                .transpose()
                .unwrap();
        }
        let key = (number % 10_000).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        calls.push_back(leader.execute(&put(key, vec![7; 100])));
    }
    calls.into_iter().for_each(|it| drop(it.wait().unwrap()));
    catch_up();
    (cpu_time() - began) / count
}

#[test]
#[ignore = "a measurement; see the README"]
fn cpu_time_of_a_command() {
    let count = std::env::var("COMMANDS").map_or(100_000, |it| it.parse().expect("a number"));
    let single = cost(count, |path| Single(Store::open(path).unwrap()));
    let batched = cost(count, |path| Store::open(path).unwrap());
    println!("CPU time of a command at three nodes: {single:?} singly, {batched:?} in batches");
}
