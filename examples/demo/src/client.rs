//! The client: writes at every running node, and remembers which writes were acknowledged.
//!
//! A write without an acknowledgement may or may not take effect, so it is not checked.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use crate::Result;
use crate::cluster::{Cluster, Reply, TIMEOUT};

/// The number of writes in one request.
const BATCH_LEN: usize = 25;
/// The number of requests that a node is sent at once.
const BATCHES_IN_FLIGHT: usize = 4;
const WRITE_TIME_MIN: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(crate) struct Client {
    sent: usize,
    /// The unanswered batches of each node, oldest first. A write is the text `KEY=VALUE`.
    in_flight: BTreeMap<u64, VecDeque<Vec<String>>>,
    acknowledged: Vec<String>,
}

impl Client {
    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    /// Writes for a moment, and at least until one write is acknowledged.
    pub(crate) fn write(&mut self, cluster: &Cluster) -> Result<()> {
        let start = Instant::now();
        let before = self.acknowledged();
        while start.elapsed() < WRITE_TIME_MIN || self.acknowledged() == before {
            if start.elapsed() > TIMEOUT {
                return Err("the cluster acknowledges no writes".into());
            }
            self.send_batches(cluster)?;
            self.await_replies(cluster)?;
        }
        Ok(())
    }

    /// Kills nodes just after the first of them has answered a batch, with more writes in flight.
    pub(crate) fn write_and_kill(&mut self, cluster: &mut Cluster, ids: &[u64]) -> Result<()> {
        self.send_batches(cluster)?;
        self.record(ids[0], cluster.receive(ids[0])?);

        for &id in ids {
            for reply in cluster.kill(id) {
                self.record(id, reply);
            }
            self.in_flight.remove(&id);
        }
        self.await_replies(cluster)
    }

    /// Counts the acknowledged writes that a node lacks, or has with another value.
    pub(crate) fn count_lost(&self, cluster: &Cluster, id: u64) -> Result<usize> {
        let map = cluster.ask(id, "read")?;
        let stored: HashSet<_> = map.split(' ').collect();
        let writes = self.acknowledged.iter();
        Ok(writes
            .filter(|write| !stored.contains(write.as_str()))
            .count())
    }

    fn send_batches(&mut self, cluster: &Cluster) -> Result<()> {
        for id in cluster.running() {
            for _ in 0..BATCHES_IN_FLIGHT {
                let numbers = self.sent..self.sent + BATCH_LEN;
                let batch: Vec<_> = numbers.map(|n| format!("key-{n}=value-{n}")).collect();
                cluster.send(id, &batch.join(" "))?;
                self.sent += BATCH_LEN;
                self.in_flight.entry(id).or_default().push_back(batch);
            }
        }
        Ok(())
    }

    fn await_replies(&mut self, cluster: &Cluster) -> Result<()> {
        for id in cluster.running() {
            while !self.in_flight[&id].is_empty() {
                self.record(id, cluster.receive(id)?);
            }
        }
        Ok(())
    }

    fn record(&mut self, id: u64, reply: Reply) {
        let batch = self.in_flight.get_mut(&id).and_then(VecDeque::pop_front);
        let batch = batch.expect("a node answers each request once");
        if reply.is_ok() {
            self.acknowledged.extend(batch);
        }
    }
}
