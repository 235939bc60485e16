//! Lease reads are linearizable while clocks drift, machines are suspended, the leadership moves
//! and the setting changes.

use raft_driver::server::Settings;
use raft_driver::testing::Cluster;

use super::preference::Counter;

#[test]
fn only_raft_takes_the_setting() {
    let mut cluster = Cluster::unstarted(1, Settings::new().lease_reads(0), 1, |_| Counter(0));
    let refusal = cluster.try_restart(1).err().map(|error| error.to_string());
    let expected = by_protocol!(
        None,
        Some("the settings are wrong: lease reads need Raft; leave them out with Paxos")
    );
    assert_eq!(refusal.as_deref(), expected);
}

raft_only! {
    use std::time::Duration;

    use proof_kit::random::{Random, Stream};
    use raft_driver::server::{Call, Handle};

    use super::preference::start;
    use super::regressions::SECOND;

    /// Each clock is this much too fast or too slow.
    const DRIFT_PPM: u32 = 300_000;

    struct Run {
        cluster: Cluster<Counter>,
        random: Random,
        declared_ppm: u32,
        handles: Vec<Handle<Counter>>,
        /// Each open call, with the highest value that any call had returned before it began.
        calls: Vec<(Call<u64>, u64)>,
        highest: u64,
        stale_reads: u64,
        lease_reads: u64,
    }

    impl Run {
        /// Starts a node with a new drift, and mostly with leases.
        fn start(&mut self, id: u64) -> Handle<Counter> {
            let drift = u64::from(DRIFT_PPM);
            let is_fast = self.random.chance(500);
            let rate = if is_fast { 1_000_000 + drift } else { 1_000_000 - drift };
            self.cluster.set_clock_rate(id, rate);
            let small = Settings::new().command_bytes_max(1024).window_bytes(1 << 20);
            let mut settings = small.call_timeout(SECOND);
            if self.random.chance(800) {
                settings = settings.lease_reads(self.declared_ppm);
            }
            start(&mut self.cluster, id, &settings)
        }

        /// Reads at every node, and writes. The counter only grows, so a call is linearizable if it
        /// returns no less than all calls that had ended before it began.
        fn load(&mut self, duration: Duration) {
            let until = self.cluster.elapsed() + duration;
            while self.cluster.elapsed() < until {
                for node in &self.handles {
                    self.calls.push((node.read(|counter| counter.0), self.highest));
                }
                let writer = &self.handles[self.random.between(0, 2) as usize];
                self.calls.push((writer.execute(&()), self.highest));
                self.cluster.run_for(SECOND / 40);
                for (call, floor) in self.calls.extract_if(.., |(call, _)| call.is_finished()) {
                    if let Ok(value) = call.wait() {
                        self.stale_reads += u64::from(value < floor);
                        self.highest = self.highest.max(value);
                    }
                }
            }
        }

        fn disturb(&mut self) {
            let leader = self.cluster.leader();
            let other = leader % 3 + 1;
            match self.random.between(0, 3) {
                0 => {
                    // A firewall may refuse connections to a leader that still runs.
                    self.cluster.partition(&[leader]);
                    for id in [other, other % 3 + 1] {
                        self.cluster.report_down(id, leader);
                    }
                    self.load(2 * SECOND);
                }
                1 => {
                    self.cluster.suspend(leader);
                    self.load(2 * SECOND);
                    self.cluster.partition(&[leader]);
                    self.cluster.resume(leader);
                }
                2 => {
                    // The leader hands over, and does not learn of its successor.
                    drop(self.cluster.handle(leader).transfer(Some(other)));
                    self.cluster.run_for(Duration::from_micros(self.random.between(0, 5000)));
                    self.cluster.cut(other, leader);
                }
                _ => {
                    let id = self.random.between(1, 3);
                    self.lease_reads += self.cluster.handle(id).status().counters.lease_reads;
                    self.cluster.kill(id);
                    self.handles[id as usize - 1] = self.start(id);
                }
            }
            self.load(SECOND / 2);
            self.cluster.heal();
            self.load(SECOND / 2);
        }
    }

    /// Returns the numbers of stale reads and of lease reads.
    fn run(seed: u64, declared_ppm: u32) -> (u64, u64) {
        let mut run = Run {
            cluster: Cluster::unstarted(3, Settings::new(), seed, |_| Counter(0)),
            random: Random::new(seed, Stream::Network),
            declared_ppm,
            handles: Vec::new(),
            calls: Vec::new(),
            highest: 0,
            stale_reads: 0,
            lease_reads: 0,
        };
        run.handles = (1..=3).map(|id| run.start(id)).collect();
        (0..12).for_each(|_| run.disturb());
        (run.stale_reads, run.lease_reads)
    }

    #[slow]
    #[test]
    fn lease_reads_are_linearizable_while_clocks_keep_the_declared_drift() {
        let mut lease_reads = 0;
        for seed in 0..8 {
            let (stale, leased) = run(seed, DRIFT_PPM);
            assert_eq!(stale, 0, "seed {seed}");
            lease_reads += leased;
        }
        assert!(lease_reads > 1000, "{lease_reads}");
    }

    /// The planted bug: leases that make no allowance for drift.
    #[slow]
    #[test]
    fn the_simulation_finds_a_lease_that_ignores_the_drift() {
        assert!((0..8).any(|seed| run(seed, 0).0 > 0));
    }

    #[test]
    fn a_leader_reads_alone_but_not_after_its_machine_was_suspended() {
        let settings = Settings::new().lease_reads(10_000);
        let mut cluster = Cluster::with_settings(3, settings, 1, |_| Counter(0));
        cluster.run_for(SECOND);
        let old = cluster.leader();
        let handle = cluster.handle(old);
        cluster.partition(&[old]);
        assert_eq!(cluster.block_on(handle.read(|counter| counter.0)), Ok(0));

        cluster.suspend(old);
        cluster.run_for(3 * SECOND);
        let new = cluster.leader();
        cluster.block_on(cluster.handle(new).execute(&())).unwrap();
        cluster.resume(old);
        assert!(cluster.block_on(handle.read(|counter| counter.0)).is_err());
    }
}
