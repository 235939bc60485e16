//! Clusters that get more commands than their state machines can apply.

mod loads;

use std::time::Duration;

use raft_driver::serde::{Deserialize, Serialize};
use raft_driver::server::{Call, Context, Error, Handle, InMemory, Settings, SmallGroups};
use raft_driver::testing::Cluster;

use super::SECOND;
use crate::common::assert_says;
use crate::log::OwnLog;

/// The commands that a state applies in a second.
pub(crate) const CAPACITY: u64 = 100;
pub(crate) const COMMAND_TIME: Duration = Duration::from_millis(1000 / CAPACITY);
/// Clients make their calls this often.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// Counts its commands. Those that are empty free space.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(crate = "raft_driver::serde")]
struct Count(u64);

impl InMemory for Count {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String, _: &Context) {
        self.0 += 1;
    }

    fn frees_space(command: &String) -> bool {
        command.is_empty()
    }
}

#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(crate) struct Outcomes {
    pub(crate) ok: u64,
    pub(crate) busy: u64,
    pub(crate) unavailable: u64,
    pub(crate) unknown: u64,
}

/// Clients that do not wait for their answers.
pub(crate) struct Clients<T> {
    open: Vec<Call<T>>,
}

impl<T> Clients<T> {
    pub(crate) const fn new() -> Self {
        Clients { open: Vec::new() }
    }

    pub(crate) fn call(&mut self, count: u64, mut call: impl FnMut() -> Call<T>) {
        self.open.extend((0..count).map(|_| call()));
    }

    /// The outcomes of the calls that have ended since the last time.
    pub(crate) fn outcomes(&mut self) -> Outcomes {
        let mut outcomes = Outcomes::default();
        for call in self.open.extract_if(.., |call| call.is_finished()) {
            match call.wait() {
                Ok(_) => outcomes.ok += 1,
                Err(Error::Busy) => outcomes.busy += 1,
                Err(Error::Unavailable(_)) => outcomes.unavailable += 1,
                Err(Error::Unknown) => outcomes.unknown += 1,
                Err(error) => panic!("{error:?}"),
            }
        }
        outcomes
    }

    /// Asserts that this many calls have ended since the last time, all with success.
    #[track_caller]
    pub(crate) fn assert_served(&mut self, ok: u64) {
        let expected = Outcomes {
            ok,
            ..Outcomes::default()
        };
        assert_eq!(self.outcomes(), expected);
    }
}

/// Three members whose states have the same capacity, and the clients of each.
struct Trio {
    cluster: Cluster<Count>,
    /// The first leader, and its followers.
    ids: [u64; 3],
    clients: [Clients<()>; 3],
    command: String,
}

impl Trio {
    fn new() -> Self {
        Self::with(Settings::new())
    }

    fn with(settings: Settings) -> Self {
        let mut cluster = Cluster::with_settings(3, settings, 1, |_| Count::default());
        let leader = cluster.leader();
        (1..=3).for_each(|id| cluster.set_command_time(id, COMMAND_TIME));
        Trio {
            cluster,
            ids: [leader, leader % 3 + 1, (leader + 1) % 3 + 1],
            clients: [const { Clients::new() }; 3],
            command: "x".into(),
        }
    }

    fn node(&self, at: usize) -> Handle<Count> {
        self.cluster.handle(self.ids[at])
    }

    /// Gives each member this many commands a second, for this many seconds.
    fn offer(&mut self, rates: [u64; 3], seconds: u64) {
        for _ in 0..10 * seconds {
            for (at, rate) in rates.into_iter().enumerate() {
                let node = self.node(at);
                self.clients[at].call(rate / 10, || node.execute(&self.command));
            }
            self.cluster.run_for(TICK);
        }
    }

    fn outcomes(&mut self) -> [Outcomes; 3] {
        self.clients.each_mut().map(Clients::outcomes)
    }

    /// Offers a load for two timeouts, and forgets the outcomes.
    fn overload(&mut self, rates: [u64; 3]) {
        self.offer(rates, 20);
        self.outcomes();
    }

    /// Waits for a call while the load goes on, for at most this many seconds.
    #[track_caller]
    fn finish<T>(&mut self, rates: [u64; 3], seconds: u64, call: Call<T>) -> Result<T, Error> {
        for _ in 0..seconds {
            self.offer(rates, 1);
            if call.is_finished() {
                return call.wait();
            }
        }
        panic!("the call has not ended\n{:?}", self.cluster)
    }
}

#[slow]
#[test]
fn the_capacity_is_served_and_the_surplus_is_refused_through_any_member() {
    for rate in [150, 300, 1000] {
        for rates in [[rate, 0, 0], [0, rate, 0], [rate / 30 * 10; 3]] {
            let mut trio = Trio::new();
            trio.overload(rates);

            let (mut served, mut unknown) = ([0; 3], 0);
            for _ in 0..6 {
                let reads = [0, 1, 2].map(|at| trio.node(at).read(|_| ()));
                trio.offer(rates, 2);
                assert!(reads.iter().all(Call::is_finished), "{rates:?}");
                assert_eq!(reads.map(Call::wait), [const { Ok(()) }; 3]);
                trio.offer(rates, 3);

                let outcomes = trio.outcomes();
                let ok: u64 = outcomes.iter().map(|it| it.ok).sum();
                assert!(ok >= 5 * CAPACITY * 9 / 10, "{rates:?}: {outcomes:?}");
                (0..3).for_each(|at| served[at] += outcomes[at].ok);
                unknown += outcomes.iter().map(|it| it.unknown).sum::<u64>();
                for status in [0, 1, 2].map(|at| trio.node(at).status()) {
                    assert!(status.is_ready() && status.alarms.is_empty(), "{status:?}");
                }
            }
            assert!(unknown <= CAPACITY / 2, "{rates:?}: {unknown}");
            if !rates.contains(&0) {
                let (least, most) = (served.iter().min().unwrap(), served.iter().max().unwrap());
                assert!(2 * least >= *most, "{served:?}");
            }

            // Afterwards nothing is left, and a long burst is welcome again.
            trio.cluster.run_for(5 * SECOND);
            trio.outcomes();
            let backlogs = [0, 1, 2].map(|at| trio.node(at).status().backlog);
            assert_eq!(backlogs, [Duration::ZERO; 3], "{rates:?}");
            trio.offer([0, 4 * CAPACITY, 0], 2);
            trio.cluster.run_for(7 * SECOND);
            trio.clients[1].assert_served(8 * CAPACITY);
        }
    }
}

#[test]
fn refused_commands_are_counted_and_never_applied() {
    let mut trio = Trio::new();
    trio.offer([0, 300, 0], 18);
    let status = trio.node(1).status();
    assert!((SECOND..3 * SECOND).contains(&status.backlog), "{status:?}");
    let metric = format!("raft_backlog_seconds {}\n", status.backlog.as_secs());
    assert_says(status.to_prometheus(), &metric);

    // The surplus is refused at once.
    let node = trio.node(1);
    let mut surplus = Clients::new();
    for _ in 0..100 {
        surplus.call(10, || node.execute(&trio.command));
        trio.cluster.run_for(Duration::ZERO);
    }
    let at_once = surplus.outcomes().busy;
    assert!(at_once >= 900, "{at_once}");

    trio.cluster.run_for(5 * SECOND);
    let all = [trio.clients[1].outcomes(), surplus.outcomes()];
    let busy: u64 = all.iter().map(|it| it.busy).sum();
    assert_eq!(node.status().counters.calls_refused, at_once + busy);
    let applied: u64 = all.iter().map(|it| it.ok + it.unknown).sum();
    assert_eq!(trio.cluster.assert_converged_by(|count| count.0), applied);
}

#[test]
fn an_overload_is_logged_once_a_minute() {
    let log = OwnLog::default();
    log.within(|| Trio::new().offer([2 * CAPACITY, 0, 0], 90));
    assert_eq!(log.text().matches("the surplus gets `Busy`").count(), 2);
}

#[test]
fn a_burst_that_fits_its_timeout_completes() {
    for at in [0, 1] {
        let mut trio = Trio::new();
        let node = trio.node(at);
        let count = CAPACITY * 98 / 10;
        trio.clients[at].call(count, || node.execute(&trio.command));
        trio.cluster.run_for(10 * SECOND);
        trio.clients[at].assert_served(count);
    }
}

#[slow]
#[test]
fn a_patient_burst_completes_and_ordinary_calls_overtake_it() {
    let mut trio = Trio::new();
    let patient = trio.node(1).with_timeout(60 * SECOND);
    let mut burst = Clients::new();
    for _ in 0..25 {
        burst.call(2 * CAPACITY, || patient.execute(&trio.command));
        trio.offer([0, 10, 0], 1);
    }
    trio.cluster.run_for(30 * SECOND);
    trio.clients[1].assert_served(250);
    burst.assert_served(50 * CAPACITY);
}

#[test]
fn a_pause_of_the_state_fails_no_call() {
    let mut trio = Trio::new();
    let rates = [0, CAPACITY / 2, 0];
    trio.offer(rates, 2);
    (1..=3).for_each(|id| trio.cluster.delay_jobs(id, "apply", Duration::MAX));
    trio.offer(rates, 7);
    (1..=3).for_each(|id| trio.cluster.delay_jobs(id, "apply", Duration::ZERO));
    trio.offer(rates, 9);
    trio.cluster.run_for(SECOND);
    trio.clients[1].assert_served(9 * CAPACITY);
}

#[slow]
#[test]
fn slow_transactions_of_any_size_stay_large() {
    let mut trio = Trio::new();
    for id in 1..=3 {
        trio.cluster.set_command_time(id, Duration::ZERO);
        trio.cluster.delay_jobs(id, "apply", SECOND * 12 / 10);
    }
    trio.offer([10, 0, 0], 3);
    trio.offer([1000, 0, 0], 30);
    trio.cluster.run_for(4 * SECOND);
    trio.clients[0].assert_served(30_030);
}

#[slow]
#[test]
fn a_burst_needs_few_slow_transactions() {
    // A node takes few turns during the shorter ones, so it hardly sees them pause.
    for time in [SECOND, SECOND / 5, SECOND * 3 / 20, SECOND / 10] {
        let mut trio = Trio::new();
        for id in 1..=3 {
            trio.cluster.set_command_time(id, Duration::ZERO);
            trio.cluster.delay_jobs(id, "apply", time);
        }
        let node = trio.node(0);
        for _ in 0..3 {
            trio.cluster.block_on(node.execute(&trio.command)).unwrap();
        }
        trio.clients[0].call(5000, || node.execute(&trio.command));
        trio.cluster.run_for(by_protocol!(6, 8) * time);
        assert_eq!(trio.outcomes()[0].ok, 5000, "{time:?}");
    }
}

#[test]
fn a_new_leader_turns_no_burst_back() {
    let mut trio = Trio::new();
    (1..=3).for_each(|id| trio.cluster.set_command_time(id, Duration::ZERO));
    trio.cluster.set_latency(TICK, TICK);
    let nodes = [0, 1, 2].map(|at| trio.node(at));
    for (clients, node) in trio.clients.iter_mut().zip(&nodes) {
        clients.call(500, || node.execute(&trio.command));
    }
    trio.cluster.run_for(5 * SECOND);
    for at in [1, 2] {
        trio.clients[at].assert_served(500);
        assert_eq!(nodes[at].status().counters.commands_forwarded, 500);
    }
}

#[slow]
#[test]
fn a_leader_that_is_far_behind_hands_over() {
    let mut trio = Trio::new();
    let [old, slow, other] = trio.ids;
    trio.cluster.set_command_time(slow, 20 * COMMAND_TIME);
    trio.offer([CAPACITY / 2, 0, 0], 10);
    // Only the slow member has the last command, so it is elected.
    trio.cluster.kill(other);
    let last = trio.node(0).execute(&trio.command);
    trio.cluster.block_on(last).unwrap();
    trio.cluster.kill(old);
    trio.cluster.set_command_time(other, Duration::ZERO);
    trio.cluster.restart(other);

    let call = trio.node(2).execute(&trio.command);
    assert_eq!(trio.cluster.block_on(call), Ok(()));
    assert_eq!(trio.cluster.leader(), other);
}

#[slow]
#[test]
fn a_slow_follower_holds_up_only_its_own_callers() {
    let mut trio = Trio::new();
    trio.cluster.set_command_time(trio.ids[2], 4 * COMMAND_TIME);
    let rates = [0, 0, CAPACITY];
    trio.overload(rates);
    trio.offer(rates, 10);
    let own = trio.outcomes()[2];
    assert!(own.ok >= 10 * CAPACITY / 4 * 9 / 10, "{own:?}");
    assert!(trio.node(2).status().is_ready());

    trio.cluster.run_for(5 * SECOND);
    trio.offer([0, CAPACITY * 9 / 10, 0], 20);
    trio.cluster.run_for(SECOND / 2);
    trio.clients[1].assert_served(18 * CAPACITY);
}

#[slow]
#[test]
fn a_slow_leader_turns_the_commands_of_a_quick_follower_back() {
    let mut trio = Trio::new();
    trio.cluster.set_command_time(trio.ids[1], Duration::ZERO);
    let rates = [0, 3 * CAPACITY, 0];
    trio.overload(rates);
    let forwarded = |trio: &Trio| trio.node(1).status().counters.commands_forwarded;
    let before = forwarded(&trio);
    trio.offer(rates, 10);
    let outcomes = trio.outcomes()[1];
    assert!(outcomes.ok >= 9 * CAPACITY, "{outcomes:?}");
    assert_eq!(outcomes.unknown, 0);
    let status = trio.node(0).status();
    assert!(status.is_ready() && status.is_leader(), "{status:?}");
    // The waiting commands do not travel back and forth.
    let sent = forwarded(&trio) - before;
    assert!(sent <= 3 * outcomes.ok, "{sent}");

    let transfer = trio.node(1).transfer(Some(trio.ids[2]));
    assert_eq!(trio.finish(rates, 1, transfer), Ok(()));
}

#[slow]
#[test]
fn an_operator_gets_through_a_flood() {
    // With the smaller limit, the queue is full before any call has expired.
    for queue_bytes_max in [64 << 20, 64 << 10] {
        let mut trio = Trio::with(Settings::new().queue_bytes_max(queue_bytes_max));
        let rates = [0, 10 * CAPACITY, 0];
        // The first commands expire, and the refusals begin, about halfway through the calls below.
        trio.offer(rates, 7);
        let node = trio.node(1);
        // Each call is made right after a round of commands.
        let flood = |trio: &mut Trio| trio.clients[1].call(50, || node.execute(&"x".into()));

        flood(&mut trio);
        let probe = node.ok_to_stop(trio.ids[2], SmallGroups::Protect);
        assert_eq!(trio.finish(rates, 3, probe), Ok(()));
        flood(&mut trio);
        let verification = trio.finish(rates, 4, node.verify()).unwrap();
        assert!(verification.differing.is_empty());
        flood(&mut trio);
        let directory = tempfile::tempdir().unwrap();
        let backup = node.backup(directory.path().join("backup"));
        assert_eq!(trio.finish(rates, 3, backup), Ok(()));
        flood(&mut trio);
        trio.cluster.join(4);
        assert_eq!(trio.finish(rates, 6, node.add(4, "anywhere")), Ok(()));
        flood(&mut trio);
        assert_eq!(trio.finish(rates, 3, node.remove(4)), Ok(()));
        flood(&mut trio);
        let transfer = node.transfer(Some(trio.ids[2]));
        assert_eq!(trio.finish(rates, 3, transfer), Ok(()));
        assert!(trio.outcomes()[1].busy > 0);
    }
}

#[slow]
#[test]
fn a_command_that_frees_space_has_the_same_chance_as_the_others() {
    let mut trio = Trio::with(Settings::new().state_bytes_max(4096));
    // The log grows quickly, so the others often wait for a snapshot that measures the state.
    trio.command = "x".repeat(8 << 10);
    let node = trio.node(0);
    let mut deletions = Clients::new();
    for tick in 0..400 {
        if tick == 200 {
            (_, _) = (deletions.outcomes(), trio.outcomes());
        }
        for _ in 0..15 {
            trio.clients[0].call(1, || node.execute(&trio.command));
            deletions.call(1, || node.execute(&String::new()));
        }
        trio.cluster.run_for(TICK);
    }
    let (freed, others) = (deletions.outcomes(), trio.outcomes()[0]);
    assert!(
        freed.ok + others.ok >= 18 * CAPACITY,
        "{freed:?} {others:?}"
    );
    assert!(10 * freed.ok >= 9 * others.ok, "{freed:?} {others:?}");
}

#[slow]
#[test]
fn a_read_at_a_lagging_follower_takes_as_long_as_a_write() {
    let mut trio = Trio::new();
    trio.command = "x".repeat(256 << 10);
    // The follower falls three seconds behind, which is more than its batches hold, and stays
    // there.
    let rates = [20, 0, 0];
    trio.cluster.set_command_time(trio.ids[1], SECOND / 20);
    trio.cluster.delay_jobs(trio.ids[1], "apply", Duration::MAX);
    trio.offer(rates, 3);
    trio.cluster
        .delay_jobs(trio.ids[1], "apply", Duration::ZERO);

    for _ in 0..2 {
        let count = trio.cluster.block_on(trio.node(0).read(|count| count.0));
        let read = trio.node(1).read(|count| count.0);
        assert!(trio.finish(rates, 4, read).unwrap() >= count.unwrap());
        let status = trio.node(1).status();
        assert!(status.backlog > 2 * SECOND, "{status:?}");
    }

    // Reads that expire before they are delivered do not keep the follower from checking itself.
    let hasty = trio.node(1).with_timeout(3 * TICK);
    let leader = trio.node(0);
    for _ in 0..80 {
        drop(hasty.read(|_| ()));
        trio.clients[0].call(2, || leader.execute(&trio.command));
        trio.cluster.run_for(TICK);
    }
    assert_eq!(hasty.status().waiting, None);
}

#[test]
fn members_that_have_measured_nothing_let_little_into_the_log() {
    let mut trio = Trio::new();
    let nodes = [0, 1, 2].map(|at| trio.node(at));
    for (clients, node) in trio.clients.iter_mut().zip(&nodes) {
        clients.call(1000, || node.execute(&trio.command));
    }
    trio.cluster.run_for(SECOND / 2);
    let status = nodes[0].status();
    let unapplied = status.last_index - status.applied_index;
    assert!((CAPACITY..4 * CAPACITY).contains(&unapplied), "{status:?}");
}

#[slow]
#[test]
fn a_member_that_lags_by_more_than_the_timeout_sends_no_commands() {
    let mut trio = Trio::new();
    trio.cluster.delay_jobs(trio.ids[1], "apply", Duration::MAX);
    trio.offer([CAPACITY, 0, 0], 15);
    trio.cluster
        .delay_jobs(trio.ids[1], "apply", Duration::ZERO);
    trio.offer([CAPACITY, 0, 0], 2);
    trio.offer([CAPACITY, 10, 0], 15);
    let outcomes = trio.outcomes()[1];
    assert!(outcomes.unknown == 0 && outcomes.busy > 0, "{outcomes:?}");
}
