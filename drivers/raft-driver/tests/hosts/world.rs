//! Simulated hosts with two kinds of state, and ways to wait for them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Deref, DerefMut, RangeInclusive};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::server::host::{Builder, Host, Placement, Replica};
use raft_driver::server::{Context, Handle, Settings, StateMachine, Status};
use raft_driver::testing::Hosts;
use serde::{Deserialize, Serialize};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const LOG_BYTES_MAX: u64 = 256 << 10;
pub(super) const SETTINGS: Settings = Settings::new()
    .command_bytes_max(256 << 10)
    .window_bytes(2 << 20)
    .snapshot_log_bytes_min(32 << 10);

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    /// Appends the number. The text only takes room in the log.
    Push(u64, String),
    /// The text takes room in the state.
    Keep(String),
}

pub(super) fn push(number: u64, padding: usize) -> Command {
    Command::Push(number, ".".repeat(padding))
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Data {
    pub(super) numbers: Vec<u64>,
    pub(super) kept: Vec<String>,
    applied: u64,
    /// Stands for a configuration, which no command changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) first: Option<u64>,
    /// Only the snapshots of the next release have this.
    #[serde(flatten)]
    added: Option<Added>,
}

/// A field that the next release adds to its snapshots, without a new `VERSION`.
#[derive(Clone, Serialize, Deserialize)]
struct Added {
    count: usize,
}

/// What lies outside the hosts.
#[derive(Default)]
pub(super) struct Outside {
    /// The states on disk, by their replicas' numbers.
    pub(super) disks: BTreeMap<u32, Data>,
    /// The latest replica of each host and group.
    pub(super) numbers: BTreeMap<(u64, String), u32>,
    /// The replicas that fail at their next command.
    pub(super) broken: BTreeSet<u32>,
    /// If this is set, each state in memory is opened with another first state.
    pub(super) next_first: Option<u64>,
    /// The hosts that run the next release from their next start on.
    pub(super) upgraded: BTreeSet<u64>,
    /// The host whose snapshots differ from those of the others, once they have a number.
    pub(super) faulty_host: Option<u64>,
    /// Whether the snapshots of new replicas have their host's id, once they have a number.
    pub(super) keeps_host_ids: bool,
}

pub(super) struct Ledger<const ON_DISK: bool = false> {
    pub(super) data: Data,
    number: u32,
    owner: Option<GroupId>,
    is_upgraded: bool,
    /// What its snapshots have beside its data.
    stray: Option<String>,
    outside: Arc<Mutex<Outside>>,
}

impl<const ON_DISK: bool> Ledger<ON_DISK> {
    fn open(outside: &Arc<Mutex<Outside>>) -> impl Fn(&Replica) -> io::Result<Self> + use<ON_DISK> {
        let outside = Arc::clone(outside);
        move |replica| {
            let (mut locked, number) = (outside.lock().unwrap(), replica.number());
            (locked.numbers).insert((replica.host(), replica.group().into()), number);
            let mut data = locked.disks.get(&number).cloned().unwrap_or_default();
            if let Some(first) = locked.next_first.as_mut().filter(|_| !ON_DISK) {
                *first += 1;
                data.first = Some(*first);
            }
            Ok(Ledger {
                data,
                number,
                owner: None,
                is_upgraded: locked.upgraded.contains(&replica.host()),
                stray: (locked.keeps_host_ids || locked.faulty_host == Some(replica.host()))
                    .then(|| replica.host().to_string()),
                outside: Arc::clone(&outside),
            })
        }
    }
}

impl<const ON_DISK: bool> StateMachine for Ledger<ON_DISK> {
    type Command = Command;
    /// How many numbers came before.
    type Answer = usize;
    type Snapshot = Data;

    fn apply(&mut self, command: Command, context: &Context) -> usize {
        if self.outside.lock().unwrap().broken.contains(&self.number) {
            context.fail("the test has broken it");
        }
        let position = self.data.numbers.len();
        match command {
            Command::Push(number, _) => self.data.numbers.push(number),
            Command::Keep(text) => self.data.kept.push(text),
        }
        self.data.applied = context.index;
        position
    }

    fn freeze(&self) -> Data {
        let mut data = self.data.clone();
        let count = data.numbers.len();
        data.added = self.is_upgraded.then_some(Added { count });
        data.kept.extend(self.stray.clone().filter(|_| count > 0));
        data
    }

    fn restore(&mut self, data: Data) -> io::Result<()> {
        self.data = data;
        self.sync()
    }

    fn applied_index(&self) -> Option<u64> {
        ON_DISK.then_some(self.data.applied)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.owner = Some(cluster);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        if ON_DISK {
            let disks = &mut self.outside.lock().unwrap().disks;
            disks.insert(self.number, self.data.clone());
        }
        Ok(())
    }
}

pub(super) fn with_kinds(builder: Builder, outside: &Arc<Mutex<Outside>>) -> Builder {
    let builder = builder.kind("memory", Ledger::<false>::open(outside));
    builder.kind("disk", Ledger::<true>::open(outside))
}

pub(super) struct World {
    hosts: Hosts,
    pub(super) outside: Arc<Mutex<Outside>>,
}

impl Deref for World {
    type Target = Hosts;

    fn deref(&self) -> &Hosts {
        &self.hosts
    }
}

impl DerefMut for World {
    fn deref_mut(&mut self) -> &mut Hosts {
        &mut self.hosts
    }
}

impl World {
    pub(super) fn new(hosts: u64) -> Self {
        Self::with(hosts, 0, |builder| builder)
    }

    pub(super) fn with(
        hosts: u64,
        seed: u64,
        change: impl Fn(Builder) -> Builder + 'static,
    ) -> Self {
        let outside = Arc::<Mutex<Outside>>::default();
        let shared = Arc::clone(&outside);
        let hosts = Hosts::new(hosts, seed, move |id| {
            let builder = Host::builder("test", id, "").settings(SETTINGS);
            change(with_kinds(builder.log_bytes_max(LOG_BYTES_MAX), &shared))
        });
        World { hosts, outside }
    }

    pub(super) fn with_settings(hosts: u64, settings: Settings) -> Self {
        Self::with(hosts, 0, move |it| it.settings(settings.clone()))
    }

    /// Makes the state of the replica with this number fail at its next command.
    pub(super) fn damage(&self, number: u32) {
        self.outside.lock().unwrap().broken.insert(number);
    }

    /// Creates groups at the first running host, and waits until all hosts know them to be settled.
    #[track_caller]
    pub(super) fn create(&mut self, names: &[impl AsRef<str>], placement: &Placement) {
        let host = self.host(self.running()[0]);
        let create = |name: &str| host.create::<Ledger>(name, placement.clone());
        let calls: Vec<_> = names.iter().map(|it| create(it.as_ref())).collect();
        for call in calls {
            assert_eq!(self.block_on(call), Ok(()), "{:?}", self.hosts);
        }
        self.settle();
    }

    /// Looks at the condition only now and then, which is much quicker than after each event.
    #[track_caller]
    pub(super) fn wait(&mut self, condition: impl Fn(&Self) -> bool) {
        for _ in 0..2400 {
            if condition(self) {
                return;
            }
            self.run_for(SECOND / 20);
        }
        panic!("it does not come to that {:?}", self.hosts);
    }

    /// Waits until the running hosts agree on all placements, and each member that runs is ready.
    #[track_caller]
    pub(super) fn settle(&mut self) {
        self.wait(|world| {
            let all: Vec<_> = (world.running().iter())
                .map(|id| world.host(*id).groups())
                .collect();
            let is_ready = |it: &Status| it.is_ready() || it.stop.is_some();
            let mut groups = all.iter().flatten();
            groups.all(|it| it.is_settled && it.status.as_ref().is_none_or(is_ready))
                && all.windows(2).all(|pair| {
                    let [one, other] =
                        [0, 1].map(|at| pair[at].iter().map(|it| (&it.name, &it.hosts)));
                    one.eq(other)
                })
        });
    }

    #[track_caller]
    pub(super) fn fall_asleep(&mut self) {
        self.wait(|world| {
            let mut all = world
                .running()
                .into_iter()
                .map(|id| world.host(id).status());
            all.all(|it| it.asleep == it.replicas)
        });
        // The catalog's own group is not counted.
        self.run_for(2 * SECOND);
    }

    /// Waits until the comparisons after all starts and commands have ended, and the groups sleep.
    #[track_caller]
    pub(super) fn finish_comparisons(&mut self) {
        self.run_for(62 * SECOND);
        self.fall_asleep();
    }

    #[track_caller]
    pub(super) fn group(&self, id: u64, name: &str) -> Handle<Ledger> {
        self.host(id).group(name).unwrap()
    }

    pub(super) fn hosts_of(&self, name: &str) -> Vec<u64> {
        let groups = self.host(self.running()[0]).groups();
        groups.into_iter().find(|it| it.name == name).unwrap().hosts
    }

    pub(super) fn number(&self, id: u64, name: &str) -> u32 {
        self.outside.lock().unwrap().numbers[&(id, name.into())]
    }

    #[track_caller]
    pub(super) fn push(
        &mut self,
        id: u64,
        name: &str,
        numbers: RangeInclusive<u64>,
        padding: usize,
    ) {
        let group = self.group(id, name);
        for number in numbers {
            let answer = self.block_on(group.execute(&push(number, padding)));
            assert!(answer.is_ok(), "{answer:?} {:?}", self.hosts);
        }
    }

    #[track_caller]
    pub(super) fn assert_holds(&mut self, id: u64, name: &str, numbers: RangeInclusive<u64>) {
        let read = self.group(id, name).read(|it| it.data.numbers.clone());
        let found = self.block_on(read);
        assert_eq!(found, Ok(numbers.collect()), "{:?}", self.hosts);
    }

    pub(super) fn files_of(&self, id: u64, replica: u32) -> usize {
        let (files, prefix) = (self.directory(id).files(), format!("replica-{replica}."));
        files.keys().filter(|it| it.starts_with(&prefix)).count()
    }
}

pub(super) fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("g{number}")).collect()
}
