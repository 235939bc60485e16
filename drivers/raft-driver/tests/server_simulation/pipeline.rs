//! What a deep pipeline costs, counted in bytes of journal and in round trips.

use std::collections::VecDeque;
use std::time::Duration;

use raft_driver::server::{Context, InMemory, Settings};
use raft_driver::testing::Cluster;

/// The settings have the proportions of the defaults, and half a window of commands is in flight.
const WINDOW_BYTES: usize = 1 << 20;
const COMMAND_BYTES: usize = 8 << 10;
const IN_FLIGHT: usize = WINDOW_BYTES / 2 / COMMAND_BYTES;
const COMMANDS: usize = 620;
const WRITE_TIME: Duration = Duration::from_millis(1);

#[derive(Clone, Default, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
struct Total(usize);

impl InMemory for Total {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, command: String, _: &Context) {
        self.0 += command.len();
    }
}

fn cluster<S: InMemory + Default>(round_trip: Duration) -> Cluster<S> {
    let settings = Settings::new()
        .command_bytes_max(WINDOW_BYTES / 8)
        .window_bytes(WINDOW_BYTES)
        .snapshot_log_bytes_min(WINDOW_BYTES as u64 / 2);
    let mut cluster = Cluster::with_settings(3, settings, 1, |_| S::default());
    cluster.set_latency(round_trip / 2, round_trip / 2);
    for id in 1..=3 {
        cluster.delay_jobs(id, "journal", WRITE_TIME);
    }
    cluster
}

/// Keeps the pipeline full until all commands are done, and returns how long that took.
fn load<S: InMemory<Command = String>>(cluster: &mut Cluster<S>) -> Duration {
    let leader = cluster.leader();
    let began = cluster.elapsed();
    let command = "x".repeat(COMMAND_BYTES);
    let mut calls = VecDeque::new();
    for _ in 0..COMMANDS {
        calls.push_back(cluster.handle(leader).execute(&command));
        if calls.len() == IN_FLIGHT {
            cluster.block_on(calls.pop_front().unwrap()).unwrap();
        }
    }
    for call in calls {
        cluster.block_on(call).unwrap();
    }
    cluster.elapsed() - began
}

#[test]
fn a_deep_pipeline_writes_few_entries_twice() {
    let mut cluster = cluster::<Total>(Duration::from_millis(2));
    load(&mut cluster);
    cluster.run_for(Duration::from_secs(1));
    for id in 1..=3 {
        let counters = cluster.handle(id).status().counters;
        let percent = counters.journal_bytes as usize * 100 / (COMMANDS * COMMAND_BYTES);
        // Paxos stores each command as a vote and as an entry, and a cut repeats the open votes.
        let percent_max = by_protocol!(130, 260);
        assert!(percent <= percent_max, "node {id} has written {percent} %");
        assert!(counters.snapshots_saved >= 4, "{counters:?}");
    }

    // The journals still hold every command.
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.restart(id));
    for id in 1..=3 {
        let total = cluster.handle(id).read(|total| total.0);
        assert_eq!(cluster.block_on(total), Ok(COMMANDS * COMMAND_BYTES));
    }
}

#[test]
fn each_round_trip_to_distant_members_commits_a_quarter_of_the_window() {
    let round_trip = Duration::from_millis(50);
    let time = load(&mut cluster::<Total>(round_trip));
    let round_trips = time.div_duration_f64(round_trip + 2 * WRITE_TIME) as usize;
    // The headers of the entries take the room of one command.
    let commands_each = WINDOW_BYTES / 4 / COMMAND_BYTES - 1;
    assert!(round_trips <= COMMANDS / commands_each, "{round_trips}");
}

raft_only! {
    use std::sync::atomic::{AtomicU64, Ordering};

    /// Counts the copies that a node makes of its state, which is one for each snapshot that it
    /// begins.
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    struct Copies {
        #[serde(skip)]
        count: AtomicU64,
    }

    impl Clone for Copies {
        fn clone(&self) -> Self {
            self.count.fetch_add(1, Ordering::Relaxed);
            Copies::default()
        }
    }

    impl InMemory for Copies {
        type Command = String;
        type Answer = ();

        fn apply(&mut self, _: String, _: &Context) {}
    }

    #[test]
    fn a_leader_with_a_slow_disk_abandons_no_snapshot() {
        for write_time in [3, 5, 8, 13, 21].map(Duration::from_millis) {
            let mut cluster = cluster::<Copies>(Duration::from_millis(2));
            let leader = cluster.leader();
            let copies = |state: &Copies| state.count.load(Ordering::Relaxed);
            let at_start = cluster.block_on(cluster.handle(leader).read(copies)).unwrap();
            cluster.delay_jobs(leader, "journal", write_time);
            load(&mut cluster);
            cluster.run_for(Duration::from_secs(1));

            let begun = cluster.block_on(cluster.handle(leader).read(copies)).unwrap() - at_start;
            let saved = cluster.handle(leader).status().counters.snapshots_saved;
            assert!(saved >= 4, "{saved}");
            assert_eq!(begun, saved, "with writes of {write_time:?}");
        }
    }
}

#[test]
fn commands_that_a_follower_forwards_together_are_stored_in_few_writes() {
    let mut cluster = cluster::<Total>(Duration::from_millis(2));
    let leader = cluster.leader();
    let follower = cluster.handle(leader % 3 + 1);
    cluster.block_on(follower.read(|_| ())).unwrap();
    let writes = |it: &Cluster<Total>| it.handle(leader).status().counters.journal_writes;
    let before = writes(&cluster);
    let calls = Vec::from_iter((0..2000).map(|_| follower.execute(&"x".into())));
    for call in calls {
        cluster.block_on(call).unwrap();
    }
    cluster.run_for(Duration::from_secs(1));
    let batches = writes(&cluster) - before;
    assert!((1..2000 / 16).contains(&batches), "{batches} writes");
    assert_eq!(cluster.block_on(follower.read(|total| total.0)), Ok(2000));
}
