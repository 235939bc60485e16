//! The two clients' workload during the partition, and its acknowledged results. It uses only
//! commands that both stores have.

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
/// The names of the sides, as they stand in keys and values.
pub(super) const NAMES: [&str; 2] = ["west", "east"];
/// How long a client waits for an answer before it asks another node.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);
/// After a round of three writes and a read, and after a failure.
const PAUSE: Duration = Duration::from_millis(5);
/// How much longer the cut may last, until each side that can write has written every shared key.
const OVERTIME_MAX: Duration = Duration::from_secs(120);

/// What the client of one side was told.
#[derive(Debug, Default)]
pub(super) struct Side {
    pub(super) acknowledged: u64,
    pub(super) failed: u64,
    pub(super) longest_wait: Duration,
    pub(super) stale_reads: u64,
    /// The rounds whose own key was acknowledged.
    pub(super) own: Vec<usize>,
    /// For each shared key, the last round whose write was acknowledged.
    pub(super) shared: [Option<usize>; SHARED],
    pub(super) increments: u64,
    /// Increments that failed, and may have taken place all the same.
    pub(super) doubtful_increments: u64,
}

pub(super) fn own_key(side: usize, round: usize) -> String {
    format!("{}:{round}", NAMES[side])
}

pub(super) fn shared_key(round: usize) -> String {
    format!("seat:{}", round % SHARED)
}

/// Asks the nodes of its side, and turns to the next one after each failure.
struct Client<'a> {
    nodes: &'a [SocketAddr],
    turn: usize,
    connection: Option<Connection>,
    last_write: Instant,
    told: Side,
}

impl Client<'_> {
    /// The answer, unless it is an error or does not come.
    async fn ask(&mut self, words: &[&str]) -> Option<String> {
        let words: Vec<_> = words.iter().map(|it| it.as_bytes()).collect();
        let (node, connection) = (
            self.nodes[self.turn % self.nodes.len()],
            self.connection.take(),
        );
        let asking = async {
            let mut connection = match connection {
                Some(connection) => connection,
                None => Connection::open(node).await.ok()?,
            };
            let answer = connection.call(&words, |it| {
                (!matches!(it, Reply::Error(_))).then(|| it.to_string())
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

    /// Whether the write was acknowledged.
    async fn write(&mut self, words: &[&str]) -> bool {
        let is_acknowledged = self.ask(words).await.is_some();
        self.told.longest_wait = self.told.longest_wait.max(self.last_write.elapsed());
        if is_acknowledged {
            self.last_write = Instant::now();
            self.told.acknowledged += 1;
        } else {
            self.told.failed += 1;
        }
        is_acknowledged
    }

    /// `total` counts the increments that were acknowledged on either side.
    async fn round(&mut self, side: usize, round: usize, total: &Cell<u64>) {
        let value = own_key(side, round);
        if self.write(&["SET", &value, &value]).await {
            self.told.own.push(round);
        }
        if self.write(&["SET", &shared_key(round), &value]).await {
            self.told.shared[round % SHARED] = Some(round);
        }
        if self.write(&["INCR", COUNTER]).await {
            self.told.increments += 1;
            total.set(total.get() + 1);
        } else {
            self.told.doubtful_increments += 1;
        }
        let before = total.get();
        if let Some(read) = self.ask(&["GET", COUNTER]).await {
            self.told.stale_reads += u64::from(read.parse().unwrap_or(0) < before);
        }
    }
}

/// Lets one client write on each side for `time`. With `is_always_writable` the side with one node must get through too.
pub(super) async fn run(
    sides: [&[SocketAddr]; 2],
    time: Duration,
    is_always_writable: bool,
) -> anyhow::Result<[Side; 2]> {
    let (start, total) = (Instant::now(), Cell::new(0));
    let is_through = [Cell::new(false), Cell::new(!is_always_writable)];
    let all_are_through = || is_through.iter().all(Cell::get);
    let play = async |side: usize| {
        let mut client = Client {
            nodes: sides[side],
            turn: 0,
            connection: None,
            last_write: start,
            told: Side::default(),
        };
        for round in 0.. {
            if start.elapsed() > time
                && (all_are_through() || start.elapsed() > time + OVERTIME_MAX)
            {
                break;
            }
            client.round(side, round, &total).await;
            is_through[side].update(|it| it || client.told.shared.iter().all(Option::is_some));
            sleep(PAUSE).await;
        }
        client.told
    };
    let told = tokio::join!(play(0), play(1));
    ensure!(all_are_through(), "a side that should take writes does not");
    Ok(told.into())
}
