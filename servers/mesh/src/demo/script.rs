//! The workload of `mesh demo`: one client on each side of the partition.
//!
//! In each *round*, a client writes a new key of its *own*, overwrites one of the *shared* keys
//! that the other client writes too, and increments and reads a shared counter. It records the
//! acknowledged writes in a `Side`, against which `audit` later checks the nodes. Only commands
//! that both mesh and kv have are used.

use core::cell::Cell;
use core::net::SocketAddr;
use core::time::Duration;
use std::time::Instant;

use anyhow::ensure;
use resp::reply::Reply;
use server_kit::client::Connection;
use tokio::time::{sleep, timeout};

/// The key that both sides increment.
pub(super) const COUNTER: &str = "visits";
/// How many keys both sides write.
pub(super) const SHARED: usize = 10;
/// The names of the sides, as they appear in keys and values.
pub(super) const NAMES: [&str; 2] = ["west", "east"];
/// How long a client waits for an answer before it asks another node.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);
/// The pause after a round of three writes and a read, and after a failure.
const PAUSE: Duration = Duration::from_millis(5);
/// The partition is extended by at most this time, until each side that can write has written every
/// shared key.
const OVERTIME_MAX: Duration = Duration::from_secs(120);

/// The results that the client on one side of the partition has observed.
#[derive(Debug, Default)]
pub(super) struct Side {
    /// The number of writes that were acknowledged.
    pub(super) acknowledged: u64,
    /// The number of writes that were refused or not answered.
    pub(super) failed: u64,
    /// The longest time without an acknowledged write.
    pub(super) longest_wait: Duration,
    /// The number of reads of the counter that missed an acknowledged increment.
    pub(super) stale_reads: u64,
    /// The rounds in which the write of the `own_key` was acknowledged.
    pub(super) own: Vec<usize>,
    /// For each shared key, the last round whose write was acknowledged.
    pub(super) shared: [Option<usize>; SHARED],
    /// The number of increments that were acknowledged.
    pub(super) increments: u64,
    /// The number of increments that failed, but may have taken effect.
    pub(super) doubtful_increments: u64,
}

/// The key that only this side writes, and only in this round. It is also the value that the round
/// writes.
pub(super) fn own_key(side: usize, round: usize) -> String {
    format!("{}:{round}", NAMES[side])
}

/// The shared key that both sides write in this round.
pub(super) fn shared_key(round: usize) -> String {
    format!("seat:{}", round % SHARED)
}

/// The client of one side. It switches to the next of its nodes after each failure.
struct Client<'a> {
    nodes: &'a [SocketAddr],
    /// The index of the node in use, modulo the number of nodes.
    turn: usize,
    connection: Option<Connection>,
    /// When the latest write was acknowledged.
    last_write: Instant,
    results: Side,
}

impl Client<'_> {
    /// Sends a command, and returns the reply, or `None` after an error or a timeout.
    async fn ask(&mut self, args: &[&str]) -> Option<String> {
        let args: Vec<_> = args.iter().map(|arg| arg.as_bytes()).collect();
        let node = self.nodes[self.turn % self.nodes.len()];
        // The connection is put back only after a success, so a late reply is never mistaken for
        // the next one.
        let connection = self.connection.take();
        let asking = async {
            let mut connection = match connection {
                Some(connection) => connection,
                None => Connection::open(node).await.ok()?,
            };
            let answer = connection.call(&args, |reply| {
                (!matches!(reply, Reply::Error(_))).then(|| reply.to_string())
            });
            Some((answer.await.ok()??, connection))
        };

        let Ok(Some((answer, connection))) = timeout(ANSWER_TIME_MAX, asking).await else {
            self.turn += 1;
            sleep(PAUSE).await;
            return None;
        };
        self.connection = Some(connection);
        Some(answer)
    }

    /// Sends a write, counts its outcome, and returns whether it was acknowledged.
    async fn write(&mut self, args: &[&str]) -> bool {
        let is_acknowledged = self.ask(args).await.is_some();
        self.results.longest_wait = self.results.longest_wait.max(self.last_write.elapsed());
        if is_acknowledged {
            self.last_write = Instant::now();
            self.results.acknowledged += 1;
        } else {
            self.results.failed += 1;
        }
        is_acknowledged
    }

    /// Writes a key of this side and a shared key, increments the counter, and reads it back.
    /// `total` counts the increments that were acknowledged on either side.
    async fn round(&mut self, side: usize, round: usize, total: &Cell<u64>) {
        let value = own_key(side, round);
        if self.write(&["SET", &value, &value]).await {
            self.results.own.push(round);
        }
        if self.write(&["SET", &shared_key(round), &value]).await {
            self.results.shared[round % SHARED] = Some(round);
        }
        if self.write(&["INCR", COUNTER]).await {
            self.results.increments += 1;
            total.set(total.get() + 1);
        } else {
            self.results.doubtful_increments += 1;
        }

        // A linearizable read would see at least the increments acknowledged before it began.
        let before = total.get();
        if let Some(read) = self.ask(&["GET", COUNTER]).await {
            self.results.stale_reads += u64::from(read.parse().unwrap_or(0) < before);
        }
    }
}

/// Runs one client on each side for at least `time`, and returns their results. `sides` holds the
/// nodes of the larger side, and then those of the smaller one.
///
/// Fails unless the larger side writes every shared key. With `is_always_writable`, the smaller
/// side must do so too.
pub(super) async fn run(
    sides: [&[SocketAddr]; 2],
    time: Duration,
    is_always_writable: bool,
) -> anyhow::Result<[Side; 2]> {
    let start = Instant::now();
    let total = Cell::new(0);
    // A side is done once it has written every shared key, or from the start if it cannot write.
    let is_done = [Cell::new(false), Cell::new(!is_always_writable)];
    let all_are_done = || is_done.iter().all(Cell::get);

    let run_client = async |side: usize| {
        let mut client = Client {
            nodes: sides[side],
            turn: 0,
            connection: None,
            last_write: start,
            results: Side::default(),
        };
        for round in 0.. {
            if start.elapsed() > time && (all_are_done() || start.elapsed() > time + OVERTIME_MAX) {
                break;
            }
            client.round(side, round, &total).await;
            is_done[side]
                .update(|was_done| was_done || client.results.shared.iter().all(Option::is_some));
            sleep(PAUSE).await;
        }
        client.results
    };

    let results = tokio::join!(run_client(0), run_client(1));
    ensure!(all_are_done(), "a side that should take writes does not");
    Ok(results.into())
}
