//! The clients of the fault injection test.
//!
//! Each client takes its next operation from the shared [`Histories`], sends it to the presumed
//! leader, and records the reply with the times of the call and the return. It has one operation in
//! flight at a time.
//!
//! An *object* is a group of three keys with one history. The client that completes an object's
//! history also checks it for linearizability.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicUsize, Ordering};
use core::time::Duration;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::available_parallelism;

use proof_kit::Random;
use proof_kit::linear::Timed;
use proof_kit::random::Stream;
use resp::reply::Reply;
use tokio::sync::Semaphore;
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::collections::read_command;
use super::history::{Histories, Operation, Record};
use super::model::{Request, Transaction};
use super::requests::Command;
use super::shards::TAGS;
use super::verdict::{Verdict, check_history};
use crate::base::lock;
use crate::base::watch::Instant;
use crate::chaos::demo::group::NODES;
use crate::io::client::{Connection, Lost};

/// After this long without a reply, a request's outcome is unknown, and the client tries another
/// node.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1200);
/// The delay before a client tries the next node.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The longest pause between two requests, in milliseconds.
const PAUSE_MILLIS_MAX: u64 = 4;

/// The statistics of a run so far.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Requests and transactions that were answered.
    pub answered: usize,
    /// Requests and transactions whose outcome is unknown.
    pub unknown: usize,
    /// Objects whose history is linearizable.
    pub linearizable: usize,
    /// Objects whose check took too many steps.
    pub undecided: usize,
    /// The longest time in which no client got a reply.
    pub longest_pause: Duration,
    /// A counterexample to linearizability, if one was found.
    pub violation: Option<String>,
    /// When any client last got a reply.
    last_answer: Option<Instant>,
}

/// The state that all clients share.
#[derive(Debug)]
pub struct Clients {
    nodes: Vec<SocketAddr>,
    /// For each hash tag, the index in `nodes` of the presumed leader. Without shards, only the
    /// first element is used.
    leaders: [AtomicUsize; TAGS],
    start: Instant,
    /// Whether some reads go to followers, to show that the checker notices stale replies.
    stale_reads: bool,
    histories: Mutex<Histories>,
    tally: Mutex<Tally>,
    /// Allows one check for each core, so that checks do not starve the nodes.
    checks: Semaphore,
    /// The total number of permits in `checks`.
    cores: usize,
}

/// The outcome of an operation, as far as its client knows.
#[derive(Debug)]
enum Outcome {
    /// It took effect, with these replies.
    Executed(Vec<String>),
    /// It had no effect, because a watched key had changed.
    Aborted,
    /// It had no effect, because the node refused it. A redirect gives the leader's address.
    Refused(Option<SocketAddr>),
    /// It may or may not have taken effect.
    Unknown,
}

impl Clients {
    /// Clients of these nodes. With `stale_reads`, some reads are served locally by a follower, but
    /// are checked as linearizable ones.
    pub fn new(nodes: Vec<SocketAddr>, stale_reads: bool) -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self {
            nodes,
            leaders: Default::default(),
            start: Instant::now(),
            stale_reads,
            histories: Mutex::default(),
            tally: Mutex::default(),
            checks: Semaphore::new(cores),
            cores,
        }
    }

    /// Starts `count` clients. They exit after [`Histories::finish`] and the final reads, or at the
    /// first violation.
    pub fn start(self: &Arc<Self>, count: usize, seed: u64) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for client in 0..count {
            // Spread the seeds, so that runs with consecutive seeds share no client seed.
            let seed = seed.wrapping_mul(1_000_003).wrapping_add(client as u64);
            let rng = Random::new(seed, Stream::Workload);
            tasks.spawn(Arc::clone(self).run(rng));
        }
        tasks
    }

    /// Locks the histories. Do not hold the guard across an await.
    pub fn histories(&self) -> MutexGuard<'_, Histories> {
        lock(&self.histories)
    }

    /// Locks the statistics.
    pub fn tally(&self) -> MutexGuard<'_, Tally> {
        lock(&self.tally)
    }

    /// Nanoseconds since the run began.
    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Runs one client.
    async fn run(self: Arc<Self>, mut rng: Random) {
        // Each hash tag may have a different leader, so each has its own connection.
        let mut connections = [const { None }; TAGS];
        while self.tally().violation.is_none() {
            let operation = self.histories().begin(self.now(), &mut rng);
            let Some(operation) = operation else { return };
            let tag = self.histories().tag(operation.object).unwrap_or(0);
            let record = self
                .execute(
                    &operation,
                    &self.leaders[tag],
                    &mut connections[tag],
                    &mut rng,
                )
                .await;

            let history = self.histories().end(&operation, record);
            if let Some(history) = history {
                self.check(history).await;
            }
            if !self.histories().is_over {
                sleep(Duration::from_millis(rng.below(PAUSE_MILLIS_MAX))).await;
            }
        }
    }

    /// Checks the history of one object, and records the result in the tally.
    ///
    /// That can take seconds, so it runs outside the runtime's workers. They also run the clients
    /// and the faults, which a long check would stall.
    ///
    /// # Panics
    /// The checker has panicked.
    pub async fn check(&self, history: Vec<Record>) {
        let _permit = self.checks.acquire().await;
        if self.tally().violation.is_some() {
            return;
        }

        let verdict = spawn_blocking(move || check_history(&history)).await;
        let verdict = match verdict.map_err(JoinError::try_into_panic) {
            Ok(verdict) => verdict,
            Err(Ok(panic)) => resume_unwind(panic),
            // The runtime is shutting down.
            Err(Err(_)) => return,
        };

        let mut tally = self.tally();
        match verdict {
            Verdict::Linearizable => tally.linearizable += 1,
            Verdict::Undecided => tally.undecided += 1,
            Verdict::Violation(counterexample) => {
                tally.violation.get_or_insert(counterexample);
            }
        }
    }

    /// Whether a history is being checked.
    pub fn is_checking(&self) -> bool {
        self.checks.available_permits() < self.cores
    }

    /// Sends an operation to the presumed leader, and returns its record for the history. Returns
    /// `None` if it certainly had no effect.
    pub(crate) async fn execute(
        &self,
        operation: &Operation,
        leader: &AtomicUsize,
        connection: &mut Option<Connection>,
        rng: &mut Random,
    ) -> Option<Record> {
        // `chance` takes a probability in thousandths.
        if self.stale_reads && operation.is_read() && rng.chance(700) {
            return self.read_stale(operation, leader, rng).await;
        }

        // The connection is put back only after a success or an abort. After a timeout, a late
        // reply would be mistaken for that of the next request.
        let index = leader.load(Ordering::Relaxed) % self.nodes.len();
        let prepare = async {
            let mut active = match connection.take() {
                Some(existing) => existing,
                None => Connection::open(self.nodes[index]).await.ok()?,
            };
            // A transaction commits only if its watched key is unchanged. So the read of that key
            // must still hold at the commit, and is recorded as the transaction's first request.
            let mut deed = Transaction(Vec::new());
            if let Some(key) = &operation.watched {
                deed.0
                    .push(self.watch(operation.object, key, &mut active).await?);
            }
            Some((active, deed))
        };
        let Some((mut active, mut deed)) = prepare.await else {
            self.change_leader(leader, index, None).await;
            return None;
        };

        // In the record, `call` and `end` are the times of the request and of its reply, and `deed`
        // is the operation itself. An unknown outcome has neither an end nor replies.
        let call = self.now();
        let outcome = ask(&mut active, operation).await;
        let mut end = Some(self.now());
        match outcome {
            Outcome::Executed(answers) => {
                *connection = Some(active);
                self.note_answer();
                deed.0
                    .extend(requests(operation, answers.into_iter().map(Some)));
            }
            Outcome::Aborted => {
                *connection = Some(active);
                return None;
            }
            Outcome::Refused(address) => {
                self.change_leader(leader, index, address).await;
                return None;
            }
            Outcome::Unknown => {
                self.tally().unknown += 1;
                self.change_leader(leader, index, None).await;
                deed.0.extend(requests(operation, core::iter::repeat(None)));
                end = None;
            }
        }
        Some(Timed { deed, call, end })
    }

    /// Watches a key and reads it. The read is recorded as an operation of its own, and returned.
    /// Returns `None` if the node refuses or does not answer.
    async fn watch(&self, object: u64, key: &str, connection: &mut Connection) -> Option<Request> {
        let call = self.now();
        connection.push([b"WATCH", key.as_bytes()].into_iter());
        connection.push(read_command(key).into_iter().map(str::as_bytes));
        let answers = async {
            connection.send().await?;
            let watched = connection.receive(Outcome::of_command).await?;
            Ok::<_, Lost>((watched, connection.receive(Outcome::of_command).await?))
        };
        let answers = timeout(REQUEST_TIMEOUT, answers).await.ok()?.ok()?;
        let (Outcome::Executed(_), Outcome::Executed(seen)) = answers else {
            return None;
        };

        let request = Request::new(&read_command(key), seen.last().map(String::as_str));
        let deed = Transaction(vec![request.clone()]);
        let end = Some(self.now());
        self.histories().note(object, Timed { deed, call, end });
        Some(request)
    }

    /// Sends a read to a follower, which replies from its local state and so may be stale.
    async fn read_stale(
        &self,
        operation: &Operation,
        leader: &AtomicUsize,
        rng: &mut Random,
    ) -> Option<Record> {
        let call = self.now();
        let leader = leader.load(Ordering::Relaxed);
        // Choose one of the other nodes of the leader's group. `nodes` lists the groups one after
        // the other, with `NODES` addresses each.
        let group_start = leader / NODES * NODES;
        let follower = group_start + (leader + 1 + rng.index(NODES - 1)) % NODES;
        let mut connection = Connection::open(self.nodes[follower]).await.ok()?;

        let asking = async {
            connection.ask(&["READONLY"]).await.ok()?;
            Some(ask(&mut connection, operation).await)
        };
        let Outcome::Executed(answers) = timeout(REQUEST_TIMEOUT, asking).await.ok()?? else {
            return None;
        };

        let deed = Transaction(requests(operation, answers.into_iter().map(Some)));
        let end = Some(self.now());
        Some(Timed { deed, call, end })
    }

    /// Counts a reply, and the pause since the previous reply to any client.
    fn note_answer(&self) {
        let now = Instant::now();
        let mut tally = self.tally();
        if let Some(last) = tally.last_answer.replace(now) {
            tally.longest_pause = tally.longest_pause.max(now - last);
        }
        tally.answered += 1;
    }

    /// Replaces the presumed leader, the node at `index`, unless another client has already done
    /// so.
    ///
    /// The new one is the node at the address `to`. If there is no such node, it is the next node
    /// in the list, and the client waits a moment.
    async fn change_leader(&self, leader: &AtomicUsize, index: usize, to: Option<SocketAddr>) {
        let redirect_index = self.nodes.iter().position(|node| Some(*node) == to);
        let next = redirect_index.unwrap_or((index + 1) % self.nodes.len());
        let _ = leader.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
        if redirect_index.is_none() {
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Pairs the commands of an operation with their replies, where those are known.
fn requests(operation: &Operation, answers: impl Iterator<Item = Option<String>>) -> Vec<Request> {
    let words = operation
        .commands
        .iter()
        .map(|command| command.words.clone());
    words
        .zip(answers)
        .map(|(words, answer)| Request { words, answer })
        .collect()
}

/// Sends an operation, inside `MULTI` and `EXEC` if it is a transaction, and waits for its outcome.
async fn ask(connection: &mut Connection, operation: &Operation) -> Outcome {
    let is_transaction = operation.is_transaction();
    let mut push = |words: &[&str]| connection.push(words.iter().map(|word| word.as_bytes()));
    if is_transaction {
        push(&["MULTI"]);
    }
    for Command { words, .. } in &operation.commands {
        push(&words.iter().map(String::as_str).collect::<Vec<_>>());
    }
    if is_transaction {
        push(&["EXEC"]);
    }

    let answering = async {
        connection.send().await?;
        if !is_transaction {
            return connection.receive(Outcome::of_command).await;
        }

        // `MULTI` and each queued command have a reply. A redirect among them aborts the
        // transaction, and the reply to `EXEC` then lacks the address.
        let mut redirect = None;
        for _ in 0..=operation.commands.len() {
            let queued = connection.receive(Outcome::of_command).await?;
            if let Outcome::Refused(Some(address)) = queued {
                redirect = Some(address);
            }
        }
        Ok(match connection.receive(Outcome::of_exec).await? {
            Outcome::Refused(None) => Outcome::Refused(redirect),
            outcome => outcome,
        })
    };

    let answered = timeout(REQUEST_TIMEOUT, answering).await;
    answered
        .ok()
        .and_then(Result::ok)
        .unwrap_or(Outcome::Unknown)
}

impl Outcome {
    /// Interprets the reply to a single command.
    fn of_command(reply: &Reply<'_>) -> Self {
        let Reply::Error(error) = reply else {
            return Self::Executed(vec![reply.to_string()]);
        };
        let error = String::from_utf8_lossy(error);
        let words: Vec<&str> = error.split(' ').collect();
        match words[..] {
            ["MOVED", _, address] => Self::Refused(address.parse().ok()),
            ["UNCERTAIN", ..] => Self::Unknown,
            // These errors are results of the command itself, and the model must predict them.
            ["ERR" | "NOGROUP" | "BUSYGROUP" | "CROSSSLOT", ..] => {
                Self::Executed(vec![reply.to_string()])
            }
            _ => Self::Refused(None),
        }
    }

    /// Interprets the reply to `EXEC`.
    fn of_exec(reply: &Reply<'_>) -> Self {
        match reply {
            Reply::Array(answers) => Self::Executed(answers.iter().map(Reply::to_string).collect()),
            Reply::Null => Self::Aborted,
            other => Self::of_command(other),
        }
    }
}
